//! `LiveBound`: an upper bound on the live bytes of each segment, from memory alone, so that a call
//! that must not block can compute it.
//!
//! Computing it visits every group. Updating it, or applying a batch to it, visits only the groups
//! that have changed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::packing::PAGE;
use super::rule::{Holders, PurgeCandidate};
use crate::format::DATA_START;
use crate::format::block::BLOCK_HEADER;
use crate::groups::codec::StateKind;
use crate::groups::index::location::RecordLocation;
use crate::groups::staged::Staged;
use crate::groups::summary::changes::Change;
use crate::groups::summary::keys::KeyChange;
use crate::groups::table::GroupTable;
use crate::groups::table::shared_group::{GroupContents, SharedGroup};
use crate::groups::types::id_map::ById;
use crate::wal::segment_list::SegmentLayout;
use crate::{Lsn, SegmentInfo, Wal};

/// Bytes by the first LSN of their segment.
#[derive(Clone, Debug, Default)]
struct BySegment(BTreeMap<Lsn, u64>);

impl BySegment {
    fn get(&self, segment: Lsn) -> u64 {
        self.0.get(&segment).copied().unwrap_or(0)
    }

    fn add(&mut self, parts: &[Part]) {
        for part in parts {
            *self.0.entry(part.segment).or_default() += part.bytes;
        }
    }

    fn subtract(&mut self, parts: &[Part]) {
        for part in parts {
            self.0.entry(part.segment).and_modify(|bytes| *bytes = bytes.saturating_sub(part.bytes));
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Part {
    /// The first LSN of the segment.
    segment: Lsn,
    bytes: u64,
}

/// The live records of one group, or the keys of no group.
#[derive(Debug, Default)]
struct GroupBound {
    parts: Vec<Part>,
    /// The bytes of its entries and keys in the oldest segment. A State cannot be dropped.
    in_oldest: u64,
    /// The first LSN of the first segment with one of its entries or keys.
    first_held: Option<Lsn>,
    /// The bytes in `parts` by which its State exceeds the record that the segment has.
    growth: Option<Part>,
}

#[derive(Debug, Default)]
pub(in crate::groups) struct LiveBound {
    segments: Vec<SegmentInfo>,
    /// The first LSN of each segment, including those that have no durable block yet.
    starts: Vec<Lsn>,
    live: BySegment,
    growth: BySegment,
    groups: ById<GroupBound>,
    log_keys: GroupBound,
    /// The groups with entries or keys in the oldest segment, those with the most bytes first.
    holders: BTreeSet<(Reverse<u64>, u64)>,
    /// The number of groups for each value of `first_held`.
    first_holders: BTreeMap<Option<Lsn>, u64>,
}

impl LiveBound {
    pub(in crate::groups) fn of(wal: &Wal, table: &GroupTable) -> LiveBound {
        let mut bound = LiveBound::default();
        bound.update(wal, table, table.ids());
        bound
    }

    /// Whether no segment has been freed since the last update.
    pub(in crate::groups) fn has_oldest_segment(&self, wal: &Wal) -> bool {
        self.starts.first() == Some(&wal.first_lsn())
    }

    /// Measures the segments, the keys of no group, and these groups again.
    pub(in crate::groups) fn update(
        &mut self,
        wal: &Wal,
        table: &GroupTable,
        changed: impl IntoIterator<Item = u64>,
    ) {
        SegmentLayout { segments: self.segments, starts: self.starts } = wal.segment_layout();
        for id in changed {
            if let Some(old) = self.groups.remove(&id) {
                self.live.subtract(&old.parts);
                self.growth.subtract(old.growth.as_slice());
                self.holders.remove(&(Reverse(old.in_oldest), id));
                self.first_holders.entry(old.first_held).and_modify(|count| *count -= 1);
            }
            let Some(group) = table.get(id) else { continue };
            let new = self.measure(table, &group, std::iter::empty());
            self.live.add(&new.parts);
            self.growth.add(new.growth.as_slice());
            if new.in_oldest > 0 {
                self.holders.insert((Reverse(new.in_oldest), id));
            }
            *self.first_holders.entry(new.first_held).or_default() += 1;
            self.groups.insert(id, new);
        }
        self.live.subtract(&self.log_keys.parts);
        self.log_keys = self.measure(table, table.log_keys(), std::iter::empty());
        self.live.add(&self.log_keys.parts);
    }

    fn part(&self, lsn: Lsn, bytes: u64) -> Part {
        let segment = self.starts.partition_point(|start| *start <= lsn).saturating_sub(1);
        Part { segment: self.starts.get(segment).copied().unwrap_or_default(), bytes }
    }

    /// Measures a group without the entries that these changes drop.
    fn measure<'a>(
        &self,
        table: &GroupTable,
        group: &SharedGroup,
        changes: impl Iterator<Item = Change<'a>>,
    ) -> GroupBound {
        let mut contents = group.contents.write();
        contents.keys.split_totals(&self.starts);
        let mut parts: Vec<Part> = contents.keys.totals().map(|(lsn, bytes)| self.part(lsn, bytes)).collect();
        let mut positions = contents.positions.clone();
        let mut state = contents.record;
        let restated = table.restated_bytes(&contents);
        drop(contents);
        for change in changes {
            match change {
                Change::Purge(to) => positions.drop_below(to.index.saturating_add(1)),
                Change::Truncate(from) => positions.cut_from(from),
                Change::Remove => return GroupBound::default(),
                Change::State(StateKind::Reset, ..) => {
                    positions.clear();
                    state = None;
                }
                _ => {}
            }
        }
        parts.extend(positions.upper_bounds(&self.starts).map(|(lsn, bytes)| self.part(lsn, bytes)));
        let oldest = parts.iter().filter(|part| Some(&part.segment) == self.starts.first());
        let in_oldest = oldest.map(|part| part.bytes).sum();
        let first_held = parts.iter().filter(|part| part.bytes > 0).map(|part| part.segment).min();
        parts.extend(state.map(|record| self.part(record.lsn, restated)));
        let growth = state.map(|record| self.part(record.lsn, restated - u64::from(record.bytes)));
        GroupBound { parts, in_oldest, first_held, growth }
    }

    /// The holders of so many of the oldest segments, for a write of the groups `writers`.
    pub(in crate::groups) fn holders_of(
        &self,
        oldest: usize,
        writers: impl IntoIterator<Item = u64>,
    ) -> Holders {
        let held = Some(Lsn::ZERO)..Some(self.starts.get(oldest).copied().unwrap_or(Lsn::MAX));
        let mut writers = writers.into_iter().filter_map(|id| self.groups.get(&id));
        Holders {
            include_writer: writers.any(|group| held.contains(&group.first_held)),
            count: self.first_holders.range(held).map(|(_, count)| count).sum(),
        }
    }

    /// Names the groups that have the most to drop in the oldest segment.
    pub(in crate::groups) fn describe_holders(&self) -> String {
        const MAX_NAMED: usize = 10;
        let named: Vec<String> = self.holders.iter().take(MAX_NAMED).map(|(_, id)| id.to_string()).collect();
        let named = named.join(", ");
        let has_log_keys = self.log_keys.in_oldest > 0;
        let groups = match self.holders.len() {
            0 if has_log_keys => return "the keys of no group".to_owned(),
            0 => "no group".to_owned(),
            1 => format!("group {named}"),
            2..=MAX_NAMED => format!("groups {named}"),
            count => format!("groups {named} and {} more", count - MAX_NAMED),
        };
        if has_log_keys { format!("{groups}, and by the keys of no group") } else { groups }
    }

    /// The segments that a purge could free now.
    pub(in crate::groups) fn before(&self, wal: &Wal) -> Vec<PurgeCandidate> {
        self.sealed_below(wal.lowest_hold())
    }

    /// The sealed segments, as far as a hold at this LSN does not keep them.
    pub(in crate::groups) fn sealed_below(&self, hold: Option<Lsn>) -> Vec<PurgeCandidate> {
        let sealed = self.segments.iter().take_while(|segment| segment.sealed).count();
        self.freeable(hold, &self.live, sealed)
    }

    /// The bound for the whole log.
    pub(in crate::groups) fn total(&self) -> u64 {
        self.freeable(None, &self.live, self.segments.len()).iter().map(|segment| segment.live).sum()
    }

    /// The segments that a purge could free once this batch has begun a new one.
    pub(in crate::groups) fn after(
        &self,
        wal: &Wal,
        table: &GroupTable,
        staged: &Staged,
    ) -> Vec<PurgeCandidate> {
        let mut live = self.live.clone();
        let mut keys = replaced_keys(&table.log_keys().contents.read(), staged.log_key_changes(Lsn::ZERO));
        for in_batch in staged.groups().iter().filter(|in_batch| in_batch.is_changed()) {
            let group = &in_batch.draft.group;
            let Some(old) = self.groups.get(&group.id).filter(|_| in_batch.created.is_none()) else {
                continue;
            };
            live.subtract(&old.parts);
            live.add(&self.measure(table, group, staged.changes_of(in_batch)).parts);
            if !in_batch.draft.is_removed() {
                keys.extend(replaced_keys(&group.contents.read(), staged.changes_of(in_batch)));
            }
        }
        for record in keys {
            live.subtract(&[self.part(record.lsn, record.bytes.into())]);
        }
        self.freeable(wal.lowest_hold(), &live, self.segments.len())
    }

    /// The first `count` segments, as far as no hold keeps them.
    fn freeable(&self, hold: Option<Lsn>, live: &BySegment, count: usize) -> Vec<PurgeCandidate> {
        let held_from = hold.unwrap_or(Lsn::MAX);
        let bounded = |segment: &SegmentInfo| {
            let span = segment.end_lsn.distance_from(segment.first_lsn).unwrap_or(0);
            let mut live = live.get(segment.first_lsn);
            if segment.sealed {
                live =
                    live.min(span.saturating_sub(BLOCK_HEADER as u64) + self.growth.get(segment.first_lsn));
            }
            // The footer of a new segment will cut off its unused end.
            let file_bytes =
                if segment.footer_bytes > 0 { freed_bytes(segment, live) } else { DATA_START + span };
            PurgeCandidate { file_bytes, live }
        };
        let segments = self.segments.iter().take(count);
        segments.take_while(|segment| segment.end_lsn <= held_from).map(bounded).collect()
    }
}

/// The space that freeing a segment returns. Its live records will need their part of the footer
/// again. Only whole pages count, or each purge would rewrite a dense log to gain a few bytes.
pub(in crate::groups) fn freed_bytes(segment: &SegmentInfo, live: u64) -> u64 {
    let blocks = segment.file_bytes.saturating_sub(DATA_START + segment.footer_bytes).max(1);
    let percent_live = (live.min(blocks) * 100).div_ceil(blocks);
    segment.file_bytes.saturating_sub(segment.footer_bytes * percent_live / 100) / PAGE * PAGE
}

/// The records of the keys that these changes delete or overwrite, each once.
pub(in crate::groups) fn replaced_keys<'a>(
    contents: &GroupContents,
    changes: impl Iterator<Item = Change<'a>>,
) -> Vec<RecordLocation> {
    let record_of = |change: Change<'_>| {
        let (KeyChange::Put { key, .. } | KeyChange::Delete { key }) = change.key_change()?;
        Some(contents.keys.get(key)?.record)
    };
    let mut records: Vec<RecordLocation> = changes.filter_map(record_of).collect();
    records.sort_unstable_by_key(|record| record.lsn);
    records.dedup();
    records
}
