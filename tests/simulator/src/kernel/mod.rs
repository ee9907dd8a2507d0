//! A deterministic operating system for the threads of all simulated processes.
//!
//! The log has threads of its own, and disks and state machines block. An async simulator such as
//! tokio's paused time, turmoil or madsim controls neither. So the simulator works one level
//! lower, and leaves the product and tokio unchanged:
//!
//! * [`libc_hooks`] replaces the C library's clocks, random numbers, sleeps, futexes and threads.
//! * [`scheduler`] runs one thread at a time, until it blocks. The seed picks the next thread.
//!   When all are blocked, time jumps to the next timeout. [`turn`] switches the threads.
//! * [`heap`] counts the memory of each process, and [`arena`] gives it repeatable addresses.
//!
//! A process dies as a real one does: its threads never run again, and no destructor runs.
//!
//! **Invariant.** The simulator never blocks while it holds a lock that several processes share.
//! A process may die whenever it is blocked, and would take the lock with it.

mod arena;
mod heap;
mod libc_hooks;
mod scheduler;
mod turn;

use std::time::Duration;

pub use self::heap::{heap_bytes, unaccounted};
pub use self::libc_hooks::{disable_address_randomization, exit, pin_to_one_cpu};
use self::scheduler::with_scheduler;
pub use self::scheduler::{Pid, begin_observation, end_observation};

/// Makes the calling thread the first simulated one.
pub fn boot(seed: u64) {
    arena::map();
    scheduler::boot(seed);
}

/// The simulated time since the start of the run.
pub fn now() -> Duration {
    with_scheduler(|scheduler| scheduler.now())
}

/// Runs `call` between [`begin_observation`] and [`end_observation`].
pub fn observe<T>(call: impl FnOnce() -> T) -> T {
    begin_observation();
    let result = call();
    end_observation();
    result
}

/// A hash of every scheduling decision so far.
pub fn schedule_hash() -> u64 {
    with_scheduler(|scheduler| scheduler.hash())
}

/// The process of the calling thread.
pub fn current_process() -> Pid {
    scheduler::current_process()
}

/// Reserves the id of a new process.
pub fn new_process() -> Pid {
    with_scheduler(|scheduler| scheduler.new_process())
}

/// Starts the first thread of a process.
pub fn run_as(pid: Pid, main: impl FnOnce() + Send + 'static) {
    // A thread belongs to the process that creates it.
    let caller = scheduler::replace_current_process(pid);
    std::thread::spawn(main);
    scheduler::replace_current_process(caller);
}

/// Ends a process. Does not return if that is the caller's own.
pub fn kill(pid: Pid) {
    with_scheduler(|scheduler| scheduler.kill(pid));
    if pid == current_process() {
        std::thread::sleep(Duration::MAX);
    }
}

/// Suspends another process, as `SIGSTOP` does.
pub fn pause(pid: Pid) {
    with_scheduler(|scheduler| scheduler.pause(pid));
}

pub fn resume(pid: Pid) {
    with_scheduler(|scheduler| scheduler.resume(pid));
}

/// Sets how far the wall clock of a process is from the true time.
pub fn set_clock_error(pid: Pid, seconds: i64) {
    with_scheduler(|scheduler| scheduler.set_clock_error(pid, seconds));
}
