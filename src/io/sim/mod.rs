//! A simulated disk for crash and fault testing. It separates volatile from durable content, can
//! crash into any state that POSIX allows, and can fail any call.
//!
//! ```text
//!   write, set_len        sync            crash
//!  ---------------> cache -----> device  -------> a new disk: of each sector that was written and not synced,
//!   create, rename,   names -------^               the old bytes, the new ones, some in between, a mixture, zeros,
//!   remove            directory sync               or garbage; of each size and name not synced, the old or the new
//! ```
//!
//! A [`SimDisk`] is a handle to a directory on a simulated machine; pass it to the code under test
//! as its [`Disk`](super::Disk). A single-threaded run is fully determined by its seed.
//!
//! * [`SimDisk::plan`] sets which call fails and how: an operating system error, a short write, a
//!   failed sync that drops or keeps its pages, a power failure. [`SimDisk::set_space`] limits its
//!   space, [`SimDisk::break_sector`] makes a sector unreadable.
//! * [`SimDisk::copy_on_write`] and [`SimDisk::share_files`] make bytes take new space when they
//!   are written again.
//! * [`SimDisk::crash`] returns the disk after a power failure; [`SimDisk::kill`] the one after the
//!   process was killed, when the cache survives. [`SimDisk::evict`] drops from the cache what a
//!   failed sync left clean.
//! * [`SimDisk::unsynced`] lists what a crash may keep or lose, and [`SimDisk::crash_as`] decides
//!   about each item, so all combinations can be enumerated.
//! * [`SimDisk::keep_history`] makes one run serve for a crash at each of its calls:
//!   [`SimDisk::before`] is the disk as it was then. [`SimDisk::fingerprint`] tells whether a state
//!   was seen before.
//! * [`SimDisk::move_directory`] and [`SimDisk::remove_directory`] change what a path leads to;
//!   handles opened before still work in the directory.
//! * [`SimDisk::trace`] lists the calls.
//!
//! # A crash at every call
//!
//! ```
//! use std::sync::Arc;
//! use seawall::io::sim::{CrashStyle, SimDisk};
//! use seawall::{Error, Options, Wal};
//!
//! fn open(disk: &SimDisk) -> Result<Wal, Error> {
//!     // On one thread, so that each run makes the same calls.
//!     Options::new().segment_size(64 << 10).threads(false).open_on(Arc::new(disk.clone()))
//! }
//!
//! let disk = SimDisk::new();
//! disk.keep_history();
//! let wal = open(&disk)?;
//! let mut acknowledged = Vec::new(); // the call count at each acknowledgement
//! for n in 0..3u8 {
//!     wal.append([n; 100])?;
//!     acknowledged.push(disk.calls());
//! }
//! for call in disk.history() {
//!     let before = disk.before(call).unwrap();
//!     for style in [CrashStyle::LoseAll, CrashStyle::KeepAll, CrashStyle::Chaos(call)] {
//!         let found = open(&before.crash(style))?;
//!         let promised = acknowledged.iter().filter(|at| **at <= call).count();
//!         assert!(found.iter().count() >= promised, "power off before call {call}, {style:?}");
//!     }
//! }
//! # Ok::<(), Error>(())
//! ```
//!
//! Assumptions: directories themselves are durable, a rename is atomic, and bytes of a file that
//! were never written read as zeros.

mod cow_sectors;
mod crash;
mod directory;
mod disk;
mod errno;
mod fault;
mod inode;
mod rng;
mod space_accounting;
#[cfg(test)]
mod tests;
mod trace;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;

use cow_sectors::{Pages, mix};
use inode::Inode;
use trace::Event;

pub use cow_sectors::{SECTOR, TEAR};
pub use crash::{CrashStyle, Fate, Unsynced};
pub use fault::{Call, Fault, FaultPlan, SyncFailure, Trigger};
pub use rng::Rng;

/// A simulated directory, for use as a [`Disk`](super::Disk).
#[derive(Clone, Debug)]
pub struct SimDisk {
    world: Arc<Mutex<World>>,
    /// The path when the directory was opened.
    path: PathBuf,
    directory: DirectoryId,
}

/// The identity of a directory, which stays the same when it is renamed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct DirectoryId(u64);

/// The top directory.
const TOP: DirectoryId = DirectoryId(0);

/// A change to a directory entry that has not been synced.
#[derive(Clone, Debug)]
enum NameChange {
    Set { name: Arc<str>, inode: usize },
    Remove { name: Arc<str> },
    Rename { from: Arc<str>, to: Arc<str>, inode: usize },
}

type Names = BTreeMap<Arc<str>, usize>;

/// All files and directory entries. Clones share unchanged data.
#[derive(Clone, Debug, Default)]
struct State {
    inodes: Vec<Arc<Inode>>,
    /// The directory entries that the running OS sees.
    names: Arc<Names>,
    /// The synced directory entries.
    durable_names: Arc<Names>,
    pending: Vec<NameChange>,
    /// The subdirectories, and the key prefix of the files in each: the components of the
    /// directory's path, each followed by a slash.
    directories: BTreeMap<DirectoryId, String>,
    /// Number of subdirectories ever created.
    directories_made: u64,
    /// Overwrites need new space, unless copy-on-write is disabled for the file.
    copies_on_write: bool,
    /// The space charged to reflink copies of these files.
    copied: u64,
}

/// The simulated machine, shared by all [`SimDisk`] handles on it.
#[derive(Debug, Default)]
struct World {
    state: State,
    /// The held locks, by directory id and lock name.
    locks: BTreeSet<(DirectoryId, Arc<str>)>,
    plan: FaultPlan,
    calls: u64,
    trace: Vec<Event>,
    /// The state before each call that changes something, if history is kept.
    history: Option<BTreeMap<u64, State>>,
    /// Bytes that may still be allocated.
    space: Option<u64>,
    /// The power is off: every call fails.
    off: bool,
}

impl Default for SimDisk {
    fn default() -> Self {
        Self::new()
    }
}

impl SimDisk {
    /// An empty disk without faults.
    #[must_use]
    pub fn new() -> Self {
        SimDisk { world: Arc::default(), path: PathBuf::from("sim"), directory: TOP }
    }

    /// A disk on a separate machine, with this state and the same path.
    fn beside(&self, state: State, space: Option<u64>) -> SimDisk {
        let world = Arc::new(Mutex::new(World { state, space, ..World::default() }));
        SimDisk { world, path: self.path.clone(), directory: self.directory }
    }

    /// Sets the fault plan, and restarts the call count at 0.
    pub fn plan(&self, plan: FaultPlan) {
        let mut world = self.world.lock();
        world.plan = plan;
        world.calls = 0;
        world.history.iter_mut().for_each(BTreeMap::clear);
    }

    /// Calls since the plan was set.
    #[must_use]
    pub fn calls(&self) -> u64 {
        self.world.lock().calls
    }

    /// The calls so far, one line each.
    #[must_use]
    pub fn trace(&self) -> Vec<String> {
        self.world.lock().trace.iter().map(ToString::to_string).collect()
    }

    /// From now on the disk remembers its state before each call that changes something. Setting a
    /// plan, which restarts the call count, clears the history.
    pub fn keep_history(&self) {
        self.world.lock().history = Some(BTreeMap::new());
    }

    /// The calls whose preceding state is remembered: those that change something.
    #[must_use]
    pub fn history(&self) -> Vec<u64> {
        self.world.lock().history.iter().flat_map(|h| h.keys().copied()).collect()
    }

    /// The disk as it was before call `call`, to be crashed or killed: the state that a program
    /// leaves if that call and everything after it fails.
    #[must_use]
    pub fn before(&self, call: u64) -> Option<SimDisk> {
        let world = self.world.lock();
        let state = world.history.as_ref()?.get(&call)?.clone();
        Some(self.beside(state, world.space))
    }

    /// Limits the total size of all files, in bytes.
    pub fn set_space(&self, bytes: Option<u64>) {
        self.world.lock().space = bytes;
    }

    /// Makes the disk copy-on-write: an overwritten sector takes twice the space until the next
    /// sync, unless [`File::write_in_place`](super::File::write_in_place) was called while its file
    /// was empty.
    pub fn copy_on_write(&self) {
        self.world.lock().state.copies_on_write = true;
    }

    /// Simulates a reflink copy of all files, as `cp` makes on XFS and btrfs. Overwriting existing
    /// data then needs new space, and removing a file frees none of the shared space.
    pub fn share_files(&self) {
        let mut world = self.world.lock();
        let state = &mut world.state;
        let named: BTreeSet<usize> = state.names.values().copied().collect();
        let inodes = state.inodes.iter_mut().enumerate().filter(|(at, _)| named.contains(at));
        let shared = inodes.map(|(_, inode)| {
            let inode = Arc::make_mut(inode);
            inode.extents.share(inode.cache.len())
        });
        state.copied += shared.sum::<u64>();
    }

    /// The names of all files; in subdirectories, preceded by the directory's name.
    #[must_use]
    pub fn files(&self) -> Vec<String> {
        self.world.lock().state.names.keys().map(|n| n.to_string()).collect()
    }

    /// A file's bytes as a read would see them.
    #[must_use]
    pub fn contents(&self, name: &str) -> Option<Vec<u8>> {
        let world = self.world.lock();
        world.state.named(name).map(|i| i.cache.to_vec())
    }

    /// Adds a file whose content and directory entry are already durable.
    pub fn put(&self, name: &str, bytes: impl AsRef<[u8]>) {
        let mut world = self.world.lock();
        let state = &mut world.state;
        let name = Arc::<str>::from(name);
        let at = state.inodes.len();
        let pages = Pages::from_bytes(bytes.as_ref());
        state.inodes.push(Arc::new(Inode::synced(Arc::clone(&name), pages, BTreeSet::new())));
        Arc::make_mut(&mut state.names).insert(Arc::clone(&name), at);
        Arc::make_mut(&mut state.durable_names).insert(name, at);
    }

    /// Removes a file as if it had never existed.
    pub fn take(&self, name: &str) -> Option<Vec<u8>> {
        let mut world = self.world.lock();
        let bytes = world.state.named(name).map(|i| i.cache.to_vec());
        Arc::make_mut(&mut world.state.durable_names).remove(name);
        Arc::make_mut(&mut world.state.names).remove(name);
        bytes
    }

    /// Makes a sector of a file unreadable: reading it returns `EIO`.
    pub fn break_sector(&self, name: &str, sector: usize) {
        let mut world = self.world.lock();
        if let Some(at) = world.state.names.get(name).copied()
            && let Some(inode) = world.state.inodes.get_mut(at)
        {
            Arc::make_mut(inode).unreadable.insert(sector);
        }
    }

    /// Makes all sectors readable again, as after a transient failure of the device.
    pub fn heal_sectors(&self) {
        let mut world = self.world.lock();
        world.state.inodes.iter_mut().for_each(|inode| Arc::make_mut(inode).unreadable.clear());
    }

    /// The disk after the process was killed: the cache survives, locks are gone.
    #[must_use]
    pub fn kill(&self) -> SimDisk {
        let world = self.world.lock();
        self.beside(world.state.clone(), world.space)
    }

    /// Evicts clean pages from the page cache. Pages that a failed sync marked clean never reached
    /// the device, so reads then return the old data ([`SyncFailure::DropsPages`]).
    pub fn evict(&self) {
        let mut world = self.world.lock();
        world.state.inodes.iter_mut().for_each(|inode| Arc::make_mut(inode).evict());
    }

    /// A hash of the disk's state: names, contents, and whether anything is unsynced.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        let world = self.world.lock();
        let state = &world.state;
        let mut sum = mix(0, state.pending.len() as u64);
        for (name, at) in &*state.names {
            sum = name.bytes().fold(sum, |sum, b| mix(sum, u64::from(b)));
            let inode = state.inode(*at);
            sum = mix(sum, inode.cache.fingerprint());
            if !inode.pending.is_empty() || inode.resized() {
                sum = mix(mix(sum, inode.pending.len() as u64), inode.device.fingerprint());
            }
        }
        sum
    }
}

impl State {
    /// The file with this index.
    ///
    /// **Invariant.** Names and name changes refer to existing files: files are added and never
    /// removed.
    fn inode(&self, at: usize) -> &Arc<Inode> {
        assert!(at < self.inodes.len(), "a name leads to file {at} of {}", self.inodes.len());
        #[allow(clippy::indexing_slicing)] // just asserted
        &self.inodes[at]
    }

    fn named(&self, name: &str) -> Option<&Inode> {
        self.names.get(name).map(|at| &**self.inode(*at))
    }
}
