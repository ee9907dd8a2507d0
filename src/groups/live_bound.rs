//! `LiveBound`: an upper bound on the live bytes of each segment, from memory alone, so that a call
//! that must not block can compute it.
//!
//! Computing it visits every group and key. Applying a batch to it visits only what the batch
//! changes. No record becomes live in a sealed segment, so an old bound remains a bound.

use super::codec::StateKind;
use super::id_map::ById;
use super::index::Positions;
use super::index::location::RecordLocation;
use super::reserve_rule::Segment;
use super::staged::Staged;
use super::summary::changes::Change;
use super::summary::keys::KeyChange;
use super::table::GroupTable;
use super::table::shared_group::{GroupContents, SharedGroup};
use crate::format::DATA_START;
use crate::{Lsn, SegmentInfo, Wal};

/// Live bytes in the segment that has this LSN.
#[derive(Clone, Copy, Debug)]
struct Part {
    lsn: Lsn,
    bytes: u64,
}

impl From<RecordLocation> for Part {
    fn from(record: RecordLocation) -> Part {
        Part { lsn: record.lsn, bytes: record.bytes.into() }
    }
}

#[derive(Debug)]
pub(super) struct LiveBound {
    segments: Vec<SegmentInfo>,
    /// The first LSN of each segment.
    starts: Vec<Lsn>,
    /// The live bytes of each segment.
    live: Vec<u64>,
    /// The State and the entries of each group.
    groups: ById<Vec<Part>>,
    /// The groups with a record in the oldest segment, ascending.
    holders: Vec<u64>,
    /// The end of the log before any group was visited.
    end: Lsn,
}

impl LiveBound {
    pub(super) fn of(wal: &Wal, table: &GroupTable) -> LiveBound {
        let end = wal.next_lsn();
        let segments = wal.segments();
        let starts: Vec<Lsn> = segments.iter().map(|segment| segment.first_lsn).collect();
        let live = vec![0; segments.len()];
        let mut bound =
            LiveBound { segments, starts, live, groups: ById::default(), holders: Vec::new(), end };
        for group in table.all() {
            let contents = group.contents.read();
            let parts = bound.parts(contents.positions.clone(), contents.record);
            drop(contents);
            let in_oldest = bound.live.first().copied();
            parts.iter().for_each(|part| bound.add(*part));
            group.for_each_key(|_, record| bound.add(record.into()));
            if bound.live.first().copied() != in_oldest {
                bound.holders.push(group.id);
            }
            bound.groups.insert(group.id, parts);
        }
        table.log_keys().for_each_key(|_, record| bound.add(record.into()));
        bound
    }

    /// Whether no segment has been freed since, which the bound would still count on.
    pub(super) fn is_valid(&self, wal: &Wal) -> bool {
        self.starts.first() == Some(&wal.first_lsn())
    }

    /// Whether nothing was written since, so that a new bound would be no lower.
    pub(super) fn is_current(&self, wal: &Wal) -> bool {
        self.end == wal.next_lsn()
    }

    pub(super) fn holders(&self) -> &[u64] {
        &self.holders
    }

    fn parts(&self, mut positions: Positions, state: Option<RecordLocation>) -> Vec<Part> {
        let entries = positions.upper_bounds(&self.starts).map(|(lsn, bytes)| Part { lsn, bytes });
        entries.chain(state.map(Part::from)).collect()
    }

    fn segment_of(&self, lsn: Lsn) -> usize {
        self.starts.partition_point(|start| *start <= lsn).saturating_sub(1)
    }

    fn add(&mut self, part: Part) {
        let segment = self.segment_of(part.lsn);
        if let Some(live) = self.live.get_mut(segment) {
            *live += part.bytes;
        }
    }

    /// The segments that a purge could free now.
    pub(super) fn before(&self, wal: &Wal) -> Vec<Segment> {
        let sealed = self.segments.iter().take_while(|segment| segment.sealed).count();
        self.freeable(wal, &self.live, sealed)
    }

    /// The segments that a purge could free once this batch has begun a new one.
    pub(super) fn after(&self, wal: &Wal, table: &GroupTable, staged: &Staged) -> Vec<Segment> {
        let mut dead = Vec::new();
        let mut kept = Vec::new();
        for in_batch in staged.groups().iter().filter(|in_batch| in_batch.is_changed()) {
            let group = &in_batch.draft.group;
            if in_batch.created.is_some() {
                continue;
            }
            let contents = group.contents.read();
            let mut positions = contents.positions.clone();
            let mut state = contents.record;
            drop(contents);
            for change in staged.changes_of(in_batch) {
                match change {
                    Change::Purge(to) => positions.drop_below(to.index.saturating_add(1)),
                    Change::Truncate(from) => positions.cut_from(from),
                    Change::Remove | Change::State(StateKind::Reset, ..) => {
                        positions.clear();
                        state = None;
                    }
                    _ => {}
                }
            }
            dead.extend(self.groups.get(&group.id).into_iter().flatten());
            kept.extend(self.parts(positions, state));
            if in_batch.draft.is_removed() {
                dead.extend(self.counted(all_keys(group)));
            } else {
                dead.extend(self.counted(replaced_keys(&group.contents.read(), staged.changes_of(in_batch))));
            }
        }
        let log_keys = replaced_keys(&table.log_keys().contents.read(), staged.log_key_changes(Lsn::ZERO));
        dead.extend(self.counted(log_keys));
        let mut live = self.live.clone();
        for part in kept {
            live.get_mut(self.segment_of(part.lsn)).into_iter().for_each(|live| *live += part.bytes);
        }
        for part in dead {
            let live = live.get_mut(self.segment_of(part.lsn));
            live.into_iter().for_each(|live| *live = live.saturating_sub(part.bytes));
        }
        if !self.is_current(wal) {
            // The segment that was active may have gained live records.
            let sealed = self.segments.iter().take_while(|segment| segment.sealed).count();
            return self.freeable(wal, &live, sealed);
        }
        self.freeable(wal, &live, live.len())
    }

    /// Those of these records of keys that the bound includes, each once.
    fn counted(&self, mut records: Vec<RecordLocation>) -> impl Iterator<Item = Part> + use<> {
        records.retain(|record| record.lsn < self.end);
        records.sort_unstable_by_key(|record| record.lsn);
        records.dedup();
        records.into_iter().map(Part::from)
    }

    /// The first `count` segments, as far as no hold keeps them.
    fn freeable(&self, wal: &Wal, live: &[u64], count: usize) -> Vec<Segment> {
        let held_from = wal.lowest_hold().unwrap_or(Lsn::MAX);
        let segments = self.segments.iter().zip(live).take(count);
        let bounded = |(segment, live): (&SegmentInfo, &u64)| {
            let span = segment.end_lsn.distance_from(segment.first_lsn).unwrap_or(0);
            // The footer of a new segment will cut off its unused end.
            let file_bytes = if segment.footer_bytes > 0 { segment.file_bytes } else { DATA_START + span };
            Segment { file_bytes, live: if segment.sealed { span.min(*live) } else { *live } }
        };
        segments.take_while(|(segment, _)| segment.end_lsn <= held_from).map(bounded).collect()
    }
}

fn all_keys(group: &SharedGroup) -> Vec<RecordLocation> {
    let mut records = Vec::new();
    group.for_each_key(|_, record| records.push(record));
    records
}

/// The records of the keys that these changes delete or overwrite.
pub(super) fn replaced_keys<'a>(
    contents: &GroupContents,
    changes: impl Iterator<Item = Change<'a>>,
) -> Vec<RecordLocation> {
    let record_of = |change: Change<'_>| {
        let (KeyChange::Put { key, .. } | KeyChange::Delete { key }) = change.key_change()?;
        Some(contents.keys.get(key)?.record)
    };
    changes.filter_map(record_of).collect()
}
