//! Calls that a thread makes itself although their disk may hang: a deputy watches, and takes the thread's place if one of them does not return
//! in time. That saves two changes of threads for each call.
//!
//! ```text
//!  thread ── call ──> disk ── has returned ──> goes on
//!  deputy ── watches ────────────── not in time ──> goes on in its place; once the call returns, the thread ends
//! ```
//!
//! **Invariant.** A call that was given up returns an error, and whoever made it has lost its place before that.

use std::cell::RefCell;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::util::sync::{Condvar, Mutex, has_passed, thread_local};

/// Who names a longer limit wants none. It can be multiplied, and added to a moment.
pub(in crate::io) const LONGEST_LIMIT: Duration = Duration::from_secs(24 * 3600);

/// What a call is made to: something that can be left behind with it.
pub(in crate::io) trait Leave: Send + Sync {
    /// Gives up a call that lasts too long. If nothing could go on without it, it is worth asking again after the time that is returned.
    fn leave(&self) -> Result<(), Duration>;
}

/// See the module's documentation.
#[derive(Debug, Default)]
pub(crate) struct Watchdog {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    call: Option<Call>,
    /// Number of calls so far.
    calls: u64,
    is_running: bool,
    /// While the deputy sleeps: when it will look by itself.
    next_look: Option<Instant>,
    /// How long the last call could have lasted, if the deputy has not looked since.
    recent: Option<Duration>,
    ends: bool,
}

/// A call under way.
struct Call {
    number: u64,
    disk: Arc<dyn Leave>,
    until: Instant,
}

impl fmt::Debug for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call").field("number", &self.number).finish_non_exhaustive()
    }
}

thread_local! {
    static MINE: RefCell<Option<Arc<Watchdog>>> = const { RefCell::new(None) };
}

/// While this exists, the calls of this thread are watched.
#[must_use]
pub(crate) struct Watched(());

impl Drop for Watched {
    fn drop(&mut self) {
        // At the end of a thread there is none.
        drop(MINE.try_with(|mine| mine.take()));
    }
}

impl Watchdog {
    /// Has the calls of this thread watched, if there is a deputy.
    pub(crate) fn watch_this_thread(self: &Arc<Self>) -> Option<Watched> {
        let is_set = self.is_running() && MINE.try_with(|mine| mine.replace(Some(Arc::clone(self)))).is_ok();
        is_set.then_some(Watched(()))
    }

    pub(in crate::io) fn of_this_thread() -> Option<Arc<Watchdog>> {
        MINE.try_with(|mine| mine.borrow().clone()).ok().flatten()
    }

    pub(crate) fn is_running(&self) -> bool {
        self.state.lock().is_running
    }

    /// There is a deputy from now on.
    pub(crate) fn mark_running(&self) {
        self.state.lock().is_running = true;
    }

    /// Notes that this thread makes a call; returns its number. `None` if nobody watches any more.
    pub(in crate::io) fn begin(&self, disk: Arc<dyn Leave>, until: Instant) -> Option<u64> {
        let mut state = self.state.lock();
        if state.ends {
            return None;
        }
        state.calls += 1;
        let number = state.calls;
        state.call = Some(Call { number, disk, until });
        state.recent = Some(until.saturating_duration_since(Instant::now()));
        if state.next_look.is_some_and(|look| until < look) {
            self.changed.notify_all();
        }
        Some(number)
    }

    /// The call has returned. `false` if it was given up before.
    pub(in crate::io) fn end_call(&self, number: u64) -> bool {
        let mut state = self.state.lock();
        if state.ends {
            self.changed.notify_all();
        }
        state.call.take_if(|call| call.number == number).is_some()
    }

    /// The deputy waits until a call is overdue. `false` if there will be no more calls.
    pub(crate) fn wait_for_overdue_call(&self) -> bool {
        let mut state = self.state.lock();
        loop {
            let time = match &state.call {
                Some(call) if has_passed(call.until) => return true,
                Some(call) => Some(call.until.saturating_duration_since(Instant::now())),
                None if state.ends => return false,
                // The next call may begin at once, and is not overdue before that.
                None => state.recent.take(),
            };
            let time = time.unwrap_or(LONGEST_LIMIT);
            state.next_look = Some(Instant::now() + time);
            let _timed_out = self.changed.wait_for(&mut state, time);
            state.next_look = None;
        }
    }

    /// Gives up the call that is overdue. From then on the deputy has the place of the thread that made it. `false` if it has returned, or must be
    /// waited for.
    pub(crate) fn abandon_overdue_call(&self) -> bool {
        let mut state = self.state.lock();
        let Some(call) = state.call.as_mut().filter(|call| has_passed(call.until)) else { return false };
        if let Err(time) = call.disk.leave() {
            call.until = Instant::now() + time;
            return false;
        }
        (state.call, state.is_running) = (None, false);
        self.changed.notify_all();
        true
    }

    /// Ends the deputy. Returns when no call is under way: the last one has returned, or was given up.
    pub(crate) fn stop(&self) {
        let mut state = self.state.lock();
        state.ends = true;
        self.changed.notify_all();
        while state.call.is_some() {
            self.changed.wait(&mut state);
        }
    }
}
