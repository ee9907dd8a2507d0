//! Moves the files of a log that no longer opens into a subdirectory, so that a new log can take
//! its place. The subdirectory is then that log, for the CLI and for a later repair.

use std::io;
use std::sync::Arc;

use super::undo_dir::Layer;
use crate::error::{Error, Result};
use crate::format::superblock::FILE_NAME;
use crate::io::{Access, Dirs, Disk, Lock};
use crate::wal::recovery::{LOCK, is_log_name, take_lock};

/// The files of a log, which is locked until this value is dropped.
#[derive(Debug)]
#[doc(hidden)]
pub struct LogFiles {
    dirs: Dirs,
    layer: Layer,
    _lock: Box<dyn Lock>,
}

/// The files in `disk` whose names satisfy `is_wanted`.
fn names(disk: &dyn Disk, is_wanted: impl Fn(&str) -> bool) -> Result<Vec<String>> {
    let mut names = disk.list().map_err(Error::at("list", disk.path()))?;
    names.retain(|name| is_wanted(name));
    Ok(names)
}

fn existing_dir(disk: &dyn Disk, name: &str) -> Result<Option<Arc<dyn Disk>>> {
    match disk.open_dir(name) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some).map_err(Error::at("open", disk.path_of(name))),
    }
}

fn own_names(disk: &dyn Disk) -> Result<Vec<String>> {
    names(disk, |name| is_log_name(name) && name != LOCK)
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
        self.bytes_of(&**self.dirs.disk())
    }

    /// The size of the log that was moved into this subdirectory; `None` if there is none.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn bytes_in(&self, subdirectory: &str) -> Result<Option<u64>> {
        existing_dir(&**self.dirs.disk(), subdirectory)?.map(|dir| self.bytes_of(&*dir)).transpose()
    }

    fn bytes_of(&self, disk: &dyn Disk) -> Result<u64> {
        let of_layer = match existing_dir(disk, &self.layer.directory)? {
            Some(dir) => size(&*dir, &self.layer_names(&*dir)?)?,
            None => 0,
        };
        Ok(of_layer + size(disk, &own_names(disk)?)?)
    }

    fn layer_names(&self, dir: &dyn Disk) -> Result<Vec<String>> {
        names(dir, |name| name.ends_with(&self.layer.ending))
    }

    /// Moves the files durably. After a crash or an error, the same call moves the rest.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn move_into(&self, subdirectory: &str) -> Result<()> {
        let disk = &**self.dirs.disk();
        let create =
            |within: &dyn Disk, name| within.subdir(name).map_err(Error::at("create", within.path_of(name)));
        let sync = |dir: &dyn Disk| dir.sync().map_err(Error::at("fsync", dir.path()));
        let rename = |name: &str| {
            disk.rename(name, &format!("{subdirectory}/{name}"))
                .map_err(Error::at("rename", disk.path_of(name)))
        };
        let target = create(disk, subdirectory)?;
        let directory = &self.layer.directory;
        if let Some(source) = existing_dir(disk, directory)? {
            let target = create(&*target, directory)?;
            self.layer_names(&*source)?.iter().try_for_each(|name| rename(&format!("{directory}/{name}")))?;
            sync(&*target)?;
            sync(&*source)?;
        }
        // The superblock goes last, so that an open refuses a log that is half moved.
        let (last, first): (Vec<_>, Vec<_>) =
            own_names(disk)?.into_iter().partition(|name| name == FILE_NAME);
        for names in [first, last] {
            names.iter().try_for_each(|name| rename(name))?;
            sync(&*target)?;
            sync(disk)?;
        }
        Ok(())
    }
}
