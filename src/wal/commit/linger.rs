//! Linger: after a flush, the committer briefly waits for the woken writers to submit again.
//!
//! Writers in a tight loop submit again within microseconds. Without the delay they would split
//! into two groups, each waiting for the other's sync. The committer leads in this mode, because a
//! caller that led could not submit its own next batch.
//!
//! ```text
//!  sync of block 7   | wake 8 writers |.. they submit again ..| sync of block 8: all 8 writers
//!                                      <-- the committer yields the CPU
//! ```

use std::time::{Duration, Instant};

use crate::util::sync::atomic::{AtomicU64, Ordering};
use crate::util::sync::{has_passed, thread};

/// A woken writer that has not submitted again after this long is assumed to be busy with something
/// else.
const WINDOW: Duration = Duration::from_micros(40);

/// Each time the committer lingers for writers in vain, the backoff (the number of blocks flushed
/// without lingering) doubles, up to this many blocks.
const MAX_BACKOFF: u32 = 1024;

/// The minimum backoff, in blocks, when other threads compete for the CPU.
const BUSY_BACKOFF: u32 = 64;

/// Counts the times that any thread has begun to wait for a block to become durable. Readable
/// without a lock.
#[derive(Debug, Default)]
pub(super) struct WaitCounter(AtomicU64);

impl WaitCounter {
    /// Adds one. The caller must hold the commit lock, so no atomic read-modify-write is needed.
    #[inline]
    pub(super) fn increment(&self) {
        self.0.store(self.get() + 1, Ordering::Relaxed);
    }

    #[inline]
    pub(super) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Yields while the `woken` threads come back to wait for the next block, for at most `limit`.
/// `before` is the value of `waits` before they were woken.
pub(super) fn linger(waits: &WaitCounter, before: u64, woken: usize, limit: Duration, backoff: &mut Backoff) {
    if woken == 0 || !backoff.should_linger() {
        return;
    }
    let woken = woken as u64;
    let mut now = Instant::now();
    let mut seen = 0;
    let end = now + limit;
    let mut until = now + WINDOW;
    while seen < woken && !has_passed(until.min(end)) {
        thread::yield_now();
        let returned = waits.get() - before;
        let new = returned - seen;
        let yielded_at = std::mem::replace(&mut now, Instant::now());
        let used_by_writers = WINDOW / 4 * u32::try_from(new).unwrap_or(u32::MAX);
        if now.duration_since(yielded_at) > used_by_writers + 4 * WINDOW {
            // Unrelated threads got the CPU, and they may keep it for longer than a sync takes.
            return backoff.record(Outcome::CpusBusy);
        }
        if new > 0 {
            // Once three quarters of the woken writers are waiting again, wait less for the
            // stragglers.
            seen = returned;
            until = now + if 4 * returned >= 3 * woken { WINDOW / 4 } else { WINDOW };
        }
    }
    backoff.record(if 2 * seen >= woken { Outcome::WritersReturned } else { Outcome::TooFewReturned });
}

/// How a linger has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    WritersReturned,
    TooFewReturned,
    CpusBusy,
}

/// Exponential backoff that suspends lingering while too few writers submit again in time, or the
/// CPUs are busy.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Backoff {
    /// The number of blocks until the next linger.
    remaining: u32,
    /// The length of the last backoff, in blocks.
    length: u32,
    /// The last linger found the CPUs busy with other threads.
    is_busy: bool,
}

impl Backoff {
    /// Counts a durable block. Returns whether the committer may lead the next flush for waiting
    /// threads: on a busy machine, each extra thread that takes part in a flush delays it.
    pub(super) fn tick(&mut self) -> bool {
        self.remaining = self.remaining.saturating_sub(1);
        self.remaining == 0 || !self.is_busy
    }

    fn should_linger(&self) -> bool {
        self.remaining == 0
    }

    fn record(&mut self, outcome: Outcome) {
        let is_busy = outcome == Outcome::CpusBusy;
        let longer = (self.length * 2).clamp(if is_busy { BUSY_BACKOFF } else { 2 }, MAX_BACKOFF);
        self.length = if outcome == Outcome::WritersReturned { self.length / 2 } else { longer };
        self.remaining = self.length;
        self.is_busy = is_busy;
    }
}

#[cfg(all(test, not(shuttle)))]
mod tests {
    use super::*;

    /// Simulates 1000 blocks in which every linger has the given outcome. Returns the number of
    /// lingers, and the number of blocks that the committer may lead.
    fn simulate(backoff: &mut Backoff, outcome: Outcome) -> (usize, usize) {
        let mut lingers = 0;
        let mut allowed = 0;
        for _ in 0..1000 {
            allowed += usize::from(backoff.tick());
            if backoff.should_linger() {
                backoff.record(outcome);
                lingers += 1;
            }
        }
        (lingers, allowed)
    }

    #[test]
    fn lingering_backs_off_while_it_does_not_pay() {
        let mut backoff = Backoff::default();
        assert_eq!(simulate(&mut backoff, Outcome::WritersReturned), (1000, 1000));
        assert_eq!(simulate(&mut backoff, Outcome::TooFewReturned), (9, 1000));
        let mut backoff = Backoff::default();
        assert_eq!(simulate(&mut backoff, Outcome::CpusBusy), (5, 5));
        // Lingering resumes once the machine has been quiet for a while.
        let [_, _, _, last] = [(); 4].map(|()| simulate(&mut backoff, Outcome::WritersReturned));
        assert_eq!(last, (1000, 1000));
    }
}
