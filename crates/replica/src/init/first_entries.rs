//! The entries with which `init` begins a group's log.

use std::collections::BTreeMap;

use seawall::raft::raft::eraftpb::{ConfState, Entry, EntryType, HardState};
use seawall::raft::{Error as StoreError, RaftLog, Recovered};

use crate::identity::FIRST_ENTRIES;
use crate::util::random::random_id;
use crate::wire::cluster_id::ClusterId;
use crate::wire::envelope::Payload;
use crate::wire::metadata::Control;
use crate::wire::protobuf::encode_registry_change;
use crate::wire::registry::{HistoryId, RegistryChange};
use crate::wire::stamp::ReplicaId;

/// Whether a stored replica has committed nothing after the first entries. It then has no commands,
/// because a leader appends none before it has committed an entry of its own.
pub(super) fn is_tentative(state: &Recovered) -> bool {
    // The state of a stream may be ahead of its log.
    state.commit.max(state.conf_state_index) <= FIRST_ENTRIES
}

/// The contents of a new group.
pub(super) struct FirstEntries {
    pub(super) cluster_id: ClusterId,
    pub(super) voters: Vec<u64>,
    /// The reserved replicas, of a majority of the voters at least.
    pub(super) replicas: BTreeMap<u64, ReplicaId>,
}

/// Atomically gives member `own`'s empty replica its voters, and the first entries as committed.
/// No other replica can have other entries under the new cluster id. Blocks.
// `Bytes` under one codec of the raft crate, `Vec<u8>` under the other.
#[allow(clippy::useless_conversion)]
pub(super) fn write(
    log: &RaftLog,
    group: u64,
    own: u64,
    last_term: u64,
    FirstEntries { cluster_id, voters, replicas }: FirstEntries,
) -> Result<(), StoreError> {
    let voters = ConfState::from((voters, Vec::new()));
    let mut hard_state = HardState::default();
    hard_state.term = last_term + 1;
    hard_state.vote = own;
    hard_state.commit = FIRST_ENTRIES;
    let entry = |index, kind, data: Vec<u8>| {
        let mut entry = Entry::default();
        entry.index = index;
        entry.term = hard_state.term;
        entry.set_entry_type(kind);
        entry.data = data.into();
        entry
    };
    let cluster_id = Payload::Control(Control::SetClusterId(cluster_id));
    let registry = RegistryChange::Begin { history: HistoryId(random_id().max(1)), replicas };
    let entries = [
        entry(1, EntryType::EntryNormal, cluster_id.encode()),
        entry(2, EntryType::EntryConfChangeV2, encode_registry_change(own, &registry.encode())),
    ];
    let mut batch = log.batch();
    batch.set_conf_state(group, 0, &voters)?;
    batch.append(group, &entries)?;
    batch.set_hard_state(group, &hard_state)?;
    log.commit(batch).map(drop)
}
