//! Spaces the heartbeats for a follower that has not answered the last one.
//!
//! Thousands of awake groups produce more heartbeats than a slow host can read. Its backlog would
//! grow without end, and keep those groups awake. So a driver repeats only a few unanswered
//! heartbeats at each tick, and the others at longer intervals.

/// The ticks between the heartbeats that are always sent, at first and later. A follower survives
/// the loss of two, and no gap reaches an election timeout, which identity checks rely on.
const FIRST_INTERVAL_TICKS: u64 = 4;
const LATER_INTERVAL_TICKS: u64 = 8;

/// The further heartbeats that a driver may repeat in this tick.
pub(super) struct RepeatBudget(usize);

impl RepeatBudget {
    pub(super) fn new(heartbeats: usize) -> RepeatBudget {
        RepeatBudget(heartbeats)
    }

    fn take(&mut self) -> bool {
        self.0.checked_sub(1).map(|left| self.0 = left).is_some()
    }
}

#[derive(Default)]
pub(super) struct HeartbeatBackoff(Vec<UnansweredHeartbeats>);

struct UnansweredHeartbeats {
    follower: u64,
    /// The heartbeats that were due since the first one.
    repeats: u64,
}

impl HeartbeatBackoff {
    /// Takes a heartbeat that is due. Returns whether to send it.
    pub(super) fn admit(&mut self, follower: u64, budget: &mut RepeatBudget) -> bool {
        let Some(unanswered) = self.0.iter_mut().find(|unanswered| unanswered.follower == follower) else {
            self.0.push(UnansweredHeartbeats { follower, repeats: 0 });
            return true;
        };
        unanswered.repeats += 1;
        unanswered.repeats == FIRST_INTERVAL_TICKS
            || unanswered.repeats.is_multiple_of(LATER_INTERVAL_TICKS)
            || budget.take()
    }

    pub(super) fn record_answer(&mut self, follower: u64) {
        self.0.retain(|unanswered| unanswered.follower != follower);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beyond_the_budget_heartbeats_are_spaced_until_the_follower_answers() {
        let mut backoff = HeartbeatBackoff::default();
        let mut budget = RepeatBudget::new(2);
        let sent: Vec<u64> = (0..30).filter(|_| backoff.admit(2, &mut budget)).collect();
        assert_eq!(sent, [0, 1, 2, 4, 8, 16, 24]);
        assert!(backoff.admit(3, &mut budget));
        backoff.record_answer(2);
        assert!(backoff.admit(2, &mut budget));
        assert!(!backoff.admit(3, &mut budget));
    }
}
