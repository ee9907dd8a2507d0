//! The operators' actions that replace the replica at a member's address.

use std::sync::Arc;

use super::cluster::{ClusterState, empty_replica, founder};
use super::host::Transition;
use super::raft_replica::{RaftReplica, Role, StoredIdentity};
use crate::identity::{GroupStart, ReplicaRecord};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Fault {
    /// The member starts on an empty directory.
    Wipe,
    /// The group is deleted on the member, and opened again.
    Delete,
    /// The member starts on a backup from the start of the scenario.
    Restore,
    /// The member starts on a copy of its present directory, without the identity files. A backup
    /// that is restored at once is the same.
    Clone,
    /// The member starts on the directory that it used before the present one.
    Return,
    /// The member starts again on the same directory.
    Restart,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct FaultState {
    pub(super) past: Vec<Fault>,
    /// The directories that may return, at most one for each member.
    unmounted: Vec<Arc<RaftReplica>>,
}

impl ClusterState {
    pub(super) fn may_suffer(&self, fault: Fault, member: u64) -> bool {
        match fault {
            Fault::Return => self.faults.unmounted.iter().any(|replica| replica.member() == member),
            Fault::Clone => !self.replica(member).log.is_empty(),
            Fault::Wipe | Fault::Delete | Fault::Restore | Fault::Restart => true,
        }
    }
}

impl Transition<'_> {
    pub(super) fn suffer(&mut self, fault: Fault, member: u64) {
        self.cluster.faults.past.push(fault);
        let count = self.cluster.faults.past.len();
        let unique = 1000 * count as u64 + 100 * member;
        // The state of a process must not tell two stopped directories apart.
        let mut stopped = self.cluster.replica(member).clone();
        stopped.identity = empty_replica(member, stopped.stored).identity;
        stopped.role = Role::Follower;
        let mut successor = self.successor(fault, member, unique);
        if successor.log.is_empty() {
            let is_reopened = matches!(fault, Fault::Restart | Fault::Return);
            let start = match is_reopened {
                true => GroupStart::Reopened,
                false => GroupStart::Created,
            };
            successor.stored.record =
                successor.stored.record.map(|record| record.empty_successor(start, unique));
        }
        *self.cluster.replica_mut(member) = successor;
        self.boot(member, unique);

        let faults = &mut self.cluster.faults;
        if !matches!(fault, Fault::Delete | Fault::Restart) {
            faults.unmounted.retain(|replica| replica.member() != member);
            faults.unmounted.push(Arc::new(stopped));
        }
        // States that differ only in a directory that never returns are equivalent.
        if !self.scenario.faults[count..].iter().any(|choice| choice.faults.contains(&Fault::Return)) {
            faults.unmounted.clear();
        }
    }

    /// The directory that the member starts on. A new one has this `incarnation`.
    fn successor(&self, fault: Fault, member: u64, incarnation: u64) -> RaftReplica {
        let present = self.cluster.replica(member);
        let restored = |copy: RaftReplica| RaftReplica {
            stored: StoredIdentity { incarnation, record: Some(ReplicaRecord::restored()) },
            ..copy
        };
        match fault {
            Fault::Wipe => empty_replica(member, StoredIdentity { incarnation, record: None }),
            // A replica that had no record may be deleted before one is durable.
            Fault::Delete => {
                let record = present.stored.record.map(ReplicaRecord::deleted);
                empty_replica(member, StoredIdentity { record, ..present.stored })
            }
            Fault::Restore => restored(founder(member, self.scenario)),
            Fault::Clone => restored(present.clone()),
            Fault::Restart => present.clone(),
            Fault::Return => {
                let earlier = self.cluster.faults.unmounted.iter().find(|replica| replica.member() == member);
                RaftReplica::clone(earlier.expect("`may_suffer` has found the directory"))
            }
        }
    }
}
