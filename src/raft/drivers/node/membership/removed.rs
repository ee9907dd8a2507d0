//! Informs a removed member that missed its own removal.
//!
//! A leader stops sending to a member once it applies the member's removal. If the last message was
//! lost or the member was lagging, the member requests votes forever, and raft ignores it. So a
//! leader that receives such a request sends the entries committed since, as it would to a member.
//! They include the removal, which the member then applies like any other node.
//!
//! ```text
//!   leader                                 the removed member
//!     │<── pre-vote request ─────────────────┤ commit index c
//!     ├── entries from c + 1, committed ────>│ applies its removal
//! ```
//!
//! The message is an accurate excerpt of the leader's log, so it is harmless to a node that is
//! about to be added.

use ::raft::eraftpb::{Message, MessageType};
use ::raft::{GetEntriesContext, StateRole};

use crate::raft::drivers::node::Node;

impl Node {
    /// Replies to a pre-vote request from a non-member with the entries committed after its commit
    /// index. Sends nothing if those entries were compacted.
    pub(in crate::raft::drivers::node) fn notify_removed_member(&mut self, asks: &Message) {
        let raft = &self.raft;
        let log = &self.raft.raft_log;
        let after = asks.commit;
        let end = log.committed + 1;
        // A pre-vote carries the sender's term plus one. A sender with a higher term would ignore
        // this leader.
        let is_removed_member = asks.get_msg_type() == MessageType::MsgRequestPreVote
            && raft.state == StateRole::Leader
            && raft.prs().get(asks.from).is_none()
            && asks.term <= raft.term + 1;
        // An only voter leads before its term is durable, and this message does not wait for a
        // write.
        if !is_removed_member || !raft.commit_to_current_term() {
            return;
        }
        // For the same reason, it would reveal the commit of a change too early.
        if raft.commits_change() || self.is_committing_change() {
            return;
        }
        if after + 1 >= end || !log.match_term(after, asks.commit_term) {
            return;
        }
        let most = self.config.max_message_size;
        let now = GetEntriesContext::empty(false);
        let Ok(Some(entries)) = self.storage.entries_for(after + 1..end, Some(most), now) else { return };
        let mut append = Message::default();
        append.set_msg_type(MessageType::MsgAppend);
        append.from = raft.id;
        append.to = asks.from;
        append.term = raft.term;
        append.index = after;
        append.log_term = asks.commit_term;
        append.commit = log.committed;
        #[allow(clippy::useless_conversion)] // `RepeatedField` under one codec, `Vec` under the other
        append.set_entries(entries.into());
        self.out.messages.push(append);
    }
}
