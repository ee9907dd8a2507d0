//! A group as its leader sees it during one turn of the driver.

use std::sync::Arc;

use seawall::raft::Node;

use crate::health::liveness::Liveness;
use crate::identity::Credentials;
use crate::mailbox::Mailbox;
use crate::network::Network;
use crate::wire::metadata::Metadata;

pub(crate) struct LedGroup<'a> {
    pub(crate) node: &'a mut Node,
    pub(crate) network: &'a Arc<Network>,
    pub(crate) mailbox: &'a Mailbox,
    pub(crate) metadata: &'a Metadata,
    pub(crate) credentials: &'a Credentials,
    /// The other members.
    pub(crate) peers: &'a [u64],
    pub(crate) liveness: &'a Liveness,
    pub(crate) applied: u64,
    pub(crate) now: u64,
}

impl LedGroup<'_> {
    /// Whether every other member has the log up to this index.
    pub(super) fn have_all_stored(&self, index: u64) -> bool {
        self.node.status().peers.iter().all(|peer| peer.matched >= index || peer.id == self.node.id())
    }
}
