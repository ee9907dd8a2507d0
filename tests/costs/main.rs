//! No call costs more than its job. Each test counts reads, wake-ups or heap bytes, and none
//! measures time. This is a separate test binary because it counts allocations.

mod dropped_futures;
mod purging;
mod reading;
mod streams;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use seawall::io::{Disk, File, RealDisk};
use seawall_test_support::counting_allocator::Counting;
use seawall_test_support::intercepted_disk::{InterceptedDisk, Interceptor, Op};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// The allocator counts for the whole process, so one test runs at a time.
static ALONE: Mutex<()> = Mutex::new(());

/// Counts the calls to a disk and the bytes that they read. It skips syncs.
#[derive(Clone, Default)]
struct Meter {
    calls: Arc<AtomicU64>,
    bytes_read: Arc<AtomicU64>,
}

#[derive(Debug)]
struct Cost {
    calls: u64,
    bytes_read: u64,
}

impl Meter {
    fn disk(&self, dir: &Path) -> Arc<dyn Disk> {
        InterceptedDisk::wrap(Arc::new(RealDisk::open_or_create(dir).unwrap()), self.clone())
    }

    fn cost_of(&self, work: impl FnOnce()) -> Cost {
        self.calls.store(0, Ordering::Relaxed);
        self.bytes_read.store(0, Ordering::Relaxed);
        work();
        Cost {
            calls: self.calls.load(Ordering::Relaxed),
            bytes_read: self.bytes_read.load(Ordering::Relaxed),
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
        Ok(())
    }

    fn sync_all(&self, _: &Arc<dyn File>, _: &str) -> io::Result<()> {
        Ok(())
    }

    fn sync_directory(&self, _: &dyn Disk) -> io::Result<()> {
        Ok(())
    }
}
