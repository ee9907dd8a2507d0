//! The state shared by all handles, readers and iterators of an open log. Dropping the last of them
//! closes the log.

mod closed_logs;
mod found_log;
mod open;
mod standby_config;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::error::{Error, KeyId, Result};
use crate::io::Opener;
use crate::io::{Dirs, Lock, Side};
use crate::lsn::Lsn;
use crate::util::clock::Clock;
use crate::util::sync::Mutex;
use crate::util::trace::{event, span};
use crate::wal::codec::Decoder;
use crate::wal::commit::Pipeline;
use crate::wal::manager::{Holds, SegmentManager, SegmentTable};
use crate::wal::observe::observer::{Observed, Observer};
use crate::wal::observe::recovery_report::Recovery;
use crate::wal::observe::stats::Counters;
use crate::wal::recovery::{History, LOCK};
use crate::wal::segment::{Record, Segment};
use crate::wal::stall_detector::Monitor;
pub(crate) use found_log::FoundLog;

/// An open log.
pub(crate) struct Log {
    pub(crate) opener: Opener,
    pub(crate) dirs: Dirs,
    pub(crate) pipeline: Arc<Pipeline>,
    pub(crate) segments: Arc<SegmentManager>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) monitor: Arc<Monitor>,
    /// Set when the log begins to close.
    pub(crate) is_closed: AtomicBool,
    pub(crate) recovery: Recovery,
    /// See [`History::number`].
    pub(crate) history: u64,
    has_history_file: AtomicBool,
    pub(crate) holds: Arc<Holds>,
    /// Whether the application has called `Wal::replay`. It then needs every record until its first
    /// checkpoint.
    pub(crate) is_replayed: AtomicBool,
    /// The encryption keys that were in use at the last checkpoint since the open.
    pub(crate) keys_of_recyclable: Mutex<BTreeSet<KeyId>>,
    closer: Arc<Closer>,
}

/// The state needed to close a log. It outlives the [`Log`] if the last handle is dropped in a
/// callback.
///
/// **Invariant.** While `lock` is `Some`, no other process writes to the directory. The lock is
/// released after the background threads have exited, or by one of them as its last action, so this
/// log writes nothing afterwards.
struct Closer {
    opener: Opener,
    pipeline: Arc<Pipeline>,
    segments: Arc<SegmentManager>,
    observed: Observed,
    /// The directory lock. It is released last, when this log has stopped writing.
    lock: Mutex<Option<Box<dyn Lock>>>,
}

impl std::fmt::Debug for Log {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Log").field("dir", &self.dirs.disk().path()).finish_non_exhaustive()
    }
}

impl Log {
    /// Makes repairs change the number of this log's [`History`]. A failure is reported as a
    /// background error, because a log on a full or failed disk must stay readable.
    pub(crate) fn track_history(&self) {
        if self.has_history_file.load(Ordering::Relaxed) {
            return;
        }
        // A closed log no longer owns its directory.
        let lock = self.closer.lock.lock();
        if lock.is_some() {
            let started = History::start(&*self.dirs.at(Side::Primary));
            self.has_history_file.store(started.is_ok(), Ordering::Relaxed);
            self.segments.record_error(&started);
        }
    }

    /// Everything below this LSN is durable.
    #[inline]
    pub(crate) fn durable_lsn(&self) -> Lsn {
        self.pipeline.durable()
    }

    /// The first LSN of the log. No record below it is retained.
    pub(crate) fn first_lsn(&self) -> Lsn {
        if !self.opener.is_here() {
            return self.durable_lsn();
        }
        self.table().oldest().map_or_else(|| self.durable_lsn(), |s| s.first_lsn())
    }

    /// Reads the record at `lsn`, even if it is not durable yet.
    pub(crate) fn read(&self, lsn: Lsn) -> Result<Record> {
        self.opener.check()?;
        let mut durable = self.durable_lsn();
        if lsn >= durable {
            if let Some(record) = self.pipeline.find_staged(lsn)? {
                return Ok(record);
            }
            // The record may have become durable and left the staging area in the meantime.
            durable = self.durable_lsn();
            if lsn >= durable {
                return Err(Error::NotFound { lsn, next: self.pipeline.end() });
            }
        }
        match self.table().find(lsn) {
            Some(segment) => segment.read_record(lsn, durable_end(&segment, durable), self.decoder()),
            None => Err(self.released(lsn)),
        }
    }

    /// The error for an LSN below the start of the log.
    #[cold]
    pub(crate) fn released(&self, lsn: Lsn) -> Error {
        Error::Released { lsn, first: self.first_lsn() }
    }

    /// Calls the observer, if there is one. The caller must hold no lock.
    pub(crate) fn notify(&self, what: impl FnOnce(&dyn Observer)) {
        self.closer.observed.notify(what);
    }

    pub(crate) fn decoder(&self) -> &Decoder {
        self.pipeline.decoder()
    }

    pub(crate) fn clock(&self) -> &Clock {
        self.pipeline.clock()
    }

    pub(crate) fn table(&self) -> &SegmentTable {
        self.segments.table()
    }

    /// Makes everything submitted durable, writes a final marker block (an empty block that proves
    /// the previous one durable), stops the threads, and releases the directory lock.
    pub(crate) fn close(&self) -> Result<()> {
        self.opener.check()?;
        self.opener.may_close()?;
        self.is_closed.store(true, Ordering::Release);
        let closed = self.closer.close();
        closed_logs::remember(&self.closer);
        closed
    }
}

impl Closer {
    fn close(&self) -> Result<()> {
        let dir = self.opener.dir();
        let _span = span!(INFO, "close", dir = dir.display().to_string());
        let drained = self.pipeline.close();
        let mut lock = self.lock.lock();
        let finished = match &*lock {
            Some(_) if drained.is_ok() => self.segments.finish(),
            _ => Ok(()),
        };
        let mut released = Ok(());
        if let Some(mut held) = lock.take() {
            self.segments.table().stop_mapping(self.pipeline.durable());
            // Unlock explicitly rather than by closing the file: a child that is about to call
            // `exec` may have it open too.
            released = held.release().map_err(Error::at("unlock", dir.join(LOCK)));
            let durable = self.pipeline.durable().get();
            event!(info, dir = dir.display().to_string(), durable = durable, "log closed");
            drop(lock);
            self.observed.notify(|o| o.closed());
        }
        drained.and(finished).and(released)
    }
}

/// The end of the durable part of a segment.
#[inline]
pub(crate) fn durable_end(segment: &Segment, durable: Lsn) -> Lsn {
    segment.end().map_or(durable, |end| end.min(durable))
}

impl Drop for Log {
    fn drop(&mut self) {
        let closer = Arc::clone(&self.closer);
        if self.opener.is_here() {
            // An application that needs the result of the close calls `close` itself.
            self.opener.close_when_safe(move || drop(closer.close()));
        } else {
            // A forked child has only a copy of the memory. The threads, the lock and their data
            // belong to the parent, so the child must not join, release or even free them.
            std::mem::forget(closer);
        }
    }
}
