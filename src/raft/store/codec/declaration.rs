//! A sender's declaration about a snapshot whose message has no data.
//!
//! Either the state machine is empty, or the data is streamed. A codec or a transport can lose a
//! declaration, so the loop's `step` demands [`Declared::Empty`]: a loss then refuses a harmless
//! snapshot, and never installs a wrong one.
//!
//! The declaration cannot be in the data, which any other receiver would take for the state. It is
//! in the message's context, which raft ignores for a snapshot. A stream's length is in
//! `reject_hint`, which raft ignores too, because earlier releases compare the whole context.

use ::raft::eraftpb::Message;

use crate::raft::SnapshotData;

/// The `reject_hint` of a stream whose sender does not know its length, or is an earlier release.
const NO_LENGTH: u64 = 0;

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

/// Declares a stream of `len` bytes, which may be [`SnapshotData::UNKNOWN_LENGTH`].
pub(in crate::raft) fn declare_stream(message: &mut Message, len: u64) {
    declare(message, Declared::Streamed);
    message.reject_hint = if len == SnapshotData::UNKNOWN_LENGTH { NO_LENGTH } else { len };
}

/// Fails with the reason if `received` bytes are not the whole stream that `message` declares.
pub(in crate::raft) fn check_length(message: &Message, received: u64) -> Result<(), &'static str> {
    let has_length = is(message, Declared::Streamed) && message.reject_hint != NO_LENGTH;
    if has_length && received != message.reject_hint {
        return Err("the transport has delivered fewer or more bytes than the snapshot has");
    }
    Ok(())
}

pub(in crate::raft) fn is(message: &Message, declared: Declared) -> bool {
    message.context == declared.context()
}
