//! Decides which of several foundings of its group a replica takes part in.
//!
//! A founding is *tentative* until a majority of its voters has stored it. Until then another voter
//! may take over, and write a second founding that names the same empty replicas. The header of
//! [`init`](crate::init) explains why at most one of them stops being tentative.

use super::{Action, Identity, RaftFacts, StepContext};
use crate::identity::record::{ReplicaRecord, Standing};
use crate::identity::reservation::ReservationKey;
use crate::wire::stamp::Stamp;

/// The entries with which `init` begins a log: the cluster id, and the registry.
pub(crate) const FIRST_ENTRIES: u64 = 2;

impl Identity {
    /// Whether the replica has a founding's first entries, and no sign that a majority has them. It
    /// must take no commands, so that its deletion would lose nothing.
    pub(crate) fn is_tentative(&self, applied: u64) -> bool {
        let registry = self.credentials.registry.as_ref();
        applied <= FIRST_ENTRIES && registry.is_some_and(|registry| registry.index() == FIRST_ENTRIES)
    }

    /// Whether the replica is still empty, and this coordinator is the last that has reserved it.
    pub(crate) fn is_reserved_by(&self, coordinator: u64, raft: RaftFacts) -> bool {
        let Standing::Founding { key } = self.record.standing else { return false };
        ReservationKey::from_stored(key).is_held_by(coordinator) && self.is_unused(raft)
    }

    /// Gives the replica an id that only foundings with this key, or one that shares it, can name.
    pub(super) fn reserve(&mut self, key: ReservationKey, step: &mut StepContext<'_>) {
        let standing = Standing::Founding { key: key.stored() };
        if !self.is_unused(step.raft) || self.record.standing == standing {
            return;
        }
        if let Standing::Founding { key: held } = self.record.standing
            && key.shares_replica_with(ReservationKey::from_stored(held))
        {
            // The id stays, so the earlier founding can still finish if this one fails. But the
            // last snapshot of a dead coordinator must not take this voter from its successor.
            self.set_standing(standing, step);
            return step.push(Action::ForgetLeader);
        }
        let nonce = self.draw_random();
        self.is_displaced = false;
        self.store(
            ReplicaRecord { nonce, standing, cluster_id: None, is_removed: false, ..self.record },
            step,
        );
        step.push(Action::Publish);
    }

    /// Whether a request may be of another founding than the one in the log. The first entries of
    /// both can have equal terms, so Raft would not notice. The connection compares the cluster
    /// ids, but only if this replica had applied its own when the frame arrived.
    pub(super) fn may_be_of_other_founding(&self, request: Stamp, step: &StepContext<'_>) -> bool {
        if self.cluster_id.is_some() {
            let is_other = request.cluster_id.is_some() && request.cluster_id != self.cluster_id;
            return is_other && self.is_tentative(step.raft.applied);
        }
        matches!(self.record.standing, Standing::Founding { .. }) && step.raft.has_entries_to_apply
    }
}
