//! Summaries: the effect of a segment on each group, in one value.
//!
//! A [`SegmentSummary`] is the net effect of a segment's records. It is built when the segment is
//! sealed, normally from the changes cached at write time ([`change_cache`]), and stored in the
//! segment's footer. Open applies it instead of scanning the segment. For a segment without a
//! footer, the summary is rebuilt from the record headers, so there is only one replay path.
//!
//! ```text
//! head   version u16 | width u8 (4 or 8) | 0 u8 | groups u32 | first LSN u64 | end LSN u64
//!        [version 3]  length u32 | the changes to the keys of no group  (`keys`)
//!        then for each group, ascending:
//!          group u64 | flags u16 | ranges u32
//!          [ROOT]       its record: LSN u64, bytes u32 | length u32 | State   (`codec::state_record`)
//!          [CUT]        first index u64
//!          [PURGED]     index u64 | term u64
//!          [FIELDS]     length u32 | the fields that changed        (`state`)
//!          [TOMBSTONES] count u32 | { index u64 | LSN u64 | length u32 | body (`codec::tombstone`) } ...
//!          [KEYS]       length u32 | the changes to its keys        (`keys`)
//!          each range:  flags u8 | first index u64 | entries u32 | number of the first position u32
//!                       [SIZED] bytes of the records u64
//!                       term runs u32 | { first index u64 | term u64 } ...
//! body   positions: u32 or u64 each, the distance of the record from the segment's first LSN
//! ```
//!
//! The version is 3 if the segment changes a key, 2 if a group has TOMBSTONES, and otherwise 1.
//! That section marks the relocated entries that are tombstones, so that an open knows them without
//! reading a record.
//!
//! The flags say which fields are present, and what happens to the group's data in older segments
//! (FRESH drops all of it; RESET drops its entries). The fields apply in the order State, ranges or
//! cut, purged, fields. All but the first describe changes after the State.
//!
//! A group's ranges are disjoint and ascend. The last one may have the flag CUTS: its entries were
//! appended in the segment, and existing entries from its first index on are gone. There is only
//! one such range, because within a segment an append either continues the range or cuts into it.
//! If nothing was appended after a truncation, there is no such range; instead the group has the
//! flag CUT with the first removed index. All other ranges are of relocated entries: they replace
//! the same entries in older segments and nothing else. They lie below the appended range, because
//! what is relocated into a segment comes from an older one and existed before any append in this
//! one.

pub(super) mod builder;
mod by_group;
pub(super) mod change_cache;
pub(super) mod changes;
pub(super) mod decode;
pub(super) mod keys;
mod position_array;

use std::collections::BTreeMap;
use std::sync::Arc;

use super::codec::state_record::encode_root;
use super::codec::tombstone::TombstoneRecord;
use super::index::location::RecordLocation;
use super::index::terms::TermRun;
use super::index::{SegmentPositions, Slice, Width};
use super::types::position::Position;
use super::types::primitives::Put;
use super::types::state::{Root, State};
use crate::Summary;
use keys::KeyEffect;

const VERSION: u16 = 1;
const WITH_TOMBSTONES: u16 = 2;
const WITH_KEYS: u16 = 3;

const ROOT: u16 = 1;
const CUT: u16 = 2;
const PURGED: u16 = 4;
const FIELDS: u16 = 8;
const FRESH: u16 = 16;
const RESET: u16 = 32;
const REMOVED: u16 = 64;
const TOMBSTONES: u16 = 128;
const KEYS: u16 = 256;
/// The flags that all versions have.
const COMMON_FLAGS: u16 = 255;

/// Existing entries from this range's first index on are gone.
const RANGE_CUTS: u8 = 1;
/// The range includes the total size of its records.
const RANGE_SIZED: u8 = 2;

/// The effect of a segment on a group's data in older segments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Before {
    /// The older data is kept.
    #[default]
    Unchanged,
    /// The older entries are discarded.
    EntriesGone,
    /// The older entries, state and keys are discarded.
    Gone,
}

/// The effect of a segment on the end of a group's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Suffix {
    /// None: older entries stay.
    #[default]
    Unchanged,
    /// Older entries from this index on are gone.
    Cut(u64),
    /// These entries were appended; older entries from the first of them on are gone.
    Replaced(EntryRange),
}

/// The net effect of a segment on one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Effect {
    pub(super) before: Before,
    /// The group does not exist after this segment; nothing else is set then.
    pub(super) removed: bool,
    pub(super) root: Option<RootRecord>,
    pub(super) purged: Option<Position>,
    /// The fields that changed.
    pub(super) state: State,
    /// The entries relocated into the segment, ascending.
    pub(super) relocated: Vec<EntryRange>,
    /// The relocated entries that are tombstones.
    pub(super) tombstones: Vec<TombstoneRecord>,
    pub(super) suffix: Suffix,
    pub(super) keys: KeyEffect,
}

impl Effect {
    /// All entries of the group in the segment.
    pub(super) fn ranges(&self) -> impl Iterator<Item = &EntryRange> {
        let appended = match &self.suffix {
            Suffix::Replaced(range) => Some(range),
            Suffix::Unchanged | Suffix::Cut(_) => None,
        };
        self.relocated.iter().chain(appended)
    }
}

/// A group's State record: its location and its contents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RootRecord {
    pub(super) record: RecordLocation,
    pub(super) root: Root,
}

/// Consecutive entries of one group in one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct EntryRange {
    /// The entries' slice of the segment's array of record positions, and the size of their
    /// records.
    pub(super) slice: Slice,
    pub(super) terms: Vec<TermRun>,
}

/// The net effect of a segment.
#[derive(Clone, Debug)]
pub(super) struct SegmentSummary {
    pub(super) effects: BTreeMap<u64, Effect>,
    /// The effect on the keys of no group.
    pub(super) log_keys: KeyEffect,
    pub(super) positions: Arc<SegmentPositions>,
}

impl SegmentSummary {
    pub(super) fn encode(&self) -> Summary {
        let mut encoder = SummaryEncoder::default();
        self.effects.iter().for_each(|(group, effect)| encoder.add(*group, effect));
        encoder.finish(&self.log_keys, &self.positions)
    }
}

/// Encodes a summary one group at a time.
#[derive(Debug, Default)]
struct SummaryEncoder {
    effects: Vec<u8>,
    groups: usize,
    /// The flags that any of the groups has.
    flags: u16,
}

impl SummaryEncoder {
    /// Adds the effect on a group whose id is higher than all earlier ones.
    fn add(&mut self, group: u64, effect: &Effect) {
        self.groups += 1;
        self.flags |= flags_of(effect);
        self.effects.put_u64(group);
        put_effect(&mut self.effects, effect);
    }

    fn finish(self, log_keys: &KeyEffect, positions: &SegmentPositions) -> Summary {
        let mut head = Vec::with_capacity(28 + log_keys.as_bytes().len() + self.effects.len());
        let version = self.version(log_keys);
        head.put_u16(version);
        head.put(&[if positions.width == Width::Four { 4 } else { 8 }, 0]);
        head.put_len(self.groups);
        head.put_u64(positions.first_lsn.get());
        head.put_u64(positions.end_lsn.get());
        if version == WITH_KEYS {
            put_keys(&mut head, log_keys);
        }
        head.put(&self.effects);
        Summary { head: head.into(), body: positions.body.clone() }
    }

    /// The lowest version that can express the summary.
    fn version(&self, log_keys: &KeyEffect) -> u16 {
        if self.flags & KEYS != 0 || !log_keys.is_empty() {
            WITH_KEYS
        } else if self.flags & TOMBSTONES != 0 {
            WITH_TOMBSTONES
        } else {
            VERSION
        }
    }
}

fn put_keys(out: &mut Vec<u8>, keys: &KeyEffect) {
    out.put_len(keys.as_bytes().len());
    out.put(keys.as_bytes());
}

fn put_effect(out: &mut Vec<u8>, effect: &Effect) {
    out.put_u16(flags_of(effect));
    out.put_len(effect.ranges().count());
    if let Some(RootRecord { record, root }) = &effect.root {
        let root = encode_root(root);
        out.put_u64(record.lsn.get());
        out.put_u32(record.bytes);
        out.put_len(root.len());
        out.put(&root);
    }
    if let Suffix::Cut(first) = effect.suffix {
        out.put_u64(first);
    }
    if let Some(purged) = effect.purged {
        out.put_u64(purged.index);
        out.put_u64(purged.term);
    }
    if !effect.state.is_empty() {
        let fields = effect.state.as_bytes();
        out.put_len(fields.len());
        out.put(fields);
    }
    if !effect.tombstones.is_empty() {
        out.put_len(effect.tombstones.len());
        for TombstoneRecord { index, lsn, body } in &effect.tombstones {
            let body = body.encode();
            out.put_u64(*index);
            out.put_u64(lsn.get());
            out.put_len(body.len());
            out.put(&body);
        }
    }
    if !effect.keys.is_empty() {
        put_keys(out, &effect.keys);
    }
    for range in &effect.relocated {
        put_range(out, 0, range);
    }
    if let Suffix::Replaced(range) = &effect.suffix {
        put_range(out, RANGE_CUTS, range);
    }
}

fn put_range(out: &mut Vec<u8>, flags: u8, range: &EntryRange) {
    let Slice { first, count, at, bytes } = range.slice;
    out.put(&[flags | if bytes.is_some() { RANGE_SIZED } else { 0 }]);
    out.put_u64(first);
    out.put_u32(count);
    out.put_u32(at);
    if let Some(bytes) = bytes {
        out.put_u64(bytes);
    }
    out.put_len(range.terms.len());
    for TermRun { first, term } in &range.terms {
        out.put_u64(*first);
        out.put_u64(*term);
    }
}

fn flags_of(effect: &Effect) -> u16 {
    let before = match effect.before {
        Before::Unchanged => 0,
        Before::EntriesGone => RESET,
        Before::Gone => FRESH,
    };
    [
        (effect.removed, REMOVED),
        (effect.root.is_some(), ROOT),
        (matches!(effect.suffix, Suffix::Cut(_)), CUT),
        (effect.purged.is_some(), PURGED),
        (!effect.state.is_empty(), FIELDS),
        (!effect.tombstones.is_empty(), TOMBSTONES),
        (!effect.keys.is_empty(), KEYS),
    ]
    .iter()
    .filter(|(set, _)| *set)
    .fold(before, |flags, (_, flag)| flags | flag)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::groups::codec::tombstone::Tombstone;
    use crate::groups::types::error::ContentProblem;
    use crate::groups::types::field::Field;
    use crate::groups::types::state::Start;
    use crate::{Lsn, SegmentId};
    use bytes::Bytes;
    use proptest::prelude::*;

    fn range(first: u64, count: u32, at: u32, bytes: Option<u64>, terms: Vec<(u64, u64)>) -> EntryRange {
        EntryRange { slice: Slice { first, count, at, bytes }, terms: TermRun::all(&terms) }
    }

    fn sample() -> SegmentSummary {
        let root = Root { start: Start { first: 1, term_before: 0 }, state: State::new() };
        let full = Effect {
            before: Before::EntriesGone,
            root: Some(RootRecord { record: RecordLocation { lsn: Lsn::new(70), bytes: 80 }, root }),
            state: State::new().with(Field::ALL[0], Position { index: 9, term: 3 }, &[1]),
            purged: Some(Position { index: 4, term: 2 }),
            relocated: vec![range(1, 1, 4, Some(56), vec![(1, 1)]), range(3, 2, 5, Some(120), vec![(3, 2)])],
            suffix: Suffix::Replaced(range(5, 3, 1, Some(168), vec![(5, 2), (7, 1)])),
            tombstones: vec![TombstoneRecord {
                index: 3,
                lsn: Lsn::new(384),
                body: Tombstone::without_header(SegmentId::new(1), Lsn::new(8), 16),
            }],
            removed: false,
            keys: KeyEffect::default(),
        };
        let cut = Effect { suffix: Suffix::Cut(0), ..Effect::default() };
        let removed = Effect { before: Before::Gone, removed: true, ..Effect::default() };
        let body: Vec<u8> =
            [0u32, 64, 128, 192, 256, 320, 384].iter().flat_map(|d| d.to_le_bytes()).collect();
        SegmentSummary {
            effects: BTreeMap::from([(7, full), (9, removed), (11, Effect::default()), (12, cut)]),
            log_keys: KeyEffect::default(),
            positions: Arc::new(SegmentPositions {
                segment: SegmentId::new(2),
                first_lsn: Lsn::new(64),
                end_lsn: Lsn::new(640),
                width: Width::Four,
                body: body.into(),
            }),
        }
    }

    #[test]
    fn summary_round_trips() {
        let summary = sample();
        let back = SegmentSummary::decode(SegmentId::new(2), &summary.encode()).unwrap();
        assert_eq!(back.effects, summary.effects);
        assert_eq!(back.positions.end_lsn, summary.positions.end_lsn);
    }

    /// The bytes of a small summary, as version 1 has always written them.
    #[rustfmt::skip]
    const GOLDEN: &[u8] = &[
        1, 0, 4, 0, 3, 0, 0, 0,         // version, width, groups
        64, 0, 0, 0, 0, 0, 0, 0,        // first LSN
        128, 2, 0, 0, 0, 0, 0, 0,       // end LSN
        7, 0, 0, 0, 0, 0, 0, 0,         // group 7
        12, 0, 2, 0, 0, 0,              // PURGED | FIELDS, two ranges
        4, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0,
        5, 0, 0, 0, 0, 9, 3, 1, 1,      // field 0: index, term, length, byte
        2,                              // relocated, sized
        3, 0, 0, 0, 0, 0, 0, 0,         // first index
        2, 0, 0, 0, 5, 0, 0, 0,         // entries, number of the first position
        120, 0, 0, 0, 0, 0, 0, 0,       // bytes
        1, 0, 0, 0,                     // term runs
        3, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0,
        3,                              // cuts, sized
        5, 0, 0, 0, 0, 0, 0, 0,         // first index
        3, 0, 0, 0, 1, 0, 0, 0,         // entries, number of the first position
        168, 0, 0, 0, 0, 0, 0, 0,       // bytes
        2, 0, 0, 0,                     // term runs
        5, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0,
        7, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0,
        9, 0, 0, 0, 0, 0, 0, 0,         // group 9
        80, 0, 0, 0, 0, 0,              // FRESH | REMOVED, no range
        12, 0, 0, 0, 0, 0, 0, 0,        // group 12
        2, 0, 0, 0, 0, 0,               // CUT, no range
        0, 0, 0, 0, 0, 0, 0, 0,
    ];

    #[test]
    fn the_bytes_of_a_summary_never_change() {
        let mut summary = sample();
        summary.effects.remove(&11);
        let effect = summary.effects.get_mut(&7).unwrap();
        *effect = Effect { before: Before::Unchanged, root: None, tombstones: Vec::new(), ..effect.clone() };
        effect.relocated.remove(0);
        assert_eq!(summary.encode().head, GOLDEN);
        let golden = Summary { head: Bytes::from_static(GOLDEN), body: summary.positions.body.clone() };
        let back = SegmentSummary::decode(SegmentId::new(2), &golden).unwrap();
        assert_eq!(back.effects, summary.effects);
    }

    #[rustfmt::skip]
    const GOLDEN_WITH_KEYS: &[u8] = &[
        3, 0, 4, 0, 1, 0, 0, 0,         // version, width, groups
        64, 0, 0, 0, 0, 0, 0, 0,        // first LSN
        128, 2, 0, 0, 0, 0, 0, 0,       // end LSN
        3, 0, 0, 0, 1, b'a', 0,         // the log's key "a" was deleted
        7, 0, 0, 0, 0, 0, 0, 0,         // group 7
        0, 1, 0, 0, 0, 0,               // KEYS, no range
        6, 0, 0, 0, 1, b'b', 48, 104, 1, b'v',
    ];

    #[test]
    fn the_bytes_of_a_summary_with_keys_never_change() {
        let keys = KeyEffect::decode(&[1, b'b', 48, 104, 1, b'v']).unwrap();
        let effects = BTreeMap::from([(7, Effect { keys, ..Effect::default() })]);
        let log_keys = KeyEffect::decode(&[1, b'a', 0]).unwrap();
        let summary = SegmentSummary { effects, log_keys, ..sample() };
        assert_eq!(summary.encode().head, GOLDEN_WITH_KEYS);
        let back = SegmentSummary::decode(SegmentId::new(2), &summary.encode()).unwrap();
        assert_eq!((back.effects, back.log_keys), (summary.effects, summary.log_keys));
    }

    fn appended(effect: &mut Effect) -> &mut EntryRange {
        let Suffix::Replaced(range) = &mut effect.suffix else { panic!("nothing was appended") };
        range
    }

    #[test]
    fn ranges_that_overlap_or_follow_what_was_appended_are_refused() {
        type Spoil = fn(&mut Effect);
        let spoil: [Spoil; 3] = [
            |effect| effect.relocated.reverse(),
            |effect| (effect.relocated[1].slice.count, effect.relocated[1].slice.at) = (3, 4),
            |effect| {
                let slice = &mut appended(effect).slice;
                slice.first = 4;
                slice.count = 4;
            },
        ];
        for spoil in spoil {
            let mut summary = sample();
            let effect = summary.effects.get_mut(&7).unwrap();
            spoil(effect);
            let range = appended(effect);
            range.terms[0].first = range.slice.first;
            let refused = SegmentSummary::decode(SegmentId::new(2), &summary.encode()).unwrap_err();
            assert_eq!(refused, ContentProblem::Field("ranges"));
        }
    }

    #[test]
    fn truncated_summary_is_rejected() {
        let whole = sample().encode();
        for cut in 0..whole.head.len() {
            let cut = Summary { head: whole.head.slice(..cut), body: whole.body.clone() };
            SegmentSummary::decode(SegmentId::new(2), &cut).unwrap_err();
        }
        let short_body = Summary { head: whole.head.clone(), body: whole.body.slice(..12) };
        let refused = SegmentSummary::decode(SegmentId::new(2), &short_body).unwrap_err();
        assert_eq!(refused, ContentProblem::Field("entries"));
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn a_mutated_head_never_panics(at in 0usize..400, byte in any::<u8>()) {
            let whole = sample().encode();
            let mut head = whole.head.to_vec();
            if let Some(b) = head.get_mut(at) {
                *b = byte;
            }
            let mutated = Summary { head: head.clone().into(), body: Bytes::new() };
            prop_assert!(SegmentSummary::decode(SegmentId::new(2), &mutated).is_err());
            let mutated = Summary { head: head.clone().into(), body: whole.body };
            if let Ok(summary) = SegmentSummary::decode(SegmentId::new(2), &mutated) {
                prop_assert_eq!(summary.encode().head.len(), head.len());
            }
        }
    }
}
