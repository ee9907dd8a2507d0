//! Counts a log's disk calls, for tests of costs that must not depend on the machine's load.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use seawall::io::{Disk, File, RealDisk};

use crate::intercepted_disk::{InterceptedDisk, Interceptor, Op};

/// Counts the calls to a disk and the bytes that they read. It skips syncs, whose time is
/// the device's.
#[derive(Clone, Default)]
pub struct Meter {
    calls: Arc<AtomicU64>,
    bytes_read: Arc<AtomicU64>,
    syncs: Arc<AtomicU64>,
}

#[derive(Debug)]
pub struct Cost {
    pub calls: u64,
    pub bytes_read: u64,
    /// The calls of `fdatasync`.
    pub syncs: u64,
}

impl Meter {
    pub fn disk(&self, dir: &Path) -> Arc<dyn Disk> {
        InterceptedDisk::wrap(Arc::new(RealDisk::open_or_create(dir).unwrap()), self.clone())
    }

    /// The calls so far, or since [`Meter::cost_of`] last began.
    pub fn calls(&self) -> u64 {
        self.calls.load(Ordering::Relaxed)
    }

    pub fn cost_of(&self, work: impl FnOnce()) -> Cost {
        self.calls.store(0, Ordering::Relaxed);
        self.bytes_read.store(0, Ordering::Relaxed);
        self.syncs.store(0, Ordering::Relaxed);
        work();
        Cost {
            calls: self.calls.load(Ordering::Relaxed),
            bytes_read: self.bytes_read.load(Ordering::Relaxed),
            syncs: self.syncs.load(Ordering::Relaxed),
        }
    }
}

impl Interceptor for Meter {
    fn around<T>(&self, _: Op<'_>, _: &str, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.calls.fetch_add(1, Ordering::Relaxed);
        call()
    }

    fn read_at(&self, file: &dyn File, _: &str, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let read = file.read_at(buf, offset)?;
        self.bytes_read.fetch_add(read as u64, Ordering::Relaxed);
        Ok(read)
    }

    fn sync_data(&self, _: &Arc<dyn File>, _: &str) -> io::Result<()> {
        self.syncs.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    fn sync_all(&self, _: &Arc<dyn File>, _: &str) -> io::Result<()> {
        Ok(())
    }

    fn sync_directory(&self, _: &dyn Disk) -> io::Result<()> {
        Ok(())
    }
}
