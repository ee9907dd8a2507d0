//! A cache of the changes to groups in each segment that has no footer yet, so that the footer's
//! summary can be built without reading the segment back.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::changes::Changes;
use crate::{Placement, SegmentId};

/// A segment's changes are stored in chunks of about this size. A single buffer would be
/// reallocated under the commit lock as it grows.
const PIECE: usize = if cfg!(test) { 1 << 10 } else { 256 << 10 };

/// Maximum number of cached chunks, of `PIECE` bytes each, for a segment. That is enough for a
/// million entries, or for 250,000 records of different groups.
const MAX_PIECES: usize = 64;

/// The cached changes, by segment.
///
/// **Invariant.** A segment's cache holds the changes of all its records, in order, or it is not
/// used. Records from other users of the log are detected by comparing the record count.
#[derive(Debug, Default)]
pub(in crate::groups) struct ChangeCache(Mutex<BTreeMap<SegmentId, Cached>>);

#[derive(Debug)]
enum Cached {
    All(Vec<Changes>),
    /// The segment is not cached: it had too many changes, or its records were moved to other LSNs.
    Nothing,
}

impl ChangeCache {
    /// Adds the changes of a batch that was assigned the LSNs `at`. The caller must hold the commit
    /// lock, so that batches arrive in order.
    pub(in crate::groups) fn add(&self, at: &Placement, batch: &Changes) {
        let Some(segment) = at.segment().filter(|_| !crate::without('m')) else { return };
        let mut segments = self.0.lock();
        let cached = segments.entry(segment).or_insert_with(|| Cached::All(Vec::new()));
        let Cached::All(pieces) = cached else { return };
        if pieces.last().is_none_or(|piece| piece.size() >= PIECE) {
            if pieces.len() == MAX_PIECES {
                *cached = Cached::Nothing;
                return;
            }
            pieces.push(pieces.last().map_or_else(Changes::default, Changes::with_same_capacity));
        }
        if let Some(piece) = pieces.last_mut() {
            piece.add(batch, at);
        }
    }

    /// Disables caching for this segment. Its summary will be built from its records.
    pub(in crate::groups) fn forget(&self, segment: SegmentId) {
        self.0.lock().insert(segment, Cached::Nothing);
    }

    /// Removes and returns the changes of a sealed segment, if they cover all its `records`. Also
    /// evicts older segments.
    pub(in crate::groups) fn take(&self, segment: SegmentId, records: u64) -> Option<Vec<Changes>> {
        let mut segments = self.0.lock();
        let later = segments.split_off(&segment);
        let older = std::mem::replace(&mut *segments, later);
        let cached = segments.remove(&segment);
        // Unlock before freeing memory, because submits wait for this lock.
        drop(segments);
        drop(older);
        let Some(Cached::All(pieces)) = cached else { return None };
        (pieces.iter().map(Changes::records).sum::<u64>() == records).then_some(pieces)
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;
    use std::sync::Arc;

    use crate::groups::store::Store;
    use crate::groups::summary::changes::Change;
    use crate::groups::types::field::Field;
    use crate::groups::types::position::Position;
    use crate::groups::types::state::{EntryKind, State};
    use crate::io::sim::SimDisk;
    use crate::{Flush, Options, SubmitOptions, Wait};

    fn open(disk: &SimDisk) -> Arc<Store> {
        let options = Options::new().threads(false);
        let accept = |_: &_, _: &_| Ok::<_, crate::groups::Error>(());
        Store::open(Default::default(), &options, accept, |summarizer, accept| {
            options.open_if(Arc::new(disk.clone()), summarizer, accept)
        })
        .unwrap()
    }

    /// Writes six records for each of these groups, in one batch.
    fn write(store: &Arc<Store>, groups: Range<u64>) {
        let mut batch = crate::groups::WriteBatch::new(Arc::clone(store));
        for group in groups {
            batch.create_group(group, None, State::new()).unwrap();
            let mut appender = batch.append(group, 0).unwrap();
            for term in [1, 1, 2] {
                appender.push(term, EntryKind::ZERO, &[b"entry"]).unwrap();
            }
            batch.set(group, Field::ALL[0], Position::default(), b"a field").unwrap();
            batch.purge(group, Position { index: 0, term: 1 }).unwrap();
        }
        let ticket = batch.submit(SubmitOptions::new(), Wait::Blocking, &mut |_, _| {}).unwrap();
        ticket.unwrap().wait().unwrap();
    }

    #[test]
    fn a_segment_of_too_many_records_is_read_again() {
        let disk = SimDisk::new();
        let store = open(&disk);
        let segment = |store: &Store| store.wal.segments()[0].id;
        // Each batch fills one `PIECE`-sized chunk of the cache.
        let fill = |pieces: Range<u64>| pieces.for_each(|n| write(&store, 10 * n..10 * n + 10));
        fill(0..64);
        assert!(store.groups.recent.take(segment(&store), 64 * 60).is_some());
        fill(64..129);
        assert!(store.groups.recent.take(segment(&store), 65 * 60).is_none());
    }

    #[test]
    fn entries_that_come_one_by_one_share_a_change() {
        let store = open(&SimDisk::new());
        write(&store, 1..2);
        for index in 3..9 {
            let mut batch = crate::groups::WriteBatch::new(Arc::clone(&store));
            batch.append(1, index).unwrap().push(2, EntryKind::ZERO, &[b"entry"]).unwrap();
            let how = SubmitOptions::new().flush(Flush::WithNext);
            drop(batch.submit(how, Wait::Blocking, &mut |_, _| {}).unwrap());
        }
        let pieces = store.groups.recent.take(store.wal.segments()[0].id, 12).unwrap();
        let appended = pieces[0].iter().filter_map(|(_, change)| match change {
            Change::Append { first, sizes, .. } => Some((first, sizes.len())),
            _ => None,
        });
        assert_eq!(appended.collect::<Vec<_>>(), [(0, 2), (2, 1), (3, 6)]);
    }

    #[test]
    fn changes_are_cached_until_the_summary_is_built() {
        let store = open(&SimDisk::new());
        write(&store, 1..2);
        write(&store, 2..3);
        let segment = store.wal.segments()[0].id;
        assert!(store.groups.recent.take(segment, 12).is_some());
        assert!(store.groups.recent.take(segment, 12).is_none());
        write(&store, 3..4);
        assert!(store.groups.recent.take(segment, 7).is_none(), "there is another record");
    }
}
