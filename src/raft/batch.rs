//! Batches: the changes that one commit makes to any number of groups.
//!
//! Raft's rules are checked here, on a view of the group's state. Rules that hold for any log are checked by the
//! batch below, which also frames the records while operations are staged, outside any lock.

use ::raft::eraftpb::{ConfState, Entry, HardState, Snapshot, SnapshotMetadata};
use ::raft::{LightReady, Ready};

use super::check::{Extent, View};
use super::codec::conf_state::encode_conf;
use super::codec::forced_recovery::encode_forced;
use super::codec::{entry, fields};
use super::error::{Error, Result};
use super::inner::RaftShared;
use super::snapshot::Meta;
use super::snapshot::receiver::ReceivedSnapshot;
use super::state::{ForcedConf, Forgotten, Hard, SnapshotRef, Snapshots};
use crate::groups::{self, Position};
use crate::util::mutant::mutant;
use crate::{Flush, Lsn, Ticket, Wait};

/// Operations on groups that become durable together or not at all.
///
/// Each call is checked against the group as it is, including what the batch has already done to it. A call that
/// returns an error stages nothing, and the batch stays usable. Nothing is visible before
/// [`RaftLog::submit`](super::RaftLog::submit) or [`RaftLog::commit`](super::RaftLog::commit); a dropped batch has no
/// effect.
///
/// Two batches may be built concurrently. If both concern the same side of the same group (its entries and HardState;
/// or its applied index, ConfState and compaction), the one submitted second gets [`Error::BatchConflict`].
#[derive(Debug)]
pub struct WriteBatch {
    shared: RaftShared,
    groups: groups::WriteBatch,
    /// The groups' states as the batch sees them, by their position in the batch below; `None` as long as a group was only
    /// given entries.
    views: Vec<Option<View>>,
    /// Whether the batch changes which snapshot a group refers to.
    changes_snapshots: bool,
    /// Snapshot files written for this batch; not needed if it is not submitted.
    files: Vec<(u64, SnapshotRef)>,
    /// Received snapshots that this batch installs.
    received: Vec<ReceivedSnapshot>,
    /// Snapshot files that their groups no longer need once the batch is durable.
    let_go: Vec<(u64, SnapshotRef)>,
}

impl WriteBatch {
    pub(crate) fn new(shared: RaftShared) -> Self {
        WriteBatch {
            groups: shared.log().batch(),
            shared,
            views: Vec::new(),
            changes_snapshots: false,
            files: Vec::new(),
            received: Vec::new(),
            let_go: Vec::new(),
        }
    }

    /// Whether nothing is staged.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// Stages what a Ready must persist: its snapshot, entries and HardState, as one unit.
    ///
    /// A snapshot's data is written to its file here, before this returns.
    ///
    /// # Errors
    /// As [`WriteBatch::install_snapshot`], [`WriteBatch::append`] and [`WriteBatch::set_hard_state`].
    pub fn ready(&mut self, group: u64, rd: &Ready) -> Result<()> {
        self.stage_ready(group, rd, None)
    }

    /// Like [`WriteBatch::ready`], for a Ready whose snapshot data was received separately
    /// ([`GroupStorage::snapshot_receiver`](super::GroupStorage::snapshot_receiver)); any data in the Ready is
    /// ignored.
    ///
    /// # Errors
    /// As [`WriteBatch::ready`]; [`Error::OtherSnapshot`] when the Ready's snapshot is not the one that was received.
    /// The received data are removed with the last clone of `received`.
    pub fn ready_received(&mut self, group: u64, rd: &Ready, received: ReceivedSnapshot) -> Result<()> {
        self.stage_ready(group, rd, Some(received))
    }

    fn stage_ready(&mut self, group: u64, rd: &Ready, received: Option<ReceivedSnapshot>) -> Result<()> {
        let snapshot = rd.snapshot();
        let has_snapshot = snapshot.get_metadata().index != 0 || received.is_some();
        let hard = rd.hs().map(Hard::of);
        let (nth, before) = self.view(group)?;
        let mut view = before;
        if has_snapshot {
            let (at, conf) = position_and_members(snapshot.get_metadata());
            if let Some(received) = &received {
                received.check(self.shared.log().group(group).as_ref(), at, conf)?;
            }
            view.install(&|index| self.groups.term(nth, index), at, conf)?;
        }
        view.append(&|index| self.groups.term(nth, index), rd.entries())?;
        if let Some(hard) = hard {
            view.set_hard(hard)?;
        }
        if has_snapshot {
            self.stage_install(group, snapshot, received, &before, &mut view)?;
        }
        self.stage_entries(nth, rd.entries())?;
        if let Some(hard) = hard {
            self.stage_hard(group, hard)?;
        }
        self.settle(nth, view);
        Ok(())
    }

    /// Stages entries. Existing entries from the first new one on are replaced.
    ///
    /// `Entry::sync_log` is deprecated in raft and is not kept.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`], [`Error::Gap`], [`Error::BelowFirst`], [`Error::NotContiguous`], [`Error::TermFalls`],
    /// [`Error::OverwritesCommitted`].
    pub fn append(&mut self, group: u64, entries: &[Entry]) -> Result<()> {
        let known = self.groups.looked_at();
        let nth = self.groups.existing(group)?;
        if let Some(mut view) = self.known(nth) {
            view.append(&|index| self.groups.term(nth, index), entries)?;
            self.stage_entries(nth, entries)?;
            self.settle(nth, view);
            return Ok(());
        }
        // In a batch of many groups that each get an entry, their states would take a third of the time. Entries behind the last one replace
        // nothing, so what is committed does not matter.
        let (mut extent, mut commit) = (self.extent(group, nth)?, 0);
        if nth < known || !extent.ends_before(entries) {
            commit = self.groups.look(nth, |group| fields::commit_of(group.state()))?;
            extent = self.extent(group, nth)?;
        }
        extent.append(&|index| self.groups.term(nth, index), commit, entries)?;
        self.stage_entries(nth, entries)
    }

    /// Stages a HardState.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`], [`Error::HardStateTermFalls`], [`Error::CommitFalls`], [`Error::VoteChanges`],
    /// [`Error::CommitBeyondLast`].
    pub fn set_hard_state(&mut self, group: u64, hs: &HardState) -> Result<()> {
        let (nth, mut view) = self.view(group)?;
        let hard = Hard::of(hs);
        view.set_hard(hard)?;
        self.stage_hard(group, hard)?;
        self.settle(nth, view);
        Ok(())
    }

    /// Stages the commit index of a LightReady, if it has one. Raft does not require it to be stored; a stored one saves
    /// entries from being handed out late after a restart, and no sync has to wait for it: stage it with the next batch.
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
        self.settle(nth, view);
        Ok(())
    }

    /// Stages a ConfState that holds from `index` on: the result of `RawNode::apply_conf_change` for the entry there.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`], [`Error::ConfStateFalls`], [`Error::ConfStateBeyondCommit`].
    pub fn set_conf_state(&mut self, group: u64, index: u64, cs: &ConfState) -> Result<()> {
        let (nth, mut view) = self.view(group)?;
        view.set_conf(index)?;
        self.groups.set(group, fields::CONF, Position { index, term: 0 }, &encode_conf(cs))?;
        self.settle(nth, view);
        Ok(())
    }

    /// Without this on the disk no snapshot can be saved, and nothing compacted.
    pub(crate) fn allow_reserve(&mut self) {
        self.groups.allow_reserve();
    }

    /// Stages the trace of a recovery.
    pub(crate) fn set_forced(&mut self, group: u64, forced: &ForcedConf) -> Result<()> {
        let at = Position { index: forced.index, term: forced.term };
        Ok(self.groups.set(group, fields::FORCED, at, &encode_forced(forced))?)
    }

    /// Stages the progress of the state machine. It may lag behind: later entries are applied again.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`], [`Error::AppliedFalls`], [`Error::AppliedBeyondCommit`], [`Error::TermMismatch`].
    pub fn set_applied(&mut self, group: u64, index: u64, term: u64) -> Result<()> {
        let (nth, mut view) = self.view(group)?;
        let applied = Position { index, term };
        view.set_applied(&|index| self.groups.term(nth, index), applied)?;
        self.groups.set(group, fields::APPLIED, applied, &[])?;
        self.settle(nth, view);
        Ok(())
    }

    /// Stages the progress of a state machine that is durable by itself: everything up to `index` is in it for good,
    /// whatever happens to the process and the machine. The log may be compacted up to here, so nothing else may be
    /// reported: what is applied and not yet synced goes to [`WriteBatch::set_applied`].
    ///
    /// # Errors
    /// As [`WriteBatch::set_applied`]; [`Error::SnapshotsAreKept`].
    pub fn set_durably_applied(&mut self, group: u64, index: u64, term: u64) -> Result<()> {
        let (nth, mut view) = self.view(group)?;
        let (before, to) = (view.fixed().applied, Position { index, term });
        view.set_durably_applied(&|index| self.groups.term(nth, index), to)?;
        if view.fixed().applied != before {
            self.groups.set(group, fields::APPLIED, to, &[])?;
        }
        self.groups.set(group, fields::DURABLE, to, &fields::ON_DEMAND)?;
        self.settle(nth, view);
        Ok(())
    }

    /// Stages the change of a group to a state machine that is durable by itself
    /// ([`SnapshotPolicy::OnDemand`](super::SnapshotPolicy)), which has durably applied everything up to this entry. The
    /// file of the group's newest snapshot is removed. In a group that is so already, the same as
    /// [`WriteBatch::set_durably_applied`].
    ///
    /// # Errors
    /// As [`WriteBatch::set_applied`]; [`Error::BelowFirst`] for an entry below the start of the log.
    pub fn snapshots_on_demand(&mut self, group: u64, index: u64, term: u64) -> Result<()> {
        let (nth, mut view) = self.view(group)?;
        let to = Position { index, term };
        if let Snapshots::Kept(file) = view.fixed().snapshots {
            view.snapshots_on_demand(&|index| self.groups.term(nth, index), to)?;
            if let Some(file) = file {
                let none = fields::snapshot(SnapshotRef::default());
                self.groups.set(group, fields::SNAPSHOT, none.at, &none.bytes)?;
                self.let_go.push((group, file));
            }
            self.changes_snapshots = true;
            self.settle(nth, view);
        }
        self.set_durably_applied(group, index, term)
    }

    /// Stages the change of a group back to snapshots kept beside the log. It has none then: nothing can be compacted,
    /// and no member can be brought back, until one is saved
    /// ([`GroupStorage::save_snapshot`](super::GroupStorage::save_snapshot)).
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`], [`Error::SnapshotsAreKept`].
    pub fn keep_snapshots(&mut self, group: u64) -> Result<()> {
        let (nth, mut view) = self.view(group)?;
        view.keep_snapshots()?;
        let none = Position::default();
        self.groups.set(group, fields::DURABLE, none, &fields::NOT_ON_DEMAND)?;
        self.groups.set(group, fields::ANNOUNCED, none, &[])?;
        self.changes_snapshots = true;
        self.settle(nth, view);
        Ok(())
    }

    /// Stages a notice that the state machine, which is durable by itself, is about to install this snapshot. Once the
    /// notice is durable, the state machine installs the snapshot durably and in one step; then
    /// [`WriteBatch::ready`] or [`WriteBatch::install_snapshot`] accepts it.
    ///
    /// After a crash between the two, the state machine is ahead of the log, and
    /// [`GroupStorage::finish_snapshot`](super::GroupStorage::finish_snapshot) completes the installation. The notice
    /// distinguishes this from a log that has lost entries.
    ///
    /// # Errors
    /// As [`WriteBatch::ready`]; [`Error::SnapshotsAreKept`].
    pub fn announce_snapshot(&mut self, group: u64, metadata: &SnapshotMetadata) -> Result<()> {
        let (nth, mut view) = self.view(group)?;
        let (at, conf) = position_and_members(metadata);
        view.announce(&|index| self.groups.term(nth, index), at, conf)?;
        self.groups.set(group, fields::ANNOUNCED, at, &[])?;
        self.settle(nth, view);
        Ok(())
    }

    /// Stages a snapshot from the leader: it replaces the whole log. Commit, applied, ConfState and, if the
    /// snapshot's is higher, the term follow it. One at the commit index is accepted, as raft accepts it: it asks for one after
    /// `request_snapshot`.
    ///
    /// The data is written to its file and synced before this returns. If the batch is not submitted, the file is
    /// removed later.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`], [`Error::EmptyConfState`], [`Error::SnapshotOutOfDate`], [`Error::SnapshotTermFalls`];
    /// [`Error::Log`] when the file cannot be written.
    pub fn install_snapshot(&mut self, group: u64, snapshot: &Snapshot) -> Result<()> {
        let (nth, before) = self.view(group)?;
        let mut view = before;
        let (at, conf) = position_and_members(snapshot.get_metadata());
        view.install(&|index| self.groups.term(nth, index), at, conf)?;
        self.stage_install(group, snapshot, None, &before, &mut view)?;
        self.settle(nth, view);
        Ok(())
    }

    /// Stages the removal of the entries up to and including `index`. Removing what is already gone does nothing.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`], [`Error::CompactBeyondApplied`]; [`Error::CompactBeyondSnapshot`] or, in a group whose
    /// snapshots are made on demand, [`Error::CompactBeyondDurable`].
    pub fn compact(&mut self, group: u64, index: u64) -> Result<()> {
        let (nth, mut view) = self.view(group)?;
        if let Some(to) = view.compact(&|index| self.groups.term(nth, index), index)? {
            self.groups.purge(group, to)?;
            self.settle(nth, view);
        }
        Ok(())
    }

    /// Stages what the group's replica must have again before it votes; `None` ends that.
    pub(crate) fn set_forgotten(&mut self, group: u64, forgotten: Option<Forgotten>) -> Result<()> {
        let (nth, mut view) = self.view(group)?;
        view.set_forgotten(forgotten);
        let (at, bytes) = fields::forgotten(forgotten);
        self.groups.set(group, fields::FORGOTTEN, at, bytes)?;
        self.settle(nth, view);
        Ok(())
    }

    /// Stages the removal of a group and everything it has. Afterwards the id can be used for another group.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn remove_group(&mut self, group: u64) -> Result<()> {
        self.view(group)?;
        self.groups.remove_group(group)?;
        self.changes_snapshots = true;
        Ok(())
    }

    fn stage_entries(&mut self, nth: usize, entries: &[Entry]) -> Result<()> {
        let Some(first) = entries.first() else { return Ok(()) };
        let mut appender = self.groups.append_to(nth, first.index)?;
        for entry in entries {
            entry::push(&mut appender, entry)?;
        }
        Ok(())
    }

    fn stage_hard(&mut self, group: u64, hard: Hard) -> Result<()> {
        let value = fields::hard(&mutant!(hard, VoteUnsaved => Hard { vote: 0, ..hard }));
        Ok(self.groups.set(group, fields::HARD, value.at, &value.bytes)?)
    }

    /// The only staging step that can fail: it writes the snapshot's file, unless it was received as one, before it
    /// stages anything. `before` and `view`: the group without and with the snapshot.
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
                    let file = self.shared.snapshots().write(&Meta { group, at, conf }, &snapshot.data)?;
                    self.files.push((group, file));
                    file
                }
            };
            view.installed(file);
            fixed.snapshots = Snapshots::Kept(Some(file));
        }
        self.changes_snapshots = true;
        let nth = self.groups.existing(group)?;
        let mut state = fields::encode(&fixed, conf);
        // A recovery stays in the replica's history.
        if let Some((at, bytes)) = self.groups.before(nth)?.state().get(fields::FORCED) {
            state.set(fields::FORCED, at, bytes);
        }
        Ok(self.groups.reset(group, Some(at), state)?)
    }

    /// The group's number in the batch below, and its view for trying out an operation.
    fn view(&mut self, group: u64) -> Result<(usize, View), Error> {
        let nth = self.groups.existing(group)?;
        if let Some(view) = self.known(nth) {
            return Ok((nth, view));
        }
        // In this order: the draft may be made anew to fit the state.
        let fixed = self.groups.look(nth, |group| fields::fixed_of(group.state()))?;
        let view = View::new(self.extent(group, nth)?, fixed);
        self.settle(nth, view);
        Ok((nth, view))
    }

    #[inline]
    fn known(&self, nth: usize) -> Option<View> {
        *self.views.get(nth)?
    }

    /// Where the log of the group with this number begins and ends, with the changes of this batch.
    #[inline]
    fn extent(&self, group: u64, nth: usize) -> Result<Extent> {
        let (purged, last) = self.groups.ends(nth)?;
        Ok(Extent::of(group, purged, last))
    }

    /// The operation is staged: the view it was tried on becomes the group's.
    fn settle(&mut self, nth: usize, view: View) {
        if self.views.len() <= nth {
            self.views.resize(nth + 1, None);
        }
        if let Some(settled) = self.views.get_mut(nth) {
            *settled = Some(view);
        }
    }

    /// Whether it is for this log, in this process.
    pub(crate) fn check(&self, shared: &RaftShared) -> Result<()> {
        shared.check_opener()?;
        if self.shared.is_same(shared) { Ok(()) } else { Err(Error::ForeignBatch) }
    }

    /// Submits the batch to the log; `None` if it would have to wait, and `wait` does not block. Snapshots that it replaces are removed once it is
    /// durable.
    pub(crate) fn submit(&mut self, flush: Flush, mut wait: Wait<'_, '_>) -> Result<Option<Ticket>> {
        let referring = self.changes_snapshots.then(|| self.shared.clone());
        let referring = referring.as_ref().map(|shared| shared.referring(&mut wait));
        if let Some(None) = referring {
            return Ok(None);
        }
        let (log, mut lost) = (self.shared.log(), Vec::new());
        let submitted = log.submit_noting(&self.groups, flush, wait, &mut note_snapshots(&mut lost))?;
        let Some(ticket) = submitted else { return Ok(None) };
        // From here on the files belong to the groups.
        self.files.clear();
        self.received.iter().for_each(ReceivedSnapshot::set_installing);
        for (group, file) in self.let_go.drain(..).chain(lost) {
            self.shared.snapshots().discard(group, file, ticket.end());
        }
        Ok(Some(ticket))
    }
}

/// Notes the snapshots of states that a batch has replaced.
fn note_snapshots(lost: &mut Vec<(u64, SnapshotRef)>) -> impl FnMut(u64, &groups::State) {
    |group, state| lost.extend(fields::fixed_of(state).snapshot().map(|file| (group, file)))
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
