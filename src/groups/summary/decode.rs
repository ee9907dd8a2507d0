//! The streaming decoder for summaries.
//!
//! A footer may hold hundreds of thousands of groups, so an open reads them in place in the mapping
//! without building a tree first. Values are checked as they are read: ids ascend, and everything
//! that readers rely on holds for every range.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::keys::KeyEffect;
use super::{
    Before, COMMON_FLAGS, CUT, Effect, EntryRange, FIELDS, FRESH, KEYS, PURGED, RANGE_CUTS, RANGE_SIZED,
    REMOVED, RESET, ROOT, RootRecord, SegmentSummary, Suffix, TOMBSTONES, VERSION, WITH_KEYS,
};
use crate::groups::codec::state_record::decode_root;
use crate::groups::codec::tombstone::{Tombstone, TombstoneRecord};
use crate::groups::index::location::RecordLocation;
use crate::groups::index::terms::TermRun;
use crate::groups::index::{SegmentPositions, Slice, Width};
use crate::groups::types::error::ContentProblem;
use crate::groups::types::position::Position;
use crate::groups::types::primitives::Cursor;
use crate::groups::types::state::State;
use crate::{Lsn, SegmentId, Summary};

/// The effects in a summary by group, by ascending id. Ends after the first problem.
#[derive(Debug)]
pub(in crate::groups) struct Effects<'a> {
    cursor: Cursor<'a>,
    /// Number of record positions in the summary's body.
    positions: usize,
    /// Number of remaining groups.
    left: u32,
    last: Option<u64>,
    /// The flags that the summary's version has.
    known_flags: u16,
    log_keys: KeyEffect,
}

impl<'a> Effects<'a> {
    /// Starts reading the summary of this segment. Returns its array of record positions, and a
    /// reader of its effects on the groups.
    pub(in crate::groups) fn of(
        segment: SegmentId,
        summary: &'a Summary,
    ) -> Result<(Arc<SegmentPositions>, Effects<'a>), ContentProblem> {
        let mut cursor = Cursor::new(&summary.head);
        let version = cursor.u16()?;
        if !(VERSION..=WITH_KEYS).contains(&version) {
            return Err(ContentProblem::UnknownVersion(u32::from(version)));
        }
        let width = match cursor.u8()? {
            4 => Width::Four,
            8 => Width::Eight,
            _ => return Err(ContentProblem::Field("width")),
        };
        if cursor.u8()? != 0 {
            return Err(ContentProblem::Field("reserved"));
        }
        let left = cursor.u32()?;
        let array = SegmentPositions {
            segment,
            first_lsn: Lsn::new(cursor.u64()?),
            end_lsn: Lsn::new(cursor.u64()?),
            width,
            body: summary.body.clone(),
        };
        let has_keys = version == WITH_KEYS;
        let known_flags = COMMON_FLAGS | if has_keys { KEYS } else { 0 };
        let log_keys = if has_keys { KeyEffect::decode(sized(&mut cursor)?)? } else { KeyEffect::default() };
        if left == 0 {
            cursor.finish()?;
        }
        let positions = array.body.len() / width.bytes();
        Ok((Arc::new(array), Effects { cursor, positions, left, last: None, known_flags, log_keys }))
    }

    /// The segment's effect on the keys of no group.
    pub(in crate::groups) fn log_keys(&self) -> &KeyEffect {
        &self.log_keys
    }

    /// Number of groups that were not read yet.
    pub(in crate::groups) fn left(&self) -> usize {
        self.left as usize
    }

    /// Skips groups while `unwanted` returns true, and returns the next id. Skipped groups are not
    /// validated, except that their ids ascend.
    pub(in crate::groups) fn pass_while(
        &mut self,
        mut unwanted: impl FnMut(u64) -> bool,
    ) -> Result<Option<u64>, ContentProblem> {
        while self.left > 0 {
            let mut ahead = self.cursor.clone();
            let group = take_group(&mut ahead, self.last)?;
            if !unwanted(group) {
                return Ok(Some(group));
            }
            pass_effect(&mut ahead)?;
            self.cursor = ahead;
            self.last = Some(group);
            self.left -= 1;
        }
        Ok(None)
    }

    fn take(&mut self) -> Result<(u64, Effect), ContentProblem> {
        let group = take_group(&mut self.cursor, self.last)?;
        self.last = Some(group);
        let effect = take_effect(&mut self.cursor, self.positions, self.known_flags)?;
        if self.left == 0 {
            self.cursor.finish()?;
        }
        Ok((group, effect))
    }
}

impl Iterator for Effects<'_> {
    type Item = Result<(u64, Effect), ContentProblem>;

    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        let taken = self.take();
        if taken.is_err() {
            self.left = 0;
        }
        Some(taken)
    }
}

impl SegmentSummary {
    /// Decodes a whole summary.
    pub(in crate::groups) fn decode(
        segment: SegmentId,
        summary: &Summary,
    ) -> Result<SegmentSummary, ContentProblem> {
        let (positions, effects) = Effects::of(segment, summary)?;
        let log_keys = effects.log_keys().clone();
        let effects: BTreeMap<u64, Effect> = effects.collect::<Result<_, _>>()?;
        Ok(SegmentSummary { effects, log_keys, positions })
    }
}

/// Reads a group id, which must be greater than `last`.
fn take_group(cursor: &mut Cursor<'_>, last: Option<u64>) -> Result<u64, ContentProblem> {
    let group = cursor.u64()?;
    if last.is_some_and(|last| group <= last) {
        return Err(ContentProblem::Field("group"));
    }
    Ok(group)
}

/// Skips the bytes that [`take_effect`] would decode.
fn pass_effect(cursor: &mut Cursor<'_>) -> Result<(), ContentProblem> {
    let flags = cursor.u16()?;
    let ranges = cursor.u32()?;
    if flags & ROOT != 0 {
        cursor.bytes(12)?;
        sized(cursor)?;
    }
    if flags & CUT != 0 {
        cursor.bytes(8)?;
    }
    if flags & PURGED != 0 {
        cursor.bytes(16)?;
    }
    if flags & FIELDS != 0 {
        sized(cursor)?;
    }
    if flags & TOMBSTONES != 0 {
        take_tombstones(cursor)?;
    }
    if flags & KEYS != 0 {
        sized(cursor)?;
    }
    for _ in 0..ranges {
        let is_sized = cursor.u8()? & RANGE_SIZED != 0;
        cursor.bytes(if is_sized { 24 } else { 16 })?;
        let runs = cursor.count(16)?;
        cursor.bytes(runs * 16)?;
    }
    Ok(())
}

fn take_effect(
    cursor: &mut Cursor<'_>,
    positions: usize,
    known_flags: u16,
) -> Result<Effect, ContentProblem> {
    let flags = cursor.u16()?;
    let ranges = cursor.u32()?;
    let before = match flags & (FRESH | RESET) {
        0 => Before::Unchanged,
        RESET => Before::EntriesGone,
        FRESH => Before::Gone,
        _ => return Err(ContentProblem::Field("flags")),
    };
    if flags & !known_flags != 0 {
        return Err(ContentProblem::Field("flags"));
    }
    let mut effect = Effect { before, removed: flags & REMOVED != 0, ..Effect::default() };
    if flags & ROOT != 0 {
        let record = RecordLocation { lsn: Lsn::new(cursor.u64()?), bytes: cursor.u32()? };
        effect.root = Some(RootRecord { record, root: decode_root(sized(cursor)?)? });
    }
    if flags & CUT != 0 {
        effect.suffix = Suffix::Cut(cursor.u64()?);
    }
    if flags & PURGED != 0 {
        let purged = Position { index: cursor.u64()?, term: cursor.u64()? };
        if purged.index == u64::MAX {
            return Err(ContentProblem::Field("purged"));
        }
        effect.purged = Some(purged);
    }
    if flags & FIELDS != 0 {
        effect.state = State::decode(sized(cursor)?)?;
        if effect.state.is_empty() {
            return Err(ContentProblem::Field("fields"));
        }
    }
    if flags & TOMBSTONES != 0 {
        effect.tombstones = take_tombstones(cursor)?;
    }
    if flags & KEYS != 0 {
        effect.keys = KeyEffect::decode(sized(cursor)?)?;
        if effect.keys.is_empty() {
            return Err(ContentProblem::Field("keys"));
        }
    }
    take_ranges(cursor, ranges, positions, &mut effect)?;
    Ok(effect)
}

#[cold]
fn take_tombstones(cursor: &mut Cursor<'_>) -> Result<Vec<TombstoneRecord>, ContentProblem> {
    let count = cursor.count(20)?;
    if count == 0 {
        return Err(ContentProblem::Field("tombstones"));
    }
    (0..count)
        .map(|_| {
            let index = cursor.u64()?;
            let lsn = Lsn::new(cursor.u64()?);
            Ok(TombstoneRecord { index, lsn, body: Tombstone::decode(sized(cursor)?)? })
        })
        .collect()
}

/// Reads a group's entry ranges. They must ascend and be disjoint, and only the last one may hold
/// appended rather than relocated entries; readers rely on this.
fn take_ranges(
    cursor: &mut Cursor<'_>,
    ranges: u32,
    positions: usize,
    effect: &mut Effect,
) -> Result<(), ContentProblem> {
    let mut end = 0;
    for _ in 0..ranges {
        let flags = cursor.u8()?;
        if flags & !(RANGE_CUTS | RANGE_SIZED) != 0 || matches!(effect.suffix, Suffix::Replaced(_)) {
            return Err(ContentProblem::Field("range flags"));
        }
        let range = take_range(cursor, flags, positions)?;
        if range.slice.first < end {
            return Err(ContentProblem::Field("ranges"));
        }
        end = range.slice.first.saturating_add(u64::from(range.slice.count));
        if flags & RANGE_CUTS == 0 {
            effect.relocated.push(range);
        } else if effect.suffix == Suffix::Unchanged {
            effect.suffix = Suffix::Replaced(range);
        } else {
            return Err(ContentProblem::Field("range flags"));
        }
    }
    match effect.suffix {
        Suffix::Cut(first) if first < end => Err(ContentProblem::Field("ranges")),
        _ => Ok(()),
    }
}

fn sized<'a>(cursor: &mut Cursor<'a>) -> Result<&'a [u8], ContentProblem> {
    let len = cursor.u32()? as usize;
    cursor.bytes(len)
}

fn take_range(cursor: &mut Cursor<'_>, flags: u8, positions: usize) -> Result<EntryRange, ContentProblem> {
    let first = cursor.u64()?;
    let count = cursor.u32()?;
    let at = cursor.u32()?;
    let bytes = if flags & RANGE_SIZED != 0 { Some(cursor.u64()?) } else { None };
    let runs = cursor.count(16)?;
    let mut terms = Vec::with_capacity(runs);
    for _ in 0..runs {
        terms.push(TermRun { first: cursor.u64()?, term: cursor.u64()? });
    }
    // Every index of the range has a position and a term; readers rely on this.
    let end = first.checked_add(u64::from(count)).ok_or(ContentProblem::Field("entries"))?;
    let inside = at.checked_add(count).is_some_and(|e| e as usize <= positions);
    let covered =
        terms.first().map(|run| run.first) == Some(first) && terms.last().is_some_and(|run| run.first < end);
    let rising = terms.iter().zip(terms.iter().skip(1)).all(|(a, b)| a.first < b.first);
    if count == 0 || !inside || !covered || !rising {
        return Err(ContentProblem::Field("entries"));
    }
    Ok(EntryRange { slice: Slice { first, count, at, bytes }, terms })
}
