//! Two type configurations, and an in-memory state machine for either.

// Each binary uses only a part of this module.
#![allow(dead_code)]

use std::io;
use std::sync::{Arc, Mutex};

use futures_util::{Stream, TryStreamExt as _};
use openraft::entry::RaftEntry as _;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot, SnapshotMeta};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::{OptionalSend, RaftTypeConfig};

pub mod any_start;
pub mod network;
pub mod restarted;
mod restarted_calls;
pub mod version;

openraft::declare_raft_types!(
    /// Log ids have the term and the leader's node.
    pub Nodes: D = String, R = String
);

openraft::declare_raft_types!(
    /// Log ids have the term only, as in the paper.
    pub Terms:
        D = String,
        R = String,
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>
);

/// A state machine that records the entries it applied. Clones share their state, so it can outlive
/// its node.
pub struct Machine<C: RaftTypeConfig> {
    state: Arc<Mutex<State<C>>>,
}

struct State<C: RaftTypeConfig> {
    applied: Option<LogIdOf<C>>,
    membership: StoredMembershipOf<C>,
    /// The entries, as JSON.
    data: Vec<String>,
    snapshot: Option<(SnapshotMetaOf<C>, Vec<u8>)>,
}

impl<C: RaftTypeConfig> Default for Machine<C> {
    fn default() -> Self {
        let state = State { applied: None, membership: Default::default(), data: Vec::new(), snapshot: None };
        Machine { state: Arc::new(Mutex::new(state)) }
    }
}

impl<C: RaftTypeConfig> Clone for Machine<C> {
    fn clone(&self) -> Self {
        Machine { state: Arc::clone(&self.state) }
    }
}

impl<C: RaftTypeConfig> Machine<C> {
    /// Sets the last applied log id.
    pub fn set_applied(&self, last: LogIdOf<C>) {
        self.state.lock().unwrap().applied = Some(last);
    }

    /// Replaces the record of applied entries.
    pub fn set_data(&self, data: Vec<String>) {
        self.state.lock().unwrap().data = data;
    }

    pub fn applied(&self) -> Option<LogIdOf<C>> {
        self.state.lock().unwrap().applied.clone()
    }

    /// All entries that were applied, as JSON.
    pub fn data(&self) -> Vec<String> {
        self.state.lock().unwrap().data.clone()
    }
}

impl<C: RaftTypeConfig<R = String>> RaftStateMachine<C> for Machine<C> {
    type SnapshotData = Vec<u8>;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<C>>, StoredMembershipOf<C>)> {
        let state = self.state.lock().unwrap();
        Ok((state.applied.clone(), state.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<C>>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let mut state = self.state.lock().unwrap();
            if let Some(membership) = entry.get_membership() {
                state.membership = StoredMembershipOf::<C>::new(Some(entry.log_id()), membership);
            }
            state.applied = Some(entry.log_id());
            state.data.push(serde_json::to_string(&entry)?);
            if let Some(responder) = responder {
                responder.send(String::new());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<C>, data: Vec<u8>) -> io::Result<()> {
        let mut state = self.state.lock().unwrap();
        state.applied = meta.last_log_id.clone();
        state.membership = meta.last_membership.clone();
        state.data = serde_json::from_slice(&data)?;
        state.snapshot = Some((meta.clone(), data));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<C, Vec<u8>>>> {
        let state = self.state.lock().unwrap();
        Ok(state.snapshot.clone().map(|(meta, snapshot)| Snapshot { meta, snapshot }))
    }
}

impl<C: RaftTypeConfig<R = String>> RaftSnapshotBuilder<C> for Machine<C> {
    type SnapshotData = Vec<u8>;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<C, Vec<u8>>> {
        let mut state = self.state.lock().unwrap();
        let last_log_id = state.applied.clone();
        let last_membership = state.membership.clone();
        let meta = SnapshotMeta { last_log_id, last_membership };
        let snapshot = serde_json::to_vec(&state.data)?;
        state.snapshot = Some((meta.clone(), snapshot.clone()));
        Ok(Snapshot { meta, snapshot })
    }
}
