//! Segment recycling: at most the configured number of files is kept, a crash leaks no file, and
//! stale blocks are never read, even though they have the same size and offsets as new ones.

use std::sync::Arc;
use std::time::Duration;

use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::{Options, Wal};
use seawall_test_support::search::sized;

const SPARES: usize = 2;
/// Superblock, reserve and lock.
const OTHERS: usize = 3;

fn options() -> Options {
    let options = Options::new().segment_size(24 << 10).block_align(4096).spare_segments(SPARES);
    options.threads(false).idle_marker(Duration::from_hours(1))
}

fn open(disk: &SimDisk) -> Wal {
    options().open_on(Arc::new(disk.clone())).unwrap()
}

/// Every record has one length, and every block has one record.
fn payload(n: u64) -> [u8; 1000] {
    let mut bytes = [0x55; 1000];
    bytes[..8].copy_from_slice(&n.to_le_bytes());
    bytes
}

/// The numbers of the records, each of which must be intact and correct, without a gap.
fn numbers(wal: &Wal) -> Vec<u64> {
    let number = |record: seawall::Result<seawall::Record>| {
        let record = record.unwrap();
        let n = u64::from_le_bytes(record.payload()[..8].try_into().unwrap());
        assert_eq!(record.payload(), payload(n));
        n
    };
    let held: Vec<u64> = wal.iter().map(number).collect();
    assert!(held.windows(2).all(|w| w[0] + 1 == w[1]), "{held:?}");
    held
}

/// Appends records `from..to`, releasing all but the newest ten or so.
fn append_and_release(wal: &Wal, from: u64, to: u64) {
    let mut recent = std::collections::VecDeque::new();
    for n in from..to {
        recent.push_back(wal.append(payload(n)).unwrap());
        if recent.len() > 10 {
            wal.release(recent.pop_front().unwrap()).unwrap();
        }
    }
}

fn segment_files(disk: &SimDisk) -> usize {
    let files = disk.files();
    let segments = files.iter().filter(|f| f.ends_with(".seg")).count();
    assert!(files.len() <= segments + OTHERS, "something was left: {files:?}");
    segments
}

#[test]
fn spare_count_is_bounded() {
    let disk = SimDisk::new();
    let wal = open(&disk);
    let mut most = 0;
    for round in 0..20 {
        append_and_release(&wal, round * 20, round * 20 + 20);
        let stats = wal.stats();
        most = most.max(stats.spare_segments);
        assert!(stats.spare_segments <= SPARES as u64);
        // Live segments, spares, and the preallocated segment.
        assert!(segment_files(&disk) as u64 <= stats.segments + stats.spare_segments + 1);
    }
    assert!(most > 0 && wal.stats().segments_recycled > 10, "{:?}", wal.stats());
}

/// Spare files must not use space that a snapshot or another application needs.
#[test]
fn fewer_spares_on_nearly_full_disk() {
    const SEGMENT: u64 = 24 << 10;
    let spares_with = |space: Option<u64>| {
        let disk = SimDisk::new();
        disk.set_space(space);
        let options =
            Options::new().segment_size(SEGMENT).threads(false).idle_marker(Duration::from_hours(1));
        let wal = options.open_on(Arc::new(disk.clone())).unwrap();
        for _ in 0..3 {
            for n in 0..200 {
                wal.append(payload(n)).unwrap();
            }
            wal.release(wal.durable_lsn()).unwrap();
        }
        wal.stats().spare_segments
    };
    assert!(spares_with(None) > 6);
    // The log itself peaks at about 57 segments.
    assert_eq!(spares_with(Some(72 * SEGMENT)), 4);
    assert_eq!(spares_with(Some(60 * SEGMENT)), 2);
}

#[test]
fn crash_leaks_no_file_and_exposes_no_stale_data() {
    let disk = SimDisk::new();
    let wal = open(&disk);
    append_and_release(&wal, 0, 40);
    assert!(wal.stats().segments_recycled > 2);
    disk.keep_history();
    append_and_release(&wal, 40, 60);
    let mut states = 0;
    let mut cut = 0;
    for call in disk.history().into_iter().step_by(sized(11, 1)) {
        let Some(before) = disk.before(call) else { continue };
        for seed in 0..10 {
            let style = [CrashStyle::LoseAll, CrashStyle::KeepAll].get(seed).copied();
            let left = before.crash(style.unwrap_or(CrashStyle::Chaos(call * 16 + seed as u64)));
            let after = open(&left);
            let held = numbers(&after);
            // All but the newest ten records were released, in whole segments.
            assert!(held.len() >= 10 && held[0] <= 49, "call {call}: {held:?}");
            states += 1;
            cut += u64::from(!after.recovery().cut.is_empty());
            let next = held.last().unwrap() + 1;
            append_and_release(&after, next, next + 30);
            assert_eq!(numbers(&after).last(), Some(&(next + 29)));
            let stats = after.stats();
            let files = segment_files(&left) as u64;
            assert!(files <= stats.segments + SPARES as u64 + 1, "call {call}: {files} files, {stats:?}");
        }
    }
    assert!(states > sized(30, 300) && cut >= sized(0, 10), "{states} states, {cut} with a torn tail");
}
