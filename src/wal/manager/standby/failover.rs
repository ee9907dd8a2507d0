//! Switches the active directory, and replaces a segment whose disk has failed.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Instant;

use crate::error::{Error, Result};
use crate::io::{Disk as _, Pair, Side, extend_timeouts};
use crate::lsn::{Lsn, SegmentId};
use crate::util::trace::event;
use crate::wal::manager::SegmentManager;
use crate::wal::segment::{Plan, Segment};

/// How long [`SegmentManager::with_failover`] keeps retrying.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::wal::manager) enum Retry {
    /// Return the error if one disk stalls and the other fails. The failing disk may be full, and a
    /// caller that could free space must not be blocked.
    WhileBothStall,
    /// The batch already has an LSN and cannot be rejected. Retry unless both disks have failed.
    WhileEitherStalls,
}

impl SegmentManager {
    /// Creates a segment that replaces `failed` from `first_lsn` on, on the other disk if possible.
    /// Returns `None` if the log has no standby.
    pub(in crate::wal::manager) fn replace_segment(
        &self,
        failed: &Arc<Segment>,
        first_lsn: Lsn,
    ) -> Option<Result<Arc<Segment>>> {
        let pair = self.dirs.pair()?;
        let side = pair.side_of(&failed.path);
        if !pair.is_stalled(side.other()) {
            self.fail_over_from(pair, side);
        }
        self.preallocator.mark_urgent();
        self.progress.set_urgent(true);
        let create = |id| self.create_replacement(failed, id, first_lsn);
        Some(self.with_failover(self.jobs.next_id(), Retry::WhileEitherStalls, create))
    }

    fn create_replacement(
        &self,
        failed: &Arc<Segment>,
        mut id: SegmentId,
        first_lsn: Lsn,
    ) -> Result<Arc<Segment>> {
        let capacity = failed.limit().since(first_lsn);
        let segment = loop {
            // No zero-fill, because a commit is waiting.
            let plan = Plan { id, first_lsn, fill: false, ..self.plan(capacity, failed.pool) };
            let segment = Arc::new(self.create_new_file(&plan)?);
            if self.append_to_chain(&segment) {
                break segment;
            }
            id = self.jobs.next_id();
        };
        segment.date(failed.newest_time());
        for id in [failed.id(), segment.id()] {
            self.summarizer.iter().for_each(|summarizer| summarizer.segment_moved(id));
        }
        // A superblock update that reports an error may still have reached the disk.
        self.record_prepared(&segment).inspect_err(|_| self.preallocator.retain(&segment))?;
        self.counters.segments_prepared.add(1);
        if self.preallocator.is_recorded(failed.id()) {
            // The failed segment never had a durable block.
            self.errors.record(&self.discard_segment(failed));
        }
        Ok(segment)
    }

    /// Fails over from `side` (the primary or the standby), unless the log has left it already.
    fn fail_over_from(&self, pair: &Pair, side: Side) {
        let before = pair.active();
        pair.fail_over_from(side);
        if pair.active() != before {
            self.announce_failover(pair, side);
        }
    }

    /// Counts and reports that the log has switched away from `left`.
    pub(super) fn announce_failover(&self, pair: &Pair, left: Side) {
        self.counters.failovers.add(1);
        event!(
            warn,
            left = pair.at(left).path().display().to_string(),
            "the log switched to the other of its directories"
        );
        self.on_directory_change();
    }

    /// Fails back to the primary if it has been healthy for long enough. Returns whether it did.
    pub(in crate::wal::manager) fn try_fail_back(&self) -> bool {
        let Some(pair) = self.dirs.pair().filter(|pair| pair.try_fail_back()) else { return false };
        event!(info, dir = pair.path().display().to_string(), "the log failed back to its primary directory");
        self.on_directory_change();
        true
    }

    fn on_directory_change(&self) {
        self.monitor.note_directory_change(self.dirs.active_disk().path());
        // Files on the previous disk must not be reused: an abandoned call may still write to them.
        self.recycler.drain_pool();
        self.jobs.retry_all_deferred();
    }

    /// Calls `create`, and if that fails, fails over and calls it again. Each attempt gets a new
    /// segment id. While disks stall, `retry` decides whether to wait and start over.
    pub(in crate::wal::manager) fn with_failover<T>(
        &self,
        mut id: SegmentId,
        retry: Retry,
        create: impl Fn(SegmentId) -> Result<T>,
    ) -> Result<T> {
        let timed_out = |e: &Error| e.io_kind() == Some(ErrorKind::TimedOut);
        loop {
            // Read the active side before the attempt: another thread may fail over during the
            // attempt.
            let side = self.dirs.active();
            let begun = Instant::now();
            let first = create(id);
            let (Err(first_error), Some(pair)) = (&first, self.dirs.pair()) else { return first };
            id = self.jobs.next_id();
            if first_error.is_full() && retry == Retry::WhileBothStall {
                return self.leave_full_dir(side, || create(id)).map_or(first, Ok);
            }
            let mut second_error = None;
            if !pair.is_stalled(side.other()) {
                self.fail_over_from(pair, side);
                match create(id) {
                    Err(e) => second_error = Some(e),
                    second => return second,
                }
                id = self.jobs.next_id();
            }
            let second_timed_out = second_error.as_ref().map(timed_out);
            let should_retry = match retry {
                Retry::WhileBothStall => timed_out(first_error) && second_timed_out != Some(false),
                // `is_stalled` alone is not enough: a call that timed out may have returned since,
                // so check the errors too.
                Retry::WhileEitherStalls => {
                    timed_out(first_error)
                        || second_timed_out == Some(true)
                        || Side::BOTH.iter().any(|side| pair.is_stalled(*side))
                }
            };
            // A poisoned log writes nothing more, and its close is waiting for this thread.
            if !should_retry || self.monitor.poisoned().is_some() {
                // One disk's error is more informative than the other disk's timeout.
                return second_error.filter(|_| timed_out(first_error)).map_or(first, Err);
            }
            // A quick failure means that no call was issued: both disks are stuck in earlier calls.
            if begun.elapsed() >= pair.timeout() {
                extend_timeouts();
            }
            pair.pause_before_retry();
            // Each attempt may have left a file behind.
            self.errors.record(&self.recycler.delete_obsolete(&self.monitor.background));
        }
    }
}
