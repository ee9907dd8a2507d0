//! What goes through a connection: frames, each with its length in front.
//!
//! ```text
//!   length: u32 | kind: u8 | group: u64 | ...                    little-endian
//!                 1 a message of raft      protobuf
//!                 2 a command              an entry's data
//!                 3 a command not taken    session: u128 | number: u64 | for ever: u8 | why
//!                 4 a goal                 number: u64 | which: u8 | member: u64
//!                 5 a reply to a goal      number: u64 | which: u8 | why
//!                 6 a snapshot             length: u64 | protobuf; its data are the following frames, as they are
//! ```
//!
//! A frame of length 0 says that the sender is still there.

use std::io;

use seawall::raft::protobuf::Message as _;
use seawall::raft::raft::eraftpb::Message;
use tokio::io::{AsyncRead, AsyncReadExt as _};

use crate::admin::{Goal, Reply};

/// Maximum length of a frame. A command may have 16 MiB, and a message has one entry or 1 MiB.
const LONGEST: u32 = 17 << 20;

#[derive(Debug, PartialEq)]
pub(crate) enum Frame {
    Message { group: u64, message: Box<Message> },
    Command { group: u64, entry: Vec<u8> },
    NotTaken { group: u64, session: u128, number: u64, never: Option<String> },
    Goal { group: u64, number: u64, goal: Goal },
    Reply { group: u64, number: u64, reply: Reply },
    Snapshot { group: u64, length: u64, message: Box<Message> },
}

fn invalid(what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

/// Appends a frame with this body.
pub(crate) fn put_frame(to: &mut Vec<u8>, body: &[u8]) -> io::Result<()> {
    let length = u32::try_from(body.len()).ok().filter(|length| *length <= LONGEST);
    let Some(length) = length else {
        return Err(invalid(format!("{} bytes are too many for a frame", body.len())));
    };
    to.extend_from_slice(&length.to_le_bytes());
    to.extend_from_slice(body);
    Ok(())
}

/// Reads the body of the next frame; `false` at the end of the stream. Memory is taken for what has arrived, not for what is announced.
pub(crate) async fn next_frame(
    from: &mut (impl AsyncRead + Unpin),
    longest: u32,
    body: &mut Vec<u8>,
) -> io::Result<bool> {
    body.clear();
    let length = match from.read_u32_le().await {
        Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => return Ok(false),
        length => length?,
    };
    if length > longest.min(LONGEST) {
        return Err(invalid(format!(
            "a frame of {length} bytes was announced, and {longest} are the most: is that a member?"
        )));
    }
    let length = u64::from(length);
    if from.take(length).read_to_end(body).await? as u64 != length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(true)
}

/// For [`next_frame`]: no limit but that of all frames.
pub(crate) const ANY: u32 = LONGEST;

impl Frame {
    /// Bytes of memory that it holds, about.
    pub(crate) fn weight(&self) -> usize {
        const LEAST: usize = 256;
        LEAST
            + match self {
                Frame::Message { message, .. } => message.entries.iter().map(|e| e.data.len() + 64).sum(),
                Frame::Command { entry, .. } => entry.len(),
                _ => 0,
            }
    }

    pub(crate) fn put(&self, to: &mut Vec<u8>) -> io::Result<()> {
        let mut body = Vec::new();
        let mut head = |kind: u8, group: &u64| {
            body.push(kind);
            body.extend_from_slice(&group.to_le_bytes());
        };
        match self {
            Frame::Message { group, message } => {
                head(1, group);
                message.write_to_vec(&mut body)?;
            }
            Frame::Command { group, entry } => {
                head(2, group);
                body.extend_from_slice(entry);
            }
            Frame::NotTaken { group, session, number, never } => {
                head(3, group);
                body.extend_from_slice(&session.to_le_bytes());
                body.extend_from_slice(&number.to_le_bytes());
                body.push(u8::from(never.is_some()));
                body.extend_from_slice(never.as_deref().unwrap_or_default().as_bytes());
            }
            Frame::Goal { group, number, goal } => {
                head(4, group);
                let (which, id) = goal.encode();
                body.extend_from_slice(&number.to_le_bytes());
                body.push(which);
                body.extend_from_slice(&id.to_le_bytes());
            }
            Frame::Reply { group, number, reply } => {
                head(5, group);
                let (which, why) = reply.encode();
                body.extend_from_slice(&number.to_le_bytes());
                body.push(which);
                body.extend_from_slice(why.as_bytes());
            }
            Frame::Snapshot { group, length, message } => {
                head(6, group);
                body.extend_from_slice(&length.to_le_bytes());
                message.write_to_vec(&mut body)?;
            }
        }
        put_frame(to, &body)
    }

    /// The frame with this body; `None` for an empty one.
    pub(crate) fn read(body: &[u8]) -> io::Result<Option<Frame>> {
        if body.is_empty() {
            return Ok(None);
        }
        let frame = Body(body).frame()?;
        frame.map(Some).ok_or_else(|| invalid("a frame that no member sends".to_owned()))
    }
}

/// What is left of a body.
struct Body<'a>(&'a [u8]);

impl Body<'_> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*taken)
    }

    fn number(&mut self) -> Option<u64> {
        self.take().map(u64::from_le_bytes)
    }

    fn text(&self) -> String {
        String::from_utf8_lossy(self.0).into_owned()
    }

    fn message(&self) -> io::Result<Box<Message>> {
        Ok(Box::new(Message::parse_from_bytes(self.0)?))
    }

    fn frame(mut self) -> io::Result<Option<Frame>> {
        let (Some([kind]), Some(group)) = (self.take(), self.number()) else { return Ok(None) };
        Ok(match kind {
            1 => Some(Frame::Message { group, message: self.message()? }),
            2 => Some(Frame::Command { group, entry: self.0.to_vec() }),
            6 => match self.number() {
                Some(length) => Some(Frame::Snapshot { group, length, message: self.message()? }),
                None => None,
            },
            _ => self.small(kind, group),
        })
    }

    fn small(&mut self, kind: u8, group: u64) -> Option<Frame> {
        match kind {
            3 => {
                let (session, number) = (u128::from_le_bytes(self.take()?), self.number()?);
                let [never] = self.take()?;
                Some(Frame::NotTaken { group, session, number, never: (never != 0).then(|| self.text()) })
            }
            4 => {
                let (number, [which]) = (self.number()?, self.take()?);
                Some(Frame::Goal { group, number, goal: Goal::decode(which, self.number()?)? })
            }
            5 => {
                let (number, [which]) = (self.number()?, self.take()?);
                Some(Frame::Reply { group, number, reply: Reply::decode(which, self.text())? })
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frames() -> Vec<Frame> {
        let mut message = Box::new(Message::default());
        (message.to, message.term) = (2, 7);
        vec![
            Frame::Message { group: 1, message: message.clone() },
            Frame::Command { group: 1, entry: b"add".to_vec() },
            Frame::NotTaken { group: 1, session: 1 << 90, number: 2, never: None },
            Frame::NotTaken { group: 1, session: 1 << 90, number: 2, never: Some("too long".to_owned()) },
            Frame::Goal { group: 1, number: 3, goal: Goal::Voter(4) },
            Frame::Reply { group: 1, number: 3, reply: Reply::Later("not yet".to_owned()) },
            Frame::Snapshot { group: 1, length: 5, message },
        ]
    }

    #[tokio::test]
    async fn frames_come_back() {
        let mut bytes = Vec::new();
        frames().iter().for_each(|frame| frame.put(&mut bytes).unwrap());
        let (mut from, mut body) = (&bytes[..], Vec::new());
        for frame in frames() {
            assert!(next_frame(&mut from, ANY, &mut body).await.unwrap());
            assert_eq!(Frame::read(&body).unwrap(), Some(frame));
        }
        assert!(!next_frame(&mut from, ANY, &mut body).await.unwrap());
    }

    #[tokio::test]
    async fn what_no_member_sends_is_refused() {
        let mut body = Vec::new();
        let http = &mut &b"GET / HTTP/1.1\r\n"[..];
        assert!(
            next_frame(http, ANY, &mut body).await.unwrap_err().to_string().contains("is that a member?")
        );
        // Announced and not sent: an error, and no memory for it.
        let cut = &mut &[0, 0, 0xff, 0, 1][..];
        assert_eq!(next_frame(cut, ANY, &mut body).await.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        assert!(body.capacity() < 1 << 16);

        for frame in frames() {
            let mut bytes = Vec::new();
            frame.put(&mut bytes).unwrap();
            for end in 5..13 {
                assert!(Frame::read(&bytes[4..end]).is_err());
            }
        }
        assert!(Frame::read(&[9; 30]).is_err());
        assert!(put_frame(&mut Vec::new(), &vec![0; LONGEST as usize + 1]).is_err());
    }
}
