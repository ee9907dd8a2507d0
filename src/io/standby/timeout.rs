//! A disk wrapper that puts a timeout on calls.
//!
//! A disk call can stall for seconds or forever, and cannot be interrupted. A log with a standby
//! must not wait for it. Every call that modifies the disk or looks up a name therefore runs on an
//! I/O thread that can be abandoned:
//!
//! ```text
//!  caller ── call ──> I/O thread ── returns in time ──> its result
//!                                \─ times out ────────> TimedOut; new calls fail until it returns
//! ```
//!
//! The committer (the log's background commit thread) saves the thread switches by making its own
//! calls, under a [watchdog](super::watchdog) that replaces it if a call stalls.
//!
//! Some calls have no timeout. Subdirectories belong to higher layers, not to the log. Reads of
//! open files run on the caller's thread, because page cache hits cannot stall and no other disk
//! has the data. (Only the segment manager prefetches on another thread.) During recovery nothing
//! times out, because the log cannot fail over before it is open.
//!
//! The timeout of a call depends on whether a commit waits for it ([`Urgent`]), and on how much it
//! writes.
//!
//! **Invariants**
//!
//! 1. An abandoned call may take effect at any time until it returns. Until then, no new call
//!    modifies this disk, and the directory stays locked so that no other process uses the files
//!    either.
//! 2. The stalled calls of a disk are at most those that were in progress when the first one was
//!    abandoned.

use std::cell::Cell;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::watchdog::{Abandon, MAX_TIMEOUT, Watchdog};
use crate::io::{Access, Allocated, Disk, File, Lock};
use crate::util::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use crate::util::sync::mpsc::{Sender, channel};
use crate::util::sync::{Condvar, Mutex, has_passed, thread, thread_local};

/// Extra time allowed for each byte written, which corresponds to 50 MB/s.
const NANOS_PER_BYTE: u64 = 20;

/// The timeout is multiplied by this for a call that no commit waits for.
const BACKGROUND_FACTOR: u32 = 10;

/// When both disks are slow, timeouts are extended by up to this factor, or up to
/// `MAX_EXTENDED_TIMEOUT` if that is longer. A short timeout would otherwise stay below the disks'
/// latency, and no call would ever complete.
const MAX_EXTENSION: u32 = 64;
const MAX_EXTENDED_TIMEOUT: Duration = Duration::from_millis(6400);

/// How long a disk keeps its extended timeouts after one of its calls exceeded the normal timeout.
const EXTENSION_LIFETIME: Duration = Duration::from_mins(1);

thread_local! {
    static IS_URGENT: Cell<bool> = const { Cell::new(false) };
    /// The factor by which this thread's timeouts are extended, because shorter ones expired on
    /// both disks.
    static EXTENSION: Cell<u32> = const { Cell::new(1) };
}

/// While this guard exists, a commit is waiting for this thread's calls, so their timeout is not
/// multiplied by `BACKGROUND_FACTOR`.
#[must_use]
pub(crate) struct Urgent(());

impl Urgent {
    pub(crate) fn begin() -> Self {
        IS_URGENT.with(|it| it.set(true));
        Urgent(())
    }
}

impl Drop for Urgent {
    fn drop(&mut self) {
        IS_URGENT.with(|it| it.set(false));
        reset_timeouts();
    }
}

/// Doubles this thread's timeouts after both disks have timed out. Otherwise every call would be
/// abandoned, and the log could make no progress on disks that are merely slow.
pub(crate) fn extend_timeouts() {
    EXTENSION.with(|factor| factor.set(factor.get().saturating_mul(2)));
}

/// Undoes [`extend_timeouts`] once the operation that needed it is complete.
pub(crate) fn reset_timeouts() {
    EXTENSION.with(|it| it.set(1));
}

/// Tells whether a commit is currently waiting for background work.
pub(crate) type UrgencyCheck = Arc<dyn Fn() -> bool + Send + Sync>;

/// A disk whose calls time out.
#[derive(Debug)]
pub(in crate::io) struct TimedDisk {
    disk: Arc<dyn Disk>,
    calls: Arc<TimedCalls>,
}

impl TimedDisk {
    /// Wraps `disk`. While timeouts are enabled, a call is abandoned after `timeout`, plus an
    /// allowance for the bytes that it writes.
    pub(in crate::io) fn new(disk: Arc<dyn Disk>, timeout: Duration) -> Self {
        TimedDisk { disk, calls: Arc::new(TimedCalls::new(timeout)) }
    }

    pub(in crate::io) fn enable_timeouts(&self, is_awaited: &UrgencyCheck) {
        self.calls.enable_timeouts(is_awaited);
    }

    /// Disables timeouts, including those of calls in progress. Returns `false`, and changes
    /// nothing, if an abandoned call is still running.
    pub(in crate::io) fn disable_timeouts(&self) -> bool {
        let mut state = self.calls.state.lock();
        let can_disable = state.abandoned == 0;
        if can_disable {
            self.calls.are_enabled.store(false, Ordering::Relaxed);
            state.is_awaited = None;
            state.idle = Vec::new();
        }
        can_disable
    }

    /// Whether an abandoned call has not returned yet.
    pub(in crate::io) fn is_stalled(&self) -> bool {
        self.calls.is_stalled()
    }

    fn call<T: Send + 'static>(
        &self,
        call: impl FnOnce(&dyn Disk) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let disk = Arc::clone(&self.disk);
        self.calls.run(0, move || call(&*disk))
    }
}

/// Tells whether the calls of a disk have a timeout at present, without a call to any of its files.
#[derive(Clone, Debug)]
pub struct Timeouts(Arc<TimedCalls>);

impl Timeouts {
    #[inline]
    pub(crate) fn are_enabled(&self) -> bool {
        self.0.are_enabled()
    }
}

/// Runs the calls of one disk with a timeout.
pub(crate) struct TimedCalls {
    timeout: Duration,
    /// Whether `State::is_awaited` is set. Writes and syncs check this without taking the lock.
    are_enabled: AtomicBool,
    state: Mutex<State>,
}

impl fmt::Debug for TimedCalls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TimedCalls").field("timeout", &self.timeout).finish_non_exhaustive()
    }
}

#[derive(Default)]
struct State {
    /// Tells whether a commit is waiting for background work. Set while timeouts are enabled, which
    /// is only after the log has opened.
    is_awaited: Option<UrgencyCheck>,
    /// Idle I/O threads.
    idle: Vec<Sender<Task>>,
    /// The number of abandoned calls that have not returned.
    abandoned: usize,
    /// The factor by which this disk last exceeded the timeout, and when.
    slow: Option<(u32, Instant)>,
    /// Directory locks to release when the last abandoned call returns.
    locks: Vec<Box<dyn Lock>>,
}

impl State {
    /// The factor by which this disk has recently exceeded the timeout; 1 if it has not.
    fn recent_slowdown(&self) -> u32 {
        self.slow.filter(|(_, seen)| seen.elapsed() < EXTENSION_LIFETIME).map_or(1, |(factor, _)| factor)
    }
}

/// The time that a slow disk may need to write this many bytes.
fn time_to_write(bytes: u64) -> Duration {
    Duration::from_nanos(bytes.saturating_mul(NANOS_PER_BYTE))
}

/// Runs a call on an I/O thread. The closure receives that thread's sender, which it puts back on
/// the list of idle threads.
type Run = Box<dyn FnOnce(Sender<Task>) + Send>;

struct Task {
    run: Run,
    /// The sender of the thread that runs this task.
    thread: Sender<Task>,
}

/// Passes the result of a call from the I/O thread to the caller.
struct Slot<T> {
    outcome: Mutex<Outcome<T>>,
    done: Condvar,
}

enum Outcome<T> {
    Pending,
    Done(io::Result<T>),
    Abandoned,
}

impl TimedCalls {
    pub(crate) fn new(timeout: Duration) -> Self {
        TimedCalls {
            timeout: timeout.min(MAX_TIMEOUT),
            are_enabled: AtomicBool::new(false),
            state: Mutex::default(),
        }
    }

    /// Enables timeouts.
    pub(crate) fn enable_timeouts(&self, is_awaited: &UrgencyCheck) {
        self.state.lock().is_awaited = Some(Arc::clone(is_awaited));
        self.are_enabled.store(true, Ordering::Relaxed);
    }

    /// Wraps a file of this disk, so that its calls time out.
    pub(crate) fn wrap_file(self: &Arc<Self>, file: Arc<dyn File>) -> Arc<dyn File> {
        Arc::new(TimedFile { file, calls: Arc::clone(self), unsynced: AtomicU64::new(0) })
    }

    /// Whether an abandoned call has not returned yet.
    pub(crate) fn is_stalled(&self) -> bool {
        self.state.lock().abandoned > 0
    }

    fn are_enabled(&self) -> bool {
        self.are_enabled.load(Ordering::Relaxed)
    }

    /// Runs a call that writes `bytes` bytes on an I/O thread, and waits for it until the timeout.
    fn run<T: Send + 'static>(
        self: &Arc<Self>,
        bytes: u64,
        call: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let Some(is_awaited) = self.state.lock().is_awaited.clone() else { return call() };
        let slot = Arc::new(Slot { outcome: Mutex::new(Outcome::Pending), done: Condvar::new() });
        let to = Arc::clone(&slot);
        let calls = Arc::clone(self);
        let begun = Instant::now();
        let writing = time_to_write(bytes);
        self.dispatch(Box::new(move |thread| {
            let result = call();
            // Become idle before publishing the result, because the caller may issue its next call
            // at once.
            calls.state.lock().idle.push(thread);
            let mut outcome = to.outcome.lock();
            if matches!(*outcome, Outcome::Abandoned) {
                drop(outcome);
                calls.note_abandoned_returned();
            } else {
                *outcome = Outcome::Done(result);
                to.done.notify_one();
            }
        }))?;
        let slowdown = self.state.lock().recent_slowdown();
        let mut outcome = slot.outcome.lock();
        loop {
            match std::mem::replace(&mut *outcome, Outcome::Pending) {
                Outcome::Done(result) => {
                    let timeout = if IS_URGENT.with(Cell::get) {
                        self.timeout
                    } else {
                        self.timeout * BACKGROUND_FACTOR
                    };
                    self.record_duration(begun.elapsed().saturating_sub(writing), timeout, slowdown);
                    return result;
                }
                Outcome::Pending | Outcome::Abandoned => {}
            }
            // Recompute the urgency on every iteration: a commit may start to wait for this call,
            // or for a lock that this thread holds.
            let is_urgent = IS_URGENT.with(Cell::get) || is_awaited() || self.state.lock().abandoned > 0;
            let timeout = self.extended_timeout(slowdown);
            let deadline = begun + timeout * if is_urgent { 1 } else { BACKGROUND_FACTOR } + writing;
            if has_passed(deadline) && self.try_abandon() {
                *outcome = Outcome::Abandoned;
                return Err(stalled());
            }
            let left = deadline.saturating_duration_since(Instant::now());
            let poll = self.timeout / 4;
            let _timed_out =
                slot.done.wait_for(&mut outcome, if left.is_zero() { poll } else { left.min(poll) });
        }
    }

    /// Runs a call on this thread, under the watchdog.
    fn run_watched<T>(
        self: &Arc<Self>,
        watchdog: &Watchdog,
        bytes: u64,
        call: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        let state = self.state.lock();
        if state.abandoned > 0 {
            return Err(stalled());
        }
        let slowdown = state.recent_slowdown();
        drop(state);
        let begun = Instant::now();
        let writing = time_to_write(bytes);
        let deadline = begun + self.extended_timeout(slowdown) + writing;
        let number =
            watchdog.begin_call(Arc::clone(self) as Arc<dyn Abandon>, deadline).ok_or_else(stalled)?;
        let result = call();
        if watchdog.end_call(number) {
            self.record_duration(begun.elapsed().saturating_sub(writing), self.timeout, slowdown);
            return result;
        }
        self.note_abandoned_returned();
        Err(stalled())
    }

    /// The timeout of this thread's next urgent call, on a disk that was recently slow by the
    /// factor `slowdown`.
    fn extended_timeout(&self, slowdown: u32) -> Duration {
        let factor = EXTENSION.with(Cell::get).max(slowdown);
        let longest = (self.timeout * MAX_EXTENSION).max(MAX_EXTENDED_TIMEOUT);
        self.timeout.saturating_mul(factor).min(longest)
    }

    /// Records the duration of a completed call. If the call ran with an extended timeout and took
    /// longer than the normal `timeout`, the ratio of `took` to `timeout` becomes the factor by
    /// which this disk's next timeouts are extended.
    fn record_duration(&self, took: Duration, timeout: Duration, slowdown: u32) {
        if EXTENSION.with(Cell::get).max(slowdown) > 1 && took > timeout {
            let factor = took.as_nanos() / timeout.as_nanos().max(1) + 1;
            let factor = u32::try_from(factor).unwrap_or(u32::MAX);
            self.state.lock().slow = Some((factor, Instant::now()));
        }
    }

    /// Counts a call as abandoned. Returns `false` if timeouts were disabled in the meantime.
    fn try_abandon(&self) -> bool {
        let mut state = self.state.lock();
        let is_enabled = state.is_awaited.is_some();
        state.abandoned += usize::from(is_enabled);
        is_enabled
    }

    /// Hands a call to an idle I/O thread, or to a new one.
    fn dispatch(&self, run: Run) -> io::Result<()> {
        let mut state = self.state.lock();
        if state.abandoned > 0 {
            return Err(stalled());
        }
        let idle = state.idle.pop();
        drop(state);
        let thread = match idle {
            Some(thread) => thread,
            None => Self::start_thread()?,
        };
        let back = thread.clone();
        // The thread exits only after all of its senders are dropped.
        thread
            .send(Task { run, thread: back })
            .map_err(|_| io::Error::other("the I/O thread of this disk has exited"))
    }

    fn start_thread() -> io::Result<Sender<Task>> {
        let (thread, tasks) = channel::<Task>();
        thread::Builder::new().name("seawall-disk".into()).spawn(move || {
            // Block rather than spin: spinning would take CPU time from the writers that issue the
            // next call.
            while let Ok(task) = tasks.recv() {
                (task.run)(task.thread);
            }
        })?;
        Ok(thread)
    }

    /// Notes that an abandoned call has returned.
    fn note_abandoned_returned(&self) {
        let mut state = self.state.lock();
        state.abandoned -= 1;
        let locks = if state.abandoned == 0 { std::mem::take(&mut state.locks) } else { Vec::new() };
        drop(state);
        // Dropping a lock releases it.
        drop(locks);
    }
}

impl Abandon for TimedCalls {
    fn abandon(&self) -> Result<(), Duration> {
        // `try_abandon` fails if timeouts are disabled because the standby was detached. Have the
        // watchdog ask again after one timeout: a standby may be attached by then.
        self.try_abandon().then_some(()).ok_or(self.timeout)
    }
}

/// The error of a call that timed out, or that was refused because an earlier one is stalled.
fn stalled() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "the disk is stalled: a call timed out and has not returned yet")
}

impl Disk for TimedDisk {
    fn path(&self) -> &Path {
        self.disk.path()
    }

    fn path_of(&self, name: &str) -> PathBuf {
        self.disk.path_of(name)
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let name = name.to_owned();
        self.call(move |disk| disk.create(&name)).map(|file| self.calls.wrap_file(file))
    }

    fn open(&self, name: &str, access: Access) -> io::Result<Arc<dyn File>> {
        let name = name.to_owned();
        self.call(move |disk| disk.open(&name, access)).map(|file| self.calls.wrap_file(file))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let from = from.to_owned();
        let to = to.to_owned();
        self.call(move |disk| disk.rename(&from, &to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let name = name.to_owned();
        self.call(move |disk| disk.remove(&name))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.call(|disk| disk.list())
    }

    fn sync(&self) -> io::Result<()> {
        self.call(|disk| disk.sync())
    }

    fn sync_path(&self) -> io::Result<()> {
        self.call(|disk| disk.sync_path())
    }

    fn sync_path_of_new_file(&self) -> io::Result<bool> {
        self.call(|disk| disk.sync_path_of_new_file())
    }

    fn subdir(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        self.disk.subdir(name)
    }

    fn subdir_unsynced(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        self.disk.subdir_unsynced(name)
    }

    fn open_dir(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        self.disk.open_dir(name)
    }

    fn lock(&self, name: &str) -> io::Result<Box<dyn Lock>> {
        let name = name.to_owned();
        let lock = self.call(move |disk| disk.lock(&name))?;
        Ok(Box::new(DeferredLock { lock: Some(lock), calls: Arc::clone(&self.calls) }))
    }

    fn privileged_space(&self) -> u64 {
        self.call(|disk| Ok(disk.privileged_space())).unwrap_or(0)
    }

    fn volume_size(&self) -> Option<u64> {
        self.call(|disk| Ok(disk.volume_size())).ok()?
    }

    fn free_space(&self) -> io::Result<u64> {
        self.call(|disk| disk.free_space())
    }
}

#[derive(Debug)]
struct DeferredLock {
    lock: Option<Box<dyn Lock>>,
    calls: Arc<TimedCalls>,
}

impl Lock for DeferredLock {
    fn release(&mut self) -> io::Result<()> {
        let Some(mut lock) = self.lock.take() else { return Ok(()) };
        let mut state = self.calls.state.lock();
        if state.abandoned > 0 {
            state.locks.push(lock);
            return Ok(());
        }
        drop(state);
        lock.release()
    }
}

impl Drop for DeferredLock {
    fn drop(&mut self) {
        drop(self.release());
    }
}

#[derive(Debug)]
struct TimedFile {
    file: Arc<dyn File>,
    calls: Arc<TimedCalls>,
    /// Bytes written since the last sync.
    unsynced: AtomicU64,
}

impl TimedFile {
    fn call<T: Send + 'static>(
        &self,
        bytes: u64,
        call: impl FnOnce(&dyn File) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let file = Arc::clone(&self.file);
        self.calls.run(bytes, move || call(&*file))
    }

    // This and the next function are not inlined, so that a log without a standby pays only a jump.
    #[inline(never)]
    fn timed_write(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        let len = buf.len() as u64;
        self.unsynced.fetch_add(len, Ordering::Relaxed);
        if let Some(watchdog) = Watchdog::of_this_thread() {
            return self.calls.run_watched(&watchdog, len, || self.file.write_at(buf, offset));
        }
        let bytes = buf.to_vec();
        self.call(len, move |file| file.write_at(&bytes, offset))
    }

    #[inline(never)]
    fn timed_sync(&self) -> io::Result<()> {
        let bytes = self.unsynced.swap(0, Ordering::Relaxed);
        match Watchdog::of_this_thread() {
            Some(watchdog) => self.calls.run_watched(&watchdog, bytes, || self.file.sync_data()),
            None => self.call(bytes, |file| file.sync_data()),
        }
    }
}

impl File for TimedFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buf, offset)
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        if self.calls.are_enabled() { self.timed_write(buf, offset) } else { self.file.write_at(buf, offset) }
    }

    fn mark_filled(&self) {
        self.file.mark_filled();
    }

    fn unprobed(&self) -> Option<crate::io::Unprobed> {
        self.file.unprobed()
    }

    fn timeouts(&self) -> Option<Timeouts> {
        Some(Timeouts(Arc::clone(&self.calls)))
    }

    fn sync_data(&self) -> io::Result<()> {
        if self.calls.are_enabled() { self.timed_sync() } else { self.file.sync_data() }
    }

    fn sync_all(&self) -> io::Result<()> {
        self.call(self.unsynced.swap(0, Ordering::Relaxed), |file| file.sync_all())
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.call(0, move |file| file.set_len(len))
    }

    fn allocate(&self, len: u64) -> io::Result<Allocated> {
        // Allow time to copy the existing content, which allocation does for extents that are
        // shared with a reflink copy.
        let copied = self.file.len()?.min(len);
        self.call(copied, move |file| file.allocate(len))
    }

    fn write_in_place(&self) -> io::Result<bool> {
        self.call(0, |file| file.write_in_place())
    }

    fn as_std(&self) -> Option<&std::fs::File> {
        self.file.as_std()
    }

    fn identity(&self) -> io::Result<Option<u64>> {
        self.file.identity()
    }
}
