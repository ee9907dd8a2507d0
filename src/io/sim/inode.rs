//! A simulated file: its page cache, its synced content, and its unsynced writes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::cow_sectors::{Pages, SECTOR, Sector, same};
use super::space_accounting::Extents;

/// A file's bytes.
#[derive(Clone, Debug)]
pub(super) struct Inode {
    /// The file's name, for messages.
    pub(super) name: Arc<str>,
    /// The page cache, which serves reads.
    pub(super) cache: Pages,
    /// The synced content.
    pub(super) device: Pages,
    /// Sectors written but not synced.
    pub(super) pending: BTreeMap<usize, Pending>,
    /// Intermediate sizes since the last sync, without the one on the device and the present one.
    pub(super) sizes: Vec<usize>,
    /// Sectors that cannot be read.
    pub(super) unreadable: BTreeSet<usize>,
    pub(super) extents: Extents,
}

/// A sector that was written but not synced. The device may hold any of its versions, because the
/// OS can write back a dirty page at any time.
#[derive(Clone, Debug, Default)]
pub(super) struct Pending {
    /// Versions between the device's and the cache's, oldest first.
    pub(super) older: Vec<Sector>,
    /// A failed sync marked the sector clean: no later sync writes it.
    pub(super) dropped: bool,
}

impl Inode {
    pub(super) fn new(name: Arc<str>) -> Self {
        Inode {
            name,
            cache: Pages::default(),
            device: Pages::default(),
            pending: BTreeMap::new(),
            sizes: Vec::new(),
            unreadable: BTreeSet::new(),
            extents: Extents::default(),
        }
    }

    /// A file with these bytes, all of them on the device.
    pub(super) fn synced(name: Arc<str>, device: Pages, unreadable: BTreeSet<usize>) -> Self {
        let extents = Extents::of_written(device.len());
        Inode { cache: device.clone(), device, unreadable, extents, ..Inode::new(name) }
    }

    pub(super) fn resized(&self) -> bool {
        self.cache.len() != self.device.len() || !self.sizes.is_empty()
    }

    /// Marks a sector as unsynced before it changes. If it is already unsynced, its current content
    /// is kept as an intermediate version that a crash may leave.
    fn touch(&mut self, sector: usize) {
        let now = self.cache.sector(sector);
        let device = &self.device;
        self.pending
            .entry(sector)
            .and_modify(|p| {
                let known = same(&now, &device.sector(sector)) || p.older.iter().any(|o| same(o, &now));
                if !known {
                    p.older.push(now);
                }
                p.dropped = false;
            })
            .or_default();
    }

    /// Writes bytes within the file.
    pub(super) fn write(&mut self, start: usize, bytes: &[u8]) {
        if !bytes.is_empty() {
            (start / SECTOR..=(start + bytes.len() - 1) / SECTOR).for_each(|sector| self.touch(sector));
            self.cache.write(start, bytes);
        }
    }

    pub(super) fn resize(&mut self, len: usize) {
        let old = self.cache.len();
        if len == old {
            return;
        }
        if old != self.device.len() && !self.sizes.contains(&old) {
            self.sizes.push(old);
        }
        // Truncated bytes read as zeros if the file grows again. Growing does not dirty any sector.
        (len / SECTOR..old.div_ceil(SECTOR)).for_each(|sector| self.touch(sector));
        self.cache.resize(len);
        self.extents.resize(len);
    }

    /// A successful sync. Pages that a failed sync marked clean are not written.
    pub(super) fn sync(&mut self) {
        self.device.resize(self.cache.len());
        self.extents.sync();
        self.sizes.clear();
        let cache = &self.cache;
        let device = &mut self.device;
        self.pending.retain(|sector, p| {
            if !p.dropped {
                device.set(*sector, cache.sector(*sector));
            }
            p.dropped
        });
    }

    /// A failed sync that leaves the pages clean.
    pub(super) fn drop_pages(&mut self) {
        self.pending.values_mut().for_each(|p| p.dropped = true);
    }

    /// Evicts clean pages, so that pages dropped by a failed sync are read from the device from now
    /// on.
    pub(super) fn evict(&mut self) {
        let cache = &mut self.cache;
        let device = &self.device;
        self.pending.retain(|sector, p| {
            if p.dropped {
                cache.set(*sector, device.sector(*sector));
            }
            !p.dropped
        });
        // Eviction restores whole sectors, but the cached file may end inside one. Growing and
        // shrinking the file zeroes the bytes beyond its end.
        let len = self.cache.len();
        self.cache.resize(len.next_multiple_of(SECTOR));
        self.cache.resize(len);
    }
}
