//! Opens a host's log, and sets it aside first if it is corrupt or has a bad sector.

use std::sync::Arc;

use seawall::LogView;
use seawall::io::Disk;
use seawall::raft::repair::files_beside_the_log;
use seawall::raft::{Error as StoreError, RaftLog, RaftOptions};
use seawall::repair::LogFiles;

use super::error::NotRebuilt;
use super::inventory::{Inventory, MAX_SET_ASIDE, directory};
use super::inventory_file::Phase;
use crate::error::Error;
use crate::identity::{DormantIdentity, IdentityError};
use crate::util::bad_sector::retry_unreadable;

/// `limit` bounds the total size of the logs that are set aside. Blocks.
pub(crate) fn open_log(disk: &Arc<dyn Disk>, options: RaftOptions, limit: u64) -> Result<RaftLog, Error> {
    let found = Inventory::load(Arc::clone(disk)).map_err(Error::invalid)?;
    let for_owner = || match found.owner() {
        Some(owner) => options.check_owner(&**disk, owner).map(|()| options.clone().node_id(owner)),
        None => Ok(options.clone()),
    };
    if let Phase::Moving(_) = found.phase() {
        for_owner()?;
        set_aside(disk, limit).map_err(Error::invalid)?;
    }
    let first = match found.phase() {
        Phase::Intact => {
            // A rebuilt superblock may record no owner, and the open would adopt the log.
            if let Err(mismatch) = for_owner()
                && LogView::open_on(disk).is_ok_and(|log| log.owner().is_none())
            {
                return Err(mismatch.into());
            }
            options.clone()
        }
        Phase::Moving(_) | Phase::Creating(_) => for_owner()?.first_start(true),
    };
    match retry_unreadable(|| first.clone().open_on(Arc::clone(disk)), is_unreadable) {
        Err(corrupt) if (is_corruption(&corrupt) || is_unreadable(&corrupt)) && limit > 0 => {
            let options = for_owner()?;
            // A new log would be written under the wrong key, or in plain text.
            options.check_keys(disk)?;
            let refusal =
                |why| Error::invalid(format!("{corrupt}. The log is not rebuilt from peers, because {why}"));
            set_aside(disk, limit).map_err(refusal)?;
            Ok(options.first_start(true).open_on(Arc::clone(disk))?)
        }
        opened => Ok(opened?),
    }
}

fn is_corruption(error: &StoreError) -> bool {
    matches!(error, StoreError::Log(seawall::Error::Corruption(_)) | StoreError::Incomplete { .. })
}

/// Other I/O errors say nothing about the stored data, and a new log would not cure them.
fn is_unreadable(error: &StoreError) -> bool {
    matches!(
        error,
        StoreError::Log(seawall::Error::Io { op: "read", source, .. }) if seawall::Error::is_device_failure(source)
    )
}

fn set_aside(disk: &Arc<dyn Disk>, limit: u64) -> Result<(), NotRebuilt> {
    let files = LogFiles::lock(disk, files_beside_the_log())?;
    let inventory = Inventory::load(Arc::clone(disk))?;
    let number = match inventory.phase() {
        Phase::Moving(number) => number,
        Phase::Intact | Phase::Creating(_) => {
            inventory.check_majorities()?;
            find_room(&files, limit)?
        }
    };
    inventory.enter(Phase::Moving(number))?;
    let name = directory(number);
    let cannot_create =
        |source| IdentityError::Write { path: disk.path_of(&name).display().to_string(), source };
    let target = disk.subdir(&name).map_err(cannot_create)?;
    DormantIdentity::save(&**disk, &*target)?;
    inventory.save_into(&*target)?;
    files.move_into(&name)?;
    Ok(inventory.enter(Phase::Creating(number))?)
}

/// The number of the directory to move the log into.
fn find_room(files: &LogFiles, limit: u64) -> Result<u8, NotRebuilt> {
    if files.has_standby() {
        return Err(NotRebuilt::Standby);
    }
    let mut bytes = files.bytes()?;
    let mut free = None;
    for number in 1..=MAX_SET_ASIDE {
        match files.bytes_in(&directory(number))? {
            Some(earlier) => bytes += earlier,
            None => free = free.or(Some(number)),
        }
    }
    if bytes > limit {
        return Err(NotRebuilt::TooLarge { bytes, limit });
    }
    free.ok_or(NotRebuilt::TooOften)
}
