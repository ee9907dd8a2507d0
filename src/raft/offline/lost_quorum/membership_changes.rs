//! Computes the configuration at the end of a log, and the changes that lead from it to the new
//! members.
//!
//! Raft's own code applies the changes, so the result equals what every replica computes from the
//! same entries.

use ::raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2, ConfState, Entry, EntryType};
use ::raft::storage::MemStorage;
use ::raft::{Config, RawNode};

use crate::raft::store::codec::conf_change::decode_change;

/// The membership that a recovery should produce.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewMembers {
    pub(super) voters: Vec<u64>,
    pub(super) dropped_learners: Vec<u64>,
    pub(super) are_restored: bool,
}

impl NewMembers {
    /// Makes these survivors the voters. All other voters are removed; learners stay.
    pub fn voters(ids: impl IntoIterator<Item = u64>) -> Self {
        NewMembers { voters: sorted(ids.into_iter().collect()), ..NewMembers::default() }
    }

    /// Also removes these learners.
    #[must_use]
    pub fn drop_learners(mut self, ids: impl IntoIterator<Item = u64>) -> Self {
        self.dropped_learners = sorted(ids.into_iter().collect());
        self
    }

    /// Recovers the group even if the new voters are a majority of the present ones. Restored or
    /// copied replicas of `seawall-replica` elect no leader without that.
    #[must_use]
    pub fn restored(mut self) -> Self {
        self.are_restored = true;
        self
    }
}

/// A group's configuration, to which configuration changes are applied.
pub(super) struct Members {
    raw: RawNode<MemStorage>,
}

impl Members {
    /// `state` must be empty or valid for starting raft.
    pub(super) fn of(state: &ConfState) -> Result<Members, ::raft::Error> {
        let config = Config { id: 1, ..Config::default() };
        let storage = MemStorage::new_with_conf_state(state.clone());
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        Ok(Members { raw: RawNode::new(&config, storage, &logger)? })
    }

    pub(super) fn state(&self) -> ConfState {
        self.raw.raft.prs().conf().to_conf_state()
    }

    /// Applies a configuration change. An invalid change is ignored, as it is on every replica.
    pub(super) fn apply(&mut self, entry: &Entry) {
        if entry.get_entry_type() != EntryType::EntryNormal
            && let Ok(change) = decode_change(entry)
        {
            drop(self.raw.apply_conf_change(&change));
        }
    }
}

/// The ids of all members of a configuration, sorted and deduplicated.
pub(super) fn all(state: &ConfState) -> Vec<u64> {
    sorted([state.get_voters(), state.get_voters_outgoing(), state.get_learners()].concat())
}

/// Sorts and deduplicates.
pub(super) fn sorted(mut ids: Vec<u64>) -> Vec<u64> {
    ids.sort_unstable();
    ids.dedup();
    ids
}

/// Whether these voters can elect a leader under this configuration.
pub(super) fn is_quorum(state: &ConfState, voters: &[u64]) -> bool {
    let has_majority = |of: &[u64]| of.iter().filter(|id| voters.contains(id)).count() > of.len() / 2;
    let outgoing = state.get_voters_outgoing();
    has_majority(state.get_voters()) && (outgoing.is_empty() || has_majority(outgoing))
}

/// The configuration changes that lead from `from` to the new members. Each adds or removes one
/// node, so none enters a joint configuration, which would need a majority of the old voters. The
/// group has a voter after every step. The list is never empty: without an entry in the recovery's
/// term, a less advanced survivor could be elected.
pub(super) fn steps(from: &ConfState, to: &NewMembers) -> Vec<ConfChangeV2> {
    let mut steps = Vec::new();
    if !from.get_voters_outgoing().is_empty() {
        // An empty change makes the group exit its joint configuration.
        steps.push(ConfChangeV2::default());
    }
    let voters = from.get_voters();
    for id in to.voters.iter().filter(|id| !voters.contains(id)) {
        steps.push(single(*id, ConfChangeType::AddNode));
    }
    for id in voters.iter().filter(|id| !to.voters.contains(id)) {
        steps.push(single(*id, ConfChangeType::RemoveNode));
    }
    for id in &to.dropped_learners {
        steps.push(single(*id, ConfChangeType::RemoveNode));
    }
    if steps.is_empty() {
        // A no-op change: the node is already a voter.
        steps.extend(to.voters.first().map(|id| single(*id, ConfChangeType::AddNode)));
    }
    steps
}

// `Vec` under one codec of the raft crate, `RepeatedField` under the other.
#[allow(clippy::useless_conversion)]
fn single(id: u64, kind: ConfChangeType) -> ConfChangeV2 {
    let mut single = ConfChangeSingle::default();
    single.node_id = id;
    single.set_change_type(kind);
    let mut change = ConfChangeV2::default();
    change.set_changes(vec![single].into());
    change
}
