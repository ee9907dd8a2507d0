//! Conditions that raft 0.7.0 assumes of its caller. It panics when one fails, and a panic stops
//! every group of its thread.
//!
//! | raft assumes that | guard |
//! |---|---|
//! | entries and snapshots can be read | `SafeStorage` gives a harmless answer, and stops the loop |
//! | the HardState, the members and the applied index fit the log | `start` |
//! | messages come from correct peers | `input::guard`; `lost_data` for a heartbeat beyond the log |
//! | the log is durable when a leader is elected | `input::guard`; `writer` for the only voter |
//! | a leader is a voter | `members`: a removed leader steps down |
//! | each Ready is advanced once, in order, before any other call | `writer::readys` |
//! | applied entries are committed and durable | [`may_advance_apply`] |

use ::raft::eraftpb::{Message, MessageType};
use ::raft::{Raft, Storage};

pub(in crate::raft) use crate::raft::store::raft_rules::is_only_voter;

/// Whether raft accepts `index` as its new applied index. After a snapshot, its applied index may
/// already be higher, and a database reports a snapshot before the log has it.
pub(in crate::raft) fn may_advance_apply<S: Storage>(raft: &Raft<S>, index: u64) -> bool {
    let log = &raft.raft_log;
    index > log.applied && index <= log.committed.min(log.persisted)
}

/// A message in this member's term, for the answers that raft does not give by itself.
pub(in crate::raft) fn message_to<S: Storage>(raft: &Raft<S>, to: u64, kind: MessageType) -> Message {
    let mut message = Message { from: raft.id, to, term: raft.term, ..Message::default() };
    message.set_msg_type(kind);
    message
}
