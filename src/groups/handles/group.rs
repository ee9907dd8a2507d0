//! `Group`, the handle for reading and appending to one group.

use std::fmt;
use std::future::poll_fn;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use parking_lot::RwLockReadGuard;

use super::shared::Shared;
use crate::groups::store::batch::WriteBatch;
use crate::groups::store::read::{Entries, ReadEntry};
use crate::groups::table::shared_group::{Bounds, GroupContents, SharedGroup};
use crate::groups::types::error::{Error, Result};
use crate::groups::types::position::Position;
use crate::groups::types::state::{EntryKind, State};
use crate::wal::commit::{SleepingThread, Subscriber};
use crate::{Batch, Flush, Lsn, Ticket, Wait};

/// An entry of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// Its index.
    pub index: u64,
    /// Its term.
    pub term: u64,
    /// Its kind.
    pub kind: EntryKind,
    /// Its payload, with the checksum verified. Where possible it is a slice of the mapped file.
    pub payload: Bytes,
}

/// A handle to one group of a [`GroupLog`](crate::groups::GroupLog).
///
/// Clones refer to the same group. After the group is removed, its handles return
/// [`Error::NoSuchGroup`], even if the id is reused.
#[derive(Clone)]
pub struct Group {
    shared: Shared,
    group: Arc<SharedGroup>,
}

impl fmt::Debug for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Group")
            .field("id", &self.group.id)
            .field("dir", &self.shared.store().wal.disk().path())
            .finish()
    }
}

impl Group {
    pub(in crate::groups) fn new(shared: Shared, group: Arc<SharedGroup>) -> Group {
        Group { shared, group }
    }

    /// The group's id.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.group.id
    }

    pub(in crate::groups) fn shared(&self) -> &Shared {
        &self.shared
    }

    /// The range of indexes that have an entry, including entries that are not yet durable.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn indexes(&self) -> Result<Range<u64>> {
        let contents = self.read()?;
        Ok(contents.first_index()..contents.end_index())
    }

    /// The last entry, or the last purged one if there are no entries; `None` in an empty log that
    /// begins at 0.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn last(&self) -> Result<Option<Position>> {
        Ok(self.read()?.last())
    }

    /// The term of an entry or of the last purged entry; `None` for any other index.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn term(&self, index: u64) -> Result<Option<u64>> {
        Ok(self.read()?.term(index))
    }

    /// The group's state, including changes that are not yet durable.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn state(&self) -> Result<State> {
        Ok(self.read()?.root.state.clone())
    }

    /// The end of the durable prefix: every entry below this index has been synced.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn durable_end(&self) -> Result<u64> {
        let durable = self.shared.store().wal.durable_lsn();
        Ok(self.read()?.durable_end(durable))
    }

    /// Appends entries with term 0 and kind 0 in one batch, and returns their indexes. They are
    /// readable when this returns, and durable when the ticket resolves. Other threads may append
    /// concurrently.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`], [`Error::IndexExhausted`]; [`Error::Log`] as for
    /// [`GroupLog::submit`](crate::groups::GroupLog::submit).
    pub fn append<P: AsRef<[u8]>>(&self, payloads: &[P]) -> Result<(Range<u64>, Ticket)> {
        self.append_with(payloads, Flush::Now)
    }

    /// Like [`Group::append`], but writes without an immediate sync. When this returns the entries
    /// survive a process crash, and they are synced soon after. See
    /// [`Wal::write`](crate::Wal::write).
    ///
    /// # Errors
    /// As [`Group::append`].
    pub fn write<P: AsRef<[u8]>>(&self, payloads: &[P]) -> Result<(Range<u64>, Ticket)> {
        self.append_with(payloads, Flush::Soon)
    }

    fn append_with<P: AsRef<[u8]>>(&self, payloads: &[P], flush: Flush) -> Result<(Range<u64>, Ticket)> {
        loop {
            let mut batch = WriteBatch::new(Arc::clone(self.shared.store()));
            self.add_to(&mut batch)?;
            let first = batch.end_index(self.id())?;
            let mut appender = batch.append(self.id(), first)?;
            for payload in payloads {
                appender.push(0, EntryKind::default(), &[payload.as_ref()])?;
            }
            let end = appender.next_index();
            match Wait::block(|wait| self.shared.submit(&batch, flush, wait)) {
                Ok(ticket) => return Ok((first..end, ticket)),
                // Another thread appended first.
                Err(Error::BatchConflict { .. }) => {}
                Err(e) => return Err(e),
            }
        }
    }

    /// Adds this incarnation of the group to a batch, and returns its slot in that batch. Fails if
    /// the group was removed, even if its id has been reused.
    pub(crate) fn add_to(&self, batch: &mut WriteBatch) -> Result<usize> {
        batch.bind(self.shared.store(), &self.group)
    }

    /// Whether the group is known to be a stream.
    pub(crate) fn is_stream(&self) -> bool {
        self.group.is_stream()
    }

    /// Records that the application uses this group as a stream, if the group's state holds a
    /// stream name.
    pub(crate) fn confirm_stream(&self) {
        // The lock orders this update with any batch that removes the stream name.
        if !self.is_stream()
            && let Ok(contents) = self.read()
            && contents.state().tag().is_some_and(|tag| tag.name().is_some())
        {
            self.group.set_stream(true);
        }
    }

    /// Waits until the record that created the group is durable.
    pub(crate) fn sync_creation(&self) -> Result<()> {
        let wal = &self.shared.store().wal;
        let created = self.read()?.reset_lsn;
        if created.is_some_and(|lsn| lsn >= wal.durable_lsn()) {
            wal.commit(Batch::new())?;
        }
        Ok(())
    }

    /// Reads a consistent snapshot of the entries in `range` and verifies their checksums. Returns
    /// as many as fit into `max_bytes` of payload, but at least one. Entries are readable as soon
    /// as they are submitted, even before they are durable.
    ///
    /// # Errors
    /// [`Error::BelowFirst`]; [`Error::Gap`] for a range beyond the end; [`Error::NoSuchGroup`];
    /// [`Error::Log`] when an entry cannot be read.
    pub fn entries(&self, range: Range<u64>, max_bytes: u64) -> Result<Vec<Entry>> {
        self.read_consistent(|| {
            let contents = self.read()?;
            let group = self.id();
            let first = contents.first_index();
            let end = contents.end_index();
            drop(contents);
            if range.start < first {
                return Err(Error::BelowFirst { group, index: range.start, first });
            }
            if range.end > end {
                return Err(Error::Gap { group, index: range.end, expected: end });
            }
            let mut entries = Vec::new();
            let mut bytes = 0u64;
            self.read_each::<Error>(range.clone(), |entry| {
                let payload = entry.record.into_bytes();
                bytes = bytes.saturating_add(payload.len() as u64);
                if bytes > max_bytes && !entries.is_empty() {
                    return Ok(ControlFlow::Break(()));
                }
                entries.push(Entry { index: entry.index, term: entry.term, kind: entry.kind, payload });
                Ok(ControlFlow::Continue(()))
            })?;
            Ok(entries)
        })
    }

    /// Whether every entry in `range` exists, and is in a segment that has no footer yet, so that
    /// reading it will probably hit the page cache. Callers can use this to hand cold reads to
    /// another thread. Checking the first entry is not enough, because it may have been relocated
    /// while later ones were not.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn are_recent(&self, range: Range<u64>) -> Result<bool> {
        let contents = self.read()?;
        let exist = contents.first_index() <= range.start && range.end <= contents.end_index();
        Ok(exist && contents.are_recent(&range))
    }

    /// Waits until an entry with this index is durable. `false` if the log was closed first.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`]; [`Error::Log`] when the log is poisoned.
    pub fn wait_for(&self, index: u64) -> Result<bool> {
        self.wait_for_or(index, || false)
    }

    /// How often the stream in this group has discarded offsets since the log was opened.
    pub(crate) fn rewinds(&self) -> u64 {
        self.group.waiters.rewinds()
    }

    /// The highest end that the stream had before one of these rewinds; 0 if there was none.
    pub(crate) fn end_before_rewinds(&self) -> u64 {
        self.group.waiters.end_before_rewinds()
    }

    /// Like [`Group::wait_for`], but also returns `true` once `is_rewound` does.
    pub(crate) fn wait_for_or(&self, index: u64, is_rewound: impl Fn() -> bool) -> Result<bool> {
        let wal = &self.shared.store().wal;
        loop {
            let durable = wal.durable_lsn();
            let contents = self.read()?;
            if contents.durable_end(durable) > index || is_rewound() {
                return Ok(true);
            }
            let is_open = if index < contents.end_index() {
                // The entry is submitted, so it takes at most a few flushes.
                drop(contents);
                wal.wait_durable_beyond(durable)?
            } else {
                // Sleep through the commits of other groups.
                let thread = SleepingThread::new();
                self.group.waiters.add(index, thread.subscriber());
                drop(contents);
                wal.sleep_while_open(&thread)?
            };
            if !is_open {
                return Ok(self.durable_end()? > index);
            }
        }
    }

    /// The async form of [`Group::wait_for`]. It blocks no thread, however many consumers wait.
    ///
    /// # Errors
    /// As [`Group::wait_for`].
    pub async fn wait_for_async(&self, index: u64) -> Result<bool> {
        self.wait_for_or_async(index, || false).await
    }

    /// The async form of [`Group::wait_for_or`].
    pub(crate) async fn wait_for_or_async(&self, index: u64, is_rewound: impl Fn() -> bool) -> Result<bool> {
        let mut task = None;
        poll_fn(|cx| self.poll_for(index, &is_rewound, &mut task, cx)).await
    }

    fn poll_for(
        &self,
        index: u64,
        is_rewound: impl Fn() -> bool,
        task: &mut Option<Subscriber>,
        cx: &Context<'_>,
    ) -> Poll<Result<bool>> {
        // Replacing the subscriber unregisters the one from the previous poll.
        let task = task.insert(Subscriber::new(cx.waker()));
        let wal = &self.shared().store().wal;
        loop {
            let contents = self.read()?;
            if contents.durable_end(wal.durable_lsn()) > index || is_rewound() {
                return Poll::Ready(Ok(true));
            }
            // If a reset moved the group's start past `index`, wait for the reset record instead.
            let reset = contents.reset_lsn.filter(|_| index < contents.end_index());
            let beyond = contents.positions.lsn(index).or(reset);
            if beyond.is_none() {
                self.group.waiters.add(index, task);
            }
            drop(contents);
            // If the entry does not exist yet, the WAL wakes this task only when it closes or
            // fails.
            match wal.poll_durable_beyond(beyond.unwrap_or(Lsn::MAX), task)? {
                Poll::Ready(true) => {}
                Poll::Ready(false) => return Poll::Ready(Ok(self.durable_end()? > index)),
                Poll::Pending => return Poll::Pending,
            }
        }
    }

    /// An estimate of the space that dropping the entries up to `index` frees.
    #[doc(hidden)]
    #[must_use]
    pub fn bytes_up_to(&self, index: u64) -> u64 {
        self.read().map_or(0, |contents| contents.positions.bytes_up_to(index))
    }

    /// Read-locks the group's contents. Fails if the group was removed.
    pub(crate) fn read(&self) -> Result<RwLockReadGuard<'_, GroupContents>> {
        let contents = self.read_last()?;
        if contents.gone {
            return Err(Error::NoSuchGroup { group: self.group.id });
        }
        Ok(contents)
    }

    pub(in crate::groups) fn contents(&self) -> &Arc<SharedGroup> {
        &self.group
    }

    /// Like [`Group::read`], but returns the final contents of a removed group.
    pub(crate) fn read_last(&self) -> Result<RwLockReadGuard<'_, GroupContents>> {
        self.shared.store().check_opener()?;
        Ok(self.group.contents.read())
    }

    /// The group's indexes, without its lock. `None` whenever [`Group::read`] would fail.
    #[inline]
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn bounds(&self) -> Option<Bounds> {
        if !self.shared.store().wal.opener().is_here() {
            return None;
        }
        Some(self.group.bounds()).filter(|bounds| !bounds.is_gone)
    }

    /// Records, in memory only, that no entry up to `index` will ever be replaced.
    #[inline]
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn note_committed(&self, index: u64) {
        self.group.note_committed(index);
    }

    /// Whether [`Group::note_committed`] has covered the entry at `index`, and that is durable.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn is_durably_committed(&self, index: u64) -> bool {
        self.group.is_durably_committed(index, self.shared.store().wal.durable_lsn())
    }

    /// Calls `read` until no truncation has run concurrently. Otherwise its result could mix
    /// entries from before and after the truncation.
    pub(crate) fn read_consistent<T, E: From<Error>>(&self, read: impl Fn() -> Result<T, E>) -> Result<T, E> {
        loop {
            let cuts = self.read_last()?.cuts;
            let found = read();
            if self.read_last()?.cuts == cuts {
                return found;
            }
        }
    }

    /// Passes each entry of `range` to `each`, with its checksum verified, until `each` breaks.
    pub(crate) fn read_each<E: From<Error>>(
        &self,
        range: Range<u64>,
        each: impl FnMut(ReadEntry) -> Result<ControlFlow<()>, E>,
    ) -> Result<(), E> {
        Entries::of(self.shared.store(), &self.group).read(range, each)
    }

    /// Whether both handles refer to the same incarnation of a group.
    pub(crate) fn is_same(&self, other: &Group) -> bool {
        Arc::ptr_eq(&self.group, &other.group)
    }
}

impl GroupContents {
    /// A counter that rises whenever entries are truncated or replaced.
    pub(crate) fn cuts(&self) -> u64 {
        self.cuts
    }

    /// The end of the longest prefix of entries whose records are all below the LSN `durable`.
    pub(crate) fn durable_end(&self, durable: Lsn) -> u64 {
        let first = self.first_index();
        let end = self.end_index();
        if self.reset_lsn.is_some_and(|reset| reset >= durable) {
            return 0;
        }
        // A record lies entirely below or entirely above the durable LSN. Among entries that were
        // never relocated, LSNs increase with the index. Relocated entries were durable before they
        // moved.
        let mut lo = first.max(self.durable_below).min(end);
        let mut hi = end;
        let is_durable = |index| self.positions.lsn(index).is_some_and(|lsn| lsn < durable);
        // Usually no write is in flight.
        if lo < hi && is_durable(hi - 1) {
            return hi;
        }
        while lo < hi {
            let middle = lo + (hi - lo) / 2;
            if is_durable(middle) {
                lo = middle + 1;
            } else {
                hi = middle;
            }
        }
        lo
    }
}

#[allow(clippy::cast_possible_truncation)]
#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::Options;
    use crate::groups::index::Written;
    use crate::groups::summary::builder;
    use crate::groups::{GroupLog, GroupOptions};

    fn log(dir: &tempfile::TempDir) -> GroupLog {
        GroupOptions::new().wal(Options::new().segment_size(64 << 10)).open(dir.path()).unwrap()
    }

    fn fill(log: &GroupLog, groups: u64, entries: u64) {
        for id in 1..=groups {
            log.create_group(id, None).unwrap();
        }
        for first in (0..entries).step_by(10) {
            let mut batch = log.batch();
            for id in 1..=groups {
                let mut appender = batch.append(id, first).unwrap();
                for _ in 0..10 {
                    appender.push(1, EntryKind::default(), &[&[id as u8; 100]]).unwrap();
                }
            }
            log.commit(batch).unwrap();
        }
    }

    fn in_memory(log: &GroupLog) -> usize {
        log.all_groups().find(|_, contents| Some(contents.positions.in_memory().sum::<usize>())).iter().sum()
    }

    fn all_footers(log: &GroupLog) -> bool {
        let sealed = log.wal().segments().into_iter().filter(|s| s.sealed);
        sealed.map(|s| log.wal().summary(s.id).unwrap()).all(|summary| summary.is_some())
    }

    /// Footers are written in the background.
    fn wait_for_footers(log: &GroupLog) {
        for _ in 0..12_000 {
            if all_footers(log) {
                return;
            }
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
        panic!("the footers were not written");
    }

    #[test]
    fn positions_of_sealed_segments_are_not_kept_in_memory() {
        let dir = tempfile::tempdir().unwrap();
        let log = log(&dir);
        fill(&log, 5, 2000);
        wait_for_footers(&log);
        // The summarizer is called after the footer is written, so the last segment's call may
        // still be pending.
        let open_ended = 3 * (64 << 10) / 100;
        assert!(in_memory(&log) < open_ended, "{} of 10000", in_memory(&log));
        drop(log);
        let log = super::tests::log(&dir);
        assert_eq!(in_memory(&log), 0);
        for id in 1..=5 {
            let got = log.group(id).unwrap().entries(0..2000, u64::MAX).unwrap();
            assert!(
                got.iter().zip(0..).all(|(e, index)| e.index == index && e.payload == vec![id as u8; 100])
            );
            assert_eq!(got.len(), 2000);
        }
    }

    #[test]
    fn a_handle_of_a_removed_group_does_not_append_to_the_next_one_with_its_id() {
        let dir = tempfile::tempdir().unwrap();
        let log = log(&dir);
        let earlier = log.create_group(7, None).unwrap();
        log.remove_group(7).unwrap();
        let later = log.create_group(7, None).unwrap();
        assert_matches!(earlier.append(&["lost"]), Err(Error::NoSuchGroup { group: 7 }));
        assert_eq!(later.append(&["kept"]).unwrap().0, 0..1);
    }

    #[test]
    fn footer_matches_the_segments_records() {
        let dir = tempfile::tempdir().unwrap();
        let log = log(&dir);
        fill(&log, 3, 1000);
        wait_for_footers(&log);
        let sealed: Vec<_> = log.wal().segments().into_iter().filter(|s| s.sealed).collect();
        assert!(sealed.len() > 3);
        for segment in sealed {
            let kept = log.wal().summary(segment.id).unwrap().unwrap();
            let made = builder::summarize(&log.wal().segment_reader(segment.id).unwrap()).unwrap().encode();
            assert_eq!((kept.head, kept.body), (made.head, made.body));
        }
    }

    #[test]
    fn a_position_that_leads_to_another_record_is_corruption() {
        let dir = tempfile::tempdir().unwrap();
        let log = log(&dir);
        fill(&log, 2, 10);
        let group = log.group(1).unwrap();
        let elsewhere = [
            log.group(2).unwrap().read().unwrap().lsn(9).unwrap(),
            group.read().unwrap().lsn(3).unwrap(),
            group.read().unwrap().record.unwrap().lsn,
        ];
        for lsn in elsewhere {
            let mut state = group.group.contents.write();
            state.cut_for(9);
            state.push(1, Written { index: 9, lsn, size: 48 }.alone());
            drop(state);
            let error = group.entries(0..10, u64::MAX).unwrap_err();
            let Error::Log(crate::Error::Corruption(c)) = &error else { panic!("{error}") };
            assert_eq!((c.hit[0].stream, c.hit[0].first, c.lsns.start), (1, 9, lsn));
            group.entries(0..9, u64::MAX).unwrap();
        }
    }
}
