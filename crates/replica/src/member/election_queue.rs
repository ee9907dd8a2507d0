//! Limits the groups of a driver that are without a leader and awake.
//!
//! When thousands of groups lack a leader at once, elections beyond the hosts' capacity would time
//! out and begin again without end. So a member needs a *ticket* to run its election timer and to
//! campaign. The others are parked, and cost nothing but their answers to other members. A ticket
//! is returned when the election is over, so elections begin at the rate at which they end.

use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) struct Ticket {
    _counted: Arc<()>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Parked {
    /// The tick from which the member campaigns as soon as it has a ticket.
    pub(super) due: u64,
    pub(super) slot: usize,
}

pub(super) struct ElectionQueue {
    max_tickets: usize,
    /// Each ticket is a clone.
    tickets: Arc<()>,
    parked: BTreeSet<Parked>,
}

impl ElectionQueue {
    pub(super) fn new(max_tickets: usize) -> ElectionQueue {
        ElectionQueue { max_tickets, tickets: Arc::default(), parked: BTreeSet::new() }
    }

    fn has_ticket(&self) -> bool {
        Arc::strong_count(&self.tickets) <= self.max_tickets
    }

    fn is_due(&self, now: u64) -> bool {
        self.parked.first().is_some_and(|first| first.due <= now)
    }

    /// A ticket for a member that has not waited, unless others are due.
    pub(super) fn free_ticket(&self, now: u64) -> Option<Ticket> {
        (self.has_ticket() && !self.is_due(now)).then(|| self.ticket())
    }

    /// A ticket for the member that [`ElectionQueue::next_due`] has returned.
    pub(super) fn ticket(&self) -> Ticket {
        Ticket { _counted: Arc::clone(&self.tickets) }
    }

    pub(super) fn park(&mut self, member: Parked) {
        self.parked.insert(member);
    }

    /// The slot of the next member that may campaign. It may have found a leader meanwhile.
    pub(super) fn next_due(&mut self, now: u64) -> Option<usize> {
        (self.has_ticket() && self.is_due(now)).then(|| self.parked.pop_first())?.map(|parked| parked.slot)
    }
}
