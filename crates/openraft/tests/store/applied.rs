//! Crashes in which the state machine is ahead of the durable log.

use std::sync::Arc;

use openraft::storage::RaftLogStorage as _;
use seawall::Options;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall_openraft::{GroupStore, Log, LogOptions};

use crate::support::Nodes;
use crate::support::any_start::AnyStart as _;
use crate::support::version::{StateMachine, Vote, append, entry, id, start, truncate_after};

/// Opens the log without threads, so that nothing becomes durable by chance.
async fn open(disk: &SimDisk) -> (Log, GroupStore<Nodes>) {
    let options = LogOptions::new()
        .node_id(1)
        .durable_state_machines(true)
        .wal(Options::new().threads(false).mmap(false));
    let log = options.open_or_create_on(Arc::new(disk.clone())).unwrap();
    let store = log.group(1).await.unwrap();
    (log, store)
}

/// A new leader's entries replace the tail, and the state machine applies them before they are
/// durable in the log, as a follower or a snapshot does. The old entries must not reappear after a
/// power loss: openraft 0.10 would report corruption at every start, and 0.9 would keep them.
#[tokio::test]
async fn truncated_entries_do_not_reappear_after_a_crash() {
    let disk = SimDisk::new();
    let (log, mut store) = open(&disk).await;
    let old = (0..=10).map(|index| entry(id(1, 1, index), "old")).collect();
    drop(append(&log, &mut store, old).await.unwrap());
    store.save_vote(&Vote::new_committed(2, 2)).await.unwrap();

    truncate_after(&mut store, Some(id(1, 1, 5))).await.unwrap();
    let mut machine = StateMachine::default();
    machine.set_applied(id(2, 2, 8));
    let left = disk.crash(CrashStyle::LoseAll);

    let (_log, mut store) = open(&left).await;
    start(&mut store, &mut machine).await.unwrap();
    assert_eq!(store.get_log_state().await.unwrap().last_log_id, Some(id(2, 2, 8)));
}
