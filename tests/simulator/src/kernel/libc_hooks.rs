//! Replaces the C library's sources of nondeterminism.
//!
//! The linker prefers these definitions to the library's, also for the standard library, tokio and
//! `parking_lot`. A thread that is not simulated gets the original function.
//!
//! Every hook has the safety contract of the function that it replaces.

#![allow(unsafe_code)]

use std::ffi::{CStr, c_int, c_long, c_uint, c_void};
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::ptr;
use std::sync::atomic::{AtomicPtr, AtomicU32, Ordering};
use std::time::Duration;

use libc::{clockid_t, pthread_attr_t, pthread_t, timespec};

use super::scheduler::{self, NewThread, ThreadId, WaitKey, WakeReason, current_thread, with_scheduler};

/// The wall clock at the start of every run, in seconds since 1970.
const START_OF_TIME: i64 = 1_800_000_000;

/// The monotonic clock at the start of every run. Some code subtracts from an `Instant`.
const UPTIME: Duration = Duration::from_hours(24);

/// The time for which a thread that yields does not run.
const YIELD: Duration = Duration::from_micros(20);

/// Evaluates to the C library's own function of this name and type.
macro_rules! original {
    ($name:literal as $signature:ty) => {{
        static ADDRESS: AtomicPtr<c_void> = AtomicPtr::new(ptr::null_mut());
        std::mem::transmute::<*mut c_void, $signature>(find_original($name, &ADDRESS))
    }};
}

fn find_original(name: &CStr, cache: &AtomicPtr<c_void>) -> *mut c_void {
    if cache.load(Ordering::Relaxed).is_null() {
        // SAFETY: the name is a C string.
        cache.store(unsafe { libc::dlsym(libc::RTLD_NEXT, name.as_ptr()) }, Ordering::Relaxed);
    }
    cache.load(Ordering::Relaxed)
}

/// # Safety
/// The arguments must be valid for this system call.
unsafe fn real_syscall(number: c_long, [a, b, c, d, e, f]: [usize; 6]) -> c_long {
    // SAFETY: that is the signature of `syscall`, and the caller vouches for the arguments.
    unsafe { original!(c"syscall" as unsafe extern "C" fn(c_long, ...) -> c_long)(number, a, b, c, d, e, f) }
}

pub fn real_futex(word: &AtomicU32, operation: c_int, value: u32) {
    let operation = (operation | libc::FUTEX_PRIVATE_FLAG) as usize;
    // SAFETY: the word outlives the call, and there is no timeout to read.
    unsafe { real_syscall(libc::SYS_futex, [word.as_ptr() as usize, operation, value as usize, 0, 0, 0]) };
}

/// Waits until a thread that has had its last turn is gone.
pub fn reap(thread: pthread_t) {
    // SAFETY: the hooks neither join nor detach a real thread, so this is its only join.
    unsafe { original!(c"pthread_join" as Join)(thread, ptr::null_mut()) };
}

/// Ends the real process at once, whatever its threads hold.
pub fn exit() -> ! {
    // SAFETY: `_exit` has no preconditions.
    unsafe { libc::_exit(0) }
}

/// Keeps all threads on the present CPU. A switch between them is then several times faster, and
/// the code under test sees one core on every machine.
pub fn pin_to_one_cpu() {
    // SAFETY: all zeros are an empty set, and the size is that of the set.
    let result = unsafe {
        let mut set: libc::cpu_set_t = std::mem::zeroed();
        libc::CPU_SET(libc::sched_getcpu().max(0) as usize, &mut set);
        libc::sched_setaffinity(0, size_of_val(&set), &set)
    };
    assert_eq!(result, 0, "cannot pin the simulation to a CPU");
}

/// Some hash tables are seeded with addresses. A sandbox may deny this call.
pub fn disable_address_randomization(command: &mut Command) {
    // SAFETY: `personality` is a plain system call, which is safe between `fork` and `exec`.
    unsafe {
        command.pre_exec(|| {
            libc::personality(libc::ADDR_NO_RANDOMIZE as libc::c_ulong);
            Ok(())
        })
    };
}

fn fail_with(errno: c_int) -> c_long {
    // SAFETY: the pointer is that of this thread's `errno`.
    unsafe { *libc::__errno_location() = errno };
    -1
}

fn duration(time: &timespec) -> Duration {
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// The callers pass up to six integers, which arrive like named arguments on x86-64 and Arm.
#[unsafe(no_mangle)]
unsafe extern "C" fn syscall(
    number: c_long,
    a: usize,
    b: usize,
    c: usize,
    d: usize,
    e: usize,
    f: usize,
) -> c_long {
    // SAFETY: the caller's arguments are valid for the call that it names.
    unsafe {
        match (current_thread(), number) {
            (Some(me), libc::SYS_futex) => futex(me, a, b as c_int, c as u32, d as *const timespec),
            (Some(_), libc::SYS_getrandom) => getrandom(a as *mut c_void, b, 0) as c_long,
            _ => real_syscall(number, [a, b, c, d, e, f]),
        }
    }
}

/// # Safety
/// As `futex(2)`.
unsafe fn futex(
    me: ThreadId,
    address: usize,
    operation: c_int,
    value: u32,
    limit: *const timespec,
) -> c_long {
    let key = WaitKey::Futex(address);
    let operation = operation & !libc::FUTEX_PRIVATE_FLAG;
    if operation == libc::FUTEX_WAKE {
        return with_scheduler(|scheduler| scheduler.wake(key, value as usize)) as c_long;
    }
    // SAFETY: a waiter passes a live word.
    if unsafe { AtomicU32::from_ptr(address as *mut u32) }.load(Ordering::SeqCst) != value {
        return fail_with(libc::EAGAIN);
    }
    // SAFETY: a waiter passes a valid timeout or null.
    let deadline = unsafe { limit.as_ref() }.map(|limit| match operation {
        libc::FUTEX_WAIT => super::now().saturating_add(duration(limit)),
        libc::FUTEX_WAIT_BITSET => duration(limit).saturating_sub(UPTIME),
        _ => panic!("futex operation {operation} is not simulated"),
    });
    match scheduler::block(me, Some(key), deadline) {
        WakeReason::Woken => 0,
        WakeReason::TimedOut => fail_with(libc::ETIMEDOUT),
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut c_void, length: usize, flags: c_uint) -> isize {
    if current_thread().is_none() {
        // SAFETY: the caller's buffer has this length.
        return unsafe {
            real_syscall(libc::SYS_getrandom, [buffer as usize, length, flags as usize, 0, 0, 0])
        } as isize;
    }
    for at in 0..length {
        // SAFETY: the caller's buffer has this length.
        unsafe { buffer.cast::<u8>().add(at).write(with_scheduler(|scheduler| scheduler.draw()) as u8) };
    }
    length as isize
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getpid() -> libc::pid_t {
    match current_thread() {
        Some(_) => 1000,
        // SAFETY: the call has no arguments.
        None => unsafe { real_syscall(libc::SYS_getpid, [0; 6]) as libc::pid_t },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: clockid_t, to: *mut timespec) -> c_int {
    let Some(me) = current_thread() else {
        // SAFETY: the caller passes a valid pointer.
        return unsafe { real_syscall(libc::SYS_clock_gettime, [clock as usize, to as usize, 0, 0, 0, 0]) }
            as c_int;
    };
    let now = scheduler::read_clock(me);
    let origin = match clock {
        libc::CLOCK_REALTIME => {
            START_OF_TIME + with_scheduler(|scheduler| scheduler.clock_error(super::current_process()))
        }
        _ => UPTIME.as_secs() as i64,
    };
    // SAFETY: the caller passes a valid pointer.
    unsafe {
        to.write(timespec { tv_sec: origin + now.as_secs() as i64, tv_nsec: now.subsec_nanos().into() })
    };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn nanosleep(time: *const timespec, left: *mut timespec) -> c_int {
    // SAFETY: the caller passes valid pointers.
    match unsafe { clock_nanosleep(libc::CLOCK_MONOTONIC, 0, time, left) } {
        0 => 0,
        errno => fail_with(errno) as c_int,
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_nanosleep(
    clock: clockid_t,
    flags: c_int,
    time: *const timespec,
    left: *mut timespec,
) -> c_int {
    type Sleep = unsafe extern "C" fn(clockid_t, c_int, *const timespec, *mut timespec) -> c_int;
    let Some(me) = current_thread() else {
        // SAFETY: the signature and the arguments are those of this function.
        return unsafe { original!(c"clock_nanosleep" as Sleep)(clock, flags, time, left) };
    };
    assert_eq!(flags, 0, "an absolute sleep is not simulated");
    // SAFETY: the caller passes a valid pointer.
    scheduler::sleep(me, duration(unsafe { &*time }));
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn sched_yield() -> c_int {
    match current_thread() {
        Some(me) => scheduler::sleep(me, YIELD),
        // SAFETY: the call has no arguments.
        None => _ = unsafe { real_syscall(libc::SYS_sched_yield, [0; 6]) },
    }
    0
}

type Main = extern "C" fn(*mut c_void) -> *mut c_void;
type Create = unsafe extern "C" fn(*mut pthread_t, *const pthread_attr_t, Main, *mut c_void) -> c_int;
type Join = unsafe extern "C" fn(pthread_t, *mut *mut c_void) -> c_int;

struct Launch {
    thread: NewThread,
    main: Main,
    argument: *mut c_void,
}

/// The handle of a simulated thread is its [`ThreadId`], because the real thread is joined as soon
/// as it ends, and its real handle may then be used again.
#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_create(
    handle: *mut pthread_t,
    attributes: *const pthread_attr_t,
    main: Main,
    argument: *mut c_void,
) -> c_int {
    // SAFETY: that is this function's signature.
    let create = unsafe { original!(c"pthread_create" as Create) };
    if current_thread().is_none() {
        // SAFETY: the arguments are the caller's.
        return unsafe { create(handle, attributes, main, argument) };
    }
    let thread = with_scheduler(|scheduler| scheduler.add_thread(super::current_process()));
    let launch = Box::into_raw(Box::new(Launch { thread, main, argument }));
    // SAFETY: the pointers are the caller's, and `run_thread` expects a leaked `Launch`.
    unsafe {
        assert_eq!(create(handle, attributes, run_thread, launch.cast()), 0, "cannot start a thread");
        handle.write(thread.id.0 as pthread_t);
    }
    0
}

extern "C" fn run_thread(launch: *mut c_void) -> *mut c_void {
    // SAFETY: `pthread_create` passes a `Launch` that is never freed.
    let launch = unsafe { &*launch.cast::<Launch>() };
    launch.thread.enter();
    call_at_thread_exit();
    (launch.main)(launch.argument)
}

/// The destructor of a key runs after those of Rust's thread-locals, which may still wake threads.
fn call_at_thread_exit() {
    static KEY: std::sync::OnceLock<libc::pthread_key_t> = std::sync::OnceLock::new();

    extern "C" fn leave(_: *mut c_void) {
        if let Some(me) = current_thread() {
            // SAFETY: `pthread_self` has no preconditions.
            scheduler::exit_thread(me, unsafe { libc::pthread_self() });
        }
    }

    let key = KEY.get_or_init(|| {
        let mut key = 0;
        // SAFETY: the pointer is valid, and `leave` ignores its argument.
        assert_eq!(unsafe { libc::pthread_key_create(&mut key, Some(leave)) }, 0);
        key
    });
    // SAFETY: the key exists. Its destructor runs for any value but null.
    unsafe { libc::pthread_setspecific(*key, ptr::dangling()) };
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_join(handle: pthread_t, result: *mut *mut c_void) -> c_int {
    let Some(me) = current_thread() else {
        // SAFETY: the signature and the arguments are those of this function.
        return unsafe { original!(c"pthread_join" as Join)(handle, result) };
    };
    let thread = ThreadId(handle as usize);
    if !with_scheduler(|scheduler| scheduler.has_exited(thread)) {
        scheduler::block(me, Some(WaitKey::Exit(thread)), None);
    }
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_detach(handle: pthread_t) -> c_int {
    match current_thread() {
        Some(_) => 0,
        // SAFETY: the signature and the argument are those of this function.
        None => unsafe { original!(c"pthread_detach" as unsafe extern "C" fn(pthread_t) -> c_int)(handle) },
    }
}
