//! Lets threads whose block has just become durable come back with their next batch before the next block leaves.
//!
//! Writers that do nothing else are back within microseconds. Without this they would split into two halves, each waiting for the other one's sync.
//! The committer flushes for them: a caller that led would itself not be back.
//!
//! ```text
//!  sync of block 7   | wake 8 writers |.. they wait again ..| sync of block 8: all of them
//!                                      <-- the committer yields its processor
//! ```

use std::time::{Duration, Instant};

use super::flush::{Departure, Flusher};
use super::linger_backoff::Habit;
use super::pipeline::Pipeline;
use super::staging::{Rest, State};
use super::waiter::Waiters;
use crate::util::sync::atomic::Ordering;
use crate::util::sync::{has_passed, thread};

/// Who has not come back after so long has something else to do.
const MOMENT: Duration = Duration::from_micros(40);

impl Pipeline {
    /// Whether the committer flushes although threads wait: several of them, which then find each other in one block; or one that must not hang
    /// with its disk, as the committer has a deputy.
    #[inline]
    pub(super) fn is_left_to_committer(&self, state: &State) -> bool {
        self.options.threads && state.committer != Rest::Away && (state.is_crowded || state.next_is_limited())
    }

    /// Notes whether several threads, and nothing foreign, wait for this block, which is durable, and the next. Then the committer flushes for them, so
    /// that they find each other in one block. With a standby one thread counts as several: the committer flushes for it anyway.
    pub(super) fn note_crowd(&self, state: &mut State, done: &Waiters, durable: &Departure) {
        let leader = usize::from(durable.by == Flusher::Caller);
        let next = state.front_waiters().map_or(0, |next| next.threads());
        let are_several = leader + done.threads() + next > 1;
        let is_foreign = done.has_others() || self.options.observed.is_set();
        let is_allowed = state.habit.allows_committer();
        state.is_crowded = is_allowed && !is_foreign && (are_several || durable.segment.file.is_limited());
    }

    /// Number of times that a thread began to wait for its block.
    pub(super) fn waits_begun(&self) -> u64 {
        self.waits_begun.load(Ordering::Relaxed)
    }

    /// Waits while the threads that were woken come back to wait again, but no longer than `most`. Before they were woken, `before` waits had begun.
    pub(super) fn gather(&self, woken: usize, before: u64, most: Duration, habit: &mut Habit) {
        if woken == 0 || !habit.is_worth_it() {
            return;
        }
        let woken = woken as u64;
        let (mut now, mut seen) = (Instant::now(), 0);
        let (end, mut until) = (now + most, now + MOMENT);
        while seen < woken && !has_passed(until.min(end)) {
            thread::yield_now();
            let came = self.waits_begun() - before;
            let (new, yielded) = (came - seen, std::mem::replace(&mut now, Instant::now()));
            let theirs = MOMENT / 4 * u32::try_from(new).unwrap_or(u32::MAX);
            if now.duration_since(yielded) > theirs + 4 * MOMENT {
                // It was not they who had the processor. Others may keep it for longer than a sync takes.
                return habit.learn(false, true);
            }
            if new > 0 {
                // Without the last few the block may leave sooner.
                (seen, until) = (came, now + if 4 * came >= 3 * woken { MOMENT / 4 } else { MOMENT });
            }
        }
        habit.learn(2 * seen >= woken, false);
    }
}
