//! Whether a group that disowns a member has the entries of that member's replica.
//!
//! A group that has removed a member has all that it committed. A group that was recovered,
//! restored or rolled back to an image may lack acknowledged commands, of which the replica is then
//! the only copy. Nothing but [`Containment::Proven`] therefore lets a host delete a replica on
//! another host's word.
//!
//! A recovery and a restore begin a fork. An image does not, but its group lacks the configuration
//! change that has added the member, however many commands it has taken since.

use crate::util::fork::are_of_one_fork;
use crate::wire::registration::{ForkEvidence, HistoryPoint};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Containment {
    Proven,
    /// The two logs are of different forks.
    Refuted,
    /// The answer is of an earlier state of the group than the replica has seen. It is late, or its
    /// host runs on an image.
    Outdated,
    /// A later answer may decide it.
    Unknown,
}

/// The replica that a group has disowned.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DisownedReplica {
    pub(crate) is_empty: bool,
    /// See [`fork_term`](crate::util::fork::fork_term).
    pub(crate) fork_term: Option<u64>,
    pub(crate) point: HistoryPoint,
    /// Without a cluster id in the question, the answer may be of another group with this id.
    pub(crate) has_cluster_id: bool,
}

impl DisownedReplica {
    pub(crate) fn containment(self, evidence: ForkEvidence) -> Containment {
        if self.is_empty {
            return Containment::Proven;
        }
        let Some(own) = self.fork_term else { return Containment::Unknown };
        match evidence {
            ForkEvidence::Term { term, .. } if !are_of_one_fork(term, own) => Containment::Refuted,
            ForkEvidence::Term { point, .. } if self.has_cluster_id => {
                if point.committed < self.point.committed || point.members < self.point.members {
                    return Containment::Outdated;
                }
                Containment::Proven
            }
            _ => Containment::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECOVERED: u64 = (1 << 32) + 0x1234_5678;
    const RECOVERED_ELSEWHERE: u64 = (1 << 32) + 0x7654_3210;
    const POINT: HistoryPoint = HistoryPoint { committed: 20, members: 10 };

    fn term(term: u64) -> ForkEvidence {
        ForkEvidence::Term { term, point: POINT }
    }

    fn replica(fork_term: Option<u64>) -> DisownedReplica {
        DisownedReplica { is_empty: false, fork_term, point: POINT, has_cluster_id: true }
    }

    #[test]
    fn a_group_that_is_behind_the_replica_proves_nothing() {
        for (committed, members, expected) in
            [(19, 10, Containment::Outdated), (99, 9, Containment::Outdated), (99, 30, Containment::Proven)]
        {
            let evidence = ForkEvidence::Term { term: 0, point: HistoryPoint { committed, members } };
            assert_eq!(replica(Some(0)).containment(evidence), expected, "{evidence:?}");
        }
    }

    #[test]
    fn only_a_term_of_the_same_fork_is_proof() {
        for (own, evidence, expected) in [
            (Some(0), term(0), Containment::Proven),
            (Some(RECOVERED), term(RECOVERED + 9), Containment::Proven),
            (Some(0), term(RECOVERED), Containment::Refuted),
            (Some(RECOVERED), term(0), Containment::Refuted),
            (Some(RECOVERED), term(RECOVERED_ELSEWHERE), Containment::Refuted),
            (Some(0), ForkEvidence::None, Containment::Unknown),
            (None, term(0), Containment::Unknown),
        ] {
            assert_eq!(replica(own).containment(evidence), expected, "{own:?}, {evidence:?}");
        }
        let unidentified = DisownedReplica { has_cluster_id: false, ..replica(Some(0)) };
        assert_eq!(unidentified.containment(term(0)), Containment::Unknown);
        let empty = DisownedReplica { is_empty: true, ..unidentified };
        assert_eq!(empty.containment(ForkEvidence::None), Containment::Proven);
    }
}
