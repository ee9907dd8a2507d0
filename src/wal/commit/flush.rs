//! The flush: what its owner does with a block, and how ownership is passed on.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::buffer::Buffer;
use super::pipeline::{Pipeline, marker_len};
use super::staging::{Next, Rest, StagedBlock, State};
use super::waiter::{Durable, Failed, ForeignCalls, Waiters};
use super::write_lock::{Early, Writing, write_block, write_header_page};
use crate::error::{Error, Result};
use crate::format::block::{BLOCK_HEADER, BlockKind};
use crate::io::{Urgent, Watched, extend_timeouts};
use crate::lsn::Lsn;
use crate::util::mutant::mutant;
use crate::util::sync::MutexGuard;
use crate::util::trace::{event, span};
use crate::wal::observe::observer::{Event, Flushed};
use crate::wal::reentrancy::Duty;
use crate::wal::segment::{Segment, SpacePool, Tip};

/// A block on its way to disk.
pub(super) struct Departure {
    pub(super) segment: Arc<Segment>,
    pub(super) lsn: Lsn,
    kind: BlockKind,
    pub(super) bytes: Arc<Buffer>,
    /// What the file has of them already.
    pub(super) early: Option<Early>,
    /// It was to go into another segment.
    pub(super) is_moved: bool,
    records: u32,
    batches: u32,
    /// When its first batch was staged.
    staged: Instant,
    /// End of the log before the block.
    pub(super) before: Tip,
    /// End of the log once the block is durable.
    pub(super) after: Tip,
    pub(super) by: Flusher,
}

/// Who owns the flush.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flusher {
    /// A thread of the program.
    Caller,
    /// The committer with this number.
    Committer(u64),
}

impl Departure {
    /// A closed block, of which the file has nothing yet.
    #[inline]
    fn of(block: &StagedBlock, by: Flusher, before: Tip, after: Tip) -> Self {
        Departure {
            segment: Arc::clone(&block.segment),
            lsn: block.lsn,
            kind: block.kind,
            bytes: Arc::clone(&block.bytes),
            early: None,
            is_moved: false,
            records: block.records,
            batches: block.batches,
            staged: block.staged,
            before,
            after,
            by,
        }
    }

    /// Whether this is its segment's first block.
    pub(super) fn starts_segment(&self) -> bool {
        self.before.segment != self.after.segment
    }

    fn flushed(&self, written: &Timing) -> Flushed {
        Flushed {
            lsn: self.lsn,
            end: self.after.end,
            bytes: written.bytes,
            records: self.records,
            batches: self.batches,
            write: written.write,
            sync: written.sync,
            commit: written.at.duration_since(self.staged),
        }
    }
}

/// How long it took to make a block durable, and when.
struct Timing {
    bytes: u64,
    write: Duration,
    sync: Duration,
    at: Instant,
}

impl Pipeline {
    /// Flushes until everything below `end` is durable, then passes the flush on. The caller must have become its
    /// owner, and everything up to `end` must have been staged.
    pub(super) fn lead<'a>(&'a self, state: MutexGuard<'a, State>, end: Lsn) -> Result<()> {
        // A waiting ticket is no handle, and the last handle may be dropped in a callback below.
        let _closing = self.opener.closing();
        let (mut done, mut news) = (Durable::default(), Vec::new());
        let result = self.flush_until(state, end, &mut done.0, &mut news);
        done.tell();
        self.options.observed.notify_all(&news);
        self.monitor.report_resumed();
        result
    }

    /// Like [`Pipeline::lead`]; collects in `done` the tasks to wake and in `news` the events to report.
    fn flush_until<'a>(
        &'a self,
        state: MutexGuard<'a, State>,
        end: Lsn,
        done: &mut Waiters,
        news: &mut Vec<Event>,
    ) -> Result<()> {
        let _duty = self.opener.on_duty(Duty::Flush);
        let _guard = self.panic_guard("a caller's thread that flushed");
        let mut state = state;
        while self.durable() < end && state.poison.is_none() {
            if !done.is_empty() {
                // A waker is foreign code: it is never called under the lock.
                MutexGuard::unlocked(&mut state, || std::mem::take(done).done());
            }
            *done = match self.flush_next(&mut state, Flusher::Caller, news) {
                Some(waiters) => waiters,
                None => break,
            };
        }
        let result = match &state.poison {
            _ if self.durable() >= end => Ok(()),
            Some(poison) => Err(poison.clone()),
            None => Err(self.broken(&mut state, "everything staged is durable, but a batch is not")),
        };
        self.hand_over(state, done);
        result
    }

    /// Passes the flush to a thread that waits for the next block, else to the committer; if nothing is left, to
    /// nobody.
    ///
    /// Threads whose block is durable are woken first: what they submit next then goes into the block that the heir
    /// flushes, not into the one after, which would split the writers into two halves waiting for each other. Tasks
    /// are woken afterwards: a waker is foreign code and may take any time.
    pub(super) fn hand_over(&self, mut state: MutexGuard<'_, State>, done: &mut Waiters) {
        if !done.is_empty() {
            MutexGuard::unlocked(&mut state, || done.threads_done());
        }
        let heir = match self.is_left_to_committer(&state) {
            true => None,
            false => state.heir(),
        };
        if heir.is_none() {
            mutant!(self.release_flush(&mut state), HandOver => ());
        }
        drop(state);
        if let Some(heir) = heir {
            heir.lead();
        }
    }

    /// Gives up the flush; if there is work, the committer must take it.
    pub(super) fn release_flush(&self, state: &mut State) {
        state.flushing = false;
        if state.has_work() && state.poison.is_none() {
            self.work.notify_one();
        }
        if state.closed {
            self.changed.notify_all();
        }
    }

    /// Flushes the next block, as the owner of the flush; `None` if there is none, or nothing may be written any more. Returns its waiters; after
    /// a failure none, because all have been woken. Events for an observer are added to `news`, to be reported when no lock is held.
    pub(super) fn flush_next(
        &self,
        state: &mut MutexGuard<'_, State>,
        by: Flusher,
        news: &mut Vec<Event>,
    ) -> Option<Waiters> {
        let pen = Some(self.take_pen(state));
        if state.poison.is_some() {
            return None;
        }
        let departure = state.depart(by, self.durable(), self.options.clock.now())?;
        self.count_begun(&departure);
        let called = state.call_line(self.options.max_staged);
        if state.committer != Rest::Short {
            // The committer must notice if this hangs, and when the log falls idle.
            self.work.notify_one();
        }
        if !called.is_empty() {
            MutexGuard::unlocked(state, || ForeignCalls::wake(called));
        }
        self.deliver(state, departure, pen, None, news)
    }

    /// Flushes the block in flight, whose flusher hangs: this thread has its place now.
    #[cold]
    pub(super) fn flush_again(
        &self,
        state: &mut MutexGuard<'_, State>,
        by: Flusher,
        news: &mut Vec<Event>,
    ) -> Option<Waiters> {
        let block = state.flight.as_ref().filter(|_| state.poison.is_none())?;
        let hangs = std::io::Error::new(std::io::ErrorKind::TimedOut, "the disk does not answer");
        let why = Error::io("write and sync", &block.segment.path, hangs);
        let departure = Departure::of(block, by, state.tip, block.tip());
        self.deliver(state, departure, None, Some(why), news)
    }

    /// Makes the block in flight durable, in the other directory if `why` says what is wrong with this one.
    #[inline]
    fn deliver<'a>(
        &'a self,
        state: &mut MutexGuard<'_, State>,
        mut departure: Departure,
        mut pen: Option<Writing<'a>>,
        why: Option<Error>,
        news: &mut Vec<Event>,
    ) -> Option<Waiters> {
        let written: Result<Option<Instant>> = MutexGuard::unlocked(state, || {
            let Some(written) = self.write(&mut departure, &mut pen, why)? else { return Ok(None) };
            self.account(&departure, &written, news);
            Ok(Some(written.at))
        });
        Some(match written {
            Ok(None) => return None,
            // All waiters were told so, and the log may have been opened anew before the call returned.
            _ if state.poison.is_some() => Waiters::default(),
            Ok(Some(at)) => self.arrive(state, departure, at),
            Err(e) => {
                self.options.observed.keep(news, || Event::Poisoned(e.clone()));
                let failed = self.fail(state, &e);
                // Until the log is poisoned, nobody may write behind a block that was not written.
                drop(pen);
                // A waker is foreign code: it is never called under the lock.
                MutexGuard::unlocked(state, || failed.tell());
                Waiters::default()
            }
        })
    }

    /// Makes a block durable: here, or in the log's other directory if `why` says what is wrong with this one. `None` if this thread has lost its
    /// place meanwhile.
    fn write<'a>(
        &'a self,
        d: &mut Departure,
        pen: &mut Option<Writing<'a>>,
        mut why: Option<Error>,
    ) -> Result<Option<Timing>> {
        let _urgent = Urgent::begin();
        if d.comes_too_late() && why.is_none() {
            self.fail_over(d, pen, None)?;
        }
        let mut was_moved = false;
        loop {
            if why.is_some() {
                if std::mem::replace(&mut was_moved, true) {
                    extend_timeouts();
                }
                self.fail_over(d, pen, why)?;
            }
            match self.write_here(d, pen) {
                Ok(written) => return Ok(Some(written)),
                Err(_) if self.has_lost_its_place(d.by) => return Ok(None),
                Err(e) => why = Some(e),
            }
        }
    }

    /// Whether another thread is the committer now, or nothing more may be written.
    fn has_lost_its_place(&self, flusher: Flusher) -> bool {
        let state = self.state.lock();
        state.poison.is_some() || matches!(flusher, Flusher::Committer(number) if number != state.committers)
    }

    /// Writes a block and syncs.
    ///
    /// A write that found the disk full is made again if there may be room now. Nothing but a part of this block was written to the file since
    /// it was last synced, so whatever the first attempt left in the page cache is written again, and the sync that follows
    /// covers it. After a failed sync only that is tried again: other pages that were lost may count as written.
    ///
    /// Gives the pen back when the block is written: the next one can grow while this one is synced.
    fn write_here(&self, d: &Departure, pen: &mut Option<Writing<'_>>) -> Result<Timing> {
        let segment = &*d.segment;
        // What the file has of a block already is not packed.
        let may_pack = d.early.is_none().then_some(self.options.compression);
        let mut packing = may_pack.and_then(|when| self.packing.begin(segment, &d.bytes, when));
        let packed =
            packing.as_mut().and_then(|packing| packing.pack(segment, d.lsn, &d.bytes, self.options.threads));
        let block = packed.unwrap_or(d.bytes.block());
        let (bytes, begun) = (block.len() as u64, Instant::now());
        let mut call = self.monitor.flush.begin("write", &segment.path, begun);
        let watched = self.watch_calls_of(d);
        if watched.is_some() {
            // Whoever takes this thread's place needs it. Until the block is written, nobody writes behind it: see `State::may_grow`.
            *pen = None;
        }
        let put = put(d, block);
        drop(watched);
        put.or_else(|e| self.put_on_full_disk(d, block, e))?;
        self.progress.publish_delivered(d.after.end);
        *pen = None;
        let written = Instant::now();
        call.then("fdatasync", written);
        mutant!(PublishEarly => self.progress.publish(d.after.end));
        let watched = self.watch_calls_of(d);
        segment.file.sync_data().map_err(Error::at("fdatasync", &segment.path))?;
        drop(watched);
        let at = Instant::now();
        if let Some(packing) = packing {
            packing.end(at);
        }
        Ok(Timing { bytes, write: written.duration_since(begun), sync: at.duration_since(written), at })
    }

    /// Has a deputy watch the calls of this thread, if it is the committer and has one.
    #[inline]
    fn watch_calls_of(&self, d: &Departure) -> Option<Watched> {
        // Of a block that was moved, `Progress::delivered` speaks too early.
        let is_possible = d.by != Flusher::Caller && !d.is_moved && d.segment.file.is_limited();
        is_possible.then(|| self.watch.watch_this_thread()).flatten()
    }

    /// Makes room for a block as long as that is why it could not be written.
    #[cold]
    fn put_on_full_disk(&self, d: &Departure, block: &[u8], mut why: Error) -> Result<()> {
        let mut room = None;
        while why.is_full() {
            room.get_or_insert_with(|| self.segments.pause_preallocation());
            if !mutant!(self.make_room(), MakeRoom => false) {
                break;
            }
            match put(d, block) {
                Ok(()) => return Ok(()),
                Err(e) => why = e,
            }
        }
        Err(why)
    }

    /// Makes room for the block in flight, at the cost of those to come. Returns whether there may be some now.
    #[cold]
    fn make_room(&self) -> bool {
        let unused = self.state.lock().leave_segments();
        unused.into_iter().for_each(|segment| self.segments.discard(segment));
        self.segments.reclaim_space()
    }

    /// Counts a durable block, and registers its segment if it is the first one there.
    fn account(&self, d: &Departure, written: &Timing, news: &mut Vec<Event>) {
        let flushed = d.flushed(written);
        self.counters.flushed(&flushed);
        self.options.observed.keep(news, || Event::Flushed(flushed));
        if written.sync >= self.options.slow_sync {
            self.slow_sync(&d.segment, written.sync, news);
        }
        if !d.starts_segment() {
            return;
        }
        let _span = span!(DEBUG, "rotation", segment = d.segment.id().get());
        if d.before.segment.is_some() {
            self.counters.rotations.add(1);
            self.options.observed.keep(news, || Event::Rotated(d.segment.id()));
        }
        self.segments.started(&d.segment, d.before);
    }

    fn count_begun(&self, d: &Departure) {
        self.counters.batches.add(u64::from(d.batches));
        self.counters.records.add(u64::from(d.records));
        self.counters.batch_bytes.add((d.bytes.end() - BLOCK_HEADER) as u64);
    }

    fn slow_sync(&self, segment: &Segment, took: Duration, news: &mut Vec<Event>) {
        self.counters.slow_syncs.add(1);
        self.options.observed.keep(news, || Event::SlowSync(took));
        event!(
            warn,
            file = segment.path.display().to_string(),
            milliseconds = took.as_millis(),
            "slow fdatasync"
        );
    }

    /// Publishes that the block is durable; returns its waiters.
    fn arrive(&self, state: &mut MutexGuard<'_, State>, departure: Departure, at: Instant) -> Waiters {
        let Departure { kind, after, .. } = departure;
        state.tip = after;
        state.arrived = at;
        state.unwitnessed = kind == BlockKind::Data;
        self.progress.publish(after.end);
        let Some(StagedBlock { bytes, waiters: mut done, .. }) = state.flight.take() else {
            drop(self.broken(state, "a block that was not in flight arrived"));
            return Waiters::default();
        };
        done.add_tasks(state.followers.take(after.end.get()).0);
        self.note_crowd(state, &done, &departure);
        // Nobody else has them now.
        drop(departure.bytes);
        state.keep_buffer(bytes);
        self.want_next(state);
        self.monitor.note_oldest_write(state.oldest_write());
        if state.committer != Rest::Short && state.unwitnessed {
            self.work.notify_one();
        }
        self.changed.notify_all();
        done
    }

    /// Requests the next segment, if that was put off.
    #[inline]
    pub(super) fn want_next(&self, state: &mut State) {
        if matches!(state.next, Next::Later) {
            state.next = Next::Wanted;
            self.segments.request(state.tail, SpacePool::Ordinary);
        }
    }

    /// Poisons the log. Returns all waiters, to be woken with the error.
    fn fail(&self, state: &mut State, e: &Error) -> Failed {
        self.counters.poisonings.add(1);
        event!(error, error = e.to_string(), "the log is poisoned; nothing is acknowledged any more");
        // What was submitted stays readable: `flight`, `queue` and `open` are left as they are.
        let poison = e.poison(self.opener.dir());
        self.monitor.note_poison(&poison);
        state.poison = mutant!(Some(poison.clone()), Poison => None);
        self.changed.notify_all();
        self.work.notify_all();
        let waiters = mutant!(
            state.take_all_waiters(),
            PoisonWakesFew => state.flight.take().into_iter().map(|flight| flight.waiters).collect()
        );
        Failed { poison, waiters, line: state.line.take_all() }
    }

    /// Poisons the log after a thread that it depends on has panicked, for example in an observer or a summarizer. No
    /// one may wait for that thread.
    pub(crate) fn abandon(&self, thread: &str) {
        let mut state = self.state.lock();
        state.flushing = false;
        if state.poison.is_some() {
            self.changed.notify_all();
            return;
        }
        let panicked = std::io::Error::other(format!("{thread} panicked; the panic message says why"));
        let why = Error::io("continue without a thread in", self.opener.dir(), panicked);
        let failed = self.fail(&mut state, &why);
        drop(state);
        self.spread(failed, &why);
    }

    /// Poisons the log because of something that happened off the commit path.
    pub(super) fn give_up(&self, why: &Error) {
        let mut state = self.state.lock();
        if state.poison.is_some() {
            return;
        }
        let failed = self.fail(&mut state, why);
        drop(state);
        self.spread(failed, why);
    }

    /// Tells everyone that the log is poisoned; without a lock, because wakers and observers are foreign code.
    fn spread(&self, failed: Failed, why: &Error) {
        failed.tell_and(|| self.options.observed.notify(|o| o.poisoned(why)));
    }

    /// Poisons the log because an invariant of the commit path does not hold, so what is durable is no longer known.
    /// Returns the error for callers.
    #[cold]
    pub(super) fn broken(&self, state: &mut MutexGuard<'_, State>, what: &'static str) -> Error {
        if let Some(poison) = &state.poison {
            return poison.clone();
        }
        let broken = Error::internal(what);
        let failed = self.fail(state, &broken);
        MutexGuard::unlocked(state, || self.spread(failed, &broken));
        broken.poison(self.opener.dir())
    }

    /// Stages a marker block if the newest block needs one and there is room for it. Returns whether it did.
    pub(super) fn stage_marker(&self, state: &mut State) -> bool {
        if mutant!(!state.unwitnessed || state.has_work(), Marker => true) {
            return false;
        }
        state.unwitnessed = false;
        // Where the segment was left for want of room, the superblock says what is durable.
        let Some(segment) = state.current.clone() else { return false };
        if state.tail.plus(marker_len(&segment)) > segment.limit() {
            return false;
        }
        let (seq, lsn, buffer) = (state.take_seq(), state.tail, state.buffer());
        state.open = Some(StagedBlock::new(seq, BlockKind::Marker, segment, lsn, buffer));
        // No batch may join it, whoever gets the lock before it is flushed.
        state.close_open();
        self.monitor.note_oldest_write(state.oldest_write());
        true
    }
}

/// Writes a block, preceded by its segment's header page if it is the first.
#[inline]
fn put(d: &Departure, block: &[u8]) -> Result<()> {
    let header = || if d.starts_segment() { write_header_page(&d.segment, d.before) } else { Ok(()) };
    if !d.is_moved {
        header()?;
    }
    write_block(&d.segment, d.lsn, block, d.early.as_ref())?;
    // It ends the segment in which a killed process would leave the same block.
    if d.is_moved { header() } else { Ok(()) }
}

impl State {
    /// Closes the next block and puts it in flight.
    #[inline(always)]
    fn depart(&mut self, by: Flusher, durable: Lsn, now: u32) -> Option<Departure> {
        let before = self.tip;
        let block = self.take_off()?;
        block.time = block.segment.date(now);
        let early = Early::of(block, durable, before.digest);
        let digest = block.close(mutant!(durable, DurableInBlock => Lsn::ZERO), before.digest);
        let after = Tip { segment: Some(block.segment.id()), end: block.padded_end(), digest };
        Some(Departure { early, ..Departure::of(block, by, before, after) })
    }
}
