//! The list of a log's groups that is kept beside it, for the day when it does not open.
//! The file also says whether the host is drained.

use std::sync::Arc;

use seawall::io::Disk;
use seawall::raft::RaftLog;

use super::error::NotRebuilt;
use super::inventory_file::{InventoryFile, ListedGroup, Phase};
use crate::error::Error;
use crate::identity::{IdentityError, StoredFile, read_unless_corrupt, store};

pub(crate) struct Inventory {
    file: StoredFile<InventoryFile>,
    /// Whether the file was there, and intact.
    was_stored: bool,
}

/// The most corrupt logs that are kept beside a log.
pub(super) const MAX_SET_ASIDE: u8 = 16;

/// The subdirectory for the corrupt log with this number.
pub(super) fn directory(number: u8) -> String {
    format!("corrupt-{number}")
}

impl Inventory {
    pub(crate) fn load(disk: Arc<dyn Disk>) -> Result<Inventory, IdentityError> {
        let stored = read_unless_corrupt(&*disk)?;
        Ok(Inventory {
            was_stored: stored.is_some(),
            file: StoredFile::new(disk, stored.unwrap_or_default()),
        })
    }

    /// Writes the file if its contents have changed. Blocks.
    pub(crate) fn sync(&self) -> Result<(), IdentityError> {
        self.file.sync()
    }

    pub(crate) fn is_synced(&self) -> bool {
        self.file.has_synced(self.file.generation())
    }

    /// See [`StoredFile::scrub`].
    pub(crate) fn scrub(&self) -> Option<String> {
        self.file.scrub()
    }

    pub(crate) fn close(&self) {
        self.file.close();
    }

    pub(super) fn owner(&self) -> Option<u64> {
        self.file.get(|contents| contents.owner)
    }

    pub(super) fn phase(&self) -> Phase {
        self.file.get(|contents| contents.phase)
    }

    pub(super) fn enter(&self, phase: Phase) -> Result<(), IdentityError> {
        self.file.update(|contents| std::mem::replace(&mut contents.phase, phase) != phase);
        self.sync()
    }

    /// Writes the file as it was before the rebuild into the directory of the corrupt log. Blocks.
    pub(super) fn save_into(&self, disk: &dyn Disk) -> Result<(), IdentityError> {
        store(disk, &InventoryFile { phase: Phase::Intact, ..self.file.get(Clone::clone) })
    }

    pub(super) fn check_majorities(&self) -> Result<(), NotRebuilt> {
        self.file.get(|InventoryFile { groups, .. }| {
            match groups.iter().find(|(_, group)| !group.has_majority_elsewhere) {
                Some((id, _)) => Err(NotRebuilt::NoMajority(*id)),
                None if !self.was_stored => Err(NotRebuilt::UnknownGroups),
                None => Ok(()),
            }
        })
    }

    /// Whether every group can continue without the vote of this host.
    pub(crate) fn has_majorities_elsewhere(&self) -> bool {
        self.check_majorities().is_ok()
    }

    /// The directory of the log that was set aside, while the new one lacks its groups.
    pub(crate) fn unfinished_rebuild(&self) -> Option<String> {
        match self.phase() {
            Phase::Intact => None,
            Phase::Moving(number) | Phase::Creating(number) => Some(directory(number)),
        }
    }

    /// Joins the groups that were in the log that was set aside. Blocks.
    pub(crate) fn finish_rebuild(&self, log: &RaftLog) -> Result<(), Error> {
        let groups: Vec<u64> = self.file.get(|contents| contents.groups.keys().copied().collect());
        for id in groups {
            if log.group(id).is_none() {
                log.create_hosted_group(id)?;
            }
            self.change(id, |group| group.is_rebuilt = true);
        }
        self.enter(Phase::Intact).map_err(Error::invalid)
    }

    /// Lists exactly these groups of this member. A repair may have changed them.
    pub(crate) fn set_groups(&self, member: u64, ids: &[u64]) {
        self.file.update(|InventoryFile { groups, owner, .. }| {
            let is_new_owner = owner.replace(member) != Some(member);
            let listed = ids.iter().map(|id| (*id, groups.get(id).copied().unwrap_or_default())).collect();
            std::mem::replace(groups, listed) != *groups || is_new_owner
        });
    }

    /// Returns whether the file has to be written.
    pub(crate) fn record(&self, id: u64, has_majority_elsewhere: bool) -> bool {
        self.change(id, |group| group.has_majority_elsewhere = has_majority_elsewhere)
    }

    fn change(&self, id: u64, change: impl FnOnce(&mut ListedGroup)) -> bool {
        let mut is_changed = false;
        self.file.update(|InventoryFile { groups, .. }| {
            let mut group = groups.get(&id).copied().unwrap_or_default();
            change(&mut group);
            is_changed = groups.insert(id, group) != Some(group);
            is_changed
        });
        is_changed
    }

    pub(crate) fn remove(&self, id: u64) {
        self.file.update(|contents| contents.groups.remove(&id).is_some());
    }

    pub(crate) fn is_drained(&self) -> bool {
        self.file.get(|contents| contents.is_drained)
    }

    pub(crate) fn set_drained(&self, is_drained: bool) {
        self.file.update(|contents| std::mem::replace(&mut contents.is_drained, is_drained) != is_drained);
    }

    pub(crate) fn is_rebuilt(&self, id: u64) -> bool {
        self.file.get(|contents| contents.groups.get(&id).is_some_and(|group| group.is_rebuilt))
    }
}
