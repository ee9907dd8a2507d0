//! Block timestamps, and binary search for a time within a segment.
//!
//! **Invariant.** Timestamps never decrease within a segment, even if the clock does. The first
//! block at or after a time can therefore be found by binary search. The search can start at any
//! position, because a block's checksum is masked with its LSN.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use super::block_lookup::{Located, MAX_UNREADABLE};
use super::{Segment, SegmentReader, StoredRecord};
use crate::error::Result;
use crate::format::WITH_TIMES;
use crate::format::block::{BLOCK_HEADER, BlockHeader};
use crate::lsn::Lsn;

/// Below this many bytes, the search scans blocks sequentially.
const NEAR: u64 = 64 << 10;

/// The timestamps of the blocks that have been looked up. Finding a record's block
/// takes several reads, and the records of many groups share each block.
#[derive(Debug, Default)]
pub(crate) struct BlockTimes {
    /// By the LSN of the block.
    known: BTreeMap<Lsn, BlockTime>,
    /// A lower bound for the timestamps that are reported.
    earliest: u32,
}

#[derive(Clone, Copy, Debug)]
struct BlockTime {
    end: Lsn,
    time: u32,
}

impl BlockTimes {
    /// An empty cache that reports no timestamp before `earliest`, in seconds since 1970.
    #[must_use]
    pub(crate) fn after(earliest: u32) -> Self {
        BlockTimes { earliest, ..BlockTimes::default() }
    }

    /// The timestamp of the block at `lsn`, if it was looked up, or lies between two equal ones in
    /// its segment. A busy log writes thousands of blocks in a second, so few are ever looked up.
    fn get(&self, lsn: Lsn, segment: &Segment) -> Option<u32> {
        let before = self.known.range(..=lsn).next_back().filter(|(start, _)| segment.holds(**start));
        let before = before.map(|(_, block)| block);
        if let Some(block) = before.filter(|block| lsn < block.end) {
            return Some(block.time);
        }
        let after = self.known.range(lsn..).next().filter(|(start, _)| segment.holds(**start));
        let (first, last) = segment.footer().map_or((0, 0), |loaded| loaded.footer.times);
        let lowest = before.map_or(first, |block| block.time);
        let highest = after.map_or(last, |(_, block)| block.time);
        // An unknown timestamp bounds nothing.
        (lowest == highest && lowest > 0).then_some(lowest)
    }

    fn reported(&self, time: u32) -> u32 {
        if time == 0 { 0 } else { time.max(self.earliest) }
    }
}

impl SegmentReader {
    /// When the last block of this segment was written, in seconds since 1970; 0 if that is not
    /// known.
    #[must_use]
    pub(crate) fn last_time(&self) -> u32 {
        self.segment.times(self.end_lsn()).map_or(0, |(_, last)| last)
    }

    /// When a record of this segment was first written, in seconds since 1970; 0 if that is not
    /// known.
    pub(crate) fn date_of(&self, record: &StoredRecord, times: &mut BlockTimes) -> u32 {
        if let Some(time) = record.date {
            return time;
        }
        if let Some(time) = times.get(record.lsn, &self.segment) {
            return times.reported(time);
        }
        // The record itself is intact, so a corrupt block header is no error here: it only makes
        // the record's time unknown.
        let Ok(Located::Block(block)) = self.segment.locate_block(record.lsn) else { return 0 };
        times.known.insert(block.lsn, BlockTime { end: block.end(self.block_align()), time: block.time });
        times.reported(block.time)
    }
}

impl Segment {
    /// The timestamp for the next block: `now`, but never earlier than the previous block's. 0 in a
    /// format version without timestamps.
    pub(crate) fn date(&self, now: u32) -> u32 {
        if self.generation.version < WITH_TIMES {
            return 0;
        }
        self.newest_time.fetch_max(now, Ordering::Relaxed).max(now)
    }

    /// The time of the newest block that was written since the segment was opened, or copied into
    /// it.
    pub(crate) fn newest_time(&self) -> u32 {
        self.newest_time.load(Ordering::Relaxed)
    }

    /// The timestamps of the first and last blocks of the segment, which ends at `end`; 0 if
    /// unknown.
    pub(crate) fn times(&self, end: Lsn) -> Result<(u32, u32)> {
        if let Some(loaded) = self.footer() {
            return Ok(loaded.footer.times);
        }
        if end <= self.first_lsn() || self.generation.version < WITH_TIMES {
            return Ok((0, 0));
        }
        let first = self.time_at(self.first_lsn())?;
        // `newest_time` cannot be used: a failover may have moved its block to another segment.
        Ok((first, self.time_at(Lsn::new(end.get() - 1))?))
    }

    /// The timestamp of the block that contains `lsn`; 0 if its header is corrupt.
    pub(crate) fn time_at(&self, lsn: Lsn) -> Result<u32> {
        Ok(match self.locate_block(lsn)? {
            Located::Block(block) => block.time,
            Located::Unknown(_) => 0,
        })
    }

    /// The first record in a block written at `time` or later, if there is one below `end`.
    pub(crate) fn first_since(&self, time: u32, end: Lsn) -> Result<Option<Lsn>> {
        let align = u64::from(self.generation.block_align);
        // Invariant: a block begins at `from`, all blocks before it are older than `time`, and no
        // block at or after `to` is older than `time`.
        let mut from = self.first_lsn();
        let mut to = end;
        while let Some(stretch) = to.distance_from(from).filter(|stretch| *stretch > NEAR) {
            let middle = from.plus((stretch / 2) & !(align - 1));
            match self.next_block(middle, to)? {
                Some(block) if block.time < time => from = block.end(self.generation.block_align),
                _ => to = middle,
            }
        }
        while from < end {
            let block = self.read_block_header(from, end)?;
            if block.time >= time && block.records > 0 {
                return Ok(Some(from.plus(BLOCK_HEADER as u64)));
            }
            from = block.end(self.generation.block_align);
        }
        Ok(None)
    }

    /// The first readable block that begins in `from..to`.
    fn next_block(&self, mut from: Lsn, to: Lsn) -> Result<Option<BlockHeader>> {
        let mut unreadable = 0;
        while from < to {
            from = match self.any_block_header(from) {
                Ok(Some(block)) => return Ok(Some(block)),
                Ok(None) => from.plus(u64::from(self.generation.block_align)),
                Err(e) if unreadable == MAX_UNREADABLE => return Err(e),
                Err(_) => {
                    unreadable += 1;
                    self.next_page(from)
                }
            };
        }
        Ok(None)
    }
}
