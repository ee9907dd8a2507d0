//! Tells a block with one flipped bit from a torn write.
//!
//! A torn write leaves whole sectors as they were before. A block that passes all its checks once a
//! single bit is inverted may have been acknowledged, if that bit's sector was written. In a
//! recycled file only a header shows that, because an older payload can be almost the same.

use std::ops::Range;

use crate::error::{CorruptionReason, Error, Result};
use crate::format::block::{BLOCK_HEADER, BlockHeader, BlockKind};
use crate::format::record::RecordHeader;
use crate::format::{Identity, crc32, is_zero};
use crate::io::read_full_at;
use crate::lsn::Lsn;
use crate::util::size_conversions::{at_most, in_memory};
use crate::wal::segment::{BlockCorruption, Segment, check_block, compressed_pieces, examine_block};

/// The smallest unit that a device writes atomically.
const SECTOR: usize = 512;

/// A larger block is not examined, which bounds the time of recovery.
const MAX_BLOCK: usize = 16 << 20;

/// Covers a record's header, or the table of a compressed block with up to four pieces.
const HEADER_BYTES: usize = 64;

/// The reflected polynomial of CRC-32.
const POLYNOMIAL: u32 = 0xedb8_8320;

/// Whether the invalid block at `lsn` is a synced data block, apart from one bit.
pub(super) fn has_flipped_bit(segment: &Segment, lsn: Lsn) -> Result<bool> {
    let identity = &segment.identity;
    let decode = |bytes: &[u8]| BlockHeader::decode(bytes.first_chunk()?, identity, lsn).ok();
    let mut head = read(segment, lsn, BLOCK_HEADER)?;
    let in_header = match decode(&head) {
        None => find_bit(&mut head, 0, |bytes| decode(bytes).is_some()),
        Some(_) => None,
    };
    if let Some(bit) = in_header {
        invert(&mut head, bit);
    }
    let Some(header) = decode(&head).filter(|header| header.kind == BlockKind::Data) else {
        return Ok(false);
    };
    let len = at_most(MAX_BLOCK, header.padded_len(segment.generation.block_align));
    let mut block = read(segment, lsn, len)?;
    let Some(bit) = in_header.or_else(|| find_bit_in_body(&mut block, &header, identity)) else {
        return Ok(false);
    };
    // The only bit that was to be set in an unwritten sector looks like a flipped one.
    let sector = sector_around(segment.offset(lsn), bit / 8, block.len());
    if block.get(sector.clone()).is_none_or(is_zero) {
        return Ok(false);
    }
    invert(&mut block, bit);
    let is_written = !segment.generation.recycled || has_header(&block, &header, identity, &sector);
    Ok(is_written && check_block(&block, &header, identity).is_ok())
}

/// Whether this part of a block holds a whole header, whose checksum fits no earlier use of a file.
fn has_header(block: &[u8], header: &BlockHeader, identity: &Identity, part: &Range<usize>) -> bool {
    let mut has_record_header = false;
    // It fails for a compressed block, which shows no record's header.
    let examined = examine_block(block, header, identity, |at, record, _| {
        has_record_header |= part.start <= at && at + record.header_len() <= part.end;
        !has_record_header
    });
    (part.start == 0 && BLOCK_HEADER <= part.end) || (examined.is_ok() && has_record_header)
}

/// Up to `len` bytes at `lsn`, fewer at the end of the file.
fn read(segment: &Segment, lsn: Lsn, len: usize) -> Result<Vec<u8>> {
    let offset = segment.offset(lsn);
    let mut bytes = vec![0; at_most(len, segment.file_bytes().saturating_sub(offset))];
    let got = read_full_at(&*segment.file, &mut bytes, offset).map_err(Error::at("read", &segment.path))?;
    bytes.truncate(got);
    Ok(bytes)
}

/// The part of a block that shares a sector with its byte `at`. The block is at `offset` in its
/// file.
fn sector_around(offset: u64, at: usize, block_len: usize) -> Range<usize> {
    let into_sector = in_memory(offset.saturating_add(at as u64) % SECTOR as u64);
    at.saturating_sub(into_sector)..block_len.min(at + SECTOR - into_sector)
}

fn invert(bytes: &mut [u8], bit: usize) {
    if let Some(byte) = bytes.get_mut(bit / 8) {
        *byte ^= 1 << (bit % 8);
    }
}

/// The bit of the header at `at` whose inversion makes it valid. Leaves the bytes unchanged.
fn find_bit(bytes: &mut [u8], at: usize, is_valid: impl Fn(&[u8]) -> bool) -> Option<usize> {
    let end = bytes.len().min(at + HEADER_BYTES);
    if is_zero(bytes.get(at..end)?) {
        return None;
    }
    (8 * at..8 * end).find(|bit| {
        invert(bytes, *bit);
        let is_found = is_valid(bytes);
        invert(bytes, *bit);
        is_found
    })
}

/// The bit whose inversion would remove the first corruption after the block's header.
fn find_bit_in_body(block: &mut [u8], header: &BlockHeader, identity: &Identity) -> Option<usize> {
    let BlockCorruption { at, reason } = check_block(block, header, identity).err()?;
    let lsn = header.lsn.plus(at);
    let at = in_memory(at);
    match reason {
        CorruptionReason::RecordHeader => find_bit(block, at, |block| {
            let is_record =
                block.get(at..).is_some_and(|rest| RecordHeader::decode(rest, identity, lsn).is_ok());
            is_record
                || (at == BLOCK_HEADER && matches!(compressed_pieces(block, header, identity), Some(Ok(_))))
        }),
        CorruptionReason::Payload => {
            let payload = payload_at(block, header, identity, at)?;
            Some(8 * at + locate_by_checksum(block.get(at..at + payload.len)?, payload.crc)?)
        }
        CorruptionReason::Padding => {
            let (at, byte) = block.iter().enumerate().skip(at).find(|(_, byte)| **byte != 0)?;
            Some(8 * at + byte.trailing_zeros() as usize)
        }
        _ => None,
    }
}

/// The stored length and checksum of a record's payload, or of a compressed piece.
struct Payload {
    len: usize,
    crc: u32,
}

fn payload_at(block: &[u8], header: &BlockHeader, identity: &Identity, at: usize) -> Option<Payload> {
    if let Some(pieces) = compressed_pieces(block, header, identity) {
        let piece = pieces.ok()?.into_iter().find(|piece| piece.at == at)?;
        return Some(Payload { len: piece.stored, crc: piece.crc() });
    }
    let mut payload = None;
    let examined = examine_block(block, header, identity, |_, record, corruption| {
        payload = corruption.map(|_| Payload { len: record.payload_len as usize, crc: record.payload_crc });
        payload.is_none()
    });
    examined.ok().and(payload)
}

/// The bit whose inversion gives `bytes` the checksum `crc`. A CRC is linear, so the change that
/// one bit causes depends only on its distance from the end.
fn locate_by_checksum(bytes: &[u8], crc: u32) -> Option<usize> {
    let wanted = crc32(bytes) ^ crc;
    let mut change: u32 = 1;
    (0..8 * bytes.len()).rev().find(|_| {
        change = (change >> 1) ^ if change & 1 == 1 { POLYNOMIAL } else { 0 };
        change == wanted
    })
}
