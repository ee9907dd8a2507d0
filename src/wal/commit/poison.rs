//! Poisoning: the permanent failure of a log that can no longer tell what is durable.
//!
//! A poisoned log acknowledges nothing more, and wakes every waiter with the error. The first cause
//! is kept.
//!
//! | cause | entry point |
//! |---|---|
//! | a write or sync has failed, and so has failover | [`Pipeline::poison_locked`], by the leader |
//! | the segment manager has found a file missing | [`Pipeline::poison`] |
//! | a thread that others wait for has panicked | [`Pipeline::panic_guard`] |
//! | an invariant of the commit path is violated | [`Pipeline::poison_internal`] |

use std::mem::DropGuard;

use super::pipeline::Pipeline;
use super::state::State;
use super::waiter::PoisonedWaiters;
use crate::error::Error;
use crate::util::sync::MutexGuard;
use crate::util::trace::event;

impl Pipeline {
    /// Poisons the log. Returns all waiters, which the caller must wake after it has unlocked.
    pub(super) fn poison_locked(&self, state: &mut State, cause: &Error) -> PoisonedWaiters {
        self.counters.poisonings.add(1);
        event!(error, error = cause.to_string(), "the log is poisoned; nothing is acknowledged any more");
        let poison = cause.poison(self.opener.dir());
        self.monitor.note_poison(&poison);
        let waiters = state.poison(poison);
        self.changed.notify_all();
        self.work.notify_all();
        waiters
    }

    /// Poisons the log because of a failure outside the commit path.
    pub(super) fn poison(&self, cause: &Error) {
        let mut state = self.state.lock();
        if state.status().is_poisoned() {
            return;
        }
        let waiters = self.poison_locked(&mut state, cause);
        drop(state);
        self.announce_poison(waiters, cause);
    }

    /// Poisons the log because an invariant of the commit path is violated. Returns the error for
    /// the caller.
    #[cold]
    pub(super) fn poison_internal(&self, state: &mut MutexGuard<'_, State>, what: &'static str) -> Error {
        if let Some(poison) = state.status().poison() {
            return poison.clone();
        }
        let cause = Error::internal(what);
        let waiters = self.poison_locked(state, &cause);
        MutexGuard::unlocked(state, || self.announce_poison(waiters, &cause));
        cause.poison(self.opener.dir())
    }

    /// A guard for a thread that others wait for. If the thread panics, in an assertion or in a
    /// user callback, the guard poisons the log so that nobody waits forever.
    ///
    /// Create it before taking the commit lock, so that it is dropped after the lock is released.
    #[inline]
    pub(super) fn panic_guard(&self, thread: &'static str) -> impl Drop {
        DropGuard::new(self, move |pipeline| {
            if std::thread::panicking() {
                pipeline.poison_after_panic(thread);
            }
        })
    }

    #[cold]
    fn poison_after_panic(&self, thread: &str) {
        let mut state = self.state.lock();
        state.leader_mut().release();
        if state.status().is_poisoned() {
            self.changed.notify_all();
            return;
        }
        let panicked = std::io::Error::other(format!("{thread} panicked; the panic message says why"));
        let cause = Error::io("continue without a thread in", self.opener.dir(), panicked);
        let waiters = self.poison_locked(&mut state, &cause);
        drop(state);
        self.announce_poison(waiters, &cause);
    }

    /// The error for a thread that waited for a block and was woken with `Outcome::Failed`.
    pub(super) fn poison_error(&self) -> Error {
        // If the log is poisoned, as it must be, this only returns the existing error.
        self.poison_internal(&mut self.state.lock(), "waiters were woken with a failure, but there was none")
    }

    /// Wakes the waiters and notifies the observer. Both run user code, so no lock may be held.
    fn announce_poison(&self, waiters: PoisonedWaiters, cause: &Error) {
        waiters.wake_then(|| self.options.observed.notify(|o| o.poisoned(cause)));
    }
}
