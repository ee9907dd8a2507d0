//! An archiver on a background thread.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use super::archiver::{Archiver, Saved};
use crate::error::{Error, Result, panic_message};

/// An [`Archiver`] that runs at an interval. Dropping this runs it once more, and waits for that.
#[derive(Debug)]
#[must_use = "the archiver stops when this is dropped"]
pub struct Running {
    stop: Option<Sender<()>>,
    thread: Option<JoinHandle<Result<Saved>>>,
    last: Arc<Mutex<Option<Result<Saved>>>>,
}

fn panicked(panic: Box<dyn std::any::Any + Send>) -> Error {
    Error::Panicked { message: panic_message(&*panic) }
}

impl Archiver {
    /// Calls [`Archiver::save`] on a background thread: at once, then at this interval, and once
    /// more when it is stopped. A failed run, even one that panicked, is retried at the next
    /// interval.
    pub fn every(mut self, interval: Duration) -> Running {
        self.set_interval(interval);
        let (stop, stopped) = channel();
        let last = Arc::new(Mutex::new(None));
        let published = Arc::clone(&last);
        let thread = std::thread::spawn(move || {
            let mut save =
                || catch_unwind(AssertUnwindSafe(|| self.save())).unwrap_or_else(|p| Err(panicked(p)));
            loop {
                let saved = save();
                *published.lock().unwrap_or_else(PoisonError::into_inner) = Some(saved);
                if stopped.recv_timeout(interval) != Err(RecvTimeoutError::Timeout) {
                    return save();
                }
            }
        });
        Running { stop: Some(stop), thread: Some(thread), last }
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

    /// Runs the archiver once more, and stops it.
    ///
    /// # Errors
    /// As [`Archiver::save`]; [`Error::Panicked`].
    pub fn stop(mut self) -> Result<Saved> {
        self.join()
    }

    fn join(&mut self) -> Result<Saved> {
        drop(self.stop.take());
        let thread = self.thread.take().ok_or(Error::NoMoment)?;
        thread.join().unwrap_or_else(|panic| Err(panicked(panic)))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Callers who need the result of the last run use `stop`.
        drop(self.join());
    }
}
