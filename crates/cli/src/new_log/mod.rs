//! Creates a new log atomically: it is written in a staging directory and moved into place once
//! complete.
//!
//! If the destination does not exist, the staging directory is renamed to it. An existing empty
//! destination may be a mount point, which cannot be renamed over. The staging directory is then
//! created inside it, and its files are moved up, the superblock last, because without a superblock
//! they are not a log. The destination stays locked meanwhile, so that no application creates a log
//! there.
//!
//! The next run removes the leftovers of an interrupted one and starts over, because the source may
//! have changed. Each run holds the source's lock, so two runs never write the same log.

#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
pub(crate) mod migrate_once;
#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
pub(crate) mod print;
#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
pub(crate) mod storage_order;
#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
pub(crate) mod write_and_verify_groups;

use std::ffi::{OsStr, OsString};
use std::fs::{self, DirEntry};
use std::io;
use std::path::{Path, PathBuf};

use seawall::UnfinishedBackup;
use seawall::format::segment::parse_file_name;
use seawall::format::superblock;
use seawall::io::{Disk as _, RealDisk, create_directory, is_shared_with_group, open_directory};
use seawall::repair::OfflineLog;

use crate::failure::Failure;
use crate::output;

/// The staging directory. It is removed on drop unless the log was moved into place.
pub(crate) struct NewLog {
    place: Destination,
    at: PathBuf,
    keep: bool,
}

/// The directory in which the finished log will be placed.
enum Destination {
    /// A missing directory.
    Missing(PathBuf),
    /// An empty directory, with the lock of the log that it will hold.
    Empty(PathBuf, OfflineLog),
}

/// The paths of a new log's destination and staging directory.
pub(crate) struct Site {
    path: PathBuf,
    at: PathBuf,
    missing: bool,
}

/// The log's lock file.
const LOCK: &str = "lock";

/// The directory that `mkfs` creates in a new file system.
const LOST_AND_FOUND: &str = "lost+found";

impl NewLog {
    /// Creates the staging directory beside or inside `into`, which must be empty or missing.
    /// `unfinished` is the suffix of its name, and is specific to the calling command.
    pub(crate) fn beside(into: &Path, source: &Path, unfinished: &str) -> Result<NewLog, Failure> {
        NewLog::beside_if(into, source, unfinished, |_| Ok(()))
    }

    /// Like [`NewLog::beside`]. `allow` gets the path of the staging directory before anything is
    /// changed, and may refuse the run.
    fn beside_if(
        into: &Path,
        source: &Path,
        unfinished: &str,
        allow: impl FnOnce(&Path) -> Result<(), Failure>,
    ) -> Result<NewLog, Failure> {
        let refuse = |why: &dyn std::fmt::Display| Failure::Undone(format!("{}: {why}", into.display()));
        let Site { path, at, missing } = Site::check(into, source, unfinished)?;
        allow(&at)?;
        let place =
            if missing { Destination::Missing(path) } else { Destination::locked(path, &at, &refuse)? };
        remove_interrupted(&at)?;
        create_staging(&at, source, &place)
            .map_err(|e| Failure::Undone(format!("cannot create {}: {e}", at.display())))?;
        let made = NewLog { place, at, keep: false };
        // Create the lock file, by which the next run recognizes a leftover staging directory.
        drop(OfflineLog::lock(&open_directory(&made.at)?)?);
        Ok(made)
    }

    /// The path of the staging directory.
    pub(crate) fn at(&self) -> &Path {
        &self.at
    }

    /// Leaves the staging directory to the next run if this one fails.
    #[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
    fn keep_on_failure(&mut self) {
        self.keep = true;
    }

    /// Moves the log into place, durably.
    pub(crate) fn place(mut self) -> Result<(), Failure> {
        let refuse = |path: &Path, e: &io::Error| Failure::Undone(format!("{}: {e}", path.display()));
        let (into, above) = match &self.place {
            Destination::Missing(into) => {
                fs::rename(&self.at, into).map_err(|e| refuse(into, &e))?;
                (into, into.parent().unwrap_or(Path::new("/")))
            }
            Destination::Empty(into, _lock) => {
                // From here on, do not remove the staging directory on failure: it may hold part of
                // the finished log.
                self.keep = true;
                move_up(&self.at, into).map_err(|e| refuse(into, &e))?;
                (into, into.as_path())
            }
        };
        self.keep = true;
        let synced = RealDisk::open(above).and_then(|dir| dir.sync());
        synced.map_err(|e| {
            Failure::Undone(format!(
                "{} is complete, but its directory entry may not survive a power failure: syncing {}: {e}",
                into.display(),
                above.display()
            ))
        })
    }
}

impl Drop for NewLog {
    fn drop(&mut self) {
        if self.keep {
            return;
        }
        if let Err(e) = remove_unfinished(&self.at) {
            output::warn(&format!("cannot remove the unfinished log in {}: {e}", self.at.display()));
        }
    }
}

impl Site {
    /// Checks that a new log can be placed in `into`, and changes nothing. The arguments are those
    /// of [`NewLog::beside`].
    pub(crate) fn check(into: &Path, source: &Path, unfinished: &str) -> Result<Site, Failure> {
        let refuse = |why: &dyn std::fmt::Display| Failure::Undone(format!("{}: {why}", into.display()));
        let missing = !into.try_exists().map_err(|e| refuse(&e))?;
        let path = if missing { std::path::absolute(into) } else { fs::canonicalize(into) };
        let path = path.map_err(|e| refuse(&e))?;
        let at = if missing { sibling_with_suffix(&path, unfinished) } else { Some(path.join(unfinished)) };
        let at = at.ok_or_else(|| refuse(&"it must be a named directory"))?;
        let above = at.parent().and_then(|above| fs::canonicalize(above).ok());
        let above = above.ok_or_else(|| refuse(&"its parent directory is missing"))?;
        if fs::canonicalize(source).is_ok_and(|source| above.starts_with(source)) {
            return Err(refuse(&"it is inside the directory that the log is to be made from"));
        }
        if !missing {
            check_empty(&path, &at, &refuse)?;
        }
        Ok(Site { path, at, missing })
    }
}

impl Destination {
    /// Locks an empty destination, inside which the staging directory `at` will be created.
    fn locked(
        path: PathBuf,
        at: &Path,
        refuse: &dyn Fn(&dyn std::fmt::Display) -> Failure,
    ) -> Result<Destination, Failure> {
        let lock = OfflineLog::lock(&open_directory(&path)?)?;
        // Check again: a log may have been created there before the lock was taken.
        check_empty(&path, at, refuse)?;
        remove_moved_up(&path, at).map_err(|e| refuse(&e))?;
        remove_unfinished_copy(&path).map_err(|e| refuse(&e))?;
        Ok(Destination::Empty(path, lock))
    }
}

fn check_empty(
    path: &Path,
    at: &Path,
    refuse: &dyn Fn(&dyn std::fmt::Display) -> Failure,
) -> Result<(), Failure> {
    match holds_something(path, at) {
        Ok(false) => Ok(()),
        Ok(true) => Err(refuse(&"it is not empty; a new log needs a missing or an empty directory")),
        Err(e) => Err(refuse(&e)),
    }
}

/// Whether a directory contains anything other than `lost+found`, a lock file, and the leftovers of
/// an interrupted run, backup or restore.
fn holds_something(directory: &Path, unfinished: &Path) -> io::Result<bool> {
    let moved_up = was_moving(directory, unfinished);
    let copied = unfinished_copy(directory)?;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let of_lock = entry.file_name() == LOCK && entry.metadata()?.len() == 0;
        let of_file_system = entry.file_name() == LOST_AND_FOUND && entry.file_type()?.is_dir();
        let of_command = entry.path() == unfinished || (moved_up && is_moved_first(&entry));
        if !of_lock && !of_file_system && !of_command && !copied.contains(&entry.path()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The paths that an interrupted backup or restore of the library left in `directory`, in the order
/// of removal. A subdirectory with any other file is not among them.
fn unfinished_copy(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let names = RealDisk::open(directory)?.list()?;
    if !UnfinishedBackup::has_left(&names) {
        return Ok(Vec::new());
    }
    let files = names.iter().filter(|name| *name != LOCK && *name != UnfinishedBackup::MARKER);
    let mut paths: Vec<PathBuf> = files.map(|name| directory.join(name)).collect();
    let is_copied = |subdirectory: &str, name: &str| match subdirectory {
        "snapshots" => name.ends_with(".snap"),
        _ => name == "origin" || name.starts_with("saved-"),
    };
    for subdirectory in ["snapshots", "archiver"] {
        let path = directory.join(subdirectory);
        if !path.symlink_metadata().is_ok_and(|found| found.is_dir()) {
            continue;
        }
        let entries = fs::read_dir(&path)?.collect::<io::Result<Vec<_>>>()?;
        if entries.iter().all(|entry| is_copied(subdirectory, &entry.file_name().to_string_lossy())) {
            paths.extend(entries.iter().map(DirEntry::path));
            paths.push(path);
        }
    }
    paths.push(directory.join(UnfinishedBackup::MARKER));
    Ok(paths)
}

fn remove_unfinished_copy(directory: &Path) -> io::Result<()> {
    let paths = unfinished_copy(directory)?;
    let Some((marker, others)) = paths.split_last() else { return Ok(()) };
    for path in others {
        if path.is_dir() { fs::remove_dir(path)? } else { fs::remove_file(path)? }
    }
    // Without the marker, segments that survive a crash would look like a corrupt log.
    RealDisk::open(directory)?.sync()?;
    fs::remove_file(marker)
}

/// Whether a run was interrupted while moving its files up into the destination, so that the
/// superblock is still in the staging directory.
fn was_moving(directory: &Path, unfinished: &Path) -> bool {
    unfinished.join(superblock::FILE_NAME).is_file() && !directory.join(superblock::FILE_NAME).exists()
}

/// Whether this is one of the log's files or directories that [`move_up`] moves before the
/// superblock.
fn is_moved_first(entry: &DirEntry) -> bool {
    let name = entry.file_name();
    let is_segment = name.to_str().is_some_and(|name| parse_file_name(name).is_some());
    is_segment
        || ["reserve", "snapshots", "lost-data", "rewound", "checkpointed", "archiver"]
            .map(OsStr::new)
            .contains(&name.as_os_str())
}

/// Removes the files that an interrupted run had already moved into the destination.
fn remove_moved_up(directory: &Path, unfinished: &Path) -> io::Result<()> {
    if !was_moving(directory, unfinished) {
        return Ok(());
    }
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if is_moved_first(&entry) {
            remove(&entry)?;
        }
    }
    Ok(())
}

fn remove(entry: &DirEntry) -> io::Result<()> {
    if entry.file_type()?.is_dir() { fs::remove_dir_all(entry.path()) } else { fs::remove_file(entry.path()) }
}

/// Removes a staging directory. The lock file goes last, so that the next run still recognizes the
/// directory if this is interrupted.
fn remove_unfinished(at: &Path) -> io::Result<()> {
    for entry in fs::read_dir(at)? {
        let entry = entry?;
        if entry.file_name() != LOCK {
            remove(&entry)?;
        }
    }
    fs::remove_dir_all(at)
}

/// Removes the staging directory of an interrupted run, unless a process has it locked.
fn remove_interrupted(at: &Path) -> Result<(), Failure> {
    let refuse = |why: &dyn std::fmt::Display| {
        Failure::Undone(format!("{}: the log is to be made there, but {why}", at.display()))
    };
    let names: Vec<OsString> = match fs::read_dir(at) {
        Ok(entries) => entries.filter_map(|entry| entry.ok().map(|entry| entry.file_name())).collect(),
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(e) => return Err(refuse(&e)),
    };
    if !names.is_empty() {
        if !names.iter().any(|name| name == LOCK) {
            return Err(refuse(&"it has files that no interrupted command left: move them away"));
        }
        drop(OfflineLog::lock(&open_directory(at)?)?);
    }
    remove_unfinished(at)
        .map_err(|e| refuse(&format!("the leftovers of an interrupted run cannot be removed: {e}")))
}

/// The path of a sibling directory with this suffix.
fn sibling_with_suffix(path: &Path, unfinished: &str) -> Option<PathBuf> {
    let mut name = OsString::from(path.file_name()?);
    name.push(unfinished);
    Some(fs::canonicalize(path.parent()?).ok()?.join(name))
}

/// Moves a directory's contents into its parent, which is locked. The superblock is moved only
/// after the other entries are synced there.
fn move_up(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        if name != LOCK && name != superblock::FILE_NAME {
            fs::rename(from.join(&name), to.join(&name))?;
        }
    }
    RealDisk::open(to)?.sync()?;
    fs::rename(from.join(superblock::FILE_NAME), to.join(superblock::FILE_NAME))?;
    fs::remove_dir_all(from)
}

/// Creates the staging directory, whose mode and owner the new log's files follow.
fn create_staging(at: &Path, source: &Path, place: &Destination) -> io::Result<()> {
    let model = match place {
        // The group that may read the source may also read the log that replaces it.
        Destination::Missing(_) if is_shared_with_group(source) => source,
        _ => at.parent().unwrap_or(at),
    };
    create_directory(at, model)?;
    #[cfg(unix)]
    {
        use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};

        // The model's group permissions are meant for its group, and for no other.
        let is_shared = is_shared_with_group(model);
        if is_shared && chown(at, None, Some(fs::metadata(model)?.gid())).is_err() {
            // Best effort: a file system without groups has no modes either.
            drop(fs::set_permissions(at, fs::Permissions::from_mode(0o700)));
        }
        // Root gives the log to the user who will use it: the owner of the destination, or else of
        // the source. A mount point belongs to root, and a bucket has no owner.
        let owner = match place {
            Destination::Empty(path, _) if !source.is_dir() || fs::metadata(path)?.uid() != 0 => path,
            _ => source,
        };
        if fs::metadata(at)?.uid() == 0
            && let Ok(owner) = fs::metadata(owner)
        {
            let group = if is_shared { None } else { Some(owner.gid()) };
            // Best effort: without permission, the directory stays owned by root.
            drop(chown(at, Some(owner.uid()), group));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lock_file_is_removed_last() {
        let above = tempfile::tempdir().unwrap();
        let at = above.path().join("new.importing");
        fs::create_dir_all(at.join("snapshots")).unwrap();
        for name in (0..3000).map(|n| n.to_string()).chain([LOCK.to_owned()]) {
            fs::write(at.join(name), b"").unwrap();
        }
        std::thread::scope(|scope| {
            let removal = scope.spawn(|| remove_unfinished(&at));
            while !removal.is_finished() && at.join(LOCK).exists() {}
            // Windows cannot remove a directory while it is being listed.
            let left = (0..3000).filter(|n| at.join(n.to_string()).exists()).count();
            assert_eq!(left, 0, "no command would remove these files");
            removal.join().unwrap().unwrap();
        });
        assert!(!at.exists());
    }
}
