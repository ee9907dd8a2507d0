//! Classification of OS error codes that have a hint but no [`std::io::ErrorKind`] of their own.

/// The cause of a failed system call.
#[allow(dead_code)] // each platform reports only some of them
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The process has too many files open.
    ProcessFileLimit,
    /// The system-wide limit on open files is reached.
    SystemFileLimit,
    NoLocks,
    DeviceFailed,
    Unsupported,
    /// Another program has the file open and does not share it.
    SharingViolation,
}

impl Cause {
    #[cfg(unix)]
    pub(super) fn of(number: i32) -> Option<Cause> {
        match number {
            libc::EMFILE => Some(Cause::ProcessFileLimit),
            libc::ENFILE => Some(Cause::SystemFileLimit),
            libc::ENOLCK => Some(Cause::NoLocks),
            libc::EIO => Some(Cause::DeviceFailed),
            libc::EINVAL | libc::ENOTSUP => Some(Cause::Unsupported),
            _ => None,
        }
    }

    #[cfg(windows)]
    pub(super) fn of(number: i32) -> Option<Cause> {
        const INVALID_FUNCTION: i32 = 1;
        const CRC: i32 = 23;
        const SHARING_VIOLATION: i32 = 32;
        const NOT_SUPPORTED: i32 = 50;
        const IO_DEVICE: i32 = 1117;
        match number {
            CRC | IO_DEVICE => Some(Cause::DeviceFailed),
            INVALID_FUNCTION | NOT_SUPPORTED => Some(Cause::Unsupported),
            SHARING_VIOLATION => Some(Cause::SharingViolation),
            _ => None,
        }
    }
}

impl super::Error {
    /// Whether a file could not be opened because the process or the system has too many open.
    pub(crate) fn is_file_limit(error: &std::io::Error) -> bool {
        let cause = error.raw_os_error().and_then(Cause::of);
        matches!(cause, Some(Cause::ProcessFileLimit | Cause::SystemFileLimit))
    }
}

/// Whether a call has failed for lack of disk space, a quota, file descriptors, memory or threads.
/// The same call may succeed later.
#[must_use]
pub fn is_shortage(error: &std::io::Error) -> bool {
    use std::io::ErrorKind::{OutOfMemory, QuotaExceeded, StorageFull, WouldBlock};
    // A thread that cannot be started reports `EAGAIN`, which is `WouldBlock`.
    matches!(error.kind(), StorageFull | QuotaExceeded | OutOfMemory | WouldBlock)
        || super::Error::is_file_limit(error)
}
