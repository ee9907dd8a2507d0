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

use ::raft::StateRole;
use ::raft::eraftpb::{ConfState, HardState, Message, Snapshot, SnapshotMetadata};

use crate::Ticket;
use crate::groups::Position;
use crate::raft::drivers::driving::batching::CONFLICT_ATTEMPTS;
use crate::raft::drivers::driving::pending_writes::{InFlight, SharedTicket};
use crate::raft::drivers::node::drive::FollowUp;
use crate::raft::drivers::node::error::{NodeError, NodeResult};
use crate::raft::drivers::node::snapshot::incoming::{Content, IncomingSnapshot};
use crate::raft::drivers::node::snapshot::retained_entries::state_index;
use crate::raft::drivers::node::status::Membership;
use crate::raft::drivers::node::{Node, trace};
use crate::raft::{Error, ReceivedSnapshot, SnapshotPolicy, SnapshotReceiver};

impl Node {
    /// Whether a peer's snapshot is accepted and not yet completely installed.
    pub(in crate::raft::drivers::node) fn is_adopting(&self) -> bool {
        self.healing.adopting.is_some()
    }

    /// Checks that this node needs a peer's snapshot, and can install it now.
    pub(in crate::raft::drivers::node) fn check_adoptable(&self, meta: &SnapshotMetadata) -> NodeResult<()> {
        let log = &self.raft.raft_log;
        let handed_out = self.applying.handed_out;
        let first_corrupt = self.healing.wanted.range(handed_out + 1..).next().map(|(index, _)| *index);
        let needed = if self.raft.lacks_state() { Some(handed_out) } else { first_corrupt };
        let why =
            if self.is_adopting() || self.pending_snapshot_index().is_some() || self.is_writing_snapshot() {
                "another snapshot is being installed; the node asks again if it needs one afterwards"
            } else if self.is_committing_change() {
                "earlier entries are about to be applied; the node asks again"
            } else if needed.is_none_or(|needed| meta.index < needed) {
                "the node does not need this snapshot for a repair; drop it"
            } else if meta.index > log.persisted || !log.match_term(meta.index, meta.term) {
                "the node's log does not have the snapshot's last entry yet; the node asks again"
            } else {
                return Ok(());
            };
        Err(NodeError::NotNow { group: self.group, why })
    }

    /// Raises the commit index to an entry that a peer in `term` knows to be committed, if this log
    /// has the entry. The node first adopts that term, so that it refuses any earlier leader, whose
    /// log might contradict the entry.
    pub(super) fn learn_commit(&mut self, at: Position, term: u64) -> NodeResult<()> {
        let log = &self.raft.raft_log;
        if at.index <= log.committed || at.index > log.last_index() || !log.match_term(at.index, at.term) {
            return Ok(());
        }
        // A candidate must not continue with a newly committed configuration change unapplied.
        if term > self.raft.term || self.raft.state != StateRole::Follower {
            self.with_raft(|raft| raft.become_follower(term.max(raft.term)))?;
        }
        self.with_raft(|raft| raft.commit_to(at.index))
    }

    /// Starts installing the snapshot of a validated message. `streamed` has the location of its
    /// data unless the message carries them.
    pub(in crate::raft::drivers::node) fn adopt_snapshot(
        &mut self,
        message: &Message,
        streamed: Option<(Option<ReceivedSnapshot>, Content)>,
    ) -> NodeResult<()> {
        if !self.can_write(0) {
            return Err(NodeError::NotNow { group: self.group, why: "the log is busy; the node asks again" });
        }
        let snapshot = message.get_snapshot();
        let meta = message.get_snapshot().get_metadata();
        let (file, content) = match streamed {
            Some((file, content)) => (file, Some(content)),
            None => (self.store_inline(snapshot)?, None),
        };
        self.learn_commit(Position { index: meta.index, term: meta.term }, message.log_term)?;
        // Besides the configuration, a leader counts the bytes of the entries that it has not
        // applied.
        if self.raft.state != StateRole::Follower {
            self.step_down()?;
        }
        // A durable state machine only reads the file.
        let kept = file.as_ref().filter(|_| self.storage.snapshot_policy() == SnapshotPolicy::Kept);
        let members_index = if self.config.retains_entries { state_index(message) } else { meta.index };
        let ticket = self.submit_adoption(meta, members_index, kept)?;
        self.raft.pause_applying(meta.index);
        self.healing.adopting = Some(meta.index);
        let is_new = meta.index > self.healing.already_applied;
        if !is_new {
            self.applying.skip_to(meta.index);
        }
        let for_state_machine = is_new.then(|| IncomingSnapshot::new(snapshot, content));
        let follow_up = Some(FollowUp::Installed { index: meta.index, for_state_machine });
        self.persists.push(InFlight { follow_up, ..InFlight::of(0, Some(&SharedTicket::new(ticket))) });
        trace::event!(
            info,
            group = self.group,
            from = message.from,
            index = meta.index,
            "adopted a peer's snapshot"
        );
        self.adopt_configuration(members_index, meta.get_conf_state())
    }

    /// Writes a message's snapshot data to a file, if the group keeps its snapshots.
    fn store_inline(&self, snapshot: &Snapshot) -> Result<Option<ReceivedSnapshot>, Error> {
        if self.storage.snapshot_policy() == SnapshotPolicy::OnDemand {
            return Ok(None);
        }
        let mut receiver = SnapshotReceiver::begin_for_prefix(&self.storage, snapshot.get_metadata())?;
        receiver.take_all(snapshot.get_data())?;
        receiver.finish().map(Some)
    }

    fn submit_adoption(
        &self,
        meta: &SnapshotMetadata,
        members_index: u64,
        file: Option<&ReceivedSnapshot>,
    ) -> Result<Ticket, Error> {
        let log = self.storage.log();
        let group = self.group;
        let index = meta.index;
        for _ in 0..CONFLICT_ATTEMPTS {
            let mut batch = log.batch();
            let mut hard = HardState::default();
            hard.term = self.raft.term;
            hard.vote = self.raft.vote;
            hard.commit = self.storage.hard_state().commit.max(index);
            batch.set_hard_state(group, &hard)?;
            if members_index > self.configurations.newest_index() {
                batch.set_conf_state_ahead(group, members_index, meta.get_conf_state())?;
            }
            if let Some(file) = file {
                if index > self.storage.applied().0 {
                    batch.set_applied(group, index, meta.term)?;
                }
                batch.refer_to_snapshot(group, file)?;
                batch.compact(group, index)?;
            }
            match log.submit(batch) {
                Err(Error::BatchConflict { .. }) => {}
                submitted => return submitted,
            }
        }
        Err(Error::BatchConflict { group })
    }

    /// Switches to the snapshot's configuration, unless the node already has a later one.
    fn adopt_configuration(&mut self, index: u64, members: &ConfState) -> NodeResult<()> {
        if index <= self.configurations.newest_index() {
            return Ok(());
        }
        let was_member = self.membership() != Membership::None;
        let config = self.config.to_raft(0);
        self.configurations.restart(index, members.clone());
        self.with_raft(|raft| raft.set_configuration(&config, members))?;
        self.note_removal(was_member);
        Ok(())
    }

    /// Lets raft hand out the entries after an adopted snapshot, once that is installed.
    pub(in crate::raft::drivers::node) fn finish_adoption(&mut self) -> NodeResult<()> {
        let Some(index) = self.healing.adopting.filter(|_| !self.is_writing_snapshot()) else {
            return Ok(());
        };
        match self.applying.durable {
            Some(durable) if durable < index => return Ok(()),
            // Raft resumes at the first index of the log.
            Some(_) => self.write_bookkeeping(Some(index)).map_err(|e| self.fail(e))?,
            None => {}
        }
        self.healing.adopting = None;
        self.with_raft(|raft| raft.resume_applying())
    }
}
