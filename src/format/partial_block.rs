//! The format of partial blocks: blocks in the page cache that are not yet synced and can still
//! grow.
//!
//! ```text
//!  header (kind 3) | records that it covers | more records ... | trailer, 24 bytes
//!                                                               0  u32 checksum of 4..24, masked with its LSN
//!                                                               4  u32 magic "SWTA"
//!                                                               8  u64 LSN of the block
//!                                                              16  u32 body length so far
//!                                                              20  u32 number of records so far
//! ```
//!
//! A batch that joins the block overwrites the trailer and ends with a new one, so each batch takes
//! a single write. A killed process may leave a write half done if it crosses a page boundary.
//! Before such a write, the header is therefore updated to cover all existing records.

use byteorder::{ByteOrder as _, LittleEndian as LE};

use super::block::BLOCK_HEADER;
use super::{Identity, crc32};
use crate::lsn::Lsn;

/// The size of a trailer in bytes.
pub const TRAILER: usize = 24;

const MAGIC: u32 = u32::from_le_bytes(*b"SWTA");

/// The trailer of a partial block, which gives the extent of its complete records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trailer {
    /// Size in bytes of the block's complete records.
    pub body_len: u32,
    /// The number of the block's complete records.
    pub records: u32,
}

impl Trailer {
    /// Encodes the trailer that follows the last record of the block at `block`.
    #[must_use]
    pub fn encode(&self, identity: &Identity, block: Lsn) -> [u8; TRAILER] {
        let mut b = [0; TRAILER];
        LE::write_u32(&mut b[4..8], MAGIC);
        LE::write_u64(&mut b[8..16], block.get());
        LE::write_u32(&mut b[16..20], self.body_len);
        LE::write_u32(&mut b[20..24], self.records);
        let crc = crc32(&b[4..]) ^ identity.mask(self.lsn(block));
        LE::write_u32(&mut b[..4], crc);
        b
    }

    /// Decodes a trailer from the start of `bytes`, which lie at offset `at` within the block.
    #[must_use]
    pub(crate) fn decode(bytes: &[u8], identity: &Identity, block: Lsn, at: usize) -> Option<Self> {
        let b = bytes.first_chunk::<TRAILER>()?;
        let trailer = Trailer { body_len: LE::read_u32(&b[16..20]), records: LE::read_u32(&b[20..24]) };
        let is_one = LE::read_u32(&b[4..8]) == MAGIC
            && LE::read_u64(&b[8..16]) == block.get()
            && BLOCK_HEADER + trailer.body_len as usize == at
            && LE::read_u32(&b[..4]) == crc32(&b[4..]) ^ identity.mask(trailer.lsn(block));
        is_one.then_some(trailer)
    }

    fn lsn(&self, block: Lsn) -> Lsn {
        block.plus(BLOCK_HEADER as u64 + u64::from(self.body_len))
    }
}
