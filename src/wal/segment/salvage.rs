//! [`Salvage`]: iterates over a segment's records, skipping corrupt ranges.
//!
//! The next valid block after a corrupt one can be found by searching, because each block header
//! has its own checksum, masked with its LSN.

use super::verify_blocks::{Landmark, search_range};
use super::{RecordHead, Segment};
use crate::error::{Error, Result};
use crate::format::block::{BLOCK_HEADER, BlockHeader};
use crate::lsn::Lsn;
use std::ops::Range;

/// The headers of a segment's records, with one error for each corrupt range. See
/// [`SegmentReader::salvage`](super::SegmentReader::salvage).
#[derive(Debug)]
#[doc(hidden)]
pub struct Salvage<'a> {
    segment: &'a Segment,
    limit: Lsn,
    at: Lsn,
    in_block: Option<Range<Lsn>>,
    good: GoodBlocks,
    blocks: u64,
}

impl<'a> Salvage<'a> {
    pub(crate) fn new(segment: &'a Segment, limit: Lsn) -> Self {
        Salvage { segment, limit, at: segment.first_lsn(), in_block: None, good: GoodBlocks(None), blocks: 0 }
    }

    /// Number of blocks so far with a valid header.
    #[must_use]
    pub fn blocks(&self) -> u64 {
        self.blocks
    }

    /// Advances to the next block. An error describes a corrupt range that was skipped.
    fn next_block(&mut self) -> Result<()> {
        let from = self.at;
        match self.segment.read_block_seen(from, self.limit) {
            Ok(header) => {
                let start = from.plus(BLOCK_HEADER as u64);
                self.in_block = Some(start..start.plus(u64::from(header.body_len)));
                self.blocks += 1;
                self.at = from.plus(header.padded_len(self.segment.generation.block_align));
                Ok(())
            }
            Err(Error::Corruption(c)) => {
                self.at = self.limit;
                self.at = self.good.after(from, self.segment, self.limit)?;
                Err(self.segment.damage(from, self.at, c.reason).into())
            }
            Err(e) => {
                self.at = self.limit;
                Err(e)
            }
        }
    }
}

/// The LSNs of the valid blocks after the first corruption, in ascending order. Computed once, on
/// demand.
#[derive(Debug, Default)]
pub(crate) struct GoodBlocks(Option<Vec<Lsn>>);

impl GoodBlocks {
    /// The first valid block after `from`, or `limit`.
    pub(crate) fn after(&mut self, from: Lsn, segment: &Segment, limit: Lsn) -> Result<Lsn> {
        let good = match &mut self.0 {
            Some(good) => good,
            none => none
                .insert(good_blocks(segment, from..Lsn::MAX)?.into_iter().map(|block| block.lsn).collect()),
        };
        let next = good.get(good.partition_point(|at| *at <= from)).copied();
        Ok(next.unwrap_or(limit).min(limit))
    }
}

/// The headers of the valid blocks in `lsns`. A partial block's header is as stored, and may
/// not cover all records.
fn good_blocks(segment: &Segment, lsns: Range<Lsn>) -> Result<Vec<BlockHeader>> {
    let mut good = Vec::new();
    search_range(&*segment.file, &segment.generation, lsns, |seen| {
        if let Landmark::Block(header) = seen {
            good.push(header);
        }
    })
    .map_err(Error::at("read", &segment.path))?;
    Ok(good)
}

/// The header of the segment's last valid block, even if there is corruption before it.
pub(crate) fn last_block(segment: &Segment) -> Result<Option<BlockHeader>> {
    // The search goes backwards in steps, so that it does not read the blocks before the last one.
    const STEP: u64 = 2 << 20;
    for step in (0..=segment.generation.capacity.min(segment.file_bytes()) / STEP).rev() {
        let start = segment.first_lsn().plus(step * STEP);
        if let Some(last) = good_blocks(segment, start..start.plus(STEP))?.pop() {
            let grown = segment.any_block_header(last.lsn)?.unwrap_or(last);
            segment.note_seen(&grown);
            return Ok(Some(grown));
        }
    }
    Ok(None)
}

/// The end of the segment's last valid block, even if there is corruption before it.
pub(crate) fn last_block_end(segment: &Segment) -> Result<Lsn> {
    let end = |last: BlockHeader| last.end(segment.generation.block_align).min(segment.limit());
    Ok(last_block(segment)?.map_or(segment.first_lsn(), end))
}

impl Iterator for Salvage<'_> {
    type Item = Result<RecordHead>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            // After the first invalid record header in a block, it is unknown where records start
            // in it.
            if let Some(Range { start: at, end }) = self.in_block.take().filter(|rest| !rest.is_empty()) {
                let found = self.segment.read_head(at, end);
                self.in_block = match &found {
                    Ok((_, next)) => Some(*next..end),
                    // In a compressed block, the records after a corrupt piece are still readable.
                    Err(Error::Corruption(damage)) if damage.lsns.end > at => Some(damage.lsns.end..end),
                    Err(_) => None,
                };
                return Some(found.map(|(head, _)| head));
            }
            if self.at >= self.limit {
                return None;
            }
            if let Err(e) = self.next_block() {
                return Some(Err(e));
            }
        }
    }
}
