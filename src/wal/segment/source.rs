//! The interface through which the commit path uses the segment manager.
//!
//! | purpose | methods |
//! |---|---|
//! | rotation | `request`, `request_oversized`, `started`, `note_idle`, `discard`, `discard_later` |
//! | running the manager | `has_work`, `work`, `wait_for_work`, `stop` |
//! | health checks | `watch_for_stalls`, `request_file_check`, `is_degraded` |
//! | durability evidence | `request_durable_mark` |
//! | a failed or stalled disk | `fail_over`, `save_last_block`, `take_failback` |
//! | a full disk | `pause_preallocation`, `reclaim_space` |
//!
//! The commit path also publishes its [`Progress`](super::Progress), which paces the zero-fill.
//!
//! The manager holds no reference to the commit path. The commit path owns the manager and runs it,
//! on a dedicated thread or, in a log without threads, on the caller's thread.

use std::fmt;
use std::sync::Arc;

use super::{Segment, SpacePool, Tip};
use crate::error::Result;
use crate::lsn::Lsn;
use crate::util::sync::MutexGuard;

/// The segment manager, as the commit path sees it.
pub(crate) trait SegmentSource: fmt::Debug + Send + Sync {
    /// Requests a segment that starts at `first_lsn` and takes its space from `pool`.
    /// [`SegmentSource::work`] delivers it.
    fn request(&self, first_lsn: Lsn, pool: SpacePool);

    /// Like [`SegmentSource::request`], for a segment that holds only one batch of `batch` bytes,
    /// which no ordinary segment can hold.
    fn request_oversized(&self, first_lsn: Lsn, batch: u64);

    /// Notes that the first block of `segment` is durable, which seals its predecessor. Called
    /// before the new durable LSN is published.
    fn started(&self, segment: &Arc<Segment>, predecessor: Tip);

    /// Notes that the log has fallen idle. This does no I/O, so the caller may hold the commit
    /// path's state lock.
    fn note_idle(&self) {}

    /// Waits for the segment that is being prepared, and blocks further ones until the guard is
    /// dropped, so that none of them takes the space that is being freed for a block.
    fn pause_preallocation(&self) -> MutexGuard<'_, ()>;

    /// Frees files that hold no records, after a write to preallocated space failed with `ENOSPC`.
    /// Returns whether anything was freed, in which case the write is worth retrying.
    fn reclaim_space(&self) -> bool;

    /// Whether no higher layer owns the log.
    fn is_plain(&self) -> bool {
        false
    }

    /// Whether the reserve has its full size. This does no I/O.
    fn is_reserve_whole(&self) -> bool {
        false
    }

    /// The free space that a whole reserve and a small ordinary segment need. This does no I/O.
    fn space_for_segment(&self) -> u64 {
        0
    }

    /// Queues an attempt to grow the reserve of a log that ends at `end`. This does no I/O.
    fn request_refill(&self, end: Lsn) {
        let _ = end;
    }

    /// Creates a segment on the other disk that replaces `failed` from `first_lsn` on. Returns
    /// `None` if the log has no standby.
    fn fail_over(&self, failed: &Arc<Segment>, first_lsn: Lsn) -> Option<Result<Arc<Segment>>> {
        let _ = (failed, first_lsn);
        None
    }

    /// Copies the durable block that ends at `tip` to the standby, after a failover that an I/O
    /// error caused. A failure is recorded, and does not stop the failover.
    fn save_last_block(&self, tip: Tip) {
        let _ = tip;
    }

    /// Whether the primary or the standby is unhealthy. If so, even an idle log keeps calling
    /// [`SegmentSource::request_file_check`].
    fn is_degraded(&self) -> bool {
        false
    }

    /// Whether the log has failed back to the primary since the last call. If so, no more blocks
    /// should go to the segments that the commit path holds.
    fn take_failback(&self) -> bool {
        false
    }

    /// Discards a segment that [`SegmentSource::work`] delivered and that has no block. This writes
    /// the superblock.
    fn discard(&self, segment: Arc<Segment>);

    /// Queues segments, newest first, to be discarded before the next one is prepared. This does no
    /// I/O, so the caller may hold the commit path's state lock.
    fn discard_later(&self, segments: Vec<Arc<Segment>>);

    /// Announces I/O on another thread, so that a thread in [`SegmentSource::wait_for_work`] wakes
    /// up in time to report a stall.
    fn watch_for_stalls(&self);

    /// Makes the next file check also record the durable LSN in the superblock. This does no I/O.
    fn request_durable_mark(&self) {}

    /// Requests a check that the log's files still exist, and a probe of the inactive directory.
    fn request_file_check(&self);

    /// Whether [`SegmentSource::work`] has anything to do.
    fn has_work(&self) -> bool;

    /// Does the next piece of work. If that is a requested segment, passes the segment or the error
    /// to `offer`.
    ///
    /// # Errors
    /// A file of the log is missing. The log must stop acknowledging writes.
    fn work(&self, offer: &dyn Fn(Result<Arc<Segment>>)) -> Result<()>;

    /// Sleeps until there is work or a stall may have to be reported. Returns `false` once the
    /// manager has been stopped and no work is left.
    fn wait_for_work(&self) -> bool;

    /// Announces that no more work will be requested. Pending work is finished without pacing.
    fn stop(&self);
}
