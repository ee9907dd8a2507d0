//! Tasks and threads that wait for an entry of a group.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::wal::commit::{Subscriber, Subscribers};

/// The tasks that wait until a group has an entry.
///
/// **Invariant.** A task registers while it holds the group's read lock and the entry does not
/// exist. The thread that later appends the entry takes the write lock, so it sees the
/// registration.
#[derive(Debug, Default)]
pub(in crate::groups) struct EntryWaiters {
    any: AtomicBool,
    tasks: Mutex<Subscribers>,
    /// How often the group, as a stream, has discarded offsets since the log was opened. It changes
    /// under the group's write lock, together with the entries.
    rewinds: AtomicU64,
    /// The highest end that the stream had before one of these rewinds.
    end_before_rewinds: AtomicU64,
}

impl EntryWaiters {
    pub(in crate::groups) fn add(&self, index: u64, task: &Subscriber) {
        self.tasks.lock().add(index, task);
        self.any.store(true, Ordering::Relaxed);
    }

    /// Whether any task is waiting. Reliable only while the caller holds the group's write lock.
    pub(in crate::groups) fn are_any(&self) -> bool {
        self.any.load(Ordering::Relaxed)
    }

    pub(in crate::groups) fn rewinds(&self) -> u64 {
        self.rewinds.load(Ordering::Relaxed)
    }

    pub(in crate::groups) fn end_before_rewinds(&self) -> u64 {
        self.end_before_rewinds.load(Ordering::Relaxed)
    }

    /// Notes that the stream, which ends at the offset `end`, is about to discard offsets.
    pub(in crate::groups) fn count_rewind(&self, end: u64) {
        self.end_before_rewinds.fetch_max(end, Ordering::Relaxed);
        self.rewinds.fetch_add(1, Ordering::Relaxed);
    }

    /// Wakes the tasks that wait for an index below `end`, and all of them if it is `u64::MAX`.
    pub(in crate::groups) fn wake(&self, end: impl FnOnce() -> u64) {
        let end = end();
        let mut tasks = self.tasks.lock();
        let passed = if end == u64::MAX { tasks.take_all() } else { tasks.take(end) };
        self.any.store(!tasks.is_empty(), Ordering::Relaxed);
        drop(tasks);
        passed.wake();
    }
}
