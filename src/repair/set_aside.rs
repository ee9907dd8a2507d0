//! Moves the files of a log that no longer opens into a subdirectory, so that a new log can take
//! its place. The subdirectory is then that log, for the CLI and for a later repair.

use std::sync::Arc;

use super::undo_dir::{Layer, existing, place};
use crate::error::{Error, Result};
use crate::format::superblock::FILE_NAME;
use crate::io::{Access, Dirs, Disk, Lock, names, sync_names};
use crate::wal::recovery::{LOCK, is_log_name, take_lock};

/// The files of a log, which is locked until this value is dropped.
#[derive(Debug)]
#[doc(hidden)]
pub struct LogFiles {
    dirs: Dirs,
    layer: Layer,
    _lock: Box<dyn Lock>,
}

fn own_names(disk: &dyn Disk) -> Result<Vec<String>> {
    Ok(names(disk)?.into_iter().filter(|name| is_log_name(name) && name != LOCK).collect())
}

fn size(disk: &dyn Disk, names: &[String]) -> Result<u64> {
    let length = |name: &String| {
        let length = disk.open(name, Access::Read).and_then(|file| file.len());
        length.map_err(Error::at("open", disk.path_of(name)))
    };
    names.iter().map(length).sum()
}

impl LogFiles {
    /// Takes the lock of the log in `disk`. The files of `layer` belong to it too.
    ///
    /// # Errors
    /// [`Error::Locked`] when the log is open; [`Error::Io`].
    pub fn lock(disk: &Arc<dyn Disk>, layer: Layer) -> Result<LogFiles> {
        let dirs = Dirs::of(disk);
        Ok(LogFiles { _lock: take_lock(&dirs)?, dirs, layer })
    }

    /// Whether some of the log's files may be on a second disk.
    #[must_use]
    pub fn has_standby(&self) -> bool {
        self.dirs.standby().is_some()
    }

    /// The size of the log.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn bytes(&self) -> Result<u64> {
        self.bytes_of(self.dirs.disk())
    }

    /// The size of the log that was moved into this subdirectory; `None` if there is none.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn bytes_in(&self, subdirectory: &str) -> Result<Option<u64>> {
        existing(self.dirs.disk(), Some(subdirectory))?.map(|dir| self.bytes_of(&dir)).transpose()
    }

    fn bytes_of(&self, disk: &Arc<dyn Disk>) -> Result<u64> {
        let of_layer = match existing(disk, Some(&self.layer.directory))? {
            Some(dir) => size(&*dir, &self.layer_names(&*dir)?)?,
            None => 0,
        };
        Ok(of_layer + size(&**disk, &own_names(&**disk)?)?)
    }

    fn layer_names(&self, dir: &dyn Disk) -> Result<Vec<String>> {
        Ok(names(dir)?.into_iter().filter(|name| name.ends_with(&self.layer.ending)).collect())
    }

    /// Moves the files durably. After a crash or an error, the same call moves the rest.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn move_into(&self, subdirectory: &str) -> Result<()> {
        let disk = self.dirs.disk();
        let rename = |name: &str| {
            disk.rename(name, &format!("{subdirectory}/{name}"))
                .map_err(Error::at("rename", disk.path_of(name)))
        };
        let target = place(disk, Some(subdirectory))?;
        let directory = &self.layer.directory;
        if let Some(source) = existing(disk, Some(directory))? {
            let target = place(&target, Some(directory))?;
            self.layer_names(&*source)?.iter().try_for_each(|name| rename(&format!("{directory}/{name}")))?;
            sync_names(&*target)?;
            sync_names(&*source)?;
        }
        // The superblock goes last, so that an open refuses a log that is half moved.
        let (last, first): (Vec<_>, Vec<_>) =
            own_names(&**disk)?.into_iter().partition(|name| name == FILE_NAME);
        for names in [first, last] {
            names.iter().try_for_each(|name| rename(name))?;
            sync_names(&*target)?;
            sync_names(&**disk)?;
        }
        Ok(())
    }
}
