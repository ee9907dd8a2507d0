//! Makes a state machine look as fast under callgrind as it is without it.
//!
//! A host times its state machines by the real clock, and moves slow ones to the blocking pool. On
//! Linux, the function here replaces the C library's clock.
#![allow(unsafe_code)]

use std::cell::Cell;

/// After a command, a host reads the clock to end its time slice, and again to measure that.
const READS_AFTER_COMMAND: u8 = 2;

thread_local! {
    /// The number of this thread's coming reads of the clock that repeat its last one.
    static REPEATS: Cell<u8> = const { Cell::new(0) };
}

/// Hides the time since this thread has last read the clock. A state machine calls this.
pub(crate) fn hide() {
    REPEATS.set(READS_AFTER_COMMAND);
}

// SAFETY: the signature is that of the C library's function, and nothing else here has this name.
#[cfg(target_os = "linux")]
#[unsafe(no_mangle)]
extern "C" fn clock_gettime(
    clock: libc::clockid_t,
    time: &mut std::mem::MaybeUninit<libc::timespec>,
) -> libc::c_int {
    thread_local! {
        static LAST: Cell<Option<libc::timespec>> = const { Cell::new(None) };
    }
    if clock == libc::CLOCK_MONOTONIC
        && REPEATS.get() > 0
        && let Some(last) = LAST.get()
    {
        REPEATS.set(REPEATS.get() - 1);
        time.write(last);
        return 0;
    }
    // SAFETY: the pointer is valid for writing a `timespec`.
    if unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time.as_mut_ptr()) } != 0 {
        return -1;
    }
    if clock == libc::CLOCK_MONOTONIC {
        // SAFETY: the system call has succeeded, and so has written the time.
        LAST.set(Some(unsafe { time.assume_init() }));
    }
    0
}
