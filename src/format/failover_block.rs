//! The file in which a failover to the other disk saves a copy of the last durable block of the
//! segment that it abandons.
//!
//! ```text
//!  0  [4]  magic, whose last byte is the version of this file
//!  4  u32  checksum of everything after it
//!  8  u64  the block's LSN
//! 16       the block's range of the segment file
//! ```
//!
//! The block's own masked checksums bind the copy to one generation of one segment.

use super::crc32;
use super::segment::parse_file_name;
use crate::lsn::Lsn;

const MAGIC: [u8; 4] = *b"SWB1";
const SUFFIX: &str = ".last";

/// The name of the file that holds a failover's copy of the last durable block of the segment file
/// `segment`.
pub(crate) fn file_name(segment: &str) -> String {
    format!("{segment}{SUFFIX}")
}

/// The name of the segment file that `name` is a copy for, if it is the name of a copy.
pub(crate) fn segment_of(name: &str) -> Option<&str> {
    name.strip_suffix(SUFFIX).filter(|segment| parse_file_name(segment).is_some())
}

pub(crate) fn encode(lsn: Lsn, block: &[u8]) -> Vec<u8> {
    let body = [&lsn.get().to_le_bytes(), block].concat();
    [&MAGIC[..], &crc32(&body).to_le_bytes(), &body].concat()
}

/// The LSN and the bytes of the block, or `None` if the file is torn.
pub(crate) fn decode(file: &[u8]) -> Option<(Lsn, &[u8])> {
    let (checksum, body) = file.strip_prefix(&MAGIC)?.split_first_chunk()?;
    let (lsn, block) = body.split_first_chunk()?;
    (crc32(body) == u32::from_le_bytes(*checksum)).then(|| (Lsn::new(u64::from_le_bytes(*lsn)), block))
}
