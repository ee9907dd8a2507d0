//! The other members of a group, and the connections that are kept open to them.

use crate::network::{Interest, Network};

#[derive(Default)]
pub(super) struct Peers {
    ids: Vec<u64>,
    connections: Vec<Interest>,
    /// The change counter of the network's addresses and versions, as of the last attempt to
    /// connect.
    network_generation: u64,
}

impl Peers {
    pub(super) fn ids(&self) -> &[u64] {
        &self.ids
    }

    pub(super) fn contains(&self, id: u64) -> bool {
        self.ids.contains(&id)
    }

    pub(super) fn set(&mut self, ids: Vec<u64>, network: &Network) {
        self.ids = ids;
        self.connect(network);
    }

    /// Connects to the peers whose addresses have become known.
    pub(super) fn connect_to_missing(&mut self, network: &Network) {
        if self.connections.len() < self.ids.len() && self.network_generation != network.generation() {
            self.connect(network);
        }
    }

    fn connect(&mut self, network: &Network) {
        self.network_generation = network.generation();
        self.connections = self.ids.iter().filter_map(|id| network.keep_connected(*id)).collect();
    }
}
