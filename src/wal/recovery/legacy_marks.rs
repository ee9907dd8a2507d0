//! Translates the files in which releases up to ff621e98 recorded a loss of data into [`LostData`].
//!
//! | file | written by | means |
//! |---|---|---|
//! | `restored` | an archive's restore | any group has lost data, unless the file holds an LSN that the log has reached |
//! | `dropped-group-7.term-5.…` | a repair | that group was discarded |
//! | `replica/truncated` | a repair of a host's log | any group has lost data |
//! | `rewound`, without a reserve or a history | a backup, from 4c428eef on | any group has lost data |

use std::io::ErrorKind;

use super::history::History;
use super::lost_data::{HOST_DIRECTORY, LostData};
use crate::error::{Error, Result};
use crate::format::TEMPORARY;
use crate::io::{Access, Disk, read_full_at, sync_names, write_all_at};
use crate::lsn::Lsn;
use crate::wal::segment::RESERVE_FILE;

pub(crate) const RESTORED: &str = "restored";
const DROPPED_PREFIX: &str = "dropped-group-";
const TRUNCATED: &str = "truncated";

/// Whether a file with this name records that a repair has dropped a group.
pub(crate) fn is_drop_mark(name: &str) -> bool {
    name.starts_with(DROPPED_PREFIX) && !name.ends_with(TEMPORARY)
}

/// Whether these are the files of a backup that has never been opened. Its first open creates the
/// reserve, and renames `rewound`. A repair writes that file only beside a history.
pub(super) fn is_unopened_backup(names: &[String]) -> bool {
    let history = History::of(names);
    history.is_rewound() && !history.is_tracked() && !names.iter().any(|name| name == RESERVE_FILE)
}

pub(super) fn read(disk: &dyn Disk, names: &[String], end: Lsn) -> Result<LostData> {
    let mut lost = LostData { affects_all: is_restored(disk, names, end)?, ..LostData::default() };
    for name in names.iter().filter(|name| is_drop_mark(name)) {
        let mut parts = name.trim_start_matches(DROPPED_PREFIX).split('.');
        let Some(Ok(group)) = parts.next().map(str::parse) else { continue };
        let term = parts.next().and_then(|part| part.strip_prefix("term-")?.parse().ok());
        let highest = lost.groups.entry(group).or_default();
        *highest = term.unwrap_or(0).max(*highest);
    }
    Ok(lost)
}

pub(super) fn clear(disk: &dyn Disk, names: &[String], end: Lsn) -> Result<()> {
    // An undo does not restore this file, so it stays, and counts again if the log gets shorter.
    if is_restored(disk, names, end)? {
        let bytes = end.get().max(1).to_le_bytes();
        let file = disk.open(RESTORED, Access::ReadWrite);
        let written = file.and_then(|file| write_all_at(&*file, &bytes, 0).and_then(|()| file.sync_all()));
        written.map_err(Error::at("write", disk.path_of(RESTORED)))?;
    }
    for name in names.iter().filter(|name| is_drop_mark(name)) {
        disk.remove(name).map_err(Error::at("remove", disk.path_of(name)))?;
    }
    if is_host_truncated(disk)? {
        let failed = |op| Error::at(op, disk.path_of(HOST_DIRECTORY).join(TRUNCATED));
        let directory = disk.open_dir(HOST_DIRECTORY).map_err(failed("open"))?;
        directory.remove(TRUNCATED).map_err(failed("remove"))?;
        sync_names(&*directory)?;
    }
    Ok(())
}

fn is_restored(disk: &dyn Disk, names: &[String], end: Lsn) -> Result<bool> {
    if !names.iter().any(|name| name == RESTORED) {
        return Ok(false);
    }
    let mut bytes = [0; 8];
    let read = disk.open(RESTORED, Access::Read).and_then(|file| read_full_at(&*file, &mut bytes, 0));
    read.map_err(Error::at("read", disk.path_of(RESTORED)))?;
    let marked_at = Lsn::new(u64::from_le_bytes(bytes));
    Ok(marked_at == Lsn::ZERO || marked_at > end)
}

pub(super) fn is_host_truncated(disk: &dyn Disk) -> Result<bool> {
    match disk.open_dir(HOST_DIRECTORY).and_then(|directory| directory.open(TRUNCATED, Access::Read)) {
        Ok(_) => Ok(true),
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(false),
        Err(e) => Err(Error::io("open", disk.path_of(HOST_DIRECTORY).join(TRUNCATED), e)),
    }
}
