//! The storage of a machine: the log's directory, and the application's own data beside it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use seawall::io::Disk;
use seawall::io::sim::{CrashStyle, SimDisk};

use super::Device;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct VolumeId(u64);

impl VolumeId {
    fn next() -> VolumeId {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        VolumeId(COUNT.fetch_add(1, Ordering::Relaxed))
    }
}

/// The transactions of a durable state machine. Each is its whole state, or empty if there is none.
#[derive(Clone, Debug, Default)]
pub struct Database {
    pub committed: Vec<u8>,
    /// The one that a power failure leaves.
    pub synced: Vec<u8>,
}

#[derive(Clone, Debug)]
pub struct Volume {
    pub id: VolumeId,
    pub disk: SimDisk,
    /// The inode number of the log's superblock. An image keeps it, unlike a copy of the files.
    pub inode: u64,
    /// By group, the number of the incarnation that the application has started here.
    pub incarnations: BTreeMap<u64, usize>,
    /// By group.
    pub databases: BTreeMap<u64, Database>,
    /// The groups of which this volume has a restored replica that no leader has registered yet.
    pub impersonates: BTreeSet<u64>,
    /// By member, the outdated address in the configuration file, or `None` if it lists none.
    pub neglected_addresses: BTreeMap<u64, Option<String>>,
    /// The partitions that the application has deleted here, which do not return by themselves.
    pub deleted: BTreeSet<u64>,
    /// Those of them that were deleted while the disk may have had no space for the record.
    pub deleted_while_full: BTreeSet<u64>,
    /// The groups whose deletion the application has begun, and whose databases it still has.
    pub being_deleted: BTreeSet<u64>,
    /// The outcome of the last call that drained or resumed the host; `None` if it is not known.
    pub is_drained: Option<bool>,
    pub has_bit_rot: bool,
    /// A bit was flipped in the log's last block, whose entries a database may have applied.
    pub has_rotten_tail: bool,
}

impl Volume {
    pub fn empty() -> Volume {
        let id = VolumeId::next();
        Volume {
            id,
            disk: SimDisk::new(),
            inode: id.0,
            incarnations: BTreeMap::new(),
            databases: BTreeMap::new(),
            impersonates: BTreeSet::new(),
            neglected_addresses: BTreeMap::new(),
            deleted: BTreeSet::new(),
            deleted_while_full: BTreeSet::new(),
            being_deleted: BTreeSet::new(),
            is_drained: Some(false),
            has_bit_rot: false,
            has_rotten_tail: false,
        }
    }

    /// A snapshot of the block device.
    pub fn image(&self) -> Volume {
        Volume { id: VolumeId::next(), disk: self.disk.crash(CrashStyle::KeepAll), ..self.clone() }
    }

    pub fn lose_power(&mut self, seed: u64) {
        self.disk = self.disk.crash(CrashStyle::Chaos(seed));
        self.databases.values_mut().for_each(|database| database.committed = database.synced.clone());
    }

    /// The last transaction of a durable state machine.
    pub fn transaction(&self, group: u64) -> Option<&[u8]> {
        self.databases.get(&group).map(|database| &database.committed[..]).filter(|bytes| !bytes.is_empty())
    }

    /// A full disk must not prevent a deletion, so the host writes its record later.
    pub fn has_recorded_deletion(&self, group: u64) -> bool {
        self.deleted.contains(&group) && !self.deleted_while_full.contains(&group)
    }

    /// Deletes the identity file. The records of deleted replicas are void without it.
    pub fn forget_identity(&mut self) {
        self.disk.take("replica/identity");
        self.deleted.clear();
    }

    /// Makes an image a copy of its files, which a host notices by itself.
    pub fn renumber_files(&mut self) {
        self.inode = self.id.0;
        self.deleted.clear();
    }

    /// The disk as a tool sees it while its host is stopped.
    pub fn offline_disk(&self) -> Arc<dyn Disk> {
        Device::mount(self.disk.clone(), self.inode, Box::leak(Box::default()), Duration::ZERO)
    }

    /// The total size of the files in the log's directory.
    pub fn used_bytes(&self) -> u64 {
        let files = self.disk.files();
        files.iter().filter_map(|name| self.disk.contents(name)).map(|bytes| bytes.len() as u64).sum()
    }
}
