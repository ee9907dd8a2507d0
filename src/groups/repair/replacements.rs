//! Chooses the records for the corrupt blocks of a segment, and checks the rebuilt segment.
//!
//! **Invariant.** A rebuilt segment has exactly the summary that its footer stores. So a replay has
//! the same result as before the corruption, even if the footer is lost later.

use std::collections::BTreeMap;

use crate::groups::codec::{Kind, label};
use crate::groups::summary::SegmentSummary;
use crate::groups::summary::builder::summarize;
use crate::repair::{PlainRecord, Replacements};
use crate::wal::segment::SegmentReader;
use crate::{Label, Lsn};

fn footer_of(segment: &SegmentReader) -> Option<SegmentSummary> {
    SegmentSummary::decode(segment.id(), &segment.summary()?).ok()
}

/// The latest field and purge records of each group, by their group and label kind.
type Latest = BTreeMap<(u64, u8), PlainRecord>;

/// The records for a segment whose first corrupt record or block is at `corrupt_from`, apart from
/// its entries. Returns `None` if the segment has no footer, or if its lost records may have been
/// encoded, because plain text must never take the place of an encrypted record.
pub(super) fn of_segment(segment: &SegmentReader, corrupt_from: Lsn) -> Option<Replacements> {
    let footer = footer_of(segment)?;
    let mut heads = segment.salvage().flatten().peekable();
    heads.peek()?;
    let mut latest = Latest::new();
    let mut before_corruption = None;
    for head in heads {
        if head.codec.is_some() {
            return None;
        }
        if head.lsn >= corrupt_from && before_corruption.is_none() {
            before_corruption = Some(one_of_each_size(&latest));
        }
        let Some(label) = head.label else { continue };
        match Kind::of(label) {
            Some(Kind::Field(_) | Kind::Purged) => {
                let Ok(record) = segment.read(head.lsn) else { continue };
                latest.insert((label.stream, label.kind), plain(label, record.payload()));
            }
            Some(Kind::State(_) | Kind::Removed) => latest.retain(|(group, _), _| *group != label.stream),
            _ => {}
        }
    }
    let mut unplaced = last_records(&footer);
    unplaced.retain(|record| latest.get(&(record.label.stream, record.label.kind)) != Some(record));
    let repeatable = before_corruption.unwrap_or_else(|| one_of_each_size(&latest));
    Some(Replacements { placed: BTreeMap::new(), unplaced, repeatable })
}

fn plain(label: Label, payload: &[u8]) -> PlainRecord {
    PlainRecord { label, payload: payload.to_vec() }
}

/// Only field records are offered, because a repeated purge may discard entries of a later term.
fn one_of_each_size(latest: &Latest) -> Vec<PlainRecord> {
    let fields = latest.values().filter(|record| matches!(Kind::of(record.label), Some(Kind::Field(_))));
    let by_size: BTreeMap<usize, &PlainRecord> = fields.map(|record| (record.size(), record)).collect();
    by_size.into_values().cloned().collect()
}

/// The last field and purge records of the segment, which its footer repeats.
fn last_records(footer: &SegmentSummary) -> Vec<PlainRecord> {
    let mut records = Vec::new();
    for (&group, effect) in &footer.effects {
        for (field, at, bytes) in effect.state.fields() {
            records.push(plain(label(Kind::Field(field), group, at), bytes));
        }
        if let Some(to) = effect.purged {
            records.push(plain(label(Kind::Purged, group, to), &[]));
        }
    }
    records
}

/// Whether the segment's records have exactly the effect that its footer states.
pub(super) fn matches_footer(segment: &SegmentReader) -> bool {
    match (footer_of(segment), summarize(segment)) {
        (Some(footer), Ok(records)) => footer.encode() == records.encode(),
        _ => false,
    }
}
