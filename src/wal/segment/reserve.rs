//! The reserve: space for operations that free space on a full disk.
//!
//! A file beside the segments that does nothing but occupy space. On a full disk an open writes an unproven tail into
//! it, and records that free space go into a segment made from it.
//!
//! ```text
//!              full disk: a tail must be rewritten, or space must be freed
//!   reserve ------------------------------------------------------------------> segment, or copy of a tail
//!      ^                                                                            |
//!      +------------------- made again, before the next ordinary segment -----------+
//! ```
//!
//! The rest of its space becomes a smaller reserve. It must be complete again before ordinary segments get any space.
//!
//! A crash may lose the file's name or bring it back: the next open makes the file or finds it. Where there is no room
//! for it, an empty file stays: it shows that a directory without segments has a log, if the superblock is lost.

use std::sync::Arc;

use crate::error::{Result, SYNC_NAMES};
use crate::format::{DATA_START, PAGE};
use crate::io::{Access, Allocated, Disk, File, PIECE, create_in_place, write_all_at};
use crate::util::mutant::mutant;
use crate::util::size::at_most;
use crate::wal::stall_detector::CallTracker;

/// The space that a segment is made from, or that a batch may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SpacePool {
    /// What all writes use.
    Ordinary,
    /// Also the reserve; only for operations that free space.
    Reserve,
}

impl SpacePool {
    /// Whether a user of this pool may write to a segment made from `other`.
    pub(crate) fn may_use(self, other: SpacePool) -> bool {
        self == SpacePool::Reserve || other == SpacePool::Ordinary
    }
}

/// The reserve's file name.
pub(crate) const RESERVE_FILE: &str = "reserve";

/// Minimum useful size: the pages of a segment, and a block.
const LEAST: u64 = DATA_START + PAGE as u64;

/// Makes sure that the reserve exists, with this many bytes of space if available, otherwise fewer; returns the
/// number. Whoever syncs the directory soon in any case need not wait for that here.
pub(crate) fn make_reserve(
    disk: &Arc<dyn Disk>,
    bytes: u64,
    is_synced_soon: bool,
    caller: &CallTracker,
) -> Result<u64> {
    let path = disk.path().join(RESERVE_FILE);
    let file = match caller.call("open", &path, || disk.open(RESERVE_FILE, Access::ReadWrite)) {
        Err(e) if e.io_kind() == Some(std::io::ErrorKind::NotFound) => {
            caller.call("create", &path, || create_in_place(&**disk, RESERVE_FILE))?
        }
        opened => opened?,
    };
    let was_whole = caller.call("stat", &path, || file.len())? == bytes;
    // Its size proves nothing: a copy of the directory may have a hole where the space was.
    let mut want = bytes;
    while let Err(e) =
        caller.call("allocate", &path, || mutant!(allocate(&*file, want), ReserveHole => file.set_len(want)))
    {
        if !e.is_full() || want / 2 < LEAST {
            // The reserve would be useless. A failure to free its space adds nothing to the reason.
            drop(caller.call("truncate", &path, || file.set_len(0)));
            return Err(e);
        }
        want /= 2;
    }
    if is_synced_soon || was_whole && want == bytes {
        return Ok(want);
    }
    caller.call("fsync", &path, || file.sync_all())?;
    caller.call(SYNC_NAMES, disk.path(), || disk.sync())?;
    Ok(want)
}

/// Frees the reserve's space. Returns whether it had any.
pub(crate) fn empty_reserve(disk: &dyn Disk) -> std::io::Result<bool> {
    let file = disk.open(RESERVE_FILE, Access::ReadWrite)?;
    let had = file.len()?;
    file.set_len(0)?;
    Ok(had > 0)
}

/// Gives a file this size and allocates the space, in whichever way the file system supports.
fn allocate(file: &dyn File, bytes: u64) -> std::io::Result<()> {
    file.set_len(bytes)?;
    if file.allocate(bytes)? == Allocated::Reserved {
        return Ok(());
    }
    let noise = noise(at_most(PIECE, bytes));
    // The first pages stay empty: by them a segment is told from a foreign file, also before it has any.
    let mut at = DATA_START;
    while at < bytes {
        let (piece, _) = noise.split_at(at_most(noise.len(), bytes - at));
        write_all_at(file, piece, at)?;
        at += piece.len() as u64;
    }
    Ok(())
}

/// Bytes that no file system can compress: zeros might take no space.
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
