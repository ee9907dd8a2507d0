//! Tracks the reserve: a file in each directory whose space the log can use when the disk is full.

use std::collections::HashSet;
use std::io::ErrorKind;
use std::sync::Arc;

use crate::error::{Error, Result};
use crate::format::{DATA_START, PAGE};
use crate::io::{Access, Dirs, Disk, Side};
use crate::util::sync::Mutex;
use crate::util::sync::atomic::{AtomicU64, Ordering};
use crate::wal::segment::{RESERVE_FILE, empty_reserve, make_reserve};
use crate::wal::stall_detector::CallTracker;

/// The reserve files of a log. Methods act on the one in the active directory.
pub(super) struct Reserve {
    dirs: Dirs,
    /// The bytes known to be allocated in the primary's and the standby's reserve. Zero means that
    /// the file must be allocated again before the next ordinary segment.
    bytes: [AtomicU64; 2],
    /// Held while a reserve file is created, resized or consumed.
    lock: Mutex<()>,
}

impl Reserve {
    pub(super) fn new(dirs: &Dirs) -> Self {
        Reserve { dirs: dirs.clone(), bytes: Default::default(), lock: Mutex::default() }
    }

    /// The active directory and the size of its reserve.
    fn active(&self) -> (Arc<dyn Disk>, &AtomicU64) {
        let ([primary, standby], side) = (&self.bytes, self.dirs.active());
        (self.dirs.at(side), if side == Side::Primary { primary } else { standby })
    }

    pub(super) fn bytes(&self) -> u64 {
        self.active().1.load(Ordering::Relaxed)
    }

    /// Grows the reserve to `wanted` bytes. With `shrink`, a larger reserve is cut to that size.
    ///
    /// `dir_sync_follows` tells whether the caller will sync the directory soon anyway. While the
    /// disk is too full, `free_space` is called; it returns `false` if it has nothing left to free.
    pub(super) fn replenish(
        &self,
        wanted: u64,
        shrink: bool,
        tracker: &CallTracker,
        dir_sync_follows: impl Fn() -> bool,
        free_space: impl Fn() -> Result<bool>,
    ) -> Result<()> {
        let (disk, bytes) = self.active();
        if shrink && bytes.load(Ordering::Relaxed) > wanted {
            bytes.store(0, Ordering::Relaxed);
        }
        while bytes.load(Ordering::Relaxed) < wanted {
            let locked = self.lock.lock();
            // A failed attempt may leave no reserve at all.
            bytes.store(0, Ordering::Relaxed);
            let made = make_reserve(&disk, wanted, dir_sync_follows(), tracker);
            let allocated = match &made {
                Ok(allocated) => *allocated,
                Err(e) if e.is_full() => 0,
                Err(e) => return Err(e.clone()),
            };
            bytes.store(allocated, Ordering::Relaxed);
            drop(locked);
            if allocated < wanted && !free_space()? {
                let full =
                    || Error::io("fill", disk.path().join(RESERVE_FILE), ErrorKind::StorageFull.into());
                return Err(made.err().unwrap_or_else(full));
            }
        }
        Ok(())
    }

    /// Passes the reserve's directory and size to `convert`, which turns the file into a segment.
    /// The reserve counts as used up even if `convert` fails.
    pub(super) fn consume<T>(&self, convert: impl FnOnce(&Arc<dyn Disk>, u64) -> Result<T>) -> Result<T> {
        let _locked = self.lock.lock();
        let (disk, bytes) = self.active();
        match bytes.swap(0, Ordering::Relaxed) {
            0 => {
                let path = disk.path().join(RESERVE_FILE);
                Err(Error::io("use the reserve, which is used up:", path, ErrorKind::StorageFull.into()))
            }
            bytes => convert(&disk, bytes),
        }
    }

    /// Frees all of the reserve's space. Returns whether it had any.
    pub(super) fn free_all(&self) -> bool {
        let _locked = self.lock.lock();
        let (disk, bytes) = self.active();
        bytes.store(0, Ordering::Relaxed);
        matches!(empty_reserve(&*disk), Ok(true))
    }

    /// Frees just enough space for the superblock. Writes are still being accepted, and a block may
    /// need the rest. Returns whether the reserve was large enough.
    pub(super) fn free_for_superblock(&self) -> Result<bool> {
        const SUPERBLOCK: u64 = 2 * PAGE as u64;
        let _locked = self.lock.lock();
        let (disk, bytes) = self.active();
        let rest = bytes.load(Ordering::Relaxed).saturating_sub(SUPERBLOCK);
        if rest <= DATA_START + SUPERBLOCK {
            return Ok(false);
        }
        let path = disk.path().join(RESERVE_FILE);
        let file = disk.open(RESERVE_FILE, Access::ReadWrite).map_err(Error::at("open", &path))?;
        file.set_len(rest).map_err(Error::at("truncate", &path))?;
        bytes.store(rest, Ordering::Relaxed);
        Ok(true)
    }

    /// Forgets the reserve if its file was deleted. `names` lists the files of all directories.
    pub(super) fn forget_if_missing(&self, names: &HashSet<String>) {
        let (disk, bytes) = self.active();
        // With a standby, the listed file may be the reserve of the inactive directory.
        let may_exist = self.dirs.pair().is_none() || disk.open(RESERVE_FILE, Access::Read).is_ok();
        if !(names.contains(RESERVE_FILE) && may_exist) {
            bytes.store(0, Ordering::Relaxed);
        }
    }

    /// Forgets the reserve of a standby that was detached.
    pub(super) fn forget_standby(&self) {
        let [_, standby] = &self.bytes;
        standby.store(0, Ordering::Relaxed);
    }
}
