//! The background purge thread.
//!
//! ```text
//!   submit ── a segment's worth appended since the last purge ─────────────> purge
//!        └─── the batch purges or removes: space can be freed ─── DELAY ───> purge
//!   close, or the last handle is dropped ──> [a pending purge] ──> stop, join
//! ```
//!
//! **Invariants.** Every public handle owns the [`Purger`], but the thread's own handle does not.
//! So the thread does not keep the log open, and it exits before the last handle closes the log,
//! which lets the next open take the directory lock. If the last handle is dropped in a callback,
//! the thread cannot be joined, and closes the log itself. Appends never wait for the thread: a
//! submit compares two numbers and sets a flag if a purge is due.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use crate::groups::types::error::{Error, Result};
use crate::groups::worker::{Stop, Worker};
use crate::util::trace::event;
use crate::{Lsn, Wal};

/// Delay between a batch that frees space and the purge it triggers; batches in between share the
/// purge.
const DELAY: Duration = Duration::from_millis(500);

/// The handle to the purge thread. Dropping it stops the thread.
#[derive(Debug)]
pub(in crate::groups) struct Purger {
    worker: Worker<Schedule>,
}

/// Whether a write makes older records obsolete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum WriteKind {
    Ordinary,
    FreesSpace,
}

/// What becomes of a purge that is pending when the thread is stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum AtStop {
    Skip,
    /// The close waits for it. Otherwise a program that runs only briefly would never purge.
    Purge,
}

/// The purge schedule.
#[derive(Debug)]
struct Schedule {
    /// Bytes appended between two purges.
    step: u64,
    /// The LSN at which the next purge is due; `u64::MAX` while one is pending.
    due: AtomicU64,
    state: Mutex<State>,
    wake: Condvar,
}

#[derive(Debug)]
struct State {
    stop: bool,
    /// `step` bytes have been appended.
    appended: bool,
    /// When to purge because entries were purged or a group was removed.
    freed: Option<Instant>,
    last_error: Option<Error>,
}

impl Purger {
    /// Starts a thread that purges this log with `purge` each time `step` bytes were appended.
    pub(in crate::groups) fn start(
        wal: &Wal,
        step: u64,
        at_stop: AtStop,
        purge: impl Fn() -> Result<()> + Send + 'static,
    ) -> Result<Purger> {
        let schedule = Schedule {
            step: step.max(1),
            due: AtomicU64::new(wal.next_lsn().get().saturating_add(step)),
            state: Mutex::new(State { stop: false, appended: false, freed: None, last_error: None }),
            wake: Condvar::new(),
        };
        let worker = Worker::new(wal.opener().clone(), schedule);
        let of_thread = wal.clone();
        worker
            .start("seawall-purge", move |schedule| schedule.run(&of_thread, at_stop, &purge))
            .map_err(crate::Error::at("start a thread for", wal.disk().path()))?;
        Ok(Purger { worker })
    }

    /// Reports the new end of the log after a write.
    pub(in crate::groups) fn submitted(&self, end: Lsn, write: WriteKind) {
        let frees = write == WriteKind::FreesSpace;
        let schedule = self.worker.shared();
        let appended = end.get() >= schedule.due.load(Ordering::Relaxed);
        if !appended && !frees {
            return;
        }
        let mut state = schedule.state.lock();
        // Otherwise a steady writer would keep a stopping thread purging.
        if state.stop {
            return;
        }
        if appended {
            schedule.due.store(u64::MAX, Ordering::Relaxed);
            state.appended = true;
        }
        if frees && state.freed.is_none() {
            state.freed = Some(Instant::now() + DELAY);
        }
        drop(state);
        schedule.wake.notify_one();
    }

    /// Drops a purge that is not due yet, because the application begins one at this LSN.
    pub(in crate::groups) fn postpone(&self, end: Lsn) {
        let schedule = self.worker.shared();
        let mut state = schedule.state.lock();
        state.freed = None;
        schedule.due.store(end.get().saturating_add(schedule.step), Ordering::Relaxed);
    }

    /// Stops the thread after its current purge. Joins it, unless that purge could be waiting for
    /// the calling thread.
    pub(in crate::groups) fn stop(&self) {
        self.worker.stop();
    }

    /// Why the last purge failed, if it did.
    pub(in crate::groups) fn last_error(&self) -> Option<Error> {
        self.worker.shared().state.lock().last_error.clone()
    }
}

impl Stop for Schedule {
    const WRITES: bool = true;

    fn request_stop(&self) {
        self.state.lock().stop = true;
        self.wake.notify_one();
    }
}

impl Schedule {
    fn run(&self, wal: &Wal, at_stop: AtStop, purge: &dyn Fn() -> Result<()>) {
        while self.wait_until_due(at_stop) {
            let purged = purge();
            if let Err(e) = &purged {
                event!(warn, target: "seawall::groups", error = e.to_string(), "purge failed or met an unreadable entry");
            }
            let mut state = self.state.lock();
            let next = wal.next_lsn().get().saturating_add(self.step);
            self.due.store(next, Ordering::Relaxed);
            state.last_error = purged.err();
        }
    }

    /// Waits until a purge is due. Returns `false` when the thread should exit.
    fn wait_until_due(&self, at_stop: AtStop) -> bool {
        let mut state = self.state.lock();
        while !state.stop {
            let now = Instant::now();
            if state.appended || state.freed.is_some_and(|at| at <= now) {
                state.appended = false;
                state.freed = None;
                return true;
            }
            match state.freed {
                Some(at) => drop(self.wake.wait_until(&mut state, at)),
                None => self.wake.wait(&mut state),
            }
        }
        let is_pending = state.appended || state.freed.is_some();
        state.appended = false;
        state.freed = None;
        is_pending && at_stop == AtStop::Purge
    }
}
