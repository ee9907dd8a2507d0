//! [`RealDisk`] for Windows.
//!
//! **The directory is pinned.** Its path is resolved once, and an open handle prevents anyone from
//! renaming or removing it. Windows then also protects all of its ancestors, so the path refers to
//! the same directory while the handle is open.
//!
//! **Sharing violations are retried.** Virus scanners and indexers open freshly written files, and
//! Windows then refuses to rename, remove or open them. Such calls are retried for a short time.
//!
//! **Reads have their own handle.** Windows serializes all I/O on a synchronous handle, so a read
//! through the writer's handle would wait for the running flush.
//!
//! **Files are not mapped.** A mapped file can be neither shortened nor replaced, so records are
//! read with [`File::read_at`].

use std::fs::{self, OpenOptions};
use std::io::{self, Seek as _, SeekFrom};
use std::os::windows::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::io::{Access, Allocated, Disk, File, Lock};

/// Lets a directory be opened.
const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;
/// The access right to create a subdirectory.
const FILE_ADD_SUBDIRECTORY: u32 = 4;

// Share modes: the access that other handles may have while a file is open here.
const FILE_SHARE_READ: u32 = 1;
const FILE_SHARE_WRITE: u32 = 2;

const ERROR_INVALID_FUNCTION: i32 = 1;
const ERROR_ACCESS_DENIED: i32 = 5;
const ERROR_SHARING_VIOLATION: i32 = 32;
const ERROR_NOT_SUPPORTED: i32 = 50;

/// How long to retry a call that fails because another program has the file open.
const RETRY_TIMEOUT: Duration = Duration::from_secs(1);

/// A directory of the operating system.
#[derive(Debug)]
pub struct RealDisk {
    /// Absolute path as it was given; for messages.
    path: PathBuf,
    /// The canonical path, with links resolved.
    place: PathBuf,
    /// Prevents the directory from being renamed or removed.
    _held: fs::File,
}

impl RealDisk {
    /// Opens an existing directory.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`], [`io::ErrorKind::NotADirectory`], or any other OS error.
    pub fn open(path: &Path) -> io::Result<Self> {
        let place = fs::canonicalize(path)?;
        let found = fs::metadata(&place)?;
        Self::hold(std::path::absolute(path)?, place, &found)
    }

    fn hold(path: PathBuf, place: PathBuf, found: &fs::Metadata) -> io::Result<Self> {
        if !found.is_dir() {
            return Err(io::ErrorKind::NotADirectory.into());
        }
        let held = OpenOptions::new()
            .read(true)
            .share_mode(FILE_SHARE_READ | FILE_SHARE_WRITE)
            .custom_flags(FILE_FLAG_BACKUP_SEMANTICS)
            .open(&place)?;
        Ok(RealDisk { path, place, _held: held })
    }

    /// Opens a file that must be a regular file.
    fn open_file(&self, name: &str, options: &OpenOptions) -> io::Result<fs::File> {
        let path = self.place.join(name);
        match fs::symlink_metadata(&path).map(|found| found.file_type()) {
            Ok(kind) if kind.is_dir() => Err(io::ErrorKind::IsADirectory.into()),
            Ok(kind) if !kind.is_file() => {
                Err(io::Error::new(io::ErrorKind::InvalidInput, "not a regular file"))
            }
            Ok(_) | Err(_) => options.open(&path),
        }
    }

    /// Adds a handle for reads to `file`, which was just opened for writing as `name`. The second
    /// handle only lowers latency, so the file works without it if the name cannot be opened again
    /// or now leads to another file.
    fn with_reader(&self, name: &str, file: fs::File) -> RealFile {
        let reader = self.open_file(name, OpenOptions::new().read(true)).ok();
        let is_same =
            |reader: &fs::File| matches!((index_of(reader), index_of(&file)), (Ok(a), Ok(b)) if a == b);
        RealFile { reader: reader.filter(is_same), file }
    }
}

/// Retries a directory operation while another program has the file open. Some operations report
/// this as "access denied" rather than as a sharing violation.
fn with_retries<T>(mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let begun = Instant::now();
    loop {
        match call() {
            Err(e) if (is_held(&e) || is_denied(&e)) && begun.elapsed() < RETRY_TIMEOUT => {
                std::thread::sleep(Duration::from_millis(5));
            }
            done => return done,
        }
    }
}

fn is_held(e: &io::Error) -> bool {
    e.raw_os_error() == Some(ERROR_SHARING_VIOLATION)
}

fn is_denied(e: &io::Error) -> bool {
    e.raw_os_error() == Some(ERROR_ACCESS_DENIED)
}

/// Whether the file is pending deletion: it was removed while still open. Until it is closed, some
/// file systems keep the directory entry but refuse even to read its attributes.
fn is_being_removed(path: &Path) -> bool {
    OpenOptions::new().access_mode(0).open(path).is_err_and(|e| is_denied(&e))
}

/// Whether two open files are the same file. Returns `true` if the OS cannot tell.
pub(crate) fn is_same_file(a: &dyn File, b: &dyn File) -> io::Result<bool> {
    let (Some(a), Some(b)) = (a.identity()?, b.identity()?) else { return Ok(true) };
    Ok(a == b)
}

/// Syncs a directory. According to MS-FSA ("Server Requests Flushing Cached Data"),
/// `FlushFileBuffers` on a directory handle makes its entries durable, and NTFS implements this.
/// The handle needs a right to add entries, which any process that created a subdirectory there
/// has.
///
/// SMB shares reject the call as unsupported. They offer no other way to flush a directory; the
/// flush of the file itself, after its creation or rename, is what commits its name there.
fn sync_directory(place: &Path) -> io::Result<()> {
    let directory = OpenOptions::new()
        .access_mode(FILE_ADD_SUBDIRECTORY)
        .custom_flags(FILE_FLAG_BACKUP_SEMANTICS)
        .open(place)?;
    match directory.sync_all() {
        Err(e) if is_unsupported(&e) && is_on_share(place) => Ok(()),
        synced => synced,
    }
}

fn is_unsupported(e: &io::Error) -> bool {
    matches!(e.raw_os_error(), Some(ERROR_INVALID_FUNCTION | ERROR_NOT_SUPPORTED))
}

/// Whether `path` is on a network share. `path` is canonical, so a mapped drive has been resolved
/// to its share.
fn is_on_share(path: &Path) -> bool {
    use std::path::{Component, Prefix};
    matches!(
        path.components().next(),
        Some(Component::Prefix(prefix)) if matches!(prefix.kind(), Prefix::UNC(..) | Prefix::VerbatimUNC(..))
    )
}

impl Disk for RealDisk {
    fn path(&self) -> &Path {
        &self.path
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let path = self.place.join(name);
        let file = with_retries(|| OpenOptions::new().read(true).write(true).create_new(true).open(&path))?;
        Ok(Arc::new(self.with_reader(name, file)))
    }

    fn open(&self, name: &str, access: Access) -> io::Result<Arc<dyn File>> {
        let mut options = OpenOptions::new();
        options.read(true).write(access == Access::ReadWrite);
        let file = with_retries(|| match self.open_file(name, &options) {
            Err(e) if is_denied(&e) && is_being_removed(&self.place.join(name)) => {
                Err(io::ErrorKind::NotFound.into())
            }
            opened => opened,
        })?;
        Ok(Arc::new(match access {
            Access::Read => RealFile { file, reader: None },
            Access::ReadWrite => self.with_reader(name, file),
        }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let from = self.place.join(from);
        let to = self.place.join(to);
        with_retries(|| fs::rename(&from, &to))?;
        // Sync the renamed file. Windows promises that this makes the file's metadata durable, and
        // the name is part of it.
        with_retries(|| OpenOptions::new().write(true).open(&to))?.sync_all()
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.place.join(name);
        with_retries(|| fs::remove_file(&path))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.place)? {
            let entry = entry?;
            // The log never creates names that are not Unicode.
            if let (false, Ok(name)) = (entry.file_type()?.is_dir(), entry.file_name().into_string()) {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn sync(&self) -> io::Result<()> {
        sync_directory(&self.place)
    }

    /// Syncs each ancestor that the process may write to, because the application may have just
    /// created it. The root is skipped: syncing it makes Windows flush every open file on the
    /// drive.
    fn sync_path(&self) -> io::Result<()> {
        for above in self.place.ancestors().skip(1).take_while(|above| above.parent().is_some()) {
            match sync_directory(above) {
                Err(e) if is_denied(&e) => break,
                synced => synced?,
            }
        }
        Ok(())
    }

    fn subdir(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        match fs::create_dir(self.place.join(name)) {
            Ok(()) => self.sync()?,
            Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {}
            Err(e) => return Err(e),
        }
        self.open_dir(name)
    }

    fn open_dir(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        let place = self.place.join(name);
        // Refuse a link instead of following it.
        let found = fs::symlink_metadata(&place)?;
        Ok(Arc::new(Self::hold(self.path.join(name), place, &found)?))
    }

    /// The share mode prevents others from writing, removing or renaming the file while it is open.
    fn lock(&self, name: &str) -> io::Result<Box<dyn Lock>> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false).share_mode(FILE_SHARE_READ);
        match self.open_file(name, &options) {
            Ok(file) => Ok(Box::new(RealLock(Some(file)))),
            Err(e) if is_held(&e) => Err(io::ErrorKind::WouldBlock.into()),
            Err(e) => Err(e),
        }
    }

    fn volume_size(&self) -> Option<u64> {
        fs2::total_space(&self.place).ok()
    }

    fn free_space(&self) -> io::Result<u64> {
        fs2::available_space(&self.place)
    }
}

/// An exclusively opened file. The OS closes it when the process exits.
#[derive(Debug)]
struct RealLock(Option<fs::File>);

impl Lock for RealLock {
    fn release(&mut self) -> io::Result<()> {
        self.0 = None;
        Ok(())
    }
}

#[derive(Debug)]
struct RealFile {
    file: fs::File,
    reader: Option<fs::File>,
}

impl RealFile {
    /// The handle for every call that does not modify the file.
    fn reader(&self) -> &fs::File {
        self.reader.as_ref().unwrap_or(&self.file)
    }
}

/// The file's index, the equivalent of an inode number. The standard library exposes it only in an
/// unstable method. The volume's serial number is ignored: all files of a directory are on one
/// volume, and Wine forgets the number after a rename.
fn index_of(file: &fs::File) -> io::Result<u64> {
    Ok(winapi_util::file::information(file)?.file_index())
}

impl File for RealFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.reader().seek_read(buf, offset)
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        self.file.seek_write(buf, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.file.sync_all()
    }

    /// Finds the length with a seek, because every read asks for it and `metadata` takes several
    /// system calls to also identify the volume. Moving the file position is harmless: all I/O is
    /// positional.
    fn len(&self) -> io::Result<u64> {
        self.reader().seek(SeekFrom::End(0))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    /// NTFS allocates space when the size is set, which detects a full disk. In a compressed
    /// directory NTFS silently allocates nothing, so a caller that relies on the space must write
    /// to it.
    fn allocate(&self, len: u64) -> io::Result<Allocated> {
        if self.len()? < len {
            self.set_len(len)?;
        }
        Ok(Allocated::SizeOnly)
    }

    fn as_std(&self) -> Option<&fs::File> {
        None
    }

    fn identity(&self) -> io::Result<Option<u64>> {
        index_of(self.reader()).map(Some)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::{read_exact_at, write_all_at};

    /// On Windows every read and every seek moves its handle's position, so the position shows
    /// which handle was used.
    #[test]
    fn reads_do_not_use_the_writers_handle() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::open(dir.path()).unwrap();
        let file = disk.with_reader("new", disk.open_file("new", &creating()).unwrap());
        file.set_len(100).unwrap();
        write_all_at(&file, b"not synced", 0).unwrap();
        disk.rename("new", "renamed").unwrap();
        let mut read = [0; 3];
        read_exact_at(&file, &mut read, 0).unwrap();
        assert_eq!((&read, file.len().unwrap()), (b"not", 100));
        assert_eq!((&file.file).stream_position().unwrap(), 10);
        for file in [disk.create("created"), disk.open("renamed", Access::ReadWrite)] {
            assert!(format!("{:?}", file.unwrap()).contains("reader: Some"));
        }
    }

    #[test]
    fn a_file_whose_name_was_taken_over_is_read_through_its_own_handle() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::open(dir.path()).unwrap();
        fs::write(dir.path().join("other"), b"other").unwrap();
        for name in ["other", "missing"] {
            let file = disk.with_reader(name, disk.open_file("own", &creating()).unwrap());
            write_all_at(&file, b"own", 0).unwrap();
            let mut read = [0; 3];
            read_exact_at(&file, &mut read, 0).unwrap();
            assert_eq!(&read, b"own");
        }
    }

    fn creating() -> OpenOptions {
        OpenOptions::new().read(true).write(true).create(true).truncate(true).clone()
    }

    #[test]
    fn a_file_that_another_program_has_open_is_waited_for() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::open(dir.path()).unwrap();
        disk.create("new").unwrap();
        let scanned = OpenOptions::new().read(true).share_mode(0).open(dir.path().join("new")).unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                std::thread::sleep(Duration::from_millis(100));
                drop(scanned);
            });
            disk.rename("new", "old").unwrap();
        });
        assert_eq!(disk.list().unwrap(), ["old"]);
    }

    #[test]
    fn a_file_that_was_removed_while_it_was_open_is_gone() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::open(dir.path()).unwrap();
        let file = disk.create("file").unwrap();
        disk.remove("file").unwrap();
        assert_eq!(disk.open("file", Access::Read).unwrap_err().kind(), io::ErrorKind::NotFound);
        write_all_at(&*file, b"still there", 0).unwrap();
    }

    #[test]
    fn the_lock_is_exclusive_and_its_file_cannot_be_removed() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::open(dir.path()).unwrap();
        let mut lock = disk.lock("lock").unwrap();
        assert_eq!(disk.lock("lock").unwrap_err().kind(), io::ErrorKind::WouldBlock);
        fs::remove_file(dir.path().join("lock")).unwrap_err();
        lock.release().unwrap();
        disk.lock("lock").unwrap();
    }
}
