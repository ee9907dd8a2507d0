//! `fork`, signals, limits and privileges.
#![allow(unsafe_code)]

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::process::ExitStatus;

/// The time in seconds after which a child is killed. A handle that waits for a thread that did not
/// survive the fork would otherwise wait forever.
const TIMEOUT_SECS: u32 = 30;

/// The id of the unprivileged user and group.
const NOBODY: u32 = 65_534;

/// Runs `work` with `handles` in a forked child, and returns while that runs.
///
/// # Panics
/// If the test has not used [`alone`](super::alone) to get a process of its own.
pub fn fork_and<H>(handles: H, work: impl FnOnce(H)) -> (H, Child) {
    assert!(super::is_alone(), "a test that forks calls `alone` first");
    // SAFETY: the child uses memory as the parent left it. No other test runs in this process, so
    // any lock held at the fork belongs to the log and is part of the test. An alarm kills a hung
    // child.
    let pid = unsafe { libc::fork() };
    assert!(pid >= 0, "fork: {}", std::io::Error::last_os_error());
    if pid == 0 {
        // SAFETY: no handler is set for the signal, so it ends the process.
        unsafe { libc::alarm(TIMEOUT_SECS) };
        let code = i32::from(catch_unwind(AssertUnwindSafe(|| work(handles))).is_err());
        // SAFETY: ends the child without the parent's exit handlers.
        unsafe { libc::_exit(code) };
    }
    (handles, Child(pid))
}

/// A forked child.
pub struct Child(i32);

impl Child {
    pub fn kill(&self) {
        // SAFETY: a signal to a child of this process that was not waited for.
        unsafe { libc::kill(self.0, libc::SIGKILL) };
    }

    /// The status as `waitpid` gives it.
    pub fn wait(self) -> i32 {
        let mut status = 0;
        // SAFETY: waits for a child of this process, and writes into a variable of ours.
        let waited = unsafe { libc::waitpid(self.0, &raw mut status, 0) };
        assert_eq!(waited, self.0);
        status
    }

    /// # Panics
    /// If the child did not succeed.
    pub fn wait_for_success(self) {
        let status = self.wait();
        assert!(
            libc::WIFEXITED(status) && libc::WEXITSTATUS(status) == 0,
            "the child ended with status {status:#x}{}",
            if libc::WIFSIGNALED(status) && libc::WTERMSIG(status) == libc::SIGALRM {
                ": it hung"
            } else {
                ""
            }
        );
    }
}

/// Whether the process exists, tested by sending it signal 0.
pub fn is_alive(pid: i32) -> bool {
    // SAFETY: sends no signal, only checks.
    unsafe { libc::kill(pid, 0) == 0 }
}

/// Ends a process that this test started through another one.
pub fn kill(pid: i32) {
    // SAFETY: a signal to a process that the test has started.
    unsafe { libc::kill(pid, libc::SIGKILL) };
}

/// A limit of this process, as `setrlimit` has it.
#[derive(Clone, Copy, Debug)]
pub enum Limit {
    OpenFiles,
    AddressSpace,
    FileSize,
}

impl Limit {
    /// Sets this limit, capped at the hard limit if the process may not raise that; returns the
    /// previous value.
    pub fn set(self, to: u64) -> u64 {
        let number = match self {
            Limit::OpenFiles => libc::RLIMIT_NOFILE,
            Limit::AddressSpace => libc::RLIMIT_AS,
            Limit::FileSize => libc::RLIMIT_FSIZE,
        };
        let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
        // SAFETY: both calls get a variable of ours.
        unsafe {
            assert_eq!(libc::getrlimit(number, &raw mut limit), 0);
            let before = limit.rlim_cur;
            limit.rlim_cur = to;
            if to > limit.rlim_max {
                let hard = std::mem::replace(&mut limit.rlim_max, to);
                if libc::setrlimit(number, &raw const limit) != 0 {
                    limit.rlim_cur = hard;
                    limit.rlim_max = hard;
                }
            }
            assert_eq!(libc::setrlimit(number, &raw const limit), 0);
            before
        }
    }
}

/// The address space used by this process in bytes.
pub fn address_space() -> u64 {
    let pages = std::fs::read_to_string("/proc/self/statm").unwrap();
    pages.split(' ').next().unwrap().parse::<u64>().unwrap() * 4096
}

/// Ignores `SIGXFSZ`, so that a write past [`Limit::FileSize`] fails instead of killing the
/// process.
pub fn ignore_file_size_signal() {
    // SAFETY: ignores a signal.
    unsafe { libc::signal(libc::SIGXFSZ, libc::SIG_IGN) };
}

/// Interrupts this process's system calls every `micros` microseconds, from now on, with a timer
/// signal whose handler is empty and lacks `SA_RESTART`.
pub fn interrupt_every(micros: i32) {
    extern "C" fn nothing(_: i32) {}
    let every = libc::timeval { tv_sec: 0, tv_usec: micros.into() };
    let timer = libc::itimerval { it_interval: every, it_value: every };
    // SAFETY: the handler does nothing, and all structures are ours; zero is a valid `sigaction`.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = nothing as extern "C" fn(i32) as usize;
        assert_eq!(libc::sigaction(libc::SIGALRM, &raw const action, std::ptr::null_mut()), 0);
        assert_eq!(libc::setitimer(libc::ITIMER_REAL, &raw const timer, std::ptr::null_mut()), 0);
    }
}

/// Drops root privileges, if this process has them.
pub fn drop_privileges() {
    // SAFETY: changes the privileges of this process, but nothing in its memory.
    unsafe {
        if libc::geteuid() == 0 {
            assert_eq!(libc::setgroups(0, std::ptr::null()), 0);
            assert_eq!(libc::setgid(NOBODY), 0);
            assert_eq!(libc::setuid(NOBODY), 0);
        }
    }
}

/// Whether a process ended through [`std::process::Child::kill`].
pub fn was_killed(status: ExitStatus) -> bool {
    std::os::unix::process::ExitStatusExt::signal(&status) == Some(libc::SIGKILL)
}

/// Changes a file's owner to the unprivileged user.
pub fn give_to_nobody(path: &Path) -> io::Result<()> {
    std::os::unix::fs::chown(path, Some(NOBODY), Some(NOBODY))
}

pub fn symlink(target: &Path, link: &Path) {
    std::os::unix::fs::symlink(target, link).unwrap();
}

pub fn make_fifo(path: &Path) {
    assert!(std::process::Command::new("mkfifo").arg(path).status().unwrap().success());
}

/// Creates a socket file, which remains after the socket is closed.
pub fn make_socket(path: &Path) {
    std::os::unix::net::UnixListener::bind(path).unwrap();
}

pub fn set_mode(path: &Path, mode: u32) {
    std::fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(mode)).unwrap();
}

/// Sets the umask of this process and its future children.
///
/// # Panics
/// If the test has not used [`alone`](super::alone) to get a process of its own.
pub fn set_umask(mask: libc::mode_t) {
    assert!(super::is_alone(), "a test that sets the umask calls `alone` first");
    // SAFETY: changes an attribute of this process, but nothing in its memory.
    unsafe { libc::umask(mask) };
}

/// Closes standard input, output and error of this process, which must be a forked child.
pub fn close_standard_descriptors() {
    for descriptor in 0..3 {
        // SAFETY: the harness uses these descriptors only in the parent. In the child, only the
        // test's own output does.
        assert_eq!(unsafe { libc::close(descriptor) }, 0);
    }
}

/// Writes to a descriptor, open or not, as `printf` does.
pub fn print_to(descriptor: i32, bytes: &[u8]) {
    // SAFETY: the OS only reads the bytes.
    let _printed = unsafe { libc::write(descriptor, bytes.as_ptr().cast(), bytes.len()) };
}

/// Takes an `flock`; returns whether it was free.
pub fn flock(file: &std::fs::File) -> bool {
    rustix::fs::flock(file, rustix::fs::FlockOperation::NonBlockingLockExclusive).is_ok()
}

pub fn unlock(file: &std::fs::File) {
    rustix::fs::flock(file, rustix::fs::FlockOperation::Unlock).unwrap();
}

pub fn descriptor_of(file: &std::fs::File) -> i32 {
    std::os::fd::AsRawFd::as_raw_fd(file)
}
