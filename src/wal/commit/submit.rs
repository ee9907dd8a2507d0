//! Submitting a batch for a ticket: the options, and the blocking, non-blocking and async forms.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use super::async_backpressure::Submitter;
use super::batch::{Batch, Placement};
use super::pipeline::{Blocked, Pipeline, Staged};
use super::state::State;
use super::ticket::Ticket;
use crate::error::{Error, Result};
use crate::util::sync::MutexGuard;
use crate::wal::segment::SpacePool;

/// When a submitted batch is flushed, and by which thread.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Flush {
    /// Immediately, by the log's own thread. The default.
    #[default]
    Now,
    /// By the caller, which will [`wait`](crate::Ticket::wait) for the ticket. The log's thread is
    /// not woken.
    ByCaller,
    /// With the next flush, when the ticket is waited for, or when the log is closed. For data that
    /// need not be durable on its own, such as a commit index.
    WithNext,
    /// By the log's own thread, within [`Options::sync_every`](crate::Options::sync_every). When
    /// the submit returns, the batch is in the page cache: it survives the death of the process,
    /// but not a power failure before that sync. See [`Wal::write`](crate::Wal::write).
    Soon,
}

/// Options for [`Wal::submit_with`](crate::Wal::submit_with).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct SubmitOptions {
    flush: Flush,
    reserve: bool,
    skips_queue: bool,
    is_part_of_refused: bool,
}

impl SubmitOptions {
    /// The options of [`Wal::submit`](crate::Wal::submit).
    #[must_use]
    pub fn new() -> Self {
        SubmitOptions::default()
    }

    /// Sets when the batch is flushed.
    #[must_use]
    pub fn flush(mut self, flush: Flush) -> Self {
        self.flush = flush;
        self
    }

    /// Sets whether the batch may use the reserve (disk space that the log sets aside) on a full
    /// disk. Such a batch does not queue behind ordinary writes. Only for operations that free
    /// space, or the reserve will be gone when it is needed. A batch that is larger than a segment
    /// never uses the reserve.
    #[must_use]
    pub fn use_reserve(mut self, reserve: bool) -> Self {
        self.reserve = reserve;
        self
    }

    /// Lets a submit with [`Wait::Never`] pass the tasks that wait for space, as a blocking one
    /// does. For a caller that has waited in their queue already.
    #[cfg(feature = "raft")]
    pub(crate) fn skip_queue(mut self) -> Self {
        self.skips_queue = true;
        self
    }

    /// Marks a part of a batch that has just been refused. If that was for lack of a segment, a
    /// submit with [`Wait::Never`] that needs one gets the same error. Otherwise it would wait for
    /// a new request, after which the whole batch would be refused again, for ever.
    #[cfg(feature = "raft")]
    pub(crate) fn part_of_refused(mut self, is_part: bool) -> Self {
        self.is_part_of_refused = is_part;
        self
    }

    fn pool(self) -> SpacePool {
        if self.reserve { SpacePool::Reserve } else { SpacePool::Ordinary }
    }
}

/// How a submit waits under backpressure.
#[derive(Debug)]
#[doc(hidden)]
pub enum Wait<'a, 'b> {
    /// The submit blocks the calling thread.
    Blocking,
    /// The submit returns at once, without staging the batch.
    Never,
    /// The task joins the wait queue, and is woken later.
    Task(&'a mut Submitter, &'a mut Context<'b>),
}

impl<'b> Wait<'_, 'b> {
    /// The same way to wait, for one of several submits.
    pub(crate) fn reborrow(&mut self) -> Wait<'_, 'b> {
        match self {
            Wait::Blocking => Wait::Blocking,
            Wait::Never => Wait::Never,
            Wait::Task(submitter, cx) => Wait::Task(submitter, cx),
        }
    }

    /// Runs `submit` in blocking mode, in which success always yields a ticket.
    ///
    /// # Errors
    /// Those of `submit`.
    pub(crate) fn block<E: From<Error>>(
        submit: impl FnOnce(Wait<'_, '_>) -> Result<Option<Ticket>, E>,
    ) -> Result<Ticket, E> {
        submit(Wait::Blocking)?.ok_or_else(|| Error::internal("a blocking submit did not wait").into())
    }
}

impl Pipeline {
    /// A blocking submit without the hooks of [`Pipeline::submit_waiting`].
    pub(crate) fn submit(self: &Arc<Self>, batch: &Batch, how: SubmitOptions) -> Result<Ticket> {
        Wait::block(|wait| self.submit_direct(batch, how, wait))
    }

    /// Submits a batch of the application, as opposed to one of a layer above the log.
    pub(crate) fn submit_direct(
        self: &Arc<Self>,
        batch: &Batch,
        how: SubmitOptions,
        wait: Wait<'_, '_>,
    ) -> Result<Option<Ticket>> {
        self.check_direct(batch)?;
        self.submit_waiting(batch, how, wait, || Ok(()), |_| {}, |()| {})
    }

    /// Assigns a batch its LSNs and makes it readable: see
    /// [`Wal::submit_waiting`](crate::Wal::submit_waiting).
    ///
    /// `admit` may reject the batch right before the assignment, and `on_assigned` receives the
    /// assigned LSNs. Both run under the commit lock, so no other batch is staged between them.
    /// `on_unlocked` receives the result of `on_assigned` once the lock is released, before this
    /// thread does any further I/O.
    pub(crate) fn submit_waiting<T, E: From<Error>>(
        self: &Arc<Self>,
        batch: &Batch,
        how: SubmitOptions,
        mut wait: Wait<'_, '_>,
        mut admit: impl FnMut() -> Result<(), E>,
        on_assigned: impl FnOnce(&Placement) -> T,
        on_unlocked: impl FnOnce(T),
    ) -> Result<Option<Ticket>, E> {
        self.check(batch)?;
        self.start_committer()?;
        if !self.options.threads && matches!(wait, Wait::Task(..)) {
            // The log has no background thread that could wake the task, so the poll blocks and
            // does all the work itself.
            wait = Wait::Blocking;
        }
        let blocks = matches!(wait, Wait::Blocking);
        let flush = how.flush;
        let mut state = self.state.lock();
        let staged = match &mut wait {
            Wait::Blocking => {
                if flush == Flush::ByCaller {
                    self.may_wait(&state)?;
                }
                self.stage(&mut state, batch, how.pool(), &mut admit).map(Staged::Assigned)
            }
            Wait::Never => self.stage_without_waiting(&mut state, batch, how, &mut admit),
            Wait::Task(submitter, _) => submitter.stage(&mut state, batch, how.pool(), &mut admit),
        };
        let mut placed = None;
        if let Ok(Staged::Assigned(assigned)) = &staged {
            placed = Some(on_assigned(&assigned.at));
            match flush {
                Flush::ByCaller if blocks => {
                    state.leader_mut().cancel_sync_delay();
                }
                Flush::Now | Flush::ByCaller => self.request_flush(&mut state),
                Flush::WithNext => {}
                Flush::Soon if batch.is_empty() => {}
                Flush::Soon => self.request_delayed_flush(&mut state),
            }
        }
        match (wait, &staged) {
            (Wait::Task(submitter, cx), Ok(Staged::Blocked(reason))) => {
                submitter.enqueue(state, batch.size_in_log(), cx, *reason);
            }
            (Wait::Task(submitter, _), _) => submitter.dequeue(state),
            _ => drop(state),
        }
        if let Some(placed) = placed {
            on_unlocked(placed);
        }
        let Staged::Assigned(assigned) = staged? else { return Ok(None) };
        if flush == Flush::Soon {
            self.write_unsynced(&assigned, blocks)?;
        }
        if blocks {
            self.manage_inline();
        }
        Ok(Some(Ticket::new(self, assigned)))
    }

    /// Makes a single attempt to stage a batch.
    fn stage_without_waiting<E: From<Error>>(
        &self,
        state: &mut MutexGuard<'_, State>,
        batch: &Batch,
        how: SubmitOptions,
        admit: &mut impl FnMut() -> Result<(), E>,
    ) -> Result<Staged, E> {
        let mut attempts = state.rotation_mut().resume_attempts();
        let staged = match how.skips_queue {
            true => self.try_stage(state, batch, how.pool(), &mut attempts, admit),
            false => self.stage_in_order(state, batch, how.pool(), None, &mut attempts, admit),
        };
        if how.is_part_of_refused
            && matches!(staged, Ok(Staged::Blocked(Blocked::Segment)))
            && let Some(error) = state.rotation().refusal_for(how.pool())
        {
            return Err(error.into());
        }
        if matches!(staged, Ok(Staged::Blocked(Blocked::Queue | Blocked::Segment))) {
            state.rotation_mut().suspend_attempts(attempts);
        }
        if let Ok(Staged::Blocked(_)) = staged {
            self.request_flush(state);
        }
        staged
    }
}

/// The future of [`Wal::submit_async`](crate::Wal::submit_async).
#[derive(Debug)]
#[must_use = "nothing is submitted unless this is awaited"]
pub struct Submitting<B> {
    submitter: Submitter,
    /// `None` once the batch has been submitted.
    batch: Option<B>,
}

impl<B> Submitting<B> {
    pub(crate) fn new(pipeline: &Arc<Pipeline>, batch: B) -> Self {
        Submitting { submitter: Submitter::new(pipeline), batch: Some(batch) }
    }

    /// Cancels the submit and returns the batch, or `None` if it has been submitted already.
    #[must_use]
    pub fn into_batch(self) -> Option<B> {
        self.batch
    }

    /// Polls with `submit`, which is the submit call of the log or of a layer above it.
    ///
    /// # Errors
    /// Those of `submit`.
    pub(crate) fn poll_with<E: From<Error>>(
        &mut self,
        cx: &mut Context<'_>,
        submit: impl FnOnce(&mut B, Wait<'_, '_>) -> Result<Option<Ticket>, E>,
    ) -> Poll<Result<Ticket, E>> {
        let Some(batch) = &mut self.batch else {
            return Poll::Ready(Err(Error::internal("a submit was polled after it had completed").into()));
        };
        match submit(batch, Wait::Task(&mut self.submitter, cx)) {
            Ok(None) => Poll::Pending,
            Ok(Some(ticket)) => {
                self.batch = None;
                Poll::Ready(Ok(ticket))
            }
            Err(e) => {
                // The call may have failed before it reached the log, so the task may still be
                // queued.
                self.submitter.leave();
                Poll::Ready(Err(e))
            }
        }
    }
}

/// No field is structurally pinned.
impl<B> Unpin for Submitting<B> {}

impl<B: AsRef<Batch>> Future for Submitting<B> {
    type Output = Result<Ticket>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let pipeline = Arc::clone(self.submitter.pipeline());
        self.poll_with(cx, |batch, wait| pipeline.submit_direct(batch.as_ref(), SubmitOptions::new(), wait))
    }
}

/// The reason why a non-blocking call did not submit a batch. The error hands the batch back
/// unchanged.
pub enum TrySubmitError<B, E = Error> {
    /// The call would have had to wait: too much is staged
    /// ([`Options::max_staged_size`](crate::Options::max_staged_size)), the next segment is not
    /// ready, or async submits are queued ahead. Try again later, or await a submit.
    WouldBlock(B),
    /// The batch was rejected. A blocking call would have returned the same error.
    Failed {
        /// The reason.
        error: E,
        /// The batch.
        batch: B,
    },
}

impl<B, E> TrySubmitError<B, E> {
    /// Returns the batch.
    pub fn into_batch(self) -> B {
        match self {
            TrySubmitError::WouldBlock(batch) | TrySubmitError::Failed { batch, .. } => batch,
        }
    }

    /// Attaches the batch to an unsuccessful outcome. `Ok(None)` means that the call would block.
    pub(crate) fn or_batch<T>(outcome: Result<Option<T>, E>, batch: B) -> Result<T, Self> {
        match outcome {
            Ok(Some(done)) => Ok(done),
            Ok(None) => Err(TrySubmitError::WouldBlock(batch)),
            Err(error) => Err(TrySubmitError::Failed { error, batch }),
        }
    }
}

impl<B, E: fmt::Debug> fmt::Debug for TrySubmitError<B, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TrySubmitError::WouldBlock(_) => f.write_str("WouldBlock"),
            TrySubmitError::Failed { error, .. } => f.debug_tuple("Failed").field(error).finish(),
        }
    }
}

impl<B, E: fmt::Display> fmt::Display for TrySubmitError<B, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TrySubmitError::WouldBlock(_) => f.write_str(
                "the batch cannot be submitted without waiting; try again later, or await a submit",
            ),
            TrySubmitError::Failed { error, .. } => error.fmt(f),
        }
    }
}

impl<B, E: std::error::Error> std::error::Error for TrySubmitError<B, E> {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            TrySubmitError::WouldBlock(_) => None,
            // `Display` already shows this error, so skip to its source.
            TrySubmitError::Failed { error, .. } => error.source(),
        }
    }
}
