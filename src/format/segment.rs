//! The format of a segment's two header pages, and of its file name.
//!
//! The **generation page** is written and synced before the file can become part of the log. It
//! fixes the salt that is mixed into all checksums of this generation. The **header page** is
//! written together with the segment's first block: a file with a valid header page is part of the
//! log, one without is an unused spare. They are separate sectors because the first is durable long
//! before the second is written.
//!
//! ```text
//! generation page, at 0                        header page, at 4096
//!  0  u32 checksum of 4..80                      0  u32 checksum of 4..64, masked with first LSN
//!  4  u32 magic "SWLF"                           4  u32 magic "SWSH"
//!  8  u32 format version                         8  u64 segment id
//! 12  u32 block align, bytes                    16  u64 first LSN
//! 16  [16] log uuid                             24  u64 salt (again: the page is self-contained)
//! 32  u64 segment id                            32  u64 predecessor's id, 0 = none
//! 40  u64 salt                                  40  u64 predecessor's end LSN
//! 48  u64 first LSN                             48  u32 predecessor's last digest
//! 56  u64 capacity: bytes for blocks            52  u32 zero
//! 64  u8  1 = had an earlier generation         56  u64 durable LSN when it was written
//! 65  [7] zero                                  64  zero to the end of the page
//! 72  u64 segment preallocated before, 0 = none
//! 80  u32 checksum of 84..96    )
//! 84  u32 the original's digest ) in a shrunk segment; zero in others
//! 88  u64 end LSN               )
//! 96  zero to the end of the page
//! ```

use byteorder::{ByteOrder as _, LittleEndian as LE};

use super::{DATA_START, Identity, Invalid, PAGE, WITH_SHRINKING, check_page, crc32, is_zero};
use crate::error::LogUuid;
use crate::lsn::{Lsn, SegmentId};

const GENERATION_MAGIC: u32 = u32::from_le_bytes(*b"SWLF");
const HEADER_MAGIC: u32 = u32::from_le_bytes(*b"SWSH");
pub(super) const GENERATION_LEN: usize = 80;
pub(crate) const SHRUNK_END: usize = 96;
pub(crate) const HEADER_LEN: usize = 64;

/// One use of a segment file, from when it is preallocated until it is removed or recycled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Generation {
    /// The format version of the file.
    pub version: u32,
    /// The log that the file belongs to.
    pub uuid: LogUuid,
    /// The segment's id.
    pub id: SegmentId,
    /// A random value, new for each generation.
    pub salt: u64,
    /// The LSN of the first byte of data.
    pub first_lsn: Lsn,
    /// The space preallocated for blocks, in bytes.
    pub capacity: u64,
    /// Alignment of block addresses relative to the first LSN.
    pub block_align: u32,
    /// Whether unwritten space may still hold bytes of an earlier generation.
    pub recycled: bool,
    /// The segment preallocated before this one. That earlier segment's file existed when the
    /// superblock recorded this segment.
    pub before: Option<SegmentId>,
    /// Set if this file has replaced the segment's original one.
    pub shrunk: Option<Shrunk>,
}

/// The end of a *shrunk* segment: a sealed segment that was written again without its dead
/// records. The records that it has kept have new LSNs within the segment's old range.
///
/// The successor's header page still describes the original, so these values stand in for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shrunk {
    /// The LSN after the last block of this file.
    pub end: Lsn,
    /// The digest of the original's last block, to which the successor's first block is chained.
    pub digest: u32,
}

impl Generation {
    /// The identity that masks this generation's checksums.
    #[must_use]
    pub fn identity(&self) -> Identity {
        Identity::new(self.uuid, self.salt)
    }

    /// The file's length in bytes until it gets its footer.
    #[must_use]
    pub fn file_len(&self) -> u64 {
        // Saturates because forged pages may contain anything.
        DATA_START.saturating_add(self.capacity)
    }

    /// Encodes the generation page, the first page of a segment file.
    #[must_use]
    pub fn encode(&self) -> [u8; PAGE] {
        let mut page = [0; PAGE];
        LE::write_u32(&mut page[4..8], GENERATION_MAGIC);
        LE::write_u32(&mut page[8..12], self.version);
        LE::write_u32(&mut page[12..16], self.block_align);
        page[16..32].copy_from_slice(&self.uuid.0);
        LE::write_u64(&mut page[32..40], self.id.get());
        LE::write_u64(&mut page[40..48], self.salt);
        LE::write_u64(&mut page[48..56], self.first_lsn.get());
        LE::write_u64(&mut page[56..64], self.capacity);
        page[64] = u8::from(self.recycled);
        LE::write_u64(&mut page[72..80], self.before.map_or(0, SegmentId::get));
        let crc = crc32(&page[4..GENERATION_LEN]);
        LE::write_u32(&mut page[..4], crc);
        if let Some(Shrunk { end, digest }) = self.shrunk {
            LE::write_u32(&mut page[84..88], digest);
            LE::write_u64(&mut page[88..96], end.get());
            let crc = crc32(&page[84..96]);
            LE::write_u32(&mut page[80..84], crc);
        }
        page
    }

    /// Decodes the generation from a page.
    ///
    /// # Errors
    /// The page is not a valid generation page.
    pub fn decode(page: &[u8; PAGE]) -> Result<Self, Invalid> {
        let (uuid, version) = check_page(page, GENERATION_MAGIC, GENERATION_LEN)?;
        let is_shrunk = version >= WITH_SHRINKING && !is_zero(&page[80..96]);
        if is_shrunk && LE::read_u32(&page[80..84]) != crc32(&page[84..96]) {
            return Err(Invalid::Checksum);
        }
        let shrunk =
            Shrunk { end: Lsn::new(LE::read_u64(&page[88..96])), digest: LE::read_u32(&page[84..88]) };
        let generation = Generation {
            version,
            uuid,
            block_align: LE::read_u32(&page[12..16]),
            id: SegmentId::new(LE::read_u64(&page[32..40])),
            salt: LE::read_u64(&page[40..48]),
            first_lsn: Lsn::new(LE::read_u64(&page[48..56])),
            capacity: LE::read_u64(&page[56..64]),
            recycled: page[64] == 1,
            before: Some(SegmentId::new(LE::read_u64(&page[72..80]))).filter(|id| id.get() != 0),
            shrunk: is_shrunk.then_some(shrunk),
        };
        let is_within = |end: Lsn| {
            let len = end.distance_from(generation.first_lsn);
            len.is_some_and(|len| (1..=generation.capacity).contains(&len))
        };
        let known = matches!(generation.block_align, 8..=4096)
            && generation.block_align.is_power_of_two()
            && page[64] <= 1
            && is_zero(&page[65..72])
            && is_zero(page.split_at(if is_shrunk { SHRUNK_END } else { GENERATION_LEN }).1)
            && generation.shrunk.is_none_or(|shrunk| is_within(shrunk.end))
            && generation.id.get() != 0
            && generation.before.is_none_or(|before| before < generation.id)
            && generation.capacity.is_multiple_of(u64::from(generation.block_align))
            && generation.first_lsn.get().checked_add(generation.capacity).is_some();
        if known { Ok(generation) } else { Err(Invalid::Field) }
    }
}

/// Whether the first two pages of a file could belong to a segment, whether intact, corrupt or
/// still unwritten. Any other file is not the log's.
#[must_use]
pub(crate) fn looks_like_a_segment(generation: &[u8; PAGE], header: &[u8; PAGE]) -> bool {
    let has = |page: &[u8; PAGE], magic| LE::read_u32(&page[4..8]) == magic;
    is_zero(generation) || has(generation, GENERATION_MAGIC) || has(header, HEADER_MAGIC)
}

/// Whether segment `id` may end at `end` without exhausting ids or LSNs. Both saturate instead of
/// wrapping, so values near `u64::MAX` would collide; more than one segment's worth of LSNs stays
/// unused. The last `reserve` ids stay unused too, so that appending leaves some for reopening the
/// log.
#[must_use]
pub(crate) fn has_room(id: SegmentId, end: Lsn, reserve: u64) -> bool {
    id.get() < u64::MAX - reserve && end.get() < u64::MAX - (1 << 33)
}

/// Where a segment ended, as recorded by its successor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Predecessor {
    /// The segment.
    pub id: SegmentId,
    /// The LSN after that segment's last block.
    pub end: Lsn,
    /// The digest of that segment's last block ([`super::block::BlockHeader::digest`]); 0 if it has
    /// none.
    pub digest: u32,
}

/// The header that makes a file part of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentHeader {
    /// The segment's id.
    pub id: SegmentId,
    /// The LSN of the segment's first byte of data.
    pub first_lsn: Lsn,
    /// The salt of the generation that the page was written in.
    pub salt: u64,
    /// The segment before this one, if the log has one.
    pub predecessor: Option<Predecessor>,
    /// The durable LSN at the time this page was written.
    pub durable: Lsn,
}

impl SegmentHeader {
    /// The digest that the segment's first block must name as that of its predecessor.
    #[must_use]
    pub(crate) fn previous_digest(&self) -> u32 {
        self.predecessor.map_or(0, |p| p.digest)
    }

    /// Encodes the header page, the second page of a segment file.
    #[must_use]
    pub fn encode(&self, uuid: LogUuid) -> [u8; PAGE] {
        let mut page = [0; PAGE];
        LE::write_u32(&mut page[4..8], HEADER_MAGIC);
        LE::write_u64(&mut page[8..16], self.id.get());
        LE::write_u64(&mut page[16..24], self.first_lsn.get());
        LE::write_u64(&mut page[24..32], self.salt);
        if let Some(p) = self.predecessor {
            LE::write_u64(&mut page[32..40], p.id.get());
            LE::write_u64(&mut page[40..48], p.end.get());
            LE::write_u32(&mut page[48..52], p.digest);
        }
        LE::write_u64(&mut page[56..64], self.durable.get());
        let mask = Identity::new(uuid, self.salt).mask(self.first_lsn);
        let crc = crc32(&page[4..HEADER_LEN]) ^ mask;
        LE::write_u32(&mut page[..4], crc);
        page
    }

    /// Decodes the header from a page.
    ///
    /// # Errors
    /// The page is not a valid header page of this log.
    pub fn decode(page: &[u8; PAGE], uuid: LogUuid) -> Result<Self, Invalid> {
        if is_zero(page) {
            return Err(Invalid::Unwritten);
        }
        let header = SegmentHeader {
            id: SegmentId::new(LE::read_u64(&page[8..16])),
            first_lsn: Lsn::new(LE::read_u64(&page[16..24])),
            salt: LE::read_u64(&page[24..32]),
            predecessor: match LE::read_u64(&page[32..40]) {
                0 => None,
                id => Some(Predecessor {
                    id: SegmentId::new(id),
                    end: Lsn::new(LE::read_u64(&page[40..48])),
                    digest: LE::read_u32(&page[48..52]),
                }),
            },
            durable: Lsn::new(LE::read_u64(&page[56..64])),
        };
        let mask = Identity::new(uuid, header.salt).mask(header.first_lsn);
        if LE::read_u32(&page[..4]) != crc32(&page[4..HEADER_LEN]) ^ mask
            || LE::read_u32(&page[4..8]) != HEADER_MAGIC
        {
            return Err(Invalid::Checksum);
        }
        let known = is_zero(&page[52..56])
            && is_zero(&page[HEADER_LEN..])
            && (header.predecessor.is_some() || is_zero(&page[32..52]))
            // Nothing after the segment's beginning existed when its first block was written.
            && header.durable <= header.first_lsn
            && header.predecessor.is_none_or(|p| p.end <= header.first_lsn);
        if known { Ok(header) } else { Err(Invalid::Field) }
    }
}

/// The name of a segment's file.
#[must_use]
pub fn file_name(id: SegmentId, first_lsn: Lsn) -> String {
    format!("{:020}-{:016x}.seg", id.get(), first_lsn.get())
}

/// The name of the file of a segment that has been shrunk `count` times.
#[must_use]
pub(crate) fn shrunk_file_name(id: SegmentId, first_lsn: Lsn, count: u32) -> String {
    match count {
        0 => file_name(id, first_lsn),
        _ => format!("{:020}-{:016x}.{count}.seg", id.get(), first_lsn.get()),
    }
}

/// The segment that a file name stands for; `None` for any other name.
#[must_use]
pub fn parse_file_name(name: &str) -> Option<(SegmentId, Lsn)> {
    let (id, rest) = name.split_once('-')?;
    let (lsn, _) = rest.split_once('.')?;
    let id = SegmentId::new(id.parse().ok()?);
    let first_lsn = Lsn::new(u64::from_str_radix(lsn, 16).ok()?);
    // Only the canonical spelling: names with "+1", other leading zeros, or upper case are not the
    // log's files.
    let is_canonical = shrunk_file_name(id, first_lsn, shrink_count(name)) == name;
    (is_canonical && id.get() != 0).then_some((id, first_lsn))
}

/// How often the segment with this file name has been shrunk.
#[must_use]
pub fn shrink_count(name: &str) -> u32 {
    let count = name.strip_suffix(".seg").and_then(|stem| stem.rsplit_once('.'));
    count.and_then(|(_, count)| count.parse().ok()).unwrap_or(0)
}

/// The suffix of the empty file that keeps a released segment's file from being recycled.
const QUARANTINE: &str = ".keep";

/// The name of the quarantine marker of the segment file `name`.
#[must_use]
pub fn quarantine_marker(name: &str) -> String {
    format!("{name}{QUARANTINE}")
}

/// The id and file name of the segment, if `name` is that of a quarantine marker.
#[must_use]
pub(crate) fn quarantined_by(name: &str) -> Option<(SegmentId, &str)> {
    let segment = name.strip_suffix(QUARANTINE)?;
    Some((parse_file_name(segment)?.0, segment))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::{NEWEST_VERSION, VERSION};

    fn generation() -> Generation {
        Generation {
            version: VERSION,
            uuid: LogUuid(*b"0123456789abcdef"),
            id: SegmentId::new(3),
            salt: 0x1122_3344_5566_7788,
            first_lsn: Lsn::new(8192),
            capacity: 1 << 20,
            block_align: 512,
            recycled: true,
            before: Some(SegmentId::new(1)),
            shrunk: None,
        }
    }

    #[test]
    fn any_bit_flip_in_either_page_is_detected() {
        let header = SegmentHeader {
            id: SegmentId::new(3),
            first_lsn: Lsn::new(8192),
            salt: 99,
            predecessor: Some(Predecessor {
                id: SegmentId::new(2),
                end: Lsn::new(8000),
                digest: 0xdead_beef,
            }),
            durable: Lsn::new(8000),
        };
        let uuid = generation().uuid;
        let generation_page = generation().encode();
        let header_page = header.encode(uuid);
        assert_eq!(Generation::decode(&generation_page), Ok(generation()));
        assert_eq!(SegmentHeader::decode(&header_page, uuid), Ok(header));
        assert!(SegmentHeader::decode(&header_page, LogUuid([9; 16])).is_err());
        for bit in 0..PAGE * 8 {
            let flip = |page: &[u8; PAGE]| {
                let mut p = *page;
                p[bit / 8] ^= 1 << (bit % 8);
                p
            };
            assert!(Generation::decode(&flip(&generation_page)).is_err(), "generation bit {bit}");
            assert!(SegmentHeader::decode(&flip(&header_page), uuid).is_err(), "header bit {bit}");
        }
    }

    #[test]
    fn a_newer_version_is_not_reported_as_corrupt() {
        let mut page = generation().encode();
        LE::write_u32(&mut page[8..12], NEWEST_VERSION + 1);
        let crc = crc32(&page[4..GENERATION_LEN]);
        LE::write_u32(&mut page[..4], crc);
        assert_eq!(Generation::decode(&page), Err(Invalid::Version(NEWEST_VERSION + 1)));
    }

    #[test]
    fn names_have_one_spelling() {
        let name = file_name(SegmentId::new(12), Lsn::new(0xabc));
        assert_eq!(parse_file_name(&name), Some((SegmentId::new(12), Lsn::new(0xabc))));
        for other in [
            "12-abc.seg",
            "00000000000000000012-0000000000000ABC.seg",
            "00000000000000000000-0000000000000abc.seg",
            "superblock",
            "",
            "+0000000000000000012-0000000000000abc.seg",
        ] {
            assert_eq!(parse_file_name(other), None, "{other}");
        }
    }
}
