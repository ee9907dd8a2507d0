//! Limits the applied entries that all `ReadyLoop`s of a log keep between their checkpoints.
//!
//! A group's own interval does not bound the disk: ten thousand groups would keep 160 GiB. So a
//! group also takes a checkpoint once the log's groups together have applied [`BUDGET`] bytes since
//! its oldest entry without one. All entries that wait for a checkpoint are then among the last
//! `BUDGET` bytes. Slow and idle groups are the ones to pay, and a busy group keeps its interval,
//! on which depends how far its followers may lag.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const BUDGET: u64 = 1 << 30;

/// Bytes are counted in these steps, so that few applies write to the shared counter, and no group
/// takes a checkpoint for less.
const STEP: u64 = 16 << 10;

/// The bytes that the groups of one log have counted since it was opened.
#[derive(Debug, Default)]
pub(crate) struct EntryBudget(Arc<AtomicU64>);

impl EntryBudget {
    /// The share ends after half of the budget and this many 64ths of the other half, so that
    /// groups which have begun together do not all take their checkpoints together.
    pub(crate) fn share(&self, sixty_fourths: u64) -> BudgetShare {
        let limit = BUDGET / 128 * (64 + sixty_fourths);
        BudgetShare { counted: Arc::clone(&self.0), limit, bytes: 0, since: 0 }
    }
}

/// The bytes that one group keeps.
#[derive(Debug)]
pub(crate) struct BudgetShare {
    counted: Arc<AtomicU64>,
    limit: u64,
    bytes: u64,
    /// The value of `counted` before the first of `bytes`.
    since: u64,
}

impl BudgetShare {
    #[inline]
    pub(crate) fn set(&mut self, bytes: u64) {
        let bytes = bytes / STEP * STEP;
        if bytes > self.bytes {
            let before = self.counted.fetch_add(bytes - self.bytes, Ordering::Relaxed);
            if self.bytes == 0 {
                self.since = before;
            }
        }
        self.bytes = bytes;
    }

    /// Whether the group has kept its entries for too long.
    #[inline]
    pub(crate) fn is_exceeded(&self) -> bool {
        self.bytes > 0 && self.counted.load(Ordering::Relaxed) > self.since + self.limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_group_with_old_entries_needs_a_checkpoint() {
        let budget = EntryBudget::default();
        let [mut tiny, mut idle, mut busy] = [64; 3].map(|part| budget.share(part));
        tiny.set(STEP - 1);
        idle.set(STEP);
        for _ in 0..64 {
            assert!(!idle.is_exceeded());
            busy.set(0);
            busy.set(BUDGET / 64);
        }
        assert_eq!([&tiny, &idle, &busy].map(BudgetShare::is_exceeded), [false, true, false]);
        idle.set(0);
        idle.set(STEP);
        assert!(!idle.is_exceeded());
    }
}
