//! Which snapshot each group refers to: changed by batches, and held unchanged by a backup, which copies the log and the
//! files that it refers to.
//!
//! A change holds the lock until it has its place in the log. So it waits for a backup, for the duration of one sync; a
//! task does so without blocking its thread.

use std::task::{Context, Waker};

use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// See the module's documentation.
#[derive(Debug, Default)]
pub(in crate::raft) struct References {
    lock: RwLock<()>,
    /// Tasks that found the lock held by a backup.
    tasks: Mutex<Vec<Waker>>,
}

/// No group changes its snapshot while this exists.
#[derive(Debug)]
pub(crate) struct Unchanged<'a> {
    references: &'a References,
    guard: Option<RwLockWriteGuard<'a, ()>>,
}

impl References {
    pub(in crate::raft) fn change(&self) -> RwLockReadGuard<'_, ()> {
        self.lock.read()
    }

    pub(in crate::raft) fn try_change(&self) -> Option<RwLockReadGuard<'_, ()>> {
        self.lock.try_read()
    }

    /// For a task, which is woken if there is nothing.
    pub(in crate::raft) fn poll_change(&self, cx: &mut Context<'_>) -> Option<RwLockReadGuard<'_, ()>> {
        self.lock.try_read().or_else(|| {
            self.tasks.lock().push(cx.waker().clone());
            // If it was released before the push, this task was missed.
            self.lock.try_read()
        })
    }

    pub(in crate::raft) fn hold(&self) -> Unchanged<'_> {
        Unchanged { references: self, guard: Some(self.lock.write()) }
    }
}

impl Drop for Unchanged<'_> {
    fn drop(&mut self) {
        drop(self.guard.take());
        // A waker is foreign code: it is called without a lock.
        let tasks = std::mem::take(&mut *self.references.tasks.lock());
        tasks.into_iter().for_each(Waker::wake);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    #[test]
    fn a_task_that_found_it_held_is_woken_when_it_is_not() {
        let references = References::default();
        let count = Arc::new(Count::default());
        let waker = Waker::from(Arc::clone(&count));
        let mut cx = Context::from_waker(&waker);
        assert!(references.poll_change(&mut cx).is_some());
        let held = references.hold();
        assert!(references.try_change().is_none());
        assert!(references.poll_change(&mut cx).is_none());
        assert_eq!(count.0.load(Ordering::SeqCst), 0);
        drop(held);
        assert_eq!(count.0.load(Ordering::SeqCst), 1);
        assert!(references.poll_change(&mut cx).is_some());
    }
}
