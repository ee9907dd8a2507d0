//! The service: a counting state machine, and a single node that runs it. This file is independent
//! of the log store.

use std::collections::BTreeMap;
use std::io::Cursor;
use std::sync::Arc;

use openraft::error::{InstallSnapshotError, RPCError, RaftError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::{
    BasicNode, Config, Entry, EntryPayload, LogId, OptionalSend, Raft, RaftNetwork, RaftNetworkFactory,
    RaftSnapshotBuilder, Snapshot, SnapshotMeta, StorageError, StoredMembership,
};

openraft::declare_raft_types!(
    /// A command is a visitor's name; the response is the number of visits.
    pub(crate) Types: D = String, R = u64
);

pub(crate) type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Starts the node with openraft's default configuration, and waits until it leads.
pub(crate) async fn start(
    log_store: impl RaftLogStorage<Types>,
    machine: impl RaftStateMachine<Types>,
) -> Result<Raft<Types>, Failure> {
    let raft = Raft::new(1, Arc::new(Config::default()), Alone, log_store, machine).await?;
    if !raft.is_initialized().await? {
        raft.initialize(BTreeMap::from([(1, BasicNode::default())])).await?;
    }
    raft.wait(None).current_leader(1, "the only voter").await?;
    Ok(raft)
}

/// Counts a visit and stops the node. Returns the number of visits.
pub(crate) async fn visit(raft: Raft<Types>) -> Result<u64, Failure> {
    let visits = raft.client_write("somebody".to_owned()).await?.data;
    raft.shutdown().await?;
    Ok(visits)
}

/// The state machine. Both its state and its snapshots exist only in memory.
#[derive(Clone, Default)]
pub(crate) struct Visits {
    count: u64,
    applied: Option<LogId<u64>>,
    members: StoredMembership<u64, BasicNode>,
}

type Stored<T> = Result<T, StorageError<u64>>;

impl RaftStateMachine<Types> for Visits {
    type SnapshotBuilder = Visits;

    async fn applied_state(&mut self) -> Stored<(Option<LogId<u64>>, StoredMembership<u64, BasicNode>)> {
        Ok((self.applied, self.members.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Stored<Vec<u64>>
    where
        I: IntoIterator<Item = Entry<Types>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut answers = Vec::new();
        for entry in entries {
            self.applied = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(_) => self.count += 1,
                EntryPayload::Membership(members) => {
                    self.members = StoredMembership::new(Some(entry.log_id), members);
                }
            }
            answers.push(self.count);
        }
        Ok(answers)
    }

    async fn get_snapshot_builder(&mut self) -> Visits {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Stored<Box<Cursor<Vec<u8>>>> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<u64, BasicNode>,
        snapshot: Box<Cursor<Vec<u8>>>,
    ) -> Stored<()> {
        self.count = snapshot.get_ref().first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes));
        self.applied = meta.last_log_id;
        self.members = meta.last_membership.clone();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Stored<Option<Snapshot<Types>>> {
        Ok(None)
    }
}

impl RaftSnapshotBuilder<Types> for Visits {
    async fn build_snapshot(&mut self) -> Stored<Snapshot<Types>> {
        let meta = SnapshotMeta {
            last_log_id: self.applied,
            last_membership: self.members.clone(),
            snapshot_id: self.count.to_string(),
        };
        Ok(Snapshot { meta, snapshot: Box::new(Cursor::new(self.count.to_le_bytes().to_vec())) })
    }
}

/// The network of a single-node cluster.
struct Alone;

type Refused<E = openraft::error::Infallible> = RPCError<u64, BasicNode, RaftError<u64, E>>;

fn nobody<E: std::error::Error>() -> Refused<E> {
    Unreachable::new(&std::io::Error::other("there is no other node")).into()
}

impl RaftNetworkFactory<Types> for Alone {
    type Network = Alone;

    async fn new_client(&mut self, _: u64, _: &BasicNode) -> Alone {
        Alone
    }
}

impl RaftNetwork<Types> for Alone {
    async fn append_entries(
        &mut self,
        _: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, Refused> {
        Err(nobody())
    }

    async fn install_snapshot(
        &mut self,
        _: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> Result<InstallSnapshotResponse<u64>, Refused<InstallSnapshotError>> {
        Err(nobody())
    }

    async fn vote(&mut self, _: VoteRequest<u64>, _: RPCOption) -> Result<VoteResponse<u64>, Refused> {
        Err(nobody())
    }
}
