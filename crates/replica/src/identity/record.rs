//! The stored record of a directory's replica of a group, and how it changes while no replica
//! runs. The [`machine`](super::machine) changes it while one does.
//!
//! ```text
//!   ──────> New ── meets a registry ──> Waiting ── a leader addresses it ──> Joining
//!            │                                                                  │
//!        Founding  `Host::init` has reserved it             ┌───────────────────┘
//!            │                                              │
//!            └────────────> Registered <────────────────────┤  applies a registry that names it
//!                               │                           ├───────────┬────────────┐
//!   a peer or a repair shows    └──────────────────────> RolledBack  Restored ──> Rejoining
//!   a rollback, in any state but New and Waiting                        ^    meets a registry
//!                                         a log without its identity ───┘
//! ```
//!
//! A replica that meets the real group, and cannot join it, becomes `Rivalled` for good.

use crate::wire::cluster_id::ClusterId;
use crate::wire::registry::HistoryId;
use crate::wire::stamp::{Addressee, ReplicaId, Stamp};

/// A replica's relation to its group's registry, which decides what it may do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Standing {
    /// The replica is empty, and has never met a registry.
    #[default]
    New,
    /// The replica is empty, and has met a registered one. It shows no cluster id, because the
    /// group may be deleted and founded again before a leader addresses it. It is stored as
    /// `Joining`.
    Waiting,
    /// The replica was new, belongs to the group that it has met, and is not registered yet.
    Joining,
    /// The replica has seen itself in a registry.
    Registered,
    /// The data is older than the replica's id. The replica may take part in the new history
    /// that a forced recovery begins.
    Restored,
    /// The replica was restored, has met a registered one, and is not registered yet.
    Rejoining,
    /// A peer has shown that the directory was rolled back, or a repair has truncated its log.
    RolledBack,
    /// The replica was empty when `Host::init` reserved it, and a group's first registry may name
    /// it. It therefore keeps its id at a restart. Only a founding whose `key` shares the replica
    /// with this one may use that id again.
    Founding { key: u64 },
    /// The replica has led a second group with this id, or a recovery has left it behind, and it
    /// has met this `leader` of the other. It fails at every start.
    Rivalled { leader: u64 },
}

/// A directory's knowledge of its replica of one group. Most new replicas need no record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct ReplicaRecord {
    /// Tells the replica from earlier ones of this group in this directory.
    pub(crate) nonce: u64,
    pub(crate) standing: Standing,
    /// The cluster id of the registry that the replica has met. For a new replica, that of its
    /// predecessor in this directory.
    pub(crate) cluster_id: Option<ClusterId>,
    /// The history in which the replica, or else its predecessor, was last registered.
    pub(crate) history: Option<HistoryId>,
    /// A peer has said that the member was removed, which the replica's own log does not show.
    pub(crate) is_removed: bool,
}

/// Whether the log had a group before the call that starts its replica.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum GroupStart {
    Created,
    Reopened,
}

/// Whether a leader's request makes a host start an empty replica of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JoinRule {
    Join,
    /// The request may be a late one, or come from a deposed leader.
    JoinIfRepeated,
    Ignore,
}

/// The finalizer of `SplitMix64`. Replica ids are stored, so this function must never change.
pub(crate) fn mix(number: u64) -> u64 {
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}

impl ReplicaRecord {
    /// The record of a replica whose log is older than its directory's identity.
    pub(super) fn restored() -> ReplicaRecord {
        ReplicaRecord { standing: Standing::Restored, ..ReplicaRecord::default() }
    }

    /// The record with which a replica starts.
    pub(super) fn at_start(self, last_index: u64) -> ReplicaRecord {
        match self.standing {
            Standing::Joining if last_index == 0 => ReplicaRecord { standing: Standing::Waiting, ..self },
            // The entries were stored before this replica had met a registry. If they have one that
            // names the replica, their replay makes it `Registered`.
            Standing::New if last_index > 0 => ReplicaRecord { standing: Standing::Restored, ..self },
            _ => self,
        }
    }

    /// The replica's id in this incarnation of its directory.
    pub(super) fn replica_id(self, incarnation: u64, group: u64) -> ReplicaId {
        ReplicaId::from_hash(mix(mix(mix(incarnation) ^ group) ^ self.nonce))
    }

    /// The record as the directory stores it.
    pub(super) fn stored(self) -> ReplicaRecord {
        match self.standing {
            Standing::Waiting => ReplicaRecord { standing: Standing::Joining, ..self },
            _ => self,
        }
    }

    /// Whether a replica without entries has met a group with this id, which may still exist.
    pub(crate) fn has_met_group(self) -> bool {
        !matches!(self.standing, Standing::New | Standing::Founding { .. })
    }

    /// The record after its directory has found itself rolled back.
    pub(super) fn rolled_back(self) -> ReplicaRecord {
        match self.standing {
            Standing::New | Standing::Rivalled { .. } => self,
            _ => ReplicaRecord { standing: Standing::RolledBack, ..self },
        }
    }

    /// The record after the group was deleted. The next replica is empty on purpose, so a rollback
    /// no longer keeps it from founding a new group.
    pub(super) fn deleted(self) -> ReplicaRecord {
        match self.standing {
            Standing::RolledBack => ReplicaRecord { standing: Standing::Joining, ..self },
            Standing::Founding { .. } => ReplicaRecord { standing: Standing::New, ..self },
            Standing::Rivalled { .. } => ReplicaRecord { standing: Standing::Registered, ..self },
            _ => self,
        }
    }

    /// The record of a replica that starts without entries after this one. The random `nonce` gives
    /// it another id, unless it is a reserved founder.
    ///
    /// A reopened replica still knows that it has met its group, or was removed from it. Otherwise
    /// a restart would let a majority of such replicas found the group again.
    pub(super) fn empty_successor(self, start: GroupStart, nonce: u64) -> ReplicaRecord {
        let record = match self.standing {
            Standing::Founding { .. } if start == GroupStart::Reopened => return self,
            // Any other standing is that of a replica with entries, and so of an earlier one.
            Standing::New | Standing::Joining if start == GroupStart::Reopened => self,
            // Replicas whose entries a repair has all truncated must not found the group again.
            Standing::RolledBack if self.cluster_id.is_some() => ReplicaRecord { is_removed: false, ..self },
            _ => ReplicaRecord { standing: Standing::New, is_removed: false, ..self },
        };
        ReplicaRecord { nonce, ..record }
    }
}

impl JoinRule {
    /// The rule for a request with this stamp. `predecessor` is the record of the directory's
    /// deleted replica, if it has had one.
    ///
    /// An empty replica is always safe to start: it has a new id, and counts only once a leader has
    /// registered it. The rule keeps a group that the application has deleted from coming back
    /// while its other hosts still have it.
    pub(crate) fn of(predecessor: Option<ReplicaRecord>, stamp: Stamp) -> JoinRule {
        let Some(predecessor) = predecessor else { return JoinRule::Join };
        // A group forgets the replica of a member that it removes.
        let is_added_again = stamp.to == Addressee::Nobody;
        let is_created_again = stamp.cluster_id != predecessor.cluster_id;
        match predecessor.standing {
            _ if predecessor.is_removed && is_added_again => JoinRule::Join,
            _ if predecessor.is_removed => JoinRule::JoinIfRepeated,
            Standing::Registered if is_added_again || is_created_again => JoinRule::JoinIfRepeated,
            _ => JoinRule::Ignore,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_ids_never_change() {
        let record = ReplicaRecord { nonce: 3, ..ReplicaRecord::default() };
        assert_eq!(record.replica_id(1, 2).number(), 0xa55b_df37_c087_24b5);
    }
}
