//! Tasks that wait for a position in the log to be reached, such as tailing readers.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::sync::{Arc, Weak};
use std::task::{Wake, Waker};

use crate::util::sync::Futex;
use crate::wal::commit::waiter::{TaskSlot, UserCalls};

/// A waiting task's subscription, which any number of [`Subscribers`] may list. Dropping it frees
/// the task at once, and lets each list discard its entry.
#[derive(Debug)]
pub(crate) struct Subscriber(Arc<TaskSlot>);

impl Subscriber {
    /// A subscription that wakes `waker` once.
    #[must_use]
    pub(crate) fn new(waker: &Waker) -> Self {
        let slot = TaskSlot::default();
        slot.set(waker);
        Subscriber(Arc::new(slot))
    }
}

/// The subscription of a thread that blocks until it is woken.
#[derive(Debug)]
pub(crate) struct SleepingThread {
    signal: Arc<Signal>,
    subscriber: Subscriber,
}

/// Becomes 1 when the thread is woken.
#[derive(Debug, Default)]
struct Signal(Futex);

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.0.store(1);
        self.0.wake_one();
    }
}

impl SleepingThread {
    pub(crate) fn new() -> Self {
        let signal = Arc::new(Signal::default());
        let subscriber = Subscriber::new(&Waker::from(Arc::clone(&signal)));
        SleepingThread { signal, subscriber }
    }

    pub(crate) fn subscriber(&self) -> &Subscriber {
        &self.subscriber
    }

    /// Returns once the subscriber has been woken.
    pub(crate) fn sleep(&self) {
        while self.signal.0.load() == 0 {
            self.signal.0.wait_while(0);
        }
    }
}

/// Tasks that each wait for a monotonic counter, such as an LSN or an index, to pass a threshold.
#[derive(Debug, Default)]
pub(crate) struct Subscribers(BinaryHeap<Subscription>);

/// The lowest threshold is the greatest, so that it is at the top of the heap.
#[derive(Debug)]
struct Subscription {
    threshold: u64,
    task: Weak<TaskSlot>,
}

impl Ord for Subscription {
    fn cmp(&self, other: &Self) -> Ordering {
        other.threshold.cmp(&self.threshold)
    }
}

impl PartialOrd for Subscription {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Subscription {
    fn eq(&self, other: &Self) -> bool {
        self.threshold == other.threshold
    }
}

impl Eq for Subscription {}

impl Subscribers {
    /// Adds a task that waits until the counter exceeds `threshold`.
    pub(crate) fn add(&mut self, threshold: u64, task: &Subscriber) {
        if self.0.len() == self.0.capacity() {
            // Discard dropped subscriptions, and leave space for as many as remain, which amortizes
            // the cost.
            self.0.retain(|entry| entry.task.strong_count() > 0);
            self.0.reserve(self.0.len());
        }
        self.0.push(Subscription { threshold, task: Arc::downgrade(&task.0) });
    }

    /// Removes the tasks whose threshold is below `reached`.
    #[inline]
    pub(crate) fn take(&mut self, reached: u64) -> Wakeups {
        if !self.has_passed(reached) {
            return Wakeups(Vec::new());
        }
        self.take_some(reached)
    }

    #[inline]
    fn has_passed(&self, reached: u64) -> bool {
        self.0.peek().is_some_and(|lowest| lowest.threshold < reached)
    }

    #[inline(never)]
    fn take_some(&mut self, reached: u64) -> Wakeups {
        let mut passed = Vec::new();
        while self.has_passed(reached) {
            passed.extend(self.0.pop().and_then(|entry| entry.task.upgrade()));
        }
        Wakeups(passed)
    }

    /// Removes all tasks.
    pub(crate) fn take_all(&mut self) -> Wakeups {
        Wakeups(std::mem::take(&mut self.0).into_iter().filter_map(|entry| entry.task.upgrade()).collect())
    }

    /// Whether no task is waiting.
    #[must_use]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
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
