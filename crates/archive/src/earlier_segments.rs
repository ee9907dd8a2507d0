//! Finds the segments that a log had released before the restore point that is restored.
//!
//! The earliest restore point that reaches into a segment also lists that segment's predecessors,
//! so the search reads at most one manifest for each segment, and none for the runs in between.
//!
//! LSNs are reused after a restore, so they identify a segment only on its own timeline, and on the
//! parent's below the branch point. Any other timeline must list a segment whose header names the
//! same predecessor, with the digest of its last block.

use std::iter::successors;

use seawall::Lsn;
use seawall::format::DATA_START;

use crate::catalog::Catalog;
use crate::error::{Result, StateProblem, tolerate_damage};
use crate::layout::archived_file_names::FileRef;
use crate::layout::manifest::predecessor_in;
use crate::layout::parts::Parts;
use crate::layout::restore_point::Point;
use crate::store::Client;

/// The segments that one restore point lists before a given one, oldest first.
pub(crate) struct Listed<'a> {
    point: &'a Point,
    segments: Vec<FileRef>,
}

/// The segments before `oldest`, which `point` lists, from the one that contains `from`.
pub(crate) fn find<'a>(
    catalog: &'a Catalog<'_>,
    mut point: &'a Point,
    oldest: &FileRef,
    from: Lsn,
) -> Result<Vec<FileRef>> {
    let mut oldest = oldest.clone();
    let mut newest_first = Vec::new();
    while oldest.first_lsn() > from {
        let mut listed = listed_before(catalog, point, &oldest)?;
        if listed.segments.is_empty() {
            let first = oldest.first_lsn();
            let problem = match catalog.previous(listed.point) {
                Some(previous) => StateProblem::Gap { before: previous.end, after: first },
                None => StateProblem::Expired { needed: from, first },
            };
            listed = on_another_timeline(catalog, point.id.timeline, &oldest)?.ok_or(problem)?;
        }
        point = listed.point;
        for mut segment in listed.segments.into_iter().rev() {
            if oldest.first_lsn() <= from {
                break;
            }
            // A segment that was already corrupt when it was archived would stop the replay.
            if segment.stored_len() > segment.len && segment.first_lsn() > from {
                return Err(
                    StateProblem::Gap { before: segment.first_lsn(), after: oldest.first_lsn() }.into()
                );
            }
            // Crash recovery or a restore may have moved or dropped the segment's last blocks.
            let len = oldest.first_lsn().distance_from(segment.first_lsn()).unwrap_or(0);
            segment.len = segment.len.min(DATA_START + len);
            oldest = segment.clone();
            newest_first.push(segment);
        }
    }
    newest_first.reverse();
    Ok(newest_first)
}

fn on_another_timeline<'a>(
    catalog: &'a Catalog<'_>,
    own: u32,
    segment: &FileRef,
) -> Result<Option<Listed<'a>>> {
    let parent = catalog.lineage(own).parent;
    for timeline in catalog.timelines().into_iter().rev().filter(|timeline| *timeline != own) {
        let listed = match parent {
            Some(parent) if parent.point.timeline == timeline && segment.first_lsn() < parent.fork => {
                let last = catalog.timeline(timeline).iter().rfind(|point| point.id <= parent.point);
                let last = last.filter(|last| last.end > segment.first_lsn());
                last.map(|last| listed_before(catalog, last, segment)).transpose()?
            }
            _ => leading_up_to(catalog, timeline, segment)?,
        };
        if let Some(listed) = listed.filter(|listed| !listed.segments.is_empty()) {
            return Ok(Some(listed));
        }
    }
    Ok(None)
}

/// What `timeline` lists before `segment`, which belongs to another one. `None` unless the two have
/// the same history up to there.
pub(crate) fn leading_up_to<'a>(
    catalog: &'a Catalog<'_>,
    timeline: u32,
    segment: &FileRef,
) -> Result<Option<Listed<'a>>> {
    let start = segment.first_lsn();
    // Crash recovery may begin a segment below the end of a restore point, so a later one lists it.
    for point in catalog.timeline(timeline).iter().filter(|point| point.end > start) {
        let Ok(manifest) = tolerate_damage(catalog.manifest(point))? else { continue };
        let mut segments = manifest.contents.segments_since_previous();
        let count = segments.partition_point(|other| other.first_lsn() < start);
        let Some(other) = segments.get(count) else { continue };
        // A repair rewrites a segment under another key.
        let is_same = other.key == segment.key
            || (other.first_lsn() == start && have_same_predecessor(catalog.client(), other, segment)?);
        if !is_same {
            return Ok(None);
        }
        segments.truncate(count);
        return Ok(Some(Listed { point, segments }));
    }
    Ok(None)
}

fn have_same_predecessor(client: Client<'_>, one: &FileRef, other: &FileRef) -> Result<bool> {
    // Damage is reported by itself.
    let read = |segment| tolerate_damage(Parts::read_first(client, segment));
    let (Ok(one), Ok(other)) = (read(one)?, read(other)?) else { return Ok(false) };
    Ok(predecessor_in(&one) == predecessor_in(&other))
}

/// Reads the earliest intact manifest, up to that of `last`, that reaches into `segment`.
fn listed_before<'a>(catalog: &'a Catalog<'_>, last: &'a Point, segment: &FileRef) -> Result<Listed<'a>> {
    let first_lsn = segment.first_lsn();
    let reaches = |point: &&Point| point.end > first_lsn;
    let points: Vec<&Point> =
        successors(Some(last), |point| catalog.previous(point).filter(reaches)).collect();
    let mut listed = Listed { point: last, segments: Vec::new() };
    let mut damage = None;
    for point in points.into_iter().rev() {
        let mut segments = match tolerate_damage(catalog.manifest(point))? {
            Ok(manifest) => manifest.contents.segments_since_previous(),
            Err(e) => {
                damage = Some(e);
                continue;
            }
        };
        let count = match segments.iter().position(|other| other.key == segment.key) {
            Some(position) => position,
            None => segments.partition_point(|other| other.first_lsn() < first_lsn),
        };
        segments.truncate(count);
        listed = Listed { point, segments };
        break;
    }
    match damage {
        Some(e) if listed.segments.is_empty() => Err(e),
        _ => Ok(listed),
    }
}
