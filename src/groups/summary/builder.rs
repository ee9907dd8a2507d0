//! Builds the summary of a segment from the changes that its records make.
//!
//! Changes are added in commit order. When they must be read from disk, only record headers are
//! read, plus the payloads of State, field and key records and of tombstones.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use super::by_group::ByGroup;
use super::changes::{Change, Changes};
use super::keys::{KeyChange, KeyEffect, KeyEffectBuilder};
use super::position_array::PositionArray;
use super::{Before, Effect, EntryRange, RootRecord, SegmentSummary, Suffix, SummaryEncoder};
use crate::error::Error as LogError;
use crate::groups::codec::key_record::{KeyKind, KeyRecord};
use crate::groups::codec::state_record::decode_root;
use crate::groups::codec::tombstone::{Tombstone, TombstoneRecord};
use crate::groups::codec::{Kind, StateKind};
use crate::groups::index::location::RecordLocation;
use crate::groups::index::terms::{TermRun, Terms};
use crate::groups::index::{Adjacent, SegmentPositions, Slice};
use crate::groups::types::error::{ContentProblem, Error, Result};
use crate::groups::types::id_map::ById;
use crate::groups::types::position::Position;
use crate::groups::types::state::{Root, Start, State};
use crate::util::size_conversions::{at_most, in_header};
use crate::util::yielding::yielding;
use crate::wal::segment::{RecordHead, SegmentReader, TOMBSTONE};
use crate::{Batch, Label, Lsn, Summary};

/// The source of the groups' states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum States {
    /// The payloads of State, field and key records.
    Decoded,
    /// Only the labels, which need no codec and no key. They give a group's first index, but none
    /// of its fields or keys.
    FromLabels,
}

/// Builds the summary of a sealed segment from its cached changes.
///
/// # Errors
/// [`LogError::Internal`] if one change contradicts another.
pub(in crate::groups) fn summarize_changes(segment: &SegmentReader, changes: &[Changes]) -> Result<Summary> {
    let mut positions = PositionArray::of(segment)?;
    let mut encoder = SummaryEncoder::default();
    let mut log_keys = KeyEffectBuilder::default();
    let mut group = None;
    let mut builder = EffectBuilder::default();
    for (list, number) in yielding(ByGroup::of(changes).iter()) {
        let Some((id, change)) = list.get(number, Lsn::ZERO) else { continue };
        if let Some(change) = of_log_key(&change) {
            log_keys.add(change);
            continue;
        }
        if let Some(before) = group.replace(id).filter(|before| *before != id) {
            encoder.add(before, &builder.take_effect(&mut positions)?);
        }
        let added = builder.add(change);
        added.map_err(|_| Error::internal("the cached changes of a segment contradict each other"))?;
    }
    if let Some(last) = group {
        encoder.add(last, &builder.take_effect(&mut positions)?);
    }
    Ok(encoder.finish(&log_keys.finish(), &positions.finish()))
}

/// The change to a key of no group, if this is one.
fn of_log_key<'a>(change: &Change<'a>) -> Option<KeyChange<'a>> {
    matches!(change, Change::Key(KeyKind { is_of_log: true, .. }, ..)).then(|| change.key_change())?
}

/// The net effect of a segment's records so far.
#[derive(Debug, Default)]
struct Builders {
    /// The builders are large, so they stay in one place and only their slots are hashed or sorted.
    groups: Vec<EffectBuilder>,
    slots: ById<usize>,
    log_keys: KeyEffectBuilder,
}

impl Builders {
    #[inline]
    fn of_group(&mut self, group: u64) -> Result<&mut EffectBuilder, ContentProblem> {
        let slot = *self.slots.entry(group).or_insert(self.groups.len());
        if slot == self.groups.len() {
            self.groups.push(EffectBuilder::default());
        }
        self.groups.get_mut(slot).ok_or(ContentProblem::Order)
    }

    /// Passes the effect on each group to `each`, by ascending id. Returns the effect on the keys
    /// of no group, and the positions of the entries.
    fn finish(
        mut self,
        segment: &SegmentReader,
        mut each: impl FnMut(u64, Effect),
    ) -> Result<(KeyEffect, SegmentPositions)> {
        let mut slots = Vec::from_iter(self.slots);
        slots.sort_unstable();
        let mut positions = PositionArray::of(segment)?;
        for (group, slot) in yielding(slots) {
            if let Some(builder) = self.groups.get_mut(slot) {
                each(group, builder.take_effect(&mut positions)?);
            }
        }
        Ok((self.log_keys.finish(), positions.finish()))
    }

    #[inline]
    fn add(&mut self, group: u64, change: Change<'_>) -> Result<(), ContentProblem> {
        if let Some(change) = of_log_key(&change) {
            self.log_keys.add(change);
            return Ok(());
        }
        self.of_group(group)?.add(change)
    }
}

/// The summary of a sealed segment, from its records.
///
/// # Errors
/// Errors from reading; [`Error::Content`] for a record that this build cannot interpret.
pub(in crate::groups) fn summarize(segment: &SegmentReader) -> Result<SegmentSummary> {
    assemble(read_records(segment, &(segment.first_lsn()..segment.end_lsn()))?, segment)
}

/// The encoded summary of some blocks of a sealed segment; several of these in sequence can stand
/// for a segment.
///
/// # Errors
/// As [`summarize`].
pub(in crate::groups) fn summarize_piece(segment: &SegmentReader, blocks: &Range<Lsn>) -> Result<Summary> {
    let mut encoder = SummaryEncoder::default();
    let builders = read_records(segment, blocks)?;
    let (log_keys, positions) = builders.finish(segment, |group, effect| encoder.add(group, &effect))?;
    Ok(encoder.finish(&log_keys, &positions))
}

fn read_records(segment: &SegmentReader, blocks: &Range<Lsn>) -> Result<Builders> {
    let segment = &segment.for_one_pass();
    let mut builders = Builders::default();
    for head in yielding(segment.heads_within(blocks)) {
        add(&mut builders, segment, &head?, States::Decoded)?;
    }
    Ok(builders)
}

/// Like [`summarize`], but skips what cannot be read or contradicts earlier records: the summary of
/// the rest, and the problems, only the first for each group.
///
/// # Errors
/// Errors not caused by the segment's bytes.
pub(in crate::groups) fn summarize_readable(
    segment: &SegmentReader,
    states: States,
) -> Result<(SegmentSummary, Vec<Error>)> {
    let mut builders = Builders::default();
    let mut wrong = Vec::new();
    let mut hit = HashSet::new();
    for head in segment.salvage() {
        let group = head.as_ref().ok().and_then(|head| head.label).map(|label| label.stream);
        match head.map_err(Error::from).and_then(|head| add(&mut builders, segment, &head, states)) {
            Ok(()) => {}
            Err(e @ (Error::Log(LogError::Corruption(_)) | Error::Content { .. })) => {
                if group.is_none_or(|group| hit.insert(group)) {
                    wrong.push(e);
                }
            }
            Err(e) => return Err(e),
        }
    }
    Ok((assemble(builders, segment)?, wrong))
}

/// A part of a segment that may be corrupt.
#[derive(Debug)]
pub(in crate::groups) enum Piece {
    /// Consecutive readable records.
    Records(SegmentSummary),
    /// A range whose records are unknown.
    Gap(Range<Lsn>),
    /// A State, field or key record whose payload is corrupt. If it creates or resets its group,
    /// the piece before it does that with an empty state.
    Payload(Lsn, Label),
}

/// Summarizes the readable records of a segment, and says what lies between them.
///
/// # Errors
/// As [`summarize`], except for corruption.
pub(in crate::groups) fn summarize_in_pieces(segment: &SegmentReader) -> Result<Vec<Piece>> {
    let mut pieces = Vec::new();
    let mut builders = Builders::default();
    for head in segment.salvage() {
        let unreadable = match head {
            Ok(head) => add_readable(&mut builders, segment, &head)?,
            Err(LogError::Corruption(c)) => {
                Some(Piece::Gap(c.lsns.start..c.lsns.end.max(c.lsns.start.plus(1))))
            }
            Err(e) => return Err(e.into()),
        };
        if let Some(unreadable) = unreadable {
            pieces.push(Piece::Records(assemble(std::mem::take(&mut builders), segment)?));
            pieces.push(unreadable);
        }
    }
    pieces.push(Piece::Records(assemble(builders, segment)?));
    Ok(pieces)
}

/// Adds what can be read of a record. Returns a piece if its payload is needed, and corrupt.
fn add_readable(
    builders: &mut Builders,
    segment: &SegmentReader,
    head: &RecordHead,
) -> Result<Option<Piece>> {
    let label = match (add(builders, segment, head, States::Decoded), head.label) {
        (Err(Error::Log(LogError::Corruption(_))), Some(label)) => label,
        (added, _) => return added.map(|()| None),
    };
    match Kind::of(label) {
        // A corrupt tombstone is an unreadable entry like any other.
        Some(Kind::Relocated(_)) => {
            return add(builders, segment, &RecordHead { codec: None, ..*head }, States::FromLabels)
                .map(|()| None);
        }
        Some(Kind::State(StateKind::Created | StateKind::Reset)) => {
            add(builders, segment, head, States::FromLabels)?
        }
        _ => {}
    }
    Ok(Some(Piece::Payload(head.lsn, label)))
}

/// Adds the effect of one record.
fn add(builders: &mut Builders, segment: &SegmentReader, head: &RecordHead, states: States) -> Result<()> {
    // A record without a label, or with a lower kind, belongs to another user: the log is shared.
    let Some(label) = head.label else { return Ok(()) };
    let content =
        |problem| Error::Content { group: label.stream, index: label.sequence, lsn: head.lsn, problem };
    let Some(kind) = Kind::from_u8(label.kind).map_err(content)? else { return Ok(()) };
    let read =
        if has_payload(kind) && states == States::Decoded { Some(segment.read(head.lsn)?) } else { None };
    let payload = read.as_ref().map_or(&[][..], |record| record.payload());
    let bytes = u32::try_from(Batch::record_size(u64::from(head.payload_len), true));
    let record =
        RecordLocation { lsn: head.lsn, bytes: bytes.map_err(|_| content(ContentProblem::Trailing))? };
    if let Kind::Key(kind) = kind {
        if states == States::FromLabels {
            return Ok(());
        }
        KeyRecord::decode(kind.action, payload).map_err(content)?;
        return builders.add(label.stream, Change::Key(kind, record, payload)).map_err(content);
    }
    let group = builders.of_group(label.stream).map_err(content)?;
    if matches!(kind, Kind::Relocated(_))
        && head.codec == Some(TOMBSTONE)
        && let Some(body) = segment.read_stored(head.lsn)?.tombstone_body()
    {
        let at = Position { index: label.sequence, term: label.extra };
        let tombstone = Arc::new(Tombstone::decode(body).map_err(content)?);
        return group.add(Change::Relocate(at, record, Some(tombstone))).map_err(content);
    }
    if let (Kind::State(kind), States::FromLabels) = (kind, states) {
        let start = Start { first: label.sequence, term_before: label.extra };
        let root = Arc::new(Root { start, state: State::new() });
        return group.add(Change::State(kind, record, root)).map_err(content);
    }
    group.add_record(kind, label, record, payload).map_err(content)
}

/// Whether a summary needs more of a record than its label.
fn has_payload(kind: Kind) -> bool {
    matches!(kind, Kind::Field(_) | Kind::State(_) | Kind::Key(_))
}

fn assemble(builders: Builders, segment: &SegmentReader) -> Result<SegmentSummary> {
    let mut effects = BTreeMap::new();
    let (log_keys, positions) =
        builders.finish(segment, |group, effect| drop(effects.insert(group, effect)))?;
    Ok(SegmentSummary { effects, log_keys, positions: Arc::new(positions) })
}

/// The net effect of one group's records so far. The group's state before the segment is not known
/// here.
#[derive(Debug, Default)]
struct EffectBuilder {
    effect: Effect,
    /// Older segments' entries from this index on are gone; the first entry appended in this
    /// segment has this index.
    cut: Option<u64>,
    /// Terms of the appended entries.
    terms: Terms,
    appended: Vec<RecordLocation>,
    /// The entries that were relocated, by index.
    relocated: BTreeMap<u64, RelocatedEntry>,
    /// Each tombstone, even if its entry has been removed since.
    tombstones: Vec<TombstoneRecord>,
    keys: KeyEffectBuilder,
}

#[derive(Debug)]
struct RelocatedEntry {
    record: RecordLocation,
    term: u64,
}

impl EffectBuilder {
    /// Adds the change that this record makes.
    fn add_record(
        &mut self,
        kind: Kind,
        label: Label,
        record: RecordLocation,
        payload: &[u8],
    ) -> Result<(), ContentProblem> {
        let at = Position { index: label.sequence, term: label.extra };
        let sizes = &[record.bytes];
        self.add(match kind {
            Kind::Entry(_) => Change::Append { first: at.index, term: at.term, lsn: record.lsn, sizes },
            Kind::Relocated(_) => Change::Relocate(at, record, None),
            Kind::Field(field) => Change::Set(field, at, payload),
            Kind::Purged => Change::Purge(at),
            Kind::Truncated => Change::Truncate(at.index),
            Kind::State(kind) => Change::State(kind, record, Arc::new(decode_root(payload)?)),
            Kind::Removed => Change::Remove,
            Kind::Key(kind) => Change::Key(kind, record, payload),
        })
    }

    #[inline]
    fn add(&mut self, change: Change<'_>) -> Result<(), ContentProblem> {
        if self.effect.removed && !matches!(change, Change::State(StateKind::Created, ..)) {
            return Err(ContentProblem::Order);
        }
        match change {
            Change::Append { first, term, lsn, sizes } => {
                return self.append(term, Adjacent { first, lsn, sizes });
            }
            Change::Relocate(at, record, tombstone) => {
                self.tombstones.extend(tombstone.map(|body| TombstoneRecord {
                    index: at.index,
                    lsn: record.lsn,
                    body: *body,
                }));
                return self.relocate(at, record);
            }
            Change::Set(field, at, bytes) => self.effect.state.set_stored(field, at, bytes),
            Change::Purge(to) => return self.purge(to),
            Change::Truncate(from) => self.truncate(from),
            Change::State(kind, record, root) => self.state(kind, record, &root),
            Change::Remove => {
                *self = EffectBuilder::default();
                self.effect.before = Before::Gone;
                self.effect.removed = true;
            }
            Change::Key(..) => change.key_change().into_iter().for_each(|change| self.keys.add(change)),
        }
        Ok(())
    }

    #[inline(always)]
    fn append(&mut self, term: u64, entries: Adjacent<'_>) -> Result<(), ContentProblem> {
        let Adjacent { first, lsn, sizes } = entries;
        check_index(first.saturating_add((sizes.len() as u64).saturating_sub(1)))?;
        let next = self.cut.map(|first| first.saturating_add(self.appended.len() as u64));
        if self.effect.removed || next.is_some_and(|next| first > next) {
            return Err(ContentProblem::Order);
        }
        if next != Some(first) {
            self.truncate(first);
        }
        let mut next = lsn;
        self.appended.extend(sizes.iter().map(|bytes| {
            let lsn = next;
            next = lsn.plus(u64::from(*bytes));
            RecordLocation { lsn, bytes: *bytes }
        }));
        self.terms.push(first, term);
        Ok(())
    }

    /// Removes entries from `index` on, whether they are in this segment or an older one.
    fn truncate(&mut self, index: u64) {
        // Entries relocated earlier are replaced like all others.
        drop(self.relocated.split_off(&index));
        match self.cut {
            Some(first) if first <= index => {
                let kept = at_most(self.appended.len(), index - first);
                self.appended.truncate(kept);
                self.terms.cut_from(index);
            }
            _ => {
                self.appended.clear();
                self.terms.clear();
                self.cut = Some(index);
            }
        }
    }

    /// Removes entries up to `to`, which may lie beyond the last entry.
    fn purge(&mut self, to: Position) -> Result<(), ContentProblem> {
        check_index(to.index)?;
        self.effect.purged = Some(to);
        let first_left = to.index + 1;
        self.relocated = self.relocated.split_off(&first_left);
        let Some(first) = self.cut.filter(|first| *first < first_left) else { return Ok(()) };
        let gone = at_most(self.appended.len(), first_left - first);
        self.appended.drain(..gone);
        self.cut = Some(first_left);
        if self.appended.is_empty() {
            self.terms.clear();
        } else {
            self.terms.drop_below(first_left);
        }
        Ok(())
    }

    /// A relocated entry comes from an older segment, so it was neither appended in this one nor
    /// already relocated into it, except as a tombstone.
    fn relocate(&mut self, at: Position, record: RecordLocation) -> Result<(), ContentProblem> {
        check_index(at.index)?;
        let replaced = self.cut.is_some_and(|first| at.index >= first);
        let is_tombstone = |old: Lsn| self.tombstones.iter().rev().any(|tombstone| tombstone.lsn == old);
        if replaced
            || self
                .relocated
                .insert(at.index, RelocatedEntry { record, term: at.term })
                .is_some_and(|old| !is_tombstone(old.record.lsn))
        {
            return Err(ContentProblem::Order);
        }
        Ok(())
    }

    fn state(&mut self, kind: StateKind, record: RecordLocation, root: &Root) {
        let before = match kind {
            StateKind::Restated => self.effect.before,
            StateKind::Created => Before::Gone,
            StateKind::Reset if self.effect.before == Before::Gone => Before::Gone,
            StateKind::Reset => Before::EntriesGone,
        };
        if kind == StateKind::Created {
            self.keys = KeyEffectBuilder::default();
        }
        if kind != StateKind::Restated {
            self.cut = None;
            self.appended.clear();
            self.terms.clear();
            self.relocated.clear();
        }
        self.effect =
            Effect { before, root: Some(RootRecord { record, root: root.clone() }), ..Effect::default() };
    }

    /// Adds the positions of the group's entries to the segment's array, and returns the effect.
    /// The builder is then empty, and keeps some of its memory for the next group.
    fn take_effect(&mut self, positions: &mut PositionArray) -> Result<Effect> {
        let relocated_at = positions.extend(self.relocated.values().map(|entry| entry.record.lsn))?;
        let appended_at = positions.extend(self.appended.iter().map(|record| record.lsn))?;
        self.effect.relocated = self.relocated_ranges(relocated_at);
        self.effect.suffix = self.suffix(appended_at);
        let EffectBuilder { effect, mut appended, relocated, mut tombstones, keys, .. } =
            std::mem::take(self);
        tombstones.retain(|tombstone| {
            relocated.get(&tombstone.index).is_some_and(|entry| entry.record.lsn == tombstone.lsn)
        });
        appended.clear();
        self.appended = appended;
        Ok(Effect { tombstones, keys: keys.finish(), ..effect })
    }

    /// The segment's effect on the end of the group's log; the positions of its entries begin at
    /// number `at`. [`PositionArray::extend`] has checked that a `u32` can number all entries.
    fn suffix(&self, at: usize) -> Suffix {
        let Some(first) = self.cut else { return Suffix::Unchanged };
        if self.appended.is_empty() {
            return Suffix::Cut(first);
        }
        let count = in_header(self.appended.len());
        let at = in_header(at);
        let bytes = self.appended.iter().try_fold(0u64, |sum, place| sum.checked_add(u64::from(place.bytes)));
        let slice = Slice { first, count, at, bytes };
        Suffix::Replaced(EntryRange { slice, terms: self.terms.runs().collect() })
    }

    /// The relocated entries as ranges of consecutive ones, whose positions begin at number `at`.
    fn relocated_ranges(&self, at: usize) -> Vec<EntryRange> {
        let mut ranges: Vec<EntryRange> = Vec::new();
        for (n, (index, RelocatedEntry { record: place, term })) in self.relocated.iter().enumerate() {
            if let Some(range) = ranges.last_mut()
                && range.slice.first.checked_add(u64::from(range.slice.count)) == Some(*index)
                && let Some(last) = range.terms.last().copied()
            {
                range.slice.count += 1;
                range.slice.bytes =
                    range.slice.bytes.and_then(|bytes| bytes.checked_add(u64::from(place.bytes)));
                if last.term != *term {
                    range.terms.push(TermRun { first: *index, term: *term });
                }
                continue;
            }
            let slice =
                Slice { first: *index, count: 1, at: in_header(at + n), bytes: Some(u64::from(place.bytes)) };
            ranges.push(EntryRange { slice, terms: vec![TermRun { first: *index, term: *term }] });
        }
        ranges
    }
}

/// Rejects `u64::MAX` as an index: a group must be able to represent the index after its last one.
fn check_index(index: u64) -> Result<(), ContentProblem> {
    if index == u64::MAX { Err(ContentProblem::Field("index")) } else { Ok(()) }
}

#[cfg(test)]
#[allow(clippy::cast_possible_truncation)]
mod tests {
    use super::*;
    use crate::groups::codec::state_record::encode_root;
    use crate::groups::types::field::Field;
    use crate::groups::types::state::EntryKind;

    const ZERO: EntryKind = EntryKind::new(0).unwrap();
    const ENTRY: Kind = Kind::Entry(ZERO);
    const MOVED: Kind = Kind::Relocated(ZERO);

    fn feed(
        group: &mut EffectBuilder,
        kind: Kind,
        index: u64,
        term: u64,
        lsn: u64,
    ) -> Result<(), ContentProblem> {
        let label = Label { kind: kind.to_u8(), stream: 1, sequence: index, extra: term };
        let payload = if matches!(kind, Kind::State(_)) { encode_root(&Root::default()) } else { Vec::new() };
        group.add_record(kind, label, RecordLocation { lsn: Lsn::new(lsn), bytes: 48 }, &payload)
    }

    fn entries(group: &EffectBuilder) -> Vec<(u64, u64, u64)> {
        let Suffix::Replaced(range) = group.suffix(0) else { return Vec::new() };
        let Slice { first, count, .. } = range.slice;
        (0..u64::from(count))
            .map(|n| (first + n, group.terms.get(first + n).unwrap(), group.appended[n as usize].lsn.get()))
            .collect()
    }

    fn relocated(group: &EffectBuilder) -> Vec<(u64, u32, u32)> {
        group.relocated_ranges(7).iter().map(|r| (r.slice.first, r.slice.count, r.slice.at)).collect()
    }

    #[test]
    fn relocated_entries_replace_nothing_and_are_replaced() {
        let mut group = EffectBuilder::default();
        for (n, index) in [5, 6, 1, 2, 3].into_iter().enumerate() {
            feed(&mut group, MOVED, index, 1, n as u64).unwrap();
        }
        assert_eq!(relocated(&group), [(1, 3, 7), (5, 2, 10)]);
        assert!(entries(&group).is_empty());
        feed(&mut group, ENTRY, 10, 1, 9).unwrap();
        assert_eq!(feed(&mut group, MOVED, 10, 1, 10), Err(ContentProblem::Order));
        feed(&mut group, MOVED, 9, 1, 11).unwrap();
        assert_eq!(relocated(&group), [(1, 3, 7), (5, 2, 10), (9, 1, 12)]);
        feed(&mut group, ENTRY, 6, 2, 12).unwrap();
        assert_eq!((relocated(&group), entries(&group)), (vec![(1, 3, 7), (5, 1, 10)], vec![(6, 2, 12)]));
        assert_eq!(feed(&mut group, MOVED, 2, 1, 13), Err(ContentProblem::Order));
        feed(&mut group, Kind::State(StateKind::Reset), 50, 2, 14).unwrap();
        assert_eq!((relocated(&group), entries(&group)), (vec![], vec![]));
    }

    #[test]
    fn a_conflict_inside_a_segment_leaves_one_range() {
        let mut group = EffectBuilder::default();
        for (n, (index, term)) in [(10, 1), (11, 1), (12, 1), (11, 2), (12, 2)].into_iter().enumerate() {
            feed(&mut group, ENTRY, index, term, n as u64).unwrap();
        }
        assert_eq!(entries(&group), [(10, 1, 0), (11, 2, 3), (12, 2, 4)]);
        feed(&mut group, ENTRY, 8, 3, 9).unwrap();
        assert_eq!(entries(&group), [(8, 3, 9)]);
        assert_eq!(feed(&mut group, ENTRY, 10, 3, 10), Err(ContentProblem::Order));
    }

    #[test]
    fn a_truncation_takes_entries_of_this_segment_and_of_older_ones() {
        let mut group = EffectBuilder::default();
        feed(&mut group, MOVED, 7, 1, 0).unwrap();
        feed(&mut group, Kind::Truncated, 9, 0, 1).unwrap();
        assert_eq!((group.suffix(0), relocated(&group)), (Suffix::Cut(9), vec![(7, 1, 7)]));
        assert_eq!(feed(&mut group, MOVED, 9, 1, 2), Err(ContentProblem::Order));
        assert_eq!(feed(&mut group, ENTRY, 10, 1, 3), Err(ContentProblem::Order));
        for (n, index) in [9, 10, 11].into_iter().enumerate() {
            feed(&mut group, ENTRY, index, 2, 4 + n as u64).unwrap();
        }
        feed(&mut group, Kind::Truncated, 10, 0, 7).unwrap();
        assert_eq!(entries(&group), [(9, 2, 4)]);
        feed(&mut group, Kind::Truncated, 4, 0, 8).unwrap();
        assert_eq!((group.suffix(0), relocated(&group)), (Suffix::Cut(4), vec![]));
        feed(&mut group, ENTRY, 4, 3, 9).unwrap();
        assert_eq!(entries(&group), [(4, 3, 9)]);
    }

    #[test]
    fn a_purge_takes_entries_of_this_segment_and_may_go_beyond_the_end() {
        let mut group = EffectBuilder::default();
        feed(&mut group, MOVED, 3, 1, 0).unwrap();
        for index in 5..9 {
            feed(&mut group, ENTRY, index, index, index).unwrap();
        }
        feed(&mut group, Kind::Purged, 6, 6, 9).unwrap();
        assert_eq!((relocated(&group), entries(&group)), (vec![], vec![(7, 7, 7), (8, 8, 8)]));
        feed(&mut group, Kind::Purged, 20, 9, 10).unwrap();
        assert_eq!(
            (group.suffix(0), group.effect.purged),
            (Suffix::Cut(21), Some(Position { index: 20, term: 9 }))
        );
        feed(&mut group, ENTRY, 21, 9, 11).unwrap();
        assert_eq!(entries(&group), [(21, 9, 11)]);
        assert_eq!(feed(&mut group, Kind::Purged, u64::MAX, 9, 12), Err(ContentProblem::Field("index")));
        assert_eq!(feed(&mut group, ENTRY, u64::MAX, 9, 12), Err(ContentProblem::Field("index")));
    }

    #[test]
    fn a_reset_forgets_entries_and_changes_before_it() {
        let mut group = EffectBuilder::default();
        feed(&mut group, ENTRY, 10, 1, 0).unwrap();
        feed(&mut group, Kind::Field(Field::ALL[4]), 9, 1, 1).unwrap();
        feed(&mut group, Kind::State(StateKind::Reset), 50, 2, 2).unwrap();
        assert_eq!(group.effect.before, Before::EntriesGone);
        assert!(group.effect.state.is_empty());
        feed(&mut group, ENTRY, 51, 2, 3).unwrap();
        assert_eq!(entries(&group), [(51, 2, 3)]);
    }

    #[test]
    fn a_restated_state_keeps_the_entries() {
        let mut group = EffectBuilder::default();
        feed(&mut group, ENTRY, 10, 1, 0).unwrap();
        feed(&mut group, Kind::State(StateKind::Restated), 0, 0, 1).unwrap();
        assert_eq!(group.effect.before, Before::Unchanged);
        assert_eq!(entries(&group), [(10, 1, 0)]);
    }

    #[test]
    fn after_removal_only_a_creation_may_follow() {
        let mut group = EffectBuilder::default();
        feed(&mut group, ENTRY, 10, 1, 0).unwrap();
        feed(&mut group, Kind::Removed, 0, 0, 1).unwrap();
        assert!(group.effect.removed);
        assert_eq!(feed(&mut group, ENTRY, 11, 1, 2), Err(ContentProblem::Order));
        feed(&mut group, Kind::State(StateKind::Created), 0, 0, 3).unwrap();
        assert!(!group.effect.removed);
        assert_eq!(group.effect.before, Before::Gone);
        assert_eq!(entries(&group), []);
    }
}
