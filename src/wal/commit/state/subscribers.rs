//! Tasks that wait for a position in the log to be reached, such as tailing readers.

use std::sync::Arc;
use std::task::Context;

use crate::wal::commit::waiter::{TaskSlot, UserCalls};

/// A waiting task's subscription. Dropping it lets `Subscribers` discard the task's entry.
#[derive(Debug)]
pub(crate) struct Subscriber(Arc<TaskSlot>);

impl Subscriber {
    /// A subscription for the task that is polling.
    #[must_use]
    pub(crate) fn new(cx: &Context<'_>) -> Self {
        let slot = TaskSlot::default();
        slot.set(cx.waker());
        Subscriber(Arc::new(slot))
    }
}

/// Tasks that each wait for a monotonic counter, such as an LSN or an index, to pass a threshold.
#[derive(Debug, Default)]
pub(crate) struct Subscribers {
    /// The lowest threshold in `tasks`.
    lowest: u64,
    tasks: Vec<(u64, Arc<TaskSlot>)>,
}

impl Subscribers {
    /// Adds a task that waits until the counter exceeds `threshold`.
    pub(crate) fn add(&mut self, threshold: u64, task: &Subscriber) {
        if self.tasks.len() == self.tasks.capacity() {
            // Discard dropped subscriptions. Doing so only when the vector is full amortizes the
            // cost.
            self.tasks.retain(|(_, task)| Arc::strong_count(task) > 1);
        }
        self.lowest = if self.tasks.is_empty() { threshold } else { self.lowest.min(threshold) };
        self.tasks.push((threshold, Arc::clone(&task.0)));
    }

    /// Removes the tasks whose threshold is below `reached`.
    #[inline]
    pub(crate) fn take(&mut self, reached: u64) -> Wakeups {
        if self.tasks.is_empty() || self.lowest >= reached {
            return Wakeups(Vec::new());
        }
        self.take_some(reached)
    }

    fn take_some(&mut self, reached: u64) -> Wakeups {
        let passed = self.tasks.extract_if(.., |(threshold, _)| *threshold < reached);
        let passed = Wakeups(passed.map(|(_, task)| task).collect());
        self.lowest = self.tasks.iter().map(|(threshold, _)| *threshold).min().unwrap_or_default();
        passed
    }

    /// Removes all tasks.
    pub(crate) fn take_all(&mut self) -> Wakeups {
        Wakeups(std::mem::take(&mut self.tasks).into_iter().map(|(_, task)| task).collect())
    }

    /// Whether no task is waiting.
    #[must_use]
    pub(crate) fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }
}

/// Tasks to wake once no lock is held, because a waker is user code.
#[derive(Debug)]
#[must_use = "the tasks wait until they are woken"]
pub(crate) struct Wakeups(Vec<Arc<TaskSlot>>);

impl Wakeups {
    /// Wakes the tasks.
    pub(crate) fn wake(self) {
        UserCalls::wake(self.0);
    }

    pub(super) fn into_tasks(self) -> Vec<Arc<TaskSlot>> {
        self.0
    }
}
