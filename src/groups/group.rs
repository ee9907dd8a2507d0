//! The handle on a group.

use std::fmt;
use std::future::poll_fn;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use parking_lot::RwLockReadGuard;

use super::batch::WriteBatch;
use super::error::{Error, Result};
use super::index::contents::{Contents, SharedGroup};
use super::read::{Entries, ReadEntry};
use super::shared::Shared;
use super::state::{EntryKind, Position, State};
use crate::{Flush, Lsn, Subscriber, Ticket, Wait};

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
    /// Its payload, verified; where possible a slice of the mapped file.
    pub payload: Bytes,
}

/// A group of a [`GroupLog`](super::GroupLog).
///
/// A clone is another handle on the same group. Once the group is removed, its handles return [`Error::NoSuchGroup`],
/// even if the id is used again.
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
    pub(super) fn new(shared: Shared, group: Arc<SharedGroup>) -> Group {
        Group { shared, group }
    }

    /// The group's id.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.group.id
    }

    pub(super) fn shared(&self) -> &Shared {
        &self.shared
    }

    /// The indexes that have an entry, durable or not.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn indexes(&self) -> Result<Range<u64>> {
        let contents = self.read()?;
        Ok(contents.first_index()..contents.end_index())
    }

    /// The last entry, or the last purged one if there are no entries; `None` in an empty log that begins at 0.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn last(&self) -> Result<Option<Position>> {
        Ok(self.read()?.last())
    }

    /// The term of an entry or of the last purged one; `None` elsewhere.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn term(&self, index: u64) -> Result<Option<u64>> {
        Ok(self.read()?.term(index))
    }

    /// The state of the group, durable or not.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn state(&self) -> Result<State> {
        Ok(self.read()?.root.state.clone())
    }

    /// The index after the last entry that is on the device together with all entries before it.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn durable_end(&self) -> Result<u64> {
        let durable = self.shared.store().wal.durable_lsn();
        Ok(self.read()?.durable_end(durable))
    }

    /// Appends entries of term 0 and kind 0 at the end in one batch, and returns their indexes. They are readable
    /// when this returns, and durable when the ticket says so. Other threads may append concurrently.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`], [`Error::IndexExhausted`]; [`Error::Log`] as for
    /// [`GroupLog::submit`](super::GroupLog::submit).
    pub fn append<P: AsRef<[u8]>>(&self, payloads: &[P]) -> Result<(Range<u64>, Ticket)> {
        self.append_with(payloads, Flush::Now)
    }

    /// Like [`Group::append`], for entries that need not be durable at once: when this returns they survive the end of the process, and they are
    /// synced soon. See [`Wal::write`](crate::Wal::write).
    ///
    /// # Errors
    /// As [`Group::append`].
    pub fn write<P: AsRef<[u8]>>(&self, payloads: &[P]) -> Result<(Range<u64>, Ticket)> {
        self.append_with(payloads, Flush::Soon)
    }

    fn append_with<P: AsRef<[u8]>>(&self, payloads: &[P], flush: Flush) -> Result<(Range<u64>, Ticket)> {
        loop {
            let mut batch = self.batch()?;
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

    /// An empty batch in which the group's id means this group, and not one that has taken the id since: if it was removed, operations on it return
    /// [`Error::NoSuchGroup`].
    ///
    /// # Errors
    /// [`Error::Log`] in a process that has not opened the log.
    #[doc(hidden)]
    pub fn batch(&self) -> Result<WriteBatch> {
        WriteBatch::of(Arc::clone(self.shared.store()), &self.group)
    }

    /// The entries of `range` as of one moment, verified: as many as fit into `max_bytes` of payload, but at least one. Entries are
    /// readable as soon as they are submitted, durable or not.
    ///
    /// # Errors
    /// [`Error::BelowFirst`]; [`Error::Gap`] for a range beyond the end; [`Error::NoSuchGroup`]; [`Error::Log`] when
    /// an entry cannot be read.
    pub fn entries(&self, range: Range<u64>, max_bytes: u64) -> Result<Vec<Entry>> {
        self.at_one_moment(|| {
            let contents = self.read()?;
            let (group, first, end) = (self.id(), contents.first_index(), contents.end_index());
            drop(contents);
            if range.start < first {
                return Err(Error::BelowFirst { group, index: range.start, first });
            }
            if range.end > end {
                return Err(Error::Gap { group, index: range.end, expected: end });
            }
            let (mut entries, mut bytes) = (Vec::new(), 0u64);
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

    /// Whether the entry was written recently, so that reading it probably needs no disk: its segment has no footer yet.
    /// For callers that have older entries read by another thread. `false` where there is no entry.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn is_recent(&self, index: u64) -> Result<bool> {
        self.are_recent(index..index.saturating_add(1))
    }

    /// Whether [`Group::is_recent`] holds for all these entries. A purge may have written the first one again, and not those behind it.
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
        loop {
            let durable = self.shared.store().wal.durable_lsn();
            if self.read()?.durable_end(durable) > index {
                return Ok(true);
            }
            if !self.shared.store().wal.wait_durable_beyond(durable)? {
                return Ok(self.durable_end()? > index);
            }
        }
    }

    /// Like [`Group::wait_for`], for a task: no thread waits, however many consumers there are.
    ///
    /// # Errors
    /// As [`Group::wait_for`].
    pub async fn wait_for_async(&self, index: u64) -> Result<bool> {
        let mut task = None;
        poll_fn(|cx| self.poll_for(index, &mut task, cx)).await
    }

    fn poll_for(&self, index: u64, task: &mut Option<Subscriber>, cx: &Context<'_>) -> Poll<Result<bool>> {
        // The one of the last poll is forgotten.
        let task = task.insert(Subscriber::new(cx));
        let wal = &self.shared().store().wal;
        loop {
            let contents = self.read()?;
            if contents.durable_end(wal.durable_lsn()) > index {
                return Poll::Ready(Ok(true));
            }
            // Where the log was reset to begin behind it, there is no entry to wait for.
            let reset = contents.reset_lsn.filter(|_| index < contents.end_index());
            let beyond = contents.positions.lsn(index).or(reset);
            if beyond.is_none() {
                self.group.listeners.add(index, task);
            }
            drop(contents);
            // Without an entry only the end of the log can come from there.
            match wal.poll_durable_beyond(beyond.unwrap_or(Lsn::MAX), task)? {
                Poll::Ready(true) => {}
                Poll::Ready(false) => return Poll::Ready(Ok(self.durable_end()? > index)),
                Poll::Pending => return Poll::Pending,
            }
        }
    }

    /// The group, which does not change while this is held; one that was removed is an error.
    #[doc(hidden)]
    pub fn read(&self) -> Result<RwLockReadGuard<'_, Contents>> {
        let contents = self.read_last()?;
        if contents.gone {
            return Err(Error::NoSuchGroup { group: self.group.id });
        }
        Ok(contents)
    }

    pub(super) fn contents(&self) -> &Arc<SharedGroup> {
        &self.group
    }

    /// As [`Group::read`]; a group that was removed as it was last.
    #[doc(hidden)]
    pub fn read_last(&self) -> Result<RwLockReadGuard<'_, Contents>> {
        self.shared.store().check_opener()?;
        Ok(self.group.contents.read())
    }

    /// What `read` finds. If entries are replaced meanwhile it is called again: what it had found may be parts of two logs.
    #[doc(hidden)]
    pub fn at_one_moment<T, E: From<Error>>(&self, read: impl Fn() -> Result<T, E>) -> Result<T, E> {
        loop {
            let cuts = self.read_last()?.cuts;
            let found = read();
            if self.read_last()?.cuts == cuts {
                return found;
            }
        }
    }

    /// Passes the entries of `range` to `each`, verified, one by one, until `each` stops it.
    #[doc(hidden)]
    pub fn read_each<E: From<Error>>(
        &self,
        range: Range<u64>,
        each: impl FnMut(ReadEntry) -> Result<ControlFlow<()>, E>,
    ) -> Result<(), E> {
        Entries::of(self.shared.store(), &self.group).read(range, each)
    }

    /// Whether both are the same group, and not one that took its id later.
    #[doc(hidden)]
    pub fn is_same(&self, other: &Group) -> bool {
        Arc::ptr_eq(&self.group, &other.group)
    }
}

impl Contents {
    /// The index after the last entry that lies below `durable` together with all entries before it.
    pub fn durable_end(&self, durable: Lsn) -> u64 {
        let (first, end) = (self.first_index(), self.end_index());
        if self.reset_lsn.is_some_and(|reset| reset >= durable) {
            return 0;
        }
        // A record lies entirely below or entirely above the durable address. Among entries that stayed where they
        // were appended, addresses rise with the index; the others were durable before they were relocated.
        let (mut lo, mut hi) = (first.max(self.durable_below).min(end), end);
        while lo < hi {
            let middle = lo + (hi - lo) / 2;
            if self.positions.lsn(middle).is_some_and(|lsn| lsn < durable) {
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
        log.all_groups().find(|_, contents| Some(contents.positions.in_memory().1)).iter().sum()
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
        // The summarizer is called after the footer is written, so the last segment's call may still be pending.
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
        assert!(matches!(earlier.append(&["lost"]), Err(Error::NoSuchGroup { group: 7 })));
        assert_eq!(later.append(&["kept"]).unwrap().0, 0..1);
    }

    #[test]
    fn a_footer_says_what_the_segment_says() {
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
