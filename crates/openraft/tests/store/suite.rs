//! openraft's storage test suite passes under concurrent load, restarts and power losses.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use openraft::RaftTypeConfig;
use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};
use seawall::Options;
use seawall::io::sim::{Call, Fault, FaultPlan, Trigger};
use seawall_openraft::{GroupStore, Log, LogOptions};

use crate::support::any_start::AnyStart as _;
use crate::support::restarted::{End, Restarted};
use crate::support::version::{entry, id, suite};
use crate::support::{Nodes, Terms};

fn options(mmap: bool) -> LogOptions {
    LogOptions::new()
        .durable_state_machines(true)
        .node_id(1)
        .wal(Options::new().segment_size(256 << 10).mmap(mmap))
        .purge_in_background(256 << 10)
}

/// Creates a group for each case, all in one log.
fn groups<C: RaftTypeConfig>(log: Log) -> impl Fn() -> BoxFuture<GroupStore<C>> + Send + Sync {
    let next = AtomicU64::new(1000);
    move || {
        let log = log.clone();
        let id = next.fetch_add(1, Ordering::Relaxed);
        Box::pin(async move { log.group(id).await.unwrap() })
    }
}

/// Creates a log for each case, which is reopened before each call.
fn restarts<C: RaftTypeConfig>(
    options: LogOptions,
    end: End,
    faults: FaultPlan,
) -> impl Fn() -> BoxFuture<Restarted<C>> + Send + Sync {
    move || Box::pin(Restarted::new(options.clone(), end, faults.clone()))
}

type BoxFuture<T> = std::pin::Pin<Box<dyn Future<Output = T> + Send>>;

/// The suite mostly sleeps, so two run at once.
#[tokio::test(flavor = "multi_thread")]
async fn on_fresh_logs_with_and_without_mmap() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let mapped = options(true).open_or_create(dirs[0].path()).unwrap();
    let unmapped = options(false).open_or_create(dirs[1].path()).unwrap();
    tokio::join!(suite::<Nodes, _, _>(groups(mapped)), suite::<Terms, _, _>(groups(unmapped)));
}

/// Appends to a group and purges it, until `ended` is set.
async fn write(mut store: GroupStore<Nodes>, ended: Arc<AtomicBool>) -> u64 {
    let mut next = 0;
    while !ended.load(Ordering::Relaxed) {
        let entries = (next..next + 3).map(|index| entry(id(1, 1, index), "x".repeat(200)));
        store.blocking_append(entries).await.unwrap();
        next += 3;
        if next % 30 == 0 {
            store.purge(id(1, 1, next - 10)).await.unwrap();
        }
    }
    next
}

#[tokio::test(flavor = "multi_thread")]
async fn while_99_other_groups_are_written() {
    let dir = tempfile::tempdir().unwrap();
    let log = options(true).open_or_create(dir.path()).unwrap();
    let mut others = Vec::new();
    let ended = Arc::new(AtomicBool::new(false));
    for id in 0..99 {
        others.push(tokio::spawn(write(log.group(id).await.unwrap(), Arc::clone(&ended))));
    }
    suite::<Nodes, _, _>(groups(log.clone())).await;
    ended.store(true, Ordering::Relaxed);
    for other in others {
        assert!(other.await.unwrap() > 100);
    }
    assert!(log.group_log().wal().first_lsn().get() > 0, "nothing was freed meanwhile");
}

#[tokio::test(flavor = "multi_thread")]
async fn closed_or_with_the_power_off_before_each_call() {
    let closed = restarts(options(true), End::Closed, FaultPlan::none());
    let off = restarts(options(false), End::PowerOff, FaultPlan::none());
    tokio::join!(suite::<Nodes, _, _>(closed), suite::<Terms, _, _>(off));
}

/// Negative control for the test above: the suite fails on a disk that loses synced data.
#[tokio::test(flavor = "multi_thread")]
async fn the_suite_detects_a_disk_that_drops_syncs() {
    let lies = FaultPlan::none().with(Trigger::From(Call::Sync, 0), Fault::Lie);
    let restarts = restarts(options(false), End::PowerOff, lies);
    assert!(tokio::spawn(suite::<Terms, _, _>(restarts)).await.is_err());
}
