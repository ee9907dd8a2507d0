//! The other members of a group, and the connections that are kept open to them.

use std::sync::Arc;

use crate::network::{Interest, Network, Source};
use crate::wire::metadata::StoredAddresses;

#[derive(Default)]
pub(super) struct Peers {
    ids: Vec<u64>,
    connections: Vec<Interest>,
    /// The change counter of the network's addresses and versions, as of the last attempt to
    /// connect.
    network_generation: u64,
    /// The stored addresses that the network has been given.
    used_addresses: StoredAddresses,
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

    /// Gives the network those of the group's stored addresses that have changed.
    pub(super) fn use_addresses(&mut self, addresses: &StoredAddresses, network: &Arc<Network>) {
        for (id, stored) in addresses.iter() {
            if self.used_addresses.get(id) != Some(stored) {
                let source = if stored.is_update { Source::Replicated } else { Source::Fallback };
                network.set_address(*id, stored.address.clone(), source);
            }
        }
        self.used_addresses.clone_from(addresses);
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
