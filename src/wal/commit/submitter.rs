//! Submits that are awaited: a task waits for room in the log as it waits for anything else.
//!
//! ```text
//!              room, and its turn
//!   poll ─────────────────────────> Ready(ticket)
//!    │  ^
//!    │  │ woken: a block has left staging, a segment has come, those before it have their place
//!    v  │
//!   in line ── dropped ──> nothing was submitted; the next one is called
//! ```
//!
//! **Invariant.** A submitter has at most one position in the line, and none when it is dropped. (In a forked child it
//! does nothing: the line is the parent's.)

use std::fmt;
use std::sync::Arc;
use std::task::{Context, Poll};

use super::batch::Batch;
use super::pipeline::{Lack, Pipeline, Staged, usable};
use super::staging::State;
use super::submit::Tried;
use super::wait_queue::Turn;
use super::waiter::{ForeignCalls, TaskSlot};
use crate::error::{Error, Result};
use crate::util::sync::MutexGuard;
use crate::wal::segment::SpacePool;

/// Submits batches for a task, one after the other, without blocking the thread that polls; made by
/// [`Wal::submitter`](crate::Wal::submitter). For layers that write a future of their own; a program awaits
/// [`Wal::submit_async`](crate::Wal::submit_async).
///
/// While a poll is pending, the submitter has a position in the log's line of waiting tasks. They are served in order.
/// Blocking calls do not stand in that line. Dropping the submitter gives up the position; nothing was submitted then.
///
/// A poll takes the lock that orders batches, as every submit does, and waits for nothing else. In a log without
/// threads a poll does all the work itself, as every call on such a log.
#[doc(hidden)]
pub struct Submitter {
    pub(super) pipeline: Arc<Pipeline>,
    in_line: Option<InLine>,
    tried: Tried,
}

struct InLine {
    position: Turn,
    task: Arc<TaskSlot>,
}

impl fmt::Debug for Submitter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Submitter").field("in_line", &self.in_line.is_some()).finish_non_exhaustive()
    }
}

impl Submitter {
    pub(crate) fn new(pipeline: &Arc<Pipeline>) -> Self {
        Submitter { pipeline: Arc::clone(pipeline), in_line: None, tried: Tried::default() }
    }

    /// Gives a batch its place if there is room for it, and if it is this task's turn.
    pub(super) fn stage<E: From<Error>>(
        &mut self,
        state: &mut MutexGuard<'_, State>,
        batch: &Batch,
        pool: SpacePool,
        admit: &mut impl FnMut() -> Result<(), E>,
    ) -> Result<Staged, E> {
        let position = self.position();
        self.pipeline.stage_in_turn(state, batch, pool, position, &mut self.tried, admit)
    }

    /// Ready if a batch of this size ([`Batch::size_in_log`]) would be submitted now without waiting; otherwise the
    /// task is woken when it may be. Nothing is reserved: another thread can take the room.
    ///
    /// # Errors
    /// [`Error::Poisoned`], [`Error::Closed`], [`Error::OtherProcess`]; [`Error::Io`] when the next segment cannot be made.
    pub fn poll_room(&mut self, cx: &mut Context<'_>, bytes: u64) -> Poll<Result<()>> {
        let pipeline = Arc::clone(&self.pipeline);
        if let Err(e) = pipeline.opener.check().and_then(|()| pipeline.start_committer()) {
            return Poll::Ready(Err(e));
        }
        if !pipeline.options.threads {
            return Poll::Ready(pipeline.check_usable());
        }
        let mut state = pipeline.state.lock();
        let lacks = usable(&state).and_then(|()| {
            if state.line.is_turn_of(self.position()) {
                pipeline.lacks(&mut state, bytes, SpacePool::Ordinary, &mut self.tried)
            } else {
                Ok(Some(Lack::Turn))
            }
        });
        match lacks {
            Ok(Some(lack)) => {
                self.wait(state, bytes, cx, lack);
                Poll::Pending
            }
            done => {
                self.end(state);
                Poll::Ready(done.map(|_| ()))
            }
        }
    }

    /// Gives up the position in the line, if there is one: the next poll is that of a newcomer.
    pub fn leave(&mut self) {
        if self.in_line.is_some() && self.pipeline.opener.is_here() {
            let pipeline = Arc::clone(&self.pipeline);
            self.end(pipeline.state.lock());
        }
    }

    fn position(&self) -> Option<Turn> {
        self.in_line.as_ref().map(|place| place.position)
    }

    /// Takes a position in the line, or keeps the one that it has, because something is lacking.
    pub(super) fn wait(&mut self, mut state: MutexGuard<'_, State>, len: u64, cx: &Context<'_>, lack: Lack) {
        let pipeline = &self.pipeline;
        if let Some(InLine { position, task }) = &self.in_line {
            task.set(cx.waker());
            state.line.wait_again(*position, len);
        } else {
            let counters = &pipeline.counters;
            if lack == Lack::Segment { &counters.segment_waits } else { &counters.space_waits }.add(1);
            let task = Arc::new(TaskSlot::default());
            task.set(cx.waker());
            self.in_line = Some(InLine { position: state.line.join(len, Arc::clone(&task)), task });
        }
        pipeline.have_it_flushed(&mut state);
        // If the log is idle, those before it must be called now, because nothing else will call them.
        let called = match lack {
            Lack::Turn => state.call_rest_of_line(pipeline.options.max_staged),
            Lack::Space | Lack::Segment => Vec::new(),
        };
        drop(state);
        ForeignCalls::wake(called);
    }

    /// Leaves the line, if it is in it, and calls the next ones.
    pub(super) fn end(&mut self, mut state: MutexGuard<'_, State>) {
        self.tried = Tried::default();
        let Some(InLine { position, .. }) = self.in_line.take() else { return };
        state.line.leave(position);
        let called = state.call_rest_of_line(self.pipeline.options.max_staged);
        drop(state);
        ForeignCalls::wake(called);
    }
}

impl Drop for Submitter {
    fn drop(&mut self) {
        self.leave();
    }
}
