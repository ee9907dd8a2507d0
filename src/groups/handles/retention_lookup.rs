//! Lookup of a group's entries by time and by size, for retention.
//!
//! Neither lookup fails on an unreadable record, so that one group's corruption cannot stop the
//! retention of any group. Both err towards keeping more.

use std::ops::Range;
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use super::group::Group;
use crate::groups::index::Accuracy;
use crate::groups::purge::space::Sizes;
use crate::groups::store::read::is_unreadable;
use crate::groups::types::error::{Error, Result};
use crate::util::clock::seconds;
use crate::wal::by_time::TimeIndex;
use crate::{Error as LogError, Lsn, Wal};

/// A timestamp is in the future if it is more than this far ahead of the clock. Entries that are
/// appended during a lookup are a little ahead of the clock reading that the lookup uses.
const SLACK: Duration = Duration::from_mins(1);

impl Group {
    /// The first durable entry that was appended at or after `time`. Times have a resolution of one
    /// second, and the result errs towards earlier entries: see
    /// [`Wal::find_time`](crate::Wal::find_time). Relocation preserves an entry's time, except in
    /// a log of Raft groups whose disk is full. An entry that is unreadable, or whose time is in
    /// the future, counts as appended just before the next one with a known time.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`]; [`Error::Log`] when the log is closed.
    pub fn find_time(&self, time: SystemTime) -> Result<Option<u64>> {
        let cutoff = Cutoffs::of(self.wal())?.at(time)?;
        let end = self.durable_end()?;
        if seconds(time) > seconds(cutoff.now) {
            return Ok(None);
        }
        let found = cutoff.first_kept(self, end, 0)?;
        // A concurrent purge may have removed the entry at `found`.
        Ok(Some(found.max(self.indexes()?.start)).filter(|index| *index < end))
    }

    /// The time at which this entry was appended, to the second. `None` if the entry does not exist
    /// or is not yet durable, if its block header is corrupt, or if the log's format stores no
    /// times.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`]; [`Error::Log`] when the entry cannot be read.
    pub fn time_of(&self, index: u64) -> Result<Option<SystemTime>> {
        self.wal().between_shrinks(|| match self.locate(index)? {
            None => Ok(None),
            Some((lsn, date)) => match date? {
                None if lsn < self.wal().durable_lsn() => Ok(self.wal().time_of(lsn)?),
                date => Ok(date),
            },
        })
    }

    /// The first index of the shortest suffix that occupies at least `bytes` in the log, rounded up
    /// by at most one segment. Returns the group's first index if the whole group is smaller.
    pub(crate) fn find_size(&self, sizes: &mut Sizes<'_>, bytes: u64) -> Result<u64> {
        // Ranges of entries whose size cannot be read count as empty, so that the caller retains
        // more.
        drop(sizes.of_group(self.contents(), Accuracy::Exact));
        let contents = self.read()?;
        Ok(contents.positions.newest(bytes).unwrap_or_else(|| contents.first_index()))
    }

    /// The LSN of an entry and, if it was relocated, its original append time. `None` if the entry
    /// does not exist.
    fn locate(&self, index: u64) -> Result<Option<(Lsn, crate::Result<Option<SystemTime>>)>> {
        loop {
            let Some(lsn) = self.read()?.positions.lsn(index) else { return Ok(None) };
            match self.wal().date_in(lsn) {
                // The entry was relocated after the lookup. Retry at its new LSN.
                Err(LogError::Released { .. }) if self.read()?.positions.lsn(index) != Some(lsn) => {}
                date => return Ok(Some((lsn, date))),
            }
        }
    }

    fn wal(&self) -> &Wal {
        &self.shared().store().wal
    }
}

/// Resolves any number of times against the log, which it examines only once.
#[derive(Debug)]
pub(crate) struct Cutoffs {
    now: SystemTime,
    durable: Lsn,
    /// `None` if a block header is unreadable.
    index: Option<TimeIndex>,
    /// The LSNs of each segment, and its last timestamp.
    ends: Vec<(Range<Lsn>, u32)>,
    future: Rc<[Range<Lsn>]>,
}

/// A time, resolved against the log once so that many groups can be searched for it.
#[derive(Debug)]
pub(crate) struct Cutoff {
    time: SystemTime,
    now: SystemTime,
    /// Every block below this LSN was written before `time`.
    since: Lsn,
    /// The segments that end with a timestamp in the future.
    future: Rc<[Range<Lsn>]>,
}

/// An entry's age relative to a [`Cutoff`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Age {
    Old,
    Young,
    /// The entry's block's timestamp is in the future, and no later block is known to be old.
    FutureBlock,
    /// The entry was relocated with a timestamp in the future.
    FutureDate,
    /// The entry is unreadable, or a tombstone (the placeholder for an unreadable entry).
    Unknown,
}

impl Cutoffs {
    pub(crate) fn of(wal: &Wal) -> Result<Cutoffs> {
        wal.opener().check()?;
        let now = wal.now();
        let durable = wal.durable_lsn();
        let last_time = |id| wal.last_time_of(id);
        let ends: Vec<_> = wal.segments().iter().map(|s| (s.first_lsn..s.end_lsn, last_time(s.id))).collect();
        let index = match wal.time_index() {
            Err(e) if is_unreadable(&e) => None,
            index => Some(index?),
        };
        let future = ends.iter().filter(|(_, last)| *last > seconds(now + SLACK));
        let future = future.map(|(lsns, _)| lsns.clone()).collect();
        Ok(Cutoffs { now, durable, index, ends, future })
    }

    pub(crate) fn at(&mut self, time: SystemTime) -> Result<Cutoff> {
        let since = match self.index.as_mut().map(|index| index.find(time)) {
            Some(Ok(since)) => since.unwrap_or(self.durable),
            Some(Err(e)) if !is_unreadable(&e) => return Err(e.into()),
            // A block header is unreadable. Fall back to whole segments.
            Some(Err(_)) | None => {
                let is_known = |last: u32| (1..=seconds(self.now)).contains(&last);
                let known = self.ends.iter().filter(|(_, last)| is_known(*last));
                known.take_while(|(_, last)| *last < seconds(time)).last().map_or(Lsn::ZERO, |(s, _)| s.end)
            }
        };
        Ok(Cutoff { time, now: self.now, since, future: Rc::clone(&self.future) })
    }
}

impl Cutoff {
    /// Whether a timestamp lies before the cutoff.
    pub(crate) fn is_after(&self, time: SystemTime) -> bool {
        seconds(time) < seconds(self.time)
    }

    /// The first index below `end` that is not known to be older than the cutoff; otherwise at
    /// least `end`. The caller knows that the entries below `old_below` are older, which is used
    /// for those whose own timestamp is in the future.
    pub(crate) fn first_kept(&self, group: &Group, end: u64, old_below: u64) -> Result<u64> {
        let mut lo = group.indexes()?.start;
        let mut hi = end;
        // Start with the first entry: in most calls for retention it has not expired, which ends
        // the search.
        let mut probe = lo;
        while lo < hi {
            // Entries are in order of time, so one of unknown age is old if a later one is.
            let mut old = None;
            for index in probe..hi {
                match self.age(group, index)? {
                    Age::Old => old = Some(index),
                    Age::FutureBlock | Age::FutureDate if index < old_below => old = Some(index),
                    Age::Young | Age::FutureBlock => {}
                    Age::FutureDate | Age::Unknown => continue,
                }
                break;
            }
            match old {
                Some(index) => lo = index + 1,
                None => hi = probe,
            }
            probe = lo + (hi - lo) / 2;
        }
        Ok(lo)
    }

    /// Whether the first or the last entry of `range` has a timestamp in the future.
    pub(crate) fn has_future_times(&self, group: &Group, range: Range<u64>) -> Result<bool> {
        let is_future =
            |index| Ok::<_, Error>(matches!(self.age(group, index)?, Age::FutureBlock | Age::FutureDate));
        if range.is_empty() {
            return Ok(false);
        }
        Ok(is_future(range.start)? || (!self.future.is_empty() && is_future(range.end - 1)?))
    }

    fn age(&self, group: &Group, index: u64) -> Result<Age> {
        group.wal().between_shrinks(|| self.age_at_present_lsn(group, index))
    }

    fn age_at_present_lsn(&self, group: &Group, index: u64) -> Result<Age> {
        // An entry that was purged during the search lies before the result.
        let Some((lsn, date)) = group.locate(index)? else { return Ok(Age::Old) };
        let is_future = |time: SystemTime| time > self.now + SLACK;
        Ok(match date {
            Ok(Some(date)) if !is_future(date) && self.is_after(date) => Age::Old,
            // A tombstone's date is only an upper bound, which may exceed those of later entries.
            Ok(Some(date)) if !is_future(date) && group.read()?.tombstone(index).is_some() => Age::Unknown,
            Ok(Some(date)) if !is_future(date) => Age::Young,
            Err(e) if !is_unreadable(&e) => return Err(e.into()),
            // A relocated entry's own timestamp can be later than its block's, if the clock was
            // behind during relocation. So check the entry's timestamp too.
            Err(LogError::Corruption(_)) => match group.wal().unverified_date(lsn) {
                Some(date) if is_future(date) => Age::FutureDate,
                date if lsn < self.since && date.is_none_or(|date| self.is_after(date)) => Age::Old,
                _ => Age::Unknown,
            },
            // The read error may be transient, or the LSN comes from a corrupt summary.
            Err(_) => Age::Unknown,
            _ if lsn < self.since => Age::Old,
            Ok(Some(_)) => Age::FutureDate,
            Ok(None) => {
                let may_be_future = self.future.iter().any(|lsns| lsns.contains(&lsn));
                let block_time = || group.wal().time_of(lsn).ok().flatten();
                if may_be_future && block_time().is_some_and(is_future) {
                    Age::FutureBlock
                } else {
                    Age::Young
                }
            }
        })
    }
}
