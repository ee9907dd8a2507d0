//! The newest part of a group: what was appended since a time, and the last so many bytes.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use super::error::{Error, Result};
use super::group::Group;
use super::index::Accuracy;
use super::purge::space::account;
use crate::{Error as LogError, Lsn};

impl Group {
    /// The first entry that was appended at this time or later, if there is a durable one. Times are exact to the second and
    /// never too late: see [`Wal::find_time`](crate::Wal::find_time). A purge that writes an entry again keeps its time.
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

    /// When this entry was appended, to the second. `None` if there is no such entry, if it is not durable yet, where the header of
    /// its block is damaged, and in a log whose format has no times.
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

    /// The index from which on the entries take at least this many bytes of the log, and not much more: at most a segment. The
    /// first index if all of them take less.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn find_size(&self, bytes: u64) -> Result<u64> {
        drop(self.read()?);
        // What cannot be read counts as nothing: then more is kept.
        drop(account(&self.shared().store().wal, vec![Arc::clone(self.contents())], Accuracy::Exact));
        let contents = self.read()?;
        Ok(contents.positions.newest(bytes).unwrap_or_else(|| contents.first_index()))
    }

    /// Where an entry is; `None` if there is none.
    fn dated(&self, index: u64) -> Result<Option<Dated>> {
        loop {
            let Some(lsn) = self.read()?.positions.lsn(index) else { return Ok(None) };
            match self.shared().store().wal.date_in(lsn) {
                Ok(date) => return Ok(Some(Dated { lsn, date })),
                // It was written again elsewhere in the meantime.
                Err(LogError::Released { .. }) if self.read()?.positions.lsn(index) != Some(lsn) => {}
                Err(e) => return Err(Error::Log(e)),
            }
        }
    }
}

/// An entry's record.
struct Dated {
    lsn: Lsn,
    /// When it was first written, if it was written again since.
    date: Option<SystemTime>,
}
