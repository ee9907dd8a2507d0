//! The interface through which the commit path uses the segment manager.
//!
//! ```text
//!  commit path                               segment manager
//!   owns it    want, watch, started  ------>  notes the work to do
//!              check, once a second  ------>  looks whether the log's files are in their places, and whether the other directory is well
//!   runs it    has_work, work, rest  ------>  does it, and hands over the requested segment
//!   goes on    fail_over             ------>  makes a segment in the other directory, when the disk of this one fails or hangs
//!              take_return           ------>  the log is in its first directory again, so the next block begins a segment
//!   gives up   hold_room             ------>  makes no segment meanwhile
//!              make_room, take_back  ------>  frees files, where prepared space does not hold
//!              give_up               ------>  frees segments that are too small for a batch
//!   publishes  Progress              ------>  the progress of commits, while a file is filled beside them
//! ```
//!
//! The manager never calls back: the commit path runs it, in a thread started for that, or on the caller's thread if
//! the log has no threads. So the commit path holds the manager, and nothing holds the commit path.

use std::fmt;
use std::sync::Arc;

use super::{Segment, SpacePool, Tip};
use crate::error::Result;
use crate::lsn::Lsn;
use crate::util::sync::MutexGuard;

/// The segment manager, as the commit path sees it.
pub(crate) trait SegmentSource: fmt::Debug + Send + Sync {
    /// Requests the segment that begins at `first_lsn`, from this pool of space; [`SegmentSource::work`] hands it over.
    fn request(&self, first_lsn: Lsn, pool: SpacePool);

    /// The first block of `segment` is durable, and with it the end of its predecessor. Called before this becomes
    /// visible to anyone.
    fn started(&self, segment: &Arc<Segment>, predecessor: Tip);

    /// No segment is made while this is held, so that none takes the room that is made for a block. Waits for the one that is being made.
    fn pause_preallocation(&self) -> MutexGuard<'_, ()>;

    /// A write to a segment found the disk full, although its space had been prepared. Gives up what the log keeps beside
    /// its records. Returns whether there was anything: then the write may succeed now.
    fn reclaim_space(&self) -> bool;

    /// A segment in the other directory, if the log has one: for what was to go into `left` from `first_lsn` on.
    fn fail_over(&self, left: &Arc<Segment>, first_lsn: Lsn) -> Option<Result<Arc<Segment>>> {
        let _ = (left, first_lsn);
        None
    }

    /// Whether one of two directories is not well: then they are [checked](SegmentSource::request_file_check) also while nothing is written.
    fn is_degraded(&self) -> bool {
        false
    }

    /// Whether the log has returned to its first directory since this was last asked: no other block is to go into the segments at hand.
    fn take_failback(&self) -> bool {
        false
    }

    /// Takes back a segment that was handed over and has no block.
    fn discard(&self, segment: Arc<Segment>);

    /// The same for several, newest first, before the next segment is made. Only notes it, so it may be called under the commit lock.
    fn discard_later(&self, segments: Vec<Arc<Segment>>);

    /// Announces work: a thread in [`SegmentSource::wait_for_work`] must notice if that work hangs.
    fn watch_for_stalls(&self);

    /// Has it checked, when there is time, that the log's files are in their places.
    fn request_file_check(&self);

    /// Whether there is something to do.
    fn has_work(&self) -> bool;

    /// Does the next piece of work. The requested segment, or the error if it could not be made, is passed to
    /// `offer`.
    ///
    /// # Errors
    /// A file of the log is gone: nothing more may be acknowledged.
    fn work(&self, offer: &dyn Fn(Result<Arc<Segment>>)) -> Result<()>;

    /// Sleeps until there is something to do, or until a hanging call may have to be reported. `false` when
    /// everything is done and nothing more will come.
    fn wait_for_work(&self) -> bool;

    /// No more work will come. What was already requested is done at full speed.
    fn stop(&self);
}
