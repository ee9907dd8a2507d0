//! Moves a healthy leader elsewhere. In order of precedence: off a drained host, nowhere after an
//! explicit transfer, to the preferred leader, or to a host that [leads less](crate::balance).

use seawall::raft::PeerState;

use super::Leader;
use super::led_group::LedGroup;
use crate::context::telemetry::event;
use crate::wire::admin_request::{Operation, Reply, Request};
use crate::wire::host_report::Availability;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Occasion {
    Tick,
    /// `Host::drain` waits for this group.
    DrainCall,
}

impl Leader {
    /// Returns the member to which this leader must transfer its leadership now, if any.
    pub(crate) fn place(&mut self, group: &LedGroup<'_>, occasion: Occasion) -> Option<u64> {
        if let Some(peer) = self.placement.take_failed_transfer(group.now) {
            group.network.context().balancer.transfer_failed(peer);
        }
        if self.placement.is_transferring() || group.is_stopping {
            return None;
        }
        let is_needed = self.placement.may_get_removal(group.now) || self.admin.has_removal();
        if is_needed && occasion == Occasion::Tick {
            return None;
        }
        let successor = self.choose_successor(group)?;
        event!(debug, "a leader hands over", group = group.node.group(), peer = successor);
        self.placement.begin_transfer(successor, group.now);
        Some(successor)
    }

    fn choose_successor(&self, group: &LedGroup<'_>) -> Option<u64> {
        let context = group.network.context();
        let balancer = &context.balancer;
        let preferred = group.metadata.preferred_leader;
        let is_drained = balancer.is_drained();
        let may_move =
            self.placement.may_move(group.now) && !self.has_requests() && !group.identity.has_announcements();
        let wants_move = match preferred {
            Some(preferred) => preferred != group.node.id(),
            None => balancer.has_quota(),
        };
        if !(is_drained || (may_move && wants_move)) {
            return None;
        }
        let fit = group.liveness.fit_successors(group.node, group.is_outvoted, group.now);
        if preferred.is_some_and(|id| fit.contains(&id) && balancer.availability(id) == Availability::Ready) {
            return preferred;
        }
        if is_drained {
            return balancer.choose_successor(&fit);
        }
        // A new leader would begin the transfer anew.
        let is_sending = group.node.status().peers.iter().any(|peer| peer.state == PeerState::Snapshot);
        if context.settings.balances_leaders && !is_sending { balancer.take_quota(&fit) } else { None }
    }

    /// Takes an admin request. Returns the reply if it cannot be served.
    pub(super) fn check_placement_request(
        &mut self,
        group: &LedGroup<'_>,
        request: &Request,
    ) -> Option<Reply> {
        let member = request.member;
        let is_own = member == group.node.id();
        let balancer = &group.network.context().balancer;
        let is_drained = || match is_own {
            true => balancer.is_drained(),
            false => balancer.availability(member) == Availability::Drained,
        };
        match request.operation {
            Operation::TransferLeader if (group.is_outvoted)(member) => {
                return Some(Reply::Refused(format!("the state of member {member} has diverged")));
            }
            Operation::TransferLeader if is_drained() => {
                let why = format!("host {member} is drained: resume it first");
                // The report that another host was resumed may still be in flight.
                let may_wait = !is_own && self.placement.await_resume(member, group.now);
                return Some(if may_wait { Reply::Retry(why) } else { Reply::Refused(why) });
            }
            // The caller repeats its request until the new leader confirms it.
            Operation::TransferLeader if is_own => self.placement.set_pinned(true),
            Operation::PreferLeader => self.placement.set_pinned(false),
            _ => {}
        }
        None
    }
}
