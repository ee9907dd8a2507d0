//! The calls of [`Wal`] that read records, and that wait for them. `reader` has the iterators.

use std::sync::Arc;
use std::task::Poll;

use super::Wal;
#[cfg(doc)]
use crate::error::Error;
use crate::error::Result;
use crate::lsn::Lsn;
use crate::wal::commit::{SleepingThread, Subscriber};
use crate::wal::reader::{Follow, Iter, Reader};
use crate::wal::segment::Record;

/// # Reading
impl Wal {
    /// Reads and verifies the record at `lsn`. A submitted record can be read before it is durable.
    ///
    /// # Errors
    /// [`Error::Released`], [`Error::NotFound`]; [`Error::Corruption`] when the record fails its
    /// checksum; [`Error::UnknownCodec`] and [`Error::Undecodable`] when it cannot be decoded;
    /// [`Error::Io`].
    pub fn read(&self, lsn: Lsn) -> Result<Record> {
        self.log.read(lsn)
    }

    /// A reader for many random reads. It caches the segment of the last read.
    #[must_use]
    pub fn reader(&self) -> Reader {
        Reader::new(Arc::clone(&self.log))
    }

    /// The durable records that the log still has, oldest first. The iterator returns
    /// [`Error::Released`] if a release overtakes it after its first record. To rebuild a state,
    /// use [`Wal::replay`], which fails if earlier records are missing.
    #[must_use]
    pub fn iter(&self) -> Iter {
        Iter::from_oldest(Arc::clone(&self.log))
    }

    /// The durable records, starting with the first one at or after `lsn`, which may be beyond the
    /// end. The iterator never skips a record: it returns [`Error::Released`] if `lsn` was
    /// released, or if a release overtakes it. [`Wal::hold`] prevents both.
    #[must_use]
    pub fn iter_from(&self, lsn: Lsn) -> Iter {
        Iter::new(Arc::clone(&self.log), lsn)
    }

    /// Like [`Wal::iter_from`], but blocks at the end until more records are durable. Ends when the
    /// log is closed.
    #[must_use]
    pub fn follow(&self, lsn: Lsn) -> Follow {
        Follow::new(Arc::clone(&self.log), lsn)
    }

    /// The LSN at which the log begins. All records below it have been freed.
    #[must_use]
    pub fn first_lsn(&self) -> Lsn {
        self.log.first_lsn()
    }

    /// A lower bound for the LSNs of records submitted from now on.
    #[must_use]
    pub fn next_lsn(&self) -> Lsn {
        self.log.pipeline.end()
    }

    /// All records below this LSN are durable.
    #[must_use]
    pub fn durable_lsn(&self) -> Lsn {
        self.log.pipeline.durable()
    }

    /// Blocks until the durable LSN exceeds `lsn`. Returns `false` if the log is closed first.
    ///
    /// # Errors
    /// [`Error::Poisoned`]; [`Error::OtherProcess`].
    pub(crate) fn wait_durable_beyond(&self, lsn: Lsn) -> Result<bool> {
        self.log.pipeline.wait_durable_beyond(lsn)
    }

    /// Blocks until `thread` is woken, or the log closes or fails. Returns `false` if the log was
    /// closed already.
    ///
    /// # Errors
    /// As [`Wal::wait_durable_beyond`].
    pub(crate) fn sleep_while_open(&self, thread: &SleepingThread) -> Result<bool> {
        self.log.pipeline.sleep_while_open(thread)
    }

    /// The polling version of [`Wal::wait_durable_beyond`]. `task` is woken when the result may
    /// have changed.
    ///
    /// # Errors
    /// As [`Wal::wait_durable_beyond`].
    pub(crate) fn poll_durable_beyond(&self, lsn: Lsn, task: &Subscriber) -> Result<Poll<bool>> {
        match self.log.pipeline.poll_durable_beyond(lsn, task) {
            Poll::Ready(answer) => answer.map(Poll::Ready),
            Poll::Pending => Ok(Poll::Pending),
        }
    }
}
