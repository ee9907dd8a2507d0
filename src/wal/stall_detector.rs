//! Detection and reporting of stalled disk calls, and the health state of a log.
//!
//! Each source of disk I/O makes one call at a time and has a [`CallTracker`], which records the
//! start and the end of that call. A thread that is stuck in a call cannot report it, so another
//! thread watches.
//!
//! ```text
//!  source of I/O                           tracker       watcher
//!  a flush led by a caller                 flush         the committer
//!  a flush led by the committer            flush         the manager
//!  the manager: preallocation, footers     background    the committer
//!  the thread that writes the superblock   superblock    the committer or the manager
//!  a caller that releases segments         release       the committer or the manager
//!  a caller that writes without sync       unsynced      the committer
//! ```
//!
//! "Committer" means the background thread that flushes staged blocks, and "manager" the segment
//! manager's thread.
//!
//! **Watching.** While the log is idle, the committer and the manager sleep without a timeout. A
//! thread that begins I/O wakes one of them, unless one is already sleeping with a timeout, so most
//! flushes wake nobody. Until the log is idle again, the watcher sleeps no longer than until the
//! oldest call would count as stalled ([`Monitor::next_check_in`]). If both threads are stuck,
//! callers of [`Wal::health`](crate::Wal::health) report the stall.
//!
//! A dedicated watcher thread would cost a user stack and a kernel stack for every log, and a
//! process may have many logs. Only a log with a standby has one, because it must replace a stalled
//! committer: see [`Watchdog`](crate::io::Watchdog).
//!
//! **Invariants.** The locks here are held for a few instructions, and never during a disk call.
//! The exception is `reporting`, which only reporters take and which is held while the observer
//! runs. So each call's stall is reported before its return, both exactly once, and neither under a
//! lock that the log needs to make progress.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

use crate::error::{Error, Result};
use crate::io::Opener;
use crate::util::trace::event;
use crate::wal::observe::health::{DiskCall, Health};
use crate::wal::observe::observer::Observed;
use crate::wal::observe::stats::Counters;
use crate::wal::options::Checked;
use crate::wal::reentrancy::ThreadRole;

/// The lowest stall threshold, whatever the options say. It bounds how often the threads that watch
/// for stalls wake up.
const MIN_THRESHOLD: Duration = Duration::from_millis(5);

/// Tracks the disk calls of one source of I/O, which makes one call at a time.
#[derive(Debug)]
pub(crate) struct CallTracker {
    call: Mutex<CallState>,
    /// Whether `CallState::returned` is non-empty, readable without the lock.
    returned: AtomicBool,
}

/// The call in progress, or the last one.
#[derive(Debug)]
struct CallState {
    op: &'static str,
    file: Arc<Path>,
    /// When the call began, or `None` once it has returned.
    since: Option<Instant>,
    /// The call has been reported as stalled.
    reported: bool,
    /// Stalled calls whose return has not been reported yet.
    returned: Vec<DiskCall>,
}

impl CallState {
    /// The call, if it has not returned.
    fn in_progress(&self) -> Option<DiskCall> {
        let since = self.since?;
        Some(DiskCall { op: self.op, file: Arc::clone(&self.file), since, lasts: since.elapsed() })
    }
}

impl Default for CallTracker {
    fn default() -> Self {
        let file = Path::new("").into();
        let state = CallState { op: "", file, since: None, reported: false, returned: Vec::new() };
        CallTracker { call: Mutex::new(state), returned: AtomicBool::new(false) }
    }
}

impl CallTracker {
    /// Makes a tracked call. An error is annotated with the operation and the file.
    pub(crate) fn call<T>(
        &self,
        op: &'static str,
        file: &Path,
        call: impl FnOnce() -> io::Result<T>,
    ) -> Result<T> {
        let _guard = self.begin(op, file, Instant::now());
        call().map_err(Error::at(op, file))
    }

    /// Records the start of a call. Dropping the guard records its end.
    #[inline(always)]
    pub(crate) fn begin(&self, op: &'static str, file: &Path, now: Instant) -> CallGuard<'_> {
        let mut state = self.call.lock();
        // Compared as bytes: comparing path components would take longer than everything else here.
        if state.file.as_os_str() != file.as_os_str() {
            state.file = file.into();
        }
        // If this thread has replaced a stalled one, that thread's call may still be recorded as in
        // progress. End it first.
        self.end(&mut state);
        state.op = op;
        state.since = Some(now);
        drop(state);
        CallGuard { tracker: self, since: now }
    }

    #[inline]
    fn end(&self, state: &mut CallState) {
        if state.reported {
            self.end_stalled(state);
        }
        state.since = None;
    }

    #[cold]
    fn end_stalled(&self, state: &mut CallState) {
        state.reported = false;
        if let Some(call) = state.in_progress() {
            state.returned.push(call);
            self.returned.store(true, Ordering::Release);
        }
    }

    /// Returns the call if it has stalled and is unreported. The caller must then report it.
    fn claim(&self, limit: Duration) -> Option<DiskCall> {
        let mut state = self.call.lock();
        if state.reported {
            return None;
        }
        let call = state.in_progress().filter(|call| call.lasts >= limit)?;
        state.reported = true;
        Some(call)
    }

    /// When the call in progress began, unless it has been reported as stalled.
    fn unreported_since(&self) -> Option<Instant> {
        let state = self.call.lock();
        state.since.filter(|_| !state.reported)
    }

    fn take_returned(&self) -> Vec<DiskCall> {
        let mut state = self.call.lock();
        self.returned.store(false, Ordering::Relaxed);
        std::mem::take(&mut state.returned)
    }
}

/// A call in progress.
pub(crate) struct CallGuard<'a> {
    tracker: &'a CallTracker,
    since: Instant,
}

impl CallGuard<'_> {
    /// Ends the call, and begins another one on the same file.
    pub(crate) fn then(&mut self, op: &'static str, now: Instant) {
        let mut state = self.tracker.call.lock();
        self.tracker.end(&mut state);
        state.op = op;
        state.since = Some(now);
        self.since = now;
    }
}

impl Drop for CallGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.tracker.call.lock();
        if state.since == Some(self.since) {
            self.tracker.end(&mut state);
        }
    }
}

/// The health state of one log.
#[derive(Debug)]
pub(crate) struct Monitor {
    /// Tracks the disk calls of the flush leader.
    pub(crate) flush: CallTracker,
    /// Tracks the disk calls of the segment manager, or of the thread that does its work in a log
    /// without threads.
    pub(crate) background: CallTracker,
    /// Tracks the disk calls of the thread that holds the superblock's lock.
    superblock: Arc<CallTracker>,
    /// Tracks the disk calls of a caller that releases segments.
    pub(crate) release: CallTracker,
    /// Tracks the disk calls of a caller that writes without sync.
    pub(crate) unsynced: CallTracker,
    /// The number of threads doing work that could stall: the committer while it flushes, the
    /// segment manager, and callers that release segments.
    working: AtomicUsize,
    oldest_write: Mutex<Option<Instant>>,
    poison: OnceLock<Error>,
    full: Mutex<Option<Error>>,
    /// The stall threshold: a call that lasts this long counts as stalled.
    limit: Duration,
    /// The targets of failovers and failbacks that have not been reported yet, and whether there
    /// are any.
    directory_changes: Mutex<Vec<Arc<Path>>>,
    has_changed_directory: AtomicBool,
    reporting: Mutex<()>,
    opener: Opener,
    observed: Observed,
    counters: Arc<Counters>,
}

/// Counts a thread as working until this guard is dropped.
pub(crate) struct WorkGuard<'a>(&'a AtomicUsize);

impl Drop for WorkGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

impl Monitor {
    pub(crate) fn new(
        opener: Opener,
        options: &Checked,
        counters: Arc<Counters>,
        superblock: Arc<CallTracker>,
    ) -> Self {
        Monitor {
            flush: CallTracker::default(),
            background: CallTracker::default(),
            superblock,
            release: CallTracker::default(),
            unsynced: CallTracker::default(),
            working: AtomicUsize::new(0),
            oldest_write: Mutex::new(None),
            poison: OnceLock::new(),
            full: Mutex::new(None),
            limit: options.slow_sync.max(MIN_THRESHOLD),
            directory_changes: Mutex::default(),
            has_changed_directory: AtomicBool::new(false),
            reporting: Mutex::new(()),
            opener,
            observed: options.observed.clone(),
            counters,
        }
    }

    fn trackers(&self) -> [&CallTracker; 5] {
        [&self.flush, &self.background, &*self.superblock, &self.release, &self.unsynced]
    }

    /// The stall threshold: a call that lasts this long counts as stalled.
    pub(crate) fn limit(&self) -> Duration {
        self.limit
    }

    /// Counts this thread as working across a series of disk calls. `wake` must wake a thread that
    /// watches for stalls, if that thread sleeps without a timeout.
    pub(crate) fn begin_work(&self, wake: impl FnOnce()) -> WorkGuard<'_> {
        self.working.fetch_add(1, Ordering::AcqRel);
        let guard = WorkGuard(&self.working);
        wake();
        guard
    }

    /// How long a thread that watches for stalls may sleep before a call could count as stalled, or
    /// `None` if the log is idle.
    pub(crate) fn next_check_in(&self) -> Option<Duration> {
        let calls = self.trackers().into_iter().filter_map(CallTracker::unreported_since);
        let oldest = calls.min().map(|since| self.limit.saturating_sub(since.elapsed()));
        let work = (self.working.load(Ordering::Acquire) > 0).then_some(self.limit);
        oldest.into_iter().chain(work).min()
    }

    /// Reports each stalled call once. The caller must not hold any of the log's locks.
    pub(crate) fn report_stalls(&self) {
        if self.next_check_in() != Some(Duration::ZERO) || self.is_reporting() {
            return;
        }
        self.report_claimed(self.reporting.lock());
    }

    /// Like [`Monitor::report_stalls`], but does nothing if a report is in progress. For health
    /// queries, which may come from inside an observer.
    pub(crate) fn try_report_stalls(&self) {
        if self.next_check_in() != Some(Duration::ZERO) {
            return;
        }
        if let Some(in_order) = self.reporting.try_lock() {
            self.report_claimed(in_order);
        }
    }

    /// Whether this thread is inside an observer that it is reporting to. Further reports then wait
    /// until the observer has returned.
    fn is_reporting(&self) -> bool {
        self.opener.may_wait_for(ThreadRole::StallReporter).is_err()
    }

    fn report_claimed(&self, _in_order: MutexGuard<'_, ()>) {
        let _role = self.opener.enter_role(ThreadRole::StallReporter);
        for call in self.trackers().into_iter().filter_map(|tracker| tracker.claim(self.limit)) {
            self.counters.stalls.add(1);
            event!(
                warn,
                call = call.op,
                file = call.file.display().to_string(),
                milliseconds = call.lasts.as_millis(),
                "a disk call hangs"
            );
            self.observed.notify(|o| o.stalled(&call));
        }
    }

    /// Records that the log has failed over or back to directory `to`.
    pub(crate) fn note_directory_change(&self, to: &Path) {
        self.directory_changes.lock().push(to.into());
        self.has_changed_directory.store(true, Ordering::Release);
    }

    /// Whether [`Monitor::report_resumed`] has anything to report.
    pub(crate) fn has_resumed(&self) -> bool {
        self.has_changed_directory.load(Ordering::Acquire)
            || self.trackers().into_iter().any(|tracker| tracker.returned.load(Ordering::Acquire))
    }

    /// Reports stalled calls that have returned, and changes of directory. The caller must not hold
    /// any of the log's locks.
    #[inline]
    pub(crate) fn report_resumed(&self) {
        if self.has_resumed() && !self.is_reporting() {
            self.report_resumed_now();
        }
    }

    #[cold]
    fn report_resumed_now(&self) {
        let _in_order = self.reporting.lock();
        let _role = self.opener.enter_role(ThreadRole::StallReporter);
        for call in self.trackers().into_iter().flat_map(CallTracker::take_returned) {
            self.counters.stalls_ended.add(1);
            event!(
                warn,
                call = call.op,
                file = call.file.display().to_string(),
                milliseconds = call.lasts.as_millis(),
                "a hanging disk call has returned"
            );
            self.observed.notify(|o| o.resumed(&call));
        }
        if self.has_changed_directory.swap(false, Ordering::AcqRel) {
            let directory_changes = std::mem::take(&mut *self.directory_changes.lock());
            directory_changes.iter().for_each(|to| self.observed.notify(|o| o.changed_directory(to)));
        }
    }

    /// Records when the oldest write that is not durable began to wait.
    pub(crate) fn note_oldest_write(&self, since: Option<Instant>) {
        *self.oldest_write.lock() = since;
    }

    /// Whether a write is staged or waiting for a segment, and is not durable yet.
    pub(crate) fn has_unfinished_write(&self) -> bool {
        self.oldest_write.lock().is_some()
    }

    /// Records that the log is poisoned.
    pub(crate) fn note_poison(&self, why: &Error) {
        // Keep the first error, which is the root cause.
        drop(self.poison.set(why.clone()));
    }

    /// Records the outcome of preparing a segment from ordinary disk space (not from the reserve),
    /// which shows whether the disk is full.
    pub(crate) fn note_segment(&self, failed: Option<&Error>) {
        match failed {
            None => *self.full.lock() = None,
            Some(e) if e.is_full() => *self.full.lock() = Some(e.clone()),
            // Other errors say nothing about disk space.
            Some(_) => {}
        }
    }

    /// Whether [`Monitor::note_segment`] last found the disk full.
    pub(crate) fn is_full(&self) -> bool {
        self.full.lock().is_some()
    }

    /// The oldest call in progress.
    pub(crate) fn longest_call(&self) -> Option<DiskCall> {
        let calls = self.trackers().into_iter().filter_map(|tracker| tracker.call.lock().in_progress());
        calls.min_by_key(|call| call.since)
    }

    /// Whether a call in progress has reached the stall threshold.
    pub(crate) fn is_busy(&self) -> bool {
        self.longest_call().is_some_and(|call| call.lasts >= self.limit)
    }

    /// The error that has poisoned the log, if any.
    #[inline]
    pub(crate) fn is_poisoned(&self) -> bool {
        self.poison.get().is_some()
    }

    pub(crate) fn poisoned(&self) -> Option<Error> {
        self.poison.get().cloned()
    }

    pub(crate) fn health(&self, without_mapping: u64) -> Health {
        Health {
            poisoned: self.poisoned(),
            longest_call: self.longest_call(),
            oldest_write: self.oldest_write.lock().map(|since| since.elapsed()),
            full: self.full.lock().clone(),
            without_mapping,
            on_standby: None,
            standby_failed: None,
            unreadable: Vec::new(),
            journal_probe_denied: None,
            keys_only_in_memory: Vec::new(),
            slow: self.limit,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::wal::observe::observer::Observer;
    use crate::wal::options::Options;

    #[derive(Default)]
    struct Recorder(Mutex<Vec<(&'static str, &'static str)>>);

    impl Observer for Recorder {
        fn stalled(&self, call: &DiskCall) {
            self.0.lock().push(("stalled", call.op));
        }
        fn resumed(&self, call: &DiskCall) {
            self.0.lock().push(("resumed", call.op));
        }
    }

    fn monitor(limit: Duration) -> (Monitor, Arc<Recorder>) {
        let reported = Arc::new(Recorder::default());
        let checked = Options::new().slow_sync(limit).observer(reported.clone()).check().unwrap();
        (Monitor::new(Opener::of(Path::new("log")), &checked, Arc::default(), Arc::default()), reported)
    }

    const FILE: &str = "a file";

    fn ago(time: Duration) -> Instant {
        Instant::now().checked_sub(time).unwrap()
    }

    #[test]
    fn a_stall_and_its_end_are_each_reported_once() {
        let (monitor, reported) = monitor(Duration::from_secs(1));
        let second = Duration::from_secs(1);
        let mut call = monitor.flush.begin("write", Path::new(FILE), ago(2 * second));
        monitor.report_stalls();
        monitor.report_stalls();
        assert_eq!(*reported.0.lock(), [("stalled", "write")]);
        assert_eq!(monitor.next_check_in(), None, "a reported call needs no further check");
        call.then("fdatasync", ago(second));
        monitor.report_resumed();
        monitor.report_stalls();
        drop(call);
        monitor.report_resumed();
        monitor.report_resumed();
        let all =
            [("stalled", "write"), ("resumed", "write"), ("stalled", "fdatasync"), ("resumed", "fdatasync")];
        assert_eq!(*reported.0.lock(), all);
        let stats = monitor.counters.read();
        assert_eq!((stats.stalls, stats.stalls_ended), (2, 2));
        assert!(monitor.longest_call().is_none());
    }

    #[test]
    fn a_fast_call_is_not_reported() {
        let (monitor, reported) = monitor(Duration::from_mins(1));
        let failed = monitor.background.call("fsync", Path::new(FILE), || {
            monitor.report_stalls();
            assert!(monitor.next_check_in().is_some_and(|left| left > Duration::from_secs(30)));
            assert_eq!(monitor.longest_call().map(|call| call.op), Some("fsync"));
            Err::<(), _>(io::ErrorKind::Other.into())
        });
        monitor.report_resumed();
        assert_matches!(failed, Err(Error::Io { op: "fsync", path, .. }) if path == Path::new(FILE));
        assert!(
            reported.0.lock().is_empty()
                && monitor.longest_call().is_none()
                && monitor.next_check_in().is_none()
        );
    }

    #[test]
    fn the_next_check_follows_active_work_and_the_oldest_call() {
        let (monitor, _) = monitor(Duration::from_mins(1));
        assert_eq!(monitor.next_check_in(), None);
        let work = monitor.begin_work(|| {});
        assert_eq!(monitor.next_check_in(), Some(Duration::from_mins(1)));
        let newer = monitor.release.begin("remove", Path::new(FILE), ago(Duration::from_secs(10)));
        let older = monitor.superblock.begin("write", Path::new(FILE), ago(Duration::from_secs(50)));
        assert!(monitor.next_check_in().is_some_and(|left| left <= Duration::from_secs(10)));
        assert_eq!(monitor.longest_call().map(|call| call.op), Some("write"));
        drop(older);
        assert!(monitor.next_check_in().is_some_and(|left| left > Duration::from_secs(40)));
        drop((newer, work));
        assert_eq!(monitor.next_check_in(), None);
    }

    #[test]
    fn disk_full_is_reported_until_a_segment_is_prepared() {
        let (monitor, _) = monitor(Duration::from_secs(1));
        let error = |kind: io::ErrorKind| Error::io("allocate", FILE, kind.into());
        monitor.note_segment(Some(&error(io::ErrorKind::Other)));
        assert!(monitor.health(0).full.is_none());
        monitor.note_segment(Some(&error(io::ErrorKind::StorageFull)));
        monitor.note_segment(Some(&error(io::ErrorKind::Other)));
        assert!(monitor.health(0).full.is_some_and(|e| e.is_full()));
        monitor.note_segment(None);
        assert!(monitor.health(0).is_healthy());
    }
}
