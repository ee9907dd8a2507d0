//! The client protocol of the example nodes (`examples/kv/src/wire.rs`), implemented independently.
//!
//! A frame is its length (u32, little-endian), a tag and a body.

use std::io::{self, Read, Write};

/// The maximum size of a response.
const LARGEST: u32 = 1 << 26;

/// The protocol between the nodes of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    Replica,
    Openraft,
    /// Any protocol inside TLS.
    Encrypted,
}

/// The first frame that a node sends to a peer.
pub(crate) const MEMBER: [u8; 5] = [1, 0, 0, 0, 1];

/// The kind of a frame between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// Part of the handshake that starts each connection.
    Greeting,
    /// It may be lost or late.
    Message { may_come_twice: bool },
    /// Opaque data. Nothing after it is parsed either.
    Other,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    Put {
        key: String,
        value: Vec<u8>,
    },
    Append {
        key: String,
        value: Vec<u8>,
    },
    Swap {
        key: String,
        old: Vec<u8>,
        value: Vec<u8>,
    },
    Get {
        key: String,
    },
    Status,
    /// The answers are [`Answer::Pair`]s, and then [`Answer::End`].
    Dump,
    Order {
        group: u64,
        words: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Done,
    /// A swap found another value.
    Refused,
    /// This node does not lead; 0 if it knows no leader.
    GoTo {
        leader: u64,
    },
    /// The outcome is unknown, and the request may never take effect.
    Again {
        why: String,
    },
    Value {
        value: Vec<u8>,
    },
    Nothing,
    Text {
        text: String,
    },
    Pair {
        key: String,
        value: Vec<u8>,
    },
    End,
}

fn bad(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

impl Form {
    /// Classifies a frame between nodes, given the handshake bytes seen so far in `greeting`.
    ///
    /// Nodes of [`Form::Replica`] are built on `seawall-replica`. Such a node first identifies
    /// itself as a member, then sends its id and whether messages or a snapshot follow
    /// (`crates/replica/src/network/handshake.rs`).
    pub(crate) fn part(self, greeting: &[u8], frame: &[u8]) -> Part {
        /// The offset of the purpose byte in a handshake, after the length and the eight-byte
        /// magic.
        const PURPOSE: usize = 12;
        match (self, greeting) {
            (Form::Openraft, _) => Part::Message { may_come_twice: true },
            (Form::Replica, []) if frame == MEMBER => Part::Greeting,
            (Form::Replica, greeting) if greeting == MEMBER && frame.get(PURPOSE) == Some(&1) => {
                Part::Greeting
            }
            // The caller's introduction, which completes the handshake.
            (Form::Replica, greeting) if greeting.len() > MEMBER.len() && frame.get(4) == Some(&9) => {
                Part::Greeting
            }
            (Form::Replica, greeting) if greeting.len() > MEMBER.len() => {
                // Only Raft and repair messages may be duplicated. Forwarded commands and admin
                // requests may be lost, but never duplicated.
                Part::Message { may_come_twice: matches!(frame.get(4), Some(1 | 10)) }
            }
            _ => Part::Other,
        }
    }
}

pub(crate) fn send(request: &Request, to: &mut impl Write) -> io::Result<()> {
    let frame = tagged(request);
    let len = u32::try_from(frame.len()).map_err(io::Error::other)?;
    to.write_all(&[&len.to_le_bytes(), frame.as_slice()].concat())
}

pub(crate) fn receive(from: &mut impl Read) -> io::Result<Answer> {
    let mut len = [0; 4];
    from.read_exact(&mut len)?;
    let len = u32::from_le_bytes(len);
    if len == 0 || len > LARGEST {
        return Err(bad("an answer of impossible length"));
    }
    let mut frame = vec![0; len as usize];
    from.read_exact(&mut frame)?;
    answer(&frame)
}

/// The first frame with its length, and what follows. `None` if it is not complete.
pub(crate) fn split_frame(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (len, _) = bytes.split_first_chunk()?;
    bytes.split_at_checked(4 + u32::from_le_bytes(*len) as usize)
}

/// Appends a length-prefixed field.
fn part(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
    out.extend_from_slice(bytes);
}

fn tagged(request: &Request) -> Vec<u8> {
    let mut out = Vec::new();
    match request {
        Request::Put { key, value } => {
            out.push(2);
            part(&mut out, key.as_bytes());
            out.extend_from_slice(value);
        }
        Request::Get { key } => {
            out.push(3);
            out.extend_from_slice(key.as_bytes());
        }
        Request::Status => out.push(4),
        Request::Dump => out.push(5),
        Request::Order { group, words } => {
            out.push(7);
            out.extend_from_slice(&group.to_le_bytes());
            out.extend_from_slice(words.as_bytes());
        }
        Request::Append { key, value } => {
            out.push(8);
            part(&mut out, key.as_bytes());
            out.extend_from_slice(value);
        }
        Request::Swap { key, old, value } => {
            out.push(9);
            part(&mut out, key.as_bytes());
            part(&mut out, old);
            out.extend_from_slice(value);
        }
    }
    out
}

fn answer(frame: &[u8]) -> io::Result<Answer> {
    let (tag, body) = frame.split_first().ok_or_else(|| bad("an empty answer"))?;
    let text = || String::from_utf8_lossy(body).into_owned();
    Ok(match tag {
        11 => Answer::Done,
        12 => {
            let leader = body.try_into().map_err(|_| bad("a leader that is cut off"))?;
            Answer::GoTo { leader: u64::from_le_bytes(leader) }
        }
        13 => Answer::Again { why: text() },
        14 => Answer::Value { value: body.to_vec() },
        15 => Answer::Nothing,
        16 => Answer::Text { text: text() },
        17 => {
            let (len, rest) = body.split_first_chunk().ok_or_else(|| bad("a pair that is cut off"))?;
            let (key, value) = rest
                .split_at_checked(u32::from_le_bytes(*len) as usize)
                .ok_or_else(|| bad("a key that is cut off"))?;
            Answer::Pair { key: String::from_utf8_lossy(key).into_owned(), value: value.to_vec() }
        }
        18 => Answer::End,
        19 => Answer::Refused,
        _ => return Err(bad("an unknown answer")),
    })
}
