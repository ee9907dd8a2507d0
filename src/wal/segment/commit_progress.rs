//! Progress of the commit path, for the thread that prepares its next segment.

use crate::lsn::Lsn;
use crate::util::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// So many blocks count for their average length.
const NEWEST: u64 = 16;

/// Written by the commit path and read by the threads that work beside it.
///
/// **Invariants.** The durable LSN only rises. The owner of the flush publishes it after the device has confirmed
/// everything below. What is written is published by whoever has the log's pen, or flushes the block that all others must let pass first.
#[derive(Debug)]
pub(crate) struct Progress {
    durable: AtomicU64,
    written: AtomicU64,
    delivered: AtomicU64,
    hurry: AtomicBool,
    largest_batch: AtomicU64,
    in_use: AtomicU64,
    /// What the newest blocks have on average, times [`NEWEST`].
    newest_blocks: AtomicU64,
    /// Without threads there are no commits while a segment is prepared.
    threads: bool,
}

impl Progress {
    pub(crate) fn new(durable: Lsn, threads: bool) -> Self {
        Progress {
            durable: AtomicU64::new(durable.get()),
            written: AtomicU64::new(durable.get()),
            delivered: AtomicU64::new(durable.get()),
            hurry: AtomicBool::new(false),
            largest_batch: AtomicU64::new(0),
            in_use: AtomicU64::new(0),
            newest_blocks: AtomicU64::new(0),
            threads,
        }
    }

    /// Everything below is durable.
    #[inline]
    pub(crate) fn durable(&self) -> Lsn {
        Lsn::new(self.durable.load(Ordering::Acquire))
    }

    /// Publishes that everything below `end` is durable.
    pub(crate) fn publish(&self, end: Lsn) {
        let before = self.durable();
        assert!(before <= end, "the durable LSN fell from {before} to {end}");
        self.durable.store(end.get(), Ordering::Release);
        let (sum, len) = (self.newest_blocks.load(Ordering::Relaxed), end.since(before));
        let sum = if sum == 0 { len * NEWEST } else { sum - sum / NEWEST + len };
        self.newest_blocks.store(sum, Ordering::Relaxed);
    }

    /// Bytes that the newest blocks have on average; 0 before the first one.
    pub(crate) fn block_len(&self) -> u64 {
        self.newest_blocks.load(Ordering::Relaxed) / NEWEST
    }

    /// The system has everything below: it survives the process, and not yet a power failure.
    #[inline]
    pub(crate) fn written(&self) -> Lsn {
        Lsn::new(self.written.load(Ordering::Acquire))
    }

    /// Publishes that the system has everything below `end`.
    #[inline]
    pub(crate) fn publish_written(&self, end: Lsn) {
        // What was written early stays so when the block before it must be written again.
        if end > self.written() {
            self.written.store(end.get(), Ordering::Release);
        }
    }

    /// The system has all blocks below as they are when they are durable; what was written early of a later one does not count.
    pub(crate) fn delivered(&self) -> Lsn {
        Lsn::new(self.delivered.load(Ordering::Acquire))
    }

    /// Publishes that the system has the block that ends at `end`, and all before it.
    #[inline]
    pub(crate) fn publish_delivered(&self, end: Lsn) {
        self.publish_written(end);
        self.delivered.store(end.get(), Ordering::Release);
    }

    /// A batch of this size needs the next segment.
    pub(crate) fn note_batch(&self, len: u64) {
        self.largest_batch.fetch_max(len, Ordering::Relaxed);
    }

    /// There is no room for it. Smaller ones must not fail for its sake.
    pub(crate) fn forget_batches(&self) {
        self.largest_batch.store(0, Ordering::Relaxed);
    }

    /// The largest batch that has needed a segment.
    pub(crate) fn largest_batch(&self) -> u64 {
        self.largest_batch.load(Ordering::Relaxed)
    }

    /// Commits write to a segment with this much space for blocks.
    pub(crate) fn set_in_use(&self, capacity: u64) {
        self.in_use.store(capacity, Ordering::Relaxed);
    }

    /// The space for blocks in the segment that commits write to; 0 if there is none.
    pub(crate) fn in_use(&self) -> u64 {
        self.in_use.load(Ordering::Relaxed)
    }

    /// Sets whether a commit waits for the next segment, or no more commits will come.
    pub(crate) fn set_hurry(&self, hurry: bool) {
        self.hurry.store(hurry, Ordering::Relaxed);
    }

    /// Whether a commit waits for the next segment, or no more commits will come.
    pub(crate) fn is_awaited(&self) -> bool {
        self.hurry.load(Ordering::Relaxed)
    }

    /// Whether to prepare the next segment at full speed.
    pub(crate) fn is_in_a_hurry(&self) -> bool {
        !self.threads || self.is_awaited()
    }
}
