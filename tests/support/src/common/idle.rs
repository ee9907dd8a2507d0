//! Keeps a log's background threads from disturbing a test.

use std::time::{Duration, Instant};

use seawall::Wal;

/// Waits until the background work is done, so that the next disk calls are the caller's. At least
/// one segment must be sealed, because its footer is the last thing written after a rotation.
pub fn wait_until_idle(wal: &Wal) {
    assert!(wal.stats().rotations > 0, "no segment has ended");
    let begun = Instant::now();
    while wal.segments().iter().any(|s| s.sealed && wal.summary(s.id).unwrap().is_none()) {
        assert!(begun.elapsed() < Duration::from_mins(1), "a footer is missing");
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Repeats `attempt` until it returns `true`, for a test that expects a batch to stay unflushed.
///
/// The committer flushes whatever is staged whenever it runs, such as when it starts and when it
/// checks the log's files. That spoils one attempt, whereas a needless flush spoils all of them.
pub fn until_undisturbed(mut attempt: impl FnMut() -> bool) {
    assert!((0..50).any(|_| attempt()), "a deferred batch caused a sync in every attempt");
}
