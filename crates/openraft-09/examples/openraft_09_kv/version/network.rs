//! openraft's traits for the network.

use std::error::Error;
use std::future::Future;

use openraft::error::{
    Fatal, Infallible, InstallSnapshotError, NetworkError, RPCError, RaftError, ReplicationClosed,
    StreamingError, Unreachable,
};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse, SnapshotResponse, VoteResponse,
};
use openraft::{OptionalSend, RaftNetwork, RaftNetworkFactory, Snapshot};

use super::{Append, BasicNode, Types, Vote, VoteRequest};
use crate::link::{Network, Peer, RpcFailure};
use crate::rpc::Call;

type Failed<E = Infallible> = RPCError<u64, BasicNode, RaftError<u64, E>>;

impl<E: Error> From<RpcFailure> for RPCError<u64, BasicNode, E> {
    fn from(why: RpcFailure) -> Self {
        match why {
            RpcFailure::Unreachable(e) => Unreachable::new(&e).into(),
            RpcFailure::Broken(e) => NetworkError::new(&e).into(),
        }
    }
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, id: u64, node: &BasicNode) -> Peer {
        self.peer(id, node)
    }
}

impl RaftNetwork<Types> for Peer {
    async fn append_entries(
        &mut self,
        request: Append,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, Failed> {
        Ok(self.call(Call::Append(request), option.soft_ttl()).await?)
    }

    async fn vote(&mut self, request: VoteRequest, option: RPCOption) -> Result<VoteResponse<u64>, Failed> {
        Ok(self.call(Call::Vote(request), option.soft_ttl()).await?)
    }

    /// Sends a snapshot in one message.
    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<Types>,
        _: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<Types, Fatal<u64>>> {
        let call = Call::Snapshot { vote, meta: snapshot.meta, data: snapshot.snapshot.into_inner() };
        self.call(call, option.soft_ttl()).await.map_err(|why| match why {
            RpcFailure::Unreachable(e) => Unreachable::new(&e).into(),
            RpcFailure::Broken(e) => NetworkError::new(&e).into(),
        })
    }

    /// Chunked transfer, which this example does not use.
    async fn install_snapshot(
        &mut self,
        _: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> Result<InstallSnapshotResponse<u64>, Failed<InstallSnapshotError>> {
        Err(Unreachable::new(&std::io::Error::from(std::io::ErrorKind::Unsupported)).into())
    }
}
