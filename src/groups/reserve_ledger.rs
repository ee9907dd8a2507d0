//! The state that a log keeps between two decisions about its reserve.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::live_bound::LiveBound;

#[derive(Debug, Default)]
pub(super) struct ReserveLedger {
    /// The bytes that were promised to writes which may not have reached the log yet.
    claimed: AtomicU64,
    /// The block of the last batch that was refused, or 0 if one was admitted since.
    refused: AtomicU64,
    /// Kept because computing it visits every group and key.
    bound: Mutex<Option<Arc<LiveBound>>>,
}

/// Keeps concurrent writes from counting on the same bytes of the reserve, until it is dropped.
pub(super) struct Claim<'a> {
    ledger: &'a ReserveLedger,
    bytes: u64,
    /// The bytes of the claims that came first.
    pub(super) earlier: u64,
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.ledger.claimed.fetch_sub(self.bytes, Ordering::AcqRel);
    }
}

impl ReserveLedger {
    /// Claim before reading the level: an earlier write is then in the claims, the level, or both.
    pub(super) fn claim(&self, bytes: u64) -> Claim<'_> {
        let earlier = self.claimed.fetch_add(bytes, Ordering::AcqRel);
        Claim { ledger: self, bytes, earlier }
    }

    pub(super) fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }

    pub(super) fn set_refused(&self, block: u64) {
        self.refused.store(block, Ordering::Relaxed);
    }

    pub(super) fn bound(&self) -> Option<Arc<LiveBound>> {
        self.bound.lock().clone()
    }

    pub(super) fn set_bound(&self, bound: Option<Arc<LiveBound>>) {
        *self.bound.lock() = bound;
    }
}
