//! Opens file descriptors, making sure that none of them is 0, 1 or 2.
//!
//! The OS hands out the lowest free descriptor. If stdin, stdout or stderr is closed, a log file
//! would get that number, and anything that the process prints would be written into the log. (The
//! Rust runtime opens all three at startup, so a Rust program is safe until it closes them.)

use std::os::fd::{AsFd, AsRawFd as _, IntoRawFd as _, OwnedFd};

use rustix::fs::{CWD, Dir, Mode, OFlags, openat};
use rustix::io::{Errno, fcntl_getfd, retry_on_intr};
use rustix::path::Arg;
use rustix::stdio::{stderr, stdin, stdout};

/// The highest standard descriptor.
const STANDARD_ERROR: i32 = 2;

/// Opens `path` relative to `directory`. The descriptor is above 2 and close-on-exec.
pub(super) fn open_at(
    directory: impl AsFd,
    path: impl Arg + Copy,
    flags: OFlags,
    mode: Mode,
) -> Result<OwnedFd, Errno> {
    occupy_standard_ones()?;
    retry_on_intr(|| openat(&directory, path, flags | OFlags::CLOEXEC, mode))
}

/// Reopens a directory, to get a descriptor with its own position and locks.
pub(super) fn open_again(directory: impl AsFd) -> Result<OwnedFd, Errno> {
    open_at(directory, ".", OFlags::RDONLY | OFlags::DIRECTORY, Mode::empty())
}

/// Reads a directory's entries from the beginning.
pub(super) fn entries_of(directory: impl AsFd) -> Result<Dir, Errno> {
    Dir::new(open_again(directory)?)
}

/// Permanently fills each closed standard descriptor with a directory, on which reads and writes
/// fail as they do on a closed one. Opening the file first and moving its descriptor afterwards
/// would be racy: another thread may print in between.
fn occupy_standard_ones() -> Result<(), Errno> {
    let is_closed = |fd| fcntl_getfd(fd) == Err(Errno::BADF);
    if ![stdin(), stdout(), stderr()].into_iter().any(is_closed) {
        return Ok(());
    }
    loop {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let fd = retry_on_intr(|| openat(CWD, "/", flags, Mode::empty()))?;
        if fd.as_raw_fd() > STANDARD_ERROR {
            return Ok(());
        }
        let _stays_open = fd.into_raw_fd();
    }
}
