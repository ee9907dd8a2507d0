//! Scripted peers of a `Raft` of openraft 0.9.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use openraft::error::{InstallSnapshotError, RPCError, RaftError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::{
    BasicNode, EntryPayload, Membership, Raft, RaftNetwork, RaftNetworkFactory, RaftSnapshotBuilder as _,
};

use crate::support::Nodes;
use crate::support::version::{Entry, Failure, Id, StateMachine, Vote};

pub type Member = Raft<Nodes>;

pub fn membership(log_id: Id, voters: &[u64]) -> Entry {
    let members = Membership::new(vec![voters.iter().copied().collect()], None);
    Entry { log_id, payload: EntryPayload::Membership(members) }
}

/// Returns when a read of the member's state machine is linearizable.
pub async fn read_barrier(member: &Member) -> Result<(), Failure> {
    member.ensure_linearizable().await?;
    Ok(())
}

/// Sends the member a leader's snapshot that ends with the entry `last`.
pub async fn install_snapshot(member: &Member, vote: Vote, last: Id) -> Result<(), Failure> {
    let mut leader = StateMachine::default();
    leader.set_applied(last);
    member.install_full_snapshot(vote, leader.build_snapshot().await?).await?;
    Ok(())
}

/// Peers that grant every vote and answer heartbeats. At first, they acknowledge no log position.
#[derive(Clone, Default)]
pub struct Peers {
    accepts_entries: Arc<AtomicBool>,
}

impl Peers {
    pub fn accept_entries(&self) {
        self.accepts_entries.store(true, Ordering::Relaxed);
    }
}

impl RaftNetworkFactory<Nodes> for Peers {
    type Network = Peers;

    async fn new_client(&mut self, _: u64, _: &BasicNode) -> Peers {
        self.clone()
    }
}

impl RaftNetwork<Nodes> for Peers {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Nodes>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RPCError<u64, BasicNode, RaftError<u64>>> {
        let is_heartbeat = request.prev_log_id.is_none() && request.entries.is_empty();
        if !is_heartbeat && !self.accepts_entries.load(Ordering::Relaxed) {
            return Err(Unreachable::new(&io::Error::other("it is slow")).into());
        }
        Ok(AppendEntriesResponse::Success)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        _: RPCOption,
    ) -> Result<VoteResponse<u64>, RPCError<u64, BasicNode, RaftError<u64>>> {
        Ok(VoteResponse::new(request.vote, request.last_log_id, true))
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<Nodes>,
        _: RPCOption,
    ) -> Result<InstallSnapshotResponse<u64>, RPCError<u64, BasicNode, RaftError<u64, InstallSnapshotError>>>
    {
        Ok(InstallSnapshotResponse { vote: request.vote })
    }
}
