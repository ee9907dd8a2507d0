//! What the service needs of openraft, as version 0.9 has it. The rest of the example is the same for each version.

mod early;
mod machine;
mod network;

use std::io::Cursor;
use std::time::Duration;

use openraft::error::{ClientWriteError, RaftError};
use openraft::{Config, RaftMetrics, StorageError, StoredMembership};
use seawall_example_kv::Fallible;
use serde::{Deserialize, Serialize};
use tokio::sync::RwLock;

use crate::link::Network;
use crate::machine::Write;
use crate::rpc::{Call, encode};

// The answer to a write is whether it was done.
openraft::declare_raft_types!(pub(crate) Types: D = Write, R = bool);

pub(crate) use openraft::BasicNode;

pub(crate) type Raft = openraft::Raft<Types>;
pub(crate) type Entry = openraft::Entry<Types>;
pub(crate) type LogId = openraft::LogId<u64>;
pub(crate) type Vote = openraft::Vote<u64>;
pub(crate) type Members = StoredMembership<u64, BasicNode>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<u64, BasicNode>;
pub(crate) type Append = openraft::raft::AppendEntriesRequest<Types>;
pub(crate) type AskForVote = openraft::raft::VoteRequest<u64>;
/// Why a write or a change of the members was not carried out.
pub(crate) type Refused = RaftError<u64, ClientWriteError<u64, BasicNode>>;
pub(crate) type StoreError = StorageError<u64>;

/// Asks a member to stand for election.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Lead;

/// Held by each request, and for writing while this node hands its leadership over.
static REQUESTS: RwLock<()> = RwLock::const_new(());

pub(crate) fn defaults() -> Config {
    Config::default()
}

pub(crate) fn meta(last_log_id: Option<LogId>, last_membership: Members) -> SnapshotMeta {
    let snapshot_id = last_log_id.map(|id| id.to_string()).unwrap_or_default();
    SnapshotMeta { last_log_id, last_membership, snapshot_id }
}

pub(crate) fn metrics(raft: &Raft) -> RaftMetrics<u64, BasicNode> {
    raft.metrics().borrow().clone()
}

/// The last entry that this member knows to be committed.
pub(crate) async fn local_commit(raft: &Raft) -> u64 {
    let committed = raft.with_raft_state(|state| state.committed).await;
    committed.ok().flatten().map_or(0, |id| id.index)
}

/// Returns whether it was done.
pub(crate) async fn write(raft: &Raft, write: Write) -> Result<bool, Refused> {
    let _request = REQUESTS.read().await;
    Ok(raft.client_write(write).await?.data)
}

/// Returns once this node is known to lead, and has applied what was committed before.
pub(crate) async fn confirm_leader(raft: &Raft) -> Fallible<()> {
    let _request = REQUESTS.read().await;
    raft.ensure_linearizable().await?;
    Ok(())
}

/// Hands openraft another node's call; returns the answer, encoded.
pub(crate) async fn pass_on(raft: &Raft, call: Call) -> Fallible<Vec<u8>> {
    Ok(match call {
        Call::Append(request) => encode(&raft.append_entries(request).await?)?,
        Call::Vote(request) => encode(&raft.vote(request).await?)?,
        Call::Snapshot { vote, meta, data } => {
            let snapshot = openraft::Snapshot { meta, snapshot: Box::new(Cursor::new(data)) };
            encode(&raft.install_full_snapshot(vote, snapshot).await?)?
        }
        Call::Lead(Lead) => encode(&raft.trigger().elect().await?)?,
    })
}

/// Has this leader hand its leadership over. openraft 0.9 has no call for it, and nobody votes for another as long as he hears of a leader. So
/// this one keeps silent for that long, and then asks the other to stand.
pub(crate) async fn hand_over(raft: &Raft, to: u64, network: Network) -> Result<(), Refused> {
    let _silence = REQUESTS.write().await;
    raft.runtime_config().heartbeat(false);
    let lease = Duration::from_millis(raft.config().election_timeout_max);
    tokio::time::sleep(lease + lease / 20).await;
    let mut peer = network.peer(to, &BasicNode::default());
    // Who orders it repeats it until it is done.
    drop(peer.call::<()>(Call::Lead(Lead), lease).await);
    drop(raft.wait(Some(lease)).metrics(|now| now.current_leader == Some(to), "the other leads").await);
    raft.runtime_config().heartbeat(true);
    Ok(())
}
