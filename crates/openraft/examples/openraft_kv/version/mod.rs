//! What the service needs of openraft, as version 0.10 has it. The rest of the example is the same for each version.

mod early;
mod machine;
mod network;

use std::io;

use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest};
use openraft::storage::Snapshot;
use openraft::type_config::alias::{EntryOf, LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf};
use openraft::{Config, RaftMetrics, ReadPolicy};
use seawall_example_kv::Fallible;

use crate::link::Network;
use crate::machine::{Machine, Write};
use crate::rpc::{Call, encode};

// The answer to a write is whether it was done.
openraft::declare_raft_types!(
    pub(crate) Types:
        D = Write,
        R = bool,
        // One leader in a term, as in the Raft paper. By default openraft lets several nodes lead in the same term, one after the other.
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>,
);

pub(crate) use openraft::impls::BasicNode;

pub(crate) type Raft = openraft::Raft<Types, Machine>;
pub(crate) type Entry = EntryOf<Types>;
pub(crate) type LogId = LogIdOf<Types>;
pub(crate) type Vote = VoteOf<Types>;
pub(crate) type Members = StoredMembershipOf<Types>;
pub(crate) type SnapshotMeta = SnapshotMetaOf<Types>;
pub(crate) type Append = AppendEntriesRequest<Types>;
pub(crate) type AskForVote = openraft::raft::VoteRequest<Types>;
pub(crate) type Lead = TransferLeaderRequest<Types>;
/// Why a write or a change of the members was not carried out.
pub(crate) type Refused = RaftError<Types, ClientWriteError<Types>>;
pub(crate) type StoreError = io::Error;

pub(crate) fn defaults() -> Config {
    // A leader replicates entries while its own log writes them. If it crashes, the others may have entries that it has not. It must not
    // go on in the same term then, as the pre-releases of 0.10 do: it would give their log ids to other entries.
    Config { enable_leader_restore: Some(false), ..Config::default() }
}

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

/// Returns whether it was done.
pub(crate) async fn write(raft: &Raft, write: Write) -> Result<bool, Refused> {
    Ok(raft.client_write(write).await?.data)
}

/// Returns once this node is known to lead, and has applied what was committed before.
pub(crate) async fn confirm_leader(raft: &Raft) -> Fallible<()> {
    raft.ensure_linearizable(ReadPolicy::ReadIndex).await?;
    Ok(())
}

/// Hands openraft another node's call; returns the answer, encoded.
pub(crate) async fn pass_on(raft: &Raft, call: Call) -> Fallible<Vec<u8>> {
    Ok(match call {
        Call::Append(request) => encode(&raft.append_entries(request).await?)?,
        Call::Vote(request) => encode(&raft.vote(request).await?)?,
        Call::Snapshot { vote, meta, data } => {
            encode(&raft.install_full_snapshot(vote, Snapshot { meta, snapshot: data }).await?)?
        }
        Call::Lead(request) => encode(&raft.handle_transfer_leader(request).await?)?,
    })
}

/// Has this leader hand its leadership over.
pub(crate) async fn hand_over(raft: &Raft, to: u64, _: Network) -> Result<(), Refused> {
    Ok(raft.trigger().transfer_leader(to).await?)
}
