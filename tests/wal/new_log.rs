//! A new log takes few syncs, and survives a crash at any point of its short life.

use std::sync::Arc;
use std::time::{Duration, Instant};

use seawall::format::PAGE;
use seawall::format::superblock::{FILE_NAME, Superblock};
use seawall::groups::{EntryKind, GroupOptions, State};
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::{Lsn, Options, Wal};
use seawall_test_support::search::sized;

/// A log that never counts as idle, so that its syncs do not depend on timing.
fn options(threads: bool) -> Options {
    Options::new().threads(threads).idle_marker(Duration::from_hours(1))
}

fn open(options: &Options, disk: &SimDisk) -> Wal {
    options.open_on(Arc::new(disk.clone())).unwrap()
}

/// The syncs of files and directories so far.
fn syncs(disk: &SimDisk) -> usize {
    disk.trace().iter().filter(|call| call.split(' ').nth(1).is_some_and(|op| op.contains("sync"))).count()
}

fn segments(disk: &SimDisk) -> usize {
    disk.files().iter().filter(|name| name.ends_with(".seg")).count()
}

fn slots(disk: &SimDisk) -> Vec<Superblock> {
    let bytes = disk.contents(FILE_NAME).unwrap();
    bytes.as_chunks::<PAGE>().0.iter().filter_map(|page| Superblock::decode(page).ok()).collect()
}

#[test]
fn open_append_and_close_take_few_syncs() {
    for (threads, expected) in [(true, 8), (false, 9)] {
        let disk = SimDisk::new();
        let wal = open(&options(threads), &disk);
        wal.append(b"a record").unwrap();
        wal.close().unwrap();
        assert_eq!(syncs(&disk), expected, "{:#?}", disk.trace());

        let disk = SimDisk::new();
        let log = GroupOptions::new().wal(options(threads)).open_on(Arc::new(disk.clone())).unwrap();
        let mut batch = log.batch();
        batch.create_group(1, None, State::new()).unwrap();
        batch.append(1, 0).unwrap().push(1, EntryKind::ZERO, &[b"an entry"]).unwrap();
        log.commit(batch).unwrap();
        log.close().unwrap();
        assert!(syncs(&disk) <= expected, "{:#?}", disk.trace());
    }
}

#[test]
fn second_segment_is_preallocated_long_before_it_is_needed() {
    let disk = SimDisk::new();
    let wal = open(&options(false), &disk);
    for blocks in 1..=20 {
        wal.append(b"a record").unwrap();
        assert_eq!(segments(&disk), if blocks <= 16 { 1 } else { 2 }, "after {blocks} blocks");
    }
}

#[test]
fn w4_idle_log_records_its_first_block_in_both_slots() {
    let disk = SimDisk::new();
    let wal = open(&Options::new(), &disk);
    wal.append(b"a record").unwrap();
    let begun = Instant::now();
    while slots(&disk).iter().filter(|slot| slot.newest.is_some()).count() < 2 {
        assert!(begun.elapsed() < Duration::from_mins(1), "{:?}", slots(&disk));
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// The disk before each call of `run` and after the last, with the number of calls so far.
fn states_of(disk: &SimDisk, run: impl FnOnce()) -> Vec<(u64, SimDisk)> {
    disk.keep_history();
    run();
    let before = disk.history().into_iter().map(|call| (call, disk.before(call).unwrap()));
    before.chain([(disk.calls(), disk.kill())]).collect()
}

/// The superblock's updates leave a slot unsynced. The power fails, or the process is killed,
/// before each call; then the power fails before each call of the next open.
#[test]
fn w1_crash_at_any_point_and_again_in_recovery() {
    for (threads, appends) in [(false, 0), (false, 1), (true, 0), (true, 1)] {
        let small = |threads| options(threads).segment_size(520 << 10);
        let disk = SimDisk::new();
        let mut acknowledged = None::<(u64, Lsn)>;
        let states = states_of(&disk, || {
            let wal = open(&small(threads), &disk);
            acknowledged =
                (appends > 0).then(|| wal.append(b"a record").unwrap()).map(|at| (disk.calls(), at));
            wal.close().unwrap();
        });
        assert!(open(&small(false), &disk.crash(CrashStyle::LoseAll)).recovery().clean);
        for (call, state) in states {
            let check = |crashed: &SimDisk| {
                let wal = open(&small(false), crashed);
                if let Some((_, lsn)) = acknowledged.filter(|(at, _)| *at <= call) {
                    assert_eq!(wal.read(lsn).unwrap().payload(), b"a record", "before call {call}");
                }
            };
            let seeds = if state.unsynced().is_empty() { 0 } else { sized(4, 40) };
            (0..seeds).for_each(|seed| check(&state.crash(CrashStyle::Chaos(seed))));
            for first in [state.kill(), state.crash(CrashStyle::Chaos(call))] {
                for (again, recovering) in states_of(&first, || check(&first)) {
                    if recovering.unsynced_sectors() > 0 {
                        check(&recovering.crash(CrashStyle::Chaos(call << 16 | again)));
                    }
                }
            }
        }
    }
}
