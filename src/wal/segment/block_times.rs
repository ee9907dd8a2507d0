//! When the blocks of a segment were written.
//!
//! **Invariant.** Within a segment times never fall, whatever the clock does. So the first block since a time is found by
//! halving, and little of a segment is read. A block can be recognized wherever a search begins: its checksum is sealed with its
//! position.

use std::sync::atomic::Ordering;

use std::ops::Range;

use super::locate::{Around, MOST_UNREADABLE};
use super::{Segment, SegmentReader, StoredRecord};
use crate::error::Result;
use crate::format::WITH_TIMES;
use crate::format::block::{BLOCK_HEADER, BlockHeader};
use crate::lsn::Lsn;
use crate::util::mutant::mutant;

/// Blocks are read one after the other in a stretch of this many bytes.
const NEAR: u64 = 64 << 10;

/// The block that was looked at last, for records that are read in order.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct LastBlock {
    lsns: Range<Lsn>,
    time: u32,
    /// No block counts as older than this.
    earliest: u32,
}

impl LastBlock {
    /// None yet; all of them were written after this time, in seconds since 1970.
    #[must_use]
    pub fn after(earliest: u32) -> Self {
        LastBlock { earliest, ..LastBlock::default() }
    }
}

impl SegmentReader {
    /// When the last block of this segment was written, in seconds since 1970; 0 if that is not known.
    #[must_use]
    #[doc(hidden)]
    pub fn last_time(&self) -> u32 {
        self.segment.times(self.end_lsn()).map_or(0, |(_, last)| last)
    }

    /// When a record of this segment was first written, in seconds since 1970; 0 if that is not known.
    #[doc(hidden)]
    pub fn date_of(&self, record: &StoredRecord, last: &mut LastBlock) -> u32 {
        if record.date.is_none() && !last.lsns.contains(&record.lsn) {
            // The record is whole, whatever has become of its block's header.
            (last.lsns, last.time) = match self.segment.block_around(record.lsn) {
                Ok(Around::Block(block)) => (block.lsn..block.end(self.block_align()), block.time),
                Ok(Around::Unknown(_)) | Err(_) => Default::default(),
            };
            if last.time != 0 {
                last.time = last.time.max(last.earliest);
            }
        }
        record.date.unwrap_or(last.time)
    }
}

impl Segment {
    /// The time of the next block: that of the clock, but never before the last one's. 0 in a format without times.
    pub(crate) fn date(&self, now: u32) -> u32 {
        if self.generation.version < WITH_TIMES {
            return 0;
        }
        mutant!(self.newest_time.fetch_max(now, Ordering::Relaxed).max(now), TimeFalls => now)
    }

    /// The time of the newest block that was written since the segment was opened, or copied into it.
    pub(crate) fn newest_time(&self) -> u32 {
        self.newest_time.load(Ordering::Relaxed)
    }

    /// The times of the first and the last block below `end`, where the segment ends; 0 if they have none.
    pub(crate) fn times(&self, end: Lsn) -> Result<(u32, u32)> {
        if let Some(loaded) = self.footer() {
            return Ok(loaded.footer.times);
        }
        if end <= self.first_lsn() || self.generation.version < WITH_TIMES {
            return Ok((0, 0));
        }
        let first = self.read_block_header(self.first_lsn(), end)?.time;
        // Not `newest_time`: the block that had it may have gone to another directory.
        Ok((first, self.time_at(Lsn::new(end.get() - 1))?))
    }

    /// The time of the block that the byte at `lsn` lies in; 0 if its header is damaged.
    pub(crate) fn time_at(&self, lsn: Lsn) -> Result<u32> {
        Ok(match self.block_around(lsn)? {
            Around::Block(block) => block.time,
            Around::Unknown(_) => 0,
        })
    }

    /// The first record in a block written at `time` or later, if there is one below `end`.
    pub(crate) fn first_since(&self, time: u32, end: Lsn) -> Result<Option<Lsn>> {
        let align = u64::from(self.generation.block_align);
        // A block begins at `from`, and those before it are older. None of those from `to` on is.
        let (mut from, mut to) = (self.first_lsn(), end);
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

    /// The first block that begins in this stretch and can be read.
    fn next_block(&self, mut from: Lsn, to: Lsn) -> Result<Option<BlockHeader>> {
        let mut unreadable = 0;
        while from < to {
            from = match self.any_block_header(from) {
                Ok(Some(block)) => return Ok(Some(block)),
                Ok(None) => from.plus(u64::from(self.generation.block_align)),
                Err(e) if unreadable == MOST_UNREADABLE => return Err(e),
                Err(_) => {
                    unreadable += 1;
                    self.next_page(from)
                }
            };
        }
        Ok(None)
    }
}
