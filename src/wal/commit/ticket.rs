//! Tickets, through which a caller learns that a submitted batch is durable.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use super::batch::{Placement, RecordOffset};
use super::pipeline::{Assigned, BATCH_LOST, Pipeline};
use super::state::BlockSeq;
use super::waiter::{Callback, OwnedSlot};
use crate::error::Result;
use crate::lsn::{BatchLsns, Lsn};

/// A submitted batch that may not be durable yet.
///
/// Dropping a ticket does not affect the batch: it is flushed anyway. Wait with [`Ticket::wait`],
/// or `await` the ticket in any executor.
#[must_use = "a submitted batch is not durable yet: wait for the ticket, or await it"]
pub struct Ticket {
    pipeline: Arc<Pipeline>,
    seq: BlockSeq,
    at: Placement,
    /// Holds the waker once the ticket has been polled. The block's waiter list shares it.
    slot: Option<OwnedSlot>,
}

impl fmt::Debug for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ticket")
            .field("lsns", &self.at.lsns())
            .field("end", &self.at.end())
            .field("durable", &self.is_durable())
            .finish()
    }
}

impl Ticket {
    pub(super) fn new(pipeline: &Arc<Pipeline>, assigned: Assigned) -> Self {
        Ticket { pipeline: Arc::clone(pipeline), seq: assigned.seq, at: assigned.at, slot: None }
    }

    /// The LSNs of the batch's first and last record.
    #[must_use]
    pub fn lsns(&self) -> BatchLsns {
        self.at.lsns()
    }

    /// The LSN of one of the batch's records.
    #[must_use]
    pub fn lsn_of(&self, record: RecordOffset) -> Lsn {
        self.at.lsn_of(record)
    }

    /// The LSN after the batch. The batch is durable once
    /// [`Wal::durable_lsn`](crate::Wal::durable_lsn) reaches it.
    #[must_use]
    pub fn end(&self) -> Lsn {
        self.at.end()
    }

    /// Whether the batch is durable. This is never `true` before the batch's sync has succeeded.
    #[must_use]
    pub fn is_durable(&self) -> bool {
        self.pipeline.durable() >= self.at.end()
    }

    /// Whether the batch has reached the page cache, so that it survives the death of this process.
    ///
    /// For a batch submitted with [`Flush::Soon`](crate::Flush::Soon) this is normally `true` as
    /// soon as the submit returns. The exceptions are a batch at the start of a new segment, and
    /// one that a task submitted while the disk was slow: those are flushed right away instead.
    #[must_use]
    pub fn is_written(&self) -> bool {
        self.pipeline.progress.written() >= self.at.end() || self.is_durable()
    }

    /// Blocks until the batch is durable, and returns its LSNs.
    ///
    /// # Errors
    /// [`Error::Poisoned`](crate::Error::Poisoned) if the batch will never be durable;
    /// [`Error::OtherProcess`](crate::Error::OtherProcess).
    pub fn wait(self) -> Result<BatchLsns> {
        self.pipeline.wait_for(self.seq, self.at.end())?;
        Ok(self.at.lsns())
    }

    /// Registers a completion callback. `done` receives the batch's LSNs once it is durable, or the
    /// error if it never will be.
    ///
    /// It is called exactly once: immediately on this thread if the outcome is already known, and
    /// otherwise on the thread that flushes the batch. That is one of the log's own threads, or an
    /// application thread inside a call to the log. Closing the log or dropping its last handle
    /// makes the batch durable first.
    ///
    /// This costs one allocation for the closure, and no task or thread.
    ///
    /// # Rules for the callback
    ///
    /// It runs without any of the log's locks, and may submit further batches through
    /// [`Wal::try_submit`](crate::Wal::try_submit) or through a task that it wakes. It should be
    /// quick, because the next flush may be waiting for it.
    ///
    /// It must not block on the log: no append, no waiting for a ticket, no blocking submit, and no
    /// close. Such a call might wait for the very thread that it runs on, in which case it returns
    /// [`Error::InCallback`](crate::Error::InCallback). The callback may drop the last handle; the
    /// log then closes once this thread has finished its work for the log.
    ///
    /// If it panics, the remaining callbacks still run, and then the panic has the same effect as
    /// one in an [`Observer`](crate::Observer).
    ///
    /// In a forked child it is called immediately with
    /// [`Error::OtherProcess`](crate::Error::OtherProcess). A callback that the parent registered
    /// is never called in the child.
    pub fn on_done(self, done: impl FnOnce(Result<BatchLsns>) + Send + 'static) {
        let lsns = self.at.lsns();
        let outcome = match self.pipeline.opener.check() {
            Err(other_process) => Err(other_process),
            Ok(()) if self.is_durable() => Ok(lsns),
            Ok(()) => {
                let mut state = self.pipeline.state.lock();
                let poison = state.status().poison().cloned();
                // Check again whether the batch is durable: the flush leader publishes the durable
                // LSN and takes the waiters under the commit lock.
                match poison {
                    _ if self.is_durable() => Ok(lsns),
                    Some(poison) => Err(poison),
                    None => match state.staging_mut().waiters(self.seq) {
                        Some(list) => {
                            list.add_callback(Callback::new(lsns, Box::new(done)));
                            self.pipeline.request_flush(&mut state);
                            return;
                        }
                        None => Err(self.pipeline.poison_internal(&mut state, BATCH_LOST)),
                    },
                }
            }
        };
        done(outcome);
    }
}

impl Future for Ticket {
    type Output = Result<BatchLsns>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if let Err(e) = self.pipeline.opener.check() {
            return Poll::Ready(Err(e));
        }
        if self.is_durable() {
            return Poll::Ready(Ok(self.at.lsns()));
        }
        if let Some(slot) = &self.slot {
            slot.0.set(cx.waker());
        }
        let pipeline = Arc::clone(&self.pipeline);
        let mut state = pipeline.state.lock();
        // Check again whether the batch is durable: the flush leader publishes the durable LSN and
        // takes the waiters under the commit lock.
        if self.is_durable() {
            return Poll::Ready(Ok(self.at.lsns()));
        }
        if let Some(poison) = state.status().poison() {
            return Poll::Ready(Err(poison.clone()));
        }
        if self.slot.is_none() {
            let Some(list) = state.staging_mut().waiters(self.seq) else {
                let error = pipeline.poison_internal(&mut state, BATCH_LOST);
                return Poll::Ready(Err(error));
            };
            let slot = OwnedSlot::default();
            slot.0.set(cx.waker());
            list.add_task(Arc::clone(&slot.0));
            self.slot = Some(slot);
            // The batch may have been submitted with `Flush::WithNext`, but now a task waits for
            // it.
            pipeline.request_flush(&mut state);
        }
        Poll::Pending
    }
}
