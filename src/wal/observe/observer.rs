//! [`Observer`]: callbacks for the events of a log.
//!
//! ```text
//!  flush, under the commit lock ── Event ──> queued ── lock released ──> Observer
//! ```
//!
//! **Invariants.** No lock of the log is held while an observer is called. On the commit path, it
//! is called after the waiters have been woken. An application thread is no longer the flush leader
//! by then, so a slow observer delays only that thread. The log's own thread, which flushes for
//! tickets and in a log with a standby, is still the flush leader.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::error::Error;
use crate::lsn::{Lsn, SegmentId};
use crate::wal::observe::health::DiskCall;
use crate::wal::observe::recovery_report::Recovery;

/// Receives the events of a log; see [`Options::observer`](crate::Options::observer). All methods
/// do nothing by default.
///
/// # Calling context
///
/// A method is called after the event, by the thread that caused it: an application thread inside a
/// call to the log, or one of the log's background threads (named `seawall-*`). Several threads may
/// therefore call at once, and the events of two flushes may arrive out of order. No lock of the
/// log is held. [`Observer::stalled`] is the exception: a background thread calls it while another
/// thread is stalled.
///
/// Methods should be quick, such as incrementing a counter or pushing to a queue. They may call the
/// log's non-blocking getters ([`Wal::health`](crate::Wal::health),
/// [`Wal::stats`](crate::Wal::stats), [`Wal::durable_lsn`](crate::Wal::durable_lsn)). They must not
/// append, wait for a ticket, release or close: those calls may have to wait for the calling
/// thread, and then return [`Error::InCallback`]. If the last handle is dropped in a callback, the
/// log closes once the thread has finished its current work. An observer that holds a
/// [`Wal`](crate::Wal) keeps the log open.
///
/// # Panics in an observer
///
/// The panic unwinds through the calling thread. On an application thread it propagates out of the
/// call to the log; that call's work is complete, and the log stays usable. On a background thread
/// it ends the thread and poisons the log, so every waiter gets [`Error::Poisoned`]. Acknowledged
/// data is safe.
pub trait Observer: Send + Sync {
    /// The log was opened with this result. Called by the opening thread, before it gets the
    /// handle.
    fn opened(&self, found: &Recovery) {
        let _ = found;
    }

    /// A block is durable.
    fn flushed(&self, flushed: &Flushed) {
        let _ = flushed;
    }

    /// An `fdatasync` on the commit path took as long as
    /// [`Options::slow_sync`](crate::Options::slow_sync) or longer.
    fn slow_sync(&self, took: Duration) {
        let _ = took;
    }

    /// An I/O call has been running for at least [`Options::slow_sync`](crate::Options::slow_sync).
    /// Reported once per call, while it is still stalled. This covers the commit path, segment
    /// preallocation, and writing a footer, the superblock or a release. If both background threads
    /// are stalled, the next call to [`Wal::health`](crate::Wal::health) reports it on the caller's
    /// thread.
    fn stalled(&self, call: &DiskCall) {
        let _ = call;
    }

    /// A call reported by [`Observer::stalled`] has returned, successfully or with an error;
    /// [`DiskCall::lasts`] is how long it took. Always reported after the stall.
    fn resumed(&self, call: &DiskCall) {
        let _ = call;
    }

    /// The log has rotated to this segment, and its first block is durable.
    fn rotated(&self, segment: SegmentId) {
        let _ = segment;
    }

    /// The next segment has been preallocated. `recycled` is true if it reuses a released segment's
    /// file.
    fn prepared(&self, segment: SegmentId, recycled: bool) {
        let _ = (segment, recycled);
    }

    /// The footer of a segment has been written. This happens some time after the segment was
    /// closed to appends, which is when [`SegmentInfo::sealed`](crate::SegmentInfo::sealed) becomes
    /// true.
    fn sealed(&self, segment: SegmentId) {
        let _ = segment;
    }

    /// A segment was released. Its file is removed or kept for recycling.
    fn released(&self, segment: SegmentId) {
        let _ = segment;
    }

    /// The log failed over or failed back, and now writes to the directory `to`. See
    /// [`Options::standby`](crate::Options::standby).
    fn changed_directory(&self, to: &Path) {
        let _ = to;
    }

    /// The log is poisoned and acknowledges no more writes: a write or sync on the commit path
    /// failed with this error, or a background thread panicked.
    fn poisoned(&self, error: &Error) {
        let _ = error;
    }

    /// Background work failed, such as preallocating a segment or writing a footer or the
    /// superblock. Acknowledged data is not at risk.
    fn background_error(&self, error: &Error) {
        let _ = error;
    }

    /// The [scrubber](crate::groups::GroupOptions::scrub) has found a corrupt or unreadable file.
    /// Each pass reports the file again, until it is freed or replaced.
    fn corruption(&self, error: &Error) {
        let _ = error;
    }

    /// The log was closed, explicitly or by dropping its last handle.
    fn closed(&self) {}
}

/// A block that became durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Flushed {
    /// The block's LSN.
    pub lsn: Lsn,
    /// The end of the block, which is the new durable LSN.
    pub end: Lsn,
    /// Bytes written for the block, including padding but not a segment's header page.
    pub bytes: u64,
    /// Number of records; zero in a marker block, which proves the block before it durable.
    pub records: u32,
    /// Number of batches in the block.
    pub batches: u32,
    /// Duration of the write.
    pub write: Duration,
    /// Duration of the `fdatasync`.
    pub sync: Duration,
    /// Time from staging the block's first batch to the end of the sync: the longest that any of
    /// its batches had to wait.
    pub commit: Duration,
}

/// An event that is queued for the observer, because it occurred under a lock or during a flush.
#[derive(Debug)]
pub(crate) enum Event {
    Flushed(Flushed),
    SlowSync(Duration),
    Rotated(SegmentId),
    Poisoned(Error),
}

/// The observer of a log, if it has one.
#[derive(Clone, Default)]
pub(crate) struct Observed(Option<Arc<dyn Observer>>);

impl fmt::Debug for Observed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "an observer" } else { "no observer" })
    }
}

impl Observed {
    pub(crate) const fn none() -> Self {
        Observed(None)
    }

    pub(crate) fn by(observer: Arc<dyn Observer>) -> Self {
        Observed(Some(observer))
    }

    pub(crate) fn is_set(&self) -> bool {
        self.0.is_some()
    }

    /// Calls the observer at once; for places where no lock is held.
    pub(crate) fn notify(&self, what: impl FnOnce(&dyn Observer)) {
        if let Some(observer) = &self.0 {
            what(&**observer);
        }
    }

    /// Queues an event for later delivery, if there is an observer.
    pub(crate) fn keep(&self, events: &mut Vec<Event>, what: impl FnOnce() -> Event) {
        if self.0.is_some() {
            events.push(what());
        }
    }

    /// Delivers queued events.
    #[inline]
    pub(crate) fn notify_all(&self, events: &[Event]) {
        for what in events {
            self.notify(|observer| match what {
                Event::Flushed(flushed) => observer.flushed(flushed),
                Event::SlowSync(took) => observer.slow_sync(*took),
                Event::Rotated(segment) => observer.rotated(*segment),
                Event::Poisoned(error) => observer.poisoned(error),
            });
        }
    }
}
