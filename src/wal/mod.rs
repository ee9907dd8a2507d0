//! The log: opening, appending, reading, releasing, closing.

pub(crate) mod backup;
mod by_time;
pub(crate) mod codec;
pub(crate) mod commit;
pub(crate) mod inner;
pub(crate) mod manager;
pub(crate) mod observe;
mod open;
pub(crate) mod options;
pub(crate) mod parallel;
pub(crate) mod reader;
pub(crate) mod recovery;
pub(crate) mod reentrancy;
pub(crate) mod segment;
pub(crate) mod stall_detector;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use crate::error::{Error, LogUuid, Result};
use crate::io::{Disk, Opener, Pair};
use crate::lsn::{Lsn, SegmentId};
use crate::wal::commit::{
    Batch, Flush, Placement, SubmitOptions, Submitter, Submitting, Subscriber, Ticket, TrySubmitError, Wait,
};
use crate::wal::inner::Log;
use crate::wal::manager::{Hold, ReleasedSegment};
use crate::wal::observe::health::Health;
use crate::wal::observe::recovery_report::Recovery;
use crate::wal::observe::stats::Stats;
use crate::wal::reader::{Follow, Iter, Reader};
use crate::wal::segment::{Record, Segment, SegmentReader, Summary};

/// A write-ahead log, open for writing. Clones are handles on the same log; dropping the last one closes it.
///
/// See the crate's documentation for what is guaranteed.
///
/// # Processes
///
/// A handle belongs to the process that opened the log. In a child made by `fork`, every call that can fail returns
/// [`Error::OtherProcess`]. Calls that cannot fail answer as an empty log would, ending at what was durable at the
/// time of the fork. Dropping a handle does nothing. A program that daemonizes must open the log afterwards. A child
/// made by a raw `clone` system call that shares its parent's memory is not detected.
#[derive(Clone)]
pub struct Wal {
    log: Arc<Log>,
}

impl fmt::Debug for Wal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Wal").field("dir", &self.log.dirs.disk().path()).finish_non_exhaustive()
    }
}

/// A segment of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct SegmentInfo {
    /// Its number.
    pub id: SegmentId,
    /// The address of its first byte.
    pub first_lsn: Lsn,
    /// The address after its last durable block.
    pub end_lsn: Lsn,
    /// Whether it is complete: nothing is appended to it any more. Its footer may still be missing.
    pub sealed: bool,
    /// The size of its file in bytes.
    pub file_bytes: u64,
    /// Bytes of the footer within the file: the index that speeds up opening.
    pub footer_bytes: u64,
}

impl Wal {
    /// An empty batch for this log. Payloads pushed to it pass through the log's codec, if it has one.
    #[must_use]
    pub fn batch(&self) -> Batch {
        self.log.pipeline.batch()
    }

    /// Appends one record; it is durable when this returns.
    ///
    /// # Errors
    /// [`Error::RecordTooLarge`]; [`Error::Poisoned`] when this or an earlier write failed; [`Error::Closed`];
    /// [`Error::Io`] when the next segment cannot be made: then nothing was written and the call may be retried.
    pub fn append(&self, payload: impl AsRef<[u8]>) -> Result<Lsn> {
        let mut batch = self.batch();
        batch.push(payload);
        self.commit(&batch)
    }

    /// Appends the records of a batch; all are durable when this returns. Returns the address of the first one.
    ///
    /// # Errors
    /// As [`Wal::append`]; [`Error::BatchTooLarge`]; [`Error::CodecMismatch`] when the log has a codec and the batch was not
    /// made by [`Wal::batch`].
    pub fn commit(&self, batch: impl AsRef<Batch>) -> Result<Lsn> {
        self.log.pipeline.commit(batch.as_ref())
    }

    /// Appends the records of a batch. When this returns they are ordered and readable; they are durable when the
    /// ticket says so. Waits while too much is staged
    /// ([`Options::max_staged_size`](crate::Options::max_staged_size)).
    ///
    /// # Errors
    /// As [`Wal::commit`].
    pub fn submit(&self, batch: impl AsRef<Batch>) -> Result<Ticket> {
        self.log.pipeline.submit(batch.as_ref(), SubmitOptions::new())
    }

    /// Appends the records of a batch without waiting for the device: when this returns, the system has them, so they survive the end of the
    /// process, however it ends. They are synced after [`Options::sync_every`](crate::Options::sync_every) at the latest, and with
    /// any commit; a power failure before that loses them, the newest first, and never a batch in part.
    ///
    /// For data of which the newest may be missing after a power failure, such as the messages of a broker that acknowledges before the disk
    /// does. The ticket says when the batch is durable. Whoever waits for it has the batch synced at once; an empty batch that is
    /// committed does the same for all before it.
    ///
    /// ```
    /// # fn main() -> seawall::Result<()> {
    /// # let dir = tempfile::tempdir().unwrap();
    /// let wal = seawall::Options::new().open(dir.path())?;
    /// let mut message = wal.batch();
    /// message.push(b"hello");
    /// let ticket = wal.write(&message)?; // a killed process does not lose it
    /// ticket.wait()?; // and neither does a power failure
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Wal::commit`].
    pub fn write(&self, batch: impl AsRef<Batch>) -> Result<Ticket> {
        self.log.pipeline.submit(batch.as_ref(), SubmitOptions::new().flush(Flush::Soon))
    }

    /// Like [`Wal::submit`], but never waits: neither for room nor for the disk. A batch that would have to wait is given
    /// back. The batch may be passed by value or by reference.
    ///
    /// The log's own thread makes the batch durable. Room comes when that thread has written what is staged, or the
    /// next segment is ready; [`Wal::submit_async`] waits for it, and tasks that do so are served first. A full disk is
    /// reported when an attempt to make a segment has failed since the batch, or one before it, was refused.
    ///
    /// In a log without threads nothing happens between calls: after a refusal only a call that waits makes room.
    ///
    /// # Errors
    /// [`TrySubmitError::WouldBlock`]; otherwise as [`Wal::commit`].
    pub fn try_submit<B: AsRef<Batch>>(&self, batch: B) -> Result<Ticket, TrySubmitError<B>> {
        let outcome =
            self.submit_waiting(batch.as_ref(), SubmitOptions::new(), Wait::Never, || Ok(()), |_| {});
        TrySubmitError::or_batch(outcome, batch)
    }

    /// Like [`Wal::submit`], for a task: the future waits for room, without blocking the thread that polls it, and is
    /// then ready with the ticket, which can be awaited in turn. Works in any executor.
    ///
    /// ```
    /// # async fn put(wal: &seawall::Wal) -> seawall::Result<()> {
    /// let mut batch = wal.batch();
    /// batch.push(b"hello");
    /// let lsn = wal.submit_async(batch).await?.await?; // there was room; it is durable
    /// # drop(lsn); Ok(()) }
    /// ```
    ///
    /// Tasks that wait are served in order; blocking calls are not in their queue. If the future is dropped before it
    /// is ready, nothing was submitted. One that is kept, and not polled although it was woken, can delay the others
    /// until the log writes something.
    ///
    /// # Errors
    /// When polled: as [`Wal::commit`].
    pub fn submit_async<B: AsRef<Batch>>(&self, batch: B) -> Submitting<B> {
        self.submitting(batch)
    }

    /// For a layer with batches of its own: see `Submitting::poll_with`.
    #[doc(hidden)]
    pub fn submitting<B>(&self, batch: B) -> Submitting<B> {
        Submitting::new(&self.log.pipeline, batch)
    }

    /// For a layer that writes a future of its own.
    #[must_use]
    #[doc(hidden)]
    pub fn submitter(&self) -> Submitter {
        Submitter::new(&self.log.pipeline)
    }

    /// Like [`Wal::submit`], for operations that free space: they do not wait behind what fills the log, and on a full disk
    /// the batch may use the reserve, a file that the log keeps for this. If it is used for anything else, the reserve will be missing when it is needed;
    /// it is made again as soon as there is space.
    ///
    /// # Errors
    /// As [`Wal::commit`].
    pub fn submit_from_reserve(&self, batch: impl AsRef<Batch>) -> Result<Ticket> {
        self.log.pipeline.submit(batch.as_ref(), SubmitOptions::new().from_reserve(true))
    }

    /// Like [`Wal::submit`], for a layer that keeps its own index in log order.
    ///
    /// `admit` is called right before the batch gets its place, and `place` right after, with that place. No other
    /// batch gets a place in between, so the layer's index changes in the order in which a reader of the log would
    /// change it. If `admit` refuses, nothing is submitted. It is called at most once.
    ///
    /// Both run under the lock that orders batches. They should be short and must not use the log: that would
    /// deadlock.
    ///
    /// # Errors
    /// What `admit` returned; as [`Wal::commit`].
    #[doc(hidden)]
    pub fn submit_with<E: From<Error>>(
        &self,
        batch: impl AsRef<Batch>,
        options: SubmitOptions,
        admit: impl FnMut() -> Result<(), E>,
        place: impl FnOnce(&Placement),
    ) -> Result<Ticket, E> {
        Wait::block(|wait| self.submit_waiting(batch, options, wait, admit, place))
    }

    /// Like [`Wal::submit_with`], with a choice of how to wait for room. `None` if there is none, and this thread does not wait for it: then
    /// `admit` was not called. Only a caller that blocks flushes: for others, [`Flush::ByCaller`](crate::Flush) has the same meaning as
    /// [`Flush::Now`](crate::Flush).
    ///
    /// # Errors
    /// As [`Wal::submit_with`].
    #[doc(hidden)]
    pub fn submit_waiting<E: From<Error>>(
        &self,
        batch: impl AsRef<Batch>,
        options: SubmitOptions,
        wait: Wait<'_, '_>,
        admit: impl FnMut() -> Result<(), E>,
        place: impl FnOnce(&Placement),
    ) -> Result<Option<Ticket>, E> {
        self.log.pipeline.submit_waiting(batch.as_ref(), options, wait, admit, place)
    }

    /// The record at `lsn`, verified. It may be submitted and not yet durable.
    ///
    /// # Errors
    /// [`Error::Released`], [`Error::NotFound`]; [`Error::Corruption`] when it does not verify; [`Error::UnknownCodec`] and
    /// [`Error::Undecodable`] when it cannot be decoded; [`Error::Io`].
    pub fn read(&self, lsn: Lsn) -> Result<Record> {
        self.log.read(lsn)
    }

    /// A reader that remembers its segment, for reading many records in any order.
    #[must_use]
    pub fn reader(&self) -> Reader {
        Reader::new(Arc::clone(&self.log))
    }

    /// The durable records, oldest first.
    #[must_use]
    pub fn iter(&self) -> Iter {
        self.iter_from(self.first_lsn())
    }

    /// The durable records, starting with the first one at or after `lsn`.
    #[must_use]
    pub fn iter_from(&self, lsn: Lsn) -> Iter {
        Iter::new(Arc::clone(&self.log), lsn)
    }

    /// Like [`Wal::iter_from`], but waits for more at the end. Ends when the log is closed.
    #[must_use]
    pub fn follow(&self, lsn: Lsn) -> Follow {
        Follow::new(Arc::clone(&self.log), lsn)
    }

    /// The address at which the log begins: no record below it is kept.
    #[must_use]
    pub fn first_lsn(&self) -> Lsn {
        self.log.first_lsn()
    }

    /// Maximum payload size of a record in bytes: [`Options::max_record_size`](crate::Options::max_record_size), or
    /// what fits into a segment.
    #[must_use]
    pub fn max_record_size(&self) -> u64 {
        self.log.pipeline.max_record_size()
    }

    /// Maximum [`Batch::size_in_log`] of a batch; follows from
    /// [`Options::segment_size`](crate::Options::segment_size).
    #[must_use]
    pub fn max_batch_size(&self) -> u64 {
        self.log.pipeline.max_batch_size()
    }

    /// Records submitted from now on get this address or a higher one.
    #[must_use]
    pub fn next_lsn(&self) -> Lsn {
        self.log.pipeline.end()
    }

    /// Everything below this address is durable.
    #[must_use]
    pub fn durable_lsn(&self) -> Lsn {
        self.log.pipeline.durable()
    }

    /// Declares records below `lsn` no longer needed. Whole segments are freed, oldest first, so [`Wal::first_lsn`]
    /// rises to at most `lsn`. The newest segment always stays, and so do held records ([`Wal::hold`]).
    ///
    /// # Errors
    /// [`Error::Io`]: the log stays usable. [`Error::Closed`], [`Error::Poisoned`].
    pub fn release(&self, lsn: Lsn) -> Result<()> {
        self.log.pipeline.check_usable()?;
        let _at_work = self.log.pipeline.begin_work();
        let held = self.log.holds.lowest();
        self.log.segments.release(lsn.min(self.durable_lsn()).min(held.lsn)).map(|_| ())
    }

    /// Holds the records at and above `lsn`: they are kept, whatever is released meanwhile.
    ///
    /// This is for several users of one log. Each holds what it needs, and [`Wal::release`] frees only what no hold
    /// covers.
    ///
    /// # Errors
    /// [`Error::Released`] when `lsn` lies in a segment that was released; [`Error::OtherProcess`].
    pub fn hold(&self, lsn: Lsn) -> Result<Hold> {
        self.opener().check()?;
        self.log.holds.hold(lsn, || {
            let first = self.first_lsn();
            if lsn < first { Err(Error::Released { lsn, first }) } else { Ok(()) }
        })
    }

    /// The lowest held address ([`Wal::hold`]), if any.
    #[must_use]
    pub fn lowest_hold(&self) -> Option<Lsn> {
        let lowest = self.opener().is_here().then(|| self.log.holds.lowest().lsn);
        lowest.filter(|lsn| *lsn < Lsn::new(u64::MAX))
    }

    /// The segments, oldest first.
    #[must_use]
    pub fn segments(&self) -> Vec<SegmentInfo> {
        if !self.log.opener.is_here() {
            return Vec::new();
        }
        let durable = self.durable_lsn();
        let info = |s: Arc<Segment>| SegmentInfo {
            id: s.id(),
            first_lsn: s.first_lsn(),
            // Its first block may not have been published yet.
            end_lsn: s.end().unwrap_or(durable).max(s.first_lsn()),
            sealed: s.end().is_some(),
            file_bytes: s.file_bytes(),
            footer_bytes: s.footer().map_or(0, |f| f.footer.total_len()),
        };
        self.log.segments.table.all().into_iter().map(info).collect()
    }

    /// The segments that were released and whose files are gone, but not their space: somebody holds a record of them, or its
    /// bytes ([`Record::into_bytes`]), a reader or an iterator. The space is free when that is dropped. Oldest first.
    ///
    /// A record that is kept for long should be copied, or it keeps its whole segment.
    #[must_use]
    pub fn unfreed_segments(&self) -> Vec<SegmentInfo> {
        if !self.log.opener.is_here() {
            return Vec::new();
        }
        let info = |s: ReleasedSegment| SegmentInfo {
            id: s.id,
            first_lsn: s.first_lsn,
            end_lsn: s.end_lsn,
            sealed: true,
            file_bytes: s.file_bytes,
            footer_bytes: s.footer_bytes,
        };
        self.log.segments.unfreed().into_iter().map(info).collect()
    }

    /// First addresses of the segments that are ready or in use and have no durable block yet, ascending.
    #[must_use]
    #[doc(hidden)]
    pub fn segments_to_come(&self) -> Vec<Lsn> {
        if self.log.opener.is_here() { self.log.segments.segments_to_come() } else { Vec::new() }
    }

    /// The summary in a segment's footer; `None` while it has no footer.
    ///
    /// # Errors
    /// [`Error::Released`] when the segment is not part of the log.
    #[doc(hidden)]
    pub fn summary(&self, id: SegmentId) -> Result<Option<Summary>> {
        Ok(self.segment(id)?.footer().map(|f| f.summary.clone()))
    }

    /// A reader for one segment: all of it if it has ended, otherwise the part that is durable now.
    ///
    /// # Errors
    /// [`Error::Released`] when the segment is not part of the log.
    #[doc(hidden)]
    pub fn segment_reader(&self, id: SegmentId) -> Result<SegmentReader> {
        let segment = self.segment(id)?;
        // In this order: a segment has its end before anything behind it is durable.
        let durable = self.durable_lsn();
        // Its first block may not have been published yet.
        let end = segment.end().unwrap_or(durable).max(segment.first_lsn());
        Ok(SegmentReader::new(segment, end, self.log.decoder().clone()))
    }

    fn segment(&self, id: SegmentId) -> Result<Arc<Segment>> {
        self.log.opener.check()?;
        let first = self.first_lsn();
        self.log.segments.table.get(id).ok_or(Error::Released { lsn: first, first })
    }

    /// The file that holds the byte at `lsn`; the directory if no segment of the log holds it.
    #[must_use]
    #[doc(hidden)]
    pub fn file_at(&self, lsn: Lsn) -> PathBuf {
        let found = self.log.table().find(lsn).filter(|segment| segment.holds(lsn));
        found.map_or_else(|| self.log.dirs.disk().path().to_owned(), |segment| segment.path.clone())
    }

    /// Blocks until something at or above `lsn` is durable. `false` if the log was closed first.
    ///
    /// # Errors
    /// [`Error::Poisoned`]; [`Error::OtherProcess`].
    #[doc(hidden)]
    pub fn wait_durable_beyond(&self, lsn: Lsn) -> Result<bool> {
        self.log.pipeline.wait_durable_beyond(lsn)
    }

    /// Like [`Wal::wait_durable_beyond`], for a task: it is woken when this is worth asking again.
    ///
    /// # Errors
    /// As [`Wal::wait_durable_beyond`].
    #[doc(hidden)]
    pub fn poll_durable_beyond(&self, lsn: Lsn, task: &Subscriber) -> Result<Poll<bool>> {
        match self.log.pipeline.poll_durable_beyond(lsn, task) {
            Poll::Ready(answer) => answer.map(Poll::Ready),
            Poll::Pending => Ok(Poll::Pending),
        }
    }

    /// What opening the log found.
    #[must_use]
    pub fn recovery(&self) -> &Recovery {
        &self.log.recovery
    }

    /// A snapshot of the log's counters.
    #[must_use]
    pub fn stats(&self) -> Stats {
        let mut stats = self.log.counters.read();
        if !self.log.opener.is_here() {
            return stats;
        }
        let segments = self.log.segments.table.all();
        stats.longest_call = self.log.monitor.longest_call().map_or(Duration::ZERO, |call| call.lasts);
        stats.staged_bytes = self.log.pipeline.staged_bytes();
        stats.segments = segments.len() as u64;
        stats.spare_segments = self.log.segments.spare_files() as u64;
        stats.disk_bytes = segments.iter().map(|s| s.file_bytes()).sum();
        stats.without_mapping = self.log.segments.table.without_mapping();
        let beside = self.log.segments.beside_segments();
        (stats.spare_bytes, stats.reserve_bytes) = (beside.spare, beside.reserve);
        stats.unfreed_bytes = self.log.segments.unfreed().iter().map(|s| s.file_bytes).sum();
        stats
    }

    /// Gives the log a standby ([`Options::standby`](crate::Options::standby)) while it is open.
    ///
    /// # Errors
    /// [`Error::InvalidOptions`] if it has one, has an earlier format, or was opened by [`Options::open_on`](crate::Options::open_on);
    /// [`Error::Locked`] and [`Error::Io`] for the directory. The log goes on as before then.
    pub fn add_standby(&self, dir: impl AsRef<Path>) -> Result<()> {
        self.log.add_standby(dir.as_ref())
    }

    /// Takes the log's standby away while it is open, and removes the log's files there. Afterwards it can get another one. Without a standby
    /// nothing happens.
    ///
    /// # Errors
    /// [`Error::Standby`] if the log is on its standby, or has segments there that were not released: the standby stays. [`Error::Io`] if the superblock could
    /// not be written: the log uses the standby no more, but an open still needs it until this is called again.
    pub fn remove_standby(&self) -> Result<()> {
        self.log.remove_standby()
    }

    /// The state of the log at this moment: whether writes get through, which disk call has not returned, whether the
    /// log is poisoned or the disk full.
    ///
    /// Cheap enough to call at every tick: it takes no lock that is held during a disk call, and makes no system call
    /// except to read the clock while a call or a write is under way. It answers even while every thread of the log
    /// hangs.
    ///
    /// A hanging call is also reported while it hangs ([`Observer::stalled`](crate::Observer::stalled),
    /// [`Stats::stalls`], and the facades), by one of the log's two threads; each watches the other and the program's
    /// threads. Where neither can report it, this call does: when both hang, as they may if the whole device does; in
    /// a log without threads; before the first append; and while [`Wal::close`] stops them. Reads are not watched.
    #[must_use]
    pub fn health(&self) -> Health {
        match self.log.opener.check() {
            Ok(()) => {
                self.log.monitor.try_report_stalls();
                let health = self.log.monitor.health(self.log.segments.table.without_mapping());
                let on_standby = self.log.dirs.pair().and_then(Pair::standby_in_use);
                let standby_failed = self.log.segments.standby_failed();
                Health { on_standby, standby_failed, ..health }
            }
            Err(other_process) => Health::of_another_process(other_process),
        }
    }

    /// Why nothing is acknowledged any more, if the log is poisoned: what [`Wal::health`] says first, for the price of one
    /// atomic load. [`Error::OtherProcess`] in a process that did not open the log.
    #[must_use]
    pub fn poisoned(&self) -> Option<Error> {
        self.log.opener.check().err().or_else(|| self.log.monitor.poisoned())
    }

    /// Whether [`Wal::close`] was called, on any handle. `false` in a process that did not open the log.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.log.opener.is_here() && self.log.is_closed.load(Ordering::Acquire)
    }

    /// Whether a write is staged, or waits for a segment, and is not durable: whether [`Health::oldest_write`] has a value, at a
    /// lower price. `false` in a process that did not open the log.
    #[must_use]
    #[doc(hidden)]
    pub fn has_unfinished_write(&self) -> bool {
        self.log.opener.is_here() && self.log.monitor.has_unfinished_write()
    }

    /// Whether a disk call of the log has not returned for [`Options::slow_sync`](crate::Options::slow_sync) or longer, as
    /// [`Health::condition`] says, at a lower price. `false` in a process that did not open the log.
    #[must_use]
    #[doc(hidden)]
    pub fn is_busy(&self) -> bool {
        self.log.opener.is_here() && self.log.monitor.is_busy()
    }

    /// The last failure off the commit path, if any: a spare segment, a footer, the superblock. It puts nothing
    /// acknowledged at risk.
    #[must_use]
    pub fn background_error(&self) -> Option<Error> {
        match self.log.opener.check() {
            Ok(()) => self.log.segments.last_error(),
            Err(other_process) => Some(other_process),
        }
    }

    /// The directory, for files kept beside the log.
    #[must_use]
    pub fn disk(&self) -> &Arc<dyn Disk> {
        self.log.dirs.disk()
    }

    /// The log's identity, drawn when it was created.
    #[must_use]
    pub fn uuid(&self) -> LogUuid {
        self.log.segments.uuid()
    }

    /// The owner that the directory is pinned to.
    #[must_use]
    pub fn owner(&self) -> Option<u64> {
        self.log.segments.owner()
    }

    /// Makes everything submitted durable, writes a final marker block, and releases the lock. All handles are closed
    /// then.
    ///
    /// # Errors
    /// [`Error::Poisoned`] when what was submitted could not be made durable; the log is closed anyway.
    pub fn close(&self) -> Result<()> {
        self.log.close()
    }

    /// The process that opened the log: for a layer above, whose own handles belong to the same one.
    #[must_use]
    #[doc(hidden)]
    pub fn opener(&self) -> &Opener {
        &self.log.opener
    }

    pub(crate) fn log(&self) -> &Log {
        &self.log
    }
}
