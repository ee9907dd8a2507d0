//! Fits a restored log to the application's state.
//!
//! **Invariant.** The restored log has every record from a checkpoint that the log had before the
//! state was copied, up to at least the log's end after that copy, and it keeps that checkpoint. An
//! earlier checkpoint only makes the replay repeat records. A later one would make it skip some,
//! and an earlier end would put old values over newer ones.
//!
//! All of this is decided before anything is written.

use std::iter::successors;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use seawall::Lsn;
use seawall::format::WITH_CHECKPOINT;
use seawall::format::superblock::{Checkpoint, Superblock};

use crate::catalog::Catalog;
use crate::earlier_segments;
use crate::error::{Error, Result, StateProblem, tolerate_damage};
use crate::layout::archived_file_names::FileRef;
use crate::layout::restore_point::Point;
use crate::restorable_times;
use crate::restore_target::{self, Cut, Target};
use crate::segment_walk::{Found, Scanned, walk_archived};
use crate::state_backup::StateBackup;
use crate::time::{Millis, Seconds};

/// How old the state is onto which the application will replay a restored log. See
/// [`Plan::for_state`](crate::Plan::for_state).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StateAge {
    /// The state in this directory, which [`Wal::backup`](seawall::Wal::backup) wrote. The restore
    /// only reads the directory.
    Backup(PathBuf),
    /// The state as it was at this time, by the log's clock: a snapshot of its volume, or a copy
    /// made while the application was stopped. For a state that has outlived its log, give the time
    /// at which the application last saved it.
    At(SystemTime),
    /// No state: the application rebuilds it from every record that the log has ever had.
    Empty,
}

/// What a state adds to a restore.
pub(crate) struct Fit {
    /// The segments before those of the restore point, oldest first.
    pub(crate) earlier: Vec<FileRef>,
    pub(crate) checkpoint: Option<Checkpoint>,
    /// The format version that `checkpoint` needs. The log may have taken its first checkpoint
    /// after the archiver's last run.
    pub(crate) version: u32,
}

/// The log at some time before the state was copied.
#[derive(Clone, Copy)]
struct Start {
    version: u32,
    checkpoint: Option<Checkpoint>,
    first_lsn: Lsn,
}

impl Start {
    const OF_NEW_LOG: Start = Start { version: 1, checkpoint: None, first_lsn: Lsn::ZERO };

    fn fit(self, catalog: &Catalog<'_>, target: &Target, segments: &[FileRef]) -> Result<Fit> {
        let from = match self.checkpoint {
            Some(Checkpoint::Lost) | None => self.first_lsn,
            // A repair may have discarded the checkpoint's own record.
            Some(checkpoint) => checkpoint.oldest_needed().max(self.first_lsn.min(checkpoint.replay_start())),
        };
        let earlier = match segments.first() {
            Some(oldest) => earlier_segments::find(catalog, &target.manifest.point, oldest, from)?,
            None => Vec::new(),
        };
        if self.checkpoint.is_none() && from > Lsn::ZERO && target.keeps_checkpoint {
            // The application released records before it began to take checkpoints. Without one,
            // its replay would ask for those records.
            return Ok(Fit { earlier, checkpoint: Some(Checkpoint::Lost), version: WITH_CHECKPOINT });
        }
        Ok(Fit { earlier, checkpoint: self.checkpoint, version: self.version })
    }
}

/// `segments` are those that `target` has by itself.
pub(crate) fn fit(
    catalog: &Catalog<'_>,
    target: &Target,
    segments: &[FileRef],
    age: &StateAge,
) -> Result<Fit> {
    if target.manifest.is_raft == Some(true) {
        return Err(StateProblem::HasGroups.into());
    }
    match age {
        StateAge::Backup(dir) => fit_backup(catalog, target, segments, dir),
        StateAge::At(time) => {
            let point = locate(catalog, target, *time)?;
            start_before(catalog, point, Seconds::from(*time))?.fit(catalog, target, segments)
        }
        StateAge::Empty => Start::OF_NEW_LOG.fit(catalog, target, segments),
    }
}

fn fit_backup(catalog: &Catalog<'_>, target: &Target, segments: &[FileRef], dir: &Path) -> Result<Fit> {
    let backup = StateBackup::read(dir)?;
    let archived = target.manifest.contents.superblock.uuid;
    if backup.superblock.uuid != archived {
        return Err(StateProblem::OtherLog { archived, backup: backup.superblock.uuid }.into());
    }
    let Superblock { version, checkpoint, .. } = backup.superblock;
    let start = Start { version, checkpoint, first_lsn: backup.first_lsn() };
    let fit = start.fit(catalog, target, segments)?;
    let needed = backup.last_record.map_or(start.first_lsn, |last| last.plus(1));
    if !backup.agrees_with(catalog.client(), &[&fit.earlier, segments].concat(), needed)? {
        return Err(StateProblem::OtherHistory.into());
    }
    if needed > target.latest.end && target.manifest.point.id.timeline == target.latest.id.timeline {
        return Err(newer_than_archive(target).into());
    }
    let point = &target.manifest.point;
    let is_cut_off = match (target.cut, backup.last_record) {
        (Some(Cut::Lsn(below)), _) => needed > below,
        (Some(cut), Some(last)) if last >= point.base => !has_record_from(catalog, point, Some(cut), last)?,
        _ => false,
    };
    if is_cut_off || needed > point.end {
        return Err(StateProblem::NewerThanTarget.into());
    }
    Ok(fit)
}

fn newer_than_archive(target: &Target) -> StateProblem {
    StateProblem::NewerThanArchive { end: target.latest.end, until: target.latest.until().to_time() }
}

/// Whether a state from `time` may have records that the timeline's `latest` restore point lacks.
/// At a shutdown, an application often saves its state and stops its archiver in the same second.
fn is_after(time: SystemTime, latest: &Point) -> bool {
    if latest.has_stopped() {
        Seconds::from(time) > latest.until()
    } else {
        Millis::from(time) > latest.until_ms
    }
}

/// The restore point that holds the log as it was at `time`. Fails unless `target` has all of those
/// records too.
fn locate<'a>(catalog: &'a Catalog<'_>, target: &Target, time: SystemTime) -> Result<&'a Point> {
    let second = Seconds::from(time);
    if is_after(time, &target.latest) {
        return Err(newer_than_archive(target).into());
    }
    // The state must have no record from `limit` on.
    let mut limit = match target.cut {
        Some(Cut::Time { second: last, .. }) if second > last => {
            return Err(StateProblem::NewerThanTarget.into());
        }
        Some(Cut::Lsn(below)) => below,
        Some(Cut::Time { .. }) | None => target.manifest.point.end,
    };
    let mut problem = StateProblem::NewerThanTarget;
    let mut timeline = target.manifest.point.id.timeline;
    while let Some(branch) = branch_after(catalog, timeline, second)? {
        limit = limit.min(branch.fork);
        problem = StateProblem::OtherHistory;
        timeline = branch.parent;
    }

    let (Some(first), Some(latest)) = (catalog.timeline(timeline).first(), catalog.latest(timeline)) else {
        return Err(StateProblem::UnknownTime.into());
    };
    if is_after(time, latest) {
        return Err(problem.into());
    }
    let spans = restorable_times::of_timeline(catalog, timeline);
    let (point, cut) = match restore_target::at(catalog, &spans, latest, time) {
        // The timeline's first restore point has all that was written before it.
        Err(Error::NoMoment) if first.first_write.is_none() => (first, None),
        Err(Error::NoMoment) => (first, Some(Cut::Time { second, base: first.base, ceiling: Seconds::ZERO })),
        Err(Error::Gap { before, after }) => return Err(StateProblem::Gap { before, after }.into()),
        Err(Error::NotCovered { .. } | Error::BeyondEnd { .. }) => {
            return Err(StateProblem::UnknownTime.into());
        }
        found => found?,
    };
    if has_record_from(catalog, point, cut, limit)? {
        return Err(problem.into());
    }
    Ok(point)
}

/// Where a timeline has left its parent.
struct Branch {
    parent: u32,
    fork: Lsn,
}

/// Where `timeline` branched off, if it began after `second`. A state from that second then belongs
/// to an ancestor.
fn branch_after(catalog: &Catalog<'_>, timeline: u32, second: Seconds) -> Result<Option<Branch>> {
    let lineage = catalog.lineage(timeline);
    let first_write = catalog.timeline(timeline).first().and_then(|first| first.first_write);
    let began = lineage.started.min(first_write.unwrap_or(lineage.started));
    if second > began {
        return Ok(None);
    }
    let parent = lineage.parent.filter(|parent| parent.point.timeline < timeline);
    let is_older = |point: &&Point| point.id.timeline < timeline;
    let mut older = catalog.points().iter().take_while(is_older);
    match parent {
        // Two timelines may have been written in that second.
        _ if second == began && older.any(|point| point.until() >= second) => {
            Err(StateProblem::UnknownTime.into())
        }
        _ if second == began => Ok(None),
        Some(parent) => Ok(Some(Branch { parent: parent.point.timeline, fork: parent.fork })),
        // The log was repaired, or restored from a backup. The archive does not know what it lost.
        None if older.next().is_some() => Err(StateProblem::UnknownTime.into()),
        None => Ok(None),
    }
}

/// Whether the log of `point`, up to `cut`, may have a record at or above `limit`.
fn has_record_from(catalog: &Catalog<'_>, point: &Point, cut: Option<Cut>, limit: Lsn) -> Result<bool> {
    if point.end <= limit {
        return Ok(false);
    }
    let segments = catalog.manifest(point)?.contents.segments_since_previous();
    if segments.first().is_none_or(|oldest| oldest.first_lsn() > limit) {
        return Ok(true);
    }
    for segment in segments.iter().filter(|segment| segment.end_lsn() > limit) {
        let mut has_record = false;
        let scanned = walk_archived(catalog.client(), segment, cut, |found| match found {
            Found::Record(record) => has_record |= record.lsn >= limit,
            Found::Corruption => has_record = true,
        })?;
        if has_record || scanned == Scanned::UpToCut {
            return Ok(has_record);
        }
    }
    Ok(false)
}

/// The log at the last restore point, up to `last`, that was certainly saved before `second`.
///
/// The search stays on one timeline. A restored log begins with a state that can be much older than
/// the checkpoint that its parent had at the branch point.
fn start_before(catalog: &Catalog<'_>, last: &Point, second: Seconds) -> Result<Start> {
    for point in successors(Some(last), |point| catalog.previous(point)) {
        // A run can read the checkpoint just after the second that it records.
        if point.time.next() < second
            && let Ok(manifest) = tolerate_damage(catalog.manifest(point))?
        {
            let first_lsn = manifest.contents.segments.first().map_or(point.end, FileRef::first_lsn);
            let Superblock { version, checkpoint, .. } = manifest.contents.superblock;
            return Ok(Start { version, checkpoint, first_lsn });
        }
    }
    Ok(Start::OF_NEW_LOG)
}
