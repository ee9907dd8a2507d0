//! `Streams::trim`: drops the expired records of all streams, and frees their segments.
//!
//! ```text
//!  plan each stream ── purge records, thousands per batch ── clock marks, orphans ── free segments
//!                                   │ disk full
//!                                   └── use the reserve if its rule admits them all; else purge, repeat
//! ```

use super::auxiliary_groups;
use super::bulk_submit::submit_in_batches;
use super::error::{Result, is_conflict};
use super::retention::{Keep, Planner};
use super::stream::Stream;
use super::streams_handle::Streams;
use super::untagged;
use crate::groups::{Error as GroupError, Group, GroupLog, Position, PurgeReport, ReserveUse, WriteBatch};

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

/// A change that was planned for a stream.
#[derive(Clone)]
struct Planned<T> {
    stream: Stream,
    /// The number of truncations of the stream's group before the plan was made.
    cuts: u64,
    change: T,
}

/// The last expired entry of a stream.
type Expiry = Planned<Position>;

impl<T> Planned<T> {
    /// Adds the stream to the batch and returns its slot, unless the stream was truncated since the
    /// plan was made: the plan's indexes may belong to new entries then. A later truncation
    /// conflicts with the batch.
    fn bind(&self, batch: &mut WriteBatch) -> Result<Option<usize>, GroupError> {
        let group = self.stream.group();
        let nth = group.add_to(batch)?;
        if group.read()?.cuts() != self.cuts {
            return Ok(None);
        }
        batch.depend_on(nth)?;
        Ok(Some(nth))
    }
}

impl Streams {
    /// Drops the expired records of each stream, and frees the segments that held them. `keep`
    /// gives the policy for a stream's name. Call this regularly.
    ///
    /// All streams share a few syncs. Corruption in one stream does not affect the others, and is
    /// reported in [`Trimmed::purge`].
    ///
    /// # A wrong clock
    ///
    /// | the clock | effect |
    /// |---|---|
    /// | is set back | Until the next segment, new records keep the latest timestamp so far. After that, no record counts as older than the records before it in the log. |
    /// | was ahead during an append | A timestamp in the future is ignored. The record counts as written just before the next one with a known time, or when a `trim` first saw it. It expires late, by at most about one more retention period if `trim` runs regularly. |
    /// | is behind during `trim` | Records expire late. |
    /// | is ahead during `trim` | **Records expire early**, by as much as the clock is ahead. |
    /// | was behind during an append | Once all earlier segments are freed, the record counts as old as the clock said, and **expires early**. |
    ///
    /// The log cannot detect the last two cases.
    ///
    /// # Errors
    /// [`Error::Groups`](super::Error::Groups) when the log fails. Also when the disk is full and
    /// the policy keeps too much of the oldest segment to free it
    /// ([`is_full`](super::Error::is_full)): trim again with a stricter policy.
    pub fn trim(&self, keep: impl Fn(&str) -> Keep) -> Result<Trimmed> {
        let log = self.log();
        log.wal().opener().check()?;
        let mut planner = Planner::new(log);
        let mut expiries = Vec::new();
        let mut marks = Vec::new();
        let streams = self.all();
        for stream in &streams {
            let keep = keep(stream.name());
            let cuts = stream.group().read_last()?.cuts();
            let plan = match planner.plan(stream, keep) {
                Err(GroupError::NoSuchGroup { .. }) => continue,
                plan => plan?,
            };
            expiries.extend(plan.last_expired.map(|change| Planned { stream: stream.clone(), cuts, change }));
            marks.extend(plan.marks.map(|change| Planned { stream: stream.clone(), cuts, change }));
        }
        // The planner may hold a segment open, which would keep its space from being freed.
        drop(planner);

        let mut trimmed = Trimmed::default();
        match apply(log, &expiries, ReserveUse::Never, &mut trimmed.records) {
            Err(e) if e.is_full() => apply_on_full_disk(log, expiries, &mut trimmed)?,
            applied => applied?,
        }
        match update_auxiliary(log, &marks) {
            // On a full disk, leave these updates to the next trim.
            Err(e) if e.is_full() => {}
            updated => updated?,
        }
        untagged::store_tags(log, &streams);
        // This also makes the purge records durable.
        free_segments(log, &mut trimmed.purge)?;
        Ok(trimmed)
    }
}

/// Submits the purge records, and adds the number of dropped entries to `records`.
fn apply(
    log: &GroupLog,
    expiries: &[Expiry],
    reserve: ReserveUse,
    records: &mut u64,
) -> Result<(), GroupError> {
    submit_in_batches(log, expiries, 0, reserve, &stage, records)
}

/// Stages a purge record, and returns the number of entries that it drops.
fn stage(batch: &mut WriteBatch, expiry: &Expiry) -> Result<u64, GroupError> {
    let Some(nth) = expiry.bind(batch)? else { return Ok(0) };
    let last = expiry.change;
    let first = batch.ends(nth)?.purged.map_or(0, |before| before.index + 1);
    batch.purge(expiry.stream.group().id(), last)?;
    Ok((last.index + 1).saturating_sub(first))
}

/// Writes the purge records into the reserve (the disk space set aside for a full disk). They are
/// judged together, because a segment may become free only with the last of their batches.
fn apply_on_full_disk(
    log: &GroupLog,
    mut expiries: Vec<Expiry>,
    trimmed: &mut Trimmed,
) -> Result<(), GroupError> {
    // The log's first LSN before the last purge.
    let mut purged_from = None;
    loop {
        expiries.retain(|expiry| {
            expiry.stream.group().indexes().is_ok_and(|all| all.contains(&expiry.change.index))
        });
        let mut all = log.batch();
        for expiry in &expiries {
            match stage(&mut all, expiry) {
                Ok(_) | Err(GroupError::NoSuchGroup { .. }) => {}
                Err(e) if is_conflict(&e) => {}
                Err(e) => return Err(e),
            }
        }
        let mut apply = |reserve| apply(log, &expiries, reserve, &mut trimmed.records);
        if let Some(applied) = all.if_reserve_admits(|| apply(ReserveUse::Admitted)) {
            return applied;
        }
        drop(all);
        let oldest = log.wal().first_lsn();
        if purged_from == Some(oldest) {
            // A purge does not help. Submit the batches that the rule admits one by one.
            match apply(ReserveUse::IfFreeing) {
                Err(e) if e.is_full() => {
                    free_segments(log, &mut trimmed.purge)?;
                    if log.wal().first_lsn() == oldest {
                        return Err(e);
                    }
                }
                applied => return applied,
            }
        } else {
            purged_from = Some(oldest);
            free_segments(log, &mut trimmed.purge)?;
        }
    }
}

/// Stores the changed clock marks (which let records with future timestamps expire; see
/// `retention`), and removes the auxiliary groups of removed streams.
fn update_auxiliary(log: &GroupLog, marks: &[Planned<Vec<u8>>]) -> Result<(), GroupError> {
    let store = |batch: &mut WriteBatch, planned: &Planned<Vec<u8>>| {
        if planned.bind(batch)?.is_none() {
            return Ok(0);
        }
        let marks = &planned.change;
        let key = planned.stream.owner().clock_marks_key();
        if marks.is_empty() {
            log.named(&key).iter().try_for_each(|group| auxiliary_groups::remove(batch, group))?;
        } else {
            auxiliary_groups::put(log, batch, &key, 0, marks)?;
        }
        Ok(0)
    };
    // A new auxiliary group's State also has its key and the headers of two fields.
    let largest = marks.iter().map(|planned| planned.change.len()).max().unwrap_or(0) + 128;
    submit_in_batches(log, marks, largest, ReserveUse::Never, &store, &mut 0)?;
    let remove = |batch: &mut WriteBatch, group: &Group| auxiliary_groups::remove(batch, group).map(|()| 0);
    submit_in_batches(log, &auxiliary_groups::orphans(log), 0, ReserveUse::Never, &remove, &mut 0)
}

/// Purges the log, and adds the result to the report of this trim's earlier purges.
fn free_segments(log: &GroupLog, report: &mut PurgeReport) -> Result<(), GroupError> {
    let earlier = std::mem::replace(report, log.purge()?);
    report.segments_freed += earlier.segments_freed;
    report.bytes_freed += earlier.bytes_freed;
    report.states_rewritten += earlier.states_rewritten;
    report.entries_relocated += earlier.entries_relocated;
    report.keys_relocated += earlier.keys_relocated;
    report.bytes_relocated += earlier.bytes_relocated;
    report.tombstones.splice(..0, earlier.tombstones);
    Ok(())
}
