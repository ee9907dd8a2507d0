//! Failures of background work. They put no acknowledged data at risk and do not poison the log.

use std::sync::Arc;

use crate::error::{Error, Result};
use crate::util::sync::Mutex;
use crate::util::trace::event;
use crate::wal::observe::observer::Observed;
use crate::wal::observe::stats::Counters;

/// Counts background failures, keeps the most recent one, and reports them to the observer.
pub(super) struct BackgroundErrors {
    last: Mutex<Option<Error>>,
    counters: Arc<Counters>,
    observed: Observed,
}

impl BackgroundErrors {
    pub(super) fn new(counters: &Arc<Counters>, observed: &Observed) -> Self {
        BackgroundErrors {
            last: Mutex::new(None),
            counters: Arc::clone(counters),
            observed: observed.clone(),
        }
    }

    /// Counts and stores a failure. Runs no user callback, so the caller may hold locks.
    pub(super) fn record<T>(&self, result: &Result<T>) {
        if let Err(e) = result {
            event!(
                warn,
                error = e.to_string(),
                "work off the commit path failed; nothing acknowledged is at risk"
            );
            self.counters.background_errors.add(1);
            *self.last.lock() = Some(e.clone());
        }
    }

    /// Passes a failure to the observer. The caller must hold no lock.
    pub(super) fn report<T>(&self, result: &Result<T>) {
        if let Err(e) = result {
            self.observed.notify(|o| o.background_error(e));
        }
    }

    pub(super) fn last(&self) -> Option<Error> {
        self.last.lock().clone()
    }
}
