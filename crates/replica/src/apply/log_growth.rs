//! How much a group's log has grown since its last snapshot, which decides when the next is due.

use seawall::raft::GroupStorage;
use seawall::raft::raft::{GetEntriesContext, Storage as _};

/// A snapshot is saved after this many bytes of entries, or twice the last snapshot's size if more.
const SNAPSHOT_AFTER: u64 = 4 << 20;

/// The log space of an entry besides its data.
const ENTRY_LOG_SPACE: u64 = 64;

/// The size of the entries is estimated from this many of the newest, up to this many bytes.
const SAMPLE_ENTRIES: u64 = 32;
const SAMPLE_BYTES: u64 = 1 << 20;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogGrowth {
    entries: u64,
    bytes: u64,
    snapshot_length: u64,
}

impl LogGrowth {
    /// The growth up to `applied`. A durable state machine does not apply those entries again, and
    /// would never save a snapshot if it restarted often. Blocks.
    pub(crate) fn recover(storage: &GroupStorage, applied: u64) -> LogGrowth {
        // Whatever cannot be read merely shifts the next snapshot.
        let snapshot = storage.snapshot_source().ok().flatten();
        let mut growth = LogGrowth::after_snapshot(snapshot.map_or(0, |snapshot| snapshot.len()));
        let first = storage.recovered().snapshot.map_or(0, |(index, _)| index) + 1;
        if first <= applied {
            let low = first.max(applied.saturating_sub(SAMPLE_ENTRIES));
            let sample = storage.entries(low, applied + 1, SAMPLE_BYTES, GetEntriesContext::empty(false));
            let sample = sample.unwrap_or_default();
            let bytes: u64 = sample.iter().map(|entry| entry.data.len() as u64).sum();
            let entries = applied + 1 - first;
            growth.add(entries, entries.saturating_mul(bytes / sample.len().max(1) as u64));
        }
        growth
    }

    pub(super) fn after_snapshot(snapshot_length: u64) -> LogGrowth {
        LogGrowth { entries: 0, bytes: 0, snapshot_length }
    }

    pub(super) fn add(&mut self, entries: u64, bytes: u64) {
        self.entries += entries;
        self.bytes = self.bytes.saturating_add(bytes).saturating_add(entries * ENTRY_LOG_SPACE);
    }

    pub(super) fn begin_snapshot(&mut self) {
        *self = LogGrowth::after_snapshot(self.snapshot_length);
    }

    pub(super) fn finish_snapshot(&mut self, length: u64) {
        self.snapshot_length = length;
    }

    pub(super) fn is_snapshot_due(&self, snapshot_every: Option<u64>) -> bool {
        match snapshot_every {
            Some(entries) => self.entries >= entries,
            None => self.bytes >= SNAPSHOT_AFTER.max(2 * self.snapshot_length),
        }
    }
}
