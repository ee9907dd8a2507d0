//! Copying a group from another log store is atomic.

use std::assert_matches;
use std::sync::Arc;

use openraft::RaftLogReader as _;
use openraft::storage::RaftLogStorage as _;
use seawall::Options;
use seawall::io::sim::{CrashStyle, FaultPlan, SimDisk};
use seawall_openraft::{Error, GroupStore, Log, LogOptions};

use crate::support::Nodes;
use crate::support::any_start::AnyStart as _;
use crate::support::version::{Entry, Id, Vote, append, at_start, entry, id, read_vote};

/// A group's entries, vote, and committed, purged and last log ids.
pub type Group = (Vec<Entry>, Option<Vote>, Option<Id>, Option<Id>, Option<Id>);

pub async fn read(store: &mut GroupStore<Nodes>) -> Group {
    let entries = store.get_log_reader().await.try_get_log_entries(..).await.unwrap();
    let vote = read_vote(store).await.unwrap().map(at_start);
    let committed = store.read_committed().await.unwrap();
    let state = store.get_log_state().await.unwrap();
    (entries, vote, committed, state.last_purged_log_id, state.last_log_id)
}

pub fn open(disk: &SimDisk) -> Result<Log, Error> {
    let options = Options::new().segment_size(64 << 10).threads(false).mmap(false);
    LogOptions::new()
        .durable_state_machines(true)
        .node_id(1)
        .wal(options)
        .open_or_create_on(Arc::new(disk.clone()))
}

/// The source store, with more entries than a copy reads at once.
pub async fn other(log: &Log) -> GroupStore<Nodes> {
    let mut store = log.group(1).await.unwrap();
    let entries = (0..700).map(|index| entry(id(1 + index / 300, 5, index), format!("{index}").repeat(20)));
    drop(append(log, &mut store, entries.collect()).await.unwrap());
    store.save_committed(Some(id(2, 5, 500))).await.unwrap();
    store.purge(id(1, 5, 9)).await.unwrap();
    store.save_vote(&Vote::new_committed(3, 5)).await.unwrap();
    store
}

/// Migrates a group and discards the record, as a crash before the record is written does.
pub async fn copy(log: &Log, id: u64, from: &mut GroupStore<Nodes>) -> Result<GroupStore<Nodes>, Error> {
    let old_dir = tempfile::tempdir().unwrap();
    log.migrate_group(id, from, old_dir.path()).await
}

/// Cuts the power at each disk call of a copy.
#[tokio::test]
async fn copy_is_atomic_across_power_loss() {
    let from = open(&SimDisk::new()).unwrap();
    let mut other = other(&from).await;
    let all = read(&mut other).await;
    assert_eq!((all.0.len(), all.3, all.4), (690, Some(id(1, 5, 9)), Some(id(3, 5, 699))));

    let mut absent = 0;
    let mut half = 0;
    for call in 0.. {
        let disk = SimDisk::new();
        let log = open(&disk).unwrap();
        disk.plan(FaultPlan::power_off_at(call));
        let copied = copy(&log, 7, &mut other).await.is_ok();
        let log = open(&disk.crash(CrashStyle::LoseAll)).unwrap();
        if copied {
            assert_eq!(read(&mut log.group(7).await.unwrap()).await, all);
            assert!(absent > 0 && half > 0, "{absent} {half}");
            return;
        }
        if log.groups().is_empty() {
            absent += 1;
        } else {
            let refused = log.group::<Nodes>(7).await.unwrap_err();
            assert!(matches!(refused, Error::HalfCopied { group: 7 }), "call {call}: {refused}");
            half += 1;
        }
        let mut store = copy(&log, 7, &mut other).await.unwrap();
        assert_eq!(read(&mut store).await, all, "call {call}");
    }
}

#[tokio::test]
async fn copy_does_not_overwrite_an_existing_group() {
    let from = open(&SimDisk::new()).unwrap();
    let log = open(&SimDisk::new()).unwrap();
    let mut other = other(&from).await;
    let mut store = copy(&log, 7, &mut other).await.unwrap();
    let refused = copy(&log, 7, &mut other).await.unwrap_err();
    assert_matches!(refused, Error::InUse { group: 7 });
    drop(append(&log, &mut store, vec![entry(id(3, 5, 700), "only in the copy")]).await.unwrap());
    let all = read(&mut store).await;
    drop(store);
    assert_eq!(read(&mut copy(&log, 7, &mut other).await.unwrap()).await, all);
}
