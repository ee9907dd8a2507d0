//! Finds the directories of a log: the one that it is known by, and its standby, which the superblock names.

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

use super::ownership::{LOCK, is_log_name, not_locked};

/// Opens the directory of a log, and its standby if it has one, for reading.
///
/// # Errors
/// [`Error::Io`] when the directory or the standby cannot be opened. A standby that is missing is an error of whatever
/// reads the log.
#[doc(hidden)]
pub fn open_log(dir: &Path) -> Result<Arc<dyn Disk>> {
    with_named(open_directory(dir)?, Failover::NEVER)
}

/// The log's directory with its standby, if it has one or gets one.
pub(crate) fn with_standby(
    first: Arc<dyn Disk>,
    wanted: WantedStandby<'_>,
    failover: Failover,
) -> Result<Arc<dyn Disk>> {
    match wanted {
        WantedStandby::None => Ok(Arc::new(Pair::alone(first, failover))),
        WantedStandby::AsNamed => with_named(first, failover),
        WantedStandby::At(standby) => {
            let second = make_directory(standby)?;
            if second.path() == first.path() {
                let what = format!(
                    "the standby of {} must be another directory, on another disk",
                    standby.display()
                );
                return Err(Error::InvalidOptions { what });
            }
            let ours = superblock_of(&first);
            if ours.is_some_and(|superblock| is_named_by_another(&second, &first, superblock.uuid)) {
                let (dir, standby) = (first.path().to_owned(), second.path().to_owned());
                return Err(Error::Standby { dir, standby, problem: StandbyProblem::AnotherLog });
            }
            Ok(both(first, second, failover))
        }
    }
}

fn with_named(first: Arc<dyn Disk>, failover: Failover) -> Result<Arc<dyn Disk>> {
    let standby = match superblock_of(&first) {
        Some(superblock) => named_standby(&first, &superblock)?,
        None => None,
    };
    Ok(Arc::new(Pair::as_named(first, standby, failover)))
}

/// The standby that the superblock names, if it is there. Whether it may be missing is decided where the log is read.
fn named_standby(first: &Arc<dyn Disk>, superblock: &Superblock) -> Result<Option<Arc<dyn Disk>>> {
    let Some(named) = superblock.other.filter(|other| other.is_standby) else { return Ok(None) };
    let standby = open_standby(&named)?;
    Ok(standby.filter(|standby| !is_of_another(standby, first, superblock.uuid)))
}

/// The standby with this name; `None` if it is gone. One that is there and cannot be opened may hold what was
/// acknowledged last.
fn open_standby(named: &OtherDirectory) -> Result<Option<Arc<dyn Disk>>> {
    let is_gone = |e: &Error| matches!(e.io_kind(), Some(ErrorKind::NotFound | ErrorKind::NotADirectory));
    match open_directory(named.path.path()) {
        Err(e) if named.is_unused || is_gone(&e) => Ok(None),
        opened => opened.map(Some),
    }
}

/// A copy of a log names the standby of the log that it was copied from. That one must not be touched.
fn is_of_another(standby: &Arc<dyn Disk>, first: &Arc<dyn Disk>, uuid: LogUuid) -> bool {
    let named = superblock_of(standby).and_then(|superblock| superblock.other);
    let Some(Ok(owner)) = named.map(|named| open_directory(named.path.path())) else { return false };
    let is_log = superblock_of(&owner).is_some_and(|superblock| superblock.uuid == uuid);
    let ours = first.open(FILE_NAME, Access::Read);
    is_log && ours.is_ok_and(|ours| !leads_to(&*owner, FILE_NAME, &*ours))
}

/// The same for a standby that is passed: a copy of it is free, unless the other log names that one.
fn is_named_by_another(standby: &Arc<dyn Disk>, first: &Arc<dyn Disk>, uuid: LogUuid) -> bool {
    let other = |disk: &Arc<dyn Disk>| open_directory(superblock_of(disk)?.other?.path.path()).ok();
    let Some(named) = other(standby).and_then(|owner| other(&owner)) else { return false };
    let file = standby.open(FILE_NAME, Access::Read);
    is_of_another(standby, first, uuid) && file.is_ok_and(|file| leads_to(&*named, FILE_NAME, &*file))
}

/// Takes the lock of the log in this directory, and in its standby.
pub(crate) fn take_lock(dirs: &Dirs) -> Result<Box<dyn Lock>> {
    let disk = dirs.disk();
    let lock = disk.lock(LOCK).map_err(|e| not_locked(disk.path(), e))?;
    lock_named_standby(dirs)?;
    Ok(lock)
}

/// Whoever had the log's lock before may have given it another standby. With the lock of its own directory, that stays; so now the standby is locked, too.
fn lock_named_standby(dirs: &Dirs) -> Result<()> {
    let Some(pair) = dirs.attachable().filter(|pair| pair.is_as_named()) else { return Ok(()) };
    let first = pair.at(Side::Primary);
    let known = dirs.standby();
    let superblock = superblock_of(&first);
    // One that cannot be read says nothing.
    if let Some(superblock) = &superblock {
        let named = superblock.other.filter(|other| other.is_standby);
        if named.as_ref().map(|other| other.path.path()) != known.as_ref().map(|disk| disk.path()) {
            drop(pair.take_second());
            if let Some(standby) = named_standby(&first, superblock)? {
                pair.add_second(pair.second_directory(standby));
            }
        }
    }
    let Some(standby) = dirs.standby() else { return Ok(()) };
    let is_unused = superblock.and_then(|superblock| superblock.other).is_some_and(|other| other.is_unused);
    match pair.lock_second(LOCK) {
        // Its disk may have failed, and the log needs nothing there.
        Err(e) if is_unused && e.kind() != ErrorKind::WouldBlock => drop(pair.take_second()),
        locked => locked.map_err(|e| not_locked(standby.path(), e))?,
    }
    Ok(())
}

/// The standby that a log names, and whether it holds nothing.
#[doc(hidden)]
#[must_use]
pub fn standby_of(disk: &Arc<dyn Disk>) -> Option<(PathBuf, bool)> {
    let first = Dirs::of(disk).at(Side::Primary);
    let other = superblock_of(&first)?.other.filter(|other| other.is_standby)?;
    Some((other.path.path().to_owned(), other.is_unused))
}

/// From now on the log in this directory has no other one, whatever is missing then. Only a repair can go on from there.
///
/// # Errors
/// [`Error::Locked`] beside a writer; [`Error::Io`].
#[doc(hidden)]
pub fn forget_standby(dir: &Path) -> Result<()> {
    let disk = open_directory(dir)?;
    let _lock = disk.lock(LOCK).map_err(|e| not_locked(disk.path(), e))?;
    match SuperblockFile::find(&Dirs::single(&disk), Access::ReadWrite)? {
        FoundSuperblock::Some(mut superblock) => superblock.part(),
        FoundSuperblock::None | FoundSuperblock::Damaged(_) => Ok(()),
    }
}

/// What became of the segments in a standby that is given up.
#[derive(Default)]
pub(super) struct Home {
    /// Whether it was there, so that they are in the log's own directory now.
    pub(super) is_there: bool,
    /// The standby, if it is this log's and has to be cleared.
    pub(super) left: Option<StandbyDir>,
}

/// Copies the segments that the log has in its standby into its own directory, if the standby is there. Until the superblock says that it has none, they
/// count in either place.
pub(super) fn bring_home(first: &Arc<dyn Disk>) -> Result<Home> {
    let Some(found) = superblock_of(first) else { return Ok(Home::default()) };
    let named = found.other.filter(|other| other.is_standby);
    let Some(named) = named else { return Ok(Home::default()) };
    let Some(standby) = open_standby(&named)? else { return Ok(Home::default()) };
    // That of another log is read, and stays as it is.
    let is_ours = !is_of_another(&standby, first, found.uuid);
    let pair = Dirs::from(Pair::new(Arc::clone(first), Arc::clone(&standby), Failover::NEVER));
    let superblock = match SuperblockFile::find(&pair, Access::ReadWrite) {
        Ok(FoundSuperblock::Some(superblock)) if superblock.has_both() => *superblock.content(),
        // It may hold what was written last.
        Ok(FoundSuperblock::Damaged(damage)) if !named.is_unused => return Err(damage.into()),
        // What is there now is not the log's standby.
        Ok(_) | Err(Error::Standby { .. }) => return Ok(Home::default()),
        Err(e) => return Err(e),
    };
    let lock = take_lock(&Dirs::single(&standby))?;
    let here = segments_from(superblock.oldest, first)?;
    for name in segments_from(superblock.oldest, &standby)?.iter().filter(|name| !here.contains(name)) {
        copy_durably(&standby, first, name)?;
    }
    sync_names(&**first)?;
    SuperblockFile::write_to_primary(&pair)?;
    Ok(Home { is_there: true, left: is_ours.then(|| StandbyDir::left(standby, lock)) })
}

fn copy_durably(from: &Arc<dyn Disk>, to: &Arc<dyn Disk>, name: &str) -> Result<()> {
    // An interrupted open leaves a file that the next one removes.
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

/// Removes the files of the log from a directory that was its standby, the superblock last: without it the rest would be taken for a damaged log.
pub(crate) fn clear_standby(mut left: StandbyDir) -> Result<()> {
    let (disk, lock) = (Arc::clone(left.disk()), left.lock.take());
    let (last, segments): (Vec<_>, Vec<_>) = names(&*disk)?
        .into_iter()
        .filter(|name| is_log_name(name) && name != LOCK)
        .partition(|name| name == FILE_NAME);
    let highest = segments.iter().filter_map(|name| parse_file_name(name)).map(|(id, _)| id).max();
    if let (Some(highest), FoundSuperblock::Some(mut superblock)) =
        (highest, SuperblockFile::find(&Dirs::single(&disk), Access::ReadWrite)?)
    {
        // If this is interrupted, whoever uses the directory next knows that none of them counts.
        superblock.update(|sb| (sb.oldest, sb.newest, sb.ready) = (highest.next(), None, None))?;
    }
    for names in [segments, last] {
        for name in &names {
            match disk.remove(name) {
                // The log, which tried this directory, has removed its file meanwhile.
                Err(e) if e.kind() == std::io::ErrorKind::NotFound => {}
                removed => removed.map_err(Error::at("remove", disk.path().join(name)))?,
            }
        }
        sync_names(&*disk)?;
    }
    let released = lock.map_or(Ok(()), |mut lock| lock.release());
    released.map_err(Error::at("unlock", disk.path().join(LOCK)))
}

fn both(first: Arc<dyn Disk>, second: Arc<dyn Disk>, failover: Failover) -> Arc<dyn Disk> {
    Arc::new(Pair::new(first, second, failover))
}

fn superblock_of(directory: &Arc<dyn Disk>) -> Option<Superblock> {
    match SuperblockFile::find(&Dirs::single(directory), Access::Read) {
        Ok(FoundSuperblock::Some(superblock)) => Some(*superblock.content()),
        // What is wrong with it is said where the log is read.
        Ok(FoundSuperblock::None | FoundSuperblock::Damaged(_)) | Err(_) => None,
    }
}
