//! Moves a healthy leader elsewhere. In order of precedence: off a drained host, nowhere after an
//! explicit transfer, to the preferred leader, or to a host that [leads less](crate::balance).

use seawall::raft::{PeerState, PeerStatus};

use super::{HEARD_TICKS, Member};
use crate::context::telemetry::event;
use crate::wire::admin_request::{Operation, Reply, Request};
use crate::wire::host_report::Availability;

/// A follower that is being replicated to can take over if it lacks at most this many committed
/// entries. Commands wait while it catches up.
const MAX_LAG: u64 = 1000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Occasion {
    Tick,
    /// `Host::drain` waits for this group.
    DrainCall,
}

impl Member {
    pub(super) fn place_leader(&mut self, occasion: Occasion) {
        let now = self.now;
        let Some(leader) = self.leadership.own_mut() else { return };
        let context = self.network.context();
        let balancer = &context.balancer;
        if let Some(peer) = leader.placement().take_failed_transfer(now) {
            balancer.transfer_failed(peer);
        }
        if leader.placement().is_transferring() || self.stop_at.is_some() {
            return;
        }
        let may_move =
            leader.placement().may_move(now) && !leader.has_requests() && !self.identity.has_announcements();
        let is_needed = leader.placement().may_get_removal(now) || leader.has_removal_request();
        let successor = match self.metadata.preferred_leader {
            _ if is_needed && occasion == Occasion::Tick => None,
            preferred if balancer.is_drained() => {
                let fit = self.fit_successors();
                self.if_ready(preferred, &fit).or_else(|| balancer.choose_successor(&fit))
            }
            preferred if !may_move || preferred == Some(self.node.id()) => None,
            preferred if preferred.is_none() && !balancer.has_quota() => None,
            preferred => {
                let fit = self.fit_successors();
                // A new leader would begin the transfer anew.
                let is_sending =
                    self.node.status().peers.iter().any(|peer| peer.state == PeerState::Snapshot);
                let may_balance = context.settings.balances_leaders && !is_sending;
                let take_quota = || may_balance.then(|| balancer.take_quota(&fit))?;
                self.if_ready(preferred, &fit).or_else(take_quota)
            }
        };
        if let Some(successor) = successor {
            event!(debug, "a leader hands over", group = self.node.group(), peer = successor);
            self.as_leader(|leader, _| leader.placement().begin_transfer(successor, now));
            let transferred = self.node.transfer_leader(successor);
            self.check(transferred);
        }
    }

    fn if_ready(&self, member: Option<u64>, fit: &[u64]) -> Option<u64> {
        member
            .filter(|id| fit.contains(id) && self.context().balancer.availability(*id) == Availability::Ready)
    }

    /// The voters that could take over at once, and would do the work.
    fn fit_successors(&self) -> Vec<u64> {
        let voters = self.node.conf_state().voters;
        let status = self.node.status();
        let is_fit = |peer: &&PeerStatus| {
            let is_close = peer.state == PeerState::Replicate && peer.matched + MAX_LAG >= status.commit;
            voters.contains(&peer.id)
                && (is_close || peer.matched == status.last)
                && self.liveness.was_heard_since(peer.id, self.now.saturating_sub(HEARD_TICKS))
                && self.liveness.loads(self.now).all(|(lagging, _)| lagging != peer.id)
                && !self.is_outvoted(peer.id)
        };
        status.peers.iter().filter(is_fit).map(|peer| peer.id).collect()
    }

    /// The next leader of a group whose member stops.
    pub(super) fn choose_successor(&self) -> Option<u64> {
        let any = self.successor()?;
        self.context().balancer.choose_successor(&self.fit_successors()).or(Some(any))
    }

    /// Takes an admin request to this leader. Returns the reply if it cannot be served.
    pub(super) fn check_placement_request(&mut self, request: &Request) -> Option<Reply> {
        let member = request.member;
        let is_own = member == self.node.id();
        let balancer = &self.network.context().balancer;
        let is_drained = || match is_own {
            true => balancer.is_drained(),
            false => balancer.availability(member) == Availability::Drained,
        };
        match request.operation {
            Operation::TransferLeader if self.is_outvoted(member) => {
                return Some(Reply::Refused(format!("the state of member {member} has diverged")));
            }
            Operation::TransferLeader if is_drained() => {
                let why = format!("host {member} is drained: resume it first");
                // The report that another host was resumed may still be in flight.
                let may_wait =
                    !is_own && self.leadership.own_mut()?.placement().await_resume(member, self.now);
                return Some(if may_wait { Reply::Retry(why) } else { Reply::Refused(why) });
            }
            // The caller repeats its request until the new leader confirms it.
            Operation::TransferLeader if is_own => self.leadership.own_mut()?.placement().set_pinned(true),
            Operation::PreferLeader => self.leadership.own_mut()?.placement().set_pinned(false),
            _ => {}
        }
        None
    }
}
