//! The commit path of one log: its shared state, staging a batch, and waiting for durability.

use std::io::ErrorKind;
use std::sync::Arc;
use std::task::Poll;
use std::time::Instant;

use super::batch::{Batch, Limits, Placement};
use super::buffer::Buffer;
use super::compression::BlockCompressor;
use super::linger::WaitCounter;
use super::state::{Attempts, BlockSeq, CommitterState, Position, SleepingThread, State, Subscriber};
use super::unsynced::WriteLock;
use super::waiter::Outcome;
use crate::error::{Error, Result};
use crate::format::PAGE;
use crate::format::block::BLOCK_HEADER;
use crate::io::{Opener, Watchdog};
use crate::lsn::{BatchLsns, Lsn, SegmentId};
use crate::util::clock::Clock;
use crate::util::size_conversions::in_memory;
use crate::util::sync::atomic::AtomicBool;
use crate::util::sync::thread::JoinHandle;
use crate::util::sync::{Condvar, Mutex, MutexGuard};
use crate::wal::codec::Decoder;
use crate::wal::observe::stats::Counters;
use crate::wal::options::{Checked, LogKind};
use crate::wal::reentrancy::ThreadRole;
use crate::wal::segment::{Progress, Record, Segment, SegmentSource, SpacePool, Tip};
use crate::wal::stall_detector::{Monitor, WorkGuard};

/// The internal error for a waiter whose block cannot be found.
pub(super) const BATCH_LOST: &str = "a batch is neither durable nor in a block";

/// The internal error for a batch that could not be copied into its block.
const MISCOUNTED: &str = "a batch's record count does not match its contents";

/// The commit path of one log.
#[derive(Debug)]
pub(crate) struct Pipeline {
    /// The commit lock.
    pub(super) state: Mutex<State>,
    pub(super) write_lock: WriteLock,
    pub(super) compressor: BlockCompressor,
    /// Wakes threads that wait for something other than one block: buffer space, the next segment,
    /// a higher durable LSN, or the end of the log.
    pub(super) changed: Condvar,
    /// Wakes the committer, the background thread that flushes staged blocks.
    pub(super) work: Condvar,
    pub(super) progress: Arc<Progress>,
    pub(super) waits: WaitCounter,
    pub(super) committer_started: AtomicBool,
    pub(super) committer: Mutex<Option<JoinHandle<()>>>,
    /// The thread that replaces the committer if the committer stalls.
    pub(super) watchdog_thread: Mutex<Option<JoinHandle<()>>>,
    pub(super) watchdog: Arc<Watchdog>,
    pub(super) options: Checked,
    pub(super) opener: Opener,
    pub(crate) counters: Arc<Counters>,
    pub(super) monitor: Arc<Monitor>,
    /// The segment manager, which the commit path owns and runs.
    pub(super) segments: Arc<dyn SegmentSource>,
    pub(super) manager: Mutex<Option<JoinHandle<()>>>,
    /// The end of the log when a flush was last requested of the committer.
    #[cfg(feature = "sim")]
    requested: std::sync::atomic::AtomicU64,
}

/// The LSNs assigned to a batch, and the block that holds it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Assigned {
    pub(super) seq: BlockSeq,
    pub(super) at: Placement,
}

/// The outcome of an attempt to stage a batch.
#[derive(Clone, Copy, Debug)]
pub(super) enum Staged {
    Assigned(Assigned),
    Blocked(Blocked),
}

/// The reason why a batch cannot be staged yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Blocked {
    /// Tasks in the wait queue come first.
    Queue,
    /// The staging area is full.
    Space,
    /// The next segment is not ready.
    Segment,
}

/// The arguments of [`Pipeline::new`].
pub(crate) struct PipelineParts {
    pub(crate) options: Checked,
    pub(crate) opener: Opener,
    pub(crate) counters: Arc<Counters>,
    pub(crate) monitor: Arc<Monitor>,
    /// The log's shared progress counters. Their durable LSN must equal the end of `tip`.
    pub(crate) progress: Arc<Progress>,
    pub(crate) segments: Arc<dyn SegmentSource>,
    /// The end of the log.
    pub(crate) tip: Tip,
    /// The segment to continue in, if recovery has left a writable one.
    pub(crate) current: Option<Arc<Segment>>,
}

impl Pipeline {
    pub(crate) fn new(parts: PipelineParts) -> Self {
        let PipelineParts { options, opener, counters, monitor, progress, segments, tip, current } = parts;
        Pipeline {
            state: Mutex::new(State::new(tip, current)),
            write_lock: WriteLock::default(),
            compressor: BlockCompressor::default(),
            changed: Condvar::new(),
            work: Condvar::new(),
            progress,
            waits: WaitCounter::default(),
            committer_started: AtomicBool::new(false),
            committer: Mutex::new(None),
            watchdog_thread: Mutex::new(None),
            watchdog: Arc::default(),
            options,
            opener,
            counters,
            monitor,
            segments,
            #[cfg(feature = "sim")]
            requested: std::sync::atomic::AtomicU64::new(0),
            manager: Mutex::new(None),
        }
    }

    /// The durable LSN: everything below it is durable.
    #[inline]
    pub(crate) fn durable(&self) -> Lsn {
        self.progress.durable()
    }

    /// The maximum payload size.
    pub(crate) fn max_record_size(&self) -> u64 {
        u64::from(self.options.max_promised_record)
    }

    pub(crate) fn has_snapshot_files(&self) -> bool {
        self.options.has_snapshot_files
    }

    /// The maximum size of a batch in the log.
    pub(crate) fn max_batch_size(&self) -> u64 {
        self.options.max_batch
    }

    /// A lower bound for the LSN of the next record.
    pub(crate) fn end(&self) -> Lsn {
        if self.opener.is_here() { self.state.lock().staging().end() } else { self.durable() }
    }

    /// Drops a closed log's references to its current and its next segment.
    pub(crate) fn drop_segments(&self) {
        let empty = self.state.lock().abandon_segments();
        // Their files are closed only after the lock is released.
        drop(empty);
    }

    /// Tells of a record from before the open, which may be the `last` of an empty batch.
    pub(crate) fn note_last_record(&self, lsn: Lsn) {
        self.state.lock().staging_mut().note_last_record(lsn);
    }

    pub(crate) fn recent_batches(&self) -> super::RecentBatches {
        self.state.lock().staging().recent_batches().clone()
    }

    /// Bytes submitted and not yet written.
    pub(crate) fn staged_bytes(&self) -> u64 {
        self.state.lock().staging().bytes()
    }

    /// The record at `lsn`, if it is submitted and not yet durable.
    pub(crate) fn find_staged(&self, lsn: Lsn) -> Result<Option<Record>> {
        self.opener.check()?;
        let found = self.state.lock().staging().find(lsn);
        // Decode after unlocking, because a codec is user code.
        found.map(|(record, segment)| segment.decode(record, &self.options.decoder)).transpose()
    }

    /// An empty batch that uses the log's codec.
    pub(crate) fn batch(&self) -> Batch {
        Batch::for_log(self.options.encoder.clone(), self.limits())
    }

    #[inline]
    fn limits(&self) -> Limits {
        Limits { record: u64::from(self.options.max_record), batch: self.options.max_batch }
    }

    pub(crate) fn decoder(&self) -> &Decoder {
        &self.options.decoder
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.options.clock
    }

    /// Fails if the log is poisoned or closed, or belongs to another process.
    pub(crate) fn check_usable(&self) -> Result<()> {
        self.opener.check()?;
        self.state.lock().status().check_writable()
    }

    /// Announces I/O by a thread other than the committer, until the guard is dropped, so that one
    /// of the log's threads notices if it stalls.
    pub(crate) fn begin_work(&self) -> WorkGuard<'_> {
        self.monitor.begin_work(|| {
            let state = self.state.lock();
            if state.leader().committer() == CommitterState::Parked {
                self.work.notify_one();
            } else {
                // The committer will check for stalls without being woken, but it may stall too, so
                // the segment manager's thread watches as well.
                self.segments.watch_for_stalls();
            }
        })
    }

    /// The error for a thread that could not be started.
    pub(super) fn spawn_error(&self, e: std::io::Error) -> Error {
        Error::io("start a thread for", self.opener.dir(), e)
    }
}

/// Staging a batch.
impl Pipeline {
    /// Makes a batch durable and returns its LSNs. Equivalent to submitting it and waiting for the
    /// ticket, but takes the commit lock once instead of twice.
    pub(crate) fn commit(self: &Arc<Self>, batch: &Batch) -> Result<BatchLsns> {
        self.check(batch)?;
        self.start_committer()?;
        let mut state = self.state.lock();
        self.may_wait(&state)?;
        let assigned = self.stage::<Error>(&mut state, batch, SpacePool::Ordinary, &mut || Ok(()))?;
        self.wait_staged(state, assigned.seq, assigned.at.end())?;
        self.manage_inline();
        Ok(assigned.at.lsns())
    }

    /// Makes the next batch go to a later segment than `id`, which seals that one.
    pub(crate) fn retire_segment(&self, id: SegmentId) {
        self.state.lock().retire_segment(id);
    }

    /// Rejects records that bypass the layer above the log, whose next purge would free them. An
    /// empty batch only asks for a sync.
    #[inline(always)]
    pub(crate) fn check_direct(&self, batch: &Batch) -> Result<()> {
        if self.options.kind == LogKind::Layered && !batch.is_empty() {
            return Err(Error::OwnedByGroups);
        }
        Ok(())
    }

    /// Rejects a batch that this log can never accept.
    #[inline(always)]
    pub(super) fn check(&self, batch: &Batch) -> Result<()> {
        self.opener.check()?;
        let log = &self.options.encoder;
        if !batch.encoder().is(log) && !batch.is_empty() {
            return Err(Error::CodecMismatch { log: log.id(), batch: batch.encoder().id() });
        }
        batch.check_size(self.limits(), self.opener.dir())
    }

    /// Checks that a batch with only this labelled record would pass [`Pipeline::check`].
    pub(crate) fn check_record(&self, parts: &[&[u8]]) -> Result<()> {
        /// A codec is taken to enlarge no large payload by more than this factor. That saves
        /// encoding every record twice.
        const MAX_EXPANSION: u64 = 16;

        let size = parts.iter().map(|part| part.len() as u64).sum();
        let max = self.max_record_size();
        if size > max {
            return Err(Error::RecordTooLarge { size, max });
        }
        if !self.options.encoder.has_codec() || size <= self.max_batch_size() / MAX_EXPANSION {
            return Ok(());
        }
        let mut trial = self.batch();
        trial.push_labelled(crate::Label::default(), parts);
        self.check(&trial)
    }

    /// Like [`Pipeline::try_stage`], but blocks until the batch can be staged.
    pub(super) fn stage<E: From<Error>>(
        &self,
        state: &mut MutexGuard<'_, State>,
        batch: &Batch,
        pool: SpacePool,
        admit: &mut impl FnMut() -> Result<(), E>,
    ) -> Result<Assigned, E> {
        let mut attempts = Attempts::None;
        loop {
            match self.try_stage(state, batch, pool, &mut attempts, admit)? {
                Staged::Assigned(assigned) => return Ok(assigned),
                Staged::Blocked(Blocked::Queue | Blocked::Space) => {
                    self.may_wait(state)?;
                    self.counters.space_waits.add(1);
                    self.wait_for_space(state);
                }
                Staged::Blocked(Blocked::Segment) => {
                    self.opener.may_wait_for(ThreadRole::SegmentManager)?;
                    self.counters.segment_waits.add(1);
                    self.wait_for_segment(state);
                }
            }
        }
    }

    /// Like [`Pipeline::try_stage`], but tasks that are ahead in the wait queue are served first.
    pub(super) fn stage_in_order<E: From<Error>>(
        &self,
        state: &mut MutexGuard<'_, State>,
        batch: &Batch,
        pool: SpacePool,
        position: Option<Position>,
        attempts: &mut Attempts,
        admit: &mut impl FnMut() -> Result<(), E>,
    ) -> Result<Staged, E> {
        state.status().check_writable()?;
        if !batch.is_empty() && !state.wait_queue().may_proceed(position) {
            return Ok(Staged::Blocked(Blocked::Queue));
        }
        self.try_stage(state, batch, pool, attempts, admit)
    }

    /// Copies a batch into the open block, opening a block or rotating the segment as needed.
    ///
    /// `admit` is called right before the copy, and a batch that it rejects opens no block. The
    /// commit lock is held throughout, unless an invariant is violated.
    #[inline]
    pub(super) fn try_stage<E: From<Error>>(
        &self,
        state: &mut MutexGuard<'_, State>,
        batch: &Batch,
        pool: SpacePool,
        attempts: &mut Attempts,
        admit: &mut impl FnMut() -> Result<(), E>,
    ) -> Result<Staged, E> {
        let len = batch.size_in_log();
        loop {
            state.status().check_writable()?;
            if batch.is_empty() {
                admit()?;
                let (seq, at) = state.staging().empty_batch();
                return Ok(Staged::Assigned(Assigned { seq, at }));
            }
            if !self.has_space(state, len, pool) {
                return Ok(Staged::Blocked(Blocked::Space));
            }
            if state.staging().can_append(len, pool, self.options.max_shared_body) {
                admit()?;
            } else if let Some(segment) = state.segment_for_new_block(len, pool) {
                admit()?;
                state.open_block(segment);
                self.monitor.note_oldest_write(state.oldest_write());
            } else if len > self.options.max_body {
                return self.try_stage_oversized(state, batch, attempts, admit);
            } else if self.rotate(state, len, pool, attempts)? {
                continue;
            } else {
                return Ok(Staged::Blocked(Blocked::Segment));
            }
            return match state.staging_mut().append(batch) {
                Some((seq, at)) => {
                    state.rotation_mut().request_second(at.end(), &*self.segments);
                    Ok(Staged::Assigned(Assigned { seq, at }))
                }
                None => Err(self.poison_internal(state, MISCOUNTED).into()),
            };
        }
    }

    /// Copies a batch that no ordinary segment can hold into a segment of its own.
    #[cold]
    fn try_stage_oversized<E: From<Error>>(
        &self,
        state: &mut MutexGuard<'_, State>,
        batch: &Batch,
        attempts: &mut Attempts,
        admit: &mut impl FnMut() -> Result<(), E>,
    ) -> Result<Staged, E> {
        let len = batch.size_in_log();
        let Some(buffer) = Buffer::try_with_capacity(in_memory(len) + BLOCK_HEADER + PAGE) else {
            let source = ErrorKind::OutOfMemory.into();
            return Err(Error::io("allocate memory for a batch of", self.opener.dir(), source).into());
        };
        let Some(segment) = state.rotate_for_oversized(len, attempts, &*self.segments)? else {
            self.note_wait_for_segment(state);
            return Ok(Staged::Blocked(Blocked::Segment));
        };
        admit()?;
        let Some((seq, at)) = state.stage_oversized(segment, buffer, batch) else {
            return Err(self.poison_internal(state, MISCOUNTED).into());
        };
        self.monitor.note_oldest_write(state.oldest_write());
        Ok(Staged::Assigned(Assigned { seq, at }))
    }

    /// Whether a batch of `len` bytes may be staged. A batch that frees disk space
    /// (`SpacePool::Reserve`) is small and is exempt from backpressure: its records would be out of
    /// date after waiting behind other writers.
    fn has_space(&self, state: &State, len: u64, pool: SpacePool) -> bool {
        pool == SpacePool::Reserve
            || state.staging().has_space(len, self.options.max_staged)
            || self.admits_large(state, len)
    }

    /// Whether this is a plain log's large batch, and no other is staged. It does not wait for the
    /// staging area to be empty, which a steady stream of small batches would prevent for ever.
    #[cold]
    fn admits_large(&self, state: &State, len: u64) -> bool {
        let options = &self.options;
        options.kind == LogKind::Plain
            && len > options.max_body.min(options.most_rewritten)
            && state.staging().bytes() <= options.max_staged
    }

    /// The reason why a batch of `len` bytes would have to wait now, if there is one.
    ///
    /// If the next segment has failed, that failure is left for the submit. To repeat the request
    /// here would hide it: each submit would find a new request, and be refused again.
    pub(super) fn would_block(&self, state: &mut State, len: u64) -> Result<Option<Blocked>> {
        let pool = SpacePool::Ordinary;
        if !self.has_space(state, len, pool) {
            return Ok(Some(Blocked::Space));
        }
        let staging = state.staging();
        let rotation = state.rotation();
        let fits = staging.can_append(len, pool, self.options.max_shared_body)
            || rotation.current_with_space(staging.next_block_start(), len, pool).is_some()
            || rotation.next_has_space(len);
        if fits || rotation.has_next_failed() {
            return Ok(None);
        }
        let is_rotated = self.rotate(state, len, pool, &mut Attempts::None)?;
        Ok((!is_rotated).then_some(Blocked::Segment))
    }

    /// Rotates to the next segment for a batch of `len` bytes. If that segment is not ready, raises
    /// the priority of its preparation and returns `false`.
    fn rotate(&self, state: &mut State, len: u64, pool: SpacePool, attempts: &mut Attempts) -> Result<bool> {
        self.progress.note_batch(len);
        if state.rotate(len, pool, attempts, &*self.segments)? {
            return Ok(true);
        }
        self.note_wait_for_segment(state);
        Ok(false)
    }

    fn note_wait_for_segment(&self, state: &State) {
        self.monitor.note_oldest_write(state.oldest_write());
        if self.options.threads {
            self.progress.set_urgent(true);
        }
    }

    /// Wakes the committer to flush the staged blocks, unless there is a flush leader already.
    pub(super) fn request_flush(&self, state: &mut State) {
        #[cfg(feature = "sim")]
        if !self.options.threads {
            self.requested.store(state.staging().end().get(), std::sync::atomic::Ordering::Relaxed);
        }
        state.leader_mut().cancel_sync_delay();
        if !state.leader().is_held() && state.staging().has_work() {
            self.work.notify_one();
        }
    }

    /// Whether a log without threads has staged data that its committer would be flushing now.
    #[cfg(feature = "sim")]
    pub(crate) fn is_flush_requested(&self) -> bool {
        self.durable().get() < self.requested.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// Delays the sync of the batch staged last, unless an earlier batch needs it now or the
    /// staging area is half full.
    pub(super) fn request_delayed_flush(&self, state: &mut State) {
        if state.staging().bytes() >= self.options.max_staged / 2 {
            self.request_flush(state);
        } else if state.staging().has_single_batch() {
            state.leader_mut().delay_sync(Instant::now() + self.options.sync_every);
            self.monitor.note_oldest_write(state.oldest_write());
            // The committer must set its timeout to the new deadline.
            self.work.notify_one();
        } else if state.leader().sync_deadline().is_none() {
            // The earlier batches may have been submitted with `Flush::WithNext`, so no flush is
            // scheduled yet.
            self.request_flush(state);
        }
    }
}

/// Waiting.
impl Pipeline {
    /// Fails if this thread is the flush leader, which would wait for itself: see [`ThreadRole`].
    pub(super) fn may_wait(&self, state: &State) -> Result<()> {
        if state.leader().is_held() { self.opener.may_wait_for(ThreadRole::FlushLeader) } else { Ok(()) }
    }

    fn wait_for_space(&self, state: &mut MutexGuard<'_, State>) {
        if self.options.threads || state.leader().is_held() {
            // The staged batches may have been submitted for their caller to flush, and that caller
            // may never wait for them.
            self.request_flush(state);
            self.changed.wait(state);
        } else {
            self.flush_inline(state);
        }
    }

    fn wait_for_segment(&self, state: &mut MutexGuard<'_, State>) {
        if self.options.threads {
            self.changed.wait(state);
        } else {
            MutexGuard::unlocked(state, || self.manage_pending());
        }
    }

    /// Waits until the state changes. In a log without threads, the waiting thread flushes instead.
    fn wait_for_progress(&self, state: &mut MutexGuard<'_, State>) {
        if self.options.threads || state.leader().is_held() || !state.staging().has_work() {
            self.changed.wait(state);
        } else {
            self.flush_inline(state);
        }
    }

    /// Flushes everything submitted so far on this thread. There must be no flush leader.
    fn flush_inline(&self, state: &mut MutexGuard<'_, State>) {
        state.leader_mut().acquire();
        let end = state.staging().submitted();
        // A failure poisons the log, which the caller checks next.
        MutexGuard::unlocked(state, || drop(self.lead(self.state.lock(), end)));
    }

    /// Blocks until block `seq`, which extends at least to `end`, is durable. Leads the flush if
    /// there is no leader.
    pub(super) fn wait_for(&self, seq: BlockSeq, end: Lsn) -> Result<()> {
        self.opener.check()?;
        if self.durable() >= end {
            return Ok(());
        }
        self.wait_staged(self.state.lock(), seq, end)
    }

    #[inline(always)]
    fn wait_staged(&self, mut state: MutexGuard<'_, State>, seq: BlockSeq, end: Lsn) -> Result<()> {
        if self.durable() >= end {
            return Ok(());
        }
        if let Some(poison) = state.status().poison() {
            return Err(poison.clone());
        }
        if !state.leader().is_held() && !self.committer_should_lead(&state) {
            state.leader_mut().acquire();
            return self.lead(state, end);
        }
        self.wait_for_leader(state, seq, end)
    }

    fn wait_for_leader(&self, mut state: MutexGuard<'_, State>, seq: BlockSeq, end: Lsn) -> Result<()> {
        self.may_wait(&state)?;
        self.request_flush(&mut state);
        let Some(waiters) = state.staging_mut().waiters(seq) else {
            return Err(self.poison_internal(&mut state, BATCH_LOST));
        };
        let gate = waiters.enter();
        self.waits.increment();
        drop(state);
        match gate.wait() {
            Outcome::Done => Ok(()),
            Outcome::Failed => Err(self.poison_error()),
            Outcome::Lead => self.lead(self.state.lock(), end),
        }
    }

    /// Blocks until the durable LSN is above `lsn`. Returns `false` if the log is closed first.
    pub(crate) fn wait_durable_beyond(&self, lsn: Lsn) -> Result<bool> {
        self.opener.check()?;
        let mut state = self.state.lock();
        loop {
            if let Poll::Ready(result) = self.check_durable_beyond(&state, lsn) {
                return result;
            }
            self.may_wait(&state)?;
            self.wait_for_progress(&mut state);
        }
    }

    /// Blocks until `thread` is woken, by its other subscriptions or because the log closes or
    /// fails. Returns `false` if the log was closed already.
    pub(crate) fn sleep_while_open(&self, thread: &SleepingThread) -> Result<bool> {
        self.opener.check()?;
        let mut state = self.state.lock();
        if let Poll::Ready(result) = self.check_durable_beyond(&state, Lsn::MAX) {
            return result;
        }
        self.may_wait(&state)?;
        state.subscribe(Lsn::MAX, thread.subscriber());
        drop(state);
        thread.sleep();
        Ok(true)
    }

    /// Like [`Pipeline::wait_durable_beyond`], for an async task. `task` is woken when it should
    /// poll again.
    pub(crate) fn poll_durable_beyond(&self, lsn: Lsn, task: &Subscriber) -> Poll<Result<bool>> {
        self.opener.check()?;
        let mut state = self.state.lock();
        let result = self.check_durable_beyond(&state, lsn);
        if result.is_pending() {
            state.subscribe(lsn, task);
        }
        result
    }

    #[inline]
    fn check_durable_beyond(&self, state: &State, lsn: Lsn) -> Poll<Result<bool>> {
        match state.status().poison() {
            _ if self.durable() > lsn => Poll::Ready(Ok(true)),
            Some(poison) => Poll::Ready(Err(poison.clone())),
            None if state.is_drained() => Poll::Ready(Ok(false)),
            None => Poll::Pending,
        }
    }
}
