//! Two type configurations, and an in-memory state machine for either.

// Each binary uses only a part of this module.
#![allow(dead_code)]

use std::io::Cursor;
use std::sync::{Arc, Mutex};

use openraft::storage::RaftStateMachine;
use openraft::{
    BasicNode, Entry, EntryPayload, LogId, OptionalSend, RaftSnapshotBuilder, RaftTypeConfig, Snapshot,
    SnapshotMeta, StorageError, StoredMembership,
};

#[path = "../../../openraft/tests/support/any_start.rs"]
pub mod any_start;
#[path = "../../../openraft/tests/support/restarted.rs"]
pub mod restarted;
mod restarted_calls;
pub mod version;

openraft::declare_raft_types!(pub Nodes: D = String, R = String);

// In 0.9 the feature `single-term-leader` selects the leader id type for both configurations. The
// tests run with and without it.
openraft::declare_raft_types!(pub Terms: D = String, R = String);

type Id = LogId<u64>;
type Meta = SnapshotMeta<u64, BasicNode>;
type Stored<T> = Result<T, StorageError<u64>>;

/// The bounds that the tests need on a type configuration.
pub trait Program:
    RaftTypeConfig<
        D = String,
        R = String,
        NodeId = u64,
        Node = BasicNode,
        Entry = Entry<Self>,
        SnapshotData = Cursor<Vec<u8>>,
    >
{
}

impl Program for Nodes {}
impl Program for Terms {}

/// A state machine that records the entries it applied. Clones share their state, so it can outlive
/// its node.
#[derive(Clone, Default)]
pub struct Machine {
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    applied: Option<Id>,
    membership: StoredMembership<u64, BasicNode>,
    /// The entries, as JSON.
    data: Vec<String>,
    snapshot: Option<(Meta, Vec<u8>)>,
}

impl Machine {
    /// Sets the last applied log id.
    pub fn set_applied(&self, last: Id) {
        self.state.lock().unwrap().applied = Some(last);
    }

    /// Replaces the record of applied entries.
    pub fn set_data(&self, data: Vec<String>) {
        self.state.lock().unwrap().data = data;
    }

    pub fn data(&self) -> Vec<String> {
        self.state.lock().unwrap().data.clone()
    }

    pub fn applied(&self) -> Option<Id> {
        self.state.lock().unwrap().applied
    }

    fn snapshot<C: Program>(&self) -> Option<Snapshot<C>> {
        let (meta, data) = self.state.lock().unwrap().snapshot.clone()?;
        Some(Snapshot { meta, snapshot: Box::new(Cursor::new(data)) })
    }
}

impl<C: Program> RaftStateMachine<C> for Machine {
    type SnapshotBuilder = Machine;

    async fn applied_state(&mut self) -> Stored<(Option<Id>, StoredMembership<u64, BasicNode>)> {
        let state = self.state.lock().unwrap();
        Ok((state.applied, state.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Stored<Vec<String>>
    where
        I: IntoIterator<Item = Entry<C>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut state = self.state.lock().unwrap();
        let apply = |entry: Entry<C>| {
            if let EntryPayload::Membership(members) = &entry.payload {
                state.membership = StoredMembership::new(Some(entry.log_id), members.clone());
            }
            state.applied = Some(entry.log_id);
            state.data.push(serde_json::to_string(&entry).unwrap());
            String::new()
        };
        Ok(entries.into_iter().map(apply).collect())
    }

    async fn get_snapshot_builder(&mut self) -> Machine {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Stored<Box<Cursor<Vec<u8>>>> {
        Ok(Box::default())
    }

    async fn install_snapshot(&mut self, meta: &Meta, snapshot: Box<Cursor<Vec<u8>>>) -> Stored<()> {
        let mut state = self.state.lock().unwrap();
        state.applied = meta.last_log_id;
        state.membership = meta.last_membership.clone();
        state.data = serde_json::from_slice(snapshot.get_ref()).unwrap();
        state.snapshot = Some((meta.clone(), snapshot.into_inner()));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Stored<Option<Snapshot<C>>> {
        Ok(self.snapshot())
    }
}

impl<C: Program> RaftSnapshotBuilder<C> for Machine {
    async fn build_snapshot(&mut self) -> Stored<Snapshot<C>> {
        let mut state = self.state.lock().unwrap();
        let last_log_id = state.applied;
        let last_membership = state.membership.clone();
        let snapshot_id = last_log_id.map(|id| id.to_string()).unwrap_or_default();
        let data = serde_json::to_vec(&state.data).unwrap();
        state.snapshot = Some((SnapshotMeta { last_log_id, last_membership, snapshot_id }, data));
        drop(state);
        Ok(self.snapshot().unwrap())
    }
}
