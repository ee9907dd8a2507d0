//! `Streams::trim`: drops the expired records of all streams, and frees their segments.
//!
//! ```text
//!  plan each stream ── purge records, thousands per batch ── clock marks, orphans ── free segments
//!                                   │ disk full
//!                                   └── use the reserve if that frees the oldest segment; repeat
//! ```

use super::auxiliary::{self, CLOCK_MARKS};
use super::catalog::Streams;
use super::error::{Result, is_conflict};
use super::retention::{Keep, Planner};
use super::stream::Stream;
use crate::groups::{Error as GroupError, Group, GroupLog, Position, PurgeReport, ReserveUse, WriteBatch};
use crate::util::mutant::mutant;
use crate::{Batch, Flush};

/// The maximum size of a batch of purge records. It bounds the time under the commit lock.
const MAX_BATCH: u64 = 256 << 10;

/// The result of [`Streams::trim`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Trimmed {
    /// The number of records dropped.
    pub records: u64,
    /// The segments that were freed, and any unreadable records that were in the way.
    pub purge: PurgeReport,
}

/// A stream's group, and its last expired entry.
type Cut = (Group, Position);

impl Streams {
    /// Drops the expired records of each stream, and frees the segments that held them. `keep`
    /// gives the policy for a stream's name. Call this regularly.
    ///
    /// All streams share a few syncs. Corruption in one stream does not affect the others, and is
    /// reported in [`Trimmed::purge`].
    ///
    /// # Errors
    /// [`Error::Groups`](super::Error::Groups) when the log fails. Also when the disk is full and
    /// the policy keeps too much of the oldest segment to free it
    /// ([`is_full`](super::Error::is_full)): trim again with a stricter policy.
    pub fn trim(&self, keep: impl Fn(&str) -> Keep) -> Result<Trimmed> {
        let log = self.log();
        log.wal().opener().check()?;
        let (mut planner, mut cuts, mut marks) = (Planner::new(log), Vec::new(), Vec::new());
        for stream in self.all() {
            let plan = match planner.plan(&stream, keep(stream.name())) {
                Err(GroupError::NoSuchGroup { .. }) => continue,
                plan => plan?,
            };
            cuts.extend(plan.last_expired.map(|last| (stream.group().clone(), last)));
            marks.extend(plan.marks.map(|marks| (stream, marks)));
        }
        // It may hold a segment open.
        drop(planner);

        let mut trimmed = Trimmed::default();
        match apply(log, &cuts, ReserveUse::Never, &mut trimmed.records) {
            Err(e) if e.is_full() => apply_on_full_disk(log, cuts, e, &mut trimmed)?,
            applied => applied?,
        }
        match update_auxiliary(log, &marks) {
            // The next trim catches up.
            Err(e) if e.is_full() => {}
            updated => updated?,
        }
        // This also makes the purge records durable.
        free_segments(log, &mut trimmed.purge)?;
        Ok(trimmed)
    }
}

/// Submits the purge records, and adds the number of dropped entries to `records`.
fn apply(log: &GroupLog, cuts: &[Cut], reserve: ReserveUse, records: &mut u64) -> Result<(), GroupError> {
    let stage = |batch: &mut WriteBatch, (group, last): &Cut| {
        let nth = group.add_to(batch)?;
        // The stream may have been truncated since it was planned.
        if batch.term(nth, last.index) != Some(last.term) {
            return Ok(0);
        }
        let first = batch.ends(nth)?.0.map_or(0, |before| before.index + 1);
        batch.purge(group.id(), *last)?;
        Ok((last.index + 1).saturating_sub(first))
    };
    let per_batch = (log.wal().max_batch_size() / 4).min(MAX_BATCH) / Batch::record_size(0, true);
    let per_batch = usize::try_from(per_batch).unwrap_or(1).max(1);
    cuts.chunks(per_batch).try_for_each(|chunk| submit_all(log, chunk, reserve, &stage, records))
}

/// Stages all items in one batch and submits it without a sync. After a conflict, each half is
/// tried on its own, so that one busy group does not hold up the others. Removed groups are
/// skipped.
fn submit_all<T>(
    log: &GroupLog,
    items: &[T],
    reserve: ReserveUse,
    stage: &impl Fn(&mut WriteBatch, &T) -> Result<u64, GroupError>,
    total: &mut u64,
) -> Result<(), GroupError> {
    loop {
        let mut batch = log.batch();
        batch.set_reserve_use(reserve);
        let staged = items.iter().map(|item| match stage(&mut batch, item) {
            Err(GroupError::NoSuchGroup { .. }) => Ok(0),
            staged => staged,
        });
        let submitted = staged.sum::<Result<u64, _>>().and_then(|sum| {
            if !batch.is_empty() {
                drop(log.submit_with(batch, Flush::WithNext)?);
            }
            Ok(sum)
        });
        match submitted {
            Ok(sum) => {
                *total += sum;
                return Ok(());
            }
            Err(e) if !is_conflict(&e) && !matches!(e, GroupError::NoSuchGroup { .. }) => return Err(e),
            Err(_) if items.len() > 1 => {
                let (low, high) = items.split_at(items.len() / 2);
                submit_all(log, low, reserve, stage, total)?;
                return submit_all(log, high, reserve, stage, total);
            }
            Err(_) => {}
        }
    }
}

/// Applies the cuts from the reserve, as long as each round frees a segment. A trim that spent the
/// reserve without that would, after a few hundred calls, leave nothing for the one that could.
fn apply_on_full_disk(
    log: &GroupLog,
    mut cuts: Vec<Cut>,
    full: GroupError,
    trimmed: &mut Trimmed,
) -> Result<(), GroupError> {
    loop {
        cuts.retain(|(group, last)| group.indexes().is_ok_and(|indexes| indexes.contains(&last.index)));
        let oldest = log.wal().first_lsn();
        let forecast = log.forecast(cuts.iter().map(|(group, last)| (group.id(), last.index + 1)))?;
        if mutant!(cuts.len() as u64 <= forecast.affordable.max(forecast.spare), TrimSpendsReserve => true) {
            return apply(log, &cuts, ReserveUse::All, &mut trimmed.records);
        }
        if forecast.needed.len() as u64 <= forecast.affordable {
            let is_needed = |(group, _): &&Cut| forecast.needed.binary_search(&group.id()).is_ok();
            let needed: Vec<Cut> = cuts.iter().filter(is_needed).cloned().collect();
            apply(log, &needed, ReserveUse::All, &mut trimmed.records)?;
        }
        free_segments(log, &mut trimmed.purge)?;
        match apply(log, &cuts, ReserveUse::Never, &mut trimmed.records) {
            Err(e) if e.is_full() && log.wal().first_lsn() == oldest => return Err(full),
            Err(e) if e.is_full() => {}
            applied => return applied,
        }
    }
}

/// Stores the changed clock marks, and removes the auxiliary groups of removed streams.
fn update_auxiliary(log: &GroupLog, marks: &[(Stream, Vec<u8>)]) -> Result<(), GroupError> {
    /// Few enough for the smallest segment.
    const PER_BATCH: usize = 16;
    let store = |batch: &mut WriteBatch, (stream, marks): &(Stream, Vec<u8>)| {
        let key = stream.owner().key(CLOCK_MARKS, "");
        if marks.is_empty() {
            log.named(&key).iter().try_for_each(|group| auxiliary::remove(batch, group))?;
        } else {
            auxiliary::put(log, batch, &key, 0, marks)?;
        }
        Ok(0)
    };
    marks
        .chunks(PER_BATCH)
        .try_for_each(|chunk| submit_all(log, chunk, ReserveUse::Never, &store, &mut 0))?;
    let remove = |batch: &mut WriteBatch, group: &Group| auxiliary::remove(batch, group).map(|()| 0);
    let orphans = auxiliary::orphans(log);
    orphans.chunks(PER_BATCH).try_for_each(|chunk| submit_all(log, chunk, ReserveUse::Never, &remove, &mut 0))
}

/// Purges the log, and adds the result to the report of this trim's earlier purges.
fn free_segments(log: &GroupLog, report: &mut PurgeReport) -> Result<(), GroupError> {
    let earlier = std::mem::replace(report, log.purge()?);
    report.segments_freed += earlier.segments_freed;
    report.bytes_freed += earlier.bytes_freed;
    report.states_rewritten += earlier.states_rewritten;
    report.entries_relocated += earlier.entries_relocated;
    report.bytes_relocated += earlier.bytes_relocated;
    report.discarded.splice(..0, earlier.discarded);
    Ok(())
}
