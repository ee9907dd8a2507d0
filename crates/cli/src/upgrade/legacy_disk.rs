//! A read-only `Disk` that presents a legacy log in the current format, by translating each
//! segment's first page (its generation page). Blocks, records, headers, footers and the superblock
//! are identical in both.
//!
//! In the legacy format, the checksum of a segment's first page covers bytes 4..72, and zeros
//! follow. In the current format, bytes 72..80 name the previously prepared segment (0 for none),
//! and the checksum covers them too.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use seawall::format::PAGE;
use seawall::format::legacy;
use seawall::format::segment::parse_file_name;
use seawall::io::{Access, Allocated, Disk, File, Lock, open_directory, read_full_at};
use seawall::repair::OfflineLog;

use crate::failure::Failure;

/// The legacy directory, locked against writers.
#[derive(Debug)]
pub(super) struct LegacyDisk {
    files: Arc<dyn Disk>,
    /// Whether a file in the legacy format was opened.
    old: AtomicBool,
    _lock: Option<OfflineLog>,
}

impl LegacyDisk {
    pub(super) fn open(dir: &Path) -> Result<Arc<LegacyDisk>, Failure> {
        let files = open_directory(dir)?;
        let lock = match OfflineLog::lock(&files) {
            Ok(lock) => Some(lock),
            // No writer can exist on a read-only file system.
            Err(e) if e.io_kind() == Some(io::ErrorKind::ReadOnlyFilesystem) => None,
            Err(e) => return Err(e.into()),
        };
        Ok(Arc::new(LegacyDisk { files, old: AtomicBool::new(false), _lock: lock }))
    }

    pub(super) fn is_old(&self) -> bool {
        self.old.load(Ordering::Relaxed)
    }
}

/// A legacy segment file, with its first page translated.
#[derive(Debug)]
struct LegacySegment {
    file: Arc<dyn File>,
    page: [u8; PAGE],
}

fn read_only<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl Disk for LegacyDisk {
    fn path(&self) -> &Path {
        self.files.path()
    }
    fn open(&self, name: &str, access: Access) -> io::Result<Arc<dyn File>> {
        if access != Access::Read {
            return read_only();
        }
        let file = self.files.open(name, access)?;
        if parse_file_name(name).is_none() {
            return Ok(file);
        }
        let mut page = [0; PAGE];
        read_full_at(&*file, &mut page, 0)?;
        match legacy::generation(&page) {
            Some(generation) => {
                self.old.store(true, Ordering::Relaxed);
                Ok(Arc::new(LegacySegment { file, page: generation.encode() }))
            }
            None => Ok(file),
        }
    }
    fn list(&self) -> io::Result<Vec<String>> {
        self.files.list()
    }
    fn open_dir(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        self.files.open_dir(name)
    }
    fn free_space(&self) -> io::Result<u64> {
        self.files.free_space()
    }
    fn create(&self, _: &str) -> io::Result<Arc<dyn File>> {
        read_only()
    }
    fn rename(&self, _: &str, _: &str) -> io::Result<()> {
        read_only()
    }
    fn remove(&self, _: &str) -> io::Result<()> {
        read_only()
    }
    fn sync(&self) -> io::Result<()> {
        read_only()
    }
    fn subdir(&self, _: &str) -> io::Result<Arc<dyn Disk>> {
        read_only()
    }
    fn lock(&self, _: &str) -> io::Result<Box<dyn Lock>> {
        read_only()
    }
}

impl File for LegacySegment {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let at = usize::try_from(offset).unwrap_or(usize::MAX);
        match self.page.get(at..).filter(|rest| !rest.is_empty()) {
            Some(mut rest) => io::Read::read(&mut rest, buf),
            None => self.file.read_at(buf, offset),
        }
    }
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
    fn write_at(&self, _: &[u8], _: u64) -> io::Result<usize> {
        read_only()
    }
    fn sync_data(&self) -> io::Result<()> {
        read_only()
    }
    fn sync_all(&self) -> io::Result<()> {
        read_only()
    }
    fn set_len(&self, _: u64) -> io::Result<()> {
        read_only()
    }
    fn allocate(&self, _: u64) -> io::Result<Allocated> {
        read_only()
    }
    /// Prevents mmap, which would bypass the translated page.
    fn as_std(&self) -> Option<&std::fs::File> {
        None
    }
}
