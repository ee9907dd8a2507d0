//! A watchdog for calls that a thread makes directly on a disk that may stall. If a call times out,
//! the watchdog thread takes over the stalled thread's role. Compared with an I/O thread, this
//! saves two context switches per call.
//!
//! ```text
//!  thread ─── call ──> disk ── returns in time ──> continues
//!  watchdog ── waits ───────── times out ────────> takes over; the thread exits after its call
//! ```
//!
//! **Invariant.** An abandoned call returns an error, and by then the watchdog has already taken
//! over the role of the thread that made it.

use std::cell::RefCell;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::util::sync::{Condvar, Mutex, has_passed, thread_local};

/// Longer timeouts mean "no timeout". The cap keeps `Duration` and `Instant` arithmetic from
/// overflowing.
pub(in crate::io) const MAX_TIMEOUT: Duration = Duration::from_hours(24);

/// The target of a watched call: a disk on which calls can be abandoned.
pub(in crate::io) trait Abandon: Send + Sync {
    /// Abandons an overdue call. If the log cannot continue without this disk, returns the time
    /// after which to ask again.
    fn abandon(&self) -> Result<(), Duration>;
}

/// The state shared by a watched thread and its watchdog thread.
#[derive(Debug, Default)]
pub(crate) struct Watchdog {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    call: Option<Call>,
    /// The number of calls so far.
    calls: u64,
    is_running: bool,
    /// When the sleeping watchdog thread will wake up on its own.
    next_wakeup: Option<Instant>,
    /// The timeout of the last call, if the watchdog thread has not checked since that call began.
    last_timeout: Option<Duration>,
    is_stopped: bool,
}

/// A call in progress.
struct Call {
    number: u64,
    disk: Arc<dyn Abandon>,
    deadline: Instant,
}

impl fmt::Debug for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call").field("number", &self.number).finish_non_exhaustive()
    }
}

thread_local! {
    static CURRENT: RefCell<Option<Arc<Watchdog>>> = const { RefCell::new(None) };
}

/// While this guard exists, this thread's calls run under the watchdog.
#[must_use]
pub(crate) struct Watched(());

impl Drop for Watched {
    fn drop(&mut self) {
        // The thread-local is already gone if the thread is exiting.
        drop(CURRENT.try_with(|current| current.take()));
    }
}

impl Watchdog {
    /// Puts this thread's calls under the watchdog, if the watchdog thread is running.
    pub(crate) fn watch_this_thread(self: &Arc<Self>) -> Option<Watched> {
        let is_set =
            self.is_running() && CURRENT.try_with(|current| current.replace(Some(Arc::clone(self)))).is_ok();
        is_set.then_some(Watched(()))
    }

    pub(in crate::io) fn of_this_thread() -> Option<Arc<Watchdog>> {
        CURRENT.try_with(|current| current.borrow().clone()).ok().flatten()
    }

    pub(crate) fn is_running(&self) -> bool {
        self.state.lock().is_running
    }

    /// Notes that a watchdog thread has been started.
    pub(crate) fn mark_running(&self) {
        self.state.lock().is_running = true;
    }

    /// Registers a call and returns its number, or `None` if the watchdog has been stopped.
    pub(in crate::io) fn begin_call(&self, disk: Arc<dyn Abandon>, deadline: Instant) -> Option<u64> {
        let mut state = self.state.lock();
        if state.is_stopped {
            return None;
        }
        state.calls += 1;
        let number = state.calls;
        state.call = Some(Call { number, disk, deadline });
        state.last_timeout = Some(deadline.saturating_duration_since(Instant::now()));
        if state.next_wakeup.is_some_and(|wakeup| deadline < wakeup) {
            self.changed.notify_all();
        }
        Some(number)
    }

    /// Notes that the call has returned. Returns `false` if it had been abandoned.
    pub(in crate::io) fn end_call(&self, number: u64) -> bool {
        let mut state = self.state.lock();
        if state.is_stopped {
            self.changed.notify_all();
        }
        state.call.take_if(|call| call.number == number).is_some()
    }

    /// Blocks the watchdog thread until a call is overdue. Returns `false` if there will be no more
    /// calls.
    pub(crate) fn wait_for_overdue_call(&self) -> bool {
        let mut state = self.state.lock();
        loop {
            let time = match &state.call {
                Some(call) if has_passed(call.deadline) => return true,
                Some(call) => Some(call.deadline.saturating_duration_since(Instant::now())),
                None if state.is_stopped => return false,
                // Calls are arriving. Sleep for one timeout, so that the next call need not wake
                // this thread.
                None => state.last_timeout.take(),
            };
            let time = time.unwrap_or(MAX_TIMEOUT);
            state.next_wakeup = Some(Instant::now() + time);
            let _timed_out = self.changed.wait_for(&mut state, time);
            state.next_wakeup = None;
        }
    }

    /// Abandons the overdue call, after which the watchdog thread has the role of the thread that
    /// made it. Returns `false` if the call has returned or cannot be abandoned.
    pub(crate) fn abandon_overdue_call(&self) -> bool {
        let mut state = self.state.lock();
        let Some(call) = state.call.as_mut().filter(|call| has_passed(call.deadline)) else { return false };
        if let Err(time) = call.disk.abandon() {
            call.deadline = Instant::now() + time;
            return false;
        }
        state.call = None;
        state.is_running = false;
        self.changed.notify_all();
        true
    }

    /// Stops the watchdog thread. Blocks until the last call has returned or has been abandoned.
    pub(crate) fn stop(&self) {
        let mut state = self.state.lock();
        state.is_stopped = true;
        self.changed.notify_all();
        while state.call.is_some() {
            self.changed.wait(&mut state);
        }
    }
}
