//! The model's device. It tracks which LSN ranges were written and synced, checks their order, and
//! injects failures.

use std::io;
use std::sync::{Arc, Mutex as StdMutex};

use shuttle::thread;

use super::SEGMENT;
use crate::format::DATA_START;
use crate::io::{Allocated, File};
use crate::lsn::Lsn;

/// The state of one file on the device, as LSNs rather than bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    pub(super) first: Lsn,
    pub(super) written: Lsn,
    pub(super) synced: Lsn,
    /// The log has failed over. Later writes to this file are beyond the segment's end and are
    /// ignored.
    pub(super) is_failed_over: bool,
}

/// The device. Its locks are never held at a scheduling point.
#[derive(Debug, Default)]
pub(super) struct Device {
    pub(super) extents: StdMutex<Vec<Extent>>,
    /// The index of the sync that fails. `syncs` counts the syncs so far.
    pub(super) failing: Option<usize>,
    pub(super) syncs: StdMutex<usize>,
    pub(super) standby: bool,
    /// Any call on the primary may be abandoned, and then takes effect at any later time.
    pub(super) hangs: bool,
    /// The index of the block write that fails with `ENOSPC`. `blocks` counts the block writes so
    /// far.
    pub(super) full: Option<usize>,
    pub(super) blocks: StdMutex<usize>,
}

impl Device {
    /// Whether everything written below `end` has been synced.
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
            // A failover rewrites unsynced data ahead of the preceding block, and possibly after
            // another thread has synced it. The order checks below then do not hold, so they are
            // skipped in the scenario with stalls.
            if !self.device.hangs {
                assert!(start <= extent.written, "blocks are written in order, without gaps");
                assert!(start >= extent.synced, "durable data is never rewritten");
            }
            if !extent.is_failed_over {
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
        let may_sync = self.device.standby || self.device.failing.is_none_or(|f| nth <= f);
        assert!(may_sync, "a sync after the one that failed");
        if self.device.failing == Some(nth) {
            return Err(io::Error::from_raw_os_error(5));
        }
        let extent = &mut self.device.extents.lock().unwrap()[self.at];
        if !extent.is_failed_over {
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
