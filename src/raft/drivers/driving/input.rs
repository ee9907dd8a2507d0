//! Validates incoming messages before they are passed to raft.
//!
//! raft 0.7.0 trusts its peers: non-contiguous entries, an index near `u64::MAX`, or a snapshot
//! without voters makes it panic (`fatal!`), which would take down every group in the process. Such
//! a message is rejected here with an error that names its sender. A heartbeat whose commit index
//! is beyond the log would also panic; [`data_loss`](super::data_loss) handles that case. Each
//! check that guards a specific function in raft names that function.

use ::raft::StateRole;
use ::raft::eraftpb::{Message, MessageType};

use super::Node;
use super::error::{NodeError, NodeResult};
use super::healing::exchange_snapshots::is_peer_snapshot;
use crate::raft::store::reconcile_state_machine::check_conf_state;

/// Upper bound for indexes and terms. Real values never reach it, and sums of values below it
/// cannot overflow.
pub(super) const MAX_INDEX_OR_TERM: u64 = 1 << 62;

impl Node {
    /// Returns an error if the message must not be passed to raft.
    pub(super) fn check_message(&self, m: &Message) -> NodeResult<()> {
        self.check_content(m)?;
        if is_peer_snapshot(m) {
            return self.check_adoptable(m.get_snapshot().get_metadata());
        }
        if m.get_msg_type() == MessageType::MsgSnapshot && (self.is_installing() || self.is_adopting()) {
            return Err(NodeError::NotNow {
                group: self.group,
                why: "the state machine is installing another snapshot; report when it has done so",
            });
        }
        Ok(())
    }

    fn check_content(&self, m: &Message) -> NodeResult<()> {
        let id = self.raft.id;
        if m.to != id {
            return Err(NodeError::WrongNode { group: self.group, to: m.to, id });
        }
        // A forwarded read index request keeps its original sender and may be forwarded back to it.
        let comes_back = m.from == id && m.get_msg_type() == MessageType::MsgReadIndex;
        if m.from == 0 || (m.from == id && !comes_back) {
            return self.refuse(m, "a message must come from another node");
        }
        self.check_kind(m)?;
        self.check_numbers(m)?;
        // Raft answers or ignores messages of an older term based on the term alone.
        if m.term != 0 && m.term < self.raft.term {
            return Ok(());
        }
        match m.get_msg_type() {
            MessageType::MsgAppend => self.check_append(m),
            MessageType::MsgSnapshot => self.check_snapshot(m),
            MessageType::MsgAppendResponse => self.check_append_response(m),
            MessageType::MsgRequestVoteResponse | MessageType::MsgRequestPreVoteResponse => {
                self.check_vote_response(m)
            }
            MessageType::MsgReadIndex | MessageType::MsgReadIndexResp if m.entries.len() != 1 => {
                self.refuse(m, "a read request must have exactly one context")
            }
            _ => Ok(()),
        }
    }

    fn refuse(&self, m: &Message, why: &'static str) -> NodeResult<()> {
        Err(NodeError::Refused { group: self.group, from: m.from, kind: m.get_msg_type(), why })
    }

    fn check_kind(&self, m: &Message) -> NodeResult<()> {
        match m.get_msg_type() {
            MessageType::MsgHup
            | MessageType::MsgBeat
            | MessageType::MsgUnreachable
            | MessageType::MsgSnapStatus
            | MessageType::MsgCheckQuorum => self.refuse(m, "this type is only used inside a node"),
            MessageType::MsgPropose => {
                self.refuse(m, "a proposal must be made at the leader; nodes do not forward it")
            }
            MessageType::MsgTransferLeader => self.refuse(m, "leadership must be transferred at the leader"),
            MessageType::MsgAppendResponse
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVoteResponse
            | MessageType::MsgHeartbeatResponse
                if self.raft.prs().get(m.from).is_none() =>
            {
                Err(NodeError::UnknownPeer { group: self.group, peer: m.from })
            }
            // A follower forwards this request to the leader, and `RaftCore::send` panics if it has
            // a term.
            MessageType::MsgReadIndex if m.term != 0 => {
                self.refuse(m, "a read index request must not have a term")
            }
            MessageType::MsgReadIndex => Ok(()),
            MessageType::MsgSnapshot if is_peer_snapshot(m) => Ok(()),
            // Raft treats a message with term 0 as local and skips the term check.
            _ if m.term == 0 => self.refuse(m, "it has no term"),
            _ => Ok(()),
        }
    }

    fn check_numbers(&self, m: &Message) -> NodeResult<()> {
        let numbers =
            [m.term, m.index, m.log_term, m.commit, m.commit_term, m.reject_hint, m.request_snapshot];
        if numbers.iter().any(|n| *n > MAX_INDEX_OR_TERM) {
            return self.refuse(m, "a term or index is out of range");
        }
        let size = |e: &::raft::eraftpb::Entry| (e.data.len() + e.context.len()) as u64;
        match m.entries.iter().map(size).max() {
            Some(size) if size > self.config.max_entry_size => {
                Err(NodeError::EntryTooLarge { group: self.group, size, max: self.config.max_entry_size })
            }
            _ => Ok(()),
        }
    }

    /// Guards `RaftLog::maybe_append` and `Unstable::truncate_and_append`.
    fn check_append(&self, m: &Message) -> NodeResult<()> {
        if (m.index == 0) != (m.log_term == 0) || m.log_term > m.term {
            return self.refuse(m, "its previous index and term are inconsistent");
        }
        let mut index = m.index;
        let mut term = m.log_term;
        for entry in m.entries.iter() {
            if entry.index != index + 1 {
                return self.refuse(m, "its entries have a gap");
            }
            if entry.term < term || entry.term == 0 || entry.term > m.term {
                return self.refuse(m, "the terms of its entries are out of order");
            }
            index = entry.index;
            term = entry.term;
        }
        self.check_committed_prefix(m)
    }

    /// Raft answers an append below its commit index without comparing anything
    /// (`Raft::handle_append_entries`). If the leader's log differs there, the node would
    /// acknowledge entries that it does not have, or stall forever without reporting an error.
    fn check_committed_prefix(&self, m: &Message) -> NodeResult<()> {
        let log = &self.raft.raft_log;
        // `term_at` returns 0 for a compacted entry. Such an entry is contradicted only if the
        // leader gives it a higher term than that of the last entry committed here.
        let term_at = |index| log.term(index).unwrap_or(0);
        let contradicts = |&(index, term): &(u64, u64)| match term_at(index) {
            0 => (1..term).contains(&term_at(log.committed)),
            ours => ours != term,
        };
        let positions =
            [(m.index, m.log_term)].into_iter().chain(m.entries.iter().map(|e| (e.index, e.term)));
        match positions.take_while(|(index, _)| *index <= log.committed).find(contradicts) {
            Some((index, _)) => Err(NodeError::Diverged { group: self.group, from: m.from, index }),
            None => Ok(()),
        }
    }

    /// Guards `Raft::restore` and `RawNode::ready`.
    fn check_snapshot(&self, m: &Message) -> NodeResult<()> {
        let meta = m.get_snapshot().get_metadata();
        let senders_term = if is_peer_snapshot(m) { m.log_term } else { m.term };
        if meta.index == 0 || meta.term == 0 || meta.index > MAX_INDEX_OR_TERM || meta.term > senders_term {
            return self.refuse(m, "the snapshot's index or term is out of range");
        }
        let log = &self.raft.raft_log;
        if meta.index == log.committed && !log.match_term(meta.index, meta.term) {
            return self.refuse(m, "the snapshot contradicts an entry committed here");
        }
        if meta.index > log.committed && log.term(log.committed).is_ok_and(|term| meta.term < term) {
            return self.refuse(m, "the snapshot's term is below that of an earlier entry committed here");
        }
        check_conf_state(meta.get_conf_state()).or_else(|why| self.refuse(m, why))
    }

    /// Guards `Progress::maybe_update`, which accepts any index.
    fn check_append_response(&self, m: &Message) -> NodeResult<()> {
        // A member that has lost entries may reject the index one past the leader's last (see
        // `data_loss`).
        let most = self.raft.raft_log.last_index() + u64::from(m.reject);
        if self.raft.state == StateRole::Leader && m.term == self.raft.term && m.index > most {
            return self.refuse(m, "it acknowledges an index that this leader never sent");
        }
        Ok(())
    }

    /// Guards `Raft::become_leader` and `RawNode::ready`, which assert that all entries are
    /// durable. Vote requests are sent only once all entries are durable, so a genuine response
    /// cannot arrive earlier.
    fn check_vote_response(&self, m: &Message) -> NodeResult<()> {
        // A leader ignores late votes.
        let campaigning = matches!(self.raft.state, StateRole::Candidate | StateRole::PreCandidate);
        if campaigning && !m.reject && self.log_unsettled() {
            return self.refuse(m, "it answers a request that has not been sent");
        }
        Ok(())
    }
}
