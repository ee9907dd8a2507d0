//! A named directory lock that survives the removal or replacement of its lock file.
//!
//! ```text
//!  the file   flock   excludes all who open the same file, even old builds and other NFS clients
//!  directory  a byte  excludes those who open a new lock file after the old one was removed
//! ```
//!
//! An empty file called `lock` looks like a leftover, so people and scripts remove it. The
//! directory cannot be swapped like that: every process that opens it, by any path, locks the same
//! byte range. The byte is derived from the lock's name, so different names are independent. An
//! `flock` on the directory would conflict with services that are started with
//! `flock DIRECTORY COMMAND`.
//!
//! FreeBSD has no suitable byte locks, so only the file is locked there.
//!
//! The OS releases both locks when the last descriptor closes, so a killed process leaves no stale
//! lock. A running process releases them explicitly, because a child that has not yet called `exec`
//! may share the descriptors.

use std::fs::File;
use std::io;

use crate::io::Lock;
use crate::io::process::{NotInherited, lacks_range_locks};

/// A lock on a directory: an `flock` on the lock file, and a lock on one byte of the directory.
#[derive(Debug)]
pub(super) struct DirectoryLock {
    file: NotInherited,
    directory: NotInherited,
    byte: i32,
}

impl DirectoryLock {
    /// Takes the lock. `file` opens the lock file, and `directory` opens a private descriptor of
    /// the directory.
    pub(super) fn take(
        name: &str,
        file: impl Fn() -> io::Result<File>,
        directory: impl Fn() -> io::Result<File>,
    ) -> io::Result<Box<dyn Lock>> {
        let file = NotInherited::open(file)?;
        let directory = NotInherited::open(directory)?;
        // The offset must be positive, even on platforms where it has 32 bits.
        let byte = (crc32fast::hash(name.as_bytes()) >> 1).cast_signed();
        let lock = DirectoryLock { file, directory, byte };
        if lock.lock_file()? && lock.lock_directory()? {
            Ok(Box::new(lock))
        } else {
            Err(io::ErrorKind::WouldBlock.into())
        }
    }

    fn lock_file(&self) -> io::Result<bool> {
        let file = self.file.file().ok_or(io::ErrorKind::Other)?;
        // Call through the trait, because the standard library has a method of the same name.
        match uninterrupted(|| fs2::FileExt::try_lock_exclusive(file)) {
            Ok(()) => Ok(true),
            Err(e) if e.raw_os_error() == fs2::lock_contended_error().raw_os_error() => Ok(false),
            Err(e) => Err(e),
        }
    }

    fn lock_directory(&self) -> io::Result<bool> {
        match self.directory.lock_byte(self.byte) {
            Err(e) if lacks_range_locks(&e) => Ok(true),
            locked => locked,
        }
    }
}

impl Lock for DirectoryLock {
    fn release(&mut self) -> io::Result<()> {
        let Some(file) = self.file.file() else { return Ok(()) };
        // This fails where byte locks are unsupported, and then there is nothing to release.
        drop(self.directory.unlock_byte(self.byte));
        uninterrupted(|| fs2::FileExt::unlock(file))
    }
}

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        // Closing the last descriptors, which comes next, releases the locks even if this call
        // fails.
        drop(self.release());
    }
}

/// Retries `call` on `EINTR`.
fn uninterrupted(mut call: impl FnMut() -> io::Result<()>) -> io::Result<()> {
    loop {
        match call() {
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            done => return done,
        }
    }
}
