//! When the threads of a log have nothing left to do.

use std::time::{Duration, Instant};

use seawall::Wal;

/// Waits until they have done what is due, so that the next disk calls are the caller's. A segment must have ended: its footer is the last that is
/// written when the next one has begun.
pub fn until_at_rest(wal: &Wal) {
    assert!(wal.stats().rotations > 0, "no segment has ended");
    let begun = Instant::now();
    while wal.segments().iter().any(|s| s.sealed && wal.summary(s.id).unwrap().is_none()) {
        assert!(begun.elapsed() < Duration::from_secs(60), "a footer is missing");
        std::thread::sleep(Duration::from_millis(1));
    }
}
