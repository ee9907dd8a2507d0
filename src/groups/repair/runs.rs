//! [`Runs`]: the entries of one group during a repair. Unlike a group's index, it can have holes.

use std::collections::BTreeMap;
use std::ops::Range;

/// Where the payload of an entry comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// The log's own record.
    Own,
    /// Nowhere: the log's own record is corrupt.
    Unreadable,
    /// The source at this position in the request.
    Source(usize),
}

/// The known properties of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Slot {
    pub(super) term: u64,
    pub(super) origin: Origin,
    /// Entries with the same epoch were in one log at the same time. For the log's own entries it
    /// is the number of gaps before their records.
    pub(super) epoch: usize,
}

/// Consecutive entries with the same [`Slot`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) indexes: Range<u64>,
    pub(super) slot: Slot,
}

/// Disjoint runs, by their first index.
#[derive(Clone, Debug, Default)]
pub(super) struct Runs(BTreeMap<u64, Run>);

impl Runs {
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &Run> {
        self.0.values()
    }

    pub(super) fn get(&self, index: u64) -> Option<Slot> {
        let (_, run) = self.0.range(..=index).next_back()?;
        run.indexes.contains(&index).then_some(run.slot)
    }

    /// The run that has `index`, or else the next one.
    pub(super) fn at_or_after(&self, index: u64) -> Option<&Run> {
        let containing = self.0.range(..=index).next_back().filter(|(_, run)| run.indexes.end > index);
        containing.or_else(|| self.0.range(index..).next()).map(|(_, run)| run)
    }

    pub(super) fn set(&mut self, index: u64, slot: Slot) {
        // A draft begins with its entries in order, and in a stream each is a run of its own.
        let is_last = self.0.last_key_value().is_none_or(|(_, last)| last.indexes.end <= index);
        if !is_last && self.get(index).is_some() {
            self.remove(index..index + 1);
        }
        let before =
            if is_last { self.0.iter_mut().next_back() } else { self.0.range_mut(..index).next_back() };
        match before {
            Some((_, run)) if run.indexes.end == index && run.slot == slot => run.indexes.end += 1,
            _ => drop(self.0.insert(index, Run { indexes: index..index + 1, slot })),
        }
    }

    pub(super) fn remove(&mut self, indexes: Range<u64>) {
        self.split_at(indexes.start);
        self.split_at(indexes.end);
        let firsts: Vec<u64> = self.0.range(indexes).map(|(first, _)| *first).collect();
        for first in firsts {
            self.0.remove(&first);
        }
    }

    fn split_at(&mut self, index: u64) {
        let Some((_, run)) = self.0.range_mut(..index).next_back() else { return };
        if run.indexes.end > index {
            let rest = Run { indexes: index..run.indexes.end, slot: run.slot };
            run.indexes.end = index;
            self.0.insert(index, rest);
        }
    }
}
