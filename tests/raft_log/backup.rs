//! A backup of a Raft log is a consistent point-in-time copy of all groups and their snapshots,
//! even during writes, snapshots, compactions and purges.

use std::assert_matches;
use std::mem::DropGuard;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use raft::Storage;
use seawall::Options;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::{GroupStorage, RaftLog, RaftOptions};
use seawall_test_support::raft::*;
use seawall_test_support::wait::until;

const GROUPS: u64 = 12;

/// Appends to a group, and now and then saves a snapshot and compacts.
fn write(log: &RaftLog, id: u64, stop: &AtomicBool, acknowledged: &AtomicU64) {
    let group = log.group(id).unwrap();
    for round in 0.. {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        let first = group.last_index().unwrap() + 1;
        let entries: Vec<_> = (first..first + 8).map(|index| entry(index, 1)).collect();
        let mut batch = log.batch();
        batch.append(id, &entries).unwrap();
        batch.set_hard_state(id, &hard(1, id, first + 7)).unwrap();
        batch.set_applied(id, first + 7, 1).unwrap();
        log.commit(batch).unwrap();
        acknowledged.store(first + 7, Ordering::Release);
        if round % 6 == id % 6 {
            group.save_snapshot(first + 3, conf(&[1, 2, 3]), state_at(first + 3)).unwrap();
            let mut batch = log.batch();
            batch.compact(id, first).unwrap();
            log.commit(batch).unwrap();
        }
    }
}

/// Checks that a group in the backup has the right entries, up to at least `acknowledged`.
fn check(group: &GroupStorage, acknowledged: u64) {
    let (first, last, _) = shape(group);
    let commit = group.recovered().commit;
    assert!(last >= acknowledged && commit <= last, "{acknowledged} acknowledged, {last} there");
    for e in entries(group, first, last + 1, None).unwrap() {
        assert_eq!(e, entry(e.index, 1));
    }
    if first > 1 {
        let snapshot = group.snapshot(0, 0).unwrap();
        assert!(snapshot.get_metadata().index >= first - 1);
        assert_eq!(snapshot.data, state_at(snapshot.get_metadata().index));
    }
}

#[test]
fn backup_under_load_is_consistent() {
    let dir = tempfile::tempdir().unwrap();
    let log = options().purge_in_background(SEGMENT).open(dir.path().join("log")).unwrap();
    (1..=GROUPS).for_each(|id| drop(log.create_group(id, conf(&[1, 2, 3])).unwrap()));
    let stop = AtomicBool::new(false);
    let acknowledged: Vec<AtomicU64> = (0..=GROUPS).map(|_| AtomicU64::new(0)).collect();
    std::thread::scope(|scope| {
        let _stop = DropGuard::new(&stop, |stop| stop.store(true, Ordering::Relaxed));
        for id in 1..=GROUPS {
            let log = &log;
            let stop = &stop;
            let acknowledged = &acknowledged[id as usize];
            scope.spawn(move || write(log, id, stop, acknowledged));
        }
        for round in 0..10 {
            until("another file is recycled", || log.wal().stats().segments_recycled > round);
            let before: Vec<u64> = acknowledged.iter().map(|a| a.load(Ordering::Acquire)).collect();
            let target = dir.path().join(format!("backup-{round}"));
            log.backup(&target).unwrap();
            let copy = options().open(&target).unwrap();
            assert_eq!(copy.groups(), log.groups());
            (1..=GROUPS).for_each(|id| check(&copy.group(id).unwrap(), before[id as usize]));
            check_space(&copy);
        }
    });
    assert!(log.background_purge_error().is_none());
}

#[test]
fn snapshot_replaced_during_backup() {
    let mut node = Node::new();
    node.create(1);
    node.append_committed(1, 1, 40, 1);
    node.snapshot_at(1, 20);
    let target = node.dir.path().join("backup");
    let copying = std::thread::scope(|scope| {
        let log = node.log().clone();
        let copying = scope.spawn(|| node.log().backup(&target));
        for _ in 0..200 {
            log.group(1).unwrap().save_snapshot(30, conf(&[1, 2, 3]), state_at(30)).ok();
            log.purge().unwrap();
        }
        copying.join().unwrap()
    });
    copying.unwrap();
    let copy = options().open(&target).unwrap();
    check(&copy.group(1).unwrap(), 40);
    assert_matches!(copy.group(1).unwrap().snapshot(0, 0).unwrap().get_metadata().index, 20 | 30);
    drop(copy);
    // Files that became obsolete meanwhile are gone once the copy is done.
    node.log().purge().unwrap();
    let files = std::fs::read_dir(node.dir.path().join("snapshots")).unwrap().count();
    assert_eq!(files, 1);
    node.reopen();
}

fn without_threads() -> RaftOptions {
    options().wal(Options::new().segment_size(SEGMENT).threads(false))
}

/// Three groups, each with entries and a snapshot.
fn with_snapshots() -> RaftLog {
    let log = without_threads().open_on(Arc::new(SimDisk::new())).unwrap();
    for id in 1..=3 {
        let group = log.create_group(id, conf(&[1, 2, 3])).unwrap();
        (1..=5).for_each(|index| write_applied(&log, id, index, 100));
        group.save_snapshot(4, conf(&[1, 2, 3]), state_at(4)).unwrap();
    }
    log
}

/// Checks that the backup has all three groups and no stray snapshot files.
fn check_copy(disk: &SimDisk) {
    let files = disk.files().into_iter().filter(|name| name.starts_with("snapshots/")).count();
    assert_eq!(files, 3);
    let copy = without_threads().open_on(Arc::new(disk.clone())).unwrap();
    for id in 1..=3 {
        let group = copy.group(id).unwrap();
        assert_eq!(group.last_index().unwrap(), 5);
        assert_eq!(group.snapshot(0, 0).unwrap().data, state_at(4));
    }
}

/// The process is killed, or the power fails, before each call on the target's disk.
#[test]
fn interrupted_backup_can_be_overwritten() {
    let log = with_snapshots();
    let target = SimDisk::new();
    target.keep_history();
    log.backup_on(Arc::new(target.clone())).unwrap();
    check_copy(&target);
    let mut with_files = 0;
    for call in target.history() {
        let Some(before) = target.before(call) else { continue };
        for left in [before.kill(), before.crash(CrashStyle::LoseAll)] {
            let files = left.files();
            if files.iter().any(|name| name == "superblock") {
                continue;
            }
            with_files += usize::from(files.iter().any(|name| name.starts_with("snapshots/")));
            log.backup_on(Arc::new(left.clone())).unwrap_or_else(|e| panic!("call {call}, {files:?}: {e}"));
            check_copy(&left);
        }
    }
    assert!(with_files > 10, "{with_files}");
}

#[test]
fn full_target_is_cleaned_up() {
    let log = with_snapshots();
    let target = SimDisk::new();
    let mut failed = 0;
    for space in (0..).step_by(5000) {
        target.set_space(Some(space));
        match log.backup_on(Arc::new(target.clone())) {
            Ok(_) => break,
            Err(e) if e.is_full() => {}
            Err(e) => panic!("{space}: {e}"),
        }
        assert!(target.files().is_empty(), "{space}: {:?}", target.files());
        failed += 1;
    }
    assert!(failed > 5);
    // The first open of a backup writes its marks.
    target.set_space(None);
    check_copy(&target);
}

#[test]
fn declare_restored_includes_joining_members() {
    let options = RaftOptions::new().create_by_default().node_id(1).wal(Options::new().threads(false));
    let log = options.open_on(Arc::new(SimDisk::new())).unwrap();
    for (group, voters) in [(1, &[1][..]), (2, &[1, 2, 3]), (3, &[])] {
        log.create_group(group, conf(voters)).unwrap();
    }
    assert_eq!(log.declare_restored().unwrap(), [2, 3]);
    let waits = |id| log.group(id).unwrap().recovered().forgotten.is_some();
    assert_eq!([1, 2, 3].map(waits), [false, true, true]);
}

#[test]
fn the_wal_of_a_raft_log_refuses_a_backup_without_the_snapshots() {
    let node = seasoned();
    let above = tempfile::tempdir().unwrap();
    let target = above.path().join("backup");
    let refused = node.log().wal().backup(&target, |_| Ok(())).unwrap_err();
    assert_matches!(refused, seawall::Error::LeavesOutSnapshots);
    assert!(!target.exists());
    node.log().backup(&target).unwrap();

    let below = seawall::groups::GroupLog::open(&target).unwrap();
    let refused = below.backup(above.path().join("second")).unwrap_err();
    assert_matches!(refused, seawall::groups::Error::Log(seawall::Error::LeavesOutSnapshots));
}
