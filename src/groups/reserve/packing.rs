//! The space that records take when they are relocated into the reserve.

use crate::format::block::BLOCK_HEADER;
use crate::format::{self, DATA_START};

pub(super) const PAGE: u64 = format::PAGE as u64;

/// The most that a relocation adds for each full block: the two pages of [`Packing::padding_of`],
/// and one for the rounding of its piece.
const GROWTH_PER_BLOCK: u64 = 3 * PAGE;

/// The space that a batch of this size takes as a block of its own.
pub(in crate::groups) fn block_of(batch_bytes: u64) -> u64 {
    (batch_bytes + BLOCK_HEADER as u64).next_multiple_of(PAGE)
}

/// How a relocation divides its records into blocks. Larger blocks have less padding, but recovery
/// needs more space to copy the last one.
#[derive(Clone, Copy, Debug)]
pub(in crate::groups) struct Packing {
    block: u64,
    keeps_times: bool,
    /// Whether one block holds the records of a segment of the configured size.
    holds_segment: bool,
}

impl Packing {
    /// Small blocks, in which each entry gains its append time.
    pub(in crate::groups) const WITH_TIMES: Packing =
        Packing { block: 32 << 10, keeps_times: true, holds_segment: false };

    /// The packing in which a segment's records take hardly more space than they had. It is for
    /// Raft entries, whose times nothing uses.
    pub(super) fn dense(max_batch: u64) -> Packing {
        /// The capacity of a log's first segments.
        const MAX_BLOCK: u64 = (1 << 20) - DATA_START;
        let capacity = max_batch + BLOCK_HEADER as u64;
        Packing { block: capacity.min(MAX_BLOCK), keeps_times: false, holds_segment: capacity <= MAX_BLOCK }
    }

    /// The same with smaller blocks, unless they are small already.
    pub(super) fn smaller(self) -> Option<Packing> {
        let smallest = Packing::WITH_TIMES.block;
        if self.block <= smallest {
            return None;
        }
        Some(Packing { block: (self.block / 2 / PAGE * PAGE).max(smallest), holds_segment: false, ..self })
    }

    pub(in crate::groups) fn keeps_times(self) -> bool {
        self.keeps_times
    }

    pub(in crate::groups) fn batch_bytes(self) -> u64 {
        self.block - BLOCK_HEADER as u64
    }

    /// The most record bytes in a segment of this size, without what a relocation has added.
    ///
    /// A relocation's piece can exceed the configured size by its padding, and by the fields that
    /// the States have gained. The floor pays for those. Counting them would switch
    /// [`Packing::growth`] on for the whole log, at a time when the reserve cannot grow.
    pub(super) fn records_in(self, segment: u64, state_bytes: u64) -> u64 {
        let records = segment.saturating_sub(DATA_START + BLOCK_HEADER as u64);
        let in_piece = Packing::WITH_TIMES.blocks_of(self.batch_bytes() + state_bytes);
        if self.holds_segment && records <= in_piece {
            return records.min(self.batch_bytes());
        }
        records
    }

    /// The space that the blocks for records of this size take.
    pub(in crate::groups) fn blocks_of(self, record_bytes: u64) -> u64 {
        if !self.keeps_times && record_bytes <= self.batch_bytes() {
            return block_of(record_bytes);
        }
        block_of(record_bytes + self.padding_of(record_bytes))
    }

    /// The most padding in the blocks for records of this size. Two blocks in a row hold more than
    /// one can, and each has up to a page of padding.
    pub(super) fn padding_of(self, record_bytes: u64) -> u64 {
        record_bytes * 2 * PAGE / self.block
    }

    /// The bytes that relocating this many live bytes takes from the reserve.
    pub(super) fn cost(self, live: u64) -> u64 {
        if live == 0 { 0 } else { DATA_START + self.blocks_of(live) }
    }

    /// The level from which on this many live bytes can be relocated: the cost, and a piece in
    /// which recovery can copy the last block.
    pub(super) fn level(self, live: u64) -> u64 {
        if live == 0 {
            return 0;
        }
        self.cost(live) + DATA_START + self.blocks_of(live).min(self.block)
    }

    /// The most by which the cost of relocating whole segments can exceed their size, if they have
    /// `live` bytes together, and at most `in_segment` each.
    pub(super) fn growth(self, live: u64, in_segment: u64) -> u64 {
        if in_segment <= self.batch_bytes() { 0 } else { live.div_ceil(self.block) * GROWTH_PER_BLOCK }
    }
}
