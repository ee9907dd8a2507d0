//! The file `checkpointed`, from which a repair takes the checkpoint if the superblock is lost.
//!
//! Without it, the repair could tell neither released files from needed ones, nor corruption that
//! the checkpoint covers from a loss. The file has one slot of the superblock. If that is missing
//! or corrupt, the file's name still tells the log from one that never had a checkpoint.
//!
//! **Invariant.** The log has all records after a valid copy. The file is therefore written before
//! a checkpoint frees any segment, and emptied if that fails.

use std::io::ErrorKind;

use crate::error::{Error, LogUuid, Result};
use crate::format::superblock::{Checkpoint, Superblock};
use crate::format::{PAGE, WITH_REPLAY_START};
use crate::io::{Access, Disk, read_exact_at, write_all_at};

pub(crate) const CHECKPOINTED: &str = "checkpointed";

/// Durably copies the checkpoint of `superblock`, unless the disk is full.
pub(crate) fn copy_checkpoint(disk: &dyn Disk, superblock: &Superblock) -> Result<()> {
    match write(disk, superblock) {
        // A checkpoint and an open must work on a full disk. The next one tries again.
        Err(e) if e.is_full() => Ok(()),
        written => written,
    }
}

fn write(disk: &dyn Disk, superblock: &Superblock) -> Result<()> {
    let path = disk.path().join(CHECKPOINTED);
    let file = match disk.open(CHECKPOINTED, Access::ReadWrite) {
        Err(e) if e.kind() == ErrorKind::NotFound => {
            super::create_mark(disk, CHECKPOINTED)?;
            disk.open(CHECKPOINTED, Access::ReadWrite)
        }
        opened => opened,
    };
    let file = file.map_err(Error::at("open", &path))?;
    let written = write_all_at(&*file, &superblock.encode(), 0).and_then(|()| file.sync_data());
    if written.is_err() {
        // Best effort, because the disk has just failed.
        drop(file.set_len(0).and_then(|()| file.sync_all()));
    }
    written.map_err(Error::at("write", &path))
}

/// The checkpoint that was copied for the log `uuid`, if it can be read and trusted.
pub(crate) fn copied_checkpoint(disk: &dyn Disk, uuid: LogUuid) -> Option<Checkpoint> {
    let file = disk.open(CHECKPOINTED, Access::Read).ok()?;
    let mut slot = [0; PAGE];
    read_exact_at(&*file, &mut slot, 0).ok()?;
    let copy = Superblock::decode(&slot).ok()?;
    if copy.uuid == uuid && keeps_copy_current(&copy) { copy.checkpoint } else { None }
}

/// A log can take a checkpoint without updating the copy: on its standby, or under a release that
/// reads version 4.
pub(crate) fn keeps_copy_current(superblock: &Superblock) -> bool {
    superblock.other.is_none() && superblock.version >= WITH_REPLAY_START
}
