//! Whether a group that disowns a member has the entries of that member's replica.
//!
//! A group that has removed a member has all that it committed. A group that was recovered or
//! restored may lack acknowledged commands, of which the replica is then the only copy. Nothing but
//! [`Containment::Proven`] therefore lets a host delete a replica on another host's word.

use crate::util::fork::{are_of_one_fork, fork_of};
use crate::wire::registration::ForkEvidence;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Containment {
    Proven,
    /// The two logs are of different forks.
    Refuted,
    /// A later answer may decide it, as after an upgrade of the host that has answered.
    Unknown,
}

/// The replica that a group has disowned.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DisownedReplica {
    pub(crate) is_empty: bool,
    /// See [`fork_term`](crate::util::fork::fork_term).
    pub(crate) fork_term: Option<u64>,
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
            ForkEvidence::Term(term) if !are_of_one_fork(term, own) => Containment::Refuted,
            ForkEvidence::Count(forks) if forks != fork_of(own) => Containment::Refuted,
            ForkEvidence::Term(_) if self.has_cluster_id => Containment::Proven,
            _ => Containment::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECOVERED: u64 = (1 << 32) + 0x1234_5678;
    const RECOVERED_ELSEWHERE: u64 = (1 << 32) + 0x7654_3210;

    #[test]
    fn only_a_term_of_the_same_fork_is_proof() {
        let replica = |fork_term| DisownedReplica { is_empty: false, fork_term, has_cluster_id: true };
        for (own, evidence, expected) in [
            (Some(0), ForkEvidence::Term(0), Containment::Proven),
            (Some(RECOVERED), ForkEvidence::Term(RECOVERED + 9), Containment::Proven),
            (Some(0), ForkEvidence::Term(RECOVERED), Containment::Refuted),
            (Some(RECOVERED), ForkEvidence::Term(0), Containment::Refuted),
            (Some(RECOVERED), ForkEvidence::Term(RECOVERED_ELSEWHERE), Containment::Refuted),
            (Some(0), ForkEvidence::Count(1), Containment::Refuted),
            (Some(RECOVERED), ForkEvidence::Count(1), Containment::Unknown),
            (Some(0), ForkEvidence::None, Containment::Unknown),
            (None, ForkEvidence::Term(0), Containment::Unknown),
        ] {
            assert_eq!(replica(own).containment(evidence), expected, "{own:?}, {evidence:?}");
        }
        let unidentified = DisownedReplica { has_cluster_id: false, ..replica(Some(0)) };
        assert_eq!(unidentified.containment(ForkEvidence::Term(0)), Containment::Unknown);
        let empty = DisownedReplica { is_empty: true, ..unidentified };
        assert_eq!(empty.containment(ForkEvidence::None), Containment::Proven);
    }
}
