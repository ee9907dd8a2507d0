//! Crashes in which the state machine is ahead of the durable log.

use std::sync::Arc;

use openraft::storage::RaftLogStorage as _;
use seawall::Options;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall_openraft::{GroupStore, Log, LogOptions};

use crate::support::Nodes;
use crate::support::version::{StateMachine, Vote, append, entry, id, start, truncate_after};

/// Opens the log without threads, so that nothing becomes durable by chance.
async fn open(disk: &SimDisk, options: LogOptions) -> (Log, GroupStore<Nodes>) {
    let options = options.wal(Options::new().threads(false).mmap(false));
    let log = options.open_on(Arc::new(disk.clone())).unwrap();
    let store = log.group(1).await.unwrap();
    (log, store)
}

/// A new leader's entries replace the tail, and the state machine applies them before they are
/// durable in the log, as a follower or a snapshot does. The old entries must not reappear after a
/// power loss: openraft 0.10 would report corruption at every start, and 0.9 would keep them.
#[tokio::test]
async fn truncated_entries_do_not_reappear_after_a_crash() {
    let disk = SimDisk::new();
    let (log, mut store) = open(&disk, LogOptions::new().first_start(true).node_id(1)).await;
    let old = (0..=10).map(|index| entry(id(1, 1, index), "old")).collect();
    drop(append(&log, &mut store, old).await.unwrap());
    store.save_vote(&Vote::new_committed(2, 2)).await.unwrap();

    truncate_after(&mut store, Some(id(1, 1, 5))).await.unwrap();
    let mut machine = StateMachine::default();
    machine.set_applied(id(2, 2, 8));
    let left = disk.crash(CrashStyle::LoseAll);

    let (_log, mut store) = open(&left, LogOptions::new().first_start(true).node_id(1)).await;
    start(&mut store, &mut machine).await.unwrap();
    assert_eq!(store.get_log_state().await.unwrap().last_log_id, Some(id(2, 2, 8)));
}

/// The index that an in-memory state machine recovers to after its process is killed at index 10.
async fn after_a_kill(options: LogOptions) -> Option<u64> {
    let disk = SimDisk::new();
    let (log, mut store) = open(&disk, options.clone()).await;
    let entries = (0..=10).map(|index| entry(id(1, 1, index), "a command")).collect();
    drop(append(&log, &mut store, entries).await.unwrap());
    store.save_committed(Some(id(1, 1, 5))).await.unwrap();
    store.save_vote(&Vote::new_committed(1, 1)).await.unwrap();
    store.save_committed(Some(id(1, 1, 10))).await.unwrap();

    let (_log, mut store) = open(&disk.kill(), options).await;
    let mut machine = StateMachine::default();
    start(&mut store, &mut machine).await.unwrap();
    machine.applied().map(|id| id.index)
}

#[tokio::test]
async fn sync_committed_recovers_every_applied_entry() {
    assert_eq!(
        after_a_kill(LogOptions::new().first_start(true).node_id(1).sync_committed(true)).await,
        Some(10)
    );
    // Negative control: without the option, the last commit is lost.
    assert_eq!(after_a_kill(LogOptions::new().first_start(true).node_id(1)).await, Some(5));
}
