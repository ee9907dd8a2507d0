//! A stalled disk blocks no task, and a failed disk stops every group.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use openraft::entry::RaftEntry as _;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::storage::{IOFlushed, RaftLogReader as _, RaftLogStorage as _, RaftLogStorageExt as _};
use openraft::type_config::TypeConfigExt as _;
use openraft::type_config::alias::EntryOf;
use openraft::{LogId, Vote};
use seawall::Options;
use seawall::io::sim::{Call, Fault, FaultPlan, SimDisk, SyncFailure, Trigger};
use seawall::io::{Disk, Failover, Pair, RealDisk};
use seawall_openraft::{Log, LogOptions};
use seawall_test_support::gated_disk::{DEADLINE, Gate, HangingDisk, quick_dir};

use crate::support::Nodes;
use crate::support::any_start::AnyStart as _;

fn entry(index: u64, bytes: usize) -> EntryOf<Nodes> {
    EntryOf::<Nodes>::new_normal(LogId::new(LeaderId { term: 1, node_id: 1 }, index), "x".repeat(bytes))
}

fn hanging(options: Options) -> (tempfile::TempDir, Log, Arc<Gate>) {
    let dir = tempfile::tempdir().unwrap();
    let (disk, gate) = HangingDisk::new(Arc::new(RealDisk::open(dir.path()).unwrap()));
    (
        dir,
        LogOptions::new()
            .durable_state_machines(true)
            .node_id(1)
            .wal(options)
            .open_or_create_on(disk)
            .unwrap(),
        gate,
    )
}

/// Runs on a single thread, where any call that blocked on the disk would deadlock.
#[tokio::test]
async fn appended_is_readable_and_not_yet_durable() {
    let (_dir, log, gate) = hanging(Options::new());
    let truncated = AtomicBool::new(false);
    let mut store = log.group::<Nodes>(1).await.unwrap();
    store.blocking_append([entry(0, 1)]).await.unwrap();
    gate.close("fdatasync", ".seg");
    let (send, mut receive) = Nodes::oneshot();
    store.append([entry(1, 1)], IOFlushed::signal(send)).await.unwrap();
    let mut reader = store.get_log_reader().await;
    assert_eq!(reader.try_get_log_entries(..).await.unwrap().len(), 2);
    let appended_early = tokio::time::timeout(Duration::from_millis(200), &mut receive).await.is_ok();

    store.save_committed(Some(entry(0, 1).log_id())).await.unwrap();
    store.purge(entry(0, 1).log_id()).await.unwrap();
    let vote = Vote::new(1, 1);
    let mut saving = Box::pin(async {
        store.truncate_after(Some(entry(0, 1).log_id())).await.unwrap();
        truncated.store(true, Ordering::Relaxed);
        store.save_vote(&vote).await.unwrap();
    });
    let voted_early = tokio::time::timeout(Duration::from_millis(200), &mut saving).await.is_ok();
    let truncated_early = truncated.load(Ordering::Relaxed);
    // Before the assertions, because a log cannot close while its disk is stalled.
    gate.open();
    assert!(!appended_early && !truncated_early && !voted_early, "acknowledged before the sync returned");
    saving.await;
    receive.await.unwrap().unwrap();
}

/// Ten thousand groups on two threads wait for a stalled disk, most of them under backpressure.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_thousand_groups_wait_without_a_thread() {
    const GROUPS: u64 = 10_000;
    let (_dir, log, gate) = hanging(Options::new().max_staged_size(1 << 20));
    let mut stores = Vec::new();
    for id in 0..GROUPS {
        stores.push(log.group::<Nodes>(id).await.unwrap());
    }
    gate.close("fdatasync", ".seg");
    let appended = Arc::new(AtomicU64::new(0));
    let tasks: Vec<_> = stores
        .into_iter()
        .map(|mut store| {
            let appended = Arc::clone(&appended);
            tokio::spawn(async move {
                store.save_vote(&Vote::new(1, 1)).await.unwrap();
                store.blocking_append([entry(0, 200), entry(1, 200)]).await.unwrap();
                appended.fetch_add(1, Ordering::Relaxed);
            })
        })
        .collect();
    // The runtime's threads are free: other tasks run in time.
    for _ in 0..20 {
        let task = tokio::spawn(tokio::time::sleep(Duration::from_millis(10)));
        tokio::time::timeout(DEADLINE, task).await.unwrap().unwrap();
    }
    assert_eq!(appended.load(Ordering::Relaxed), 0);
    let syncs = log.group_log().wal().stats().syncs;
    gate.open();
    for task in tasks {
        tokio::time::timeout(DEADLINE, task).await.unwrap().unwrap();
    }
    let syncs = log.group_log().wal().stats().syncs - syncs;
    // Each group waits for two syncs. How many groups share one depends on the scheduler.
    assert!(syncs < GROUPS, "{syncs} syncs for {GROUPS} groups");
}

/// Entries and votes fail over to the standby, and the next open finds them.
#[tokio::test]
async fn writes_fail_over_to_the_standby() {
    let dir = quick_dir();
    let [first, second] = ["first", "second"].map(|name| dir.path().join(name));
    let disk = |dir| Arc::new(RealDisk::open_or_create(dir).unwrap()) as Arc<dyn Disk>;
    let (hanging, gate) = HangingDisk::new(disk(&first));
    let failover = Failover { after: Duration::from_millis(100), back_after: DEADLINE };
    let log = LogOptions::new()
        .durable_state_machines(true)
        .first_start(true)
        .node_id(1)
        .open_on(Arc::new(Pair::new(hanging, disk(&second), failover)))
        .unwrap();
    let mut store = log.group::<Nodes>(1).await.unwrap();
    store.blocking_append([entry(0, 1)]).await.unwrap();
    gate.close_all();
    store.save_vote(&Vote::new(3, 1)).await.unwrap();
    store.blocking_append([entry(1, 1)]).await.unwrap();
    gate.open();
    drop((store, log));

    let options = Options::new().wait_for_lock(DEADLINE);
    let log = LogOptions::new().durable_state_machines(true).node_id(1).wal(options).open(&first).unwrap();
    let mut store = log.group::<Nodes>(1).await.unwrap();
    let mut reader = store.get_log_reader().await;
    assert_eq!(reader.read_vote().await.unwrap(), Some(Vote::new(3, 1)));
    assert_eq!(reader.try_get_log_entries(..).await.unwrap().len(), 2);
}

#[tokio::test]
async fn a_failed_sync_poisons_all_groups() {
    let disk = SimDisk::new();
    // On a slow machine, the idle marker would otherwise hit the failing sync first.
    let wal = Options::new().idle_marker(Duration::from_hours(1));
    let log = LogOptions::new()
        .durable_state_machines(true)
        .first_start(true)
        .node_id(1)
        .wal(wal)
        .open_on(Arc::new(disk.clone()))
        .unwrap();
    let mut one = log.group::<Nodes>(1).await.unwrap();
    let mut other = log.group::<Nodes>(2).await.unwrap();
    for store in [&mut one, &mut other] {
        store.save_vote(&Vote::new(1, 1)).await.unwrap();
        store.blocking_append([entry(0, 1)]).await.unwrap();
    }
    disk.plan(FaultPlan::none().with(Trigger::From(Call::Sync, 0), Fault::Sync(SyncFailure::DropsPages)));
    let (send, receive) = Nodes::oneshot();
    one.append([entry(1, 1)], IOFlushed::signal(send)).await.unwrap();
    receive.await.unwrap().unwrap_err();
    disk.plan(FaultPlan::none());

    // Reads fail too, even of data that was already durable.
    let mut reader = other.get_log_reader().await;
    assert!(reader.read_vote().await.is_err());
    assert!(reader.try_get_log_entries(..).await.is_err());
    assert!(reader.limited_get_log_entries(0, 1).await.is_err());
    assert!(other.get_log_state().await.is_err());
    assert!(other.read_committed().await.is_err());
    assert!(other.save_vote(&Vote::new(2, 1)).await.is_err());
    assert!(other.save_committed(None).await.is_err());
    assert!(other.truncate_after(None).await.is_err());
    assert!(other.purge(entry(0, 1).log_id()).await.is_err());
    assert!(other.blocking_append([entry(1, 1)]).await.is_err());
    assert!(log.health().poisoned.is_some());
}
