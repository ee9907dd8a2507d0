//! The empty file `replica/truncated`, which `seawall repair` creates before it drops records.

use std::io;

use seawall::io::{Access, Disk};

use super::error::IdentityError;
use super::stored_file::{DIRECTORY, write};

const NAME: &str = "truncated";

fn path(disk: &dyn Disk) -> String {
    disk.path().join(DIRECTORY).join(NAME).display().to_string()
}

pub(super) fn exists(disk: &dyn Disk) -> Result<bool, IdentityError> {
    match disk.open_dir(DIRECTORY).and_then(|dir| dir.open(NAME, Access::Read)) {
        Ok(_) => Ok(true),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(source) => Err(IdentityError::Read { path: path(disk), source }),
    }
}

/// Copies the mark durably, if there is one.
pub(super) fn copy(from: &dyn Disk, to: &dyn Disk) -> Result<(), IdentityError> {
    if !exists(from)? {
        return Ok(());
    }
    write(to, NAME, &[]).map_err(|source| IdentityError::Write { path: path(to), source })
}

/// Removes the mark durably. The new replica ids must be durable first.
pub(super) fn remove(disk: &dyn Disk) -> Result<(), IdentityError> {
    let removed = disk.open_dir(DIRECTORY).and_then(|dir| dir.remove(NAME).and_then(|()| dir.sync()));
    removed.map_err(|source| IdentityError::Write { path: path(disk), source })
}
