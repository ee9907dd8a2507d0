//! Finds, locks and clears the standby directory that a log's superblock records.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::{Error, LogUuid, Result, StandbyProblem};
use crate::format::TEMPORARY;
use crate::format::segment::parse_file_name;
use crate::format::superblock::{FILE_NAME, OtherDirectory, Superblock};
use crate::io::{
    Access, Dirs, Disk, Failover, Lock, Pair, Side, StandbyDir, copy_first, create_in_place, leads_to,
    make_directory, names, open_directory, sync_names,
};
use crate::wal::options::WantedStandby;
use crate::wal::segment::{FoundSuperblock, SuperblockFile, segments_from};

use super::file_classification::{LOCK, is_log_name, not_locked};
use super::history::History;
use super::lost_data::LostData;
use super::restore_failover_block::restore_blocks;

/// Opens the directory of a log for reading, together with its standby if it has one.
///
/// # Errors
/// [`Error::Io`] if the directory or the standby cannot be opened. A missing standby is reported
/// later, when the log is read.
#[doc(hidden)]
pub fn open_log(dir: &Path) -> Result<Arc<dyn Disk>> {
    with_recorded_standby(open_directory(dir)?, Failover::NEVER)
}

/// Like [`open_log`], for a log whose standby is in `standby`, whatever path the log records.
///
/// # Errors
/// [`Error::Io`] if a directory cannot be opened; [`Error::Standby`] if `standby` is empty.
#[doc(hidden)]
pub fn open_log_with_standby(dir: &Path, standby: &Path) -> Result<Arc<dyn Disk>> {
    let pair = Pair::new(open_directory(dir)?, open_directory(standby)?, Failover::NEVER);
    if lacks_superblock(&pair.at(Side::Standby)) {
        return Err(pair.refuse(StandbyProblem::AnotherLog));
    }
    Ok(Arc::new(pair))
}

/// Combines the primary directory with the standby that the options ask for.
pub(crate) fn with_standby(
    primary: Arc<dyn Disk>,
    wanted: WantedStandby<'_>,
    failover: Failover,
) -> Result<Arc<dyn Disk>> {
    match wanted {
        WantedStandby::None => Ok(Arc::new(Pair::without_standby(primary, failover))),
        WantedStandby::AsNamed => with_recorded_standby(primary, failover),
        WantedStandby::At(standby) if is_recorded_but_absent(&primary, standby) => {
            with_recorded_standby(primary, failover)
        }
        WantedStandby::At(standby) => {
            let standby_dir = make_directory(standby)?;
            if standby_dir.path() == primary.path() {
                let what = format!(
                    "the standby of {} must be another directory, on another disk",
                    standby.display()
                );
                return Err(Error::InvalidOptions { what });
            }
            let ours = superblock_of(&primary);
            if ours.is_some_and(|superblock| is_recorded_by_original(&standby_dir, &primary, superblock.uuid))
            {
                let dir = primary.path().to_owned();
                let standby = standby_dir.path().to_owned();
                return Err(Error::Standby { dir, standby, problem: StandbyProblem::AnotherLog });
            }
            Ok(Arc::new(Pair::new(primary, standby_dir, failover)))
        }
    }
}

/// Whether the log records a standby at `path`, but none is there. Its volume may not be mounted,
/// so a new standby must not be created in its place.
fn is_recorded_but_absent(primary: &Arc<dyn Disk>, path: &Path) -> bool {
    let recorded = superblock_of(primary).and_then(|superblock| superblock.other);
    let is_at_path = |other: OtherDirectory| {
        other.is_standby && std::path::absolute(path).is_ok_and(|path| path == other.path.path())
    };
    recorded.is_some_and(is_at_path)
        && match open_directory(path) {
            Ok(standby) => lacks_superblock(&standby),
            Err(e) => e.io_kind() == Some(ErrorKind::NotFound),
        }
}

/// A standby gets its superblock before the primary records it, so a directory without one is not
/// the recorded standby.
fn lacks_superblock(directory: &Arc<dyn Disk>) -> bool {
    directory.open(FILE_NAME, Access::Read).is_err_and(|e| e.kind() == ErrorKind::NotFound)
}

fn with_recorded_standby(primary: Arc<dyn Disk>, failover: Failover) -> Result<Arc<dyn Disk>> {
    let standby = match superblock_of(&primary) {
        Some(superblock) => recorded_standby(&primary, &superblock)?,
        None => None,
    };
    Ok(Arc::new(Pair::from_superblock(primary, standby, failover)))
}

/// The standby that the superblock records, if it exists and belongs to this log. The code that
/// reads the log decides whether it may be missing.
fn recorded_standby(primary: &Arc<dyn Disk>, superblock: &Superblock) -> Result<Option<Arc<dyn Disk>>> {
    let Some(recorded) = superblock.other.filter(|other| other.is_standby) else { return Ok(None) };
    let standby = open_standby(&recorded)?;
    Ok(standby.filter(|standby| {
        !lacks_superblock(standby) && !belongs_to_original(standby, primary, superblock.uuid)
    }))
}

/// Opens the recorded standby, or returns `None` if it no longer exists. If it exists but cannot be
/// opened, that is an error, because it may hold the last acknowledged records.
fn open_standby(recorded: &OtherDirectory) -> Result<Option<Arc<dyn Disk>>> {
    let is_gone = |e: &Error| matches!(e.io_kind(), Some(ErrorKind::NotFound | ErrorKind::NotADirectory));
    match open_directory(recorded.path.path()) {
        Err(e) if recorded.is_unused || is_gone(&e) => Ok(None),
        opened => opened.map(Some),
    }
}

/// Whether `primary` is a copy of a log and the standby belongs to the original. The copy's
/// superblock still records that standby, but the copy must not touch it.
fn belongs_to_original(standby: &Arc<dyn Disk>, primary: &Arc<dyn Disk>, uuid: LogUuid) -> bool {
    let recorded = superblock_of(standby).and_then(|superblock| superblock.other);
    let Some(Ok(owner)) = recorded.map(|recorded| open_directory(recorded.path.path())) else { return false };
    let is_log = superblock_of(&owner).is_some_and(|superblock| superblock.uuid == uuid);
    let ours = primary.open(FILE_NAME, Access::Read);
    is_log && ours.is_ok_and(|ours| !leads_to(&*owner, FILE_NAME, &*ours))
}

/// Like [`belongs_to_original`], for a standby that the application passed. A copy of the
/// original's standby may be used; only the directory that the original records may not.
fn is_recorded_by_original(standby: &Arc<dyn Disk>, primary: &Arc<dyn Disk>, uuid: LogUuid) -> bool {
    let other = |disk: &Arc<dyn Disk>| open_directory(superblock_of(disk)?.other?.path.path()).ok();
    let Some(recorded) = other(standby).and_then(|owner| other(&owner)) else { return false };
    let file = standby.open(FILE_NAME, Access::Read);
    belongs_to_original(standby, primary, uuid)
        && file.is_ok_and(|file| leads_to(&*recorded, FILE_NAME, &*file))
}

/// Locks the log's primary directory and its standby.
pub(crate) fn take_lock(dirs: &Dirs) -> Result<Box<dyn Lock>> {
    let disk = dirs.disk();
    let lock = disk.lock(LOCK).map_err(|e| not_locked(disk.path(), e))?;
    lock_recorded_standby(dirs)?;
    Ok(lock)
}

/// Locks the standby that the superblock records. The previous holder of the log's lock may have
/// changed the standby, so the superblock is read again, now that the primary is locked.
fn lock_recorded_standby(dirs: &Dirs) -> Result<()> {
    let Some(pair) = dirs.attachable().filter(|pair| pair.is_from_superblock()) else { return Ok(()) };
    let primary = pair.at(Side::Primary);
    let known = dirs.standby();
    let superblock = superblock_of(&primary);
    // An unreadable superblock is no evidence of a change.
    if let Some(superblock) = &superblock {
        let recorded = superblock.other.filter(|other| other.is_standby);
        if recorded.as_ref().map(|other| other.path.path()) != known.as_ref().map(|disk| disk.path()) {
            drop(pair.detach_standby());
            if let Some(standby) = recorded_standby(&primary, superblock)? {
                pair.attach_standby(pair.candidate_standby(standby));
            }
        }
    }
    let Some(standby) = dirs.standby() else { return Ok(()) };
    let is_unused = superblock.and_then(|superblock| superblock.other).is_some_and(|other| other.is_unused);
    match pair.lock_standby(LOCK) {
        // The standby's disk may have failed, and the log has no data there.
        Err(e) if is_unused && e.kind() != ErrorKind::WouldBlock => drop(pair.detach_standby()),
        locked => locked.map_err(|e| not_locked(standby.path(), e))?,
    }
    Ok(())
}

/// The path of the standby that a log records, and whether that standby is unused.
#[doc(hidden)]
#[must_use]
pub fn standby_of(disk: &Arc<dyn Disk>) -> Option<(PathBuf, bool)> {
    let primary = Dirs::of(disk).at(Side::Primary);
    let other = superblock_of(&primary)?.other.filter(|other| other.is_standby)?;
    Some((other.path.path().to_owned(), other.is_unused))
}

/// Removes the standby from the superblock of the log in `dir`, even if records are lost with it.
/// The log may need a repair afterwards.
///
/// # Errors
/// [`Error::Locked`] if a writer has the log open; [`Error::Io`].
#[doc(hidden)]
pub fn forget_standby(dir: &Path) -> Result<()> {
    let disk = open_directory(dir)?;
    let _lock = disk.lock(LOCK).map_err(|e| not_locked(disk.path(), e))?;
    match SuperblockFile::find(&Dirs::single(&disk), Access::ReadWrite)? {
        FoundSuperblock::Some(mut superblock) => {
            if superblock.content().other.is_some_and(|other| !other.is_unused) {
                LostData::set(&*disk)?;
                History::mark_rewound(&*disk)?;
            }
            superblock.part()
        }
        FoundSuperblock::None | FoundSuperblock::Damaged(_) => Ok(()),
    }
}

/// The result of [`evacuate`].
#[derive(Default)]
pub(super) struct Evacuated {
    /// Whether the standby was found, so that its segments are now in the primary.
    pub(super) was_found: bool,
    /// The standby, if it belongs to this log and must be cleared.
    pub(super) to_clear: Option<StandbyDir>,
}

/// Copies the log's segments from the standby to the primary, if the standby exists. Until the
/// superblock stops recording the standby, recovery accepts the segments in either directory.
pub(super) fn evacuate(primary: &Arc<dyn Disk>) -> Result<Evacuated> {
    let Some(found) = superblock_of(primary) else { return Ok(Evacuated::default()) };
    let recorded = found.other.filter(|other| other.is_standby);
    let Some(recorded) = recorded else { return Ok(Evacuated::default()) };
    let Some(standby) = open_standby(&recorded)? else { return Ok(Evacuated::default()) };
    // The standby of another log is read, but not modified.
    let is_ours = !belongs_to_original(&standby, primary, found.uuid);
    let pair = Dirs::from(Pair::new(Arc::clone(primary), Arc::clone(&standby), Failover::NEVER));
    let superblock = match SuperblockFile::find(&pair, Access::ReadWrite) {
        Ok(FoundSuperblock::Some(superblock)) if superblock.has_both() => *superblock.content(),
        // The standby may hold the most recent writes.
        Ok(FoundSuperblock::Damaged(damage)) if !recorded.is_unused => return Err(damage.into()),
        // The directory at that path is no longer this log's standby.
        Ok(_) | Err(Error::Standby { .. }) => return Ok(Evacuated::default()),
        Err(e) => return Err(e),
    };
    let lock = take_lock(&Dirs::single(&standby))?;
    if is_ours {
        restore_blocks(pair.disk(), &superblock)?;
    }
    let on_primary = segments_from(superblock.oldest, primary)?;
    for name in segments_from(superblock.oldest, &standby)?.iter().filter(|name| !on_primary.contains(name)) {
        copy_durably(&standby, primary, name)?;
    }
    sync_names(&**primary)?;
    SuperblockFile::write_to_primary(&pair)?;
    Ok(Evacuated { was_found: true, to_clear: is_ours.then(|| StandbyDir::detached(standby, lock)) })
}

fn copy_durably(from: &Arc<dyn Disk>, to: &Arc<dyn Disk>, name: &str) -> Result<()> {
    // If the copying is interrupted, the next open deletes the temporary file.
    let temporary = format!("{name}{TEMPORARY}");
    let path = to.path().join(&temporary);
    let io = |op| {
        let path = path.clone();
        move |e| Error::io(op, path, e)
    };
    drop(to.remove(&temporary));
    let source = from.open(name, Access::Read).map_err(Error::at("open", from.path().join(name)))?;
    let copy = create_in_place(&**to, &temporary).map_err(io("create"))?;
    let len = source.len().map_err(io("stat"))?;
    copy_first(&*source, &*copy, len).map_err(io("copy to"))?;
    copy.sync_all().map_err(io("fsync"))?;
    to.rename(&temporary, name).map_err(io("rename"))
}

/// Deletes the log's files from a former standby. The superblock goes last, because segments
/// without one would look like a corrupt log.
pub(crate) fn clear_standby(mut standby: StandbyDir) -> Result<()> {
    let disk = Arc::clone(standby.disk());
    let lock = standby.take_lock();
    let (last, segments): (Vec<_>, Vec<_>) = names(&*disk)?
        .into_iter()
        .filter(|name| is_log_name(name) && name != LOCK)
        .partition(|name| name == FILE_NAME);
    let highest = segments.iter().filter_map(|name| parse_file_name(name)).map(|(id, _)| id).max();
    if let (Some(highest), FoundSuperblock::Some(mut superblock)) =
        (highest, SuperblockFile::find(&Dirs::single(&disk), Access::ReadWrite)?)
    {
        // Mark all segments as released first, so that the directory can be reused if the deletion
        // is interrupted.
        superblock.update(|sb| (sb.oldest, sb.newest, sb.ready) = (highest.next(), None, None))?;
    }
    for names in [segments, last] {
        for name in &names {
            match disk.remove(name) {
                // A concurrent probe has deleted its own temporary file.
                Err(e) if e.kind() == std::io::ErrorKind::NotFound => {}
                removed => removed.map_err(Error::at("remove", disk.path().join(name)))?,
            }
        }
        sync_names(&*disk)?;
    }
    let released = lock.map_or(Ok(()), |mut lock| lock.release());
    released.map_err(Error::at("unlock", disk.path().join(LOCK)))
}

fn superblock_of(directory: &Arc<dyn Disk>) -> Option<Superblock> {
    match SuperblockFile::find(&Dirs::single(directory), Access::Read) {
        Ok(FoundSuperblock::Some(superblock)) => Some(*superblock.content()),
        // A missing, corrupt or unreadable superblock is reported later, when the log is read.
        Ok(FoundSuperblock::None | FoundSuperblock::Damaged(_)) | Err(_) => None,
    }
}
