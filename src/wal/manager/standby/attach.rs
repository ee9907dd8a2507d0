//! Updates the superblock when a standby is added to or removed from an open log.

use std::sync::Arc;

use crate::error::{Result, StandbyProblem};
use crate::io::{Disk, Pair, Side, StandbyDir};
use crate::wal::manager::SegmentManager;
use crate::wal::segment::Segment;

impl SegmentManager {
    /// Records `standby` in the superblock. That directory must hold no log, and this log must have
    /// no standby.
    pub(crate) fn record_standby(&self, standby: &Arc<dyn Disk>) -> Result<()> {
        self.standby.reset_probes();
        self.superblock.lock().join(self.dirs.disk(), standby)
    }

    /// Undoes whatever a failed [`SegmentManager::record_standby`] may have written. If this fails
    /// too, the next superblock update completes the rollback.
    pub(crate) fn roll_back_standby(&self) -> Result<()> {
        self.superblock.lock().part()
    }

    /// Detaches the standby and returns it, so that the caller can delete its files.
    ///
    /// # Errors
    /// [`Error::Standby`](crate::Error::Standby) if the log still needs the standby, which then
    /// stays attached. After any other error the standby is detached, but the superblock may still
    /// record it until this is called again.
    pub(crate) fn detach_standby(&self, pair: &Pair) -> Result<Option<StandbyDir>> {
        // With these locks, no segment is prepared in the background and none can be recorded.
        let _exclusive = self.preallocator.exclusive();
        let mut superblock = self.superblock.lock();
        let detached = match self.dirs.pair() {
            Some(_) => {
                let detached = if self.has_segments_on_standby(pair) { None } else { pair.detach_standby() };
                Some(detached.ok_or_else(|| pair.refuse(StandbyProblem::InUse))?)
            }
            None => None,
        };
        self.standby.reset_probes();
        self.reserve.forget_standby();
        superblock.part()?;
        Ok(detached)
    }

    /// Whether the log has a standby, and could be opened without it.
    pub(in crate::wal::manager) fn is_standby_unused(&self) -> bool {
        self.dirs
            .pair()
            .is_some_and(|pair| pair.active() == Side::Primary && !self.has_segments_on_standby(pair))
    }

    /// Whether the standby holds a segment that recovery would look for, including prepared ones.
    fn has_segments_on_standby(&self, pair: &Pair) -> bool {
        let is_on_standby = |segment: &Arc<Segment>| pair.side_of(&segment.path) == Side::Standby;
        // The order matters: a segment that gets its first durable block meanwhile moves from the
        // preallocator to the table, and would be missed if the table were checked first.
        self.preallocator.any(is_on_standby) || self.table.all().iter().any(is_on_standby)
    }
}
