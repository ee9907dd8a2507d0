//! A group as its leader sees it during one turn of the driver.

use std::sync::Arc;

use seawall::raft::Node;

use crate::health::liveness::Liveness;
use crate::identity::{Action, Identity, IdentityEvent, PeerFacts, RaftFacts};
use crate::mailbox::Mailbox;
use crate::network::Network;
use crate::util::fork::fork_term;
use crate::wire::metadata::Metadata;

pub(crate) struct LedGroup<'a> {
    pub(crate) node: &'a mut Node,
    pub(crate) network: &'a Arc<Network>,
    pub(crate) mailbox: &'a Mailbox,
    pub(crate) metadata: &'a Metadata,
    pub(crate) identity: &'a mut Identity,
    pub(crate) liveness: &'a Liveness,
    /// Whether a member's digest differs from that of a majority.
    pub(crate) is_outvoted: &'a dyn Fn(u64) -> bool,
    /// Whether the stored addresses may be those of the cluster that this one is a copy of.
    pub(crate) has_foreign_addresses: bool,
    pub(crate) is_stopping: bool,
    pub(crate) applied: u64,
    pub(crate) now: u64,
}

impl LedGroup<'_> {
    /// Passes one of the leader's own events to the identity, and returns the resulting action.
    pub(super) fn tell_identity(&mut self, event: IdentityEvent<'_>) -> Option<Action> {
        let facts = RaftFacts {
            last_index: self.node.last_index(),
            applied: self.applied,
            members_index: self.node.conf_state_index(),
            has_entries_to_apply: self.node.has_entries_to_apply(),
            leader: self.node.leader(),
            is_quiescent: false,
            is_leaving: false,
            fork_term: fork_term(self.node),
        };
        let mut actions = Vec::new();
        self.identity.step(event, facts, &mut actions);
        debug_assert!(actions.len() <= 1, "{actions:?}");
        actions.pop()
    }

    pub(super) fn peer_facts(&self) -> Vec<PeerFacts> {
        let voters = self.node.conf_state().voters;
        let peers = self.node.status().peers.into_iter().filter(|peer| peer.id != self.node.id());
        peers
            .map(|peer| PeerFacts {
                member: peer.id,
                is_voter: voters.contains(&peer.id),
                matched: peer.matched,
                is_active: self.liveness.is_active(peer.id, self.now),
            })
            .collect()
    }
}
