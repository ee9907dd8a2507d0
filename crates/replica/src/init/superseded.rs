//! Finds the replica of a founding that another voter has taken over, and finished without it.

use std::sync::Arc;

use seawall::raft::RaftLog;

use super::INIT_RESEND_TICKS;
use super::first_entries::is_tentative;
use super::group_poll::{GroupPoll, Holders};
use crate::network::Network;
use crate::util::deadline::after;
use crate::wire::cluster_id::ClusterId;

/// Whether the voters' answers show that another founding than `own` has committed an entry, and
/// none shows that `own` has. One such answer suffices, because the other voters of the founding
/// may have been replaced since.
fn has_other_founding_won(own: ClusterId, holders: &Holders) -> bool {
    let committed = holders.values().filter(|known| !known.is_tentative);
    let winners: Vec<ClusterId> = committed.filter_map(|known| known.cluster_id).collect();
    !winners.is_empty() && !winners.contains(&own)
}

/// A replica on this host that has no sign that a majority has its founding.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct TentativeReplica {
    group: u64,
    cluster_id: ClusterId,
    voters: Vec<u64>,
}

impl TentativeReplica {
    pub(crate) fn of(network: &Network, log: &RaftLog, group: u64) -> Option<TentativeReplica> {
        let stamp = network.route(group)?.stamp();
        let cluster_id = stamp.cluster_id?;
        let state = log.group(group)?.recovered();
        // A group that was stored without a registry has other first entries.
        if !is_tentative(&state) || !network.context().incarnations.has_met_registry(group) {
            return None;
        }
        Some(TentativeReplica { group, cluster_id, voters: state.conf_state.voters })
    }

    /// Asks the voters once which founding they have stored.
    pub(crate) async fn is_superseded(&self, network: Arc<Network>) -> bool {
        let deadline = after(network.context().settings.ticks(INIT_RESEND_TICKS));
        let mut poll = GroupPoll::new(&network, self.group, self.voters.iter().copied());
        poll.ask_once(deadline, |holders| holders.len() == self.voters.len()).await;
        has_other_founding_won(self.cluster_id, poll.holders())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::init::KnownGroup;

    #[test]
    fn only_a_commit_of_another_founding_supersedes_a_replica() {
        let [own, other] = [1, 2].map(|number| ClusterId::new(number).unwrap());
        let tentative = |id| KnownGroup { cluster_id: Some(id), is_tentative: true };
        let committed = |id| KnownGroup { cluster_id: Some(id), is_tentative: false };
        let is_superseded = |answers: &[KnownGroup]| {
            has_other_founding_won(own, &(1..).zip(answers.iter().copied()).collect())
        };
        assert!(is_superseded(&[tentative(own), committed(other)]));
        assert!(!is_superseded(&[tentative(own), tentative(other), tentative(other)]));
        assert!(!is_superseded(&[tentative(own), committed(own), committed(other)]));
        // The answer of a replica that does not run, or that the application has deleted.
        assert!(!is_superseded(&[tentative(own), KnownGroup::default()]));
    }
}
