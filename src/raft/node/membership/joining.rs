//! A member that waits for its first snapshot.
//!
//! A node that joins a group is created without members, and learns them from a snapshot. Entries do not tell it: the members
//! that the group was created with are in none. A leader whose log begins at entry 1 would send all of them, and the node would
//! then know the later changes only, perhaps nobody but itself, and elect itself. So it takes no entries, and asks for a
//! snapshot in the way that raft has for it: a rejection with `request_snapshot`.
//!
//! ```text
//!   leader                          the node, without members
//!     ├── entries from 1 ──────────>│ not shown to raft
//!     │<── rejected, snapshot from n ┤ n: 1, or above a snapshot that did not include this node
//!     ├── snapshot at n or above ──>│ shown to raft: now it has members, and is like any other
//! ```
//!
//! The answer promises nothing, so it need not wait for the disk.

use ::raft::eraftpb::{Message, MessageType};

use crate::raft::node::Node;

impl Node {
    /// Answers a checked message in raft's place, if raft must not see it; returns whether it did.
    pub(in crate::raft::node) fn answer_without_members(&mut self, message: &Message) -> bool {
        let (id, knows_members) = (self.raft.id, self.raft.prs().iter().next().is_some());
        // Raft itself answers a leader of an earlier term.
        if knows_members || message.term < self.raft.term {
            return false;
        }
        match message.get_msg_type() {
            MessageType::MsgAppend => {
                let mut answer = Message::default();
                answer.set_msg_type(MessageType::MsgAppendResponse);
                (answer.from, answer.to) = (id, message.from);
                (answer.term, answer.index) = (message.term, message.index);
                answer.reject = true;
                answer.request_snapshot = self.incoming.discarded + 1;
                self.out.messages.push(answer);
                true
            }
            MessageType::MsgSnapshot => {
                let meta = message.get_snapshot().get_metadata();
                let conf = meta.get_conf_state();
                // As `Raft::restore`, which discards one that does not include the node.
                let lists = [conf.get_voters(), conf.get_learners(), conf.get_voters_outgoing()];
                if lists.iter().all(|ids| !ids.contains(&id)) {
                    self.incoming.discarded = self.incoming.discarded.max(meta.index);
                }
                false
            }
            _ => false,
        }
    }
}
