//! [`RepairMessage`] and its encoding. All integers are little-endian.
//!
//! ```text
//! message  version u8 = 1 | from u64 | to u64 | items ... | CRC-32 u32 of all before it
//! item     index u64 | term u64 | what u8: 0 wanted, 1 lacking, 2 compacted, 3 copy, 4 snapshot
//! copy     continues: entry kind u8 | length u32 | payload, as the log stores it before its codec
//! snapshot continues: the sender's term u64 if it knows that the entry is committed, else 0
//! ```

use bytes::Bytes;

use crate::format::crc32;
use crate::groups::raft_interface::{Cursor, Put};
use crate::groups::{ContentProblem, EntryKind, Position};
use crate::raft::drivers::ready_loop::input::guard::MAX_INDEX_OR_TERM;
use crate::raft::store::codec::entry::data_of_payload;

const VERSION: u8 = 1;

/// The most entries that one message asks for or answers.
pub(super) const MAX_ITEMS: usize = 256;

/// A request for a snapshot or for copies of corrupt entries, or the reply to the latter: see
/// [`NodeConfig::repair_from_peers`](crate::raft::NodeConfig::repair_from_peers). It may be lost,
/// delayed or duplicated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RepairMessage {
    pub(super) from: u64,
    pub(super) to: u64,
    pub(super) items: Vec<(Position, Item)>,
}

/// A repair message's request for one entry, or its reply about that entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Item {
    /// The sender asks for a copy of the entry.
    Wanted,
    /// The sender does not have the entry, or cannot read it.
    Lacking,
    /// The sender's snapshot covers the entry's index.
    Compacted,
    Copy(EntryKind, Bytes),
    /// The sender asks for a snapshot that covers the entry. `committed_in` is the sender's term if
    /// it knows that the entry is committed, and otherwise 0.
    SnapshotWanted {
        committed_in: u64,
    },
}

impl RepairMessage {
    /// The member that sends this message.
    #[must_use]
    pub fn sender(&self) -> u64 {
        self.from
    }

    /// The member that this message is for.
    #[must_use]
    pub fn to(&self) -> u64 {
        self.to
    }

    /// The total size of the entry copies in this message, in bytes.
    #[must_use]
    pub fn payload_bytes(&self) -> usize {
        self.items
            .iter()
            .map(|(_, item)| if let Item::Copy(_, payload) = item { payload.len() } else { 0 })
            .sum()
    }

    /// Encodes the message, with a checksum.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        out.put_u64(self.from);
        out.put_u64(self.to);
        for (at, item) in &self.items {
            out.put_u64(at.index);
            out.put_u64(at.term);
            match item {
                Item::Wanted => out.push(0),
                Item::Lacking => out.push(1),
                Item::Compacted => out.push(2),
                Item::Copy(kind, payload) => {
                    out.extend([3, kind.get()]);
                    out.put_u32(u32::try_from(payload.len()).unwrap_or(u32::MAX));
                    out.put(payload);
                }
                Item::SnapshotWanted { committed_in } => {
                    out.push(4);
                    out.put_u64(*committed_in);
                }
            }
        }
        out.put_u32(crc32(&out));
        out
    }

    /// Decodes the result of [`RepairMessage::encode`].
    ///
    /// # Errors
    /// The reason why the bytes are not such a message.
    pub fn decode(bytes: &[u8]) -> Result<RepairMessage, ContentProblem> {
        let (bytes, checksum) = bytes.split_last_chunk().ok_or(ContentProblem::Short)?;
        let mut cursor = Cursor::new(bytes);
        match cursor.u8()? {
            VERSION if crc32(bytes) == u32::from_le_bytes(*checksum) => {}
            VERSION => return Err(ContentProblem::Field("checksum")),
            other => return Err(ContentProblem::UnknownVersion(other.into())),
        }
        let from = cursor.u64()?;
        let to = cursor.u64()?;
        let mut items = Vec::new();
        while cursor.left() > 0 && items.len() < MAX_ITEMS {
            let at = Position { index: cursor.u64()?, term: cursor.u64()? };
            let item = match cursor.u8()? {
                _ if at.index == u64::MAX => return Err(ContentProblem::Field("index")),
                0 => Item::Wanted,
                1 => Item::Lacking,
                2 => Item::Compacted,
                3 => {
                    let kind = EntryKind::new(cursor.u8()?).ok_or(ContentProblem::Field("entry kind"))?;
                    let len = cursor.u32()? as usize;
                    let payload = cursor.bytes(len)?;
                    data_of_payload(kind, payload)?;
                    Item::Copy(kind, Bytes::copy_from_slice(payload))
                }
                4 => match cursor.u64()? {
                    committed_in @ ..=MAX_INDEX_OR_TERM => Item::SnapshotWanted { committed_in },
                    _ => return Err(ContentProblem::Field("term")),
                },
                _ => return Err(ContentProblem::Field("item")),
            };
            items.push((at, item));
        }
        cursor.finish().map(|()| RepairMessage { from, to, items })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_changed_byte_is_refused_or_round_trips() {
        let items = [
            Item::Wanted,
            Item::Lacking,
            Item::Compacted,
            Item::Copy(EntryKind::ZERO, "data".into()),
            Item::SnapshotWanted { committed_in: 3 },
        ];
        let items = items.map(|item| (Position { index: 5, term: 2 }, item)).to_vec();
        let message = RepairMessage { from: 1, to: 2, items };
        let bytes = message.encode();
        assert_eq!(RepairMessage::decode(&bytes), Ok(message));
        for (at, flips) in (0..bytes.len() - 4).flat_map(|at| (1..=255).map(move |flips| (at, flips))) {
            let mut changed = bytes.clone();
            changed[at] ^= flips;
            assert!(RepairMessage::decode(&changed).is_err() && RepairMessage::decode(&bytes[..at]).is_err());
            changed.truncate(bytes.len() - 4);
            changed.put_u32(crc32(&changed));
            assert!(RepairMessage::decode(&changed).ok().is_none_or(|decoded| decoded.encode() == changed));
        }
    }
}
