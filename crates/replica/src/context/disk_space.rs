//! The hosts whose disks are nearly full, this one included.
//!
//! A group refuses to grow while its voters with enough space are no majority. The space that is
//! left then serves the small groups, through which the application deletes data.
//! A disk that is nearly full is not yet a *shortage*: by default its log must be growing too.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::settings::Settings;

/// A shortage ends unless it is reported again within this many ticks.
const SHORTAGE_TICKS: u64 = 15;

/// The ticks between two of the snapshots that a shortage causes. Each needs space before it frees
/// any, so they must not all begin at once.
const SNAPSHOT_TICKS: u64 = 3;

pub(crate) struct DiskSpace {
    lifetime: Duration,
    snapshot_interval: Duration,
    last_snapshot: Mutex<Option<Instant>>,
    /// Whether this host has less space than it would keep by default, whatever its options say.
    is_low: AtomicBool,
    /// The bytes that it lacks if it has less than its options say, and otherwise 0.
    missing_bytes: AtomicU64,
    /// How often it has become nearly full.
    times_nearly_full: AtomicU64,
    /// Whether `reported` has entries. Every proposal asks, and must not contend.
    has_reports: AtomicBool,
    /// By host, the time of the last report.
    reported: Mutex<BTreeMap<u64, Instant>>,
}

impl DiskSpace {
    pub(super) fn new(settings: &Settings) -> DiskSpace {
        DiskSpace {
            lifetime: settings.ticks(SHORTAGE_TICKS),
            snapshot_interval: settings.ticks(SNAPSHOT_TICKS),
            last_snapshot: Mutex::default(),
            is_low: AtomicBool::new(false),
            missing_bytes: AtomicU64::new(0),
            times_nearly_full: AtomicU64::new(0),
            has_reports: AtomicBool::new(false),
            reported: Mutex::default(),
        }
    }

    pub(crate) fn record_shortage(&self, host: u64) {
        let mut reported = self.reported.lock();
        reported.insert(host, Instant::now());
        self.has_reports.store(true, Ordering::Relaxed);
    }

    pub(crate) fn set_low(&self, is_low: bool) {
        self.is_low.store(is_low, Ordering::Relaxed);
    }

    #[cfg(any(feature = "admin", feature = "metrics"))]
    pub(super) fn is_low(&self) -> bool {
        self.is_low.load(Ordering::Relaxed)
    }

    /// The host is nearly full unless `bytes` is 0.
    pub(crate) fn set_missing_bytes(&self, bytes: u64) {
        let was_nearly_full = self.missing_bytes.swap(bytes, Ordering::Relaxed) > 0;
        self.times_nearly_full.fetch_add(u64::from(bytes > 0 && !was_nearly_full), Ordering::Relaxed);
    }

    /// While this host's disk is nearly full, the additional free space that would end that.
    pub(crate) fn missing_bytes(&self) -> Option<u64> {
        Some(self.missing_bytes.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
    }

    /// While this host's disk is nearly full, a number that differs each time that it becomes so.
    pub(crate) fn episode(&self) -> Option<u64> {
        self.missing_bytes().map(|_| self.times_nearly_full.load(Ordering::Relaxed))
    }

    /// Whether a group may now begin a snapshot because of a shortage.
    pub(crate) fn admit_snapshot(&self) -> bool {
        let mut last = self.last_snapshot.lock();
        let is_admitted = last.is_none_or(|at| at.elapsed() >= self.snapshot_interval);
        if is_admitted {
            *last = Some(Instant::now());
        }
        is_admitted
    }

    pub(crate) fn is_short(&self, host: u64) -> bool {
        !self.short_among(&[host]).is_empty()
    }

    pub(crate) fn has_shortages(&self) -> bool {
        self.has_reports.load(Ordering::Relaxed)
    }

    fn short_among(&self, hosts: &[u64]) -> Vec<u64> {
        if !self.has_shortages() {
            return Vec::new();
        }
        let mut reported = self.reported.lock();
        reported.retain(|_, at| at.elapsed() < self.lifetime);
        self.has_reports.store(!reported.is_empty(), Ordering::Relaxed);
        hosts.iter().copied().filter(|host| reported.contains_key(host)).collect()
    }

    /// The voters that are short of space, if the others are no majority.
    pub(crate) fn blocking_voters(&self, voters: &[u64]) -> Option<Vec<u64>> {
        let short = self.short_among(voters);
        (!short.is_empty() && 2 * short.len() >= voters.len()).then_some(short)
    }
}
