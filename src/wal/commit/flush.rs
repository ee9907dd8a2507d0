//! The flush: how the leader writes and syncs a block, and how leadership is handed over.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::buffer::Buffer;
use super::pipeline::Pipeline;
use super::state::{CommitterState, Flusher, StagedBlock, State};
use super::unsynced::{WriteGuard, WrittenPrefix, write_block, write_header_page};
use super::waiter::{UserCalls, Waiters, WakeOnDrop};
use crate::error::{Error, Result};
use crate::format::block::{BLOCK_HEADER, BlockHeader, BlockKind};
use crate::io::{File, Urgent, Watched, extend_timeouts, write_all_at};
use crate::lsn::Lsn;
use crate::util::size_conversions::in_memory;
use crate::util::sync::MutexGuard;
use crate::util::trace::{event, span};
use crate::wal::observe::observer::{Event, Flushed};
use crate::wal::reentrancy::ThreadRole;
use crate::wal::segment::{Segment, Tip, move_block};
use crate::wal::stall_detector::CallGuard;

/// The leader's view of the block in flight, which it uses without the commit lock.
pub(super) struct InFlightBlock {
    segment: Arc<Segment>,
    lsn: Lsn,
    kind: BlockKind,
    bytes: Arc<Buffer>,
    /// The part of the block that is already in the file, written without sync. It is boxed
    /// because most blocks have none.
    prefix: Option<Box<WrittenPrefix>>,
    /// Failover has moved the block to another segment.
    is_moved: bool,
    records: u32,
    batches: u32,
    /// When the first batch was staged.
    staged_at: Instant,
    /// The end of the log before the block.
    before: Tip,
    /// The end of the log once the block is durable.
    after: Tip,
    flusher: Flusher,
}

impl InFlightBlock {
    /// Puts the oldest staged block in flight and encodes its header.
    #[inline(always)]
    fn begin(state: &mut State, flusher: Flusher, durable: Lsn, now: u32) -> Option<Self> {
        let before = state.staging().tip();
        let block = state.begin_flush()?;
        block.stamp(now);
        let prefix = WrittenPrefix::of(block, durable, before.digest).map(Box::new);
        let digest = block.close(durable, before.digest);
        let after = Tip { segment: Some(block.segment().id()), end: block.padded_end(), digest };
        Some(InFlightBlock { prefix, ..InFlightBlock::of(block, flusher, before, after) })
    }

    /// A view of a closed block that is to be written in full.
    #[inline]
    fn of(block: &StagedBlock, flusher: Flusher, before: Tip, after: Tip) -> Self {
        InFlightBlock {
            segment: Arc::clone(block.segment()),
            lsn: block.lsn(),
            kind: block.kind(),
            bytes: Arc::clone(block.bytes()),
            prefix: None,
            is_moved: false,
            records: block.records(),
            batches: block.batches(),
            staged_at: block.staged_at(),
            before,
            after,
            flusher,
        }
    }

    pub(super) fn segment(&self) -> &Arc<Segment> {
        &self.segment
    }

    pub(super) fn lsn(&self) -> Lsn {
        self.lsn
    }

    /// The end of the log before this block.
    pub(super) fn before(&self) -> Tip {
        self.before
    }

    /// Whether this is the first block of its segment.
    fn starts_segment(&self) -> bool {
        self.before.segment != self.after.segment
    }

    /// Whether the block's segment has a lower id than the previous segment, because it was
    /// prepared before a failover.
    fn has_outdated_segment(&self) -> bool {
        self.starts_segment() && self.before.segment > Some(self.segment.id())
    }

    /// Re-encodes the block for another segment that covers its LSNs.
    pub(super) fn move_to(&mut self, segment: &Arc<Segment>) -> Result<()> {
        let old = &self.segment.identity;
        let new = &segment.identity;
        // `make_mut` copies the buffer, because the staging area shares it to serve reads.
        let bytes = Arc::make_mut(&mut self.bytes);
        let header = bytes.block().first_chunk().map(|header| BlockHeader::decode(header, old, self.lsn));
        let Some(Ok(header)) = header else {
            return Err(Error::internal("a block in flight has no header"));
        };
        let digest = move_block(bytes.block_mut(), header, old, new, self.before.digest);
        self.after = Tip { segment: Some(segment.id()), digest, ..self.after };
        self.segment = Arc::clone(segment);
        self.prefix = None;
        self.is_moved = true;
        Ok(())
    }

    /// After [`InFlightBlock::move_to`], moves everything in `state` that refers to the old
    /// segment. If a staged block has been written without sync, `out` receives the bytes to write
    /// again, and their LSN is returned.
    pub(super) fn move_state(&self, state: &mut State, out: &mut Vec<u8>) -> Option<Lsn> {
        let old = state.staging_mut().move_in_flight(&self.segment, &self.bytes)?;
        state.rotation_mut().replace_current(old, &self.segment);
        state.staging_mut().move_staged(old, &self.segment, out, self.before.end, self.after.digest)
    }

    /// Writes `bytes`, the block's final encoding, and the segment's header page if the block is
    /// the first in its segment.
    #[inline(always)]
    fn write_to_file(&self, file: &dyn File, bytes: &[u8]) -> Result<()> {
        if !self.starts_segment() {
            return write_block(&self.segment, file, self.lsn, bytes, self.prefix.as_deref());
        }
        self.write_first_block(file, bytes)
    }

    #[cold]
    fn write_first_block(&self, file: &dyn File, bytes: &[u8]) -> Result<()> {
        self.write_header_page_if(!self.is_moved)?;
        write_block(&self.segment, file, self.lsn, bytes, self.prefix.as_deref())?;
        // After a failover the header page goes last. It seals the old segment before this block,
        // so if the process were killed between the two writes, the only copy of the block would
        // lie beyond the sealed end and be ignored.
        self.write_header_page_if(self.is_moved)
    }

    /// Like [`InFlightBlock::write_to_file`], for a large block. Each piece but the last is synced
    /// before the next is written, so that no call on this disk takes much longer than it does for
    /// an ordinary block, and is mistaken for a stall. A crash between two pieces leaves a torn
    /// block, as a crash during one write does.
    ///
    /// The outer error is that of a sync, which must not be retried.
    #[cold]
    fn write_in_pieces(
        &self,
        file: &dyn File,
        bytes: &[u8],
        piece_len: usize,
        call: &mut CallGuard<'_>,
    ) -> Result<Result<()>> {
        debug_assert!(self.prefix.is_none(), "a large block was written without sync");
        let path = &self.segment.path;
        let start = self.segment.offset(self.lsn);
        if let Err(e) = self.write_header_page_if(!self.is_moved) {
            return Ok(Err(e));
        }
        let mut at = start;
        for piece in bytes.chunks(piece_len) {
            if at > start {
                call.then("fdatasync", Instant::now());
                file.sync_data().map_err(Error::at("fdatasync", path))?;
                call.then("write", Instant::now());
            }
            if let Err(e) = write_all_at(file, piece, at) {
                return Ok(Err(Error::io("write", path, e)));
            }
            at += piece.len() as u64;
        }
        Ok(self.write_header_page_if(self.is_moved))
    }

    /// Writes the segment's header page if `is_due`, and the block is the first in its segment.
    fn write_header_page_if(&self, is_due: bool) -> Result<()> {
        if is_due && self.starts_segment() { write_header_page(&self.segment, self.before) } else { Ok(()) }
    }

    fn flushed(&self, timing: &Timing) -> Flushed {
        Flushed {
            lsn: self.lsn,
            end: self.after.end,
            bytes: timing.bytes,
            records: self.records,
            batches: self.batches,
            write: timing.write,
            sync: timing.sync,
            commit: timing.durable_at.duration_since(self.staged_at),
        }
    }
}

/// Measurements of one flush.
struct Timing {
    bytes: u64,
    write: Duration,
    sync: Duration,
    durable_at: Instant,
}

/// Leadership.
impl Pipeline {
    /// Flushes until everything below `end` is durable, then hands leadership over. The caller must
    /// be the leader, and everything up to `end` must have been staged.
    pub(super) fn lead<'a>(&'a self, state: MutexGuard<'a, State>, end: Lsn) -> Result<()> {
        // A ticket does not keep the log open, so a callback below may drop the last handle. This
        // scope then closes the log once the thread has stopped leading.
        let _closing = self.opener.close_scope();
        let mut done = WakeOnDrop::default();
        let mut events = Vec::new();
        let result = self.flush_until(state, end, done.waiters(), &mut events);
        done.wake();
        self.options.observed.notify_all(&events);
        self.monitor.report_resumed();
        result
    }

    /// The part of [`Pipeline::lead`] that runs as the leader. Leaves the tasks to wake in `done`,
    /// and the events to report in `events`.
    fn flush_until<'a>(
        &'a self,
        state: MutexGuard<'a, State>,
        end: Lsn,
        done: &mut Waiters,
        events: &mut Vec<Event>,
    ) -> Result<()> {
        let _role = self.opener.enter_role(ThreadRole::FlushLeader);
        let _guard = self.panic_guard("a caller's thread that flushed");
        // Move `state` into a local declared after the panic guard, so that the lock is released
        // before the guard runs.
        let mut state = state;
        while self.durable() < end && !state.status().is_poisoned() {
            if !done.is_empty() {
                // Wakers are user code and never run under the lock.
                MutexGuard::unlocked(&mut state, || std::mem::take(done).wake_durable());
            }
            *done = match self.flush_next(&mut state, Flusher::Caller, events) {
                Some(waiters) => waiters,
                None => break,
            };
        }
        let result = match state.status().poison() {
            _ if self.durable() >= end => Ok(()),
            Some(poison) => Err(poison.clone()),
            None => Err(self.poison_internal(&mut state, "everything staged is durable, but a batch is not")),
        };
        self.hand_over(state, done);
        result
    }

    /// Hands leadership to a thread that waits for a staged block. If there is none, or the
    /// committer should lead, releases leadership instead.
    ///
    /// The threads in `done` are woken first, so that their next batches join the block that the
    /// new leader flushes. Otherwise the writers would split into two groups that wait for each
    /// other's syncs. The caller wakes the tasks afterwards, because a waker may take arbitrarily
    /// long.
    pub(super) fn hand_over(&self, mut state: MutexGuard<'_, State>, done: &mut Waiters) {
        if !done.is_empty() {
            MutexGuard::unlocked(&mut state, || done.wake_durable_threads());
        }
        let needs_thread = state.staging().has_work() && !self.committer_should_lead(&state);
        let next_leader = if needs_thread { state.staging_mut().choose_leader() } else { None };
        if next_leader.is_none() {
            self.release_leadership(&mut state);
        }
        drop(state);
        if let Some(next_leader) = next_leader {
            next_leader.promote_one();
        }
    }

    /// Releases leadership, and wakes the committer if blocks remain staged.
    pub(super) fn release_leadership(&self, state: &mut State) {
        state.leader_mut().release();
        if state.staging().has_work() && !state.status().is_poisoned() {
            self.work.notify_one();
        }
        // A thread that closes the log waits to lead next. In a log without a committer, so do the
        // threads that wait for buffer space or for a higher durable LSN.
        if state.status().is_closed() || !self.options.threads {
            self.changed.notify_all();
        }
    }

    /// Whether the committer should lead even though threads are waiting. It leads under concurrent
    /// writers, so that it can linger until they submit again, and when the log has a standby,
    /// because only the committer can be replaced if the disk stalls.
    #[inline(always)]
    pub(super) fn committer_should_lead(&self, state: &State) -> bool {
        self.options.threads
            && state.leader().committer() != CommitterState::InCallback
            && (state.leader().has_concurrent_writers() || state.staging().next_has_timeout())
    }

    /// Decides whether the writers count as concurrent, now that `block` is durable: several
    /// threads wait for it or for the next block, and no user callback could delay the committer.
    /// With a standby one thread is enough, because the committer leads anyway.
    fn update_concurrency(&self, state: &mut State, done: &Waiters, block: &InFlightBlock) {
        let leader = usize::from(block.flusher == Flusher::Caller);
        let next = state.staging().next_to_flush().map_or(0, |next| next.waiters().threads());
        let are_several = leader + done.threads() + next > 1;
        let has_callbacks = done.has_callbacks() || self.options.observed.is_set();
        let would_help = !has_callbacks && (are_several || block.segment.file.has_timeout());
        state.leader_mut().update_concurrency(would_help);
    }

    /// Whether the flush leader must stop, because it is a stalled committer that has been
    /// replaced, or the log is poisoned.
    fn is_deposed(&self, flusher: Flusher) -> bool {
        let state = self.state.lock();
        state.status().is_poisoned() || state.leader().is_deposed(flusher)
    }
}

/// Flushing one block.
impl Pipeline {
    /// Flushes the next block as the leader, and returns its waiters. After a failure none are
    /// returned, because they have been woken already. Returns `None` if nothing is staged or this
    /// thread may no longer write. Adds observer events to `events`, to be reported without a lock.
    pub(super) fn flush_next(
        &self,
        state: &mut MutexGuard<'_, State>,
        flusher: Flusher,
        events: &mut Vec<Event>,
    ) -> Option<Waiters> {
        let write_guard = Some(self.write_lock.lock_as_leader(state));
        if state.status().is_poisoned() {
            return None;
        }
        let mut block = InFlightBlock::begin(state, flusher, self.durable(), self.options.clock.now())?;
        self.count_submitted(&block);
        let woken = state.wake_queued(self.options.max_staged);
        if state.leader().committer() != CommitterState::Active {
            // The committer must notice if this flush stalls, and when the log falls idle.
            self.work.notify_one();
        }
        if !woken.is_empty() {
            MutexGuard::unlocked(state, || UserCalls::wake(woken));
        }
        // `block` shares a buffer that the flush recycles. It is dropped before the commit lock is
        // released, so the next block reuses that buffer without a copy.
        self.flush_in_flight(state, &mut block, write_guard, None, events)
    }

    /// Takes over the block in flight from a committer that has stalled, and fails over.
    #[cold]
    pub(super) fn take_over_flush(
        &self,
        state: &mut MutexGuard<'_, State>,
        flusher: Flusher,
        events: &mut Vec<Event>,
    ) -> Option<Waiters> {
        let staged = state.staging().in_flight().filter(|_| !state.status().is_poisoned())?;
        let timeout = std::io::Error::new(std::io::ErrorKind::TimedOut, "the disk does not answer");
        let failure = Error::io("write and sync", &staged.segment().path, timeout);
        let mut block = InFlightBlock::of(staged, flusher, state.staging().tip(), staged.tip());
        self.flush_in_flight(state, &mut block, None, Some(failure), events)
    }

    /// Makes the block in flight durable, or poisons the log. Fails over first if `failure` is set.
    #[inline]
    fn flush_in_flight<'a>(
        &'a self,
        state: &mut MutexGuard<'_, State>,
        block: &mut InFlightBlock,
        mut write_guard: Option<WriteGuard<'a>>,
        failure: Option<Error>,
        events: &mut Vec<Event>,
    ) -> Option<Waiters> {
        let written: Result<Option<Instant>> = MutexGuard::unlocked(state, || {
            let Some(timing) = self.write(block, &mut write_guard, failure)? else { return Ok(None) };
            self.record_flush(block, &timing, events);
            Ok(Some(timing.durable_at))
        });
        Some(match written {
            Ok(None) => return None,
            // The waiters already have the error, and the log may have been reopened meanwhile.
            _ if state.status().is_poisoned() => Waiters::default(),
            Ok(Some(at)) => self.complete_flush(state, block, at),
            Err(e) => {
                self.options.observed.keep(events, || Event::Poisoned(e.clone()));
                let waiters = self.poison_locked(state, &e);
                // Release the write lock only now that the log is poisoned, so that nobody writes
                // after the failed block.
                drop(write_guard);
                // Wakers are user code and never run under the lock.
                MutexGuard::unlocked(state, || waiters.wake());
                Waiters::default()
            }
        })
    }

    /// Writes and syncs a block, failing over after each error. If `failure` is set, fails over
    /// before the first attempt. Returns `None` if this thread has meanwhile been replaced as the
    /// committer, or the log has been poisoned.
    fn write<'a>(
        &'a self,
        block: &mut InFlightBlock,
        write_guard: &mut Option<WriteGuard<'a>>,
        mut failure: Option<Error>,
    ) -> Result<Option<Timing>> {
        let _urgent = Urgent::begin();
        if block.has_outdated_segment() && failure.is_none() {
            self.fail_over(block, write_guard, None)?;
        }
        let mut has_failed_over = false;
        loop {
            if failure.is_some() {
                if std::mem::replace(&mut has_failed_over, true) {
                    extend_timeouts();
                }
                self.fail_over(block, write_guard, failure)?;
            }
            match self.write_and_sync(block, write_guard) {
                Ok(timing) => return Ok(Some(timing)),
                Err(_) if self.is_deposed(block.flusher) => return Ok(None),
                Err(e) => failure = Some(e),
            }
        }
    }

    /// Writes a block to its segment and syncs it.
    ///
    /// A write that fails with `ENOSPC` is retried if space can be freed. That is safe: since the
    /// last sync only parts of this block have been written to the file, so the retry overwrites
    /// whatever the first attempt left in the page cache, and the sync covers it. A failed sync is
    /// never retried, because the OS may have marked lost pages as clean.
    ///
    /// Releases the write lock after the write, so that the next block can be written without sync
    /// while this one is synced.
    fn write_and_sync(
        &self,
        block: &InFlightBlock,
        write_guard: &mut Option<WriteGuard<'_>>,
    ) -> Result<Timing> {
        let segment = &*block.segment;
        // A sync reports only the failed writes of its own descriptor.
        let handle = segment.file.writable().map_err(Error::at("open", &segment.path))?;
        let file = &*handle;
        // A block that is partly in the file already cannot be compressed.
        let mode = block.prefix.is_none().then_some(self.options.block_compression);
        let mut session = mode.and_then(|mode| self.compressor.begin(segment, &block.bytes, mode));
        let compressed = session
            .as_mut()
            .and_then(|session| session.compress(segment, block.lsn, &block.bytes, self.options.threads));
        let encoded = compressed.unwrap_or(block.bytes.block());
        let bytes = encoded.len() as u64;
        let begun = Instant::now();
        let mut call = self.monitor.flush.begin("write", &segment.path, begun);
        let watched = self.arm_watchdog(block);
        if watched.is_some() {
            // If this thread stalls, its replacement needs the write lock. Nobody writes after this
            // block before it is in the page cache: see `unsynced::is_in_flight_written`.
            *write_guard = None;
        }
        let result = if bytes <= self.options.most_rewritten {
            block.write_to_file(file, encoded)
        } else {
            block.write_in_pieces(file, encoded, in_memory(self.options.most_rewritten), &mut call)?
        };
        drop(watched);
        if let Err(e) = result {
            self.retry_on_full_disk(block, file, encoded, e)?;
        }
        self.progress.publish_delivered(block.after.end);
        *write_guard = None;
        let written = Instant::now();
        call.then("fdatasync", written);
        // The durable LSN is published only after this sync, in `complete_flush`.
        self.sync(block, file)?;
        let durable_at = Instant::now();
        if let Some(session) = session {
            session.finish(durable_at);
        }
        let write = written.duration_since(begun);
        let sync = durable_at.duration_since(written);
        Ok(Timing { bytes, write, sync, durable_at })
    }

    #[inline(always)]
    fn sync(&self, block: &InFlightBlock, file: &dyn File) -> Result<()> {
        let _watched = self.arm_watchdog(block);
        file.sync_data().map_err(Error::at("fdatasync", &block.segment.path))
    }

    /// Puts this thread's disk calls under the watchdog (the thread that takes over when one times
    /// out), if this thread is the committer and a watchdog is running.
    #[inline(always)]
    fn arm_watchdog(&self, block: &InFlightBlock) -> Option<Watched> {
        // A watched thread writes without the write lock, and relies on `Progress::delivered` to
        // hold back later writes. That does not work for a block moved by a failover: `delivered`
        // may already cover it, from its write to the old segment.
        let is_possible =
            block.flusher != Flusher::Caller && !block.is_moved && block.segment.file.has_timeout();
        is_possible.then(|| self.watchdog.watch_this_thread()).flatten()
    }

    /// Frees disk space and retries the write, for as long as it fails with `ENOSPC`.
    #[cold]
    fn retry_on_full_disk(
        &self,
        block: &InFlightBlock,
        file: &dyn File,
        encoded: &[u8],
        mut error: Error,
    ) -> Result<()> {
        let mut no_preallocation = None;
        while error.is_full() {
            no_preallocation.get_or_insert_with(|| self.segments.pause_preallocation());
            if !self.free_disk_space() {
                break;
            }
            match block.write_to_file(file, encoded) {
                Ok(()) => return Ok(()),
                Err(e) => error = e,
            }
        }
        Err(error)
    }

    /// Frees disk space for the block in flight by discarding the empty segments prepared for later
    /// blocks, and other files that hold no records. Returns whether a retry could succeed.
    #[cold]
    fn free_disk_space(&self) -> bool {
        let empty = self.state.lock().abandon_segments();
        empty.into_iter().for_each(|segment| self.segments.discard(segment));
        self.segments.reclaim_space()
    }

    /// Publishes the durable LSN of a block that was synced at `at`. Returns the block's waiters.
    fn complete_flush(
        &self,
        state: &mut MutexGuard<'_, State>,
        block: &InFlightBlock,
        at: Instant,
    ) -> Waiters {
        self.progress.publish(block.after.end);
        let Some((buffer, done)) = state.complete_flush(block.kind, block.after, at) else {
            drop(self.poison_internal(state, "a flush completed, but no block was in flight"));
            return Waiters::default();
        };
        self.update_concurrency(state, &done, block);
        state.staging_mut().recycle(buffer);
        state.request_deferred_segment(&*self.segments);
        self.monitor.note_oldest_write(state.oldest_write());
        if state.leader().committer() != CommitterState::Active && state.idle_marker().is_needed() {
            self.work.notify_one();
        }
        self.changed.notify_all();
        done
    }
}

/// Statistics and events.
impl Pipeline {
    fn count_submitted(&self, block: &InFlightBlock) {
        self.counters.batches.add(u64::from(block.batches));
        self.counters.records.add(u64::from(block.records));
        self.counters.batch_bytes.add((block.bytes.end() - BLOCK_HEADER) as u64);
    }

    /// Counts a durable block. If it is the first in its segment, registers the segment.
    fn record_flush(&self, block: &InFlightBlock, timing: &Timing, events: &mut Vec<Event>) {
        let flushed = block.flushed(timing);
        self.counters.flushed(&flushed);
        self.options.observed.keep(events, || Event::Flushed(flushed));
        if timing.sync >= self.options.slow_sync {
            self.record_slow_sync(&block.segment, timing.sync, events);
        }
        if block.starts_segment() {
            self.record_new_segment(block, events);
        }
    }

    #[cold]
    fn record_new_segment(&self, block: &InFlightBlock, events: &mut Vec<Event>) {
        let _span = span!(DEBUG, "rotation", segment = block.segment.id().get());
        if block.before.segment.is_some() {
            self.counters.rotations.add(1);
            self.options.observed.keep(events, || Event::Rotated(block.segment.id()));
        }
        self.segments.started(&block.segment, block.before);
    }

    #[cold]
    fn record_slow_sync(&self, segment: &Segment, took: Duration, events: &mut Vec<Event>) {
        self.counters.slow_syncs.add(1);
        self.options.observed.keep(events, || Event::SlowSync(took));
        event!(
            warn,
            file = segment.path.display().to_string(),
            milliseconds = took.as_millis(),
            "slow fdatasync"
        );
    }
}
