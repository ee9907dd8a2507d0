//! Recognizes the messages which prove that this member has lost acknowledged data.
//!
//! References are to raft 0.7.0. "Acknowledged" means that the message was sent, which happens only
//! after the log was durable. Messages may be delayed, lost or duplicated; no rule depends on their
//! order.
//!
//! * **A heartbeat whose commit index is beyond the local last index.** A heartbeat carries the
//!   leader's `min(matched, committed)` (`RaftCore::send_heartbeat`). `matched` starts at 0 in each
//!   term (`Progress::reset`; `Progress::new` for a new member), and only a successful
//!   `MsgAppendResponse` from this node in that term raises it. So this node had the entry durably,
//!   and because the entry is committed, no correct leader has truncated it since. The rule also
//!   holds for a delayed heartbeat from an earlier term. A member that merely lags does not trigger
//!   it: its `matched` is an index that it acknowledged and still has.
//! * **A heartbeat with a nonzero commit index in a term above the local term.** This node
//!   acknowledged an entry in that term, and a term is durable before any acknowledgement in it is
//!   sent.
//! * **A granted vote in a term above the local term.** This node requested the vote, and its term
//!   is durable before a request is sent. A granted vote carries the term of the request
//!   (`Raft::step`); a pre-vote is requested for the local term plus one. A rejection carries the
//!   sender's own term and proves nothing.
//! * **A successful append response in a term above the local term.** This node was the leader of
//!   that term. (A `MsgAppendResponse` with index 0 proves nothing, because it is also the reply to
//!   a stale leader.)
//!
//! A lagging leader, a mismatched append, or a higher term alone proves nothing.

use ::raft::eraftpb::{Message, MessageType};
use ::raft::{Raft, Storage};

/// The entry and the term that this member once had, according to a message.
#[derive(Clone, Copy, Debug)]
pub(in crate::raft) struct Proof {
    /// An index that it has acknowledged, or 0.
    pub(in crate::raft) index: u64,
    /// A term in which it took part.
    pub(in crate::raft) term: u64,
    pub(in crate::raft) lost: Lost,
}

/// The part of a [`Proof`] that the member's log lacks.
#[derive(Clone, Copy, Debug)]
pub(in crate::raft) enum Lost {
    Entries,
    Term,
}

/// Looks for proof of a data loss in a message that has passed the other checks.
pub(in crate::raft) fn find_proof<S: Storage>(raft: &Raft<S>, m: &Message) -> Option<Proof> {
    let of_term = |index, term| Some(Proof { index, term, lost: Lost::Term });
    match m.get_msg_type() {
        MessageType::MsgHeartbeat if m.commit > raft.raft_log.last_index() => {
            Some(Proof { index: m.commit, term: m.term, lost: Lost::Entries })
        }
        MessageType::MsgHeartbeat if m.commit > 0 && m.term > raft.term => of_term(m.commit, m.term),
        MessageType::MsgRequestVoteResponse if !m.reject && m.term > raft.term => of_term(0, m.term),
        MessageType::MsgRequestPreVoteResponse if !m.reject && m.term > raft.term + 1 => {
            of_term(0, m.term - 1)
        }
        MessageType::MsgAppendResponse if !m.reject && m.index > 0 && m.term > raft.term => {
            of_term(m.index, m.term)
        }
        _ => None,
    }
}
