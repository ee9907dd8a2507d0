//! A full disk fails only the write that needs space. The log can still be opened, read and
//! compacted, and it uses freed space without a reopen.

use std::sync::Arc;

use seawall::inspect::verify_on;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::io::{Disk, Failover, Pair};
use seawall::raft::{RaftLog, RaftOptions};
use seawall_test_support::full_disk::*;
use seawall_test_support::raft::conf;
use seawall_test_support::search::sized;

/// Returns a log that has filled the disk, with snapshots taken when the disk was half full.
fn full_log(disk: &SimDisk, space: u64) -> (RaftLog, u64) {
    let log = open(disk).unwrap();
    create(&log);
    let mut before = 0;
    while before < 3 * GROUPS
        || disk.files().iter().filter_map(|f| disk.contents(f)).map(|c| c.len() as u64).sum::<u64>()
            < space / 2
    {
        grow(&log, 1 + before % GROUPS).unwrap();
        before += 1;
    }
    save(&log);
    disk.set_space(Some(space));
    let count = before + fill(&log);
    (log, count)
}

#[test]
fn read_and_compact_without_reopen() {
    for space in (500..1000).step_by(sized(251, 41)) {
        let disk = SimDisk::new();
        let (log, count) = full_log(&disk, space << 10);
        // Only that write fails: existing entries stay readable, and the log is not poisoned.
        let seen = all_entries(&log);
        assert_eq!(seen.iter().map(|e| e.len() as u64).sum::<u64>(), count);
        assert!(is_full(&grow(&log, 1).unwrap_err()));
        assert!(compact_and_purge(&log) > 0, "{space} KiB");
        // Appends work again, and the cycle can be repeated.
        for _ in 0..3 {
            let more = fill(&log);
            assert!(more > 5, "{space} KiB: {more}");
            let files: Vec<_> =
                disk.files().into_iter().map(|f| (f.clone(), disk.contents(&f).unwrap().len())).collect();
            assert!(disk.contents("reserve").is_some(), "{files:?}");
            disk.set_space(None);
            save(&log);
            disk.set_space(Some(space << 10));
            compact_and_purge(&log);
        }
        log.close().unwrap();
    }
}

/// Each disk keeps a reserve, however often the log has failed over.
#[test]
fn compact_with_both_disks_full() {
    for space in (400..800).step_by(sized(211, 41)) {
        let disks = [SimDisk::new(), SimDisk::new()];
        let [first, second] = disks.each_ref().map(|disk| Arc::new(disk.clone()) as Arc<dyn Disk>);
        let pair = Arc::new(Pair::new(first, second, Failover::NEVER));
        let log = RaftOptions::new().create_by_default().node_id(1).wal(simulated()).open_on(pair).unwrap();
        create(&log);
        (0..60).for_each(|n| grow(&log, 1 + n % GROUPS).unwrap());
        save(&log);
        for _ in 0..3 {
            disks.iter().for_each(|disk| disk.set_space(Some(space << 10)));
            let more = fill(&log);
            assert!(more > 5, "{space} KiB: {more}");
            assert!(compact_and_purge(&log) > 0, "{space} KiB");
            disks.iter().for_each(|disk| disk.set_space(None));
            save(&log);
        }
    }
}

#[test]
fn open_and_compact_after_kill_or_crash() {
    for space in (500..1000).step_by(sized(173, 29)) {
        let disk = SimDisk::new();
        let (log, count) = full_log(&disk, space << 10);
        let states = [disk.kill(), disk.crash(CrashStyle::LoseAll), disk.crash(CrashStyle::KeepAll)];
        let seen = all_entries(&log);
        drop(log);
        for (n, found) in states.into_iter().enumerate() {
            // Opened twice: the first open may use the reserve up.
            for run in 0..2 {
                let log = open(&found).unwrap_or_else(|e| panic!("{space} KiB, state {n}, run {run}: {e}"));
                assert_eq!(all_entries(&log), seen, "{space} KiB, state {n}, {count} entries");
                drop(log);
            }
            let log = open(&found).unwrap();
            assert!(compact_and_purge(&log) > 0, "{space} KiB, state {n}");
            assert!(fill(&log) > 5, "{space} KiB, state {n}");
            drop(log);
            assert!(verify_on(&(Arc::new(found) as Arc<dyn Disk>)).unwrap().is_ok());
        }
    }
}

/// A reflink copy shares the log's extents, with and without copy-on-write.
#[test]
fn compact_with_shared_extents() {
    for copies_on_write in [false, true] {
        for space in (500..1000).step_by(sized(251, 41)) {
            let disk = SimDisk::new();
            if copies_on_write {
                disk.copy_on_write();
            }
            let (log, _) = full_log(&disk, space << 10);
            disk.share_files();
            let seen = all_entries(&log);
            let what = format!("{space} KiB, {copies_on_write}");
            let killed = disk.kill();
            assert!(is_full(&grow(&log, 1).unwrap_err()), "{what}");
            // The copy holds the freed extents, so there may be no space to relocate into. That is
            // not an error.
            compact_and_purge(&log);
            assert!(log.wal().poisoned().is_none(), "{what}");
            drop(log);
            let log = open(&killed).unwrap_or_else(|e| panic!("{what}: {e}"));
            assert_eq!(all_entries(&log), seen, "{what}");
            log.purge().unwrap();
            // Space becomes available, for example because the copy was deleted.
            killed.set_space(None);
            (0..200).for_each(|n| grow(&log, 1 + n % GROUPS).unwrap());
            save(&log);
            assert!(compact_and_purge(&log) > 0, "{what}");
        }
    }
}

/// The negative control: without the reserve, the same disk can neither be opened nor compacted.
#[test]
fn without_reserve_log_is_stuck() {
    let mut unopened = 0;
    let mut stuck = 0;
    for space in (500..1000).step_by(41) {
        let disk = SimDisk::new();
        let (log, _) = full_log(&disk, space << 10);
        let found = disk.kill();
        drop(log);
        let size = found.take("reserve").unwrap().len() as u64;
        found.set_space(Some((space << 10) - size));
        let Ok(log) = open(&found) else {
            unopened += 1;
            continue;
        };
        let mut batch = log.batch();
        let compacted = snapshot_of(&log.group(1).unwrap());
        batch.compact(1, compacted).unwrap();
        stuck += usize::from(log.commit(batch).is_err());
    }
    assert!(unopened + stuck > 4, "{unopened} not opened, {stuck} not compacted");
}

#[test]
fn oversized_snapshot_is_cleaned_up() {
    let disk = SimDisk::new();
    let (log, _) = full_log(&disk, 600 << 10);
    let snapshots =
        || disk.files().into_iter().filter(|name| name.starts_with("snapshots/")).collect::<Vec<_>>();
    let before = snapshots();
    let group = log.group(1).unwrap();
    let last = group.recovered().last_index;
    let old = snapshot_of(&group);
    let e = group.save_snapshot(last, conf(&[1]), vec![1; 100_000]).unwrap_err();
    assert!(is_full(&e), "{e}");
    assert_eq!(snapshot_of(&group), old);
    log.purge().unwrap();
    assert_eq!(snapshots(), before);
}

#[test]
fn a_streamed_snapshot_says_how_much_space_it_needs_at_least() {
    use std::io::Write as _;
    let disk = SimDisk::new();
    let (log, _) = full_log(&disk, 500 << 10);
    let group = log.group(1).unwrap();
    let mut sink = group.snapshot_sink(group.recovered().last_index, &conf(&[1])).unwrap();
    let refused = sink.write_all(&vec![1; 4 << 20]).unwrap_err();
    assert!(refused.to_string().contains("the write needs at least"), "{refused}");
}
