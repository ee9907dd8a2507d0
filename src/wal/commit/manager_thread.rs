//! Runs the segment manager: in a thread, or on the caller's own if the log has none.

use std::cell::RefCell;
use std::sync::Arc;

use super::pipeline::Pipeline;
use super::staging::Next;
use super::waiter::ForeignCalls;
use crate::error::Result;
use crate::util::sync::thread::Builder;
use crate::wal::reentrancy::Duty;

const MANAGER: &str = "seawall-manager";

impl Pipeline {
    /// Starts the segment manager's thread. [`Pipeline::close`] ends it.
    pub(crate) fn start_manager(self: &Arc<Self>) -> Result<()> {
        let pipeline = Arc::clone(self);
        let spawned = Builder::new().name(MANAGER.into()).spawn(move || {
            let _closing = pipeline.opener.closing();
            let _duty = pipeline.opener.on_duty(Duty::Segments);
            pipeline.manage();
        });
        *self.manager.lock() = Some(spawned.map_err(|e| self.no_thread(e))?);
        Ok(())
    }

    /// Does what the first batch would have to wait for: starts the committer, and waits until the segment manager's thread has made a segment. The
    /// batch gets the error of either.
    pub(crate) fn warm_up(self: &Arc<Self>) {
        drop(self.start_committer());
        let mut state = self.state.lock();
        while matches!(state.next, Next::Wanted) && state.current.is_none() && state.poison.is_none() {
            self.progress.set_hurry(true);
            self.changed.wait(&mut state);
        }
    }

    fn manage(&self) {
        let _guard = self.panic_guard(MANAGER);
        loop {
            self.manage_pending();
            self.monitor.report_stalls();
            if self.opener.must_close() || !self.segments.wait_for_work() {
                return;
            }
        }
    }

    /// The next block begins a segment, if that is at hand.
    fn begin_next_segment(&self) {
        let mut state = self.state.lock();
        if matches!(state.next, Next::Wanted) {
            // Writers may need it soon, and it is made where the log is now.
            return;
        }
        let unused = state.leave_segments();
        self.segments.discard_later(unused);
        if state.flight.is_none() {
            self.want_next(&mut state);
        }
    }

    /// Lets the segment manager do everything requested so far.
    pub(super) fn manage_pending(&self) {
        while self.segments.has_work() {
            let at_work = self.begin_work();
            let called = RefCell::new(Vec::new());
            if let Err(gone) = self.segments.work(&|made| called.borrow_mut().extend(self.offer(made))) {
                self.give_up(&gone);
            }
            ForeignCalls::wake(called.into_inner());
            if self.segments.take_failback() {
                self.begin_next_segment();
            }
            drop(at_work);
            self.monitor.report_resumed();
        }
    }
}
