//! Limits the applied entries that all `ReadyLoop`s of a log keep between their checkpoints.
//!
//! A group's own interval does not bound the disk: ten thousand groups would keep 160 GiB. So a
//! group may keep only as much as is still free in a common budget. As the budget fills, the groups
//! that keep the most are therefore the first to take a checkpoint, whether they are busy or idle.
//! A group may always keep an equal part, because idle groups that are never run free nothing.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const BUDGET: u64 = 1 << 30;

/// Bytes are counted in these steps, so that few applies write to the shared counter.
const STEP: u64 = 64 << 10;

/// The bytes that all shares of one log hold.
#[derive(Debug, Default)]
pub(crate) struct EntryBudget(Arc<AtomicU64>);

impl EntryBudget {
    pub(crate) fn share(&self) -> BudgetShare {
        BudgetShare { total: Arc::clone(&self.0), bytes: 0 }
    }
}

/// The bytes that one group holds.
#[derive(Debug)]
pub(crate) struct BudgetShare {
    total: Arc<AtomicU64>,
    bytes: u64,
}

impl BudgetShare {
    #[inline]
    pub(crate) fn set(&mut self, bytes: u64) {
        let bytes = bytes / STEP * STEP;
        if bytes != self.bytes {
            self.total.fetch_add(bytes.wrapping_sub(self.bytes), Ordering::Relaxed);
            self.bytes = bytes;
        }
    }

    /// Whether the group holds more than is free, and more than an equal part.
    #[inline]
    pub(crate) fn is_exceeded(&self) -> bool {
        let free = BUDGET.saturating_sub(self.total.load(Ordering::Relaxed));
        self.bytes > free && self.bytes > BUDGET / Arc::strong_count(&self.total) as u64
    }
}

impl Drop for BudgetShare {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn shares(budget: &EntryBudget, count: usize, bytes: u64) -> Vec<BudgetShare> {
        let mut shares: Vec<_> = (0..count).map(|_| budget.share()).collect();
        shares.iter_mut().for_each(|share| share.set(bytes));
        shares
    }

    #[test]
    fn a_busy_group_uses_what_the_others_leave() {
        let budget = EntryBudget::default();
        let _small = shares(&budget, 10_000, STEP);
        let mut busy = budget.share();
        busy.set(16 * MIB);
        assert!(!busy.is_exceeded());

        let large = shares(&budget, 24, 16 * MIB);
        assert!(busy.is_exceeded());
        drop(large);
        assert!(!busy.is_exceeded());
    }

    #[test]
    fn groups_that_are_never_run_leave_the_others_an_equal_part() {
        let budget = EntryBudget::default();
        let _idle = shares(&budget, 100, 15 * MIB);
        let mut busy = budget.share();
        busy.set(10 * MIB);
        assert!(!busy.is_exceeded());
        busy.set(11 * MIB);
        assert!(busy.is_exceeded());
    }
}
