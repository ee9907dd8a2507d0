//! [`RealDisk`] for Linux, macOS and other Unix systems.
//!
//! A handle refers to the directory that was opened. Every name is resolved relative to its
//! descriptor (`openat(2)` and similar), so neither `chdir` nor renaming, replacing or mounting
//! over the path redirects a call. If a name that the log uses is not a regular file (a symbolic
//! link, a FIFO, a socket), opening it fails without following it or blocking.
//!
//! Files are private (`modes`) and never get a standard descriptor (`avoid_stdio_fds`), files
//! created by root get the owner of the existing files (`owner`), and removing a lock file does not
//! release the lock (`lock`).
//!
//! Calls are retried on `EINTR`. A handle belongs to the process that opened it, and refuses
//! modifications in a forked child.

mod ancestors;
mod avoid_stdio_fds;
mod ext4;
mod lock;
mod modes;
mod owner;
mod space;

use std::fs;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use avoid_stdio_fds::{entries_of, open_again, open_at};
use ext4::{Ext4File, JournalProbe};
use lock::DirectoryLock;
use modes::{Modes, set_mode};
use owner::FilesOwner;
use rustix::fs::{AtFlags, CWD, FileType, Mode, OFlags};
use rustix::io::{Errno, retry_on_intr};

use crate::io::process::Process;
use crate::io::{Access, Allocated, Disk, File, Lock};

/// A directory of the operating system.
#[derive(Debug)]
pub struct RealDisk {
    /// Absolute path at the time the directory was opened; for messages.
    path: PathBuf,
    handle: Arc<OwnedFd>,
    process: Process,
    owner: Arc<FilesOwner>,
    probe: Option<Arc<JournalProbe>>,
    /// The number of nearest ancestors that were synced when this directory was created.
    synced_ancestors: usize,
}

/// Open flags that prevent following a link, or blocking on a FIFO or a device.
const CAREFUL: OFlags = OFlags::NOFOLLOW.union(OFlags::NONBLOCK);

impl RealDisk {
    /// Opens an existing directory.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`], [`io::ErrorKind::NotADirectory`], or any other OS error.
    pub fn open(path: &Path) -> io::Result<Self> {
        let handle = open_at(CWD, path, OFlags::RDONLY | OFlags::DIRECTORY, Mode::empty())?;
        let handle = Arc::new(handle);
        let owner = FilesOwner::of(Arc::clone(&handle));
        let probe = JournalProbe::of(&handle);
        let path = std::path::absolute(path)?;
        let process = Process::current();
        Ok(RealDisk { path, handle, process, owner, probe, synced_ancestors: 0 })
    }

    /// Notes that the `count` nearest ancestors were synced after this directory was created.
    pub(super) fn with_synced_ancestors(self, count: usize) -> Self {
        RealDisk { synced_ancestors: count, ..self }
    }

    pub(super) fn is_shared_with_group(&self) -> bool {
        Modes::within(&self.handle).is_ok_and(|modes| modes.directory.intersects(Mode::RWXG))
    }

    fn wrap(&self, file: fs::File, access: Access) -> Arc<dyn File> {
        let file = RealFile { file, process: self.process };
        match &self.probe {
            Some(probe) if access == Access::ReadWrite => Arc::new(Ext4File::new(file, Arc::clone(probe))),
            _ => Arc::new(file),
        }
    }

    /// Opens a regular file for writing, and gives it its mode. An existing file gets it too: a
    /// recycled segment may come from a release that let every user read it.
    fn open_to_write(&self, name: &str, flags: OFlags) -> io::Result<fs::File> {
        let mode = Modes::within(&self.handle)?.file;
        let file = self.open_file(name, flags | OFlags::RDWR, mode)?;
        set_mode(&file, mode);
        Ok(file)
    }

    /// Opens a file that must be a regular file.
    fn open_file(&self, name: &str, flags: OFlags, mode: Mode) -> io::Result<fs::File> {
        let file = match open_at(&self.handle, name, flags | CAREFUL, mode) {
            Ok(fd) => fs::File::from(fd),
            // A symbolic link, a FIFO without a reader, or a socket, which macOS does not support
            // opening. FreeBSD reports a link as `EMLINK`.
            Err(Errno::LOOP | Errno::MLINK | Errno::NXIO | Errno::OPNOTSUPP) => return Err(not_a_file()),
            Err(e) => return Err(e.into()),
        };
        match file.metadata()?.file_type() {
            kind if kind.is_file() => Ok(file),
            kind if kind.is_dir() => Err(io::ErrorKind::IsADirectory.into()),
            _ => Err(not_a_file()),
        }
    }

    /// Creates a file that must not exist yet.
    fn create_file(&self, name: &str) -> io::Result<fs::File> {
        let file = self.open_to_write(name, OFlags::CREATE | OFlags::EXCL)?;
        self.owner.give(&file);
        Ok(file)
    }

    fn open_or_create_file(&self, name: &str) -> io::Result<fs::File> {
        match self.open_to_write(name, OFlags::empty()) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => match self.create_file(name) {
                // Another process created it first.
                Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {
                    self.open_to_write(name, OFlags::empty())
                }
                made => made,
            },
            found => found,
        }
    }

    fn child(&self, name: &str) -> io::Result<RealDisk> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW;
        let handle = Arc::new(open_at(&self.handle, name, flags, Mode::empty())?);
        let owner = Arc::clone(&self.owner);
        let probe = JournalProbe::of(&handle);
        Ok(RealDisk {
            path: self.path.join(name),
            handle,
            process: self.process,
            owner,
            probe,
            synced_ancestors: 0,
        })
    }

    /// Opens a subdirectory, and returns whether it had to be created.
    fn open_or_create_child(&self, name: &str) -> io::Result<(RealDisk, bool)> {
        only_in(self.process)?;
        match create_directory_in(&self.handle, Path::new(name), &self.handle) {
            Ok(made) => {
                self.owner.give(made);
                Ok((self.child(name)?, true))
            }
            Err(Errno::EXIST) => Ok((self.child(name)?, false)),
            Err(e) => Err(e.into()),
        }
    }

    fn is_directory(&self, name: &std::ffi::CStr, kind: FileType) -> io::Result<bool> {
        if kind != FileType::Unknown {
            return Ok(kind == FileType::Directory);
        }
        match rustix::fs::statat(&self.handle, name, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(stat) => Ok(FileType::from_raw_mode(stat.st_mode) == FileType::Directory),
            // The entry was removed after it was listed; skip it like a directory.
            Err(Errno::NOENT) => Ok(true),
            Err(e) => Err(e.into()),
        }
    }
}

/// Creates the directory `name` in `parent`, with the mode of a subdirectory of `model`.
fn create_directory_in(parent: impl AsFd, name: &Path, model: &OwnedFd) -> Result<OwnedFd, Errno> {
    let mode = Modes::within(model)?.directory;
    retry_on_intr(|| rustix::fs::mkdirat(&parent, name, mode))?;
    let made = open_at(parent, name, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW, Mode::empty())?;
    set_mode(&made, mode);
    Ok(made)
}

/// See [`create_directory`](super::create_directory).
pub(super) fn create_directory(path: &Path, model: &Path) -> io::Result<()> {
    let model = open_at(CWD, model, OFlags::RDONLY | OFlags::DIRECTORY, Mode::empty())?;
    create_directory_in(CWD, path, &model)?;
    Ok(())
}

fn not_a_file() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, "not a regular file")
}

/// Whether two open files are the same file. Returns `true` if the OS cannot tell.
pub(crate) fn is_same_file(a: &dyn File, b: &dyn File) -> io::Result<bool> {
    let (Some(a), Some(b)) = (a.as_std(), b.as_std()) else { return Ok(true) };
    let a = a.metadata()?;
    let b = b.metadata()?;
    Ok((a.dev(), a.ino()) == (b.dev(), b.ino()))
}

/// Fails in a forked child. This is a backstop: the public handles check first.
#[inline]
fn only_in(process: Process) -> io::Result<()> {
    if process.is_current() { Ok(()) } else { Err(io::Error::other("opened by the parent of this process")) }
}

impl Disk for RealDisk {
    fn path(&self) -> &Path {
        &self.path
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn File>> {
        only_in(self.process)?;
        Ok(self.wrap(self.create_file(name)?, Access::ReadWrite))
    }

    fn open(&self, name: &str, access: Access) -> io::Result<Arc<dyn File>> {
        let file = match access {
            Access::Read => self.open_file(name, OFlags::RDONLY, Mode::empty())?,
            Access::ReadWrite => self.open_to_write(name, OFlags::empty())?,
        };
        Ok(self.wrap(file, access))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        only_in(self.process)?;
        Ok(retry_on_intr(|| rustix::fs::renameat(&self.handle, from, &self.handle, to))?)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        only_in(self.process)?;
        Ok(retry_on_intr(|| rustix::fs::unlinkat(&self.handle, name, AtFlags::empty()))?)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        let mut entries = entries_of(&self.handle)?;
        while let Some(entry) = entries.read() {
            let entry = match entry {
                Err(Errno::INTR) => continue,
                entry => entry?,
            };
            let name = entry.file_name();
            if matches!(name.to_bytes(), b"." | b"..") || self.is_directory(name, entry.file_type())? {
                continue;
            }
            // The log never creates names that are not UTF-8.
            if let Ok(name) = name.to_str() {
                names.push(name.to_owned());
            }
        }
        Ok(names)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(sync_directory(&self.handle)?)
    }

    fn sync_path(&self) -> io::Result<()> {
        ancestors::sync_above(&self.handle, 0..usize::MAX)
    }

    fn sync_path_of_new_file(&self) -> io::Result<bool> {
        let is_durable = ancestors::are_synced_with_new_file(&self.handle);
        if is_durable {
            ancestors::sync_above(&self.handle, self.synced_ancestors..ancestors::NEAREST)?;
        }
        Ok(is_durable)
    }

    fn subdir(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        let (child, is_new) = self.open_or_create_child(name)?;
        if is_new {
            self.sync()?;
        }
        Ok(Arc::new(child))
    }

    fn subdir_unsynced(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        Ok(Arc::new(self.open_or_create_child(name)?.0))
    }

    fn open_dir(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        Ok(Arc::new(self.child(name)?))
    }

    fn lock(&self, name: &str) -> io::Result<Box<dyn Lock>> {
        only_in(self.process)?;
        let directory = || Ok(open_again(&self.handle)?.into());
        DirectoryLock::take(name, || self.open_or_create_file(name), directory)
    }

    fn privileged_space(&self) -> u64 {
        match retry_on_intr(|| rustix::fs::fstatvfs(&self.handle)) {
            Ok(stat) if rustix::process::geteuid().is_root() => {
                stat.f_bfree.saturating_sub(stat.f_bavail).saturating_mul(stat.f_frsize)
            }
            _ => 0,
        }
    }

    fn volume_size(&self) -> Option<u64> {
        let stat = retry_on_intr(|| rustix::fs::fstatvfs(&self.handle)).ok()?;
        // A file system without a limit reports 0.
        Some(stat.f_blocks.saturating_mul(stat.f_frsize)).filter(|size| *size > 0)
    }

    fn free_space(&self) -> io::Result<u64> {
        let stat = retry_on_intr(|| rustix::fs::fstatvfs(&self.handle))?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }
}

/// Syncs a directory. macOS needs `F_FULLFSYNC`, because `fsync` leaves the entries in the drive's
/// cache.
fn sync_directory(directory: impl AsFd) -> Result<(), Errno> {
    #[cfg(target_vendor = "apple")]
    match retry_on_intr(|| rustix::fs::fcntl_fullfsync(&directory)) {
        Err(e) if lacks_full_fsync(e) => {}
        synced => return synced,
    }
    retry_on_intr(|| rustix::fs::fsync(&directory))
}

/// Whether `F_FULLFSYNC` failed because the file system does not have it, as on SMB shares. Nothing
/// was attempted then, so falling back to `fsync` cannot hide a write error, and `fsync` is the
/// strongest flush that such a file system offers.
fn lacks_full_fsync(e: Errno) -> bool {
    [Errno::NOTSUP, Errno::OPNOTSUPP, Errno::NOTTY].contains(&e)
}

/// Falls back to `fsync` if `synced` is the result of an `F_FULLFSYNC` (`was_full`) that the file
/// system does not support. The standard library syncs with `F_FULLFSYNC` on macOS.
fn or_plain_fsync(file: &fs::File, synced: io::Result<()>, was_full: bool) -> io::Result<()> {
    match synced {
        Err(e) if was_full && Errno::from_io_error(&e).is_some_and(lacks_full_fsync) => {
            Ok(retry_on_intr(|| rustix::fs::fsync(file))?)
        }
        synced => synced,
    }
}

#[derive(Debug)]
struct RealFile {
    file: fs::File,
    process: Process,
}

impl File for RealFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buf, offset)
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        only_in(self.process)?;
        self.file.write_at(buf, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        or_plain_fsync(&self.file, self.file.sync_data(), cfg!(target_vendor = "apple"))
    }

    fn sync_all(&self) -> io::Result<()> {
        or_plain_fsync(&self.file, self.file.sync_all(), cfg!(target_vendor = "apple"))
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        only_in(self.process)?;
        self.file.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<Allocated> {
        only_in(self.process)?;
        space::allocate(&self.file, len)
    }

    fn write_in_place(&self) -> io::Result<bool> {
        only_in(self.process)?;
        space::write_in_place(&self.file)
    }

    fn as_std(&self) -> Option<&fs::File> {
        Some(&self.file)
    }

    fn identity(&self) -> io::Result<Option<u64>> {
        Ok(Some(self.file.metadata()?.ino()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unsupported_full_fsync_falls_back() {
        let file = tempfile::tempfile().unwrap();
        let failed = |e: Errno, was_full| or_plain_fsync(&file, Err(e.into()), was_full);
        failed(Errno::NOTSUP, true).unwrap();
        failed(Errno::NOTSUP, false).unwrap_err();
        failed(Errno::IO, true).unwrap_err();
        failed(Errno::NOSPC, true).unwrap_err();
    }
}
