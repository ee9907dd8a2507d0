//! Makes the path of a new log durable. The application may have just created any of its ancestors.
//!
//! POSIX requires a sync of every ancestor. Some file systems do that work in the `fsync` of a new
//! file, whatever the depth of its path:
//!
//! | file system | why the file's name and its new ancestors are durable |
//! |---|---|
//! | ext4 with a journal, XFS | the journal is committed in order, and they were created before the file |
//! | ext4 without a journal | `fsync` writes the parent of each newly created inode, recursively |
//! | tmpfs | nothing is ever durable |
//!
//! On these only the [`NEAREST`] ancestors are synced explicitly.

use std::io;
use std::ops::Range;
use std::os::fd::OwnedFd;

use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;

use super::avoid_stdio_fds::open_at;
use super::sync_directory;

/// The number of ancestors that are synced on every file system. An application usually creates no
/// more than the log's directory and its parent, and those two then depend on POSIX alone.
pub(super) const NEAREST: usize = 2;

/// Whether the `fsync` of a new file in `directory` makes the file's whole path durable.
#[cfg(target_os = "linux")]
pub(super) fn are_synced_with_new_file(directory: &OwnedFd) -> bool {
    // ext4, XFS and tmpfs.
    rustix::fs::fstatfs(directory).is_ok_and(|stat| matches!(stat.f_type, 0xef53 | 0x5846_5342 | 0x0102_1994))
}

#[cfg(not(target_os = "linux"))]
pub(super) fn are_synced_with_new_file(_: &OwnedFd) -> bool {
    false
}

/// Syncs the ancestors of `directory` whose levels are in `levels`, up to its mount point. The
/// parent has level 0.
pub(super) fn sync_above(directory: &OwnedFd, levels: Range<usize>) -> io::Result<()> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY;
    let place = |of: &OwnedFd| rustix::fs::fstat(of).map(|stat| (stat.st_dev, stat.st_ino));
    let mut below = place(directory)?;
    let mut at = directory.try_clone()?;
    for level in 0..levels.end {
        let above = match open_at(&at, "..", flags, Mode::empty()) {
            Ok(above) => above,
            // The parent is searchable but not readable, so it cannot be synced on its own.
            Err(Errno::ACCESS | Errno::PERM) => return sync_everything(directory),
            Err(e) => return Err(e.into()),
        };
        let here = place(&above)?;
        // Stop at the root, which is its own parent, or at a mount point.
        if here == below || here.0 != below.0 {
            return Ok(());
        }
        if levels.contains(&level) {
            sync_directory(&above)?;
        }
        at = above;
        below = here;
    }
    Ok(())
}

#[cfg(target_os = "linux")]
fn sync_everything(on: &OwnedFd) -> io::Result<()> {
    Ok(rustix::io::retry_on_intr(|| rustix::fs::syncfs(on))?)
}

#[cfg(not(target_os = "linux"))]
fn sync_everything(_: &OwnedFd) -> io::Result<()> {
    rustix::fs::sync();
    Ok(())
}
