//! [`RecentBatches`]: where the most recent batches begin and end.
//!
//! A stored block does not show which of its records were one batch. An archiver copies that from
//! here, so that a restore to an LSN can refuse to split a batch.

use std::collections::VecDeque;
use std::ops::Range;

use crate::lsn::Lsn;

/// The most batches that are remembered. Each takes 16 bytes.
const CAPACITY: usize = 16_384;

/// The LSN ranges of the most recent batches that have more than one record.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct RecentBatches {
    known_from: Lsn,
    ranges: VecDeque<Range<Lsn>>,
}

impl RecentBatches {
    pub(super) fn new(end_of_log: Lsn) -> Self {
        RecentBatches { known_from: end_of_log, ranges: VecDeque::new() }
    }

    #[inline]
    pub(super) fn push(&mut self, batch: Range<Lsn>) {
        if self.ranges.len() == CAPACITY {
            self.known_from = self.ranges.pop_front().map_or(self.known_from, |oldest| oldest.end);
        }
        self.ranges.push_back(batch);
    }

    /// From this LSN on, a record outside of [`RecentBatches::ranges`] was a batch by itself.
    #[must_use]
    pub fn known_from(&self) -> Lsn {
        self.known_from
    }

    /// The batches, oldest first.
    pub fn ranges(&self) -> impl Iterator<Item = Range<Lsn>> {
        self.ranges.iter().cloned()
    }
}
