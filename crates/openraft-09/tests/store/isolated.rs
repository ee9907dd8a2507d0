//! A `Raft` of openraft 0.9 that reaches no peer, so that a test can play the peers.

use std::collections::BTreeMap;
use std::error::Error;
use std::future::Future;
use std::io;
use std::sync::Arc;

use openraft::error::{
    Fatal, InstallSnapshotError, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable,
};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{BasicNode, Config, OptionalSend, Raft, RaftNetwork, RaftNetworkFactory, Snapshot};
use seawall_openraft::GroupStore;

use crate::support::Nodes;
use crate::support::version::{Failure, Id, StateMachine, Vote};

pub type Member = Raft<Nodes>;

pub async fn start(id: u64, config: Config, store: GroupStore<Nodes>, machine: StateMachine) -> Member {
    Member::new(id, Arc::new(config), NoNetwork, store, machine).await.unwrap()
}

pub async fn initialize(member: &Member, voters: BTreeMap<u64, BasicNode>) {
    member.initialize(voters).await.unwrap();
}

pub async fn grants(member: &Member, vote: Vote, last: Id) -> Result<bool, Failure> {
    Ok(member.vote(VoteRequest::new(vote, Some(last))).await?.vote_granted)
}

pub async fn heartbeat(member: &Member, vote: Vote) -> Result<(), Failure> {
    let request = AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
    member.append_entries(request).await?;
    Ok(())
}

struct NoNetwork;

fn unreachable<T, E: Error + From<Unreachable>>() -> Result<T, E> {
    Err(Unreachable::new(&io::Error::from(io::ErrorKind::NotConnected)).into())
}

impl RaftNetworkFactory<Nodes> for NoNetwork {
    type Network = NoNetwork;

    async fn new_client(&mut self, _: u64, _: &BasicNode) -> NoNetwork {
        NoNetwork
    }
}

impl RaftNetwork<Nodes> for NoNetwork {
    async fn append_entries(
        &mut self,
        _: AppendEntriesRequest<Nodes>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RPCError<u64, BasicNode, RaftError<u64>>> {
        unreachable()
    }

    async fn vote(
        &mut self,
        _: VoteRequest<u64>,
        _: RPCOption,
    ) -> Result<VoteResponse<u64>, RPCError<u64, BasicNode, RaftError<u64>>> {
        unreachable()
    }

    async fn full_snapshot(
        &mut self,
        _: Vote,
        _: Snapshot<Nodes>,
        _: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<Nodes, Fatal<u64>>> {
        unreachable()
    }

    async fn install_snapshot(
        &mut self,
        _: InstallSnapshotRequest<Nodes>,
        _: RPCOption,
    ) -> Result<InstallSnapshotResponse<u64>, RPCError<u64, BasicNode, RaftError<u64, InstallSnapshotError>>>
    {
        unreachable()
    }
}
