//! Ownership of files created by root: they get the owner of the directory's existing files.
//!
//! An administrator may repair, convert or open a log as root, while the service runs as another
//! user and could not open root's files. New files therefore get the owner and group of the
//! existing ones. The majority decides, because an unrelated file may be present. Root's files
//! count only if there are no others, because root may have run there before.

use std::collections::BTreeMap;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::{Arc, OnceLock};

use rustix::fs::{AtFlags, FileType, Gid, Stat, Uid, fchown, fstat, statat};
use rustix::io::Errno;

use super::avoid_stdio_fds::entries_of;

/// The owner of the files in a directory.
#[derive(Debug)]
pub(super) struct FilesOwner {
    directory: Arc<OwnedFd>,
    /// The owner to give new files, determined when root creates its first file.
    owner: OnceLock<Owner>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Owner {
    user: u32,
    group: u32,
}

impl Owner {
    fn of(stat: &Stat) -> Self {
        Owner { user: stat.st_uid, group: stat.st_gid }
    }

    fn is_root(self) -> bool {
        self.user == Uid::ROOT.as_raw()
    }
}

impl FilesOwner {
    pub(super) fn of(directory: Arc<OwnedFd>) -> Arc<Self> {
        Arc::new(FilesOwner { directory, owner: OnceLock::new() })
    }

    /// Transfers a new file or directory to the owner of the existing files, if root created it.
    /// Does nothing if the process lacks the permission.
    pub(super) fn give(&self, made: impl AsFd) {
        let _given = self.try_give(made);
    }

    fn try_give(&self, made: impl AsFd) -> Result<(), Errno> {
        let stat = fstat(&made)?;
        if !Owner::of(&stat).is_root() {
            return Ok(());
        }
        let owner = match self.owner.get() {
            Some(owner) => *owner,
            None => {
                let found = owner_in(&self.directory, &stat)?;
                *self.owner.get_or_init(|| found)
            }
        };
        fchown(made, Some(Uid::from_raw(owner.user)), Some(Gid::from_raw(owner.group)))
    }
}

/// The most common owner of the files in a directory, ignoring the new file `made`. Falls back to
/// the directory's owner if there are no other files.
fn owner_in(directory: impl AsFd, made: &Stat) -> Result<Owner, Errno> {
    let mut files: BTreeMap<Owner, usize> = BTreeMap::new();
    let mut entries = entries_of(&directory)?;
    while let Some(entry) = entries.read() {
        // Skip files that were removed meanwhile.
        let Ok(stat) = statat(&directory, entry?.file_name(), AtFlags::SYMLINK_NOFOLLOW) else { continue };
        if is_file(&stat) && stat.st_ino != made.st_ino {
            *files.entry(Owner::of(&stat)).or_default() += 1;
        }
    }
    match files.into_iter().max_by_key(|(owner, count)| (!owner.is_root(), *count)) {
        Some((owner, _)) => Ok(owner),
        None => Ok(Owner::of(&fstat(directory)?)),
    }
}

fn is_file(stat: &Stat) -> bool {
    FileType::from_raw_mode(stat.st_mode) == FileType::RegularFile
}
