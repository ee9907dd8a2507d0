//! Segment preallocation: creates the next segment's file off the commit path.
//!
//! When [`prepare`] returns, the space is allocated, and the generation page (the file's first
//! page, which identifies this use of the file) and the directory entry are synced. Where it pays
//! off, the file is also zero-filled, so that later syncs have no metadata to write. Only the
//! header page is missing. It is written with the first block, and makes the file part of the log.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use super::commit_progress::Progress;
use super::zero_fill::{Blank, RealTimer, fill};
use super::{RESERVE_FILE, Segment, SpacePool, rename_with_reserve};
use crate::error::{Error, LogUuid, Result, SYNC_NAMES};
use crate::format::segment::{Generation, file_name, has_room};
use crate::format::{DATA_START, PAGE};
use crate::io::{Access, Allocated, Disk, File, create_in_place, reuse_in_place, write_all_at};
use crate::lsn::{Lsn, SegmentId};
use crate::util::zeros;
use crate::wal::options::ReadMode;
use crate::wal::stall_detector::CallTracker;

/// The segment to prepare.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    /// The log's format version.
    pub(crate) version: u32,
    pub(crate) uuid: LogUuid,
    pub(crate) id: SegmentId,
    /// The segment prepared before this one.
    pub(crate) before: Option<SegmentId>,
    pub(crate) first_lsn: Lsn,
    pub(crate) capacity: u64,
    pub(crate) block_align: u32,
    pub(crate) salt: u64,
    pub(crate) read_mode: ReadMode,
    pub(crate) pool: SpacePool,
    /// Whether to zero-fill the file. Skipping that makes the segment ready sooner.
    pub(crate) fill: bool,
    /// Whether every byte of the recycled file is known to have been written.
    pub(crate) recycles_filled: bool,
}

/// Segment ids reserved for recovery, which may need one per open to rewrite the tail.
const LEFT_FOR_OPENS: u64 = 1 << 16;

/// A failed preallocation: the error, and the files that it left behind.
#[derive(Debug)]
pub(crate) struct Unprepared {
    pub(crate) error: Error,
    /// The names and sizes of orphaned files that could not be removed, or that a timed-out call
    /// may still create.
    pub(crate) left: Vec<(String, u64)>,
}

/// Preallocates a segment, reusing the file `recycled` if given. The reserve (the file that holds
/// space for a full disk) is treated as a recycled file, since its content is arbitrary too. The
/// I/O is throttled in favour of commits while `progress` shows that there is time.
///
/// # Errors
/// The new file is removed, unless the error lists it. The file `recycled` may be gone.
pub(crate) fn prepare(
    disk: &Arc<dyn Disk>,
    plan: &Plan,
    recycled: Option<&str>,
    progress: &Progress,
    caller: &CallTracker,
) -> std::result::Result<Segment, Unprepared> {
    let name = file_name(plan.id, plan.first_lsn);
    let path = disk.path().join(&name);
    if !has_room(plan.id, plan.first_lsn.plus(plan.capacity), LEFT_FOR_OPENS) {
        let dir = disk.path().to_owned();
        let lsn = plan.first_lsn;
        let id = plan.id;
        return Err(Unprepared { error: Error::Exhausted { dir, lsn, id }, left: Vec::new() });
    }
    let rename = |old| match old {
        RESERVE_FILE => rename_with_reserve(&**disk, RESERVE_FILE, &name),
        _ => disk.rename(old, &name),
    };
    let made = match recycled {
        Some(old) => caller.call("rename", &disk.path().join(old), || rename(old)).map(|()| None),
        None => caller.call("create", &path, || create_in_place(&**disk, &name)).map(Some),
    };
    let created = made.map_err(|error| {
        // A failed rename or a timed-out call may have taken effect. After any other failed
        // creation, the name may belong to someone else's file.
        let may_be_there = recycled.is_some() || error.io_kind() == Some(ErrorKind::TimedOut);
        let may_come = may_be_there.then_some(&*name);
        let left = recycled.into_iter().chain(may_come);
        Unprepared { error, left: left.map(|name| (name.to_owned(), size_of(disk, name))).collect() }
    })?;
    make_segment(disk, plan, created, progress, caller, &name).map_err(|error| {
        let removed = caller.call("remove", &path, || disk.remove(&name));
        let left = removed.err().map(|_| (name.clone(), size_of(disk, &name)));
        Unprepared { error, left: left.into_iter().collect() }
    })
}

/// Size of a file in bytes, if it can be determined.
pub(crate) fn size_of(disk: &Arc<dyn Disk>, name: &str) -> u64 {
    disk.open(name, Access::Read).and_then(|file| file.len()).unwrap_or(0)
}

/// Makes a segment from the file that was just created under this name or renamed to it.
fn make_segment(
    disk: &Arc<dyn Disk>,
    plan: &Plan,
    created: Option<Arc<dyn File>>,
    progress: &Progress,
    caller: &CallTracker,
    name: &str,
) -> Result<Segment> {
    let path = disk.path().join(name);
    let (file, recycled) = match created {
        Some(file) => (file, false),
        None => {
            let reused = caller.call("open", &path, || reuse_in_place(&**disk, name))?;
            (reused.file, reused.was_kept)
        }
    };
    let generation = Generation {
        version: plan.version,
        uuid: plan.uuid,
        id: plan.id,
        salt: plan.salt,
        first_lsn: plan.first_lsn,
        capacity: plan.capacity,
        block_align: plan.block_align,
        recycled,
        before: plan.before,
        shrunk: None,
    };
    let is_filled = make_ready(&*file, &path, &generation, plan, progress, caller)?;
    if is_filled {
        file.mark_filled();
    }
    caller.call(SYNC_NAMES, disk.path(), || disk.sync())?;
    let segment = Segment::new(generation, file, name.to_owned(), path, plan.read_mode == ReadMode::Mmap)?;
    Ok(Segment { pool: plan.pool, is_filled: is_filled.into(), ..segment })
}

/// Allocates the file at its full length, writes its generation page and syncs it. Returns whether
/// every byte of the file has been written.
fn make_ready(
    file: &dyn File,
    path: &Path,
    generation: &Generation,
    plan: &Plan,
    progress: &Progress,
    caller: &CallTracker,
) -> Result<bool> {
    let full = generation.file_len();
    let had = caller.call("stat", path, || file.len())?;
    if had > full {
        caller.call("truncate", path, || file.set_len(full))?;
    }
    let is_reserved = caller.call("allocate", path, || file.allocate(full))? == Allocated::Reserved;
    // An earlier generation's header page is overwritten below. Its blocks stay, but fail their
    // checksums in this generation.
    let written = if generation.recycled { had.clamp(DATA_START, full) } else { DATA_START };
    let may_have_gaps = generation.recycled && !plan.recycles_filled;
    // Without the journal probe, only overwrites are safe on ext4.
    let is_unprobed = file.unprobed().is_some();
    let from = if is_unprobed && may_have_gaps { DATA_START } else { written };
    // If the file system cannot reserve space, zero-filling is the only way to claim it.
    let is_optional = is_reserved && !is_unprobed;
    let mut is_rest_filled = from == full;
    if plan.fill || !is_optional {
        let blank = Blank { from, is_optional };
        is_rest_filled = fill(file, path, blank, generation, progress, caller, &mut RealTimer)?;
    }
    let mut pages = generation.encode().to_vec();
    zeros::resize(&mut pages, 2 * PAGE);
    caller.call("write", path, || write_all_at(file, &pages, 0))?;
    caller.call("fsync", path, || file.sync_all())?;
    Ok(is_rest_filled && (is_unprobed || !may_have_gaps))
}
