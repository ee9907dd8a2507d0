//! Whether the log still accepts writes.

use crate::error::{Error, Result};

/// Poisoning and closing are independent of each other, and both are permanent.
#[derive(Debug, Default)]
pub(crate) struct Status {
    poison: Option<Error>,
    /// New batches are refused; staged ones are still flushed.
    closed: bool,
    /// The final flush is over, and the committer must exit.
    stopped: bool,
}

impl Status {
    /// Fails if the log is poisoned or closed.
    #[inline]
    pub(crate) fn check_writable(&self) -> Result<()> {
        match &self.poison {
            Some(poison) => Err(poison.clone()),
            None if self.closed => Err(Error::Closed),
            None => Ok(()),
        }
    }

    /// The error that callers get from a poisoned log.
    pub(crate) fn poison(&self) -> Option<&Error> {
        self.poison.as_ref()
    }

    pub(crate) fn is_poisoned(&self) -> bool {
        self.poison.is_some()
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed
    }

    /// Whether the log is neither poisoned nor closed.
    pub(crate) fn is_writable(&self) -> bool {
        self.poison.is_none() && !self.closed
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.stopped
    }

    pub(super) fn set_poisoned(&mut self, poison: Error) {
        self.poison = Some(poison);
    }

    pub(super) fn close(&mut self) {
        self.closed = true;
    }

    pub(super) fn stop(&mut self) {
        self.stopped = true;
    }
}
