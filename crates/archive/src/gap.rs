//! [`Gap`]: history that the archive lacks.

use std::time::SystemTime;

use seawall::Lsn;

use crate::catalog::Catalog;
use crate::earlier_segments::leading_up_to;
use crate::error::Result;
use crate::layout::manifest::Manifest;
use crate::layout::restore_point::Point;

/// Two consecutive restore points between which nothing can be restored, because the log released
/// records before they were archived, or they were corrupt by then.
///
/// A gap cannot be repaired. It ends when the restore point before it expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Gap {
    /// The end of the restore point before the gap, and the last time at which the log was seen to
    /// end there.
    pub before: (Lsn, SystemTime),
    /// The end and the time of the restore point after the gap.
    pub after: (Lsn, SystemTime),
}

impl Gap {
    pub(crate) fn between(before: &Point, after: &Point) -> Gap {
        Gap { before: (before.end, before.until().to_time()), after: after.summary() }
    }

    /// The gap between an earlier timeline and `first`, which begins its own and has no link.
    /// `None` if the archive has the log up to the oldest segment of `first`, or has no restore
    /// point before that segment.
    pub(crate) fn before_timeline(catalog: &Catalog<'_>, first: &Manifest) -> Result<Option<Gap>> {
        let Some(oldest) = first.contents.segments.first() else { return Ok(None) };
        let start = oldest.first_lsn();
        if let Some(parent) = first.lineage.parent {
            let points = catalog.timeline(parent.point.timeline);
            let Some(source) = points.iter().rfind(|point| point.id <= parent.point) else { return Ok(None) };
            if start <= parent.end {
                return Ok(None);
            }
            // The log may have been restored to a state before the end of its source.
            let branch = Point { end: source.end.min(parent.end), ..*source };
            return Ok(Some(Gap::between(&branch, &first.point)));
        }
        // The log was repaired, or restored from a backup, so its branch point is unknown. LSNs are
        // reused, and only a segment's header shows that another timeline has led up to it.
        let mut before = None;
        for timeline in catalog.timelines().into_iter().filter(|other| *other < first.point.id.timeline) {
            let points = catalog.timeline(timeline);
            before = points.iter().rfind(|point| point.end <= start).or(before);
            if leading_up_to(catalog, timeline, oldest)?.is_some() {
                return Ok(None);
            }
        }
        Ok(before.map(|before| Gap::between(before, &first.point)))
    }
}
