//! The decisions that a replica leaves to an operator: founding its group, and recovering it.

use super::{Identity, RaftFacts};
use crate::identity::credentials::Electorate;
use crate::identity::record::Standing;

/// The command that a replica waits for, unless a leader registers it first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Awaited {
    Init,
    Recovery,
    /// The forced recovery of a group that was stored without a registry.
    Migration,
}

impl Identity {
    /// Whether the replica has no sign that its group has ever existed.
    pub(crate) fn is_unused(&self, raft: RaftFacts) -> bool {
        raft.last_index == 0 && self.members.is_empty() && !self.record.has_met_group()
    }

    pub(crate) fn awaited(&self, raft: RaftFacts) -> Option<Awaited> {
        if self.is_unused(raft) {
            return Some(Awaited::Init);
        }
        if !self.credentials.needs_recovery() {
            return None;
        }
        let lacks_registry = self.credentials.registry.is_none()
            && !self.members.is_empty()
            && !raft.has_entries_to_apply
            && self.record.standing == Standing::Restored;
        Some(if lacks_registry { Awaited::Migration } else { Awaited::Recovery })
    }

    /// Whether an operator has made this replica's history the group's, so that it yields to no
    /// member of the earlier one. A backup of a recovered replica is not covered.
    pub(super) fn is_recovered(&self) -> bool {
        let is_latest = self.forced.is_some_and(|forced| forced.is_latest_fork);
        is_latest && (self.credentials.is_forced || self.credentials.electorate() == Electorate::Registered)
    }

    /// Whether the applied metadata may be that of the directory from which this one was restored.
    pub(crate) fn is_inherited(&self) -> bool {
        let history = self.credentials.registry.as_ref().map(|registry| registry.history());
        match self.record.standing {
            Standing::Restored | Standing::Rejoining => true,
            // A restart applies the earlier history again.
            Standing::Registered => self.record.history != history,
            _ => false,
        }
    }

    /// Whether no other replica may lead yet, because this one has been recovered and has not
    /// registered any.
    pub(crate) fn is_only_candidate(&self) -> bool {
        self.credentials.is_forced && self.credentials.electorate() == Electorate::Restored
    }

    /// Whether the log must keep its entries, because a restart reads the directory of a recovery
    /// from them.
    pub(crate) fn needs_recovery_entry(&self) -> bool {
        self.credentials.is_forced
    }
}
