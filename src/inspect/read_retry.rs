//! Repeats read passes to tell real corruption from the effects of a concurrent writer.
//!
//! A pass consists of many reads, and a writer can act between them. It may finish a block that was
//! half read, start a segment that the directory listing missed, or release a segment and recycle
//! its file. A fault found by one pass may therefore be only an inconsistency between early and
//! late reads.
//!
//! **When a fault is certain.** Two consecutive passes found it at the same location, and the
//! segment that it depends on is still part of the log after the second pass.
//!
//! ```text
//!   pass ── nothing wrong ──> done
//!        ── wrong at P ──> pass ── wrong at P again, and P was not released ──> P is corrupt
//!                               ── wrong elsewhere, or P was released ──> another pass
//! ```
//!
//! **Why this is sound**, at any speed of the writer and wherever it pauses:
//!
//! * A writer changes existing parts of the log in only three ways: it releases or shrinks a
//!   segment, or it seals the newest segment before blocks that are not proven durable. All else
//!   appends, and the evidence that something exists is written after the thing itself. So in a
//!   spurious fault, an early read preceded the thing and a late read saw the evidence. The second
//!   pass reads the thing after that evidence was seen, so it finds the thing and reports no fault
//!   there.
//! * Recovery and failover seal a segment early. They first copy the affected blocks into another
//!   segment, whose header records the old segment's end, and only then overwrite those blocks with
//!   a footer. So a pass that reads the footer in their place is followed by one that sees that
//!   header and does not read there. If none of the old segment is proven durable, the new one
//!   replaces it, and a pass that finds both ignores the old one.
//! * A released segment's file may change or disappear. The superblock that records the release is
//!   durable before the file is touched, and segment ids only increase. So if a pass reads the
//!   superblock *after* finding a fault and the segment is still in the log, the file was untouched
//!   when the fault was found. Each pass ends with this check ([`Fault::rests_on`]).
//! * A shrunk segment has a new file name, which is durable before the original file is touched. A
//!   pass that finds a fault in the original is therefore followed by one that reads the new file.
//! * Only the superblock is overwritten in place. A slot that is being written may read torn while
//!   the other is valid. The superblock reader handles that itself: it treats slots as invalid only
//!   if both read the same twice.
//!
//! **When a pass without faults is valid.** The end of the log is searched for in the newest listed
//! segment. If a writer released that segment before the pass ended, the search may have seen
//! anything, even an empty log, without noticing a fault. Such a pass is discarded (`overtaken`).
//!
//! Comparing only the two faults would not be enough: a segment's start may be half read while it
//! is new, and overwritten once it is released. The second condition tells these cases apart.
//! Requiring an unchanged superblock and listing across a pass would also be sound, but a writer
//! that rotates constantly might never allow such a pass.
//!
//! If every pass finds a different fault, the result is [`unsettled`], never corruption.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::error::{Corruption, CorruptionReason, Error};
use crate::format::segment::parse_file_name;
use crate::format::superblock;
use crate::io::Disk;
use crate::lsn::{Lsn, SegmentId};
use crate::wal::segment::SuperblockFile;

/// A fault found by a read pass. Two faults are equal if they have the same location.
pub(crate) trait Fault: PartialEq {
    /// The oldest segment that this fault depends on, if it is about segments. Once that segment is
    /// released, the fault is void.
    fn rests_on(&self) -> Option<SegmentId>;
}

/// The outcome of repeated passes.
#[derive(Debug)]
pub(crate) enum Outcome<T, F> {
    /// Nothing was wrong.
    Intact(T),
    /// The result of the last pass, and its confirmed faults, of which there is at least one.
    Faulty(T, Vec<F>),
    /// Retrying ended without a fault being confirmed by two consecutive passes.
    Unsettled,
}

/// The retry policy. Passes are repeated until both `passes` and `time` are reached.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetryPolicy {
    /// The minimum number of passes.
    passes: usize,
    /// The minimum time to keep retrying.
    time: Duration,
    /// The pause between passes, which lets the writer finish its current operation.
    pause: Duration,
}

/// The default retry policy.
pub(crate) const DEFAULT_RETRY: RetryPolicy =
    RetryPolicy { passes: 50, time: Duration::from_secs(5), pause: Duration::from_millis(20) };

/// Repeats `pass` until it finds no fault or its faults are certain: two consecutive passes found
/// them at the same location, in segments that have not been released. The module's documentation
/// has the proof.
pub(crate) fn until_certain<T, F: Fault>(
    disk: &Arc<dyn Disk>,
    pass: impl FnMut() -> T,
    faults: impl Fn(&T) -> Vec<F>,
) -> Outcome<T, F> {
    let oldest = || SuperblockFile::read(disk).ok().map(|sb| sb.oldest);
    repeat(DEFAULT_RETRY, oldest, pass, faults)
}

fn repeat<T, F: Fault>(
    policy: RetryPolicy,
    mut oldest: impl FnMut() -> Option<SegmentId>,
    mut pass: impl FnMut() -> T,
    faults: impl Fn(&T) -> Vec<F>,
) -> Outcome<T, F> {
    let start = Instant::now();
    let mut passes = 0;
    let mut before = Vec::new();
    loop {
        let seen = pass();
        let mut found = faults(&seen);
        if found.is_empty() {
            return Outcome::Intact(seen);
        }
        let oldest = oldest();
        // If the superblock is unreadable, no segment counts as released.
        found.retain(|f| f.rests_on().zip(oldest).is_none_or(|(segment, oldest)| segment >= oldest));
        let again = found.iter().any(|f| before.contains(f));
        if again {
            found.retain(|f| before.contains(f));
            return Outcome::Faulty(seen, found);
        }
        passes += 1;
        if passes >= policy.passes && start.elapsed() >= policy.time {
            return Outcome::Unsettled;
        }
        // The pause is not needed for soundness: it lets the writer make progress before a third
        // pass.
        if passes > 1 && !found.is_empty() {
            std::thread::sleep(policy.pause);
        }
        before = found;
    }
}

/// A fault for a pass that a writer overtook: `newest`, the last segment that the pass found, was
/// released before the pass ended. The fault depends on that segment, so it is void and triggers
/// another pass.
pub(crate) fn overtaken(disk: &Arc<dyn Disk>, newest: SegmentId, oldest: SegmentId) -> Option<Corruption> {
    let by = disk.path_of(superblock::FILE_NAME);
    (oldest > newest).then(|| Corruption::missing_segment(newest, by, 0, Lsn::ZERO))
}

/// The error for a log that changes too fast to tell whether it is corrupt.
pub(crate) fn unsettled(dir: &Path) -> Error {
    let why =
        "a writer changes the log faster than it can be read: try again, or when the writer is less busy";
    Error::io("look at", dir, std::io::Error::new(std::io::ErrorKind::WouldBlock, why))
}

/// A location in a log's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Location {
    file: std::path::PathBuf,
    offset: u64,
    reason: Option<CorruptionReason>,
    /// The missing segment, if the fault is that a segment is missing.
    missing: Option<SegmentId>,
}

impl Location {
    /// The location of a corruption.
    #[must_use]
    pub(crate) fn of(c: &Corruption) -> Self {
        Location { file: c.file.clone(), offset: c.offset, reason: Some(c.reason), missing: c.missing }
    }

    /// The location of a failure that a concurrent writer may have caused. `None` for other
    /// failures, which a second pass would not change.
    #[must_use]
    pub(crate) fn of_failure(e: &Error) -> Option<Self> {
        let gone = |kind| matches!(kind, std::io::ErrorKind::NotFound | std::io::ErrorKind::UnexpectedEof);
        match e {
            Error::Corruption(c) => Some(Location::of(c)),
            Error::Io { op, path, source, .. } if *op != crate::error::FIND_LOG && gone(source.kind()) => {
                Some(Location { file: path.clone(), offset: 0, reason: None, missing: None })
            }
            _ => None,
        }
    }
}

impl Fault for Location {
    fn rests_on(&self) -> Option<SegmentId> {
        // Once the missing segment is released, nothing is wrong with the file that names it.
        self.missing.or_else(|| Some(parse_file_name(self.file.file_name()?.to_str()?)?.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NO_DELAY: RetryPolicy = RetryPolicy { passes: 50, time: Duration::ZERO, pause: Duration::ZERO };

    /// A fault at a place, in a segment or not.
    impl Fault for (u64, Option<u64>) {
        fn rests_on(&self) -> Option<SegmentId> {
            self.1.map(SegmentId::new)
        }
    }

    type Found = Vec<(u64, Option<u64>)>;

    /// Runs passes that find `finds(n)`, with `oldest(n)` as the oldest segment after pass `n`.
    /// Returns the certain faults and the number of passes.
    fn seen(oldest: impl Fn(u64) -> u64, finds: impl Fn(u64) -> Found) -> (Option<Found>, u64) {
        let passes = std::cell::Cell::new(0);
        let pass = || {
            passes.set(passes.get() + 1);
            finds(passes.get())
        };
        let released = || Some(SegmentId::new(oldest(passes.get())));
        let found = match repeat(NO_DELAY, released, pass, Clone::clone) {
            Outcome::Intact(_) => Some(Vec::new()),
            Outcome::Faulty(_, certain) => Some(certain),
            Outcome::Unsettled => None,
        };
        (found, passes.get())
    }

    #[test]
    fn an_intact_log_takes_one_pass() {
        assert_eq!(seen(|_| 1, |_| vec![]), (Some(vec![]), 1));
    }

    #[test]
    fn only_faults_found_by_two_consecutive_passes_are_reported() {
        assert_eq!(seen(|_| 1, |_| vec![(1, None)]), (Some(vec![(1, None)]), 2));
        // Earlier passes do not count, and a fault that only one of the last two found is not
        // reported.
        let finds = |n| if n < 5 { vec![(n, None)] } else { vec![(n, None), (0, Some(3))] };
        assert_eq!(seen(|_| 1, finds), (Some(vec![(0, Some(3))]), 6));
    }

    #[test]
    fn faults_that_change_between_passes_are_not_reported() {
        for wrong in [1, 2, 9, 49] {
            let finds = |n| if n > wrong { vec![] } else { vec![(n, None)] };
            assert_eq!(seen(|_| 1, finds), (Some(vec![]), wrong + 1));
        }
        // A fault that appears in every other pass is never confirmed.
        assert_eq!(seen(|_| 1, |n| if n > 8 { vec![] } else { vec![(n % 2, None)] }), (Some(vec![]), 9));
    }

    #[test]
    fn faults_in_released_segments_are_void() {
        // Two passes find a fault at the same offset: the segment was half read while it was new,
        // and overwritten after it was released.
        let finds = |n| if n > 2 { vec![] } else { vec![(8192, Some(7))] };
        assert_eq!(seen(|n| if n < 2 { 7 } else { 8 }, finds), (Some(vec![]), 3));
        assert_eq!(seen(|_| 7, finds), (Some(vec![(8192, Some(7))]), 2));
        // A writer that releases constantly does not hide corruption in the segments that it
        // retains.
        let finds = |n| vec![(8192, Some(n)), (8192, Some(1000))];
        assert_eq!(seen(|n| n + 1, finds), (Some(vec![(8192, Some(1000))]), 2));
    }

    #[test]
    fn constantly_changing_faults_are_unsettled() {
        assert_eq!(seen(|_| 1, |n| vec![(n, None)]), (None, 50));
        assert_eq!(seen(|n| n + 1, |n| vec![(0, Some(n))]), (None, 50));
    }

    #[test]
    fn a_location_maps_to_its_segment() {
        let place =
            |name: &str| Location { file: Path::new("d").join(name), offset: 0, reason: None, missing: None };
        let name = crate::format::segment::file_name(SegmentId::new(12), crate::Lsn::new(4096));
        assert_eq!(place(&name).rests_on(), Some(SegmentId::new(12)));
        assert_eq!(place("superblock").rests_on(), None);
        for named_by in [&name, "superblock"] {
            let missing = Some(SegmentId::new(7));
            assert_eq!(Location { missing, ..place(named_by) }.rests_on(), missing);
        }
    }
}
