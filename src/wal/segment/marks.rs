//! Marks: empty files that record a fact about a log. They cannot be torn or corrupt, and need no
//! blocks on a full disk.

use std::io::ErrorKind;

use crate::error::{Error, Result};
use crate::io::{Disk, sync_names};

/// The mark of a log that has a checkpoint.
///
/// Only the superblock holds the checkpoint. A superblock that is rebuilt from the segments has
/// none, and would make a replay repeat records that the application has saved. This mark tells
/// such a log from one that never had a checkpoint.
///
/// **Invariant.** The mark is created after the first checkpoint is durable, and before that
/// checkpoint is acknowledged. A crash in between, or a full disk, leaves a checkpoint without the
/// mark. The next open or checkpoint creates it.
pub(crate) const CHECKPOINTED: &str = "checkpointed";

/// Durably creates a mark, unless it exists.
pub(crate) fn create_mark(disk: &dyn Disk, name: &str) -> Result<()> {
    let path = disk.path().join(name);
    match disk.create(name) {
        // On ext4 without a journal, syncing the directory does not write the new inode.
        Ok(file) => file.sync_all().map_err(Error::at("fsync", &path))?,
        Err(e) if e.kind() == ErrorKind::AlreadyExists => {}
        Err(e) => return Err(Error::io("create", path, e)),
    }
    sync_names(disk)
}
