//! Pins on Unix.

use std::fs;
use std::io;
use std::ops::Range;
use std::path::Path;

use crate::io::File;
use crate::io::process::{RangeLock, is_range_locked, lacks_range_locks, set_range_lock};

/// The lock offset that stands for the first byte of a file.
const BASE: libc::off_t = libc::off_t::MAX / 2 + 1;

/// As the length of a lock: everything from its start on.
const TO_THE_END: libc::off_t = 0;

fn shifted(offset: u64) -> io::Result<libc::off_t> {
    let shifted = libc::off_t::try_from(offset).ok().and_then(|offset| offset.checked_add(BASE));
    shifted.ok_or_else(|| io::ErrorKind::Unsupported.into())
}

/// Pins a range of `file` for the lifetime of its open file description.
///
/// # Errors
/// [`io::ErrorKind::Unsupported`] if the OS or the file system has no such locks; any OS error.
pub(crate) fn pin(file: &fs::File, range: Range<u64>) -> io::Result<()> {
    let start = shifted(range.start)?;
    let len = shifted(range.end)? - start;
    match set_range_lock(file, RangeLock::Shared, start, len.max(1)) {
        Err(e) if lacks_range_locks(&e) => Err(io::ErrorKind::Unsupported.into()),
        result => result,
    }
}

/// Removes the pins of this open file description from `offset` on.
pub(crate) fn unpin_from(file: &dyn File, offset: u64) -> io::Result<()> {
    let Some(file) = file.as_std() else { return Ok(()) };
    set_range_lock(file, RangeLock::None, shifted(offset)?, TO_THE_END)
}

/// Whether another open file description has pinned any byte from `offset` on. If the OS has such
/// locks but fails to answer, the file counts as pinned.
///
/// An application's `Disk` may hide the OS's file, which an earlier owner of the log has mapped all
/// the same. The file at `path` is asked then. Only if there is none can nothing be mapped.
pub(crate) fn is_pinned_from(file: &dyn File, path: &Path, offset: u64) -> bool {
    let Ok(start) = shifted(offset) else { return false };
    let is_locked =
        |file: &fs::File| is_range_locked(file, start, TO_THE_END).unwrap_or_else(|e| !lacks_range_locks(&e));
    match file.as_std() {
        Some(file) => is_locked(file),
        None => match fs::File::open(path) {
            Ok(file) => is_locked(&file),
            Err(e) => !matches!(e.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory),
        },
    }
}

/// Whether a mapping of `file` keeps its pin alive after the descriptor is closed. A Linux mapping
/// refers to the open file description, unless the file system substitutes another one, as
/// overlayfs and FUSE do. The file systems that are listed here do not.
#[cfg(target_os = "linux")]
pub(crate) fn outlives_descriptor(file: &fs::File) -> bool {
    const EXT4: i128 = 0xef53;
    const XFS: i128 = 0x5846_5342;
    const BTRFS: i128 = 0x9123_683e;
    const F2FS: i128 = 0xf2f5_2010;
    const TMPFS: i128 = 0x0102_1994;
    let Ok(found) = rustix::fs::fstatfs(file) else { return false };
    // The width and sign of `f_type` differ between targets.
    matches!(i128::from(found.f_type) & 0xffff_ffff, EXT4 | XFS | BTRFS | F2FS | TMPFS)
}

/// On macOS and the BSDs a mapping refers only to the vnode.
#[cfg(not(target_os = "linux"))]
pub(crate) fn outlives_descriptor(_: &fs::File) -> bool {
    false
}
