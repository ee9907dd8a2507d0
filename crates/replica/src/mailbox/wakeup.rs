//! Tells a driver which of its groups have work.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Wake, Waker};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The groups of a driver that have been woken, by their index (slot) in the driver's table.
#[derive(Debug, Default)]
pub(crate) struct Wakeups {
    woken: Mutex<Vec<usize>>,
    notify: Notify,
}

impl Wakeups {
    /// Waits until a group is woken.
    pub(crate) async fn wait(&self) {
        self.notify.notified().await;
    }

    /// Moves the slots of the woken groups to `slots`.
    pub(crate) fn take(&self, slots: &mut Vec<usize>) {
        slots.append(&mut self.woken.lock());
    }
}

/// Wakes the driver for one group. Wakeups before the driver's next turn are coalesced.
#[derive(Debug)]
pub(crate) struct Wakeup {
    slot: usize,
    is_pending: AtomicBool,
    wakeups: Arc<Wakeups>,
}

impl Wakeup {
    pub(crate) fn new(slot: usize, wakeups: &Arc<Wakeups>) -> Arc<Wakeup> {
        Arc::new(Wakeup { slot, is_pending: AtomicBool::new(false), wakeups: Arc::clone(wakeups) })
    }

    /// The group's index in the driver's table.
    pub(crate) fn slot(&self) -> usize {
        self.slot
    }

    pub(crate) fn wake_driver(&self) {
        if self.enqueue() {
            self.wakeups.notify.notify_one();
        }
    }

    /// For the driver itself, when it is about to take a turn. A notification would cause a second,
    /// empty one.
    pub(crate) fn join_next_turn(&self) {
        self.enqueue();
    }

    /// Returns false if the group has been woken already.
    fn enqueue(&self) -> bool {
        let is_new = !self.is_pending.swap(true, Ordering::AcqRel);
        if is_new {
            self.wakeups.woken.lock().push(self.slot);
        }
        is_new
    }

    /// Called by the driver before it serves the group. Any later wakeup causes another turn.
    pub(crate) fn clear(&self) {
        // A swap also shows the driver the work of a waker that has found the group woken already.
        self.is_pending.swap(false, Ordering::AcqRel);
    }

    pub(crate) fn waker(self: &Arc<Self>) -> Waker {
        Waker::from(Arc::clone(self))
    }
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.wake_driver();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.wake_driver();
    }
}
