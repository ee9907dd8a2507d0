//! Translation of Linux error numbers, so that an injected fault means the same on every platform.

use std::io;

/// Input or output failed.
pub(super) const EIO: i32 = 5;
/// The call was interrupted by a signal.
const EINTR: i32 = 4;

/// The error that has this number on Linux.
pub(super) fn error(number: i32) -> io::Error {
    // Windows calls are never interrupted, so Windows has no error code for `EINTR`.
    if cfg!(windows) && number == EINTR {
        return io::ErrorKind::Interrupted.into();
    }
    let here = ELSEWHERE.iter().find(|(linux, _)| *linux == number);
    io::Error::from_raw_os_error(here.map_or(number, |(_, here)| *here))
}

/// Linux error numbers that differ on this platform, each with its local equivalent.
#[cfg(target_os = "linux")]
const ELSEWHERE: &[(i32, i32)] = &[];

#[cfg(all(unix, not(target_os = "linux")))]
const ELSEWHERE: &[(i32, i32)] = &[
    (11, libc::EAGAIN),
    (35, libc::EDEADLK),
    (36, libc::ENAMETOOLONG),
    (37, libc::ENOLCK),
    (38, libc::ENOSYS),
    (39, libc::ENOTEMPTY),
    (40, libc::ELOOP),
    (95, libc::EOPNOTSUPP),
    (116, libc::ESTALE),
    (122, libc::EDQUOT),
];

#[cfg(windows)]
const ELSEWHERE: &[(i32, i32)] = &[
    (1, 5),      // EPERM: ERROR_ACCESS_DENIED
    (5, 1117),   // EIO: ERROR_IO_DEVICE
    (12, 8),     // ENOMEM: ERROR_NOT_ENOUGH_MEMORY
    (13, 5),     // EACCES: ERROR_ACCESS_DENIED
    (17, 183),   // EEXIST: ERROR_ALREADY_EXISTS
    (22, 1),     // EINVAL: ERROR_INVALID_FUNCTION
    (24, 4),     // EMFILE: ERROR_TOO_MANY_OPEN_FILES
    (27, 223),   // EFBIG: ERROR_FILE_TOO_LARGE
    (28, 112),   // ENOSPC: ERROR_DISK_FULL
    (30, 19),    // EROFS: ERROR_WRITE_PROTECT
    (122, 1295), // EDQUOT: ERROR_DISK_QUOTA_EXCEEDED
];
