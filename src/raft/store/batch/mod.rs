//! `WriteBatch`: an atomic set of changes to any number of Raft groups.
//!
//! This layer checks Raft's invariants against a view of each group's state. The underlying
//! `groups::WriteBatch` checks the invariants of any log, and frames the records as operations are
//! staged, outside any lock.

mod ready;

use ::raft::LightReady;
use ::raft::eraftpb::{ConfState, Entry, HardState, Snapshot, SnapshotMetadata};

use super::codec::conf_state::encode_conf;
use super::codec::forced_recovery::encode_forced;
use super::codec::{entry, state_fields};
use super::earlier_group::initial_state;
use super::keys::RESERVED;
use super::member_id::stored_member;
use super::raft_shared::RaftShared;
use super::snapshot::{Meta, NewFiles};
use super::snapshot_receiver::ReceivedSnapshot;
use super::state::{Fixed, ForcedConf, Forgotten, Hard, SnapshotRef, Snapshots};
use super::validate_batch::{Extent, TermAt, View};
use crate::groups::{self, KeyScope, Position, Purpose, ReserveUse};
use crate::raft::error::{Error, Result, StartProblem};
use crate::{Lsn, SubmitOptions, Ticket, Wait};

/// Operations on groups that become durable atomically.
///
/// Each call is validated against the group's current state plus the batch's earlier operations. A
/// call that returns an error stages nothing, and the batch stays usable. Nothing is visible before
/// [`RaftLog::submit`](crate::raft::RaftLog::submit) or
/// [`RaftLog::commit`](crate::raft::RaftLog::commit); a dropped batch has no effect.
///
/// Batches may be built concurrently. Conflicts are detected on two sets of each group's data: its
/// entries and HardState; and its applied index, ConfState and compaction point. If two batches
/// touch the same set of the same group, the one submitted second fails with
/// [`Error::BatchConflict`].
#[derive(Debug)]
pub struct WriteBatch {
    shared: RaftShared,
    groups: groups::WriteBatch,
    /// Each group's state as the batch sees it, indexed by the group's slot in `groups`. `None`
    /// while the batch has only appended entries to that group.
    views: Vec<Option<View>>,
    /// Whether the batch changes which snapshot a group refers to.
    changes_snapshots: bool,
    /// Snapshot files written for this batch. They are discarded if it is never submitted.
    files: Vec<(u64, SnapshotRef)>,
    /// Set if those files share the sync of their directory, when the batch is submitted.
    unsynced_files: Option<NewFiles>,
    /// Received snapshots that this batch installs.
    received: Vec<ReceivedSnapshot>,
    /// Snapshot files that their groups no longer need once the batch is durable.
    superseded: Vec<(u64, SnapshotRef)>,
}

impl WriteBatch {
    pub(crate) fn new(shared: RaftShared) -> Self {
        WriteBatch {
            groups: shared.log().batch(),
            shared,
            views: Vec::new(),
            changes_snapshots: false,
            files: Vec::new(),
            unsynced_files: None,
            received: Vec::new(),
            superseded: Vec::new(),
        }
    }

    /// Lets the snapshot files that this batch writes share one sync of their directory. Submitting
    /// the batch then waits for that sync.
    pub(crate) fn share_file_syncs(&mut self) {
        self.unsynced_files = Some(NewFiles::default());
    }

    /// Allocates for changes to this many groups.
    pub(crate) fn expect_groups(&mut self, count: usize) {
        self.views.reserve_exact(count);
    }

    pub(crate) fn size_in_log(&self) -> u64 {
        self.groups.size_in_log()
    }

    /// Whether nothing is staged.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// Stages a new group, like [`RaftLog::create_group`](crate::raft::RaftLog::create_group). Any
    /// number of groups can thus be created with one sync. Later calls on this batch can write to
    /// the group, and [`RaftLog::group`](crate::raft::RaftLog::group) has it once the batch is
    /// submitted.
    ///
    /// # Errors
    /// [`Error::GroupExists`], also from submitting the batch if another has created it meanwhile;
    /// `InvalidOptions` in a log that a host of `seawall-replica` may rebuild.
    pub fn create_group(&mut self, group: u64, members: &ConfState) -> Result<()> {
        self.shared.check_own_records()?;
        let start = Position::default();
        let fixed = Fixed::starting_after(start, self.shared.providers().policy());
        let fixed = initial_state(fixed, members, self.shared.wal().owner(), self.groups.tombstone(group)?);
        self.groups.create_group(group, Some(start), state_fields::encode(&fixed, members))?;
        self.shared.unidentified().remove(group);
        let nth = self.groups.existing(group)?;
        self.store_view(nth, View::new(self.extent(group, nth)?, fixed));
        Ok(())
    }

    /// Stages entries. Existing entries from the first new one on are replaced.
    ///
    /// `Entry::sync_log` is deprecated in raft and is not kept.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`], [`Error::Gap`], [`Error::BelowFirst`], [`Error::NotContiguous`],
    /// [`Error::TermFalls`], [`Error::OverwritesCommitted`].
    pub fn append(&mut self, group: u64, entries: &[Entry]) -> Result<()> {
        let known = self.groups.looked_at();
        let nth = self.groups.existing(group)?;
        if let Some(mut view) = self.cached_view(nth) {
            view.append(&|index| self.groups.term(nth, index), entries)?;
            self.stage_entries(nth, entries)?;
            self.store_view(nth, view);
            return Ok(());
        }
        // Fast path: skip decoding the group's state, which would take a third of the time in a
        // batch that appends one entry to each of many groups. An append after the last entry
        // overwrites nothing, so the commit index is irrelevant.
        let mut extent = self.extent(group, nth)?;
        let mut commit = 0;
        if nth < known || !extent.ends_before(entries) {
            commit = self.groups.look(nth, |group| state_fields::commit_of(group.state()))?;
            extent = self.extent(group, nth)?;
        }
        extent.append(&|index| self.groups.term(nth, index), commit, entries)?;
        self.stage_entries(nth, entries)
    }

    /// Stages a HardState.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`], [`Error::HardStateTermFalls`], [`Error::CommitFalls`],
    /// [`Error::VoteChanges`], [`Error::CommitBeyondLast`]. [`Error::CannotStart`] after
    /// `RawNode::new` in a log that was opened without a node id: do not send raft's messages.
    pub fn set_hard_state(&mut self, group: u64, hs: &HardState) -> Result<()> {
        let (nth, mut view) = self.view(group)?;
        if self.shared.unidentified().has(group) {
            return Err(Error::CannotStart { group, problem: StartProblem::UnknownMember });
        }
        let hard = Hard::of(hs);
        view.set_hard(hard)?;
        self.stage_hard(group, hard)?;
        self.store_view(nth, view);
        Ok(())
    }

    /// Stages the commit index of a LightReady, if it has one. It needs no fsync of its own, unless
    /// it covers a change of the members: submit it with [`Flush::WithNext`](crate::Flush).
    ///
    /// # Errors
    /// As [`WriteBatch::set_commit`].
    pub fn light_ready(&mut self, group: u64, light: &LightReady) -> Result<()> {
        light.commit_index().map_or(Ok(()), |index| self.set_commit(group, index))
    }

    /// Stages a commit index. Term and vote stay as they are.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`], [`Error::CommitFalls`], [`Error::CommitBeyondLast`].
    pub fn set_commit(&mut self, group: u64, index: u64) -> Result<()> {
        let (nth, mut view) = self.view(group)?;
        let hard = Hard { commit: index, ..view.fixed().hard };
        view.set_hard(hard)?;
        self.stage_hard(group, hard)?;
        self.store_view(nth, view);
        Ok(())
    }

    /// Stages a commit index, unless the group's is at least as high.
    pub(super) fn raise_commit(&mut self, group: u64, index: u64) -> Result<()> {
        let (_, view) = self.view(group)?;
        if index > view.fixed().hard.commit {
            self.set_commit(group, index)?;
        }
        Ok(())
    }

    /// Validates an operation that reports the entry at `index` as applied, and returns the view
    /// with that operation.
    ///
    /// Raft lets the application apply entries before it stores their commit index. So the batch
    /// raises that index itself, if raft has handed the entry out and the entry is durable. The
    /// caller's word is not enough, because a wrong index would commit an entry that another leader
    /// may replace.
    fn check_applied(
        &mut self,
        group: u64,
        index: u64,
        check: impl FnOnce(&mut View, TermAt<'_>) -> Result<()>,
    ) -> Result<(usize, View)> {
        let (nth, mut view) = self.view(group)?;
        let hard = Hard { commit: index, ..view.fixed().hard };
        let raises_commit = index > view.fixed().hard.commit
            && self.groups.is_durably_committed(nth, index, self.shared.wal().durable_lsn())?;
        if raises_commit {
            view.set_hard(hard)?;
        }
        check(&mut view, &|index| self.groups.term(nth, index))?;
        if raises_commit {
            self.stage_hard(group, hard)?;
        }
        Ok((nth, view))
    }

    /// Stages the ConfState in effect from `index` on: the result of `RawNode::apply_conf_change`
    /// for that entry. If raft has handed the entry out as committed, the commit index rises to it.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`], [`Error::ConfStateFalls`], [`Error::ConfStateBeyondCommit`].
    pub fn set_conf_state(&mut self, group: u64, index: u64, cs: &ConfState) -> Result<()> {
        let (nth, view) = self.check_applied(group, index, |view, _| view.set_conf(index))?;
        self.groups.set(group, state_fields::CONF, Position { index, term: 0 }, &encode_conf(cs))?;
        self.store_view(nth, view);
        Ok(())
    }

    /// Stages a ConfState that a peer knows to be committed, although this log may not have reached
    /// its index. That index must be above the stored one.
    pub(crate) fn set_conf_state_ahead(&mut self, group: u64, index: u64, cs: &ConfState) -> Result<()> {
        let (nth, mut view) = self.view(group)?;
        view.set_conf_ahead(index);
        self.groups.set(group, state_fields::CONF, Position { index, term: 0 }, &encode_conf(cs))?;
        self.store_view(nth, view);
        Ok(())
    }

    /// Whether the log has found its disk full.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.shared.wal().is_disk_full()
    }

    /// Lets the batch use all of the disk space that is reserved for a full disk. For rare batches
    /// that must be durable before a snapshot or compaction can free space.
    pub(crate) fn allow_reserve(&mut self) {
        self.groups.allow_reserve();
    }

    /// Exempts the batch from the limit on all keys of the log.
    pub(in crate::raft) fn allow_exceeding_key_limit(&mut self) {
        self.groups.allow_exceeding_key_limit();
    }

    pub(super) fn allow_reserve_for(&mut self, purpose: Purpose) {
        self.groups.set_reserve_use(ReserveUse::Bookkeeping(purpose));
    }

    /// Like [`WriteBatch::allow_reserve`], for a batch that raises the group's compaction, or a
    /// position that must precede it, to `index`. It gets all of the space only at the last entry,
    /// or at the stored commit index, so call this before the batch raises that.
    pub(crate) fn allow_reserve_up_to(&mut self, group: u64, index: u64) -> Result<()> {
        let (nth, view) = self.view(group)?;
        let last = self.groups.ends(nth)?.last.unwrap_or_default();
        self.groups.allow_reserve_up_to(index, view.fixed().hard.commit, last.index);
        Ok(())
    }

    /// The group's applied index, including this batch's changes.
    pub(crate) fn applied_index(&mut self, group: u64) -> Result<u64> {
        let (_, view) = self.view(group)?;
        Ok(view.fixed().applied.index)
    }

    /// Stages the record of a forced recovery from a lost quorum.
    pub(crate) fn set_forced(&mut self, group: u64, forced: &ForcedConf) -> Result<()> {
        let at = Position { index: forced.index, term: forced.term };
        Ok(self.groups.set(group, state_fields::FORCED, at, &encode_forced(forced))?)
    }

    /// Stages the applied index. It may lag the state machine; later entries are then applied again
    /// after a restart. An index below the stored one stages nothing, because a state machine that
    /// restarts from its snapshot passes through such indexes again. If raft has handed the entry
    /// out as committed, the commit index rises to it.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`], [`Error::AppliedBeyondCommit`], [`Error::TermMismatch`].
    pub fn set_applied(&mut self, group: u64, index: u64, term: u64) -> Result<()> {
        let applied = Position { index, term };
        let (nth, view) = self.check_applied(group, index, |view, terms| view.set_applied(terms, applied))?;
        if view.fixed().applied == applied {
            self.groups.set(group, state_fields::APPLIED, applied, &[])?;
            self.store_view(nth, view);
        }
        Ok(())
    }

    /// Stages the durably applied index of a state machine with its own durable storage. Everything
    /// up to `index` must survive any process or machine crash, because the log may be compacted up
    /// to it. Use [`WriteBatch::set_applied`] for entries that are applied but not yet synced.
    ///
    /// # Errors
    /// As [`WriteBatch::set_applied`]; [`Error::AppliedFalls`] for an index below the stored one;
    /// [`Error::SnapshotsAreKept`].
    pub fn set_durably_applied(&mut self, group: u64, index: u64, term: u64) -> Result<()> {
        let before = self.view(group)?.1.fixed().applied;
        let to = Position { index, term };
        let (nth, view) =
            self.check_applied(group, index, |view, terms| view.set_durably_applied(terms, to))?;
        if view.fixed().applied != before {
            self.groups.set(group, state_fields::APPLIED, to, &[])?;
        }
        self.groups.set(group, state_fields::DURABLE, to, &state_fields::ON_DEMAND)?;
        self.store_view(nth, view);
        Ok(())
    }

    /// Switches a group to on-demand snapshots
    /// ([`SnapshotPolicy::OnDemand`](crate::raft::SnapshotPolicy)). Its state machine must have
    /// durably applied everything up to this entry, which then counts as committed. The group's
    /// snapshot file is removed. If the group already has this policy, equivalent to
    /// [`WriteBatch::set_durably_applied`].
    ///
    /// # Errors
    /// As [`WriteBatch::set_applied`]; [`Error::BelowFirst`] for an entry below the start of the
    /// log.
    pub fn snapshots_on_demand(&mut self, group: u64, index: u64, term: u64) -> Result<()> {
        let (nth, stored) = self.view(group)?;
        // The commit index is stored lazily, so after a crash the state machine can be ahead of it.
        let is_ahead = index > stored.fixed().hard.commit && self.groups.term(nth, index) == Some(term);
        if is_ahead && matches!(stored.fixed().snapshots, Snapshots::Kept(_)) {
            self.set_commit(group, index)?;
        }
        let (nth, mut view) = self.view(group)?;
        let to = Position { index, term };
        if let Snapshots::Kept(file) = view.fixed().snapshots {
            let before = view.fixed().applied;
            view.snapshots_on_demand(&|index| self.groups.term(nth, index), to)?;
            if view.fixed().applied != before {
                self.groups.set(group, state_fields::APPLIED, to, &[])?;
            }
            if let Some(file) = file {
                let none = state_fields::snapshot(SnapshotRef::default());
                self.groups.set(group, state_fields::SNAPSHOT, none.at, &none.bytes)?;
                self.superseded.push((group, file));
            }
            self.changes_snapshots = true;
            self.store_view(nth, view);
        }
        self.set_durably_applied(group, index, term)
    }

    /// Switches a group back to snapshot files beside the log. The group then has no snapshot, so
    /// it can neither compact nor catch up a lagging member until one is saved
    /// ([`GroupStorage::save_snapshot`](crate::raft::GroupStorage::save_snapshot)).
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`], [`Error::SnapshotsAreKept`].
    pub fn keep_snapshots(&mut self, group: u64) -> Result<()> {
        let (nth, mut view) = self.view(group)?;
        view.keep_snapshots()?;
        let none = Position::default();
        self.groups.set(group, state_fields::DURABLE, none, &state_fields::NOT_ON_DEMAND)?;
        self.groups.set(group, state_fields::ANNOUNCED, none, &[])?;
        self.changes_snapshots = true;
        self.store_view(nth, view);
        Ok(())
    }

    /// Stages an announcement that a durable state machine is about to install this snapshot. Once
    /// the announcement is durable, install the snapshot in the state machine, atomically and
    /// durably. Then install it in the log with [`WriteBatch::ready`] or
    /// [`WriteBatch::install_snapshot`].
    ///
    /// After a crash between the two installations, the state machine is ahead of the log, and
    /// [`GroupStorage::finish_snapshot`](crate::raft::GroupStorage::finish_snapshot) completes the
    /// second. The announcement distinguishes this case from a log that has lost entries.
    ///
    /// # Errors
    /// As [`WriteBatch::ready`]; [`Error::SnapshotsAreKept`]; [`Error::SnapshotNotReceived`] if the
    /// group streams its snapshots, and the application holds no [`ReceivedSnapshot`] for this one.
    pub fn announce_snapshot(&mut self, group: u64, metadata: &SnapshotMetadata) -> Result<()> {
        self.view(group)?;
        self.received(group, metadata)?;
        self.announce(group, metadata)
    }

    /// Like [`WriteBatch::announce_snapshot`], for a snapshot whose data a driver has checked.
    pub(in crate::raft) fn announce(&mut self, group: u64, metadata: &SnapshotMetadata) -> Result<()> {
        let (nth, mut view) = self.view(group)?;
        let (at, conf) = position_and_members(metadata);
        view.announce(&|index| self.groups.term(nth, index), at, conf)?;
        self.groups.set(group, state_fields::ANNOUNCED, at, &[])?;
        self.store_view(nth, view);
        Ok(())
    }

    /// Stages a snapshot from the leader, which replaces the whole log. The commit index, applied
    /// index and ConfState are set from the snapshot, and so is the term if the snapshot's is
    /// higher.
    ///
    /// A snapshot exactly at the commit index is accepted only if no entries follow it, as after
    /// `request_snapshot`. This member may have acknowledged such entries, so a repeated
    /// installation must not discard them.
    ///
    /// The data is written to its file and synced before this returns. If the batch is not
    /// submitted, the file is removed later.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`], [`Error::EmptyConfState`], [`Error::SnapshotOutOfDate`],
    /// [`Error::SnapshotTermFalls`], [`Error::SnapshotNotReceived`]; [`Error::Log`] when the file
    /// cannot be written.
    pub fn install_snapshot(&mut self, group: u64, snapshot: &Snapshot) -> Result<()> {
        let (_, view) = self.view(group)?;
        view.check_keeps_later_entries(snapshot.get_metadata().index)?;
        let received = self.streamed_data(group, snapshot)?;
        self.install(group, snapshot, received)
    }

    /// Like [`WriteBatch::install_snapshot`], for a snapshot that raft has accepted. Its data is in
    /// `received`, if there is one.
    pub(crate) fn install(
        &mut self,
        group: u64,
        snapshot: &Snapshot,
        received: Option<ReceivedSnapshot>,
    ) -> Result<()> {
        let (nth, before) = self.view(group)?;
        let mut view = before;
        let (at, conf) = position_and_members(snapshot.get_metadata());
        if let Some(received) = &received {
            received.check(self.shared.log().group(group).as_ref(), at, conf)?;
        }
        view.install(&|index| self.groups.term(nth, index), at, conf)?;
        self.stage_install(group, snapshot, received, &before, &mut view)?;
        self.store_view(nth, view);
        Ok(())
    }

    /// Makes a peer's snapshot of an applied prefix of the log the group's snapshot, unless the
    /// group has an intact one that is at least as new.
    pub(crate) fn refer_to_snapshot(&mut self, group: u64, received: &ReceivedSnapshot) -> Result<()> {
        if self.refer_to_file(group, received.file())? {
            self.received.push(received.clone());
        }
        Ok(())
    }

    /// Makes a file the group's snapshot, unless the group has an intact one that is at least as
    /// new. Returns whether it did. The caller owns the file until the batch is submitted.
    pub(crate) fn refer_to_file(&mut self, group: u64, file: SnapshotRef) -> Result<bool> {
        let (nth, mut view) = self.view(group)?;
        let Snapshots::Kept(old) = view.fixed().snapshots else {
            return Err(Error::SnapshotsOnDemand { group });
        };
        let is_corrupt = self.shared.log().group(group).is_some_and(|group| group.corrupt_file().is_some());
        if !is_corrupt && old.is_some_and(|old| old.at.index >= file.at.index) {
            return Ok(false);
        }
        let value = state_fields::snapshot(file);
        self.groups.set(group, state_fields::SNAPSHOT, value.at, &value.bytes)?;
        self.superseded.extend(old.map(|old| (group, old)));
        self.changes_snapshots = true;
        view.installed(file);
        self.store_view(nth, view);
        Ok(true)
    }

    /// Stages what follows from a state machine that has applied the entry `at`: the entry is
    /// committed and applied, and the group had these members there. No stored index decreases.
    pub(crate) fn note_applied(&mut self, group: u64, at: Position, members: &ConfState) -> Result<()> {
        let (nth, view) = self.view(group)?;
        let stored = *view.fixed();
        self.raise_commit(group, at.index)?;
        let stored_members = state_fields::checked_conf_of(self.groups.before(nth)?.state());
        if at.index > stored.conf_index && *members != stored_members {
            self.set_conf_state(group, at.index, members)?;
        }
        if at.index > stored.applied.index {
            self.set_applied(group, at.index, at.term)?;
        }
        Ok(())
    }

    /// Stages the removal of the entries up to and including `index`. Removing what is already gone
    /// does nothing.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`], [`Error::CompactBeyondApplied`]; [`Error::CompactBeyondSnapshot`]
    /// or, in a group whose snapshots are made on demand, [`Error::CompactBeyondDurable`].
    pub fn compact(&mut self, group: u64, index: u64) -> Result<()> {
        let (nth, mut view) = self.view(group)?;
        if let Some(to) = view.compact(&|index| self.groups.term(nth, index), index)? {
            self.groups.purge(group, to)?;
            self.store_view(nth, view);
        }
        Ok(())
    }

    /// For a replica that has lost acknowledged data, stages the log position that it must reach
    /// before it votes again. `None` clears that position.
    pub(crate) fn set_forgotten(&mut self, group: u64, forgotten: Option<Forgotten>) -> Result<()> {
        let (nth, mut view) = self.view(group)?;
        view.set_forgotten(forgotten);
        let (at, bytes) = state_fields::forgotten(forgotten);
        self.groups.set(group, state_fields::FORGOTTEN, at, bytes)?;
        self.store_view(nth, view);
        Ok(())
    }

    /// Stages a value for a key of a group, or of [`KeyScope::Log`]. Keys hold the application's
    /// own metadata, atomically with Raft's state, and are not replicated. Compaction and snapshots
    /// leave them alone; removing a group removes its keys.
    /// [`RaftLog::get`](crate::raft::RaftLog::get) reads them, and [`groups::WriteBatch::put`] has
    /// their limits.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`], [`Error::KeyLimit`]; `InvalidOptions` in a log that a host of
    /// `seawall-replica` may rebuild.
    pub fn put(&mut self, scope: impl Into<KeyScope>, key: &[u8], value: &[u8]) -> Result<()> {
        if !RESERVED.contains(&key) {
            self.shared.check_own_records()?;
        }
        Ok(self.groups.put(scope, key, value)?)
    }

    /// Stages the deletion of a key, which need not exist.
    ///
    /// # Errors
    /// As [`WriteBatch::put`].
    pub fn delete(&mut self, scope: impl Into<KeyScope>, key: &[u8]) -> Result<()> {
        Ok(self.groups.delete(scope, key)?)
    }

    /// Moves the operations of `other` to the end of this batch, and leaves `other` empty. Threads
    /// can thus build batches apart, and one of them submits all as a unit.
    ///
    /// Both batches may write to one group, unless they [conflict](WriteBatch) there. Keys never
    /// conflict, and those of `other` win.
    ///
    /// # Errors
    /// [`Error::BatchConflict`], [`Error::NoSuchGroup`] if this batch removes a group that `other`
    /// writes to, [`Error::ForeignBatch`]. Both batches are then unchanged.
    pub fn merge(&mut self, other: &mut WriteBatch) -> Result<()> {
        let known = self.groups.looked_at();
        let slots = self.groups.merge_slots(&mut other.groups)?;
        let mut views = std::mem::take(&mut other.views).into_iter();
        self.changes_snapshots |= std::mem::take(&mut other.changes_snapshots);
        self.files.append(&mut other.files);
        self.received.append(&mut other.received);
        self.superseded.append(&mut other.superseded);
        for slot in slots {
            let view = views.next().flatten();
            let Some(nth) = slot else { continue };
            if nth >= known {
                view.into_iter().for_each(|view| self.store_view(nth, view));
            } else if view.is_some() || self.cached_view(nth).is_some() {
                // Each view lacks the changes of the other batch.
                let fixed = state_fields::fixed_of(&self.groups.staged_state(nth)?);
                self.store_view(nth, View::new(self.extent(self.groups.id_at(nth)?, nth)?, fixed));
            }
        }
        Ok(())
    }

    /// Stages the removal of a group and everything it has. Afterwards the id can be used for
    /// another group. The log keeps a tombstone with the group's term, so that this node does not
    /// vote twice in one term.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn remove_group(&mut self, group: u64) -> Result<()> {
        self.view(group)?;
        let member = match self.shared.log().group(group) {
            Some(stored) => stored_member(group, &*stored.read()?)?,
            None => None,
        };
        self.groups.remove_replica(group, member)?;
        self.changes_snapshots = true;
        Ok(())
    }

    pub(super) fn remove_group_without_tombstone(&mut self, group: u64) -> Result<()> {
        self.view(group)?;
        self.groups.remove_group(group)?;
        self.changes_snapshots = true;
        Ok(())
    }

    fn stage_entries(&mut self, nth: usize, entries: &[Entry]) -> Result<()> {
        let Some(first) = entries.first() else { return Ok(()) };
        let deferred = self.shared.deferred_member_ids();
        if deferred.has_any() {
            let group = self.groups.id_at(nth)?;
            deferred.stage_into(&mut self.groups, group)?;
        }
        let mut appender = self.groups.append_to(nth, first.index)?;
        for entry in entries {
            entry::push(&mut appender, entry)?;
        }
        Ok(())
    }

    fn stage_hard(&mut self, group: u64, hard: Hard) -> Result<()> {
        if self.shared.deferred_member_ids().has_any() {
            // A commit index alone may have to use the reserve, which a key would prevent.
            let nth = self.groups.existing(group)?;
            let before = state_fields::fixed_of(self.groups.before(nth)?.state()).hard;
            if (before.term, before.vote) != (hard.term, hard.vote) {
                self.shared.deferred_member_ids().stage_into(&mut self.groups, group)?;
            }
        }
        let value = state_fields::hard(&hard);
        Ok(self.groups.set(group, state_fields::HARD, value.at, &value.bytes)?)
    }

    /// Stages a snapshot installation. This is the only staging step that can fail, so it writes
    /// the snapshot file (unless one was received) before it stages anything. `before` and `view`
    /// are the group's state without and with the snapshot.
    fn stage_install(
        &mut self,
        group: u64,
        snapshot: &Snapshot,
        received: Option<ReceivedSnapshot>,
        before: &View,
        view: &mut View,
    ) -> Result<()> {
        let (at, conf) = position_and_members(snapshot.get_metadata());
        let mut fixed = before.fixed().restarted_from(at, view.fixed().snapshots);
        if let Snapshots::Kept(_) = fixed.snapshots {
            let file = match received {
                Some(received) => {
                    let file = received.file();
                    self.received.push(received);
                    file
                }
                None => {
                    let directory = self.shared.snapshots();
                    let meta = Meta { group, at, conf };
                    let file = match &mut self.unsynced_files {
                        Some(files) => files.write(directory, &meta, &snapshot.data)?,
                        None => directory.write(&meta, &snapshot.data)?,
                    };
                    self.files.push((group, file));
                    file
                }
            };
            view.installed(file);
            fixed.snapshots = Snapshots::Kept(Some(file));
        }
        self.changes_snapshots = true;
        let nth = self.groups.existing(group)?;
        let mut state = state_fields::encode(&fixed, conf);
        // The record of a forced recovery survives the snapshot.
        if let Some((at, bytes)) = self.groups.before(nth)?.state().get(state_fields::FORCED) {
            state.set(state_fields::FORCED, at, bytes);
        }
        Ok(self.groups.reset(group, Some(at), state)?)
    }

    /// Returns the group's slot in the underlying batch, and a copy of its view on which to
    /// validate an operation.
    fn view(&mut self, group: u64) -> Result<(usize, View), Error> {
        let nth = self.groups.existing(group)?;
        if let Some(view) = self.cached_view(nth) {
            return Ok((nth, view));
        }
        // Read the state first: if the group has changed, `look` refreshes the batch's copy of its
        // log bounds, which `extent` reads.
        let fixed = self.groups.look(nth, |group| state_fields::fixed_of(group.state()))?;
        let view = View::new(self.extent(group, nth)?, fixed);
        self.store_view(nth, view);
        Ok((nth, view))
    }

    #[inline]
    fn cached_view(&self, nth: usize) -> Option<View> {
        *self.views.get(nth)?
    }

    /// The bounds of the log of the group in slot `nth`, including this batch's changes.
    #[inline]
    fn extent(&self, group: u64, nth: usize) -> Result<Extent> {
        let ends = self.groups.ends(nth)?;
        Ok(Extent::of(group, ends.purged, ends.last))
    }

    /// Stores the updated view after its operation was staged.
    fn store_view(&mut self, nth: usize, view: View) {
        if self.views.len() <= nth {
            self.views.resize(nth + 1, None);
        }
        if let Some(slot) = self.views.get_mut(nth) {
            *slot = Some(view);
        }
    }

    /// Checks that the batch belongs to this log, and that this process opened the log.
    pub(crate) fn check(&self, shared: &RaftShared) -> Result<()> {
        shared.check_opener()?;
        if self.shared.is_same(shared) { Ok(()) } else { Err(Error::ForeignBatch) }
    }

    /// Submits the batch. Returns `None` if that would block and `wait` does not allow blocking.
    /// The snapshot files that the batch replaces are removed once it is durable.
    pub(crate) fn submit(&mut self, how: SubmitOptions, mut wait: Wait<'_, '_>) -> Result<Option<Ticket>> {
        if let Some(files) = &mut self.unsynced_files {
            files.sync()?;
        }
        let referring = self.changes_snapshots.then(|| self.shared.clone());
        let referring = referring.as_ref().map(|shared| shared.referring(&mut wait));
        if let Some(None) = referring {
            return Ok(None);
        }
        let log = self.shared.log();
        let mut lost = Vec::new();
        let submitted = log.submit_noting(&self.groups, how, wait, &mut note_snapshots(&mut lost))?;
        let Some(ticket) = submitted else { return Ok(None) };
        // The groups now refer to the batch's snapshot files, so `drop` must not discard them.
        self.files.clear();
        self.received.iter().for_each(ReceivedSnapshot::set_installing);
        for (group, file) in self.superseded.drain(..).chain(lost) {
            self.shared.snapshots().discard(group, file, ticket.end());
        }
        Ok(Some(ticket))
    }
}

/// Returns a callback that collects the snapshot files of the states that a batch replaces.
fn note_snapshots(lost: &mut Vec<(u64, SnapshotRef)>) -> impl FnMut(u64, &groups::State) {
    |group, state| lost.extend(state_fields::fixed_of(state).snapshot().map(|file| (group, file)))
}

impl Drop for WriteBatch {
    fn drop(&mut self) {
        for (group, file) in self.files.drain(..) {
            self.shared.snapshots().discard(group, file, Lsn::ZERO);
        }
    }
}

fn position_and_members(metadata: &SnapshotMetadata) -> (Position, &ConfState) {
    (Position { index: metadata.index, term: metadata.term }, metadata.get_conf_state())
}
