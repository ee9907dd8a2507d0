//! Cooperative yielding for CPU-bound background work.
//!
//! The OS scheduler lets a busy thread run for its whole time slice, which lasts milliseconds, even
//! if another thread's fsync has completed meanwhile. Work off the commit path therefore yields the
//! CPU regularly, to keep commit latency low.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// The time between yields.
const INTERVAL: Duration = Duration::from_micros(100);

/// The number of items between clock reads.
const STEPS: u32 = 16;

thread_local! {
    /// When this thread last yielded. Nested loops share it.
    static LAST: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Wraps an iterator so that it periodically yields the CPU to other threads.
pub(crate) fn yielding<I: IntoIterator>(items: I) -> impl Iterator<Item = I::Item> {
    let mut left = 1;
    items.into_iter().inspect(move |_| {
        left -= 1;
        if left == 0 {
            left = STEPS;
            maybe_yield();
        }
    })
}

fn maybe_yield() {
    let now = Instant::now();
    // Thread-locals are unavailable while a thread exits; do not yield then.
    let last = LAST.try_with(|last| last.replace(last.get().or(Some(now)))).ok().flatten();
    if last.is_some_and(|last| now.duration_since(last) >= INTERVAL) {
        std::thread::yield_now();
        let _of_no_use_now = LAST.try_with(|last| last.set(Some(Instant::now())));
    }
}
