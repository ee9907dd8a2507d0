//! Long work beside commits.
//!
//! The system lets a thread that computes go on until its next tick, for milliseconds, although a disk has answered another thread's commit meanwhile.
//! So work off the commit path gives up the processor between its steps.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// Others need not wait longer.
const MOST: Duration = Duration::from_micros(100);

/// Steps from one look at the clock to the next.
const STEPS: u32 = 16;

thread_local! {
    /// When this thread last gave way. Loops within loops share it.
    static LAST: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// The same items. Every now and then the next one comes after other threads have had the processor.
pub(crate) fn giving_way<I: IntoIterator>(items: I) -> impl Iterator<Item = I::Item> {
    let mut left = 1;
    items.into_iter().inspect(move |_| {
        left -= 1;
        if left == 0 {
            left = STEPS;
            give_way();
        }
    })
}

fn give_way() {
    let now = Instant::now();
    // At the end of a thread there is nothing to remember.
    let last = LAST.try_with(|last| last.replace(last.get().or(Some(now)))).ok().flatten();
    if last.is_some_and(|last| now.duration_since(last) >= MOST) {
        std::thread::yield_now();
        let _of_no_use_now = LAST.try_with(|last| last.set(Some(Instant::now())));
    }
}
