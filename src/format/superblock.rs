//! The superblock: what must be known before the first segment is read.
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
//! 72  u64 segment that was made ready last, 0 = none
//! 80  u64 its first LSN
//! 88  u32 checksum of 92..96               } from version
//! 92  u32 codec of new records, 0 = none   } 2 on
//! 96  the other directory of a log that has two, or zeros:
//!      96  u32 checksum of 100..1144
//!     100  u32 1 = the other one is the standby, 2 = this one is
//!     104  u32 1 = the standby holds nothing: the log was closed so
//!     108  u32 length of the path
//!     112  u64 sequence that the other superblock has at least
//!     120  [1024] path of the other directory
//! 1144  zero to the end of the slot
//! ```
//!
//! The version is that of the log: it has no segment of a newer one. The first checksum covers the same bytes in every version, so that
//! each release recognizes a newer log.
//!
//! A segment is named here as ready before its first block is written: whatever happens to its file afterwards, it
//! existed. Its generation page names the one prepared before it.
//!
//! A change writes the second slot, syncs, writes the first with the same content, and syncs. A torn write leaves the
//! other slot intact, and one slot that goes bad later hides nothing. The slot with the higher sequence number
//! counts.

use std::fmt;
use std::num::NonZeroU16;
use std::path::Path;

use byteorder::{ByteOrder as _, LittleEndian as LE};

use super::{Invalid, PAGE, VERSION, check_page, checksum, is_zero};
use crate::error::LogUuid;
use crate::lsn::{Lsn, SegmentId};
use crate::util::size::in_header;

/// The superblock's file name.
pub const FILE_NAME: &str = "superblock";

const MAGIC: u32 = u32::from_le_bytes(*b"SWSB");
/// The end of what every version has.
const LEN: usize = 88;
/// The end of what version 2 has in any case.
const LEN_2: usize = 96;
/// The end of what it has in a log with two directories.
const LEN_OF_TWO: usize = 1144;
/// The longest path of a directory, in bytes.
pub const LONGEST_PATH: usize = 1024;

/// The content of the superblock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Superblock {
    /// The format of the log. It stays until the log is opened with
    /// [`Options::newest_format`](crate::Options::newest_format), so that older releases can open it.
    pub version: u32,
    /// The log's identity.
    pub uuid: LogUuid,
    /// Rises with each write.
    pub sequence: u64,
    /// The oldest segment that is kept; those before it may be gone.
    pub oldest: SegmentId,
    /// The newest segment that is known to have a durable block.
    pub newest: Option<SegmentId>,
    /// Everything below is durable.
    pub durable: Lsn,
    /// The owner that the directory is pinned to.
    pub owner: Option<u64>,
    /// The segment prepared last, which may be in use by now: its number and its first LSN. When this was written its
    /// file was durable and complete except for blocks and header page.
    pub ready: Option<(SegmentId, Lsn)>,
    /// The codec that encodes new records. Whoever opens the log must know it. Version 1 has no place for it.
    pub codec: Option<NonZeroU16>,
    /// The log's other directory, if it has two.
    pub other: Option<OtherDirectory>,
}

/// What a superblock says about the log's other directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OtherDirectory {
    /// Whether it is the standby; otherwise this one is.
    pub is_standby: bool,
    /// The log was closed while the standby held nothing: it may be missing.
    pub is_unused: bool,
    /// The other superblock has at least this sequence.
    pub sequence: u64,
    /// Where it is.
    pub path: PathText,
}

/// A path of limited length.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct PathText {
    len: usize,
    bytes: [u8; LONGEST_PATH],
}

impl PathText {
    /// The path, unless it is too long or no UTF-8.
    #[must_use]
    pub fn of(path: &Path) -> Option<Self> {
        let text = path.to_str()?.as_bytes();
        let mut bytes = [0; LONGEST_PATH];
        bytes.get_mut(..text.len())?.copy_from_slice(text);
        Some(PathText { len: text.len(), bytes })
    }

    /// The path.
    #[must_use]
    pub fn path(&self) -> &Path {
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
        page[120..LEN_OF_TWO].copy_from_slice(&self.path.bytes);
        let crc = checksum("other directory", &page[100..LEN_OF_TWO]);
        LE::write_u32(&mut page[96..100], crc);
    }

    fn decode(page: &[u8; PAGE]) -> Result<Option<Self>, Invalid> {
        if is_zero(&page[96..LEN_OF_TWO]) {
            return Ok(None);
        }
        if LE::read_u32(&page[96..100]) != checksum("other directory", &page[100..LEN_OF_TWO]) {
            return Err(Invalid::Checksum);
        }
        let (which, unused) = (LE::read_u32(&page[100..104]), LE::read_u32(&page[104..108]));
        let len = LE::read_u32(&page[108..112]) as usize;
        let text = page[120..LEN_OF_TWO].get(..len).and_then(|text| std::str::from_utf8(text).ok());
        match text.map(Path::new).and_then(PathText::of) {
            Some(path) if matches!(which, 1 | 2) && unused <= 1 && path.bytes == page[120..LEN_OF_TWO] => {
                let sequence = LE::read_u64(&page[112..120]);
                Ok(Some(OtherDirectory { is_standby: which == 1, is_unused: unused == 1, sequence, path }))
            }
            _ => Err(Invalid::Field),
        }
    }
}

impl Superblock {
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
        }
    }

    /// Encodes one slot.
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
            let crc = checksum("superblock's end", &page[92..LEN_2]);
            LE::write_u32(&mut page[88..92], crc);
            if let Some(other) = &self.other {
                other.encode(&mut page);
            }
        }
        let crc = checksum("superblock", &page[4..LEN]);
        LE::write_u32(&mut page[..4], crc);
        page
    }

    /// Decodes a slot.
    ///
    /// # Errors
    /// Why it is not valid.
    pub fn decode(page: &[u8; PAGE]) -> Result<Self, Invalid> {
        let (uuid, version) = check_page(page, "superblock", MAGIC, LEN)?;
        let (codec, rest) = match version {
            1 => (0, LEN),
            _ if LE::read_u32(&page[88..92]) != checksum("superblock's end", &page[92..LEN_2]) => {
                return Err(Invalid::Checksum);
            }
            _ => (LE::read_u32(&page[92..96]), LEN_2),
        };
        let (other, rest) = match OtherDirectory::decode(page)? {
            Some(_) if version == 1 => return Err(Invalid::Field),
            Some(other) => (Some(other), LEN_OF_TWO),
            None => (None, rest),
        };
        let codec = u16::try_from(codec).map_err(|_| Invalid::Field)?;
        let (flag, owner) = (LE::read_u32(&page[12..16]), LE::read_u64(&page[64..72]));
        let newest = LE::read_u64(&page[48..56]);
        let (ready, ready_first) = (LE::read_u64(&page[72..80]), LE::read_u64(&page[80..88]));
        let oldest = LE::read_u64(&page[40..48]);
        let without = (flag == 0 && owner != 0) || (ready == 0 && ready_first != 0);
        // The newest segment is never released, so no log writes one below its oldest.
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
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bit_counts() {
        for version in 1..=VERSION {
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
