//! The peers that have lately answered with a replica that is not registered, for the status.

use std::collections::BTreeMap;

/// A candidate asks again within two election timeouts.
const VALID_TICKS: u64 = 50;

/// By member, the tick of its last announcement.
#[derive(Default)]
pub(super) struct UnregisteredPeers(BTreeMap<u64, u64>);

impl UnregisteredPeers {
    pub(super) fn record(&mut self, member: u64, now: u64) {
        self.0.retain(|_, tick| *tick + VALID_TICKS >= now);
        self.0.insert(member, now);
    }

    pub(super) fn members(&self, now: u64) -> Vec<u64> {
        self.0.iter().filter(|(_, tick)| **tick + VALID_TICKS >= now).map(|(member, _)| *member).collect()
    }
}
