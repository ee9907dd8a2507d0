//! The files kept beside the segments of the log.

use std::collections::HashSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::io::mapping::Watch;
use crate::lsn::{Lsn, SegmentId};
use crate::wal::segment::Segment;

/// A released file that may start another generation.
#[derive(Debug)]
pub(super) struct Spare {
    pub(super) name: String,
    pub(super) bytes: u64,
    pub(super) watch: Watch,
    /// `None` if it was released before the log was opened.
    pub(super) segment: Option<ReleasedSegment>,
}

/// A segment that is no longer part of the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReleasedSegment {
    pub(crate) id: SegmentId,
    pub(crate) first_lsn: Lsn,
    pub(crate) end_lsn: Lsn,
    pub(crate) file_bytes: u64,
    pub(crate) footer_bytes: u64,
}

impl ReleasedSegment {
    fn of(segment: &Segment) -> Self {
        ReleasedSegment {
            id: segment.id(),
            first_lsn: segment.first_lsn(),
            end_lsn: segment.end().unwrap_or(segment.first_lsn()),
            file_bytes: segment.file_bytes(),
            footer_bytes: segment.footer().map_or(0, |f| f.footer.total_len()),
        }
    }
}

/// The released segments whose files are gone and whose space is not, because somebody holds bytes of them.
#[derive(Debug, Default)]
pub(super) struct Unfreed(Vec<(ReleasedSegment, Watch)>);

impl Unfreed {
    /// A file was removed.
    pub(super) fn note(&mut self, file: &Surplus) {
        self.0.extend(file.segment.clone());
    }

    pub(super) fn list(&mut self) -> Vec<ReleasedSegment> {
        self.0.retain(|(_, watch)| !watch.unused());
        self.0.sort_by_key(|(segment, _)| segment.id);
        self.0.iter().map(|(segment, _)| *segment).collect()
    }
}

/// The released files that are kept for reuse.
///
/// A file that is reused needs no zeros. So the pool keeps as many files as the log starts between two releases, within
/// the options' limits, and gives the rest up when nothing has used it for a while. Others may need the room more: a
/// snapshot's file, the service's own database. So beyond the least, the pool takes a part of what is free, not the last
/// of it.
#[derive(Debug)]
pub(super) struct SparePool {
    files: Vec<Spare>,
    /// The least and the most that are kept.
    limits: RangeInclusive<usize>,
    /// Segments started since the last release.
    started: usize,
    /// Segments that the log starts between two releases, judged by the last few.
    used: usize,
    /// When a file last came or went.
    changed: Instant,
    /// The most bytes that files beyond the least may bring the pool to, by the disk's free space at the last release.
    room: u64,
}

/// The pool may be this many times smaller than the disk's free space.
const PART_OF_FREE_SPACE: u64 = 4;

/// After this time without a change, only the minimum is kept.
const UNUSED: Duration = if cfg!(test) { Duration::from_secs(2) } else { Duration::from_secs(60) };

impl Spare {
    pub(super) fn of(segment: &Segment) -> Self {
        Spare {
            name: segment.name.clone(),
            bytes: segment.file_bytes(),
            watch: segment.watch(),
            segment: Some(ReleasedSegment::of(segment)),
        }
    }
}

impl SparePool {
    pub(super) fn new(files: Vec<Spare>, limits: RangeInclusive<usize>) -> Self {
        SparePool { files, limits, started: 0, used: 0, changed: Instant::now(), room: 0 }
    }

    /// A segment was started.
    pub(super) fn note_start(&mut self) {
        self.started += 1;
    }

    /// Files are about to be released, on a disk with this much free space. One purge may release several times, and a
    /// quiet moment between two purges shrinks the pool only a little.
    pub(super) fn note_release(&mut self, free_space: u64) {
        self.room = free_space / PART_OF_FREE_SPACE;
        match std::mem::take(&mut self.started) {
            0 => {}
            started => self.used = started.max(self.used.saturating_sub(1)),
        }
    }

    /// Takes a released file in. Returns the files that are too many.
    pub(super) fn keep(&mut self, file: Spare) -> Vec<Surplus> {
        let before = self.files.len();
        let room = usize::try_from(self.room / file.bytes.max(1)).unwrap_or(usize::MAX);
        self.files.push(file);
        // One more, because the number differs by one from time to time.
        let surplus = self.limit_to((self.used + 1).min(room));
        if self.files.len() > before {
            self.changed = Instant::now();
        }
        surplus
    }

    /// Forgets the files that are not among those of the directory.
    pub(super) fn forget_missing(&mut self, names: &HashSet<String>) {
        self.files.retain(|file| names.contains(&file.name));
    }

    /// Takes a file whose present generation has no readers left: the longest, of which the most was written before.
    pub(super) fn take(&mut self) -> Option<String> {
        let unused = self.files.iter().enumerate().filter(|(_, file)| file.watch.unused());
        let (at, _) = unused.max_by_key(|(_, file)| file.bytes)?;
        self.changed = Instant::now();
        Some(self.files.swap_remove(at).name)
    }

    /// When the files beyond the least will have been unused for long; `None` if there are none.
    pub(super) fn unused_from(&self) -> Option<Instant> {
        (self.files.len() > *self.limits.start()).then(|| self.changed + UNUSED)
    }

    /// Gives up the files beyond the least.
    pub(super) fn shrink(&mut self) -> Vec<Surplus> {
        self.used = 0;
        self.limit_to(0)
    }

    /// Gives up all files.
    pub(super) fn give_up(&mut self) -> Vec<Surplus> {
        std::mem::take(&mut self.files).into_iter().map(Surplus::from).collect()
    }

    /// Gives up the files beyond this number, as far as the options allow, the shortest first: a log whose segments have grown needs long ones.
    fn limit_to(&mut self, wanted: usize) -> Vec<Surplus> {
        let most = wanted.clamp(*self.limits.start(), *self.limits.end());
        self.files.sort_by_key(|file| std::cmp::Reverse(file.bytes));
        self.files.split_off(self.files.len().min(most)).into_iter().map(Surplus::from).collect()
    }

    pub(super) fn len(&self) -> usize {
        self.files.len()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.bytes).sum()
    }
}

/// A file that belongs to nothing and should be removed. It is still there because its turn has not come yet, or
/// because removing it failed.
#[derive(Debug)]
pub(super) struct Surplus {
    pub(super) name: String,
    pub(super) bytes: u64,
    /// The released segment that it was, and its users.
    pub(super) segment: Option<(ReleasedSegment, Watch)>,
}

impl Surplus {
    /// A file that nobody reads.
    pub(super) fn unused(name: String, bytes: u64) -> Self {
        Surplus { name, bytes, segment: None }
    }
}

/// The prepared segments that have no durable block yet.
///
/// A segment is handed to the commit path only after the superblock names it durably: a file that may hold
/// acknowledged blocks never exists without being mentioned elsewhere. As its generation page names the one prepared
/// before, the newest name covers all segments that may be in use without a durable header.
#[derive(Debug)]
pub(super) struct Ready {
    /// The segment prepared last; at open, the newest of the log.
    pub(super) last: Option<SegmentId>,
    /// Named in the superblock and handed out.
    pub(super) named: Vec<Arc<Segment>>,
    /// Prepared, but the superblock could not be written. Whether it names the file is unknown, so the file stays and
    /// is named before another one is made.
    pub(super) unnamed: Option<Arc<Segment>>,
    /// Given up, but named by one that was prepared later: they stay until that one has a durable block.
    pub(super) left: Vec<Arc<Segment>>,
    /// A commit soon waits for the next segment: the log is new, or has just gone to its other directory with what was left of its segment. So that one is
    /// not filled; and after a failover the reserve is made later.
    pub(super) is_urgent: bool,
}

impl From<Spare> for Surplus {
    fn from(file: Spare) -> Self {
        Surplus { name: file.name, bytes: file.bytes, segment: file.segment.zip(Some(file.watch)) }
    }
}

impl Ready {
    pub(super) fn files(&self) -> impl Iterator<Item = &Arc<Segment>> {
        self.named.iter().chain(&self.unnamed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spare() -> Spare {
        Spare { name: String::new(), bytes: 1, watch: Watch::nobody(), segment: None }
    }

    /// Starts and then releases this many segments; returns how many of their files are kept.
    fn round(pool: &mut SparePool, segments: usize) -> usize {
        round_on(u64::MAX, pool, segments)
    }

    fn round_on(free_space: u64, pool: &mut SparePool, segments: usize) -> usize {
        for _ in 0..segments {
            pool.take();
            pool.note_start();
        }
        pool.note_release(free_space);
        (0..segments).filter(|_| pool.keep(spare()).is_empty()).count()
    }

    #[test]
    fn as_many_are_kept_as_are_used_between_two_releases() {
        let mut pool = SparePool::new(Vec::new(), 2..=8);
        assert_eq!((round(&mut pool, 1), pool.len()), (1, 1));
        assert_eq!((round(&mut pool, 5), pool.len()), (5, 5));
        assert_eq!((round(&mut pool, 5), pool.len()), (5, 5));
        assert_eq!((round(&mut pool, 20), pool.len()), (8, 8));
        // A release that nothing was started before says nothing about the need.
        round(&mut pool, 0);
        assert_eq!((round(&mut pool, 5), pool.len()), (5, 8));
        assert!(pool.unused_from().is_some());
        assert_eq!((pool.shrink().len(), pool.len(), pool.unused_from()), (6, 2, None));
    }

    #[test]
    fn beyond_the_least_a_part_of_the_free_space_is_kept() {
        let mut pool = SparePool::new(Vec::new(), 2..=8);
        assert_eq!((round(&mut pool, 5), pool.len()), (5, 5));
        assert_eq!((round_on(4 * 3, &mut pool, 5), pool.len()), (3, 3));
        assert_eq!((round_on(0, &mut pool, 5), pool.len()), (2, 2));
        assert_eq!((round(&mut pool, 5), pool.len()), (5, 5));
        // What is kept already goes too.
        pool.note_release(0);
        assert_eq!((pool.keep(spare()).len(), pool.len()), (4, 2));
    }

    #[test]
    fn a_log_that_rests_gives_up_what_it_does_not_need() {
        let dir = tempfile::tempdir().unwrap();
        let wal = crate::Options::new().segment_size(64 << 10).open(dir.path()).unwrap();
        let round = || {
            for _ in 0..20 {
                wal.append([1; 30_000]).unwrap();
            }
            wal.release(wal.durable_lsn()).unwrap();
            wal.stats()
        };
        let (before, after) = (round(), round());
        assert!(after.spare_segments > 5, "{after:?}");
        assert!(after.segments_recycled > before.segments_recycled + 5, "{after:?}");
        let files = || {
            let names = std::fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().file_name());
            names.filter(|name| name.to_string_lossy().ends_with(".seg")).count()
        };
        let deadline = Instant::now() + Duration::from_secs(60);
        // The newest, the one that is ready, and two spares.
        while files() > 4 {
            assert!(Instant::now() < deadline, "{} files, {:?}", files(), wal.stats());
            std::thread::sleep(Duration::from_millis(50));
        }
        assert_eq!((files(), wal.stats().spare_segments), (4, 2));
    }

    #[test]
    fn long_files_stay_and_are_used_first() {
        let mut pool = SparePool::new(Vec::new(), 2..=2);
        pool.note_release(u64::MAX);
        let spare = |bytes: u64| Spare { name: bytes.to_string(), bytes, ..spare() };
        let given_up: Vec<_> =
            [3, 1, 5, 4].map(|bytes| pool.keep(spare(bytes))).into_iter().flatten().collect();
        assert_eq!(given_up.iter().map(|file| file.bytes).collect::<Vec<_>>(), [1, 3]);
        assert_eq!(
            [pool.take(), pool.take(), pool.take()],
            [Some("5".to_owned()), Some("4".to_owned()), None]
        );
    }

    #[test]
    fn a_fixed_number_is_kept_whatever_is_used() {
        let mut pool = SparePool::new(Vec::new(), 1..=1);
        assert_eq!((round(&mut pool, 5), pool.len(), pool.unused_from()), (1, 1, None));
        let mut none = SparePool::new(Vec::new(), 0..=0);
        assert_eq!((round(&mut none, 5), none.len()), (0, 0));
    }
}
