//! The device of the model: it knows which addresses were written and synced, in which order, and when a call fails.

use std::io;
use std::sync::{Arc, Mutex as StdMutex};

use shuttle::thread;

use super::SEGMENT;
use crate::format::DATA_START;
use crate::io::{Allocated, File};
use crate::lsn::Lsn;

/// A device's view of one file: addresses, not bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    pub(super) first: Lsn,
    pub(super) written: Lsn,
    pub(super) synced: Lsn,
    /// The log has gone on in the other directory: what lies behind counts for nothing.
    pub(super) is_left: bool,
}

/// The device. Its own lock is never held at a scheduling point.
#[derive(Debug, Default)]
pub(super) struct Device {
    pub(super) extents: StdMutex<Vec<Extent>>,
    /// The number, from 0, of the sync that fails; and how many syncs there were.
    pub(super) failing: Option<usize>,
    pub(super) syncs: StdMutex<usize>,
    pub(super) standby: bool,
    /// Each call on the first disk may be given up, and takes effect at any time after that.
    pub(super) hangs: bool,
    /// The number, from 0, of the block that finds the disk full; and how many were written.
    pub(super) full: Option<usize>,
    pub(super) blocks: StdMutex<usize>,
}

impl Device {
    /// Whether everything written below `end` is on the device.
    pub(super) fn holds(&self, end: Lsn) -> bool {
        let extents = self.extents.lock().unwrap();
        let covered = extents.iter().map(|e| e.synced).max().unwrap_or(Lsn::ZERO);
        covered >= end && extents.iter().filter(|e| e.first < end).all(|e| e.synced >= e.written.min(end))
    }
}

#[derive(Debug)]
pub(super) struct ModelFile {
    pub(super) device: Arc<Device>,
    pub(super) at: usize,
}

impl File for ModelFile {
    fn read_at(&self, _: &mut [u8], _: u64) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        thread::yield_now();
        let mut extents = self.device.extents.lock().unwrap();
        if let Some(data) = offset.checked_sub(DATA_START) {
            let (earlier, rest) = extents.split_at_mut(self.at);
            assert!(
                earlier.iter().all(|e| e.written == e.synced),
                "a successor was written before its predecessor was durable"
            );
            let extent = &mut rest[0];
            let mut blocks = self.device.blocks.lock().unwrap();
            *blocks += 1;
            if self.device.full.is_some_and(|full| full + 1 == *blocks) {
                return Err(io::ErrorKind::StorageFull.into());
            }
            let start = extent.first.plus(data);
            // What was written early is written again after a failover, before what precedes it, and also after a sync that another thread
            // had made.
            if !self.device.hangs {
                assert!(start <= extent.written, "blocks are written in order, without gaps");
                assert!(start >= extent.synced, "what is durable is never written again");
            }
            if !extent.is_left {
                extent.written = extent.written.max(start.plus(buf.len() as u64));
            }
        }
        Ok(buf.len())
    }

    fn sync_data(&self) -> io::Result<()> {
        let covered = self.device.extents.lock().unwrap()[self.at].written;
        thread::yield_now();
        let nth = {
            let mut syncs = self.device.syncs.lock().unwrap();
            *syncs += 1;
            *syncs - 1
        };
        let may_go_on = self.device.standby || self.device.failing.is_none_or(|f| nth <= f);
        assert!(may_go_on, "a sync after the one that failed");
        if self.device.failing == Some(nth) {
            return Err(io::Error::from_raw_os_error(5));
        }
        let extent = &mut self.device.extents.lock().unwrap()[self.at];
        if !extent.is_left {
            extent.synced = covered;
        }
        Ok(())
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(SEGMENT)
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Ok(())
    }

    fn allocate(&self, _: u64) -> io::Result<Allocated> {
        Ok(Allocated::Reserved)
    }

    fn as_std(&self) -> Option<&std::fs::File> {
        None
    }
}
