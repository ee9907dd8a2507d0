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
use crate::raft::error::{Error, Result};

/// The `reject_hint` of a host's view of its database, whose length is known only at its end.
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

/// Declares that the snapshot's data follows separately. It has `len` bytes, which may be
/// [`SnapshotData::UNKNOWN_LENGTH`].
pub(in crate::raft) fn declare_length(message: &mut Message, len: u64) {
    if len == 0 {
        return declare(message, Declared::Empty);
    }
    declare(message, Declared::Streamed);
    message.reject_hint = if len == SnapshotData::UNKNOWN_LENGTH { NO_LENGTH } else { len };
}

/// The length that the data of a snapshot must have.
#[derive(Clone, Copy, Debug)]
pub(in crate::raft) enum Length {
    Exactly(u64),
    /// The protocol of the hosts marks the end of a stream, and detects a transfer without it.
    CheckedByHost,
}

impl Length {
    /// The length that a snapshot's message declares.
    pub(in crate::raft) fn of(group: u64, message: &Message) -> Result<Length> {
        if is(message, Declared::Empty) {
            return Ok(Length::Exactly(0));
        }
        if is(message, Declared::Streamed) && message.reject_hint != NO_LENGTH {
            return Ok(Length::Exactly(message.reject_hint));
        }
        Err(Error::SnapshotWithoutLength { group, index: message.get_snapshot().get_metadata().index })
    }

    /// Fails unless `received` bytes are the whole snapshot at `index`.
    pub(in crate::raft) fn check(self, group: u64, index: u64, received: u64) -> Result<()> {
        match self {
            Length::Exactly(sent) if sent != received => {
                Err(Error::SnapshotLength { group, index, sent, received })
            }
            Length::Exactly(_) | Length::CheckedByHost => Ok(()),
        }
    }
}

pub(in crate::raft) fn is(message: &Message, declared: Declared) -> bool {
    message.context == declared.context()
}
