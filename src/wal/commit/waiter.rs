//! Waiters for the durability of a block.
//!
//! Blocked threads wait at the block's *gate*, a single word that all of them watch, so one system call wakes exactly
//! the threads whose block became durable. A gate can also let one of them through to lead: that thread then owns the
//! flush and must flush or pass it on.
//!
//! ```text
//!              flush covered it
//!  WAITING ---------------------> DONE      all of them continue
//!   |   ^  \--- log poisoned ---> FAILED    all of them continue
//!   |   |
//!   v   |  taken by exactly one, which owns the flush
//!   LEAD
//! ```
//!
//! **Invariant.** Only the owner of the flush stores `LEAD`, and only for a block that has a thread at its gate which
//! has not been told to lead. It is always taken, because a thread leaves a gate only in one of these three ways.

use std::any::Any;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::task::Waker;

use crate::error::{Error, Result};
use crate::lsn::Lsn;
use crate::util::sync::{Futex, Mutex};

/// Why a blocked thread was woken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// Its block is durable.
    Done,
    /// The log is poisoned.
    Failed,
    /// It owns the flush now.
    Lead,
}

const WAITING: u32 = 0;
const LEAD: u32 = 1;
const DONE: u32 = 2;
const FAILED: u32 = 3;

/// The place where threads wait for one block.
#[derive(Debug, Default)]
pub(super) struct Gate(Futex);

impl Gate {
    /// Blocks until the gate opens or this thread is chosen to lead.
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

    /// Lets one thread through as the owner of the flush, unless the log was poisoned meanwhile: then all have gone.
    pub(super) fn lead(&self) {
        if self.0.replace(WAITING, LEAD) {
            self.0.wake_one();
        }
    }

    fn open(&self, state: u32) {
        self.0.store(state);
        self.0.wake_all();
    }
}

/// Holds a future's waker; registered once, filled at each poll.
#[derive(Debug, Default)]
pub(super) struct TaskSlot(Mutex<Option<Waker>>);

impl TaskSlot {
    pub(super) fn set(&self, waker: &Waker) {
        let mut slot = self.0.lock();
        match &mut *slot {
            Some(old) => old.clone_from(waker),
            none => *none = Some(waker.clone()),
        }
    }

    pub(super) fn wake(&self) {
        // Taken out first: a waker is foreign code and may poll at once.
        let waker = self.0.lock().take();
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

/// A function of the program that wants to know the outcome of one batch; it is called exactly once.
pub(super) struct Callback {
    /// The address of the batch's first record.
    pub(super) first: Lsn,
    pub(super) call: Box<dyn FnOnce(Result<Lsn>) + Send>,
}

impl fmt::Debug for Callback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Callback").field("first", &self.first).finish_non_exhaustive()
    }
}

impl Callback {
    pub(super) fn call(self, outcome: Result<()>) {
        let Callback { first, call } = self;
        call(outcome.map(|()| first));
    }
}

/// Calls foreign code. If some of it panics, the rest is called nevertheless, and then the first panic continues.
#[derive(Default)]
pub(super) struct ForeignCalls(Option<Box<dyn Any + Send>>);

impl ForeignCalls {
    fn call(&mut self, foreign: impl FnOnce()) {
        if let Err(panic) = catch_unwind(AssertUnwindSafe(foreign)) {
            self.0.get_or_insert(panic);
        }
    }

    /// Wakes tasks, without holding a lock.
    #[inline]
    pub(super) fn wake(tasks: Vec<Arc<TaskSlot>>) {
        if !tasks.is_empty() {
            Self::wake_all(&tasks);
        }
    }

    fn wake_all(tasks: &[Arc<TaskSlot>]) {
        let mut calls = ForeignCalls::default();
        tasks.iter().for_each(|task| calls.call(|| task.wake()));
        calls.end();
    }

    /// Continues the first panic, unless the thread is unwinding already.
    fn end(self) {
        if let Some(panic) = self.0.filter(|_| !std::thread::panicking()) {
            resume_unwind(panic);
        }
    }
}

/// All waiters for one block.
#[derive(Debug, Default)]
pub(super) struct Waiters {
    /// Created when the first thread waits.
    gate: Option<Arc<Gate>>,
    /// Number of threads that wait at the gate and have not been told to lead.
    threads: usize,
    others: Vec<Waiter>,
}

/// Foreign code that waits for a block.
#[derive(Debug)]
enum Waiter {
    Task(Arc<TaskSlot>),
    Callback(Callback),
}

impl Waiters {
    /// Registers a thread that will wait at the gate.
    pub(super) fn enter(&mut self) -> Arc<Gate> {
        self.threads += 1;
        Arc::clone(self.gate.get_or_insert_default())
    }

    pub(super) fn add_task(&mut self, slot: Arc<TaskSlot>) {
        self.others.push(Waiter::Task(slot));
    }

    /// Adds tasks that waited for something else.
    #[inline]
    pub(super) fn add_tasks(&mut self, tasks: Vec<Arc<TaskSlot>>) {
        if !tasks.is_empty() {
            self.others.extend(tasks.into_iter().map(Waiter::Task));
        }
    }

    pub(super) fn add_callback(&mut self, callback: Callback) {
        self.others.push(Waiter::Callback(callback));
    }

    /// Number of threads that wait and have not been told to lead.
    pub(super) fn threads(&self) -> usize {
        self.threads
    }

    /// Whether foreign code is to be called.
    pub(super) fn has_others(&self) -> bool {
        !self.others.is_empty()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.threads == 0 && self.others.is_empty()
    }

    /// The gate of a waiting thread that can lead, if there is one. The caller must then tell it to lead.
    pub(super) fn heir(&mut self) -> Option<Arc<Gate>> {
        self.threads = self.threads.checked_sub(1)?;
        self.gate.clone()
    }

    /// Wakes all waiters. A woken task checks the outcome itself.
    fn wake(mut self, state: u32, outcome: &Result<()>, calls: &mut ForeignCalls) {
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

    /// Wakes the threads because their block is durable; the others are not told yet.
    pub(super) fn threads_done(&mut self) {
        self.wake_threads(DONE);
    }

    /// Wakes everyone because the block is durable.
    pub(super) fn done(self) {
        let mut calls = ForeignCalls::default();
        self.wake(DONE, &Ok(()), &mut calls);
        calls.end();
    }
}

/// Waiters of durable blocks, which are told even if the thread that must tell them panics.
#[derive(Debug, Default)]
pub(super) struct Durable(pub(super) Waiters);

impl Durable {
    /// Wakes everyone.
    #[inline]
    pub(super) fn tell(&mut self) {
        if !self.0.is_empty() {
            std::mem::take(&mut self.0).done();
        }
    }
}

impl Drop for Durable {
    fn drop(&mut self) {
        self.tell();
    }
}

/// Everyone who waited for something when the log was poisoned.
#[must_use = "they wait until they are told"]
pub(super) struct Failed {
    pub(super) poison: Error,
    pub(super) waiters: Vec<Waiters>,
    /// Tasks that wait for room.
    pub(super) line: Vec<Arc<TaskSlot>>,
}

impl Failed {
    /// Wakes everyone with the error.
    pub(super) fn tell(self) {
        self.tell_and(|| {});
    }

    /// The same, and then calls other foreign code.
    pub(super) fn tell_and(self, foreign: impl FnOnce()) {
        let (outcome, mut calls) = (Err(self.poison), ForeignCalls::default());
        self.waiters.into_iter().for_each(|waiters| waiters.wake(FAILED, &outcome, &mut calls));
        self.line.iter().for_each(|task| calls.call(|| task.wake()));
        calls.call(foreign);
        calls.end();
    }
}

#[cfg(all(test, not(shuttle)))]
mod tests {
    use super::*;

    #[test]
    fn nobody_leads_when_the_log_has_failed_meanwhile() {
        let gate = Gate::default();
        gate.open(FAILED);
        gate.lead();
        assert_eq!([gate.wait(), gate.wait()], [Outcome::Failed; 2]);
    }
}
