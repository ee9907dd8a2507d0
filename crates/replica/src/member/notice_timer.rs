//! Decides when a driver's members send the [commit notices](super::outbox) that they hold.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

const MIN_DELAY: Duration = Duration::from_millis(5);

/// The more groups are busy, the longer each waits for its next command. A notice costs its
/// followers about half as much as a command, so a fixed delay would add load to a loaded host.
const DELAY_PER_GROUP: Duration = Duration::from_micros(500);

pub(crate) struct NoticeTimer {
    max_delay: Duration,
    /// By the slot of each member that holds notices.
    deadlines: BTreeMap<usize, Instant>,
    next_check: Option<Instant>,
}

impl NoticeTimer {
    pub(crate) fn new(tick: Duration) -> NoticeTimer {
        NoticeTimer { max_delay: tick, deadlines: BTreeMap::new(), next_check: None }
    }

    pub(crate) fn next_check(&self) -> Option<Instant> {
        self.next_check
    }

    /// Starts the delay of a member, unless it is running.
    pub(crate) fn start(&mut self, slot: usize) {
        let others = u32::try_from(self.deadlines.len()).unwrap_or(u32::MAX);
        let delay = (MIN_DELAY + DELAY_PER_GROUP * others).min(self.max_delay);
        let deadline = *self.deadlines.entry(slot).or_insert_with(|| Instant::now() + delay);
        self.next_check.get_or_insert(deadline);
    }

    pub(crate) fn cancel(&mut self, slot: usize) {
        self.deadlines.remove(&slot);
    }

    /// Returns the slots of the members whose delay has passed.
    pub(crate) fn take_due(&mut self) -> Vec<usize> {
        let now = Instant::now();
        let due = self.deadlines.iter().filter(|(_, deadline)| **deadline <= now);
        let due: Vec<usize> = due.map(|(slot, _)| *slot).collect();
        due.iter().for_each(|slot| self.cancel(*slot));
        self.next_check = self.deadlines.values().min().copied();
        due
    }
}
