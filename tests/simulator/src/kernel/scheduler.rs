//! Decides which thread runs, and what time it is.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use seawall::io::sim::Rng;

use super::libc_hooks::reap;
use super::turn::Turn;
use crate::random::mix;

/// The time that a reading of the clock takes. Code that polls the clock needs it to advance.
const CLOCK_READ: Duration = Duration::from_nanos(100);

/// A thread that reads the clock this often without blocking is preempted for [`PREEMPTION`].
const TIME_SLICE: u32 = 5000;
const PREEMPTION: Duration = Duration::from_millis(1);

/// A simulated process. The simulator itself is the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pid(pub usize);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ThreadId(pub usize);

/// The event that a blocked thread waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WaitKey {
    Futex(usize),
    Exit(ThreadId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WakeReason {
    Woken,
    TimedOut,
}

struct Thread {
    pid: Pid,
    turn: &'static Turn,
    key: Option<WaitKey>,
    deadline: Option<Duration>,
    reason: WakeReason,
    has_exited: bool,
}

#[derive(Default)]
struct ProcessState {
    is_dead: bool,
    /// While the process is paused, its threads that are ready to run.
    held: Option<Vec<ThreadId>>,
    clock_error: i64,
}

pub struct Scheduler {
    now: Duration,
    rng: Rng,
    hash: u64,
    threads: Vec<Thread>,
    processes: Vec<ProcessState>,
    ready: Vec<ThreadId>,
    timers: BTreeSet<(Duration, ThreadId)>,
    waiters: BTreeMap<WaitKey, Vec<ThreadId>>,
    /// The running thread's readings of the clock since it last blocked.
    clock_reads: u32,
    /// A thread that has passed on its turn for the last time, and has yet to leave.
    exiting: Option<ExitingThread>,
}

struct ExitingThread {
    handle: libc::pthread_t,
    turn: &'static Turn,
}

/// Never contended, because only the thread whose turn it is takes it.
static SCHEDULER: Mutex<Option<Scheduler>> = Mutex::new(None);

thread_local! {
    static CURRENT_THREAD: Cell<Option<ThreadId>> = const { Cell::new(None) };
    static CURRENT_PROCESS: Cell<Pid> = const { Cell::new(Pid(0)) };
/// The number of observations that this thread has begun and not ended.
static OBSERVATIONS: Cell<u32> = const { Cell::new(0) };
}

pub fn with_scheduler<T>(call: impl FnOnce(&mut Scheduler) -> T) -> T {
    call(SCHEDULER.lock().unwrap().as_mut().expect("the kernel has booted"))
}

/// `None` for a thread that the real operating system schedules.
pub fn current_thread() -> Option<ThreadId> {
    CURRENT_THREAD.get()
}

pub fn current_process() -> Pid {
    CURRENT_PROCESS.get()
}

pub fn replace_current_process(pid: Pid) -> Pid {
    CURRENT_PROCESS.replace(pid)
}

/// Takes the calling thread out of the simulation until [`end_observation`]. Its readings of the
/// clock then take no time, and its memory belongs to no process and is not in the arena, so the
/// run is the same with and without the observation. The thread must not block meanwhile.
pub fn begin_observation() {
    OBSERVATIONS.set(OBSERVATIONS.get() + 1);
}

pub fn end_observation() {
    OBSERVATIONS.set(OBSERVATIONS.get() - 1);
}

pub fn is_observing() -> bool {
    OBSERVATIONS.get() > 0
}

/// Puts the calling thread, and all that it starts from now on, under the scheduler.
pub fn boot(seed: u64) {
    let mut scheduler = Scheduler {
        now: Duration::ZERO,
        rng: Rng::new(seed),
        hash: 0,
        threads: Vec::new(),
        processes: vec![ProcessState::default()],
        ready: Vec::new(),
        timers: BTreeSet::new(),
        waiters: BTreeMap::new(),
        clock_reads: 0,
        exiting: None,
    };
    let first = scheduler.add_thread(Pid::default());
    scheduler.ready.clear();
    *SCHEDULER.lock().unwrap() = Some(scheduler);
    CURRENT_THREAD.set(Some(first.id));
}

/// A thread that is about to start.
#[derive(Clone, Copy)]
pub struct NewThread {
    pub id: ThreadId,
    pid: Pid,
    turn: &'static Turn,
}

impl NewThread {
    /// Called by the new thread. Returns at its first turn.
    pub fn enter(self) {
        CURRENT_THREAD.set(Some(self.id));
        CURRENT_PROCESS.set(self.pid);
        self.turn.await_first();
        reap_exiting();
    }
}

/// A leaving thread frees its stack and caches, which must not overlap with the simulation.
fn reap_exiting() {
    if let Some(thread) = with_scheduler(|scheduler| scheduler.exiting.take()) {
        thread.turn.grant();
        reap(thread.handle);
    }
}

/// Blocks the calling thread until `key` is woken or the deadline has passed.
pub fn block(me: ThreadId, key: Option<WaitKey>, deadline: Option<Duration>) -> WakeReason {
    assert!(!is_observing(), "an observation blocks, and so changes the run");
    let switch = with_scheduler(|scheduler| {
        scheduler.suspend(me, key, deadline);
        let next = scheduler.pick_next();
        (next != me).then(|| [scheduler.threads[me.0].turn, scheduler.threads[next.0].turn])
    });
    if let Some([own, next]) = switch {
        own.pass_to(next);
        reap_exiting();
    }
    with_scheduler(|scheduler| scheduler.threads[me.0].reason)
}

pub fn sleep(me: ThreadId, time: Duration) {
    block(me, None, Some(super::now().saturating_add(time)));
}

/// The time for a thread that reads the clock.
pub fn read_clock(me: ThreadId) -> Duration {
    if is_observing() {
        return super::now();
    }
    let is_slice_over = with_scheduler(|scheduler| {
        scheduler.now += CLOCK_READ;
        scheduler.clock_reads += 1;
        scheduler.clock_reads > TIME_SLICE
    });
    if is_slice_over {
        sleep(me, PREEMPTION);
    }
    super::now()
}

/// Passes on the calling thread's turn for good.
pub fn exit_thread(me: ThreadId, handle: libc::pthread_t) {
    CURRENT_THREAD.set(None);
    let turn = with_scheduler(|scheduler| scheduler.threads[me.0].turn);
    let next = with_scheduler(|scheduler| {
        scheduler.threads[me.0].has_exited = true;
        scheduler.exiting = Some(ExitingThread { handle, turn });
        scheduler.wake(WaitKey::Exit(me), usize::MAX);
        let next = scheduler.pick_next();
        scheduler.threads[next.0].turn
    });
    turn.pass_to(next);
}

impl Scheduler {
    pub fn now(&self) -> Duration {
        self.now
    }

    pub fn hash(&self) -> u64 {
        self.hash
    }

    pub fn draw(&mut self) -> u64 {
        self.rng.draw()
    }

    pub fn new_process(&mut self) -> Pid {
        self.processes.push(ProcessState::default());
        Pid(self.processes.len() - 1)
    }

    pub fn kill(&mut self, pid: Pid) {
        self.processes[pid.0].is_dead = true;
    }

    pub fn pause(&mut self, pid: Pid) {
        self.processes[pid.0].held.get_or_insert_default();
    }

    pub fn resume(&mut self, pid: Pid) {
        self.ready.extend(self.processes[pid.0].held.take().unwrap_or_default());
    }

    pub fn clock_error(&self, pid: Pid) -> i64 {
        self.processes[pid.0].clock_error
    }

    pub fn set_clock_error(&mut self, pid: Pid, seconds: i64) {
        self.processes[pid.0].clock_error = seconds;
    }

    pub fn add_thread(&mut self, pid: Pid) -> NewThread {
        let id = ThreadId(self.threads.len());
        let turn = Box::leak(Box::new(if id.0 == 0 { Turn::first() } else { Turn::default() }));
        let reason = WakeReason::Woken;
        self.threads.push(Thread { pid, turn, key: None, deadline: None, reason, has_exited: false });
        self.ready.push(id);
        NewThread { id, pid, turn }
    }

    pub fn has_exited(&self, thread: ThreadId) -> bool {
        self.threads[thread.0].has_exited
    }

    /// Wakes up to `most` waiters, the earliest first, and returns their number.
    pub fn wake(&mut self, key: WaitKey, most: usize) -> usize {
        let woken: Vec<_> = self.waiters.get(&key).into_iter().flatten().take(most).copied().collect();
        for thread in &woken {
            self.make_ready(*thread, WakeReason::Woken);
        }
        woken.len()
    }

    fn suspend(&mut self, id: ThreadId, key: Option<WaitKey>, deadline: Option<Duration>) {
        self.threads[id.0].key = key;
        self.threads[id.0].deadline = deadline;
        if let Some(key) = key {
            self.waiters.entry(key).or_default().push(id);
        }
        if let Some(deadline) = deadline {
            self.timers.insert((deadline, id));
        }
    }

    fn make_ready(&mut self, id: ThreadId, reason: WakeReason) {
        let thread = &mut self.threads[id.0];
        thread.reason = reason;
        if let Some(deadline) = thread.deadline.take() {
            self.timers.remove(&(deadline, id));
        }
        if let Some(key) = thread.key.take() {
            let waiters = self.waiters.entry(key).or_default();
            waiters.retain(|waiter| *waiter != id);
            if waiters.is_empty() {
                self.waiters.remove(&key);
            }
        }
        self.ready.push(id);
    }

    fn pick_next(&mut self) -> ThreadId {
        loop {
            while let Some(&(deadline, thread)) = self.timers.first()
                && (self.ready.is_empty() || deadline <= self.now)
            {
                self.now = self.now.max(deadline);
                self.make_ready(thread, WakeReason::TimedOut);
            }
            assert!(!self.ready.is_empty(), "the simulator's own thread always has a timeout");
            let next = self.ready.swap_remove(self.rng.below(self.ready.len() as u64) as usize);
            let process = &mut self.processes[self.threads[next.0].pid.0];
            match &mut process.held {
                _ if process.is_dead => {}
                Some(held) => held.push(next),
                None => {
                    self.clock_reads = 0;
                    self.hash = mix(mix(self.hash, next.0 as u64), self.now.as_nanos() as u64);
                    return next;
                }
            }
        }
    }
}
