//! The evidence that a snapshot without data is that of an empty state machine.
//!
//! The message of a streamed snapshot has no data either, and a mark on that one could be lost by a
//! codec or a transport. So the sender marks the empty state instead: a lost mark then refuses a
//! harmless snapshot, and never installs a wrong one. The mark cannot be in the data, which a
//! receiver of an earlier release would take for the state.

use ::raft::eraftpb::Message;

/// Raft ignores the context of a snapshot's message.
const CONTEXT: &[u8] = b"seawall: empty state";

pub(in crate::raft) fn declare(message: &mut Message) {
    message.context = CONTEXT.into();
}

pub(in crate::raft) fn is_declared(message: &Message) -> bool {
    message.context == CONTEXT
}
