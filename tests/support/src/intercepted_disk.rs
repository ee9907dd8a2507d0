//! `InterceptedDisk`: the one `Disk` wrapper of the tests.
//!
//! It forwards every method, including those that have a default, so that the engine takes the same
//! paths under it as on the disk that it wraps. A test implements [`Interceptor`] for only the
//! calls that it wants to delay, fail, skip or count.

use std::any::Any;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use seawall::io::{Access, Allocated, Disk, File, Lock, Unprobed};

/// A call to a directory or a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Op<'a> {
    Create,
    Open(Access),
    Rename {
        to: &'a str,
    },
    Remove,
    List,
    SyncDirectory,
    /// A sync of the directory's ancestors.
    SyncPath,
    /// Opens a subdirectory, and creates it if it is missing.
    Subdir,
    OpenDir,
    Lock,
    FreeSpace,
    Read,
    Write,
    SyncData,
    SyncAll,
    Len,
    SetLen,
    Allocate,
    WriteInPlace,
    Identity,
}

/// Changes the behaviour of an [`InterceptedDisk`]. By default nothing changes.
///
/// Every call that can fail passes through [`Interceptor::around`]. Reads, writes and syncs then
/// reach the method of their name, which can change the data or skip the call.
pub trait Interceptor: Clone + Send + Sync + 'static {
    /// Whether `File::as_std` is forwarded.
    const SHOWS_OS_FILES: bool = true;

    /// Runs `call`, or refuses it. `name` is empty for a call to the directory itself.
    fn around<T>(&self, _op: Op<'_>, _name: &str, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        call()
    }

    fn read_at(&self, file: &dyn File, _name: &str, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        file.read_at(buf, offset)
    }

    fn write_at(&self, file: &dyn File, _name: &str, buf: &[u8], offset: u64) -> io::Result<usize> {
        file.write_at(buf, offset)
    }

    fn sync_data(&self, file: &Arc<dyn File>, _name: &str) -> io::Result<()> {
        file.sync_data()
    }

    fn sync_all(&self, file: &Arc<dyn File>, _name: &str) -> io::Result<()> {
        file.sync_all()
    }

    fn sync_directory(&self, disk: &dyn Disk) -> io::Result<()> {
        disk.sync()
    }

    /// The interceptor of a new file handle.
    #[must_use]
    fn for_file(&self) -> Self {
        self.clone()
    }

    /// The interceptor of a subdirectory; `None` leaves its calls alone.
    fn for_subdirectory(&self) -> Option<Self> {
        Some(self.clone())
    }
}

/// A disk whose calls, and those of its files, pass through an [`Interceptor`].
pub struct InterceptedDisk<I> {
    inner: Arc<dyn Disk>,
    interceptor: I,
}

impl<I: Interceptor> InterceptedDisk<I> {
    pub fn wrap(inner: Arc<dyn Disk>, interceptor: I) -> Arc<Self> {
        Arc::new(InterceptedDisk { inner, interceptor })
    }

    fn file(&self, name: &str, inner: Arc<dyn File>) -> Arc<dyn File> {
        Arc::new(InterceptedFile { inner, name: name.to_owned(), interceptor: self.interceptor.for_file() })
    }

    fn subdirectory(&self, inner: Arc<dyn Disk>) -> Arc<dyn Disk> {
        match self.interceptor.for_subdirectory() {
            Some(interceptor) => InterceptedDisk::wrap(inner, interceptor),
            None => inner,
        }
    }
}

impl<I> fmt::Debug for InterceptedDisk<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

#[deny(clippy::missing_trait_methods)]
impl<I: Interceptor> Disk for InterceptedDisk<I> {
    fn path(&self) -> &Path {
        self.inner.path()
    }
    fn path_of(&self, name: &str) -> PathBuf {
        self.inner.path_of(name)
    }
    /// Not the wrapped disk, because the engine would then call that disk directly.
    fn as_any(&self) -> Option<&dyn Any> {
        Some(self)
    }
    fn create(&self, name: &str) -> io::Result<Arc<dyn File>> {
        Ok(self.file(name, self.interceptor.around(Op::Create, name, || self.inner.create(name))?))
    }
    fn open(&self, name: &str, access: Access) -> io::Result<Arc<dyn File>> {
        let file = self.interceptor.around(Op::Open(access), name, || self.inner.open(name, access))?;
        Ok(self.file(name, file))
    }
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.interceptor.around(Op::Rename { to }, from, || self.inner.rename(from, to))
    }
    fn remove(&self, name: &str) -> io::Result<()> {
        self.interceptor.around(Op::Remove, name, || self.inner.remove(name))
    }
    fn list(&self) -> io::Result<Vec<String>> {
        self.interceptor.around(Op::List, "", || self.inner.list())
    }
    fn sync(&self) -> io::Result<()> {
        self.interceptor.around(Op::SyncDirectory, "", || self.interceptor.sync_directory(&*self.inner))
    }
    fn sync_path(&self) -> io::Result<()> {
        self.interceptor.around(Op::SyncPath, "", || self.inner.sync_path())
    }
    fn sync_path_of_new_file(&self) -> io::Result<bool> {
        self.interceptor.around(Op::SyncPath, "", || self.inner.sync_path_of_new_file())
    }
    fn subdir(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        Ok(self.subdirectory(self.interceptor.around(Op::Subdir, name, || self.inner.subdir(name))?))
    }
    fn subdir_unsynced(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        let inner = self.interceptor.around(Op::Subdir, name, || self.inner.subdir_unsynced(name))?;
        Ok(self.subdirectory(inner))
    }
    fn open_dir(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        Ok(self.subdirectory(self.interceptor.around(Op::OpenDir, name, || self.inner.open_dir(name))?))
    }
    fn lock(&self, name: &str) -> io::Result<Box<dyn Lock>> {
        self.interceptor.around(Op::Lock, name, || self.inner.lock(name))
    }
    fn privileged_space(&self) -> u64 {
        self.inner.privileged_space()
    }

    fn volume_size(&self) -> Option<u64> {
        self.inner.volume_size()
    }

    fn free_space(&self) -> io::Result<u64> {
        self.interceptor.around(Op::FreeSpace, "", || self.inner.free_space())
    }
}

struct InterceptedFile<I> {
    inner: Arc<dyn File>,
    name: String,
    interceptor: I,
}

impl<I: Interceptor> InterceptedFile<I> {
    fn around<T>(&self, op: Op<'_>, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.interceptor.around(op, &self.name, call)
    }
}

impl<I> fmt::Debug for InterceptedFile<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

#[deny(clippy::missing_trait_methods)]
impl<I: Interceptor> File for InterceptedFile<I> {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.around(Op::Read, || self.interceptor.read_at(&*self.inner, &self.name, buf, offset))
    }
    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        self.around(Op::Write, || self.interceptor.write_at(&*self.inner, &self.name, buf, offset))
    }
    fn sync_data(&self) -> io::Result<()> {
        self.around(Op::SyncData, || self.interceptor.sync_data(&self.inner, &self.name))
    }
    fn sync_all(&self) -> io::Result<()> {
        self.around(Op::SyncAll, || self.interceptor.sync_all(&self.inner, &self.name))
    }
    fn len(&self) -> io::Result<u64> {
        self.around(Op::Len, || self.inner.len())
    }
    fn is_empty(&self) -> io::Result<bool> {
        self.around(Op::Len, || self.inner.is_empty())
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.around(Op::SetLen, || self.inner.set_len(len))
    }
    fn allocate(&self, len: u64) -> io::Result<Allocated> {
        self.around(Op::Allocate, || self.inner.allocate(len))
    }
    fn write_in_place(&self) -> io::Result<bool> {
        self.around(Op::WriteInPlace, || self.inner.write_in_place())
    }
    fn mark_filled(&self) {
        self.inner.mark_filled();
    }
    fn unprobed(&self) -> Option<Unprobed> {
        self.inner.unprobed()
    }
    fn timeouts(&self) -> Option<seawall::io::Timeouts> {
        self.inner.timeouts()
    }
    fn as_std(&self) -> Option<&std::fs::File> {
        if I::SHOWS_OS_FILES { self.inner.as_std() } else { None }
    }
    fn identity(&self) -> io::Result<Option<u64>> {
        self.around(Op::Identity, || self.inner.identity())
    }
}
