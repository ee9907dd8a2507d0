//! Decides whether raft may see a message, a proposal or a call for an election.
//!
//! raft 0.7.0 trusts its peers: non-contiguous entries, an index near `u64::MAX`, or a snapshot
//! without voters makes it panic (`fatal!`), which would take down every group in the process. Such
//! a message is rejected here with an error that names its sender. A heartbeat whose commit index
//! is beyond the log would also panic; `lost_data` recognizes that case. Each
//! check that guards a specific function in raft names that function.

use ::raft::eraftpb::{Entry, EntryType, Message, MessageType};
use ::raft::{INVALID_INDEX, Raft, StateRole};

use super::refusal::Refusal;
use crate::raft::drivers::ready_loop::guards::is_only_voter;
use crate::raft::store::codec::conf_change::decode_change;
use crate::raft::store::codec::entry::{TooLarge, check_size};
use crate::raft::store::reconcile_state_machine::check_conf_state;
use crate::raft::{GroupStorage, SafeStorage};

/// Upper bound for indexes and terms. Real values never reach it, and sums of values below it
/// cannot overflow.
pub(in crate::raft) const MAX_INDEX_OR_TERM: u64 = 1 << 62;

type Checked = Result<(), Refusal>;

/// The state of a member against which its input is checked.
pub(in crate::raft) struct InputGuard<'a> {
    pub(in crate::raft) raft: &'a Raft<SafeStorage>,
    pub(in crate::raft) storage: &'a GroupStorage,
    /// Whether entries or a snapshot are submitted, and not yet durable.
    pub(in crate::raft) is_writing_log: bool,
}

/// Proposals and elections.
impl InputGuard<'_> {
    fn group(&self) -> u64 {
        self.storage.id()
    }

    /// Checks that the log can store an entry with this context and data.
    pub(in crate::raft) fn check_entry(&self, context: &[u8], data: &[u8]) -> Checked {
        check_size(self.storage.shared().wal(), context, data)
            .map_err(|TooLarge { size, max }| Refusal::EntryTooLarge { group: self.group(), size, max })
    }

    /// Guards `Raft::become_leader`, which looks up the member's own progress.
    pub(in crate::raft) fn check_is_voter(&self) -> Checked {
        if self.raft.promotable() {
            return Ok(());
        }
        Err(Refusal::NotNow { group: self.group(), why: "this node is not a voter; add it as one first" })
    }

    /// Guards `Raft::become_leader` and `RawNode::ready`, which assert that a new leader's log is
    /// durable. With several voters this holds by itself, because vote requests are sent only after
    /// the fsync. The only voter sends none, and would lead at once.
    pub(in crate::raft) fn check_may_elect(&self) -> Checked {
        if self.raft.snap().is_none() && !(is_only_voter(self.raft) && self.is_log_unsettled()) {
            return Ok(());
        }
        Err(Refusal::NotNow {
            group: self.group(),
            why: "the log is being written; try again when that write is durable",
        })
    }

    /// Whether entries or a snapshot are waiting to be written or to become durable.
    pub(in crate::raft) fn is_log_unsettled(&self) -> bool {
        let log = &self.raft.raft_log;
        self.is_writing_log
            || !log.unstable_entries().is_empty()
            || log.unstable_snapshot().is_some()
            || log.persisted != log.last_index()
    }
}

/// Messages.
impl InputGuard<'_> {
    /// Checks what every message has: its type, its addresses and its numbers. Call it before
    /// anything else looks at the message.
    #[inline]
    pub(in crate::raft) fn check_envelope(&self, m: &Message) -> Checked {
        #[cfg(not(feature = "raft-protobuf"))]
        self.check_types(m)?;
        let id = self.raft.id;
        if m.to != id {
            return Err(Refusal::WrongNode { group: self.group(), to: m.to, id });
        }
        // A forwarded request keeps its original sender, and may be forwarded back to it. A request
        // for a transfer of the leadership names the next leader there.
        let is_forwarded = matches!(
            m.get_msg_type(),
            MessageType::MsgReadIndex | MessageType::MsgPropose | MessageType::MsgTransferLeader
        );
        if m.from == 0 || (m.from == id && !is_forwarded) {
            return self.refuse(m, "a message must come from another node");
        }
        let numbers =
            [m.term, m.index, m.log_term, m.commit, m.commit_term, m.reject_hint, m.request_snapshot];
        if numbers.iter().any(|n| *n > MAX_INDEX_OR_TERM) {
            return self.refuse(m, "a term or index is out of range");
        }
        Ok(())
    }

    /// Guards the getters of the prost codec, which panic at a number that their enum lacks.
    #[cfg(not(feature = "raft-protobuf"))]
    pub(in crate::raft) fn check_types(&self, m: &Message) -> Checked {
        if !MessageType::is_valid(m.msg_type) {
            return Err(Refusal::UnknownType { group: self.group(), from: m.from, kind: m.msg_type });
        }
        if m.entries.iter().any(|entry| !EntryType::is_valid(entry.entry_type)) {
            return self.refuse(m, "an entry has an unknown type");
        }
        Ok(())
    }

    /// Checks a message that has passed [`InputGuard::check_envelope`] against raft's state.
    #[inline(always)]
    pub(in crate::raft) fn check_content(&self, m: &Message) -> Checked {
        self.check_kind(m)?;
        // Raft answers or ignores messages of an older term based on the term alone.
        if m.term != 0 && m.term < self.raft.term {
            return Ok(());
        }
        match m.get_msg_type() {
            MessageType::MsgPropose => self.check_proposal(m),
            MessageType::MsgAppend => self.check_append(m),
            MessageType::MsgSnapshot => self.check_snapshot(m, m.term),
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

    /// Whether a valid message must be dropped, because raft would mishandle it. Its sender has
    /// done nothing wrong.
    #[inline]
    pub(in crate::raft) fn must_ignore(&self, m: &Message) -> bool {
        match m.get_msg_type() {
            MessageType::MsgRequestPreVote => self.raft.term == 0 && !self.grants_pre_vote(m),
            MessageType::MsgSnapshot => self.is_older_than_request(m.get_snapshot().get_metadata().index),
            _ => false,
        }
    }

    /// Raft's condition in `Raft::step`. A rejection has the member's own term, and
    /// `RaftCore::send` panics if that is still 0. To the candidate, silence is as good.
    #[cold]
    fn grants_pre_vote(&self, m: &Message) -> bool {
        let log = &self.raft.raft_log;
        let priority = match m.priority {
            0 => i64::try_from(m.deprecated_priority).unwrap_or(i64::MAX),
            priority => priority,
        };
        log.is_up_to_date(m.index, m.log_term)
            && (m.index > log.last_index() || self.raft.priority <= priority)
    }

    /// After `request_snapshot`, `Raft::restore` accepts a late copy of an earlier snapshot too,
    /// and discards the later entries. This member may have acknowledged them.
    fn is_older_than_request(&self, index: u64) -> bool {
        let requested = self.raft.pending_request_snapshot;
        requested != INVALID_INDEX && (self.raft.raft_log.committed..requested).contains(&index)
    }

    #[cold]
    pub(in crate::raft) fn refuse(&self, m: &Message, why: &'static str) -> Checked {
        Err(Refusal::InvalidMessage { group: self.group(), from: m.from, kind: m.get_msg_type(), why })
    }

    #[inline(always)]
    fn check_kind(&self, m: &Message) -> Checked {
        match m.get_msg_type() {
            MessageType::MsgHup
            | MessageType::MsgBeat
            | MessageType::MsgUnreachable
            | MessageType::MsgSnapStatus
            | MessageType::MsgCheckQuorum => self.refuse(m, "this type is only used inside a node"),
            MessageType::MsgAppendResponse
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVoteResponse
            | MessageType::MsgHeartbeatResponse
                if self.raft.prs().get(m.from).is_none() =>
            {
                Err(Refusal::UnknownPeer { group: self.group(), peer: m.from })
            }
            // A follower forwards these requests to the leader, and `RaftCore::send` panics if one
            // has a term.
            MessageType::MsgReadIndex if m.term != 0 => {
                self.refuse(m, "a read index request must not have a term")
            }
            MessageType::MsgPropose if m.term != 0 => self.refuse(m, "a proposal must not have a term"),
            MessageType::MsgTransferLeader if m.term == self.raft.term && self.follows_a_leader() => {
                self.refuse(m, "it was forwarded to a node that is not the leader")
            }
            MessageType::MsgReadIndex | MessageType::MsgPropose | MessageType::MsgTransferLeader => Ok(()),
            // Raft treats a message with term 0 as local and skips the term check.
            _ if m.term == 0 => self.refuse(m, "it has no term"),
            _ => Ok(()),
        }
    }

    fn follows_a_leader(&self) -> bool {
        self.raft.state == StateRole::Follower && self.raft.leader_id != ::raft::INVALID_ID
    }

    fn check_entries(&self, entries: &[Entry]) -> Checked {
        entries.iter().try_for_each(|entry| self.check_entry(&entry.context, &entry.data))
    }

    /// Guards `Raft::step_leader`, for a proposal that a follower has forwarded.
    #[inline(never)]
    fn check_proposal(&self, m: &Message) -> Checked {
        if m.entries.is_empty() {
            return self.refuse(m, "the proposal has no entry");
        }
        let mut changes = m.entries.iter().filter(|entry| entry.get_entry_type() != EntryType::EntryNormal);
        if changes.any(|change| decode_change(change).is_err()) {
            return self.refuse(m, "its configuration change cannot be decoded");
        }
        self.check_entries(&m.entries)
    }

    /// Guards `RaftLog::maybe_append` and `Unstable::truncate_and_append`.
    #[inline(always)]
    fn check_append(&self, m: &Message) -> Checked {
        if !self.is_possible_position(m.index, m.log_term) || m.log_term > m.term {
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
        self.check_entries(&m.entries)?;
        self.check_committed_prefix(m)
    }

    /// Raft takes 0 for the term of an entry that it lacks, so that term would match anywhere. Only
    /// the snapshot that a group begins with can have it.
    #[inline(always)]
    fn is_possible_position(&self, index: u64, term: u64) -> bool {
        if term != 0 {
            return index != 0;
        }
        let log = &self.raft.raft_log;
        index <= log.committed && log.term(index).unwrap_or(0) == 0
    }

    /// Raft answers an append below its commit index without comparing anything
    /// (`Raft::handle_append_entries`). If the leader's log differs there, the node would
    /// acknowledge entries that it does not have, or stall forever without reporting an error.
    fn check_committed_prefix(&self, m: &Message) -> Checked {
        let log = &self.raft.raft_log;
        if m.index > log.committed {
            return Ok(());
        }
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
            Some((index, _)) => Err(Refusal::Diverged { group: self.group(), from: m.from, index }),
            None => Ok(()),
        }
    }

    /// Guards `Raft::restore` and `RawNode::ready`.
    #[cold]
    pub(in crate::raft) fn check_snapshot(&self, m: &Message, senders_term: u64) -> Checked {
        let meta = m.get_snapshot().get_metadata();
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
    #[inline(always)]
    fn check_append_response(&self, m: &Message) -> Checked {
        // A member that has lost entries may reject the index one past the leader's last (see
        // `lost_data.rs`).
        let most = self.raft.raft_log.last_index() + u64::from(m.reject);
        if self.raft.state == StateRole::Leader && m.term == self.raft.term && m.index > most {
            return self.refuse(m, "it acknowledges an index that this leader never sent");
        }
        Ok(())
    }

    /// Guards `Raft::become_leader` and `RawNode::ready`, which assert that all entries are
    /// durable. Vote requests are sent only once all entries are durable, so a genuine response
    /// cannot arrive earlier.
    fn check_vote_response(&self, m: &Message) -> Checked {
        // A leader ignores late votes.
        let campaigning = matches!(self.raft.state, StateRole::Candidate | StateRole::PreCandidate);
        if campaigning && !m.reject && self.is_log_unsettled() {
            return self.refuse(m, "it answers a request that has not been sent");
        }
        Ok(())
    }
}
