//! Verifies the next blocks of a long scan on all cores.
//!
//! A block header shows whether a block begins at its position, so each core can find the blocks of
//! its own stretch. The scan takes such a block only if its chain leads to it, and verifies every
//! other block itself. Its result therefore does not depend on this module.
//!
//! **Gain.** On two cores, a plain log whose newest segment has 60 MB in the page cache opens 1.28
//! times (1.12-1.34) as fast as without this module:
//! `peers --only f --quick --rounds 7 --setting plain` (`peers` is the program in `benches/peers`).
//! If the segment must be read from the disk, it opens 0.88 times (0.80-0.91) as fast. The logs of
//! groups in the same workload show no gain.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::error::{Error, Result};
use crate::format::block::{BlockHeader, BlockKind};
use crate::lsn::Lsn;
use crate::wal::parallel::Cores;
use crate::wal::segment::{LabelKinds, Segment, Window, check_block};

/// The fewest bytes that one core verifies at a time. A scan verifies this much itself, so that a
/// short one starts no threads.
const MIN_STRETCH: u64 = 2 << 20;

/// The bytes that are searched together. A new thread may need milliseconds to get a core.
const ROUND: u64 = 64 << 20;

/// More stretches balance the cores better. But each begins inside a block, and so reads the rest
/// of that block a second time.
const STRETCHES_PER_CORE: u64 = 4;

pub(super) struct VerifiedBlock {
    pub(super) header: BlockHeader,
    pub(super) digest: u32,
    pub(super) label_kinds: LabelKinds,
}

pub(super) struct VerifyAhead<'a> {
    segment: &'a Segment,
    /// The file offset at which the scan ends.
    end: u64,
    cores: Cores,
    /// In the order of their LSNs.
    blocks: VecDeque<VerifiedBlock>,
    searched_to: Lsn,
}

/// The bounds of the chain of blocks, which the cores share during one round.
struct Chain {
    /// The scan's position. If no block begins here, the chain has ended.
    start: Lsn,
    /// The lowest LSN at which a core has found the chain to end. The space after it is usually
    /// unwritten, and the scan searches it anyway, so the cores do not read it.
    end: AtomicU64,
}

impl<'a> VerifyAhead<'a> {
    pub(super) fn new(segment: &'a Segment, end: u64, cores: Cores) -> Self {
        let searched_to = segment.first_lsn().plus(MIN_STRETCH);
        VerifyAhead { segment, end, cores, blocks: VecDeque::new(), searched_to }
    }

    /// The block at `lsn`, if it is known to be intact and to follow the block with the digest
    /// `previous`.
    pub(super) fn take(&mut self, lsn: Lsn, previous: u32) -> Result<Option<VerifiedBlock>> {
        if lsn >= self.searched_to && self.cores != Cores::ONE {
            self.search_from(lsn)?;
        }
        while self.blocks.front().is_some_and(|block| block.header.lsn < lsn) {
            self.blocks.pop_front();
        }
        let is_next = |block: &VerifiedBlock| block.header.lsn == lsn && block.header.previous == previous;
        Ok(if self.blocks.front().is_some_and(is_next) { self.blocks.pop_front() } else { None })
    }

    fn search_from(&mut self, lsn: Lsn) -> Result<()> {
        let round = ROUND.min(self.end.saturating_sub(self.segment.offset(lsn))).max(1);
        let stretch =
            (round / (STRETCHES_PER_CORE * self.cores.get() as u64)).max(1).next_multiple_of(MIN_STRETCH);
        let count = round.div_ceil(stretch);
        let stretches: Vec<Range<Lsn>> =
            (0..count).map(|n| lsn.plus(n * stretch)..lsn.plus((n + 1) * stretch)).collect();
        let chain = Chain { start: lsn, end: AtomicU64::new(self.segment.limit().get()) };
        let found = self.cores.map(&stretches, |lsns| Ok::<_, Error>(self.intact_blocks(lsns, &chain)))?;
        self.blocks = found.into_iter().flatten().collect();
        self.searched_to = lsn.plus(count * stretch);
        Ok(())
    }

    /// The blocks that begin in `lsns`, up to the first problem, which is left for the scan to
    /// report.
    fn intact_blocks(&self, lsns: &Range<Lsn>, chain: &Chain) -> Vec<VerifiedBlock> {
        let generation = &self.segment.generation;
        let mut window = Window::new(&*self.segment.file, self.end);
        let mut blocks = Vec::new();
        let mut at = lsns.start;
        while at < lsns.end && at.get() < chain.end.load(Ordering::Relaxed) {
            match window.block(at, generation) {
                Ok(Some(Ok((header, digest, bytes)))) => {
                    let len = header.padded_len(generation.block_align);
                    // A partial block may still grow.
                    let is_complete = header.kind != BlockKind::Partial && bytes.len() as u64 == len;
                    if !is_complete {
                        break;
                    }
                    let Ok(label_kinds) = check_block(bytes, &header, &self.segment.identity) else {
                        break;
                    };
                    blocks.push(VerifiedBlock { header, digest, label_kinds });
                    at = at.plus(len);
                }
                // The stretch begins inside a block.
                Ok(Some(Err(_))) if blocks.is_empty() && at != chain.start => {
                    at = at.plus(generation.block_align.into());
                }
                Ok(Some(Err(_)) | None) | Err(_) => {
                    chain.end.fetch_min(at.get(), Ordering::Relaxed);
                    break;
                }
            }
        }
        blocks
    }
}
