//! The calls of [`Wal`] that report its health and its counters. `observe` has their types.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Wal;
use crate::error::Error;
use crate::io::{File as _, Pair, Unprobed};
#[cfg(feature = "metrics")]
use crate::wal::observe::gauges::Gauges;
use crate::wal::observe::health::Health;
use crate::wal::observe::recovery_report::Recovery;
use crate::wal::observe::stats::Stats;

/// # Monitoring
impl Wal {
    /// The log's current health: whether writes complete, which I/O call is stalled, and whether
    /// the log is poisoned or the disk is full.
    ///
    /// This is cheap enough to call on every tick. It takes no lock that is held during I/O, and
    /// its only system call reads the clock while a call or a write is in flight. It returns even
    /// if all of the log's threads are stalled.
    ///
    /// A stalled call is also reported while it is still stalled
    /// ([`Observer::stalled`](crate::Observer::stalled), [`Stats::stalls`], `tracing` and
    /// `metrics`). The log's two background threads do this: each monitors the other and the
    /// application's threads. This method reports the stall when neither thread can: when both are
    /// stalled, as on a hung device; in a log without threads; before the first append; and while
    /// [`Wal::close`] stops the threads. Reads are not monitored.
    #[must_use]
    pub fn health(&self) -> Health {
        match self.log.opener.check() {
            Ok(()) => {
                self.log.monitor.try_report_stalls();
                let health = self.log.monitor.health(self.log.segments.table().without_mapping());
                let on_standby = self.log.dirs.pair().and_then(Pair::standby_in_use);
                let standby_failed = self.log.segments.standby_failed();
                let unreadable = self.log.segments.unreadable();
                let newest = self.log.segments.table().newest();
                let journal_probe_denied = newest.and_then(|segment| match segment.file.unprobed()? {
                    Unprobed::Denied(code) => Some(Error::io(
                        "probe the journal of",
                        &segment.path,
                        std::io::Error::from_raw_os_error(code),
                    )),
                    Unprobed::Disabled => None,
                });
                let keys_only_in_memory = self.keys().only_in_memory();
                Health {
                    on_standby,
                    standby_failed,
                    unreadable,
                    journal_probe_denied,
                    keys_only_in_memory,
                    ..health
                }
            }
            Err(other_process) => Health::of_another_process(other_process),
        }
    }

    /// A snapshot of the log's counters.
    #[must_use]
    pub fn stats(&self) -> Stats {
        let mut stats = self.log.counters.read();
        if !self.log.opener.is_here() {
            return stats;
        }
        let segments = self.log.segments.table().all();
        stats.longest_call = self.log.monitor.longest_call().map_or(Duration::ZERO, |call| call.lasts);
        stats.staged_bytes = self.log.pipeline.staged_bytes();
        stats.segments = segments.len() as u64;
        stats.spare_segments = self.log.segments.spare_files() as u64;
        stats.disk_bytes = segments.iter().map(|s| s.file_bytes()).sum();
        stats.without_mapping = self.log.segments.table().without_mapping();
        let beside = self.log.segments.overhead();
        stats.spare_bytes = beside.spare;
        stats.reserve_bytes = beside.reserve;
        stats.unfreed_bytes = self.log.segments.unfreed().iter().map(|s| s.file_bytes).sum();
        stats
    }

    /// Sets the `metrics` gauges that the alerts need (`docs/operate/monitoring.md`). Call it
    /// before each scrape, or every few seconds. It does no I/O, so it returns while the disk is
    /// stalled.
    ///
    /// Each gauge gets the `labels`, which must tell this log from the others of the process. With
    /// `&[]` it gets the label `log`, whose value is the log's directory.
    ///
    /// A log with groups has a method of the same name, which also sets `seawall_live_bytes`.
    #[cfg(feature = "metrics")]
    pub fn set_gauges(&self, labels: &[(&'static str, &str)]) {
        self.register_gauges(labels, Gauges::of_wal).set(&self.health(), &self.stats());
    }

    /// Without a label, a healthy log would overwrite the values of a failed one.
    #[cfg(feature = "metrics")]
    pub(crate) fn register_gauges(
        &self,
        labels: &[(&'static str, &str)],
        register: fn(&[(&'static str, &str)]) -> Gauges,
    ) -> Gauges {
        if labels.is_empty() {
            return register(&[("log", &self.disk().path().to_string_lossy())]);
        }
        register(labels)
    }

    /// The report of the recovery that ran when the log was opened.
    #[must_use]
    pub fn recovery(&self) -> &Recovery {
        &self.log.recovery
    }

    /// The error that poisoned the log, if any. A poisoned log acknowledges no more writes. This is
    /// cheaper than [`Wal::health`]: one atomic load. Returns [`Error::OtherProcess`] in a process
    /// that did not open the log.
    #[must_use]
    pub fn poisoned(&self) -> Option<Error> {
        self.log.opener.check().err().or_else(|| self.log.monitor.poisoned())
    }

    /// The last error of background work, if any, such as preallocating a segment or writing a
    /// footer or the superblock. Such an error does not endanger acknowledged data.
    #[must_use]
    pub fn background_error(&self) -> Option<Error> {
        match self.log.opener.check() {
            Ok(()) => self.log.segments.last_error(),
            Err(other_process) => Some(other_process),
        }
    }

    /// Whether [`Wal::close`] was called, on any handle. `false` in a process that did not open the
    /// log.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.log.opener.is_here() && self.log.is_closed.load(Ordering::Acquire)
    }

    /// Whether the log is poisoned or closed. The caller must have checked the opener.
    #[inline]
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn has_stopped(&self) -> bool {
        self.log.monitor.is_poisoned() || self.log.is_closed.load(Ordering::Acquire)
    }

    /// Whether any write is staged or waiting for a segment, and not yet durable. A cheaper way to
    /// ask whether [`Health::oldest_write`] is `Some`. `false` in a process that did not open the
    /// log.
    #[must_use]
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn has_unfinished_write(&self) -> bool {
        self.log.opener.is_here() && self.log.monitor.has_unfinished_write()
    }

    /// Whether an I/O call has been running for at least
    /// [`Options::slow_sync`](crate::Options::slow_sync). Cheaper than reading
    /// [`Health::condition`]. `false` in a process that did not open the log.
    #[must_use]
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn is_busy(&self) -> bool {
        self.log.opener.is_here() && self.log.monitor.is_busy()
    }
}
