//! Options for opening a log of groups.

use std::time::Duration;

use crate::Options;

/// Default limit on the bytes relocated by one purge.
const RELOCATE: u64 = 8 << 20;

/// Limits of a purge.
#[derive(Clone, Copy, Debug)]
pub(in crate::groups) struct PurgeLimits {
    /// Bytes relocated per call. It is exceeded only to keep pace with appends.
    pub(in crate::groups) relocate: u64,
    /// A group with more live bytes than this is listed in `PurgeReport::over_limit`.
    pub(in crate::groups) group: u64,
    /// The background thread starts at the open, and purges each time this many bytes have been
    /// appended.
    pub(in crate::groups) every: Option<u64>,
    /// Whether to open a log that has records but never had a group. A purge frees those records.
    pub(in crate::groups) free_others: bool,
}

impl PurgeLimits {
    pub(in crate::groups) fn check(self) -> crate::Result<PurgeLimits> {
        let refuse = |what: &str| Err(crate::Error::InvalidOptions { what: what.to_owned() });
        if self.every == Some(0) {
            return refuse(
                "purge_in_background is 0, so the thread would never rest; a segment's size is a good value",
            );
        }
        if self.group == 0 {
            return refuse("group_limit is 0, so every group would exceed it; leave it out for no limit");
        }
        Ok(self)
    }
}

impl Default for PurgeLimits {
    fn default() -> Self {
        PurgeLimits { relocate: RELOCATE, group: u64::MAX, every: None, free_others: false }
    }
}

/// The rate and frequency of background scrubbing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScrubSchedule {
    pub(crate) bytes_per_second: u64,
    pub(crate) interval: Duration,
}

impl ScrubSchedule {
    pub(crate) fn check(self) -> crate::Result<()> {
        if self.bytes_per_second > 0 && !self.interval.is_zero() {
            return Ok(());
        }
        let what = "scrub needs a rate and an interval above 0; leave it out for no scrubber".to_owned();
        Err(crate::Error::InvalidOptions { what })
    }
}

/// Options for opening a [`GroupLog`](crate::groups::GroupLog).
#[derive(Clone, Debug, Default)]
pub struct GroupOptions {
    wal: Options,
    purge: PurgeLimits,
    scrub: Option<ScrubSchedule>,
}

impl GroupOptions {
    /// The defaults.
    #[must_use]
    pub fn new() -> Self {
        GroupOptions::default()
    }

    /// Options for the underlying WAL. Its summarizer is replaced by that of the groups layer.
    #[must_use]
    pub fn wal(mut self, options: Options) -> Self {
        self.wal = options;
        self
    }

    /// The options of the underlying log, for code that is given these options and changes one.
    #[must_use]
    pub fn wal_options(&self) -> &Options {
        &self.wal
    }

    /// The maximum number of bytes that one [`GroupLog::purge`](crate::groups::GroupLog::purge)
    /// relocates (default 8 MiB). To keep disk usage bounded, the limit rises to four times the
    /// bytes appended since the previous call if that is larger. 0 disables relocation: a lagging
    /// group then pins segments, and is reported. On a full disk, a purge exceeds any other limit
    /// if the log could otherwise take no more commits that free space.
    #[must_use]
    pub fn max_relocated_size(mut self, bytes: u64) -> Self {
        self.purge.relocate = bytes;
        self
    }

    /// [`GroupLog::purge`](crate::groups::GroupLog::purge) reports groups with more live bytes than
    /// this. By default there is no limit.
    #[must_use]
    pub fn group_limit(mut self, bytes: u64) -> Self {
        self.purge.group = bytes;
        self
    }

    /// Starts the purge thread at the open, and lets it purge each time `bytes` have been appended.
    /// A value above the segment size raises disk usage by the difference.
    ///
    /// By default the thread starts with a write that finds the disk full, or once the log's size
    /// at the open and the later writes add up to 128 MiB. It then purges after each segment's
    /// worth of writes, and a purge that is pending at the close still runs.
    ///
    /// Either way it also purges half a second after entries are dropped, groups are removed or a
    /// write is refused for space, unless the application has purged meanwhile. Its errors are in
    /// [`GroupLog::background_purge_error`](crate::groups::GroupLog::background_purge_error).
    /// A log that runs without threads purges only when the application asks.
    #[must_use]
    pub fn purge_in_background(mut self, bytes: u64) -> Self {
        self.purge.every = Some(bytes);
        self
    }

    /// Starts a thread that reads all durable records, at most `bytes_per_second`, to find
    /// corruption before the entries are needed. A pass begins every `interval`, the first within a
    /// minute. On Linux it bypasses the page cache. It reports to
    /// [`Health::unreadable`](crate::Health::unreadable),
    /// [`Observer::corruption`](crate::Observer::corruption) and the metrics. Off by default, and
    /// without effect on a log that runs without threads.
    #[must_use]
    pub fn scrub(mut self, bytes_per_second: u64, interval: Duration) -> Self {
        self.scrub = Some(ScrubSchedule { bytes_per_second, interval });
        self
    }

    pub(crate) fn scrubbing(&self) -> Option<ScrubSchedule> {
        self.scrub
    }

    /// Whether to open a log that has records but no group records. A repair leaves such a log if
    /// it drops all groups, and an older release has let the application append records of its own.
    pub(in crate::groups) fn allow_other_records(mut self, yes: bool) -> Self {
        self.purge.free_others = yes;
        self
    }

    /// Disables the background purge thread.
    pub(crate) fn without_background_purge(mut self) -> Self {
        self.purge.every = None;
        self
    }

    pub(crate) fn below(&self) -> &Options {
        &self.wal
    }

    pub(in crate::groups) fn limits(&self) -> PurgeLimits {
        self.purge
    }
}
