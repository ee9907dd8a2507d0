//! The calls of [`Wal`] that append. `commit` has the pipeline behind them.

use super::Wal;
use crate::error::{Error, Result};
use crate::lsn::{BatchLsns, Lsn};
use crate::wal::commit::{
    Batch, Flush, Placement, SubmitOptions, Submitter, Submitting, Ticket, TrySubmitError, Wait,
};

/// # Appending
///
/// | method | blocks? | durable on return? | use it for |
/// |---|---|---|---|
/// | [`append`](Wal::append) | until synced | yes | one record |
/// | [`commit`](Wal::commit) | until synced | yes | an atomic batch |
/// | [`submit`](Wal::submit) | under backpressure | no: wait on the [`Ticket`] | pipelining: doing other work during the sync |
/// | [`write`](Wal::write) | until it is in the page cache | survives a process crash, but not yet a power failure | data whose newest part may be lost |
/// | [`try_submit`](Wal::try_submit) | never: returns the batch instead | no: wait on the ticket | event loops |
/// | [`submit_async`](Wal::submit_async) | never: the future waits | no: await the ticket | async tasks, on any executor |
impl Wal {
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

    /// An empty batch for this log. Payloads pushed to it pass through the log's codec, if it has
    /// one.
    #[must_use]
    pub fn batch(&self) -> Batch {
        self.log.pipeline.batch()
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
}

// For the layers above the log.
impl Wal {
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

    /// Checks that the log accepts a labelled record with this payload in a batch of its own.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn check_record(&self, parts: &[&[u8]]) -> Result<()> {
        self.log.pipeline.check_record(parts)
    }

    /// Whether a log without threads has staged data that its thread would be flushing now. A
    /// simulation calls [`Wal::sync`] then.
    #[cfg(feature = "sim")]
    #[doc(hidden)]
    #[must_use]
    pub fn is_flush_requested(&self) -> bool {
        self.log.pipeline.is_flush_requested()
    }
}
