//! [`Running`]: an archiver on a background thread.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use super::archiver::{Archiver, STOP_DEADLINE, Saved, verify_after};
use super::inventory::Depth;
use crate::error::{Error, Result, panic_message};
use crate::store::{Cancellable, Deadline, Store};

/// A request to check the archive, with the channel for its result.
type CheckRequest = Sender<Result<Saved>>;

/// An [`Archiver`] that runs at an interval. Dropping this is like [`Running::stop`].
#[must_use = "the archiver stops when this is dropped"]
pub struct Running {
    /// Dropping this stops the thread.
    requests: Option<Sender<CheckRequest>>,
    thread: Option<JoinHandle<Result<Saved>>>,
    last: Arc<Mutex<Option<Result<Saved>>>>,
    store: Arc<Cancellable>,
}

impl fmt::Debug for Running {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Running").field("last", &self.last).finish_non_exhaustive()
    }
}

fn panicked(panic: Box<dyn std::any::Any + Send>) -> Error {
    Error::Panicked { message: panic_message(&*panic) }
}

impl Archiver {
    /// Calls [`Archiver::save`] on a background thread: at once, then at this interval, and once
    /// more when it is stopped. A failed run, even one that panicked, is retried at the next
    /// interval.
    pub fn every(mut self, interval: Duration) -> Running {
        let store = self.move_to_background(interval);
        let (requests, received) = channel();
        let last = Arc::new(Mutex::new(None));
        let published = Arc::clone(&last);
        let thread = std::thread::spawn(move || self.run_until_stopped(interval, &received, &published));
        Running { requests: Some(requests), thread: Some(thread), last, store }
    }

    fn run_until_stopped(
        &mut self,
        interval: Duration,
        requests: &Receiver<CheckRequest>,
        last: &Mutex<Option<Result<Saved>>>,
    ) -> Result<Saved> {
        let mut run = |depth| {
            catch_unwind(AssertUnwindSafe(|| self.run_and_expire(depth))).unwrap_or_else(|p| Err(panicked(p)))
        };
        let mut request: Option<CheckRequest> = None;
        loop {
            let saved = run(if request.is_some() { Depth::Everything } else { Depth::Sample });
            *last.lock().unwrap_or_else(PoisonError::into_inner) = Some(saved.clone());
            // The caller of `check` waits for this, so the channel is open.
            drop(request.map(|request| request.send(saved)));
            request = match requests.recv_timeout(interval) {
                Ok(request) => Some(request),
                Err(RecvTimeoutError::Timeout) => None,
                Err(RecvTimeoutError::Disconnected) => return run(Depth::Sample),
            };
        }
    }
}

impl Running {
    /// The result of the last run; `None` until the first one ends. Alert on errors.
    ///
    /// A run that hangs in the store does not change this, so also monitor the age of
    /// [`Status::until`](crate::Status::until).
    #[must_use]
    pub fn last(&self) -> Option<Result<Saved>> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Runs [`Archiver::check`] after the current run, and waits for it. Archiving pauses while the
    /// log's live files are checked, but not for the rest of the archive.
    ///
    /// # Errors
    /// As [`Archiver::check`]; [`Error::Panicked`].
    pub fn check(&self) -> Result<Saved> {
        let (request, result) = channel();
        let sent = self.requests.as_ref().and_then(|requests| requests.send(request).ok());
        let saved = sent.and_then(|()| result.recv().ok()).ok_or_else(thread_is_gone)??;
        verify_after(saved, &*self.store as &dyn Store)
    }

    /// Runs the archiver once more, and stops it. It stops without finishing if the store leaves a
    /// call unanswered for a minute.
    ///
    /// # Errors
    /// As [`Archiver::save`]; [`Error::Panicked`].
    pub fn stop(mut self) -> Result<Saved> {
        self.join(STOP_DEADLINE)
    }

    /// Like [`Running::stop`], but waits for the store for `timeout` in all. The log can be closed
    /// and reopened afterwards, even if a call to the store still hangs.
    ///
    /// # Errors
    /// As [`Running::stop`]; [`Error::Store`] with `TimedOut` if the last run did not finish.
    pub fn stop_within(mut self, timeout: Duration) -> Result<Saved> {
        self.join(Deadline::Total(timeout))
    }

    fn join(&mut self, deadline: Deadline) -> Result<Saved> {
        self.store.set_deadline(deadline);
        drop(self.requests.take());
        let thread = self.thread.take().ok_or_else(thread_is_gone)?;
        thread.join().unwrap_or_else(|panic| Err(panicked(panic)))
    }
}

fn thread_is_gone() -> Error {
    Error::Panicked { message: "its thread has ended".to_owned() }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Callers who need the result of the last run use `stop`.
        drop(self.join(STOP_DEADLINE));
    }
}
