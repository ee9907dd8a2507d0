//! What was submitted and is not yet durable: blocks in memory, in log order.
//!
//! ```text
//!            flight              queue                     open
//!   file <-- [block k] <-- [k+1, ends a segment] ... <-- [block n] <-- batches are copied here
//!            being written   only around a rotation       one at most
//! ```
//!
//! A block is closed and gets its header when its flush begins, because the header states what is durable at that
//! moment.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use super::batch::Batch;
use super::buffer::{Buffer, MOST_KEPT};
use super::linger_backoff::Habit;
use super::submit::Tried;
use super::subscribers::Subscribers;
use super::wait_queue::{Call, Line};
use super::waiter::{Gate, TaskSlot, Waiters};
use crate::error::Error;
use crate::format::align_up;
use crate::format::block::{BLOCK_HEADER, BlockHeader, BlockKind};
use crate::format::partial_block::Trailer;
use crate::format::record::{RecordHeader, remask};
use crate::lsn::Lsn;
use crate::util::size::{in_header, in_memory};
use crate::wal::segment::{Segment, StoredRecord, Tip};

/// Numbers blocks in log order; exists only in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BlockSeq(pub(super) u64);

/// A block that is being filled or waits for its flush.
#[derive(Debug)]
pub(super) struct StagedBlock {
    pub(super) seq: BlockSeq,
    pub(super) kind: BlockKind,
    pub(super) segment: Arc<Segment>,
    pub(super) lsn: Lsn,
    pub(super) records: u32,
    pub(super) batches: u32,
    /// When the block was opened for its first batch.
    pub(super) staged: Instant,
    /// Space for the header, then the records. Nobody else has them before the flush.
    pub(super) bytes: Arc<Buffer>,
    /// What the file has of them already.
    pub(super) early: Option<Trailer>,
    /// For the header: see [`Segment::date`].
    pub(super) time: u32,
    pub(super) waiters: Waiters,
}

impl StagedBlock {
    /// A block without records. A marker stays as it is; a data block must get a batch at once: an open would take an empty one for damage.
    #[inline]
    pub(super) fn new(
        seq: BlockSeq,
        kind: BlockKind,
        segment: Arc<Segment>,
        lsn: Lsn,
        mut bytes: Arc<Buffer>,
    ) -> Self {
        Arc::make_mut(&mut bytes).begin();
        let staged = Instant::now();
        StagedBlock {
            seq,
            kind,
            segment,
            lsn,
            records: 0,
            batches: 0,
            staged,
            bytes,
            early: None,
            time: 0,
            waiters: Waiters::default(),
        }
    }

    /// Total size of the records in bytes.
    pub(super) fn body_len(&self) -> usize {
        self.bytes.end() - BLOCK_HEADER
    }

    /// The address after the last record.
    pub(super) fn end(&self) -> Lsn {
        self.lsn.plus(self.bytes.end() as u64)
    }

    /// The address of the block after this one.
    pub(super) fn padded_end(&self) -> Lsn {
        self.lsn.plus(self.padded_len())
    }

    pub(super) fn padded_len(&self) -> u64 {
        align_up(self.bytes.end() as u64, u64::from(self.segment.generation.block_align))
    }

    /// Whether a batch of `len` bytes still fits, in the segment and in a block of `max_body` bytes.
    pub(super) fn has_room(&self, len: u64, max_body: u64) -> bool {
        self.body_len() as u64 + len <= max_body && self.end().plus(len) <= self.segment.limit()
    }

    /// Copies a batch in and binds its records to their addresses. Returns the address of the first one.
    ///
    /// The caller has checked [`StagedBlock::has_room`]. `None` if the batch does not hold as many records as it
    /// counts: then the block must not be written.
    #[inline]
    pub(super) fn append(&mut self, batch: &Batch) -> Option<Lsn> {
        let first = self.end();
        self.batches += 1;
        let identity = self.segment.identity;
        let records =
            remask(Arc::make_mut(&mut self.bytes).append(batch.body()), first, |lsn| identity.mask(lsn));
        self.records += records;
        (records as usize == batch.len()).then_some(first)
    }

    /// Writes the header and the padding; returns the digest that the next block stores.
    #[inline]
    pub(super) fn close(&mut self, durable: Lsn, previous: u32) -> u32 {
        assert_eq!(self.kind == BlockKind::Data, self.records > 0, "a block of {} records", self.records);
        let encoded = self.header(self.kind, self.content(), durable, previous);
        let len = in_memory(self.padded_len());
        Arc::make_mut(&mut self.bytes).finish(&encoded, len);
        BlockHeader::digest(&encoded)
    }

    /// Binds the block to another segment that has its address.
    pub(super) fn move_to(&mut self, segment: &Arc<Segment>) {
        let first = self.lsn.plus(BLOCK_HEADER as u64);
        let (old, new) = (self.segment.identity, segment.identity);
        let records =
            remask(Arc::make_mut(&mut self.bytes).body(), first, |lsn| old.mask(lsn) ^ new.mask(lsn));
        assert!(records == self.records, "{records} of {} records were moved", self.records);
        self.segment = Arc::clone(segment);
    }

    /// What the block holds now.
    pub(super) fn content(&self) -> Trailer {
        // `has_room` has kept it within `Checked::max_body`.
        Trailer { body_len: in_header(self.body_len()), records: self.records }
    }

    /// The header of the block when it holds this much.
    pub(super) fn header(
        &self,
        kind: BlockKind,
        content: Trailer,
        durable: Lsn,
        previous: u32,
    ) -> [u8; BLOCK_HEADER] {
        let header = BlockHeader {
            kind,
            lsn: self.lsn,
            durable,
            body_len: content.body_len,
            records: content.records,
            previous,
            time: self.time,
        };
        header.encode(&self.segment.identity)
    }
}

/// The segment that comes after the current one.
#[derive(Debug)]
pub(super) enum Next {
    /// It is being prepared.
    Wanted,
    /// It is ready.
    Ready(Arc<Segment>),
    /// The one that is being prepared will be given back: its space may not hold.
    Doubtful,
    /// It will be requested when the block in flight is written: until then it would take the room that this one needs.
    Later,
    /// It could not be made. Nothing is damaged; the commit that needs it gets the error, and it will be tried again.
    Failed(Error),
}

/// How the committer sleeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rest {
    /// Not at all, or only briefly while blocks keep coming: it need not be woken.
    Short,
    /// Longer, but it checks again before a call is overdue: a thread that begins or ends a flush wakes it.
    Long,
    /// Without limit, or longer than that: a thread that begins anything that may hang wakes it, too.
    Endless,
    /// It does not sleep, but calls the program, which may take any time.
    Away,
}

/// The state protected by the commit lock.
#[derive(Debug)]
pub(super) struct State {
    pub(super) tip: Tip,
    /// The block that is being written and synced.
    pub(super) flight: Option<StagedBlock>,
    pub(super) queue: VecDeque<StagedBlock>,
    pub(super) open: Option<StagedBlock>,
    /// The segment that new blocks go to; `None` until the first one is needed.
    pub(super) current: Option<Arc<Segment>>,
    /// Where the next block begins if none is open.
    pub(super) tail: Lsn,
    /// The address after the last submitted record.
    pub(super) submitted: Lsn,
    pub(super) next: Next,
    pub(super) next_seq: BlockSeq,
    /// Total body size in bytes of the blocks in `queue` and `open`: added when a batch is staged, subtracted with
    /// its block.
    pub(super) staged: u64,
    /// The flush has an owner.
    pub(super) flushing: bool,
    /// Until when what is staged may wait for its flush, if nobody wants it to be durable sooner.
    pub(super) sync_by: Option<Instant>,
    /// Nothing after the newest block proves it durable yet.
    pub(super) unwitnessed: bool,
    pub(super) poison: Option<Error>,
    pub(super) closed: bool,
    pub(super) stopping: bool,
    pub(super) committer: Rest,
    /// Number of committers before this one, which have hung.
    pub(super) committers: u64,
    /// See [`Pipeline::note_crowd`](super::pipeline::Pipeline::note_crowd).
    pub(super) is_crowded: bool,
    pub(super) habit: Habit,
    /// When a block last became durable.
    pub(super) arrived: Instant,
    /// Since when a submit has been waiting for the next segment.
    pub(super) segment_missed: Option<Instant>,
    /// The attempts to get the next segment for callers that do not wait and hold no position in the line.
    pub(super) tried: Tried,
    /// The tasks that wait for room.
    pub(super) line: Line,
    /// The tasks that wait until an address is durable.
    pub(super) followers: Subscribers,
    pub(super) buffers: Vec<Arc<Buffer>>,
}

impl State {
    /// Whether `len` more bytes may be staged. If nothing is, a batch of any size may.
    pub(super) fn has_space(&self, len: u64, max_staged: u64) -> bool {
        self.staged == 0 || self.staged + len <= max_staged
    }

    /// Whether something is waiting to be flushed.
    pub(super) fn has_work(&self) -> bool {
        self.open.is_some() || !self.queue.is_empty()
    }

    /// Whether what is staged may wait for its flush. Once its time has come, it may not.
    pub(super) fn sync_can_wait(&self) -> bool {
        self.sync_by.is_some_and(|until| Instant::now() < until)
    }

    /// Since when the oldest write has waited that somebody wants to be durable.
    pub(super) fn oldest_write(&self) -> Option<Instant> {
        let staged = || self.queue.front().or(self.open.as_ref()).filter(|_| self.sync_by.is_none());
        let block = self.flight.as_ref().or_else(staged).map(|block| block.staged);
        match self.segment_missed {
            Some(missed) => Some(block.map_or(missed, |staged| staged.min(missed))),
            None => block,
        }
    }

    /// Room has come: calls tasks from the line. They must be woken when the lock is released.
    pub(super) fn call_line(&mut self, max_staged: u64) -> Vec<Arc<TaskSlot>> {
        self.call_waiting(max_staged, Call::Anew)
    }

    /// Someone has taken room or left the line: calls those for whom there is room besides the ones called already.
    pub(super) fn call_rest_of_line(&mut self, max_staged: u64) -> Vec<Arc<TaskSlot>> {
        // Nothing will leave the log, so what those that did not come were called for is offered to others.
        let is_idle = self.staged == 0 && self.flight.is_none();
        self.call_waiting(max_staged, if is_idle { Call::Anew } else { Call::Rest })
    }

    #[inline]
    fn call_waiting(&mut self, max_staged: u64, call: Call) -> Vec<Arc<TaskSlot>> {
        // While a segment is missing, its arrival calls.
        if !self.line.is_waiting() || self.segment_missed.is_some() {
            return Vec::new();
        }
        self.line.call(max_staged.saturating_sub(self.staged), self.staged == 0, call)
    }

    /// An empty buffer, reused if possible.
    pub(super) fn buffer(&mut self) -> Arc<Buffer> {
        self.buffers.pop().unwrap_or_default()
    }

    /// Keeps a buffer for a later block; only a few, and none that is huge.
    pub(super) fn keep_buffer(&mut self, bytes: Arc<Buffer>) {
        if self.buffers.len() < 2 && bytes.capacity() <= MOST_KEPT {
            self.buffers.push(bytes);
        }
    }

    /// The next record goes here or above.
    pub(super) fn end(&self) -> Lsn {
        self.open.as_ref().map_or(self.tail, StagedBlock::end)
    }

    /// The block opened last. A batch without records is as durable as this one.
    pub(super) fn newest_seq(&self) -> BlockSeq {
        // Numbers start at 1.
        BlockSeq(self.next_seq.0 - 1)
    }

    pub(super) fn take_seq(&mut self) -> BlockSeq {
        let seq = self.next_seq;
        self.next_seq = BlockSeq(seq.0 + 1);
        seq
    }

    /// Moves the open block into the queue; the next block begins after it.
    pub(super) fn close_open(&mut self) {
        if let Some(block) = self.open.take() {
            self.tail = block.padded_end();
            self.queue.push_back(block);
        }
    }

    /// No other block goes into the segments at hand: their space was prepared, but does not hold. Returns those that have
    /// no block, the newest first.
    pub(super) fn leave_segments(&mut self) -> Vec<Arc<Segment>> {
        self.close_open();
        let mut unused = Vec::new();
        match std::mem::replace(&mut self.next, Next::Later) {
            Next::Ready(segment) => unused.push(segment),
            Next::Wanted | Next::Doubtful => self.next = Next::Doubtful,
            Next::Later | Next::Failed(_) => {}
        }
        unused.extend(self.current.take().filter(|segment| segment.first_lsn() == self.tail));
        unused
    }

    /// Puts the next block in flight.
    #[inline]
    pub(super) fn take_off(&mut self) -> Option<&mut StagedBlock> {
        if self.queue.is_empty() {
            self.tail = self.open.as_ref()?.padded_end();
            self.flight = self.open.take();
        } else {
            self.flight = self.queue.pop_front();
        }
        let block = self.flight.as_mut()?;
        if self.sync_by.take().is_some() {
            // Nobody has waited for it until now.
            block.staged = Instant::now();
        }
        let bytes = block.body_len() as u64;
        assert!(bytes <= self.staged, "a block has {bytes} bytes, but only {} are staged", self.staged);
        self.staged -= bytes;
        Some(block)
    }

    /// Whether the next block goes to a disk that the log can go on without.
    pub(super) fn next_is_limited(&self) -> bool {
        self.queue.front().or(self.open.as_ref()).is_some_and(|next| next.segment.file.is_limited())
    }

    /// The gate of the thread that waits for the oldest block, if one does. It flushes those before, too.
    pub(super) fn heir(&mut self) -> Option<Arc<Gate>> {
        self.queue.iter_mut().chain(&mut self.open).find_map(|block| block.waiters.heir())
    }

    /// The waiters of the next block.
    pub(super) fn front_waiters(&mut self) -> Option<&mut Waiters> {
        self.queue.front_mut().or(self.open.as_mut()).map(|block| &mut block.waiters)
    }

    /// The waiters of block `seq`; `None` if it was flushed.
    pub(super) fn waiters(&mut self, seq: BlockSeq) -> Option<&mut Waiters> {
        let mut blocks = self.flight.iter_mut().chain(&mut self.queue).chain(&mut self.open);
        blocks.find(|block| block.seq == seq).map(|block| &mut block.waiters)
    }

    /// Block `seq`, unless its flush has begun.
    pub(super) fn staged_block(&mut self, seq: BlockSeq) -> Option<&mut StagedBlock> {
        self.queue.iter_mut().chain(self.open.as_mut()).find(|block| block.seq == seq)
    }

    /// Removes and returns all waiters.
    pub(super) fn take_all_waiters(&mut self) -> Vec<Waiters> {
        let blocks = self.flight.iter_mut().chain(&mut self.queue).chain(&mut self.open);
        let mut all: Vec<Waiters> = blocks.map(|block| std::mem::take(&mut block.waiters)).collect();
        let mut followers = Waiters::default();
        followers.add_tasks(self.followers.take_all().0);
        all.push(followers);
        all
    }

    /// A copy of the record at `lsn`, if it is submitted and not yet durable, and the segment that it will lie in.
    pub(super) fn find(&self, lsn: Lsn) -> Option<(StoredRecord, Arc<Segment>)> {
        for StagedBlock { segment, lsn: start, bytes, .. } in
            self.flight.iter().chain(&self.queue).chain(&self.open)
        {
            let Some(at) = lsn.distance_from(*start).map(in_memory) else { continue };
            let Some(rest) = bytes.used().get(at..).filter(|rest| !rest.is_empty()) else { continue };
            let header = RecordHeader::decode(rest, &segment.identity, lsn).ok()?;
            let payload = rest.get(header.header_len()..)?.get(..header.payload_len as usize)?;
            let bytes = bytes::Bytes::copy_from_slice(payload);
            return Some((StoredRecord::new(lsn, &header, bytes), Arc::clone(segment)));
        }
        None
    }
}
