//! A member that was removed and does not know it.
//!
//! The leader that applies the removal sends that member nothing more. If the last message was lost, or the member still lacked
//! entries, it asks for votes for ever, and raft does not answer. So a leader that is asked sends what was committed in the
//! meantime, as it would to a member. The removal is among it, and takes effect as on every other node.
//!
//! ```text
//!   leader                                 the member, which was away
//!     │<── may I have your vote? ────────────┤ committed here: up to c
//!     ├── entries from c + 1, committed ────>│ applies its removal
//! ```
//!
//! All of this is true of the leader's log, so it does no harm to a member that is about to be added.

use ::raft::eraftpb::{Message, MessageType};
use ::raft::{GetEntriesContext, StateRole};

use crate::raft::node::Node;

impl Node {
    /// Tells somebody who asks for this leader's vote, and is no member, what was committed since it was one. What is not in the
    /// log any more cannot be told.
    pub(in crate::raft::node) fn tell_removed(&mut self, asks: &Message) {
        let (raft, log) = (&self.raft, &self.raft.raft_log);
        let (after, end) = (asks.commit, log.committed + 1);
        // A pre-vote is asked for one term above the own one. Nobody listens to a leader of an earlier term.
        let is_ignorant = asks.get_msg_type() == MessageType::MsgRequestPreVote
            && raft.state == StateRole::Leader
            && raft.prs().get(asks.from).is_none()
            && asks.term <= raft.term + 1;
        if !is_ignorant || after + 1 >= end || !log.match_term(after, asks.commit_term) {
            return;
        }
        let (most, now) = (self.config.max_message_size, GetEntriesContext::empty(false));
        let Ok(Some(entries)) = self.storage.entries_for(after + 1..end, Some(most), now) else { return };
        let mut append = Message::default();
        append.set_msg_type(MessageType::MsgAppend);
        (append.from, append.to, append.term) = (raft.id, asks.from, raft.term);
        (append.index, append.log_term, append.commit) = (after, asks.commit_term, log.committed);
        #[allow(clippy::useless_conversion)] // `RepeatedField` under one codec, `Vec` under the other
        append.set_entries(entries.into());
        self.out.messages.push(append);
    }
}
