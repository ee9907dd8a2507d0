//! Holds, which let each of several consumers of a log protect records from being released.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::io::Opener;
use crate::lsn::Lsn;
use crate::util::sync::{Mutex, MutexGuard};

/// All holds on a log.
#[derive(Debug)]
pub(crate) struct Holds {
    opener: Opener,
    /// The lowest LSN that each hold protects. `Wal::release` holds this lock while it runs, so no
    /// hold can be taken on records that are being released.
    all: Mutex<Vec<Arc<AtomicU64>>>,
}

/// The lowest LSN that any hold protects from release. No new hold can be taken while this guard
/// exists.
#[derive(Debug)]
pub(crate) struct Lowest<'a> {
    _locked: MutexGuard<'a, Vec<Arc<AtomicU64>>>,
    pub(crate) lsn: Lsn,
}

impl<'a> Lowest<'a> {
    fn of(locked: MutexGuard<'a, Vec<Arc<AtomicU64>>>) -> Self {
        let lowest = locked.iter().map(|lsn| lsn.load(Ordering::Acquire)).min();
        Lowest { _locked: locked, lsn: Lsn::new(lowest.unwrap_or(u64::MAX)) }
    }
}

impl Holds {
    pub(crate) fn new(opener: Opener) -> Self {
        Holds { opener, all: Mutex::default() }
    }

    pub(crate) fn lowest(&self) -> Lowest<'_> {
        Lowest::of(self.all.lock())
    }

    /// Like [`Holds::lowest`], but returns `None` instead of waiting for another guard.
    pub(crate) fn try_lowest(&self) -> Option<Lowest<'_>> {
        self.all.try_lock().map(Lowest::of)
    }

    /// Holds all records at and above `lsn`, if `check_retained` confirms that they were not
    /// released.
    pub(crate) fn hold<E>(
        self: &Arc<Self>,
        lsn: Lsn,
        check_retained: impl FnOnce() -> Result<(), E>,
    ) -> Result<Hold, E> {
        let mut all = self.all.lock();
        check_retained()?;
        let lsn = Arc::new(AtomicU64::new(lsn.get()));
        all.push(Arc::clone(&lsn));
        Ok(Hold { lsn, holds: Arc::clone(self) })
    }
}

/// Protects records from being released, from [`Wal::hold`](crate::Wal::hold) until it is dropped.
///
/// A hold exists only in memory. After a restart, the application must take it again before it
/// releases anything. In an archived log it must do so before it writes, because a write to a full
/// disk frees the records before the checkpoint.
#[must_use = "records are held until this is dropped"]
pub struct Hold {
    lsn: Arc<AtomicU64>,
    holds: Arc<Holds>,
}

impl fmt::Debug for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hold").field("lsn", &self.lsn()).finish_non_exhaustive()
    }
}

impl Hold {
    /// The lowest held LSN.
    #[must_use]
    pub fn lsn(&self) -> Lsn {
        Lsn::new(self.lsn.load(Ordering::Acquire))
    }

    /// Stops protecting the records below `lsn`. A hold never moves backwards: a lower LSN has no
    /// effect.
    pub fn advance(&self, lsn: Lsn) {
        self.lsn.fetch_max(lsn.get(), Ordering::AcqRel);
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        // In a forked child the lock may be held by a thread that does not exist there.
        if self.holds.opener.is_here() {
            self.holds.all.lock().retain(|held| !Arc::ptr_eq(held, &self.lsn));
        }
    }
}
