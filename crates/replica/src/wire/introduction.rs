//! The encoding of the handshake's messages. `docs/internals/format-replica.md` specifies them.

use std::ops::RangeInclusive;

use crate::wire::cursor::{Cursor, put_text, put_u32, put_u64};
use crate::wire::registry::HistoryId;
use crate::wire::roster::{Party, Roster, decode_roster, encode_roster};
use crate::wire::starts::{Start, Starts};

/// The version of the protocol between hosts. A host speaks no other.
pub(crate) const PROTOCOL: u8 = 6;

/// The first bytes of a hello, in every version of the protocol.
const HELLO_MAGIC: [u8; 8] = *b"seawall\x01";

/// The first byte of an introduction. No regular frame starts with it.
const INTRODUCTION: u8 = 9;

/// The longest cluster name, and the longest address that a member advertises.
pub(crate) const MAX_TEXT: usize = 255;

/// The most histories in an introduction.
pub(crate) const MAX_HISTORIES: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Messages = 1,
    /// The connection carries one snapshot.
    Snapshot = 2,
}

/// The caller's first message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hello {
    pub(crate) purpose: Purpose,
    pub(crate) from: u64,
    pub(crate) to: u64,
    /// The callee ignores it.
    pub(crate) run: u64,
}

impl Hello {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut to = [&HELLO_MAGIC[..], &[self.purpose as u8]].concat();
        [self.from, self.to, self.run].into_iter().for_each(|number| put_u64(&mut to, number));
        to
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Hello> {
        let from = &mut Cursor::new(bytes);
        let purpose = match (from.array()?, from.u8()?) {
            (HELLO_MAGIC, 1) => Purpose::Messages,
            (HELLO_MAGIC, 2) => Purpose::Snapshot,
            _ => return None,
        };
        let hello = Hello { purpose, from: from.u64()?, to: from.u64()?, run: from.u64()? };
        from.is_empty().then_some(hello)
    }
}

/// Describes one end of a connection. Later versions may append fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Introduction {
    pub(crate) application_version: u32,
    /// See [`Party::is_blank`].
    pub(crate) is_blank: bool,
    /// Empty if the host has no cluster name.
    pub(crate) cluster_name: String,
    pub(crate) address: String,
    pub(crate) roster: Roster,
    pub(crate) starts: Starts,
    /// The latest start of the other end that this host has verified.
    pub(crate) remembered: Option<Start>,
    /// The histories of a few groups that the two ends share.
    pub(crate) histories: Vec<HistoryId>,
}

impl Introduction {
    /// The versions that the sender of these bytes speaks. Every version begins its introduction
    /// with them, except the first, which has no introduction.
    pub(crate) fn protocols(bytes: &[u8]) -> RangeInclusive<u8> {
        match *bytes {
            [INTRODUCTION, oldest, newest, ..] => oldest..=newest,
            _ => 1..=1,
        }
    }

    pub(crate) fn party(&self, id: u64) -> Party<'_> {
        Party { id, roster: &self.roster, is_blank: self.is_blank }
    }

    /// A common history proves that two hosts are of one cluster, whatever their rosters say.
    pub(crate) fn shares_history(&self, other: &Introduction) -> bool {
        self.histories.iter().any(|history| other.histories.contains(history))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut to = vec![INTRODUCTION, PROTOCOL, PROTOCOL];
        put_u32(&mut to, self.application_version);
        to.push(u8::from(self.is_blank));
        put_text(&mut to, &self.cluster_name);
        put_text(&mut to, &self.address);
        encode_roster(&self.roster, &mut to);
        // The length of the unused list.
        put_u64(&mut to, 0);
        self.starts.encode(&mut to);
        to.push(u8::from(self.remembered.is_some()));
        self.remembered.iter().for_each(|start| start.encode(&mut to));
        put_u64(&mut to, self.histories.len() as u64);
        self.histories.iter().for_each(|history| put_u64(&mut to, history.0));
        to
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Introduction> {
        let from = &mut Cursor::new(bytes);
        let [INTRODUCTION, _oldest_protocol, _newest_protocol] = from.array()? else { return None };
        let application_version = from.u32()?;
        let is_blank = from.bool()?;
        let cluster_name = from.text().filter(|name| name.len() <= MAX_TEXT)?;
        let address = from.text().filter(|address| address.len() <= MAX_TEXT)?;
        let roster = decode_roster(from)?;
        let _unused: Vec<u64> = from.list(Cursor::u64)?;
        Some(Introduction {
            application_version,
            is_blank,
            cluster_name,
            address,
            roster,
            starts: Starts::decode(from)?,
            remembered: if from.bool()? { Some(Start::decode(from)?) } else { None },
            histories: from.list(|from| from.u64().map(HistoryId))?,
        })
    }
}

/// The callee's answer to an introduction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum HandshakeVerdict {
    /// The callee has recorded the caller's directory.
    Accepted,
    Refused(String),
    /// The callee knows no address for the caller, so it accepts only frames whose cluster id
    /// matches that of its own replica of the frame's group.
    Provisional,
    /// The callee refuses the connection because it remembers the caller with another directory.
    Unverified(String),
}

impl HandshakeVerdict {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let (kind, why) = match self {
            HandshakeVerdict::Accepted => (10, ""),
            HandshakeVerdict::Refused(why) => (11, why.as_str()),
            HandshakeVerdict::Provisional => (12, ""),
            HandshakeVerdict::Unverified(why) => (13, why.as_str()),
        };
        [&[kind], why.as_bytes()].concat()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<HandshakeVerdict> {
        let (kind, why) = bytes.split_first()?;
        let why = String::from_utf8_lossy(why).into_owned();
        match kind {
            10 => Some(HandshakeVerdict::Accepted),
            11 => Some(HandshakeVerdict::Refused(why)),
            12 => Some(HandshakeVerdict::Provisional),
            13 => Some(HandshakeVerdict::Unverified(why)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::golden;
    use crate::wire::roster::DirectoryId;

    fn introduction(members: u64, text: &str, start_count: u64) -> Introduction {
        let mut starts = Starts::first(5, 100);
        (101..100 + start_count).for_each(|run| starts.add(run));
        Introduction {
            application_version: 3,
            is_blank: false,
            cluster_name: text.to_owned(),
            address: text.to_owned(),
            roster: (1..=members).map(|id| (id, DirectoryId { log: 10 * id, nonce: 100 * id })).collect(),
            starts,
            remembered: Some(Start { incarnation: 6, count: 7, run: 8 }),
            histories: (1..=MAX_HISTORIES as u64).map(HistoryId).collect(),
        }
    }

    #[test]
    fn the_handshake_matches_the_golden_files() {
        let hello = Hello { purpose: Purpose::Messages, from: 1, to: 2, run: 3 };
        assert_eq!(Hello::decode(&golden::check("hello-1", &hello.encode())), Some(hello));
        // Protocol 6 has the layout of protocol 3. That file has an item in the unused list.
        let introduction = introduction(2, "text", 3);
        for mut bytes in
            [golden::check("introduction-6", &introduction.encode()), golden::read("introduction-3")]
        {
            bytes.extend(b"a field of a later version");
            assert_eq!(Introduction::decode(&bytes).as_ref(), Some(&introduction));
        }
        let verdict = HandshakeVerdict::Refused("why".to_owned());
        assert_eq!(HandshakeVerdict::decode(&golden::check("verdict-2", &verdict.encode())), Some(verdict));
    }

    #[test]
    fn the_first_bytes_show_the_protocols_of_any_peer() {
        assert_eq!(Introduction::protocols(&golden::read("frames-1")[4..]), 1..=1);
        assert_eq!(Introduction::protocols(&golden::read("introduction-2")), 1..=2);
        assert_eq!(Introduction::protocols(&golden::read("introduction-6")), 6..=6);
    }

    #[test]
    fn the_longest_reply_fits_its_limit() {
        assert!(introduction(128, &"x".repeat(MAX_TEXT), 100).encode().len() < 4096);
    }
}
