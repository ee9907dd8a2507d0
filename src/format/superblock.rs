//! The superblock format: the log's identity and extent, which recovery reads before any segment.
//!
//! ```text
//! file "superblock": two slots of 4096 bytes, each
//!  0  u32 checksum of 4..88
//!  4  u32 magic "SWSB"
//!  8  u32 format version
//! 12  u32 1 = the log has an owner
//! 16  [16] log uuid
//! 32  u64 sequence of this write
//! 40  u64 oldest segment that is kept
//! 48  u64 newest segment that has a durable block, not below the oldest; 0 = none yet
//! 56  u64 durable LSN
//! 64  u64 owner
//! 72  u64 segment preallocated last, 0 = none
//! 80  u64 its first LSN
//! 88  u32 checksum of 92..96               } from version
//! 92  u32 codec of new records, 0 = none   } 2 on
//! 96  the peer directory of a log with a standby, or zeros:
//!      96  u32 checksum of 100..1144
//!     100  u32 1 = the peer is the standby, 2 = this one is
//!     104  u32 1 = the log was closed while the standby held no segments
//!     108  u32 length of the path
//!     112  u64 lower bound of the peer's sequence
//!     120  [1024] path of the peer directory
//! 1144  the checkpoint (from version 4 on; zeros before):
//!    1144  u32 checksum of 1148..1168, XOR the checksum at 0
//!    1148  u32 0 = none, 1 = valid, 2 = beyond the end of the log, 3 = unknown
//!    1152  u64 LSN of the last record that it covers; 0 if it is unknown
//!    1160  u64 where the replay begins; 0 if that is unknown, and for a valid one in version 4
//! 1168  zero to the end of the slot
//! ```
//!
//! The version applies to the whole log: no segment has a newer one. The first checksum covers the
//! same bytes in every format version, so that any build can recognize a log as newer rather than
//! corrupt.
//!
//! The superblock records a preallocated segment before its first block is written, which proves
//! that the file existed even if it later disappears. That segment's generation page in turn
//! records the segment preallocated before it.
//!
//! An update writes and syncs the second slot, then writes and syncs the same content in the first.
//! A torn write leaves the other slot intact, and later corruption of one slot loses nothing. The
//! slot with the higher sequence number wins.

use std::fmt;
use std::num::NonZeroU16;
use std::path::Path;

use byteorder::{ByteOrder as _, LittleEndian as LE};

use super::{Invalid, PAGE, VERSION, WITH_CHECKPOINT, WITH_REPLAY_START, check_page, crc32, is_zero};
use crate::error::LogUuid;
use crate::lsn::{Lsn, SegmentId};
use crate::util::size_conversions::in_header;

/// The superblock's file name.
pub const FILE_NAME: &str = "superblock";

const MAGIC: u32 = u32::from_le_bytes(*b"SWSB");
/// The length of the fields that all format versions have.
const LEN: usize = 88;
/// The length of the fields that format version 2 always has.
const LEN_2: usize = 96;
/// The length of the fields in a log with a standby.
const LEN_WITH_STANDBY: usize = 1144;
/// The length of the fields in a log with a checkpoint.
const LEN_WITH_CHECKPOINT: usize = 1168;
/// The longest path of a directory, in bytes.
pub(crate) const LONGEST_PATH: usize = 1024;

/// The content of the superblock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Superblock {
    /// The log's format version. It changes only on an explicit upgrade
    /// ([`Options::newest_format`](crate::Options::newest_format)), so that builds that support
    /// only the older version can still open the log.
    pub version: u32,
    /// The log's identity.
    pub uuid: LogUuid,
    /// Incremented by each write.
    pub sequence: u64,
    /// The oldest segment that is kept; those before it may be gone.
    pub oldest: SegmentId,
    /// The newest segment that is known to have a durable block.
    pub newest: Option<SegmentId>,
    /// All data below this LSN is durable.
    pub durable: Lsn,
    /// The id of the owner, such as a Raft node, that the directory belongs to.
    pub owner: Option<u64>,
    /// The id and first LSN of the most recently preallocated segment, which may be in use by now.
    /// When this field was written, that file was synced and lacked only its header page and
    /// blocks.
    pub ready: Option<(SegmentId, Lsn)>,
    /// The codec for new records, which is required to open the log. Not stored in format
    /// version 1.
    pub codec: Option<NonZeroU16>,
    /// The peer directory, if the log has a standby.
    pub other: Option<OtherDirectory>,
    /// The application's checkpoint, if it has ever given the log one.
    pub checkpoint: Option<Checkpoint>,
}

/// The stored state of the last [`Wal::checkpoint`](crate::Wal::checkpoint).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checkpoint {
    /// The application has saved a record of this log, and all earlier ones.
    At {
        /// The LSN of that record.
        lsn: Lsn,
        /// The LSN after that record, or after its block if it is the last one there. A replay
        /// begins here, so it does not depend on any byte that the checkpoint covers. Version 4 did
        /// not store this, and reads as `lsn` plus one.
        next: Lsn,
    },
    /// An open found that the log ends before its checkpoint. This is stored, because later records
    /// reuse those LSNs, and would make the checkpoint look valid.
    BeyondEnd {
        /// The checkpoint.
        lsn: Lsn,
        /// Where the log ended.
        end: Lsn,
    },
    /// The checkpoint was lost with a superblock. No release has freed a record after it.
    Lost,
}

impl Checkpoint {
    /// A replay returns the records that the log has at or above this LSN.
    #[must_use]
    pub fn replay_start(self) -> Lsn {
        match self {
            Checkpoint::At { next, .. } => next,
            Checkpoint::BeyondEnd { end, .. } => end,
            Checkpoint::Lost => Lsn::ZERO,
        }
    }

    /// The log must keep the segment with this LSN, and all later ones. That is the segment in
    /// which the covered records end, because the next one may begin above the start of the replay.
    #[must_use]
    pub fn oldest_needed(self) -> Lsn {
        match self {
            Checkpoint::At { lsn, .. } => lsn,
            other => Lsn::new(other.replay_start().get().saturating_sub(1)),
        }
    }

    /// The oldest format version that can hold this checkpoint.
    fn version(self) -> u32 {
        match self {
            Checkpoint::At { lsn, next } if next > lsn.plus(1) => WITH_REPLAY_START,
            _ => WITH_CHECKPOINT,
        }
    }

    /// The checkpoint is in another sector than the rest of its slot. Its checksum includes the
    /// slot's first one, so that a torn write cannot pair a newer release with an older checkpoint.
    fn checksum(page: &[u8; PAGE]) -> u32 {
        crc32(&page[1148..LEN_WITH_CHECKPOINT]) ^ LE::read_u32(&page[..4])
    }

    /// Completes a slot that has its first checksum.
    fn encode(checkpoint: Option<Self>, page: &mut [u8; PAGE]) {
        let (state, lsn, end) = match checkpoint {
            None => (0, Lsn::ZERO, Lsn::ZERO),
            Some(Checkpoint::At { lsn, next }) if next > lsn.plus(1) => (1, lsn, next),
            Some(Checkpoint::At { lsn, .. }) => (1, lsn, Lsn::ZERO),
            Some(Checkpoint::BeyondEnd { lsn, end }) => (2, lsn, end),
            Some(Checkpoint::Lost) => (3, Lsn::ZERO, Lsn::ZERO),
        };
        LE::write_u32(&mut page[1148..1152], state);
        LE::write_u64(&mut page[1152..1160], lsn.get());
        LE::write_u64(&mut page[1160..1168], end.get());
        let crc = Self::checksum(page);
        LE::write_u32(&mut page[1144..1148], crc);
    }

    fn decode(page: &[u8; PAGE]) -> Result<Option<Self>, Invalid> {
        if LE::read_u32(&page[1144..1148]) != Self::checksum(page) {
            return Err(Invalid::Checksum);
        }
        let lsn = Lsn::new(LE::read_u64(&page[1152..1160]));
        let end = Lsn::new(LE::read_u64(&page[1160..1168]));
        match LE::read_u32(&page[1148..1152]) {
            0 if lsn == Lsn::ZERO && end == Lsn::ZERO => Ok(None),
            1 if end == Lsn::ZERO => Ok(Some(Checkpoint::At { lsn, next: lsn.plus(1) })),
            1 if end > lsn.plus(1) => Ok(Some(Checkpoint::At { lsn, next: end })),
            2 if end <= lsn => Ok(Some(Checkpoint::BeyondEnd { lsn, end })),
            3 if lsn == Lsn::ZERO && end == Lsn::ZERO => Ok(Some(Checkpoint::Lost)),
            _ => Err(Invalid::Field),
        }
    }
}

/// A superblock's record of its peer directory: the standby as seen from the primary, or the
/// reverse.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OtherDirectory {
    /// Whether the peer is the standby. Otherwise this directory is.
    pub is_standby: bool,
    /// The log was closed while the standby held no segments, so opening does not require it.
    pub is_unused: bool,
    /// A lower bound for the sequence number of the peer's superblock.
    pub sequence: u64,
    /// The peer's path.
    pub path: PathText,
}

/// A path of limited length.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct PathText {
    len: usize,
    bytes: [u8; LONGEST_PATH],
}

impl PathText {
    /// Returns `None` if the path is too long or not UTF-8.
    #[must_use]
    pub(crate) fn of(path: &Path) -> Option<Self> {
        let text = path.to_str()?.as_bytes();
        let mut bytes = [0; LONGEST_PATH];
        bytes.get_mut(..text.len())?.copy_from_slice(text);
        Some(PathText { len: text.len(), bytes })
    }

    /// The path.
    #[must_use]
    pub(crate) fn path(&self) -> &Path {
        let text = self.bytes.get(..self.len).and_then(|bytes| std::str::from_utf8(bytes).ok());
        Path::new(text.unwrap_or_default())
    }
}

impl fmt::Debug for PathText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path().fmt(f)
    }
}

impl OtherDirectory {
    fn encode(&self, page: &mut [u8; PAGE]) {
        LE::write_u32(&mut page[100..104], if self.is_standby { 1 } else { 2 });
        LE::write_u32(&mut page[104..108], u32::from(self.is_unused));
        LE::write_u32(&mut page[108..112], in_header(self.path.len));
        LE::write_u64(&mut page[112..120], self.sequence);
        page[120..LEN_WITH_STANDBY].copy_from_slice(&self.path.bytes);
        let crc = crc32(&page[100..LEN_WITH_STANDBY]);
        LE::write_u32(&mut page[96..100], crc);
    }

    fn decode(page: &[u8; PAGE]) -> Result<Option<Self>, Invalid> {
        if is_zero(&page[96..LEN_WITH_STANDBY]) {
            return Ok(None);
        }
        if LE::read_u32(&page[96..100]) != crc32(&page[100..LEN_WITH_STANDBY]) {
            return Err(Invalid::Checksum);
        }
        let which = LE::read_u32(&page[100..104]);
        let unused = LE::read_u32(&page[104..108]);
        let len = LE::read_u32(&page[108..112]) as usize;
        let text = page[120..LEN_WITH_STANDBY].get(..len).and_then(|text| std::str::from_utf8(text).ok());
        match text.map(Path::new).and_then(PathText::of) {
            Some(path)
                if matches!(which, 1 | 2) && unused <= 1 && path.bytes == page[120..LEN_WITH_STANDBY] =>
            {
                let sequence = LE::read_u64(&page[112..120]);
                Ok(Some(OtherDirectory { is_standby: which == 1, is_unused: unused == 1, sequence, path }))
            }
            _ => Err(Invalid::Field),
        }
    }
}

impl Superblock {
    /// Whether the superblock records an unused preallocated segment. It records one before the log
    /// writes anything, and a clean close removes that record.
    pub(crate) fn awaits_records(&self) -> bool {
        self.ready.is_some_and(|(id, _)| Some(id) > self.newest)
    }

    /// The initial content for a new log.
    #[must_use]
    pub fn of_new_log(uuid: LogUuid) -> Self {
        Superblock {
            version: VERSION,
            uuid,
            sequence: 1,
            oldest: SegmentId::new(1),
            newest: None,
            durable: Lsn::ZERO,
            owner: None,
            ready: None,
            codec: None,
            other: None,
            checkpoint: None,
        }
    }

    /// Stores a checkpoint, and raises the format version so that no build ignores it.
    pub(crate) fn set_checkpoint(&mut self, checkpoint: Checkpoint) {
        self.version = self.version.max(checkpoint.version());
        self.checkpoint = Some(checkpoint);
    }

    /// No replay needs the bytes below this LSN, and all of them were durable.
    pub(crate) fn covered(&self) -> Lsn {
        // A repair or a restore may have ended the log before its checkpoint.
        self.checkpoint.map_or(Lsn::ZERO, Checkpoint::replay_start).min(self.durable)
    }

    /// Encodes the superblock as one of the two slots (copies) in its file.
    #[must_use]
    pub fn encode(&self) -> [u8; PAGE] {
        let mut page = [0; PAGE];
        LE::write_u32(&mut page[4..8], MAGIC);
        LE::write_u32(&mut page[8..12], self.version);
        LE::write_u32(&mut page[12..16], u32::from(self.owner.is_some()));
        page[16..32].copy_from_slice(&self.uuid.0);
        LE::write_u64(&mut page[32..40], self.sequence);
        LE::write_u64(&mut page[40..48], self.oldest.get());
        LE::write_u64(&mut page[48..56], self.newest.map_or(0, SegmentId::get));
        LE::write_u64(&mut page[56..64], self.durable.get());
        LE::write_u64(&mut page[64..72], self.owner.unwrap_or(0));
        let (ready, ready_first) = self.ready.unwrap_or_default();
        LE::write_u64(&mut page[72..80], ready.get());
        LE::write_u64(&mut page[80..88], ready_first.get());
        if self.version > 1 {
            LE::write_u32(&mut page[92..96], self.codec.map_or(0, |id| id.get().into()));
            let crc = crc32(&page[92..LEN_2]);
            LE::write_u32(&mut page[88..92], crc);
            if let Some(other) = &self.other {
                other.encode(&mut page);
            }
        }
        let crc = crc32(&page[4..LEN]);
        LE::write_u32(&mut page[..4], crc);
        if self.version >= WITH_CHECKPOINT {
            Checkpoint::encode(self.checkpoint, &mut page);
        } else {
            debug_assert_eq!(self.checkpoint, None, "version {} has no checkpoint", self.version);
        }
        page
    }

    /// Decodes one of the two slots (copies) in the superblock file.
    ///
    /// # Errors
    /// The page is not a valid superblock slot.
    pub fn decode(page: &[u8; PAGE]) -> Result<Self, Invalid> {
        let (uuid, version) = check_page(page, MAGIC, LEN)?;
        let (codec, rest) = match version {
            1 => (0, LEN),
            _ if LE::read_u32(&page[88..92]) != crc32(&page[92..LEN_2]) => {
                return Err(Invalid::Checksum);
            }
            _ => (LE::read_u32(&page[92..96]), LEN_2),
        };
        let (other, rest) = match OtherDirectory::decode(page)? {
            Some(_) if version == 1 => return Err(Invalid::Field),
            Some(other) => (Some(other), LEN_WITH_STANDBY),
            None => (None, rest),
        };
        let (checkpoint, rest) = match version {
            WITH_CHECKPOINT.. => (Checkpoint::decode(page)?, LEN_WITH_CHECKPOINT),
            _ => (None, rest),
        };
        let codec = u16::try_from(codec).map_err(|_| Invalid::Field)?;
        let flag = LE::read_u32(&page[12..16]);
        let owner = LE::read_u64(&page[64..72]);
        let newest = LE::read_u64(&page[48..56]);
        let ready = LE::read_u64(&page[72..80]);
        let ready_first = LE::read_u64(&page[80..88]);
        let oldest = LE::read_u64(&page[40..48]);
        let without = (flag == 0 && owner != 0) || (ready == 0 && ready_first != 0);
        // The newest segment is never released, so a valid superblock never has `newest < oldest`.
        let below = newest != 0 && newest < oldest;
        if flag > 1 || without || below || !is_zero(page.split_at(rest).1) {
            return Err(Invalid::Field);
        }
        Ok(Superblock {
            version,
            uuid,
            sequence: LE::read_u64(&page[32..40]),
            oldest: SegmentId::new(oldest),
            newest: (newest != 0).then(|| SegmentId::new(newest)),
            durable: Lsn::new(LE::read_u64(&page[56..64])),
            owner: (flag == 1).then_some(owner),
            ready: (ready != 0).then(|| (SegmentId::new(ready), Lsn::new(ready_first))),
            codec: NonZeroU16::new(codec),
            other,
            checkpoint,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_torn_slot_does_not_mix_two_updates() {
        let mut old = Superblock::of_new_log(LogUuid([3; 16]));
        for lsn in [40, 80] {
            let mut new = Superblock { sequence: old.sequence + 1, ..old };
            new.set_checkpoint(Checkpoint::At { lsn: Lsn::new(lsn), next: Lsn::new(4096) });
            for (first, rest) in [(old, new), (new, old)] {
                let mut torn = rest.encode();
                torn[..512].copy_from_slice(&first.encode()[..512]);
                assert!(Superblock::decode(&torn).is_err(), "{first:?} before {rest:?}");
            }
            old = new;
        }
    }

    #[test]
    fn any_bit_flip_is_detected() {
        let beyond_end = Checkpoint::BeyondEnd { lsn: Lsn::new(1 << 39), end: Lsn::new(4096) };
        for (version, checkpoint) in [
            (1, None),
            (VERSION, None),
            (WITH_CHECKPOINT, Some(Checkpoint::At { lsn: Lsn::new(1 << 39), next: Lsn::new((1 << 39) + 1) })),
            (WITH_REPLAY_START, Some(Checkpoint::At { lsn: Lsn::new(40), next: Lsn::new(1 << 39) })),
            (WITH_CHECKPOINT, None),
            (WITH_CHECKPOINT, Some(beyond_end)),
            (WITH_CHECKPOINT, Some(Checkpoint::Lost)),
        ] {
            let sb = Superblock {
                version,
                uuid: LogUuid([3; 16]),
                sequence: 9,
                oldest: SegmentId::new(2),
                newest: Some(SegmentId::new(5)),
                durable: Lsn::new(1 << 40),
                owner: Some(0),
                ready: Some((SegmentId::new(7), Lsn::new(1 << 41))),
                codec: NonZeroU16::new(if version == 1 { 0 } else { 300 }),
                other: (version > 1).then(|| OtherDirectory {
                    is_standby: true,
                    is_unused: true,
                    sequence: 8,
                    path: PathText::of(Path::new("/mnt/standby")).unwrap(),
                }),
                checkpoint,
            };
            let page = sb.encode();
            assert_eq!(Superblock::decode(&page), Ok(sb));
            for bit in 0..PAGE * 8 {
                let mut p = page;
                p[bit / 8] ^= 1 << (bit % 8);
                assert!(Superblock::decode(&p).is_err(), "bit {bit}");
            }
        }
    }

    #[test]
    fn a_newest_segment_below_the_oldest_is_not_a_superblock() {
        let of = |oldest, newest| Superblock {
            oldest: SegmentId::new(oldest),
            newest: Some(SegmentId::new(newest)),
            ..Superblock::of_new_log(LogUuid([3; 16]))
        };
        assert_eq!(Superblock::decode(&of(5, 5).encode()), Ok(of(5, 5)));
        assert_eq!(Superblock::decode(&of(6, 5).encode()), Err(Invalid::Field));
    }
}
