//! [`Gap`]: history that the archive lacks.

use std::time::SystemTime;

use seawall::Lsn;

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
}
