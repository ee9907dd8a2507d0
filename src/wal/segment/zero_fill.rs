//! Writes each byte of a new file once, while commits continue.
//!
//! A file whose bytes were all written once has no metadata left to write when a commit syncs it. Until released
//! files are reused, this costs one byte of zeros for each byte of the log, on the same device. So it is worth it for small blocks, and for
//! larger ones only on a fast device: `cargo bench -p seawall-benches --bench filling` shows where the two are even.
//!
//! ```text
//!  the segment in use   |=======used=======>                                          |
//!  the next one         |==============filled==============>......................... |
//!                        far enough ahead:                small pieces, and a rest after each
//!                        not far enough:                  larger pieces without rests
//!                        it is not worth it:              the rest is only brought into memory
//!                        a commit waits for the file:     the rest is left as it is
//! ```

use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use super::commit_progress::Progress;
use crate::error::Result;
use crate::format::segment::Generation;
use crate::io::{File, write_all_at};
use crate::util::size::at_most;
use crate::util::yielding::giving_way;
use crate::wal::stall_detector::CallTracker;

/// Bytes written and synced at a time. The device needs tens of milliseconds for a whole segment, and a commit
/// arriving then would have to wait for all of it.
const LARGE_PIECE: usize = 256 << 10;

/// The same when there is time: more syncs, but less for a commit to wait for.
const SMALL_PIECE: usize = 128 << 10;

/// What a sync saves in a file that was filled.
const SAVED: Duration = Duration::from_micros(200);

/// Bytes of one write. Linux keeps what one write has brought together in its cache, and every later write into it goes through all of
/// that: on ext4 and Linux 6.18 a small write takes 1.7 µs behind writes of this size, and 4.4 µs behind one of a mebibyte.
const WRITE: usize = 64 << 10;

/// Of a larger segment, only so much is brought into memory before it is used.
const MOST_TOUCHED: u64 = 64 << 20;

/// A rest lasts as long as this many pieces take.
const REST: u32 = 3;

/// Maximum rest: if the device stalled for a second, a rest of three more would only add to the delay.
const LONGEST_REST: Duration = Duration::from_millis(5);

/// The end of a file that nothing was written to.
#[derive(Clone, Copy, Debug)]
pub(super) struct Blank {
    pub(super) from: u64,
    /// Whether it has its space: then it need not be filled.
    pub(super) is_reserved: bool,
}

/// Writes zeros over the blank part of the file while commits continue; `rest` leaves the device to them for the
/// given time. Stops where that serves the commits better, if it may.
///
/// The zeros go through the page cache. Past it (`O_DIRECT`) the commits would be the first to touch each page, which takes
/// longer than filling saves.
pub(super) fn fill(
    file: &dyn File,
    path: &Path,
    blank: Blank,
    generation: &Generation,
    progress: &Progress,
    caller: &CallTracker,
    mut rest: impl FnMut(Duration),
) -> Result<()> {
    let full = generation.file_len();
    let zeros = vec![0u8; at_most(LARGE_PIECE, full - blank.from)];
    let mut at = blank.from;
    while at < full {
        if blank.is_reserved && progress.is_awaited() {
            break;
        }
        let ahead = !progress.is_in_a_hurry() && is_ahead(generation, full - at, progress);
        let begun = Instant::now();
        let most = if ahead { SMALL_PIECE } else { LARGE_PIECE };
        let (piece, _) = zeros.split_at(at_most(most.min(zeros.len()), full - at));
        for part in piece.chunks(WRITE) {
            caller.call("write", path, || write_all_at(file, part, at))?;
            at += part.len() as u64;
        }
        if at >= full {
            break;
        }
        if !progress.is_in_a_hurry() {
            caller.call("fdatasync", path, || file.sync_data())?;
        }
        if blank.is_reserved && !is_worth_it(begun.elapsed(), piece.len() as u64, progress.block_len()) {
            return touch(file, path, at..full, progress, caller);
        }
        if ahead {
            rest((begun.elapsed() * REST).min(LONGEST_REST));
        }
    }
    Ok(())
}

/// Reads what is not filled. The device has nothing to do for that, but afterwards the pages are in memory. Otherwise a commit
/// would be the first to need them: on a virtual machine whose host takes back free memory, it would wait several times as
/// long for them as it takes to write them.
fn touch(
    file: &dyn File,
    path: &Path,
    range: Range<u64>,
    progress: &Progress,
    caller: &CallTracker,
) -> Result<()> {
    let end = range.end.min(range.start.saturating_add(MOST_TOUCHED));
    let mut pages = vec![0; WRITE];
    for at in giving_way((range.start..end).step_by(WRITE)) {
        if progress.is_in_a_hurry() {
            break;
        }
        caller.call("read", path, || file.read_at(&mut pages, at))?;
    }
    Ok(())
}

/// Whether zeros for a block take less of the device than a sync saves then, if a piece of this length took so long.
fn is_worth_it(took: Duration, piece: u64, block: u64) -> bool {
    took.as_nanos() * u128::from(block) <= SAVED.as_nanos() * u128::from(piece)
}

/// Whether enough is filled to leave the device to commits for a while: twice the fraction used of the segment in
/// use, and a little more.
fn is_ahead(generation: &Generation, left: u64, progress: &Progress) -> bool {
    let in_use = progress.in_use();
    let unused = generation.first_lsn.distance_from(progress.durable()).unwrap_or(0);
    let used = in_use.saturating_sub(unused);
    let filled = generation.capacity - left;
    // The two differ in size while segments grow.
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
            first_lsn,
            capacity: CAPACITY,
            block_align: 4096,
            salt: 1,
            recycled: false,
        }
    }

    /// Fills a file beside a segment of which `used` bytes are in use; returns the length of each piece that was synced by itself, and the
    /// numbers of syncs and rests.
    fn filled(in_use: u64, used: u64, hurry: bool) -> (Vec<u64>, usize, usize) {
        let first_lsn = Lsn::new(10 * CAPACITY);
        let generation = generation(first_lsn);
        let disk = SimDisk::new();
        let file = disk.create("next").unwrap();
        let progress = Progress::new(Lsn::new(first_lsn.get() - (in_use - used)), true);
        progress.set_in_use(in_use);
        progress.set_hurry(hurry);
        let mut rests = 0;
        let rest = |time| {
            assert!(Duration::ZERO < time && time <= LONGEST_REST);
            rests += 1;
        };
        fill(
            &*file,
            Path::new("next"),
            Blank { from: DATA_START, is_reserved: false },
            &generation,
            &progress,
            &CallTracker::default(),
            rest,
        )
        .unwrap();
        let (mut at, mut lens, mut syncs) = (DATA_START, vec![0], 0);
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
        (lens, syncs, rests)
    }

    #[test]
    fn pieces_are_small_once_the_file_is_far_enough_ahead_of_the_log() {
        let (large, small) = (LARGE_PIECE as u64, SMALL_PIECE as u64);
        let rest = |lens: &[u64]| CAPACITY - lens.iter().sum::<u64>();
        // Ahead once a sixteenth is filled: after the first piece.
        let (lens, syncs, rests) = filled(CAPACITY, 0, false);
        assert_eq!(lens[..2], [large, small]);
        assert!(lens[1..lens.len() - 1].iter().all(|len| *len == small) && rest(&lens) == 0);
        assert_eq!((syncs, rests), (lens.len() - 1, lens.len() - 2));
        // A quarter is used: ahead once nine sixteenths are filled.
        let (lens, syncs, rests) = filled(CAPACITY, CAPACITY / 4, false);
        assert!(lens[..9].iter().all(|len| *len == large) && lens[9] == small);
        assert_eq!((syncs, rests), (lens.len() - 1, lens.len() - 10));
        // Half is used: never ahead.
        let (lens, syncs, rests) = filled(CAPACITY, CAPACITY / 2, false);
        assert_eq!((lens.len(), lens[15], syncs, rests), (16, large - 4096, 15, 0));
        // The same of one that is half as large.
        assert_eq!(filled(CAPACITY / 2, CAPACITY / 4, false), (lens, syncs, rests));
    }

    #[test]
    fn a_file_with_its_space_is_not_filled_when_somebody_waits() {
        for (is_awaited, filled) in [(false, DATA_START + CAPACITY), (true, 0)] {
            let disk = SimDisk::new();
            let file = disk.create("next").unwrap();
            let progress = Progress::new(Lsn::ZERO, true);
            progress.set_hurry(is_awaited);
            let (generation, path) = (generation(Lsn::new(10 * CAPACITY)), Path::new("next"));
            fill(
                &*file,
                path,
                Blank { from: DATA_START, is_reserved: true },
                &generation,
                &progress,
                &CallTracker::default(),
                |_| {},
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

    /// A file that only notes what is read.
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
    fn what_is_not_worth_filling_is_brought_into_memory() {
        let (file, generation) = (Noting::default(), generation(Lsn::new(10 * CAPACITY)));
        let progress = Progress::new(Lsn::ZERO, true);
        // No device is fast enough for blocks of this size.
        progress.publish(Lsn::new(1 << 50));
        let blank = Blank { from: DATA_START, is_reserved: true };
        fill(&file, Path::new("next"), blank, &generation, &progress, &CallTracker::default(), |_| {})
            .unwrap();
        let read = file.0.into_inner();
        assert!(read.windows(2).all(|pair| pair[1] - pair[0] == WRITE as u64));
        assert_eq!(read.first(), Some(&(DATA_START + LARGE_PIECE as u64)));
        assert!(read.last().unwrap() + WRITE as u64 >= DATA_START + CAPACITY);
    }

    #[test]
    fn when_somebody_waits_nothing_is_synced_in_between() {
        assert_eq!(filled(CAPACITY, 0, true), (vec![CAPACITY], 0, 0));
    }
}
