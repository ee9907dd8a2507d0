//! The operators' actions that replace the replica at a member's address.

use std::sync::Arc;

use super::cluster::{Cluster, founder};
use super::raft_replica::{MemberSet, RaftReplica, Role};
use super::scenario::Scenario;
use crate::identity::Origin;
use crate::wire::stamp::ReplicaId;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Fault {
    /// The member starts on an empty directory with `Host::join`.
    WipeAndJoin,
    /// The member starts on an empty directory with `Host::create`.
    WipeAndCreate,
    /// The group is deleted on the member, and joined again.
    DeleteAndJoin,
    /// The group is deleted on the member, and created again.
    DeleteAndCreate,
    /// The member starts on a backup from the start of the scenario.
    Restore,
    /// The member starts on a copy of its present directory, without the identity files. A backup
    /// that is restored at once is the same.
    Clone,
    /// The member starts on the directory that it used before the present one.
    Return,
}

impl Fault {
    fn deletes(self) -> bool {
        matches!(self, Fault::DeleteAndJoin | Fault::DeleteAndCreate)
    }

    fn creates(self) -> bool {
        matches!(self, Fault::WipeAndCreate | Fault::DeleteAndCreate)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct FaultState {
    pub(super) past: Vec<Fault>,
    /// The directories that may return, at most one for each member.
    unmounted: Vec<Arc<RaftReplica>>,
}

impl Cluster {
    pub(super) fn may_suffer(&self, fault: Fault, member: u64, scenario: &Scenario) -> bool {
        match fault {
            // The means of protocol 2 protect this replica, and they are not modelled.
            _ if scenario.is_founding && !self.replica(member).is_registered() => false,
            // A leader without a registry counts the acknowledgements of any replica.
            _ if scenario.is_founding
                && self.replicas.iter().any(|it| it.is_leader() && !it.is_registered()) =>
            {
                false
            }
            Fault::Return => self.faults.unmounted.iter().any(|replica| replica.member() == member),
            Fault::Clone => !self.replica(member).log.is_empty(),
            // A majority that is created again is a new group, which no rule can tell from the
            // first.
            Fault::WipeAndCreate | Fault::DeleteAndCreate => {
                !self.faults.past.iter().any(|past| past.creates())
            }
            Fault::WipeAndJoin | Fault::DeleteAndJoin | Fault::Restore => true,
        }
    }

    pub(super) fn suffer(&mut self, fault: Fault, member: u64, scenario: &Scenario) {
        self.faults.past.push(fault);
        let successor = self.successor(fault, member, scenario);
        let mut stopped = std::mem::replace(self.replica_mut(member), successor);
        stopped.role = Role::Follower;
        let FaultState { past, unmounted } = &mut self.faults;
        if !fault.deletes() {
            unmounted.retain(|replica| replica.member() != member);
            unmounted.push(Arc::new(stopped));
        }
        // States that differ only in a directory that never returns are equivalent.
        if !scenario.faults[past.len()..].iter().any(|choice| choice.faults.contains(&Fault::Return)) {
            unmounted.clear();
        }
    }

    fn successor(&self, fault: Fault, member: u64, scenario: &Scenario) -> RaftReplica {
        let present = self.replica(member);
        let id = ReplicaId::from_hash(10 * self.faults.past.len() as u64 + member);
        let restored = |mut copy: RaftReplica| {
            copy.credentials.id = id;
            copy.credentials.origin = Origin::Restored;
            copy.credentials.recovered_index = copy.log.len() as u64;
            copy.role = Role::Follower;
            copy
        };
        let voters = if fault.creates() { MemberSet::founders() } else { MemberSet::default() };
        match fault {
            // Without a record of its predecessor, a replica derives the same id.
            _ if fault.deletes() && present.credentials.origin == Origin::New => {
                RaftReplica::empty(member, present.credentials.id, voters)
            }
            Fault::WipeAndJoin | Fault::WipeAndCreate | Fault::DeleteAndJoin | Fault::DeleteAndCreate => {
                RaftReplica::empty(member, id, voters)
            }
            Fault::Restore => restored(founder(member, scenario)),
            Fault::Clone => restored(present.clone()),
            Fault::Return => {
                let earlier = self.faults.unmounted.iter().find(|replica| replica.member() == member);
                RaftReplica::clone(earlier.expect("`may_suffer` has found the directory"))
            }
        }
    }
}
