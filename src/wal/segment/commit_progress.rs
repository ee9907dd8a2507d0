//! [`Progress`], the state that the commit path shares with readers and segment preallocation.

use crate::lsn::Lsn;
use crate::util::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The window, in blocks, of the moving average of the block size.
const NEWEST: u64 = 16;

/// The commit path's progress, such as the durable and written LSNs. Written by the commit path and
/// read by other threads.
///
/// **Invariants.** The durable LSN only increases. The flush leader publishes it after the sync
/// that covers it has succeeded. The written LSN is published by the holder of the write lock, or
/// by a flush leader that writes without that lock, while all other writes wait for its block.
#[derive(Debug)]
pub(crate) struct Progress {
    durable: AtomicU64,
    written: AtomicU64,
    delivered: AtomicU64,
    urgent: AtomicBool,
    largest_batch: AtomicU64,
    in_use: AtomicU64,
    /// The moving average of the block size, times [`NEWEST`].
    newest_blocks: AtomicU64,
    /// Whether the log has background threads. Without them, no commit runs while a segment is
    /// preallocated.
    threads: bool,
}

impl Progress {
    pub(crate) fn new(durable: Lsn, threads: bool) -> Self {
        Progress {
            durable: AtomicU64::new(durable.get()),
            written: AtomicU64::new(durable.get()),
            delivered: AtomicU64::new(durable.get()),
            urgent: AtomicBool::new(false),
            largest_batch: AtomicU64::new(0),
            in_use: AtomicU64::new(0),
            newest_blocks: AtomicU64::new(0),
            threads,
        }
    }

    /// All data below this LSN is durable.
    #[inline]
    pub(crate) fn durable(&self) -> Lsn {
        Lsn::new(self.durable.load(Ordering::Acquire))
    }

    /// Publishes that everything below `end` is durable.
    pub(crate) fn publish(&self, end: Lsn) {
        let before = self.durable();
        assert!(before <= end, "the durable LSN fell from {before} to {end}");
        self.durable.store(end.get(), Ordering::Release);
        let sum = self.newest_blocks.load(Ordering::Relaxed);
        let len = end.since(before);
        let sum = if sum == 0 { len * NEWEST } else { sum - sum / NEWEST + len };
        self.newest_blocks.store(sum, Ordering::Relaxed);
    }

    /// The average size of recent blocks; 0 before the first block.
    pub(crate) fn block_len(&self) -> u64 {
        self.newest_blocks.load(Ordering::Relaxed) / NEWEST
    }

    /// All data below this LSN is in the page cache: it survives a process crash, but maybe not a
    /// power failure.
    #[inline]
    pub(crate) fn written(&self) -> Lsn {
        Lsn::new(self.written.load(Ordering::Acquire))
    }

    /// Publishes that all data below `end` is in the page cache.
    #[inline]
    pub(crate) fn publish_written(&self, end: Lsn) {
        // Never move backwards: unsynced writes stay written when an earlier block has to be
        // rewritten.
        if end > self.written() {
            self.written.store(end.get(), Ordering::Release);
        }
    }

    /// All blocks below this LSN are in the page cache in their final form. Unlike `written`, this
    /// excludes a partial block.
    pub(crate) fn delivered(&self) -> Lsn {
        Lsn::new(self.delivered.load(Ordering::Acquire))
    }

    /// Publishes that the block ending at `end`, and all earlier blocks, are in the page cache.
    #[inline]
    pub(crate) fn publish_delivered(&self, end: Lsn) {
        self.publish_written(end);
        self.delivered.store(end.get(), Ordering::Release);
    }

    /// Records that a batch of this size is waiting for the next segment.
    pub(crate) fn note_batch(&self, len: u64) {
        self.largest_batch.fetch_max(len, Ordering::Relaxed);
    }

    /// Resets the largest batch size after a segment for it could not be allocated, so that smaller
    /// batches do not fail because of it.
    pub(crate) fn forget_batches(&self) {
        self.largest_batch.store(0, Ordering::Relaxed);
    }

    /// The largest batch that has needed a segment.
    pub(crate) fn largest_batch(&self) -> u64 {
        self.largest_batch.load(Ordering::Relaxed)
    }

    /// Records the capacity of the active segment.
    pub(crate) fn set_in_use(&self, capacity: u64) {
        self.in_use.store(capacity, Ordering::Relaxed);
    }

    /// The capacity of the active segment; 0 if there is none.
    pub(crate) fn in_use(&self) -> u64 {
        self.in_use.load(Ordering::Relaxed)
    }

    /// Sets whether a commit waits for the next segment, or no more commits will come.
    pub(crate) fn set_urgent(&self, urgent: bool) {
        self.urgent.store(urgent, Ordering::Relaxed);
    }

    /// Whether a commit waits for the next segment, or no more commits will come.
    pub(crate) fn is_awaited(&self) -> bool {
        self.urgent.load(Ordering::Relaxed)
    }

    /// Whether to prepare the next segment at full speed.
    pub(crate) fn is_urgent(&self) -> bool {
        !self.threads || self.is_awaited()
    }
}
