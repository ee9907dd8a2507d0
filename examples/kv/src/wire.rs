//! The wire protocol: length-prefixed frames.
//!
//! ```text
//!   length u32 | tag u8 | body                       the length counts tag and body; little-endian
//!
//!   1 member                                         none: all that follows is between members
//!   2 put      key length u32 | key | value          11 done | 12 go to: node u64 (0: no leader) | 13 again: text
//!   3 get      key                                   14 value | 15 nothing there | 13
//!   4 status                                         16 text
//!   5 dump                                           17 key length u32 | key | value, any number, then 18
//!   7 order    group u64 | text                      11 | 12 | 13
//!   8 append   key length u32 | key | value          11 | 12 | 13
//!   9 swap     key length u32 | key | old length u32 | old | new value
//!                                                    11 | 19 another value is there | 12 | 13
//!  10 raft     group u64 | an openraft RPC           14 the response | 13
//! ```

use std::io::{self, Read, Write};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// The maximum frame size.
const LARGEST: u32 = 1 << 30;

/// One frame.
#[derive(Clone, Debug)]
pub enum Frame {
    /// Identifies the connection as coming from another member, not from a client.
    Member,
    /// An RPC between the members of an openraft group.
    Raft {
        group: u64,
        call: Vec<u8>,
    },
    Put {
        key: String,
        value: Vec<u8>,
    },
    /// Adds to the end of a value.
    Append {
        key: String,
        value: Vec<u8>,
    },
    /// Compare-and-swap. An empty `old` matches a missing value.
    Swap {
        key: String,
        old: Vec<u8>,
        value: Vec<u8>,
    },
    Get {
        key: String,
    },
    Status,
    Dump,
    /// An admin command for a group's leader, as text.
    Order {
        group: u64,
        words: String,
    },
    Done,
    Refused,
    GoTo {
        leader: u64,
    },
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

fn bad(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.into())
}

/// `key length u32 | key | value`.
fn put_pair(out: &mut Vec<u8>, key: &str, value: &[u8]) {
    out.extend_from_slice(&(key.len() as u32).to_le_bytes());
    out.extend_from_slice(key.as_bytes());
    out.extend_from_slice(value);
}

/// The reverse of [`put_pair`].
fn get_pair(body: &[u8]) -> io::Result<(String, &[u8])> {
    let (key, value) = split(body)?;
    Ok((text(key)?, value))
}

/// Splits off a field with a `u32` length prefix. Returns the field and the remainder.
fn split(body: &[u8]) -> io::Result<(&[u8], &[u8])> {
    let (len, rest) = body.split_first_chunk().ok_or_else(|| bad("a length that is cut off"))?;
    rest.split_at_checked(u32::from_le_bytes(*len) as usize).ok_or_else(|| bad("a part that is cut off"))
}

fn checked(len: u32) -> io::Result<u32> {
    if len == 0 || len > LARGEST { Err(bad(format!("a frame of {len} bytes"))) } else { Ok(len) }
}

fn text(bytes: &[u8]) -> io::Result<String> {
    String::from_utf8(bytes.to_vec()).map_err(|e| bad(e.to_string()))
}

fn number(body: &[u8]) -> io::Result<(u64, &[u8])> {
    let (number, rest) = body.split_first_chunk().ok_or_else(|| bad("a number that is cut off"))?;
    Ok((u64::from_le_bytes(*number), rest))
}

impl Frame {
    /// The key, if this is a write.
    pub fn writes_to(&self) -> Option<&str> {
        match self {
            Frame::Put { key, .. } | Frame::Append { key, .. } | Frame::Swap { key, .. } => Some(key),
            _ => None,
        }
    }

    pub fn pair(key: &str, value: &[u8]) -> Frame {
        Frame::Pair { key: key.to_owned(), value: value.to_vec() }
    }

    fn to_bytes(&self) -> io::Result<Vec<u8>> {
        let mut out = vec![0; 4];
        match self {
            Frame::Member => out.push(1),
            Frame::Put { key, value } => {
                out.push(2);
                put_pair(&mut out, key, value);
            }
            Frame::Get { key } => {
                out.push(3);
                out.extend_from_slice(key.as_bytes());
            }
            Frame::Status => out.push(4),
            Frame::Dump => out.push(5),
            Frame::Order { group, words } => {
                out.push(7);
                out.extend_from_slice(&group.to_le_bytes());
                out.extend_from_slice(words.as_bytes());
            }
            Frame::Append { key, value } => {
                out.push(8);
                put_pair(&mut out, key, value);
            }
            Frame::Swap { key, old, value } => {
                out.push(9);
                put_pair(&mut out, key, &(old.len() as u32).to_le_bytes());
                out.extend_from_slice(old);
                out.extend_from_slice(value);
            }
            Frame::Raft { group, call } => {
                out.push(10);
                out.extend_from_slice(&group.to_le_bytes());
                out.extend_from_slice(call);
            }
            Frame::Done => out.push(11),
            Frame::GoTo { leader } => {
                out.push(12);
                out.extend_from_slice(&leader.to_le_bytes());
            }
            Frame::Again { why } => {
                out.push(13);
                out.extend_from_slice(why.as_bytes());
            }
            Frame::Value { value } => {
                out.push(14);
                out.extend_from_slice(value);
            }
            Frame::Nothing => out.push(15),
            Frame::Text { text } => {
                out.push(16);
                out.extend_from_slice(text.as_bytes());
            }
            Frame::Pair { key, value } => {
                out.push(17);
                put_pair(&mut out, key, value);
            }
            Frame::End => out.push(18),
            Frame::Refused => out.push(19),
        }
        let len = u32::try_from(out.len() - 4).ok().filter(|len| *len <= LARGEST);
        let len = len.ok_or_else(|| bad("a frame of more than 1 GiB"))?;
        for (to, from) in out.iter_mut().zip(len.to_le_bytes()) {
            *to = from;
        }
        Ok(out)
    }

    /// The reverse of [`Frame::to_bytes`], without the length.
    fn of_bytes(mut bytes: Vec<u8>) -> io::Result<Frame> {
        let body = bytes.split_off(1.min(bytes.len()));
        let tag = bytes.first().copied().ok_or_else(|| bad("an empty frame"))?;
        let pair = |body: &[u8]| get_pair(body).map(|(key, value)| (key, value.to_vec()));
        Ok(match tag {
            1 => Frame::Member,
            2 => pair(&body).map(|(key, value)| Frame::Put { key, value })?,
            3 => Frame::Get { key: text(&body)? },
            4 => Frame::Status,
            5 => Frame::Dump,
            7 => {
                let (group, rest) = number(&body)?;
                Frame::Order { group, words: text(rest)? }
            }
            8 => pair(&body).map(|(key, value)| Frame::Append { key, value })?,
            9 => {
                let (key, values) = get_pair(&body)?;
                let (old, value) = split(values)?;
                Frame::Swap { key, old: old.to_vec(), value: value.to_vec() }
            }
            10 => number(&body).map(|(group, call)| Frame::Raft { group, call: call.to_vec() })?,
            11 => Frame::Done,
            12 => {
                let leader = body.as_slice().try_into().map_err(|_| bad("a leader that is cut off"))?;
                Frame::GoTo { leader: u64::from_le_bytes(leader) }
            }
            13 => Frame::Again { why: text(&body)? },
            14 => Frame::Value { value: body },
            15 => Frame::Nothing,
            16 => Frame::Text { text: text(&body)? },
            17 => pair(&body).map(|(key, value)| Frame::Pair { key, value })?,
            18 => Frame::End,
            19 => Frame::Refused,
            other => return Err(bad(format!("unknown frame {other}"))),
        })
    }

    /// Writes the frame.
    pub fn write(&self, to: &mut (impl Write + ?Sized)) -> io::Result<()> {
        to.write_all(&self.to_bytes()?)
    }

    /// Reads a frame; `None` at the end of the stream.
    pub fn read(from: &mut (impl Read + ?Sized)) -> io::Result<Option<Frame>> {
        let mut head = [0; 4];
        match from.read_exact(&mut head) {
            Ok(()) => {}
            Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            Err(e) => return Err(e),
        }
        let len = checked(u32::from_le_bytes(head))?;
        // Grows with the data received: a length alone does not allocate memory.
        let mut bytes = Vec::new();
        if from.take(u64::from(len)).read_to_end(&mut bytes)? < len as usize {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Frame::of_bytes(bytes).map(Some)
    }

    /// The async version of [`Frame::write`].
    pub async fn send(&self, to: &mut TcpStream) -> io::Result<()> {
        to.write_all(&self.to_bytes()?).await
    }

    /// The async version of [`Frame::read`].
    pub async fn receive(from: &mut TcpStream) -> io::Result<Option<Frame>> {
        let len = match from.read_u32_le().await {
            Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            len => checked(len?)?,
        };
        let mut bytes = Vec::new();
        if from.take(len.into()).read_to_end(&mut bytes).await? < len as usize {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Frame::of_bytes(bytes).map(Some)
    }
}

/// A write frame, without its length prefix, doubles as the state machine command.
#[cfg(feature = "replica")]
impl seawall_replica::Data for Frame {
    fn encode(&self) -> crate::Fallible<Vec<u8>> {
        Ok(self.to_bytes()?.split_off(4))
    }

    fn decode(bytes: &[u8]) -> crate::Fallible<Frame> {
        Ok(Frame::of_bytes(bytes.to_vec())?)
    }
}
