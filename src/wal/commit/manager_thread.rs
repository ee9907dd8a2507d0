//! Runs the segment manager: on its own thread, or on the caller's if the log has no threads.

use std::cell::RefCell;
use std::sync::Arc;

use super::pipeline::Pipeline;
use super::waiter::{TaskSlot, UserCalls};
use crate::error::Result;
use crate::util::sync::thread::Builder;
use crate::wal::reentrancy::ThreadRole;
use crate::wal::segment::{Segment, SpacePool};

const MANAGER: &str = "seawall-manager";

impl Pipeline {
    /// Starts the segment manager's thread. [`Pipeline::close`] stops it.
    pub(crate) fn start_manager(self: &Arc<Self>) -> Result<()> {
        let pipeline = Arc::clone(self);
        let spawned = Builder::new().name(MANAGER.into()).spawn(move || {
            let _closing = pipeline.opener.close_scope();
            let _role = pipeline.opener.enter_role(ThreadRole::SegmentManager);
            pipeline.run_manager();
        });
        *self.manager.lock() = Some(spawned.map_err(|e| self.spawn_error(e))?);
        Ok(())
    }

    /// Starts the committer and waits for the first segment, so that the first batch need not wait
    /// for them. If either fails, the first batch gets the error.
    pub(crate) fn warm_up(self: &Arc<Self>) {
        drop(self.start_committer());
        let mut state = self.state.lock();
        while state.rotation().is_next_requested()
            && state.rotation().current().is_none()
            && !state.status().is_poisoned()
        {
            self.progress.set_urgent(true);
            self.changed.wait(&mut state);
        }
    }

    fn run_manager(&self) {
        let _guard = self.panic_guard(MANAGER);
        loop {
            self.manage_pending();
            self.monitor.report_stalls();
            if self.opener.has_deferred_close() || !self.segments.wait_for_work() {
                return;
            }
        }
    }

    /// In a log without threads, runs the segment manager's pending work on this thread.
    #[inline]
    pub(super) fn manage_inline(&self) {
        if !self.options.threads {
            self.manage_pending();
        }
    }

    /// Runs all of the segment manager's pending work.
    pub(super) fn manage_pending(&self) {
        while self.segments.has_work() {
            let work = self.begin_work();
            let woken = RefCell::new(Vec::new());
            let deliver = |segment| woken.borrow_mut().extend(self.deliver_segment(segment));
            if let Err(missing_file) = self.segments.work(&deliver) {
                self.poison(&missing_file);
            }
            UserCalls::wake(woken.into_inner());
            if self.segments.take_failback() {
                self.rotate_after_failback();
            }
            drop(work);
            self.monitor.report_resumed();
        }
    }

    /// Receives the requested segment, or the error from preparing it. Returns the tasks that were
    /// waiting for it, to be woken once no lock is held.
    #[must_use]
    fn deliver_segment(&self, segment: Result<Arc<Segment>>) -> Vec<Arc<TaskSlot>> {
        let mut state = self.state.lock();
        let tail = state.staging().tail();
        if let Some(first) = state.rotation_mut().reject_stale(tail) {
            drop(state);
            segment.into_iter().for_each(|segment| self.segments.discard(segment));
            self.segments.request(first, SpacePool::Ordinary);
            return Vec::new();
        }
        state.rotation_mut().accept(segment);
        self.monitor.note_oldest_write(state.oldest_write());
        self.changed.notify_all();
        state.wake_queued(self.options.max_staged)
    }

    /// Makes the next block start a new segment, so that the log leaves the standby.
    fn rotate_after_failback(&self) {
        let mut state = self.state.lock();
        if state.rotation().is_next_requested() {
            // The next segment is already requested. Keep that request: the segment will be
            // prepared on the primary anyway, and writers may need it soon.
            return;
        }
        let empty = state.abandon_segments();
        self.segments.discard_later(empty);
        if state.staging().in_flight().is_none() {
            state.request_deferred_segment(&*self.segments);
        }
    }
}
