//! Lookup of a group's entries by time and by size, for retention.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use super::error::{Error, Result};
use super::group::Group;
use super::index::Accuracy;
use super::purge::space::account;
use crate::{Error as LogError, Lsn};

impl Group {
    /// The first durable entry that was appended at or after `time`. Times have a resolution of one
    /// second, and the result errs towards earlier entries: see
    /// [`Wal::find_time`](crate::Wal::find_time). Relocation preserves an entry's time.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`]; [`Error::Log`] when an entry cannot be read.
    pub fn find_time(&self, time: SystemTime) -> Result<Option<u64>> {
        let Some(since) = self.shared().store().wal.find_time(time)? else { return Ok(None) };
        let indexes = self.indexes()?;
        let (mut lo, mut hi) = (indexes.start, indexes.end);
        while lo < hi {
            let middle = lo + (hi - lo) / 2;
            let is_since = match self.dated(middle)? {
                None => false,
                Some(Dated { date: Some(date), .. }) => date + Duration::from_secs(1) > time,
                Some(Dated { lsn, date: None }) => lsn >= since,
            };
            if is_since {
                hi = middle;
            } else {
                lo = middle + 1;
            }
        }
        Ok(Some(lo).filter(|index| *index < indexes.end))
    }

    /// The time at which this entry was appended, to the second. `None` if the entry does not exist
    /// or is not yet durable, if its block header is corrupt, or if the log's format stores no
    /// times.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`]; [`Error::Log`] when the entry cannot be read.
    pub fn time_of(&self, index: u64) -> Result<Option<SystemTime>> {
        let wal = &self.shared().store().wal;
        match self.dated(index)? {
            Some(Dated { date, .. }) if date.is_some() => Ok(date),
            Some(Dated { lsn, .. }) if lsn < wal.durable_lsn() => Ok(wal.time_of(lsn)?),
            _ => Ok(None),
        }
    }

    /// The first index of the shortest suffix that occupies at least `bytes` in the log, rounded up
    /// by at most one segment. Returns the group's first index if the whole group is smaller.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn find_size(&self, bytes: u64) -> Result<u64> {
        drop(self.read()?);
        // Unreadable records count as zero bytes, so that the caller retains more rather than less.
        drop(account(&self.shared().store().wal, vec![Arc::clone(self.contents())], Accuracy::Exact));
        let contents = self.read()?;
        Ok(contents.positions.newest(bytes).unwrap_or_else(|| contents.first_index()))
    }

    /// The LSN and stored date of an entry; `None` if the entry does not exist.
    fn dated(&self, index: u64) -> Result<Option<Dated>> {
        loop {
            let Some(lsn) = self.read()?.positions.lsn(index) else { return Ok(None) };
            match self.shared().store().wal.date_in(lsn) {
                Ok(date) => return Ok(Some(Dated { lsn, date })),
                // The entry was relocated after the lookup. Retry at its new LSN.
                Err(LogError::Released { .. }) if self.read()?.positions.lsn(index) != Some(lsn) => {}
                Err(e) => return Err(Error::Log(e)),
            }
        }
    }
}

/// An entry's record, for time lookups.
struct Dated {
    lsn: Lsn,
    /// The original append time, if the entry has been relocated.
    date: Option<SystemTime>,
}
