//! Zero-filling of a new segment file, throttled so that commits continue.
//!
//! Once every byte of a file has been written, a commit's sync has no metadata to write. Until
//! files are recycled, this doubles the bytes written to the device. Zero-filling thus saves a
//! fixed time per sync and costs time per byte, so it pays off for small commits, and for large
//! ones only on a fast device:
//! `cargo bench -p seawall-benches --bench filling` shows the break-even point.
//!
//! ```text
//!  the active segment   |=======used=======>                                          |
//!  the next one         |==============filled==============>......................... |
//!                        far enough ahead:                small chunks, with a pause after each
//!                        not far enough:                  larger chunks without pauses
//!                        the device is fast:              the largest chunks
//!                        filling does not pay:            the rest is only read into the page cache
//!                        a commit waits for the file:     the rest stays unfilled
//! ```

use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use super::commit_progress::Progress;
use crate::error::Result;
use crate::format::segment::Generation;
use crate::io::{File, write_all_at};
use crate::util::size_conversions::at_most;
use crate::util::yielding::yielding;
use crate::wal::stall_detector::CallTracker;

/// The bytes written and synced at a time. A whole segment would occupy the device for tens of
/// milliseconds, and a commit would have to wait for all of it. That triples one writer's p99.9,
/// and raises its rate by only 2 to 12 %.
const LARGE_PIECE: usize = 256 << 10;

/// The chunk size when zero-filling is far enough ahead of the log's writes (see [`is_ahead`]):
/// more syncs, but shorter delays for commits.
const SMALL_PIECE: usize = 128 << 10;

/// The chunk size on a fast device (see [`is_fast`]). There most of a chunk's cost is its sync, so
/// chunks of [`SMALL_PIECE`] would take a tenth of a single writer's throughput.
const FAST_PIECE: usize = 512 << 10;

/// The estimated time that each commit's sync saves in a zero-filled file. Without zero-filling,
/// one writer on ext4 loses a quarter of its rate or more, and half of it with a journal.
const SAVED: Duration = Duration::from_micros(200);

/// The size of one write. Linux caches the pages of one write as a unit, and a later write into
/// that unit costs more the larger it is. On ext4 with Linux 6.18, a small write takes 1.7 µs after
/// writes of this size, and 4.4 µs after a 1 MiB write.
const WRITE: usize = 64 << 10;

/// The most bytes of a segment that are read into the page cache before it is used.
const MAX_PREFAULTED: u64 = 64 << 20;

/// The length of a pause, as a multiple of the time that the last chunk took.
const PAUSE_FACTOR: u32 = 3;

/// The longest pause. After the device stalled for a second, pausing for three more would only add
/// to the delay.
const MAX_PAUSE: Duration = Duration::from_millis(5);

/// The part of a file, from `from` to its end, that was never written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Blank {
    pub(super) from: u64,
    /// Whether the space is allocated, and safe to write to without zero-filling.
    pub(super) is_optional: bool,
}

/// The clock that paces a zero-fill. Tests replace it.
pub(super) trait Timer {
    fn now(&mut self) -> Instant;
    fn sleep(&mut self, time: Duration);
}

/// The OS's clock.
pub(super) struct RealTimer;

impl Timer for RealTimer {
    fn now(&mut self) -> Instant {
        Instant::now()
    }

    fn sleep(&mut self, time: Duration) {
        std::thread::sleep(time);
    }
}

/// Zero-fills the unwritten part of the file, with pauses in favour of commits. If that is
/// optional, it stops early when a commit needs the file or filling does not pay off. Returns
/// whether it reached the end of the file.
///
/// The zeros go through the page cache. With `O_DIRECT`, commits would be the first to touch each
/// page, which costs more than filling saves.
pub(super) fn fill(
    file: &dyn File,
    path: &Path,
    blank: Blank,
    generation: &Generation,
    progress: &Progress,
    caller: &CallTracker,
    timer: &mut impl Timer,
) -> Result<bool> {
    let full = generation.file_len();
    let zeros = vec![0u8; at_most(WRITE, full - blank.from)];
    let mut at = blank.from;
    let mut was_fast = false;
    while at < full {
        if blank.is_optional && progress.is_awaited() {
            break;
        }
        let ahead = !progress.is_urgent() && is_ahead(generation, full - at, progress);
        let begun = timer.now();
        let most = match (was_fast, ahead) {
            (true, _) => FAST_PIECE,
            (false, true) => SMALL_PIECE,
            (false, false) => LARGE_PIECE,
        };
        let piece = (most as u64).min(full - at);
        let end = at + piece;
        while at < end {
            let (part, _) = zeros.split_at(at_most(zeros.len(), end - at));
            caller.call("write", path, || write_all_at(file, part, at))?;
            at += part.len() as u64;
        }
        if at >= full {
            break;
        }
        if !progress.is_urgent() {
            caller.call("fdatasync", path, || file.sync_data())?;
        }
        let took = timer.now().duration_since(begun);
        was_fast = is_fast(took, piece);
        if blank.is_optional && !is_worth_it(took, piece, progress.block_len()) {
            return touch(file, path, at..full, progress, caller).map(|()| false);
        }
        if ahead {
            timer.sleep((took * PAUSE_FACTOR).min(MAX_PAUSE));
        }
    }
    Ok(at >= full)
}

/// Reads the part of the file that was not zero-filled into the page cache, which needs no device
/// I/O. Otherwise commits would be the first to touch these pages. On a virtual machine whose host
/// reclaims free memory, that takes several times as long as the write itself.
fn touch(
    file: &dyn File,
    path: &Path,
    range: Range<u64>,
    progress: &Progress,
    caller: &CallTracker,
) -> Result<()> {
    let end = range.end.min(range.start.saturating_add(MAX_PREFAULTED));
    let mut pages = vec![0; WRITE];
    for at in yielding((range.start..end).step_by(WRITE)) {
        if progress.is_urgent() {
            break;
        }
        caller.call("read", path, || file.read_at(&mut pages, at))?;
    }
    Ok(())
}

/// Whether zero-filling the space of one block takes less device time than that block's sync saves,
/// given that `piece` bytes took `took`.
fn is_worth_it(took: Duration, piece: u64, block: u64) -> bool {
    took.as_nanos() * u128::from(block) <= SAVED.as_nanos() * u128::from(piece)
}

/// Whether a chunk of [`FAST_PIECE`] bytes would delay a commit by at most a millisecond, given
/// that `piece` bytes took `took`: half of it for the sync, and the rest for the data at 1 GB/s.
fn is_fast(took: Duration, piece: u64) -> bool {
    took <= Duration::from_micros(500) + Duration::from_nanos(piece)
}

/// Whether filling is far enough ahead to pause: the filled fraction is at least twice the used
/// fraction of the active segment, plus a sixteenth.
fn is_ahead(generation: &Generation, left: u64, progress: &Progress) -> bool {
    let in_use = progress.in_use();
    let unused = generation.first_lsn.distance_from(progress.durable()).unwrap_or(0);
    let used = in_use.saturating_sub(unused);
    let filled = generation.capacity - left;
    // Compare fractions, because the two segments differ in size while the log is growing.
    in_use > 0
        && u128::from(filled) * u128::from(in_use)
            >= u128::from(generation.capacity) * u128::from(2 * used + in_use / 16)
}

#[cfg(test)]
mod tests {
    use std::io;

    use parking_lot::Mutex;

    use super::*;
    use crate::error::LogUuid;
    use crate::format::DATA_START;
    use crate::io::sim::SimDisk;
    use crate::io::{Allocated, Disk as _};
    use crate::lsn::{Lsn, SegmentId};

    const CAPACITY: u64 = (4 << 20) - 4096;

    fn generation(first_lsn: Lsn) -> Generation {
        Generation {
            version: 2,
            uuid: LogUuid::from_bytes([7; 16]),
            id: SegmentId::new(2),
            before: None,
            shrunk: None,
            first_lsn,
            capacity: CAPACITY,
            block_align: 4096,
            salt: 1,
            recycled: false,
        }
    }

    /// A clock by which each chunk takes the same time.
    struct FixedTimer {
        now: Instant,
        chunk: Duration,
        pauses: usize,
    }

    impl FixedTimer {
        fn slow() -> Self {
            FixedTimer { now: Instant::now(), chunk: Duration::from_millis(2), pauses: 0 }
        }
    }

    impl Timer for FixedTimer {
        fn now(&mut self) -> Instant {
            self.now += self.chunk;
            self.now
        }

        fn sleep(&mut self, time: Duration) {
            assert!(Duration::ZERO < time && time <= MAX_PAUSE);
            self.pauses += 1;
        }
    }

    fn filled(in_use: u64, used: u64, urgent: bool) -> (Vec<u64>, usize, usize) {
        filled_with(FixedTimer::slow(), in_use, used, urgent)
    }

    /// Fills a file while `used` bytes of the active segment are in use. Returns the lengths of the
    /// separately synced chunks, and the numbers of syncs and pauses.
    fn filled_with(mut timer: FixedTimer, in_use: u64, used: u64, urgent: bool) -> (Vec<u64>, usize, usize) {
        let first_lsn = Lsn::new(10 * CAPACITY);
        let generation = generation(first_lsn);
        let disk = SimDisk::new();
        let file = disk.create("next").unwrap();
        let progress = Progress::new(Lsn::new(first_lsn.get() - (in_use - used)), true);
        progress.set_in_use(in_use);
        progress.set_urgent(urgent);
        fill(
            &*file,
            Path::new("next"),
            Blank { from: DATA_START, is_optional: false },
            &generation,
            &progress,
            &CallTracker::default(),
            &mut timer,
        )
        .unwrap();
        let mut at = DATA_START;
        let mut lens = vec![0];
        let mut syncs = 0;
        for line in disk.trace() {
            let words: Vec<&str> = line.split(' ').collect();
            match words[..] {
                [_, "write", len, "bytes", "at", offset, "of", _] => {
                    assert_eq!(offset.parse(), Ok(at), "each byte once and in order");
                    let len: u64 = len.parse().unwrap();
                    assert!(len <= WRITE as u64);
                    *lens.last_mut().unwrap() += len;
                    at += len;
                }
                [_, "sync", _] => {
                    lens.push(0);
                    syncs += 1;
                }
                _ => {}
            }
        }
        assert_eq!(at, DATA_START + CAPACITY);
        let contents = disk.contents("next").unwrap();
        assert!(contents.len() as u64 == at && contents.iter().all(|b| *b == 0));
        (lens, syncs, timer.pauses)
    }

    #[test]
    fn a_fast_device_gets_the_largest_pieces() {
        let fast = FixedTimer { chunk: Duration::from_micros(600), ..FixedTimer::slow() };
        let (lens, syncs, _) = filled_with(fast, CAPACITY, 0, false);
        assert_eq!(lens[..3], [LARGE_PIECE, FAST_PIECE, FAST_PIECE].map(|len| len as u64));
        assert_eq!(syncs, 8);
        assert!(!is_fast(Duration::from_micros(SMALL_PIECE as u64 / 200), SMALL_PIECE as u64), "200 MB/s");
    }

    #[test]
    fn pieces_are_small_once_the_file_is_far_enough_ahead_of_the_log() {
        let large = LARGE_PIECE as u64;
        let small = SMALL_PIECE as u64;
        let rest = |lens: &[u64]| CAPACITY - lens.iter().sum::<u64>();
        // The active segment is empty: filling is ahead once a sixteenth is filled, which is after
        // the first chunk.
        let (lens, syncs, rests) = filled(CAPACITY, 0, false);
        assert_eq!(lens[..2], [large, small]);
        assert!(lens[1..lens.len() - 1].iter().all(|len| *len == small) && rest(&lens) == 0);
        assert_eq!((syncs, rests), (lens.len() - 1, lens.len() - 2));
        // A quarter of the active segment is used: filling is ahead once nine sixteenths are
        // filled.
        let (lens, syncs, rests) = filled(CAPACITY, CAPACITY / 4, false);
        assert!(lens[..9].iter().all(|len| *len == large) && lens[9] == small);
        assert_eq!((syncs, rests), (lens.len() - 1, lens.len() - 10));
        // Half of the active segment is used: filling is never ahead.
        let (lens, syncs, rests) = filled(CAPACITY, CAPACITY / 2, false);
        assert_eq!((lens.len(), lens[15], syncs, rests), (16, large - 4096, 15, 0));
        // The same fraction of a segment that is half as large.
        assert_eq!(filled(CAPACITY / 2, CAPACITY / 4, false), (lens, syncs, rests));
    }

    #[test]
    fn a_reserved_file_is_not_filled_while_a_commit_waits() {
        for (is_awaited, filled) in [(false, DATA_START + CAPACITY), (true, 0)] {
            let disk = SimDisk::new();
            let file = disk.create("next").unwrap();
            let progress = Progress::new(Lsn::ZERO, true);
            progress.set_urgent(is_awaited);
            let generation = generation(Lsn::new(10 * CAPACITY));
            let path = Path::new("next");
            fill(
                &*file,
                path,
                Blank { from: DATA_START, is_optional: true },
                &generation,
                &progress,
                &CallTracker::default(),
                &mut FixedTimer::slow(),
            )
            .unwrap();
            assert_eq!(file.len().unwrap(), filled);
        }
    }

    #[test]
    fn zeros_are_worth_it_for_small_blocks_and_on_fast_devices() {
        let took = |megabytes_a_second: u64| Duration::from_micros((256 << 10) / megabytes_a_second);
        for (speed, block, worth) in
            [(200, 4 << 10, true), (200, 100 << 10, false), (500, 200 << 10, false), (2000, 200 << 10, true)]
        {
            assert_eq!(is_worth_it(took(speed), 256 << 10, block), worth, "{speed} MB/s, {block}");
        }
    }

    /// A file that only records the offsets of reads.
    #[derive(Debug, Default)]
    struct Noting(Mutex<Vec<u64>>);

    impl File for Noting {
        fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
            self.0.lock().push(offset);
            Ok(buf.len())
        }

        fn write_at(&self, buf: &[u8], _: u64) -> io::Result<usize> {
            Ok(buf.len())
        }

        fn sync_data(&self) -> io::Result<()> {
            Ok(())
        }

        fn sync_all(&self) -> io::Result<()> {
            Ok(())
        }

        fn len(&self) -> io::Result<u64> {
            Ok(DATA_START + CAPACITY)
        }

        fn set_len(&self, _: u64) -> io::Result<()> {
            Ok(())
        }

        fn allocate(&self, _: u64) -> io::Result<Allocated> {
            Ok(Allocated::Reserved)
        }

        fn as_std(&self) -> Option<&std::fs::File> {
            None
        }
    }

    #[test]
    fn the_unfilled_part_is_read_into_the_page_cache() {
        let file = Noting::default();
        let generation = generation(Lsn::new(10 * CAPACITY));
        let progress = Progress::new(Lsn::ZERO, true);
        // With blocks of this size, zero-filling pays off on no device.
        progress.publish(Lsn::new(1 << 50));
        let blank = Blank { from: DATA_START, is_optional: true };
        fill(
            &file,
            Path::new("next"),
            blank,
            &generation,
            &progress,
            &CallTracker::default(),
            &mut FixedTimer::slow(),
        )
        .unwrap();
        let read = file.0.into_inner();
        assert!(read.windows(2).all(|pair| pair[1] - pair[0] == WRITE as u64));
        assert_eq!(read.first(), Some(&(DATA_START + LARGE_PIECE as u64)));
        assert!(read.last().unwrap() + WRITE as u64 >= DATA_START + CAPACITY);
    }

    #[test]
    fn filling_does_not_sync_while_a_commit_waits() {
        assert_eq!(filled(CAPACITY, 0, true), (vec![CAPACITY], 0, 0));
    }
}
