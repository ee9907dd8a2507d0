//! A store in a directory.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};
use std::time::Duration;

use seawall::io::{Disk as _, RealDisk, write_all_at};

use super::{Store, get_then_put};

/// A store in a directory: on another disk, or on a network share.
#[derive(Clone, Debug)]
pub struct Directory {
    path: PathBuf,
    /// The path as it was given, made absolute. A symlink may resolve differently while the volume
    /// is unmounted.
    location: String,
    cleanup: Arc<Once>,
}

/// Objects are written in this subdirectory and then renamed into place.
const STAGING: &str = "staging";

/// The suffix of a file that is still being written.
const UNFINISHED: &str = ".unfinished";

/// A staged file of this age was left by a killed process.
const ABANDONED_AFTER: Duration = Duration::from_hours(24);

impl Directory {
    /// Opens the store in this directory, creating the directory if it is missing.
    ///
    /// # Errors
    /// Any error from the OS.
    pub fn open(path: impl AsRef<Path>) -> io::Result<Directory> {
        let path = path.as_ref();
        RealDisk::open_or_create(path)?;
        let location = std::path::absolute(path)?.components().collect::<PathBuf>().display().to_string();
        Ok(Directory { path: path.canonicalize()?, location, cleanup: Arc::new(Once::new()) })
    }

    /// Writes the bytes to a staged file, and lets `publish` give that file its name.
    fn write(&self, name: &str, bytes: &[u8], publish: fn(&Path, &Path) -> io::Result<()>) -> io::Result<()> {
        self.cleanup.call_once(|| self.remove_leftovers());
        let staging = self.path.join(STAGING);
        self.create_subdirectory(&staging)?;
        let staged_name = format!("{:016x}{UNFINISHED}", seawall::random_u64());
        let staged = staging.join(&staged_name);
        let path = self.path.join(name);
        let parent = path.parent().unwrap_or(&self.path);
        let place = || self.create_subdirectory(parent).and_then(|()| publish(&staged, &path));
        let written = write_synced(&staging, &staged_name, bytes).and_then(|()| match place() {
            // A concurrent `remove` deleted the directory while it was empty.
            Err(e) if e.kind() == io::ErrorKind::NotFound => place(),
            placed => placed,
        });
        // The staged name is gone after a rename. If this removal fails otherwise,
        // `remove_leftovers` retries later.
        drop(fs::remove_file(&staged));
        written?;
        let mut directories = parent.ancestors().take_while(|above| above.starts_with(&self.path));
        directories.try_for_each(|directory| RealDisk::open(directory)?.sync())
    }

    /// Creates a directory below the store's, and its missing parents. Like the staged files, they
    /// are created through [`RealDisk`], which decides their mode and owner.
    fn create_subdirectory(&self, path: &Path) -> io::Result<()> {
        if path == self.path || path.is_dir() {
            return Ok(());
        }
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
            return Err(io::ErrorKind::InvalidInput.into());
        };
        self.create_subdirectory(parent)?;
        RealDisk::open(parent)?.subdir_unsynced(&name.to_string_lossy())?;
        Ok(())
    }

    /// Removes abandoned staged files, and the empty directories that earlier releases left
    /// behind. Neither affects the archive, so errors are ignored.
    fn remove_leftovers(&self) {
        let entries = |name: &str| fs::read_dir(self.path.join(name)).into_iter().flatten().flatten();
        for entry in entries(STAGING) {
            let age = entry.metadata().and_then(|m| m.modified()).ok().and_then(|time| time.elapsed().ok());
            if age.is_some_and(|age| age > ABANDONED_AFTER) {
                drop(fs::remove_file(entry.path()));
            }
        }
        for entry in entries("segments").chain(entries("files/snapshots")) {
            drop(fs::remove_dir(entry.path()));
        }
    }

    /// Collects the names below `directory`, which is empty or ends in `/`.
    fn collect(&self, directory: &str, prefix: &str, into: &mut Vec<String>) -> io::Result<()> {
        let entries = match fs::read_dir(self.path.join(directory)) {
            Err(e) if e.kind() == io::ErrorKind::NotFound && self.path.is_dir() => return Ok(()),
            entries => entries?,
        };
        for entry in entries {
            let entry = entry?;
            let Some(name) = entry.file_name().to_str().map(|name| format!("{directory}{name}")) else {
                continue;
            };
            if !name.starts_with(prefix) || name.ends_with(UNFINISHED) {
                continue;
            }
            match entry.file_type() {
                Ok(kind) if kind.is_dir() => self.collect(&format!("{name}/"), prefix, into)?,
                Err(e) if e.kind() == io::ErrorKind::NotFound => {}
                kind => kind.map(|_| into.push(name))?,
            }
        }
        Ok(())
    }
}

fn write_synced(directory: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let file = RealDisk::open(directory)?.create(name)?;
    write_all_at(&*file, bytes, 0)?;
    file.sync_all()
}

impl Store for Directory {
    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.write(name, bytes, |from, to| fs::rename(from, to))
    }

    fn put_if_absent(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        match self.write(name, bytes, |from, to| fs::hard_link(from, to)) {
            // FAT and some shares have no hard links, and report that with a variety of errors.
            Err(e) if e.kind() != io::ErrorKind::AlreadyExists && !self.path.join(name).exists() => {
                get_then_put(self, name, bytes)
            }
            linked => linked,
        }
    }

    fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        fs::read(self.path.join(name))
    }

    fn list(&self, prefix: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        self.collect(prefix.trim_end_matches(|c| c != '/'), prefix, &mut names)?;
        Ok(names)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.path.join(name);
        match fs::remove_file(&path) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
            _ => {}
        }
        for directory in path.ancestors().skip(1).take_while(|above| *above != self.path) {
            // This fails for a directory that still has entries.
            if fs::remove_dir(directory).is_err() {
                break;
            }
        }
        Ok(())
    }

    fn location(&self) -> Option<String> {
        Some(self.location.clone())
    }
}
