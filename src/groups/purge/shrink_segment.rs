//! Rewrites one sealed segment without its dead records.
//!
//! ```text
//!  original   | S7 | e8 e7 f8 e8 | f8 e8 e7 p8 | e8 e7 f8 |      group 8 has purged its entries since
//!  shrunk     | S7 p8 f8 t7 e7 e7 e7 t8 |                       e entry, f field, p purge, t truncation
//! ```
//!
//! # Why replay has the same result
//!
//! [`relocate_entries`](super::relocate_entries) shows that replay is correct if every entry that
//! it holds is true, and it finds the newest record of every live one. Dropping a dead entry cannot
//! break the second condition. But an entry also truncates its group, and the other records act on
//! older segments too, so their net effect is kept:
//!
//! * States, removals and the deletes of keys stay, in their order. So do the last purge of each
//!   group, the last value of each field, the live keys, and the live relocated entries.
//! * A group that has appended or truncated gets one truncation, at the lowest index that it has
//!   replaced. Its appended entries follow, up to the last live one.
//! * The entries of one segment must have no gap. So if the group has purged the first ones since,
//!   that purge is repeated here. Replay then holds fewer entries for a while, and no wrong one.
//!
//! Each dropped record has died through a later one, which is durable before the shrunk file is
//! written. That later record is dropped only if a still later one supersedes it.
//!
//! The log cannot be *truncated* to a point before those later records any more, as it cannot after
//! a release. An archive keeps the original for that.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use super::relocate::earlier_times;
use super::space::span;
use crate::groups::codec::key_record::KeyAction;
use crate::groups::codec::{Kind, label};
use crate::groups::index::SegmentPositions;
use crate::groups::reserve::rule::Purpose;
use crate::groups::store::Store;
use crate::groups::summary::keys::{KeyChange, KeyEffect};
use crate::groups::summary::{Effect, SegmentSummary, Suffix, builder};
use crate::groups::table::shared_group::{GroupContents, SharedGroup};
use crate::groups::types::error::{Error, Result};
use crate::groups::types::position::Position;
use crate::util::yielding::yielding;
use crate::wal::segment::{BlockTimes, SegmentReader, ShrunkFile, TOMBSTONE};
use crate::{Batch, Label, Lsn, SegmentInfo, Summary};

/// The size at which a block is written. It bounds how long a commit's sync waits for one.
const BLOCK_BYTES: u64 = 256 << 10;

/// The result of shrinking one segment, or several.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Shrunk {
    pub(super) entries: usize,
    pub(super) bytes_written: u64,
    pub(super) bytes_freed: u64,
}

/// A record of the shrunk segment.
enum Kept {
    /// A copy of the original's record at this LSN.
    Copy(Lsn),
    /// A truncation or a purge.
    New(Label),
}

/// The live records of a segment, at one instant for each group.
#[derive(Default)]
struct Live {
    /// The relocated entries and the keys.
    in_place: HashSet<Lsn>,
    /// The records that replace the appends and truncations of all groups.
    suffixes: Vec<Kept>,
    /// The indexes of each group's live entries.
    indexes: HashMap<u64, Vec<u64>>,
}

/// Shrinks a segment with about `live_bytes`. Returns `None` if that would free too little, or the
/// segment has records that only relocation can move.
pub(super) fn shrink_segment(
    store: &Store,
    segment: &SegmentInfo,
    live_bytes: u64,
) -> Result<Option<Shrunk>> {
    let wal = &store.wal;
    let reader = wal.segment_reader(segment.id)?;
    let original = reader.summary().and_then(|summary| SegmentSummary::decode(segment.id, &summary).ok());
    let Some(original) = original else { return Ok(None) };
    let live = Live::of(store, &original);
    let Some(InPlace { mut records, dead_bytes }) = records_in_place(&reader, &live)? else {
        return Ok(None);
    };
    let new_bytes = original.effects.len() as u64 * Batch::record_size(0, true);
    if live_bytes + dead_bytes + new_bytes > span(segment) / 8 * 5 {
        return Ok(None);
    }
    records.extend(live.suffixes);
    // An empty batch's ticket resolves when the records that have ended the others are durable.
    wal.submit(Batch::new())?.wait()?;
    let write = |file: &mut ShrunkFile| {
        let earlier = earlier_times(wal, &wal.segments()).get(&segment.id).copied().unwrap_or(0);
        let times = BlockTimes::after(earlier);
        if !write_records(file, &reader, &records, times, wal.present().unwrap_or(0))? {
            return Ok(None);
        }
        let shrunk = builder::summarize(&file.reader()?)?;
        check_effects(&original, &shrunk, &live.indexes)?;
        Ok::<_, Error>(Some(shrunk.encode()))
    };
    let shrink = || wal.shrink(segment.id, write, |summary| update_lsns(store, &original.positions, summary));
    let mut is_shrunk = shrink();
    if is_shrunk.as_ref().is_err_and(Error::is_full) {
        is_shrunk = store
            .admission()
            .with_loan(None, Purpose::Shrinks, live_bytes, u64::MAX, shrink)?
            .unwrap_or(is_shrunk);
    }
    if !is_shrunk? {
        return Ok(None);
    }
    let bytes_written = wal.segments().iter().find(|s| s.id == segment.id).map_or(0, |s| s.file_bytes);
    Ok(Some(Shrunk {
        entries: live.indexes.values().map(Vec::len).sum(),
        bytes_written,
        bytes_freed: segment.file_bytes.saturating_sub(bytes_written),
    }))
}

fn lsns_of(positions: &SegmentPositions) -> Range<Lsn> {
    positions.first_lsn..positions.end_lsn
}

impl Live {
    fn of(store: &Store, original: &SegmentSummary) -> Live {
        let mut live = Live::default();
        live.add_keys(&original.log_keys, &store.groups.log_keys().contents.read());
        let removed = GroupContents::default();
        for (id, effect) in yielding(&original.effects) {
            let group = store.groups.get(*id);
            let contents = group.as_ref().map(|group| group.contents.read());
            let contents = contents.as_deref().filter(|contents| !contents.gone).unwrap_or(&removed);
            live.add_keys(&effect.keys, contents);
            live.add_entries(*id, effect, contents, &original.positions);
        }
        live
    }

    fn add_keys(&mut self, keys: &KeyEffect, contents: &GroupContents) {
        for change in keys.changes() {
            if let KeyChange::Put { key, record, .. } = change
                && contents.keys.get(key).is_some_and(|stored| stored.record.lsn == record.lsn)
            {
                self.in_place.insert(record.lsn);
            }
        }
    }

    fn add_entries(
        &mut self,
        id: u64,
        effect: &Effect,
        contents: &GroupContents,
        positions: &SegmentPositions,
    ) {
        let entries = contents.positions.within(&lsns_of(positions));
        let cut = match &effect.suffix {
            Suffix::Unchanged => None,
            Suffix::Cut(first) => Some(*first),
            Suffix::Replaced(range) => Some(range.slice.first),
        };
        let relocated = entries.iter().take_while(|(index, _)| cut.is_none_or(|cut| *index < cut));
        self.in_place.extend(relocated.map(|(_, lsn)| *lsn));
        let end = entries.last().map_or(0, |(index, _)| index + 1);
        self.indexes.insert(id, entries.into_iter().map(|(index, _)| index).collect());
        let Some(cut) = cut else { return };
        let truncation = Kept::New(label(Kind::Truncated, id, Position { index: cut, term: 0 }));
        self.suffixes.push(truncation);
        let Suffix::Replaced(range) = &effect.suffix else { return };
        if end <= cut {
            return;
        }
        let purged = contents.before().filter(|before| before.index >= cut);
        self.suffixes.extend(purged.map(|to| Kept::New(label(Kind::Purged, id, to))));
        let slots =
            (range.slice.at as usize..).zip(cut..end).filter(|(_, index)| *index >= contents.first_index());
        self.suffixes.extend(slots.filter_map(|(slot, _)| positions.get(slot)).map(Kept::Copy));
    }
}

/// The records that keep their order.
struct InPlace {
    records: Vec<Kept>,
    /// The size of those that do not count as live.
    dead_bytes: u64,
}

/// Returns `None` if the segment has a live tombstone, whose LSN is recorded elsewhere too, or a
/// record of another user of the log, who may still hold it.
fn records_in_place(reader: &SegmentReader, live: &Live) -> Result<Option<InPlace>> {
    let mut kept = Vec::new();
    let mut last_by_group_and_kind = HashMap::new();
    for head in yielding(reader.for_one_pass().heads()) {
        let head = head?;
        let Some((label, kind)) = head.label.and_then(|label| Some((label, Kind::of(label)?))) else {
            return Ok(None);
        };
        let is_live = || live.in_place.contains(&head.lsn);
        match kind {
            Kind::Entry(_) | Kind::Truncated => {}
            Kind::Relocated(_) if head.codec == Some(TOMBSTONE) && is_live() => return Ok(None),
            Kind::Key(key) if key.action == KeyAction::Delete => kept.push(head),
            Kind::Relocated(_) | Kind::Key(_) => kept.extend(is_live().then_some(head)),
            Kind::State(_) | Kind::Removed => kept.push(head),
            Kind::Field(_) | Kind::Purged => {
                last_by_group_and_kind.insert((label.stream, label.kind), head);
            }
        }
    }
    kept.extend(last_by_group_and_kind.into_values());
    kept.sort_unstable_by_key(|head| head.lsn);
    let dead = kept.iter().filter(|head| !live.in_place.contains(&head.lsn));
    let dead_bytes = dead.map(|head| Batch::record_size(head.payload_len.into(), true)).sum();
    Ok(Some(InPlace { records: kept.iter().map(|head| Kept::Copy(head.lsn)).collect(), dead_bytes }))
}

/// Copies the records as they are stored, so neither a codec nor a key is needed. Entries are
/// dated, as in a relocation. Returns `false` if the file has become as large as the original.
fn write_records(
    file: &mut ShrunkFile,
    reader: &SegmentReader,
    records: &[Kept],
    mut times: BlockTimes,
    present: u32,
) -> Result<bool> {
    let mut batch = Batch::new();
    for (n, kept) in yielding(records).enumerate() {
        match kept {
            Kept::New(label) => drop(batch.push_labelled(*label, &[])),
            Kept::Copy(lsn) => {
                let record = reader.read_stored(*lsn)?;
                let label = record.label().ok_or_else(|| Error::internal("a kept record has no label"))?;
                let is_entry = matches!(Kind::of(label), Some(Kind::Entry(_) | Kind::Relocated(_)));
                let date = is_entry.then(|| reader.date_of(&record, &mut times));
                batch.push_stored(label, &record, date.map(|date| if date == 0 { present } else { date }));
            }
        }
        if !batch.is_complete() {
            return Ok(false);
        }
        if batch.size_in_log() >= BLOCK_BYTES || n + 1 == records.len() {
            file.write_block(batch.body())?;
            batch.clear();
        }
    }
    if records.is_empty() {
        file.write_block(&[])?;
    }
    Ok(file.is_smaller())
}

/// Checks the new file before it replaces the only other copy: it must have the original's effect
/// on every State, and every live entry.
fn check_effects(
    original: &SegmentSummary,
    shrunk: &SegmentSummary,
    live: &HashMap<u64, Vec<u64>>,
) -> Result<()> {
    let nothing = Effect::default();
    for (id, before) in &original.effects {
        let after = shrunk.effects.get(id).unwrap_or(&nothing);
        let has_same_state = before.before == after.before
            && before.removed == after.removed
            && before.state == after.state
            && before.root.as_ref().map(|it| &it.root) == after.root.as_ref().map(|it| &it.root);
        let mut kept =
            after.ranges().flat_map(|range| (range.slice.first..).take(range.slice.count as usize));
        let has_entries = live.get(id).into_iter().flatten().all(|index| kept.any(|kept| kept == *index));
        if !has_same_state || !has_entries {
            return Err(Error::internal(format!("shrinking a segment would change group {id}")));
        }
    }
    Ok(())
}

/// Points the groups at the shrunk segment's records. Those that have died meanwhile stay dead.
fn update_lsns(store: &Store, original: &SegmentPositions, summary: &Summary) {
    let decoded = SegmentSummary::decode(original.segment, summary);
    debug_assert!(decoded.is_ok(), "this summary has just been encoded");
    let Ok(shrunk) = decoded else { return };
    let lsns = lsns_of(original);
    update_keys(store.groups.log_keys(), &shrunk.log_keys, &lsns);
    for (id, effect) in &shrunk.effects {
        let Some(group) = store.groups.get(*id) else { continue };
        update_keys(&group, &effect.keys, &lsns);
        let mut contents = group.contents.write();
        if contents.record.is_some_and(|record| lsns.contains(&record.lsn)) {
            contents.record = effect.root.as_ref().map(|root| root.record).or(contents.record);
        }
        for range in effect.ranges() {
            contents.positions.rebind(range.slice, original, &shrunk.positions);
        }
    }
}

fn update_keys(holder: &SharedGroup, keys: &KeyEffect, lsns: &Range<Lsn>) {
    for change in keys.changes() {
        let KeyChange::Put { key, record, .. } = change else { continue };
        let mut contents = holder.contents.write();
        if contents.keys.get(key).is_some_and(|stored| lsns.contains(&stored.record.lsn)) {
            contents.keys.relocate(key, record);
        }
    }
}
