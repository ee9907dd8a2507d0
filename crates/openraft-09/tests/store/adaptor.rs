//! openraft's test suite passes for both halves of a `RaftStorage` behind `Adaptor`.
#![allow(deprecated)]

use std::fmt::Debug;
use std::io::Cursor;
use std::ops::RangeBounds;
use std::sync::atomic::{AtomicU64, Ordering};

use openraft::storage::{
    LogState, RaftLogStorage as _, RaftLogStorageExt as _, RaftStateMachine, RaftStorage, Snapshot,
};
use openraft::testing::{StoreBuilder, Suite};
use openraft::{
    BasicNode, Entry, LogId, OptionalSend, RaftLogReader, SnapshotMeta, StorageError, StoredMembership, Vote,
};
use seawall_openraft::{Adaptor, GroupReader, GroupStore, Log, LogOptions};
use seawall_test_support::task::abandon;

use crate::support::version::id;
use crate::support::{Machine, Nodes};

type Id = LogId<u64>;
type Stored<T> = Result<T, StorageError<u64>>;

/// Log store and state machine in one.
struct Both {
    log: GroupStore<Nodes>,
    machine: Machine,
    /// Overrides the last log id, to simulate entries that should have been purged.
    left: Option<Id>,
}

impl RaftLogReader<Nodes> for Both {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Stored<Vec<Entry<Nodes>>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.log.try_get_log_entries(range).await
    }
}

impl RaftStorage<Nodes> for Both {
    type LogReader = GroupReader<Nodes>;
    type SnapshotBuilder = Machine;

    async fn save_vote(&mut self, vote: &Vote<u64>) -> Stored<()> {
        self.log.save_vote(vote).await
    }

    async fn read_vote(&mut self) -> Stored<Option<Vote<u64>>> {
        self.log.read_vote().await
    }

    async fn save_committed(&mut self, committed: Option<Id>) -> Stored<()> {
        self.log.save_committed(committed).await
    }

    async fn read_committed(&mut self) -> Stored<Option<Id>> {
        self.log.read_committed().await
    }

    async fn get_log_state(&mut self) -> Stored<LogState<Nodes>> {
        let state = self.log.get_log_state().await?;
        Ok(LogState { last_log_id: self.left.or(state.last_log_id), ..state })
    }

    async fn get_log_reader(&mut self) -> GroupReader<Nodes> {
        self.log.get_log_reader().await
    }

    async fn append_to_log<I>(&mut self, entries: I) -> Stored<()>
    where
        I: IntoIterator<Item = Entry<Nodes>> + OptionalSend,
    {
        self.log.blocking_append(entries.into_iter().collect::<Vec<_>>()).await
    }

    async fn delete_conflict_logs_since(&mut self, log_id: Id) -> Stored<()> {
        self.log.truncate(log_id).await
    }

    async fn purge_logs_upto(&mut self, log_id: Id) -> Stored<()> {
        self.log.purge(log_id).await
    }

    async fn last_applied_state(&mut self) -> Stored<(Option<Id>, StoredMembership<u64, BasicNode>)> {
        RaftStateMachine::<Nodes>::applied_state(&mut self.machine).await
    }

    async fn apply_to_state_machine(&mut self, entries: &[Entry<Nodes>]) -> Stored<Vec<String>> {
        self.machine.apply(entries.to_vec()).await
    }

    async fn get_snapshot_builder(&mut self) -> Machine {
        RaftStateMachine::<Nodes>::get_snapshot_builder(&mut self.machine).await
    }

    async fn begin_receiving_snapshot(&mut self) -> Stored<Box<Cursor<Vec<u8>>>> {
        RaftStateMachine::<Nodes>::begin_receiving_snapshot(&mut self.machine).await
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<u64, BasicNode>,
        snapshot: Box<Cursor<Vec<u8>>>,
    ) -> Stored<()> {
        RaftStateMachine::<Nodes>::install_snapshot(&mut self.machine, meta, snapshot).await
    }

    async fn get_current_snapshot(&mut self) -> Stored<Option<Snapshot<Nodes>>> {
        self.machine.get_current_snapshot().await
    }
}

/// Creates a group for each case.
struct Builder(Log, AtomicU64);

type Half = Adaptor<Nodes, Both>;

impl StoreBuilder<Nodes, Half, Half, ()> for Builder {
    async fn build(&self) -> Stored<((), Half, Half)> {
        let log = self.0.group(self.1.fetch_add(1, Ordering::Relaxed)).await.unwrap();
        let (log, state_machine) = Adaptor::new(Both { log, machine: Machine::default(), left: None });
        Ok(((), log, state_machine))
    }
}

#[test]
fn adapted_raft_storage_passes_the_suite() {
    let dir = tempfile::tempdir().unwrap();
    Suite::test_all(Builder(
        LogOptions::new().durable_state_machines(true).first_start(true).node_id(1).open(dir.path()).unwrap(),
        AtomicU64::new(1),
    ))
    .unwrap();
}

#[tokio::test]
async fn a_call_that_is_dropped_while_the_storage_is_locked_leaves_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let log = LogOptions::new().first_start(true).node_id(1).open_async(dir.path()).await.unwrap();
    let ((), mut store, machine) = Builder(log, AtomicU64::new(1)).build().await.unwrap();
    let locked = machine.storage_mut().await;
    assert!(!abandon(store.save_vote(&Vote::new(2, 1))).is_referenced());
    assert!(!abandon(store.storage()).is_referenced());
    drop(locked);
    assert_eq!(store.read_vote().await.unwrap(), None);
}

/// A snapshot replaced the log, and the power failed before the old entries were removed.
/// openraft's RocksDB example does these in two steps.
#[tokio::test]
async fn copy_ignores_entries_before_the_purge_point() {
    let dir = tempfile::tempdir().unwrap();
    let log = LogOptions::new()
        .durable_state_machines(true)
        .first_start(true)
        .node_id(1)
        .open_async(dir.path())
        .await
        .unwrap();
    let mut store = log.group::<Nodes>(1).await.unwrap();
    store.save_vote(&Vote::new_committed(2, 1)).await.unwrap();
    store.purge(id(2, 1, 50)).await.unwrap();
    let (mut old, _) = Adaptor::new(Both { log: store, machine: Machine::default(), left: None });
    old.clone().storage_mut().await.left = Some(id(1, 1, 9));
    assert_eq!(old.storage().await.left, Some(id(1, 1, 9)));
    let old_dir = tempfile::tempdir().unwrap();
    let mut copy = log.migrate_group::<Nodes, _>(2, &mut old, old_dir.path()).await.unwrap();
    let state = copy.get_log_state().await.unwrap();
    assert_eq!([state.last_purged_log_id, state.last_log_id], [Some(id(2, 1, 50)); 2]);
    assert_eq!(copy.read_vote().await.unwrap(), Some(Vote::new(2, 1)));
}
