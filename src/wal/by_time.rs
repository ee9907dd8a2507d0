//! When something was written, and what was written since a time.

use std::time::SystemTime;

use super::Wal;
use crate::error::{Error, Result};
use crate::format::WITH_TIMES;
use crate::lsn::Lsn;
use crate::util::clock::{seconds, time_of};
use crate::wal::inner::durable_end;

impl Wal {
    /// The first durable record written at this time or later; `None` if there is none, and for a time that is yet to come. Reads a few
    /// pages, however long the log is.
    ///
    /// Times are exact to the second, and never too late: from the record on, [`Wal::iter_from`] gives everything that
    /// was written since. If the clock was set back, what follows counts as written when it was, until the log goes on in another segment. A time that
    /// lies in the future is not believed: the record counts as written just before the next one whose time is known. So do
    /// records from before the log had times ([`Options::newest_format`](crate::Options::newest_format)).
    ///
    /// # Errors
    /// [`Error::Corruption`] when the header of a block does not verify, [`Error::Io`].
    pub fn find_time(&self, time: SystemTime) -> Result<Option<Lsn>> {
        self.log.opener.check()?;
        let (wanted, now, durable) = (seconds(time), self.log.clock().now(), self.log.durable_lsn());
        let known = |time: u32| Some(time).filter(|time| (1..=now).contains(time));
        // The oldest segment that something was written to since, and whether its own times say so.
        let (mut found, mut later) = (None, now);
        for segment in self.log.table().all().into_iter().rev() {
            let end = durable_end(&segment, durable);
            if end <= segment.first_lsn() {
                continue;
            }
            let (first, last) = segment.times(end)?;
            if known(last).unwrap_or(later) >= wanted {
                let wanted = if first == 0 { 0 } else { wanted };
                found = segment.first_since(wanted, end)?.or(found);
            }
            later = known(first).unwrap_or(later);
        }
        Ok(found)
    }

    /// When the durable record at `lsn` was written, to the second. One that a layer above has written again has its
    /// first time. `None` if that is not known: in a log whose format has no times (see [`Options::newest_format`](crate::Options::newest_format)),
    /// and where the header of its block is damaged.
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

    /// The time that the log goes by: see [`Options::clock`](crate::Options::clock).
    #[must_use]
    #[doc(hidden)]
    pub fn now(&self) -> SystemTime {
        time_of(self.log.clock().now()).unwrap_or(SystemTime::UNIX_EPOCH)
    }

    /// When the record that the one at `lsn` repeats was written, if it repeats one.
    ///
    /// # Errors
    /// As [`Wal::read`].
    #[doc(hidden)]
    pub fn date_in(&self, lsn: Lsn) -> Result<Option<SystemTime>> {
        let durable = self.log.durable_lsn();
        let segment = self.log.table().find(lsn).ok_or_else(|| self.log.released(lsn))?;
        // A record that repeats another one is written by a purge, which waits until it is durable.
        if lsn >= durable {
            return Ok(None);
        }
        Ok(segment.read_stored(lsn, durable_end(&segment, durable))?.date.and_then(time_of))
    }

    /// The present time, for what is written again although its time is not known; `None` if the log's format has no times.
    #[must_use]
    #[doc(hidden)]
    pub fn present(&self) -> Option<u32> {
        (self.log.segments.version >= WITH_TIMES).then(|| self.log.clock().now())
    }
}
