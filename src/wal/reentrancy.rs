//! The re-entrancy guard. User callbacks (completion callbacks, wakers, observers) can run on a
//! thread that the log is waiting for. If such a callback waited for the log in turn, it would
//! deadlock, so the call is refused.
//!
//! ```text
//!  role of the thread    refused on it with Error::InCallback
//!   FlushLeader           waiting for durability or buffer space; close
//!   SegmentManager        waiting for the next segment; close
//!   Committer             close
//!   StallReporter         close
//! ```
//!
//! Dropping the last handle closes the log, and a drop cannot be refused. That close is therefore
//! deferred until the thread has no role left ([`Opener::close_when_safe`]).
//!
//! **Invariants.** A role lasts as long as its guard, which stays on its thread. A thread that
//! enters a role either is inside an [`Opener::close_scope`] or holds a handle, so no close is
//! deferred forever.

use std::cell::RefCell;

use crate::error::{Error, Result};
use crate::io::Opener;
use crate::util::sync::thread_local;

/// A role in which the log waits for the current thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ThreadRole {
    /// The log waits for this thread to make staged blocks durable.
    FlushLeader,
    /// The log waits for this thread to prepare the next segment.
    SegmentManager,
    /// Closing the log joins this thread.
    Committer,
    /// This thread is notifying the observer that a disk call has stalled or resumed.
    StallReporter,
}

/// The per-thread state. A log is identified by the memory address of its directory path, which all
/// of its handles share.
#[derive(Default)]
struct Local {
    roles: Vec<(usize, ThreadRole)>,
    /// Closes to run once this thread has no role in that log.
    deferred_closes: Vec<(usize, Box<dyn FnOnce()>)>,
}

thread_local! {
    static LOCAL: RefCell<Local> = const { RefCell::new(Local { roles: Vec::new(), deferred_closes: Vec::new() }) };
}

/// Returns `None` on an exiting thread, which has no roles and runs no user code except
/// destructors.
fn with_local<T>(f: impl FnOnce(&mut Local) -> T) -> Option<T> {
    LOCAL.try_with(|local| f(&mut local.borrow_mut())).ok()
}

impl Opener {
    fn id(&self) -> usize {
        self.dir().as_os_str().as_encoded_bytes().as_ptr().addr()
    }

    /// Marks this thread as one that the log waits for, in `role`, until the guard is dropped.
    pub(crate) fn enter_role(&self, role: ThreadRole) -> RoleGuard {
        RoleGuard { entered: with_local(|local| local.roles.push((self.id(), role))).is_some() }
    }

    /// Fails if this thread has `role`, and so would wait for itself.
    pub(crate) fn may_wait_for(&self, role: ThreadRole) -> Result<()> {
        match with_local(|local| local.roles.contains(&(self.id(), role))) {
            Some(true) => Err(self.in_callback()),
            _ => Ok(()),
        }
    }

    /// Fails if the log waits for this thread (as its flush leader, for example), so that closing
    /// would deadlock. A higher layer calls this before it begins to close its own parts.
    ///
    /// # Errors
    /// [`Error::InCallback`].
    pub(crate) fn may_close(&self) -> Result<()> {
        match with_local(|local| local.roles.iter().any(|(id, _)| *id == self.id())) {
            Some(true) => Err(self.in_callback()),
            _ => Ok(()),
        }
    }

    #[cold]
    fn in_callback(&self) -> Error {
        Error::InCallback { dir: self.dir().to_owned() }
    }

    /// Runs `close` now, or as soon as this thread has no [`ThreadRole`], in which the log would
    /// wait for it.
    pub(crate) fn close_when_safe(&self, close: impl FnOnce() + 'static) {
        match self.may_close() {
            Ok(()) => close(),
            Err(_) => drop(with_local(|local| local.deferred_closes.push((self.id(), Box::new(close))))),
        }
    }

    /// Whether this thread must close the log once it has no [`ThreadRole`] left.
    pub(crate) fn has_deferred_close(&self) -> bool {
        with_local(|local| local.deferred_closes.iter().any(|(id, _)| *id == self.id())).unwrap_or(false)
    }

    /// A guard that runs the deferred close of the log, if any, when it is dropped and the thread
    /// has no [`ThreadRole`] left.
    pub(crate) fn close_scope(&self) -> CloseScope<'_> {
        CloseScope(self)
    }
}

/// Keeps this thread in a [`ThreadRole`] until it is dropped. See [`Opener::enter_role`].
#[must_use]
pub(crate) struct RoleGuard {
    entered: bool,
}

impl Drop for RoleGuard {
    fn drop(&mut self) {
        if self.entered {
            with_local(|local| local.roles.pop());
        }
    }
}

/// When dropped, runs a deferred close of the log, unless this thread still has a [`ThreadRole`] in
/// that log. See [`Opener::close_scope`].
#[must_use]
pub(crate) struct CloseScope<'a>(&'a Opener);

impl Drop for CloseScope<'_> {
    #[inline]
    fn drop(&mut self) {
        if with_local(|local| !local.deferred_closes.is_empty()) == Some(true) {
            self.run_deferred_close();
        }
    }
}

impl CloseScope<'_> {
    #[cold]
    fn run_deferred_close(&self) {
        let id = self.0.id();
        let close = with_local(|local| {
            let at = local.deferred_closes.iter().position(|(of, _)| *of == id)?;
            let has_no_role = !local.roles.iter().any(|(of, _)| *of == id);
            has_no_role.then(|| local.deferred_closes.remove(at).1)
        });
        if let Some(Some(close)) = close {
            close();
        }
    }
}
