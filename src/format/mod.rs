//! The file format: pure encoding and decoding, no I/O.
//!
//! `docs/internals/format.md` is the normative text. A log is a directory:
//!
//! ```text
//! superblock                              two slots: the log's identity, its oldest and newest segment
//! 00000000000000000001-0000000000000000.seg
//! 00000000000000000002-0000000003ffe000.seg      <segment id>-<first LSN>.seg
//!
//! a segment file
//! 0            4096        8192                        end
//! +------------+-----------+-------+-------+-- - - ----+----------+
//! | generation | segment   | block | block |    block  | footer   |
//! | page       | header    |       |       |           | (sealed) |
//! +------------+-----------+-------+-------+-- - - ----+----------+
//!                          ^ first LSN; the byte at LSN l lies at 8192 + (l - first LSN)
//! ```
//!
//! Two rules apply throughout:
//!
//! * Every field is covered by a checksum, and checksums are *masked*: XORed with a value derived
//!   from the log's UUID, the file's current generation and the LSN ([`Identity::mask`]). The same
//!   bytes at another position, or left over from an earlier generation of the file, fail their
//!   checksum.
//! * An all-zero header is never valid. "Unwritten" means exactly that the whole header is zero.

pub mod block;
pub mod compressed;
pub(crate) mod correction;
pub mod encrypted;
pub(crate) mod failover_block;
pub mod footer;
pub mod legacy;
pub mod partial_block;
pub mod record;
pub mod segment;
pub mod superblock;

use std::sync::OnceLock;

use byteorder::{ByteOrder as _, LittleEndian as LE};

use crate::error::LogUuid;
use crate::lsn::Lsn;

/// The format version of new logs. An existing log keeps its version: see
/// [`Superblock::version`](superblock::Superblock::version).
pub const VERSION: u32 = 2;

/// The newest format version that this build reads.
pub const NEWEST_VERSION: u32 = WITH_REPLAY_START;

/// The first format version in which a checkpoint also records where the replay begins. A log is
/// raised to it by its next checkpoint.
pub const WITH_REPLAY_START: u32 = 5;

/// The first format version in which the superblock may hold a
/// [checkpoint](superblock::Checkpoint).
pub const WITH_CHECKPOINT: u32 = 4;

/// The first format version in which a segment may be [shrunk](segment::Shrunk). A log is raised
/// to it when its first segment is shrunk.
pub const WITH_SHRINKING: u32 = 3;

/// The first format version in which blocks and relocated records have timestamps.
pub(crate) const WITH_TIMES: u32 = 2;

/// The first format version in which the records of a block may be compressed.
pub(crate) const WITH_COMPRESSION: u32 = 2;

/// Where the data of a segment begins in its file: after the generation page and the header page.
pub const DATA_START: u64 = 2 * PAGE as u64;

/// Size of the pages before the data, and of a superblock slot.
pub const PAGE: usize = 4096;

/// The suffix of an incomplete file, which an interrupted open, snapshot or repair may leave
/// behind.
pub(crate) const TEMPORARY: &str = ".tmp";

/// The infix, before [`TEMPORARY`], of the files that an interrupted undo of a repair leaves
/// behind.
pub(crate) const UNDO: &str = ".undo";

/// The empty file that is in a log's directory while an undo has restored only some of its files.
pub(crate) const UNFINISHED_UNDO: &str = "unfinished.undo.tmp";

/// The reason why decoding failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Invalid {
    /// All bytes of the header are zero: nothing was ever written here.
    Unwritten,
    /// The checksum does not match, or there are too few bytes.
    Checksum,
    /// The checksum matches, but a field has a value that this version does not know.
    Field,
    /// The checksum matches, but the version is newer.
    Version(u32),
}

/// The identity mixed into every checksum of one generation of a segment file.
///
/// Each generation has a new random salt, so a block left by an earlier generation fails its
/// checksum even if it has the same position and size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    seed: u64,
}

impl Identity {
    /// The identity of one generation (one use) of a segment file, from the log's UUID and that
    /// generation's salt.
    #[must_use]
    pub fn new(uuid: LogUuid, salt: u64) -> Self {
        let raw = u128::from_le_bytes(uuid.0);
        #[allow(clippy::cast_possible_truncation)] // the two halves of the identity
        let low = raw as u64;
        let high = (raw >> 64) as u64;
        Identity { seed: mix(low ^ mix(high ^ mix(salt))) }
    }

    /// The checksum mask for `lsn`: the value that the checksum of a structure at `lsn` is XORed
    /// with.
    ///
    /// Applying the mask is a single XOR, so a record can be checksummed on the submitting thread,
    /// before its LSN is known, and masked later.
    #[inline]
    #[must_use]
    pub fn mask(&self, lsn: Lsn) -> u32 {
        let z = mix(self.seed ^ lsn.get());
        #[allow(clippy::cast_possible_truncation)] // the upper half, chosen
        let upper = (z >> 32) as u32;
        upper
    }
}

/// A bijection of 64 bits in which every input bit reaches every output bit (the finaliser of
/// `SplitMix64`).
#[inline]
fn mix(x: u64) -> u64 {
    let z = x.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// The CRC-32 (IEEE, as in zlib) of `bytes`.
// Inlining this would put three calls at each call site instead of one.
#[inline(never)]
#[must_use]
pub fn crc32(bytes: &[u8]) -> u32 {
    let Some(new) = NEW_HASHER.get() else { return first_crc32(bytes) };
    let mut hasher = new.clone();
    hasher.update(bytes);
    hasher.finalize()
}

/// Creating a hasher detects the CPU's features, which takes longer than checksumming a header.
static NEW_HASHER: OnceLock<crc32fast::Hasher> = OnceLock::new();

/// A function of its own, so that [`crc32`] needs no stack frame.
#[cold]
#[inline(never)]
fn first_crc32(bytes: &[u8]) -> u32 {
    NEW_HASHER.get_or_init(crc32fast::Hasher::new);
    crc32fast::hash(bytes)
}

/// `n` rounded up to a multiple of `align`, a power of two.
#[inline]
#[must_use]
pub(crate) const fn align_up(n: u64, align: u64) -> u64 {
    n.saturating_add(align - 1) & !(align - 1)
}

/// Checks the prefix that a generation page and a superblock slot share: the checksum of the first
/// `len` bytes, the magic number and the version. Returns the log's UUID and the version. This
/// checksum is not masked, because the log's identity is not known yet.
fn check_page(page: &[u8; PAGE], magic: u32, len: usize) -> Result<(LogUuid, u32), Invalid> {
    if is_zero(page) {
        return Err(Invalid::Unwritten);
    }
    let (_, covered) = page.split_at(len).0.split_at(4);
    if LE::read_u32(&page[..4]) != crc32(covered) || LE::read_u32(&page[4..8]) != magic {
        return Err(Invalid::Checksum);
    }
    let version = LE::read_u32(&page[8..12]);
    if !(1..=NEWEST_VERSION).contains(&version) {
        return Err(Invalid::Version(version));
    }
    let mut uuid = [0; 16];
    uuid.copy_from_slice(&page[16..32]);
    Ok((LogUuid(uuid), version))
}

/// Whether all bytes are zero.
#[must_use]
pub(crate) fn is_zero(bytes: &[u8]) -> bool {
    // Recovery scans all unused space with this. Large arrays are compared by the C library, which
    // is fast in an unoptimized build too.
    let (many, rest) = bytes.as_chunks::<1024>();
    let (few, rest) = rest.as_chunks::<16>();
    many.iter().all(|c| c == &[0; 1024])
        && few.iter().all(|c| u128::from_ne_bytes(*c) == 0)
        && rest.iter().all(|b| *b == 0)
}

/// Strips trailing zeros.
#[must_use]
pub fn trim_zeros(bytes: &[u8]) -> &[u8] {
    // Recovery strips all unused space with this, so it tests large chunks first.
    let bytes = trim_zero_chunks::<128>(trim_zero_chunks::<1024>(bytes));
    bytes.split_at(bytes.iter().rposition(|b| *b != 0).map_or(0, |last| last + 1)).0
}

/// Strips trailing chunks of `N` zeros. `N` is a multiple of 8.
fn trim_zero_chunks<const N: usize>(bytes: &[u8]) -> &[u8] {
    let (_, chunks) = bytes.as_rchunks::<N>();
    let zeros = chunks.iter().rev().take_while(|chunk| *chunk == &[0; N]).count() * N;
    bytes.split_at(bytes.len() - zeros).0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crc_is_the_ieee_one() {
        assert_eq!(crc32(b"123456789"), 0xCBF4_3926);
    }

    #[test]
    fn trailing_zeros_of_any_length_are_stripped() {
        for last in 0..2400 {
            let mut bytes = vec![0; 2400];
            bytes[last] = 1;
            assert_eq!(trim_zeros(&bytes).len(), last + 1);
        }
        assert!(trim_zeros(&[0; 2400]).is_empty());
    }

    #[test]
    fn masks_differ_by_log_generation_and_lsn() {
        let a = LogUuid([1; 16]);
        let b = LogUuid([2; 16]);
        let base = Identity::new(a, 7).mask(Lsn::new(64));
        assert_ne!(base, Identity::new(b, 7).mask(Lsn::new(64)));
        assert_ne!(base, Identity::new(a, 8).mask(Lsn::new(64)));
        assert_ne!(base, Identity::new(a, 7).mask(Lsn::new(72)));
        assert_eq!(base, Identity::new(a, 7).mask(Lsn::new(64)));
    }

    #[test]
    fn zero_means_every_byte() {
        let mut bytes = [0u8; 300];
        assert!(is_zero(&bytes) && trim_zeros(&bytes).is_empty());
        for i in 0..bytes.len() {
            bytes[i] = 1;
            assert!(!is_zero(&bytes), "byte {i}");
            assert_eq!(trim_zeros(&bytes), &bytes[..=i]);
            bytes[i] = 0;
        }
    }
}
