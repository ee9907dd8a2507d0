//! A disk whose calls return in time.
//!
//! A disk can hang in a call, for seconds or for ever, and nothing interrupts it. A log with a second disk must not wait for that. So each call
//! that changes something, or looks for a name, is made by a thread that can be left behind:
//!
//! ```text
//!  caller ── call ──> a thread of the disk ── has returned ──────> its result
//!                                          \─ not in time ───────> TimedOut; until it returns, other calls fail at once
//! ```
//!
//! The committer makes its calls itself, and another thread takes its place if one of them hangs: see [`watch`](super::watchdog).
//!
//! What a layer above keeps in a subdirectory is not the log's, and is waited for. Open files are read by the caller: what the system has in
//! memory does not hang, and nobody else could read the rest sooner. (Only the
//! segment manager has another thread read first.) While a log is being opened, its calls have all the time that they need: there is nothing yet that
//! could go on without them.
//!
//! How long a call may last depends on who waits for it: a commit ([`Urgent`]) or nobody, and on how much it has to write.
//!
//! **Invariants**
//!
//! 1. A call that was given up may take effect at any time until it has returned. Until then no other call changes anything here, and
//!    the lock stays: nobody else may use the files either.
//! 2. Of each disk at most as many calls hang as were under way when the first of them was given up.

use std::cell::Cell;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::watchdog::{LONGEST_LIMIT, Leave, Watchdog};
use crate::io::{Access, Allocated, Disk, File, Lock};
use crate::util::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use crate::util::sync::mpsc::{Sender, channel};
use crate::util::sync::{Condvar, Mutex, has_passed, thread, thread_local};

/// What a slow disk may take for each byte, beyond the time that every call has: 50 MB a second.
const NANOS_PER_BYTE: u64 = 20;

/// A call that no commit waits for may last so many times as long.
const WITHOUT_HASTE: u32 = 10;

/// Where both disks are slow, calls may last at most so many times as long,
const MOST_PATIENT: u32 = 64;
/// and for so long after one of them was seen to need that.
const SLOW_FOR: Duration = Duration::from_secs(60);

thread_local! {
    static IS_URGENT: Cell<bool> = const { Cell::new(false) };
    /// Calls may last so many times as long, because shorter ones came to nothing.
    static PATIENCE: Cell<u32> = const { Cell::new(1) };
}

/// While this exists, a commit waits for the calls of this thread.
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

/// Neither disk has answered in time: from now on the calls of this thread may last twice as long. Two slow disks are better than none.
pub(crate) fn extend_timeouts() {
    PATIENCE.with(|times| times.set((2 * times.get()).min(MOST_PATIENT)));
}

/// The work that the slowness mattered for is done.
pub(crate) fn reset_timeouts() {
    PATIENCE.with(|it| it.set(1));
}

/// Tells whether a commit waits for what is done beside it.
pub(crate) type UrgencyCheck = Arc<dyn Fn() -> bool + Send + Sync>;

/// See the module's documentation.
#[derive(Debug)]
pub(in crate::io) struct LimitedDisk {
    disk: Arc<dyn Disk>,
    calls: Arc<TimedCalls>,
}

impl LimitedDisk {
    /// The disk. Between [`LimitedDisk::begin`] and [`LimitedDisk::end`], its calls return after `limit`, or a little later if they have much to write.
    pub(in crate::io) fn new(disk: Arc<dyn Disk>, limit: Duration) -> Self {
        LimitedDisk { disk, calls: Arc::new(TimedCalls::new(limit)) }
    }

    pub(in crate::io) fn begin(&self, hurry: &UrgencyCheck) {
        self.calls.begin(hurry);
    }

    /// From now on calls are waited for, also those under way. Returns whether that is possible: none was given up.
    pub(in crate::io) fn end(&self) -> bool {
        let mut state = self.calls.state.lock();
        let can_end = state.given_up == 0;
        if can_end {
            self.calls.are_limited.store(false, Ordering::Relaxed);
            (state.hurry, state.idle) = (None, Vec::new());
        }
        can_end
    }

    /// Whether a call was given up and has not returned.
    pub(in crate::io) fn hangs(&self) -> bool {
        self.calls.hang()
    }

    fn call<T: Send + 'static>(
        &self,
        call: impl FnOnce(&dyn Disk) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let disk = Arc::clone(&self.disk);
        self.calls.make(0, move || call(&*disk))
    }
}

/// The calls of one disk.
pub(crate) struct TimedCalls {
    limit: Duration,
    /// Whether `hurry` is set, for who asks before every call.
    are_limited: AtomicBool,
    state: Mutex<State>,
}

impl fmt::Debug for TimedCalls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TimedCalls").field("limit", &self.limit).finish_non_exhaustive()
    }
}

#[derive(Default)]
struct State {
    /// While calls are limited: not before the log is open.
    hurry: Option<UrgencyCheck>,
    /// Threads that wait for a call.
    idle: Vec<Sender<Task>>,
    /// Calls that were given up and have not returned.
    given_up: usize,
    /// The disk needs so many times as long as a call may last, and when that was last seen.
    slow: Option<(u32, Instant)>,
    /// Locks to be released when the last of them has returned.
    locks: Vec<Box<dyn Lock>>,
}

impl State {
    /// The disk is known to need so many times as long as a call may last.
    fn known_slowness(&self) -> u32 {
        self.slow.filter(|(_, seen)| seen.elapsed() < SLOW_FOR).map_or(1, |(times, _)| times)
    }
}

/// What a slow disk may take to write so many bytes.
fn time_to_write(bytes: u64) -> Duration {
    Duration::from_nanos(bytes.saturating_mul(NANOS_PER_BYTE))
}

/// Makes a call. Gets what leads to its thread, for the calls to come.
type Run = Box<dyn FnOnce(Sender<Task>) + Send>;

struct Task {
    run: Run,
    /// Leads to the thread that runs it.
    thread: Sender<Task>,
}

/// Where a call leaves its result.
struct Slot<T> {
    outcome: Mutex<Outcome<T>>,
    arrived: Condvar,
}

enum Outcome<T> {
    Awaited,
    Arrived(io::Result<T>),
    GivenUp,
}

impl TimedCalls {
    pub(crate) fn new(limit: Duration) -> Self {
        TimedCalls {
            limit: limit.min(LONGEST_LIMIT),
            are_limited: AtomicBool::new(false),
            state: Mutex::default(),
        }
    }

    /// From now on calls return in time.
    pub(crate) fn begin(&self, hurry: &UrgencyCheck) {
        self.state.lock().hurry = Some(Arc::clone(hurry));
        self.are_limited.store(true, Ordering::Relaxed);
    }

    /// A file of the disk.
    pub(crate) fn limit_file(self: &Arc<Self>, file: Arc<dyn File>) -> Arc<dyn File> {
        Arc::new(LimitedFile { file, calls: Arc::clone(self), unsynced: AtomicU64::new(0) })
    }

    /// Whether one was given up and has not returned.
    pub(crate) fn hang(&self) -> bool {
        self.state.lock().given_up > 0
    }

    fn are_limited(&self) -> bool {
        self.are_limited.load(Ordering::Relaxed)
    }

    /// Makes a call that has so many bytes to write.
    fn make<T: Send + 'static>(
        self: &Arc<Self>,
        bytes: u64,
        call: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let Some(hurry) = self.state.lock().hurry.clone() else { return call() };
        let slot = Arc::new(Slot { outcome: Mutex::new(Outcome::Awaited), arrived: Condvar::new() });
        let (to, calls) = (Arc::clone(&slot), Arc::clone(self));
        let (begun, writing) = (Instant::now(), time_to_write(bytes));
        self.run(Box::new(move |thread| {
            let result = call();
            // First: who waits for the result may make the next call at once.
            calls.state.lock().idle.push(thread);
            let mut outcome = to.outcome.lock();
            if matches!(*outcome, Outcome::GivenUp) {
                drop(outcome);
                calls.has_returned();
            } else {
                *outcome = Outcome::Arrived(result);
                to.arrived.notify_one();
            }
        }))?;
        let known = self.state.lock().known_slowness();
        let mut outcome = slot.outcome.lock();
        loop {
            match std::mem::replace(&mut *outcome, Outcome::Awaited) {
                Outcome::Arrived(result) => {
                    let limit =
                        if IS_URGENT.with(Cell::get) { self.limit } else { self.limit * WITHOUT_HASTE };
                    self.learn(begun.elapsed().saturating_sub(writing), limit, known);
                    return result;
                }
                Outcome::Awaited | Outcome::GivenUp => {}
            }
            // A commit may come to wait for it meanwhile, or for a lock that this thread holds.
            let is_urgent = IS_URGENT.with(Cell::get) || hurry() || self.state.lock().given_up > 0;
            let patience = PATIENCE.with(Cell::get).max(known) * if is_urgent { 1 } else { WITHOUT_HASTE };
            let until = begun + self.limit * patience + writing;
            if has_passed(until) && self.give_up() {
                *outcome = Outcome::GivenUp;
                return Err(hangs());
            }
            let (left, look) = (until.saturating_duration_since(Instant::now()), self.limit / 4);
            let _timed_out =
                slot.arrived.wait_for(&mut outcome, if left.is_zero() { look } else { left.min(look) });
        }
    }

    /// Makes a call on this thread, which somebody watches.
    fn make_here<T>(
        self: &Arc<Self>,
        watch: &Watchdog,
        bytes: u64,
        call: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        let state = self.state.lock();
        if state.given_up > 0 {
            return Err(hangs());
        }
        let known = state.known_slowness();
        drop(state);
        let (begun, writing) = (Instant::now(), time_to_write(bytes));
        let until = begun + self.limit * PATIENCE.with(Cell::get).max(known) + writing;
        let number = watch.begin(Arc::clone(self) as Arc<dyn Leave>, until).ok_or_else(hangs)?;
        let result = call();
        if watch.end_call(number) {
            self.learn(begun.elapsed().saturating_sub(writing), self.limit, known);
            return result;
        }
        self.has_returned();
        Err(hangs())
    }

    /// A call has returned after so long. Where both disks are slow, that says how much time the next ones need.
    fn learn(&self, took: Duration, limit: Duration, known: u32) {
        if PATIENCE.with(Cell::get).max(known) > 1 && took > limit {
            let times = took.as_nanos() / limit.as_nanos().max(1) + 1;
            let times = u32::try_from(times).map_or(MOST_PATIENT, |times| times.min(MOST_PATIENT));
            self.state.lock().slow = Some((times, Instant::now()));
        }
    }

    /// Counts a call that has not returned in time, if calls are still limited.
    fn give_up(&self) -> bool {
        let mut state = self.state.lock();
        let is_limited = state.hurry.is_some();
        state.given_up += usize::from(is_limited);
        is_limited
    }

    /// Has an idle thread run this, or a new one.
    fn run(&self, run: Run) -> io::Result<()> {
        let mut state = self.state.lock();
        if state.given_up > 0 {
            return Err(hangs());
        }
        let idle = state.idle.pop();
        drop(state);
        let thread = match idle {
            Some(thread) => thread,
            None => Self::start_thread()?,
        };
        let back = thread.clone();
        // A thread ends only when nothing leads to it any more.
        thread
            .send(Task { run, thread: back })
            .map_err(|_| io::Error::other("a thread of the disk has ended"))
    }

    fn start_thread() -> io::Result<Sender<Task>> {
        let (thread, tasks) = channel::<Task>();
        thread::Builder::new().name("seawall-disk".into()).spawn(move || {
            // It sleeps until the next call: one that looked for it would take the processor from the writers who make it.
            while let Ok(task) = tasks.recv() {
                (task.run)(task.thread);
            }
        })?;
        Ok(thread)
    }

    /// A call that had been given up has returned.
    fn has_returned(&self) {
        let mut state = self.state.lock();
        state.given_up -= 1;
        let locks = if state.given_up == 0 { std::mem::take(&mut state.locks) } else { Vec::new() };
        drop(state);
        // Each releases itself.
        drop(locks);
    }
}

impl Leave for TimedCalls {
    fn leave(&self) -> Result<(), Duration> {
        // The log may have another directory again by then.
        self.give_up().then_some(()).ok_or(self.limit)
    }
}

/// The error of a call that did not return in time.
fn hangs() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "a call to this disk has not returned")
}

impl Disk for LimitedDisk {
    fn path(&self) -> &Path {
        self.disk.path()
    }

    fn path_of(&self, name: &str) -> PathBuf {
        self.disk.path_of(name)
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let name = name.to_owned();
        self.call(move |disk| disk.create(&name)).map(|file| self.calls.limit_file(file))
    }

    fn open(&self, name: &str, access: Access) -> io::Result<Arc<dyn File>> {
        let name = name.to_owned();
        self.call(move |disk| disk.open(&name, access)).map(|file| self.calls.limit_file(file))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let (from, to) = (from.to_owned(), to.to_owned());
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

    fn subdir(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        self.disk.subdir(name)
    }

    fn open_dir(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        self.disk.open_dir(name)
    }

    fn lock(&self, name: &str) -> io::Result<Box<dyn Lock>> {
        let name = name.to_owned();
        let lock = self.call(move |disk| disk.lock(&name))?;
        Ok(Box::new(LimitedLock { lock: Some(lock), calls: Arc::clone(&self.calls) }))
    }

    fn free_space(&self) -> io::Result<u64> {
        self.call(|disk| disk.free_space())
    }
}

#[derive(Debug)]
struct LimitedLock {
    lock: Option<Box<dyn Lock>>,
    calls: Arc<TimedCalls>,
}

impl Lock for LimitedLock {
    fn release(&mut self) -> io::Result<()> {
        let Some(mut lock) = self.lock.take() else { return Ok(()) };
        let mut state = self.calls.state.lock();
        if state.given_up > 0 {
            state.locks.push(lock);
            return Ok(());
        }
        drop(state);
        lock.release()
    }
}

impl Drop for LimitedLock {
    fn drop(&mut self) {
        drop(self.release());
    }
}

#[derive(Debug)]
struct LimitedFile {
    file: Arc<dyn File>,
    calls: Arc<TimedCalls>,
    /// Bytes written since the last sync.
    unsynced: AtomicU64,
}

impl LimitedFile {
    fn call<T: Send + 'static>(
        &self,
        bytes: u64,
        call: impl FnOnce(&dyn File) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let file = Arc::clone(&self.file);
        self.calls.make(bytes, move || call(&*file))
    }
}

impl File for LimitedFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buf, offset)
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        if !self.calls.are_limited() {
            return self.file.write_at(buf, offset);
        }
        let len = buf.len() as u64;
        self.unsynced.fetch_add(len, Ordering::Relaxed);
        if let Some(watch) = Watchdog::of_this_thread() {
            return self.calls.make_here(&watch, len, || self.file.write_at(buf, offset));
        }
        let bytes = buf.to_vec();
        self.call(len, move |file| file.write_at(&bytes, offset))
    }

    fn is_limited(&self) -> bool {
        self.calls.are_limited()
    }

    fn sync_data(&self) -> io::Result<()> {
        if !self.calls.are_limited() {
            return self.file.sync_data();
        }
        let bytes = self.unsynced.swap(0, Ordering::Relaxed);
        match Watchdog::of_this_thread() {
            Some(watch) => self.calls.make_here(&watch, bytes, || self.file.sync_data()),
            None => self.call(bytes, |file| file.sync_data()),
        }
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
        // Only what the file has already may have to be copied.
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
