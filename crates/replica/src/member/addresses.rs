//! Keeps a group's stored addresses, and the peers' knowledge of them, current.

use std::sync::Arc;

use seawall::raft::Node;

use super::outbox::Outbox;
use crate::health::failure_detector::FailureDetector;
use crate::health::liveness::ACTIVE_TICKS;
use crate::identity::Identity;
use crate::network::{Network, Source};
use crate::wire::admin_request::{Operation, Request};
use crate::wire::frame::Body;
use crate::wire::heartbeat::HeartbeatKind;
use crate::wire::metadata::StoredAddresses;

/// A member's view of its group's addresses.
pub(super) struct GroupAddresses<'a> {
    pub(super) stored: &'a StoredAddresses,
    pub(super) node: &'a Node,
    pub(super) identity: &'a Identity,
    pub(super) peers: &'a [u64],
    pub(super) network: &'a Arc<Network>,
    pub(super) outbox: &'a Outbox,
    pub(super) is_leader: bool,
    pub(super) is_quiescent: bool,
}

/// Takes a request that `sender` has sent to a member which does not lead.
pub(super) fn learn_address(network: &Arc<Network>, sender: u64, request: Request) {
    if request.operation == Operation::SetAddress
        && request.member == sender
        && let Some(address) = request.address
    {
        network.set_address(sender, address, Source::Replicated);
    }
}

fn set_address(member: u64, address: String) -> Request {
    Request { address: Some(address), ..Request::new(Operation::SetAddress, member) }
}

impl GroupAddresses<'_> {
    /// Whether the stored addresses may be those of another cluster: this replica is from a backup,
    /// and the group has another address for its member than this host has.
    pub(super) fn are_foreign(&self) -> bool {
        if !self.identity.is_inherited() || self.stored.is_empty() {
            return false;
        }
        let own = self.node.id();
        let stored = self.stored.get(&own).map(|stored| &stored.address);
        stored != self.network.address(own).as_ref()
    }

    pub(super) fn maintain(&self, hosts: &FailureDetector, now: u64) {
        // A quiescent member skips most ticks.
        if !now.is_multiple_of(ACTIVE_TICKS) && !self.is_quiescent {
            return;
        }
        match self.node.leader() {
            Some(_) if self.is_leader => {
                self.tell_own_address(hosts);
                self.call_silent_peers(hosts);
            }
            Some(leader) if now.is_multiple_of(ACTIVE_TICKS) => self.correct_leaders_address(leader),
            _ => {}
        }
    }

    /// The leader corrects the stored addresses of its peers, but cannot know where it is reached.
    fn correct_leaders_address(&self, leader: u64) {
        if let Some(stored) = self.stored.get(&leader)
            && let Some(address) = self.network.confirmed_address(leader).filter(|it| *it != stored.address)
        {
            let request = set_address(leader, address);
            drop(self.network.request(leader, self.node.group(), self.outbox.stamp_for(leader), request));
        }
    }

    /// A peer that has missed the entry with the leader's new address cannot answer, and so would
    /// never be sent that entry.
    fn tell_own_address(&self, hosts: &FailureDetector) {
        let own = self.node.id();
        let Some(stored) = self.stored.get(&own).filter(|stored| stored.is_update) else {
            return;
        };
        for peer in self.reached_but_silent(hosts) {
            if self.network.address(own).as_ref() == Some(&stored.address) {
                let request = set_address(own, stored.address.clone());
                self.outbox.send(peer, Body::AdminRequest { number: 0, request });
            }
        }
    }

    /// A quiescent leader takes a silent host for down. But that host may only lack the leader's
    /// address, which it accepts along with a frame of the group.
    fn call_silent_peers(&self, hosts: &FailureDetector) {
        if self.is_quiescent {
            for peer in self.reached_but_silent(hosts) {
                self.outbox.send_heartbeat(peer, HeartbeatKind::Request, self.node.term(), 0);
            }
        }
    }

    fn reached_but_silent(&self, hosts: &FailureDetector) -> impl Iterator<Item = u64> {
        let peers = self.peers.iter().copied();
        peers.filter(|peer| hosts.epoch(*peer).is_none() && self.network.error(*peer).is_none())
    }
}
