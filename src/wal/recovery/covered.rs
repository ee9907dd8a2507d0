//! Scans past the corruption that a plain log's checkpoint covers.
//!
//! No replay reads those bytes, so they must cost neither the open nor a later record. Everything
//! from the start of the replay on is verified as in any other log.

use std::sync::Arc;

use super::scan::{BlockBoundary, Scan, scan, scan_from};
use super::segment_catalog::ChainSegment;
use crate::error::{Error, Result};
use crate::format::block::BlockHeader;
use crate::format::segment::Predecessor;
use crate::lsn::Lsn;
use crate::wal::codec::Decoder;
use crate::wal::parallel::Cores;
use crate::wal::segment::{Segment, SegmentReader};

/// Like [`scan`], but resumes at `covered` if an earlier byte is corrupt or unreadable. `end` is
/// what the successor of a sealed segment records about it.
pub(super) fn scan_uncovered(
    member: &ChainSegment,
    end: Option<&Predecessor>,
    cores: Cores,
    covered: Lsn,
) -> Result<Scan> {
    let segment = &member.segment;
    let end_lsn = end.map(|end| end.end);
    let whole = scan(segment, member.header.previous_digest(), end_lsn, cores);
    let needed = end_lsn.map_or(covered, |end| end.min(covered));
    if needed <= segment.first_lsn() || whole.as_ref().is_ok_and(|whole| whole.end >= needed) {
        return whole;
    }
    let start = match end {
        Some(end) if end.end <= covered => Some(BlockBoundary { lsn: end.end, digest: end.digest }),
        _ => first_needed_block(segment, covered)?,
    };
    match start {
        Some(start) => scan_from(segment, start, end_lsn, cores, None),
        None => whole,
    }
}

/// The first block boundary at or after `covered`. `None` if a record in between is corrupt, or if
/// the segment does not reach that far.
fn first_needed_block(segment: &Arc<Segment>, covered: Lsn) -> Result<Option<BlockBoundary>> {
    if covered > segment.limit() {
        return Ok(None);
    }
    let align = segment.generation.block_align;
    let after = |block: BlockHeader| BlockBoundary {
        lsn: block.end(align),
        digest: BlockHeader::digest(&block.encode(&segment.identity)),
    };
    match block_around(segment, covered)? {
        Some(block) if block.lsn == covered => {
            Ok(Some(BlockBoundary { lsn: covered, digest: block.previous }))
        }
        // The checkpoint is in the middle of a group commit.
        Some(block) => {
            let reader = SegmentReader::new(Arc::clone(segment), block.end(align), Decoder::new());
            Ok(unless_corrupt(reader.verify_from(covered))?.map(|_| after(block)))
        }
        // The log ends here, or the evidence will show that a needed block is corrupt. Only the
        // segment's successor keeps the digest, and it is not compared if the block stays corrupt.
        None if covered.since(segment.first_lsn()).is_multiple_of(align.into()) => {
            let last = block_around(segment, Lsn::new(covered.get() - 1))?;
            Ok(Some(BlockBoundary { lsn: covered, digest: last.map_or(0, |last| after(last).digest) }))
        }
        None => Ok(None),
    }
}

/// The header of the block that contains `lsn`, if it is valid.
fn block_around(segment: &Segment, lsn: Lsn) -> Result<Option<BlockHeader>> {
    if lsn >= segment.limit() {
        return Ok(None);
    }
    unless_corrupt(segment.read_block_header(segment.seek_block(lsn)?, segment.limit()))
}

fn unless_corrupt<T>(read: Result<T>) -> Result<Option<T>> {
    match read {
        Ok(value) => Ok(Some(value)),
        Err(Error::Corruption(_)) => Ok(None),
        Err(e) => Err(e),
    }
}
