//! Tickets: the way to learn that a batch is durable.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use super::batch::RecordOffset;
use super::pipeline::{Pipeline, Placed};
use super::staging::BlockSeq;
use super::submit::Placement;
use super::waiter::{Callback, TaskSlot};
use crate::error::Result;
use crate::lsn::Lsn;

/// A submitted batch that may not be durable yet.
///
/// Dropping a ticket does not affect the batch: it is flushed anyway. Wait with [`Ticket::wait`], or `await` the
/// ticket in any executor.
#[must_use = "a submitted batch is not durable yet: wait for the ticket, or await it"]
pub struct Ticket {
    pipeline: Arc<Pipeline>,
    seq: BlockSeq,
    at: Placement,
    /// Holds a future's waker; in the list of the block once there is one.
    slot: Option<Arc<TaskSlot>>,
}

impl fmt::Debug for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ticket")
            .field("lsn", &self.at.first)
            .field("end", &self.at.end)
            .field("durable", &self.is_durable())
            .finish()
    }
}

impl Ticket {
    pub(super) fn new(pipeline: &Arc<Pipeline>, placed: Placed) -> Self {
        Ticket { pipeline: Arc::clone(pipeline), seq: placed.seq, at: placed.at, slot: None }
    }

    /// Address of the batch's first record.
    #[must_use]
    pub fn lsn(&self) -> Lsn {
        self.at.first
    }

    /// Address of a record of the batch.
    #[must_use]
    pub fn lsn_of(&self, record: RecordOffset) -> Lsn {
        self.at.lsn_of(record)
    }

    /// The address after the batch: it is durable when [`Wal::durable_lsn`](crate::Wal::durable_lsn) reaches this.
    #[must_use]
    pub fn end(&self) -> Lsn {
        self.at.end
    }

    /// Whether the batch is durable. Never `true` before it is.
    #[must_use]
    pub fn is_durable(&self) -> bool {
        self.pipeline.durable() >= self.at.end
    }

    /// Whether the system has the batch, so that it survives the end of this process. Of a batch that was submitted with
    /// [`Flush::Soon`](crate::Flush::Soon) this is said at once, unless its segment has just begun, or a task submitted it while the disk was slow; it is then made durable directly.
    #[must_use]
    pub fn is_written(&self) -> bool {
        self.pipeline.progress.written() >= self.at.end || self.is_durable()
    }

    /// Blocks until the batch is durable; returns the address of its first record.
    ///
    /// # Errors
    /// [`Error::Poisoned`](crate::Error::Poisoned) when it never will be;
    /// [`Error::OtherProcess`](crate::Error::OtherProcess).
    pub fn wait(self) -> Result<Lsn> {
        self.pipeline.wait_for(self.seq, self.at.end)?;
        Ok(self.at.first)
    }

    /// Whether the batch is durable, or the error if it never will be; does not block.
    ///
    /// # Errors
    /// As [`Ticket::wait`].
    pub fn try_wait(&self) -> Result<bool> {
        self.pipeline.opener.check()?;
        if self.is_durable() {
            return Ok(true);
        }
        match &self.pipeline.state.lock().poison {
            Some(poison) if !self.is_durable() => Err(poison.clone()),
            _ => Ok(self.is_durable()),
        }
    }

    /// Has `done` called with the outcome: the address of the batch's first record when the batch is durable, or the error
    /// if it never will be. It is called exactly once: at once, on this thread, if the outcome is known, and otherwise by
    /// the flush, on the thread that flushed (one of the program's inside a call of the log, or one of the log's own).
    /// Closing the log, or dropping its last handle, makes the batch durable first.
    ///
    /// This costs the box of the function, and no task or thread.
    ///
    /// # What the function may do
    ///
    /// No lock of the log is held, and those it calls back may submit
    /// ([`Wal::try_submit`](crate::Wal::try_submit), or a task that it wakes). It should be quick, because the next flush may be waiting for it, and
    /// it must not block on the log: not append, wait for a ticket, submit with a call that waits, or close. The thread that
    /// these wait for may be the calling one, and then they return [`Error::InCallback`](crate::Error::InCallback). The last handle may be dropped: the
    /// log closes when that thread has finished what it does for the log.
    ///
    /// If it panics, the others are called nevertheless, and then the panic has the effect that it has in an
    /// [`Observer`](crate::Observer).
    ///
    /// In a forked child it is called at once, with [`Error::OtherProcess`](crate::Error::OtherProcess); one that the parent registered is never
    /// called in the child.
    pub fn on_done(self, done: impl FnOnce(Result<Lsn>) + Send + 'static) {
        let first = self.at.first;
        let outcome = match self.pipeline.opener.check() {
            Err(other_process) => Err(other_process),
            Ok(()) if self.is_durable() => Ok(first),
            Ok(()) => {
                let mut state = self.pipeline.state.lock();
                let poison = state.poison.clone();
                // Checked again under the lock, under which the durable LSN is published and the waiters are taken.
                match poison {
                    _ if self.is_durable() => Ok(first),
                    Some(poison) => Err(poison),
                    None => match state.waiters(self.seq) {
                        Some(list) => {
                            list.add_callback(Callback { first, call: Box::new(done) });
                            self.pipeline.have_it_flushed(&mut state);
                            return;
                        }
                        None => {
                            Err(self.pipeline.broken(&mut state, "a batch is neither durable nor in a block"))
                        }
                    },
                }
            }
        };
        done(outcome);
    }
}

impl Future for Ticket {
    type Output = Result<Lsn>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if let Err(e) = self.pipeline.opener.check() {
            return Poll::Ready(Err(e));
        }
        if self.is_durable() {
            return Poll::Ready(Ok(self.at.first));
        }
        if let Some(slot) = &self.slot {
            slot.set(cx.waker());
        }
        let pipeline = Arc::clone(&self.pipeline);
        let mut state = pipeline.state.lock();
        // Checked again under the lock, under which the durable LSN is published and the waiters are taken.
        if self.is_durable() {
            return Poll::Ready(Ok(self.at.first));
        }
        if let Some(poison) = &state.poison {
            return Poll::Ready(Err(poison.clone()));
        }
        if self.slot.is_none() {
            let Some(list) = state.waiters(self.seq) else {
                let broken = pipeline.broken(&mut state, "a batch is neither durable nor in a block");
                return Poll::Ready(Err(broken));
            };
            let slot = Arc::new(TaskSlot::default());
            slot.set(cx.waker());
            list.add_task(Arc::clone(&slot));
            self.slot = Some(slot);
            // It may have been submitted to go out with the next one; now a task waits for it.
            pipeline.have_it_flushed(&mut state);
        }
        Poll::Pending
    }
}
