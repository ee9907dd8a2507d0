//! Fork detection: [`Opener`] records the process that opened a log.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::path::Path;
use std::sync::Arc;

use crate::error::{Error, Result};
#[cfg(target_os = "linux")]
pub(super) use unix::Extent;
#[cfg(unix)]
pub(crate) use unix::Process;
#[cfg(unix)]
pub(super) use unix::{
    NotInherited, RangeLock, is_range_locked, lacks_range_locks, open_file_limit, set_range_lock,
};
#[cfg(windows)]
pub(crate) use windows::Process;
#[cfg(windows)]
pub(super) use windows::open_file_limit;

/// The process that opened a log.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct Opener {
    dir: Arc<Path>,
    process: Process,
}

impl Opener {
    /// The current process, as the opener of the log in `dir`.
    pub(crate) fn of(dir: &Path) -> Self {
        Opener { dir: dir.into(), process: Process::current() }
    }

    /// The log's directory.
    #[must_use]
    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Whether the current process opened the log.
    #[inline]
    #[must_use]
    pub fn is_here(&self) -> bool {
        self.process.is_current()
    }

    /// Refuses the use of a handle in another process. Must be called before a lock is taken: a
    /// thread that held the lock at the time of the fork does not exist in the child, and will
    /// never release it.
    ///
    /// # Errors
    /// [`Error::OtherProcess`].
    #[inline]
    pub(crate) fn check(&self) -> Result<()> {
        if self.is_here() { Ok(()) } else { Err(self.other_process()) }
    }

    #[cold]
    fn other_process(&self) -> Error {
        Error::OtherProcess { dir: self.dir.to_path_buf() }
    }
}
