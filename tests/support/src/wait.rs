//! Waits for an event instead of a fixed time, so that a slow machine only makes a test slower.

use std::time::{Duration, Instant};

/// A timeout that no correct run should reach.
pub const DEADLINE: Duration = Duration::from_mins(1);

/// Polls `is_so` until it holds, and panics after [`DEADLINE`].
#[track_caller]
pub fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !is_so() {
        assert!(begun.elapsed() < DEADLINE, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(2));
    }
}
