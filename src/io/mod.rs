//! The file system abstraction: the [`Disk`] and [`File`] traits and their implementations.
//!
//! All I/O that affects durability goes through two small traits: [`Disk`], a directory, and
//! [`File`], a file in it. [`RealDisk`] maps them to system calls. The feature `sim` adds a
//! simulated disk that can produce every state that a crash may leave.
//!
//! The log assumes only the weakest reading of POSIX:
//!
//! * bytes passed to [`File::write_at`] are durable when a later [`File::sync_data`] of that file
//!   has returned `Ok`; until then any subset of their sectors may survive a crash;
//! * a file's size is durable after [`File::sync_all`] (`sync_data` covers it where it is needed to
//!   read the bytes);
//! * a name that was created, renamed or removed is durable when a later [`Disk::sync`] of its
//!   directory has returned `Ok`;
//! * a failed sync says nothing about what is on the device, and neither does retrying it.
//!
//! This module is independent of the on-disk format.

pub(crate) mod file_cache;
mod journal_probe;
pub(crate) mod mapping;
pub(crate) mod patched;
pub(crate) mod pin;
pub(crate) mod process;
pub(crate) mod read_only;
mod real;
#[cfg(feature = "encryption")]
pub(crate) mod secret_file;
#[cfg(any(test, feature = "sim"))]
pub mod sim;
mod standby;
pub(crate) mod uncached;

use std::any::Any;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::{Error, SYNC_NAMES};
use crate::util::size_conversions::at_most;
pub use journal_probe::{Unprobed, disable_journal_probe};
pub use process::Opener;
#[cfg(any(feature = "raft", feature = "encryption"))]
pub(crate) use process::Process;
pub use real::leads_to;
pub use real::{RealDisk, create_directory, is_shared_with_group, open_directory};
pub(crate) use real::{make_directory, sync_tree};
#[doc(hidden)]
pub use standby::pair::{Failover, Pair};
#[doc(hidden)]
pub use standby::timeout::Timeouts;
#[cfg(all(test, shuttle))]
pub(crate) use standby::timeout::{TimedCalls, UrgencyCheck};
pub(crate) use standby::timeout::{Urgent, extend_timeouts, reset_timeouts};
pub(crate) use standby::watchdog::{Watchdog, Watched};
pub(crate) use standby::{dirs::Dirs, pair::Side, pair::StandbyDir};

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Reading only; works on read-only media.
    Read,
    /// Reading and writing.
    ReadWrite,
}

/// A directory: creates, opens, renames and removes files, and syncs its entries.
///
/// Names are single path components. Implementations are shared between threads.
///
/// # Requirements for implementations
///
/// * All calls apply to the directory that was opened, even if its path leads elsewhere by now.
/// * A call interrupted by a signal is retried. The log treats [`io::ErrorKind::Interrupted`] as a
///   failure, except from [`File::read_at`] and [`File::write_at`], which it retries itself.
/// * [`Disk::open`] refuses anything that is not a regular file; it neither follows a symbolic link
///   nor blocks on a FIFO or a device.
pub trait Disk: fmt::Debug + Send + Sync + 'static {
    /// The directory's absolute path at the time it was opened, for messages.
    fn path(&self) -> &Path;

    /// The path of the file `name`, for messages.
    fn path_of(&self, name: &str) -> PathBuf {
        self.path().join(name)
    }

    /// Lets the log downcast to the concrete type.
    #[doc(hidden)]
    fn as_any(&self) -> Option<&dyn Any> {
        None
    }

    /// Creates a new, empty file, open for reading and writing.
    ///
    /// # Errors
    /// [`io::ErrorKind::AlreadyExists`] when the file exists; any other OS error.
    fn create(&self, name: &str) -> io::Result<Arc<dyn File>>;

    /// Opens an existing file.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`] when it does not exist; [`io::ErrorKind::IsADirectory`] and
    /// [`io::ErrorKind::InvalidInput`] when it is not a regular file; any OS error.
    fn open(&self, name: &str, access: Access) -> io::Result<Arc<dyn File>>;

    /// Renames a file, atomically replacing a file that has the new name. When a corrupt log is set
    /// aside, both names may begin with subdirectories, as in `snapshots/name`.
    ///
    /// # Errors
    /// Any OS error.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes (unlinks) a file.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`] when it does not exist; any OS error.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// The names of the files in this directory, in no particular order, without subdirectories.
    ///
    /// # Errors
    /// Any OS error.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Syncs the directory, which makes all earlier creations, renames and removals in it durable.
    ///
    /// # Errors
    /// Any OS error; after an error the state is unknown.
    fn sync(&self) -> io::Result<()>;

    /// Syncs the ancestors of this directory, so that its own path is durable. Called when a log is
    /// created here. The default implementation does nothing.
    ///
    /// # Errors
    /// Any OS error.
    fn sync_path(&self) -> io::Result<()> {
        Ok(())
    }

    /// A shortcut for [`Disk::sync`] and [`Disk::sync_path`], after a file was created here and
    /// synced with [`File::sync_all`]. Returns `true` if that file's whole path is now durable, and
    /// `false` if the caller must make those two calls.
    ///
    /// # Errors
    /// Any OS error.
    #[doc(hidden)]
    fn sync_path_of_new_file(&self) -> io::Result<bool> {
        Ok(false)
    }

    /// Opens the subdirectory `name`. If it is missing, creates it and syncs this directory.
    ///
    /// # Errors
    /// Any OS error.
    fn subdir(&self, name: &str) -> io::Result<Arc<dyn Disk>>;

    /// Like [`Disk::subdir`], but a new subdirectory may be durable only after the next
    /// [`Disk::sync`].
    ///
    /// # Errors
    /// Any OS error.
    #[doc(hidden)]
    fn subdir_unsynced(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        self.subdir(name)
    }

    /// Opens the existing subdirectory `name`.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`] when it does not exist; any OS error.
    fn open_dir(&self, name: &str) -> io::Result<Arc<dyn Disk>>;

    /// Takes the exclusive lock `name`. The lock is released when the returned value is dropped or
    /// the process that took it exits, even if other processes inherited a descriptor. Removing,
    /// renaming or replacing a file with this name does not release it.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] when it is already held; any OS error.
    fn lock(&self, name: &str) -> io::Result<Box<dyn Lock>>;

    /// Bytes that this process may still allocate on the file system.
    ///
    /// # Errors
    /// Any OS error.
    fn free_space(&self) -> io::Result<u64>;

    /// The free bytes beyond [`Disk::free_space`] that the file system reserves for root, if this
    /// process may allocate them. They are an upper bound.
    #[doc(hidden)]
    fn privileged_space(&self) -> u64 {
        0
    }

    /// The size of the file system in bytes, if it is known.
    #[doc(hidden)]
    fn volume_size(&self) -> Option<u64> {
        None
    }
}

/// A held lock. Dropping it releases it, in the process that took it.
pub trait Lock: fmt::Debug + Send + Sync {
    /// Releases the lock now. Does nothing in a process that did not take it.
    ///
    /// # Errors
    /// Any OS error. The lock is then released when the process exits, at the latest.
    fn release(&mut self) -> io::Result<()>;
}

/// The result of [`File::allocate`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Allocated {
    /// The space is reserved: the first write of each byte cannot fail because the disk is full,
    /// and if the file is written in place ([`File::write_in_place`]), no later one can.
    Reserved,
    /// The file has the size, but this file system cannot reserve space.
    SizeOnly,
}

/// An open file, with positional reads and writes.
pub trait File: fmt::Debug + Send + Sync + 'static {
    /// Reads up to `buf.len()` bytes at `offset`, and returns how many. Short reads are allowed.
    ///
    /// # Errors
    /// Any OS error. `EIO` is an error, never the end of the file.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Writes up to `buf.len()` bytes at `offset`; returns how many.
    ///
    /// # Errors
    /// Any OS error.
    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize>;

    /// Makes written bytes, and the size needed to read them, durable (`fdatasync`).
    ///
    /// # Errors
    /// Any OS error. After an error, the state of previously written data is unknown.
    fn sync_data(&self) -> io::Result<()>;

    /// Makes bytes and all metadata durable (`fsync`).
    ///
    /// # Errors
    /// As [`File::sync_data`].
    fn sync_all(&self) -> io::Result<()>;

    /// The file's size in bytes.
    ///
    /// # Errors
    /// Any OS error.
    fn len(&self) -> io::Result<u64>;

    /// Whether the file is empty.
    ///
    /// # Errors
    /// As [`File::len`].
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Truncates the file or extends it with zeros.
    ///
    /// # Errors
    /// Any OS error.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Reserves space for the first `len` bytes, if the file system can, and extends the file to at
    /// least that size.
    ///
    /// # Errors
    /// [`io::ErrorKind::StorageFull`] when there is not enough space; any other OS error. It is not
    /// an error if the file system cannot reserve space.
    fn allocate(&self, len: u64) -> io::Result<Allocated>;

    /// Disables copy-on-write for this file, which must be empty, so that overwrites need no new
    /// disk space. Returns whether the file is now overwritten in place. For a non-empty file it
    /// only reports the current state.
    ///
    /// Most file systems always overwrite in place, which the default implementation assumes.
    /// Copy-on-write file systems do so only for files that were flagged while empty (btrfs), or
    /// never.
    ///
    /// # Errors
    /// Any OS error.
    fn write_in_place(&self) -> io::Result<bool> {
        Ok(true)
    }

    /// Announces that every byte of the file has been written and synced, so that later writes
    /// within its length only overwrite.
    #[doc(hidden)]
    fn mark_filled(&self) {}

    /// Set if a sync of this file may not notice that it has failed, unless it only overwrites.
    #[doc(hidden)]
    fn unprobed(&self) -> Option<Unprobed> {
        None
    }

    /// Set if calls on this file can have a timeout, so that the log can abandon a stalled call.
    #[doc(hidden)]
    fn timeouts(&self) -> Option<Timeouts> {
        None
    }

    /// The operating system's file, if it can be mapped into memory. If this hides a real file,
    /// [`Disk::path`] must lead to it: the log looks there for bytes that an earlier owner still
    /// has mapped, and that it must not overwrite.
    fn as_std(&self) -> Option<&std::fs::File>;

    /// An id that is unique among the files of the volume, for implementations whose
    /// [`File::as_std`] returns `None`. The log uses it to detect that one of its files was
    /// replaced.
    ///
    /// # Errors
    /// Any OS error.
    fn identity(&self) -> io::Result<Option<u64>> {
        Ok(None)
    }
}

/// Syncs a directory.
///
/// # Errors
/// [`Error::Io`].
#[doc(hidden)]
pub fn sync_names(disk: &dyn Disk) -> crate::error::Result<()> {
    disk.sync().map_err(Error::at(SYNC_NAMES, disk.path()))
}

/// The names of the files in a directory, in ascending order.
pub(crate) fn names(disk: &dyn Disk) -> crate::error::Result<Vec<String>> {
    let mut names = disk.list().map_err(Error::at("list", disk.path()))?;
    names.sort();
    Ok(names)
}

/// Creates a file that will be overwritten, with copy-on-write disabled. Overwrites can still hit a
/// full disk: some file systems always copy on write, and all do for extents shared with a reflink
/// copy.
pub(crate) fn create_in_place(disk: &dyn Disk, name: &str) -> io::Result<Arc<dyn File>> {
    let file = disk.create(name)?;
    // The file is usable even if copy-on-write cannot be disabled.
    drop(file.write_in_place());
    Ok(file)
}

/// The result of [`reuse_in_place`].
pub(crate) struct ReusedFile {
    pub(crate) file: Arc<dyn File>,
    /// Whether it is the existing file, with its old bytes.
    pub(crate) was_kept: bool,
}

/// Opens an existing file for overwriting. If the file is copy-on-write, it is removed and
/// recreated, which frees its space for the new content. So is a file that any process still has
/// mapped, whose bytes must not change.
pub(crate) fn reuse_in_place(disk: &dyn Disk, name: &str) -> io::Result<ReusedFile> {
    let file = disk.open(name, Access::ReadWrite)?;
    if !pin::is_pinned_from(&*file, &disk.path_of(name), 0) && file.write_in_place()? {
        return Ok(ReusedFile { file, was_kept: true });
    }
    drop(file);
    disk.remove(name)?;
    Ok(ReusedFile { file: create_in_place(disk, name)?, was_kept: false })
}

/// Reads exactly `buf.len()` bytes at `offset`, continuing after short and interrupted reads.
///
/// # Errors
/// [`io::ErrorKind::UnexpectedEof`] when the file ends first; any OS error.
#[doc(hidden)]
pub fn read_exact_at(file: &dyn File, buf: &mut [u8], offset: u64) -> io::Result<()> {
    let got = read_full_at(file, buf, offset)?;
    if got == buf.len() { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}

/// Reads until `buf` is full or the file ends, continuing after short and interrupted reads;
/// returns the number of bytes.
///
/// # Errors
/// Any OS error.
#[doc(hidden)]
pub fn read_full_at(file: &dyn File, buf: &mut [u8], offset: u64) -> io::Result<usize> {
    let mut done = 0;
    while let Some(rest) = buf.get_mut(done..).filter(|rest| !rest.is_empty()) {
        match file.read_at(rest, offset + done as u64) {
            Ok(0) => break,
            Ok(n) if n > rest.len() => return Err(too_much()),
            Ok(n) => done += n,
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(done)
}

/// The error for a [`File`] implementation that reports more bytes than were requested.
fn too_much() -> io::Error {
    io::Error::other("the file reported more bytes read or written than requested")
}

/// Writes all of `buf` at `offset`, continuing after short and interrupted writes.
///
/// # Errors
/// [`io::ErrorKind::WriteZero`] when the OS accepts no more bytes; any OS error.
#[doc(hidden)]
pub fn write_all_at(file: &dyn File, buf: &[u8], offset: u64) -> io::Result<()> {
    let mut done = 0;
    while let Some(rest) = buf.get(done..).filter(|rest| !rest.is_empty()) {
        match file.write_at(rest, offset + done as u64) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(n) if n > rest.len() => return Err(too_much()),
            Ok(n) => done += n,
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(())
}

/// Gives the file `name` the contents `bytes` atomically, by way of the file `temporary`. The
/// change is durable once the caller has synced the directory.
///
/// # Errors
/// Any OS error.
#[doc(hidden)]
pub fn replace_file(disk: &dyn Disk, temporary: &str, name: &str, bytes: &[u8]) -> io::Result<()> {
    // An interrupted call may have left the temporary file behind.
    match disk.remove(temporary) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
        _ => {}
    }
    let file = disk.create(temporary)?;
    write_all_at(&*file, bytes, 0)?;
    file.sync_all()?;
    drop(file);
    disk.rename(temporary, name)
}

/// Size of a single read or write in large transfers.
pub(crate) const PIECE: usize = 1 << 20;

/// Copies the first `len` bytes of one file to another, in chunks.
///
/// # Errors
/// [`io::ErrorKind::UnexpectedEof`] when the source ends first; any OS error.
#[doc(hidden)]
pub fn copy_first(from: &dyn File, to: &dyn File, len: u64) -> io::Result<()> {
    copy_changed(from, to, len, |_, _| {})
}

/// Like [`copy_first`], but passes each chunk and its offset to `change` before writing it.
pub(crate) fn copy_changed(
    from: &dyn File,
    to: &dyn File,
    len: u64,
    change: impl Fn(u64, &mut [u8]),
) -> io::Result<()> {
    let mut buffer = vec![0; at_most(PIECE, len)];
    let mut at = 0;
    while at < len {
        let most = at_most(buffer.len(), len - at);
        let (piece, _) = buffer.split_at_mut(most);
        read_exact_at(from, piece, at)?;
        change(at, piece);
        write_all_at(to, piece, at)?;
        at += piece.len() as u64;
    }
    Ok(())
}
