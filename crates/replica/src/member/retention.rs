//! Decides how far a member's log is compacted.
//!
//! Some entries are kept below a snapshot, so that a follower that lags a little needs no snapshot.

use std::collections::VecDeque;

use crate::apply::log_growth::StoredEntries;
use crate::context::log_usage::GroupUsage;

/// The bytes between two marks, within which all entries are taken to have the same size.
const MARK_BYTES: u64 = 64 << 10;

pub(super) struct Retention {
    /// The end of the compacted part of the log.
    start: SizeMark,
    /// Ascending, between `start` and `end`.
    marks: VecDeque<SizeMark>,
    /// The last committed entry.
    end: SizeMark,
    /// The index of the newest durable snapshot.
    snapshot: u64,
    /// The index up to which a leader has said that its stream is trimmed.
    leaders_trim: u64,
    usage: GroupUsage,
}

/// The running total of the entries' bytes at an index.
#[derive(Clone, Copy)]
struct SizeMark {
    index: u64,
    total: u64,
}

/// The most that is kept below a snapshot.
#[derive(Clone, Copy)]
pub(super) struct Retained {
    pub(super) entries: u64,
    pub(super) bytes: u64,
    /// Only entries above this index are kept.
    pub(super) above: u64,
}

/// `part / whole` of `amount`, rounded up.
fn scale(amount: u64, part: u64, whole: u64) -> u64 {
    let scaled = (u128::from(amount) * u128::from(part)).div_ceil(u128::from(whole.max(1)));
    u64::try_from(scaled).unwrap_or(amount)
}

impl Retention {
    pub(super) fn new(stored: StoredEntries, snapshot: u64, usage: GroupUsage) -> Retention {
        let mut retention = Retention {
            start: SizeMark { index: stored.after, total: 0 },
            marks: VecDeque::new(),
            end: SizeMark { index: stored.after, total: 0 },
            snapshot,
            leaders_trim: 0,
            usage,
        };
        retention.committed(stored.after + stored.count, stored.bytes);
        retention
    }

    pub(super) fn committed(&mut self, index: u64, bytes: u64) {
        let last_mark = self.marks.back().unwrap_or(&self.start);
        if self.end.index > last_mark.index && self.end.total + bytes > last_mark.total + MARK_BYTES {
            self.marks.push_back(self.end);
        }
        self.end = SizeMark { index: index.max(self.end.index), total: self.end.total + bytes };
        self.usage.set(self.end.total - self.start.total);
    }

    pub(super) fn snapshot_saved(&mut self, index: u64) {
        self.snapshot = index;
    }

    pub(super) fn leader_trimmed(&mut self, index: u64) {
        self.leaders_trim = self.leaders_trim.max(index);
    }

    pub(super) fn leaders_trim(&self) -> u64 {
        self.leaders_trim
    }

    /// Takes another member's snapshot, which replaces the log.
    pub(super) fn snapshot_received(&mut self, index: u64) {
        self.snapshot = index;
        self.end.index = index;
        self.start = self.end;
        self.marks.clear();
        self.usage.set(0);
    }

    /// The last mark that `is_before` accepts, and the next one.
    fn marks_around(&self, is_before: impl Fn(&SizeMark) -> bool) -> [SizeMark; 2] {
        let next = self.marks.partition_point(is_before);
        let previous = next.checked_sub(1).and_then(|previous| self.marks.get(previous));
        [*previous.unwrap_or(&self.start), *self.marks.get(next).unwrap_or(&self.end)]
    }

    fn total_at(&self, index: u64) -> u64 {
        let index = index.clamp(self.start.index, self.end.index);
        let [low, high] = self.marks_around(|mark| mark.index <= index);
        low.total + scale(high.total - low.total, index - low.index, high.index - low.index)
    }

    fn index_at(&self, total: u64) -> u64 {
        let total = total.clamp(self.start.total, self.end.total);
        let [low, high] = self.marks_around(|mark| mark.total < total);
        low.index + scale(high.index - low.index, total - low.total, high.total - low.total)
    }

    /// The index to compact to, if any. A snapshot transfer or a full disk may delay that.
    pub(super) fn target(&self, retained: Retained) -> Option<u64> {
        let by_count = self.snapshot.saturating_sub(retained.entries);
        let by_size = match self.end.total - self.start.total > retained.bytes {
            true => self.index_at(self.total_at(self.snapshot).saturating_sub(retained.bytes)),
            false => 0,
        };
        Some(by_count.max(by_size).max(retained.above).min(self.snapshot))
            .filter(|target| *target > self.start.index)
    }

    /// Like [`Retention::target`], for a stream that has dropped its entries up to `trimmed`.
    pub(super) fn target_in_stream(&self, trimmed: u64) -> Option<u64> {
        Some(trimmed.min(self.snapshot)).filter(|target| *target > self.start.index)
    }

    pub(super) fn has_compacted(&self, index: u64) -> bool {
        self.start.index >= index
    }

    pub(super) fn has_snapshot_at(&self, index: u64) -> bool {
        self.snapshot >= index
    }

    pub(super) fn compacted(&mut self, index: u64) {
        let index = index.clamp(self.start.index, self.end.index);
        self.start = SizeMark { index, total: self.total_at(index) };
        self.marks.drain(..self.marks.partition_point(|mark| mark.index <= index));
        self.usage.set(self.end.total - self.start.total);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::context::log_usage::LogUsage;

    const RETAINED: Retained = Retained { entries: 1000, bytes: 8 << 20, above: 0 };

    #[test]
    fn large_entries_are_retained_by_their_bytes() {
        for (bytes, expected) in [(100, 1000), (1 << 20, 1992)] {
            let usage = Arc::new(LogUsage::default());
            let mut retention = Retention::new(StoredEntries::default(), 0, usage.add_group());
            (1..=2000).for_each(|index| retention.committed(index, bytes));
            assert_eq!(retention.target(RETAINED), None);
            retention.snapshot_saved(2000);
            assert_eq!(retention.target(RETAINED), Some(expected));
            retention.compacted(expected - 1);
            assert_eq!(retention.target(RETAINED), Some(expected));
            retention.compacted(expected);
            assert_eq!(retention.target(RETAINED), None);
            let kept = (2000 - expected) * bytes;
            assert_eq!([usage.allowance(kept), usage.allowance(kept - 2)], [u64::MAX, kept / 2 - 1]);
        }
    }

    #[test]
    fn entries_from_before_a_restart_count() {
        let stored = StoredEntries { after: 100, count: 128, bytes: 128 << 20 };
        let retention = Retention::new(stored, 228, Arc::new(LogUsage::default()).add_group());
        assert_eq!(retention.target(RETAINED), Some(220));
    }
}
