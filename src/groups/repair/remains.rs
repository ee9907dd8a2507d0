//! [`Remains`]: a replay that continues across unreadable and missing records, and notes for each
//! group what they may have changed.
//!
//! A *gap* is a range of the log whose records are unknown: a missing segment, or a corrupt range
//! that no footer describes. It may have held any record of any group. Later records remove some of
//! the doubt:
//!
//! | after the last gap | settles |
//! |---|---|
//! | the group's creation | everything |
//! | a State record, or a field | all fields, or that one |
//! | an append or a truncation | the end of the group's entries |
//! | a key's record | that key |

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::groups::codec::{Kind, LABEL_KINDS, StateKind};
use crate::groups::open::replay::apply;
use crate::groups::summary::builder::{Piece, summarize_in_pieces};
use crate::groups::summary::{Before, Effect, SegmentSummary, Suffix};
use crate::groups::table::keys::KeyTable;
use crate::groups::table::shared_group::GroupContents;
use crate::groups::types::error::{Error, Result};
use crate::groups::types::field::Field;
use crate::groups::types::key_types::KeyScope;
use crate::groups::types::state::State;
use crate::wal::recovery::SalvagedChain;
use crate::wal::segment::SegmentReader;
use crate::{Label, LogView, Lsn};

/// The parts of one group that unreadable records may have changed.
#[derive(Clone, Debug, Default)]
pub(super) struct Doubts {
    /// The fields that may be outdated or missing.
    pub(super) fields: BTreeSet<Field>,
    /// The group's state at the first gap that may have changed its entries.
    pub(super) state_at_gap: Option<State>,
    /// Whether a gap may have moved the end of its entries.
    pub(super) is_end_unknown: bool,
    /// Keys may be missing, and those that were written below this LSN may be outdated.
    pub(super) keys_below: Option<Lsn>,
}

impl Doubts {
    /// The doubts about a group of which nothing is known before the gap that ends at `lsn`.
    pub(super) fn of_unknown_group(lsn: Lsn) -> Doubts {
        let mut doubts = Doubts::default();
        doubts.add_gap(lsn, &State::new());
        doubts
    }

    fn add_gap(&mut self, lsn: Lsn, state: &State) {
        self.fields.extend(Field::ALL);
        self.state_at_gap.get_or_insert_with(|| state.clone());
        self.is_end_unknown = true;
        self.keys_below = Some(lsn);
    }

    fn settle(&mut self, effect: &Effect) {
        if effect.before == Before::Gone {
            *self = Doubts::default();
        }
        if effect.before == Before::EntriesGone {
            self.state_at_gap = None;
        }
        if effect.before != Before::Unchanged || effect.suffix != Suffix::Unchanged {
            self.is_end_unknown = false;
        }
        if effect.root.is_some() {
            self.fields.clear();
        }
        effect.state.fields().for_each(|(field, ..)| _ = self.fields.remove(&field));
    }
}

/// A group, as far as the readable records describe it.
#[derive(Debug, Default)]
pub(super) struct RemainingGroup {
    pub(super) contents: GroupContents,
    pub(super) doubts: Doubts,
}

/// The part of a log that is replayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extent {
    /// All segments. The records before them were released.
    Whole,
    /// All segments. The records before them are lost.
    AfterLostStart,
    /// The records before the first gap, which then casts no doubt on them.
    UpToFirstGap,
}

/// The groups and keys of a corrupt log.
#[derive(Debug, Default)]
pub(super) struct Remains {
    pub(super) groups: BTreeMap<u64, RemainingGroup>,
    /// The groups whose removal is among the readable records.
    pub(super) removed: BTreeSet<u64>,
    pub(super) log_keys: KeyTable,
    /// As [`Doubts::keys_below`], for the keys of no group.
    pub(super) log_keys_below: Option<Lsn>,
    /// The gaps, ascending. A gap at the end of the log ends at `Lsn::MAX`.
    pub(super) gaps: Vec<Range<Lsn>>,
    /// Whether the payload of a record other than an entry is unreadable, and in no footer.
    pub(super) has_unreadable_metadata: bool,
}

impl Remains {
    /// Replays `view`, which has the segments of `chain`.
    pub(super) fn of(view: &LogView, chain: &SalvagedChain, extent: Extent) -> Result<Remains> {
        let mut remains = Remains::default();
        let mut end = Lsn::ZERO;
        for (n, (segment, one)) in view.segments().iter().zip(&chain.segments).enumerate() {
            let mut pieces = pieces_of(segment)?;
            if one.follows_gap || (n == 0 && extent == Extent::AfterLostStart) {
                pieces.insert(0, Piece::Gap(end..segment.first_lsn()));
            }
            for piece in pieces {
                match piece {
                    Piece::Records(summary) => remains.add_summary(&summary)?,
                    Piece::Payload(lsn, label) => remains.add_unreadable_payload(lsn, label),
                    Piece::Gap(lsns) if extent == Extent::UpToFirstGap => {
                        return Ok(Remains { gaps: vec![lsns], ..remains });
                    }
                    Piece::Gap(lsns) => remains.add_gap(lsns),
                }
            }
            end = segment.end_lsn();
        }
        match extent {
            _ if !chain.ends_in_gap => {}
            Extent::UpToFirstGap => remains.gaps.push(end..Lsn::MAX),
            Extent::Whole | Extent::AfterLostStart => remains.add_gap(end..Lsn::MAX),
        }
        Ok(remains)
    }

    fn add_gap(&mut self, lsns: Range<Lsn>) {
        for RemainingGroup { contents, doubts } in self.groups.values_mut() {
            doubts.add_gap(lsns.end, contents.state());
        }
        self.log_keys_below = Some(lsns.end);
        match self.gaps.last_mut() {
            Some(last) if last.end >= lsns.start => last.end = last.end.max(lsns.end),
            _ => self.gaps.push(lsns),
        }
    }

    fn take_group(&mut self, id: u64) -> (Option<GroupContents>, Doubts) {
        match (self.groups.remove(&id), self.gaps.last()) {
            (Some(RemainingGroup { contents, doubts }), _) => (Some(contents), doubts),
            (None, Some(gap)) => (None, Doubts::of_unknown_group(gap.end)),
            (None, None) => (None, Doubts::default()),
        }
    }

    fn add_summary(&mut self, summary: &SegmentSummary) -> Result<()> {
        summary.log_keys.changes().for_each(|change| self.log_keys.apply(change));
        for (id, effect) in &summary.effects {
            let (mut contents, mut doubts) = self.take_group(*id);
            loop {
                match (apply(&mut contents, *id, effect, &summary.positions), &mut contents) {
                    // A relocated entry has another term than the one that replay holds, so the
                    // entries from there on were replaced within a gap.
                    (Err(Error::Content { index, .. }), Some(stale))
                        if doubts.state_at_gap.is_some() && index < stale.end_index() =>
                    {
                        stale.cut_for(index);
                    }
                    (applied, _) => break applied?,
                }
            }
            doubts.settle(effect);
            match contents {
                Some(contents) => drop(self.groups.insert(*id, RemainingGroup { contents, doubts })),
                None => drop(self.removed.insert(*id)),
            }
        }
        Ok(())
    }

    /// The label says whose record it was. That of a State record has been applied as an empty one.
    fn add_unreadable_payload(&mut self, lsn: Lsn, label: Label) {
        self.has_unreadable_metadata = true;
        let kind = Kind::of(label);
        if matches!(kind, Some(Kind::Key(key)) if key.scope(label.stream) == KeyScope::Log) {
            self.log_keys_below = Some(lsn);
            return;
        }
        let (contents, mut doubts) = self.take_group(label.stream);
        let contents = contents.unwrap_or_default();
        match kind {
            Some(Kind::Key(_)) => doubts.keys_below = Some(lsn),
            Some(Kind::Field(field)) => _ = doubts.fields.insert(field),
            // It repeats what replay has already.
            Some(Kind::State(StateKind::Restated)) if contents.record.is_some() => {}
            _ => doubts.fields.extend(Field::ALL),
        }
        self.groups.insert(label.stream, RemainingGroup { contents, doubts });
    }

    /// The number of gaps before the record at `lsn`.
    pub(super) fn gaps_before(gaps: &[Range<Lsn>], lsn: Lsn) -> usize {
        gaps.partition_point(|gap| gap.end <= lsn)
    }

    /// Whether `other` has a group or a key that these remains lack.
    pub(super) fn lacks_anything_of(&self, other: &Remains) -> bool {
        let lacks =
            |ours: &KeyTable, theirs: &KeyTable| theirs.iter().any(|(key, _)| ours.get(key).is_none());
        let lacks_of_group = |(id, theirs): (&u64, &RemainingGroup)| {
            self.groups.get(id).is_none_or(|ours| lacks(&ours.contents.keys, &theirs.contents.keys))
        };
        lacks(&self.log_keys, &other.log_keys) || other.groups.iter().any(lacks_of_group)
    }
}

/// The segment's footer, if that is valid, and otherwise what can be read of its records.
fn pieces_of(segment: &SegmentReader) -> Result<Vec<Piece>> {
    match segment.summary().map(|summary| SegmentSummary::decode(segment.id(), &summary)) {
        Some(Ok(summary)) => Ok(vec![Piece::Records(summary)]),
        Some(Err(_)) | None => summarize_in_pieces(segment),
    }
}

/// The records that another user of the log has appended, as far as their headers can be read.
pub(super) fn other_records<'a>(
    log: &LogView,
    segment: &'a SegmentReader,
) -> impl Iterator<Item = Lsn> + use<'a> {
    let may_have_any = log.label_kinds(segment).start() < LABEL_KINDS.start();
    let heads = may_have_any.then(|| segment.salvage()).into_iter().flatten().flatten();
    heads
        .filter(|head| head.label.is_none_or(|label| !LABEL_KINDS.contains(&label.kind)))
        .map(|head| head.lsn)
}
