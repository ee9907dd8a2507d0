//! The table of the log's segments, in order.
//!
//! Only a bounded number of sealed segments is mapped. A lookup maps its segment on demand, and
//! evicts the mapping that was created longest ago. Eviction needs the only reference to a segment,
//! so readers use a mapping without any lock.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::lsn::{Lsn, SegmentId};
use crate::util::sync::RwLock;
use crate::wal::options::ReadMode;
use crate::wal::segment::Segment;

/// How many mappings one attempt at eviction considers. A backup may be using all of them.
const EVICTION_CANDIDATES: usize = 8;

/// The sealed segments that have a mapping.
#[derive(Debug)]
struct Mapped {
    /// In the order of eviction.
    ids: VecDeque<SegmentId>,
    limit: usize,
}

/// The point in time at which a reader began to look up LSNs. They are outdated if a segment has
/// been shrunk since.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ShrinkEpoch(u64);

/// The segments of a log, oldest first. All but the last are sealed.
#[derive(Debug)]
pub(crate) struct SegmentTable {
    segments: RwLock<Vec<Arc<Segment>>>,
    /// Whether segments should be memory-mapped.
    read_mode: ReadMode,
    /// Number of segments that the OS refused to map.
    without_mapping: AtomicU64,
    /// Never held together with the lock of `segments`.
    mapped: parking_lot::Mutex<Mapped>,
    /// The number of segments that have been replaced by shrunk ones. It changes under `replacing`.
    shrinks: AtomicU64,
    /// Held from the replacement of a segment until the layer above has the new LSNs.
    replacing: RwLock<()>,
    /// Set before the log releases its directory lock.
    is_closed: AtomicBool,
}

impl SegmentTable {
    pub(crate) fn new(segments: Vec<Arc<Segment>>, read_mode: ReadMode) -> Self {
        assert!(
            segments.iter().rev().skip(1).all(|s| s.end().is_some()),
            "a segment before the newest is not sealed"
        );
        let without_mapping = AtomicU64::new(count_unmapped(&segments, read_mode));
        let table = SegmentTable {
            segments: RwLock::new(Vec::new()),
            read_mode,
            without_mapping,
            mapped: parking_lot::Mutex::new(Mapped { ids: VecDeque::new(), limit: usize::MAX }),
            shrinks: AtomicU64::new(0),
            replacing: RwLock::new(()),
            is_closed: AtomicBool::new(false),
        };
        segments.iter().filter(|s| s.end().is_some()).for_each(|segment| table.note_mapped(segment));
        SegmentTable { segments: RwLock::new(segments), ..table }
    }

    /// Makes the mapping of a sealed segment, if it has one, a candidate for eviction.
    pub(super) fn note_mapped(&self, segment: &Segment) {
        let Some(mapping) = segment.mapping() else { return };
        let limit = mapping.limit_per_log();
        let mut mapped = self.mapped.lock();
        mapped.limit = limit;
        mapped.ids.push_back(segment.id());
    }

    /// Evicts mappings until one more fits. Returns `false` if readers are using too many.
    pub(super) fn evict_mappings(&self) -> bool {
        for _ in 0..EVICTION_CANDIDATES {
            let mut mapped = self.mapped.lock();
            if mapped.ids.len() < mapped.limit {
                return true;
            }
            let Some(id) = mapped.ids.pop_front() else { return true };
            drop(mapped);
            let mut segments = self.segments.write();
            let Some(segment) = position(&segments, id).and_then(|at| segments.get_mut(at)) else { continue };
            let evicted = Arc::get_mut(segment).map(Segment::take_mapping);
            // Unmap only after the lock is released.
            drop(segments);
            if evicted.is_none() {
                self.mapped.lock().ids.push_back(id);
            }
        }
        false
    }

    /// Maps a segment that is about to be read, if it has no mapping.
    #[inline]
    pub(crate) fn map_for_reading(&self, segment: &Segment) {
        if segment.awaits_mapping() && self.read_mode == ReadMode::Mmap {
            self.map_on_demand(segment);
        }
    }

    #[cold]
    fn map_on_demand(&self, segment: &Segment) {
        let is_open = || !self.is_closed.load(Ordering::SeqCst);
        if segment.end().is_some() && is_open() && self.evict_mappings() && segment.map_on_demand(is_open) {
            self.note_mapped(segment);
        }
    }

    /// Prepares for the log's next owner: nothing more is mapped, and only what lies below
    /// `durable` stays pinned.
    pub(crate) fn stop_mapping(&self, durable: Lsn) {
        self.is_closed.store(true, Ordering::SeqCst);
        for segment in self.all() {
            segment.narrow_pin(segment.end().unwrap_or(durable));
        }
    }

    /// Unmaps the segments of a closed log, except those that a reader is using.
    pub(super) fn unmap_all(&self) {
        debug_assert!(self.is_closed.load(Ordering::SeqCst), "an open log would map them again");
        self.segments.write().iter_mut().filter_map(Arc::get_mut).for_each(Segment::unmap);
    }

    /// The number of segments that are read without a mapping although the options ask for one.
    pub(crate) fn without_mapping(&self) -> u64 {
        self.without_mapping.load(Ordering::Relaxed)
    }

    /// Appends the newest segment, and seals its predecessor at `end`.
    pub(super) fn push(&self, segment: Arc<Segment>, end: Lsn) {
        let mut segments = self.segments.write();
        if let Some(last) = segments.last()
            && last.end().is_none()
        {
            // Seal the previous segment at `end` rather than at the end of its capacity: a write
            // that timed out may still land beyond `end`.
            last.set_end(end);
        }
        self.without_mapping
            .fetch_add(count_unmapped(std::slice::from_ref(&segment), self.read_mode), Ordering::Relaxed);
        segments.push(segment);
    }

    /// The segment that the byte at `lsn` belongs to, ready to be read.
    #[inline(always)]
    pub(crate) fn find(&self, lsn: Lsn) -> Option<Arc<Segment>> {
        let segments = self.segments.read();
        let after = segments.partition_point(|s| s.first_lsn() <= lsn);
        let segment = Arc::clone(segments.get(after.checked_sub(1)?)?);
        drop(segments);
        self.map_for_reading(&segment);
        Some(segment)
    }

    /// The first segment that begins after `lsn`.
    pub(crate) fn after(&self, lsn: Lsn) -> Option<Arc<Segment>> {
        let segments = self.segments.read();
        let after = segments.partition_point(|s| s.first_lsn() <= lsn);
        segments.get(after).map(Arc::clone)
    }

    pub(crate) fn get(&self, id: SegmentId) -> Option<Arc<Segment>> {
        let segments = self.segments.read();
        segments.get(position(&segments, id)?).map(Arc::clone)
    }

    /// The segments with a higher id than `id`, or all if it is `None`.
    pub(super) fn newer_than(&self, id: Option<SegmentId>) -> Vec<Arc<Segment>> {
        let segments = self.segments.read();
        segments.split_at(segments.partition_point(|s| Some(s.id()) <= id)).1.to_vec()
    }

    pub(super) fn len(&self) -> usize {
        self.segments.read().len()
    }

    pub(crate) fn oldest(&self) -> Option<Arc<Segment>> {
        self.segments.read().first().map(Arc::clone)
    }

    pub(crate) fn newest(&self) -> Option<Arc<Segment>> {
        self.segments.read().last().map(Arc::clone)
    }

    /// The newest segment with a durable block, which the superblock may record, and the end of its
    /// predecessor. Everything below that end was durable before the block was written.
    pub(super) fn newest_with_a_block(&self) -> Option<(SegmentId, Option<Lsn>)> {
        let segments = self.segments.read();
        let (at, newest) = segments.iter().enumerate().rfind(|(_, segment)| !segment.is_sealed_empty())?;
        let before = segments.iter().take(at).next_back();
        Some((newest.id(), before.and_then(|segment| segment.end())))
    }

    /// The size that the largest segment has or can reach, without its footer.
    pub(crate) fn largest(&self) -> u64 {
        let size = |segment: &Arc<Segment>| segment.offset(segment.end().unwrap_or(segment.limit()));
        self.segments.read().iter().map(size).max().unwrap_or(0)
    }

    /// Adds up a property of all segments. `of` runs under the table's lock.
    pub(super) fn sum(&self, of: impl Fn(&Arc<Segment>) -> u64) -> u64 {
        self.segments.read().iter().map(of).sum()
    }

    /// The newest sealed segment.
    pub(super) fn newest_sealed(&self) -> Option<SegmentId> {
        self.segments.read().iter().rfind(|segment| segment.end().is_some()).map(|segment| segment.id())
    }

    pub(crate) fn all(&self) -> Vec<Arc<Segment>> {
        self.segments.read().clone()
    }

    /// The number of oldest segments that end at or below `lsn` and can be released, and the
    /// segment that would then be the oldest.
    pub(super) fn releasable(&self, lsn: Lsn) -> Option<(usize, SegmentId)> {
        let segments = self.segments.read();
        let sealed = segments.iter().take_while(|s| s.end().is_some_and(|end| end <= lsn)).count();
        let count = sealed.min(segments.len().saturating_sub(1));
        let oldest = segments.get(count)?.id();
        (count > 0).then_some((count, oldest))
    }

    /// Replaces a segment by its shrunk form, and calls `update_lsns` before any reader can see
    /// the new [`ShrinkEpoch`]. Returns the original; `None` if it has been released.
    pub(super) fn replace(&self, shrunk: Arc<Segment>, update_lsns: impl FnOnce()) -> Option<Arc<Segment>> {
        let id = shrunk.id();
        let _replacing = self.replacing.write();
        self.mapped.lock().ids.retain(|mapped| *mapped != id);
        let mut segments = self.segments.write();
        let slot = position(&segments, id).and_then(|at| segments.get_mut(at))?;
        let original = std::mem::replace(slot, shrunk);
        drop(segments);
        let unmapped = count_unmapped(std::slice::from_ref(&original), self.read_mode);
        self.without_mapping.fetch_sub(unmapped, Ordering::Relaxed);
        update_lsns();
        self.shrinks.fetch_add(1, Ordering::Release);
        Some(original)
    }

    #[inline]
    pub(crate) fn shrink_epoch(&self) -> ShrinkEpoch {
        ShrinkEpoch(self.shrinks.load(Ordering::Acquire))
    }

    /// Whether a segment has been shrunk since `epoch`, which is then advanced. Waits for a
    /// replacement that is under way, so the caller must hold no lock of the layer above.
    pub(crate) fn has_shrunk_since(&self, epoch: &mut ShrinkEpoch) -> bool {
        let _not_replacing = self.replacing.read();
        std::mem::replace(epoch, self.shrink_epoch()) != *epoch
    }

    pub(super) fn remove_oldest(&self, count: usize) -> Vec<Arc<Segment>> {
        let mut segments = self.segments.write();
        assert!(count < segments.len(), "{count} of {} segments would be released", segments.len());
        let removed: Vec<_> = segments.drain(..count).collect();
        self.without_mapping.fetch_sub(count_unmapped(&removed, self.read_mode), Ordering::Relaxed);
        drop(segments);
        let newest_removed = removed.last().map(|segment| segment.id());
        self.mapped.lock().ids.retain(|id| Some(*id) > newest_removed);
        removed
    }
}

/// The index of a segment. Ids increase along the log.
fn position(segments: &[Arc<Segment>], id: SegmentId) -> Option<usize> {
    segments.binary_search_by_key(&id, |segment| segment.id()).ok()
}

/// Counts the segments that should be mapped but are not.
fn count_unmapped(segments: &[Arc<Segment>], read_mode: ReadMode) -> u64 {
    if read_mode == ReadMode::Mmap { segments.iter().filter(|s| s.lacks_mapping()).count() as u64 } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::LogUuid;
    use crate::format::DATA_START;
    use crate::format::segment::Generation;
    use crate::io::{Disk as _, RealDisk};

    fn segment(id: u64, mapped: bool, disk: &RealDisk) -> Arc<Segment> {
        let name = id.to_string();
        let file = disk.create(&name).unwrap();
        file.set_len(DATA_START + 4096).unwrap();
        let generation = Generation {
            version: 2,
            uuid: LogUuid::from_bytes([1; 16]),
            id: SegmentId::new(id),
            salt: id,
            first_lsn: Lsn::new(4096 * id),
            capacity: 4096,
            block_align: 4096,
            recycled: false,
            before: None,
            shrunk: None,
        };
        let segment =
            Segment::new(generation, Arc::clone(&file), name, disk.path().to_owned(), false).unwrap();
        if !mapped {
            // A file that is too short cannot be mapped.
            file.set_len(0).unwrap();
        }
        segment.map_now();
        Arc::new(segment)
    }

    #[test]
    #[cfg_attr(windows, ignore = "files are not mapped on Windows")]
    fn unmapped_segments_are_counted_while_they_are_in_the_table() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::open(dir.path()).unwrap();
        let segments = vec![segment(1, true, &disk), segment(2, false, &disk)];
        segments[0].set_end(Lsn::new(2 * 4096));
        assert_eq!(
            SegmentTable::new(segments.clone(), ReadMode::Pread).without_mapping(),
            0,
            "not requested"
        );
        let table = SegmentTable::new(segments, ReadMode::Mmap);
        assert_eq!(table.without_mapping(), 1);
        table.push(segment(3, false, &disk), Lsn::new(3 * 4096));
        table.push(segment(4, true, &disk), Lsn::new(4 * 4096));
        assert_eq!(table.without_mapping(), 2);
        table.remove_oldest(2);
        assert_eq!(table.without_mapping(), 1);
        table.remove_oldest(1);
        assert_eq!(table.without_mapping(), 0);
    }
}
