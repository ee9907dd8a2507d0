//! Opens a host's log, and sets it aside first if it is corrupt.

use std::sync::Arc;

use seawall::io::Disk;
use seawall::raft::repair::files_beside_the_log;
use seawall::raft::{Error as StoreError, RaftLog, RaftOptions};
use seawall::repair::LogFiles;

use super::error::NotRebuilt;
use super::inventory::{Inventory, MAX_SET_ASIDE, directory};
use super::inventory_file::Phase;
use crate::error::Error;
use crate::identity::{DormantIdentity, IdentityError};

/// `limit` bounds the total size of the logs that are set aside. Blocks.
pub(crate) fn open_log(disk: &Arc<dyn Disk>, options: RaftOptions, limit: u64) -> Result<RaftLog, Error> {
    let inventory = || Inventory::load(Arc::clone(disk)).map_err(Error::invalid);
    if let Phase::Moving(_) = inventory()?.phase() {
        set_aside(disk, limit).map_err(Error::invalid)?;
    }
    let may_create = inventory()?.phase() != Phase::Intact;
    let first = if may_create { options.clone().create_if_missing() } else { options.clone() };
    match first.open_on(Arc::clone(disk)) {
        Err(corrupt) if is_corruption(&corrupt) && limit > 0 => {
            // A new log would be written under the wrong key, or in plain text.
            options.check_keys(disk)?;
            let refusal =
                |why| Error::invalid(format!("{corrupt}. The log is not rebuilt from peers, because {why}"));
            set_aside(disk, limit).map_err(refusal)?;
            Ok(options.create_if_missing().open_on(Arc::clone(disk))?)
        }
        opened => Ok(opened?),
    }
}

fn is_corruption(error: &StoreError) -> bool {
    matches!(error, StoreError::Log(seawall::Error::Corruption(_)) | StoreError::Incomplete { .. })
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
