//! Marks: empty files that record a fact about a log. They cannot be torn or corrupt, and need no
//! blocks on a full disk.

use std::io::ErrorKind;

use crate::error::{Error, Result};
use crate::io::{Disk, sync_names};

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
