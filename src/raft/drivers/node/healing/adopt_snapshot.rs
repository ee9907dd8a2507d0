//! Installs a peer's snapshot in place of committed state that this node cannot read. Unlike a
//! leader's snapshot, it replaces only a prefix of the log.
//!
//! ```text
//!   accept ──> one batch: commit index, ConfState and, for a snapshot that is kept beside the log,
//!     │        also its file, the applied index and the compaction
//!     v durable
//!   Apply::Snapshot ──> (on demand: report_durably_applied, then compact) ──> applying resumes
//! ```
//!
//! # Why this is safe
//!
//! 1. *Any member's snapshot will do.* A snapshot is the result of applying committed entries, and
//!    by State Machine Safety every member has the same state and configuration at an index. The
//!    sender's role, term and membership are therefore irrelevant, and so is a delay or a
//!    duplicate.
//! 2. *The node accepts a snapshot only if its own log durably has the snapshot's last entry,* by
//!    index and term. By Log Matching, the snapshot then stands for exactly this log's prefix, and
//!    that prefix is committed. The effect is that of applying the prefix and compacting it.
//! 3. *The entries after the snapshot stay.* The last index and term never change, so every
//!    acknowledgement remains true, and the node votes as before. It acknowledges nothing to the
//!    sender. A node whose log lacks the snapshot's last entry lacks a committed entry, so it
//!    cannot be needed as leader; it catches up from the leader first.
//! 4. *The configuration changes only on a follower,* and only forward, to that of a committed
//!    index. No election or commit is being counted at that moment.
//! 5. *The state machine never moves backward.* It gets the snapshot only if the snapshot is beyond
//!    all that it has, and gets no later entry before it.
//! 6. *A crash loses at most the transfer.* The batch is atomic. With snapshots on demand, the log
//!    is compacted only after the state machine has the snapshot durably. Before that, the log
//!    holds a commit index and a ConfState that are ahead of the applied index, as after any
//!    restart.

use ::raft::eraftpb::{ConfState, Message, Snapshot, SnapshotMetadata};
use ::raft::storage::MemStorage;
use ::raft::{INVALID_ID, Raft, StateRole};

use super::Healing;
use crate::groups::Position;
use crate::raft::drivers::node::error::{NodeError, NodeResult};
use crate::raft::drivers::node::member::Member;
use crate::raft::drivers::node::trace;
use crate::raft::drivers::ready_loop::snapshots::incoming::members_index;
use crate::raft::store::codec::declaration::Length;
use crate::raft::{Error, ReceivedSnapshot, Result, SnapshotPolicy, SnapshotReceiver, WriteBatch};

impl Healing {
    /// Whether a peer's snapshot is accepted and not yet completely installed.
    pub(in crate::raft::drivers::node) fn is_adopting(&self) -> bool {
        self.adopting.is_some()
    }

    /// Checks that this node needs a peer's snapshot, and can install it now.
    pub(in crate::raft::drivers::node) fn check_adoptable(
        &self,
        member: &Member,
        meta: &SnapshotMetadata,
    ) -> NodeResult<()> {
        let log = &member.raft().raft_log;
        let handed_out = member.core.applying().handed_out;
        let first_corrupt = self.wanted.range(handed_out + 1..).next().map(|(index, _)| *index);
        let needed = if self.lacks_state { Some(handed_out) } else { first_corrupt };
        let why = if self.is_adopting() || member.raw.snap().is_some() || member.core.is_writing_snapshot() {
            "another snapshot is being installed; the node asks again if it needs one afterwards"
        } else if member.core.writer.is_releasing_entries() {
            "earlier entries are about to be applied; the node asks again"
        } else if needed.is_none_or(|needed| meta.index < needed) {
            "the node does not need this snapshot for a repair; drop it"
        } else if meta.index > log.persisted || !log.match_term(meta.index, meta.term) {
            "the node's log does not have the snapshot's last entry yet; the node asks again"
        } else {
            return Ok(());
        };
        Err(member.not_now(why))
    }

    /// Starts installing the snapshot of a checked message. `file` has its data if that was
    /// streamed into the log's directory.
    pub(in crate::raft::drivers::node) fn adopt(
        &mut self,
        member: &mut Member,
        mut message: Message,
        file: Option<ReceivedSnapshot>,
    ) -> NodeResult<()> {
        if !member.can_write(0) {
            return Err(member.not_now("the log is busy; the node asks again"));
        }
        let members_index = members_index(member.storage(), &message);
        let snapshot = message.take_snapshot();
        let meta = snapshot.get_metadata();
        let file = match file {
            // A durable state machine only reads the file.
            _ if member.storage().snapshot_policy() == SnapshotPolicy::OnDemand => None,
            Some(file) => Some(file),
            None => Some(store_inline(member, &snapshot)?),
        };
        learn_commit(member, Position { index: meta.index, term: meta.term }, message.log_term);
        // Besides the configuration, a leader counts the bytes of the entries that it has not
        // applied.
        if member.raft().state != StateRole::Follower {
            member.step_down();
        }
        let ticket = loop {
            let log = member.storage().log();
            let mut batch = log.batch();
            stage_adoption(&mut batch, member, meta, members_index, file.as_ref())?;
            match log.submit(batch) {
                Err(Error::BatchConflict { .. }) => {}
                submitted => break submitted?,
            }
        };
        trace::event!(
            info,
            group = member.group(),
            from = message.from,
            index = meta.index,
            "adopted a peer's snapshot"
        );
        self.lacks_state = true;
        self.adopting = Some(meta.index);
        if members_index > member.core.members().newest_index() {
            adopt_members(member, members_index, meta.get_conf_state())?;
        }
        member.core.writer.restore_after(&mut member.raw, ticket, snapshot);
        Ok(())
    }

    /// Records that the state machine was given a snapshot.
    pub(in crate::raft::drivers::node) fn note_restored(&mut self) {
        self.lacks_state = self.is_adopting();
    }

    /// Lets the entries after an adopted snapshot be applied, once that is installed.
    #[inline]
    pub(in crate::raft::drivers::node) fn finish_adoption(&mut self, member: &mut Member) -> Result<()> {
        let Some(index) = self.adopting else { return Ok(()) };
        if member.core.is_writing_snapshot() {
            return Ok(());
        }
        match member.core.applying().durable {
            Some(durable) if durable < index => return Ok(()),
            // Raft resumes at the first index of the log.
            Some(_) => member.core.compact(&member.raw, index)?,
            None => {}
        }
        self.adopting = None;
        self.lacks_state = false;
        Ok(())
    }
}

/// Raises the commit index to an entry that a peer in `term` knows to be committed, if this log has
/// the entry. The node first adopts that term, so that it refuses any earlier leader, whose log
/// might contradict the entry.
pub(super) fn learn_commit(member: &mut Member, at: Position, term: u64) {
    let raft = &mut member.raw.raft;
    let log = &raft.raft_log;
    if at.index <= log.committed || at.index > log.last_index() || !log.match_term(at.index, at.term) {
        return;
    }
    // A candidate must not continue with a newly committed configuration change unapplied.
    if term > raft.term || raft.state != StateRole::Follower {
        raft.become_follower(term.max(raft.term), INVALID_ID);
    }
    raft.raft_log.commit_to(at.index);
}

fn store_inline(member: &Member, snapshot: &Snapshot) -> Result<ReceivedSnapshot> {
    let length = Length::Exactly(snapshot.data.len() as u64);
    let mut receiver = SnapshotReceiver::begin_for_prefix(member.storage(), snapshot.get_metadata(), length)?;
    receiver.take_all(snapshot.get_data())?;
    receiver.finish()
}

fn stage_adoption(
    batch: &mut WriteBatch,
    member: &Member,
    meta: &SnapshotMetadata,
    members_index: u64,
    file: Option<&ReceivedSnapshot>,
) -> Result<()> {
    let group = member.group();
    let mut hard_state = member.raft().hard_state();
    hard_state.commit = member.storage().hard_state().commit.max(meta.index);
    batch.set_hard_state(group, &hard_state)?;
    if members_index > member.core.members().newest_index() {
        batch.set_conf_state_ahead(group, members_index, meta.get_conf_state())?;
    }
    let Some(file) = file else { return Ok(()) };
    batch.set_applied(group, meta.index, meta.term)?;
    batch.refer_to_snapshot(group, file)?;
    batch.compact(group, meta.index)
}

/// Replaces a follower's configuration. Raft builds one from a ConfState only when it starts or
/// discards its log, so a temporary instance builds it.
fn adopt_members(member: &mut Member, index: u64, members: &ConfState) -> NodeResult<()> {
    let group = member.group();
    let storage = MemStorage::new_with_conf_state(members.clone());
    let mut built = Raft::new(&member.config.raft, storage, &trace::logger(group))
        .map_err(|e| NodeError::InvalidConfig { group, what: e.to_string() })?;
    let raft = &mut member.raw.raft;
    std::mem::swap(raft.mut_prs(), built.mut_prs());
    raft.post_conf_change();
    member.core.adopt_members(raft.id, index, members);
    Ok(())
}
