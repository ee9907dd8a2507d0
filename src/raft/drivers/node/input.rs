//! The calls through which messages, proposals, reads and elections reach a node.

use std::time::Duration;

use ::raft::eraftpb::{ConfChangeV2, Message, MessageType};
use ::raft::{INVALID_ID, SnapshotStatus};

use super::error::{NodeError, NodeResult};
use super::healing::RepairMessage;
use super::healing::exchange_snapshots::is_peer_snapshot;
use super::proposal::{EntryContext, Proposal};
use super::reads::ReadId;
use super::snapshot::incoming::{Complete, Content};
use super::{Node, trace};
use crate::groups::Position;
use crate::raft::drivers::ready_loop::lost_data::{Lost, Proof};
use crate::raft::drivers::ready_loop::writer::pending_writes::RECORD_OVERHEAD;
use crate::raft::store::codec::conf_change::encode_change;
use crate::raft::{Forgotten, Refusal};

/// Messages.
impl Node {
    /// Processes a message from a peer.
    ///
    /// # Errors
    /// A message that is not for this node, that no correct peer sends, or that would make raft
    /// panic; [`NodeError::Busy`] when too much is waiting to be written. The message is then
    /// dropped, which raft can handle.
    ///
    /// [`NodeError::LostEntries`] or [`NodeError::LostTerm`] for each message that proves that this
    /// node has lost acknowledged data. The node keeps following, but neither votes nor campaigns
    /// until it has caught up ([`NodeStatus::forgotten`](super::NodeStatus::forgotten)).
    pub fn step(&mut self, message: Message) -> NodeResult<()> {
        self.check_message(&message)?;
        if message.get_msg_type() == MessageType::MsgSnapshot {
            return self.step_inline_snapshot(message);
        }
        self.check_message_fits(&message)?;
        if message.get_msg_type() == MessageType::MsgTimeoutNow {
            self.check_may_campaign()?;
        }
        let from = message.from;
        trace::event!(
            trace,
            group = self.group(),
            from = from,
            kind = message.get_msg_type() as i32,
            "message in"
        );
        let message = self.healing.review_message(&self.member, message);
        let delivered = self.member.core.deliver(&mut self.member.raw, message);
        match self.finish_call(delivered)? {
            None => Ok(()),
            Some(proof) => Err(self.lost_data(from, proof)),
        }
    }

    /// Returns an error if the message must not be passed on.
    pub(super) fn check_message(&mut self, m: &Message) -> NodeResult<()> {
        self.check_log()?;
        let member = &mut self.member;
        let guard = member.core.writer.guard(&member.raw);
        guard.check_envelope(m).map_err(NodeError::of_refusal)?;
        let max = member.config.max_entry_size;
        let mut sizes = m.entries.iter().map(|entry| (entry.data.len() + entry.context.len()) as u64);
        if let Some(size) = sizes.find(|size| *size > max) {
            return Err(NodeError::EntryTooLarge { group: member.group(), size, max });
        }
        let checked = match m.get_msg_type() {
            MessageType::MsgPropose => {
                guard.refuse(m, "a proposal must be made at the leader; nodes do not forward it")
            }
            MessageType::MsgTransferLeader => guard.refuse(m, "leadership must be transferred at the leader"),
            MessageType::MsgSnapshot if is_peer_snapshot(m) => guard.check_snapshot(m, m.log_term),
            _ => guard.check_content(m),
        };
        if let Err(refusal) = checked {
            return Err(self.refused(refusal));
        }
        if is_peer_snapshot(m) {
            return self.healing.check_adoptable(member, m.get_snapshot().get_metadata());
        }
        // The application may have only one place for a snapshot's data.
        if m.get_msg_type() == MessageType::MsgSnapshot
            && (member.core.is_installing() || self.healing.is_adopting())
        {
            return Err(member
                .not_now("the state machine is installing another snapshot; report when it has done so"));
        }
        Ok(())
    }

    #[cold]
    fn step_inline_snapshot(&mut self, message: Message) -> NodeResult<()> {
        let member = &mut self.member;
        // A peer's snapshot also replaces committed entries.
        let needed_from = if is_peer_snapshot(&message) { 0 } else { member.raft().raft_log.committed };
        member.core.check_has_data(&message, needed_from).map_err(NodeError::of_refusal)?;
        if !is_peer_snapshot(&message) {
            let delivered = member.core.deliver_snapshot(&mut member.raw, message, None);
            return self.finish_call(delivered).map(drop);
        }
        let content = Content::Message(message.get_snapshot().data.to_vec());
        self.step_streamed(Complete { message, received: None, content })
    }

    /// Passes on a checked snapshot whose data is complete.
    pub(super) fn step_streamed(&mut self, snapshot: Complete) -> NodeResult<()> {
        let Complete { message, received, content } = snapshot;
        let index = message.get_snapshot().get_metadata().index;
        let member = &mut self.member;
        if is_peer_snapshot(&message) {
            self.healing.adopt(member, message, received)?;
            self.incoming.note_accepted(index, content);
            return self.finish_call(Ok(()));
        }
        let delivered = member.core.deliver_snapshot(&mut member.raw, message, received);
        if member.raw.snap().is_some_and(|pending| pending.get_metadata().index == index) {
            self.incoming.note_accepted(index, content);
        }
        self.finish_call(delivered).map(drop)
    }

    fn lost_data(&self, from: u64, proof: Proof) -> NodeError {
        let group = self.group();
        match proof.lost {
            Lost::Entries { last } => NodeError::LostEntries { group, from, commit: proof.index, last },
            Lost::Term { known } => NodeError::LostTerm { group, from, told: proof.term, term: known },
        }
    }

    /// Processes a message from a peer's [`Output::repairs`](super::Output::repairs).
    ///
    /// # Errors
    /// [`NodeError::WrongNode`], [`NodeError::Failed`]; [`NodeError::Storage`] for a copy that was
    /// refused or could not be written. The node keeps running, and asks again.
    pub fn step_repair(&mut self, message: RepairMessage) -> NodeResult<()> {
        self.check_log()?;
        let repaired = self.healing.step(&mut self.member, message);
        self.finish_call(Ok(())).and(repaired)
    }

    /// Whether [`Node::step`] would return `Busy` for this message until the node has been driven.
    #[doc(hidden)]
    pub fn must_write_before(&self, message: &Message) -> bool {
        self.check_message_fits(message).is_err()
    }

    fn check_message_fits(&self, message: &Message) -> NodeResult<()> {
        let bytes = message.entries.iter().map(|entry| entry.data.len() as u64).sum();
        self.check_unwritten_limit(bytes, message.entries.len())
    }

    /// Returns `Busy` if `entries` more entries with `more` bytes would exceed the limits on
    /// unwritten data.
    fn check_unwritten_limit(&self, more: u64, entries: usize) -> NodeResult<()> {
        let waiting = self.member.raft().raft_log.unstable();
        let unwritten = waiting.entries_size as u64;
        let bytes = unwritten.saturating_add(more);
        let in_log =
            bytes.saturating_add(RECORD_OVERHEAD.saturating_mul((waiting.entries.len() + entries) as u64));
        let too_much = bytes > self.member.config.max_unwritten_size
            || in_log > self.member.config.max_unwritten_encoded;
        if more > 0 && unwritten > 0 && too_much {
            return Err(NodeError::Busy { group: self.group(), bytes: unwritten });
        }
        Ok(())
    }
}

/// Proposals and reads.
impl Node {
    /// Proposes a command. The handle completes when this node's state machine has applied it,
    /// within `timeout`.
    ///
    /// The entry's data is the caller's; its `context` is reserved for the node.
    ///
    /// # Errors
    /// Nothing was appended: [`NodeError::NotLeader`], [`NodeError::Dropped`],
    /// [`NodeError::EntryTooLarge`], [`NodeError::Busy`], [`NodeError::Failed`].
    pub fn propose(&mut self, data: Vec<u8>, timeout: Duration) -> NodeResult<Proposal> {
        let context = self.proposals.next_context();
        self.append(context.as_bytes().to_vec(), data)?;
        Ok(self.track_last_entry(context, timeout))
    }

    /// Like [`Node::propose`], for an application that recognizes its commands when it applies
    /// them. Returns the entry's index. The node keeps no record of the proposal and the entry has
    /// no `ProposalId`, which saves time on every member.
    ///
    /// # Errors
    /// As [`Node::propose`].
    pub fn propose_untracked(&mut self, data: Vec<u8>) -> NodeResult<u64> {
        self.append(Vec::new(), data)?;
        Ok(self.member.raft().raft_log.last_index())
    }

    fn append(&mut self, context: Vec<u8>, data: Vec<u8>) -> NodeResult<()> {
        self.check_leader()?;
        self.check_proposal_size(context.len() + data.len())?;
        let proposed = self.member.core.propose(&mut self.member.raw, context, data);
        self.finish_call(proposed)
    }

    /// Proposes a change of the group's members. It takes effect on each node when that node
    /// reports the entry as applied; the handle completes when this node has done so.
    ///
    /// An empty change leaves a joint configuration. It is refused outside one, and any other
    /// change is refused inside one.
    ///
    /// ```
    /// use std::time::Duration;
    /// use seawall::raft::raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2};
    /// use seawall::raft::{Node, NodeResult, Proposal};
    ///
    /// /// `AddLearnerNode` adds a learner, `AddNode` promotes it, and `RemoveNode` removes a member.
    /// fn change(leader: &mut Node, id: u64, kind: ConfChangeType) -> NodeResult<Proposal> {
    ///     let mut single = ConfChangeSingle::default();
    ///     single.node_id = id;
    ///     single.set_change_type(kind);
    ///     let mut change = ConfChangeV2::default();
    ///     change.set_changes(vec![single].into());
    ///     leader.propose_conf_change(change, Duration::from_secs(5))
    /// }
    /// ```
    ///
    /// # Errors
    /// [`NodeError::ConfChangeRefused`] for a change that raft would silently turn into an empty
    /// entry, that does not fit the configuration, or that removes or demotes this leader (raft
    /// 0.7.0 panics when a removed leader commits again: transfer leadership first); otherwise as
    /// [`Node::propose`].
    pub fn propose_conf_change(&mut self, change: ConfChangeV2, timeout: Duration) -> NodeResult<Proposal> {
        self.check_leader()?;
        let context = self.proposals.next_context();
        self.check_proposal_size(context.as_bytes().len() + encode_change(&change).len())?;
        let member = &mut self.member;
        match member.core.propose_conf_change(&mut member.raw, context.as_bytes().to_vec(), change) {
            Err(Refusal::NotNow { group, why }) => {
                return Err(NodeError::ConfChangeRefused { group, why: why.to_owned() });
            }
            proposed => self.finish_call(proposed)?,
        }
        Ok(self.track_last_entry(context, timeout))
    }

    fn check_proposal_size(&self, bytes: usize) -> NodeResult<()> {
        let size = bytes as u64;
        let max = self.member.config.max_entry_size;
        if size > max {
            return Err(NodeError::EntryTooLarge { group: self.group(), size, max });
        }
        self.check_unwritten_limit(size, 1)
    }

    fn track_last_entry(&mut self, context: EntryContext, timeout: Duration) -> Proposal {
        let raft = self.member.raft();
        self.proposals.open(Position { index: raft.raft_log.last_index(), term: raft.term }, context, timeout)
    }

    /// Requests an index such that a state machine that has applied it may serve reads that start
    /// now. It is returned in [`Output::reads`](super::Output::reads); without an answer within
    /// `timeout`, the request is in [`Output::failed_reads`](super::Output::failed_reads) after the
    /// next [`Node::tick`].
    ///
    /// ```
    /// use std::collections::HashMap;
    /// use std::time::Duration;
    /// use seawall::raft::ProposalId;
    /// # use raft::eraftpb::ConfState;
    /// # use seawall::raft::{Node, NodeConfig, RaftOptions};
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let log = RaftOptions::new().first_start(true).open(dir.path())?;
    /// # let mut node = Node::new(NodeConfig::new(1), log.create_group(7, ConfState::from((vec![1], vec![])))?)?;
    /// # node.campaign()?;
    /// # while !node.is_leader() || node.status().applied == 0 {
    /// #     for apply in node.wait_durable()?.apply { node.report_applied(apply.last().0)?; }
    /// # }
    /// # let soon = Duration::from_secs(5);
    ///
    /// let mut sum = 0;                                              // the state machine
    /// let mut writers = HashMap::new();
    /// let mut readers = HashMap::new();
    /// writers.insert(node.propose(b"20".to_vec(), soon)?.id(), "Ada");
    /// readers.insert(node.read_index(soon)?, "Grace");              // at any member, not only the leader
    /// let mut reads = Vec::new();
    /// while !writers.is_empty() || !readers.is_empty() {
    ///     let out = node.wait_durable()?;
    ///     for apply in out.apply {
    ///         for entry in apply.commands() {
    ///             sum += std::str::from_utf8(&entry.data)?.parse::<u64>()?;
    ///             if let Some(client) = ProposalId::of(entry).and_then(|id| writers.remove(&id)) {
    ///                 println!("{client}'s command made it {sum}");
    ///             }
    ///         }
    ///         node.report_applied(apply.last().0)?;
    ///     }
    ///     reads.extend(out.reads);                                  // answer each read once its index is applied
    ///     let applied = node.status().applied;
    ///     for (read, _) in reads.extract_if(.., |(_, index)| *index <= applied) {
    ///         println!("{} reads {sum}", readers.remove(&read).unwrap_or("nobody"));
    ///     }
    /// }
    /// # assert_eq!(sum, 20);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// [`NodeError::NotLeader`] if no leader is known; [`NodeError::NotNow`] if this leader has not
    /// committed an entry of its term yet, or this node is not a member of its group.
    pub fn read_index(&mut self, timeout: Duration) -> NodeResult<ReadId> {
        self.check_log()?;
        let member = &mut self.member;
        let raft = member.raft();
        if raft.prs().get(raft.id).is_none() {
            return Err(member.not_now("this node is not a member of the group; ask one that is"));
        }
        if raft.leader_id == INVALID_ID {
            return Err(NodeError::NotLeader { group: member.group(), leader: None });
        }
        if member.is_leader() && !raft.commit_to_current_term() {
            return Err(member.not_now(
                "this leader has not committed an entry of its term yet; drive the node and ask again",
            ));
        }
        let context = self.proposals.next_context();
        self.reads.asked(context, timeout);
        member.raw.read_index(context.as_bytes().to_vec());
        self.finish_call(Ok(ReadId(context)))
    }
}

/// Leadership, and reports of the transport.
impl Node {
    /// Starts an election now.
    ///
    /// # Errors
    /// [`NodeError::NotNow`] while entries or a snapshot are being written, or if this node is not
    /// a voter; [`NodeError::HasForgotten`] while it is recovering from the loss of acknowledged
    /// data.
    pub fn campaign(&mut self) -> NodeResult<()> {
        self.check_log()?;
        if self.member.is_leader() {
            return Ok(());
        }
        self.check_may_campaign()?;
        let started = self.member.core.campaign(&mut self.member.raw);
        self.finish_call(started)
    }

    /// Checks that neither the state of the log nor the application forbids an election.
    pub(super) fn check_may_campaign(&self) -> NodeResult<()> {
        let member = &self.member;
        if let Some(Forgotten { index, term, .. }) = member.core.forgotten() {
            return Err(NodeError::HasForgotten {
                group: self.group(),
                index,
                term,
                last: self.last_index(),
            });
        }
        let why = if member.is_stuck() {
            "the log is stuck: a write has been pending for an election timeout; retry when it completes, or at another member"
        } else if self.is_barred || self.is_behind_its_snapshot() {
            "this node may not lead at present; campaign at another member"
        } else if self.healing.abstains(member) {
            "this node has a corrupt entry that no peer has supplied yet; campaign at another member"
        } else if member.core.is_writing_snapshot()
            || member.core.writer.guard(&member.raw).check_may_elect().is_err()
        {
            "the log is being written; drive the node and try again"
        } else {
            return Ok(());
        };
        Err(member.not_now(why))
    }

    /// Whether the log has yet to reach the state that a snapshot has brought.
    pub(super) fn is_behind_its_snapshot(&self) -> bool {
        self.member.config.retains_entries && self.last_index() < self.conf_state_index()
    }

    /// Bars this node from leading, or lifts the bar. A barred node steps down and starts no
    /// election, but still votes and follows.
    ///
    /// # Errors
    /// [`NodeError::Failed`].
    #[doc(hidden)]
    pub fn bar_from_leading(&mut self, is_barred: bool) -> NodeResult<()> {
        self.check_log()?;
        self.is_barred = is_barred;
        if is_barred && self.member.raft().state != ::raft::StateRole::Follower {
            self.member.step_down();
        }
        self.finish_call(Ok(()))
    }

    /// Transfers leadership to another voter. Proposals are refused until the transfer completes or
    /// is abandoned.
    ///
    /// # Errors
    /// [`NodeError::NotLeader`], [`NodeError::UnknownPeer`].
    pub fn transfer_leader(&mut self, to: u64) -> NodeResult<()> {
        self.check_leader()?;
        if to != self.id() {
            self.check_peer(to)?;
        }
        self.member.raw.transfer_leader(to);
        self.finish_call(Ok(()))
    }

    /// Reports that a message to this peer could not be delivered.
    ///
    /// # Errors
    /// [`NodeError::UnknownPeer`], [`NodeError::Failed`].
    pub fn report_unreachable(&mut self, peer: u64) -> NodeResult<()> {
        self.check_peer(peer)?;
        self.member.raw.report_unreachable(peer);
        self.finish_call(Ok(()))
    }

    /// Makes a leader forget what this peer has acknowledged, because another replica now has the
    /// peer's id. The leader probes for the end of its log, as for a new member.
    ///
    /// # Errors
    /// [`NodeError::UnknownPeer`], [`NodeError::Failed`].
    #[doc(hidden)]
    pub fn reset_peer(&mut self, peer: u64) -> NodeResult<()> {
        self.check_peer(peer)?;
        let last = self.last_index();
        if let Some(progress) = self.member.raw.raft.mut_prs().get_mut(peer) {
            progress.become_probe();
            progress.matched = 0;
            progress.committed_index = 0;
            progress.pending_request_snapshot = 0;
            progress.next_idx = last.max(1);
        }
        Ok(())
    }

    /// Reports whether a snapshot (a message of type `MsgSnapshot`) was delivered to this peer.
    /// The peer gets no entries until this report, its acknowledgement or the transfer's deadline.
    ///
    /// # Errors
    /// [`NodeError::UnknownPeer`], [`NodeError::Failed`].
    pub fn report_snapshot(&mut self, peer: u64, delivered: bool) -> NodeResult<()> {
        self.check_peer(peer)?;
        let status = if delivered { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        self.member.raw.report_snapshot(peer, status);
        self.finish_call(Ok(()))
    }

    fn check_leader(&mut self) -> NodeResult<()> {
        self.check_log()?;
        if self.member.is_leader() {
            Ok(())
        } else {
            Err(NodeError::NotLeader { group: self.group(), leader: self.leader() })
        }
    }

    fn check_peer(&mut self, peer: u64) -> NodeResult<()> {
        self.check_log()?;
        if peer == self.id() || self.member.raft().prs().get(peer).is_none() {
            return Err(NodeError::UnknownPeer { group: self.group(), peer });
        }
        Ok(())
    }
}
