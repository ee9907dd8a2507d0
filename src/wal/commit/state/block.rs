//! One block in memory, from its first batch until it is durable.

use std::sync::Arc;
use std::time::Instant;

use crate::format::align_up;
use crate::format::block::{BLOCK_HEADER, BlockHeader, BlockKind};
use crate::format::partial_block::Trailer;
use crate::format::record::{RecordHeader, remask};
use crate::lsn::Lsn;
use crate::util::size_conversions::{in_header, in_memory};
use crate::wal::commit::batch::Batch;
use crate::wal::commit::buffer::Buffer;
use crate::wal::commit::waiter::Waiters;
use crate::wal::segment::{Segment, StoredRecord, Tip};

/// A block's sequence number, in log order. It exists only in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BlockSeq(u64);

impl BlockSeq {
    /// Precedes the first block.
    pub(super) const NONE: BlockSeq = BlockSeq(0);

    pub(super) fn next(self) -> BlockSeq {
        BlockSeq(self.0 + 1)
    }
}

/// A block that is being filled, waits for its flush, or is in flight.
#[derive(Debug)]
pub(crate) struct StagedBlock {
    seq: BlockSeq,
    kind: BlockKind,
    segment: Arc<Segment>,
    lsn: Lsn,
    records: u32,
    batches: u32,
    /// The start of the commit latency: when the block was opened for its first batch.
    staged_at: Instant,
    /// Space for the header, then the records. The `Arc` is not shared before the flush, so
    /// `Arc::make_mut` never copies the buffer while batches are appended.
    bytes: Arc<Buffer>,
    /// The size and record count of the part of the block that is already in the file, written
    /// without sync.
    written: Option<Trailer>,
    /// The header's timestamp, never earlier than the previous block's: see [`Segment::date`].
    time: u32,
    waiters: Waiters,
}

impl StagedBlock {
    /// An empty block. A marker block, which only proves the previous block durable, stays empty. A
    /// data block must get a batch at once, because recovery treats an empty one as corrupt.
    #[inline(always)]
    pub(super) fn new(
        seq: BlockSeq,
        kind: BlockKind,
        segment: Arc<Segment>,
        lsn: Lsn,
        mut bytes: Arc<Buffer>,
    ) -> Self {
        Arc::make_mut(&mut bytes).begin();
        let staged_at = Instant::now();
        StagedBlock {
            seq,
            kind,
            segment,
            lsn,
            records: 0,
            batches: 0,
            staged_at,
            bytes,
            written: None,
            time: 0,
            waiters: Waiters::default(),
        }
    }

    pub(crate) fn seq(&self) -> BlockSeq {
        self.seq
    }

    pub(crate) fn kind(&self) -> BlockKind {
        self.kind
    }

    pub(crate) fn segment(&self) -> &Arc<Segment> {
        &self.segment
    }

    pub(crate) fn lsn(&self) -> Lsn {
        self.lsn
    }

    pub(crate) fn records(&self) -> u32 {
        self.records
    }

    pub(crate) fn batches(&self) -> u32 {
        self.batches
    }

    pub(crate) fn staged_at(&self) -> Instant {
        self.staged_at
    }

    pub(crate) fn bytes(&self) -> &Arc<Buffer> {
        &self.bytes
    }

    /// The part of the block that has been written without sync.
    pub(crate) fn written(&self) -> Option<Trailer> {
        self.written
    }

    pub(crate) fn waiters(&self) -> &Waiters {
        &self.waiters
    }

    pub(super) fn waiters_mut(&mut self) -> &mut Waiters {
        &mut self.waiters
    }

    /// The total size of the records in bytes.
    pub(super) fn body_len(&self) -> usize {
        self.bytes.end() - BLOCK_HEADER
    }

    /// The LSN after the last record.
    pub(crate) fn end(&self) -> Lsn {
        self.lsn.plus(self.bytes.end() as u64)
    }

    /// The LSN of the next block.
    pub(crate) fn padded_end(&self) -> Lsn {
        self.lsn.plus(self.padded_len())
    }

    pub(crate) fn padded_len(&self) -> u64 {
        align_up(self.bytes.end() as u64, u64::from(self.segment.generation.block_align))
    }

    /// Whether `len` more bytes fit into the segment, and into a block body of `max_body` bytes.
    pub(super) fn has_space(&self, len: u64, max_body: u64) -> bool {
        self.body_len() as u64 + len <= max_body && self.end().plus(len) <= self.segment.limit()
    }

    /// The block's current size and record count.
    pub(crate) fn content(&self) -> Trailer {
        // The length is within `Checked::max_batch`.
        Trailer { body_len: in_header(self.body_len()), records: self.records }
    }

    /// The end of the log once this block is durable. The block must have been closed.
    pub(crate) fn tip(&self) -> Tip {
        let block = self.bytes.block();
        let digest = block.first_chunk::<BLOCK_HEADER>().map_or(0, BlockHeader::digest);
        Tip { segment: Some(self.segment.id()), end: self.lsn.plus(block.len() as u64), digest }
    }

    /// Copies a batch in and binds its records' checksums to their LSNs. Returns the first LSN.
    ///
    /// The caller has checked [`StagedBlock::has_space`]. Returns `None` if the batch's record
    /// count does not match its contents; the block must not be written then.
    #[inline(always)]
    pub(super) fn append(&mut self, batch: &Batch) -> Option<Lsn> {
        let first = self.end();
        self.batches += 1;
        let identity = self.segment.identity;
        let records =
            remask(Arc::make_mut(&mut self.bytes).append(batch.body()), first, |lsn| identity.mask(lsn));
        self.records += records;
        (records as usize == batch.len()).then_some(first)
    }

    /// Measures the commit latency from now on.
    pub(super) fn restart_timer(&mut self) {
        self.staged_at = Instant::now();
    }

    /// Sets the timestamp for the headers that are encoded from now on.
    pub(crate) fn stamp(&mut self, now: u32) {
        self.time = self.segment.date(now);
    }

    /// Encodes the final header and pads the block. Returns this block's digest, which the next
    /// block's header stores.
    #[inline]
    pub(crate) fn close(&mut self, durable: Lsn, previous: u32) -> u32 {
        assert_eq!(self.kind == BlockKind::Data, self.records > 0, "a block of {} records", self.records);
        let encoded = self.header(self.kind, self.content(), durable, previous);
        let len = in_memory(self.padded_len());
        Arc::make_mut(&mut self.bytes).finish(&encoded, len);
        BlockHeader::digest(&encoded)
    }

    /// The header of a partial block (one that is written before its flush and may still grow) that
    /// covers `content`.
    pub(crate) fn partial_header(&self, content: Trailer, durable: Lsn, previous: u32) -> [u8; BLOCK_HEADER] {
        self.header(BlockKind::Partial, content, durable, previous)
    }

    fn header(&self, kind: BlockKind, content: Trailer, durable: Lsn, previous: u32) -> [u8; BLOCK_HEADER] {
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

    /// Replaces the contents of `out` with the whole block, encoded as a partial block (one that is
    /// written before its flush and may still grow).
    pub(crate) fn encode_partial(&self, out: &mut Vec<u8>, durable: Lsn, previous: u32) {
        out.clear();
        out.extend_from_slice(&self.partial_header(self.content(), durable, previous));
        out.extend_from_slice(self.bytes.used().split_at(BLOCK_HEADER).1);
    }

    /// Records that the current contents are being written without sync. Returns the part that had
    /// been written before.
    pub(crate) fn mark_written(&mut self) -> Option<Trailer> {
        self.written.replace(self.content())
    }

    /// Undoes [`StagedBlock::mark_written`] after a failed write.
    pub(super) fn unmark_written(&mut self, before: Option<Trailer>) {
        self.written = before;
    }

    /// Moves a staged block to another segment that covers its LSNs, and updates its checksums.
    pub(super) fn move_to(&mut self, segment: &Arc<Segment>) {
        let first = self.lsn.plus(BLOCK_HEADER as u64);
        let old = self.segment.identity;
        let new = segment.identity;
        let records =
            remask(Arc::make_mut(&mut self.bytes).body(), first, |lsn| old.mask(lsn) ^ new.mask(lsn));
        assert!(records == self.records, "{records} of {} records were moved", self.records);
        self.segment = Arc::clone(segment);
    }

    /// Moves the block in flight to another segment, for which the leader has re-encoded it as
    /// `bytes`. Returns the old segment.
    pub(super) fn replace_with(&mut self, segment: &Arc<Segment>, bytes: &Arc<Buffer>) -> Arc<Segment> {
        self.bytes = Arc::clone(bytes);
        std::mem::replace(&mut self.segment, Arc::clone(segment))
    }

    /// Whether `lsn` lies within the block, not counting its padding.
    pub(super) fn contains(&self, lsn: Lsn) -> bool {
        self.lsn <= lsn && lsn < self.end()
    }

    /// A copy of the record that begins at `lsn`, if one does.
    pub(super) fn record_at(&self, lsn: Lsn) -> Option<StoredRecord> {
        let rest = self.bytes.used().get(in_memory(lsn.distance_from(self.lsn)?)..)?;
        let header = RecordHeader::decode(rest, &self.segment.identity, lsn).ok()?;
        let payload = rest.get(header.header_len()..)?.get(..header.payload_len as usize)?;
        Some(StoredRecord::new(lsn, &header, bytes::Bytes::copy_from_slice(payload)))
    }

    /// The buffer and the waiters of a block that is durable.
    #[inline]
    pub(super) fn into_parts(self) -> (Arc<Buffer>, Waiters) {
        (self.bytes, self.waiters)
    }
}
