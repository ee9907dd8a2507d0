//! The ids of a directory's replicas, and the starts of this host and its peers.
//!
//! A replica id is a hash of the directory's incarnation, the group's id, and the nonce in the
//! replica's record. So it changes with the directory, with a rollback that a peer has noticed, and
//! whenever a replica starts without entries after another has existed here.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use seawall::io::Disk;

use super::directories::Directories;
use super::error::IdentityError;
use super::incarnations_file::IncarnationsFile;
use super::record::{GroupStart, ReplicaRecord, Standing};
use super::stored_file::{self, StoredFile};
use crate::util::random::random_id;
use crate::wire::registry::HistoryId;
use crate::wire::starts::{Start, Starts};

pub(crate) struct Incarnations {
    file: StoredFile<IncarnationsFile>,
    /// A copy from the file, because every frame needs it.
    incarnation: AtomicU64,
    /// The starts that this host shows to its peers, without the present one if that could not be
    /// made durable at once. A peer must not remember a start that a power failure can take back.
    shown: Mutex<ShownStarts>,
}

struct ShownStarts {
    starts: Starts,
    /// A peer has seen them, and would take any others for those of a second process.
    is_final: bool,
}

/// Begins a new incarnation if the file has forgotten this start. Returns whether it has.
pub(super) fn renew_if_rolled_back(
    contents: &mut IncarnationsFile,
    remembered: Start,
    may_exist: impl Fn(u64) -> bool,
) -> bool {
    let is_rolled_back = contents.starts.has_forgotten(remembered);
    if is_rolled_back {
        renew(contents, may_exist);
    }
    is_rolled_back
}

/// Begins a new incarnation, whose replicas may have lost acknowledged data. A deleted replica has
/// none to lose, and its successor must be able to found a new group.
fn renew(contents: &mut IncarnationsFile, may_exist: impl Fn(u64) -> bool) {
    contents.starts = Starts::first(random_id(), random_id());
    for (group, record) in &mut contents.replicas {
        if may_exist(*group) {
            *record = record.rolled_back();
        }
    }
}

impl Incarnations {
    /// Reads the file, and counts a start. If the file is missing, corrupt or of another directory,
    /// the `existing` groups get new replica ids, and count as restored. If the log may have lost
    /// acknowledged records, they durably get new ids and count as rolled back. Blocks.
    pub(crate) fn load(
        disk: Arc<dyn Disk>,
        directories: &Directories,
        existing: impl Iterator<Item = u64>,
        has_lost_data: bool,
    ) -> Result<Incarnations, IdentityError> {
        let directory = directories.own();
        let stored = stored_file::read_unless_corrupt::<IncarnationsFile>(&*disk)?;
        let stored = stored.filter(|stored| stored.directory == directory.nonce);
        let mut contents = stored.unwrap_or_else(|| IncarnationsFile {
            directory: directory.nonce,
            starts: Starts::first(random_id(), random_id()),
            peers: BTreeMap::new(),
            replicas: existing.map(|group| (group, ReplicaRecord::restored())).collect(),
        });
        if has_lost_data {
            // The loss may have taken whole groups.
            renew(&mut contents, |_| true);
            // Without the identity file, the next start would count these replicas as restored.
            directories.sync()?;
            stored_file::store(&*disk, &contents)?;
        }
        let incarnation = AtomicU64::new(contents.starts.latest().incarnation);
        let shown = Mutex::new(ShownStarts { starts: contents.starts.clone(), is_final: false });
        let file = StoredFile::new(disk, contents);
        file.update(|contents| {
            contents.starts.add(random_id());
            true
        });
        Ok(Incarnations { file, incarnation, shown })
    }

    pub(crate) fn incarnation(&self) -> u64 {
        self.incarnation.load(Ordering::Acquire)
    }

    pub(crate) fn is_synced(&self) -> bool {
        self.has_synced(self.file.generation())
    }

    pub(crate) fn has_synced(&self, generation: u64) -> bool {
        self.file.has_synced(generation)
    }

    /// Writes the file if its contents have changed. Blocks.
    pub(crate) fn sync(&self) -> Result<(), IdentityError> {
        self.file.sync()?;
        let durable = self.file.get(|contents| contents.starts.clone());
        let mut shown = self.shown.lock();
        if !shown.is_final {
            shown.starts = durable;
        }
        Ok(())
    }

    /// See [`StoredFile::scrub`].
    pub(crate) fn scrub(&self) -> Option<String> {
        self.file.scrub()
    }

    pub(crate) fn close(&self) {
        self.file.close();
    }

    /// The starts that this host shows to its peers.
    pub(crate) fn starts(&self) -> Starts {
        let mut shown = self.shown.lock();
        shown.is_final = true;
        shown.starts.clone()
    }

    pub(crate) fn remembered(&self, peer: u64) -> Option<Start> {
        self.file.get(|contents| contents.peers.get(&peer).copied())
    }

    pub(crate) fn remember(&self, peer: u64, start: Start) {
        self.file.update(|contents| contents.peers.insert(peer, start) != Some(start));
    }

    /// Takes a start of this directory that a peer remembers. If the directory has forgotten it,
    /// begins a new incarnation, and returns true.
    pub(crate) fn check_rollback(&self, remembered: Start, may_exist: impl Fn(u64) -> bool) -> bool {
        let mut is_rolled_back = false;
        self.file.update(|contents| {
            is_rolled_back = renew_if_rolled_back(contents, remembered, may_exist);
            if is_rolled_back {
                self.incarnation.store(contents.starts.latest().incarnation, Ordering::Release);
                *self.shown.lock() = ShownStarts { starts: contents.starts.clone(), is_final: true };
            }
            is_rolled_back
        });
        is_rolled_back
    }

    pub(crate) fn record(&self, group: u64) -> Option<ReplicaRecord> {
        self.file.get(|contents| contents.replicas.get(&group).copied())
    }

    /// Returns the generation of the file that has the record.
    pub(crate) fn set_record(&self, group: u64, record: ReplicaRecord) -> u64 {
        self.file.update(|contents| contents.replicas.insert(group, record) != Some(record))
    }

    /// By group, the history in which this directory was last registered.
    pub(crate) fn histories(&self) -> BTreeMap<u64, HistoryId> {
        let with_history = |(group, record): (&u64, &ReplicaRecord)| Some((*group, record.history?));
        self.file.get(|contents| contents.replicas.iter().filter_map(with_history).collect())
    }

    /// Whether the replica of a group has met a registry, which then protects it.
    pub(crate) fn has_met_registry(&self, group: u64) -> bool {
        self.record(group)
            .is_some_and(|record| record.standing != Standing::New && record.cluster_id.is_some())
    }

    /// Whether the replica of a group is older than the directory's id, and is not registered yet.
    pub(crate) fn is_restored(&self, group: u64) -> bool {
        self.record(group)
            .is_some_and(|record| matches!(record.standing, Standing::Restored | Standing::Rejoining))
    }

    /// Whether the replica of a group is restored, and has not met a registered one since.
    pub(crate) fn awaits_recovery(&self, group: u64) -> bool {
        self.record(group).is_some_and(|record| record.standing == Standing::Restored)
    }

    /// Notes that the group is about to be deleted, so that the next replica gets another id.
    pub(crate) fn mark_deleted(&self, group: u64) {
        self.set_record(group, self.record(group).unwrap_or_default().deleted());
    }

    /// Gives a replica that may have lost its latest writes another id.
    pub(crate) fn mark_outdated(&self, group: u64) {
        let record = self.record(group).unwrap_or_default().rolled_back();
        self.set_record(group, ReplicaRecord { nonce: random_id(), ..record });
    }

    /// Gives a replica that starts without entries another id than its predecessor had. Returns
    /// whether there was one; the file must then be synced before the replica starts.
    pub(crate) fn start_empty(&self, group: u64, start: GroupStart) -> bool {
        let Some(predecessor) = self.record(group) else { return false };
        self.set_record(group, predecessor.empty_successor(start, random_id()));
        true
    }
}
