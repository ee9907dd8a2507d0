//! Pins the state of the log that a run is archiving, up to a limit. Between runs, the log retains
//! its backlog by itself: see [`seawall::BacklogHold`].
//!
//! A store can hang for hours, and the run with it. A watchdog thread therefore enforces the limit,
//! and no lock is held during a call to the store.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use seawall::format::segment::parse_file_name;
use seawall::{Capture, CapturedSegment, FilesBeside, Wal};

use crate::error::{Error, Result};

/// How often the watchdog thread checks that the data pinned by a run is within its size limit.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The Raft snapshot files that belong to a [`Capture`] of the log. None of them is removed while
/// this value exists.
type SideFiles = Option<Box<dyn FilesBeside>>;

#[derive(Clone, Default)]
pub(super) struct Holds(Arc<Mutex<Held>>);

#[derive(Default)]
struct Held {
    /// The state of the log, with its snapshot files, that the current run is archiving.
    capture: Option<HeldCapture>,
    /// The limit for which the watchdog last dropped a capture.
    exceeded: u64,
}

struct HeldCapture {
    capture: Capture,
    side_files: SideFiles,
}

/// Lasts for one run, and unpins its capture when it is dropped.
pub(super) struct Watchdog {
    holds: Holds,
    stop: Option<Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Held {
    fn too_slow(&self) -> Error {
        Error::TooSlow { most: self.exceeded }
    }
}

impl Holds {
    fn held(&self) -> MutexGuard<'_, Held> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a run, which may pin the `chosen` number of released bytes, or the log's default.
    pub(super) fn watch(&self, wal: &Wal, chosen: Option<u64>) -> Result<Watchdog> {
        // Under a limit of 0, no run on a busy log could finish.
        let chosen = chosen.filter(|bytes| *bytes > 0);
        let (stop, stopped) = channel::<()>();
        let holds = self.clone();
        let watched = wal.clone();
        let thread = Builder::new().name("seawall-backlog".to_owned()).spawn(move || {
            while stopped.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                holds.enforce_limit(&watched, chosen);
            }
        });
        let thread = thread.map_err(Error::io("start a thread for", wal.disk().path()))?;
        Ok(Watchdog { holds: self.clone(), stop: Some(stop), thread: Some(thread) })
    }

    pub(super) fn pin(&self, capture: Capture, side_files: SideFiles) {
        self.held().capture = Some(HeldCapture { capture, side_files });
    }

    /// Calls `read` on the log state that the current run is archiving. Fails if that state was
    /// dropped because it retained more bytes than allowed.
    pub(super) fn with_capture<T>(&self, read: impl FnOnce(&Capture) -> Result<T>) -> Result<T> {
        let held = self.held();
        match &held.capture {
            Some(HeldCapture { capture, .. }) => read(capture),
            None => Err(held.too_slow()),
        }
    }

    /// Calls `read` on the oldest segment that the current run of the archiver still retains.
    pub(super) fn with_segment<T>(
        &self,
        read: impl FnOnce(CapturedSegment<'_>) -> seawall::Result<T>,
    ) -> Result<T> {
        let held = self.held();
        match held.capture.as_ref().and_then(|held| held.capture.segments().next()) {
            Some(segment) => Ok(read(segment)?),
            None => Err(held.too_slow()),
        }
    }

    /// Lets the log free the oldest segment that the current run still retains.
    pub(super) fn release_segment(&self) {
        if let Some(HeldCapture { capture, .. }) = &mut self.held().capture {
            capture.let_go_of_first();
        }
    }

    /// Calls `read` on the snapshot files that the current run is archiving.
    pub(super) fn with_side_files<T>(&self, read: impl FnOnce(&dyn FilesBeside) -> Result<T>) -> Result<T> {
        let held = self.held();
        match &held.capture {
            Some(HeldCapture { side_files: Some(files), .. }) => read(&**files),
            _ => Err(held.too_slow()),
        }
    }

    fn enforce_limit(&self, wal: &Wal, chosen: Option<u64>) {
        let limit = wal.backlog_limit(chosen);
        let mut held = self.held();
        let Some(HeldCapture { capture, side_files }) = &held.capture else { return };
        // Bytes that the log no longer needs, and that the current run keeps on disk.
        let mut pinned = side_files.as_ref().map_or(0, |files| files.kept_bytes());
        if let Some((_, first)) = capture.segments().next().and_then(|oldest| parse_file_name(oldest.name()))
        {
            pinned += wal.first_lsn().distance_from(first).unwrap_or(0);
        }
        if pinned > limit {
            *held = Held { capture: None, exceeded: limit };
        }
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        drop(self.stop.take());
        // Join the thread: its handle on the log must be gone before the log can be reopened.
        drop(self.thread.take().map(JoinHandle::join));
        self.holds.held().capture = None;
    }
}
