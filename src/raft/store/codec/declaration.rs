//! A sender's declaration about a snapshot whose message has no data.
//!
//! Either the state machine is empty, or the data is streamed. A codec or a transport can lose a
//! declaration, so the loop's `step` demands [`Declared::Empty`]: a loss then refuses a harmless
//! snapshot, and never installs a wrong one.
//!
//! The declaration cannot be in the data, which any other receiver would take for the state. It is
//! in the message's context, which raft ignores for a snapshot.

use ::raft::eraftpb::Message;

#[derive(Clone, Copy, Debug)]
pub(in crate::raft) enum Declared {
    Empty,
    Streamed,
}

impl Declared {
    fn context(self) -> &'static [u8] {
        match self {
            Declared::Empty => b"seawall: empty state",
            Declared::Streamed => b"seawall: streamed",
        }
    }
}

pub(in crate::raft) fn declare(message: &mut Message, declared: Declared) {
    message.context = declared.context().into();
}

pub(in crate::raft) fn is(message: &Message, declared: Declared) -> bool {
    message.context == declared.context()
}
