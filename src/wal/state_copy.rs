//! [`StateCopy`]: the subdirectory of a backup into which the application copies its saved state.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use crate::error::{Error, Result};
use crate::io::{Disk, Opener, sync_names, sync_tree};

const DIRECTORY: &str = "state";

/// A durable copy of the application's state. Dropping it removes the copy, unless it is kept.
#[derive(Debug)]
pub(super) struct StateCopy {
    opener: Opener,
    /// `None` once the copy is kept.
    path: Option<PathBuf>,
}

impl StateCopy {
    /// Creates the directory in `backup`, lets the application fill it, and syncs all that it has
    /// written.
    pub(super) fn make(backup: &dyn Disk, fill: impl FnOnce(&Path) -> io::Result<()>) -> Result<StateCopy> {
        // The application may change its working directory meanwhile.
        let path =
            std::path::absolute(backup.path_of(DIRECTORY)).map_err(Error::at("open", backup.path()))?;
        // A directory that this backup has not created must never be removed.
        if path.symlink_metadata().is_ok() {
            return Err(Error::io("back up into", backup.path(), ErrorKind::AlreadyExists.into()));
        }
        let copy = StateCopy { opener: Opener::of(&path), path: Some(path.clone()) };
        backup.subdir(DIRECTORY).map_err(Error::at("create", &path))?;
        fill(&path).map_err(Error::at("copy the state into", &path))?;
        sync_tree(&path)?;
        sync_names(backup)?;
        Ok(copy)
    }

    pub(super) fn keep(mut self) {
        self.path = None;
    }
}

impl Drop for StateCopy {
    fn drop(&mut self) {
        if let Some(path) = &self.path
            && self.opener.is_here()
        {
            // Best effort: the next backup refuses the directory if anything remains.
            drop(fs::remove_dir_all(path));
        }
    }
}

/// Removes the copy that an interrupted backup has left.
pub(super) fn remove(backup: &dyn Disk) -> Result<()> {
    let path = backup.path_of(DIRECTORY);
    match fs::remove_dir_all(&path) {
        Err(e) if e.kind() != ErrorKind::NotFound => Err(Error::io("remove", path, e)),
        _ => Ok(()),
    }
}
