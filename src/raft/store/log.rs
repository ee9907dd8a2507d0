//! `RaftLog`: the shared log for all Raft groups of one node.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use ::raft::eraftpb::{ConfState, SnapshotMetadata};

use super::batch::WriteBatch;
use super::codec::state_fields;
use super::earlier_group::initial_state;
use super::first_start::{check_group_is_unused, check_log_is_unused};
use super::in_progress_file;
use super::legacy_claims::mark_claimed_groups;
use super::member_id::stored_member;
use super::options::RaftOptions;
use super::raft_engine_files::holds_only_raft_engine;
use super::raft_shared::{RaftShared, references};
use super::snapshot;
use super::state::{Fixed, SnapshotPolicy, SnapshotRef};
use super::storage::GroupStorage;
use super::submit_async::Submitting;
use super::validate_batch;
use crate::groups::{GroupTombstone, Position, PurgeReport, Space};
use crate::inspect::masked_disk::MaskedDisk;
use crate::io::Disk;
use crate::raft::error::{Error, Result};
use crate::repair::OfflineLog;
use crate::{
    BackupReport, BatchLsns, Capture, FilesBeside, Flush, LogView, LostData, Options, Source, SubmitOptions,
    Ticket, TrySubmitError, Wait, Wal,
};

/// All Raft groups of one node, in one log.
///
/// Most programs need only these calls, and [the crate's front page](crate) has an example:
///
/// 1. [`RaftOptions::open`] opens the log. For a single group, [`RaftOptions::open_group`] also
///    does the next step.
/// 2. [`RaftLog::create_group`] creates a group, and [`RaftLog::group`] returns an existing one.
/// 3. [`ReadyLoop::start`](crate::raft::ReadyLoop::start) starts raft on that [`GroupStorage`]. The
///    loop then writes to the log, and frees its space.
///
/// Everything is written through a [`WriteBatch`]: the Readys of any number of groups become
/// durable together with one sync. A clone is another handle on the same log.
///
/// | task | calls |
/// |---|---|
/// | [list and remove groups](#groups) | [`groups`](RaftLog::groups), [`remove_group`](RaftLog::remove_group) |
/// | [write without a driver](#writing) | [`batch`](RaftLog::batch), [`commit`](RaftLog::commit), [`submit`](RaftLog::submit) |
/// | [read your own keys](#keys) | [`get`](RaftLog::get), [`scan`](RaftLog::scan) |
/// | [free and measure disk space](#disk-space) | [`purge`](RaftLog::purge), [`space`](RaftLog::space) |
/// | [back up the log](#backups-and-lost-data) | [`backup`](RaftLog::backup) |
/// | [monitor it](#monitoring) | [`Wal::health`] and [`Wal::stats`] of its [`wal`](RaftLog::wal) |
/// | [change its encryption key](#encryption) | [`reencrypt`](RaftLog::reencrypt), [`key_usage`](RaftLog::key_usage) |
/// | [find corruption early](#scrubbing) | [`scrub`](RaftLog::scrub) |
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

/// # Opening and closing
impl RaftLog {
    /// Opens the existing log in this directory with the default options.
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
        self.shared.snapshot_thread().stop();
        let keys = self.shared.postponed_keys().submit(self);
        self.shared.log().close()?;
        keys
    }
}

/// # Groups
impl RaftLog {
    /// Creates a group that starts at index 0 with these members; all members of a new group start
    /// alike. A node that joins a group later starts with an empty `ConfState` and learns it from
    /// its first snapshot; until then its [`Node`](crate::raft::Node) takes no entries.
    ///
    /// The group is durable when this returns. [`WriteBatch::create_group`] creates many groups
    /// with one sync.
    ///
    /// If the log has had a group with this id, a founding member starts above that group's last
    /// term. The new group starts as one that has lost data (`docs/recover/lost-data.md`) if a
    /// repair has dropped that group, and while a restored log catches up.
    ///
    /// # Errors
    /// [`Error::GroupExists`]; [`Error::Log`], also in a log that a host of `seawall-replica` may
    /// rebuild.
    pub fn create_group(&self, id: u64, conf_state: ConfState) -> Result<GroupStorage> {
        self.create_group_with(id, conf_state, self.shared.providers().policy())
    }

    /// Like [`RaftLog::create_group`], with an explicit snapshot policy instead of the log's
    /// default.
    ///
    /// # Errors
    /// As [`RaftLog::create_group`].
    pub fn create_group_with(
        &self,
        id: u64,
        conf_state: ConfState,
        snapshots: SnapshotPolicy,
    ) -> Result<GroupStorage> {
        self.shared.check_own_records()?;
        let nothing = Position::default();
        self.create(id, nothing, &Fixed::starting_after(nothing, snapshots), &conf_state)
    }

    /// Creates a group whose log starts after an entry that the state machine already contains.
    /// `metadata` gives that entry's index, term and configuration. Use this when migrating a node
    /// from another store.
    ///
    /// Under [`SnapshotPolicy::Kept`] the new group has no snapshot: `Storage::snapshot` returns
    /// `SnapshotTemporarilyUnavailable`, and nothing can be compacted, until one is saved
    /// ([`GroupStorage::save_snapshot`]). The HardState gets the metadata's term, no vote, and the
    /// metadata's index as its commit index. A node that has its own HardState must store it with
    /// [`WriteBatch::set_hard_state`] before it runs.
    ///
    /// The group is durable when this returns.
    ///
    /// To convert a group by hand, pass the index, term and members before its first entry, or use
    /// [`RaftLog::create_group`] if that is entry 1. Append the entries, about a megabyte per
    /// batch, and write the HardState last, because it commits them.
    ///
    /// # Errors
    /// [`Error::GroupExists`]; [`Error::EmptyConfState`]; [`Error::SnapshotOutOfDate`] for index 0,
    /// for which [`RaftLog::create_group`] exists; [`Error::IndexExhausted`]; otherwise as that
    /// call.
    pub fn create_group_behind(&self, id: u64, metadata: &SnapshotMetadata) -> Result<GroupStorage> {
        self.shared.check_own_records()?;
        let at = Position { index: metadata.index, term: metadata.term };
        let conf = metadata.get_conf_state();
        validate_batch::check_start_after(id, at, conf)?;
        self.create(id, at, &Fixed::starting_after(at, self.shared.providers().policy()), conf)
    }

    /// Creates a group whose entries follow `after`, and does not wait for a sync.
    ///
    /// # Errors
    /// As [`RaftLog::create_group_behind`], except that `after` may have index 0.
    #[doc(hidden)]
    pub fn submit_group(&self, id: u64, after: Position, conf: &ConfState) -> Result<GroupStorage> {
        if after.index > 0 {
            validate_batch::check_start_after(id, after, conf)?;
        }
        let log = self.shared.log();
        let mut batch = log.batch();
        let fixed = Fixed::starting_after(after, self.shared.providers().policy());
        let fixed = initial_state(fixed, conf, self.node_id(), batch.tombstone(id)?);
        batch.create_group(id, Some(after), state_fields::encode(&fixed, conf))?;
        drop(log.submit_with(batch, Flush::WithNext)?);
        self.group(id).ok_or(Error::NoSuchGroup { group: id })
    }

    fn create(&self, id: u64, after: Position, fixed: &Fixed, conf: &ConfState) -> Result<GroupStorage> {
        let earlier = self.shared.log().batch().tombstone(id)?;
        self.create_after(earlier, id, after, fixed, conf)
    }

    fn create_after(
        &self,
        earlier: GroupTombstone,
        id: u64,
        after: Position,
        fixed: &Fixed,
        conf: &ConfState,
    ) -> Result<GroupStorage> {
        let fixed = initial_state(*fixed, conf, self.node_id(), earlier);
        let group =
            self.shared.log().create_group_with(id, Some(after), state_fields::encode(&fixed, conf))?;
        self.shared.unidentified().remove(id);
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

    /// Durably removes a group and everything it has. The id can be used again.
    ///
    /// # Errors
    /// As [`WriteBatch::remove_group`] and [`RaftLog::commit`].
    pub fn remove_group(&self, id: u64) -> Result<()> {
        self.remove(id, WriteBatch::remove_group)
    }

    /// Like [`RaftLog::remove_group`], for a caller that knows that the next group with this id
    /// cannot repeat a vote, such as a host, which gives each replica a new id.
    ///
    /// # Errors
    /// As [`RaftLog::remove_group`].
    #[doc(hidden)]
    pub fn remove_group_without_tombstone(&self, id: u64) -> Result<()> {
        self.remove(id, WriteBatch::remove_group_without_tombstone)
    }

    fn remove(&self, id: u64, stage: fn(&mut WriteBatch, u64) -> Result<()>) -> Result<()> {
        loop {
            let mut batch = self.batch();
            stage(&mut batch, id)?;
            match self.commit(batch) {
                Ok(_) => break,
                // The log's snapshot thread may have just recorded a checkpoint of the group.
                Err(Error::BatchConflict { .. }) => {}
                Err(e) => return Err(e),
            }
        }
        self.shared.sweep_snapshots();
        Ok(())
    }
}

/// # Writing
///
/// A [`ReadyLoop`](crate::raft::ReadyLoop) or a [`Node`](crate::raft::Node) stores its group's
/// Readys by itself. These calls are for your own keys, and for a loop of your own.
impl RaftLog {
    /// An empty batch.
    #[must_use]
    pub fn batch(&self) -> WriteBatch {
        WriteBatch::new(self.shared.clone())
    }

    /// Submits a batch and waits until it is durable.
    ///
    /// # Errors
    /// As [`RaftLog::submit`]; and [`Error::Log`] when it cannot be made durable.
    pub fn commit(&self, batch: WriteBatch) -> Result<BatchLsns> {
        Ok(self.submit_with(batch, Flush::ByCaller)?.wait()?)
    }

    /// Submits a batch. When this returns, the batch is ordered and its entries are readable, but
    /// it is not durable until the ticket resolves. Do not send any message that depends on it
    /// before then.
    ///
    /// For raft's Readys, [`ReadyLoop::try_next`](crate::raft::ReadyLoop::try_next) submits in this
    /// way, and holds the messages back. The manual
    /// (`docs/embed/async.md`) has that pipelined loop.
    ///
    /// # Errors
    /// [`Error::BatchConflict`] when another batch changed one of the groups after this one was
    /// checked, [`Error::NoSuchGroup`] when one was removed, [`Error::ForeignBatch`] for a batch of
    /// another log;
    /// [`Error::Log`]: `RecordTooLarge`, `BatchTooLarge`, `Poisoned`, `Closed`. In all these cases
    /// nothing in the batch was done.
    pub fn submit(&self, batch: WriteBatch) -> Result<Ticket> {
        self.submit_with(batch, Flush::Now)
    }

    /// Like [`RaftLog::submit`], with a choice of flush policy. With [`Flush::WithNext`] the batch
    /// costs no fsync of its own, which suits a commit index or an applied index. With
    /// [`Flush::Soon`] it is written at once and synced later.
    ///
    /// # Errors
    /// As [`RaftLog::submit`].
    pub fn submit_with(&self, mut batch: WriteBatch, flush: Flush) -> Result<Ticket> {
        batch.check(&self.shared)?;
        Wait::block(|wait| batch.submit(SubmitOptions::new().flush(flush), wait))
    }

    /// Waits until every batch that was submitted before this call is durable.
    ///
    /// # Errors
    /// [`Error::Log`] as for [`Wal::sync`].
    pub fn sync(&self) -> Result<()> {
        self.shared.check_opener()?;
        self.shared.postponed_keys().submit(self)?;
        Ok(self.wal().sync()?)
    }

    /// Like [`RaftLog::submit`], but returns the batch instead of blocking. See
    /// [`Wal::try_submit`]. (Snapshot data was already written when the snapshot was staged.)
    ///
    /// # Errors
    /// [`TrySubmitError::WouldBlock`], also while a backup is about to copy the snapshots that the
    /// batch would replace; otherwise as [`RaftLog::submit`].
    #[allow(clippy::result_large_err)] // the batch moves in, and out again
    pub fn try_submit(&self, mut batch: WriteBatch) -> Result<Ticket, TrySubmitError<WriteBatch, Error>> {
        let outcome =
            batch.check(&self.shared).and_then(|()| batch.submit(SubmitOptions::new(), Wait::Never));
        TrySubmitError::or_batch(outcome, batch)
    }

    /// Async version of [`RaftLog::submit`]. The future waits under backpressure without blocking
    /// its thread, and resolves to the ticket, which can be awaited in turn. See
    /// [`Wal::submit_async`].
    ///
    /// Conflicts are detected when the batch is assigned its LSN, so a long wait makes
    /// [`Error::BatchConflict`] more likely.
    ///
    /// # Errors
    /// When polled: as [`RaftLog::submit`].
    pub fn submit_async(&self, batch: WriteBatch) -> Submitting {
        Submitting::new(self.shared.clone(), batch)
    }
}

/// # Disk space
impl RaftLog {
    /// Frees the segments that no group needs, as
    /// [`GroupLog::purge`](crate::groups::GroupLog::purge) does, and the snapshot files that none
    /// refers to. A log also does that [by itself](RaftOptions::purge_in_background).
    ///
    /// # Errors
    /// As [`GroupLog::purge`](crate::groups::GroupLog::purge).
    pub fn purge(&self) -> Result<PurgeReport> {
        Ok(self.shared.log().purge()?)
    }

    /// As [`GroupLog::allow_shrinking`](crate::groups::GroupLog::allow_shrinking).
    #[doc(hidden)]
    pub fn allow_shrinking(&self) {
        self.shared.log().allow_shrinking();
    }

    /// Removes obsolete snapshot files; returns the number left: those whose replacement is not
    /// durable yet, and those that could not be removed. [`RaftLog::purge`] does the same.
    pub fn remove_obsolete_snapshots(&self) -> usize {
        self.shared.sweep_snapshots()
    }

    /// The error of the last [background purge](RaftOptions::purge_in_background), if it failed. No
    /// data is lost, and the purge is retried.
    #[must_use]
    pub fn background_purge_error(&self) -> Option<Error> {
        self.shared.log().background_purge_error().map(Error::from)
    }

    /// Space usage: live and dead bytes of each segment, and what each group pins. Visits each
    /// group, but no entry whose size is known.
    ///
    /// # Errors
    /// [`Error::Log`] when a record's header cannot be read.
    pub fn space(&self) -> Result<Space> {
        Ok(self.shared.log().space()?)
    }

    /// Recomputes [`RaftLog::space`] from the headers of all records, to cross-check the
    /// incremental accounting.
    ///
    /// # Errors
    /// [`Error::Log`].
    #[doc(hidden)]
    pub fn recount_space(&self) -> Result<Space> {
        Ok(self.shared.log().recount_space()?)
    }
}

/// # Backups and lost data
impl RaftLog {
    /// Copies the log and the snapshots that its groups reference into `dir`, which must be empty
    /// or missing. The copy is a consistent point-in-time image of all groups, and all checksums
    /// are verified. Batches that install or remove snapshots wait for one fsync while that point
    /// is captured; other batches do not wait.
    ///
    /// A member that starts on the backup has lost the votes and entries that it acknowledged
    /// later. The backup's first open therefore marks all groups, which do not vote until they have
    /// caught up (`docs/recover/lost-data.md`).
    ///
    /// # Errors
    /// As [`Wal::backup`]; [`Error::Log`] also when a snapshot fails its checksum.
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
        self.shared.log().restore_quarantined()?;
        let _kept = self.shared.snapshots().keep();
        let (capture, files) = self.capture()?;
        let mut copy = capture.with_files_in(snapshot::DIRECTORY, snapshot::is_snapshot).copy_to(disk)?;
        let beside = copy.subdir(snapshot::DIRECTORY)?;
        let bytes = self.shared.snapshots().copy_to(&*beside, &files)?;
        let mut report = copy.finish()?;
        report.bytes += bytes;
        Ok(report)
    }

    /// Captures a point in the log, together with the snapshots that its groups reference at that
    /// point.
    fn capture(&self) -> crate::Result<(Capture, Vec<(u64, SnapshotRef)>)> {
        let _frozen = self.shared.hold_references();
        Ok((self.wal().capture()?, references(self.shared.log().all_groups())))
    }

    /// Declares that this log is an older copy that Seawall has not written, such as a disk image.
    /// Call it before starting any node. A backup or an archive needs no such call. It applies
    /// [`NodeConfig::restored_from_backup`](crate::raft::NodeConfig::restored_from_backup) to all
    /// groups at once: their replicas follow, but neither vote nor campaign until they have caught
    /// up. Returns the groups that were marked. Until all of those have caught up, new groups
    /// start marked too. In a log without groups, that lasts until [`RaftLog::declare_caught_up`].
    ///
    /// Groups in which this node is the only voter are not marked, because they have no peer to
    /// catch up from. If all replicas of a group were restored, use
    /// [`lost_quorum`](crate::raft::lost_quorum) on the most advanced one.
    ///
    /// # Errors
    /// [`Error::Log`].
    pub fn declare_restored(&self) -> Result<Vec<u64>> {
        let mut declared = Vec::new();
        for id in self.groups() {
            let Some(group) = self.group(id) else { continue };
            let recovered = group.recovered();
            let member = self.node_id().or(stored_member(id, &*group.read()?)?);
            let members = &recovered.conf_state;
            let mut voters = members.voters.iter().chain(&members.voters_outgoing);
            // A group without voters is still joining, so it has peers.
            if !members.voters.is_empty() && voters.all(|voter| Some(*voter) == member) {
                continue;
            }
            declared.push(id);
        }
        self.shared.log().mark_restored(&declared)?;
        Ok(declared)
    }

    /// Declares that a log that began [empty after a loss](RaftOptions::lost_disk) has created
    /// every group that this member had, so that later groups start unmarked. The groups that are
    /// marked stay so until they have caught up. A log that has recorded a loss on a full disk
    /// needs this call too.
    ///
    /// # Errors
    /// [`Error::Log`].
    pub fn declare_caught_up(&self) -> Result<()> {
        Ok(self.shared.log().declare_caught_up()?)
    }

    /// Accepts a loss of data: see [`GroupLog::unmark`](crate::groups::GroupLog::unmark).
    ///
    /// # Errors
    /// [`Error::Log`].
    pub fn unmark(&self, chosen: impl Fn(u64) -> bool) -> Result<Vec<u64>> {
        Ok(self.shared.log().unmark(chosen)?)
    }
}

/// # Monitoring
impl RaftLog {
    /// The underlying WAL, for its health and statistics. It refuses appends, releases and
    /// checkpoints with [`OwnedByGroups`](crate::Error::OwnedByGroups). It also refuses a backup,
    /// which would lack the snapshots: call [`RaftLog::backup`].
    #[must_use]
    pub fn wal(&self) -> &Wal {
        self.shared.wal()
    }

    /// Sets the `metrics` gauges that the alerts need, as
    /// [`GroupLog::set_gauges`](crate::groups::GroupLog::set_gauges) does.
    #[cfg(feature = "metrics")]
    pub fn set_gauges(&self, labels: &[(&'static str, &str)]) {
        self.shared.log().set_gauges(labels);
    }

    /// Opens an already locked log, without a background purge thread.
    pub(in crate::raft) fn open_offline(
        log: OfflineLog,
        options: &RaftOptions,
        view: &LogView,
    ) -> Result<RaftLog> {
        let options = options.clone().without_background_purge();
        let shared = RaftShared::open(&options, |below, summarizer, accept| {
            log.open(below, view, summarizer, accept)
        })?;
        RaftLog::opened(shared)
    }

    /// Completes an open. Groups that may have lost data are marked before anyone can start them.
    fn opened(shared: RaftShared) -> Result<RaftLog> {
        let log = RaftLog { shared };
        log.shared.log().mark_after_loss()?;
        mark_claimed_groups(&log)?;
        Ok(log)
    }

    /// Creates an empty group for a host, whose new replica id takes the place of a mark.
    ///
    /// # Errors
    /// As [`RaftLog::create_group`].
    #[doc(hidden)]
    pub fn create_hosted_group(&self, id: u64) -> Result<GroupStorage> {
        if self.shared.log().tombstone(id)?.has_lost_data {
            self.unmark(|group| group == id)?;
        }
        let nothing = Position::default();
        let fixed = Fixed::starting_after(nothing, self.shared.providers().policy());
        self.create_after(self.shared.log().tombstone(id)?, id, nothing, &fixed, &ConfState::default())
    }

    pub(in crate::raft) fn shared(&self) -> &RaftShared {
        &self.shared
    }
}

impl Source for RaftLog {
    fn wal(&self) -> &Wal {
        RaftLog::wal(self)
    }

    fn moment(&self) -> crate::Result<(Capture, Option<Box<dyn FilesBeside>>)> {
        let _kept = self.shared.snapshots().keep();
        let (capture, files) = self.capture()?;
        let files = self.shared.snapshots().capture(&files, capture.end_lsn());
        Ok((capture, Some(Box::new(files))))
    }
}

impl RaftOptions {
    /// Opens the log in this directory. It creates a missing one only at a
    /// [first start](RaftOptions::first_start).
    ///
    /// # Errors
    /// [`Error::NoLog`] at any other start; [`Error::NotFirstStart`] at a first start on a log that
    /// has been used; [`Error::CannotStart`] if the node id is not that of a group's member.
    /// [`Error::InvalidNodeId`] for node 0. [`Error::Log`] with an error of the underlying log,
    /// such as `Locked`, `OwnerMismatch` or `Corruption`; `UnknownCodec` or `MissingKey` if the
    /// log's codec or one of its keys is not configured. [`Error::Incomplete`] when a group is
    /// incomplete; [`Error::Content`] for a record in a newer format version; [`Error::NotGroups`]
    /// for a log that does not hold groups; [`Error::MigrationUnfinished`];
    /// [`Error::RaftEngineDirectory`].
    ///
    /// A missing or corrupt snapshot does not fail the open. It is reported by the call that reads
    /// it, such as [`GroupStorage::snapshot_data`], and does not affect other groups.
    pub fn open(self, dir: impl AsRef<Path>) -> Result<RaftLog> {
        let disk = self.disk(dir.as_ref())?;
        self.open_on(disk)
    }

    /// Opens the log in this directory and returns one of its groups.
    ///
    /// Passing `initial_members` declares a [first start](RaftOptions::first_start): the log and
    /// the group are created, unless they exist. That fails once this group has voted or committed.
    /// At any other start, pass `None`, so that a missing log or group is an error.
    /// After a [lost disk](RaftOptions::lost_disk), a missing group is created without members, and
    /// learns them from its leader.
    ///
    /// [`GroupStorage::log`] returns the log, with its other groups.
    ///
    /// # Errors
    /// As [`RaftOptions::open`]. Without `initial_members`, [`Error::NoLog`] and
    /// [`Error::NoSuchGroup`].
    pub fn open_group(
        self,
        dir: impl AsRef<Path>,
        group: u64,
        initial_members: Option<ConfState>,
    ) -> Result<GroupStorage> {
        let has_lost_disk = self.has_lost_disk();
        // Only this group must be unused, because it may be added to a log whose others have run.
        let log = self.create_by_default().first_start(initial_members.is_some()).open(dir)?;
        match (log.group(group), initial_members) {
            (Some(storage), None) => Ok(storage),
            (Some(storage), Some(_)) => {
                check_group_is_unused(&storage)?;
                Ok(storage)
            }
            (None, Some(members)) => log.create_group(group, members),
            (None, None) if has_lost_disk => log.create_group(group, ConfState::default()),
            (None, None) => Err(Error::NoSuchGroup { group }),
        }
    }

    /// Opens the log in this directory on any file system.
    ///
    /// # Errors
    /// As [`RaftOptions::open`].
    pub fn open_on(self, disk: Arc<dyn Disk>) -> Result<RaftLog> {
        if !self.allows_raft_engine_files() && holds_only_raft_engine(&*disk)? {
            return Err(Error::RaftEngineDirectory { dir: disk.path().to_owned() });
        }
        let is_first_start = self.declares_first_start()?;
        let has_lost_disk = self.has_lost_disk();
        if has_lost_disk {
            LostData::set_before_creation(&disk)?;
        }
        let log = self.open_even_if_migrating(disk)?;
        if in_progress_file::is_set(&**log.wal().disk())? {
            return Err(Error::MigrationUnfinished { dir: log.wal().disk().path().to_owned() });
        }
        if has_lost_disk && !log.shared.log().marks_new_groups()? {
            if !log.groups().is_empty() {
                return Err(Error::NoLostDisk { dir: log.wal().disk().path().to_owned() });
            }
            log.declare_restored()?;
        }
        if is_first_start {
            check_log_is_unused(&log)?;
        }
        Ok(log)
    }

    /// Fails if the log in `disk`, which may have corrupt or unreadable sectors, needs a key that
    /// these options lack.
    ///
    /// # Errors
    /// [`Error::Log`] with `MissingKey`, or if the log cannot be read.
    #[doc(hidden)]
    pub fn check_keys(&self, disk: &Arc<dyn Disk>) -> Result<()> {
        match LogView::open_damaged_on(&MaskedDisk::over(Arc::clone(disk))) {
            Ok(view) => Ok(view.with_codecs_of(&self.below()?).check_keys()?),
            // No file identifies the log, so no key would help.
            Err(crate::Error::Corruption(_)) => Ok(()),
            Err(e) => Err(e.into()),
        }
    }

    /// Fails if these options are for another node than `owner`, which the directory belongs to.
    ///
    /// # Errors
    /// [`Error::Log`] with `OwnerMismatch`.
    #[doc(hidden)]
    pub fn check_owner(&self, disk: &dyn Disk, owner: u64) -> Result<()> {
        Ok(self.below()?.check_owner(disk.path(), Some(owner))?)
    }

    pub(in crate::raft) fn open_even_if_migrating(self, disk: Arc<dyn Disk>) -> Result<RaftLog> {
        let shared =
            RaftShared::open(&self, |below, summarizer, accept| below.open_if(disk, summarizer, accept))
                .map_err(|e| self.explain_missing_log(e))?;
        let log = RaftLog::opened(shared)?;
        log.shared.log().purge_when_large();
        if let Some(schedule) = self.groups()?.scrubbing() {
            log.scrub_in_background(schedule.bytes_per_second, schedule.interval)?;
        }
        Ok(log)
    }
}

impl GroupStorage {
    /// The log that holds the group.
    #[must_use]
    pub fn log(&self) -> RaftLog {
        RaftLog { shared: self.shared().clone() }
    }
}
