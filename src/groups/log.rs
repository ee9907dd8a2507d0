//! The handle on a log of groups.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use super::batch::WriteBatch;
use super::error::{Error, Result};
use super::group::Group;
use super::index::Accuracy;
use super::index::table::Groups;
use super::inner::{Accept, Store};
use super::options::GroupOptions;
use super::purge::PurgeReport;
use super::purge::recount::recount;
use super::purge::space::{Space, account};
use super::shared::{AfterPurge, Shared};
use super::state::{Position, State};
use super::submit_async::Submitting;
use crate::error::Error as LogError;
use crate::io::Disk;
use crate::{BackupReport, Flush, FoundLog, Lsn, Options, Summarizer, Ticket, TrySubmitError, Wait, Wal};

/// Many logs in one: the entries of any number of groups become durable together with one sync.
///
/// Everything is written through a [`WriteBatch`]. A [`Group`] reads one group, and appends to it if nothing else has
/// to happen in the same commit. A clone is another handle on the same log.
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

    /// Creates a group with an empty state whose log begins at index 0, or after the entry `after`. It is durable
    /// when this returns.
    ///
    /// # Errors
    /// [`Error::GroupExists`]; [`Error::IndexExhausted`]; [`Error::Log`].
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
        let group = batch.created(id)?;
        self.commit(batch)?;
        Ok(Group::new(self.shared.clone(), group))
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

    /// Commits a batch: submits it and waits until it is durable. Returns the address of its first record.
    ///
    /// # Errors
    /// As [`GroupLog::submit`]; and [`Error::Log`] when it cannot be made durable.
    pub fn commit(&self, batch: WriteBatch) -> Result<Lsn> {
        Ok(self.submit_with(batch, Flush::ByCaller)?.wait()?)
    }

    /// Submits a batch. When this returns, its order is fixed and its entries are readable, but nothing is durable
    /// before the ticket says so.
    ///
    /// # Errors
    /// [`Error::BatchConflict`] when another batch changed one of the groups after this one was checked,
    /// [`Error::NoSuchGroup`] when one was removed, [`Error::GroupExists`] when one was created,
    /// [`Error::ForeignBatch`] for a batch of another log; [`Error::Log`]: `RecordTooLarge`, `BatchTooLarge`,
    /// `Poisoned`, `Closed`. In all these cases nothing in the batch was done.
    pub fn submit(&self, batch: WriteBatch) -> Result<Ticket> {
        self.submit_with(batch, Flush::Now)
    }

    /// Like [`GroupLog::submit`], with a choice of who makes the batch durable.
    ///
    /// # Errors
    /// As [`GroupLog::submit`].
    pub fn submit_with(&self, batch: WriteBatch, flush: Flush) -> Result<Ticket> {
        Wait::block(|wait| self.shared.submit(&batch, flush, wait))
    }

    /// Like [`GroupLog::submit`], but never waits: a batch that would have to wait is given back. See
    /// [`Wal::try_submit`].
    ///
    /// # Errors
    /// [`TrySubmitError::WouldBlock`]; otherwise as [`GroupLog::submit`].
    #[allow(clippy::result_large_err)] // the batch moves in, and out again
    pub fn try_submit(&self, batch: WriteBatch) -> Result<Ticket, TrySubmitError<WriteBatch, Error>> {
        let outcome = self.shared.submit(&batch, Flush::Now, Wait::Never);
        TrySubmitError::or_batch(outcome, batch)
    }

    /// Like [`GroupLog::submit`], for a task: the future waits for room without blocking the thread that polls it, and is
    /// then ready with the ticket, which can be awaited in turn. See [`Wal::submit_async`].
    ///
    /// The batch is compared with its groups when it gets its place. One that waits for long is more likely to meet
    /// [`Error::BatchConflict`].
    ///
    /// # Errors
    /// When polled: as [`GroupLog::submit`].
    pub fn submit_async(&self, batch: WriteBatch) -> Submitting {
        self.submit_async_with(batch, Flush::Now)
    }

    /// Like [`GroupLog::submit_async`], with a choice of who makes the batch durable. [`Flush::ByCaller`] has the same
    /// meaning as [`Flush::Now`], because a task never flushes.
    ///
    /// # Errors
    /// When polled: as [`GroupLog::submit`].
    pub fn submit_async_with(&self, batch: WriteBatch, flush: Flush) -> Submitting {
        Submitting::new(self.shared.clone(), batch, flush)
    }

    /// Durably removes a group and everything it has. The id can be used again.
    ///
    /// # Errors
    /// As [`WriteBatch::remove_group`] and [`GroupLog::commit`].
    pub fn remove_group(&self, id: u64) -> Result<()> {
        let mut batch = self.batch();
        batch.remove_group(id)?;
        self.commit(batch).map(|_| ())
    }

    /// Frees the segments that no group needs. Where it is worth it, live records in the oldest segments are
    /// relocated: they are written again at the end of the log, a bounded number of bytes at a time. So a lagging
    /// group cannot pin segments. Call this regularly, for example after each segment's worth of writes, or have it
    /// called ([`GroupOptions::purge_in_background`]). The guide says
    /// [how much space the log then takes](crate::guide::operating#freeing-space).
    ///
    /// Appends and reads continue meanwhile.
    ///
    /// # Errors
    /// [`Error::Log`] when the log below fails or finds damage in records to be relocated. Nothing is freed before
    /// its replacement is durable.
    pub fn purge(&self) -> Result<PurgeReport> {
        self.shared.store().check_opener()?;
        self.shared.purge()
    }

    /// Why the last purge by [`GroupOptions::purge_in_background`] failed, if it did. Nothing is lost: what should
    /// have been freed is still there, and it will be retried.
    #[must_use]
    pub fn background_purge_error(&self) -> Option<Error> {
        if let Err(other_process) = self.shared.store().check_opener() {
            return Some(other_process);
        }
        self.shared.purger().and_then(|purger| purger.last_error())
    }

    /// Space usage: live and dead bytes of each segment, and what each group pins. Visits each group, but no entry
    /// whose size is known.
    ///
    /// # Errors
    /// [`Error::Log`] when a record's header cannot be read.
    pub fn space(&self) -> Result<Space> {
        self.shared.store().check_opener()?;
        Ok(account(self.wal(), self.shared.store().groups.all(), Accuracy::Exact)?.space(self.wal()))
    }

    /// [`GroupLog::space`], counted from the headers of all records: a check of that account.
    ///
    /// # Errors
    /// [`Error::Log`].
    #[doc(hidden)]
    #[deprecated(note = "`space` gives the same, and need not read every record")]
    pub fn recount_space(&self) -> Result<Space> {
        self.shared.store().check_opener()?;
        Ok(recount(self.shared.store())?.space(self.wal()))
    }

    /// Copies the log into this directory, which must be empty or missing: all groups as they are at one moment, with
    /// everything verified on the way.
    ///
    /// A replica restored from a backup has forgotten what it acknowledged since: read
    /// [what to do](crate::guide::slow_disk#acknowledged-entries-are-gone) before you start one.
    ///
    /// # Errors
    /// As [`Wal::backup`].
    pub fn backup(&self, dir: impl AsRef<Path>) -> Result<BackupReport> {
        self.shared.store().check_opener()?;
        Ok(self.shared.store().wal.backup(dir)?)
    }

    // For the layer of a protocol: see `protocol`.

    /// Opens a log for a protocol: if `accept` has no objection to its groups, and before any record is changed. `open` opens the
    /// log below.
    #[doc(hidden)]
    pub fn open_for<E: From<Error> + From<LogError> + fmt::Display>(
        options: &GroupOptions,
        accept: impl FnOnce(&Groups, &FoundLog) -> Result<Option<AfterPurge>, E>,
        open: impl FnOnce(&Options, Arc<dyn Summarizer>, Accept<'_, E>) -> Result<Wal, E>,
    ) -> Result<GroupLog, E> {
        let (limits, below, mut after_purge) = (options.limits().check()?, options.below(), None);
        let accept = |groups: &Groups, found: &FoundLog| {
            after_purge = accept(groups, found)?;
            Ok(())
        };
        let store = Store::open(limits, below, accept, |summarizer, accept| open(below, summarizer, accept))?;
        Ok(GroupLog { shared: Shared::of(store, below.has_threads(), after_purge)? })
    }

    /// All groups, by ascending id, each as of a moment of its own.
    #[doc(hidden)]
    pub fn all_groups(&self) -> &Groups {
        &self.shared.store().groups
    }

    /// Whether the current process opened the log. In another process no lock may be taken.
    #[doc(hidden)]
    pub fn is_here(&self) -> bool {
        self.shared.store().is_here()
    }

    /// Like [`GroupLog::submit_with`], with a choice of how to wait for room; `None` if there is none, and `wait` does not block. `lost` is called
    /// under the log's lock with each state of which a reset or a removal leaves nothing.
    #[doc(hidden)]
    pub fn submit_noting(
        &self,
        batch: &WriteBatch,
        flush: Flush,
        wait: Wait<'_, '_>,
        lost: &mut dyn FnMut(u64, &State),
    ) -> Result<Option<Ticket>> {
        self.shared.submit_noting(batch, flush, wait, lost)
    }

    /// The log below. Other users may append to it: records without a label, or with kinds below 0x80, are theirs.
    /// [`GroupLog::purge`] releases what no group needs, so other users must hold what they need with [`Wal::hold`].
    #[must_use]
    pub fn wal(&self) -> &Wal {
        &self.shared.store().wal
    }

    /// Makes everything submitted durable and closes the log; later calls of any handle fail.
    ///
    /// # Errors
    /// [`Error::Log`] when the last writes fail.
    pub fn close(&self) -> Result<()> {
        self.shared.store().check_opener()?;
        self.shared.store().wal.opener().may_close()?;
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
    /// [`Error::Log`] with an error of the log below: `Locked`, `Corruption`, and so on, also `UnknownCodec` or
    /// `Undecodable` for a log made with a codec that is not given here, or has another key; [`Error::Incomplete`] when a
    /// group is incomplete; [`Error::Content`] for a record of a newer release; [`Error::NotGroups`] for another
    /// program's log.
    pub fn open(self, dir: impl AsRef<Path>) -> Result<GroupLog> {
        let disk = self.below().disk(dir.as_ref())?;
        self.open_on(disk)
    }

    /// Opens the log in this directory on any file system.
    ///
    /// # Errors
    /// As [`GroupOptions::open`].
    pub fn open_on(self, disk: Arc<dyn Disk>) -> Result<GroupLog> {
        let accept = |_: &Groups, _: &FoundLog| Ok(None);
        GroupLog::open_for(&self, accept, |below, summarizer, accept| below.open_if(disk, summarizer, accept))
    }
}

impl Group {
    /// The log that holds the group.
    #[must_use]
    pub fn log(&self) -> GroupLog {
        GroupLog { shared: self.shared().clone() }
    }
}
