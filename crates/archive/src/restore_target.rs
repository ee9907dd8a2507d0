//! Resolves the time or LSN of a restore to a manifest, and to the position at which the restored
//! log is truncated.

use std::time::SystemTime;

use seawall::Lsn;
use seawall::format::block::BlockHeader;

use crate::catalog::Catalog;
use crate::current_timeline::Succession;
use crate::error::{Error, Result, tolerate_damage};
use crate::layout::manifest::Manifest;
use crate::layout::restore_point::{Link, Point};
use crate::restorable_times::{self, Extent, Span};
use crate::time::{Millis, Seconds};

/// The state of the log to restore.
///
/// # Wrong clocks
///
/// * A second that the clock showed twice is refused, and so is the time that a jump skipped, once
///   the archive can recognize the jump. Restore those by LSN.
/// * More than 90 days without a run count as a jump, and so do more than 90 days without a write
///   before the first run. The seconds between the restore points around it, or before the first,
///   are refused.
/// * Timestamps never decrease within a segment. After the clock was ahead, only the restore points
///   themselves can be restored by time until the next segment begins.
/// * A forward jump of the clock by 90 days or less can pass for idle time, and a restore to a
///   second that it skipped then lacks the records written while the clock was ahead.
///
/// # Unsynced writes
///
/// A batch from `Wal::write` is dated by its sync, at most `Options::sync_every` (100 ms by
/// default) after the call, plus the time of a sync that is already running. To include all writes
/// of one second, restore to the first second after that window.
///
/// # Batches
///
/// Only the process that wrote a batch knows where it ends, and only for its last 16,384 batches of
/// several records. A group commit that was archived later than that is restored whole or not at
/// all: an LSN inside it is refused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Moment {
    /// The latest restore point of the current timeline.
    #[default]
    Latest,
    /// The records that were durable at the end of this second, by the log's clock, on the timeline
    /// that was current then. A [promoted](crate::promote) timeline counts as current since it
    /// began.
    ///
    /// If the archiver ran during that second and the records after its run cannot be restored, as
    /// at the end of the archive, this is the state that the run saved. A batch from `Wal::write`
    /// counts from the second of its sync. A log of format version 1 has no timestamps, and is
    /// restored as it was at the archiver's next run.
    At(SystemTime),
    /// The records whose LSN is below this one, in the history of the current timeline.
    ///
    /// Use the LSN of a batch's first record, or the end of its ticket. An LSN inside a batch is
    /// refused with [`Error::SplitsBatch`], which names the nearest ones that work.
    Below(Lsn),
}

/// Where a restored log ends.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Cut {
    /// Before the first record at or above this LSN.
    Lsn(Lsn),
    /// Before the first block that is newer than `second`. Blocks below `base` belong to an earlier
    /// restore point, and none of them was written after the time `ceiling`. A later timestamp on
    /// one of them is therefore wrong, and is ignored.
    Time { second: Seconds, base: Lsn, ceiling: Seconds },
}

impl Cut {
    /// Whether the block is not wholly before the cut.
    pub(crate) fn excludes(self, block: &BlockHeader) -> bool {
        let time = Seconds::new(block.time.into());
        match self {
            Cut::Lsn(lsn) => block.records_end() > lsn,
            Cut::Time { second, base, ceiling } => time > second && (block.lsn >= base || time <= ceiling),
        }
    }
}

/// The restore point to read, and where to truncate its log.
pub(crate) struct Target {
    pub(crate) manifest: Manifest,
    pub(crate) cut: Option<Cut>,
    /// The latest restore point of the timeline that was asked for.
    pub(crate) latest: Point,
    /// Whether the application lets the log keep its checkpoint, then or at `latest`.
    pub(crate) keeps_checkpoint: bool,
}

pub(crate) fn resolve(catalog: &Catalog<'_>, timeline: Option<u32>, moment: Moment) -> Result<Target> {
    let succession = Succession::of(catalog);
    let last = timeline.or(succession.mainline().last().copied()).ok_or(Error::NoMoment)?;
    let latest = catalog.latest(last).ok_or(Error::NoSuchTimeline { timeline: last })?;
    let check_uncontested = || timeline.map_or_else(|| succession.current(), Ok);
    let (point, cut) = match moment {
        Moment::Latest => check_uncontested().map(|_| (latest, None))?,
        Moment::Below(lsn) => check_uncontested().and_then(|_| below(catalog, latest, lsn))?,
        Moment::At(time) => {
            let spans = match timeline {
                Some(timeline) => restorable_times::of_timeline(catalog, timeline),
                None => restorable_times::of_mainline(catalog, &succession),
            };
            if spans.last().is_none_or(|last| last.to < Seconds::from(time)) {
                check_uncontested()?;
            }
            at(catalog, &spans, latest, time)?
        }
    };
    let manifest = catalog.manifest(point)?;
    if cut.is_some() && manifest.point.link == Link::Gap {
        return Err(gap_before(catalog, point));
    }
    // A Raft log can only have inherited a checkpoint from the plain log that it once was.
    let has_checkpoint = |manifest: &Manifest| manifest.contents.superblock.checkpoint.is_some();
    let keeps_checkpoint = manifest.is_raft != Some(true)
        && (has_checkpoint(&manifest) || catalog.head(last).is_some_and(has_checkpoint));
    Ok(Target { manifest, cut, latest: *latest, keeps_checkpoint })
}

fn beyond_end(latest: &Point) -> Error {
    Error::BeyondEnd { end: latest.end, until: latest.until().to_time() }
}

fn gap_before(catalog: &Catalog<'_>, point: &Point) -> Error {
    match catalog.previous(point) {
        Some(previous) => Error::Gap { before: previous.end, after: point.end },
        None => Error::NoMoment,
    }
}

pub(crate) fn at<'a>(
    catalog: &'a Catalog<'_>,
    spans: &[Span<'a>],
    latest: &'a Point,
    time: SystemTime,
) -> Result<(&'a Point, Option<Cut>)> {
    let second = Seconds::from(time);
    let (earlier, later) = spans.split_at(spans.partition_point(|span| span.to < second));
    match (earlier.last(), later.first()) {
        (_, Some(span)) if span.from <= second => within(catalog, span, second),
        // A restore "as of now" right after a run of the archiver must not depend on when the clock
        // ticks over.
        (Some(_), None) if Millis::from(time).is_within_a_second_of(latest.until_ms) => Ok((latest, None)),
        (Some(_), None) => Err(beyond_end(latest)),
        (None, _) => Err(Error::NoMoment),
        (Some(before), Some(after)) => Err(match end_of_gap(catalog, after.point, second) {
            Some(point) => gap_before(catalog, point),
            None => Error::NotCovered { before: before.to.to_time(), after: after.from.to_time() },
        }),
    }
}

/// The restore point after the gap that contains `second`, if there is such a gap. It may precede
/// `next`, the next one with a span: of several restore points in one second, only the last has
/// one.
fn end_of_gap<'a>(catalog: &'a Catalog<'_>, next: &'a Point, second: Seconds) -> Option<&'a Point> {
    let backwards = std::iter::successors(Some(next), |point| catalog.previous(point));
    let first = backwards.take_while(|point| point.time > second).last()?;
    (first.link == Link::Gap && catalog.previous(first)?.until() < second).then_some(first)
}

fn within<'a>(
    catalog: &'a Catalog<'_>,
    span: &Span<'a>,
    second: Seconds,
) -> Result<(&'a Point, Option<Cut>)> {
    let cut = |point: &Point| {
        let ceiling = catalog.ceiling_below(point).unwrap_or_default();
        Some(Cut::Time { second, base: point.base, ceiling })
    };
    if span.extent == Extent::CutAtSecond {
        return Ok((span.point, cut(span.point)));
    }
    if let Some(next) = catalog.completion_of(span.point) {
        let manifest = tolerate_damage(catalog.manifest(next))?;
        if manifest.is_ok_and(|manifest| manifest.point.link == Link::Complete) {
            return Ok((next, cut(next)));
        }
    }
    Ok((span.point, None))
}

/// Walks back from `latest`, through parent timelines, to the restore point whose range
/// `base..=end` contains `lsn`.
fn below<'a>(catalog: &'a Catalog<'_>, latest: &'a Point, mut lsn: Lsn) -> Result<(&'a Point, Option<Cut>)> {
    if lsn > latest.end {
        return Err(beyond_end(latest));
    }
    let mut point = latest;
    loop {
        if lsn == point.end && !catalog.defers_to_source(point)? {
            return Ok((point, None));
        }
        if lsn > point.base {
            return Ok((point, Some(Cut::Lsn(lsn))));
        }
        let mut previous = catalog.previous(point);
        // Continue on the parent timeline only for an LSN up to the branch point. Above it, the
        // parent has other records, and cannot replace this timeline's expired restore points.
        if let (None, Some(parent)) = (previous, catalog.lineage(point.id.timeline).parent)
            && parent.point.timeline < point.id.timeline
            && lsn <= parent.end
        {
            lsn = lsn.min(parent.fork);
            previous = catalog.timeline(parent.point.timeline).iter().rfind(|p| p.id <= parent.point);
        }
        point = match previous {
            Some(previous) if lsn <= previous.end => previous,
            Some(previous) => return Err(Error::Gap { before: previous.end, after: point.end }),
            None => return Err(Error::NoMoment),
        };
    }
}
