//! [`ReadOnly`]: makes a [`Disk`] or a [`File`] of a type that implements only the reads.

use std::fmt::Debug;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{Access, Allocated, Disk, File, Lock};

/// The reads of a directory whose files differ from those of `inner`. Its subdirectories do not.
pub(crate) trait ReadDisk: Debug + Send + Sync + 'static {
    fn inner(&self) -> &dyn Disk;
    fn open(&self, name: &str) -> io::Result<Arc<dyn File>>;
    fn list(&self) -> io::Result<Vec<String>>;
}

/// The reads of a file whose bytes differ from those of `inner`, if it has one.
pub(crate) trait ReadFile: Debug + Send + Sync + 'static {
    fn inner(&self) -> Option<&dyn File>;
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;
    fn len(&self) -> io::Result<u64>;
}

#[derive(Debug)]
pub(crate) struct ReadOnly<T>(pub(crate) T);

fn refuse<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl<T: ReadDisk> Disk for ReadOnly<T> {
    fn path(&self) -> &Path {
        self.0.inner().path()
    }

    fn path_of(&self, name: &str) -> PathBuf {
        self.0.inner().path_of(name)
    }

    fn create(&self, _: &str) -> io::Result<Arc<dyn File>> {
        refuse()
    }

    fn open(&self, name: &str, access: Access) -> io::Result<Arc<dyn File>> {
        if access == Access::Read { self.0.open(name) } else { refuse() }
    }

    fn rename(&self, _: &str, _: &str) -> io::Result<()> {
        refuse()
    }

    fn remove(&self, _: &str) -> io::Result<()> {
        refuse()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn sync(&self) -> io::Result<()> {
        refuse()
    }

    fn subdir(&self, _: &str) -> io::Result<Arc<dyn Disk>> {
        refuse()
    }

    fn open_dir(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        self.0.inner().open_dir(name)
    }

    fn lock(&self, _: &str) -> io::Result<Box<dyn Lock>> {
        refuse()
    }

    fn free_space(&self) -> io::Result<u64> {
        self.0.inner().free_space()
    }
}

impl<T: ReadFile> File for ReadOnly<T> {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buf, offset)
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<usize> {
        refuse()
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.inner().map_or(Ok(()), File::sync_data)
    }

    fn sync_all(&self) -> io::Result<()> {
        self.0.inner().map_or(Ok(()), File::sync_all)
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        refuse()
    }

    fn allocate(&self, _: u64) -> io::Result<Allocated> {
        refuse()
    }

    /// Prevents memory mapping, because reads through a mapping would bypass `T`.
    fn as_std(&self) -> Option<&std::fs::File> {
        None
    }

    fn identity(&self) -> io::Result<Option<u64>> {
        self.0.inner().map_or(Ok(None), File::identity)
    }
}
