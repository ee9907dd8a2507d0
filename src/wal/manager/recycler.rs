//! Owns the files that are no longer part of the log, until they are reused or deleted.
//!
//! ```text
//!  released segment ──> recycle pool ──> reused for a new segment
//!          │                 │
//!          └─────────────────┴──> obsolete ──> deleted ──> unfreed, while a reader pins the space
//!  discarded or half-created segment ──^
//! ```

use std::collections::HashSet;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::recycle_pool::{RecyclePool, ReleasedSegment, RetiredFile};
use crate::error::Result;
use crate::format::{DATA_START, PAGE};
use crate::io::mapping::Watch;
use crate::io::{Dirs, Side};
use crate::lsn::SegmentId;
use crate::util::sync::Mutex;
use crate::wal::observe::stats::Counters;
use crate::wal::options::{Checked, SpareLimits};
use crate::wal::segment::{Segment, size_of};
use crate::wal::stall_detector::CallTracker;

/// How often the deletion of files that a backup still reads is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The recycled and obsolete files of a log. No lock here is held during I/O, or together with
/// another of these locks.
pub(super) struct Recycler {
    dirs: Dirs,
    counters: Arc<Counters>,
    options: Checked,
    pool: Mutex<RecyclePool>,
    /// Files to delete, including those whose deletion has failed.
    obsolete: Mutex<Vec<RetiredFile>>,
    /// When to retry deleting the obsolete files that were still being read.
    retry_at: parking_lot::Mutex<Option<Instant>>,
    /// Deleted segments whose space is not free yet, because a reader still uses their bytes.
    unfreed: Mutex<Vec<(ReleasedSegment, Watch)>>,
    /// The files of earlier segments are deleted instead of reused.
    reusable_from: Mutex<Option<SegmentId>>,
}

impl Recycler {
    /// Takes over the leftover files that recovery found. `limits` bounds the size of the pool.
    pub(super) fn new(
        dirs: &Dirs,
        counters: &Arc<Counters>,
        options: &Checked,
        limits: SpareLimits,
        recyclable: Vec<String>,
        obsolete: Vec<String>,
    ) -> Self {
        // A file can be reused only in its own directory, and the log starts on the primary.
        let is_on_primary = |name: &str| {
            dirs.pair().is_none_or(|pair| pair.side_of(&dirs.disk().path_of(name)) == Side::Primary)
        };
        let file = |name: String| {
            let bytes = size_of(dirs.disk(), &name);
            RetiredFile::unread(name, bytes)
        };
        let is_reusable = |file: &RetiredFile| {
            // The file of a full segment is longer by its footer.
            let capacity = file.bytes().saturating_sub(DATA_START + PAGE as u64);
            is_on_primary(file.name()) && !options.is_oversized(capacity)
        };
        let (mut pooled, unusable): (Vec<_>, Vec<_>) =
            recyclable.into_iter().map(file).partition(is_reusable);
        let excess = pooled.split_off(pooled.len().min(limits.max));
        let obsolete = excess.into_iter().chain(unusable).chain(obsolete.into_iter().map(file));
        Recycler {
            pool: Mutex::new(RecyclePool::new(pooled, limits)),
            obsolete: Mutex::new(obsolete.collect()),
            retry_at: parking_lot::Mutex::default(),
            unfreed: Mutex::default(),
            reusable_from: Mutex::default(),
            dirs: dirs.clone(),
            counters: Arc::clone(counters),
            options: options.clone(),
        }
    }

    /// Notes that the log has started a segment. The pool is sized by the number of segments
    /// started between two releases.
    pub(super) fn note_segment_started(&self) {
        self.pool.lock().note_segment_started();
    }

    /// Adds the files of released segments to the pool, or schedules them for deletion.
    pub(super) fn add_released(&self, segments: Vec<Arc<Segment>>) {
        // If the free space is unknown, the pool keeps only its minimum.
        let free_space = self.dirs.disk().free_space().unwrap_or(0);
        self.pool.lock().note_release(free_space);
        for segment in segments {
            let file = RetiredFile::of(&segment);
            let evicted = if self.is_reusable(&segment) { self.pool.lock().add(file) } else { vec![file] };
            self.obsolete.lock().extend(evicted);
        }
    }

    /// Never reuses the files of segments below `id`. A reused file keeps stale bytes, which must
    /// not outlive their encryption key, or the conversion of a plain log.
    pub(super) fn reuse_only_from(&self, id: SegmentId) {
        *self.reusable_from.lock() = Some(id);
    }

    /// Whether the segment's file is worth reusing, and is in the active directory, which must not
    /// be stalled.
    fn is_reusable(&self, segment: &Segment) -> bool {
        // A shrunk file is too short to save any zero-filling.
        let is_shrunk = segment.generation.shrunk.is_some();
        let is_oversized = self.options.is_oversized(segment.generation.capacity);
        if is_shrunk || is_oversized || self.reusable_from.lock().is_some_and(|first| segment.id() < first) {
            return false;
        }
        self.dirs.pair().is_none_or(|pair| {
            let side = pair.side_of(&segment.path);
            side == pair.active() && !pair.is_stalled(side)
        })
    }

    /// Removes a file from the pool for reuse.
    pub(super) fn take(&self) -> Option<RetiredFile> {
        self.pool.lock().take()
    }

    /// Schedules the file of a segment that never had a block for deletion.
    pub(super) fn discard_unused(&self, segment: &Segment) {
        self.discard_files([(segment.name.clone(), segment.file_bytes())]);
    }

    /// Schedules files that have no readers for deletion, given their names and sizes.
    pub(super) fn discard_files(&self, files: impl IntoIterator<Item = (String, u64)>) {
        self.obsolete.lock().extend(files.into_iter().map(|(name, bytes)| RetiredFile::unread(name, bytes)));
    }

    /// Schedules the pooled files above the pool's minimum number for deletion. Returns whether
    /// there were any.
    pub(super) fn shrink_pool(&self) -> bool {
        let evicted = self.pool.lock().shrink();
        let any = !evicted.is_empty();
        self.obsolete.lock().extend(evicted);
        any
    }

    /// Schedules the files that an idle pool does not keep for deletion.
    pub(super) fn shrink_idle_pool(&self) {
        let evicted = self.pool.lock().shrink_idle();
        self.obsolete.lock().extend(evicted);
    }

    /// Schedules pooled files for deletion, until at most `bytes` remain in the pool.
    pub(super) fn shrink_pool_to_bytes(&self, bytes: u64) {
        let evicted = self.pool.lock().shrink_to_bytes(bytes);
        self.obsolete.lock().extend(evicted);
    }

    /// Schedules all pooled files for deletion.
    pub(super) fn drain_pool(&self) {
        let evicted = self.pool.lock().drain();
        self.obsolete.lock().extend(evicted);
    }

    /// When the pool should shrink if it stays idle. `None` if it would free nothing.
    pub(super) fn shrink_deadline(&self) -> Option<Instant> {
        self.pool.lock().shrink_deadline()
    }

    /// When to call [`Recycler::delete_obsolete`] again, if it had to leave files to their readers.
    pub(super) fn retry_deadline(&self) -> Option<Instant> {
        *self.retry_at.lock()
    }

    /// Deletes the obsolete files. Failures are retried when a segment is next prepared or
    /// released.
    pub(super) fn delete_obsolete(&self, tracker: &CallTracker) -> Result<()> {
        let disk = self.dirs.disk();
        let mut failed = Vec::new();
        let mut result = Ok(());
        *self.retry_at.lock() = None;
        // Pop the files one by one, so that the lock is not held during I/O.
        while let Some(file) = { self.obsolete.lock().pop() } {
            if !file.prepare_for_deletion() {
                self.retry_at.lock().get_or_insert_with(|| Instant::now() + RETRY_INTERVAL);
                failed.push(file);
                continue;
            }
            match tracker.call("remove", &disk.path_of(file.name()), || disk.remove(file.name())) {
                Ok(()) => {
                    self.counters.segments_removed.add(1);
                    self.unfreed.lock().extend(file.into_released());
                }
                Err(e) if e.io_kind() == Some(ErrorKind::NotFound) => {}
                Err(e) => {
                    failed.push(file);
                    // With a standby, a stalled or failed disk keeps its files until it recovers.
                    if self.dirs.pair().is_none() {
                        result = result.and(Err(e));
                    }
                }
            }
        }
        self.obsolete.lock().extend(failed);
        result
    }

    /// Deletes one pooled file, along with the obsolete ones. Returns `false` if the pool has none.
    pub(super) fn delete_one_pooled(&self, tracker: &CallTracker) -> Result<bool> {
        let Some(name) = self.take().map(|file| file.name().to_owned()) else { return Ok(false) };
        let bytes = size_of(self.dirs.disk(), &name);
        self.discard_files([(name, bytes)]);
        self.delete_obsolete(tracker).map(|()| true)
    }

    /// Deletes all pooled and obsolete files. Returns whether any file was deleted.
    pub(super) fn delete_all(&self) -> bool {
        let before = self.counters.segments_removed.get();
        self.drain_pool();
        // A file that cannot be deleted stays in the list and is retried later.
        drop(self.delete_obsolete(&CallTracker::default()));
        self.counters.segments_removed.get() > before
    }

    /// Forgets the pooled files that are not among `names`, the listing of the log's directories.
    pub(super) fn forget_missing(&self, names: &HashSet<String>) {
        self.pool.lock().forget_missing(names);
    }

    /// Forgets all files without deleting them.
    pub(super) fn forget_all(&self) {
        self.obsolete.lock().clear();
        self.forget_missing(&HashSet::new());
    }

    pub(super) fn has_obsolete(&self) -> bool {
        !self.obsolete.lock().is_empty()
    }

    pub(super) fn pooled_files(&self) -> usize {
        self.pool.lock().len()
    }

    /// The total size of the pooled and obsolete files.
    pub(super) fn bytes(&self) -> u64 {
        let pooled = self.pool.lock().bytes();
        pooled + self.obsolete.lock().iter().map(RetiredFile::bytes).sum::<u64>()
    }

    /// The deleted segments whose space a reader still pins, oldest first.
    pub(super) fn unfreed(&self) -> Vec<ReleasedSegment> {
        let mut unfreed = self.unfreed.lock();
        unfreed.retain(|(_, readers)| !readers.unused());
        unfreed.sort_by_key(|(segment, _)| segment.id);
        unfreed.iter().map(|(segment, _)| *segment).collect()
    }
}
