//! `KeyTotals`: the bytes of one scope's key records in each segment, kept up to date with each
//! change, so that a purge need not visit the keys.
//!
//! **Invariant.** A record counts in the last total that starts at or below its LSN. A total
//! normally covers one segment. After replay, or when a failover has split a segment, it covers
//! several, and [`KeyTotals::crosses`] tells the table to count again.

use crate::Lsn;
use crate::groups::index::location::RecordLocation;

#[derive(Clone, Copy, Debug)]
struct Total {
    start: Lsn,
    /// No record of this total has a higher LSN.
    highest: Lsn,
    bytes: u64,
}

impl Total {
    fn empty(start: Lsn) -> Total {
        Total { start, highest: start, bytes: 0 }
    }
}

/// Ascending by start. Only the last total can be empty.
#[derive(Clone, Debug, Default)]
pub(super) struct KeyTotals(Vec<Total>);

impl KeyTotals {
    /// Counts these records by the segments that begin at `starts`.
    pub(super) fn of(records: impl Iterator<Item = RecordLocation>, starts: &[Lsn]) -> KeyTotals {
        let mut totals = KeyTotals(starts.iter().copied().map(Total::empty).collect());
        records.for_each(|record| totals.add(record));
        totals.0.retain(|total| total.bytes > 0);
        totals
    }

    /// Announces that the next records are in the segment that begins at `start`.
    #[inline]
    pub(super) fn enter_segment(&mut self, start: Lsn) {
        if self.0.last().is_some_and(|last| last.highest >= start) {
            return;
        }
        self.0.pop_if(|last| last.bytes == 0);
        self.0.push(Total::empty(start));
    }

    fn position_of(&self, lsn: Lsn) -> usize {
        self.0.partition_point(|total| total.start <= lsn).saturating_sub(1)
    }

    pub(super) fn add(&mut self, record: RecordLocation) {
        if self.0.is_empty() {
            self.0.push(Total::empty(record.lsn));
        }
        let position = self.position_of(record.lsn);
        let Some(total) = self.0.get_mut(position) else { return };
        total.start = total.start.min(record.lsn);
        total.highest = total.highest.max(record.lsn);
        total.bytes += u64::from(record.bytes);
    }

    pub(super) fn remove(&mut self, record: RecordLocation) {
        let position = self.position_of(record.lsn);
        let Some(total) = self.0.get_mut(position) else { return };
        debug_assert!(total.bytes >= record.bytes.into(), "{record:?} was not counted in {total:?}");
        total.bytes = total.bytes.saturating_sub(record.bytes.into());
        // The last total stays for the rest of the batch.
        if total.bytes == 0 && position + 1 < self.0.len() {
            self.0.remove(position);
        }
    }

    /// Whether a total may have records of two of the segments that begin at `starts`.
    pub(super) fn crosses(&self, starts: &[Lsn]) -> bool {
        self.0.iter().any(|total| {
            let next = starts.get(starts.partition_point(|start| *start <= total.start));
            next.is_some_and(|next| *next <= total.highest)
        })
    }

    /// A lower bound on the LSNs of each total, and its bytes.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Lsn, u64)> {
        self.0.iter().filter(|total| total.bytes > 0).map(|total| (total.start, total.bytes))
    }
}
