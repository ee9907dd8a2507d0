//! Tells a driver which of its groups have work.

use std::sync::Arc;
use std::task::{Wake, Waker};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The groups of a driver that have been woken, by their index (slot) in the driver's table.
#[derive(Debug, Default)]
pub(crate) struct Wakeups {
    woken: Mutex<Woken>,
    notify: Notify,
}

#[derive(Debug, Default)]
struct Woken {
    slots: Vec<usize>,
    /// By slot, whether it is in `slots`.
    is_woken: Vec<bool>,
    commands: Vec<BareCommand>,
}

pub(crate) type BareCommand = (usize, Vec<u8>, tokio::sync::oneshot::Sender<()>);

impl Wakeups {
    pub(crate) fn take_commands(&self, into: &mut Vec<BareCommand>) {
        std::mem::swap(&mut self.woken.lock().commands, into);
    }

    /// Waits until a group is woken.
    pub(crate) async fn wait(&self) {
        self.notify.notified().await;
    }

    /// Adds the slots of the woken groups to `slots`. Any later wakeup causes another turn.
    pub(crate) fn take(&self, slots: &mut Vec<usize>) {
        let woken = &mut *self.woken.lock();
        for slot in &woken.slots {
            if let Some(is_woken) = woken.is_woken.get_mut(*slot) {
                *is_woken = false;
            }
        }
        slots.append(&mut woken.slots);
    }
}

/// Wakes the driver for one group. Wakeups before the driver's next turn are coalesced.
#[derive(Debug)]
pub(crate) struct Wakeup {
    slot: usize,
    wakeups: Arc<Wakeups>,
}

impl Wakeup {
    pub(crate) fn new(slot: usize, wakeups: &Arc<Wakeups>) -> Arc<Wakeup> {
        let is_woken = &mut wakeups.woken.lock().is_woken;
        is_woken.resize(is_woken.len().max(slot + 1), false);
        Arc::new(Wakeup { slot, wakeups: Arc::clone(wakeups) })
    }

    /// The group's index in the driver's table.
    pub(crate) fn slot(&self) -> usize {
        self.slot
    }

    pub(crate) fn push(&self, command: Vec<u8>, reply: tokio::sync::oneshot::Sender<()>) {
        let mut woken = self.wakeups.woken.lock();
        woken.commands.push((self.slot, command, reply));
        let is_first = woken.commands.len() == 1;
        drop(woken);
        if is_first {
            self.wakeups.notify.notify_one();
        }
    }

    pub(crate) fn wake_driver(&self) {
        let mut woken = self.wakeups.woken.lock();
        if woken.is_woken.get_mut(self.slot).is_none_or(|is_woken| std::mem::replace(is_woken, true)) {
            return;
        }
        woken.slots.push(self.slot);
        let is_first = woken.slots.len() == 1;
        drop(woken);
        // A sync wakes all groups of its batch, and the driver takes them together.
        if is_first {
            self.wakeups.notify.notify_one();
        }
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
