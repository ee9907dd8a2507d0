//! The state behind the commit lock.
//!
//! Each part owns its fields and changes them only through its own transitions. Transitions that
//! span several parts are methods of [`State`]. Nothing here does I/O, blocks, or runs user
//! callbacks: tasks to wake are returned, and the caller wakes them after it has unlocked.
//!
//! | part | owns |
//! |---|---|
//! | [`Staging`] | the blocks that are not durable yet, their LSNs and buffers |
//! | [`Rotation`] | the current and the next segment |
//! | [`Leader`] | flush leadership, the committer's state, the sync deadline |
//! | [`IdleMarker`] | whether and when a marker block is due |
//! | [`WaitQueue`] | tasks under backpressure |
//! | [`Subscribers`] | tasks that wait for an LSN to become durable |
//! | [`Status`] | poisoned, closed |

mod backpressure_queue;
mod block;
mod idle_marker;
mod leader;
mod recent_batches;
mod rotation;
mod staging;
mod status;
mod subscribers;

use std::sync::Arc;
use std::time::Instant;

use super::batch::{Batch, Placement};
use super::buffer::Buffer;
use super::waiter::{PoisonedWaiters, TaskSlot, Waiters};
use crate::error::{Error, Result};
use crate::format::align_up;
use crate::format::block::{BLOCK_HEADER, BlockKind};
use crate::lsn::{Lsn, SegmentId};
use crate::wal::segment::{Segment, SegmentSource, SpacePool, Tip};

pub(super) use backpressure_queue::Position;
use backpressure_queue::{Budget, WaitQueue};
pub(super) use block::{BlockSeq, StagedBlock};
use idle_marker::IdleMarker;
use leader::Leader;
pub(super) use leader::{CommitterState, Flusher};
pub use recent_batches::RecentBatches;
pub(super) use rotation::Attempts;
use rotation::Rotation;
pub(super) use staging::Staging;
use status::Status;
use subscribers::Wakeups;
pub(crate) use subscribers::{SleepingThread, Subscriber, Subscribers};

/// The state protected by the commit lock.
#[derive(Debug)]
pub(crate) struct State {
    staging: Staging,
    rotation: Rotation,
    leader: Leader,
    idle_marker: IdleMarker,
    wait_queue: WaitQueue,
    subscribers: Subscribers,
    status: Status,
}

/// Access to the parts of the state, for queries and for transitions that involve only one of them.
impl State {
    pub(crate) fn staging(&self) -> &Staging {
        &self.staging
    }

    pub(crate) fn staging_mut(&mut self) -> &mut Staging {
        &mut self.staging
    }

    pub(crate) fn rotation(&self) -> &Rotation {
        &self.rotation
    }

    pub(crate) fn rotation_mut(&mut self) -> &mut Rotation {
        &mut self.rotation
    }

    pub(crate) fn leader(&self) -> &Leader {
        &self.leader
    }

    pub(crate) fn leader_mut(&mut self) -> &mut Leader {
        &mut self.leader
    }

    pub(crate) fn idle_marker(&self) -> &IdleMarker {
        &self.idle_marker
    }

    pub(crate) fn wait_queue(&self) -> &WaitQueue {
        &self.wait_queue
    }

    pub(crate) fn wait_queue_mut(&mut self) -> &mut WaitQueue {
        &mut self.wait_queue
    }

    pub(crate) fn status(&self) -> &Status {
        &self.status
    }
}

/// Staging and flushing blocks.
impl State {
    /// The state of a log that is durable up to `tip`, and continues in `current` if there is one.
    pub(crate) fn new(tip: Tip, current: Option<Arc<Segment>>) -> Self {
        State {
            staging: Staging::new(tip),
            rotation: Rotation::new(current),
            leader: Leader::default(),
            idle_marker: IdleMarker::new(),
            wait_queue: WaitQueue::default(),
            subscribers: Subscribers::default(),
            status: Status::default(),
        }
    }

    /// Closes the open block to further batches. Returns the current segment if it can take a
    /// further block with `len` bytes of records.
    #[inline]
    pub(crate) fn segment_for_new_block(&mut self, len: u64, pool: SpacePool) -> Option<Arc<Segment>> {
        if self.staging.has_open() {
            self.staging.close_open();
        }
        self.rotation.current_with_space(self.staging.tail(), len, pool).cloned()
    }

    /// Opens a data block in `segment`. The caller must append a batch before it unlocks.
    #[inline(always)]
    pub(crate) fn open_block(&mut self, segment: Arc<Segment>) {
        self.leader.cancel_sync_delay();
        self.staging.open_block(BlockKind::Data, segment);
    }

    /// Stages a marker block (an empty block that proves the previous one durable; see
    /// [`IdleMarker`]) if one is needed and fits. Returns whether it did.
    pub(crate) fn stage_marker(&mut self) -> bool {
        if !self.idle_marker.is_needed() || self.staging.has_work() {
            return false;
        }
        self.idle_marker.clear();
        // There is no current segment if it was abandoned on a full disk. The superblock then
        // records the durable LSN in place of a marker block.
        let Some(segment) = self.rotation.current().cloned() else { return false };
        let len = align_up(BLOCK_HEADER as u64, u64::from(segment.generation.block_align));
        if self.staging.tail().plus(len) > segment.limit() {
            return false;
        }
        self.staging.open_block(BlockKind::Marker, segment);
        // Close the marker block at once, so that no batch can join it before it is flushed.
        self.staging.close_open();
        true
    }

    /// Puts the oldest staged block in flight.
    #[inline]
    pub(crate) fn begin_flush(&mut self) -> Option<&mut StagedBlock> {
        let block = self.staging.begin_flush()?;
        if self.leader.cancel_sync_delay() {
            // The submitter asked for the sync to be delayed, so the delay does not count as commit
            // latency.
            block.restart_timer();
        }
        Some(block)
    }

    /// Removes the block in flight, which became durable at `at` and ends at `tip`. Returns its
    /// buffer, and its waiters together with the tasks that were waiting for an LSN that is now
    /// durable.
    #[inline]
    pub(crate) fn complete_flush(
        &mut self,
        kind: BlockKind,
        tip: Tip,
        at: Instant,
    ) -> Option<(Arc<Buffer>, Waiters)> {
        self.idle_marker.block_durable(kind, at);
        let (buffer, mut waiters) = self.staging.complete_flush(tip)?.into_parts();
        waiters.add_tasks(self.subscribers.take(tip.end.get()).into_tasks());
        Some((buffer, waiters))
    }

    /// When the oldest outstanding write began to wait. Writes whose sync is delayed do not count.
    pub(crate) fn oldest_write(&self) -> Option<Instant> {
        let staged = || self.staging.next_to_flush().filter(|_| self.leader.sync_deadline().is_none());
        let block = self.staging.in_flight().or_else(staged).map(StagedBlock::staged_at);
        match self.rotation.blocked_since() {
            Some(blocked) => Some(block.map_or(blocked, |staged| staged.min(blocked))),
            None => block,
        }
    }
}

/// Changing segments.
impl State {
    /// Makes the next segment the current one, for a batch of `len` bytes. Returns `false` if that
    /// segment is still being prepared.
    pub(crate) fn rotate(
        &mut self,
        len: u64,
        pool: SpacePool,
        attempts: &mut Attempts,
        segments: &dyn SegmentSource,
    ) -> Result<bool> {
        self.discard_empty_current(segments);
        // A current segment that has blocks stays in use for smaller batches.
        self.rotation.replace_undersized_next(len, pool, segments);
        let Some(first) = self.rotation.advance(self.staging.tail(), pool, attempts, segments)? else {
            return Ok(false);
        };
        self.staging.skip_to(first);
        Ok(true)
    }

    /// Like [`State::rotate`], for an oversized batch. Returns its segment, which takes no other
    /// batch.
    pub(crate) fn rotate_for_oversized(
        &mut self,
        len: u64,
        attempts: &mut Attempts,
        segments: &dyn SegmentSource,
    ) -> Result<Option<Arc<Segment>>> {
        self.discard_empty_current(segments);
        let segment = self.rotation.advance_for_oversized(self.staging.tail(), len, attempts, segments)?;
        if let Some(segment) = &segment {
            self.staging.skip_to(segment.first_lsn());
        }
        Ok(segment)
    }

    /// Stages an oversized batch as the only data block of `segment`. Returns `None` like
    /// [`Staging::append`].
    pub(crate) fn stage_oversized(
        &mut self,
        segment: Arc<Segment>,
        buffer: Buffer,
        batch: &Batch,
    ) -> Option<(BlockSeq, Placement)> {
        self.staging.provide_buffer(buffer);
        self.open_block(segment);
        let staged = self.staging.append(batch);
        self.staging.close_open();
        staged
    }

    /// Makes the next batch go to a later segment than `id`.
    pub(crate) fn retire_segment(&mut self, id: SegmentId) {
        if self.rotation.retire(id) {
            self.staging.close_open();
        }
    }

    /// Discards the current segment if it is empty, and requests another. Skipping it instead would
    /// leave an LSN gap between two non-empty segments, which recovery would report as a missing
    /// segment.
    fn discard_empty_current(&mut self, segments: &dyn SegmentSource) {
        let is_empty = |s: &Arc<Segment>| !self.staging.has_open() && s.first_lsn() == self.staging.tail();
        if self.rotation.current().is_some_and(is_empty) {
            segments.discard_later(self.abandon_segments());
            self.request_deferred_segment(segments);
        }
    }

    /// Stops using the current and the next segment for new blocks. Returns those of them that are
    /// empty, newest first.
    pub(crate) fn abandon_segments(&mut self) -> Vec<Arc<Segment>> {
        self.staging.close_open();
        self.rotation.abandon(self.staging.tail())
    }

    /// Requests the next segment, if [`State::abandon_segments`] has deferred that.
    #[inline]
    pub(crate) fn request_deferred_segment(&mut self, segments: &dyn SegmentSource) {
        self.rotation.request_deferred(self.staging.tail(), segments);
    }
}

/// Waking tasks. The caller wakes the returned tasks after it has released the commit lock.
impl State {
    /// Buffer space or a segment has become available: picks the queued tasks that now fit.
    pub(crate) fn wake_queued(&mut self, max_staged: u64) -> Vec<Arc<TaskSlot>> {
        self.wake_within(max_staged, Budget::Full)
    }

    /// A task has taken space or left the queue: picks the queued tasks whose batches fit into the
    /// space not yet offered to woken tasks.
    pub(crate) fn wake_more_queued(&mut self, max_staged: u64) -> Vec<Arc<TaskSlot>> {
        // In an idle log no flush will trigger another wake-up, so space that was offered to tasks
        // that have not been polled is offered again.
        let is_idle = self.staging.bytes() == 0 && self.staging.in_flight().is_none();
        self.wake_within(max_staged, if is_idle { Budget::Full } else { Budget::Remaining })
    }

    #[inline]
    fn wake_within(&mut self, max_staged: u64, budget: Budget) -> Vec<Arc<TaskSlot>> {
        // While the next segment is missing, tasks are woken when it is delivered.
        if !self.wait_queue.is_waiting() || self.rotation.blocked_since().is_some() {
            return Vec::new();
        }
        let staged = self.staging.bytes();
        self.wait_queue.wake(max_staged.saturating_sub(staged), staged == 0, budget)
    }

    /// Registers a task to be woken when the durable LSN passes `lsn`.
    pub(crate) fn subscribe(&mut self, lsn: Lsn, task: &Subscriber) {
        self.subscribers.add(lsn.get(), task);
    }
}

/// Poisoning and closing.
impl State {
    /// Poisons the log and removes every waiter. The staged blocks stay, so that submitted records
    /// remain readable.
    pub(crate) fn poison(&mut self, poison: Error) -> PoisonedWaiters {
        self.status.set_poisoned(poison.clone());
        let waiters = self.take_all_waiters();
        PoisonedWaiters::new(poison, waiters, self.wait_queue.take_all())
    }

    fn take_all_waiters(&mut self) -> Vec<Waiters> {
        let mut all = self.staging.take_waiters();
        let mut subscribers = Waiters::default();
        subscribers.add_tasks(self.subscribers.take_all().into_tasks());
        all.push(subscribers);
        all
    }

    /// Refuses further batches. Returns the tasks of the wait queue.
    pub(crate) fn begin_close(&mut self) -> Vec<Arc<TaskSlot>> {
        self.status.close();
        self.wait_queue.take_all()
    }

    /// The last flush is over: lets the committer exit. Returns the tasks that still wait for an
    /// LSN to become durable.
    pub(crate) fn finish_close(&mut self) -> Wakeups {
        self.status.stop();
        self.subscribers.take_all()
    }

    /// Whether the log is closed and fully flushed, so that the durable LSN is final.
    pub(crate) fn is_drained(&self) -> bool {
        self.status.is_closed() && !self.staging.has_work() && self.staging.in_flight().is_none()
    }
}
