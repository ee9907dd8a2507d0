//! Decides how far a member's log is compacted.
//!
//! Some entries are kept below a snapshot, so that a follower that lags a little needs no snapshot.

use std::collections::VecDeque;

/// The most bytes of entries that are kept below a snapshot, give or take one batch.
const RETAINED_BYTES: u64 = 8 << 20;

/// The bytes between two marks.
const MARK_BYTES: u64 = RETAINED_BYTES / 8;

#[derive(Default)]
pub(super) struct Retention {
    /// The bytes of all entries that were committed since the start.
    total: u64,
    /// Marks within the last [`RETAINED_BYTES`].
    marks: VecDeque<SizeMark>,
    /// The entries up to this index are not within those bytes.
    too_old: u64,
    /// The index up to which the log has yet to be compacted.
    target: Option<u64>,
}

struct SizeMark {
    index: u64,
    total: u64,
}

impl Retention {
    pub(super) fn committed(&mut self, index: u64, bytes: u64) {
        self.total += bytes;
        if self.total >= self.marks.back().map_or(0, |mark| mark.total) + MARK_BYTES {
            self.marks.push_back(SizeMark { index, total: self.total });
        }
        while let Some(mark) = self.marks.front().filter(|mark| self.total - mark.total > RETAINED_BYTES) {
            self.too_old = mark.index;
            self.marks.pop_front();
        }
    }

    /// Takes a durable snapshot, below which up to `entries` entries are kept.
    pub(super) fn snapshot_saved(&mut self, index: u64, entries: u64) {
        self.target = Some(index.saturating_sub(entries).max(self.too_old).min(index));
    }

    /// The index to compact to. A snapshot transfer or a full disk may delay that.
    pub(super) fn target(&self) -> Option<u64> {
        self.target
    }

    pub(super) fn compacted(&mut self, index: u64) {
        self.target.take_if(|target| *target <= index);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_entries_are_retained_by_their_bytes() {
        for (bytes, expected) in [(100, 1000), (1 << 20, 1991)] {
            let mut retention = Retention::default();
            (1..=2000).for_each(|index| retention.committed(index, bytes));
            retention.snapshot_saved(2000, 1000);
            assert_eq!(retention.target(), Some(expected));
            retention.compacted(expected - 1);
            assert_eq!(retention.target(), Some(expected));
            retention.compacted(expected);
            assert_eq!(retention.target(), None);
        }
    }
}
