//! The state of segment shrinking that is kept from one purge to the next.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::SegmentId;

#[derive(Debug, Default)]
pub(in crate::groups) struct Shrinking {
    is_allowed: AtomicBool,
    /// The live bytes of each segment at the last attempt to shrink it.
    attempts: Mutex<BTreeMap<SegmentId, u64>>,
    /// The bytes of all shrunk files that were written since the log was opened.
    written: AtomicU64,
}

impl Shrinking {
    pub(in crate::groups) fn allow(&self) {
        self.is_allowed.store(true, Ordering::Relaxed);
    }

    pub(in crate::groups) fn is_allowed(&self) -> bool {
        self.is_allowed.load(Ordering::Relaxed)
    }

    /// Whether enough of the segment has died since the last attempt. What keeps a segment from
    /// shrinking shows only once it has been read, and that must not happen in every purge.
    pub(in crate::groups) fn is_worth_trying(&self, segment: SegmentId, live: u64) -> bool {
        self.attempts.lock().get(&segment).is_none_or(|before| live < before / 2)
    }

    pub(in crate::groups) fn note_attempt(&self, segment: SegmentId, live: u64) {
        self.attempts.lock().insert(segment, live);
    }

    pub(in crate::groups) fn forget_below(&self, oldest: SegmentId) {
        let mut attempts = self.attempts.lock();
        *attempts = attempts.split_off(&oldest);
    }

    pub(in crate::groups) fn add_written(&self, bytes: u64) {
        self.written.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(in crate::groups) fn written(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }
}
