//! Waiting for what others write.

use std::sync::Arc;
use std::task::{Context, Poll};

use super::pipeline::Pipeline;
use super::waiter::{ForeignCalls, TaskSlot};
use crate::error::Result;
use crate::lsn::Lsn;

/// A task that waits. When this is dropped, nobody wakes it any more.
#[derive(Debug)]
#[doc(hidden)]
pub struct Subscriber(Arc<TaskSlot>);

impl Subscriber {
    /// The task that polls.
    #[must_use]
    pub fn new(cx: &Context<'_>) -> Self {
        let slot = TaskSlot::default();
        slot.set(cx.waker());
        Subscriber(Arc::new(slot))
    }
}

/// Tasks that wait until a number that only rises has passed theirs.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct Subscribers {
    /// The lowest number of a task.
    lowest: u64,
    tasks: Vec<(u64, Arc<TaskSlot>)>,
}

impl Subscribers {
    /// Adds a task that waits until `number` is passed.
    pub fn add(&mut self, number: u64, task: &Subscriber) {
        if self.tasks.len() == self.tasks.capacity() {
            // Those that gave up. As the list has doubled since, this costs each task the same.
            self.tasks.retain(|(_, task)| Arc::strong_count(task) > 1);
        }
        self.lowest = if self.tasks.is_empty() { number } else { self.lowest.min(number) };
        self.tasks.push((number, Arc::clone(&task.0)));
    }

    /// Removes those whose number has been passed now that `reached` is reached.
    #[inline]
    pub fn take(&mut self, reached: u64) -> Passed {
        if self.tasks.is_empty() || self.lowest >= reached {
            return Passed(Vec::new());
        }
        self.take_some(reached)
    }

    fn take_some(&mut self, reached: u64) -> Passed {
        let passed = self.tasks.extract_if(.., |(number, _)| *number < reached);
        let passed = Passed(passed.map(|(_, task)| task).collect());
        self.lowest = self.tasks.iter().map(|(number, _)| *number).min().unwrap_or_default();
        passed
    }

    /// Removes all.
    pub fn take_all(&mut self) -> Passed {
        Passed(std::mem::take(&mut self.tasks).into_iter().map(|(_, task)| task).collect())
    }

    /// Whether nobody waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }
}

/// Tasks to wake, when no lock is held: a waker is foreign code.
#[derive(Debug)]
#[must_use = "they wait until they are woken"]
#[doc(hidden)]
pub struct Passed(pub(super) Vec<Arc<TaskSlot>>);

impl Passed {
    /// Wakes them.
    pub fn wake(self) {
        ForeignCalls::wake(self.0);
    }
}

impl Pipeline {
    /// Blocks until something at or above `lsn` is durable. `false` if the log was closed first.
    pub(crate) fn wait_durable_beyond(&self, lsn: Lsn) -> Result<bool> {
        self.opener.check()?;
        let mut state = self.state.lock();
        loop {
            if self.durable() > lsn {
                return Ok(true);
            }
            if let Some(poison) = &state.poison {
                return Err(poison.clone());
            }
            if state.closed && !state.has_work() && state.flight.is_none() {
                return Ok(false);
            }
            self.may_wait(&state)?;
            self.wait_for_progress(&mut state);
        }
    }

    /// Like [`Pipeline::wait_durable_beyond`], for a task: it is woken when this is worth asking again.
    pub(crate) fn poll_durable_beyond(&self, lsn: Lsn, task: &Subscriber) -> Poll<Result<bool>> {
        if let Err(other_process) = self.opener.check() {
            return Poll::Ready(Err(other_process));
        }
        let mut state = self.state.lock();
        if self.durable() > lsn {
            return Poll::Ready(Ok(true));
        }
        if let Some(poison) = &state.poison {
            return Poll::Ready(Err(poison.clone()));
        }
        if state.closed && !state.has_work() && state.flight.is_none() {
            return Poll::Ready(Ok(false));
        }
        state.followers.add(lsn.get(), task);
        Poll::Pending
    }
}
