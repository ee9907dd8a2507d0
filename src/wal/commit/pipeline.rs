//! The commit path of one log.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use crate::error::{Error, Result};
use crate::format::align_up;
use crate::format::block::{BLOCK_HEADER, BlockKind};
use crate::io::{Opener, Watchdog};
use crate::lsn::Lsn;
use crate::util::clock::Clock;
use crate::wal::codec::Decoder;
use crate::wal::observe::stats::Counters;
use crate::wal::options::Checked;
use crate::wal::reentrancy::Duty;
use crate::wal::segment::{Progress, Record, Segment, SegmentSource, SpacePool, Tip};
use crate::wal::stall_detector::{AtWork, Monitor};

use super::batch::Batch;
use super::compression::Packing;
use super::linger_backoff::Habit;
use super::panic_guard::PanicGuard;
use super::staging::{BlockSeq, Next, Rest, StagedBlock, State};
use super::submit::{Placement, Tried};
use super::subscribers::Subscribers;
use super::wait_queue::{Line, Turn};
use super::waiter::{Outcome, TaskSlot};
use super::write_lock::Pen;
use crate::util::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use crate::util::sync::thread::JoinHandle;
use crate::util::sync::{Condvar, Mutex, MutexGuard};

/// The commit path of one log.
#[derive(Debug)]
pub(crate) struct Pipeline {
    pub(super) state: Mutex<State>,
    pub(super) pen: Pen,
    pub(super) packing: Packing,
    /// Signalled when something changes that threads outside the waiter lists may wait for: space, the next segment,
    /// the durable LSN, the end.
    pub(super) changed: Condvar,
    /// Signalled when the committer has something to do.
    pub(super) work: Condvar,
    pub(super) progress: Arc<Progress>,
    /// Number of times that a thread began to wait for its block; written under the commit lock.
    pub(super) waits_begun: AtomicU64,
    pub(super) committer_started: AtomicBool,
    pub(super) committer: Mutex<Option<JoinHandle<()>>>,
    /// Takes the committer's place if that hangs.
    pub(super) deputy: Mutex<Option<JoinHandle<()>>>,
    pub(super) watch: Arc<Watchdog>,
    pub(super) options: Checked,
    pub(super) opener: Opener,
    pub(crate) counters: Arc<Counters>,
    pub(super) monitor: Arc<Monitor>,
    /// The segment manager, held and run here: see [`SegmentSource`].
    pub(super) segments: Arc<dyn SegmentSource>,
    pub(super) manager: Mutex<Option<JoinHandle<()>>>,
}

/// The place of a batch, and the block that it is in.
#[derive(Clone, Copy, Debug)]
pub(super) struct Placed {
    pub(super) seq: BlockSeq,
    pub(super) at: Placement,
}

/// The outcome of an attempt to give a batch its place.
#[derive(Clone, Copy, Debug)]
pub(super) enum Staged {
    Placed(Placed),
    Lacks(Lack),
}

/// What a batch must wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lack {
    /// Tasks in the line come first.
    Turn,
    /// Too much is staged.
    Space,
    /// The next segment is not ready.
    Segment,
}

/// The starting state of a commit path.
pub(crate) struct PipelineParts {
    pub(crate) options: Checked,
    pub(crate) opener: Opener,
    pub(crate) counters: Arc<Counters>,
    pub(crate) monitor: Arc<Monitor>,
    /// Has the same durable LSN as `tip`.
    pub(crate) progress: Arc<Progress>,
    pub(crate) segments: Arc<dyn SegmentSource>,
    /// Where the log continues: in `current`, if recovery left a writable segment, otherwise in the next one.
    pub(crate) tip: Tip,
    pub(crate) current: Option<Arc<Segment>>,
}

impl Pipeline {
    pub(crate) fn new(parts: PipelineParts) -> Self {
        let PipelineParts { options, opener, counters, monitor, progress, segments, tip, current } = parts;
        Pipeline {
            state: Mutex::new(State {
                tip,
                flight: None,
                queue: VecDeque::new(),
                open: None,
                current,
                tail: tip.end,
                submitted: tip.end,
                next: Next::Wanted,
                next_seq: BlockSeq(1),
                staged: 0,
                flushing: false,
                sync_by: None,
                unwitnessed: false,
                poison: None,
                closed: false,
                stopping: false,
                committer: Rest::Short,
                committers: 0,
                is_crowded: false,
                habit: Habit::default(),
                arrived: Instant::now(),
                segment_missed: None,
                tried: Tried::default(),
                line: Line::default(),
                followers: Subscribers::default(),
                buffers: Vec::new(),
            }),
            pen: Pen::default(),
            packing: Packing::default(),
            changed: Condvar::new(),
            work: Condvar::new(),
            progress,
            waits_begun: AtomicU64::new(0),
            committer_started: AtomicBool::new(false),
            committer: Mutex::new(None),
            deputy: Mutex::new(None),
            watch: Arc::default(),
            options,
            opener,
            counters,
            monitor,
            segments,
            manager: Mutex::new(None),
        }
    }

    /// Everything below is durable.
    #[inline]
    pub(crate) fn durable(&self) -> Lsn {
        self.progress.durable()
    }

    /// The maximum payload size.
    pub(crate) fn max_record_size(&self) -> u64 {
        u64::from(self.options.max_record)
    }

    /// The maximum size of a batch in the log.
    pub(crate) fn max_batch_size(&self) -> u64 {
        self.options.max_body
    }

    /// The next record goes here or above.
    pub(crate) fn end(&self) -> Lsn {
        if self.opener.is_here() { self.state.lock().end() } else { self.durable() }
    }

    /// Bytes submitted and not yet written.
    pub(crate) fn staged_bytes(&self) -> u64 {
        self.state.lock().staged
    }

    /// Hands over the requested segment, or the error that it could not be made. Returns the tasks that it serves, to be woken when nothing is
    /// locked any more.
    #[must_use]
    pub(super) fn offer(&self, segment: Result<Arc<Segment>>) -> Vec<Arc<TaskSlot>> {
        let mut state = self.state.lock();
        if matches!(state.next, Next::Doubtful) {
            state.next = Next::Wanted;
            let first = state.current.as_ref().map_or(state.tail, |segment| segment.limit());
            drop(state);
            segment.into_iter().for_each(|segment| self.segments.discard(segment));
            self.segments.request(first, SpacePool::Ordinary);
            return Vec::new();
        }
        state.next = match segment {
            Ok(segment) => Next::Ready(segment),
            Err(e) => Next::Failed(e),
        };
        state.segment_missed = None;
        self.monitor.note_oldest_write(state.oldest_write());
        self.changed.notify_all();
        state.call_line(self.options.max_staged)
    }

    /// The batch staged last need not be durable at once, unless an earlier one must be, or much has gathered.
    pub(super) fn sync_later(&self, state: &mut State) {
        if state.staged >= self.options.max_staged / 2 {
            self.have_it_flushed(state);
        } else if state.queue.is_empty() && state.open.as_ref().is_some_and(|open| open.batches == 1) {
            state.sync_by = Some(Instant::now() + self.options.sync_every);
            self.monitor.note_oldest_write(state.oldest_write());
            // It sleeps until then.
            self.work.notify_one();
        } else if state.sync_by.is_none() {
            // What it joins may have been submitted to wait for whoever comes next.
            self.have_it_flushed(state);
        }
    }

    /// Makes a batch durable and returns the address of its first record. A submit that is waited for does the same, but takes the lock
    /// twice.
    pub(crate) fn commit(self: &Arc<Self>, batch: &Batch) -> Result<Lsn> {
        self.check(batch)?;
        self.start_committer()?;
        let mut state = self.state.lock();
        self.may_wait(&state)?;
        let placed = self.stage::<Error>(&mut state, batch, SpacePool::Ordinary, &mut || Ok(()))?;
        self.wait_staged(state, placed.seq, placed.at.end)?;
        self.run_inline();
        Ok(placed.at.first)
    }

    pub(super) fn run_inline(&self) {
        if !self.options.threads {
            self.manage_pending();
        }
    }

    /// The record at `lsn`, if it is submitted and not yet durable.
    pub(crate) fn find_staged(&self, lsn: Lsn) -> Result<Option<Record>> {
        // Decoded after the lock is released: a codec is foreign code.
        self.opener.check()?;
        let found = self.state.lock().find(lsn);
        found.map(|(record, segment)| segment.decode(record, &self.options.decoder)).transpose()
    }

    /// An empty batch for the log's codec.
    pub(crate) fn batch(&self) -> Batch {
        Batch::through(self.options.encoder.clone())
    }

    pub(crate) fn decoder(&self) -> &Decoder {
        &self.options.decoder
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.options.clock
    }

    /// Whether this handle can still be written to.
    pub(crate) fn check_usable(&self) -> Result<()> {
        self.opener.check()?;
        usable(&self.state.lock())
    }

    /// Announces work by a thread other than the committer, until the guard is dropped: one of the log's threads must
    /// notice if it hangs.
    pub(crate) fn begin_work(&self) -> AtWork<'_> {
        self.monitor.begin_work(|| {
            let state = self.state.lock();
            if state.committer == Rest::Endless {
                self.work.notify_one();
            } else {
                // It checks again by itself, unless it hangs.
                self.segments.watch_for_stalls();
            }
        })
    }

    /// Guard for a thread that others wait for: if the thread panics, the log is poisoned and all waiters are
    /// informed. So an assertion about the commit path's own state poisons the log.
    ///
    /// Must be created before the commit lock is taken, so that it is dropped after the lock.
    pub(super) fn panic_guard(&self, thread: &'static str) -> PanicGuard<impl FnMut()> {
        PanicGuard { panicked: move || self.abandon(thread) }
    }

    /// The error if a thread could not be started.
    pub(super) fn no_thread(&self, e: std::io::Error) -> Error {
        Error::io("start a thread for", self.opener.dir(), e)
    }

    #[inline]
    pub(super) fn check(&self, batch: &Batch) -> Result<()> {
        self.opener.check()?;
        let log = &self.options.encoder;
        if !batch.encoder().is(log) && !batch.is_empty() {
            return Err(Error::CodecMismatch { log: log.id(), batch: batch.encoder().id() });
        }
        let max = self.max_record_size();
        if batch.largest() > max {
            return Err(Error::RecordTooLarge { size: batch.largest(), max });
        }
        if batch.size_in_log() > self.options.max_body {
            return Err(Error::BatchTooLarge { size: batch.size_in_log(), max: self.options.max_body });
        }
        Ok(())
    }

    /// Gives a batch its place, as [`Pipeline::try_stage`]; waits until that is possible.
    pub(super) fn stage<E: From<Error>>(
        &self,
        state: &mut MutexGuard<'_, State>,
        batch: &Batch,
        pool: SpacePool,
        admit: &mut impl FnMut() -> Result<(), E>,
    ) -> Result<Placed, E> {
        let mut tried = Tried::Nothing;
        loop {
            match self.try_stage(state, batch, pool, &mut tried, admit)? {
                Staged::Placed(placed) => return Ok(placed),
                Staged::Lacks(Lack::Turn | Lack::Space) => {
                    self.may_wait(state)?;
                    self.counters.space_waits.add(1);
                    self.wait_for_space(state);
                }
                Staged::Lacks(Lack::Segment) => {
                    self.opener.may_wait_for(Duty::Segments)?;
                    self.counters.segment_waits.add(1);
                    self.wait_for_segment(state);
                }
            }
        }
    }

    /// As [`Pipeline::try_stage`], for a caller that does not block: tasks that stand in the line before it are served first.
    pub(super) fn stage_in_turn<E: From<Error>>(
        &self,
        state: &mut MutexGuard<'_, State>,
        batch: &Batch,
        pool: SpacePool,
        position: Option<Turn>,
        tried: &mut Tried,
        admit: &mut impl FnMut() -> Result<(), E>,
    ) -> Result<Staged, E> {
        usable(state)?;
        if !batch.is_empty() && !state.line.is_turn_of(position) {
            return Ok(Staged::Lacks(Lack::Turn));
        }
        self.try_stage(state, batch, pool, tried, admit)
    }

    /// Copies a batch into the open block, opening a block or taking the next segment as needed, if all of that is
    /// there. `admit` is called right before the copy. A batch that is not admitted opens no block. The lock is not
    /// released, unless an invariant is broken.
    #[inline]
    fn try_stage<E: From<Error>>(
        &self,
        state: &mut MutexGuard<'_, State>,
        batch: &Batch,
        pool: SpacePool,
        tried: &mut Tried,
        admit: &mut impl FnMut() -> Result<(), E>,
    ) -> Result<Staged, E> {
        let len = batch.size_in_log();
        loop {
            usable(state)?;
            if batch.is_empty() {
                admit()?;
                // As durable as everything submitted before: it belongs to the newest block.
                let at = Placement { segment: None, first: state.end(), end: state.submitted };
                return Ok(Staged::Placed(Placed { seq: state.newest_seq(), at }));
            }
            if !self.has_space(state, len, pool) {
                return Ok(Staged::Lacks(Lack::Space));
            }
            let open = state.open.as_mut().filter(|b| pool.may_use(b.segment.pool));
            let copied = if let Some(open) = open.filter(|b| b.has_room(len, self.most_in_block(pool))) {
                admit()?;
                open.append(batch).map(|first| (open.seq, first))
            } else if let Some(segment) = self.segment_for_a_block(state, len, pool) {
                admit()?;
                self.open_block(state, segment, batch)
            } else if self.next_segment(state, len, pool, tried)? {
                continue;
            } else {
                return Ok(Staged::Lacks(Lack::Segment));
            };
            let Some((seq, first)) = copied else {
                return Err(self.broken(state, "a batch does not hold as many records as it counts").into());
            };
            state.staged += len;
            state.submitted = first.plus(len);
            let segment = state.open.as_ref().map(|block| block.segment.id());
            let at = Placement { segment, first, end: first.plus(len) };
            return Ok(Staged::Placed(Placed { seq, at }));
        }
    }

    /// Whether a batch of `len` bytes may be staged. One that frees space is small, and does not wait behind those that fill the log: by then its
    /// records would be out of date.
    fn has_space(&self, state: &State, len: u64, pool: SpacePool) -> bool {
        pool == SpacePool::Reserve || state.has_space(len, self.options.max_staged)
    }

    /// What a block may hold for another batch to join it. On a full disk an open copies the last block into the reserve, which has room for as much
    /// as is staged otherwise.
    fn most_in_block(&self, pool: SpacePool) -> u64 {
        match pool {
            SpacePool::Ordinary => self.options.max_body,
            SpacePool::Reserve => self.options.max_body.min(self.options.max_staged),
        }
    }

    /// What is missing for a batch of `len` bytes, if anything is.
    pub(super) fn lacks(
        &self,
        state: &mut State,
        len: u64,
        pool: SpacePool,
        tried: &mut Tried,
    ) -> Result<Option<Lack>> {
        if !self.has_space(state, len, pool) {
            return Ok(Some(Lack::Space));
        }
        let open = state.open.as_ref();
        let begin = open.map_or(state.tail, StagedBlock::padded_end);
        let end = begin.plus(BLOCK_HEADER as u64 + len);
        let in_open = open.is_some_and(|block| {
            pool.may_use(block.segment.pool) && block.has_room(len, self.most_in_block(pool))
        });
        let in_current = state.current.as_ref().is_some_and(|s| pool.may_use(s.pool) && end <= s.limit());
        let in_next = matches!(&state.next, Next::Ready(next) if holds_block(next, len));
        if in_open || in_current || in_next {
            return Ok(None);
        }
        let got = self.next_segment(state, len, pool, tried)?;
        Ok((!got).then_some(Lack::Segment))
    }

    /// Refuses to wait for a flush that this thread owns: see [`Duty`].
    pub(super) fn may_wait(&self, state: &State) -> Result<()> {
        if state.flushing { self.opener.may_wait_for(Duty::Flush) } else { Ok(()) }
    }

    fn wait_for_space(&self, state: &mut MutexGuard<'_, State>) {
        if self.options.threads || state.flushing {
            // What is staged may have been submitted to be flushed by a caller that does not come.
            self.have_it_flushed(state);
            self.changed.wait(state);
        } else {
            self.flush_here(state);
        }
    }

    /// Waits until something is durable, or the log has ended. Without threads of its own, the log is flushed by whoever waits.
    pub(super) fn wait_for_progress(&self, state: &mut MutexGuard<'_, State>) {
        if self.options.threads || state.flushing || !state.has_work() {
            self.changed.wait(state);
        } else {
            self.flush_here(state);
        }
    }

    fn flush_here(&self, state: &mut MutexGuard<'_, State>) {
        state.flushing = true;
        let end = state.submitted;
        // A failure reaches the caller as poison.
        MutexGuard::unlocked(state, || drop(self.lead(self.state.lock(), end)));
    }

    /// Lets the committer flush what is staged, unless somebody flushes.
    pub(super) fn have_it_flushed(&self, state: &mut State) {
        state.sync_by = None;
        if !state.flushing && state.has_work() {
            self.work.notify_one();
        }
    }

    fn wait_for_segment(&self, state: &mut MutexGuard<'_, State>) {
        if self.options.threads {
            self.changed.wait(state);
        } else {
            MutexGuard::unlocked(state, || self.manage_pending());
        }
    }

    /// Closes the open block. Gives the current segment, if it has room for a block with `len` bytes of records.
    fn segment_for_a_block(&self, state: &mut State, len: u64, pool: SpacePool) -> Option<Arc<Segment>> {
        state.close_open();
        let end = state.tail.plus(BLOCK_HEADER as u64 + len);
        state.current.clone().filter(|segment| pool.may_use(segment.pool) && end <= segment.limit())
    }

    /// Opens a block with its first batch; says where that lies.
    #[inline]
    fn open_block(&self, state: &mut State, segment: Arc<Segment>, batch: &Batch) -> Option<(BlockSeq, Lsn)> {
        let (seq, lsn, buffer) = (state.take_seq(), state.tail, state.buffer());
        state.sync_by = None;
        let first =
            state.open.insert(StagedBlock::new(seq, BlockKind::Data, segment, lsn, buffer)).append(batch)?;
        self.monitor.note_oldest_write(state.oldest_write());
        Some((seq, first))
    }

    /// Makes the next segment the current one, for a batch of `len` bytes. Returns whether it did; otherwise that segment is being made.
    fn next_segment(&self, state: &mut State, len: u64, pool: SpacePool, tried: &mut Tried) -> Result<bool> {
        self.progress.note_batch(len);
        self.exchange(state, len, pool);
        match std::mem::replace(&mut state.next, Next::Wanted) {
            Next::Ready(segment) if pool.may_use(segment.pool) => {
                state.tail = segment.first_lsn();
                self.segments.request(segment.limit(), SpacePool::Ordinary);
                state.current = Some(segment);
                return Ok(true);
            }
            Next::Ready(segment) => {
                let full = Error::io("allocate", &segment.path, std::io::ErrorKind::StorageFull.into());
                state.next = Next::Ready(segment);
                return Err(full);
            }
            Next::Failed(e) => {
                let again = tried.after(&e, pool);
                let first = state.current.as_ref().map_or(state.tail, |s| s.limit());
                self.segments.request(first, again.unwrap_or(SpacePool::Ordinary));
                if again.is_none() {
                    return Err(e);
                }
            }
            next @ (Next::Later | Next::Doubtful) => state.next = next,
            Next::Wanted => {}
        }
        state.segment_missed.get_or_insert_with(Instant::now);
        self.monitor.note_oldest_write(state.oldest_write());
        if self.options.threads {
            self.progress.set_hurry(true);
        }
        Ok(false)
    }

    /// Gives up the segments that have no block and are too small for this one, and asks for a larger one in their place. Left behind, they
    /// would leave a gap between the addresses of two segments with blocks, which an open takes for a missing one.
    fn exchange(&self, state: &mut State, len: u64, pool: SpacePool) {
        let is_unused = |s: &Arc<Segment>| state.open.is_none() && s.first_lsn() == state.tail;
        if state.current.as_ref().is_some_and(is_unused) {
            self.segments.discard_later(state.leave_segments());
            self.want_next(state);
        } else if let Next::Ready(next) = &state.next
            && pool.may_use(next.pool)
            && !holds_block(next, len)
        {
            // Smaller batches still go into the segment in use.
            let (first, next) = (next.first_lsn(), Arc::clone(next));
            state.next = Next::Wanted;
            self.segments.discard_later(vec![next]);
            self.segments.request(first, SpacePool::Ordinary);
        }
    }

    /// Blocks until block `seq`, which reaches at least to `end`, is durable; leads the flush if no thread does.
    pub(super) fn wait_for(&self, seq: BlockSeq, end: Lsn) -> Result<()> {
        self.opener.check()?;
        if self.durable() >= end {
            return Ok(());
        }
        self.wait_staged(self.state.lock(), seq, end)
    }

    #[inline]
    fn wait_staged(&self, mut state: MutexGuard<'_, State>, seq: BlockSeq, end: Lsn) -> Result<()> {
        if self.durable() >= end {
            return Ok(());
        }
        if let Some(poison) = &state.poison {
            return Err(poison.clone());
        }
        if !state.flushing && !self.is_left_to_committer(&state) {
            state.flushing = true;
            return self.lead(state, end);
        }
        self.may_wait(&state)?;
        self.have_it_flushed(&mut state);
        let Some(waiters) = state.waiters(seq) else {
            return Err(self.broken(&mut state, "a batch is neither durable nor in a block"));
        };
        let gate = waiters.enter();
        self.waits_begun.store(self.waits_begun() + 1, Ordering::Relaxed);
        drop(state);
        match gate.wait() {
            Outcome::Done => Ok(()),
            Outcome::Failed => Err(self.poison_error()),
            Outcome::Lead => self.lead(self.state.lock(), end),
        }
    }

    /// Why a gate was opened as failed.
    fn poison_error(&self) -> Error {
        let mut state = self.state.lock();
        let poison = state.poison.clone();
        poison
            .unwrap_or_else(|| self.broken(&mut state, "waiters were told of a failure, but there was none"))
    }
}

/// Whether a segment without a block has room for one with `len` bytes of records.
fn holds_block(segment: &Segment, len: u64) -> bool {
    BLOCK_HEADER as u64 + len <= segment.generation.capacity
}

pub(super) fn usable(state: &State) -> Result<()> {
    match &state.poison {
        Some(poison) => Err(poison.clone()),
        None if state.closed => Err(Error::Closed),
        None => Ok(()),
    }
}

/// Size of a marker block in bytes.
pub(super) fn marker_len(segment: &Segment) -> u64 {
    align_up(BLOCK_HEADER as u64, u64::from(segment.generation.block_align))
}
