//! `Worker`: a background thread that the handles of a log own.
//!
//! **Invariants.** The thread does not own its `Worker`, so it does not keep the log open. Dropping
//! the `Worker` stops and joins the thread, so the thread has exited before the last handle closes
//! the log. It is not joined where that could deadlock, nor in a forked child.

use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use parking_lot::Mutex;

use crate::io::Opener;

/// The state that a [`Worker`] shares with its thread.
pub(crate) trait Stop: Send + Sync + 'static {
    /// Whether the thread writes to the log. It may then be waiting for a user callback to return,
    /// and a callback must not join it.
    const WRITES: bool;

    /// Makes the thread exit after its current work, and wakes it.
    fn request_stop(&self);
}

/// The handle to a background thread, which may not have been started.
#[derive(Debug)]
pub(crate) struct Worker<S: Stop> {
    opener: Opener,
    shared: Arc<S>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl<S: Stop> Worker<S> {
    pub(crate) fn new(opener: Opener, shared: S) -> Self {
        Worker { opener, shared: Arc::new(shared), thread: Mutex::new(None) }
    }

    #[inline]
    pub(crate) fn shared(&self) -> &S {
        &self.shared
    }

    /// Starts the thread, unless it was started before. Returns whether it is running.
    pub(crate) fn start(&self, name: &str, run: impl FnOnce(Arc<S>) + Send + 'static) -> io::Result<bool> {
        let mut thread = self.thread.lock();
        if thread.is_none() {
            let shared = Arc::clone(&self.shared);
            *thread = Some(thread::Builder::new().name(name.into()).spawn(move || run(shared))?);
        }
        Ok(thread.as_ref().is_some_and(|thread| !thread.is_finished()))
    }

    /// Stops the thread after its current work. Joins it, unless it could be waiting for the
    /// calling thread.
    pub(crate) fn stop(&self) {
        self.shared.request_stop();
        let Some(thread) = self.thread.lock().take() else { return };
        // A waker or an observer may drop the last handle of the log on the thread itself.
        let is_current = thread.thread().id() == thread::current().id();
        if !is_current && (!S::WRITES || self.opener.may_close().is_ok()) {
            // The panic hook has already reported any panic of the thread.
            drop(thread.join());
        }
    }
}

impl<S: Stop> Drop for Worker<S> {
    fn drop(&mut self) {
        if self.opener.is_here() {
            self.stop();
        } else {
            // The thread exists only in the parent process, so a forked child must not join or
            // detach it.
            std::mem::forget(self.thread.get_mut().take());
        }
    }
}
