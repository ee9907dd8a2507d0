//! Chooses the active directory when one of the two is full.
//!
//! The log frees space with the reserve of the active directory only. So it leaves a full directory
//! for one that has the space for a segment and a whole reserve, or for a larger reserve than its
//! own. A purge frees segments in both directories, and each reserve takes what is freed beside it.

use std::io::ErrorKind;

use crate::error::{Error, Result};
use crate::format::DATA_START;
use crate::io::Side;
use crate::wal::manager::SegmentManager;
use crate::wal::manager::disk_full::unless_full;
use crate::wal::segment::{RESERVE_FILE, size_of};

impl SegmentManager {
    /// Calls `refill`, and again in the inactive directory if the reserve cannot grow in the active
    /// one.
    pub(in crate::wal::manager) fn refill_in_either_dir(
        &self,
        refill: impl Fn() -> Result<()>,
    ) -> Result<()> {
        let side = self.dirs.active();
        let refilled = refill();
        // Snapshot files need the primary's reserve even while the standby has space.
        if refilled.as_ref().is_err_and(Error::is_full) || self.is_inactive_primary_full() {
            self.top_up_reserve(side.other());
        }
        match refilled {
            Err(e) if e.is_full() => self.leave_full_dir(side, refill).ok_or(e),
            refilled => refilled,
        }
    }

    /// Whether the log is on the standby, and the primary's reserve waits for space.
    pub(crate) fn is_inactive_primary_full(&self) -> bool {
        self.dirs.active() == Side::Standby && self.reserve.lacks_space_at(Side::Primary)
    }

    fn top_up_reserve(&self, inactive: Side) {
        let is_usable = self.dirs.pair().is_some_and(|pair| !pair.is_stalled(inactive));
        // A standby that was never used needs no reserve, and may share the primary's volume.
        let was_used = || inactive == Side::Primary || size_of(&self.dirs.at(inactive), RESERVE_FILE) > 0;
        if is_usable && was_used() {
            self.errors.record(&unless_full(self.reserve.top_up(inactive, &self.monitor.background)));
        } else if inactive == Side::Standby {
            // The primary's reserve must not rely on it.
            self.reserve.forget_standby();
        }
    }

    /// Repeats an `attempt` that found `side` full in the inactive directory, if that has better
    /// space. Returns its result if it succeeds there.
    pub(super) fn leave_full_dir<T>(&self, side: Side, attempt: impl FnOnce() -> Result<T>) -> Option<T> {
        let pair = self.dirs.pair()?;
        let other = side.other();
        if pair.is_stalled(other) || !self.has_better_space(other) {
            return None;
        }
        // The first attempt has used up the recycled files, so the switch needs no preparation.
        pair.fail_over_from(side);
        let second = attempt();
        // The attempt can fail despite free space, because of a quota or a broken disk.
        let is_worse = |e: &Error| {
            !e.is_full() || self.reserve.usable_size_at(side) >= self.reserve.usable_size_at(other)
        };
        let should_return = !pair.is_stalled(side) && second.as_ref().is_err_and(is_worse);
        if should_return {
            pair.fail_over_from(other);
        } else {
            // Only a switch that lasts is announced. That repeats the deferred footers, each of
            // which reads its segment, and refills the reserve again.
            self.announce_failover(pair, side);
        }
        second.ok()
    }

    /// Whether the log should try `other`, because the opposite directory is full.
    fn has_better_space(&self, other: Side) -> bool {
        let free = match self.dirs.at(other).free_space() {
            Ok(free) => free,
            // Only an attempt can tell, which must not wait for a disk that has just stalled.
            Err(e) => return e.kind() != ErrorKind::TimedOut,
        };
        let space = free.saturating_add(self.reserve.usable_size_at(other));
        let level = self.reserve.usable_size_at(other.other());
        let target = self.reserve.target();
        if level < target {
            return space > level;
        }
        let segment = self.options.first_size.min(DATA_START + self.options.capacity);
        space >= target + segment
    }
}
