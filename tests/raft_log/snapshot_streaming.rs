//! A streamed snapshot becomes visible and durable only when `finish` returns. After a crash or an
//! error the old snapshot remains, and no file is leaked. An open snapshot can be read to its end
//! even if it is replaced or removed.

use std::assert_matches;
use std::io::{ErrorKind, Read as _, Write as _};
use std::sync::Arc;
use std::time::Duration;

use raft::Storage as _;
use seawall::Options;
use seawall::io::sim::{Call, CrashStyle, Fault, FaultPlan, SimDisk, SyncFailure, Trigger};
use seawall::raft::{Error, GroupStorage, RaftLog, RaftOptions, Result, SnapshotSink};
use seawall_test_support::raft::{Node, conf, entry, hard, snapshot, state_at};

fn open(disk: &SimDisk) -> Result<RaftLog> {
    let wal = Options::new().segment_size(24 << 10).mmap(false).threads(false);
    let wal = wal.idle_marker(Duration::from_hours(1));
    RaftOptions::new()
        .create_by_default()
        .node_id(1)
        .wal(wal)
        .snapshot_chunk(1000)
        .open_on(Arc::new(disk.clone()))
}

/// A group with twenty entries, all applied, and a snapshot at 10.
fn with_a_snapshot(disk: &SimDisk) -> RaftLog {
    let log = open(disk).unwrap();
    let group = log.create_group(1, conf(&[1, 2])).unwrap();
    let mut batch = log.batch();
    batch.append(1, &(1..=20).map(|index| entry(index, 1)).collect::<Vec<_>>()).unwrap();
    batch.set_hard_state(1, &hard(1, 1, 20)).unwrap();
    batch.set_applied(1, 20, 1).unwrap();
    log.commit(batch).unwrap();
    group.save_snapshot(10, conf(&[1, 2]), state_at(10)).unwrap();
    log
}

fn group(log: &RaftLog) -> GroupStorage {
    log.group(1).unwrap()
}

fn begin(log: &RaftLog, index: u64) -> SnapshotSink {
    group(log).snapshot_sink(index, &conf(&[1, 2])).unwrap()
}

/// Saves the snapshot at 20 in pieces of 700 bytes.
fn stream(log: &RaftLog) -> std::io::Result<()> {
    let mut sink = group(log).snapshot_sink(20, &conf(&[1, 2])).map_err(std::io::Error::from)?;
    for piece in state_at(20).chunks(700) {
        sink.write_all(piece)?;
    }
    sink.finish().map_err(std::io::Error::from)
}

fn snapshot_files(disk: &SimDisk) -> usize {
    disk.files().iter().filter(|name| name.starts_with("snapshots/")).count()
}

/// Returns the current snapshot's index, after checking its data and that no other snapshot file
/// exists.
fn index_of(log: &RaftLog, disk: &SimDisk) -> u64 {
    let mut source = group(log).snapshot_source().unwrap().unwrap();
    let index = source.index();
    let mut data = Vec::new();
    source.read_to_end(&mut data).unwrap();
    assert!(data == state_at(index) && source.conf_state() == &conf(&[1, 2]), "snapshot at {index}");
    assert_eq!(snapshot_files(disk), 1, "{:?}", disk.files());
    index
}

#[test]
fn crash_leaves_old_or_new_snapshot() {
    let disk = SimDisk::new();
    let log = with_a_snapshot(&disk);
    disk.plan(FaultPlan::none());
    disk.keep_history();
    stream(&log).unwrap();
    let cuts = disk.history();
    assert!(cuts.len() > 12, "a file of several chunks: {}", cuts.len());
    let mut seen = [0; 2];
    for cut in cuts {
        let before = disk.before(cut).unwrap();
        let chaos = (0..12).map(|n| CrashStyle::Chaos(cut * 100 + n));
        for style in [CrashStyle::LoseAll, CrashStyle::KeepAll].into_iter().chain(chaos) {
            let found = before.crash(style);
            let log = open(&found).unwrap_or_else(|e| panic!("cut at {cut}, {style:?}: {e}"));
            seen[usize::from(index_of(&log, &found) == 20)] += 1;
            // The snapshot can be written again.
            if group(&log).recovered().snapshot == Some((10, 1)) {
                stream(&log).unwrap();
            }
            assert_eq!(index_of(&log, &found), 20);
        }
    }
    assert!(seen[0] > 100 && seen[1] > 0, "{seen:?}");
    let log = open(&disk.crash(CrashStyle::LoseAll)).unwrap();
    assert_eq!(group(&log).recovered().snapshot, Some((20, 1)), "it was acknowledged");
}

#[test]
fn io_error_keeps_old_snapshot() {
    let full = |call| (call, Fault::Error(ErrorKind::StorageFull), ErrorKind::StorageFull);
    let io = |call| (call, Fault::Sync(SyncFailure::DropsPages), ErrorKind::Other);
    let failures =
        [full(Call::Create), full(Call::Write), full(Call::Rename), io(Call::Sync), io(Call::SyncDir)];
    for (call, fault, kind) in failures {
        let mut failed = 0;
        for n in 0.. {
            let disk = SimDisk::new();
            let log = with_a_snapshot(&disk);
            disk.plan(FaultPlan::none().with(Trigger::Nth(call, n), fault));
            let Err(e) = stream(&log) else { break };
            let inside = e.get_ref().and_then(|e| e.downcast_ref::<Error>()).unwrap();
            match inside {
                Error::Log(below @ seawall::Error::Io { path, .. })
                    if path.to_string_lossy().contains("snapshots") =>
                {
                    assert!(
                        kind != ErrorKind::StorageFull || below.is_full() && e.kind() == kind,
                        "{call:?} {n}: {e}"
                    );
                    // The log is not poisoned, no file is leaked, and a retry succeeds.
                    assert_eq!(index_of(&log, &disk), 10);
                    stream(&log).unwrap();
                    assert_eq!(index_of(&log, &disk), 20);
                }
                // The failure hit the write or sync of the log record.
                _ => {
                    let found = disk.kill();
                    let log = open(&found).unwrap();
                    assert!([10, 20].contains(&index_of(&log, &found)));
                }
            }
            failed += 1;
        }
        assert!(failed >= if call == Call::Write { 10 } else { 1 }, "{call:?}: {failed}");
    }
}

#[test]
fn sink_rejects_writes_after_error() {
    let disk = SimDisk::new();
    let log = with_a_snapshot(&disk);
    let mut sink = begin(&log, 20);
    sink.write_all(&[1; 1500]).unwrap();
    disk.plan(FaultPlan::none().with(Trigger::Nth(Call::Write, 0), Fault::Error(ErrorKind::StorageFull)));
    let first = sink.write_all(&[1; 1500]).unwrap_err();
    assert!(first.to_string().contains("free space"), "{first}");
    assert_eq!(sink.write(&[1]).unwrap_err().to_string(), first.to_string());
    assert_eq!(sink.finish().unwrap_err().to_string(), first.to_string());
    assert_eq!(index_of(&log, &disk), 10);
}

#[test]
fn dropped_sink_removes_its_file() {
    let disk = SimDisk::new();
    let log = with_a_snapshot(&disk);
    let mut sink = begin(&log, 20);
    sink.write_all(&state_at(20)).unwrap();
    assert_eq!((sink.index(), sink.written()), (20, state_at(20).len() as u64));
    assert_eq!(snapshot_files(&disk), 2);
    drop(sink);
    assert_eq!(index_of(&log, &disk), 10);
}

#[test]
fn invalid_snapshot_is_refused_before_io() {
    let disk = SimDisk::new();
    let log = with_a_snapshot(&disk);
    disk.plan(FaultPlan::none());
    let refused = |index, voters: &[u64]| group(&log).snapshot_sink(index, &conf(voters)).unwrap_err();
    assert_matches!(refused(21, &[1]), Error::SnapshotBeyondApplied { index: 21, applied: 20, .. });
    assert_matches!(refused(10, &[1]), Error::SnapshotNotNewer { index: 10, current: 10, .. });
    assert_matches!(refused(20, &[]), Error::EmptyConfState { index: 20, .. });
    assert_eq!(disk.calls(), 0);
}

#[test]
fn superseded_snapshot_is_refused() {
    let disk = SimDisk::new();
    let log = with_a_snapshot(&disk);
    let begun = |index| {
        let mut sink = begin(&log, index);
        sink.write_all(b"too late").unwrap();
        sink
    };
    let same = begun(20);
    let older = begun(15);
    stream(&log).unwrap();
    assert_matches!(same.finish().unwrap_err(), Error::SnapshotNotNewer { index: 20, current: 20, .. });
    assert_matches!(older.finish().unwrap_err(), Error::SnapshotNotNewer { index: 15, current: 20, .. });
    assert_eq!(index_of(&log, &disk), 20);
}

#[test]
fn sink_of_removed_group_is_refused() {
    let disk = SimDisk::new();
    let log = with_a_snapshot(&disk);
    let mut sink = begin(&log, 20);
    sink.write_all(b"of the first").unwrap();
    log.remove_group(1).unwrap();
    log.create_group(1, conf(&[1])).unwrap();
    assert_matches!(sink.finish().unwrap_err(), Error::NoSuchGroup { group: 1 });
    assert!(group(&log).snapshot_source().unwrap().is_none());
    assert_eq!(snapshot_files(&disk), 0);
}

/// Reads part of a snapshot, runs `meanwhile`, and reads the rest.
fn read_through(node: &mut Node, meanwhile: impl FnOnce(&mut Node)) {
    node.create(1);
    node.append_committed(1, 1, 100, 1);
    node.snapshot_at(1, 10);
    let mut source = node.group(1).snapshot_source().unwrap().unwrap();
    let mut data = vec![0; 50];
    source.read_exact(&mut data).unwrap();
    meanwhile(node);
    source.read_to_end(&mut data).unwrap();
    assert!(data == state_at(10) && source.remaining() == 0);
}

#[test]
fn open_source_survives_replacement_and_close() {
    read_through(&mut Node::new(), |node| {
        for index in [50, 100] {
            node.snapshot_at(1, index);
            node.compact(1, index);
            node.log().purge().unwrap();
        }
    });
    read_through(&mut Node::new(), |node| {
        node.commit(|batch| batch.install_snapshot(1, &snapshot(200, 2, &[1])));
        node.log().purge().unwrap();
    });
    read_through(&mut Node::new(), |node| node.log().remove_group(1).unwrap());
    read_through(&mut Node::new(), Node::close);
    read_through(&mut Node::new(), Node::reopen);
}

/// The same on the simulated disk, which should behave like the real one.
#[test]
fn sim_disk_keeps_unlinked_file_readable() {
    let disk = SimDisk::new();
    let log = with_a_snapshot(&disk);
    let mut source = group(&log).snapshot_source().unwrap().unwrap();
    stream(&log).unwrap();
    assert_eq!(snapshot_files(&disk), 1);
    let mut data = Vec::new();
    source.read_to_end(&mut data).unwrap();
    assert_eq!(data, state_at(10));
}

#[test]
fn streamed_snapshot_is_served_to_raft() {
    let mut node = Node::new();
    node.create(1);
    node.append_committed(1, 1, 100, 1);
    node.commit(|batch| batch.set_applied(1, 100, 1));
    let mut sink = node.group(1).snapshot_sink(60, &conf(&[1, 2, 3])).unwrap();
    state_at(60).iter().for_each(|byte| sink.write_all(&[*byte]).unwrap());
    sink.finish().unwrap();
    node.before_and_after_reopen(|node| {
        assert_eq!(node.group(1).snapshot(60, 2).unwrap(), snapshot(60, 1, &[1, 2, 3]));
        assert_eq!(node.group(1).snapshot_data().unwrap(), Some(snapshot(60, 1, &[1, 2, 3])));
    });
    node.compact(1, 60);
}
