//! A point in time whose age includes a suspend of the machine.

use std::time::{Duration, SystemTime};

use tokio::time::Instant;

/// Readings of both clocks. The monotonic clock stands still while the machine is suspended, and
/// the wall clock can be set back, so only the larger of the two ages is safe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Timestamp {
    monotonic: Instant,
    wall: SystemTime,
}

impl Timestamp {
    pub(crate) fn now() -> Timestamp {
        Timestamp { monotonic: Instant::now(), wall: SystemTime::now() }
    }

    /// The time since this point, or [`Duration::MAX`] if the wall clock was set back to before
    /// this point.
    pub(crate) fn age(self) -> Duration {
        self.wall.elapsed().unwrap_or(Duration::MAX).max(self.monotonic.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_suspend_counts_and_a_clock_that_is_set_back_does_not() {
        let now = Timestamp::now();
        let hour = Duration::from_hours(1);
        assert!(now.age() < hour);
        assert!(Timestamp { wall: now.wall - hour, ..now }.age() >= hour);
        assert!(Timestamp { wall: now.wall + hour, ..now }.age() >= hour);
        tokio::time::advance(hour).await;
        assert!(now.age() >= hour);
    }
}
