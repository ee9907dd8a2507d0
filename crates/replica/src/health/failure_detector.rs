//! Detects silent hosts for one driver, on behalf of all its quiescent groups.
//!
//! The detector counts the driver's own ticks, as Raft's election timer does, so a pause of this
//! process does not make the peers look silent.

use std::collections::BTreeMap;

use crate::network::Received;

/// A host is silent after this many ticks without a host heartbeat. That is one tick less than the
/// shortest election timeout, so that its followers wake in time for an election.
pub(crate) const SILENT_TICKS: u64 = 9;

#[derive(Default)]
pub(crate) struct FailureDetector(BTreeMap<u64, WatchedHost>);

#[derive(Default)]
struct WatchedHost {
    received: Received,
    /// The ticks since the last host heartbeat.
    silence: u64,
}

impl WatchedHost {
    fn epoch(&self) -> Option<u64> {
        (self.silence < SILENT_TICKS).then_some(self.received.epoch)
    }
}

impl FailureDetector {
    /// Advances by one tick. Returns whether [`FailureDetector::epoch`] has changed for any host.
    pub(crate) fn tick(&mut self, hosts: impl IntoIterator<Item = (u64, Received)>) -> bool {
        let mut has_changed = false;
        for (id, received) in hosts {
            let before = self.epoch(id);
            let host = self.0.entry(id).or_default();
            let is_heard = received.host_heartbeats != host.received.host_heartbeats;
            *host = WatchedHost { received, silence: if is_heard { 0 } else { host.silence + 1 } };
            has_changed |= host.epoch() != before;
        }
        has_changed
    }

    /// The epoch of a host's heartbeats, within which none was lost; `None` if the host is silent
    /// or unknown.
    pub(crate) fn epoch(&self, host: u64) -> Option<u64> {
        self.0.get(&host)?.epoch()
    }

    /// The ticks since a host's last host heartbeat.
    pub(crate) fn silence(&self, host: u64) -> u64 {
        self.0.get(&host).map_or(u64::MAX, |host| host.silence)
    }
}
