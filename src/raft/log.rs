//! The log of all groups of one node.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use ::raft::eraftpb::{ConfState, SnapshotMetadata};

use super::batch::WriteBatch;
use super::check;
use super::codec::fields;
use super::error::{Error, Result};
use super::inner::{RaftShared, references};
use super::options::RaftOptions;
use super::snapshot;
use super::state::{Fixed, Forgotten, SnapshotPolicy, SnapshotRef};
use super::storage::GroupStorage;
use super::submit_async::Submitting;
use crate::groups::{Position, PurgeReport, Space};
use crate::io::Disk;
use crate::repair::OfflineLog;
use crate::{
    BackupReport, Capture, FilesBeside, Flush, LogView, Lsn, Options, Source, Ticket, TrySubmitError, Wait,
    Wal,
};

/// Number of groups that are declared with one batch.
const DECLARED_TOGETHER: usize = 1000;

/// All Raft groups of one node, in one log.
///
/// Everything is written through a [`WriteBatch`]: the Readys of any number of groups become durable together with
/// one sync. Raft reads one group through a [`GroupStorage`].
///
/// A clone is another handle on the same log.
#[derive(Clone)]
pub struct RaftLog {
    shared: RaftShared,
}

impl fmt::Debug for RaftLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RaftLog")
            .field("dir", &self.wal().disk().path())
            .field("node_id", &self.node_id())
            .finish_non_exhaustive()
    }
}

impl RaftLog {
    /// Opens the log in this directory with the default options, creating it if it is missing.
    ///
    /// # Errors
    /// As [`RaftOptions::open`].
    pub fn open(dir: impl AsRef<Path>) -> Result<RaftLog> {
        RaftOptions::new().open(dir)
    }

    /// The raft node that the directory belongs to, if one was set.
    #[must_use]
    pub fn node_id(&self) -> Option<u64> {
        self.wal().owner()
    }

    /// Creates a group that starts at index 0 with these members; all members of a new group start alike. A node that
    /// joins a group later starts with an empty `ConfState` and learns it from its first snapshot; until then its
    /// [`Node`](super::Node) takes no entries.
    ///
    /// The group is durable when this returns.
    ///
    /// # Errors
    /// [`Error::GroupExists`]; [`Error::Log`].
    pub fn create_group(&self, id: u64, conf_state: ConfState) -> Result<GroupStorage> {
        self.create_group_with(id, conf_state, self.shared.providers().policy())
    }

    /// Like [`RaftLog::create_group`], with this way of making snapshots instead of the log's.
    ///
    /// # Errors
    /// As [`RaftLog::create_group`].
    pub fn create_group_with(
        &self,
        id: u64,
        conf_state: ConfState,
        snapshots: SnapshotPolicy,
    ) -> Result<GroupStorage> {
        let nothing = Position::default();
        self.create(id, nothing, &Fixed::behind(nothing, snapshots), &conf_state)
    }

    /// Creates a group whose log begins after an entry that the state machine already contains; `metadata` has index,
    /// term and members. For a node whose state and earlier log were kept elsewhere.
    ///
    /// If its snapshots are kept, the log has none of the group then: `Storage::snapshot` returns `SnapshotTemporarilyUnavailable`, and
    /// nothing can be compacted, until one is saved ([`GroupStorage::save_snapshot`]). The HardState has the
    /// metadata's term, no vote, and its index as the commit index: a node with a HardState of its own stores it with
    /// [`WriteBatch::set_hard_state`] before it runs.
    ///
    /// The group is durable when this returns.
    ///
    /// # Errors
    /// [`Error::GroupExists`]; [`Error::EmptyConfState`]; [`Error::SnapshotOutOfDate`] for index 0, for which
    /// [`RaftLog::create_group`] exists; [`Error::IndexExhausted`]; [`Error::Log`].
    pub fn create_group_behind(&self, id: u64, metadata: &SnapshotMetadata) -> Result<GroupStorage> {
        let (at, conf) = (Position { index: metadata.index, term: metadata.term }, metadata.get_conf_state());
        check::begin_behind(id, at, conf)?;
        self.create(id, at, &Fixed::behind(at, self.shared.providers().policy()), conf)
    }

    fn create(&self, id: u64, after: Position, fixed: &Fixed, conf: &ConfState) -> Result<GroupStorage> {
        let group = self.shared.log().create_group_with(id, Some(after), fields::encode(fixed, conf))?;
        Ok(GroupStorage::new(self.shared.clone(), group))
    }

    /// The group with this id.
    #[must_use]
    pub fn group(&self, id: u64) -> Option<GroupStorage> {
        self.shared.log().group(id).map(|group| GroupStorage::new(self.shared.clone(), group))
    }

    /// The ids of all groups, ascending.
    #[must_use]
    pub fn groups(&self) -> Vec<u64> {
        self.shared.log().groups()
    }

    /// An empty batch.
    #[must_use]
    pub fn batch(&self) -> WriteBatch {
        WriteBatch::new(self.shared.clone())
    }

    /// Commits a batch: submits it and waits until it is durable. Returns the address of its first record.
    ///
    /// # Errors
    /// As [`RaftLog::submit`]; and [`Error::Log`] when it cannot be made durable.
    pub fn commit(&self, batch: WriteBatch) -> Result<Lsn> {
        Ok(self.put(batch, Flush::ByCaller)?.wait()?)
    }

    /// Submits a batch. When this returns, its order is fixed and its entries are readable, but nothing is durable
    /// before the ticket says so, and no message that depends on it may be sent before that.
    ///
    /// # Errors
    /// [`Error::BatchConflict`] when another batch changed one of the groups after this one was checked,
    /// [`Error::NoSuchGroup`] when one was removed, [`Error::ForeignBatch`] for a batch of another log;
    /// [`Error::Log`]: `RecordTooLarge`, `BatchTooLarge`, `Poisoned`, `Closed`. In all these cases nothing in the
    /// batch was done.
    pub fn submit(&self, batch: WriteBatch) -> Result<Ticket> {
        self.put(batch, Flush::Now)
    }

    fn put(&self, mut batch: WriteBatch, flush: Flush) -> Result<Ticket> {
        batch.check(&self.shared)?;
        Wait::block(|wait| batch.submit(flush, wait))
    }

    /// Like [`RaftLog::submit`], but never waits: a batch that would have to wait is given back. See
    /// [`Wal::try_submit`]. (A snapshot's data was written before, when it was put into the batch.)
    ///
    /// # Errors
    /// [`TrySubmitError::WouldBlock`], also while a backup is about to copy the snapshots that the batch would replace;
    /// otherwise as [`RaftLog::submit`].
    #[allow(clippy::result_large_err)] // the batch moves in, and out again
    pub fn try_submit(&self, mut batch: WriteBatch) -> Result<Ticket, TrySubmitError<WriteBatch, Error>> {
        let outcome = batch.check(&self.shared).and_then(|()| batch.submit(Flush::Now, Wait::Never));
        TrySubmitError::or_batch(outcome, batch)
    }

    /// Like [`RaftLog::submit`], for a task: the future waits for room without blocking the thread that polls it, and is
    /// then ready with the ticket, which can be awaited in turn. See [`Wal::submit_async`].
    ///
    /// The batch is compared with its groups when it gets its place. One that waits for long is more likely to meet
    /// [`Error::BatchConflict`].
    ///
    /// # Errors
    /// When polled: as [`RaftLog::submit`].
    pub fn submit_async(&self, batch: WriteBatch) -> Submitting {
        Submitting::new(self.shared.clone(), batch)
    }

    /// Durably removes a group and everything it has. The id can be used again.
    ///
    /// # Errors
    /// As [`WriteBatch::remove_group`] and [`RaftLog::commit`].
    pub fn remove_group(&self, id: u64) -> Result<()> {
        let mut batch = self.batch();
        batch.remove_group(id)?;
        self.commit(batch)?;
        self.shared.sweep_snapshots();
        Ok(())
    }

    /// Frees the segments that no group needs, as [`GroupLog::purge`](crate::groups::GroupLog::purge) does, and the snapshot files
    /// that none refers to. Call this regularly, for example after each segment's worth of writes, or have it called
    /// ([`RaftOptions::purge_in_background`]).
    ///
    /// # Errors
    /// As [`GroupLog::purge`](crate::groups::GroupLog::purge).
    pub fn purge(&self) -> Result<PurgeReport> {
        Ok(self.shared.log().purge()?)
    }

    /// Removes obsolete snapshot files; returns the number left: those whose replacement is not durable yet, and
    /// those that could not be removed. [`RaftLog::purge`] does the same.
    pub fn remove_obsolete_snapshots(&self) -> usize {
        self.shared.sweep_snapshots()
    }

    /// The earlier name of [`RaftLog::remove_obsolete_snapshots`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `remove_obsolete_snapshots`")]
    #[must_use]
    pub fn obsolete_snapshots(&self) -> usize {
        self.remove_obsolete_snapshots()
    }

    /// Why the last purge by [`RaftOptions::purge_in_background`] failed, if it did. Nothing is lost: what should
    /// have been freed is still there, and it will be retried.
    #[must_use]
    pub fn background_purge_error(&self) -> Option<Error> {
        self.shared.log().background_purge_error().map(Error::from)
    }

    /// Space usage: live and dead bytes of each segment, and what each group pins. Visits each group, but no entry
    /// whose size is known.
    ///
    /// # Errors
    /// [`Error::Log`] when a record's header cannot be read.
    pub fn space(&self) -> Result<Space> {
        Ok(self.shared.log().space()?)
    }

    /// [`RaftLog::space`], counted from the headers of all records: a check of that account.
    ///
    /// # Errors
    /// [`Error::Log`].
    #[doc(hidden)]
    #[deprecated(note = "`space` gives the same, and need not read every record")]
    #[allow(deprecated)]
    pub fn recount_space(&self) -> Result<Space> {
        Ok(self.shared.log().recount_space()?)
    }

    /// Copies the log and the snapshots that its groups refer to into this directory, which must be empty or missing:
    /// all groups as they are at one moment, with everything verified on the way. Batches that install or remove
    /// snapshots wait for one sync while that moment is captured; others do not wait.
    ///
    /// A replica restored from a backup has forgotten votes and entries that it acknowledged since. Raft does not
    /// survive that: remove it from its groups and add it as a new one, or restore all replicas of a group from
    /// backups and start from there. [`NodeConfig::restored_from_backup`](super::NodeConfig::restored_from_backup)
    /// keeps one that must have its id from voting before it has caught up.
    ///
    /// # Errors
    /// As [`Wal::backup`]; [`Error::Log`] also when a snapshot does not verify.
    pub fn backup(&self, dir: impl AsRef<Path>) -> Result<BackupReport> {
        self.shared.check_opener()?;
        self.backup_on(Options::new().disk(dir.as_ref())?)
    }

    /// Like [`RaftLog::backup`], into a directory on any file system.
    ///
    /// # Errors
    /// As [`RaftLog::backup`].
    pub fn backup_on(&self, disk: Arc<dyn Disk>) -> Result<BackupReport> {
        self.shared.check_opener()?;
        let _kept = self.shared.snapshots().keep();
        let (capture, files) = self.capture()?;
        let mut copy = capture.with_files_in(snapshot::DIRECTORY, snapshot::is_snapshot).copy_to(disk)?;
        let beside = copy.subdir(snapshot::DIRECTORY)?;
        let bytes = self.shared.snapshots().copy_to(&*beside, &files)?;
        let mut report = copy.finish()?;
        report.bytes += bytes;
        Ok(report)
    }

    /// The log at one moment, and the snapshots that its groups refer to.
    fn capture(&self) -> crate::Result<(Capture, Vec<(u64, SnapshotRef)>)> {
        let _unchanged = self.shared.hold_references();
        Ok((self.wal().capture()?, references(self.shared.log().all_groups())))
    }

    /// Declares that this log was restored from a backup or an archive, before any node is started on it:
    /// [`NodeConfig::restored_from_backup`](super::NodeConfig::restored_from_backup) for all groups at once. Their replicas follow, but neither
    /// vote nor campaign until they have again what they acknowledged. Returns those groups.
    ///
    /// Groups of which this node is the only voter are left as they are: they have nobody to wait for. If all replicas of a group were restored,
    /// [`lost_quorum`](super::lost_quorum) lets the most advanced one go on.
    ///
    /// # Errors
    /// [`Error::Log`].
    pub fn declare_restored(&self) -> Result<Vec<u64>> {
        let mut declared = Vec::new();
        let mut batch = self.batch();
        for id in self.groups() {
            let Some(recovered) = self.group(id).map(|group| group.recovered()) else { continue };
            let members = &recovered.conf_state;
            let mut voters = members.get_voters().iter().chain(members.get_voters_outgoing()).peekable();
            // Without voters it was about to join others.
            if voters.peek().is_some() && voters.all(|voter| Some(*voter) == self.node_id()) {
                continue;
            }
            batch.set_forgotten(id, Some(Forgotten::declared(&recovered)))?;
            declared.push(id);
            if declared.len() % DECLARED_TOGETHER == 0 {
                self.commit(std::mem::replace(&mut batch, self.batch()))?;
            }
        }
        self.commit(batch)?;
        Ok(declared)
    }

    /// The log below.
    ///
    /// Other users may append to it: records without a label, or with kinds below 0x80, are theirs.
    /// [`RaftLog::purge`] releases what no group needs, so other users must hold what they need with [`Wal::hold`].
    #[must_use]
    pub fn wal(&self) -> &Wal {
        self.shared.wal()
    }

    /// Makes everything submitted durable and closes the log; later calls on any handle fail.
    ///
    /// # Errors
    /// [`Error::Log`] when the last writes fail.
    pub fn close(&self) -> Result<()> {
        self.shared.check_opener()?;
        self.wal().opener().may_close()?;
        if let Some(fetcher) = self.shared.fetcher() {
            fetcher.stop();
        }
        Ok(self.shared.log().close()?)
    }

    /// Opens a log that is locked, without a thread that purges.
    pub(super) fn open_offline(log: OfflineLog, options: &RaftOptions, view: &LogView) -> Result<RaftLog> {
        let options = options.clone().without_background_purge();
        let shared = RaftShared::open(&options, |below, summarizer, accept| {
            log.open(below, view, summarizer, accept)
        })?;
        Ok(RaftLog { shared })
    }
}

impl Source for RaftLog {
    fn wal(&self) -> &Wal {
        RaftLog::wal(self)
    }

    fn moment(&self) -> crate::Result<(Capture, Option<Box<dyn FilesBeside>>)> {
        let _kept = self.shared.snapshots().keep();
        let (capture, files) = self.capture()?;
        let files = self.shared.snapshots().capture(&files, capture.end_lsn())?;
        Ok((capture, Some(Box::new(files))))
    }
}

impl RaftOptions {
    /// Opens the log in this directory, creating it if it is missing.
    ///
    /// # Errors
    /// [`Error::InvalidNodeId`] for node 0. [`Error::Log`] with an error of the log below: `Locked`, `OwnerMismatch`,
    /// `Corruption`, and so on; `UnknownCodec` or `Undecodable` for a log made with a codec that is not given here, or has another key.
    /// [`Error::Incomplete`] when a group is incomplete; [`Error::Content`] for a record of a newer release;
    /// [`Error::NotGroups`] for another program's log.
    ///
    /// A snapshot that is missing or damaged is an error of whoever reads it, such as [`GroupStorage::snapshot_data`]; all other groups
    /// go on.
    pub fn open(self, dir: impl AsRef<Path>) -> Result<RaftLog> {
        let disk = self.below()?.disk(dir.as_ref())?;
        self.open_on(disk)
    }

    /// Opens the log in this directory on any file system.
    ///
    /// # Errors
    /// As [`RaftOptions::open`].
    pub fn open_on(self, disk: Arc<dyn Disk>) -> Result<RaftLog> {
        let shared =
            RaftShared::open(&self, |below, summarizer, accept| below.open_if(disk, summarizer, accept))?;
        Ok(RaftLog { shared })
    }
}

impl GroupStorage {
    /// The log that holds the group.
    #[must_use]
    pub fn log(&self) -> RaftLog {
        RaftLog { shared: self.shared().clone() }
    }
}
