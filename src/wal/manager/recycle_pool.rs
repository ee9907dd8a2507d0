//! The policy that decides how many released files are kept for reuse.

use std::collections::HashSet;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use crate::io::file_cache::CachedFile;
use crate::io::mapping::Watch;
use crate::lsn::{Lsn, SegmentId};
use crate::wal::options::SpareLimits;
use crate::wal::segment::Segment;

/// Above its minimum number of files, the recycle pool may hold at most the disk's free space
/// divided by this.
const FREE_SPACE_DIVISOR: u64 = 4;

/// A plain log that is idle or closed may keep spare files of this total size. They take little
/// space, and save a small log from creating a file at each start.
pub(super) const SMALL_SPARES: u64 = 2 << 20;

/// A pool that has not changed for this long frees its files.
const IDLE_TIMEOUT: Duration = if cfg!(test) { Duration::from_secs(2) } else { Duration::from_mins(1) };

/// A segment that is no longer part of the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReleasedSegment {
    pub(crate) id: SegmentId,
    pub(crate) first_lsn: Lsn,
    pub(crate) end_lsn: Lsn,
    pub(crate) file_bytes: u64,
    pub(crate) footer_bytes: u64,
}

/// A segment file that is not part of the log, and awaits reuse or deletion.
#[derive(Debug)]
pub(super) struct RetiredFile {
    name: String,
    bytes: u64,
    /// Whether every byte of the file is known to have been written, with zeros or with blocks: see
    /// [`Segment::is_filled`].
    is_filled: bool,
    /// The segment that the file held and its readers, if it was released since the log was opened.
    released: Option<(ReleasedSegment, Watch)>,
    /// The released segment's file, while a reader or a backup still uses it.
    file: Weak<CachedFile>,
}

impl RetiredFile {
    /// The file of a released segment, which may still have readers.
    pub(super) fn of(segment: &Segment) -> Self {
        let released = ReleasedSegment {
            id: segment.id(),
            first_lsn: segment.first_lsn(),
            end_lsn: segment.end().unwrap_or(segment.first_lsn()),
            file_bytes: segment.file_bytes(),
            footer_bytes: segment.footer().map_or(0, |f| f.footer.total_len()),
        };
        let name = segment.name.clone();
        RetiredFile {
            name,
            bytes: released.file_bytes,
            is_filled: segment.is_filled(),
            released: Some((released, segment.watch())),
            file: Arc::downgrade(&segment.file),
        }
    }

    /// A file that has no readers.
    pub(super) fn unread(name: String, bytes: u64) -> Self {
        RetiredFile { name, bytes, is_filled: false, released: None, file: Weak::new() }
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn is_filled(&self) -> bool {
        self.is_filled
    }

    pub(super) fn into_released(self) -> Option<(ReleasedSegment, Watch)> {
        self.released
    }

    /// Keeps the file open for those who still read it. Returns `false` if they depend on its name,
    /// so that it must not be deleted yet.
    pub(super) fn prepare_for_deletion(&self) -> bool {
        self.file.upgrade().is_none_or(|file| file.keep_open())
    }

    fn has_readers(&self) -> bool {
        self.released.as_ref().is_some_and(|(_, readers)| !readers.unused())
    }
}

/// The released files that are kept for reuse.
///
/// A recycled file needs no zero-fill. The pool therefore keeps as many files as the log starts
/// segments between two releases, within the configured limits. Snapshots or the application's
/// database may need the space more, so above its minimum the pool takes only a fraction of the
/// free space. When it has been idle for a while, it shrinks to its minimum, and with
/// [`SpareLimits::frees_large_files`] to at most [`SMALL_SPARES`] bytes.
#[derive(Debug)]
pub(super) struct RecyclePool {
    files: Vec<RetiredFile>,
    limits: SpareLimits,
    /// The number of segments started since the last release.
    started: usize,
    /// The estimated number of segments started between two releases.
    demand: usize,
    /// When a file was last added or taken.
    changed: Instant,
    /// The pool's size limit while it has more than its minimum number of files, derived from the
    /// free space at the last release.
    max_bytes: u64,
}

impl RecyclePool {
    pub(super) fn new(files: Vec<RetiredFile>, limits: SpareLimits) -> Self {
        RecyclePool { files, limits, started: 0, demand: 0, changed: Instant::now(), max_bytes: 0 }
    }

    pub(super) fn note_segment_started(&mut self) {
        self.started += 1;
    }

    /// Updates the estimated demand (the segments started between two releases) before released
    /// files are added. One garbage collection (`purge`) may release several times in a row, so a
    /// release with no segment started since the last one is ignored. The estimate falls by at most
    /// one per release, so that a short lull barely shrinks the pool.
    pub(super) fn note_release(&mut self, free_space: u64) {
        self.max_bytes = free_space / FREE_SPACE_DIVISOR;
        match std::mem::take(&mut self.started) {
            0 => {}
            started => self.demand = started.max(self.demand.saturating_sub(1)),
        }
    }

    /// Adds a released file. Returns the files that no longer fit.
    pub(super) fn add(&mut self, file: RetiredFile) -> Vec<RetiredFile> {
        let before = self.files.len();
        let max_files = usize::try_from(self.max_bytes / file.bytes.max(1)).unwrap_or(usize::MAX);
        self.files.push(file);
        // Keep one extra file, because the demand varies by one between releases.
        let evicted = self.evict_down_to((self.demand + 1).min(max_files));
        if self.files.len() > before {
            self.changed = Instant::now();
        }
        evicted
    }

    /// Forgets the files that are not among `names`.
    pub(super) fn forget_missing(&mut self, names: &HashSet<String>) {
        self.files.retain(|file| names.contains(&file.name));
    }

    /// Takes the largest file that has no readers. It needs the least zero-fill.
    pub(super) fn take(&mut self) -> Option<RetiredFile> {
        let unread = self.files.iter().enumerate().filter(|(_, file)| !file.has_readers());
        let (at, _) = unread.max_by_key(|(_, file)| file.bytes)?;
        self.changed = Instant::now();
        Some(self.files.swap_remove(at))
    }

    /// When the pool should shrink if it stays idle. `None` if it would free nothing.
    pub(super) fn shrink_deadline(&self) -> Option<Instant> {
        let is_large = self.files.len() > self.limits.min || self.bytes() > self.idle_bytes();
        if is_large { Some(self.changed + IDLE_TIMEOUT) } else { None }
    }

    /// The most bytes that an idle pool keeps.
    fn idle_bytes(&self) -> u64 {
        if self.limits.frees_large_files { SMALL_SPARES } else { u64::MAX }
    }

    /// Evicts the files that an idle pool does not keep.
    pub(super) fn shrink_idle(&mut self) -> Vec<RetiredFile> {
        let mut evicted = self.shrink();
        evicted.extend(self.shrink_to_bytes(self.idle_bytes()));
        debug_assert!(self.shrink_deadline().is_none(), "the manager would never sleep");
        evicted
    }

    /// Evicts files until at most `bytes` remain. The oldest go first: a gap between the remaining
    /// files and the log would make the rebuild of a lost superblock ambiguous.
    pub(super) fn shrink_to_bytes(&mut self, bytes: u64) -> Vec<RetiredFile> {
        // A file's name begins with its segment id, at a fixed width.
        self.files.sort_by(|one, other| other.name.cmp(&one.name));
        let mut evicted = Vec::new();
        while self.bytes() > bytes {
            evicted.extend(self.files.pop());
        }
        evicted
    }

    /// Evicts files until only the pool's minimum number remains.
    pub(super) fn shrink(&mut self) -> Vec<RetiredFile> {
        self.demand = 0;
        self.evict_down_to(0)
    }

    /// Evicts all files.
    pub(super) fn drain(&mut self) -> Vec<RetiredFile> {
        std::mem::take(&mut self.files)
    }

    /// Evicts files until `wanted` remain, within the limits. The smallest go first, because a log
    /// whose segments have grown needs large files.
    fn evict_down_to(&mut self, wanted: usize) -> Vec<RetiredFile> {
        let keep = wanted.clamp(self.limits.min, self.limits.max);
        self.files.sort_by_key(|file| std::cmp::Reverse(file.bytes));
        self.files.split_off(self.files.len().min(keep))
    }

    pub(super) fn len(&self) -> usize {
        self.files.len()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.bytes).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(bytes: u64) -> RetiredFile {
        RetiredFile::unread(bytes.to_string(), bytes)
    }

    /// Starts and then releases this many segments; returns how many of their files are kept.
    fn round(pool: &mut RecyclePool, segments: usize) -> usize {
        round_on(u64::MAX, pool, segments)
    }

    fn round_on(free_space: u64, pool: &mut RecyclePool, segments: usize) -> usize {
        for _ in 0..segments {
            pool.take();
            pool.note_segment_started();
        }
        pool.note_release(free_space);
        (0..segments).filter(|_| pool.add(file(1)).is_empty()).count()
    }

    #[test]
    fn the_pool_keeps_as_many_files_as_are_used_between_releases() {
        let mut pool = RecyclePool::new(Vec::new(), SpareLimits::adaptive(8));
        assert_eq!((round(&mut pool, 1), pool.len()), (1, 1));
        assert_eq!((round(&mut pool, 5), pool.len()), (5, 5));
        assert_eq!((round(&mut pool, 5), pool.len()), (5, 5));
        assert_eq!((round(&mut pool, 20), pool.len()), (8, 8));
        // A release with no segment started since the last one leaves the estimate unchanged.
        round(&mut pool, 0);
        assert_eq!((round(&mut pool, 5), pool.len()), (5, 8));
        assert!(pool.shrink_deadline().is_some());
        assert_eq!((pool.shrink().len(), pool.len(), pool.shrink_deadline()), (6, 2, None));
    }

    #[test]
    fn above_its_minimum_the_pool_is_limited_by_free_space() {
        let mut pool = RecyclePool::new(Vec::new(), SpareLimits::adaptive(8));
        assert_eq!((round(&mut pool, 5), pool.len()), (5, 5));
        assert_eq!((round_on(4 * 3, &mut pool, 5), pool.len()), (3, 3));
        assert_eq!((round_on(0, &mut pool, 5), pool.len()), (2, 2));
        assert_eq!((round(&mut pool, 5), pool.len()), (5, 5));
        // Files that are already in the pool are evicted too.
        pool.note_release(0);
        assert_eq!((pool.add(file(1)).len(), pool.len()), (4, 2));
    }

    #[test]
    fn an_idle_log_shrinks_the_pool_to_its_minimum() {
        let dir = tempfile::tempdir().unwrap();
        let wal = crate::Options::new().segment_size(64 << 10).open(dir.path()).unwrap();
        let round = || {
            for _ in 0..20 {
                wal.append([1; 30_000]).unwrap();
            }
            wal.release(wal.durable_lsn()).unwrap();
            wal.stats()
        };
        let before = round();
        let after = round();
        assert!(after.spare_segments > 5, "{after:?}");
        assert!(after.segments_recycled > before.segments_recycled + 5, "{after:?}");
        let files = || {
            let names = std::fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().file_name());
            names.filter(|name| name.to_string_lossy().ends_with(".seg")).count()
        };
        let deadline = Instant::now() + Duration::from_mins(1);
        // The newest segment, the prepared one, and two recycled files.
        while files() > 4 {
            assert!(Instant::now() < deadline, "{} files, {:?}", files(), wal.stats());
            std::thread::sleep(Duration::from_millis(50));
        }
        assert_eq!((files(), wal.stats().spare_segments), (4, 2));
    }

    #[test]
    fn an_idle_log_keeps_no_large_file() {
        let dir = tempfile::tempdir().unwrap();
        let wal = crate::Options::new().segment_size(4 << 20).open(dir.path()).unwrap();
        for _ in 0..4 {
            wal.append(vec![1; 3 << 20]).unwrap();
        }
        wal.release(wal.durable_lsn()).unwrap();
        assert!(wal.stats().spare_segments > 0);
        let deadline = Instant::now() + Duration::from_secs(30);
        // Only the prepared segment remains.
        while wal.stats().spare_segments > 0 || wal.stats().spare_bytes > 4 << 20 {
            assert!(Instant::now() < deadline, "{:?}", wal.stats());
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    #[test]
    fn large_files_are_kept_and_reused_first() {
        let mut pool = RecyclePool::new(Vec::new(), SpareLimits::fixed(2));
        pool.note_release(u64::MAX);
        let evicted: Vec<_> = [3, 1, 5, 4].map(|bytes| pool.add(file(bytes))).into_iter().flatten().collect();
        assert_eq!(evicted.iter().map(|file| file.bytes).collect::<Vec<_>>(), [1, 3]);
        assert_eq!(
            [pool.take(), pool.take(), pool.take()].map(|file| file.map(|file| file.name)),
            [Some("5".to_owned()), Some("4".to_owned()), None]
        );
    }

    #[test]
    fn a_fixed_pool_size_ignores_the_demand() {
        let mut pool = RecyclePool::new(Vec::new(), SpareLimits::fixed(1));
        assert_eq!((round(&mut pool, 5), pool.len(), pool.shrink_deadline()), (1, 1, None));
        let mut none = RecyclePool::new(Vec::new(), SpareLimits::fixed(0));
        assert_eq!((round(&mut none, 5), none.len()), (0, 0));
    }
}
