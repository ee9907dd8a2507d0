//! Applies the [`JoinRule`] to a host's invitations, some of which must be repeated for a while.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::context::invitations::Invitation;
use crate::identity::{JoinRule, ReplicaRecord};

/// A leader that has been deposed steps down within this many ticks.
pub(super) const LASTING_TICKS: u64 = 30;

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
        let may_be_late_notice = !invitation.is_heartbeat && predecessor.is_some_and(|it| it.is_removed);
        let decision = match JoinRule::of(predecessor, invitation.stamp) {
            JoinRule::Join if may_be_late_notice => return Decision::Wait,
            JoinRule::Join => Decision::Join,
            _ if !self.has_lasted(invitation.group) => return Decision::Wait,
            JoinRule::JoinIfRepeated => Decision::Join,
            JoinRule::Ignore => Decision::Decline,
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
    use crate::identity::Standing;
    use crate::wire::cluster_id::ClusterId;
    use crate::wire::stamp::{Addressee, ReplicaId, Stamp};

    fn stamp(cluster_id: u8, to: Addressee) -> Stamp {
        Stamp { cluster_id: ClusterId::new(cluster_id.into()), to, ..Stamp::default() }
    }

    fn deleted() -> ReplicaRecord {
        ReplicaRecord {
            standing: Standing::Registered,
            cluster_id: ClusterId::new(9),
            ..ReplicaRecord::default()
        }
    }

    #[test]
    fn only_a_new_membership_brings_a_deleted_group_back() {
        let registered = Addressee::Replica(ReplicaId::from_hash(5));
        let removed = ReplicaRecord { is_removed: true, ..deleted() };
        let unregistered = ReplicaRecord { standing: Standing::Joining, ..deleted() };
        for (predecessor, stamp, expected) in [
            (None, stamp(9, registered), JoinRule::Join),
            (Some(deleted()), stamp(9, registered), JoinRule::Ignore),
            (Some(deleted()), stamp(9, Addressee::Restored), JoinRule::Ignore),
            (Some(deleted()), stamp(9, Addressee::Nobody), JoinRule::JoinIfRepeated),
            (Some(deleted()), stamp(0, Addressee::Restored), JoinRule::JoinIfRepeated),
            (Some(unregistered), stamp(9, Addressee::Nobody), JoinRule::Ignore),
            (Some(ReplicaRecord::default()), stamp(9, Addressee::Restored), JoinRule::Ignore),
            (Some(removed), stamp(9, Addressee::Nobody), JoinRule::Join),
            (Some(removed), stamp(9, registered), JoinRule::JoinIfRepeated),
        ] {
            assert_eq!(JoinRule::of(predecessor, stamp), expected, "{predecessor:?}, {stamp:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_gap_restarts_the_count_of_repetitions() {
        let mut policy = JoinPolicy::new(Duration::from_secs(3));
        let invitation = Invitation { group: 1, stamp: stamp(9, Addressee::Nobody), is_heartbeat: true };
        for (pause, expected) in [(0, false), (60, false), (1, false), (1, false), (1, true)] {
            tokio::time::sleep(Duration::from_secs(pause)).await;
            assert_eq!(policy.decide(invitation, Some(deleted())) == Decision::Join, expected);
        }
    }
}
