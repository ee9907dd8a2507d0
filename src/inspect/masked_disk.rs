//! [`MaskedDisk`]: a read-only view of a directory, in which unreadable sectors are corrupt ones.

use std::io;
use std::sync::Arc;

use crate::error::Error;
use crate::io::read_only::{ReadDisk, ReadFile, ReadOnly};
use crate::io::{Access, Disk, File};

const SECTOR: u64 = 512;

/// The content of an unreadable sector. Zeros would look like space that was never written.
const FILLER: u8 = 0xa5;

#[derive(Debug)]
pub(crate) struct MaskedDisk(Arc<dyn Disk>);

#[derive(Debug)]
struct MaskedFile(Arc<dyn File>);

impl MaskedDisk {
    pub(crate) fn over(disk: Arc<dyn Disk>) -> Arc<dyn Disk> {
        Arc::new(ReadOnly(MaskedDisk(disk)))
    }
}

impl ReadDisk for MaskedDisk {
    fn inner(&self) -> &dyn Disk {
        &*self.0
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(ReadOnly(MaskedFile(self.0.open(name, Access::Read)?))))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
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

impl ReadFile for MaskedFile {
    fn inner(&self) -> Option<&dyn File> {
        Some(&*self.0)
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        match self.0.read_at(buf, offset) {
            Err(e) if Error::is_device_failure(&e) => self.read_sectors(buf, offset),
            read => read,
        }
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }
}
