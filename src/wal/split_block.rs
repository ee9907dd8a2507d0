//! Truncation in the middle of a block, for a log that is restored from an archive.

use crate::format::block::{BLOCK_HEADER, BlockHeader};
use crate::format::record::RecordHeader;
use crate::format::segment::{Generation, Predecessor, SegmentHeader};
use crate::lsn::Lsn;
use crate::util::random::random_u64;
use crate::util::size_conversions::{in_header, in_memory};
use crate::wal::segment::{check_block, decompress_block, move_block};

/// The bytes of a block of the segment `generation`, uncompressed. `None` if they are corrupt.
#[doc(hidden)]
#[must_use]
pub fn uncompressed_block(generation: &Generation, header: &BlockHeader, block: Vec<u8>) -> Option<Vec<u8>> {
    decompress_block(block, header, &generation.identity()).ok()
}

/// A new segment that holds the first records of a block, at their original LSNs.
#[derive(Debug)]
#[doc(hidden)]
pub struct SplitBlock {
    /// The new segment.
    pub generation: Generation,
    /// The contents of the new segment's file, up to the end of the block.
    pub bytes: Vec<u8>,
    /// The LSN after the last record.
    pub records_end: Lsn,
}

impl SplitBlock {
    /// Keeps the records of `block` that begin below `below`. The block lies in the segment `old`,
    /// whose predecessor is `before`. Returns `None` if the block is corrupt or no record is left.
    #[must_use]
    pub fn new(
        old: &Generation,
        before: Option<Predecessor>,
        header: &BlockHeader,
        block: Vec<u8>,
        below: Lsn,
    ) -> Option<SplitBlock> {
        let identity = old.identity();
        check_block(&block, header, &identity).ok()?;
        let mut block = decompress_block(block, header, &identity).ok()?;
        let mut len = BLOCK_HEADER;
        let mut records = 0;
        while records < header.records && header.lsn.plus(len as u64) < below {
            let record =
                RecordHeader::decode(block.get(len..)?, &identity, header.lsn.plus(len as u64)).ok()?;
            len += in_memory(record.padded_len());
            records += 1;
        }
        let kept = BlockHeader { body_len: in_header(len - BLOCK_HEADER), records, ..*header };
        block.truncate(len);
        block.resize(in_memory(kept.padded_len(old.block_align)), 0);
        // The new segment replaces the old one if `block` was the old one's first block, and
        // follows it otherwise.
        let (id, predecessor) = match header.lsn == old.first_lsn {
            true => (old.id, before),
            false => {
                (old.id.next(), Some(Predecessor { id: old.id, end: header.lsn, digest: header.previous }))
            }
        };
        let salt = random_u64();
        let first_lsn = header.lsn;
        let generation =
            Generation { id, salt, first_lsn, recycled: false, before: None, shrunk: None, ..*old };
        move_block(&mut block, kept, &identity, &generation.identity(), header.previous);
        let durable = predecessor.map_or(header.durable, |predecessor| predecessor.end);
        let page = SegmentHeader { id, first_lsn, salt, predecessor, durable }.encode(old.uuid);
        let bytes = [&generation.encode()[..], &page, &block].concat();
        (records > 0).then_some(SplitBlock { generation, bytes, records_end: kept.records_end() })
    }
}
