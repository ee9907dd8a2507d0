//! One group's write, from the moment its Ready is taken until that is submitted.

use std::sync::Arc;

use ::raft::eraftpb::{HardState, SnapshotMetadata};
use ::raft::{INVALID_ID, Ready, StateRole};

use super::pending_writes::{Awaited, InFlight, SharedTicket, size_in_log};
use super::{Raw, ReadyWriter};
use crate::raft::store::group_submit::OnBackpressure;
use crate::raft::store::storage::Face;
use crate::raft::{Error, GroupStorage, Result, WriteBatch};

/// A write that can share its batch with those of other groups. It borrows the group's writer and
/// its `RawNode`, so nothing can intervene before it is submitted.
pub(in crate::raft) struct GroupWrite<'a> {
    pub(super) writer: &'a mut ReadyWriter,
    pub(super) raw: &'a mut Raw,
    pub(super) content: Content,
    pub(super) on_backpressure: OnBackpressure,
}

#[allow(clippy::large_enum_variant)] // Short-lived: one value for each write.
pub(super) enum Content {
    Ready(Ready),
    Announcement(SnapshotMetadata),
}

impl GroupWrite<'_> {
    pub(super) fn storage(&self) -> &GroupStorage {
        &self.writer.storage
    }

    pub(super) fn ready(&self) -> Option<&Ready> {
        match &self.content {
            Content::Ready(ready) => Some(ready),
            Content::Announcement(_) => None,
        }
    }

    /// Raft's HardState, even if the Ready has none.
    pub(super) fn hard_state(&self) -> HardState {
        self.raw.raft.hard_state()
    }

    /// Bytes of entries and keys.
    #[inline]
    pub(super) fn bytes(&self) -> u64 {
        let Some(ready) = self.ready() else { return 0 };
        ready.entries().iter().map(size_in_log).sum::<u64>() + self.writer.keys.size_in_log()
    }

    /// False if only a commit index is written. Raft does not need that to be durable: a restarted
    /// member learns it again from a leader, or from a durable state machine's position.
    pub(super) fn must_sync(&self) -> bool {
        match &self.content {
            Content::Ready(ready) => ready.must_sync() || self.writer.readys.commits_change(&self.raw.raft),
            Content::Announcement(_) => true,
        }
    }

    /// Stages the whole write, or nothing of its keys.
    #[inline]
    pub(super) fn stage(&self, batch: &mut WriteBatch) -> Result<()> {
        let writer = &*self.writer;
        writer.positions.stage_commit(batch, &writer.storage)?;
        if writer.keys.is_empty() {
            return self.stage_content(batch);
        }
        let mut keys = writer.storage.log().batch();
        self.stage_keys(&mut keys)?;
        self.stage_content(batch)?;
        batch.merge(&mut keys)
    }

    #[inline(always)]
    fn stage_content(&self, batch: &mut WriteBatch) -> Result<()> {
        let group = self.writer.storage.id();
        let ready = match &self.content {
            Content::Ready(ready) => ready,
            Content::Announcement(metadata) => return batch.announce(group, metadata),
        };
        if !ready.must_sync() {
            let Some(hard_state) = ready.hs() else { return Ok(()) };
            // Only committed entries can be compacted, so a full disk must take the commit index.
            // On any other disk, the right to use the reserve would only exempt it from
            // backpressure.
            if batch.is_disk_full() {
                batch.allow_reserve_up_to(group, hard_state.commit)?;
            }
        }
        match self.writer.incoming.received(ready.snapshot()) {
            None if self.writer.face == Face::ReadyLoop => batch.last_ready(group, ready)?,
            received => batch.stage_ready(group, ready, received.cloned())?,
        }
        if self.writer.face == Face::Node { self.stage_for_node(batch, ready) } else { Ok(()) }
    }

    fn stage_for_node(&self, batch: &mut WriteBatch, ready: &Ready) -> Result<()> {
        if ready.snapshot().is_empty() {
            self.writer.applying.stage(batch, &self.writer.storage)?;
        } else {
            self.stage_snapshot_members(batch, ready)?;
        }
        // A leader's snapshot frees the whole log of a full disk, and a follower gets it only if it
        // can store the leader's term and commit index.
        let raft = &self.raw.raft;
        let is_follower = raft.state == StateRole::Follower && raft.leader_id != INVALID_ID;
        if raft.store().stops_at_corruption() && is_follower && ready.entries().is_empty() {
            batch.allow_reserve();
        }
        Ok(())
    }

    /// Stores the index from which the members of the Ready's snapshot hold, if that is a later one
    /// than the snapshot's.
    fn stage_snapshot_members(&self, batch: &mut WriteBatch, ready: &Ready) -> Result<()> {
        let metadata = ready.snapshot().get_metadata();
        let members_index = self.writer.incoming.members_index(ready.snapshot());
        if members_index > metadata.index {
            batch.set_conf_state_ahead(self.storage().id(), members_index, metadata.get_conf_state())?;
        }
        Ok(())
    }

    /// Stages only the keys, which may precede the Ready in the log.
    pub(super) fn stage_keys(&self, batch: &mut WriteBatch) -> Result<()> {
        self.writer.keys.stage(batch)
    }

    /// Stages only the Ready's snapshot, if it has one.
    pub(super) fn stage_snapshot(&self, batch: &mut WriteBatch) -> Result<()> {
        let Some(ready) = self.ready().filter(|ready| !ready.snapshot().is_empty()) else { return Ok(()) };
        let received = self.writer.incoming.received(ready.snapshot());
        batch.install(self.storage().id(), ready.snapshot(), received.cloned())?;
        self.stage_snapshot_members(batch, ready)
    }

    /// Leaves raft's commit index to the group's next write.
    pub(super) fn postpone_commit(&mut self) {
        self.writer.positions.commit = self.raw.raft.raft_log.committed;
    }

    /// Stops the group's loop, which returns the error from its next call.
    pub(super) fn fail(&mut self, error: Error) {
        self.writer.fail(error);
    }

    /// Advances raft, because the write is ordered and readable. `None` if the batch was empty.
    #[inline(always)]
    pub(super) fn submitted(self, ticket: Option<&Arc<SharedTicket>>) {
        let GroupWrite { writer, raw, .. } = self;
        writer.keys.clear();
        match self.content {
            Content::Ready(ready) => {
                if let Err(e) = writer.advance(raw, ready, ticket) {
                    writer.fail(e);
                }
            }
            Content::Announcement(metadata) => {
                writer.install.begin(metadata);
                writer
                    .persists
                    .push(InFlight { follow_up: Some(Awaited::Announcement), ..InFlight::of(ticket) });
            }
        }
    }

    /// Gives the Ready back, because the log had no buffer space for a batch of this size. The
    /// writer checks for space before it takes a Ready, but another thread can be faster. The first
    /// `written` entries are in the log already.
    pub(super) fn postpone(self, bytes: u64, written: usize) {
        let must_sync = self.must_sync();
        let GroupWrite { writer, raw, content, .. } = self;
        let Content::Ready(mut ready) = content else { return };
        if must_sync {
            raw.mut_store().written_mut().give_back(&mut ready, written);
            writer.readys.give_back(raw, ready, written);
            return writer.persists.await_buffer_space(writer.storage.shared().wal(), bytes);
        }
        // Heartbeats and committed entries need not wait for the commit index. The next write has
        // it.
        writer.positions.commit = ready.hs().map_or(writer.positions.commit, |hard_state| hard_state.commit);
        if let Err(e) = writer.advance(raw, ready, None) {
            writer.fail(e);
        }
    }
}
