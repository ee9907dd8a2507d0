//! `durable_snapshots`: after any crash, the log and the stored snapshot together hold every entry.

use std::assert_matches;
use std::pin::pin;
use std::sync::Arc;

use futures_util::FutureExt as _;
use openraft::storage::{RaftLogStorage as _, RaftSnapshotBuilder as _, RaftStateMachine as _};
use seawall::Options;
use seawall::io::sim::{CrashStyle, FaultPlan, SimDisk};
use seawall_openraft::{DurableSnapshots, Error, GroupStore, Log, LogOptions};

use crate::support::Nodes;
use crate::support::any_start::AnyStart as _;
use crate::support::version::{StateMachine, id};

type Wrapped = DurableSnapshots<Nodes, StateMachine>;

fn open_log(disk: &SimDisk) -> Log {
    let options = Options::new().segment_size(64 << 10).threads(false).mmap(false);
    LogOptions::new().node_id(1).wal(options).open_or_create_on(Arc::new(disk.clone())).unwrap()
}

async fn attach(log: &Log) -> (GroupStore<Nodes>, Wrapped) {
    let store = log.group(1).await.unwrap();
    let machine = store.durable_snapshots(StateMachine::default()).await.unwrap();
    (store, machine)
}

/// A state that is larger than a segment.
fn state_at(index: u64) -> Vec<String> {
    (0..70).map(|n| format!("{index} {n} {}", "x".repeat(1000))).collect()
}

/// Brings the machine to this index and builds a snapshot. Returns whether that succeeded.
async fn snapshot_at(machine: &mut Wrapped, index: u64) -> bool {
    machine.inner().set_applied(id(1, 1, index));
    machine.inner().set_data(state_at(index));
    machine.get_snapshot_builder().await.build_snapshot().await.is_ok()
}

/// The index that a restart recovers, after checking the state.
async fn recovered(log: &Log) -> Option<u64> {
    let (_store, machine) = attach(log).await;
    let index = machine.inner().applied()?.index;
    assert!(machine.inner().data() == state_at(index), "the snapshot at {index} differs");
    Some(index)
}

#[tokio::test]
async fn a_power_loss_at_any_call_leaves_the_old_or_the_new_snapshot() {
    for call in 0.. {
        let disk = SimDisk::new();
        let (_store, mut machine) = attach(&open_log(&disk)).await;
        assert!(snapshot_at(&mut machine, 10).await);
        disk.plan(FaultPlan::power_off_at(call));
        let saved = snapshot_at(&mut machine, 20).await;

        let log = open_log(&disk.crash(CrashStyle::LoseAll));
        let index = recovered(&log).await;
        assert!(index == Some(20) || (!saved && index == Some(10)), "call {call}: {index:?}");
        // The next save overwrites the remains of the interrupted one.
        assert!(snapshot_at(&mut attach(&log).await.1, 30).await);
        assert_eq!(recovered(&log).await, Some(30), "call {call}");
        if saved {
            assert!(call > 5, "{call}");
            return;
        }
    }
}

/// openraft 0.9 starts the purge before the state machine's task has installed the snapshot.
#[tokio::test]
async fn a_purge_waits_for_the_snapshot_that_covers_it() {
    let (_, mut leader) = attach(&open_log(&SimDisk::new())).await;
    assert!(snapshot_at(&mut leader, 50).await);
    let snapshot = leader.get_current_snapshot().await.unwrap().unwrap();

    let disk = SimDisk::new();
    let (mut store, mut machine) = attach(&open_log(&disk)).await;
    {
        let mut purge = pin!(store.purge(id(1, 1, 50)));
        assert!(purge.as_mut().now_or_never().is_none());
        machine.install_snapshot(&snapshot.meta, snapshot.snapshot).await.unwrap();
        purge.await.unwrap();
    }
    assert_eq!(recovered(&open_log(&disk.crash(CrashStyle::LoseAll))).await, Some(50));

    let mut purge = pin!(store.purge(id(1, 1, 51)));
    assert!(purge.as_mut().now_or_never().is_none());
    drop(machine);
    assert!(purge.await.unwrap_err().to_string().contains("no saved snapshot covers"));
}

#[tokio::test]
async fn an_older_snapshot_does_not_replace_a_newer_one() {
    let log = open_log(&SimDisk::new());
    let (store, mut machine) = attach(&log).await;
    assert!(snapshot_at(&mut machine, 20).await && snapshot_at(&mut machine, 10).await);
    drop(store);
    assert_eq!(recovered(&log).await, Some(20));
}

#[tokio::test]
async fn the_state_of_a_running_machine_is_saved_when_it_is_wrapped() {
    let log = open_log(&SimDisk::new());
    let machine = StateMachine::default();
    machine.set_applied(id(1, 1, 7));
    machine.set_data(state_at(7));
    drop(log.group::<Nodes>(1).await.unwrap().durable_snapshots(machine).await.unwrap());
    assert_eq!(recovered(&log).await, Some(7));
}

#[tokio::test]
async fn old_snapshots_are_freed_and_removing_the_group_removes_the_last() {
    let log = open_log(&SimDisk::new());
    let (store, mut machine) = attach(&log).await;
    for index in 1..10 {
        assert!(snapshot_at(&mut machine, index).await);
    }
    assert!(log.group_log().space().unwrap().live_bytes < 100_000);
    assert_eq!(log.groups(), [1]);
    drop(store);
    log.remove_group(1).await.unwrap();
    assert!(log.group_log().groups().is_empty());
    assert_eq!(recovered(&log).await, None);
    // The removed group's machine cannot write into the new group.
    assert!(!snapshot_at(&mut machine, 99).await);
    assert_eq!(recovered(&log).await, None);
}

#[tokio::test]
async fn a_group_with_the_snapshots_id_is_left_alone() {
    let log = open_log(&SimDisk::new());
    drop(log.group::<Nodes>(1 | 1 << 63).await.unwrap());
    let refused = log.group::<Nodes>(1).await.unwrap().durable_snapshots(StateMachine::default()).await;
    assert_matches!(refused, Err(Error::Snapshot { group: 1, .. }));
    log.remove_group(1).await.unwrap();
    assert_eq!(log.groups(), [1 | 1 << 63]);
}

#[tokio::test]
async fn a_snapshot_is_encrypted_and_survives_a_key_rotation() {
    use seawall_test_support::encryption::{files_with, ids, with_keys};

    let dir = tempfile::tempdir().unwrap();
    let open = |keys: &[u8]| {
        let options = Options::new().segment_size(64 << 10).encryption(with_keys(keys));
        LogOptions::new().node_id(1).wal(options).open_or_create(dir.path()).unwrap()
    };
    let log = open(&[1]);
    assert!(snapshot_at(&mut attach(&log).await.1, 10).await);
    log.group_log().close().unwrap();
    assert_eq!(files_with(dir.path(), b"xxxxxxxx"), [""; 0]);
    let log = open(&[1, 2]);
    assert_eq!(log.group_log().reencrypt().unwrap().keys, ids(&[2]));
    log.group_log().close().unwrap();
    assert_eq!(recovered(&open(&[2])).await, Some(10));
}
