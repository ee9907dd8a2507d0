//! The calls of the core that only a `Node` makes. It owns the `RawNode`, and its application
//! reports what it has applied. It also calls the writer, whose Readys are out of its reach.

use std::sync::Arc;

use ::raft::RawNode;
use ::raft::eraftpb::ConfState;

use super::ReadyLoop;
use super::members::{IgnoredChange, Members};
use super::snapshots::outgoing::TransferLimits;
use super::snapshots::transfers::Transfers;
use super::writer::applying::Applying;
use crate::raft::store::raft_shared::Drive;
use crate::raft::{Error, Forgotten, GroupStorage, Result, SafeStorage};

type Raw = RawNode<SafeStorage>;

// The loop's state.
impl ReadyLoop {
    #[inline]
    pub(in crate::raft) fn storage(&self) -> &GroupStorage {
        self.writer.storage()
    }

    pub(in crate::raft) fn drive(&self) -> Arc<Drive> {
        Arc::clone(&self.drive)
    }

    #[inline]
    pub(in crate::raft) fn applying(&self) -> &Applying {
        &self.writer.applying
    }

    pub(in crate::raft) fn members(&self) -> &Members {
        &self.writer.members
    }

    pub(in crate::raft) fn forgotten(&self) -> Option<Forgotten> {
        self.writer.lost.known()
    }

    pub(in crate::raft) fn transfers(&self) -> &Transfers {
        &self.outgoing.transfers
    }

    /// Whether the loop has nothing to write or to wait for, not even the sync of a commit index.
    pub(in crate::raft) fn is_settled(&self, raw: &Raw) -> bool {
        self.writer.is_idle(raw)
            && self.writer.persists.is_idle()
            && !self.is_installing()
            && !self.is_restricted()
    }

    /// Whether a database has yet to install a snapshot, or the log after it.
    pub(in crate::raft) fn is_installing(&self) -> bool {
        self.writer.install.is_in_progress()
    }

    pub(in crate::raft) fn is_writing_snapshot(&self) -> bool {
        self.writer.persists.is_writing_snapshot()
    }

    /// Fails if the loop has stopped, if the group is gone, or if entries were compacted before
    /// they were handed out.
    #[inline]
    pub(in crate::raft) fn check_log(&self, raw: &Raw) -> Result<()> {
        self.writer.check(raw)?;
        if self.storage().bounds().is_none() {
            return Err(Error::NoSuchGroup { group: self.storage().id() });
        }
        self.writer.check_not_compacted()
    }
}

// Changing it.
impl ReadyLoop {
    pub(in crate::raft) fn set_transfer_limits(&mut self, limits: TransferLimits) {
        self.outgoing.limits = Some(limits);
    }

    /// Leaves committed entries in the log, or hands them out again.
    pub(in crate::raft) fn pause_applying(&mut self, is_paused: bool) {
        self.writer.applying.is_paused = is_paused;
    }

    /// Follows direct calls of raft, which may have restarted the timer that counts its ticks.
    pub(in crate::raft) fn skip_ticks(&mut self, raw: &Raw) {
        self.clock.skip(&raw.raft);
    }

    /// Acts on raft's tick, and asks for a sync of the positions that no other write has synced.
    pub(in crate::raft) fn note_tick(&mut self, raw: &mut Raw) -> Result<()> {
        self.writer.persists.sync_commit_index();
        self.prepare(raw)
    }

    /// Records that the state machine has applied the work up to `index`, whose changes of the
    /// members then take effect. Returns those that raft has ignored.
    pub(in crate::raft) fn report_applied(&mut self, raw: &mut Raw, index: u64) -> Vec<IgnoredChange> {
        let ignored = self.writer.members.apply_up_to(raw, index);
        self.writer.note_applied(raw, index);
        self.writer.lost.finish_apply(&self.writer.applying);
        ignored
    }

    /// Records that a database has made the applied entries up to `index` durable. The group's next
    /// write stores that.
    pub(in crate::raft) fn report_durable(&mut self, index: u64) {
        self.writer.install.confirm(index);
        let durable = &mut self.writer.applying.durable;
        *durable = durable.map(|before| before.max(index));
    }

    /// Stores a database's durable position, and compacts up to `index` unless that is 0. Does
    /// nothing while raft has a snapshot, whose members may skip changes below that position.
    pub(in crate::raft) fn compact(&mut self, raw: &Raw, index: u64) -> Result<()> {
        let durable = self.applying().unstored_durable(self.storage());
        if raw.snap().is_some() || (durable.is_none() && index == 0) {
            return Ok(());
        }
        self.writer.record_checkpoint(durable, 0, index)?;
        if index > 0 { self.writer.write_bookkeeping_now() } else { Ok(()) }
    }

    /// The entry after which all are kept for the receivers of snapshots, if there are any.
    pub(in crate::raft) fn keeps_from(&self, raw: &Raw) -> Option<u64> {
        self.outgoing.keeps_from(&raw.raft, self.requests.interval())
    }

    /// Whether a write of this size would not block. Otherwise the waker is woken when it can
    /// proceed.
    pub(in crate::raft) fn has_buffer_space(&mut self, raw: &Raw, bytes: u64) -> bool {
        self.writer.persists.has_buffer_space(raw.store().group().shared().wal(), bytes)
    }

    /// Begins again with the members of such a snapshot, which hold from `index` on.
    pub(in crate::raft) fn adopt_members(&mut self, id: u64, index: u64, members: &ConfState) {
        self.writer.members.note_snapshot(id, index, members);
    }
}
