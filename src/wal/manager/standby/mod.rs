//! A log with a standby: which of the two directories segments are made in.
//!
//! ```text
//!               a call fails or hangs, or there is no room
//!  first directory ------------------------------------> standby
//!         ^                                                 |
//!         +-------- after it was well for `return_after` ---+
//! ```
//!
//! Nothing here waits for a disk that hangs: each call returns in time ([`Pair`]). What cannot be done there is left for later, or for the next open.
//!
//! **Invariant.** The segments of the log have rising numbers. So what was prepared before a segment that was made in a failover is given up, and
//! nothing is written to it any more.

pub(super) mod probe;
pub(super) mod timed_read;

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use super::segment_manager::SegmentManager;
use crate::error::{Error, Result, StandbyProblem};
use crate::io::{Disk, Pair, Side, StandbyDir, extend_timeouts};
use crate::lsn::{Lsn, SegmentId};
use crate::util::trace::event;
use crate::wal::segment::{Plan, Segment};

impl SegmentManager {
    /// The two directories of the log, if it has a standby.
    pub(super) fn pair(&self) -> Option<&Pair> {
        self.dirs.pair()
    }

    /// Names a second directory, which has no log, in the superblock of this one, which has no other.
    pub(crate) fn name_standby(&self, standby: &Arc<dyn Disk>) -> Result<()> {
        self.forget_idle_standby();
        self.superblock.lock().join(&self.disk, standby)
    }

    /// Takes back what [`SegmentManager::name_standby`] may have written before it failed. After an error here, the next change of the superblock does that.
    pub(crate) fn forget_standby(&self) -> Result<()> {
        self.superblock.lock().part()
    }

    /// The log has one directory from now on, also after an error: then the superblock may still name the other one, until this is called again.
    ///
    /// # Errors
    /// [`Error::Standby`] if the log needs what is in the other one. Then both stay.
    pub(crate) fn remove_standby(&self, pair: &Pair) -> Result<Option<StandbyDir>> {
        // No segment is being made there now, and none is named before this is done.
        let _room = self.room.lock();
        let mut superblock = self.superblock.lock();
        let left = match self.pair() {
            Some(_) => {
                let is_needed = self.is_in(pair, Side::Standby);
                let left = if is_needed { None } else { pair.take_second() };
                Some(left.ok_or_else(|| pair.refuse(StandbyProblem::InUse))?)
            }
            None => None,
        };
        self.forget_idle_standby();
        let [_, reserve] = &self.reserves;
        reserve.store(0, Ordering::Relaxed);
        superblock.part()?;
        Ok(left)
    }

    /// Whether a segment of the log is in this directory, or one that is ready for it or was. An open looks for all of them.
    fn is_in(&self, pair: &Pair, side: Side) -> bool {
        let is_there = |segment: &Arc<Segment>| pair.side_of(&segment.path) == side;
        // In this order: a segment that starts meanwhile goes from the first place to the second.
        let ready = self.ready.lock();
        let is_ready = ready.files().chain(&ready.left).any(is_there);
        drop(ready);
        is_ready || self.table.all().iter().any(is_there)
    }

    /// All directories of the log.
    pub(super) fn directories(&self) -> Vec<Arc<dyn Disk>> {
        match self.pair() {
            Some(pair) => Side::BOTH.map(|side| pair.at(side)).to_vec(),
            None => vec![Arc::clone(&self.disk)],
        }
    }

    /// The directory that new files are made in.
    pub(super) fn here(&self) -> Arc<dyn Disk> {
        self.reserve_here().0
    }

    /// The same, with the bytes in its reserve: each directory has one.
    pub(super) fn reserve_here(&self) -> (Arc<dyn Disk>, &AtomicU64) {
        let [first, second] = &self.reserves;
        match self.pair().map(|pair| (pair, pair.here())) {
            Some((pair, Side::Standby)) => (pair.at(Side::Standby), second),
            Some((pair, Side::Primary)) => (pair.at(Side::Primary), first),
            None => (Arc::clone(&self.disk), first),
        }
    }

    /// Makes a segment for what was to go into `left` from `first_lsn` on, in the other directory if that is possible. `None` if there is none.
    pub(super) fn fail_over_from(&self, left: &Arc<Segment>, first_lsn: Lsn) -> Option<Result<Arc<Segment>>> {
        let pair = self.pair()?;
        let side = pair.side_of(&left.path);
        if !pair.hangs(side.other()) {
            self.leave(pair, side);
        }
        self.ready.lock().is_urgent = true;
        self.progress.set_hurry(true);
        let id = self.jobs.lock().take_id();
        Some(self.in_either(id, Patience::UntilOneAnswers, |id| self.make_in_place_of(left, id, first_lsn)))
    }

    fn make_in_place_of(&self, left: &Arc<Segment>, id: SegmentId, first_lsn: Lsn) -> Result<Arc<Segment>> {
        let capacity = left.limit().since(first_lsn);
        // A commit waits for it.
        let plan = Plan { id, first_lsn, fill: false, ..self.plan(capacity, left.pool) };
        let segment = Arc::new(self.prepare_new(&plan)?);
        if !self.note_prepared(&segment) {
            let id = self.jobs.lock().take_id();
            return self.make_in_place_of(left, id, first_lsn);
        }
        segment.date(left.newest_time());
        for id in [left.id(), segment.id()] {
            self.summarizer.iter().for_each(|summarizer| summarizer.changes_places(id));
        }
        self.name_ready(&segment).inspect_err(|_| {
            // It may be named nevertheless.
            self.ready.lock().left.push(Arc::clone(&segment));
        })?;
        self.counters.segments_prepared.add(1);
        let is_unused = self.ready.lock().named.iter().any(|ready| ready.id() == left.id());
        if is_unused {
            self.note(&self.give_up_segment(left));
        }
        Ok(segment)
    }

    /// From now on segments are made in the other directory, if that is not so already.
    fn leave(&self, pair: &Pair, side: Side) {
        let before = pair.here();
        pair.leave(side);
        if pair.here() != before {
            self.counters.failovers.add(1);
            event!(
                warn,
                left = pair.at(side).path().display().to_string(),
                "the log goes on in its other directory"
            );
            self.begin_here();
        }
    }

    /// Goes back to the first directory if it is time. Returns whether it did.
    pub(super) fn try_return(&self) -> bool {
        let Some(pair) = self.pair().filter(|pair| pair.try_return()) else { return false };
        event!(info, dir = pair.path().display().to_string(), "the log returns to its first directory");
        self.begin_here();
        true
    }

    /// Only the files of this directory are used again: a call that was given up may still write to the others.
    fn begin_here(&self) {
        self.monitor.note_directory_change(self.here().path());
        let spares = self.spares.lock().give_up();
        self.surplus.lock().extend(spares);
        let mut jobs = self.jobs.lock();
        let put_off = std::mem::take(&mut jobs.put_off);
        jobs.queue.extend(put_off);
    }

    /// Whether the file of a released segment can start another generation here.
    pub(super) fn is_here(&self, segment: &Segment) -> bool {
        self.pair().is_none_or(|pair| {
            let side = pair.side_of(&segment.path);
            side == pair.here() && !pair.hangs(side)
        })
    }

    /// Whether the standby has no segment of the log.
    pub(super) fn standby_is_unused(&self) -> bool {
        self.pair().is_some_and(|pair| pair.here() == Side::Primary && !self.is_in(pair, Side::Standby))
    }

    /// Makes a segment, in the other directory if it cannot be done in this one. Waits while both disks hang, and with [`Patience`]
    /// while one does.
    pub(super) fn in_either<T>(
        &self,
        mut id: SegmentId,
        patience: Patience,
        make: impl Fn(SegmentId) -> Result<T>,
    ) -> Result<T> {
        let hangs = |e: &Error| e.io_kind() == Some(ErrorKind::TimedOut);
        loop {
            // Somebody else may go to the other directory meanwhile.
            let here = self.dirs.active();
            let begun = Instant::now();
            let made = make(id);
            let (Err(why), Some(pair)) = (&made, self.pair()) else { return made };
            id = self.jobs.lock().take_id();
            let mut why_not_there = None;
            if !pair.hangs(here.other()) {
                self.leave(pair, here);
                match make(id) {
                    Err(e) => why_not_there = Some(e),
                    second => return second,
                }
                id = self.jobs.lock().take_id();
            }
            let hung_there = why_not_there.as_ref().map(hangs);
            let is_worth_waiting = match patience {
                Patience::None => hangs(why) && hung_there != Some(false),
                // A call that was given up may have returned since.
                Patience::UntilOneAnswers => {
                    hangs(why) || hung_there == Some(true) || Side::BOTH.iter().any(|side| pair.hangs(*side))
                }
            };
            // Nothing more is written in a log that has failed, and its close waits for this thread.
            if !is_worth_waiting || self.monitor.poisoned().is_some() {
                // Why a disk failed says more than that the other one hangs.
                return why_not_there.filter(|_| hangs(why)).map_or(made, Err);
            }
            // Otherwise no call was made: both disks still hang in earlier ones.
            if begun.elapsed() >= pair.limit() {
                extend_timeouts();
            }
            pair.wait();
            // Each attempt may have left a file.
            self.note(&self.remove_surplus(&self.monitor.background));
        }
    }
}

/// What to do when one disk hangs and the other one fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Patience {
    /// The failure is an answer: the disk may be full, and somebody who frees space must not wait.
    None,
    /// What has its place in the log cannot be refused any more: only when both disks have failed.
    UntilOneAnswers,
}
