//! The commands and answers of the simulated service, and their encodings.
//!
//! In a stream, a command is a batch of one to three messages. The first is the command's own
//! encoding, so all clients and oracles work on streams too.

use std::io::{self, Read};

use seawall_replica::{Data, StreamAnswer, StreamCommand};

use crate::oracle::{CommandId, Position};

/// The first bytes of every command, by which bit rot finds it in a file.
pub const COMMAND_MARKER: &[u8; 8] = b"COMMAND:";

type DataError = Box<dyn std::error::Error + Send + Sync>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommandKind {
    Plain = 0,
    /// Requires application version 2, because version 1 misreads it.
    Versioned = 1,
    /// Every member panics.
    Poison = 2,
}

#[derive(Clone, Copy, Debug)]
pub struct Command {
    pub incarnation: usize,
    pub id: CommandId,
    pub kind: CommandKind,
    pub padding: u64,
}

#[derive(Clone, Copy, Debug)]
pub enum Request {
    Plain(Command),
    /// A command for a stream, as a client submits it.
    Batch(Command),
    /// Any command of a stream as it is applied, with the client's if it has messages.
    Stamped {
        head: StreamCommand,
        command: Option<Command>,
    },
}

pub struct Reply {
    /// Encoded first, so that a `Stream` can decode the reply.
    pub of_stream: Option<StreamAnswer>,
    pub position: Position,
}

pub(super) fn encode<const N: usize>(numbers: [u64; N]) -> Vec<u8> {
    numbers.into_iter().flat_map(u64::to_le_bytes).collect()
}

pub(super) fn decode<const N: usize>(from: &mut dyn Read) -> io::Result<[u64; N]> {
    let mut numbers = [[0; 8]; N];
    from.read_exact(numbers.as_flattened_mut())?;
    Ok(numbers.map(u64::from_le_bytes))
}

impl Command {
    fn encode(&self) -> Vec<u8> {
        let marker = u64::from_le_bytes(*COMMAND_MARKER);
        let mut bytes = encode([marker, self.incarnation as u64, self.id.0, self.kind as u64]);
        bytes.resize(bytes.len() + self.padding as usize, 0xa5);
        bytes
    }

    fn decode(mut bytes: &[u8]) -> io::Result<Command> {
        let [_, incarnation, id, kind] = decode(&mut bytes)?;
        let kind = [CommandKind::Plain, CommandKind::Versioned, CommandKind::Poison][kind as usize];
        Ok(Command {
            incarnation: incarnation as usize,
            id: CommandId(id),
            kind,
            padding: bytes.len() as u64,
        })
    }

    /// The first bytes of its encoding, which no other command has.
    pub fn prefix(&self) -> Vec<u8> {
        Command { padding: 0, ..*self }.encode()
    }

    /// Its batch in a stream.
    pub fn messages(&self) -> Vec<Vec<u8>> {
        let later = (1..self.id.message_count()).map(|number| encode([self.id.0, number]));
        [self.encode()].into_iter().chain(later).collect()
    }
}

/// The command that a stream's message belongs to, and the message's number in its batch.
pub fn origin_of(mut message: &[u8]) -> Option<(CommandId, u64)> {
    if message.starts_with(COMMAND_MARKER) {
        return Command::decode(message).ok().map(|command| (command.id, 0));
    }
    decode(&mut message).ok().map(|[id, number]| (CommandId(id), number))
}

/// The command in an entry's data, if it has one.
pub fn command_in(entry: &[u8]) -> Option<CommandId> {
    let start = entry.windows(COMMAND_MARKER.len()).position(|window| window == COMMAND_MARKER)?;
    Command::decode(&entry[start..]).ok().map(|command| command.id)
}

impl Request {
    pub fn command(&self) -> Option<Command> {
        match *self {
            Request::Plain(command) | Request::Batch(command) => Some(command),
            Request::Stamped { command, .. } => command,
        }
    }
}

impl Data for Request {
    fn encode(&self) -> Result<Vec<u8>, DataError> {
        match self {
            Request::Plain(command) => Ok(command.encode()),
            Request::Batch(command) => Ok(StreamCommand::encode_batch(None, &command.messages())),
            Request::Stamped { .. } => unreachable!("only a leader stamps commands"),
        }
    }

    fn decode(bytes: &[u8]) -> Result<Self, DataError> {
        if bytes.starts_with(COMMAND_MARKER) {
            return Ok(Request::Plain(Command::decode(bytes)?));
        }
        let head = StreamCommand::decode(bytes)?;
        let messages = head.messages(bytes).ok_or("the messages are malformed")?;
        Ok(Request::Stamped {
            head,
            command: messages.first().map(|first| Command::decode(first)).transpose()?,
        })
    }
}

impl Data for Reply {
    fn encode(&self) -> Result<Vec<u8>, DataError> {
        let of_stream = self.of_stream.as_ref().map(Data::encode).transpose()?.unwrap_or_default();
        Ok([of_stream, encode([self.position.commands, self.position.hash])].concat())
    }

    fn decode(bytes: &[u8]) -> Result<Self, DataError> {
        let (of_stream, mut position) = bytes.split_at(bytes.len() - 16);
        let [commands, hash] = decode(&mut position)?;
        Ok(Reply { of_stream: StreamAnswer::decode(of_stream).ok(), position: Position { commands, hash } })
    }
}
