//! The parts of the example that are specific to openraft 0.10.

mod append_reply;
mod early;
mod machine;
mod network;

use std::io;

use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest};
use openraft::storage::Snapshot;
use openraft::type_config::alias::{EntryOf, LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf};
use openraft::{RaftMetrics, ReadPolicy};
use seawall_example_kv::Fallible;
use seawall_openraft::DurableSnapshots;

use self::append_reply::AppendReply;
use crate::link::Network;
use crate::machine::{Machine, Write};
use crate::rpc::{Call, encode};

// The response to a write is `false` if a swap found another value.
openraft::declare_raft_types!(
    pub(crate) Types:
        D = Write,
        R = bool,
        // One leader per term, as in the Raft paper. By default openraft allows several successive
        // leaders in one term.
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>,
);

pub(crate) use openraft::impls::BasicNode;

pub(crate) type Raft = openraft::Raft<Types, DurableSnapshots<Types, Machine>>;
pub(crate) type Entry = EntryOf<Types>;
pub(crate) type LogId = LogIdOf<Types>;
pub(crate) type Vote = VoteOf<Types>;
pub(crate) type Members = StoredMembershipOf<Types>;
pub(crate) type SnapshotMeta = SnapshotMetaOf<Types>;
pub(crate) type Append = AppendEntriesRequest<Types>;
pub(crate) type VoteRequest = openraft::raft::VoteRequest<Types>;
pub(crate) type Lead = TransferLeaderRequest<Types>;
/// The error of a write or a membership change.
pub(crate) type Refused = RaftError<Types, ClientWriteError<Types>>;
pub(crate) type StoreError = io::Error;

pub(crate) fn meta(last_log_id: Option<LogId>, last_membership: Members) -> SnapshotMeta {
    openraft::storage::SnapshotMeta { last_log_id, last_membership }
}

pub(crate) fn metrics(raft: &Raft) -> RaftMetrics<Types> {
    raft.metrics().borrow_watched().clone()
}

/// The last entry that this member knows to be committed.
pub(crate) async fn local_commit(raft: &Raft) -> u64 {
    metrics(raft).local_committed.map_or(0, |id| id.index)
}

/// Returns `false` if a swap found another value.
pub(crate) async fn write(raft: &Raft, write: Write) -> Result<bool, Refused> {
    Ok(raft.client_write(write).await?.data)
}

/// Returns once this node has confirmed its leadership and applied all earlier commits.
pub(crate) async fn confirm_leader(raft: &Raft) -> Fallible<()> {
    raft.ensure_linearizable(ReadPolicy::ReadIndex).await?;
    Ok(())
}

/// Passes another node's RPC to openraft, and returns the encoded response.
pub(crate) async fn handle_rpc(raft: &Raft, call: Call) -> Fallible<Vec<u8>> {
    Ok(match call {
        Call::Append(request) => encode(&AppendReply::from(raft.append_entries(request).await?))?,
        Call::Vote(request) => encode(&raft.vote(request).await?)?,
        Call::Snapshot { vote, meta, data } => {
            encode(&raft.install_full_snapshot(vote, Snapshot { meta, snapshot: data }).await?)?
        }
        Call::Lead(request) => encode(&raft.handle_transfer_leader(request).await?)?,
    })
}

/// Transfers leadership from this node.
pub(crate) async fn transfer_leadership(raft: &Raft, to: u64, _: Network) -> Result<(), Refused> {
    Ok(raft.trigger().transfer_leader(to).await?)
}
