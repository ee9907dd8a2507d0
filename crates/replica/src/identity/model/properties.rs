//! The invariants of every state, and the states that a scenario must reach to prove anything.

use stateright::Property;

use super::cluster::{ClusterState, first_replica_id};
use super::faults::Fault;
use super::raft_replica::{Content, RaftReplica, Role};
use super::scenario::Scenario;

pub(super) const ONE_LEADER: &str = "a term has at most one leader";
pub(super) const COMMITS_LAST: &str = "no committed entry is replaced";
pub(super) const SHARED_PREFIX: &str = "a leader has the committed entries of its followers";
pub(super) const SOUND_HEARTBEATS: &str = "a heartbeat commits only entries that the follower has";
pub(super) const ENDS_AFTER_REMOVAL: &str = "a replica ends only after its member's removal";
pub(super) const REGISTERED_LEADERS: &str = "only a registered replica leads";

#[derive(Clone, Copy, Debug)]
pub(super) enum Goal {
    Reregistered,
    NewReplicaLeads,
    MembersChanged,
    /// A replica learns that its member was removed.
    RemovalNoticed,
    /// A snapshot takes a replica past a change that it never applies by itself.
    ChangeSkipped,
    /// A founder that was empty at the `init` leads.
    ReservedReplicaLeads,
}

pub(super) fn properties(scenario: &Scenario) -> Vec<Property<Scenario>> {
    let mut properties = vec![
        Property::always(ONE_LEADER, |_, cluster: &ClusterState| !cluster.history.has_two_leaders_in_a_term),
        Property::always(COMMITS_LAST, |_, cluster: &ClusterState| {
            !cluster.history.has_replaced_a_committed_entry
        }),
        Property::always(SHARED_PREFIX, |scenario, cluster| {
            followers_agree(scenario, cluster, |_, follower| follower.commit)
        }),
        // Raft does not compare logs for a heartbeat, and panics if the follower's is too short.
        Property::always(SOUND_HEARTBEATS, |scenario, cluster| {
            followers_agree(scenario, cluster, |leader, follower| {
                leader.matched(follower.member()).min(leader.commit)
            })
        }),
        Property::always(REGISTERED_LEADERS, |_, cluster: &ClusterState| {
            cluster.replicas.iter().all(|replica| !replica.is_leader() || replica.is_registered())
        }),
        // Removals are recorded only in the scenarios in which replicas ask.
        Property::always(ENDS_AFTER_REMOVAL, |_, cluster: &ClusterState| {
            !cluster.history.has_ended_without_removal
        }),
    ];
    let mut faults: Vec<_> = scenario.faults.iter().flat_map(|choice| choice.faults).copied().collect();
    faults.sort_by_key(|fault| *fault as u8);
    faults.dedup();
    properties.extend(faults.into_iter().map(fault_occurs));
    properties.extend(scenario.goals.iter().copied().map(goal_is_reached));
    properties
}

/// Whether each replica that would obey a leader has the leader's entries up to `index`.
fn followers_agree(
    scenario: &Scenario,
    cluster: &ClusterState,
    index: fn(leader: &RaftReplica, follower: &RaftReplica) -> usize,
) -> bool {
    cluster.replicas.iter().filter(|replica| replica.is_leader()).all(|leader| {
        leader.peers().all(|peer| {
            let follower = cluster.replica(peer);
            let entries = follower.log.get(..index(leader, follower));
            follower.term > leader.term
                || entries.is_some_and(|entries| leader.log.starts_with(entries))
                || !follower.obeys(leader, scenario)
        })
    })
}

fn fault_occurs(fault: Fault) -> Property<Scenario> {
    // A condition is a function pointer, which cannot capture the fault.
    macro_rules! occurs {
        ($fault:path) => {
            Property::sometimes(stringify!($fault), |_, cluster: &ClusterState| {
                cluster.faults.past.contains(&$fault)
            })
        };
    }
    match fault {
        Fault::Wipe => occurs!(Fault::Wipe),
        Fault::Delete => occurs!(Fault::Delete),
        Fault::Restore => occurs!(Fault::Restore),
        Fault::Clone => occurs!(Fault::Clone),
        Fault::Return => occurs!(Fault::Return),
        Fault::Restart => occurs!(Fault::Restart),
    }
}

fn goal_is_reached(goal: Goal) -> Property<Scenario> {
    match goal {
        Goal::Reregistered => {
            Property::sometimes("a new replica is registered", |_, cluster: &ClusterState| {
                cluster.replicas.iter().any(|replica| is_reregistered(replica))
            })
        }
        Goal::NewReplicaLeads => Property::sometimes("a new replica leads", |_, cluster: &ClusterState| {
            cluster.replicas.iter().any(|replica| replica.is_leader() && is_reregistered(replica))
        }),
        Goal::RemovalNoticed => Property::sometimes("a removed replica ends", |_, cluster: &ClusterState| {
            cluster.replicas.iter().any(|replica| replica.role == Role::Ended)
        }),
        Goal::ChangeSkipped => {
            Property::sometimes("a snapshot skips a change", |_, cluster: &ClusterState| {
                cluster.history.has_skipped_a_change
            })
        }
        Goal::ReservedReplicaLeads => {
            Property::sometimes("a reserved replica leads", |_, cluster: &ClusterState| {
                cluster.replicas.iter().any(|replica| replica.is_leader() && replica.member() != 1)
            })
        }
        Goal::MembersChanged => Property::sometimes("all members have changed", are_members_changed),
    }
}

fn is_reregistered(replica: &RaftReplica) -> bool {
    replica.identity.credentials().id != first_replica_id(replica.member()) && replica.is_registered()
}

/// Whether a replica has applied all changes, and has a registered replica for each voter.
fn are_members_changed(scenario: &Scenario, cluster: &ClusterState) -> bool {
    cluster.replicas.iter().any(|replica| {
        let applied = replica.log[..replica.applied].iter();
        applied.filter(|entry| matches!(entry.content, Content::Members(_))).count()
            == scenario.member_changes.len()
            && replica.voters.iter().all(|voter| replica.identity.credentials().registered(voter).is_some())
    })
}
