//! The readable segments of a corrupt log, in order, and the places where segments are missing.
//!
//! ```text
//!   oldest ── 4 ── 5      gap      7 ── 8      gap
//!                    7 names 6 as its          the superblock proves
//!                    predecessor               a later LSN durable
//! ```
//!
//! [`Prefix`](super::Prefix) ends at the first corruption. This module continues after it, so that
//! a higher layer can keep what the later segments hold. It only reads.

use std::sync::Arc;

use super::broken_chain::{Unchained, UnchainedSegment};
use super::find_corruption::{proven_by, walk};
use super::flipped_bit::has_flipped_bit;
use super::intact_segments::IntactSegments;
use crate::error::Result;
use crate::format::superblock::Superblock;
use crate::io::Disk;
use crate::lsn::{Lsn, SegmentId};
use crate::wal::options::ReadMode;
use crate::wal::segment::{Blocks, Segment, load_footer};

/// A readable segment, which may have corrupt blocks.
#[derive(Debug)]
pub(crate) struct SalvagedSegment {
    pub(crate) segment: Arc<Segment>,
    pub(crate) end: Lsn,
    /// Whether its header page is valid.
    pub(crate) has_header: bool,
    /// Whether records are missing directly before this segment.
    pub(crate) follows_gap: bool,
}

impl SalvagedSegment {
    /// The end of the segment's first blocks, as far as they are valid and end at or below `lsn`.
    pub(crate) fn end_of_blocks_before(&self, lsn: Lsn) -> Lsn {
        end_of_blocks(&self.segment, self.segment.first_lsn(), lsn)
    }
}

fn end_of_blocks(segment: &Segment, start: Lsn, limit: Lsn) -> Lsn {
    let mut blocks = Blocks::new(segment, start, segment.limit());
    let mut end = start;
    while blocks.next().is_some_and(|block| block.is_ok()) && blocks.position() <= limit {
        end = blocks.position();
    }
    end
}

/// All readable segments of a log.
#[derive(Debug)]
pub(crate) struct SalvagedChain {
    /// Oldest first.
    pub(crate) segments: Vec<SalvagedSegment>,
    /// The segment that the first one names as its predecessor.
    pub(crate) predecessor: Option<SegmentId>,
    /// Whether records are missing after the last segment.
    pub(crate) ends_in_gap: bool,
    /// The highest segment id that may be in use.
    pub(crate) highest_id: SegmentId,
    /// No record of the log is known to have had this LSN or a higher one.
    pub(crate) lsn_limit: Lsn,
}

impl SalvagedChain {
    pub(crate) fn read(
        disk: &Arc<dyn Disk>,
        sb: &Superblock,
        intact: &IntactSegments,
    ) -> Result<SalvagedChain> {
        let files = Unchained::read(disk, sb, intact)?;
        let mut found: Vec<UnchainedSegment> = files.chain().into_iter().cloned().collect();
        let lacks_blocks = match found.last_mut() {
            Some(newest) => settle_end(newest, sb, intact)?,
            None => sb.durable > Lsn::ZERO,
        };
        let ends_in_gap = lacks_blocks || lacks_newest_files(&files, &found, sb)?;
        let mut segments = Vec::new();
        let mut earlier = None;
        for one in &found {
            if let Some(footer) = load_footer(&one.segment, one.end, ReadMode::Pread)?
                && one.ended.is_none_or(|ended| ended.digest == footer.footer.digest)
            {
                one.segment.set_footer(footer);
            }
            segments.push(SalvagedSegment {
                segment: Arc::clone(&one.segment),
                end: one.end,
                has_header: one.header.is_some(),
                follows_gap: one.follows_gap(earlier, sb.oldest),
            });
            earlier = Some(one);
        }
        let predecessor = found.first().and_then(UnchainedSegment::predecessor).map(|named| named.id);
        let Unchained { highest_id, lsn_limit, .. } = files;
        Ok(SalvagedChain { segments, predecessor, ends_in_gap, highest_id, lsn_limit })
    }
}

/// Whether a file that is no part of the chain may have held the log's last records.
fn lacks_newest_files(files: &Unchained, chain: &[UnchainedSegment], sb: &Superblock) -> Result<bool> {
    let newest = chain.last().map(|newest| newest.segment.id());
    let end = chain.last().map(|newest| newest.end);
    for file in files.loose.iter().filter(|file| file.id() > newest) {
        // A crash can keep a first block and lose its header. That is only a torn tail.
        if file.has_header || file.proven()? > end {
            return Ok(true);
        }
    }
    // Recovery rewrites only a segment without a durable block, so the superblock never names it.
    let is_lost = |one: &UnchainedSegment| {
        let id = one.segment.id();
        match chain.get(chain.partition_point(|kept| kept.segment.id() < id)) {
            Some(kept) if kept.segment.id() == id => false,
            Some(later) => !later.is_rewrite_of(one) || sb.newest == Some(id),
            None => true,
        }
    };
    Ok(files.lacks_ready_file || sb.newest > newest || files.segments.iter().any(is_lost))
}

/// Ends the newest segment before its torn tail, as an open would. Returns whether any evidence
/// proves later records durable.
fn settle_end(newest: &mut UnchainedSegment, sb: &Superblock, intact: &IntactSegments) -> Result<bool> {
    let segment = Arc::clone(&newest.segment);
    // A footer is written only after the successor has a durable block, and only a file that is
    // getting its footer is shorter than its capacity.
    if load_footer(&segment, newest.end, ReadMode::Pread)?.is_some() {
        return Ok(true);
    }
    let is_short = segment.file_bytes() < segment.offset(segment.limit());
    let first_block = (sb.newest == Some(segment.id())).then(|| segment.first_lsn().plus(1));
    let mut proven = sb.durable.max(first_block.unwrap_or_default());
    let mut damage = Vec::new();
    // An intact segment has no evidence beyond its own end.
    let scan = newest.previous().and_then(|previous| intact.newest(&segment, previous, proven));
    if scan.is_none_or(|scan| scan.end != newest.end) {
        proven = proven.max(proven_by(&segment, newest.previous())?);
        damage = walk(&segment, newest.previous(), newest.end, None)?.damage;
    }
    if let Some(torn) = damage.iter().map(|damage| damage.lsns.start).find(|lsn| *lsn >= proven) {
        // The blocks from `proven` on are intact up to the torn one.
        newest.end = end_of_blocks(&segment, proven.max(segment.first_lsn()), torn);
    }
    // A torn write does not flip a single bit, so that block was probably acknowledged.
    if newest.end < segment.limit() && has_flipped_bit(&segment, newest.end)? {
        return Ok(true);
    }
    let is_closed = sb.newest == Some(segment.id()) && sb.durable == newest.end && !sb.awaits_records();
    Ok(proven > newest.end || (is_short && !is_closed))
}
