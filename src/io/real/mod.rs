//! [`RealDisk`], the real file system, with one submodule per platform.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::{Access, Disk, File};
use crate::error::{CREATE_DIRECTORY, Error, OPEN_DIRECTORY};
#[cfg(unix)]
pub use unix::RealDisk;
#[cfg(unix)]
use unix::is_same_file;
#[cfg(windows)]
pub use windows::RealDisk;
#[cfg(windows)]
use windows::is_same_file;

/// Opens the existing directory `dir` as a [`Disk`].
///
/// # Errors
/// [`Error::Io`] when it is missing or cannot be opened.
#[doc(hidden)]
pub fn open_directory(dir: &Path) -> crate::error::Result<Arc<dyn Disk>> {
    let disk = RealDisk::open(dir).map_err(Error::at(OPEN_DIRECTORY, dir))?;
    Ok(Arc::new(disk))
}

/// Like [`open_directory`], but creates the directory and its ancestors if they are missing.
pub(crate) fn make_directory(dir: &Path) -> crate::error::Result<Arc<dyn Disk>> {
    let op = if dir.exists() { OPEN_DIRECTORY } else { CREATE_DIRECTORY };
    let disk = RealDisk::open_or_create(dir).map_err(Error::at(op, dir))?;
    Ok(Arc::new(disk))
}

/// Syncs all files and directories in `dir`, which another writer has created.
pub(crate) fn sync_tree(dir: &Path) -> crate::error::Result<()> {
    for entry in std::fs::read_dir(dir).map_err(Error::at("list", dir))? {
        let entry = entry.map_err(Error::at("list", dir))?;
        let path = entry.path();
        let kind = entry.file_type().map_err(Error::at("stat", &path))?;
        if kind.is_dir() {
            sync_tree(&path)?;
        } else if kind.is_file() {
            // Windows syncs only a file that is open for writing.
            let file = std::fs::File::options().read(true).write(cfg!(windows)).open(&path);
            file.and_then(|file| file.sync_all()).map_err(Error::at("fsync", &path))?;
        }
    }
    super::sync_names(&*open_directory(dir)?)
}

/// Whether `name` still refers to the open `file`. Returns `true` if this cannot be determined.
#[doc(hidden)]
pub fn leads_to(disk: &dyn Disk, name: &str, file: &dyn File) -> bool {
    match disk.open(name, Access::Read) {
        Ok(found) => is_same_file(&*found, file).unwrap_or(true),
        Err(e) => !matches!(
            e.kind(),
            io::ErrorKind::NotFound | io::ErrorKind::InvalidInput | io::ErrorKind::IsADirectory
        ),
    }
}

/// Creates a directory with the mode of a subdirectory of `model`, which is usually its parent. On
/// Windows it inherits its parent's ACL.
///
/// # Errors
/// [`io::ErrorKind::AlreadyExists`] when it exists; any other OS error.
#[doc(hidden)]
#[cfg_attr(not(unix), allow(unused_variables))]
pub fn create_directory(path: &Path, model: &Path) -> io::Result<()> {
    #[cfg(unix)]
    return unix::create_directory(path, model);
    #[cfg(windows)]
    std::fs::create_dir(path)
}

/// Whether new files in `directory` get permissions for their group.
#[doc(hidden)]
#[must_use]
#[cfg_attr(not(unix), allow(unused_variables))]
pub fn is_shared_with_group(directory: &Path) -> bool {
    #[cfg(unix)]
    return RealDisk::open(directory).is_ok_and(|disk| disk.is_shared_with_group());
    #[cfg(windows)]
    false
}

impl RealDisk {
    /// Opens a directory, creating it and any missing ancestors. Each new directory entry is
    /// synced.
    ///
    /// # Errors
    /// Any OS error.
    pub fn open_or_create(path: &Path) -> io::Result<Self> {
        #[cfg_attr(not(unix), allow(unused_variables))] // Windows always syncs every ancestor
        let created = make_durable_dir(path)?;
        let disk = Self::open(path)?;
        #[cfg(unix)]
        let disk = disk.with_synced_ancestors(created);
        Ok(disk)
    }
}

/// Creates the missing directories of `path`, syncs the parent of each, and returns their number.
fn make_durable_dir(path: &Path) -> io::Result<usize> {
    if path.as_os_str().is_empty() || path.is_dir() {
        return Ok(0);
    }
    let parent = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    let above = make_durable_dir(parent)?;
    match create_directory(path, parent) {
        Ok(()) => {}
        Err(e) if e.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => {}
        Err(e) if e.kind() == io::ErrorKind::AlreadyExists => return Err(io::ErrorKind::NotADirectory.into()),
        Err(e) => return Err(e),
    }
    RealDisk::open(parent)?.sync()?;
    Ok(above + 1)
}
