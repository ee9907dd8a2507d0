//! [`MaskedDisk`]: a read-only view of a directory, in which unreadable sectors are corrupt ones.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::Error;
use crate::io::{Access, Allocated, Disk, File, Lock};

const SECTOR: u64 = 512;

/// The content of an unreadable sector. Zeros would look like space that was never written.
const FILLER: u8 = 0xa5;

#[derive(Debug)]
pub(crate) struct MaskedDisk(Arc<dyn Disk>);

#[derive(Debug)]
struct MaskedFile(Arc<dyn File>);

impl MaskedDisk {
    pub(crate) fn over(disk: Arc<dyn Disk>) -> Arc<dyn Disk> {
        Arc::new(MaskedDisk(disk))
    }
}

fn read_only<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl Disk for MaskedDisk {
    fn path(&self) -> &Path {
        self.0.path()
    }

    fn path_of(&self, name: &str) -> PathBuf {
        self.0.path_of(name)
    }

    fn create(&self, _: &str) -> io::Result<Arc<dyn File>> {
        read_only()
    }

    fn open(&self, name: &str, access: Access) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(MaskedFile(self.0.open(name, access)?)))
    }

    fn rename(&self, _: &str, _: &str) -> io::Result<()> {
        read_only()
    }

    fn remove(&self, _: &str) -> io::Result<()> {
        read_only()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync()
    }

    fn subdir(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        self.open_dir(name)
    }

    fn open_dir(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        self.0.open_dir(name).map(MaskedDisk::over)
    }

    fn lock(&self, _: &str) -> io::Result<Box<dyn Lock>> {
        read_only()
    }

    fn free_space(&self) -> io::Result<u64> {
        self.0.free_space()
    }
}

impl MaskedFile {
    /// Reads sector by sector, so that only the unreadable ones are masked.
    fn read_sectors(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let length = self.0.len()?;
        let mut done = 0;
        loop {
            let at = offset + done as u64;
            let wanted = (SECTOR - at % SECTOR).min(length.saturating_sub(at));
            let end = buf.len().min(done + usize::try_from(wanted).map_err(io::Error::other)?);
            let Some(sector) = buf.get_mut(done..end).filter(|sector| !sector.is_empty()) else {
                return Ok(done);
            };
            done += match self.0.read_at(sector, at) {
                Ok(0) => return Ok(done),
                Err(e) if Error::is_device_failure(&e) => {
                    sector.fill(FILLER);
                    sector.len()
                }
                read => read?,
            };
        }
    }
}

impl File for MaskedFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        match self.0.read_at(buf, offset) {
            Err(e) if Error::is_device_failure(&e) => self.read_sectors(buf, offset),
            read => read,
        }
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<usize> {
        read_only()
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.0.sync_all()
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        read_only()
    }

    fn allocate(&self, _: u64) -> io::Result<Allocated> {
        read_only()
    }

    /// A mapping would bypass the mask.
    fn as_std(&self) -> Option<&std::fs::File> {
        None
    }

    fn identity(&self) -> io::Result<Option<u64>> {
        self.0.identity()
    }
}
