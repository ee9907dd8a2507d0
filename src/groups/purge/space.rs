//! Space accounting: which bytes of the log are live, by segment and by group.
//!
//! The live records are the newest record of each entry from a group's first index to its last, the
//! newest record of each key, and one State record per group. Deltas to a State do not count,
//! because rewriting the State supersedes them. Everything else in a segment is dead: purged,
//! overwritten or relocated entries, old States and values, deletes, removed groups, block headers
//! and padding.
//!
//! ```text
//!  segment 4   |S7 e e e e|x x x x x x|e e|x x|pad|       live: S7, e      dead: the rest
//!               group 7    purged      8   overwritten
//! ```
//!
//! These figures are derived from the groups' positions rather than stored. A run (the positions of
//! consecutive entries of one group) knows the size of its records from the batch that wrote them
//! or from the segment's summary. After a run is trimmed, a few purges estimate its size; after
//! that, and for [`Space`], its record headers are read once. Keys have running totals. A test
//! compares the result with a full recount.

use std::sync::Arc;

use crate::groups::codec::state_record::encode_root;
use crate::groups::index::{Accuracy, Counted};
use crate::groups::store::read::is_unreadable;
use crate::groups::table::GroupTable;
use crate::groups::table::shared_group::{GroupContents, SharedGroup};
use crate::groups::types::error::Result;
use crate::wal::manager::ShrinkEpoch;
use crate::wal::segment::SegmentReader;
use crate::wal::segment_list::SegmentLayout;
use crate::{Batch, Label, Lsn, SegmentId, SegmentInfo, Wal};

/// Space usage of a log. See [`GroupLog::space`](crate::groups::GroupLog::space).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Space {
    /// The segments, oldest first.
    pub segments: Vec<SegmentSpace>,
    /// The groups, those with the most live bytes first.
    pub groups: Vec<GroupSpace>,
    /// Bytes of the segment files, without footers.
    pub disk_bytes: u64,
    /// Live bytes, including `pending_bytes` and the keys of no group.
    pub live_bytes: u64,
    /// Live bytes that were submitted to a segment which has no durable block yet.
    pub pending_bytes: u64,
    /// Segments that were released but still occupy disk space, because readers hold records from
    /// them ([`Wal::unfreed_segments`]). They are not included in any other figure.
    pub unfreed: Vec<SegmentInfo>,
}

/// Space usage of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct SegmentSpace {
    /// The segment.
    pub id: SegmentId,
    /// The LSN of its first byte.
    pub first_lsn: Lsn,
    /// Whether the segment is sealed and takes no more appends.
    pub sealed: bool,
    /// Bytes of records that some group or key needs.
    pub live_bytes: u64,
    /// All other bytes up to the end of the last durable block.
    pub dead_bytes: u64,
}

/// Space usage of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct GroupSpace {
    /// The group.
    pub group: u64,
    /// Bytes of its entries, its State and its keys.
    pub live_bytes: u64,
    /// The group's live bytes in each segment, oldest first.
    pub pins: Vec<(SegmentId, u64)>,
}

/// The live bytes of a log, by segment and group.
#[derive(Debug, Default)]
pub(in crate::groups) struct Account {
    pub(in crate::groups) segments: Vec<SegmentInfo>,
    /// The groups, by ascending id.
    pub(in crate::groups) groups: Vec<GroupLive>,
    /// The live bytes of the keys of no group, as in [`GroupLive::by_segment`].
    pub(in crate::groups) log_keys: Vec<LiveInSegment>,
}

/// The live bytes of one group.
#[derive(Debug)]
pub(in crate::groups) struct GroupLive {
    pub(in crate::groups) group: Arc<SharedGroup>,
    /// The segments that have records of the group, in ascending order.
    pub(in crate::groups) by_segment: Vec<LiveInSegment>,
}

/// The live bytes of one group, or of the keys of no group, in one segment.
#[derive(Clone, Copy, Debug)]
pub(in crate::groups) struct LiveInSegment {
    /// An index into `Account::segments`. Higher ones stand for segments without a durable block.
    pub(in crate::groups) segment: usize,
    pub(in crate::groups) bytes: u64,
}

impl GroupLive {
    pub(in crate::groups) fn bytes(&self) -> u64 {
        self.by_segment.iter().map(|share| share.bytes).sum()
    }
}

/// Computes the size of a group's State when it is rewritten.
pub(in crate::groups) struct StateSize {
    /// A scratch batch, so that the size reflects the log's codec.
    batch: Batch,
}

impl StateSize {
    pub(in crate::groups) fn in_log(wal: &Wal) -> Self {
        StateSize { batch: wal.batch() }
    }

    pub(in crate::groups) fn of(&mut self, contents: &GroupContents) -> u64 {
        self.batch.clear();
        self.batch.push_labelled(Label::default(), &[&encode_root(&contents.root)]);
        self.batch.size_in_log()
    }
}

/// Computes the total size of the groups' States again, for the reserve.
pub(super) fn measure_states(wal: &Wal, table: &GroupTable, account: &Account) {
    let mut total = 0;
    for GroupLive { group, .. } in &account.groups {
        table.measure_state(group, wal);
        total += table.restated_bytes(&group.contents.read());
    }
    table.set_state_bytes(total);
}

/// Measures groups against a snapshot of the log's segments.
pub(crate) struct Sizes<'a> {
    wal: &'a Wal,
    segments: Vec<SegmentInfo>,
    /// The first LSN of each segment, including those that have no durable block yet.
    bounds: Vec<Lsn>,
    /// The segment examined last.
    reader: Option<SegmentReader>,
    epoch: ShrinkEpoch,
}

impl<'a> Sizes<'a> {
    pub(crate) fn of(wal: &'a Wal) -> Self {
        let SegmentLayout { segments, starts: bounds } = wal.segment_layout();
        Sizes { wal, segments, bounds, reader: None, epoch: wal.shrink_epoch() }
    }

    /// The LSNs and sizes of a group's records; `None` if the group was removed. Sizes are read
    /// from the WAL without the group's lock, because the commit path takes the group's lock while
    /// it holds the WAL's.
    pub(in crate::groups) fn of_group(
        &mut self,
        group: &SharedGroup,
        accuracy: Accuracy,
    ) -> Result<Option<Vec<(Lsn, u64)>>> {
        let mut counted = Counted::default();
        loop {
            let mut contents = group.contents.write();
            if contents.gone {
                return Ok(None);
            }
            let uncounted = match contents.positions.measure(&self.bounds, &counted, accuracy) {
                Ok(mut pieces) => {
                    pieces.extend(contents.record.map(|record| (record.lsn, u64::from(record.bytes))));
                    contents.keys.split_totals(&self.bounds);
                    pieces.extend(contents.keys.totals());
                    return Ok(Some(pieces));
                }
                Err(uncounted) => uncounted,
            };
            drop(contents);
            for some in uncounted {
                // Try the exact count first: if a run's trimmed prefix is unreadable, the rest of
                // the run is measured instead.
                if counted.add(some.clone(), |lsn| self.of_record(lsn)).is_err() {
                    counted.add(some, |lsn| match self.of_record(lsn) {
                        Err(e) if is_unreadable(&e) => Ok(Batch::record_size(0, true)),
                        size => size,
                    })?;
                }
            }
            if self.wal.has_shrunk_since(&mut self.epoch) {
                self.reader = None;
                counted = Counted::default();
            }
        }
    }

    /// Sums the sizes of records by the number of their segment.
    fn by_segment(&self, pieces: Vec<(Lsn, u64)>) -> Vec<LiveInSegment> {
        let segment_of = |lsn| self.bounds.partition_point(|bound| *bound <= lsn).saturating_sub(1);
        let share = |(lsn, bytes)| LiveInSegment { segment: segment_of(lsn), bytes };
        let mut shares: Vec<LiveInSegment> = pieces.into_iter().map(share).collect();
        shares.sort_unstable_by_key(|share| share.segment);
        shares.dedup_by(|next, kept| {
            let is_same = next.segment == kept.segment;
            if is_same {
                kept.bytes += next.bytes;
            }
            is_same
        });
        shares
    }

    fn of_record(&mut self, lsn: Lsn) -> crate::Result<u64> {
        if !self.reader.as_ref().is_some_and(|r| (r.first_lsn()..r.end_lsn()).contains(&lsn)) {
            let after = self.segments.partition_point(|s| s.first_lsn <= lsn);
            let segment = after.checked_sub(1).and_then(|n| self.segments.get(n));
            self.reader = match segment.filter(|s| lsn < s.end_lsn) {
                Some(segment) => Some(self.wal.segment_reader(segment.id)?),
                None => None,
            };
        }
        let payload = match &self.reader {
            Some(reader) => u64::from(reader.head(lsn)?.payload_len),
            // The record is not durable yet.
            None => u64::from(self.wal.read(lsn)?.stored_len()),
        };
        Ok(Batch::record_size(payload, true))
    }
}

/// Computes the live bytes of a log. Its groups are visited one at a time, so the result is exact
/// only without concurrent writes.
pub(in crate::groups) fn account(wal: &Wal, table: &GroupTable, accuracy: Accuracy) -> Result<Account> {
    let groups = table.scan();
    let mut sizes = Sizes::of(wal);
    let mut live = Vec::new();
    for group in groups {
        let Some(pieces) = sizes.of_group(&group, accuracy)? else { continue };
        live.push(GroupLive { group, by_segment: sizes.by_segment(pieces) });
    }
    let log_keys = sizes.of_group(table.log_keys(), accuracy)?.unwrap_or_default();
    let log_keys = sizes.by_segment(log_keys);
    Ok(Account { segments: sizes.segments, groups: live, log_keys })
}

/// Estimates the live bytes of a log from the index alone, so that a stalled disk cannot block it.
#[cfg(feature = "metrics")]
pub(in crate::groups) fn estimate_live_bytes(wal: &Wal, table: &GroupTable) -> u64 {
    let bounds = wal.segment_layout().starts;
    let of_group = |group: &SharedGroup| {
        let mut contents = group.contents.write();
        if contents.gone {
            return 0;
        }
        let pieces = match contents.positions.measure(&bounds, &Counted::default(), Accuracy::Estimate) {
            Ok(pieces) => pieces,
            // Some sizes are known only to the record headers.
            Err(_) => contents.positions.upper_bounds(&bounds).collect(),
        };
        let entries: u64 = pieces.iter().map(|(_, bytes)| bytes).sum();
        let keys: u64 = contents.keys.totals().map(|(_, bytes)| bytes).sum();
        let state = contents.record.map_or(0, |record| u64::from(record.bytes));
        entries + keys + state
    };
    table.scan().map(|group| of_group(&group)).sum::<u64>() + of_group(table.log_keys())
}

impl Account {
    /// The live bytes by segment of each group, and of the keys of no group.
    fn shares(&self) -> impl Iterator<Item = &LiveInSegment> {
        self.groups.iter().flat_map(|group| &group.by_segment).chain(&self.log_keys)
    }

    pub(in crate::groups) fn live_bytes(&self) -> u64 {
        self.shares().map(|share| share.bytes).sum()
    }

    /// The live bytes of each segment in `segments`.
    pub(in crate::groups) fn live_by_segment(&self) -> Vec<u64> {
        let mut live = vec![0; self.segments.len()];
        for LiveInSegment { segment, bytes } in self.shares() {
            if let Some(sum) = live.get_mut(*segment) {
                *sum += bytes;
            }
        }
        live
    }

    /// The groups with live bytes in segment number `n`, most first.
    pub(in crate::groups) fn holders(&self, n: usize) -> Vec<(&Arc<SharedGroup>, u64)> {
        let held = |group: &GroupLive| Some(group.by_segment.iter().find(|it| it.segment == n)?.bytes);
        let mut holders: Vec<_> =
            self.groups.iter().filter_map(|live| Some((&live.group, held(live)?))).collect();
        sort_most_first(&mut holders);
        holders
    }

    /// The groups of [`Account::holders`] for every segment, in one pass.
    pub(in crate::groups) fn holders_by_segment(&self) -> Vec<Vec<&Arc<SharedGroup>>> {
        let mut by_segment = vec![Vec::new(); self.segments.len()];
        for live in &self.groups {
            for LiveInSegment { segment, bytes } in &live.by_segment {
                if let Some(holders) = by_segment.get_mut(*segment) {
                    holders.push((&live.group, *bytes));
                }
            }
        }
        by_segment.iter_mut().for_each(|holders| sort_most_first(holders));
        by_segment.into_iter().map(|holders| holders.into_iter().map(|(group, _)| group).collect()).collect()
    }

    /// The groups with more than `limit` live bytes, most first.
    pub(in crate::groups) fn groups_above(&self, limit: u64) -> Vec<GroupSpace> {
        let id = |n: usize| self.segments.get(n).map(|s| s.id);
        let of = |live: &GroupLive| GroupSpace {
            group: live.group.id,
            live_bytes: live.bytes(),
            pins: live
                .by_segment
                .iter()
                .filter_map(|share| Some((id(share.segment)?, share.bytes)))
                .collect(),
        };
        let mut groups: Vec<GroupSpace> =
            self.groups.iter().filter(|group| group.bytes() > limit).map(of).collect();
        groups.sort_unstable_by_key(|group| (std::cmp::Reverse(group.live_bytes), group.group));
        groups
    }

    pub(in crate::groups) fn space(&self, wal: &Wal) -> Space {
        let segments: Vec<SegmentSpace> = self
            .segments
            .iter()
            .zip(self.live_by_segment())
            .map(|(s, live_bytes)| {
                let dead_bytes = span(s).saturating_sub(live_bytes);
                SegmentSpace { id: s.id, first_lsn: s.first_lsn, sealed: s.sealed, live_bytes, dead_bytes }
            })
            .collect();
        let groups = self.groups_above(0);
        let disk_bytes = disk_bytes(&self.segments);
        let live_bytes = self.live_bytes();
        let pending = self.shares().filter(|share| share.segment >= segments.len());
        let pending_bytes = pending.map(|share| share.bytes).sum();
        let unfreed = wal.unfreed_segments();
        Space { segments, groups, disk_bytes, live_bytes, pending_bytes, unfreed }
    }
}

/// Groups of equal size keep their order, which is that of their ids. Reading an id from its group
/// would be a cache miss in each comparison.
fn sort_most_first(holders: &mut [(&Arc<SharedGroup>, u64)]) {
    debug_assert!(holders.is_sorted_by_key(|(group, _)| group.id));
    holders.sort_by_key(|(_, bytes)| std::cmp::Reverse(*bytes));
}

/// The bytes of segments that a pass over the log should put between two releases. A release visits
/// every group, so one for each small segment would make the pass quadratic. The interval is less
/// than a fifth of the live bytes, because each group has a record.
pub(super) fn release_interval(table: &GroupTable) -> u64 {
    const BYTES_PER_VISIT: u64 = 8;
    table.count() * BYTES_PER_VISIT
}

/// Bytes of log in a segment.
pub(in crate::groups) fn span(segment: &SegmentInfo) -> u64 {
    segment.end_lsn.distance_from(segment.first_lsn).unwrap_or(0)
}

/// Size of the segment files without their footers, which are an index: a few bytes per entry and
/// group, and a copy of each key.
pub(in crate::groups) fn disk_bytes(segments: &[SegmentInfo]) -> u64 {
    segments.iter().map(|s| s.file_bytes.saturating_sub(s.footer_bytes)).sum()
}
