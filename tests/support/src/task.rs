//! A task for the tests of futures that are dropped while they wait.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};
use std::time::{Duration, Instant};

use crate::gated_disk::DEADLINE;

/// Stands for an executor's task, which lives as long as one of its wakers.
pub struct Task(Arc<Woken>);

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::SeqCst);
    }
}

impl Task {
    pub fn new() -> Task {
        Task(Arc::new(Woken(AtomicBool::new(false))))
    }

    /// Returns whether the future is ready.
    pub fn poll(&self, future: &mut (impl Future + Unpin)) -> bool {
        let waker = Waker::from(Arc::clone(&self.0));
        Pin::new(future).poll(&mut Context::from_waker(&waker)).is_ready()
    }

    pub fn poll_pending(&self, future: &mut (impl Future + Unpin)) {
        assert!(!self.poll(future), "the future does not wait");
    }

    pub fn was_woken(&self) -> bool {
        self.0.0.load(Ordering::SeqCst)
    }

    pub fn is_referenced(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    pub fn await_release(&self) {
        let deadline = Instant::now() + DEADLINE;
        while self.is_referenced() {
            assert!(Instant::now() < deadline, "the task is still referenced");
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

/// Polls a future that waits, drops it, and returns its task.
pub fn abandon(future: impl Future) -> Task {
    let task = Task::new();
    task.poll_pending(&mut Box::pin(future));
    task
}
