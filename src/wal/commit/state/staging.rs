//! The staging area: the blocks that have been submitted and are not durable yet, in log order.
//!
//! ```text
//!           in_flight            queue                      open
//!   file <-- [block k] <-- [k+1, ends a segment] ... <-- [block n] <-- batches are copied here
//!          being written   mostly around a rotation      at most one
//! ```
//!
//! A block gets its header only when its flush begins, because the header records the durable LSN
//! of that moment.

use std::collections::VecDeque;
use std::sync::Arc;

use super::block::{BlockSeq, StagedBlock};
use super::recent_batches::RecentBatches;
use crate::format::block::{BLOCK_HEADER, BlockKind};
use crate::format::partial_block::Trailer;
use crate::lsn::{BatchLsns, Lsn, SegmentId};
use crate::wal::commit::batch::{Batch, Placement};
use crate::wal::commit::buffer::{Buffer, MAX_RETAINED};
use crate::wal::commit::waiter::{Gate, Waiters};
use crate::wal::segment::{Segment, SpacePool, StoredRecord, Tip};

/// The size up to which batches share a block in a segment made from the reserve. The rest of the
/// reserve may hold recovery's copy of each batch, but not of several large ones together.
const MAX_SHARED_IN_RESERVE: u64 = (32 << 10) - BLOCK_HEADER as u64;

/// The staging area: the blocks that have been submitted and are not durable yet, in log order.
#[derive(Debug)]
pub(crate) struct Staging {
    /// The durable end of the log.
    tip: Tip,
    /// The block that is being written and synced.
    in_flight: Option<StagedBlock>,
    /// Blocks that take no more batches and wait for their flush.
    queue: VecDeque<StagedBlock>,
    /// The block that new batches join.
    open: Option<StagedBlock>,
    /// Where the next block begins if none is open.
    tail: Lsn,
    /// The LSN after the last submitted record.
    submitted: Lsn,
    /// The last record that was submitted or replayed since the open; zero if there is none.
    last_record: Lsn,
    /// The sequence number of the block opened last.
    newest: BlockSeq,
    /// The total size of the records in `queue` and `open`.
    bytes: u64,
    /// Buffers of durable blocks, kept for reuse.
    buffers: Vec<Arc<Buffer>>,
    recent_batches: RecentBatches,
}

/// Queries.
impl Staging {
    pub(crate) fn tip(&self) -> Tip {
        self.tip
    }

    /// Where the next block begins if none is open.
    pub(crate) fn tail(&self) -> Lsn {
        self.tail
    }

    /// Where the block after the open one would begin.
    pub(crate) fn next_block_start(&self) -> Lsn {
        self.open.as_ref().map_or(self.tail, StagedBlock::padded_end)
    }

    /// A lower bound for the LSN of the next record.
    pub(crate) fn end(&self) -> Lsn {
        self.open.as_ref().map_or(self.tail, StagedBlock::end)
    }

    /// The LSN after the last submitted record.
    pub(crate) fn submitted(&self) -> Lsn {
        self.submitted
    }

    /// The sequence number of the block opened last.
    pub(crate) fn newest(&self) -> BlockSeq {
        self.newest
    }

    /// The size of the records whose flush has not begun.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether `len` more bytes may be staged. An empty staging area takes a batch of any size.
    pub(crate) fn has_space(&self, len: u64, max_staged: u64) -> bool {
        self.bytes == 0 || self.bytes + len <= max_staged
    }

    /// Whether a block waits for its flush.
    pub(crate) fn has_work(&self) -> bool {
        self.open.is_some() || !self.queue.is_empty()
    }

    pub(super) fn has_open(&self) -> bool {
        self.open.is_some()
    }

    /// Whether exactly one batch waits for its flush.
    pub(crate) fn has_single_batch(&self) -> bool {
        self.queue.is_empty() && self.open.as_ref().is_some_and(|open| open.batches() == 1)
    }

    /// Whether a batch of `len` bytes can join the open block without exceeding `max_body`.
    #[inline]
    pub(crate) fn can_append(&self, len: u64, pool: SpacePool, max_body: u64) -> bool {
        self.open.as_ref().is_some_and(|open| match (open.segment().pool, pool) {
            (SpacePool::Ordinary, _) => open.has_space(len, max_body),
            (SpacePool::Reserve, SpacePool::Reserve) => {
                open.has_space(len, max_body.min(MAX_SHARED_IN_RESERVE))
            }
            (SpacePool::Reserve, SpacePool::Ordinary) => false,
        })
    }

    pub(crate) fn recent_batches(&self) -> &RecentBatches {
        &self.recent_batches
    }

    pub(crate) fn in_flight(&self) -> Option<&StagedBlock> {
        self.in_flight.as_ref()
    }

    /// The oldest block whose flush has not begun.
    #[inline]
    pub(crate) fn next_to_flush(&self) -> Option<&StagedBlock> {
        self.queue.front().or(self.open.as_ref())
    }

    /// Whether the next block goes to a disk whose calls time out, because the log can fail over.
    #[inline]
    pub(crate) fn next_has_timeout(&self) -> bool {
        self.next_to_flush().is_some_and(|next| next.segment().file.has_timeout())
    }

    /// A copy of the record at `lsn` and its segment, if it is submitted and not yet durable.
    pub(crate) fn find(&self, lsn: Lsn) -> Option<(StoredRecord, Arc<Segment>)> {
        let mut blocks = self.in_flight.iter().chain(&self.queue).chain(&self.open);
        let block = blocks.find(|block| block.contains(lsn))?;
        Some((block.record_at(lsn)?, Arc::clone(block.segment())))
    }
}

/// The life of a block.
impl Staging {
    pub(super) fn new(tip: Tip) -> Self {
        Staging {
            tip,
            in_flight: None,
            queue: VecDeque::new(),
            open: None,
            tail: tip.end,
            submitted: tip.end,
            last_record: Lsn::ZERO,
            newest: BlockSeq::NONE,
            bytes: 0,
            buffers: Vec::new(),
            recent_batches: RecentBatches::new(tip.end),
        }
    }

    /// Opens an empty block at the tail. No block may be open.
    #[inline(always)]
    pub(super) fn open_block(&mut self, kind: BlockKind, segment: Arc<Segment>) {
        self.newest = self.newest.next();
        let buffer = self.buffers.pop().unwrap_or_default();
        self.open = Some(StagedBlock::new(self.newest, kind, segment, self.tail, buffer));
    }

    /// Makes the next block that is opened use `buffer`.
    pub(super) fn provide_buffer(&mut self, buffer: Buffer) {
        self.buffers.push(Arc::new(buffer));
    }

    /// Appends a batch to the open block, which assigns its LSNs. Returns `None` if an invariant is
    /// violated: see [`StagedBlock::append`].
    #[inline(always)]
    pub(crate) fn append(&mut self, batch: &Batch) -> Option<(BlockSeq, Placement)> {
        let open = self.open.as_mut()?;
        let len = batch.size_in_log();
        let first = open.append(batch)?;
        self.bytes += len;
        self.submitted = first.plus(len);
        if batch.len() > 1 {
            self.recent_batches.push(first..self.submitted);
        }
        self.last_record = batch.last().from_first(first);
        let lsns = BatchLsns { first, last: self.last_record };
        Some((open.seq(), Placement::new(open.segment(), lsns, self.submitted)))
    }

    pub(crate) fn note_last_record(&mut self, lsn: Lsn) {
        self.last_record = self.last_record.max(lsn);
    }

    /// The position of a batch without records. It counts as durable once everything submitted
    /// before it is, so it belongs to the newest block.
    pub(crate) fn empty_batch(&self) -> (BlockSeq, Placement) {
        let lsns = BatchLsns { first: self.end(), last: self.last_record };
        (self.newest, Placement::empty(lsns, self.submitted))
    }

    /// Moves the open block to the queue. The next block begins after it.
    pub(super) fn close_open(&mut self) {
        if let Some(block) = self.open.take() {
            self.tail = block.padded_end();
            self.queue.push_back(block);
        }
    }

    /// Makes the next block begin at `first`, the first LSN of a new segment.
    pub(super) fn skip_to(&mut self, first: Lsn) {
        self.tail = first;
    }

    /// Puts the oldest staged block in flight.
    #[inline]
    pub(super) fn begin_flush(&mut self) -> Option<&mut StagedBlock> {
        if self.queue.is_empty() {
            self.tail = self.open.as_ref()?.padded_end();
            self.in_flight = self.open.take();
        } else {
            self.in_flight = self.queue.pop_front();
        }
        let block = self.in_flight.as_mut()?;
        let bytes = block.body_len() as u64;
        assert!(bytes <= self.bytes, "a block has {bytes} bytes, but only {} are staged", self.bytes);
        self.bytes -= bytes;
        Some(block)
    }

    /// Advances the durable end to `tip`, and removes the block in flight.
    #[inline]
    pub(super) fn complete_flush(&mut self, tip: Tip) -> Option<StagedBlock> {
        self.tip = tip;
        self.in_flight.take()
    }

    /// Keeps a buffer for a later block, unless it is huge or enough are kept already.
    #[inline]
    pub(crate) fn recycle(&mut self, buffer: Arc<Buffer>) {
        if self.buffers.len() < 2 && buffer.capacity() <= MAX_RETAINED {
            self.buffers.push(buffer);
        }
    }
}

/// Waiters.
impl Staging {
    /// The waiters of block `seq`, or `None` if it is durable.
    pub(crate) fn waiters(&mut self, seq: BlockSeq) -> Option<&mut Waiters> {
        let mut blocks = self.in_flight.iter_mut().chain(&mut self.queue).chain(&mut self.open);
        blocks.find(|block| block.seq() == seq).map(StagedBlock::waiters_mut)
    }

    /// Picks the next leader from the oldest block that a thread waits for, and returns that
    /// block's gate (the futex on which its threads wait). The promoted thread also flushes the
    /// blocks before its own.
    pub(crate) fn choose_leader(&mut self) -> Option<Arc<Gate>> {
        self.queue.iter_mut().chain(&mut self.open).find_map(|block| block.waiters_mut().choose_leader())
    }

    /// Removes the waiters of all blocks.
    pub(super) fn take_waiters(&mut self) -> Vec<Waiters> {
        let blocks = self.in_flight.iter_mut().chain(&mut self.queue).chain(&mut self.open);
        blocks.map(|block| std::mem::take(block.waiters_mut())).collect()
    }
}

/// Writes without sync, and failover.
impl Staging {
    /// Block `seq`, if it still takes batches and no other block waits for its flush.
    pub(crate) fn sole_open_block(&mut self, seq: BlockSeq) -> Option<&mut StagedBlock> {
        self.open.as_mut().filter(|open| open.seq() == seq && self.queue.is_empty())
    }

    /// After a failed write without sync, resets the written part of block `seq` to `before`. Does
    /// nothing if the block's flush has begun.
    pub(crate) fn unmark_written(&mut self, seq: BlockSeq, before: Option<Trailer>) {
        if let Some(block) = self.queue.iter_mut().chain(&mut self.open).find(|block| block.seq() == seq) {
            block.unmark_written(before);
        }
    }

    /// Moves the block in flight to `segment`, re-encoded as `bytes`. Returns the old segment's id.
    pub(crate) fn move_in_flight(
        &mut self,
        segment: &Arc<Segment>,
        bytes: &Arc<Buffer>,
    ) -> Option<SegmentId> {
        Some(self.in_flight.as_mut()?.replace_with(segment, bytes).id())
    }

    /// Moves the staged blocks of segment `old` to `new`. If one of them has been written without
    /// sync, it must be written again: `out` receives its bytes, and its LSN is returned. `durable`
    /// (the durable LSN) and `previous` (the preceding block's digest) go into its header.
    pub(crate) fn move_staged(
        &mut self,
        old: SegmentId,
        new: &Arc<Segment>,
        out: &mut Vec<u8>,
        durable: Lsn,
        previous: u32,
    ) -> Option<Lsn> {
        let mut rewrite = None;
        for block in self.queue.iter_mut().chain(&mut self.open).filter(|b| b.segment().id() == old) {
            block.move_to(new);
            if block.written().is_some() && rewrite.is_none() {
                block.encode_partial(out, durable, previous);
                block.mark_written();
                rewrite = Some(block.lsn());
            }
        }
        rewrite
    }
}
