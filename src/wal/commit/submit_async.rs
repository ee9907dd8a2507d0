//! Submits, whatever the caller does while there is no room, and the future of those that are awaited.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use super::batch::Batch;
use super::pipeline::{Lack, Pipeline, Staged};
use super::staging::State;
use super::submit::{Flush, Placement, SubmitOptions, Tried};
use super::submitter::Submitter;
use super::ticket::Ticket;
use crate::error::{Error, Result};
use crate::util::sync::MutexGuard;
use crate::wal::segment::SpacePool;

/// How a submit waits for room in the log.
#[derive(Debug)]
#[doc(hidden)]
pub enum Wait<'a, 'b> {
    /// By blocking this thread.
    Blocking,
    /// Not at all.
    Never,
    /// As a task, which is woken.
    Task(&'a mut Submitter, &'a mut Context<'b>),
}

impl Wait<'_, '_> {
    /// The ticket of a submit that blocks, which has one when it returns.
    ///
    /// # Errors
    /// Those of the submit.
    pub fn block<E: From<Error>>(
        submit: impl FnOnce(Wait<'_, '_>) -> Result<Option<Ticket>, E>,
    ) -> Result<Ticket, E> {
        submit(Wait::Blocking)?.ok_or_else(|| Error::internal("a submit that blocks did not wait").into())
    }
}

impl Pipeline {
    /// Submits a batch for a caller that blocks and has no index.
    pub(crate) fn submit(self: &Arc<Self>, batch: &Batch, how: SubmitOptions) -> Result<Ticket> {
        Wait::block(|wait| self.submit_waiting(batch, how, wait, || Ok(()), |_| {}))
    }

    /// Fixes the order of a batch and makes it readable: see [`Wal::submit_waiting`](crate::Wal::submit_waiting).
    ///
    /// `admit` is asked before the batch gets its place, and `place` is told of that place, both under the lock that
    /// orders batches: no other batch gets a place in between.
    pub(crate) fn submit_waiting<E: From<Error>>(
        self: &Arc<Self>,
        batch: &Batch,
        how: SubmitOptions,
        mut wait: Wait<'_, '_>,
        mut admit: impl FnMut() -> Result<(), E>,
        place: impl FnOnce(&Placement),
    ) -> Result<Option<Ticket>, E> {
        self.check(batch)?;
        self.start_committer()?;
        if !self.options.threads && matches!(wait, Wait::Task(..)) {
            // Nobody would wake the task: the poll does all the work itself.
            wait = Wait::Blocking;
        }
        let (blocks, flush) = (matches!(wait, Wait::Blocking), how.who_flushes());
        let mut state = self.state.lock();
        let staged = match &mut wait {
            Wait::Blocking => {
                if flush == Flush::ByCaller {
                    self.may_wait(&state)?;
                }
                self.stage(&mut state, batch, how.pool(), &mut admit).map(Staged::Placed)
            }
            Wait::Never => self.stage_at_once(&mut state, batch, how.pool(), &mut admit),
            Wait::Task(submitter, _) => submitter.stage(&mut state, batch, how.pool(), &mut admit),
        };
        if let Ok(Staged::Placed(placed)) = &staged {
            place(&placed.at);
            match flush {
                Flush::ByCaller if blocks => state.sync_by = None,
                Flush::Now | Flush::ByCaller => self.have_it_flushed(&mut state),
                Flush::WithNext => {}
                Flush::Soon if batch.is_empty() => {}
                Flush::Soon => self.sync_later(&mut state),
            }
        }
        match (wait, &staged) {
            (Wait::Task(submitter, cx), Ok(Staged::Lacks(lack))) => {
                submitter.wait(state, batch.size_in_log(), cx, *lack);
            }
            (Wait::Task(submitter, _), _) => submitter.end(state),
            _ => drop(state),
        }
        let Staged::Placed(placed) = staged? else { return Ok(None) };
        if flush == Flush::Soon {
            self.write_early(&placed, blocks)?;
        }
        if blocks {
            self.run_inline();
        }
        Ok(Some(Ticket::new(self, placed)))
    }

    /// A single attempt to give a batch its place.
    fn stage_at_once<E: From<Error>>(
        &self,
        state: &mut MutexGuard<'_, State>,
        batch: &Batch,
        pool: SpacePool,
        admit: &mut impl FnMut() -> Result<(), E>,
    ) -> Result<Staged, E> {
        let mut tried = state.tried;
        let staged = self.stage_in_turn(state, batch, pool, None, &mut tried, admit);
        // Attempts that lead to nothing are one long attempt, of the caller that makes the next one.
        let goes_on = matches!(staged, Ok(Staged::Lacks(Lack::Turn | Lack::Segment)));
        state.tried = if goes_on { tried } else { Tried::default() };
        if let Ok(Staged::Lacks(_)) = staged {
            self.have_it_flushed(state);
        }
        staged
    }
}

/// A submit that is awaited; made by [`Wal::submit_async`](crate::Wal::submit_async).
#[derive(Debug)]
#[must_use = "nothing is submitted unless this is awaited"]
pub struct Submitting<B> {
    submitter: Submitter,
    /// `None` once it is submitted.
    batch: Option<B>,
}

impl<B> Submitting<B> {
    pub(crate) fn new(pipeline: &Arc<Pipeline>, batch: B) -> Self {
        Submitting { submitter: Submitter::new(pipeline), batch: Some(batch) }
    }

    /// Gives up: the batch, unless it was submitted.
    #[must_use]
    pub fn into_batch(self) -> Option<B> {
        self.batch
    }

    /// An attempt, with the call that submits the batch: that of the log, or of a layer above it.
    ///
    /// # Errors
    /// Those of the call.
    #[doc(hidden)]
    pub fn poll_with<E: From<Error>>(
        &mut self,
        cx: &mut Context<'_>,
        submit: impl FnOnce(&mut B, Wait<'_, '_>) -> Result<Option<Ticket>, E>,
    ) -> Poll<Result<Ticket, E>> {
        let Some(batch) = &mut self.batch else {
            return Poll::Ready(Err(Error::internal("a submit was polled after it had been done").into()));
        };
        match submit(batch, Wait::Task(&mut self.submitter, cx)) {
            Ok(None) => Poll::Pending,
            Ok(Some(ticket)) => {
                self.batch = None;
                Poll::Ready(Ok(ticket))
            }
            Err(e) => {
                // The call may have failed before it asked the log.
                self.submitter.leave();
                Poll::Ready(Err(e))
            }
        }
    }
}

/// Nothing in it is pinned.
impl<B> Unpin for Submitting<B> {}

impl<B: AsRef<Batch>> Future for Submitting<B> {
    type Output = Result<Ticket>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let pipeline = Arc::clone(&self.submitter.pipeline);
        self.poll_with(cx, |batch, wait| {
            pipeline.submit_waiting(batch.as_ref(), SubmitOptions::new(), wait, || Ok(()), |_| {})
        })
    }
}
