//! The reserve: disk space set aside so that the log can still free space on a full disk.
//!
//! The reserve is a file next to the segments whose only purpose is to occupy space. On a full
//! disk, recovery rewrites the unconfirmed tail into it, and records that free space go into a
//! segment created from it.
//!
//! ```text
//!              full disk: a tail must be rewritten, or space must be freed
//!   reserve ------------------------------------------------------------------> segment, or copy of a tail
//!      ^                                                                            |
//!      +------------------- recreated before the next ordinary segment -------------+
//! ```
//!
//! The part of its space that is not needed yet becomes a smaller reserve. The reserve is restored
//! to full size before any ordinary segment is allocated.
//!
//! A crash may lose or resurrect the file's directory entry; the next open creates or finds the
//! file. If there is no space for it, an empty file remains. If the superblock is lost, that file
//! shows that a directory without segments belongs to a log.

use std::io::ErrorKind;
use std::sync::Arc;

use crate::error::{Result, SYNC_NAMES};
use crate::format::{DATA_START, PAGE};
use crate::io::{Access, Allocated, Disk, File, PIECE, create_in_place, write_all_at};
use crate::util::size_conversions::at_most;
use crate::wal::stall_detector::CallTracker;

/// The disk space that a segment is created from, or that a batch may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SpacePool {
    /// Space that all writes may use.
    Ordinary,
    /// Ordinary space and also the reserve, which is set aside for a full disk; only for operations
    /// that free space.
    Reserve,
}

impl SpacePool {
    /// Whether a user of this pool may write to a segment created from `other`.
    pub(crate) fn may_use(self, other: SpacePool) -> bool {
        self == SpacePool::Reserve || other == SpacePool::Ordinary
    }
}

/// The sizes of a log from which a higher layer works out how much reserve it needs, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct ReserveDemand {
    /// The size that the reserve has for recovery alone.
    pub(crate) base: u64,
    /// The largest segment, including the next one.
    pub(crate) segment: u64,
    pub(crate) max_batch: u64,
    pub(crate) log_len: LogLength,
}

/// The length of the log for which the reserve provides, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LogLength {
    /// The length that the log will have at the next segment's end.
    Planned(u64),
    /// The length that it has. The disk is full although the log has only its first segments.
    Present(u64),
}

/// The reserve's file name.
pub(crate) const RESERVE_FILE: &str = "reserve";

/// The smallest useful reserve: a segment's header pages and one block.
const LEAST: u64 = DATA_START + PAGE as u64;

/// When a change of the reserve is synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReserveSync {
    Now,
    /// Even if the size stays the same, to find out whether the device still takes writes.
    Always,
    /// The syncs are skipped, because the caller is about to sync the directory.
    ByCaller,
}

/// Creates or resizes the reserve to `bytes`, or less if the disk is too full, and returns its
/// size.
pub(crate) fn make_reserve(
    disk: &Arc<dyn Disk>,
    bytes: u64,
    sync: ReserveSync,
    caller: &CallTracker,
) -> Result<u64> {
    let path = disk.path().join(RESERVE_FILE);
    let file = match caller.call("open", &path, || disk.open(RESERVE_FILE, Access::ReadWrite)) {
        Err(e) if e.io_kind() == Some(ErrorKind::NotFound) => {
            caller.call("create", &path, || create_in_place(&**disk, RESERVE_FILE))?
        }
        opened => opened?,
    };
    let had = caller.call("stat", &path, || file.len())?;
    // Always allocate, even at the right size: in a copied directory the file may be sparse.
    let mut want = bytes;
    while let Err(e) = caller.call("allocate", &path, || resize(&*file, had, want)) {
        let keeps_its_size = (LEAST..want).contains(&had);
        if !e.is_full() || (want / 2 < LEAST && !keeps_its_size) {
            // A smaller reserve would be useless, but after any other error it keeps its space. The
            // original error is the one to report.
            let rest = if e.is_full() { 0 } else { had.min(want) };
            drop(caller.call("truncate", &path, || file.set_len(rest)));
            return Err(e);
        }
        // A reserve that cannot grow keeps its size.
        want = if (want / 2..want).contains(&had) { had } else { want / 2 / PAGE as u64 * PAGE as u64 };
    }
    // A power failure could keep the smaller size, even if the file regains its old one below.
    let has_shrunk = want < had;
    if want < bytes {
        want = caller.call("allocate", &path, || grow(&*file, want, bytes, PAGE as u64))?;
        // Footers end within a page. If the file system's blocks are smaller than that, another
        // program could otherwise wear the reserve down by the remainders.
        let next_page = bytes.min(want + PAGE as u64);
        want = caller.call("allocate", &path, || grow(&*file, want, next_page, 1))?;
    }
    if sync == ReserveSync::ByCaller || (sync == ReserveSync::Now && want == had && !has_shrunk) {
        return Ok(want);
    }
    sync_reserve(&**disk, &*file, caller)?;
    Ok(want)
}

/// Makes the reserve's space and its name durable. The file may be new, because each segment that
/// is made from the reserve takes the old one.
pub(crate) fn sync_reserve(disk: &dyn Disk, file: &dyn File, caller: &CallTracker) -> Result<()> {
    caller.call("fsync", &disk.path().join(RESERVE_FILE), || file.sync_all())?;
    caller.call(SYNC_NAMES, disk.path(), || disk.sync())
}

/// Grows an allocated file of `bytes` in multiples of `unit`, to less than `limit`, and returns its
/// size. [`make_reserve`] halves its request until it fits, which alone could leave up to half of
/// the available space to other programs.
fn grow(file: &dyn File, mut bytes: u64, limit: u64, unit: u64) -> std::io::Result<u64> {
    // Usually nothing is free, which the first attempt shows.
    let mut step = unit;
    let mut too_large = limit;
    while bytes + unit < too_large {
        match allocate(file, bytes + step) {
            Ok(()) => bytes += step,
            Err(_) => {
                file.set_len(bytes)?;
                too_large = bytes + step;
            }
        }
        step = ((too_large - bytes) / 2 / unit * unit).max(unit);
    }
    Ok(bytes)
}

/// Renames the reserve, or a file that was made from it. The reserve may become smaller.
pub(crate) fn rename_with_reserve(disk: &dyn Disk, from: &str, to: &str) -> std::io::Result<()> {
    /// A directory that outgrows its first block needs two more on ext4.
    const FOR_DIRECTORY: u64 = 4 * PAGE as u64;
    let full = match disk.rename(from, to) {
        Err(e) if e.kind() == ErrorKind::StorageFull || e.kind() == ErrorKind::QuotaExceeded => e,
        renamed => return renamed,
    };
    // The new entry needs a block of the directory, and the reserve has taken the last free one.
    let Ok(file) = disk.open(RESERVE_FILE, Access::ReadWrite) else { return Err(full) };
    let had = file.len()?;
    if had <= DATA_START {
        return Err(full);
    }
    file.set_len(had.saturating_sub(FOR_DIRECTORY).max(DATA_START))?;
    disk.rename(from, to)
}

/// Frees the reserve's space. Returns whether it had any.
pub(crate) fn empty_reserve(disk: &dyn Disk) -> std::io::Result<bool> {
    let file = disk.open(RESERVE_FILE, Access::ReadWrite)?;
    let had = file.len()?;
    file.set_len(0)?;
    Ok(had > 0)
}

/// Gives a file of `had` bytes the size `bytes`, and allocates the space.
fn resize(file: &dyn File, had: u64, bytes: u64) -> std::io::Result<()> {
    // Extending it here would leave a hole, and a file with a hole is allocated from its start.
    if bytes <= had {
        file.set_len(bytes)?;
    }
    allocate(file, bytes)
}

/// Extends a file to this size and allocates the space, in whichever way the file system supports.
fn allocate(file: &dyn File, bytes: u64) -> std::io::Result<()> {
    if file.allocate(bytes)? == Allocated::Reserved {
        return Ok(());
    }
    let noise = noise(at_most(PIECE, bytes));
    // Leave the header pages zero: that identifies the file as the log's while it is becoming a
    // segment.
    let mut at = DATA_START;
    while at < bytes {
        let (piece, _) = noise.split_at(at_most(noise.len(), bytes - at));
        write_all_at(file, piece, at)?;
        at += piece.len() as u64;
    }
    Ok(())
}

/// Incompressible bytes. On a compressing file system, zeros might take no space.
fn noise(len: usize) -> Vec<u8> {
    let mut state = 0x9e37_79b9_7f4a_7c15u64;
    let draw = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()
    };
    let mut bytes: Vec<u8> = std::iter::repeat_with(draw).take(len.div_ceil(8)).flatten().collect();
    bytes.truncate(len);
    bytes
}
