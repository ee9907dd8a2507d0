//! [`Draft`]: one group on its way from its remains to what the repaired log will hold.
//!
//! Every method that discards something also records it in the group's outline, so the plan names
//! all that goes.

use std::collections::BTreeMap;
use std::ops::Range;

use super::common_history::{CommonHistory, OurTerms, SourceTerms, common_history};
use super::outline::{GroupOutline, KeyOutline, ReplicaOutline, Wanted, extend_ranges};
use super::remains::{Doubts, RemainingGroup, Remains};
use super::runs::{Origin, Run, Runs, Slot};
use super::source::{EntryCopy, NO_SOURCE, OTHER_CLUSTER, SourceLog, StoredGroup, is_readable};
use crate::groups::codec::{Kind, label};
use crate::groups::table::keys::KeyTable;
use crate::groups::table::shared_group::GroupContents;
use crate::groups::types::error::{Error, Result};
use crate::groups::types::field::Field;
use crate::groups::types::position::Position;
use crate::groups::types::state::{Root, Start, State};
use crate::repair::{FilePatch, PlainRecord};
use crate::wal::segment::SegmentReader;
use crate::{LogView, Lsn, SegmentId};

/// The log under repair, and its sources.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Context<'a> {
    pub(crate) view: &'a LogView,
    pub(crate) sources: &'a [SourceLog],
    pub(super) gaps: &'a [Range<Lsn>],
    /// The segments with corrupt bytes, ascending.
    pub(super) corrupt: &'a [SegmentId],
}

#[derive(Debug)]
pub(crate) struct Draft {
    contents: GroupContents,
    doubts: Doubts,
    root: Root,
    runs: Runs,
    /// The copies that replace corrupt entries. Missing entries are read from their source when
    /// they are written, because nothing limits their number.
    copies: BTreeMap<u64, EntryCopy>,
    /// For these indexes, a source shows that the entry follows the one before it.
    confirmed: Vec<Range<u64>>,
    /// The terms of missing entries that a source has compacted last.
    known_terms: BTreeMap<u64, u64>,
    /// The group had entries up to this index, or a source continues it up to there.
    reached: u64,
    is_dropped: bool,
    outline: GroupOutline,
}

impl Draft {
    pub(super) fn of(id: u64, group: RemainingGroup, cx: Context<'_>) -> Result<Draft> {
        let RemainingGroup { contents, doubts } = group;
        let stored = StoredGroup { id, view: cx.view, contents: &contents };
        let mut runs = Runs::default();
        for index in contents.positions.overlaps(0, u64::MAX).flatten() {
            let known = contents.terms.get(index).zip(stored.locate(index));
            let (term, (segment, lsn)) =
                known.ok_or_else(|| Error::internal("an entry has no term or no segment"))?;
            let is_corrupt = cx.corrupt.binary_search(&segment.id()).is_ok()
                && !is_readable(segment, lsn, id, Position { index, term })?;
            let origin = if is_corrupt || contents.tombstone(index).is_some() {
                Origin::Unreadable
            } else {
                Origin::Own
            };
            let epoch = if doubts.state_at_gap.is_some() {
                Remains::gaps_before(cx.gaps, lsn)
            } else {
                cx.gaps.len()
            };
            runs.set(index, Slot { term, origin, epoch });
        }
        let found = contents.first_index()..contents.end_index();
        Ok(Draft {
            root: contents.root.clone(),
            outline: GroupOutline { group: id, found, ..GroupOutline::default() },
            contents,
            doubts,
            runs,
            copies: BTreeMap::new(),
            confirmed: Vec::new(),
            known_terms: BTreeMap::new(),
            reached: 0,
            is_dropped: false,
        })
    }

    pub(crate) fn id(&self) -> u64 {
        self.outline.group
    }

    /// The group as it was found.
    pub(crate) fn found<'a>(&'a self, view: &'a LogView) -> StoredGroup<'a> {
        StoredGroup { id: self.id(), view, contents: &self.contents }
    }

    pub(crate) fn state(&self) -> &State {
        &self.root.state
    }

    pub(crate) fn set(&mut self, field: Field, at: Position, bytes: &[u8]) {
        self.root.state.set(field, at, bytes);
    }

    /// Whether an unreadable record may have set this field.
    pub(crate) fn is_in_doubt(&self, field: Field) -> bool {
        self.doubts.fields.contains(&field)
    }

    /// The group's state before the first gap that may have changed its entries.
    pub(crate) fn state_at_gap(&self) -> Option<&State> {
        self.doubts.state_at_gap.as_ref()
    }

    /// Whether the group's last entry is known to be the one that it had.
    pub(crate) fn has_its_end(&self) -> bool {
        !self.doubts.is_end_unknown && self.outline.lost.is_empty()
    }

    /// Whether no record of the group is unreadable or in doubt, except those of keys.
    pub(crate) fn is_intact(&self) -> bool {
        let has_doubts = self.doubts.state_at_gap.is_some() || !self.doubts.fields.is_empty();
        !has_doubts && self.contents.record.is_some() && self.holes().is_empty()
    }

    /// The last purged entry.
    pub(crate) fn before(&self) -> Option<Position> {
        self.root.start.before()
    }

    fn end(&self) -> u64 {
        self.runs.iter().next_back().map_or(self.root.start.first, |run| run.indexes.end)
    }

    /// The last entry, or else the last purged one.
    pub(crate) fn last(&self) -> Option<Position> {
        let index = self.end().checked_sub(1)?;
        Some(Position { index, term: self.term(index)? })
    }

    /// The term of an entry or of the last purged entry.
    pub(crate) fn term(&self, index: u64) -> Option<u64> {
        let purged = self.before().filter(|before| before.index == index);
        purged.map(|before| before.term).or_else(|| Some(self.runs.get(index)?.term))
    }

    /// Records that the group had an entry with this index.
    pub(crate) fn reach(&mut self, index: u64) {
        self.reached = self.reached.max(index.saturating_add(1));
    }

    pub(crate) fn replica(&mut self) -> &mut ReplicaOutline {
        self.outline.replica.get_or_insert_default()
    }

    /// For a protocol whose first index is 1: a group that has lost its State begins there.
    pub(crate) fn begin_at_one(&mut self) {
        if self.root.start.first == 0 {
            self.root.start.first = 1;
            self.outline.found = 1..self.end();
        }
    }

    /// The ranges of entries that are unreadable or missing, ascending.
    pub(crate) fn holes(&self) -> Vec<Range<u64>> {
        let mut holes = Vec::new();
        let mut next = self.root.start.first;
        for Run { indexes, .. } in self.runs.iter().filter(|run| run.slot.origin != Origin::Unreadable) {
            holes.extend((next < indexes.start).then_some(next..indexes.start));
            next = indexes.end;
        }
        let end = self.end().max(self.reached);
        holes.extend((next < end).then_some(next..end));
        holes
    }

    /// The indexes of the entries that may not follow the one before them: a gap lies between their
    /// records, the term changes, and the earlier record is above `settled`, so that a record in
    /// the gap may have replaced it.
    pub(crate) fn uncertain_joins(&self, settled: u64) -> Vec<u64> {
        let is_uncertain = |(below, above): &(&Run, &Run)| {
            let index = above.indexes.start;
            let older = if below.slot.epoch < above.slot.epoch { index - 1 } else { index };
            below.indexes.end == index
                && below.slot.epoch != above.slot.epoch
                && below.slot.term != above.slot.term
                && older > settled
                && !self.confirmed.iter().any(|confirmed| confirmed.contains(&index))
        };
        let pairs = self.runs.iter().zip(self.runs.iter().skip(1));
        pairs.filter(is_uncertain).map(|(_, above)| above.indexes.start).collect()
    }

    /// The first position from `index` on whose term is known.
    pub(crate) fn known_position_from(&self, index: u64) -> Option<Position> {
        let own = self.runs.at_or_after(index).map(|run| (run.indexes.start.max(index), run.slot.term));
        let of_source = self.known_terms.range(index..).next().map(|(index, term)| (*index, *term));
        own.into_iter().chain(of_source).min().map(|(index, term)| Position { index, term })
    }

    /// Discards the entries up to `to`, which a snapshot or the state machine contains.
    pub(crate) fn compact(&mut self, to: Position) {
        if let Some(gone) = self.purge(to) {
            self.outline.covered.push(gone);
        }
    }

    /// Discards the entries up to `to`, which are lost.
    pub(super) fn lose_up_to(&mut self, to: Position) {
        if let Some(gone) = self.purge(to) {
            self.outline.lost.push(gone);
        }
    }

    fn purge(&mut self, to: Position) -> Option<Range<u64>> {
        let gone = self.root.start.first..to.index.saturating_add(1);
        if gone.is_empty() {
            return None;
        }
        self.runs.remove(gone.clone());
        self.root.start = Start::after(Some(to));
        Some(gone)
    }

    /// Discards the entries from `index` on, which are lost.
    pub(crate) fn lose_from(&mut self, index: u64) {
        let gone = index..self.end().max(self.reached);
        self.runs.remove(index..u64::MAX);
        self.reached = 0;
        self.outline.lost.extend((!gone.is_empty()).then_some(gone));
    }

    /// Discards the entry at `index` and those that were in the log together with it, because a
    /// committed entry with another term has replaced them.
    pub(crate) fn discard_replaced(&mut self, index: u64) {
        let Some(Slot { epoch, .. }) = self.runs.get(index) else { return };
        let mut end = index;
        while let Some(run) = self.runs.at_or_after(end).filter(|run| run.slot.epoch == epoch) {
            end = run.indexes.end;
        }
        self.runs.remove(index..end);
        // The committed entry takes the place of the first one.
        self.outline.covered.extend(Some(index + 1..end).filter(|later| !later.is_empty()));
    }

    pub(crate) fn drop_group(&mut self) {
        self.is_dropped = true;
    }

    /// Takes from the sources what the group lacks.
    pub(super) fn copy_from_sources(&mut self, cx: Context<'_>) {
        let unreadable = self.runs.iter().filter(|run| run.slot.origin == Origin::Unreadable).cloned();
        for Run { indexes, slot } in unreadable.collect::<Vec<_>>() {
            for index in indexes {
                let at = Position { index, term: slot.term };
                let problem = self.replace_entry(at, slot, cx).err();
                self.outline.unreadable.push(Wanted { group: self.id(), at, problem });
            }
        }
        if self.doubts.state_at_gap.is_none() {
            return;
        }
        for (number, source) in cx.sources.iter().enumerate() {
            self.outline.missing_problem = self.take_missing(number, source, cx).err();
        }
    }

    /// Leaves the entries that have no copy as they are, so that nothing is dropped or compacted
    /// because of them.
    pub(super) fn keep_unreadable(&mut self) {
        let unreadable = self.runs.iter().filter(|run| run.slot.origin == Origin::Unreadable).cloned();
        for Run { indexes, slot } in unreadable.collect::<Vec<_>>() {
            for index in indexes {
                self.runs.set(index, Slot { origin: Origin::Own, ..slot });
            }
        }
    }

    /// Fills the holes from a source. If one remains, the error says why.
    fn take_missing(
        &mut self,
        number: usize,
        source: &SourceLog,
        cx: Context<'_>,
    ) -> Result<(), &'static str> {
        let theirs = source.whole_group(self.id())?;
        if self.found(cx.view).has_same_history(theirs) == Some(false) {
            return Err(OTHER_CLUSTER);
        }
        self.fill_holes(number, theirs, cx.gaps.len());
        match self.holes().last() {
            None => Ok(()),
            Some(hole) if hole.start < theirs.contents.first_index() => {
                Err("the other log has compacted them")
            }
            Some(hole) if hole.start >= theirs.contents.end_index() => Err("the other log ends before them"),
            Some(_) => Err("the other log's are unreadable, or no common term proves that they are the same"),
        }
    }

    fn replace_entry(&mut self, at: Position, slot: Slot, cx: Context<'_>) -> Result<(), &'static str> {
        let mut problem = NO_SOURCE;
        for (number, source) in cx.sources.iter().enumerate() {
            match source.group(self.id()).and_then(|theirs| self.found(cx.view).copy_from(theirs, at)) {
                Ok(copy) => {
                    self.copies.insert(at.index, copy);
                    self.runs.set(at.index, Slot { origin: Origin::Source(number), ..slot });
                    return Ok(());
                }
                Err(why) => problem = why,
            }
        }
        Err(problem)
    }

    /// Copies what the gaps held, as far as the source is known to have the same history.
    fn fill_holes(&mut self, number: usize, theirs: StoredGroup<'_>, last_epoch: usize) {
        let their = theirs.contents;
        if self.before().is_some_and(|ours| their.term(ours.index).is_some_and(|term| term != ours.term)) {
            return;
        }
        let end = self.end_of_common_history(their, last_epoch);
        if let Some(purged) = their.before().filter(|it| (self.root.start.first..end).contains(&it.index)) {
            if self.term(purged.index).is_some_and(|term| term != purged.term) {
                self.runs.remove(purged.index..purged.index + 1);
            }
            self.known_terms.insert(purged.index, purged.term);
            self.reach(purged.index);
        }
        let indexes = their.first_index().max(self.root.start.first)..end;
        for index in indexes.clone() {
            let Some(term) = their.term(index).filter(|term| self.term(index) != Some(*term)) else {
                continue;
            };
            self.runs.remove(index..index + 1);
            self.copies.remove(&index);
            if theirs.read(Position { index, term }).is_some() {
                self.runs
                    .set(index, Slot { term, origin: Origin::Source(number), epoch: usize::MAX - number });
            }
        }
        self.confirmed.push(indexes);
    }

    /// The index up to which the source's entries belong into this group. Discards the group's last
    /// entries if they are from before a gap, and the source has newer ones in their place.
    fn end_of_common_history(&mut self, their: &GroupContents, last_epoch: usize) -> u64 {
        let term = |index| their.term(index);
        let theirs = SourceTerms::new(their.first_index()..their.end_index(), &term);
        // A stream's terms are offsets, and terms that decrease do not name leaders either.
        let has_leaders = self.root.state.tag().is_none() && theirs.are_sorted();
        let epoch_after_gaps = self.doubts.is_end_unknown.then_some(last_epoch);
        let ours = OurTerms { runs: &self.runs, first: self.root.start.first, has_leaders, epoch_after_gaps };
        let CommonHistory { end, replaced_from } = common_history(&ours, &theirs);
        if let Some(index) = replaced_from {
            if end < self.end() {
                self.outline.lost.push(end..self.end());
            }
            self.runs.remove(index..u64::MAX);
        }
        end
    }

    /// Makes the group begin after `at` again, with a source's copies of the entries that it has
    /// purged. Returns `false`, and changes nothing, if the source cannot supply all of them.
    pub(crate) fn prepend(&mut self, number: usize, theirs: StoredGroup<'_>, at: Position) -> bool {
        let Some(before) = self.before().filter(|it| theirs.contents.term(it.index) == Some(it.term)) else {
            return false;
        };
        let read = |index| {
            let term = theirs.contents.term(index)?;
            theirs.read(Position { index, term }).map(|_| Position { index, term })
        };
        let Some(entries) = (at.index + 1..=before.index).map(read).collect::<Option<Vec<_>>>() else {
            return false;
        };
        for Position { index, term } in entries {
            self.runs.set(index, Slot { term, origin: Origin::Source(number), epoch: usize::MAX - number });
        }
        self.confirmed.push(at.index + 1..before.index + 2);
        self.root.start = Start::after(Some(at));
        true
    }

    /// Adds the fields of `base` that the group has lost with its State record.
    pub(super) fn complete_state(&mut self, mut base: State) {
        if self.contents.record.is_none() {
            base.merge(&self.root.state);
            self.root.state = base;
        }
    }

    pub(super) fn mark_as_from_source(&mut self) {
        self.outline.is_from_source = true;
    }

    /// The end of the entries that the group has had or is given.
    pub(super) fn extent(&self) -> Range<u64> {
        self.root.start.first..self.end().max(self.reached)
    }

    /// Completes the outline. The draft must have no hole, unless its group is dropped.
    pub(super) fn finish(&mut self, cx: Context<'_>, first_uncertain: u64) {
        debug_assert!(self.is_dropped || self.holes().is_empty(), "{self:?}");
        let keys = KeyOutline::of(&self.contents.keys, self.doubts.keys_below);
        let newest_old = self.runs.iter().rfind(|run| run.slot.epoch < cx.gaps.len());
        let outdated = newest_old.map(|run| self.root.start.first.max(first_uncertain)..run.indexes.end);
        let kept = self.root.start.first..self.end();
        let outline = &mut self.outline;
        outline.name = self.root.state.tag().and_then(|tag| tag.name()).map(str::to_owned);
        if self.is_dropped {
            outline.keys.lost = self.contents.keys.iter().map(|(key, _)| key.to_vec()).collect();
            outline.covered.clear();
            outline.lost.clear();
            return;
        }
        for run in self.runs.iter().filter(|run| run.slot.epoch > cx.gaps.len()) {
            run.indexes.clone().for_each(|index| extend_ranges(&mut outline.copied, index));
        }
        outline.kept = Some(kept);
        outline.keys = keys;
        outline.has_outdated_state = !self.doubts.fields.is_empty() || self.contents.record.is_none();
        outline.may_lack_entries = self.doubts.is_end_unknown;
        outline.outdated_entries = outdated.filter(|outdated| !outdated.is_empty());
    }

    pub(crate) fn outline(&self) -> &GroupOutline {
        &self.outline
    }

    pub(super) fn root(&self) -> &Root {
        &self.root
    }

    pub(super) fn runs(&self) -> &Runs {
        &self.runs
    }

    pub(super) fn copy(&self, index: u64) -> Option<&EntryCopy> {
        self.copies.get(&index)
    }

    /// The original bytes of the corrupt entries, as far as their copies determine them.
    pub(super) fn patches(&self, view: &LogView) -> Vec<FilePatch> {
        let found = self.found(view);
        self.copies.iter().filter_map(|(index, copy)| found.patch_from(*index, copy)).collect()
    }

    /// The records that the corrupt entries of this segment had, if they were not relocated.
    pub(super) fn copied_records(&self, segment: &SegmentReader) -> Vec<(Lsn, PlainRecord)> {
        let lsns = segment.first_lsn()..segment.end_lsn();
        let mut records = Vec::new();
        for (&index, copy) in &self.copies {
            if let Some((lsn, term)) = self.contents.lsn(index).zip(self.contents.term(index))
                && lsns.contains(&lsn)
            {
                let label = label(Kind::Entry(copy.kind), self.id(), Position { index, term });
                records.push((lsn, PlainRecord { label, payload: copy.record.payload().to_vec() }));
            }
        }
        records
    }

    /// Whether the group differs from its plan even if all corrupt bytes are restored.
    pub(super) fn needs_more_than_patches(&self) -> bool {
        self.root != self.contents.root || self.contents.live_tombstones().next().is_some()
    }
}

impl KeyOutline {
    /// `below` is as in [`Doubts::keys_below`].
    pub(super) fn of(keys: &KeyTable, below: Option<Lsn>) -> KeyOutline {
        let outdated = keys.iter().filter(|(_, stored)| Some(stored.record.lsn) < below);
        let outdated = outdated.map(|(key, _)| key.to_vec()).collect();
        KeyOutline { lost: Vec::new(), outdated, may_be_missing: below.is_some() }
    }
}
