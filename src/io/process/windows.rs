//! Fork detection on Windows, which is a no-op. Windows has no `fork`, and a new process inherits
//! only handles that are marked for it, so a log's handle is only ever used by the process that
//! opened it.

/// Identifies a process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Process;

impl Process {
    /// The current process.
    #[must_use]
    pub(crate) fn current() -> Self {
        Process
    }

    /// Whether this is the current process.
    #[inline]
    #[must_use]
    pub(crate) fn is_current(self) -> bool {
        true
    }
}

/// Windows has no practical limit on open files.
pub(crate) fn open_file_limit() -> usize {
    usize::MAX
}
