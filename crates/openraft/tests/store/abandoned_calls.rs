//! A call that is dropped while the disk stalls leaves no task, thread, lock or lease behind. No
//! value of an option panics.

use std::sync::Arc;

use openraft::RaftLogReader as _;
use openraft::storage::{
    RaftLogStorage as _, RaftLogStorageExt as _, RaftSnapshotBuilder as _, RaftStateMachine as _,
};
use seawall::Options;
use seawall::io::RealDisk;
use seawall_openraft::{Log, LogOptions};
use seawall_test_support::gated_disk::{DEADLINE, Gate, HangingDisk, quick_dir};
use seawall_test_support::task::{Task, abandon};

use crate::support::Nodes;
use crate::support::version::{StateMachine, Vote, append, entry, id, truncate_after};

fn options() -> LogOptions {
    LogOptions::new().durable_state_machines(true).first_start(true).node_id(1)
}

/// A log whose disk can stall. It is released first, so that a failed test can close the log.
struct Stalling {
    log: Log,
    gate: Arc<Gate>,
    _dir: tempfile::TempDir,
}

impl Stalling {
    fn open(wal: Options) -> Stalling {
        let dir = quick_dir();
        let (disk, gate) = HangingDisk::new(Arc::new(RealDisk::open(dir.path()).unwrap()));
        Stalling { log: options().wal(wal).open_on(disk).unwrap(), gate, _dir: dir }
    }
}

impl Drop for Stalling {
    fn drop(&mut self) {
        self.gate.open();
    }
}

fn check_released(what: &str, call: impl Future) {
    assert!(!abandon(call).is_referenced(), "{what} keeps its task");
}

#[tokio::test]
async fn calls_that_wait_for_a_sync() {
    let Stalling { log, gate, .. } = &Stalling::open(Options::new());
    let mut store = log.group::<Nodes>(1).await.unwrap();
    let mut machine = store.durable_snapshots(StateMachine::default()).await.unwrap();
    let mut source = log.group::<Nodes>(2).await.unwrap();
    drop(log.group::<Nodes>(3).await.unwrap());
    for store in [&mut store, &mut source] {
        drop(append(log, store, (0..5).map(|index| entry(id(1, 1, index), "x")).collect()).await.unwrap());
    }
    log.sync().await.unwrap();
    machine.inner().set_applied(id(1, 1, 1));
    let mut builder = machine.get_snapshot_builder().await;
    let old_dir = quick_dir();

    gate.close("fdatasync", ".seg");
    check_released("save_vote", store.save_vote(&Vote::new(2, 1)));
    check_released("truncate", truncate_after(&mut store, Some(id(1, 1, 3))));
    check_released("build_snapshot", builder.build_snapshot());
    check_released("a purge that no snapshot covers", store.purge(id(1, 1, 2)));
    check_released("remove_group", log.remove_group(3));
    check_released("migrate_group", log.migrate_group::<Nodes, _>(4, &mut source, old_dir.path()));
    let syncs: Vec<Task> = (0..100).map(|_| abandon(log.sync())).collect();
    assert!(!syncs.iter().any(Task::is_referenced));
    #[cfg(target_os = "linux")]
    assert!(threads_of_calls() < 50, "each dropped sync has left a thread");
    gate.open();

    // The dropped calls hold no lock and no lease.
    store.save_vote(&Vote::new(3, 1)).await.unwrap();
    builder.build_snapshot().await.unwrap();
    store.purge(id(1, 1, 1)).await.unwrap();
    drop(log.group::<Nodes>(3).await.unwrap());
    drop(log.migrate_group::<Nodes, _>(4, &mut source, old_dir.path()).await.unwrap());
}

/// The threads that run an open or a close, in any test of this process.
#[cfg(target_os = "linux")]
fn threads_of_calls() -> usize {
    let name = |thread: std::fs::DirEntry| std::fs::read_to_string(thread.path().join("comm")).ok();
    let names = std::fs::read_dir("/proc/self/task").unwrap().flatten().filter_map(name);
    names.filter(|name| name.trim() == "seawall-open").count()
}

#[tokio::test]
async fn calls_that_wait_for_buffer_space() {
    let Stalling { log, gate, .. } = &Stalling::open(Options::new().max_staged_size(4096));
    let mut store = log.group::<Nodes>(1).await.unwrap();
    let filler = log.group_log().create_group(9, None).unwrap();
    let fill = || {
        let mut batch = log.group_log().batch();
        let mut appender = batch.append(9, filler.indexes().unwrap().end).unwrap();
        appender.push(0, seawall::groups::EntryKind::ZERO, &[&[7; 5000]]).unwrap();
        log.group_log().try_submit(batch).is_ok()
    };
    gate.close("fdatasync", ".seg");
    assert!(fill());
    gate.await_hanging(1);
    while fill() {}
    check_released("append", store.blocking_append([entry(id(1, 1, 0), "x")]));
    check_released("save_committed", store.save_committed(Some(id(1, 1, 0))));
    check_released("group", log.group::<Nodes>(2));
    check_released("durable_snapshots", store.durable_snapshots(StateMachine::default()));
    gate.open();

    assert!(store.get_log_reader().await.try_get_log_entries(..).await.unwrap().is_empty());
    drop(log.group::<Nodes>(2).await.unwrap());
    drop(store.durable_snapshots(StateMachine::default()).await.unwrap());
}

#[tokio::test]
async fn a_read_that_waits_for_the_disk() {
    let Stalling { log, gate, .. } = &Stalling::open(Options::new().segment_size(64 << 10).mmap(false));
    let mut store = log.group::<Nodes>(1).await.unwrap();
    for index in 0..30 {
        drop(append(log, &mut store, vec![entry(id(1, 1, index), "x".repeat(10_000))]).await.unwrap());
        log.sync().await.unwrap();
    }
    let mut reader = store.get_log_reader().await;
    gate.close("read", ".seg");
    (0..100).for_each(|_| check_released("a read", reader.try_get_log_entries(0..1)));
    gate.open();
    assert_eq!(reader.try_get_log_entries(0..1).await.unwrap().len(), 1);
}

#[tokio::test]
async fn an_open_and_a_close_free_the_directory() {
    let dir = quick_dir();
    let patient = || options().wal(Options::new().wait_for_lock(DEADLINE));
    let first = patient().open(dir.path()).unwrap();
    check_released("open_async", patient().open_async(dir.path()));
    let closing = Task::new();
    closing.poll(&mut Box::pin(first.close()));
    closing.await_release();
    drop(first);
    drop(patient().open_async(dir.path()).await.unwrap());
}

#[tokio::test]
async fn extreme_options_are_refused_or_work() {
    let setters: [fn(LogOptions, u64) -> LogOptions; 4] = [
        LogOptions::node_id,
        LogOptions::max_read_size,
        LogOptions::purge_in_background,
        LogOptions::max_relocated_size,
    ];
    for (set, value) in setters.iter().flat_map(|set| [0, 1, u64::MAX].map(|value| (set, value))) {
        let dir = quick_dir();
        let Ok(log) = set(options(), value).open(dir.path()) else { continue };
        let mut store = log.group::<Nodes>(1).await.unwrap();
        drop(
            append(&log, &mut store, (0..5).map(|index| entry(id(1, 1, index), "x")).collect())
                .await
                .unwrap(),
        );
        store.purge(id(1, 1, 1)).await.unwrap();
        assert!(!store.get_log_reader().await.limited_get_log_entries(2, 5).await.unwrap().is_empty());
        log.group_log().purge().unwrap();
        log.close().await.unwrap();
    }
}
