//! The state that a log keeps between two decisions about its reserve.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use super::live_bound::LiveBound;
use crate::Wal;
use crate::groups::summary::changes::Changes;
use crate::groups::table::GroupTable;

#[derive(Debug, Default)]
pub(in crate::groups) struct ReserveLedger {
    /// The bytes that were promised to writes which may not have reached the log yet.
    claimed: AtomicU64,
    /// The size of the last write that was refused, or 1 if one was admitted since. It is 0 until
    /// the first decision.
    refused: AtomicU64,
    /// Whether a purge is relocating into the reserve, whose level is then lower than it will be.
    is_relocating: AtomicBool,
    /// Kept because computing it visits every group.
    bound: Mutex<LiveBound>,
    /// Whether `bound` was computed, so that batches must note their groups in `changed`.
    has_bound: AtomicBool,
    /// The groups that have changed since `bound` was updated. The commit lock is taken before it.
    changed: Mutex<HashSet<u64>>,
}

/// Keeps concurrent writes from counting on the same bytes of the reserve, until it is dropped.
pub(in crate::groups) struct Claim<'a> {
    ledger: &'a ReserveLedger,
    bytes: u64,
    /// The bytes of the claims that came first.
    pub(in crate::groups) earlier: u64,
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.ledger.claimed.fetch_sub(self.bytes, Ordering::AcqRel);
    }
}

impl ReserveLedger {
    /// Claim before reading the level: an earlier write is then in the claims, the level, or both.
    pub(in crate::groups) fn claim(&self, bytes: u64) -> Claim<'_> {
        let earlier = self.claimed.fetch_add(bytes, Ordering::AcqRel);
        Claim { ledger: self, bytes, earlier }
    }

    pub(in crate::groups) fn refused(&self) -> Option<u64> {
        Some(self.refused.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
    }

    pub(in crate::groups) fn set_refused(&self, block: u64) {
        self.refused.store(block.max(1), Ordering::Relaxed);
    }

    pub(in crate::groups) fn is_relocating(&self) -> bool {
        self.is_relocating.load(Ordering::Acquire)
    }

    pub(in crate::groups) fn while_relocating<T>(&self, relocate: impl FnOnce() -> T) -> T {
        self.is_relocating.store(true, Ordering::Release);
        let outcome = relocate();
        self.is_relocating.store(false, Ordering::Release);
        outcome
    }

    pub(in crate::groups) fn has_bound(&self) -> bool {
        self.has_bound.load(Ordering::Relaxed)
    }

    /// Notes a batch after it has been applied. If a new bound has missed its changes, the group's
    /// lock orders this call after the store to `has_bound`.
    #[inline]
    pub(in crate::groups) fn note_applied(&self, changes: &Changes) {
        if self.has_bound() {
            self.changed.lock().extend(changes.groups());
        }
    }

    /// Brings the bound up to date, and passes it to `read`.
    pub(in crate::groups) fn with_bound<T>(
        &self,
        wal: &Wal,
        table: &GroupTable,
        read: impl FnOnce(&LiveBound) -> T,
    ) -> T {
        let mut bound = self.bound.lock();
        let had_bound = self.has_bound.swap(true, Ordering::Relaxed);
        let changed = std::mem::take(&mut *self.changed.lock());
        if had_bound && bound.has_oldest_segment(wal) {
            bound.update(wal, table, changed);
        } else {
            *bound = LiveBound::of(wal, table);
        }
        read(&bound)
    }

    pub(in crate::groups) fn forget_bound(&self) {
        let mut bound = self.bound.lock();
        self.has_bound.store(false, Ordering::Relaxed);
        *bound = LiveBound::default();
    }
}
