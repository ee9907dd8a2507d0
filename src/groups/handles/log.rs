//! `GroupLog`, the handle to a log of groups.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use parking_lot::RwLock;

use super::group::Group;
use super::scrub::{self, ScrubFiles, ScrubReport};
use super::shared::{AfterPurge, Shared};
use super::submitting::Submitting;
use crate::error::{Error as LogError, KeyId};
use crate::groups::index::Accuracy;
use crate::groups::purge::erase::{Erased, erase};
use crate::groups::purge::recount::recount;
use crate::groups::purge::reencrypt::reencrypt;
use crate::groups::purge::space::{Space, account};
use crate::groups::purge::{PurgeReport, restore_quarantined};
use crate::groups::reserve::rule::Purpose;
use crate::groups::store::batch::WriteBatch;
use crate::groups::store::{Accept, Store};
use crate::groups::table::GroupTable;
use crate::groups::table::shared_group::SharedGroup;
use crate::groups::types::error::{Error, Result};
use crate::groups::types::options::{GroupOptions, ScrubSchedule};
use crate::groups::types::position::Position;
use crate::groups::types::state::State;
use crate::io::{Disk, make_directory};
use crate::wal::codec::cipher::KeyUsage;
use crate::wal::inner::FoundLog;
use crate::wal::options::LogKind;
use crate::{BackupReport, BatchLsns, Flush, Options, Summarizer, Ticket, TrySubmitError, Wait, Wal};

/// Many logs in one: a single sync makes the entries of any number of groups durable.
///
/// All writes go through a [`WriteBatch`]. A [`Group`] reads one group, and can append to it when
/// nothing else must be in the same commit. Clones refer to the same log.
#[derive(Clone)]
pub struct GroupLog {
    shared: Shared,
}

impl fmt::Debug for GroupLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupLog").field("dir", &self.wal().disk().path()).finish_non_exhaustive()
    }
}

impl GroupLog {
    /// Opens the log in this directory with the default options, creating it if it is missing.
    ///
    /// # Errors
    /// As [`GroupOptions::open`].
    pub fn open(dir: impl AsRef<Path>) -> Result<GroupLog> {
        GroupOptions::new().open(dir)
    }

    /// Creates a group with an empty state whose log begins at index 0, or after the entry `after`.
    /// It is durable when this returns.
    ///
    /// # Errors
    /// [`Error::GroupExists`]; [`Error::IndexExhausted`]; [`Error::RaftDirectory`];
    /// [`Error::Log`].
    pub fn create_group(&self, id: u64, after: Option<Position>) -> Result<Group> {
        self.create_group_with(id, after, State::new())
    }

    /// Like [`GroupLog::create_group`], with this state.
    ///
    /// # Errors
    /// As [`GroupLog::create_group`].
    pub fn create_group_with(&self, id: u64, after: Option<Position>, state: State) -> Result<Group> {
        let mut batch = self.batch();
        batch.create_group(id, after, state)?;
        let group = self.created_by(&mut batch, id)?;
        self.commit(batch)?;
        Ok(group)
    }

    /// The group with this id.
    #[must_use]
    pub fn group(&self, id: u64) -> Option<Group> {
        let group = self.shared.store().is_here().then(|| self.shared.store().groups.get(id)).flatten();
        group.map(|group| Group::new(self.shared.clone(), group))
    }

    /// The ids of all groups, ascending.
    #[must_use]
    pub fn groups(&self) -> Vec<u64> {
        if self.shared.store().is_here() { self.shared.store().groups.ids() } else { Vec::new() }
    }

    /// An empty batch.
    #[must_use]
    pub fn batch(&self) -> WriteBatch {
        WriteBatch::new(Arc::clone(self.shared.store()))
    }

    /// Submits a batch and waits until it is durable.
    ///
    /// # Errors
    /// As [`GroupLog::submit`]; and [`Error::Log`] when it cannot be made durable.
    pub fn commit(&self, batch: WriteBatch) -> Result<BatchLsns> {
        Ok(self.submit_with(batch, Flush::ByCaller)?.wait()?)
    }

    /// Submits a batch. When this returns, the batch is ordered and its entries are readable. It is
    /// durable only when the ticket resolves.
    ///
    /// # Errors
    /// [`Error::BatchConflict`] if another batch changed one of the groups after this batch read
    /// it, [`Error::NoSuchGroup`] if one was removed, [`Error::GroupExists`] if one was created,
    /// [`Error::ForeignBatch`] for a batch of another log, [`Error::KeyLimit`]; [`Error::Log`] with
    /// `RecordTooLarge`, `BatchTooLarge`, `Poisoned` or `Closed`. In all these cases no part of the
    /// batch is applied.
    pub fn submit(&self, batch: WriteBatch) -> Result<Ticket> {
        self.submit_with(batch, Flush::Now)
    }

    /// Like [`GroupLog::submit`], with a choice of flush policy.
    ///
    /// # Errors
    /// As [`GroupLog::submit`].
    pub fn submit_with(&self, batch: WriteBatch, flush: Flush) -> Result<Ticket> {
        Wait::block(|wait| self.shared.submit(&batch, flush, wait))
    }

    /// Like [`GroupLog::submit`], but returns the batch instead of blocking under backpressure. See
    /// [`Wal::try_submit`].
    ///
    /// # Errors
    /// [`TrySubmitError::WouldBlock`]; otherwise as [`GroupLog::submit`].
    #[allow(clippy::result_large_err)] // the batch moves in, and out again
    pub fn try_submit(&self, batch: WriteBatch) -> Result<Ticket, TrySubmitError<WriteBatch, Error>> {
        let outcome = self.shared.submit(&batch, Flush::Now, Wait::Never);
        TrySubmitError::or_batch(outcome, batch)
    }

    /// The async form of [`GroupLog::submit`]. The future waits out backpressure without blocking
    /// its thread, and resolves to the ticket, which can be awaited in turn. See
    /// [`Wal::submit_async`].
    ///
    /// Conflicts are checked when the batch is assigned its LSN, so a long wait makes
    /// [`Error::BatchConflict`] more likely.
    ///
    /// # Errors
    /// When polled: as [`GroupLog::submit`].
    pub fn submit_async(&self, batch: WriteBatch) -> Submitting {
        self.submit_async_with(batch, Flush::Now)
    }

    /// Like [`GroupLog::submit_async`], with a choice of flush policy. [`Flush::ByCaller`] acts as
    /// [`Flush::Now`], because a task never flushes.
    ///
    /// # Errors
    /// When polled: as [`GroupLog::submit`].
    pub fn submit_async_with(&self, batch: WriteBatch, flush: Flush) -> Submitting {
        Submitting::new(self.shared.clone(), batch, flush)
    }

    /// Waits until everything that was submitted or written to any group is durable.
    ///
    /// # Errors
    /// [`Error::Log`] as for [`Wal::sync`].
    pub fn sync(&self) -> Result<()> {
        Ok(self.wal().sync()?)
    }

    /// Durably removes a group with its entries, state and keys. The id can be reused.
    ///
    /// # Errors
    /// As [`WriteBatch::remove_group`] and [`GroupLog::commit`].
    pub fn remove_group(&self, id: u64) -> Result<()> {
        let mut batch = self.batch();
        batch.remove_group(id)?;
        self.commit(batch).map(|_| ())
    }

    /// Garbage-collects the log: frees the segments that no group needs. Where it pays off, live
    /// records in the oldest segments are relocated to the end of the log, a bounded number of
    /// bytes per call, so that a lagging group cannot pin segments. A log also does that
    /// [by itself](GroupOptions::purge_in_background), so call this to free space at once, or to
    /// get the report. The manual gives the bound on disk usage (`docs/operate/disk-usage.md`).
    ///
    /// Appends and reads continue during a purge.
    ///
    /// An unreadable entry does not fail the purge. It pins its segment while the log is within
    /// that bound ([`PurgeReport::unreadable`]). After that it is replaced by a tombstone, so that
    /// the other groups' space can be freed ([`PurgeReport::tombstones`]).
    ///
    /// # Errors
    /// [`Error::Log`] when the WAL fails. No record is freed before its replacement is durable.
    pub fn purge(&self) -> Result<PurgeReport> {
        self.shared.store().check_opener()?;
        Ok(self.shared.purge()?.report)
    }

    /// Lets purges shrink segments from now on, which leaves long-lived entries where they are. The
    /// first shrunk segment raises the log to format version 3. Records then change their LSNs, so
    /// an iterator over the `Wal` needs a hold.
    #[doc(hidden)]
    pub fn allow_shrinking(&self) {
        self.shared.store().shrinking.allow();
    }

    /// The error of the last background purge ([`GroupOptions::purge_in_background`]), if it failed
    /// or met an unreadable entry. A failed purge loses no data, and is retried.
    #[must_use]
    pub fn background_purge_error(&self) -> Option<Error> {
        if let Err(other_process) = self.shared.store().check_opener() {
            return Some(other_process);
        }
        self.shared.purger().and_then(|purger| purger.last_error())
    }

    /// Reports the live and dead bytes of each segment, and the segments that each group pins. It
    /// visits every group, but reads only the records whose size is not yet known.
    ///
    /// # Errors
    /// [`Error::Log`] when the WAL fails. A record with an unreadable header counts as empty.
    pub fn space(&self) -> Result<Space> {
        self.shared.store().check_opener()?;
        Ok(account(self.wal(), &self.shared.store().groups, Accuracy::Exact)?.space(self.wal()))
    }

    /// Like [`Wal::set_gauges`], and also sets `seawall_live_bytes`. That value is an estimate of
    /// [`Space::live_bytes`], because the call visits every group but reads nothing from the disk.
    #[cfg(feature = "metrics")]
    pub fn set_gauges(&self, labels: &[(&'static str, &str)]) {
        let wal = self.wal();
        let store = self.shared.store();
        let gauges = wal.register_gauges(labels, crate::Gauges::of_groups);
        gauges.set(&wal.health(), &wal.stats());
        if store.check_opener().is_ok() {
            gauges.set_live_bytes(crate::groups::purge::space::estimate_live_bytes(wal, &store.groups));
        }
    }

    /// Recomputes [`GroupLog::space`] from all record headers, as a cross-check.
    ///
    /// # Errors
    /// [`Error::Log`].
    #[doc(hidden)]
    pub fn recount_space(&self) -> Result<Space> {
        self.shared.store().check_opener()?;
        Ok(recount(self.shared.store())?.space(self.wal()))
    }

    /// Copies a consistent snapshot of all groups into `dir`, which must be empty or missing. Every
    /// checksum is verified during the copy.
    ///
    /// A replica restored from a backup has lost the data that it acknowledged since, so a Raft
    /// layer marks it (`docs/recover/lost-data.md`).
    ///
    /// # Errors
    /// As [`Wal::backup`].
    pub fn backup(&self, dir: impl AsRef<Path>) -> Result<BackupReport> {
        self.shared.store().check_opener()?;
        if self.shared.store().is_raft_directory() {
            return Err(LogError::LeavesOutSnapshots.into());
        }
        self.restore_quarantined()?;
        Ok(self.shared.store().wal.capture()?.copy_to(make_directory(dir.as_ref())?)?.finish()?)
    }

    /// Replaces tombstones by their originals, where those can be read again.
    pub(crate) fn restore_quarantined(&self) -> Result<()> {
        restore_quarantined(self.shared.store())
    }

    /// Makes one pass of the [scrubber](GroupOptions::scrub) on this thread, at full speed.
    ///
    /// # Errors
    /// [`Error::Log`] in a process that did not open the log. Corruption is in the report.
    pub fn scrub(&self) -> Result<ScrubReport> {
        self.scrub_with(None)
    }

    /// The encryption keys that the log needs: see [`Wal::key_usage`].
    ///
    /// # Errors
    /// [`Error::Log`] when a segment cannot be read, or corruption may hide a key.
    pub fn key_usage(&self) -> Result<KeyUsage> {
        Ok(self.wal().key_usage()?)
    }

    /// Rewrites all live records under the current encryption key, and deletes every file that may
    /// hold older data or plain text. Appends and reads continue. If it is interrupted, call it
    /// again.
    ///
    /// Returns the keys that are still needed. An older key stays among them while a
    /// [hold](Wal::hold) or an archive's backlog keeps an old segment, or if a batch from before
    /// the rotation was submitted late.
    ///
    /// # Errors
    /// [`Error::NotReencrypted`] for an entry that these options cannot decode or store.
    /// [`Error::Log`]: `InvalidOptions` for a log without encryption; the error of an unreadable
    /// entry, which must be replaced or purged first; as [`GroupLog::purge`].
    pub fn reencrypt(&self) -> Result<KeyUsage> {
        self.reencrypt_segments()?;
        self.key_usage()
    }

    /// Removes the bytes of all entries and states that were dropped before this call from the
    /// log's files, including the open segment and the spare files. Call it after a purge or
    /// [`Streams::trim`](crate::streams::Streams::trim) where deletion is a duty.
    ///
    /// It rewrites all live records, and blocks. Appends and reads continue. If it is interrupted,
    /// call it again. The manual (`docs/operate/erasing.md`) lists what it
    /// cannot reach.
    ///
    /// # Errors
    /// [`Error::NotReencrypted`] for an entry that these options cannot decode or store, even in a
    /// plain log. [`Error::Log`]: the error of an unreadable entry, which must be replaced or
    /// purged first; as [`GroupLog::purge`].
    pub fn erase(&self) -> Result<Erased> {
        self.shared.store().check_opener()?;
        erase(self.shared.store(), &|| self.create_and_remove_a_group())
    }

    // For protocol layers: see `raft_interface`.

    /// The key that encrypts new data; an error if the log has no encryption.
    pub(crate) fn current_key(&self) -> Result<KeyId> {
        self.shared.store().check_opener()?;
        let what = "the log cannot be re-encrypted, because it was opened without `Options::encryption`";
        let cipher =
            self.wal().keys().cipher().ok_or_else(|| LogError::InvalidOptions { what: what.into() })?;
        Ok(cipher.encryptor().key())
    }

    pub(crate) fn reencrypt_segments(&self) -> Result<()> {
        reencrypt(self.shared.store(), self.current_key()?, &|| self.create_and_remove_a_group())
    }

    fn create_and_remove_a_group(&self) -> Result<()> {
        let mut batch = self.batch();
        let written = batch.create_group(u64::MAX, None, State::new());
        match written.and_then(|()| batch.remove_group(u64::MAX)).and_then(|()| self.commit(batch)) {
            // The application has created that group meanwhile, which writes a record too.
            Ok(_) | Err(Error::GroupExists { .. } | Error::BatchConflict { .. }) => Ok(()),
            Err(e) => Err(e),
        }
    }

    /// Starts the purge thread now, however small the log is.
    pub(crate) fn start_purger(&self) -> Result<()> {
        self.shared.start_purger()
    }

    /// Lets later writes start the purge thread.
    pub(crate) fn purge_when_large(&self) {
        self.shared.purge_when_large();
    }

    /// Keeps writes from starting the purge thread.
    pub(crate) fn leave_purges_to_caller(&self) {
        self.shared.leave_purges_to_caller();
    }

    pub(crate) fn scrub_with(&self, files: Option<&ScrubFiles>) -> Result<ScrubReport> {
        scrub::pass(&self.shared, files, |_| true)
    }

    pub(crate) fn start_scrubber(&self, schedule: ScrubSchedule, files: Option<ScrubFiles>) -> Result<()> {
        scrub::start(&self.shared, schedule, files)
    }

    /// Opens a log for a protocol layer. `open` opens the WAL. `accept` sees the replayed groups
    /// before any record is changed, and must reject those that violate the protocol's rules.
    pub(crate) fn open_for<E: From<Error> + From<LogError> + fmt::Display>(
        options: &GroupOptions,
        accept: impl FnOnce(&GroupTable, &FoundLog) -> Result<Option<AfterPurge>, E>,
        open: impl FnOnce(&Options, Arc<dyn Summarizer>, Accept<'_, E>) -> Result<Wal, E>,
    ) -> Result<GroupLog, E> {
        options.scrubbing().map_or(Ok(()), ScrubSchedule::check)?;
        let limits = options.limits().check()?;
        let below = options.below();
        let mut after_purge = None;
        let accept = |groups: &GroupTable, found: &FoundLog| {
            after_purge = accept(groups, found)?;
            Ok(())
        };
        let store = Store::open(limits, below, accept, |summarizer, accept| open(below, summarizer, accept))?;
        Ok(GroupLog { shared: Shared::of(store, below, after_purge)? })
    }

    /// Whether the log still has a segment with corrupt bytes that purges are to free. Each purge
    /// relocates a limited number of bytes, so freeing the segment may take several purges.
    #[must_use]
    pub fn has_corrupt_segment(&self) -> bool {
        self.all_groups().corrupt.should_free(self.wal().first_lsn())
    }

    /// The table of all groups. Each group is locked separately, so a scan is not a snapshot.
    pub(crate) fn all_groups(&self) -> &GroupTable {
        &self.shared.store().groups
    }

    /// Whether the current process opened the log. A forked child must not take any lock.
    pub(crate) fn is_here(&self) -> bool {
        self.shared.store().is_here()
    }

    /// Like [`GroupLog::submit_with`], with a choice of how to wait under backpressure. Returns
    /// `None` if the batch would have to wait and `wait` does not allow blocking. `lost` receives
    /// each state that a reset or removal discards. It runs under the commit lock, so it must not
    /// block or call into the log.
    pub(crate) fn submit_noting(
        &self,
        batch: &WriteBatch,
        how: crate::SubmitOptions,
        wait: Wait<'_, '_>,
        lost: &mut dyn FnMut(u64, &State),
    ) -> Result<Option<Ticket>> {
        self.shared.submit_noting(batch, how, wait, lost)
    }

    /// The groups whose tag (the state field that names a stream) has this key, by ascending id.
    pub(crate) fn named(&self, key: &[u8]) -> Vec<Group> {
        self.handles(|groups| groups.names.get(key))
    }

    /// The groups whose tag (the state field that names a stream) has a key that starts with
    /// `prefix`, by key.
    pub(crate) fn named_with_prefix(&self, prefix: &[u8]) -> Vec<Group> {
        self.handles(|groups| groups.names.with_prefix(prefix))
    }

    fn handles(&self, find: impl FnOnce(&GroupTable) -> Vec<Arc<SharedGroup>>) -> Vec<Group> {
        let found = if self.is_here() { find(self.all_groups()) } else { Vec::new() };
        found.into_iter().map(|group| Group::new(self.shared.clone(), group)).collect()
    }

    /// The handle of the group that `batch` creates, for use after the batch is submitted.
    pub(crate) fn created_by(&self, batch: &mut WriteBatch, id: u64) -> Result<Group> {
        Ok(Group::new(self.shared.clone(), batch.created(id)?))
    }

    /// An advisory lock for optimistic writers. A batch that keeps losing conflicts takes it
    /// exclusively, and the others then pause. Always use a timeout.
    pub(crate) fn turnstile(&self) -> &RwLock<()> {
        &self.shared.store().turnstile
    }

    /// Calls `write`, which writes a snapshot's file for `data_len` bytes. On a full disk, where
    /// nothing can be compacted without a snapshot, calls it again with a loan from the reserve.
    pub(crate) fn write_snapshot_file<T>(
        &self,
        group: u64,
        purpose: impl FnOnce() -> Purpose,
        data_len: usize,
        write: impl FnMut() -> crate::Result<T>,
    ) -> crate::Result<T> {
        let written = self.shared.store().admission().write_snapshot_file(group, purpose, data_len, write);
        if written.as_ref().is_err_and(crate::Error::is_full) {
            self.shared.request_purge();
        }
        written
    }

    /// The underlying WAL, for its health, statistics and archive. It refuses appends, releases and
    /// checkpoints with [`OwnedByGroups`](crate::Error::OwnedByGroups).
    #[must_use]
    pub fn wal(&self) -> &Wal {
        &self.shared.store().wal
    }

    /// Syncs all submitted batches and closes the log. Later calls on any handle fail. The call
    /// waits for a [background purge](GroupOptions::purge_in_background) that is pending.
    ///
    /// # Errors
    /// [`Error::Log`] when the last writes fail.
    pub fn close(&self) -> Result<()> {
        self.shared.store().check_opener()?;
        self.shared.store().wal.opener().may_close()?;
        if let Some(scrubber) = self.shared.scrubber() {
            scrubber.stop();
        }
        if let Some(purger) = self.shared.purger() {
            purger.stop();
        }
        Ok(self.shared.store().wal.close()?)
    }
}

impl GroupOptions {
    /// Opens the log in this directory, creating it if it is missing.
    ///
    /// # Errors
    /// [`Error::Log`] with an error of the WAL, such as `Locked` or `Corruption`, or `UnknownCodec`
    /// or `MissingKey` if the log's codec or one of its keys is not configured;
    /// [`Error::Incomplete`] when a group is incomplete; [`Error::Content`] for a record from a
    /// newer release; [`Error::NotGroups`] for another application's log; [`Error::CorruptKey`].
    pub fn open(self, dir: impl AsRef<Path>) -> Result<GroupLog> {
        let disk = self.below().disk_for(LogKind::Layered, dir.as_ref())?;
        self.open_on(disk)
    }

    /// Like [`GroupOptions::open`], on the given [`Disk`].
    ///
    /// # Errors
    /// As [`GroupOptions::open`].
    pub fn open_on(self, disk: Arc<dyn Disk>) -> Result<GroupLog> {
        let accept = |_: &GroupTable, _: &FoundLog| Ok(None);
        let log = GroupLog::open_for::<Error>(&self, accept, |below, summarizer, accept| {
            below.open_if(disk, summarizer, accept)
        })?;
        log.shared.store().protect_raft_directory();
        self.scrubbing().map_or(Ok(()), |schedule| log.start_scrubber(schedule, None))?;
        log.purge_when_large();
        Ok(log)
    }
}

impl Group {
    /// The log that holds the group.
    #[must_use]
    pub fn log(&self) -> GroupLog {
        GroupLog { shared: self.shared().clone() }
    }

    /// Waits until everything that was submitted or written to the log is durable, this group's
    /// entries included.
    ///
    /// # Errors
    /// As [`GroupLog::sync`].
    pub fn sync(&self) -> Result<()> {
        self.log().sync()
    }
}
