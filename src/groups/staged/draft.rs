//! `Draft`: a group as a batch sees it, that is, its state when the batch first read it plus the
//! batch's changes.
//!
//! The protocol-independent rules are checked here, before anything is staged. Each method either
//! fails without a change, or changes the draft exactly as the group will change.

use std::sync::Arc;

use crate::groups::index::terms::Terms;
use crate::groups::table::shared_group::{Seen, SharedGroup};
use crate::groups::types::error::{Error, Result, StreamProblem};
use crate::groups::types::position::Position;
use crate::groups::types::state::Start;
use crate::groups::types::stream_tag::end_offset;

/// The two ends of a group's log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ends {
    /// The last purged entry.
    pub(crate) purged: Option<Position>,
    /// The last entry.
    pub(crate) last: Option<Position>,
}

/// The subset of [`GroupContents`](crate::groups::table::shared_group::GroupContents) that
/// validation needs. Copying the whole group would cost time proportional to its length.
#[derive(Debug)]
pub(in crate::groups) struct Draft {
    pub(in crate::groups) group: Arc<SharedGroup>,
    start: Start,
    /// The index after the group's last entry.
    end: u64,
    last: Option<Position>,
    /// Entries from this index on were appended by the batch. The terms of lower ones come from the
    /// group.
    own_from: u64,
    own_terms: Terms,
    removed: bool,
}

impl Draft {
    #[inline]
    pub(in crate::groups) fn of(group: Arc<SharedGroup>, seen: Seen) -> Draft {
        let Seen { start, end, last, gone: removed, .. } = seen;
        Draft { group, start, end, last, own_from: u64::MAX, own_terms: Terms::default(), removed }
    }

    fn id(&self) -> u64 {
        self.group.id
    }

    pub(in crate::groups) fn is_removed(&self) -> bool {
        self.removed
    }

    #[inline]
    pub(in crate::groups) fn exists(&self) -> Result<()> {
        if self.removed { Err(Error::NoSuchGroup { group: self.id() }) } else { Ok(()) }
    }

    pub(in crate::groups) fn end_index(&self) -> u64 {
        self.end
    }

    #[inline]
    pub(in crate::groups) fn ends(&self) -> Ends {
        Ends { purged: self.start.before(), last: self.last }
    }

    /// The term of an entry or of the last purged entry. If the group has changed since the batch
    /// first read it, the answer may be wrong, but the batch will then be rejected at submit.
    pub(in crate::groups) fn term(&self, index: u64) -> Option<u64> {
        let known = [self.start.before(), self.last].into_iter().flatten().find(|known| known.index == index);
        match known {
            Some(known) => Some(known.term),
            None if index < self.start.first || index >= self.end => None,
            None if index >= self.own_from => self.own_terms.get(index),
            None => self.group.contents.read().term(index),
        }
    }

    /// Checks that entries may be appended from `first` on, replacing existing ones.
    #[inline]
    pub(in crate::groups) fn check_append(&self, first: u64) -> Result<()> {
        let group = self.id();
        if first < self.start.first {
            return Err(Error::BelowFirst { group, index: first, first: self.start.first });
        }
        if first > self.end {
            return Err(Error::Gap { group, index: first, expected: self.end });
        }
        if first == u64::MAX {
            return Err(Error::IndexExhausted { group, index: first });
        }
        Ok(())
    }

    /// The term to store for a new entry at `index`. In a stream the term encodes the offset, so it
    /// must not decrease, and a `term` of 0 asks for an entry that takes a single offset.
    #[inline]
    pub(in crate::groups) fn term_to_store(&self, index: u64, term: u64) -> Result<u64> {
        if !self.group.is_stream() {
            return Ok(term);
        }
        let group = self.id();
        let before = index.checked_sub(1).map_or(Some(0), |before| self.term(before));
        let before = before.ok_or(Error::BatchConflict { group })?;
        let term = if term == 0 { before } else { term };
        if term < before || term.checked_add(index + 1).is_none() {
            return Err(Error::Stream { group, problem: StreamProblem::Offsets });
        }
        Ok(term)
    }

    /// Appends an entry at `index`, after [`Draft::check_append`].
    #[inline]
    pub(in crate::groups) fn append(&mut self, index: u64, term: u64) -> Result<()> {
        if index < self.end {
            self.cut(index)?;
        }
        self.own_from = self.own_from.min(index);
        self.own_terms.push(index, term);
        self.end = index + 1;
        self.last = Some(Position { index, term });
        Ok(())
    }

    /// Removes entries from `from` on; returns whether there were any.
    pub(in crate::groups) fn truncate(&mut self, from: u64) -> Result<bool> {
        let group = self.id();
        if from < self.start.first {
            return Err(Error::BelowFirst { group, index: from, first: self.start.first });
        }
        if from > self.end {
            return Err(Error::Gap { group, index: from, expected: self.end });
        }
        let any = from < self.end;
        if any {
            self.cut(from)?;
        }
        Ok(any)
    }

    /// The entry before `index`, or the last purged one; `None` before index 0.
    pub(in crate::groups) fn before(&self, index: u64) -> Result<Option<Position>> {
        let Some(index) = index.checked_sub(1) else { return Ok(None) };
        // The group may no longer have the entry, if it changed after the batch first read it.
        let term = self.term(index).ok_or(Error::BatchConflict { group: self.id() })?;
        Ok(Some(Position { index, term }))
    }

    fn cut(&mut self, from: u64) -> Result<()> {
        self.last = self.before(from)?;
        self.end = from;
        self.own_terms.cut_from(from);
        self.own_from = self.own_from.min(from);
        Ok(())
    }

    /// Removes entries up to and including `to`, which may lie beyond the last one; returns whether
    /// anything changes.
    pub(in crate::groups) fn purge(&mut self, to: Position) -> Result<bool> {
        let group = self.id();
        let Position { index, term } = to;
        if index < self.start.first {
            return Ok(false);
        }
        if index == u64::MAX {
            return Err(Error::IndexExhausted { group, index });
        }
        match self.term(index) {
            Some(expected) if expected != term => {
                return Err(Error::TermMismatch { group, index, term, expected });
            }
            _ => {}
        }
        let keeps_offsets = |last| term.checked_add(index + 1).is_some_and(|end| end >= end_offset(last));
        if index >= self.end && self.group.is_stream() && !self.last.is_none_or(keeps_offsets) {
            return Err(Error::Stream { group, problem: StreamProblem::Offsets });
        }
        self.start = Start::after(Some(to));
        if self.end <= self.start.first {
            self.begin_at(self.start);
        }
        Ok(true)
    }

    /// Restarts the group's log after the entry `after`, or at index 0.
    pub(in crate::groups) fn reset(&mut self, after: Option<Position>) -> Result<()> {
        check_start(self.id(), after)?;
        self.begin_at(Start::after(after));
        Ok(())
    }

    fn begin_at(&mut self, start: Start) {
        self.start = start;
        self.end = start.first;
        self.last = start.before();
        self.own_from = start.first;
        self.own_terms.clear();
    }

    /// Whether the batch replaces or truncates entries below `first`.
    pub(in crate::groups) fn reaches_below(&self, first: u64) -> bool {
        self.own_from < first
    }

    /// Whether the purge of another draft leaves all entries that this draft writes or relies on.
    pub(in crate::groups) fn allows_purge_of(&self, other: &Draft) -> bool {
        !self.reaches_below(other.start.first) && other.start.first <= self.end
    }

    /// Applies the purge of another draft, after [`Draft::allows_purge_of`].
    pub(in crate::groups) fn adopt_purge_of(&mut self, other: &Draft) {
        self.start = other.start;
    }

    pub(in crate::groups) fn remove(&mut self) {
        self.removed = true;
    }
}

/// Checks that a group's log can begin after the entry `after`.
pub(in crate::groups) fn check_start(group: u64, after: Option<Position>) -> Result<()> {
    match after {
        Some(Position { index: u64::MAX, .. }) => Err(Error::IndexExhausted { group, index: u64::MAX }),
        _ => Ok(()),
    }
}
