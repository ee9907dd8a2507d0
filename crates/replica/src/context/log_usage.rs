//! The bytes of entries that a host's groups keep in its log.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Default)]
pub(crate) struct LogUsage {
    bytes: AtomicU64,
    groups: AtomicU64,
}

/// One group's part of the [`LogUsage`], until it is dropped.
pub(crate) struct GroupUsage {
    host: Arc<LogUsage>,
    bytes: u64,
}

impl LogUsage {
    pub(crate) fn add_group(self: &Arc<Self>) -> GroupUsage {
        self.groups.fetch_add(1, Ordering::Relaxed);
        GroupUsage { host: Arc::clone(self), bytes: 0 }
    }

    pub(crate) fn groups(&self) -> u64 {
        self.groups.load(Ordering::Relaxed)
    }

    /// The bytes that a group may keep below its snapshot, and as many above it, so that the host
    /// stays within `limit`. While it does, a few busy groups may use what the others leave.
    pub(crate) fn allowance(&self, limit: u64) -> u64 {
        if self.bytes.load(Ordering::Relaxed) <= limit {
            return u64::MAX;
        }
        limit / 2 / self.groups().max(1)
    }
}

impl GroupUsage {
    pub(crate) fn set(&mut self, bytes: u64) {
        let change = bytes.wrapping_sub(std::mem::replace(&mut self.bytes, bytes));
        self.host.bytes.fetch_add(change, Ordering::Relaxed);
    }
}

impl Drop for GroupUsage {
    fn drop(&mut self) {
        self.set(0);
        self.host.groups.fetch_sub(1, Ordering::Relaxed);
    }
}
