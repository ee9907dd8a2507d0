//! Retention policy: which records of a stream have expired.
//!
//! # Timestamps in the future
//!
//! After the clock was ahead, some records have a timestamp that will not expire for years. It
//! cannot be corrected: the log looks the same when the timestamps are right and the clock is now
//! behind.
//!
//! So a trim that finds such records stores a *clock mark*: "at time t, the entries below index i
//! existed". Once t has expired, so have those entries. A mark applies only to entries whose
//! timestamp is still in the future, so one that was made under a slow clock has no effect after
//! the clock is corrected.

use std::time::{Duration, SystemTime};

use super::stream::Stream;
use crate::groups::types::stream_owner::{METADATA, VALUE};
use crate::groups::{Cutoffs, GroupLog, Position, Result, Sizes};
use crate::util::clock::{seconds, time_of};

/// A stream gets at most this many clock marks (see `Mark`) per retention period, which bounds how
/// late its records with future timestamps expire.
const MARKS_PER_PERIOD: u32 = 16;

/// The retention policy of a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Keep {
    time: Option<Duration>,
    bytes: Option<u64>,
}

impl Keep {
    /// Keeps everything.
    #[must_use]
    pub const fn all() -> Self {
        Keep { time: None, bytes: None }
    }

    /// Drops records that are older than `time`.
    #[must_use]
    pub const fn for_at_most(mut self, time: Duration) -> Self {
        self.time = Some(time);
        self
    }

    /// Keeps only the newest records that take about `bytes` in the log, and at most one segment
    /// more.
    ///
    /// The size includes the records' framing, so their payloads can add up to less than `bytes`.
    /// [`Keep::for_at_most`] drops old records even if less than `bytes` then remains. A replicated
    /// stream counts its messages differently, as `Stream::trim` of `seawall-replica` says.
    #[must_use]
    pub const fn about(mut self, bytes: u64) -> Self {
        self.bytes = Some(bytes);
        self
    }

    /// The argument of [`Keep::for_at_most`].
    #[doc(hidden)]
    #[must_use]
    pub const fn time(&self) -> Option<Duration> {
        self.time
    }

    /// The argument of [`Keep::about`].
    #[doc(hidden)]
    #[must_use]
    pub const fn bytes(&self) -> Option<u64> {
        self.bytes
    }
}

/// A clock mark: the entries below `end` existed at `time`, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Mark {
    end: u64,
    time: u32,
}

fn decode_marks(bytes: &[u8]) -> Vec<Mark> {
    let mark = |bytes: &[u8]| {
        let (end, time) = bytes.split_first_chunk()?;
        Some(Mark { end: u64::from_le_bytes(*end), time: u32::from_le_bytes(*time.first_chunk()?) })
    };
    bytes.chunks(12).filter_map(mark).collect()
}

fn encode_marks(marks: &[Mark]) -> Vec<u8> {
    marks.iter().flat_map(|mark| mark.end.to_le_bytes().into_iter().chain(mark.time.to_le_bytes())).collect()
}

/// The changes that retention requires of one stream.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// The last entry to drop.
    pub(super) last_expired: Option<Position>,
    /// The stream's new clock marks (see `Mark`), encoded, if they have changed. Empty if none is
    /// left.
    pub(super) marks: Option<Vec<u8>>,
}

/// Applies policies to the streams of a log. Work that depends only on the log is done once.
pub(super) struct Planner<'a> {
    log: &'a GroupLog,
    now: SystemTime,
    /// `None` until a stream has a retention period.
    cutoffs: Option<Cutoffs>,
    sizes: Sizes<'a>,
    has_marks: bool,
}

impl<'a> Planner<'a> {
    pub(super) fn new(log: &'a GroupLog) -> Self {
        let has_marks = !log.named_with_prefix(&[METADATA]).is_empty();
        Planner { log, now: log.wal().now(), cutoffs: None, sizes: Sizes::of(log.wal()), has_marks }
    }

    pub(super) fn plan(&mut self, stream: &Stream, keep: Keep) -> Result<Plan> {
        let group = stream.group();
        let by_size = keep.bytes.map_or(Ok(0), |bytes| group.find_size(&mut self.sizes, bytes))?;
        let (first, marks) = match keep.time {
            Some(period) => self.by_time(stream, period, by_size)?,
            None => (by_size, None),
        };
        let contents = group.read()?;
        let last = first.checked_sub(1).filter(|last| *last >= contents.first_index());
        let last_expired = last.and_then(|index| Some(Position { index, term: contents.term(index)? }));
        Ok(Plan { last_expired, marks })
    }

    /// The first entry to keep, which is at least `at_least`, and the clock marks if they changed.
    fn by_time(
        &mut self,
        stream: &Stream,
        period: Duration,
        at_least: u64,
    ) -> Result<(u64, Option<Vec<u8>>)> {
        let Some(time) = self.now.checked_sub(period) else {
            return Ok((at_least, None));
        };
        let group = stream.group();
        let stored = self.marks_of(stream);
        let cutoffs = match &mut self.cutoffs {
            Some(cutoffs) => cutoffs,
            none => none.insert(Cutoffs::of(self.log.wal())?),
        };
        let cutoff = cutoffs.at(time)?;
        let expired =
            stored.iter().filter(|mark| time_of(mark.time).is_some_and(|time| cutoff.is_after(time)));
        let old_below = expired.map(|mark| mark.end).max().unwrap_or(0);
        // Entries that are not durable yet never count as expired.
        let end = group.durable_end()?;
        let first = cutoff.first_kept(group, end, old_below)?.max(at_least);

        // Read the clock after `end`, so that a new clock mark ("the entries below `end` existed at
        // `now`") is true.
        let is_future = cutoff.has_future_times(group, first..end)?;
        let now = seconds(if is_future || !stored.is_empty() { self.log.wal().now() } else { self.now });
        // Drop the clock marks that cover no retained entry, and those whose own time is in the
        // future, because the clock was ahead when they were made.
        let mut marks: Vec<Mark> =
            stored.iter().copied().filter(|m| m.end > first && m.time <= now).collect();
        let spacing = (period / MARKS_PER_PERIOD).as_secs().max(1);
        let is_due = |last: &Mark| last.end < end && u64::from(now - last.time) >= spacing;
        if is_future && marks.last().is_none_or(is_due) {
            marks.push(Mark { end, time: now });
        }
        Ok((first, (marks != stored).then(|| encode_marks(&marks))))
    }

    fn marks_of(&self, stream: &Stream) -> Vec<Mark> {
        let stored = || {
            let group = self.log.named(&stream.owner().clock_marks_key()).pop()?;
            let marks = decode_marks(group.read().ok()?.state().get(VALUE)?.1);
            Some(marks)
        };
        self.has_marks.then(stored).flatten().unwrap_or_default()
    }
}
