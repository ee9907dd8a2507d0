//! Undo: restores every file to its state before the repair, bit for bit. The reserve holds no
//! data, so it keeps its present size.
//!
//! First everything is checked: the copies against the manifest, and the files that were not copied
//! against their earlier state. Then the copies are written under temporary names and synced, the
//! files are renamed, and newer files are removed. After an interruption, run it again. A file
//! marks that state, because a repair would take the mixture of files for a loss.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::consent::Consent;
use super::discarded_groups::discarded_groups;
use super::undo_dir::{
    Entry, Layer, MANIFEST, Manifest, STANDBY_SUPERBLOCK, copy, create_empty, existing, fingerprint_of,
    is_ours, place, remove_if_present, replace,
};
use super::{later_writes, replica_files};
use crate::error::{Error, RepairProblem, Result};
use crate::format::segment::parse_file_name;
use crate::format::superblock::FILE_NAME as SUPERBLOCK;
use crate::format::{TEMPORARY, UNDO, UNFINISHED_UNDO};
use crate::io::{Access, Dirs, Disk, Side, names, sync_names};
use crate::wal::recovery::{History, LOST_DATA, LostData, is_drop_mark, is_foreign, standby_of, take_lock};
use crate::wal::segment::{CHECKPOINTED, SuperblockFile};

/// The result of an undo.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Undone {
    /// The files that were restored.
    pub restored: Vec<String>,
    /// The newer files that were removed.
    pub removed: Vec<String>,
    /// Whether the log had been written to since the repair. Those writes are lost.
    pub discarded_writes: bool,
}

/// Restores the files that [`Plan::apply`](super::Plan::apply) saved in `undo_dir`, and removes
/// newer segments. All data written to the repaired log is lost, so [streams](crate::streams) get
/// new ids, and a Raft member that has written is marked as having lost data. `undo_dir` cannot be
/// used again.
///
/// # Errors
/// [`Error::Locked`] when the log is open; [`Error::Repair`] when the saved copy is incomplete or
/// corrupt, or when the repaired log has since released a file that was not saved. Nothing is
/// changed in these cases. After [`Error::Io`], run the undo again.
pub fn undo(disk: &Arc<dyn Disk>, undo_dir: &Arc<dyn Disk>) -> Result<Undone> {
    undo_with(disk, undo_dir, Consent::Loss)
}

/// Like [`undo`], but discards later writes only with [`Consent::Loss`].
///
/// # Errors
/// As [`undo`]; [`RepairProblem::WrittenSince`].
#[doc(hidden)]
pub fn undo_with(disk: &Arc<dyn Disk>, undo_dir: &Arc<dyn Disk>, consent: Consent) -> Result<Undone> {
    let dirs = Dirs::of(disk);
    let lock = take_lock(&dirs)?;
    let manifest = Manifest::read(undo_dir)?;
    if is_other_log(disk, &manifest) {
        return Err(Error::Repair { path: undo_dir.path().to_owned(), problem: RepairProblem::OtherLog });
    }
    for entry in &manifest.entries {
        check(disk, undo_dir, entry)?;
    }
    let discards_writes = later_writes::is_written_since(disk, undo_dir)?;
    if discards_writes {
        if consent != Consent::Loss {
            return Err(Error::Repair { path: disk.path().to_owned(), problem: RepairProblem::WrittenSince });
        }
        later_writes::record_discard(undo_dir)?;
    }
    let lost_groups = if discards_writes { groups_at_risk(disk, undo_dir)? } else { None };
    History::mark_rewound_if_tracked(&*dirs.at(Side::Primary))?;
    let mut done = Undone { discarded_writes: discards_writes, ..Undone::default() };
    // The identity goes last, so that an interruption cannot leave it beside the truncated log.
    let (identity, others): (Vec<_>, Vec<_>) =
        manifest.directories.iter().partition(|layer| **layer == replica_files::layer());
    for layer in others.into_iter().map(Some).chain([None]).chain(identity.into_iter().map(Some)) {
        restore(disk, undo_dir, &manifest, layer, lost_groups.as_ref(), &mut done)?;
    }
    match manifest.entries.iter().find(|entry| entry.name == STANDBY_SUPERBLOCK).zip(dirs.standby()) {
        Some((entry, standby)) => {
            let needs_standby = standby_of(disk).is_some_and(|(_, is_unused)| !is_unused);
            if needs_standby && entry.fingerprint.len == 0 {
                keep_a_segment_on_standby(&dirs.at(Side::Primary), &standby, undo_dir, &manifest)?;
            }
            replace(undo_dir, &standby, STANDBY_SUPERBLOCK, SUPERBLOCK)?;
            if entry.fingerprint.len == 0 {
                remove_if_present(&standby, SUPERBLOCK)?;
            }
            sync_names(&*standby)?;
        }
        None => SuperblockFile::prefer_primary(&dirs)?,
    }
    if lost_groups.is_none() && !manifest.entries.iter().any(|entry| entry.path() == LOST_DATA) {
        // The discarded records are back, and durable.
        remove_if_present(disk, LOST_DATA)?;
    }
    later_writes::remove_end(undo_dir)?;
    disk.remove(UNFINISHED_UNDO).map_err(Error::at("remove", disk.path_of(UNFINISHED_UNDO)))?;
    sync_names(&**disk)?;
    let used = format!("{MANIFEST}.undone");
    undo_dir.rename(MANIFEST, &used).map_err(Error::at("rename", undo_dir.path().join(MANIFEST)))?;
    sync_names(&**undo_dir)?;
    drop(lock);
    Ok(done)
}

/// The groups that may be gone once the later writes are discarded. `None` for a log without
/// groups, which needs no mark.
fn groups_at_risk(disk: &Arc<dyn Disk>, undo_dir: &Arc<dyn Disk>) -> Result<Option<BTreeSet<u64>>> {
    let mut groups = discarded_groups(disk, None)?;
    // After an interrupted undo, only this file may show that the log had groups.
    groups.append(&mut LostData::listed(&**disk)?);
    groups.append(&mut LostData::listed(&**undo_dir)?);
    if groups.is_empty() && !replica_files::is_raft_log(disk)? { Ok(None) } else { Ok(Some(groups)) }
}

/// Only a segment tells a standby that has lost its superblock from one that is not mounted,
/// which no repair accepts. If the repair has removed the standby's segments, they were restored in
/// the primary. The manifest does not say which they were, and any segment may be in either place.
fn keep_a_segment_on_standby(
    primary: &Arc<dyn Disk>,
    standby: &Arc<dyn Disk>,
    undo_dir: &Arc<dyn Disk>,
    manifest: &Manifest,
) -> Result<()> {
    if names(&**standby)?.iter().any(|name| parse_file_name(name).is_some()) {
        return Ok(());
    }
    let copied = manifest.entries.iter().filter(|entry| entry.copied && entry.directory.is_none());
    let segments = copied.map(|entry| &entry.name).filter(|name| parse_file_name(name).is_some());
    let Some(name) = segments.min() else { return Ok(()) };
    // Removed first, so that an interruption cannot leave two files of the segment.
    primary.remove(name).map_err(Error::at("remove", primary.path_of(name)))?;
    sync_names(&**primary)?;
    replace(undo_dir, standby, name, name)?;
    sync_names(&**standby)
}

/// Whether the directory's superblock shows that it holds another log than the repaired one. An
/// interrupted undo may already have restored a superblock that is unreadable or foreign.
fn is_other_log(disk: &Arc<dyn Disk>, manifest: &Manifest) -> bool {
    let is_restored = |entry: &Entry| {
        entry.path() == SUPERBLOCK
            && fingerprint_of(disk, SUPERBLOCK).is_ok_and(|now| now == entry.fingerprint)
    };
    SuperblockFile::read(disk).is_ok_and(|superblock| superblock.uuid != manifest.uuid)
        && !manifest.entries.iter().any(is_restored)
}

fn check(disk: &Arc<dyn Disk>, undo_dir: &Arc<dyn Disk>, entry: &Entry) -> Result<()> {
    let (root, problem) = match entry.copied {
        true => (undo_dir, RepairProblem::CopyDamaged),
        false => (disk, RepairProblem::ChangedSince),
    };
    let refuse = || Error::Repair { path: root.path().join(entry.path()), problem };
    let Some(place) = existing(root, entry.directory.as_deref())? else { return Err(refuse()) };
    match fingerprint_of(&place, &entry.name) {
        Ok(fingerprint) if fingerprint == entry.fingerprint => Ok(()),
        Ok(_) => Err(refuse()),
        Err(e) if e.io_kind() == Some(std::io::ErrorKind::NotFound) => Err(refuse()),
        Err(e) => Err(e),
    }
}

/// Restores one directory.
fn restore(
    disk: &Arc<dyn Disk>,
    undo_dir: &Arc<dyn Disk>,
    manifest: &Manifest,
    layer: Option<&Layer>,
    lost_groups: Option<&BTreeSet<u64>>,
    done: &mut Undone,
) -> Result<()> {
    let directory = layer.map(|layer| layer.directory.as_str());
    let here: Vec<&Entry> = manifest.entries.iter().filter(|e| e.directory.as_deref() == directory).collect();
    let (from, to) = match existing(undo_dir, directory)? {
        Some(from) => (from, place(disk, directory)?),
        // This subdirectory did not exist before the repair, so there is nothing to restore; files
        // added to it since are removed.
        None => match existing(disk, directory)? {
            Some(to) => (Arc::clone(&to), to),
            None => return Ok(()),
        },
    };
    // The ids in that copy are among the `lost_groups`.
    let is_merged = |name: &str| lost_groups.is_some() && layer.is_none() && name == LOST_DATA;
    let copied = || here.iter().filter(|e| e.copied && e.name != STANDBY_SUPERBLOCK && !is_merged(&e.name));
    // A segment on the standby is restored there, so that the log does not get two files of it.
    let standby = Dirs::of(&to).standby();
    let on_standby = standby.as_ref().map_or(Ok(Vec::new()), |standby| names(&**standby))?;
    let side = |name: &String| {
        standby.as_ref().filter(|_| name != SUPERBLOCK && on_standby.contains(name)).unwrap_or(&to)
    };
    let temporary = |name: &str| format!("{name}{UNDO}{TEMPORARY}");
    let restored =
        copied().try_for_each(|e| copy(&from, side(&e.name), &e.name, &temporary(&e.name)).map(drop));
    if restored.is_err() {
        // Remove the temporary files, which may have filled the disk. The saved copies remain.
        copied().for_each(|e| drop(to.remove(&temporary(&e.name))));
    }
    restored?;
    // Only now, because an undo that fails before this point has discarded nothing.
    if let Some(groups) = lost_groups {
        LostData::set_with(&*Dirs::of(disk).at(Side::Primary), groups.clone())?;
    }
    create_empty(disk, UNFINISHED_UNDO)?;
    for entry in copied() {
        let name = temporary(&entry.name);
        if layer.is_none() && entry.name == SUPERBLOCK && replica_files::has_no_new_start(disk, manifest) {
            // A host takes a directory with another file in this place for a copy.
            copy(&from, &to, SUPERBLOCK, SUPERBLOCK)?;
            to.remove(&name).map_err(Error::at("remove", to.path().join(&name)))?;
        } else {
            to.rename(&name, &entry.name).map_err(Error::at("rename", to.path().join(&name)))?;
        }
        done.restored.push(entry.path());
    }
    for name in names(&*to)? {
        let is_of_standby =
            standby.as_ref().is_some_and(|standby| to.path_of(&name) == standby.path_of(SUPERBLOCK));
        let is_mark = [UNFINISHED_UNDO, LOST_DATA].contains(&name.as_str()) || is_drop_mark(&name);
        let known = is_of_standby || is_mark || here.iter().any(|e| e.name == name);
        // An unreadable file may belong to someone else, so leave it alone.
        let foreign = || layer.is_none() && is_foreign(&to, &name, manifest.uuid).unwrap_or(true);
        if !known && name == CHECKPOINTED && layer.is_none() {
            // The repair of an older release has not saved the file, whose name still holds.
            let emptied =
                to.open(&name, Access::ReadWrite).and_then(|file| file.set_len(0).and(file.sync_all()));
            emptied.map_err(Error::at("truncate", to.path_of(&name)))?;
        } else if !known && is_ours(layer, &name) && !foreign() {
            to.remove(&name).map_err(Error::at("remove", to.path().join(&name)))?;
            done.removed.push(name);
        }
    }
    sync_names(&*to)
}
