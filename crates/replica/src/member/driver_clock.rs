//! The state that a driver advances at each tick, and that all its members share.

use std::sync::Arc;

use super::election_queue::ElectionQueue;
use super::heartbeat_backoff::RepeatBudget;
use crate::health::failure_detector::FailureDetector;
use crate::network::Network;

/// A driver's pools of election permits, each with its own queue.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pool {
    Members,
    /// Replicas without entries cannot campaign. Thousands of them wait for `init` at a first
    /// start, and must not keep the permits from the groups that are founded.
    EmptyReplicas,
}

/// A parked member whose turn has come.
pub(crate) struct Candidate {
    pub(crate) pool: Pool,
    pub(crate) slot: usize,
}

pub(crate) struct DriverClock {
    network: Arc<Network>,
    /// The driver's number on this host.
    driver: usize,
    now: u64,
    /// The ticks since this host's last heartbeat, which waits for its other drivers.
    own_silence: u64,
    hosts: FailureDetector,
    /// The change counter of the peers' addresses and versions, and the directory's incarnation.
    generations: [u64; 2],
    elections: ElectionQueue,
    empty_replicas: ElectionQueue,
    repeats: RepeatBudget,
}

impl DriverClock {
    pub(crate) fn new(network: Arc<Network>, driver: usize) -> DriverClock {
        DriverClock {
            elections: ElectionQueue::new(&network.context().settings.limits),
            empty_replicas: ElectionQueue::new(&network.context().settings.limits),
            repeats: RepeatBudget::new(0),
            network,
            driver,
            now: 0,
            own_silence: 0,
            hosts: FailureDetector::default(),
            generations: [0; 2],
        }
    }

    /// Returns whether something has changed that concerns quiescent members.
    pub(crate) fn tick(&mut self) -> bool {
        self.now += 1;
        self.elections.tick();
        self.own_silence = self.network.driver_ticked(self.driver);
        let context = self.network.context();
        self.repeats = RepeatBudget::new(context.settings.limits.repeated_heartbeats);
        let generations = [self.network.generation(), context.incarnations.incarnation()];
        let have_hosts_changed = self.hosts.tick(self.network.received_heartbeats());
        std::mem::replace(&mut self.generations, generations) != generations || have_hosts_changed
    }

    /// The ticks since the driver started.
    pub(crate) fn now(&self) -> u64 {
        self.now
    }

    /// The ticks for which another driver of this host has been blocked.
    pub(super) fn own_silence(&self) -> u64 {
        self.own_silence
    }

    pub(crate) fn hosts(&self) -> &FailureDetector {
        &self.hosts
    }

    pub(super) fn elections(&mut self, pool: Pool) -> &mut ElectionQueue {
        match pool {
            Pool::Members => &mut self.elections,
            Pool::EmptyReplicas => &mut self.empty_replicas,
        }
    }

    pub(super) fn repeats(&mut self) -> &mut RepeatBudget {
        &mut self.repeats
    }

    pub(crate) fn next_candidate(&mut self) -> Option<Candidate> {
        let now = self.now;
        let next_in = |pool| Some(Candidate { pool, slot: self.elections(pool).next_due(now)? });
        [Pool::Members, Pool::EmptyReplicas].into_iter().find_map(next_in)
    }
}
