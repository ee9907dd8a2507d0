//! A host's record of its own directory and those of the other members.
//!
//! Every directory has a random id, and hosts exchange the ids that they know (their roster) in
//! every handshake. That keeps hosts of different clusters from connecting.
//!
//! Invariants:
//!
//! 1. A host accepts frames from a member only from the directory that it has recorded for it.
//! 2. It records a different directory only on a connection that it dialed itself, so a stranger
//!    that calls in cannot take over a member id.

use std::ops::RangeInclusive;
use std::sync::Arc;

use seawall::io::Disk;

use super::error::IdentityError;
use super::identity_file::IdentityFile;
use super::stored_file::{self, StoredFile};
use crate::util::random::random_id;
use crate::wire::roster::{DirectoryId, Roster};

/// The maximum number of roster entries (member ids with their directory ids) sent in one
/// handshake. A caller reads at most 4,096 bytes of the reply.
const MAX_SHARED: usize = 128;

/// The roster size beyond which a peer's entries about other members are ignored.
const MAX_ROSTER: usize = 4096;

pub(crate) struct Directories {
    id: u64,
    own: DirectoryId,
    file: StoredFile<IdentityFile>,
    is_new: bool,
}

impl Directories {
    /// Reads the identity file of member `id`. If it is missing or belongs to another log, the
    /// directory gets a new id. So it does if the file is corrupt, and `may_replace_corrupt`.
    pub(crate) fn load(
        disk: Arc<dyn Disk>,
        id: u64,
        log: u64,
        may_replace_corrupt: bool,
    ) -> Result<Directories, IdentityError> {
        let read = if may_replace_corrupt { stored_file::read_unless_corrupt } else { stored_file::read };
        let stored: Option<IdentityFile> = read(&*disk)?;
        let stored = stored.filter(|stored| stored.roster.get(&id).is_some_and(|own| own.log == log));
        let own = stored.as_ref().and_then(|stored| stored.roster.get(&id).copied());
        let is_new = own.is_none();
        let own = own.unwrap_or_else(|| DirectoryId { log, nonce: random_id() });
        let file = StoredFile::new(disk, stored.unwrap_or_default());
        file.update(|contents| contents.roster.insert(id, own).is_none());
        Ok(Directories { id, own, file, is_new })
    }

    pub(crate) fn own(&self) -> DirectoryId {
        self.own
    }

    /// Whether the directory will have the same id after a crash.
    pub(crate) fn has_stored_id(&self) -> bool {
        !self.is_new || self.file.has_synced(1)
    }

    pub(crate) fn is_synced(&self) -> bool {
        self.file.has_synced(self.file.generation())
    }

    /// Writes the identity file if its contents have changed. Blocks.
    pub(crate) fn sync(&self) -> Result<(), IdentityError> {
        self.file.sync()
    }

    /// See [`StoredFile::scrub`].
    pub(crate) fn scrub(&self) -> Option<String> {
        self.file.scrub()
    }

    pub(crate) fn close(&self) {
        self.file.close();
    }

    /// The part of the roster (the directory id known for each member) that is sent to `peer`. It
    /// always covers both ends of the connection.
    pub(crate) fn roster_for(&self, peer: u64) -> Roster {
        self.file.get(|IdentityFile { roster, .. }| {
            let ends = [self.id, peer].into_iter().filter_map(|id| roster.get_key_value(&id));
            ends.chain(roster).take(MAX_SHARED).map(|(id, directory)| (*id, *directory)).collect()
        })
    }

    /// Records directory ids from `theirs`, the roster that `peer` sent: the peer's own, and those
    /// of members unknown here. Returns false, and changes nothing, if this would replace a
    /// directory without `may_replace`.
    pub(crate) fn record(&self, peer: u64, theirs: &Roster, may_replace: bool) -> bool {
        let mut is_recorded = false;
        self.file.update(|IdentityFile { roster, .. }| {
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

    /// Forgets the directories of the other members, as if this host had met none.
    pub(crate) fn forget_others(&self) {
        self.file.update(|IdentityFile { roster, .. }| {
            let before = roster.len();
            roster.retain(|id, _| *id == self.id);
            roster.len() != before
        });
    }

    pub(crate) fn failed_batch(&self, group: u64) -> Option<RangeInclusive<u64>> {
        self.file.get(|contents| contents.failed_batches.get(&group).cloned())
    }

    pub(crate) fn forget_failed_batch(&self, group: u64) {
        self.file.update(|contents| contents.failed_batches.remove(&group).is_some());
    }

    pub(crate) fn set_failed_batch(&self, group: u64, batch: RangeInclusive<u64>) {
        self.file.update(|contents| contents.failed_batches.insert(group, batch.clone()) != Some(batch));
    }
}
