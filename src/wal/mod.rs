//! [`Wal`], the public handle of a log: append, read, release and close.

pub(crate) mod backlog;
pub(crate) mod backup;
pub(crate) mod by_time;
mod checkpoint;
pub(crate) mod codec;
pub(crate) mod commit;
pub(crate) mod inner;
mod key_usage;
pub(crate) mod leftovers;
pub(crate) mod manager;
pub(crate) mod observe;
mod open;
pub(crate) mod options;
pub(crate) mod parallel;
pub(crate) mod reader;
pub(crate) mod recovery;
pub(crate) mod reentrancy;
mod reserve;
pub(crate) mod segment;
mod shrink;
pub(crate) mod split_block;
pub(crate) mod stall_detector;
mod state_copy;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use crate::error::{Error, LogUuid, Result};
use crate::io::{Disk, File as _, Opener, Pair, Unprobed};
use crate::lsn::{BatchLsns, Lsn, SegmentId};
use crate::wal::commit::{
    Batch, Flush, Placement, SleepingThread, SubmitOptions, Submitter, Submitting, Subscriber, Ticket,
    TrySubmitError, Wait,
};
use crate::wal::inner::Log;
use crate::wal::manager::{Hold, ReleasedSegment};
use crate::wal::observe::health::Health;
use crate::wal::observe::recovery_report::Recovery;
use crate::wal::observe::stats::Stats;
use crate::wal::reader::{Follow, Iter, Reader};
use crate::wal::segment::{Record, Segment, SegmentReader, Summary};

/// A write-ahead log: an append-only sequence of checksummed records in a directory.
///
/// Use a `Wal` to make changes durable before you apply them, and to replay them after a crash.
/// Each record is addressed by its [`Lsn`]. Concurrent writers share fsyncs (group commit), a batch
/// is atomic, [`Wal::checkpoint`] frees the records that your saved state includes, and
/// [`Wal::replay`] returns the rest. For many independent logs in one, see
/// [`GroupLog`](crate::groups::GroupLog) and [`Streams`](crate::streams::Streams).
///
/// Open a log with [`Wal::open`] or [`Options::open`](crate::Options::open). Clones are handles to
/// the same log and can be used from any thread; dropping the last handle closes the log.
///
/// The guarantees are in the guide's chapter on durability (`docs/reference/guarantees.md`).
///
/// # Ways to append
///
/// | method | blocks? | durable on return? | use it for |
/// |---|---|---|---|
/// | [`append`](Wal::append) | until synced | yes | one record |
/// | [`commit`](Wal::commit) | until synced | yes | an atomic batch |
/// | [`submit`](Wal::submit) | under backpressure | no: wait on the [`Ticket`] | pipelining: doing other work during the sync |
/// | [`write`](Wal::write) | until it is in the page cache | survives a process crash, but not yet a power failure | data whose newest part may be lost |
/// | [`try_submit`](Wal::try_submit) | never: returns the batch instead | no: wait on the ticket | event loops |
/// | [`submit_async`](Wal::submit_async) | never: the future waits | no: await the ticket | async tasks, on any executor |
///
/// # Processes
///
/// A handle belongs to the process that opened the log. In a child created by `fork`, every
/// fallible call returns [`Error::OtherProcess`]. Infallible calls answer as for an empty log that
/// ends at the durable LSN of the time of the fork. Dropping a handle does nothing there. An
/// application that daemonizes must open the log afterwards. A child that shares its parent's
/// memory, created by a raw `clone` system call, is not detected.
///
/// The child may open a log itself if the parent had no other threads when it forked.
#[derive(Clone)]
pub struct Wal {
    log: Arc<Log>,
}

impl fmt::Debug for Wal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Wal").field("dir", &self.log.dirs.disk().path()).finish_non_exhaustive()
    }
}

/// The segments of a log at one instant.
pub(crate) struct SegmentLayout {
    pub(crate) segments: Vec<SegmentInfo>,
    /// The first LSN of each segment, including those that have no durable block yet.
    pub(crate) starts: Vec<Lsn>,
}

/// A description of one segment of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct SegmentInfo {
    /// The segment's id.
    pub id: SegmentId,
    /// The LSN of its first byte.
    pub first_lsn: Lsn,
    /// The LSN after its last durable block.
    pub end_lsn: Lsn,
    /// Whether the segment is closed to appends, because the log has rotated to the next one.
    ///
    /// This does not imply a footer. The footer is written later, in the background; until then
    /// `footer_bytes` is 0. In contrast, [`Stats::segments_sealed`] and
    /// [`Observer::sealed`](crate::Observer::sealed) report that a footer was written.
    pub sealed: bool,
    /// The size of its file in bytes.
    pub file_bytes: u64,
    /// The size of the footer, which is the index that speeds up opening; 0 if there is none.
    /// Included in `file_bytes`.
    pub footer_bytes: u64,
}

impl Wal {
    /// An empty batch for this log. Payloads pushed to it pass through the log's codec, if it has
    /// one.
    #[must_use]
    pub fn batch(&self) -> Batch {
        self.log.pipeline.batch()
    }

    /// Appends one record; it is durable when this returns.
    ///
    /// # Errors
    /// [`Error::RecordTooLarge`]; [`Error::Poisoned`] when this or an earlier write failed;
    /// [`Error::Closed`]; [`Error::Io`] when the next segment cannot be created, in which case
    /// nothing was written and the call may be retried; [`Error::OwnedByGroups`].
    pub fn append(&self, payload: impl AsRef<[u8]>) -> Result<Lsn> {
        self.batch().with_scratch(|batch| {
            batch.push(payload);
            Ok(self.commit(batch)?.first)
        })
    }

    /// Appends a batch atomically; it is durable when this returns. A [checkpoint](Wal::checkpoint)
    /// that covers the batch takes its [`last`](BatchLsns::last) LSN.
    ///
    /// # Errors
    /// As [`Wal::append`]; [`Error::BatchTooLarge`]; [`Error::CodecMismatch`] when the log has a
    /// codec and the batch was not created by [`Wal::batch`].
    pub fn commit(&self, batch: impl AsRef<Batch>) -> Result<BatchLsns> {
        let batch = batch.as_ref();
        self.log.pipeline.check_direct(batch)?;
        self.log.pipeline.commit(batch)
    }

    /// Appends a batch without waiting for the sync. On return its records have their LSNs and can
    /// be read; the ticket completes when they are durable. Blocks under backpressure, that is,
    /// while the staged data exceeds [`Options::max_staged_size`](crate::Options::max_staged_size).
    ///
    /// # Errors
    /// As [`Wal::commit`].
    pub fn submit(&self, batch: impl AsRef<Batch>) -> Result<Ticket> {
        self.log.pipeline.submit(batch.as_ref(), SubmitOptions::new())
    }

    /// Appends a batch to the page cache without syncing it. On return the batch survives any crash
    /// of the process. It is synced by the next commit, or after
    /// [`Options::sync_every`](crate::Options::sync_every) at the latest. A power failure before
    /// that can lose the newest batches, but never part of a batch.
    ///
    /// Use this when losing the newest data in a power failure is acceptable, as in a broker that
    /// acknowledges messages before they are synced. The ticket completes when the batch is
    /// durable, and waiting on it triggers an immediate sync. [`Wal::sync`] makes all earlier
    /// batches durable.
    ///
    /// The batch is timestamped when its sync begins, up to `sync_every` after this call. Lookups
    /// by time and point-in-time restores use that timestamp.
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

    /// Waits until everything that was submitted or written before this call is durable. It costs
    /// no fsync if that is already so.
    ///
    /// # Errors
    /// [`Error::Poisoned`], [`Error::Closed`].
    pub fn sync(&self) -> Result<()> {
        self.commit(Batch::new()).map(drop)
    }

    /// Whether a log without threads has staged data that its thread would be flushing now. A
    /// simulation calls [`Wal::sync`] then.
    #[cfg(feature = "sim")]
    #[doc(hidden)]
    #[must_use]
    pub fn is_flush_requested(&self) -> bool {
        self.log.pipeline.is_flush_requested()
    }

    /// Like [`Wal::submit`], but blocks neither on backpressure nor on I/O. A batch that would have
    /// to wait is returned in the error. The batch may be passed by value or by reference. The call
    /// does wait for the commit lock, which another thread holds while it copies a large batch.
    ///
    /// The log's background thread syncs the batch. Backpressure ends when that thread has written
    /// the staged data, or when the next segment is ready. [`Wal::submit_async`] waits for this,
    /// and tasks waiting there are served first. A full disk is reported once an attempt to create
    /// a segment has failed since this batch, or an earlier one, was refused.
    ///
    /// A log without background threads makes no progress between calls. After a refusal, only a
    /// blocking call ends the backpressure.
    ///
    /// # Errors
    /// [`TrySubmitError::WouldBlock`]; otherwise as [`Wal::commit`].
    pub fn try_submit<B: AsRef<Batch>>(&self, batch: B) -> Result<Ticket, TrySubmitError<B>> {
        let outcome = self.log.pipeline.submit_direct(batch.as_ref(), SubmitOptions::new(), Wait::Never);
        TrySubmitError::or_batch(outcome, batch)
    }

    /// The async version of [`Wal::submit`]. The future waits out backpressure without blocking the
    /// polling thread, and resolves to the ticket, which can be awaited in turn. Works with any
    /// executor.
    ///
    /// ```
    /// # async fn put(wal: &seawall::Wal) -> seawall::Result<()> {
    /// let mut batch = wal.batch();
    /// batch.push(b"hello");
    /// let lsns = wal.submit_async(batch).await?.await?; // submitted, then durable
    /// # drop(lsns); Ok(()) }
    /// ```
    ///
    /// Waiting tasks are served in FIFO order; blocking calls bypass their queue. If the future is
    /// dropped before it resolves, nothing was submitted. A future that is woken but then neither
    /// polled nor dropped can delay the other tasks until the log's next write.
    ///
    /// # Errors
    /// When polled: as [`Wal::commit`].
    pub fn submit_async<B: AsRef<Batch>>(&self, batch: B) -> Submitting<B> {
        self.submitting(batch)
    }

    /// The future of an async submit, for a layer with its own batch type: see
    /// `Submitting::poll_with`.
    pub(crate) fn submitting<B>(&self, batch: B) -> Submitting<B> {
        Submitting::new(&self.log.pipeline, batch)
    }

    /// Creates a [`Submitter`], which submits batches without blocking the polling thread, for a
    /// layer that implements its own future.
    #[must_use]
    #[doc(hidden)]
    pub fn submitter(&self) -> Submitter {
        Submitter::new(&self.log.pipeline)
    }

    /// A number that changes whenever the log may have lost acknowledged records; 0 if it never
    /// has.
    pub(crate) fn history(&self) -> u64 {
        self.log.history
    }

    /// Makes repairs change [`Wal::history`] from now on.
    pub(crate) fn track_history(&self) {
        self.log.track_history();
    }

    /// Like [`Wal::submit`], for a layer that keeps its own index in log order.
    ///
    /// `admit` is called just before the batch is assigned its LSN, and `place` just after, with
    /// the result. No other batch is assigned an LSN in between, so the layer updates its index in
    /// the same order as a replay of the log would. `admit` is called at most once; if it fails,
    /// nothing is submitted.
    ///
    /// Both callbacks run under the lock that orders batches. They should be short, and must not
    /// call into the log, which would deadlock.
    ///
    /// # Errors
    /// The error of `admit`; otherwise as [`Wal::commit`].
    #[doc(hidden)]
    pub fn submit_with<E: From<Error>>(
        &self,
        batch: impl AsRef<Batch>,
        options: SubmitOptions,
        admit: impl FnMut() -> Result<(), E>,
        place: impl FnOnce(&Placement),
    ) -> Result<Ticket, E> {
        Wait::block(|wait| self.submit_waiting(batch.as_ref(), options, wait, admit, place, |()| {}))
    }

    /// Like [`Wal::submit_with`], with a choice of how to handle backpressure. Returns `None`,
    /// without calling `admit`, if the batch would have to wait and `wait` does not block. Only a
    /// blocking caller flushes by itself; for the others, [`Flush::ByCaller`](crate::Flush) means
    /// [`Flush::Now`](crate::Flush).
    ///
    /// `notify` receives the result of `place` as soon as the lock is released, before the calling
    /// thread writes the batch or prepares a segment.
    ///
    /// # Errors
    /// As [`Wal::submit_with`].
    #[doc(hidden)]
    #[inline]
    pub fn submit_waiting<T, E: From<Error>>(
        &self,
        batch: &Batch,
        options: SubmitOptions,
        wait: Wait<'_, '_>,
        admit: impl FnMut() -> Result<(), E>,
        place: impl FnOnce(&Placement) -> T,
        notify: impl FnOnce(T),
    ) -> Result<Option<Ticket>, E> {
        self.log.pipeline.submit_waiting(batch, options, wait, admit, place, notify)
    }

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

    /// The maximum payload size of a record in bytes:
    /// [`Options::max_record_size`](crate::Options::max_record_size), or less if that does not fit
    /// into a batch.
    #[must_use]
    pub fn max_record_size(&self) -> u64 {
        self.log.pipeline.max_record_size()
    }

    /// Maximum [`Batch::size_in_log`] of a batch: what fits into a segment of
    /// [`Options::segment_size`](crate::Options::segment_size). A plain log takes at least 1 GiB,
    /// and 1 MiB more for the records' headers.
    #[must_use]
    pub fn max_batch_size(&self) -> u64 {
        self.log.pipeline.max_batch_size()
    }

    /// Checks that the log accepts a labelled record with this payload in a batch of its own.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn check_record(&self, parts: &[&[u8]]) -> Result<()> {
        self.log.pipeline.check_record(parts)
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

    /// Declares that the records below `lsn` are no longer needed. Only whole segments are freed,
    /// oldest first, so [`Wal::first_lsn`] advances to at most `lsn`. The newest segment and held
    /// records ([`Wal::hold`]) are never freed. A log with an archive also retains the records that
    /// are not archived yet, up to a limit (`docs/operate/archiving.md`).
    ///
    /// Nor are the records that [`Wal::replay`] needs, once you have called that or
    /// [`Wal::checkpoint`]. Only a checkpoint frees those.
    ///
    /// # Errors
    /// [`Error::Io`]: the log stays usable. [`Error::Closed`], [`Error::Poisoned`],
    /// [`Error::OwnedByGroups`].
    pub fn release(&self, lsn: Lsn) -> Result<()> {
        if self.log.segments.has_higher_layer() {
            return Err(Error::OwnedByGroups);
        }
        self.release_for_layer(lsn)
    }

    /// Like [`Wal::release`], for the layer above the log, which knows what is still needed.
    ///
    /// # Errors
    /// As [`Wal::release`].
    #[doc(hidden)]
    pub fn release_for_layer(&self, lsn: Lsn) -> Result<()> {
        self.log.pipeline.check_usable()?;
        let _at_work = self.log.pipeline.begin_work();
        let held = self.log.holds.lowest();
        let needed = held.lsn.min(self.needed_for_replay());
        self.log.segments.release(lsn.min(self.durable_lsn()).min(needed)).map(|_| ())
    }

    /// Retains the records at and above `lsn`, regardless of [`Wal::release`], while the hold
    /// exists.
    ///
    /// Use holds when several consumers share one log. Each consumer holds the records that it
    /// still needs, and [`Wal::release`] frees only records that no hold covers.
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

    /// The lowest LSN of any hold ([`Wal::hold`]), or that the log retains until it is archived.
    #[must_use]
    pub fn lowest_hold(&self) -> Option<Lsn> {
        if !self.opener().is_here() {
            return None;
        }
        let mut lowest = self.log.holds.lowest().lsn;
        if let Some(unarchived) = self.backlog().lowest()
            && !self.is_disk_full()
        {
            lowest = lowest.min(unarchived.max(self.first_lsn()));
        }
        if lowest < Lsn::new(u64::MAX) { Some(lowest) } else { None }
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
            // The durable LSN may not have reached the segment's first block yet.
            end_lsn: s.end().unwrap_or(durable).max(s.first_lsn()),
            sealed: s.end().is_some(),
            file_bytes: s.file_bytes(),
            footer_bytes: s.footer().map_or(0, |f| f.footer.total_len()),
        };
        self.log.segments.table().all().into_iter().map(info).collect()
    }

    /// Released segments that are unlinked but still occupy disk space, oldest first. A segment
    /// stays allocated while a record from it, that record's bytes ([`Record::into_bytes`]), a
    /// reader or an iterator refers to it.
    ///
    /// Copy a payload that you keep for long; otherwise it pins its whole segment.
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

    pub(crate) fn segment_layout(&self) -> SegmentLayout {
        // In this order, because a segment that gets its first block moves to the second list.
        let to_come =
            if self.log.opener.is_here() { self.log.segments.segments_to_come() } else { Vec::new() };
        let segments = self.segments();
        let mut starts: Vec<Lsn> = segments.iter().map(|segment| segment.first_lsn).collect();
        let newest = starts.last().copied();
        starts.extend(to_come.into_iter().filter(|first| Some(*first) > newest));
        SegmentLayout { segments, starts }
    }

    /// The summary in a segment's footer; `None` while it has no footer.
    ///
    /// # Errors
    /// [`Error::Released`] when the segment is not part of the log.
    #[doc(hidden)]
    pub fn summary(&self, id: SegmentId) -> Result<Option<Summary>> {
        Ok(self.unmapped_reader(id)?.summary_head())
    }

    /// A reader for one segment: the whole segment if it is sealed, otherwise the part that is
    /// durable now.
    ///
    /// # Errors
    /// [`Error::Released`] when the segment is not part of the log.
    #[doc(hidden)]
    pub fn segment_reader(&self, id: SegmentId) -> Result<SegmentReader> {
        self.log.table().map_for_reading(&*self.segment(id)?);
        self.unmapped_reader(id)
    }

    /// Like [`Wal::segment_reader`], but does not map the segment if it is not mapped. A pass over
    /// the footers of all segments would otherwise evict every mapping.
    fn unmapped_reader(&self, id: SegmentId) -> Result<SegmentReader> {
        let segment = self.segment(id)?;
        // Read the durable LSN first: a segment's end is set before any later LSN becomes durable.
        let durable = self.durable_lsn();
        // The durable LSN may not have reached the segment's first block yet.
        let end = segment.end().unwrap_or(durable).max(segment.first_lsn());
        Ok(SegmentReader::new(segment, end, self.log.decoder().clone()))
    }

    /// Whether the segment is part of the log.
    pub(crate) fn has_segment(&self, id: SegmentId) -> bool {
        self.segment(id).is_ok()
    }

    /// When the segment's last block was written, in seconds since 1970; 0 if that is not known.
    pub(crate) fn last_time_of(&self, id: SegmentId) -> u32 {
        self.unmapped_reader(id).map_or(0, |reader| reader.last_time())
    }

    /// Makes the next batch go to a later segment than `id`, which seals that one.
    pub(crate) fn retire_segment(&self, id: SegmentId) {
        self.log.pipeline.retire_segment(id);
    }

    /// Keeps the file of this segment after its release, until [`Wal::end_quarantine`].
    pub(crate) fn quarantine(&self, id: SegmentId) -> Result<()> {
        self.log.pipeline.check_usable()?;
        let _at_work = self.log.pipeline.begin_work();
        self.log.segments.quarantine(&*self.segment(id)?)
    }

    /// The segments in quarantine (their files are kept after a release because of read errors),
    /// released or not.
    pub(crate) fn quarantined(&self) -> Vec<SegmentId> {
        self.log.segments.quarantined()
    }

    /// A reader for the file of a quarantined segment, if it can be opened.
    pub(crate) fn quarantined_reader(&self, id: SegmentId) -> Option<SegmentReader> {
        let segment = self.log.segments.open_quarantined(id)?;
        let end = segment.limit();
        Some(SegmentReader::new(segment, end, self.log.decoder().clone()))
    }

    /// Deletes the file of a quarantined segment, if it has been released.
    pub(crate) fn end_quarantine(&self, id: SegmentId) -> Result<()> {
        self.log.pipeline.check_usable()?;
        let _at_work = self.log.pipeline.begin_work();
        self.log.segments.end_quarantine(id)
    }

    fn segment(&self, id: SegmentId) -> Result<Arc<Segment>> {
        self.log.opener.check()?;
        let first = self.first_lsn();
        self.log.segments.table().get(id).ok_or(Error::Released { lsn: first, first })
    }

    /// The file that holds the byte at `lsn`; the directory if no segment of the log holds it.
    #[must_use]
    pub(crate) fn file_at(&self, lsn: Lsn) -> PathBuf {
        let found = self.log.table().find(lsn).filter(|segment| segment.holds(lsn));
        found.map_or_else(|| self.log.dirs.disk().path().to_owned(), |segment| segment.path.clone())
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

    /// The report of the recovery that ran when the log was opened.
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
        let segments = self.log.segments.table().all();
        stats.longest_call = self.log.monitor.longest_call().map_or(Duration::ZERO, |call| call.lasts);
        stats.staged_bytes = self.log.pipeline.staged_bytes();
        stats.segments = segments.len() as u64;
        stats.spare_segments = self.log.segments.spare_files() as u64;
        stats.disk_bytes = segments.iter().map(|s| s.file_bytes()).sum();
        stats.without_mapping = self.log.segments.table().without_mapping();
        let beside = self.log.segments.overhead();
        stats.spare_bytes = beside.spare;
        stats.reserve_bytes = beside.reserve;
        stats.unfreed_bytes = self.log.segments.unfreed().iter().map(|s| s.file_bytes).sum();
        stats
    }

    /// Sets the `metrics` gauges that the alerts need (`docs/operate/monitoring.md`). Call it
    /// before each scrape, or every few seconds. It does no I/O, so it returns while the disk is
    /// stalled.
    ///
    /// Each gauge gets the `labels`. Pass `&[]`, unless the process has several logs: without a
    /// label that tells them apart, they would overwrite each other's values.
    ///
    /// A log with groups has a method of the same name, which also sets `seawall_live_bytes`.
    #[cfg(feature = "metrics")]
    pub fn set_gauges(&self, labels: &[(&'static str, &str)]) {
        observe::gauges::Gauges::of_wal(labels).set(&self.health(), &self.stats());
    }

    /// Attaches a standby directory ([`Options::standby`](crate::Options::standby)) to the open
    /// log.
    ///
    /// # Errors
    /// [`Error::InvalidOptions`] if the log already has a standby, uses an older format version, or
    /// was opened by [`Options::open_on`](crate::Options::open_on); [`Error::Locked`] and
    /// [`Error::Io`] for the directory. The log is unaffected by an error.
    pub fn add_standby(&self, dir: impl AsRef<Path>) -> Result<()> {
        self.log.add_standby(dir.as_ref())
    }

    /// Detaches the standby from the open log and removes the log's files from it. Another standby
    /// can be attached afterwards. Does nothing if the log has no standby.
    ///
    /// # Errors
    /// [`Error::Standby`] if the log is writing to the standby or has unreleased segments there;
    /// the standby stays attached. [`Error::Io`] if the superblock could not be written; the log
    /// stops using the standby, but opening the log still requires it until this call is repeated
    /// successfully.
    pub fn remove_standby(&self) -> Result<()> {
        self.log.remove_standby()
    }

    /// The log's current health: whether writes complete, which I/O call is stalled, and whether
    /// the log is poisoned or the disk is full.
    ///
    /// This is cheap enough to call on every tick. It takes no lock that is held during I/O, and
    /// its only system call reads the clock while a call or a write is in flight. It returns even
    /// if all of the log's threads are stalled.
    ///
    /// A stalled call is also reported while it is still stalled
    /// ([`Observer::stalled`](crate::Observer::stalled), [`Stats::stalls`], `tracing` and
    /// `metrics`). The log's two background threads do this: each monitors the other and the
    /// application's threads. This method reports the stall when neither thread can: when both are
    /// stalled, as on a hung device; in a log without threads; before the first append; and while
    /// [`Wal::close`] stops the threads. Reads are not monitored.
    #[must_use]
    pub fn health(&self) -> Health {
        match self.log.opener.check() {
            Ok(()) => {
                self.log.monitor.try_report_stalls();
                let health = self.log.monitor.health(self.log.segments.table().without_mapping());
                let on_standby = self.log.dirs.pair().and_then(Pair::standby_in_use);
                let standby_failed = self.log.segments.standby_failed();
                let unreadable = self.log.segments.unreadable();
                let newest = self.log.segments.table().newest();
                let journal_probe_denied = newest.and_then(|segment| match segment.file.unprobed()? {
                    Unprobed::Denied(code) => Some(Error::io(
                        "probe the journal of",
                        &segment.path,
                        std::io::Error::from_raw_os_error(code),
                    )),
                    Unprobed::Disabled => None,
                });
                let keys_only_in_memory = self.keys().only_in_memory();
                Health {
                    on_standby,
                    standby_failed,
                    unreadable,
                    journal_probe_denied,
                    keys_only_in_memory,
                    ..health
                }
            }
            Err(other_process) => Health::of_another_process(other_process),
        }
    }

    /// The error that poisoned the log, if any. A poisoned log acknowledges no more writes. This is
    /// cheaper than [`Wal::health`]: one atomic load. Returns [`Error::OtherProcess`] in a process
    /// that did not open the log.
    #[must_use]
    pub fn poisoned(&self) -> Option<Error> {
        self.log.opener.check().err().or_else(|| self.log.monitor.poisoned())
    }

    /// Whether [`Wal::close`] was called, on any handle. `false` in a process that did not open the
    /// log.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.log.opener.is_here() && self.log.is_closed.load(Ordering::Acquire)
    }

    /// Whether the log is poisoned or closed. The caller must have checked the opener.
    #[inline]
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn has_stopped(&self) -> bool {
        self.log.monitor.is_poisoned() || self.log.is_closed.load(Ordering::Acquire)
    }

    /// Whether any write is staged or waiting for a segment, and not yet durable. A cheaper way to
    /// ask whether [`Health::oldest_write`] is `Some`. `false` in a process that did not open the
    /// log.
    #[must_use]
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn has_unfinished_write(&self) -> bool {
        self.log.opener.is_here() && self.log.monitor.has_unfinished_write()
    }

    /// Whether an I/O call has been running for at least
    /// [`Options::slow_sync`](crate::Options::slow_sync). Cheaper than reading
    /// [`Health::condition`]. `false` in a process that did not open the log.
    #[must_use]
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn is_busy(&self) -> bool {
        self.log.opener.is_here() && self.log.monitor.is_busy()
    }

    /// The last error of background work, if any, such as preallocating a segment or writing a
    /// footer or the superblock. Such an error does not endanger acknowledged data.
    #[must_use]
    pub fn background_error(&self) -> Option<Error> {
        match self.log.opener.check() {
            Ok(()) => self.log.segments.last_error(),
            Err(other_process) => Some(other_process),
        }
    }

    /// The log's directory, for applications that keep their own files in it.
    #[must_use]
    pub fn disk(&self) -> &Arc<dyn Disk> {
        self.log.dirs.disk()
    }

    /// The log's UUID, generated when it was created.
    #[must_use]
    pub fn uuid(&self) -> LogUuid {
        self.log.segments.uuid()
    }

    /// The owner id recorded in the superblock, such as a Raft node id. An open with a different
    /// owner is refused.
    #[must_use]
    pub fn owner(&self) -> Option<u64> {
        self.log.segments.owner()
    }

    /// Syncs all submitted batches, writes a final marker block (an empty block that proves the
    /// previous one durable), and releases the directory lock. This closes all handles to the log.
    ///
    /// # Errors
    /// [`Error::Poisoned`] when submitted batches could not be made durable. The log is closed
    /// regardless.
    pub fn close(&self) -> Result<()> {
        self.log.close()
    }

    /// The process that opened the log. Higher layers use it for their own fork checks.
    #[must_use]
    #[doc(hidden)]
    pub fn opener(&self) -> &Opener {
        &self.log.opener
    }

    pub(crate) fn log(&self) -> &Log {
        &self.log
    }
}
