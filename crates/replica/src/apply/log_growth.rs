//! How much a group's log has grown since its last snapshot, which decides when the next is due.

use std::time::Duration;

use seawall::raft::raft::eraftpb::Entry;
use seawall::raft::raft::{GetEntriesContext, Storage as _};
use seawall::raft::{GroupStorage, SnapshotPolicy};
use tokio::time::Instant;

/// A snapshot is saved after this many bytes of entries, or twice the last snapshot's size if more.
const SNAPSHOT_AFTER: u64 = 4 << 20;

/// While the host's log is too long, a snapshot is saved earlier, but not before this many bytes.
const EARLIEST_SNAPSHOT: u64 = 64 << 10;

/// A snapshot that has failed is tried again after this time, or when another one is due.
const SAVE_AGAIN_AFTER: Duration = Duration::from_secs(10);

const SAVE_AFTER_TRIM: Duration = Duration::from_secs(2);

/// The log space of an entry besides its data.
const ENTRY_LOG_SPACE: u64 = 64;

/// The size of the entries is estimated from this many of the newest, up to this many bytes.
const SAMPLE_ENTRIES: u64 = 32;
const SAMPLE_BYTES: u64 = 1 << 20;

pub(crate) fn log_space(entries: &[Entry]) -> u64 {
    entries.iter().map(|entry| entry.data.len() as u64 + ENTRY_LOG_SPACE).sum()
}

/// The entries in a log that its state machine has applied before the start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StoredEntries {
    /// The index before the first of them.
    pub(crate) after: u64,
    pub(crate) count: u64,
    /// An estimate of their log space.
    pub(crate) bytes: u64,
}

impl StoredEntries {
    /// Blocks.
    pub(crate) fn estimate(storage: &GroupStorage, applied: u64) -> StoredEntries {
        let after = storage.recovered().first_index.saturating_sub(1);
        let count = applied.saturating_sub(after);
        if count == 0 {
            return StoredEntries { after, count, bytes: 0 };
        }
        let low = applied + 1 - count.min(SAMPLE_ENTRIES);
        // Whatever cannot be read merely shifts the next snapshot.
        let sample = storage.entries(low, applied + 1, SAMPLE_BYTES, GetEntriesContext::empty(false));
        let sample = sample.unwrap_or_default();
        let average = log_space(&sample) / sample.len().max(1) as u64;
        StoredEntries { after, count, bytes: count.saturating_mul(average) }
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogGrowth {
    entries: u64,
    bytes: u64,
    snapshot_length: u64,
    /// The bytes of entries up to the newest snapshot that was begun, if that is not complete.
    unsaved_bytes: u64,
    has_save_failed: bool,
    retry_at: Option<Instant>,
}

impl LogGrowth {
    /// The growth within `stored`. A durable state machine does not apply those entries again, and
    /// would never save a snapshot if it restarted often. Blocks.
    pub(crate) fn recover(storage: &GroupStorage, stored: StoredEntries) -> LogGrowth {
        let snapshot = storage.snapshot_source().ok().flatten();
        let saved = storage.recovered().snapshot.map_or(0, |(index, _)| index);
        let entries = (stored.after + stored.count).saturating_sub(saved).min(stored.count);
        // Snapshots on demand have been turned off, and the log alone must restore the group again.
        let lacks_snapshot = storage.snapshot_policy() == SnapshotPolicy::Kept && saved < stored.after;
        LogGrowth {
            retry_at: lacks_snapshot.then(Instant::now),
            entries,
            bytes: stored.bytes / stored.count.max(1) * entries,
            ..LogGrowth::after_snapshot(snapshot.map_or(0, |snapshot| snapshot.len()))
        }
    }

    pub(super) fn after_snapshot(snapshot_length: u64) -> LogGrowth {
        LogGrowth { snapshot_length, ..LogGrowth::default() }
    }

    pub(super) fn add(&mut self, entries: u64, bytes: u64) {
        self.entries += entries;
        self.bytes = self.bytes.saturating_add(bytes).saturating_add(entries * ENTRY_LOG_SPACE);
    }

    pub(super) fn begin_snapshot(&mut self) {
        self.unsaved_bytes = self.unsaved_bytes.saturating_add(std::mem::take(&mut self.bytes));
        self.entries = 0;
        self.retry_at = None;
    }

    pub(super) fn finish_snapshot(&mut self, length: u64) {
        self.snapshot_length = length;
        self.unsaved_bytes = 0;
        self.has_save_failed = false;
    }

    pub(super) fn snapshot_failed(&mut self) {
        self.has_save_failed = true;
        self.retry_at = Some(Instant::now() + SAVE_AGAIN_AFTER);
    }

    /// Makes a snapshot due shortly, however little the log grows. A stream that is trimmed after
    /// every batch must not save one each time.
    pub(super) fn save_soon(&mut self) {
        self.retry_at.get_or_insert_with(|| Instant::now() + SAVE_AFTER_TRIM);
    }

    /// The bytes of entries since the last snapshot was begun.
    pub(super) fn new_bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether an entry with data has been applied since the last snapshot was begun.
    pub(super) fn has_new_data(&self) -> bool {
        self.bytes > self.entries * ENTRY_LOG_SPACE
    }

    /// The size of the group's state. Its entries stand in for that while no snapshot shows it.
    pub(super) fn state_bytes(&self) -> u64 {
        if self.snapshot_length > 0 && !self.has_save_failed {
            return self.snapshot_length;
        }
        self.snapshot_length.saturating_add(self.unsaved_bytes).saturating_add(self.bytes)
    }

    /// `allowance` is the group's part of the limit on the host's log.
    pub(super) fn is_snapshot_due(&self, snapshot_every: Option<u64>, allowance: u64) -> bool {
        let least = allowance.clamp(EARLIEST_SNAPSHOT, SNAPSHOT_AFTER);
        let has_grown = match snapshot_every {
            Some(entries) => self.entries >= entries,
            None => self.bytes >= least.max(2 * self.snapshot_length),
        };
        has_grown || self.retry_at.is_some_and(|at| at <= Instant::now())
    }
}
