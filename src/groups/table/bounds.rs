//! A copy of a group's first and end index that can be read without the group's lock. Raft asks for
//! them dozens of times for each entry.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The values change only under the group's write lock. A reader without that lock may see the
/// first index of one batch and the end of another, as it would between two locked reads.
#[derive(Debug, Default)]
pub(crate) struct Bounds {
    first: AtomicU64,
    end: AtomicU64,
    is_gone: AtomicBool,
}

impl Bounds {
    #[inline]
    pub(super) fn set(&self, first: u64, end: u64, is_gone: bool) {
        self.is_gone.store(is_gone, Ordering::Release);
        // The end comes first, so that a batch which raises both never shows it below the start.
        self.end.store(end, Ordering::Release);
        self.first.store(first, Ordering::Release);
    }

    #[inline]
    pub(crate) fn first_index(&self) -> u64 {
        self.first.load(Ordering::Acquire)
    }

    #[inline]
    pub(crate) fn end_index(&self) -> u64 {
        self.end.load(Ordering::Acquire)
    }

    #[inline]
    pub(crate) fn is_gone(&self) -> bool {
        self.is_gone.load(Ordering::Acquire)
    }
}
