//! The example's state machine restarts from its newest snapshot. These tests run with both
//! versions of openraft.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use openraft::RaftSnapshotBuilder as _;
use openraft::storage::{RaftLogStorage as _, RaftStateMachine as _};
use seawall_openraft::LogOptions;
use serde_bytes::ByteBuf;

use crate::link::Network;
use crate::log_id;
use crate::machine::{Machine, State};
use crate::rpc::encode;
use crate::version::Types;

/// A state that has applied the entry `index`, and has one value of `bytes` bytes.
fn state(index: u64, bytes: usize) -> State {
    let pairs = BTreeMap::from([("key".to_owned(), ByteBuf::from(vec![7; bytes]))]);
    State { applied: Some(log_id(index)), pairs, ..State::default() }
}

/// The state machine of a node that starts in this directory.
async fn restart(dir: &Path) -> Machine {
    let log = LogOptions::new().first_start(true).node_id(1).open_async(dir.join("log")).await.unwrap();
    let store = log.group::<Types>(1).await.unwrap();
    let machine = Machine::open(&dir.join("snapshot-1")).unwrap();
    drop(machine.stored_in(&store).await.unwrap());
    log.close().await.unwrap();
    machine
}

#[tokio::test]
async fn a_slow_build_does_not_replace_a_newer_installed_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let mut leader = Machine::open(&dir.path().join("snapshot-1")).unwrap();
    *leader.state() = state(20, 1);
    let newer = leader.build_snapshot().await.unwrap();

    let dir = tempfile::tempdir().unwrap();
    let log =
        LogOptions::new().first_start(true).node_id(1).open_async(dir.path().join("log")).await.unwrap();
    let store = log.group::<Types>(1).await.unwrap();
    let machine = Machine::open(&dir.path().join("snapshot-1")).unwrap();
    let mut durable = machine.stored_in(&store).await.unwrap();
    // This snapshot takes much longer to write than the leader's.
    *machine.state() = state(10, 32 << 20);
    let mut builder = durable.get_snapshot_builder().await;
    let building = builder.build_snapshot();
    let installing = durable.install_snapshot(&newer.meta, newer.snapshot);
    let (built, installed) = futures_util::future::join(building, installing).await;
    assert_eq!(built.unwrap().meta.last_log_id, Some(log_id(10)));
    installed.unwrap();
    assert_eq!(machine.received(), 1);
    log.close().await.unwrap();
    drop((builder, durable, store, log));

    let restarted = restart(dir.path()).await;
    assert_eq!(restarted.state().applied, Some(log_id(20)));
    assert_eq!(restarted.received(), 0, "the stored snapshot does not come from a leader");
}

#[tokio::test]
async fn the_snapshot_file_of_an_earlier_release_is_moved_into_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("snapshot-1");
    std::fs::write(&file, encode(&state(10, 1)).unwrap()).unwrap();
    assert_eq!(restart(dir.path()).await.state().applied, Some(log_id(10)));
    std::fs::remove_file(&file).unwrap();
    assert_eq!(restart(dir.path()).await.state().applied, Some(log_id(10)));
}

#[tokio::test]
async fn the_manual_quotes_the_error_of_a_start_without_the_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let log = LogOptions::new()
        .durable_state_machines(true)
        .first_start(true)
        .node_id(1)
        .open_async(dir.path().join("log"))
        .await
        .unwrap();
    let mut store = log.group::<Types>(1).await.unwrap();
    store.save_committed(Some(log_id(5))).await.unwrap();
    store.purge(log_id(5)).await.unwrap();
    let machine = Machine::open(&dir.path().join("snapshot-1")).unwrap();
    let network = Network { group: 1, peers: BTreeMap::new() };
    let started = openraft::Raft::new(1, Arc::default(), network, store, machine).await;
    let refused = started.map(drop).unwrap_err().to_string();

    let page = include_str!("../../../../docs/recover/openraft.md");
    let mut quotes = page.split('"').skip(1).step_by(2);
    assert!(quotes.any(|quote| refused.contains(quote)), "{refused}");
}
