//! Decides whether a leader's request makes this host start an empty replica of its group.
//!
//! An empty replica is always safe to start: it has a new replica id, and counts only once a leader
//! has registered it (see [`identity`](crate::identity)). The rules here keep a group that the
//! application has deleted from coming back while its other hosts still have it.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::context::invitations::Invitation;
use crate::identity::{Origin, ReplicaRecord};
use crate::wire::stamp::{Addressee, Stamp};

/// A leader that has been deposed steps down within this many ticks.
pub(super) const LASTING_TICKS: u64 = 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    Join,
    /// The request may be a late one, or come from a deposed leader.
    JoinIfRepeated,
    Ignore,
}

/// `predecessor` is the record of this directory's deleted replica, if it has had one.
fn rule(predecessor: Option<ReplicaRecord>, stamp: Stamp) -> Rule {
    let Some(predecessor) = predecessor else {
        // The application may be about to create a new group here too, which saves a snapshot.
        return if stamp.cluster_id.is_none() { Rule::JoinIfRepeated } else { Rule::Join };
    };
    // A group forgets the replica of a member that it removes.
    let is_added_again = stamp.to == Addressee::Nobody;
    let is_created_again = stamp.cluster_id != predecessor.cluster_id;
    match predecessor.origin {
        _ if predecessor.is_removed && is_added_again => Rule::Join,
        _ if predecessor.is_removed => Rule::JoinIfRepeated,
        Origin::Registered if is_added_again || is_created_again => Rule::JoinIfRepeated,
        _ => Rule::Ignore,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Join,
    Wait,
    /// The group was deleted here, and lives on elsewhere.
    Decline,
}

pub(super) struct JoinPolicy {
    /// The time for which a doubtful request must be repeated.
    lasting: Duration,
    repeated: HashMap<u64, Repetitions>,
}

struct Repetitions {
    first: Instant,
    last: Instant,
}

impl JoinPolicy {
    pub(super) fn new(lasting: Duration) -> JoinPolicy {
        JoinPolicy { lasting, repeated: HashMap::new() }
    }

    pub(super) fn decide(&mut self, invitation: Invitation, predecessor: Option<ReplicaRecord>) -> Decision {
        let decision = match rule(predecessor, invitation.stamp) {
            Rule::Join => Decision::Join,
            _ if !self.has_lasted(invitation.group) => return Decision::Wait,
            Rule::JoinIfRepeated => Decision::Join,
            Rule::Ignore => Decision::Decline,
        };
        self.repeated.remove(&invitation.group);
        decision
    }

    fn has_lasted(&mut self, group: u64) -> bool {
        let now = Instant::now();
        let seen = self.repeated.entry(group).or_insert(Repetitions { first: now, last: now });
        if now - std::mem::replace(&mut seen.last, now) > self.lasting / 2 {
            seen.first = now;
        }
        now - seen.first >= self.lasting
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::cluster_id::ClusterId;
    use crate::wire::stamp::ReplicaId;

    fn stamp(cluster_id: u8, to: Addressee) -> Stamp {
        Stamp { cluster_id: ClusterId::new(cluster_id.into()), to, ..Stamp::default() }
    }

    fn deleted() -> ReplicaRecord {
        ReplicaRecord {
            origin: Origin::Registered,
            cluster_id: ClusterId::new(9),
            ..ReplicaRecord::default()
        }
    }

    #[test]
    fn only_a_new_membership_brings_a_deleted_group_back() {
        let registered = Addressee::Replica(ReplicaId::from_hash(5));
        let removed = ReplicaRecord { is_removed: true, ..deleted() };
        let unregistered = ReplicaRecord { origin: Origin::Joining, ..deleted() };
        for (predecessor, stamp, expected) in [
            (None, stamp(9, registered), Rule::Join),
            (None, stamp(0, Addressee::Founder), Rule::JoinIfRepeated),
            (Some(deleted()), stamp(9, registered), Rule::Ignore),
            (Some(deleted()), stamp(9, Addressee::Founder), Rule::Ignore),
            (Some(deleted()), stamp(9, Addressee::Nobody), Rule::JoinIfRepeated),
            (Some(deleted()), stamp(0, Addressee::Founder), Rule::JoinIfRepeated),
            (Some(unregistered), stamp(9, Addressee::Nobody), Rule::Ignore),
            (Some(ReplicaRecord::default()), stamp(9, Addressee::Founder), Rule::Ignore),
            (Some(removed), stamp(9, Addressee::Nobody), Rule::Join),
            (Some(removed), stamp(9, registered), Rule::JoinIfRepeated),
        ] {
            assert_eq!(rule(predecessor, stamp), expected, "{predecessor:?}, {stamp:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_gap_restarts_the_count_of_repetitions() {
        let mut policy = JoinPolicy::new(Duration::from_secs(3));
        let invitation = Invitation { group: 1, stamp: stamp(9, Addressee::Nobody) };
        for (pause, expected) in [(0, false), (60, false), (1, false), (1, false), (1, true)] {
            tokio::time::sleep(Duration::from_secs(pause)).await;
            assert_eq!(policy.decide(invitation, Some(deleted())) == Decision::Join, expected);
        }
    }
}
