//! `SharedGroup` and its `GroupContents`: one group in memory, and all functions that change it.
//!
//! Submitted batches and replay use the same methods, so a restart produces the same state. Nothing
//! is validated here: a batch is validated before it is staged (`staged::draft`), and replay is
//! validated at its end ([`GroupContents::verify_complete`]).

use std::ops::{Bound, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::RwLock;

use super::keys::KeyTable;
use super::tombstones::Tombstones;
use crate::Lsn;
use crate::groups::codec::tombstone::{Tombstone, TombstoneRecord};
use crate::groups::codec::{Kind, StateKind};
use crate::groups::index::location::RecordLocation;
use crate::groups::index::terms::Terms;
use crate::groups::index::{Adjacent, Positions, SegmentPositions, Slice, Written};
use crate::groups::summary::EntryRange;
use crate::groups::summary::changes::Change;
use crate::groups::table::entry_waiters::EntryWaiters;
use crate::groups::types::error::{Error, Missing, Result};
use crate::groups::types::field::{Field, FieldSet};
use crate::groups::types::position::Position;
use crate::groups::types::state::{Root, Start, State};
use crate::groups::types::stream_tag::end_offset;
use crate::util::prefetch::{LINE, prefetch};
use crate::wal::segment::RecordHead;

/// The number of keys that are visited per acquisition of a group's lock.
const KEY_STRIDE: usize = 1024;

/// One group, shared by the log, its batches and its handles.
#[derive(Debug, Default)]
pub(in crate::groups) struct SharedGroup {
    pub(in crate::groups) id: u64,
    pub(in crate::groups) contents: RwLock<GroupContents>,
    pub(in crate::groups) waiters: EntryWaiters,
    /// A copy of the [`Bounds`], which changes only under the write lock of `contents`.
    first_index: AtomicU64,
    end_index: AtomicU64,
    is_gone: AtomicBool,
    /// Whether the group is known to be a stream: its state has a stream tag, or it has no tag and
    /// the application has used it as one. Appends must then follow the rules of streams.
    is_stream: AtomicBool,
    /// The highest index that the group's protocol has reported as committed since the open.
    committed: AtomicU64,
}

/// A group's indexes, as they can be read without its lock. Raft asks for them dozens of times for
/// each entry. While a batch is applied, each field is either from before it or from after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Bounds {
    pub(crate) first_index: u64,
    pub(crate) end_index: u64,
    pub(crate) is_gone: bool,
}

impl Bounds {
    #[inline]
    fn of(contents: &GroupContents) -> Bounds {
        Bounds {
            first_index: contents.first_index(),
            end_index: contents.end_index(),
            is_gone: contents.gone,
        }
    }
}

impl SharedGroup {
    pub(in crate::groups) fn new(id: u64, contents: GroupContents) -> Arc<SharedGroup> {
        let group = SharedGroup { id, contents: RwLock::new(contents), ..SharedGroup::default() };
        group.publish_bounds(&group.contents.read());
        Arc::new(group)
    }

    /// Must follow each change of the group's indexes or versions, under the same lock.
    #[inline]
    pub(in crate::groups) fn publish_bounds(&self, contents: &GroupContents) {
        let Bounds { first_index, end_index, is_gone } = Bounds::of(contents);
        self.is_gone.store(is_gone, Ordering::Release);
        // The end comes first, so that a batch which raises both never shows it below the start.
        self.end_index.store(end_index, Ordering::Release);
        self.first_index.store(first_index, Ordering::Release);
    }

    #[inline]
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(in crate::groups) fn bounds(&self) -> Bounds {
        let load = || Bounds {
            first_index: self.first_index.load(Ordering::Acquire),
            end_index: self.end_index.load(Ordering::Acquire),
            is_gone: self.is_gone.load(Ordering::Acquire),
        };
        debug_assert!(self.contents.try_read().is_none_or(|contents| load() == Bounds::of(&contents)));
        load()
    }

    #[inline]
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(in crate::groups) fn note_committed(&self, index: u64) {
        self.committed.fetch_max(index, Ordering::Release);
    }

    /// Whether the entry at `index` was reported as committed, and lies below the LSN `durable`.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(in crate::groups) fn is_durably_committed(&self, index: u64, durable: Lsn) -> bool {
        index <= self.committed.load(Ordering::Acquire) && index < self.contents.read().durable_end(durable)
    }

    /// Prefetches the group that an `Arc` has at this address.
    #[inline]
    pub(in crate::groups) fn prefetch(address: usize) {
        // The `Arc` reference counts precede the group.
        let first = address.wrapping_sub(2 * size_of::<usize>());
        let len = 2 * size_of::<usize>() + size_of::<SharedGroup>();
        (0..len).step_by(LINE).chain([len - 1]).for_each(|at| prefetch(first.wrapping_add(at)));
    }

    #[inline]
    pub(in crate::groups) fn is_stream(&self) -> bool {
        self.is_stream.load(Ordering::Relaxed)
    }

    pub(in crate::groups) fn set_stream(&self, is_stream: bool) {
        self.is_stream.store(is_stream, Ordering::Relaxed);
    }

    /// Passes each key and its record to `each`, ascending. A commit waits for the group's lock, so
    /// the lock is released between strides. A key that is put meanwhile may be missed.
    pub(in crate::groups) fn for_each_key(&self, mut each: impl FnMut(&[u8], RecordLocation)) {
        let mut start = Bound::<Vec<u8>>::Unbounded;
        loop {
            let contents = self.contents.read();
            let mut keys = contents.keys.range(start.as_ref().map(Vec::as_slice), Bound::Unbounded);
            keys.by_ref().take(KEY_STRIDE).for_each(|(key, stored)| each(key, stored.record));
            let Some((next, _)) = keys.next() else { return };
            let next = next.to_vec();
            drop(keys);
            start = Bound::Included(next);
        }
    }

    /// A lower bound on the LSNs of the group's live records, in the same segment as the lowest.
    pub(in crate::groups) fn lowest_lsn(&self) -> Option<Lsn> {
        let contents = self.contents.read();
        let state = contents.record.map(|record| record.lsn);
        let keys = contents.keys.totals().map(|(lsn, _)| lsn).min();
        state.into_iter().chain(contents.positions.lowest()).chain(keys).min()
    }
}

/// A part of a group on which batches conflict. See [`Field`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum ConflictSet {
    /// The entries, and fields 0 to 3.
    Log,
    /// The purge position, and fields 4 to 7.
    Purge,
    /// Fields 8 to 11.
    Rest,
}

impl ConflictSet {
    pub(in crate::groups) fn of(field: Field) -> ConflictSet {
        match field.number() / 4 {
            0 => ConflictSet::Log,
            1 => ConflictSet::Purge,
            _ => ConflictSet::Rest,
        }
    }
}

/// A version per conflict set, incremented when the set changes. Creating, resetting and removing a
/// group increment all of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::groups) struct Versions([u64; 3]);

impl Versions {
    pub(in crate::groups) fn raise(&mut self, touched: Touched) {
        for (version, touched) in self.0.iter_mut().zip(touched.0) {
            *version += u64::from(touched);
        }
    }

    /// These versions, with those of the sets `touched` taken from `other`.
    pub(in crate::groups) fn with(mut self, other: Versions, touched: Touched) -> Versions {
        for ((version, other), touched) in self.0.iter_mut().zip(other.0).zip(touched.0) {
            if touched {
                *version = other;
            }
        }
        self
    }

    /// Whether the versions differ in any of the sets `touched`.
    pub(in crate::groups) fn differ(self, other: Versions, touched: Touched) -> bool {
        self.0.iter().zip(other.0).zip(touched.0).any(|((a, b), touched)| touched && *a != b)
    }
}

/// A selection of a group's conflict sets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::groups) struct Touched([bool; 3]);

impl Touched {
    pub(in crate::groups) const ALL: Touched = Touched([true; 3]);

    /// The sets that a reset or removal depends on. Either operation discards fields 8 to 11
    /// whatever their values, so it does not depend on them.
    pub(in crate::groups) const LOG_AND_PURGE: Touched = Touched([true, true, false]);

    pub(in crate::groups) fn only(set: ConflictSet) -> Touched {
        Touched([set == ConflictSet::Log, set == ConflictSet::Purge, set == ConflictSet::Rest])
    }

    pub(in crate::groups) fn add(&mut self, other: Touched) {
        for (touched, more) in self.0.iter_mut().zip(other.0) {
            *touched |= more;
        }
    }

    /// The sets that are in both selections.
    pub(in crate::groups) fn and(mut self, other: Touched) -> Touched {
        for (touched, also) in self.0.iter_mut().zip(other.0) {
            *touched &= also;
        }
        self
    }

    pub(in crate::groups) fn any(self) -> bool {
        self.0 != [false; 3]
    }

    pub(in crate::groups) fn has(self, set: ConflictSet) -> bool {
        Touched::only(set).0.iter().zip(self.0).any(|(wanted, touched)| *wanted && touched)
    }
}

/// The authoritative in-memory state of a group.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupContents {
    pub(in crate::groups) root: Root,
    pub(in crate::groups) terms: Terms,
    pub(in crate::groups) positions: Positions,
    pub(in crate::groups) tombstones: Tombstones,
    pub(in crate::groups) keys: KeyTable,
    /// The newest State record; `None` while replay has seen only later records.
    pub(in crate::groups) record: Option<RecordLocation>,
    /// The size of a large State with the log's codec, when it was last measured; 0 if it never
    /// was.
    pub(in crate::groups) measured_state: u32,
    /// The fields that were set since then.
    pub(in crate::groups) unmeasured: FieldSet,
    /// The LSN of the group's creation or last reset, if that happened since the log was opened.
    pub(in crate::groups) reset_lsn: Option<Lsn>,
    /// Entries below this index were durable before they were relocated. Their new record may not
    /// be durable yet, but the old one is kept until it is.
    pub(in crate::groups) durable_below: u64,
    pub(in crate::groups) versions: Versions,
    /// The number of truncations so far. Readers use it to detect that entries were replaced.
    pub(in crate::groups) cuts: u64,
    /// The group was removed; there may still be handles on it.
    pub(in crate::groups) gone: bool,
}

/// The snapshot of a group that a batch takes when it first reads the group.
#[derive(Clone, Copy, Debug)]
pub(in crate::groups) struct Seen {
    pub(in crate::groups) start: Start,
    /// The index after the group's last entry.
    pub(in crate::groups) end: u64,
    pub(in crate::groups) last: Option<Position>,
    pub(in crate::groups) gone: bool,
    pub(in crate::groups) versions: Versions,
}

impl GroupContents {
    #[inline]
    pub(in crate::groups) fn seen(&self) -> Seen {
        let GroupContents { gone, versions, .. } = *self;
        Seen { start: self.root.start, end: self.end_index(), last: self.last(), gone, versions }
    }

    /// A group that begins with this State.
    pub(in crate::groups) fn created(root: Root, record: RecordLocation) -> GroupContents {
        GroupContents { root, record: Some(record), reset_lsn: Some(record.lsn), ..GroupContents::default() }
    }

    /// The index below which waiting tasks can be woken: the end of the entries, or `u64::MAX`
    /// after removal.
    pub(in crate::groups) fn reached(&self) -> u64 {
        if self.gone { u64::MAX } else { self.end_index() }
    }

    /// Applies the change of a submitted record.
    #[inline]
    pub(in crate::groups) fn apply(&mut self, change: Change<'_>) {
        match change {
            Change::Append { first, term, lsn, sizes } => self.append(term, Adjacent { first, lsn, sizes }),
            Change::Relocate(at, record, tombstone) => {
                tombstone.into_iter().for_each(|body| self.tombstones.insert(at.index, record.lsn, *body));
                self.relocate(&[Written { index: at.index, lsn: record.lsn, size: record.bytes }]);
            }
            Change::Truncate(from) => self.cut_for(from),
            Change::Purge(to) => self.purge(to),
            Change::Set(field, at, bytes) => {
                self.root.state.set_stored(field, at, bytes);
                self.unmeasured.insert(field);
            }
            Change::State(kind, record, root) => {
                let root = Root::clone(&root);
                match kind {
                    StateKind::Created => *self = GroupContents::created(root, record),
                    StateKind::Reset => self.reset(root, record),
                    StateKind::Restated => self.restate(root, record),
                }
            }
            Change::Remove => {
                self.gone = true;
                self.keys = KeyTable::default();
            }
            Change::Key(..) => change.key_change().into_iter().for_each(|change| self.keys.apply(change)),
        }
    }

    /// Appends entries of one term, replacing the existing ones from the first of them on.
    #[inline]
    pub(in crate::groups) fn append(&mut self, term: u64, entries: Adjacent<'_>) {
        self.cut_for(entries.first);
        self.push(term, entries);
    }

    /// Applies a State record that repeats the current state.
    pub(in crate::groups) fn restate(&mut self, root: Root, record: RecordLocation) {
        self.root = root;
        self.record = Some(record);
        self.trim();
    }

    /// Discards all entries and restarts the group with this State. The keys stay.
    pub(in crate::groups) fn reset(&mut self, root: Root, record: RecordLocation) {
        self.terms.clear();
        self.positions.clear();
        self.cuts += 1;
        self.durable_below = 0;
        self.root = root;
        self.record = Some(record);
        self.measured_state = 0;
        self.reset_lsn = Some(record.lsn);
    }

    /// Removes entries from `first` on; replacements may follow one by one.
    #[inline]
    pub(in crate::groups) fn cut_for(&mut self, first: u64) {
        if first < self.end_index() {
            self.cut(first);
        }
    }

    #[cold]
    fn cut(&mut self, first: u64) {
        self.cuts += 1;
        self.positions.cut_from(first);
        self.terms.cut_from(first);
        self.durable_below = self.durable_below.min(first);
    }

    /// Adds entries of one term at the end; there is at least one.
    #[inline]
    pub(in crate::groups) fn push(&mut self, term: u64, entries: Adjacent<'_>) {
        self.positions.push(entries);
        self.terms.push(entries.first, term);
    }

    /// Adds entries at the end whose positions are in a segment's summary. During replay they may
    /// leave a gap: the missing entries were in released segments and were relocated to later ones,
    /// or a purge that covers them follows.
    pub(in crate::groups) fn push_mapped(&mut self, range: &EntryRange, from: &Arc<SegmentPositions>) {
        self.positions.push_mapped(range.slice, from);
        for run in &range.terms {
            self.terms.push(run.first, run.term);
        }
    }

    /// Records the new positions of existing entries. Within one segment they ascend by index.
    pub(in crate::groups) fn relocate(&mut self, entries: &[Written]) {
        self.positions.relocate(entries);
        if let Some(highest) = entries.iter().map(|entry| entry.index).max() {
            self.durable_below = self.durable_below.max(highest.saturating_add(1));
        }
    }

    /// Replays relocated entries, whose originals may be present or in released segments.
    /// Relocation never changes a term, so a present entry with a different term is a
    /// contradiction: `Err` has its index.
    pub(in crate::groups) fn replay_relocated(
        &mut self,
        range: &EntryRange,
        from: &Arc<SegmentPositions>,
    ) -> std::result::Result<(), u64> {
        let Slice { first, count, .. } = range.slice;
        let end = first.saturating_add(u64::from(count));
        let mut terms = Terms::default();
        terms.put(first, end, &range.terms);
        // Terms are stored as runs of entries with the same term, so it is enough to compare the
        // beginnings of runs.
        for held in self.positions.overlaps(first, end) {
            let looked_at = self.terms.run_starts(&held).chain(terms.run_starts(&held)).chain([held.start]);
            for index in looked_at {
                if self.terms.get(index) != terms.get(index) {
                    return Err(index);
                }
            }
        }
        self.positions.place_mapped(range.slice, from);
        self.terms.put(first, end, &range.terms);
        // `put` restarts the following term run at `end`, even if the group ends there. Remove that
        // empty run.
        if let Some(end) = self.positions.end() {
            self.terms.cut_from(end);
        }
        Ok(())
    }

    /// Sets the fields that are set in `changed`.
    pub(in crate::groups) fn change(&mut self, changed: &State) {
        self.root.state.merge(changed);
    }

    /// Removes entries up to and including `to`, even if that is beyond the last one.
    pub(in crate::groups) fn purge(&mut self, to: Position) {
        self.root.start = Start::after(Some(to));
        self.trim();
    }

    /// Drops positions and terms of purged entries.
    pub(in crate::groups) fn trim(&mut self) {
        let first = self.first_index();
        self.positions.drop_below(first);
        if self.positions.first().is_none() {
            self.terms.clear();
        } else {
            self.terms.drop_below(first);
        }
    }

    /// Whether the group was removed; there may still be handles on it.
    #[must_use]
    pub(crate) fn is_gone(&self) -> bool {
        self.gone
    }

    /// The fields of the group's state.
    pub(crate) fn state(&self) -> &State {
        &self.root.state
    }

    /// The last purged entry; `None` if the log begins at index 0.
    pub(crate) fn before(&self) -> Option<Position> {
        self.root.start.before()
    }

    /// Whether no batch has changed the group since the log was opened, or only a batch below
    /// `durable` that created or reset it. Everything in the group is then durable.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn is_untouched(&self, durable: Lsn) -> bool {
        match self.reset_lsn {
            None => self.versions == Versions::default(),
            Some(lsn) => self.versions == Versions([1; 3]) && lsn < durable,
        }
    }

    /// The value of one of the group's keys.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn key(&self, key: &[u8]) -> Option<&[u8]> {
        self.keys.get(key).map(|stored| stored.value)
    }

    /// The LSN of the group's newest State record.
    pub(crate) fn state_lsn(&self) -> Lsn {
        self.record.map_or(Lsn::ZERO, |record| record.lsn)
    }

    /// The size of the group's newest State record.
    pub(in crate::groups) fn state_bytes(&self) -> u64 {
        self.record.map_or(0, |record| record.bytes.into())
    }

    /// The LSN of an entry's record.
    pub(crate) fn lsn(&self, index: u64) -> Option<Lsn> {
        self.positions.lsn(index)
    }

    /// Whether all these entries are in segments without a footer, and so probably in the page
    /// cache.
    pub(crate) fn are_recent(&self, range: &Range<u64>) -> bool {
        self.positions.are_in_memory(range)
    }

    /// The index of the first entry, or of the next one.
    pub(crate) fn first_index(&self) -> u64 {
        self.root.start.first
    }

    /// The index after the group's last entry.
    pub(crate) fn end_index(&self) -> u64 {
        self.positions.end().unwrap_or(self.root.start.first)
    }

    pub(in crate::groups) fn has_entries(&self) -> bool {
        !self.gone && self.end_index() > self.first_index()
    }

    /// The last entry, or the last removed one if there are no entries; `None` in an empty log that
    /// begins at index 0.
    pub(crate) fn last(&self) -> Option<Position> {
        debug_assert_eq!(
            self.positions.end().is_some(),
            self.terms.last().is_some(),
            "an entry has a position and a term"
        );
        match self.positions.end().zip(self.terms.last()) {
            Some((end, term)) => Some(Position { index: end - 1, term }),
            None => self.root.start.before(),
        }
    }

    /// The term of an entry or of the last purged entry.
    pub(crate) fn term(&self, index: u64) -> Option<u64> {
        match self.root.start.before() {
            Some(before) if index == before.index => Some(before.term),
            _ if index < self.first_index() || index >= self.end_index() => None,
            _ => self.terms.get(index),
        }
    }

    /// Whether this record is the newest one of an entry, or the newest State. A label does not say
    /// which key a record has, so the caller must look for keys by LSN.
    pub(in crate::groups) fn needs(&self, head: &RecordHead) -> bool {
        let Some(label) = head.label.filter(|_| !self.gone) else { return false };
        match Kind::of(label) {
            Some(Kind::Entry(_) | Kind::Relocated(_)) => self.positions.lsn(label.sequence) == Some(head.lsn),
            Some(Kind::State(_)) => self.record.is_some_and(|record| record.lsn == head.lsn),
            _ => false,
        }
    }

    /// The tombstone (placeholder for an unreadable record) that stands for the entry at `index`,
    /// if any.
    pub(in crate::groups) fn tombstone(&self, index: u64) -> Option<Tombstone> {
        self.tombstones.get(index, &self.positions)
    }

    /// The index, LSN and body of the entries that are tombstones, ascending.
    pub(in crate::groups) fn live_tombstones(&self) -> impl Iterator<Item = TombstoneRecord> + '_ {
        self.tombstones.live(&self.positions).filter(|_| !self.gone)
    }

    /// The first offset of a stream's entry, or the next offset if `index` is the end.
    pub(crate) fn offset_of(&self, index: u64) -> u64 {
        let before = index.checked_sub(1).and_then(|index| Some(Position { index, term: self.term(index)? }));
        before.map_or(0, end_offset)
    }

    /// The offsets of a stream's entries.
    pub(crate) fn offsets(&self) -> Range<u64> {
        let end = self.last().map_or(0, end_offset);
        self.offset_of(self.first_index()).min(end)..end
    }

    /// The first entry of a stream whose offsets do not increase.
    pub(in crate::groups) fn first_falling_offset(&self) -> Option<u64> {
        self.state().tag()?.name()?;
        let before =
            std::iter::once(self.root.start.term_before).chain(self.terms.runs().map(|run| run.term));
        self.terms.runs().zip(before).find(|(run, before)| run.term < *before).map(|(run, _)| run.first)
    }

    /// Checks that replay produced a complete group.
    ///
    /// Replay has already dropped the remnants of released segments: entries below the first index,
    /// and changes before the State record. A release frees only a prefix of the log below all live
    /// records. So a State record, every entry from the first index on, and all later changes must
    /// be present; otherwise acknowledged data is missing.
    pub(crate) fn verify_complete(&self, group: u64) -> Result<()> {
        let missing = |index, what| Err(Error::Incomplete { group, index, what });
        if self.record.is_none() {
            return missing(self.last().map_or(0, |last| last.index), Missing::State);
        }
        if self.positions.first().is_some_and(|first| first != self.first_index()) {
            return missing(self.first_index(), Missing::Entries);
        }
        match self.positions.gap() {
            Some(index) => missing(index, Missing::Entries),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::groups::index::terms::TermRun;

    fn written(index: u64, lsn: u64) -> Written {
        Written { index, lsn: Lsn::new(lsn), size: 48 }
    }

    fn stored(lsn: u64) -> RecordLocation {
        RecordLocation { lsn: Lsn::new(lsn), bytes: 64 }
    }

    fn root(first: u64) -> Root {
        Root { start: Start { first, term_before: 1 }, state: State::new() }
    }

    fn with_entries(first: u64, entries: std::ops::Range<u64>) -> GroupContents {
        let mut group = GroupContents::created(root(first), stored(1));
        for i in entries {
            group.push(1, written(i, i * 10).alone());
        }
        group
    }

    #[test]
    fn incomplete_group_reports_the_missing_part() {
        with_entries(5, 5..9).verify_complete(1).unwrap();
        with_entries(0, 0..3).verify_complete(1).unwrap();

        let gap = with_entries(5, 7..9).verify_complete(1).unwrap_err();
        assert_matches!(gap, Error::Incomplete { group: 1, index: 5, what: Missing::Entries });

        let mut headless = with_entries(5, 5..9);
        headless.record = None;
        let headless = headless.verify_complete(1).unwrap_err();
        assert_matches!(headless, Error::Incomplete { what: Missing::State, .. });
    }

    #[test]
    fn a_gap_left_by_released_segments_closes_when_the_purge_comes() {
        let mut group = with_entries(5, 5..9);
        group.cut_for(20);
        group.push(2, written(20, 900).alone());
        group.verify_complete(1).unwrap_err();
        group.purge(Position { index: 19, term: 1 });
        group.verify_complete(1).unwrap();
        assert_eq!(group.last(), Some(Position { index: 20, term: 2 }));
    }

    #[test]
    fn a_log_may_begin_at_0_and_may_be_purged_beyond_its_end() {
        let mut group = GroupContents::created(Root::default(), stored(1));
        assert_eq!((group.first_index(), group.end_index(), group.last(), group.term(0)), (0, 0, None, None));
        group.push(3, written(0, 10).alone());
        assert_eq!((group.last(), group.term(0)), (Some(Position { index: 0, term: 3 }), Some(3)));
        let to = Position { index: 9, term: 4 };
        group.purge(to);
        assert_eq!((group.first_index(), group.end_index(), group.last()), (10, 10, Some(to)));
        assert_eq!((group.term(9), group.term(8), group.term(10)), (Some(4), None, None));
        group.push(5, written(10, 20).alone());
        group.verify_complete(1).unwrap();
    }

    #[test]
    fn a_conflicting_append_drops_the_suffix() {
        let mut group = with_entries(1, 1..10);
        group.cut_for(6);
        assert_eq!(group.last(), Some(Position { index: 5, term: 1 }));
        group.push(2, written(6, 500).alone());
        assert_eq!(group.last(), Some(Position { index: 6, term: 2 }));
        assert_eq!(group.term(5), Some(1));
        assert_eq!(group.term(7), None);
        assert_eq!(group.positions.lsn(6), Some(Lsn::new(500)));
    }

    fn range(first: u64, count: u32, terms: &[(u64, u64)]) -> EntryRange {
        EntryRange { slice: Slice { first, count, at: 0, bytes: None }, terms: TermRun::all(terms) }
    }

    fn array() -> Arc<SegmentPositions> {
        Arc::new(SegmentPositions {
            segment: crate::SegmentId::new(9),
            first_lsn: Lsn::new(9000),
            end_lsn: Lsn::new(9999),
            width: crate::groups::index::Width::Four,
            body: vec![0; 64].into(),
        })
    }

    #[test]
    fn relocated_entries_close_the_gap_that_released_segments_left() {
        let mut group = with_entries(5, 9..12);
        let gap = group.verify_complete(1).unwrap_err();
        assert_matches!(gap, Error::Incomplete { index: 5, what: Missing::Entries, .. });
        group.replay_relocated(&range(5, 2, &[(5, 1)]), &array()).unwrap();
        let gap = group.verify_complete(1).unwrap_err();
        assert_matches!(gap, Error::Incomplete { index: 7, what: Missing::Entries, .. });
        group.replay_relocated(&range(7, 4, &[(7, 1)]), &array()).unwrap();
        group.verify_complete(1).unwrap();
        assert_eq!((group.last().unwrap().index, group.positions.lsn(11)), (11, Some(Lsn::new(110))));
        assert_eq!(SharedGroup::new(1, group).lowest_lsn(), Some(Lsn::new(1)));
    }

    /// The released segments held entries 5 and 6 of term 1; entry 5 of term 2 replaced them and
    /// was relocated.
    #[test]
    fn relocated_last_entry_keeps_its_term() {
        let mut group = with_entries(1, 1..5);
        group.replay_relocated(&range(5, 1, &[(5, 2)]), &array()).unwrap();
        assert_eq!(group.last(), Some(Position { index: 5, term: 2 }));
        group.push(3, written(6, 700).alone());
        assert_eq!(group.last(), Some(Position { index: 6, term: 3 }));
        assert_eq!(group.terms.runs().collect::<Vec<_>>(), TermRun::all(&[(1, 1), (5, 2), (6, 3)]));
    }

    #[test]
    fn a_relocated_entry_of_another_term_is_a_contradiction() {
        let mut group = with_entries(1, 1..10);
        group.cut_for(6);
        group.push(2, written(6, 500).alone());
        group.replay_relocated(&range(4, 3, &[(4, 1), (6, 2)]), &array()).unwrap();
        assert_eq!(group.replay_relocated(&range(4, 3, &[(4, 1)]), &array()), Err(6));
        assert_eq!(group.replay_relocated(&range(3, 3, &[(3, 1), (5, 2)]), &array()), Err(5));
    }

    #[test]
    fn entries_below_a_relocated_one_stay_durable_until_they_are_replaced() {
        let mut group = with_entries(1, 1..10);
        group.relocate(&[written(2, 900), written(3, 910)]);
        let lowest = SharedGroup::new(1, group.clone()).lowest_lsn();
        assert_eq!((group.durable_below, lowest), (4, Some(Lsn::new(1))));
        group.cut_for(3);
        assert_eq!(group.durable_below, 3);
        group.reset(root(1), stored(1000));
        assert_eq!(group.durable_below, 0);
    }

    /// The live entries of several segments are relocated together, and an older segment may hold
    /// the later entry.
    #[test]
    fn entries_relocated_in_any_order_stay_durable() {
        let mut group = with_entries(1, 1..10);
        group.relocate(&[written(8, 900), written(2, 910)]);
        assert_eq!(group.durable_below, 9);
    }
}
