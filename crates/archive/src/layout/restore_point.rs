//! Restore points, as described by the names of their manifests.
//!
//! The name carries everything needed to choose a restore point, so one listing is enough to map a
//! time or an LSN to a manifest.

use std::time::SystemTime;

use seawall::Lsn;

use super::identity_and_claims::MAX_NUMBER;
use super::legacy::Translation;
use crate::time::{Millis, Seconds};

pub(crate) const POINTS: &str = "catalog/points/";

/// Orders restore points without reference to a clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PointId {
    pub(crate) timeline: u32,
    /// The epoch of the writer's claim on the timeline; 0 if it made none.
    pub(crate) epoch: u64,
    /// Counts the restore points that the writer has created in this epoch.
    pub(crate) run: u64,
}

/// Whether the states between a restore point and its predecessor can be restored. That part of the
/// log's history is called the restore point's *link*.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Link {
    Complete,
    /// All records are archived, but a snapshot that was replaced in between may not be. A restore
    /// is allowed, but `status` does not promise it.
    Unproven,
    /// The log released records before they were archived.
    Gap,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Point {
    pub(crate) id: PointId,
    /// The LSN at which the [`Link`] from the previous restore point begins. It extends to `end`.
    pub(crate) base: Lsn,
    pub(crate) end: Lsn,
    pub(crate) link: Link,
    /// The time of the first record after `base`. `None` if the records
    /// after `base` cannot be restored by time, because the timestamps of their blocks contradict
    /// each other or the restore points around them, or jump.
    pub(crate) first_write: Option<Seconds>,
    /// The time at which the archiver recorded this state of the log.
    pub(crate) time: Seconds,
    /// The last time at which the log was seen to still end at `end`.
    pub(crate) until_ms: Millis,
    /// For how long after `until_ms` the archiver counts as alive without writing another
    /// manifest; 0 once it has stopped cleanly.
    pub(crate) lease: Seconds,
    /// A checksum of the manifest's file lists. It is equal for manifests that differ only in the
    /// length of their last segment.
    pub(crate) file_set: u32,
    pub(crate) translation: Translation,
}

impl Point {
    /// [`Point::until_ms`] in seconds.
    pub(crate) fn until(&self) -> Seconds {
        self.until_ms.to_seconds()
    }

    /// Whether the archiver stopped cleanly after this restore point.
    pub(crate) fn has_stopped(&self) -> bool {
        self.lease == Seconds::ZERO
    }

    /// The form in which the public API reports a restore point.
    pub(crate) fn summary(&self) -> (Lsn, SystemTime) {
        (self.end, self.time.to_time())
    }

    pub(crate) fn name(&self) -> String {
        if let Some(name) = self.translation.name() {
            return name;
        }
        let Point { id: PointId { timeline, epoch, run }, time, until_ms, lease, file_set, .. } = *self;
        let link = match self.link {
            Link::Complete => 'c',
            Link::Unproven => 'u',
            Link::Gap => 'g',
        };
        let base = self.base.get();
        let end = self.end.get();
        let first_write = self.first_write.unwrap_or_default();
        format!(
            "{POINTS}{timeline:04}-{epoch:06}-{run:08}-{base:x}-{end:x}-{link}-{first_write}-{time}-{until_ms}-\
             {lease}-{file_set:08x}"
        )
    }

    pub(crate) fn parse(name: &str) -> Option<Point> {
        let fields: Vec<&str> = name.strip_prefix(POINTS)?.split('-').collect();
        let [timeline, epoch, run, base, end, link, first_write, time, until_ms, lease, file_set] =
            fields.as_slice()
        else {
            return None;
        };
        let number = |field: &str, radix| u64::from_str_radix(field, radix).ok().filter(|n| *n < MAX_NUMBER);
        let point = Point {
            id: PointId {
                timeline: timeline.parse().ok()?,
                epoch: number(epoch, 10)?,
                run: number(run, 10)?,
            },
            base: Lsn::new(number(base, 16)?),
            end: Lsn::new(number(end, 16)?),
            link: match *link {
                "c" => Link::Complete,
                "u" => Link::Unproven,
                "g" => Link::Gap,
                _ => return None,
            },
            first_write: Some(number(first_write, 10)?).filter(|second| *second != 0).map(Seconds::new),
            time: Seconds::new(number(time, 10)?),
            until_ms: Millis::new(number(until_ms, 10)?),
            lease: Seconds::new(number(lease, 10)?),
            file_set: u32::from_str_radix(file_set, 16).ok()?,
            translation: Translation::default(),
        };
        let in_order =
            [point.first_write.unwrap_or_default(), point.time, point.until(), Seconds::LAST].is_sorted();
        (in_order && point.id.timeline > 0 && point.id.epoch > 0 && point.name() == name).then_some(point)
    }
}
