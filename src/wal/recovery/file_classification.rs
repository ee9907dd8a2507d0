//! Decides which files in the directory belong to the log.
//!
//! A file is recycled or removed only if both its name and its content are the log's. All other
//! files are foreign: the log leaves them alone, and `verify` lists them.
//!
//! After a crash, a file that was being prepared reads as zeros or as pages of an earlier
//! generation, both of which are the log's own. A file whose first sector the device filled with
//! something else cannot be told from a foreign one, so it is left alone too.

use std::path::Path;
use std::sync::Arc;

use super::history::History;
use super::legacy_marks::{RESTORED, is_drop_mark};
use super::lost_data::LOST_DATA;
use crate::error::{Error, LogUuid, Result};
use crate::format::segment::{Generation, looks_like_a_segment, parse_file_name, quarantined_by};
use crate::format::superblock::FILE_NAME;
use crate::format::{PAGE, TEMPORARY, UNDO, UNFINISHED_UNDO, failover_block};
use crate::io::{Access, Disk, File, read_full_at};
use crate::wal::segment::{CHECKPOINTED, RESERVE_FILE};

/// The name of the log's lock file.
pub(crate) const LOCK: &str = "lock";

pub(super) fn not_locked(dir: &Path, e: std::io::Error) -> Error {
    match e.kind() {
        // A timeout also counts as locked: the lock's previous holder may have left a stalled call
        // behind.
        std::io::ErrorKind::WouldBlock | std::io::ErrorKind::TimedOut => {
            Error::Locked { dir: dir.to_owned() }
        }
        _ => Error::io("lock", dir.join(LOCK), e),
    }
}

/// Whether an interrupted open, or an interrupted undo of a repair, leaves files with this name.
pub(crate) fn is_temporary(name: &str) -> bool {
    let of_segment = |name: &str| parse_file_name(name).is_some();
    match name.strip_suffix(TEMPORARY) {
        _ if name == UNFINISHED_UNDO => true,
        Some(name) => match name.strip_suffix(UNDO) {
            Some(name) => of_segment(name) || [FILE_NAME, LOST_DATA].contains(&name) || is_drop_mark(name),
            None => of_segment(name) || name == LOST_DATA,
        },
        None => false,
    }
}

/// Whether the log uses file names like `name`. Foreign files may have segment names too: see
/// [`First::is_ours`].
pub(crate) fn is_log_name(name: &str) -> bool {
    [LOCK, FILE_NAME, RESERVE_FILE, RESTORED, LOST_DATA, CHECKPOINTED].contains(&name)
        || parse_file_name(name).is_some()
        || is_temporary(name)
        || is_drop_mark(name)
        || History::has_file(name)
        || quarantined_by(name).is_some()
        || failover_block::segment_of(name).is_some()
}

/// The first two pages of a segment file.
pub(super) struct First {
    pub(super) generation: [u8; PAGE],
    pub(super) header: [u8; PAGE],
}

impl First {
    fn read(file: &dyn File) -> std::io::Result<Self> {
        let mut pages = [[0; PAGE]; 2];
        read_full_at(file, pages.as_flattened_mut(), 0)?;
        let [generation, header] = pages;
        Ok(First { generation, header })
    }

    /// Whether a file that begins with these two pages is one of a log's segments, or was about to
    /// become one.
    pub(super) fn is_ours(&self) -> bool {
        looks_like_a_segment(&self.generation, &self.header)
    }
}

/// Opens a file with a segment's name and reads its first pages; `None` if it is not a regular
/// file.
pub(super) fn open_named(
    disk: &Arc<dyn Disk>,
    name: &str,
    access: Access,
) -> Result<Option<(Arc<dyn File>, First)>> {
    let path = disk.path_of(name);
    let file = match disk.open(name, access) {
        // A link, a FIFO, a socket.
        Err(e) if e.kind() == std::io::ErrorKind::InvalidInput => return Ok(None),
        opened => opened.map_err(Error::at("open", &path))?,
    };
    let first = First::read(&*file).map_err(Error::at("read", path))?;
    Ok(Some((file, first)))
}

/// Whether a file is named like a segment but does not belong to this log.
pub(crate) fn is_foreign(disk: &Arc<dyn Disk>, name: &str, uuid: LogUuid) -> Result<bool> {
    if parse_file_name(name).is_none() {
        return Ok(false);
    }
    let Some((_, first)) = open_named(disk, name, Access::Read)? else { return Ok(true) };
    Ok(match Generation::decode(&first.generation) {
        Ok(generation) => generation.uuid != uuid,
        Err(_) => !first.is_ours(),
    })
}

/// Fails if the name of the reserve (the file that holds space for a full disk) is taken by
/// something that cannot be opened as a regular file.
pub(super) fn check_reserve(disk: &Arc<dyn Disk>) -> Result<()> {
    match disk.open(RESERVE_FILE, Access::Read) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
            Err(Error::io("open", disk.path_of(RESERVE_FILE), e))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn temporary_files_are_those_that_the_log_makes() {
        let segment = crate::format::segment::file_name(crate::SegmentId::new(7), crate::Lsn::new(4096));
        for ours in [".tmp", ".undo.tmp"].map(|end| format!("{segment}{end}")) {
            assert!(is_temporary(&ours), "{ours}");
        }
        assert!(is_temporary("superblock.undo.tmp"));
        for foreign in ["notes.tmp", ".tmp", "superblock.tmp", "x.undo.tmp", &segment, "lock.undo.tmp"] {
            assert!(!is_temporary(foreign), "{foreign}");
        }
    }
}
