//! Record timestamps, and lookup of records by time.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::time::SystemTime;

use super::Wal;
use crate::error::{Error, Result};
use crate::format::WITH_TIMES;
use crate::lsn::Lsn;
use crate::util::clock::{seconds, time_of};
use crate::wal::inner::durable_end;
use crate::wal::segment::{Remains, Segment};

/// The timestamps of the log's segments, as they were when the index was made. It keeps the
/// segments' files allocated.
#[derive(Debug)]
pub(crate) struct TimeIndex {
    /// Oldest first.
    segments: Vec<SegmentTimes>,
    /// The results of the searches so far, by the segment's first LSN and the timestamp.
    found: HashMap<(Lsn, u32), Option<Lsn>>,
}

#[derive(Debug)]
struct SegmentTimes {
    segment: Arc<Segment>,
    end: Lsn,
    /// 0 if it is unknown.
    first: u32,
    last: u32,
    /// The highest `last` up to this segment. Unlike `last`, it never decreases along the log.
    latest: u32,
}

impl TimeIndex {
    /// See [`Wal::find_time`].
    pub(crate) fn find(&mut self, time: SystemTime) -> Result<Option<Lsn>> {
        let wanted = seconds(time);
        let older = self.segments.partition_point(|times| times.latest < wanted);
        for times in self.segments.iter().skip(older).filter(|times| times.last >= wanted) {
            // All times up to the segment's first have the same result.
            let wanted = if times.first == 0 || wanted <= times.first { 0 } else { wanted };
            let found = match self.found.entry((times.segment.first_lsn(), wanted)) {
                Entry::Occupied(known) => *known.get(),
                Entry::Vacant(new) => *new.insert(times.segment.first_since(wanted, times.end)?),
            };
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }
}

/// # Finding records by time
impl Wal {
    /// The first retained durable record written at or after `time`. Returns `None` if there is
    /// none, or if `time` is in the future. Reads only a few pages, regardless of the log's length.
    ///
    /// Timestamps have a resolution of one second. The result may be early but is never late:
    /// [`Wal::iter_from`] at that LSN returns every retained record written since `time`. If the
    /// clock was set back, later records keep the timestamp from before the jump until the log
    /// rotates to the next segment. A timestamp in the future is not trusted: that record counts as
    /// written just before the next record with a known time. The same holds for records written
    /// before the log had timestamps ([`Options::newest_format`](crate::Options::newest_format)).
    ///
    /// # Errors
    /// [`Error::Corruption`] when a block header fails its checksum; [`Error::Io`].
    pub fn find_time(&self, time: SystemTime) -> Result<Option<Lsn>> {
        self.time_index()?.find(time)
    }

    /// Prepares for many calls of [`Wal::find_time`], which has the same errors.
    pub(crate) fn time_index(&self) -> Result<TimeIndex> {
        self.log.opener.check()?;
        let now = self.log.clock().now();
        let durable = self.log.durable_lsn();
        let known = |time: u32| Some(time).filter(|time| (1..=now).contains(time));
        // Walk from newest to oldest. `later` is the next known timestamp, which stands in for an
        // unknown one.
        let mut segments = Vec::new();
        let mut later = now;
        for segment in self.log.table().all().into_iter().rev() {
            let end = durable_end(&segment, durable);
            if end <= segment.first_lsn() {
                continue;
            }
            let (first, last) = segment.times(end)?;
            let last = known(last).unwrap_or(later);
            segments.push(SegmentTimes { segment, end, first, last, latest: 0 });
            later = known(first).unwrap_or(later);
        }
        segments.reverse();
        let mut latest = 0;
        for times in &mut segments {
            latest = times.last.max(latest);
            times.latest = latest;
        }
        Ok(TimeIndex { segments, found: HashMap::new() })
    }

    /// The time at which the durable record at `lsn` was written, to the second. A record that a
    /// higher layer has relocated keeps its original time. Returns `None` if the time is unknown:
    /// in a format version without timestamps (see
    /// [`Options::newest_format`](crate::Options::newest_format)), or if the block's header is
    /// corrupt.
    ///
    /// # Errors
    /// As [`Wal::read`].
    pub fn time_of(&self, lsn: Lsn) -> Result<Option<SystemTime>> {
        self.log.opener.check()?;
        let durable = self.log.durable_lsn();
        let segment = self.log.table().find(lsn).ok_or_else(|| self.log.released(lsn))?;
        let end = durable_end(&segment, durable);
        if lsn >= end {
            return Err(Error::NotFound { lsn, next: durable });
        }
        let stored = segment.read_stored(lsn, end)?;
        Ok(time_of(stored.date.map_or_else(|| segment.time_at(lsn), Ok)?))
    }

    /// The current time on the log's clock: see [`Options::clock`](crate::Options::clock).
    #[must_use]
    #[doc(hidden)]
    pub fn now(&self) -> SystemTime {
        time_of(self.log.clock().now()).unwrap_or(SystemTime::UNIX_EPOCH)
    }

    /// Like [`Wal::now`], without rounding to seconds.
    #[must_use]
    #[doc(hidden)]
    pub fn precise_time(&self) -> SystemTime {
        self.log.clock().precise()
    }

    /// The original write time of the record at `lsn`, if it is a relocated record.
    ///
    /// # Errors
    /// As [`Wal::read`].
    pub(crate) fn date_in(&self, lsn: Lsn) -> Result<Option<SystemTime>> {
        let durable = self.log.durable_lsn();
        let segment = self.log.table().find(lsn).ok_or_else(|| self.log.released(lsn))?;
        // A purge waits until the records that it relocates are durable, so a record that is not
        // durable yet is not a relocated one.
        if lsn >= durable {
            return Ok(None);
        }
        Ok(segment.read_stored(lsn, durable_end(&segment, durable))?.date.and_then(time_of))
    }

    /// Like [`Wal::date_in`], for a record that fails its checksum. The result may be corrupt too.
    pub(crate) fn unverified_date(&self, lsn: Lsn) -> Option<SystemTime> {
        match self
            .segment_reader(self.log.table().find(lsn)?.id())
            .ok()?
            .remains(lsn, |label| label.is_some())
        {
            Remains::Intact(record) => record.date.and_then(time_of),
            Remains::Header(_, date) => time_of(date),
            Remains::Nothing => None,
        }
    }

    /// The current timestamp, for relocating a record whose original time is unknown. `None` if the
    /// log's format version has no timestamps.
    #[must_use]
    pub(crate) fn present(&self) -> Option<u32> {
        (self.log.segments.version() >= WITH_TIMES).then(|| self.log.clock().now())
    }
}
