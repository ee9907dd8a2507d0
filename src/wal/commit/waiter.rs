//! The threads, tasks and callbacks that wait for a block to become durable.
//!
//! Blocked threads wait at the block's *gate*, a futex that they share, so one system call wakes
//! exactly the threads whose block became durable. A gate can also promote one of them to flush
//! leader, and that thread must then flush or hand leadership over.
//!
//! ```text
//!              block is durable
//!  WAITING ---------------------> DONE      all threads continue
//!   |   ^  \--- log poisoned ---> FAILED    all threads continue
//!   |   |
//!   v   |  claimed by exactly one thread, which becomes the leader
//!   LEAD
//! ```
//!
//! **Invariant.** Only the flush leader stores `LEAD`, and only at a gate with a waiting thread
//! that has not been promoted yet. Some thread always claims it, because these three transitions
//! are the only ways to leave a gate.

use std::any::Any;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::task::Waker;

use thin_vec::ThinVec;

use crate::error::{Error, Result};
use crate::lsn::BatchLsns;
use crate::util::sync::{Futex, Mutex};

/// Why a blocked thread was woken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// Its block is durable.
    Done,
    /// The log is poisoned.
    Failed,
    /// It is the flush leader now.
    Lead,
}

const WAITING: u32 = 0;
const LEAD: u32 = 1;
const DONE: u32 = 2;
const FAILED: u32 = 3;

/// The futex on which threads wait for one block.
#[derive(Debug, Default)]
pub(crate) struct Gate(Futex);

impl Gate {
    /// Waits until the block is durable, the log is poisoned, or this thread is chosen to lead the
    /// flush.
    pub(super) fn wait(&self) -> Outcome {
        loop {
            match self.0.load() {
                DONE => return Outcome::Done,
                FAILED => return Outcome::Failed,
                LEAD if self.0.replace(LEAD, WAITING) => return Outcome::Lead,
                LEAD => {}
                _ => self.0.wait_while(WAITING),
            }
        }
    }

    /// Promotes one waiting thread to flush leader. Does nothing if the log has been poisoned
    /// meanwhile, because all waiting threads have been woken then.
    pub(super) fn promote_one(&self) {
        if self.0.replace(WAITING, LEAD) {
            self.0.wake_one();
        }
    }

    fn open(&self, state: u32) {
        self.0.store(state);
        self.0.wake_all();
    }
}

/// Holds a future's waker. The slot is registered once and updated at each poll.
#[derive(Debug, Default)]
pub(crate) struct TaskSlot(Mutex<Option<Waker>>);

impl TaskSlot {
    pub(super) fn set(&self, waker: &Waker) {
        let mut slot = self.0.lock();
        match &mut *slot {
            Some(old) => old.clone_from(waker),
            none => *none = Some(waker.clone()),
        }
    }

    pub(super) fn wake(&self) {
        // Unlock before waking: a waker is user code and may poll immediately.
        let waker = self.0.lock().take();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Whether the slot's future is gone, and dropping the slot runs no user code.
    fn is_abandoned(self: &Arc<Self>) -> bool {
        Arc::strong_count(self) == 1 && self.0.lock().is_none()
    }
}

/// A future's share of a [`TaskSlot`]. Dropping it frees the task, even while a block lists the
/// slot and the disk stalls.
#[derive(Debug, Default)]
pub(super) struct OwnedSlot(pub(super) Arc<TaskSlot>);

impl Drop for OwnedSlot {
    fn drop(&mut self) {
        // Any other holder of the lock is taking the waker. In a forked child, it would never
        // unlock.
        let waker = self.0.0.try_lock().and_then(|mut waker| waker.take());
        drop(waker);
    }
}

/// The application's completion callback for one batch. It is called exactly once.
pub(super) struct Callback {
    lsns: BatchLsns,
    call: Box<dyn FnOnce(Result<BatchLsns>) + Send>,
}

impl fmt::Debug for Callback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Callback").field("lsns", &self.lsns).finish_non_exhaustive()
    }
}

impl Callback {
    pub(super) fn new(lsns: BatchLsns, call: Box<dyn FnOnce(Result<BatchLsns>) + Send>) -> Self {
        Callback { lsns, call }
    }

    fn call(self, outcome: Result<()>) {
        let Callback { lsns, call } = self;
        call(outcome.map(|()| lsns));
    }
}

/// Runs a series of user callbacks. If one panics, the rest still run, and then the first panic
/// resumes.
#[derive(Default)]
pub(super) struct UserCalls(Option<Box<dyn Any + Send>>);

impl UserCalls {
    fn call(&mut self, user_code: impl FnOnce()) {
        if let Err(panic) = catch_unwind(AssertUnwindSafe(user_code)) {
            self.0.get_or_insert(panic);
        }
    }

    /// Wakes tasks. The caller must not hold a lock.
    #[inline]
    pub(super) fn wake(tasks: Vec<Arc<TaskSlot>>) {
        if !tasks.is_empty() {
            Self::wake_all(&tasks);
        }
    }

    fn wake_all(tasks: &[Arc<TaskSlot>]) {
        let mut calls = UserCalls::default();
        tasks.iter().for_each(|task| calls.call(|| task.wake()));
        calls.finish();
    }

    /// Resumes the first panic, unless the thread is unwinding already.
    fn finish(self) {
        if let Some(panic) = self.0.filter(|_| !std::thread::panicking()) {
            resume_unwind(panic);
        }
    }
}

/// All waiters for one block.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    /// The futex on which threads wait for the block. Created when the first thread waits.
    gate: Option<Arc<Gate>>,
    /// The number of threads at the gate that have not been promoted to flush leader.
    threads: usize,
    others: ThinVec<Waiter>,
}

/// A waiter that is woken by running user code.
#[derive(Debug)]
enum Waiter {
    Task(Arc<TaskSlot>),
    Callback(Callback),
}

impl Waiters {
    /// Registers a thread that will wait for the block, and returns the gate (a futex) to wait on.
    pub(super) fn enter(&mut self) -> Arc<Gate> {
        self.threads += 1;
        Arc::clone(self.gate.get_or_insert_default())
    }

    pub(super) fn add_task(&mut self, slot: Arc<TaskSlot>) {
        if self.others.len() == self.others.capacity() {
            // No backpressure limits the tickets of empty batches. Leaving space for as many
            // waiters as remain amortizes the cost.
            self.others.retain(|other| !matches!(other, Waiter::Task(task) if task.is_abandoned()));
            self.others.reserve(self.others.len());
        }
        self.others.push(Waiter::Task(slot));
    }

    /// Adds tasks that were waiting for an LSN rather than for this block.
    #[inline]
    pub(super) fn add_tasks(&mut self, tasks: Vec<Arc<TaskSlot>>) {
        if !tasks.is_empty() {
            self.others.extend(tasks.into_iter().map(Waiter::Task));
        }
    }

    pub(super) fn add_callback(&mut self, callback: Callback) {
        self.others.push(Waiter::Callback(callback));
    }

    /// The number of waiting threads that have not been promoted to flush leader.
    pub(super) fn threads(&self) -> usize {
        self.threads
    }

    /// Whether waking these waiters runs user code: a waker or a completion callback.
    pub(super) fn has_callbacks(&self) -> bool {
        !self.others.is_empty()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.threads == 0 && self.others.is_empty()
    }

    /// Returns the block's gate (a futex) if a thread is waiting there that can become the flush
    /// leader. The caller must then call [`Gate::promote_one`].
    pub(super) fn choose_leader(&mut self) -> Option<Arc<Gate>> {
        self.threads = self.threads.checked_sub(1)?;
        self.gate.clone()
    }

    /// Wakes all waiters. A woken task checks the outcome itself.
    fn wake(mut self, state: u32, outcome: &Result<()>, calls: &mut UserCalls) {
        self.wake_threads(state);
        // Tasks first: a callback may take long.
        let mut callbacks = Vec::new();
        for other in self.others {
            match other {
                Waiter::Task(task) => calls.call(|| task.wake()),
                Waiter::Callback(callback) => callbacks.push(callback),
            }
        }
        for callback in callbacks {
            calls.call(|| callback.call(outcome.clone()));
        }
    }

    fn wake_threads(&mut self, state: u32) {
        let gate = self.gate.take().filter(|_| self.threads > 0);
        self.threads = 0;
        if let Some(gate) = gate {
            gate.open(state);
        }
    }

    /// Wakes only the threads, because their block is durable. Tasks and callbacks remain.
    pub(super) fn wake_durable_threads(&mut self) {
        self.wake_threads(DONE);
    }

    /// Wakes all waiters, because their block is durable.
    pub(super) fn wake_durable(self) {
        let mut calls = UserCalls::default();
        self.wake(DONE, &Ok(()), &mut calls);
        calls.finish();
    }
}

/// The waiters of durable blocks. They are woken even if the thread that should wake them panics.
#[derive(Debug, Default)]
pub(super) struct WakeOnDrop(Waiters);

impl WakeOnDrop {
    pub(super) fn waiters(&mut self) -> &mut Waiters {
        &mut self.0
    }

    /// Wakes all waiters.
    #[inline]
    pub(super) fn wake(&mut self) {
        if !self.0.is_empty() {
            std::mem::take(&mut self.0).wake_durable();
        }
    }
}

impl Drop for WakeOnDrop {
    fn drop(&mut self) {
        self.wake();
    }
}

/// All waiters at the time when the log was poisoned.
#[must_use = "the waiters wait until they are woken"]
pub(crate) struct PoisonedWaiters {
    poison: Error,
    waiters: Vec<Waiters>,
    /// The tasks of the wait queue.
    queued: Vec<Arc<TaskSlot>>,
}

impl PoisonedWaiters {
    pub(super) fn new(poison: Error, waiters: Vec<Waiters>, queued: Vec<Arc<TaskSlot>>) -> Self {
        PoisonedWaiters { poison, waiters, queued }
    }

    /// Wakes all waiters with the error.
    pub(super) fn wake(self) {
        self.wake_then(|| {});
    }

    /// Wakes all waiters with the error, and then runs `user_code`, even if one of them panics.
    pub(super) fn wake_then(self, user_code: impl FnOnce()) {
        let outcome = Err(self.poison);
        let mut calls = UserCalls::default();
        self.waiters.into_iter().for_each(|waiters| waiters.wake(FAILED, &outcome, &mut calls));
        self.queued.iter().for_each(|task| calls.call(|| task.wake()));
        calls.call(user_code);
        calls.finish();
    }
}

#[cfg(all(test, not(shuttle)))]
mod tests {
    use super::*;

    #[test]
    fn promotion_is_ignored_after_the_log_is_poisoned() {
        let gate = Gate::default();
        gate.open(FAILED);
        gate.promote_one();
        assert_eq!([gate.wait(), gate.wait()], [Outcome::Failed; 2]);
    }
}
