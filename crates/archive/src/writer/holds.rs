//! Keeps the log's data from being released until it is archived, up to a limit.
//!
//! A store can hang for hours, and the archiver with it. A watchdog thread therefore enforces the
//! limit, and no lock is held during a call to the store.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use seawall::format::segment::parse_file_name;
use seawall::{Capture, CapturedSegment, FilesBeside, Hold, Lsn, Source, Wal};

use crate::error::{Error, Result};

/// How often the watchdog thread checks that the data retained for the archiver is within its size
/// limit.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The Raft snapshot files that belong to a [`Capture`] of the log. None of them is removed while
/// this value exists.
type SideFiles = Option<Box<dyn FilesBeside>>;

pub(super) struct Holds {
    shared: Arc<Shared>,
    /// The thread that limits the size of retained data. It exists only if data is retained between
    /// runs of the archiver.
    watchdog: Option<Watchdog>,
}

struct Shared {
    log: Arc<dyn Source>,
    /// The most bytes to retain.
    limit: u64,
    held: Mutex<Held>,
}

#[derive(Default)]
struct Held {
    /// The state of the log, with its snapshot files, that the current run is archiving.
    capture: Option<HeldCapture>,
    /// Keeps the log from freeing anything that is not archived. The LSN is the one from which the
    /// size of that backlog is measured.
    backlog: Option<Backlog>,
    /// Retains the snapshots that have been replaced since a restore point. The LSN is the end of
    /// that restore point.
    snapshots: Option<HeldSnapshots>,
}

struct HeldCapture {
    capture: Capture,
    side_files: SideFiles,
}

struct Backlog {
    hold: Hold,
    /// The LSN from which the size of the backlog is measured.
    from: Lsn,
}

struct HeldSnapshots {
    files: Box<dyn FilesBeside>,
    /// The end of the capture from which on the files are kept.
    since: Lsn,
}

struct Watchdog {
    stop: Option<Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

/// The LSN that lies `limit` bytes before the end of the log.
fn limit_behind(wal: &Wal, limit: u64) -> Lsn {
    Lsn::new(wal.next_lsn().get().saturating_sub(limit))
}

impl Holds {
    /// Retains data only while a run is archiving it.
    pub(super) fn during_runs(log: Arc<dyn Source>) -> Holds {
        Holds { shared: Arc::new(Shared { log, limit: 0, held: Mutex::default() }), watchdog: None }
    }

    /// Retains all data until it is archived, up to `limit` bytes.
    pub(super) fn until_archived(log: Arc<dyn Source>, limit: u64) -> Result<Holds> {
        if limit == 0 {
            return Ok(Holds::during_runs(log));
        }
        // How much of the log is archived is not known before the first run. Whatever lies further
        // back than the limit is archived already, or is beyond the limit.
        let wal = log.wal();
        let first = limit_behind(wal, limit).max(wal.first_lsn());
        let backlog = Some(Backlog { hold: wal.hold(first)?, from: wal.next_lsn() });
        let shared = Arc::new(Shared { log, limit, held: Mutex::new(Held { backlog, ..Held::default() }) });
        let watchdog = Some(Watchdog::start(Arc::clone(&shared)));
        Ok(Holds { shared, watchdog })
    }

    /// Starts a run. Returns the LSN since which no snapshot has been removed, if there is one.
    pub(super) fn begin(&self, capture: Capture, side_files: SideFiles) -> Option<Lsn> {
        let mut held = self.shared.held();
        held.capture = Some(HeldCapture { capture, side_files });
        held.snapshots.as_ref().map(|snapshots| snapshots.since)
    }

    /// Calls `read` on the log state that the current run is archiving. Fails if that state was
    /// dropped because it retained more bytes than allowed.
    pub(super) fn with_capture<T>(&self, read: impl FnOnce(&Capture) -> Result<T>) -> Result<T> {
        match &self.shared.held().capture {
            Some(HeldCapture { capture, .. }) => read(capture),
            None => Err(self.shared.too_slow()),
        }
    }

    /// Calls `read` on the oldest segment that the current run of the archiver still retains.
    pub(super) fn with_segment<T>(
        &self,
        read: impl FnOnce(CapturedSegment<'_>) -> seawall::Result<T>,
    ) -> Result<T> {
        self.with_capture(|capture| match capture.segments().next() {
            Some(segment) => Ok(read(segment)?),
            None => Err(self.shared.too_slow()),
        })
    }

    /// Lets the log free the oldest segment that the current run still retains.
    pub(super) fn release_segment(&self) {
        if let Some(HeldCapture { capture, .. }) = &mut self.shared.held().capture {
            capture.let_go_of_first();
        }
    }

    /// Calls `read` on the snapshot files that the current run is archiving.
    pub(super) fn with_side_files<T>(&self, read: impl FnOnce(&dyn FilesBeside) -> Result<T>) -> Result<T> {
        match &self.shared.held().capture {
            Some(HeldCapture { side_files: Some(files), .. }) => read(&**files),
            _ => Err(self.shared.too_slow()),
        }
    }

    /// Ends a run that has archived everything below `end`.
    pub(super) fn succeeded(&self, end: Lsn) -> Result<()> {
        let mut held = self.shared.held();
        if self.watchdog.is_some() {
            // The new `Hold`, which keeps the log from freeing segments, is taken before the old
            // one is dropped, so nothing is freed in between.
            let wal = self.shared.log.wal();
            held.backlog = Some(Backlog { hold: wal.hold(end.max(wal.first_lsn()))?, from: end });
        }
        let side_files = held.capture.take().and_then(|held| held.side_files);
        held.snapshots = None;
        side_files.iter().for_each(|files| files.let_go_of_earlier());
        held.snapshots =
            side_files.filter(|_| self.watchdog.is_some()).map(|files| HeldSnapshots { files, since: end });
        Ok(())
    }

    /// Ends a run that has failed.
    pub(super) fn failed(&self) {
        self.shared.held().capture = None;
        if self.watchdog.is_some() {
            self.shared.enforce_limit();
        }
    }
}

impl Shared {
    fn held(&self) -> MutexGuard<'_, Held> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn too_slow(&self) -> Error {
        Error::TooSlow { most: self.limit }
    }

    fn enforce_limit(&self) {
        let mut held = self.held();
        let wal = self.log.wal();
        let snapshots = held.snapshots.as_ref().map_or(0, |snapshots| snapshots.files.kept_bytes());
        let backlog = held.backlog.as_ref().and_then(|backlog| wal.next_lsn().distance_from(backlog.from));
        if backlog.unwrap_or(0) + snapshots > self.limit {
            held.backlog = None;
            held.snapshots = None;
        }
        if let Some(Backlog { hold, .. }) = held.backlog.as_ref() {
            hold.advance(limit_behind(wal, self.limit));
        }
        // Bytes that the log has released, and that only the current run keeps on disk.
        let pinned = held.capture.as_ref().and_then(|HeldCapture { capture, side_files }| {
            let (_, first) = parse_file_name(capture.segments().next()?.name())?;
            let snapshots = side_files.as_ref().map_or(0, |files| files.kept_bytes());
            Some(wal.first_lsn().distance_from(first).unwrap_or(0) + snapshots)
        });
        if pinned.is_some_and(|pinned| pinned > self.limit) {
            held.capture = None;
        }
    }
}

impl Watchdog {
    fn start(shared: Arc<Shared>) -> Watchdog {
        let (stop, stopped) = channel::<()>();
        let thread = std::thread::spawn(move || {
            while stopped.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                shared.enforce_limit();
            }
        });
        Watchdog { stop: Some(stop), thread: Some(thread) }
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        drop(self.stop.take());
        // Join the thread: its handle on the log must be gone before the log can be reopened.
        drop(self.thread.take().map(JoinHandle::join));
    }
}
