//! Tasks that wait for an entry of a group.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::{Subscriber, Subscribers};

/// The tasks that wait until a group has an entry.
///
/// **Invariant.** A task is added while the group is read and has no such entry. So whoever appends it afterwards sees that there is one.
#[derive(Debug, Default)]
pub(super) struct Listeners {
    any: AtomicBool,
    tasks: Mutex<Subscribers>,
}

impl Listeners {
    pub(super) fn add(&self, index: u64, task: &Subscriber) {
        self.tasks.lock().add(index, task);
        self.any.store(true, Ordering::Relaxed);
    }

    /// Certain only for who holds the group's write lock.
    pub(super) fn are_any(&self) -> bool {
        self.any.load(Ordering::Relaxed)
    }

    /// Wakes those whose entry there is, now that the entries end at `end`.
    pub(super) fn tell(&self, end: impl FnOnce() -> u64) {
        let end = end();
        let mut tasks = self.tasks.lock();
        let passed = tasks.take(end);
        self.any.store(!tasks.is_empty(), Ordering::Relaxed);
        drop(tasks);
        passed.wake();
    }
}
