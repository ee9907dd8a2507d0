//! The committer: a thread that flushes blocks no caller waits for, and writes a marker block when the log falls
//! idle.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::flush::Flusher;
use super::pipeline::Pipeline;
use super::staging::{BlockSeq, Rest, State};
use super::waiter::{ForeignCalls, Waiters};
use crate::error::Result;
use crate::lsn::Lsn;
use crate::util::sync::atomic::Ordering;
use crate::util::sync::thread::{Builder, JoinHandle, current};
use crate::util::sync::{Mutex, MutexGuard};
use crate::wal::reentrancy::Duty;
use crate::wal::segment::SegmentSource;

const COMMITTER: &str = "seawall-commit";
const DEPUTY: &str = "seawall-deputy";

/// While blocks keep coming, the committer checks no more often than this.
const LEAST_REST: Duration = Duration::from_millis(1);

/// While something is written, the files of the log are checked this often.
const CHECK_FILES: Duration = Duration::from_secs(1);

/// The last check of the log's files.
#[derive(Clone, Copy)]
struct LastCheck {
    at: Instant,
    /// Where the log ended then.
    end: Lsn,
}

impl LastCheck {
    /// How long the next check has time; `None` if nothing was written since, and all directories are well.
    fn due_in(self, state: &State, segments: &dyn SegmentSource) -> Option<Duration> {
        let is_due = state.tip.end > self.end || segments.is_degraded();
        is_due.then(|| CHECK_FILES.saturating_sub(self.at.elapsed()))
    }
}

impl Pipeline {
    /// Starts the committer unless it is running.
    #[inline]
    pub(super) fn start_committer(self: &Arc<Self>) -> Result<()> {
        if self.committer_started.load(Ordering::Acquire) || !self.options.threads {
            return Ok(());
        }
        self.start_committer_now()
    }

    #[cold]
    fn start_committer_now(self: &Arc<Self>) -> Result<()> {
        let mut handle = self.committer.lock();
        if handle.is_none() {
            let pipeline = Arc::clone(self);
            let spawned = Builder::new().name(COMMITTER.into()).spawn(move || {
                let _closing = pipeline.opener.closing();
                let _duty = pipeline.opener.on_duty(Duty::End);
                pipeline.run(0);
            });
            *handle = Some(spawned.map_err(|e| self.no_thread(e))?);
            self.committer_started.store(true, Ordering::Release);
        }
        Ok(())
    }

    /// The work of the committer with this number. It ends with the log, or when the deputy has taken its place.
    fn run(self: &Arc<Self>, number: u64) {
        // Before the lock, so that it is dropped after it.
        let _guard = self.panic_guard(COMMITTER);
        let mut state = self.state.lock();
        let mut seen = None;
        let mut checked = LastCheck { at: Instant::now(), end: state.tip.end };
        let mut takes_over = number > 0;
        while state.committers == number && !state.stopping && !self.opener.must_close() {
            let is_wanted = state.has_work() && !state.sync_can_wait();
            if !takes_over && self.must_report() {
                state = self.report(state);
            } else if !takes_over && checked.due_in(&state, &*self.segments) == Some(Duration::ZERO) {
                checked = LastCheck { at: Instant::now(), end: state.tip.end };
                self.segments.request_file_check();
            } else if takes_over || (state.poison.is_none() && !state.flushing && is_wanted) {
                state.flushing = true;
                let _at_work = self.monitor.begin_work(|| self.segments.watch_for_stalls());
                if !takes_over {
                    self.have_deputy(&mut state);
                }
                let by = Flusher::Committer(number);
                state = self.flush_all(state, by, std::mem::take(&mut takes_over), Some(checked));
            } else {
                let due = checked.due_in(&state, &*self.segments).filter(|_| state.poison.is_none());
                self.rest(&mut state, &mut seen, due);
            }
        }
    }

    /// Whether the observer must hear of a call that hangs, or that has hung.
    fn must_report(&self) -> bool {
        self.monitor.has_returned() || self.monitor.next_check_in() == Some(Duration::ZERO)
    }

    /// Reports such calls. Meanwhile threads that wait flush by themselves: an observer is foreign code.
    fn report<'a>(&'a self, mut state: MutexGuard<'a, State>) -> MutexGuard<'a, State> {
        state.committer = Rest::Away;
        if std::mem::replace(&mut state.flushing, true) {
            drop(state);
        } else {
            self.hand_over(state, &mut Waiters::default());
        }
        self.monitor.report_stalls();
        self.monitor.report_resumed();
        let mut state = self.state.lock();
        state.committer = Rest::Short;
        state
    }

    /// Flushes until nothing is staged that somebody wants to be durable, or the committer has to look at something else, as the owner; then gives up
    /// the flush. `takes_over` if there is a block in flight whose flusher hangs.
    fn flush_all<'a>(
        &'a self,
        mut state: MutexGuard<'a, State>,
        by: Flusher,
        mut takes_over: bool,
        checked: Option<LastCheck>,
    ) -> MutexGuard<'a, State> {
        let _duty = self.opener.on_duty(Duty::Flush);
        let mut news = Vec::new();
        let committers = state.committers;
        loop {
            let begun = Instant::now();
            let must_look = |checked: LastCheck| {
                let is_due = checked.due_in(&state, &*self.segments) == Some(Duration::ZERO);
                is_due || self.must_report() || self.opener.must_close()
            };
            let done = if std::mem::take(&mut takes_over) {
                self.flush_again(&mut state, by, &mut news)
            } else if checked.is_some_and(must_look) {
                None
            } else if state.closed || !state.sync_can_wait() {
                self.flush_next(&mut state, by, &mut news)
            } else {
                None
            };
            let Some(done) = done else { break };
            if !done.is_empty() || !news.is_empty() {
                let (took, waits_begun) = (begun.elapsed(), self.waits_begun());
                let (is_crowded, mut habit) = (state.is_crowded, state.habit);
                MutexGuard::unlocked(&mut state, || {
                    let woken = if is_crowded { done.threads() } else { 0 };
                    done.done();
                    self.options.observed.notify_all(&news);
                    self.gather(woken, waits_begun, took, &mut habit);
                });
                state.habit = habit;
                news.clear();
            }
        }
        if state.committers == committers {
            self.release_flush(&mut state);
        }
        state
    }

    /// Starts a deputy, if calls can be left behind. Without one the committer has others make them.
    #[inline]
    fn have_deputy(self: &Arc<Self>, state: &mut MutexGuard<'_, State>) {
        if state.next_is_limited() && !self.watch.is_running() {
            MutexGuard::unlocked(state, || self.start_deputy());
        }
    }

    #[cold]
    fn start_deputy(self: &Arc<Self>) {
        let mut handle = self.deputy.lock();
        let pipeline = Arc::clone(self);
        let spawned = Builder::new().name(DEPUTY.into()).spawn(move || {
            let _closing = pipeline.opener.closing();
            let _duty = pipeline.opener.on_duty(Duty::End);
            pipeline.deputize();
        });
        if let Ok(thread) = spawned {
            *handle = Some(thread);
            self.watch.mark_running();
        }
    }

    /// Watches the committer's calls. If one hangs, this thread becomes the committer, and the other one ends when its call has returned.
    fn deputize(self: &Arc<Self>) {
        while self.watch.wait_for_overdue_call() {
            let mut state = self.state.lock();
            let mut committer = self.committer.lock();
            if self.watch.abandon_overdue_call() {
                *committer = self.deputy.lock().take();
                state.committers += 1;
                let number = state.committers;
                drop((committer, state));
                return self.run(number);
            }
        }
    }

    /// Sleeps while there is nothing to do; stages a marker block if the log has been idle long enough. `seen` is the
    /// block that was in flight when the committer last fell asleep; `check` is the time left until the files of the log are
    /// checked.
    ///
    /// ```text
    ///  situation                         how long it sleeps
    ///  idle log, no marker due           without limit, until woken
    ///  blocks keep coming                slightly longer than the idle time, not woken by blocks
    ///  one block takes longer            until that block is overdue or arrives
    ///  a marker may be due               the rest of the idle time
    ///  something was written early       until it must be synced
    ///  other threads at work             until one of their calls is overdue
    ///  something was written, or a
    ///  directory is not well             until the next check of the log's files
    /// ```
    fn rest(&self, state: &mut MutexGuard<'_, State>, seen: &mut Option<BlockSeq>, check: Option<Duration>) {
        let (before, flight) = (state.next_seq, state.flight.as_ref().map(|f| f.seq));
        let lasts = flight.is_some() && *seen == flight;
        *seen = flight;
        let (idle, limit) = (self.options.idle_marker, self.monitor.limit());
        // A sync that takes an eighth of the idle time then still causes no extra wake-up before the marker block.
        let soon = idle.max(LEAST_REST).saturating_add(idle / 8).min(limit);
        // What waits for its sync will be the witness.
        let due = state.unwitnessed && !state.sync_can_wait() && state.poison.is_none() && !state.closed;
        let time = match state.flushing {
            true if !lasts => Some(soon),
            // The call may not have begun yet.
            true => Some(self.monitor.next_check_in().unwrap_or(limit)),
            false => {
                let marker = due.then(|| idle.saturating_sub(state.arrived.elapsed()).max(LEAST_REST));
                let flush = state.sync_by.filter(|_| state.poison.is_none());
                let flush = flush.map(|until| until.saturating_duration_since(Instant::now()));
                marker.into_iter().chain(self.monitor.next_check_in()).chain(check).chain(flush).min()
            }
        };
        state.committer = match time {
            Some(time) if time <= soon => Rest::Short,
            Some(time) if time <= limit => Rest::Long,
            _ => Rest::Endless,
        };
        let timed_out = match time {
            Some(time) => self.work.wait_for(state, time).timed_out(),
            None => {
                self.work.wait(state);
                false
            }
        };
        state.committer = Rest::Short;
        let quiet = timed_out && before == state.next_seq && state.arrived.elapsed() >= idle;
        if quiet && !state.flushing && state.poison.is_none() && !state.closed {
            self.stage_marker(state);
        }
    }

    /// Flushes what is staged, writes a final marker block, and ends the threads; the segment manager first finishes
    /// what was asked of it. Later calls find nothing to do.
    pub(crate) fn close(&self) -> Result<()> {
        self.opener.check()?;
        let _guard = self.panic_guard("the thread that closed the log");
        let mut state = self.state.lock();
        state.closed = true;
        self.changed.notify_all();
        let line = state.line.take_all();
        if !line.is_empty() {
            MutexGuard::unlocked(&mut state, || ForeignCalls::wake(line));
        }
        while state.poison.is_none() {
            if state.flushing {
                self.changed.wait(&mut state);
                continue;
            }
            if !state.has_work() && !self.stage_marker(&mut state) {
                break;
            }
            state.flushing = true;
            state = self.flush_all(state, Flusher::Caller, false, None);
        }
        state.stopping = true;
        self.work.notify_all();
        let result = state.poison.clone().map_or(Ok(()), Err);
        let followers = state.followers.take_all();
        drop(state);
        followers.wake();
        self.monitor.report_resumed();
        self.watch.stop();
        // A write that hangs in a log that has failed may still reach its file. Nobody else may use that before.
        drop(self.pen.0.lock());
        join(&self.committer);
        join(&self.deputy);
        self.packing.end();
        self.segments.stop();
        if !join(&self.manager) {
            self.manage_pending();
        }
        result
    }
}

/// Waits for the thread to end. `false` if it is the calling one, which closes the log as the last thing that it does.
fn join(thread: &Mutex<Option<JoinHandle<()>>>) -> bool {
    let handle = thread.lock().take();
    match handle {
        Some(handle) if handle.thread().id() == current().id() => false,
        Some(handle) => {
            // If it panicked, `PanicGuard` has already informed all waiters.
            drop(handle.join());
            true
        }
        None => true,
    }
}
