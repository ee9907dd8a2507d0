//! A lock on a name in a directory, which lasts whatever becomes of the file with that name.
//!
//! ```text
//!  the file   flock   excludes everybody who opens the same file, also earlier releases, and other machines on NFS
//!  directory  a byte  excludes everybody who finds another file there, because the first one was removed or replaced
//! ```
//!
//! An empty file called `lock` looks like a leftover, and is removed by people and by scripts. The directory stays the same
//! one: whoever opens it, by whatever path, gets the same bytes to lock. Which byte follows from the name, so the
//! names in a directory are independent. An `flock` on the directory would be in the way of those who start a service with
//! `flock DIRECTORY COMMAND`.
//!
//! The system drops both with the last descriptor, so a killed process leaves none behind. A living process releases
//! them explicitly, because a child about to call `exec` may have the descriptors too.

use std::fs::File;
use std::io;

use rustix::io::Errno;

use crate::io::Lock;
use crate::io::process::NotInherited;
use crate::util::mutant::mutant;

/// See the module's documentation.
#[derive(Debug)]
pub(super) struct DirectoryLock {
    file: NotInherited,
    directory: NotInherited,
    byte: i32,
}

impl DirectoryLock {
    /// Takes the lock. `file` opens what has the name, and `directory` makes a descriptor that nothing else uses.
    pub(super) fn take(
        name: &str,
        file: impl Fn() -> io::Result<File>,
        directory: impl Fn() -> io::Result<File>,
    ) -> io::Result<Box<dyn Lock>> {
        let (file, directory) = (NotInherited::open(file)?, NotInherited::open(directory)?);
        // An offset must be positive, also where it has 32 bits.
        let byte = (crc32fast::hash(name.as_bytes()) >> 1).cast_signed();
        let lock = DirectoryLock { file, directory, byte };
        if lock.lock_file()? && mutant!(lock.lock_directory()?, LockedFile => true) {
            Ok(Box::new(lock))
        } else {
            Err(io::ErrorKind::WouldBlock.into())
        }
    }

    fn lock_file(&self) -> io::Result<bool> {
        let file = self.file.file().ok_or(io::ErrorKind::Other)?;
        // The trait is named, because the standard library has a method of the same name.
        match uninterrupted(|| fs2::FileExt::try_lock_exclusive(file)) {
            Ok(()) => Ok(true),
            Err(e) if e.raw_os_error() == fs2::lock_contended_error().raw_os_error() => Ok(false),
            Err(e) => Err(e),
        }
    }

    fn lock_directory(&self) -> io::Result<bool> {
        // This system or file system has no such locks. On macOS, the second and the third are different numbers.
        let none = [Errno::INVAL, Errno::OPNOTSUPP, Errno::NOTSUP, Errno::NOSYS];
        match self.directory.lock_byte(self.byte) {
            Err(e) if Errno::from_io_error(&e).is_some_and(|e| none.contains(&e)) => Ok(true),
            locked => locked,
        }
    }
}

impl Lock for DirectoryLock {
    fn release(&mut self) -> io::Result<()> {
        let Some(file) = self.file.file() else { return Ok(()) };
        // Where there is no such lock, there is none to release.
        drop(self.directory.unlock_byte(self.byte));
        uninterrupted(|| fs2::FileExt::unlock(file))
    }
}

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        // Closing the last descriptors, which comes next, has the same effect.
        drop(self.release());
    }
}

/// Makes a call again that a signal interrupted.
fn uninterrupted(mut call: impl FnMut() -> io::Result<()>) -> io::Result<()> {
    loop {
        match call() {
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            done => return done,
        }
    }
}
