//! Reads a file from the device rather than from the page cache, where the OS allows that.

use std::fmt;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{Allocated, File};
use crate::util::size_conversions::in_memory;
use crate::util::zeros;

/// The alignment of offsets, lengths and buffers that direct I/O needs.
const ALIGN: usize = 4096;

/// The size of a read from the device. A commit may queue at the device behind one such read.
const WINDOW: usize = 128 << 10;

/// Called before each read from the device, with its size. An error fails the read.
pub(crate) type Pace = Arc<dyn Fn(u64) -> io::Result<()> + Send + Sync>;

/// A read-only view of a file that no longer changes, for mostly sequential reads.
pub(crate) struct Uncached {
    file: Arc<dyn File>,
    len: u64,
    pace: Pace,
    window: Mutex<Window>,
}

/// The last read from the device.
#[derive(Default)]
struct Window {
    offset: u64,
    memory: Vec<u8>,
    /// The part of `memory` that holds the file's bytes from `offset` on.
    filled: Range<usize>,
}

impl Window {
    /// The bytes from this offset of the file on, if the window has any.
    fn bytes_at(&self, offset: u64) -> Option<&[u8]> {
        let skipped = in_memory(offset.checked_sub(self.offset)?);
        self.memory.get(self.filled.clone())?.get(skipped..).filter(|bytes| !bytes.is_empty())
    }
}

impl fmt::Debug for Uncached {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Uncached").field(&self.file).finish()
    }
}

impl Uncached {
    /// Wraps `file`, which must not be shared with other readers: each read temporarily sets
    /// `O_DIRECT` on its descriptor.
    pub(crate) fn open(file: Arc<dyn File>, pace: &Pace) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(Uncached { len: file.len()?, file, pace: Arc::clone(pace), window: Mutex::default() }))
    }

    fn fetch(&self, window: &mut Window, offset: u64, len: usize) -> io::Result<()> {
        // A failed read may have overwritten a part of the memory.
        window.filled = 0..0;
        (self.pace)(len as u64)?;
        zeros::resize(&mut window.memory, WINDOW + ALIGN);
        let skip = window.memory.as_ptr().align_offset(ALIGN);
        let buf = window.memory.get_mut(skip..skip + len).ok_or(io::ErrorKind::OutOfMemory)?;
        let read = read_direct(&*self.file, buf, offset).unwrap_or_else(|| self.file.read_at(buf, offset))?;
        window.offset = offset;
        window.filled = skip..skip + read;
        Ok(())
    }
}

/// Reads with `O_DIRECT`. `None` if the file system does not support that.
#[cfg(target_os = "linux")]
fn read_direct(file: &dyn File, buf: &mut [u8], offset: u64) -> Option<io::Result<usize>> {
    use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};
    let file = file.as_std()?;
    let flags = fcntl_getfl(file).ok()?;
    fcntl_setfl(file, flags | OFlags::DIRECT).ok()?;
    let read = rustix::io::pread(file, buf, offset);
    let read = fcntl_setfl(file, flags).and(read);
    (read != Err(rustix::io::Errno::INVAL)).then(|| Ok(read?))
}

#[cfg(not(target_os = "linux"))]
fn read_direct(_: &dyn File, _: &mut [u8], _: u64) -> Option<io::Result<usize>> {
    None
}

impl File for Uncached {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        if offset >= self.len {
            return Ok(0);
        }
        let mut window = self.window.lock();
        if window.bytes_at(offset).is_none() {
            // If reading a whole `WINDOW` fails, retry with one page: a bad sector must fail only
            // the reads of its own page.
            let start = offset - offset % ALIGN as u64;
            self.fetch(&mut window, start, WINDOW).or_else(|_| self.fetch(&mut window, start, ALIGN))?;
        }
        match window.bytes_at(offset) {
            Some(mut bytes) => io::Read::read(&mut bytes, buf),
            // The read from the device was short.
            None => self.file.read_at(buf, offset),
        }
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.len)
    }

    fn as_std(&self) -> Option<&std::fs::File> {
        None
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        self.sync_data()
    }

    fn allocate(&self, _: u64) -> io::Result<Allocated> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
