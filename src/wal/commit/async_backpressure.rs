//! Backpressure for tasks: a task's position in the wait queue.
//!
//! ```text
//!          space is free, and no task is ahead
//!   poll ─────────────────────────────────────> Ready(ticket)
//!    │  ^
//!    │  │ woken: a block left staging, a segment is ready, or the tasks ahead were served
//!    v  │
//!   queued ── dropped ──> nothing was submitted; the next task is woken
//! ```
//!
//! **Invariant.** A submitter holds at most one position in the queue, and none once it is dropped.
//! In a forked child it leaves the queue alone, because the queue belongs to the parent.

use std::fmt;
use std::sync::Arc;
use std::task::{Context, Poll};

use super::batch::Batch;
use super::pipeline::{Blocked, Pipeline, Staged};
use super::state::{Attempts, Position, State};
use super::waiter::{TaskSlot, UserCalls};
use crate::error::{Error, Result};
use crate::util::sync::MutexGuard;
use crate::wal::segment::SpacePool;

/// Submits a task's batches one at a time without blocking the polling thread. Created by
/// [`Wal::submitter`](crate::Wal::submitter), for layers that implement their own future.
/// Applications await [`Wal::submit_async`](crate::Wal::submit_async) instead.
///
/// While a poll is pending, the submitter holds a position in the log's FIFO wait queue. Blocking
/// calls bypass that queue. Dropping the submitter releases the position, and nothing is submitted.
///
/// A poll takes the commit lock, as every submit does, and waits for nothing else. In a log without
/// threads a poll does all the work itself, like every other call on such a log.
#[doc(hidden)]
pub struct Submitter {
    pipeline: Arc<Pipeline>,
    queued: Option<Queued>,
    attempts: Attempts,
}

struct Queued {
    position: Position,
    task: Arc<TaskSlot>,
}

impl fmt::Debug for Submitter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Submitter").field("queued", &self.queued.is_some()).finish_non_exhaustive()
    }
}

impl Submitter {
    pub(crate) fn new(pipeline: &Arc<Pipeline>) -> Self {
        Submitter { pipeline: Arc::clone(pipeline), queued: None, attempts: Attempts::None }
    }

    pub(super) fn pipeline(&self) -> &Arc<Pipeline> {
        &self.pipeline
    }

    /// Stages a batch if there is space for it and no task is ahead of this one.
    pub(super) fn stage<E: From<Error>>(
        &mut self,
        state: &mut MutexGuard<'_, State>,
        batch: &Batch,
        pool: SpacePool,
        admit: &mut impl FnMut() -> Result<(), E>,
    ) -> Result<Staged, E> {
        let position = self.position();
        self.pipeline.stage_in_order(state, batch, pool, position, &mut self.attempts, admit)
    }

    /// Ready if a batch of this size ([`Batch::size_in_log`]) could be submitted now without
    /// waiting. Otherwise the task is woken when it should try again. Nothing is reserved, so
    /// another thread may take the space first. Also ready if the next segment could not be
    /// prepared: the submit then repeats the request, or returns the error.
    ///
    /// # Errors
    /// [`Error::Poisoned`], [`Error::Closed`], [`Error::OtherProcess`]; [`Error::Io`] if only the
    /// reserve has space.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn poll_room(&mut self, cx: &mut Context<'_>, bytes: u64) -> Poll<Result<()>> {
        let pipeline = Arc::clone(&self.pipeline);
        if let Err(e) = pipeline.opener.check().and_then(|()| pipeline.start_committer()) {
            return Poll::Ready(Err(e));
        }
        if !pipeline.options.threads {
            return Poll::Ready(pipeline.check_usable());
        }
        let mut state = pipeline.state.lock();
        let blocked = state.status().check_writable().and_then(|()| {
            if state.wait_queue().may_proceed(self.position()) {
                pipeline.would_block(&mut state, bytes)
            } else {
                Ok(Some(Blocked::Queue))
            }
        });
        match blocked {
            Ok(Some(reason)) => {
                self.enqueue(state, bytes, cx, reason);
                Poll::Pending
            }
            done => {
                self.dequeue(state);
                Poll::Ready(done.map(|_| ()))
            }
        }
    }

    /// Leaves the wait queue, if queued. The next poll starts at the back.
    pub(crate) fn leave(&mut self) {
        if self.queued.is_some() && self.pipeline.opener.is_here() {
            let pipeline = Arc::clone(&self.pipeline);
            self.dequeue(pipeline.state.lock());
        }
    }

    fn position(&self) -> Option<Position> {
        self.queued.as_ref().map(|queued| queued.position)
    }

    /// Joins the wait queue for `len` bytes, or keeps the position that this task has.
    pub(super) fn enqueue(
        &mut self,
        mut state: MutexGuard<'_, State>,
        len: u64,
        cx: &Context<'_>,
        reason: Blocked,
    ) {
        let pipeline = &self.pipeline;
        if let Some(Queued { position, task }) = &self.queued {
            task.set(cx.waker());
            state.wait_queue_mut().wait_again(*position, len);
        } else {
            let counters = &pipeline.counters;
            if reason == Blocked::Segment { &counters.segment_waits } else { &counters.space_waits }.add(1);
            let task = Arc::new(TaskSlot::default());
            task.set(cx.waker());
            self.queued =
                Some(Queued { position: state.wait_queue_mut().join(len, Arc::clone(&task)), task });
        }
        pipeline.request_flush(&mut state);
        // In an idle log nothing else would wake the tasks ahead of this one.
        let woken = match reason {
            Blocked::Queue => state.wake_more_queued(pipeline.options.max_staged),
            Blocked::Space | Blocked::Segment => Vec::new(),
        };
        drop(state);
        UserCalls::wake(woken);
    }

    /// Leaves the wait queue, if queued, and wakes the next tasks that fit.
    pub(super) fn dequeue(&mut self, mut state: MutexGuard<'_, State>) {
        self.attempts = Attempts::None;
        let Some(Queued { position, .. }) = self.queued.take() else { return };
        state.wait_queue_mut().leave(position);
        let woken = state.wake_more_queued(self.pipeline.options.max_staged);
        drop(state);
        UserCalls::wake(woken);
    }
}

impl Drop for Submitter {
    fn drop(&mut self) {
        self.leave();
    }
}
