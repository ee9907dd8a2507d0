//! A host's record of its own directory and those of the other members (guarantees W16 and W22 in
//! `docs/guide/durability.md`).
//!
//! Raft assumes that a member id always refers to the same durable state. Operators break this by
//! wiping or restoring a directory, or by giving a member an address in another cluster. So every
//! directory has a random id, and hosts exchange the ids that they know (their roster) in every
//! handshake.
//!
//! Invariants:
//!
//! 1. A host accepts frames from a member only from the directory that it has recorded for it.
//! 2. It records a different directory only on a connection that it dialed itself, so a stranger
//!    that calls in cannot take over a member id.
//! 3. It does so only after the new directory has durably noted which groups it has lost. The
//!    member then neither votes nor campaigns in those groups until it has caught up.
//!
//! This state is local and not in the Raft log, because it must take effect before any election.

mod error;
mod file;

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use seawall::io::Disk;

pub(crate) use self::error::IdentityError;
#[cfg(feature = "test-hooks")]
pub(crate) use self::file::Contents as IdentityFile;
use self::file::{Contents, Loss};
use crate::util::random::random_id;
use crate::wire::cluster_id::ClusterId;
use crate::wire::roster::{DirectoryId, Roster};

/// The maximum number of roster entries (member ids with their directory ids) sent in one
/// handshake. A caller of protocol 1 reads at most 4,096 bytes of the reply.
const MAX_SHARED: usize = 128;

/// The roster size beyond which a peer's entries about other members are ignored.
const MAX_ROSTER: usize = 4096;

pub(crate) struct Identity {
    id: u64,
    contents: Mutex<Contents>,
    /// Held while the identity file is written. `None` after the host has shut down.
    disk: Mutex<Option<Arc<dyn Disk>>>,
    /// Counts changes of `contents`.
    generation: AtomicU64,
    synced_generation: AtomicU64,
}

impl Identity {
    /// Reads the identity file of member `id`. If it is missing or belongs to another log, the
    /// directory gets a new id.
    pub(crate) fn load(disk: Arc<dyn Disk>, id: u64, log: u64) -> Result<Identity, IdentityError> {
        let stored =
            file::read(&*disk).map_err(|source| IdentityError::Read { path: file::path(&*disk), source })?;
        let stored = stored.filter(|stored| stored.roster.get(&id).is_some_and(|own| own.log == log));
        let generation = AtomicU64::new(u64::from(stored.is_none()));
        let new = || Contents {
            roster: [(id, DirectoryId { log, nonce: random_id() })].into(),
            ..Contents::default()
        };
        let contents = Mutex::new(stored.unwrap_or_else(new));
        Ok(Identity {
            id,
            contents,
            disk: Mutex::new(Some(disk)),
            generation,
            synced_generation: AtomicU64::new(0),
        })
    }

    /// A counter that changes whenever the contents of the identity file change in memory.
    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    pub(crate) fn is_synced(&self) -> bool {
        self.synced_generation.load(Ordering::Acquire) == self.generation()
    }

    /// Writes the identity file if its contents have changed. Blocks.
    pub(crate) fn sync(&self) -> Result<(), IdentityError> {
        let disk = self.disk.lock();
        if self.is_synced() {
            return Ok(());
        }
        let disk = disk.as_deref().ok_or(IdentityError::Closed)?;
        let generation = self.generation();
        let bytes = self.contents.lock().encode();
        file::write(disk, &bytes)
            .map_err(|source| IdentityError::Write { path: file::path(disk), source })?;
        self.synced_generation.store(generation, Ordering::Release);
        Ok(())
    }

    /// Waits for a write of the identity file that is in progress and prevents further ones,
    /// because the directory may be opened again as soon as the log is closed.
    pub(crate) fn close(&self) {
        self.disk.lock().take();
    }

    /// Runs `change` on the identity file's contents in memory. `change` returns whether it
    /// modified them.
    fn update(&self, change: impl FnOnce(&mut Contents) -> bool) {
        let mut contents = self.contents.lock();
        if change(&mut contents) {
            self.generation.fetch_add(1, Ordering::AcqRel);
        }
    }

    /// The part of the roster (the directory id known for each member) that is sent to `peer`. It
    /// always covers both ends of the connection.
    pub(crate) fn roster_for(&self, peer: u64) -> Roster {
        let roster = &self.contents.lock().roster;
        let ends = [self.id, peer].into_iter().filter_map(|id| roster.get_key_value(&id));
        ends.chain(roster).take(MAX_SHARED).map(|(id, directory)| (*id, *directory)).collect()
    }

    /// Records directory ids from `theirs`, the roster that `peer` sent: the peer's own, and those
    /// of members unknown here. Returns false, and changes nothing, if this would replace a
    /// directory without `may_replace`.
    pub(crate) fn record(&self, peer: u64, theirs: &Roster, may_replace: bool) -> bool {
        let mut is_recorded = false;
        self.update(|Contents { roster, .. }| {
            let Some(directory) = theirs.get(&peer) else { return false };
            is_recorded = may_replace || roster.get(&peer).is_none_or(|known| known == directory);
            if !is_recorded {
                return false;
            }
            let is_changed = roster.insert(peer, *directory) != Some(*directory);
            let before = roster.len();
            for (id, directory) in theirs.iter().take(MAX_ROSTER.saturating_sub(before)) {
                roster.entry(*id).or_insert(*directory);
            }
            is_changed || roster.len() != before
        });
        is_recorded
    }

    /// Records that this member has lost its data for these groups, which its earlier directory
    /// had.
    pub(crate) fn mark_lost(&self, groups: &[u64]) {
        self.update(|Contents { losses, .. }| {
            let before = losses.len();
            for group in groups {
                losses.entry(*group).or_insert(Loss::Pending);
            }
            losses.len() != before
        });
    }

    pub(crate) fn is_lost(&self, group: u64) -> bool {
        self.contents.lock().losses.get(&group) == Some(&Loss::Pending)
    }

    pub(crate) fn mark_recovered(&self, group: u64) {
        self.update(|contents| contents.losses.insert(group, Loss::Recovered) != Some(Loss::Recovered));
    }

    /// Notes that the group is about to be deleted. The cluster id is kept, because only it
    /// distinguishes the deleted group from a new one with the same group id.
    pub(crate) fn mark_deleted(&self, group: u64, cluster_id: Option<ClusterId>) {
        self.update(|contents| {
            contents.failed_batches.remove(&group);
            if let Some(cluster_id) = cluster_id {
                contents.losses.insert(group, Loss::Deleted(cluster_id));
            }
            true
        });
    }

    /// Takes the cluster id of a peer's replica of the group. If this host deleted a group with
    /// that cluster id, the group still exists on other hosts, so the replica that was created here
    /// since is marked as having lost its data.
    pub(crate) fn check_deleted(&self, group: u64, cluster_id: ClusterId) {
        self.update(|Contents { losses, .. }| {
            losses.get(&group) == Some(&Loss::Deleted(cluster_id))
                && losses.insert(group, Loss::Pending).is_some()
        });
    }

    pub(crate) fn failed_batch(&self, group: u64) -> Option<RangeInclusive<u64>> {
        self.contents.lock().failed_batches.get(&group).cloned()
    }

    pub(crate) fn set_failed_batch(&self, group: u64, batch: RangeInclusive<u64>) {
        self.update(|contents| contents.failed_batches.insert(group, batch.clone()) != Some(batch));
    }
}
