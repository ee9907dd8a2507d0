//! Decides when a member that was removed may be deleted.
//!
//! A voter that does not know that the removal is committed still counts on the removed member's
//! vote. If all who know are deleted, as a leader that commits its own removal would be, the others
//! may never elect a leader again.
//!
//! **Invariant.** The application learns of its member's removal only after a leader that stays in
//! the group has shown a commit index that covers it. A leader stores that index before it shows
//! it, and passes it on with its vote requests and responses.
//!
//! ```text
//!   a leader that stays                    the removed member
//!     │<── pre-vote request ─────────────────┤ its commit index c
//!     ├── entries from c + 1, committed ────>│ may be deleted, once it has applied its removal
//! ```
//!
//! Usually the leader's last append has shown it already. Raft itself sends such requests for a
//! voter that has missed its removal, and [`Removal::review`] does for one that knows.

use ::raft::eraftpb::{ConfState, Message, MessageType};
use ::raft::{GetEntriesContext, INVALID_ID, Raft, StateRole};

use crate::raft::SafeStorage;
use crate::raft::drivers::ready_loop::guards::message_to;
use crate::raft::store::codec::conf_state::is_listed;

#[derive(Debug, Default)]
pub(in crate::raft) struct Removal {
    /// The sender of the last append or heartbeat, and the commit index that it has shown.
    leader: u64,
    commit: u64,
    state: State,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    NotRemoved,
    Unconfirmed(Box<Unconfirmed>),
    Confirmed,
}

#[derive(Debug)]
struct Unconfirmed {
    /// The index from which the members lack this one.
    index: u64,
    /// The voters that have left with it.
    departed: Vec<u64>,
    ticks_until_request: u64,
}

impl Removal {
    #[inline]
    pub(in crate::raft) fn note_leader(&mut self, message: &Message) {
        self.leader = message.from;
        self.commit = message.commit;
    }

    /// Follows a change of the members from `before` to `after`, at `index`.
    pub(super) fn note_change(&mut self, id: u64, before: &ConfState, after: &ConfState, index: u64) {
        if is_listed(after, id) {
            self.state = State::NotRemoved;
        } else if is_listed(before, id) {
            let voters = before.voters.iter().chain(&before.voters_outgoing);
            let departed = voters.copied().filter(|voter| !after.voters.contains(voter)).collect();
            self.state =
                State::Unconfirmed(Box::new(Unconfirmed { index, departed, ticks_until_request: 0 }));
            self.confirm();
        }
    }

    fn confirm(&mut self) {
        if let State::Unconfirmed(removal) = &self.state
            && self.commit >= removal.index
            && !removal.departed.contains(&self.leader)
        {
            self.state = State::Confirmed;
        }
    }

    /// The index of this member's removal, as long as the member must stay.
    #[inline]
    pub(in crate::raft) fn unconfirmed(&self) -> Option<u64> {
        match &self.state {
            State::Unconfirmed(removal) => Some(removal.index),
            State::NotRemoved | State::Confirmed => None,
        }
    }

    pub(in crate::raft) fn is_confirmed(&self) -> bool {
        matches!(self.state, State::Confirmed)
    }

    /// Lets some ticks pass, perhaps none. Asks the voters once for each election timeout.
    pub(in crate::raft) fn review(&mut self, raft: &mut Raft<SafeStorage>, ticks: u64) {
        // After a direct call of `RawNode::step`: only this term's leader can commit its entries.
        let (commit, term) = raft.raft_log.commit_info();
        if raft.leader_id != INVALID_ID && term == raft.term && commit > self.commit {
            self.leader = raft.leader_id;
            self.commit = commit;
        }
        self.confirm();
        let State::Unconfirmed(removal) = &mut self.state else { return };
        removal.ticks_until_request = removal.ticks_until_request.saturating_sub(ticks);
        if removal.ticks_until_request > 0 || raft.snap().is_some() {
            return;
        }
        removal.ticks_until_request = raft.election_timeout() as u64;
        let mut voters: Vec<u64> = raft.prs().conf().voters().ids().iter().collect();
        voters.sort_unstable();
        for to in voters {
            let mut request = message_to(raft, to, MessageType::MsgRequestPreVote);
            request.term += 1;
            request.index = raft.raft_log.last_index();
            request.log_term = raft.raft_log.last_term();
            (request.commit, request.commit_term) = raft.raft_log.commit_info();
            raft.msgs.push(request);
        }
    }
}

/// Lets a leader answer the pre-vote request of a node that is no member. The answer is a true
/// excerpt of its log, so it is harmless to a node that is about to be added.
#[cold]
pub(in crate::raft) fn answer_former_member(raft: &mut Raft<SafeStorage>, request: &Message) {
    let log = &raft.raft_log;
    let after = request.commit;
    let is_former_member = raft.state == StateRole::Leader && raft.prs().get(request.from).is_none();
    // A pre-vote has its sender's term plus one, and a sender of a later term would not listen.
    if !is_former_member || request.term > raft.term + 1 || !raft.commit_to_current_term() {
        return;
    }
    let is_compacted = after + 1 < log.first_index();
    if after > log.committed || !(is_compacted || log.match_term(after, request.commit_term)) {
        return;
    }
    let storage = raft.store().group();
    let read = storage.entries_for(
        after + 1..log.committed + 1,
        Some(raft.max_msg_size),
        GetEntriesContext::empty(false),
    );
    // Without entries, the answer still confirms a removal that its receiver knows.
    let entries = read.ok().flatten().unwrap_or_default();
    let mut append = message_to(raft, request.from, MessageType::MsgAppend);
    append.index = after;
    append.log_term = request.commit_term;
    append.commit = log.committed;
    #[allow(clippy::useless_conversion)] // `RepeatedField` under one codec, `Vec` under the other
    append.set_entries(entries.into());
    raft.msgs.push(append);
}
