//! The state machine of one partition: its newest messages.

use std::collections::VecDeque;

use seawall_replica::{Data, InMemory, Json};
use serde::{Deserialize, Serialize};

use crate::Fallible;

/// The first byte of an encoded [`Command::Trim`]. No text begins with it.
const TRIM: u8 = 0xff;

pub(crate) enum Command {
    Append(String),
    /// Deletes all but this many messages.
    Trim {
        keep: u64,
    },
}

impl Data for Command {
    fn encode(&self) -> Fallible<Vec<u8>> {
        Ok(match self {
            Command::Append(message) => message.clone().into_bytes(),
            Command::Trim { keep } => [&[TRIM][..], &keep.to_le_bytes()].concat(),
        })
    }

    fn decode(bytes: &[u8]) -> Fallible<Command> {
        Ok(match bytes {
            [TRIM, keep @ ..] => Command::Trim { keep: u64::from_le_bytes(keep.try_into()?) },
            text => Command::Append(String::from_utf8(text.to_vec())?),
        })
    }
}

#[derive(Default, Serialize, Deserialize)]
#[serde(from = "Snapshot")]
pub(crate) struct Messages {
    first_offset: u64,
    messages: VecDeque<String>,
}

impl Json for Messages {}

/// A broker without retention has saved only the list.
#[derive(Deserialize)]
#[serde(untagged)]
enum Snapshot {
    List(VecDeque<String>),
    Trimmed { first_offset: u64, messages: VecDeque<String> },
}

impl From<Snapshot> for Messages {
    fn from(snapshot: Snapshot) -> Messages {
        match snapshot {
            Snapshot::List(messages) => Messages { first_offset: 0, messages },
            Snapshot::Trimmed { first_offset, messages } => Messages { first_offset, messages },
        }
    }
}

impl Messages {
    pub(crate) fn retained(&self) -> &VecDeque<String> {
        &self.messages
    }

    /// `None` until the message exists. The error is the first offset, if it has been deleted.
    pub(crate) fn get(&self, offset: u64) -> Option<Result<String, u64>> {
        let Some(position) = offset.checked_sub(self.first_offset) else {
            return Some(Err(self.first_offset));
        };
        self.messages.get(usize::try_from(position).ok()?).cloned().map(Ok)
    }

    /// Returns the offset of the new message, or after a trim the first offset.
    fn apply(&mut self, command: Command) -> u64 {
        let count = self.messages.len() as u64;
        match command {
            Command::Append(message) => {
                self.messages.push_back(message);
                self.first_offset + count
            }
            Command::Trim { keep } => {
                let expired = count.saturating_sub(keep);
                self.messages.drain(..expired as usize);
                self.first_offset += expired;
                self.first_offset
            }
        }
    }
}

pub(crate) type Partition = InMemory<Messages, Command, u64>;

pub(crate) fn empty() -> Partition {
    InMemory::new(Messages::default(), Messages::apply)
}
