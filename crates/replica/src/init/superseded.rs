//! Finds the replica of a founding that another voter has taken over, and finished without it.

use std::sync::Arc;

use seawall::raft::RaftLog;

use super::INIT_RESEND_TICKS;
use super::first_entries::is_tentative;
use super::group_poll::{GroupPoll, Holders};
use crate::identity::is_superseded;
use crate::network::Network;
use crate::util::deadline::after;
use crate::wire::cluster_id::ClusterId;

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
        // A group from `Host::create` has no registry among its first entries.
        if !is_tentative(&state) || !network.context().incarnations.has_met_registry(group) {
            return None;
        }
        Some(TentativeReplica { group, cluster_id, voters: state.conf_state.voters })
    }

    /// Asks the voters once which founding they have stored.
    pub(crate) async fn is_superseded(&self, network: Arc<Network>) -> bool {
        let has_rival_won = |holders: &Holders| {
            let held: Vec<ClusterId> = holders.values().filter_map(|known| known.cluster_id).collect();
            is_superseded(self.cluster_id, self.voters.len(), &held)
        };
        let deadline = after(network.context().settings.ticks(INIT_RESEND_TICKS));
        let mut poll = GroupPoll::new(&network, self.group, self.voters.iter().copied());
        poll.ask_once(deadline, has_rival_won).await
    }
}
