//! Scripted peers of a `Raft` of openraft 0.10.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use openraft::entry::RaftEntry as _;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::impls::BasicNode;
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::type_config::alias::SnapshotOf;
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2, RaftSnapshotBuilder as _, ReadPolicy};

use crate::support::Nodes;
pub use crate::support::network::Member;
use crate::support::version::{Entry, Failure, Id, StateMachine, Vote};

pub fn membership(id: Id, voters: &[u64]) -> Entry {
    let nodes: BTreeMap<u64, BasicNode> = voters.iter().map(|id| (*id, BasicNode::default())).collect();
    Entry::new_membership(id, nodes.into())
}

/// Returns when a read of the member's state machine is linearizable.
pub async fn read_barrier(member: &Member) -> Result<(), Failure> {
    member.ensure_linearizable(ReadPolicy::ReadIndex).await?;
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

impl RaftNetworkV2<Nodes> for Peers {
    type SnapshotData = Vec<u8>;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Nodes>,
        _: RPCOption,
    ) -> Result<AppendResult<Nodes>, RPCError<Nodes>> {
        let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        if last.is_some() && !self.accepts_entries.load(Ordering::Relaxed) {
            return Err(Unreachable::from_string("it is slow").into());
        }
        Ok(Ok(last))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Nodes>,
        _: RPCOption,
    ) -> Result<VoteResponse<Nodes>, RPCError<Nodes>> {
        Ok(VoteResponse::new(request.vote, request.last_log_id, true))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        _: SnapshotOf<Nodes, Vec<u8>>,
        _: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Nodes>, StreamingError<Nodes>> {
        Ok(SnapshotResponse::new(vote))
    }
}
