//! Limits the groups of a driver that are without a leader and awake.
//!
//! When thousands of groups lack a leader at once, elections beyond the hosts' capacity would time
//! out and begin again without end. So a member needs a *permit* to run its election timer and to
//! campaign. The others are parked, and cost nothing but their answers to other members. A permit
//! is returned when the election is over, so elections begin at the rate at which they end.
//!
//! The number of permits is a congestion window. Every awake group adds heartbeats to the queues
//! between the hosts, so a number that suits fast hosts would make slow ones time out. The window
//! shrinks with each slow step, and grows with each quick one. A *step* is an election, or the
//! replication of one of the new leader's own entries.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::context::limits::Limits;

/// A step is slow if it takes this many ticks, which is half of the shortest election timeout.
const SLOW_STEP_TICKS: u64 = 5;

/// The permits that a slow step costs. It outweighs the group's other steps, which need only a
/// majority and so hide a single slow host.
const SLOW_STEP_COST: usize = 4;

/// The hosts count as congested for this many ticks after a slow step.
const CONGESTION_TICKS: u64 = 50;

pub(super) struct Permit {
    _counted: Arc<()>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Parked {
    /// The tick from which the member campaigns as soon as it has a permit.
    pub(super) due: u64,
    pub(super) slot: usize,
}

pub(super) struct ElectionQueue {
    window: usize,
    min_window: usize,
    max_window: usize,
    congested_ticks_left: u64,
    /// Each permit is a clone.
    permits: Arc<()>,
    parked: BTreeSet<Parked>,
}

impl ElectionQueue {
    pub(super) fn new(limits: &Limits) -> ElectionQueue {
        ElectionQueue {
            window: limits.max_elections,
            min_window: limits.min_elections,
            max_window: limits.max_elections,
            congested_ticks_left: 0,
            permits: Arc::default(),
            parked: BTreeSet::new(),
        }
    }

    /// Reopens the window after a storm.
    pub(super) fn tick(&mut self) {
        self.congested_ticks_left = self.congested_ticks_left.saturating_sub(1);
        if !self.is_congested() {
            self.grow();
        }
    }

    pub(super) fn is_congested(&self) -> bool {
        self.congested_ticks_left > 0
    }

    /// Takes a completed step. One that never completes shows an absent member, not congestion.
    pub(super) fn record_step(&mut self, ticks: u64) {
        if ticks < SLOW_STEP_TICKS {
            self.grow();
        } else {
            self.window = self.min_window.max(self.window.saturating_sub(SLOW_STEP_COST));
            self.congested_ticks_left = CONGESTION_TICKS;
        }
    }

    fn grow(&mut self) {
        self.window = self.max_window.min(self.window + 1);
    }

    fn has_permit(&self) -> bool {
        Arc::strong_count(&self.permits) <= self.window
    }

    fn is_due(&self, now: u64) -> bool {
        self.parked.first().is_some_and(|first| first.due <= now)
    }

    /// A permit for a member that has not waited, unless others are due.
    pub(super) fn free_permit(&self, now: u64) -> Option<Permit> {
        (self.has_permit() && !self.is_due(now)).then(|| self.permit())
    }

    /// A permit for the member that [`ElectionQueue::next_due`] has returned, or for a new leader.
    pub(super) fn permit(&self) -> Permit {
        Permit { _counted: Arc::clone(&self.permits) }
    }

    pub(super) fn park(&mut self, member: Parked) {
        self.parked.insert(member);
    }

    /// The slot of the next member that may campaign. It may have found a leader meanwhile.
    pub(super) fn next_due(&mut self, now: u64) -> Option<usize> {
        (self.has_permit() && self.is_due(now)).then(|| self.parked.pop_first())?.map(|parked| parked.slot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn free_permits(queue: &ElectionQueue) -> usize {
        let held: Vec<Permit> = std::iter::from_fn(|| queue.free_permit(0)).collect();
        held.len()
    }

    #[test]
    fn slow_steps_narrow_the_window_until_the_congestion_is_over() {
        let limits = Limits::DEFAULT;
        let mut queue = ElectionQueue::new(&limits);
        queue.record_step(SLOW_STEP_TICKS - 1);
        assert_eq!(free_permits(&queue), limits.max_elections);
        (0..100).for_each(|_| queue.record_step(SLOW_STEP_TICKS));
        (1..CONGESTION_TICKS).for_each(|_| queue.tick());
        assert_eq!(free_permits(&queue), limits.min_elections);
        (0..limits.max_elections).for_each(|_| queue.tick());
        assert_eq!(free_permits(&queue), limits.max_elections);
    }
}
