//! Snapshots are durable before the log refers to them, and are never mixed up or partial. Obsolete
//! snapshots and segments are freed.

use std::assert_matches;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use raft::{Storage, StorageError};
use seawall::Options;
use seawall::io::sim::{Call, Fault, FaultPlan, SimDisk, Trigger};
use seawall::raft::{Error, RaftOptions};
use seawall_test_support::raft::*;

fn files(node: &Node) -> Vec<PathBuf> {
    let dir = node.dir.path().join("snapshots");
    let mut files: Vec<_> = std::fs::read_dir(dir).unwrap().map(|f| f.unwrap().path()).collect();
    files.sort();
    files
}

fn corruption(error: Error) -> seawall::error::Corruption {
    match error {
        Error::Log(seawall::Error::Corruption(c)) => *c,
        other => panic!("{other}"),
    }
}

#[test]
fn newer_snapshot_replaces_older_file() {
    let mut node = Node::new();
    node.create(1);
    node.append_committed(1, 1, 100, 1);
    for index in [10, 20, 9 * 10, 100] {
        node.snapshot_at(1, index);
        assert_eq!(files(&node).len(), 1);
        node.before_and_after_reopen(|node| {
            assert_eq!(node.group(1).snapshot_data().unwrap(), Some(snapshot(index, 1, &[1, 2, 3])));
        });
    }
}

#[test]
fn groups_with_same_snapshot_index() {
    let mut node = Node::new();
    for id in [1, 2, 3] {
        node.create(id);
        node.append_committed(id, 1, 10, 1);
        node.commit(|batch| batch.set_applied(id, 10, 1));
        node.group(id).save_snapshot(10, conf(&[id]), vec![id as u8; 10_000 * id as usize]).unwrap();
    }
    node.before_and_after_reopen(|node| {
        for id in [1, 2, 3] {
            let s = node.group(id).snapshot(10, 9).unwrap();
            assert_eq!(s.data, vec![id as u8; 10_000 * id as usize]);
            assert_eq!(s.get_metadata().get_conf_state(), &conf(&[id]));
        }
    });
}

#[test]
fn empty_snapshot() {
    let mut node = Node::new();
    node.create(1);
    node.append_committed(1, 1, 10, 1);
    node.commit(|batch| batch.set_applied(1, 10, 1));
    node.group(1).save_snapshot(10, conf(&[1]), b"").unwrap();
    node.before_and_after_reopen(|node| assert!(node.group(1).snapshot(10, 2).unwrap().data.is_empty()));
}

#[test]
fn dropped_batch_leaks_no_snapshot() {
    let mut node = Node::new();
    node.create(1);
    let mut batch = node.log().batch();
    batch.install_snapshot(1, &snapshot(50, 2, &[1])).unwrap();
    assert_eq!(files(&node).len(), 1, "the file is there before the record is");
    drop(batch);
    assert_eq!(node.group(1).snapshot_data().unwrap(), None);
    node.log().purge().unwrap();
    assert_eq!(files(&node).len(), 0);
    // Without a purge, the next open removes the file.
    let mut batch = node.log().batch();
    batch.install_snapshot(1, &snapshot(50, 2, &[1])).unwrap();
    drop(batch);
    assert_eq!(files(&node).len(), 1);
    node.reopen();
    assert_eq!(files(&node).len(), 0);
}

#[test]
fn install_removes_previous_file() {
    let mut node = Node::new();
    node.create(1);
    node.append_committed(1, 1, 10, 1);
    node.snapshot_at(1, 10);
    node.commit(|batch| batch.install_snapshot(1, &snapshot(50, 2, &[1])));
    node.commit(|batch| batch.install_snapshot(1, &snapshot(60, 2, &[1])));
    node.log().purge().unwrap();
    assert_eq!(files(&node).len(), 1);
    node.before_and_after_reopen(|node| {
        assert_eq!(node.group(1).snapshot_data().unwrap(), Some(snapshot(60, 2, &[1])));
    });
}

#[test]
fn second_install_in_batch_wins() {
    let mut node = Node::new();
    node.create(1);
    node.commit(|batch| {
        batch.install_snapshot(1, &snapshot(50, 2, &[1]))?;
        batch.install_snapshot(1, &snapshot(60, 2, &[1]))?;
        batch.append(1, &[entry(61, 2)])
    });
    node.log().purge().unwrap();
    assert_eq!(files(&node).len(), 1);
    node.before_and_after_reopen(|node| assert_eq!(shape(&node.group(1)), (61, 61, vec![2, 2])));
}

#[test]
fn removing_group_removes_snapshot() {
    let mut node = Node::new();
    node.create(1);
    node.append_committed(1, 1, 10, 1);
    node.snapshot_at(1, 10);
    node.log().remove_group(1).unwrap();
    assert_eq!(files(&node).len(), 0);
    node.reopen();
    assert_eq!(node.log().groups(), [0u64; 0]);
}

#[test]
fn open_removes_orphans_and_keeps_foreign_files() {
    let mut node = Node::new();
    node.create(1);
    node.append_committed(1, 1, 10, 1);
    node.snapshot_at(1, 10);
    let [kept] = files(&node).try_into().unwrap();
    node.close();
    let dir = node.dir.path().join("snapshots");
    std::fs::copy(&kept, dir.join(format!("{0:016x}-{0:016x}-{0:016x}-{0:016x}.snap", 77))).unwrap();
    std::fs::write(dir.join(format!("{0:016x}-{0:016x}-{0:016x}-{0:016x}.snap.tmp", 78)), b"half").unwrap();
    std::fs::write(dir.join("README"), b"mine").unwrap();
    node.reopen();
    let left = files(&node);
    assert_eq!(left, [kept, dir.join("README")]);
}

/// Only a reader of the snapshot gets the error. Other groups are unaffected, and this group still
/// accepts appends.
#[test]
fn missing_or_short_snapshot_affects_one_group() {
    let mut node = Node::new();
    for id in [1, 2] {
        node.create(id);
        node.append_committed(id, 1, 10, 1);
        node.snapshot_at(id, 10);
    }
    let of_group_1 =
        |file: &PathBuf| file.file_name().unwrap().to_str().unwrap().starts_with("0000000000000001-");
    let file = files(&node).into_iter().find(of_group_1).unwrap();
    node.close();
    let good = std::fs::read(&file).unwrap();
    let mut header = good.clone();
    header[41] ^= 1;
    for damaged in [None, Some(&good[..good.len() - 1]), Some(&header)] {
        match damaged {
            None => std::fs::remove_file(&file).unwrap(),
            Some(bytes) => std::fs::write(&file, bytes).unwrap(),
        }
        node.reopen();
        let why = corruption(node.group(1).snapshot_data().unwrap_err());
        assert_eq!(why.file, file);
        assert_eq!((why.hit[0].stream, why.hit[0].first), (1, 10));
        assert!(node.group(2).snapshot_data().unwrap().is_some());
        let last = node.group(1).recovered().last_index;
        for id in [1, 2] {
            node.append_committed(id, last + 1, last + 1, 1);
        }
        node.close();
        assert_eq!(std::fs::read(&file).ok().as_deref(), damaged, "the file was modified");
    }
    // The control: with the file as it was, it can be read.
    std::fs::write(&file, &good).unwrap();
    node.reopen();
    assert_eq!(node.group(1).snapshot_data().unwrap(), Some(snapshot(10, 1, &[1, 2, 3])));
}

#[test]
fn corrupt_snapshot_is_never_returned() {
    let mut node = Node::new();
    node.create(1);
    node.append_committed(1, 1, 10, 1);
    node.snapshot_at(1, 10);
    let [file] = files(&node).try_into().unwrap();
    let good = std::fs::read(&file).unwrap();
    for at in [200, 4500, good.len() - 30, good.len() - 3] {
        node.close();
        let mut bad = good.clone();
        bad[at] ^= 0x40;
        std::fs::write(&file, &bad).unwrap();
        node.reopen();
        let damaged = corruption(node.group(1).snapshot_data().unwrap_err());
        assert_eq!(damaged.file, file);
        assert!(matches!(
            node.group(1).snapshot(1, 2),
            Err(raft::Error::Store(raft::StorageError::Other(_)))
        ));
    }
}

#[test]
fn compaction_and_purge_free_segments() {
    let mut node = Node::new();
    node.create(1);
    for first in (1..3000).step_by(100) {
        node.append_committed(1, first, first + 99, 1);
    }
    let full = node.log().wal().segments().len();
    assert!(full > 5, "{full} segments");
    let report = node.log().purge().unwrap();
    assert_eq!(report.segments_freed, 0, "everything is live");
    assert_eq!(report.pinned_by.first().map(|pin| pin.group), Some(1));
    node.snapshot_at(1, 2990);
    node.compact(1, 2990);
    let report = node.log().purge().unwrap();
    assert!(report.segments_freed >= full - 3, "{report:?}");
    assert!(node.log().wal().segments().len() <= 3);
    node.before_and_after_reopen(|node| {
        let group = node.group(1);
        assert_eq!(shape(&group).0, 2991);
        assert_eq!(entries(&group, 2991, 3001, None).unwrap().len(), 10);
        assert_eq!(group.snapshot(2990, 2).unwrap(), snapshot(2990, 1, &[1, 2, 3]));
    });
}

#[test]
fn idle_groups_do_not_pin_segments() {
    let mut node = Node::new();
    for id in 1..=300 {
        node.log().create_group(id, conf(&[id])).unwrap();
        node.commit(|batch| batch.set_hard_state(id, &hard(id, 1, 0)));
    }
    for round in 0..10u64 {
        for first in (1..1000).step_by(100) {
            node.append_committed(300, 1000 * round + first, 1000 * round + first + 99, 300);
        }
        node.snapshot_at(300, 1000 * round + 990);
        node.compact(300, 1000 * round + 990);
        let report = node.log().purge().unwrap();
        assert!(round > 0 || report.states_rewritten >= 299, "{report:?}");
        let left = node.log().wal().segments().len();
        assert!(left <= 5, "round {round}: {left} segments, {report:?}");
    }
    node.before_and_after_reopen(|node| {
        assert_eq!(node.log().groups().len(), 300);
        for id in 1..300 {
            assert_eq!(node.group(id).hard_state(), hard(id, 1, 0));
            assert_eq!(node.group(id).conf_state(), conf(&[id]));
        }
    });
}

/// Five entries of group 2, then several segments of entries of group 1, which are compacted.
fn with_lagging_group(relocate: u64) -> Node {
    let node = Node::with(options().max_relocated_size(relocate).group_limit(300));
    node.create(1);
    node.create(2);
    node.append_committed(2, 1, 5, 1);
    for first in (1..3000).step_by(100) {
        node.append_committed(1, first, first + 99, 1);
    }
    node.snapshot_at(1, 3000);
    node.compact(1, 3000);
    // Sealed segments are truncated in the background. Wait for that, because the tests compare
    // sizes.
    while node.log().wal().segments().iter().any(|s| s.sealed && s.footer_bytes == 0) {
        std::thread::sleep(std::time::Duration::from_millis(1));
    }
    node
}

#[test]
fn lagging_group_is_relocated() {
    let mut node = with_lagging_group(1 << 20);
    let report = node.log().purge().unwrap();
    assert!(report.segments_freed > 5 && report.pinned_by.is_empty(), "{report:?}");
    assert!(report.entries_relocated == 5 && report.bytes_relocated < 2000, "{report:?}");
    assert!(report.bytes_freed > 5 * SEGMENT && report.disk_bytes <= 2 * SEGMENT, "{report:?}");
    node.before_and_after_reopen(|node| {
        let got = entries(&node.group(2), 1, 6, None).unwrap();
        assert_eq!(got, (1..6).map(|index| entry(index, 1)).collect::<Vec<_>>());
        assert_eq!((node.group(2).durable_index(), node.group(1).durable_index()), (5, 3000));
    });
}

#[test]
fn pinning_group_is_reported() {
    let node = with_lagging_group(0);
    let report = node.log().purge().unwrap();
    assert_eq!((report.segments_freed, report.bytes_relocated), (0, 0), "{report:?}");
    let pin = report.pinned_by.iter().find(|pin| pin.group == 2).unwrap();
    assert!(pin.bytes > 5 * SEGMENT && pin.live_bytes > 200, "{report:?}");
    let over: Vec<_> = report.over_limit.iter().map(|group| group.group).collect();
    assert_eq!(over, [2], "{report:?}");
    let space = node.log().space().unwrap();
    let oldest = space.segments[0];
    assert_eq!(oldest.live_bytes, report.pinned_by.iter().map(|pin| pin.live_bytes).sum::<u64>());
    assert_eq!(space.groups[0].group, 2);
    assert_eq!(space.groups[0].pins, [(oldest.id, pin.live_bytes)]);
    assert_eq!((space.live_bytes, space.disk_bytes), (report.live_bytes, report.disk_bytes));
}

#[test]
fn removed_group_stays_removed_after_purge() {
    let mut node = Node::new();
    node.create(1);
    node.create(2);
    for first in (1..1500).step_by(100) {
        node.append_committed(1, first, first + 99, 1);
        node.append_committed(2, first, first + 99, 1);
    }
    // Group 2 keeps its last entries, so segments with entries of group 1 remain; its State record
    // does not.
    node.snapshot_at(2, 1200);
    node.compact(2, 1200);
    node.log().remove_group(1).unwrap();
    assert!(node.log().purge().unwrap().segments_freed > 3);
    node.before_and_after_reopen(|node| {
        assert_eq!(node.log().groups(), [2]);
        assert_eq!(shape(&node.group(2)).0, 1201);
    });
    node.log().create_group(1, conf(&[8])).unwrap();
    node.append(1, &[entry(1, 7)]);
    node.before_and_after_reopen(|node| assert_eq!(shape(&node.group(1)), (1, 1, vec![0, 7])));
}

#[test]
fn concurrent_reads_appends_snapshots_and_purges() {
    let node = Node::new();
    node.create(1);
    node.append_committed(1, 1, 10, 1);
    let log = node.log();
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for first in (11..4000).step_by(20) {
                let mut batch = log.batch();
                let list: Vec<_> = (first..first + 20).map(|i| entry(i, 1)).collect();
                batch.append(1, &list).unwrap();
                batch.set_hard_state(1, &hard(1, 1, first + 19)).unwrap();
                log.commit(batch).unwrap();
            }
            stop.store(true, Ordering::Release);
        });
        scope.spawn(|| {
            let group = log.group(1).unwrap();
            while !stop.load(Ordering::Acquire) {
                let to = group.recovered().commit;
                let mut batch = log.batch();
                batch.set_applied(1, to, 1).unwrap();
                log.commit(batch).unwrap();
                if to > group.recovered().snapshot.map_or(0, |s| s.0) {
                    group.save_snapshot(to, conf(&[1]), state_at(to)).unwrap();
                    let mut batch = log.batch();
                    batch.compact(1, to - 5).unwrap();
                    log.commit(batch).unwrap();
                    log.purge().unwrap();
                }
            }
        });
        scope.spawn(|| {
            let group = log.group(1).unwrap();
            while !stop.load(Ordering::Acquire) {
                let low = group.first_index().unwrap();
                let high = group.last_index().unwrap() + 1;
                match entries(&group, low, high, None) {
                    Ok(got) => assert!(got.iter().all(|e| *e == entry(e.index, 1))),
                    Err(e) => assert_eq!(e, raft::Error::Store(raft::StorageError::Compacted)),
                }
                if let Ok(s) = group.snapshot(0, 2) {
                    assert_eq!(s.data, state_at(s.get_metadata().index));
                }
            }
        });
    });
    assert_eq!(node.group(1).last_index().unwrap(), 4010);
}

/// Entries are constantly overwritten, compacted and read while they are relocated.
#[test]
fn relocation_does_not_revive_overwritten_entries() {
    let mut node = Node::with(options().max_relocated_size(1 << 20));
    (1..=2).for_each(|id| node.create(id));
    let mut terms = 2;
    let log = node.log();
    let stop = AtomicBool::new(false);
    let relocated = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !stop.load(Ordering::Acquire) {
                relocated.fetch_add(log.purge().unwrap().entries_relocated, Ordering::Relaxed);
            }
        });
        scope.spawn(|| {
            let group = log.group(1).unwrap();
            while !stop.load(Ordering::Acquire) {
                let durable = group.durable_index();
                assert!(durable <= group.last_index().unwrap());
                // Never overwritten, so it must be readable at any time.
                if durable >= 10 {
                    let got = entries(&group, 1, 11, None).unwrap();
                    assert!(got.iter().zip(1..).all(|(e, index)| *e == entry(index, 1)), "{got:?}");
                }
            }
        });
        node.append(1, &(1..=60).map(|index| entry(index, 1)).collect::<Vec<_>>());
        let begun = Instant::now();
        let is_enough =
            || relocated.load(Ordering::Relaxed) > 100 || begun.elapsed() > Duration::from_mins(1);
        while terms < 120 || !is_enough() {
            let term = terms;
            let from = 11 + term % 40;
            node.append(1, &(from..=60).map(|index| entry(index, term)).collect::<Vec<_>>());
            node.append_committed(2, term * 50 - 99, term * 50 - 50, 1);
            if term % 5 == 0 {
                node.snapshot_at(2, term * 50 - 50);
                node.compact(2, term * 50 - 50);
            }
            terms += 1;
        }
        stop.store(true, Ordering::Release);
    });
    assert!(relocated.load(Ordering::Relaxed) > 100, "{relocated:?} entries were relocated");
    // Each index has the term of the last append that reached down to it.
    let term_of = |index: u64| (2..terms).rev().find(|term| 11 + term % 40 <= index).unwrap_or(1);
    node.before_and_after_reopen(|node| {
        let got = entries(&node.group(1), 1, 61, None).unwrap();
        assert_eq!(got, (1..=60).map(|index| entry(index, term_of(index))).collect::<Vec<_>>());
    });
}

/// The next open would not find a snapshot saved there, although its entries might have been
/// compacted.
#[cfg(unix)]
#[test]
fn moved_snapshot_directory_is_detected() {
    let replacements: [fn(&PathBuf, &PathBuf); 3] = [
        |_, _| {},
        |from, _| std::fs::create_dir(from).unwrap(),
        |from, to| std::os::unix::fs::symlink(to, from).unwrap(),
    ];
    for then in replacements {
        let mut node = Node::new();
        node.create(1);
        node.append_committed(1, 1, 10, 1);
        node.snapshot_at(1, 5);
        let from = node.dir.path().join("snapshots");
        let to = node.dir.path().join("moved");
        std::fs::rename(&from, &to).unwrap();
        then(&from, &to);
        node.commit(|batch| batch.set_applied(1, 9, 1));
        let refused = node.group(1).save_snapshot(9, conf(&[1, 2, 3]), state_at(9)).unwrap_err();
        assert!(refused.to_string().contains("while the log was open"), "{refused}");
        assert!(std::fs::read_dir(&to).unwrap().count() == 1, "the refused snapshot left a file");
        // Saving works again once the directory is moved back.
        std::fs::remove_dir(&from).or_else(|_| std::fs::remove_file(&from)).ok();
        std::fs::rename(&to, &from).unwrap();
        node.group(1).save_snapshot(9, conf(&[1, 2, 3]), state_at(9)).unwrap();
        node.reopen();
        assert_eq!(node.group(1).snapshot_data().unwrap(), Some(snapshot(9, 1, &[1, 2, 3])));
    }
}

/// A leader with many lagging followers may run out of file descriptors. It keeps running, and raft
/// asks again later.
#[test]
#[cfg_attr(windows, ignore = "it has no such limit")]
fn emfile_makes_snapshot_temporarily_unavailable() {
    const TOO_MANY_FILES: i32 = 24;
    let disk = SimDisk::new();
    let log = RaftOptions::new()
        .first_start(true)
        .wal(Options::new().threads(false))
        .open_on(Arc::new(disk.clone()))
        .unwrap();
    let group = log.create_group(1, conf(&[1])).unwrap();
    let mut batch = log.batch();
    batch.install_snapshot(1, &snapshot(50, 2, &[1])).unwrap();
    log.commit(batch).unwrap();
    disk.plan(FaultPlan::none().with(Trigger::From(Call::Open, 0), Fault::Os(TOO_MANY_FILES)));
    let later = group.snapshot(10, 2);
    assert_matches!(later, Err(raft::Error::Store(StorageError::SnapshotTemporarilyUnavailable)));
    disk.plan(FaultPlan::none());
    assert_eq!(group.snapshot(10, 2).unwrap().get_metadata().index, 50);
}
