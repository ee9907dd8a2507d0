//! The undo directory: copies of the files that a repair changes, and a manifest of the earlier
//! state.
//!
//! ```text
//! repair-1/
//!   superblock, *.seg     as they were: what the repair changes, and what the log may write to after the next open
//!   superblock.standby    as it was, if the log has a standby and the repair rebuilds the superblock
//!   snapshots/            as it was, if a layer above keeps files there
//!   replica/              as it was, if a host has run on the log
//!   manifest              written last: with it, the copy is complete
//!   unfinished-loss       empty; exists while a repair discards a replica's acknowledged data
//!   end-<LSN>             empty; the end of the log when the repair had finished
//! ```
//!
//! Until the copy is complete, the manifest has a temporary name, which marks an interrupted copy.
//! The log is unchanged at that point, so the next repair replaces that copy.
//!
//! Sealed segments with a valid footer are not copied, because they are immutable. The manifest
//! records their length and checksum, so that an undo can check that they are unchanged.

use std::sync::Arc;

use crc32fast::Hasher;

use super::replica_files;
use super::space::size_of_copy;
use crate::error::{Error, LogUuid, RepairProblem, Result};
use crate::format::segment::parse_file_name;
use crate::format::superblock::FILE_NAME;
use crate::format::{PAGE, TEMPORARY, UNDO, align_up, crc32};
use crate::io::{
    Access, Dirs, Disk, File, PIECE, Side, create_in_place, names, read_full_at, sync_names, write_all_at,
};
use crate::wal::recovery::{LOST_DATA, is_drop_mark, is_foreign, is_temporary};
use crate::wal::segment::CHECKPOINTED;

/// Prefix of the names of undo directories in the log's directory; a number follows.
pub const UNDO_DIR_PREFIX: &str = "repair-";

/// The file that stays in the undo directory if a repair is interrupted while it discards a
/// replica's acknowledged data. The log itself may no longer show that loss.
#[doc(hidden)]
pub const UNFINISHED_LOSS: &str = "unfinished-loss";

/// The manifest's file name.
pub(super) const MANIFEST: &str = "manifest";

/// The name of the copy of the standby's superblock. The copy is empty if that file was missing.
pub(super) const STANDBY_SUPERBLOCK: &str = "superblock.standby";

/// The manifest's first line, up to its version.
const TITLE: &str = "seawall repair ";
const VERSION: u32 = 1;

/// Length and checksum of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fingerprint {
    pub(super) len: u64,
    pub(super) crc: u32,
}

/// A file before the repair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// The subdirectory; `None` for the log's own directory.
    pub(super) directory: Option<String>,
    pub(super) name: String,
    pub(super) fingerprint: Fingerprint,
    /// Whether the undo directory has a copy of the file.
    pub(super) copied: bool,
}

/// The state before the repair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Manifest {
    pub(super) uuid: LogUuid,
    /// The subdirectories whose files were copied.
    pub(super) directories: Vec<Layer>,
    pub(super) entries: Vec<Entry>,
}

/// A subdirectory in which a higher layer keeps files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layer {
    /// Its name.
    pub directory: String,
    /// The ending of its files' names; temporary ones have a further suffix.
    pub ending: String,
}

impl Layer {
    fn has_named(&self, name: &str) -> bool {
        name.strip_suffix(TEMPORARY).unwrap_or(name).ends_with(&self.ending)
    }
}

/// The exceptions from the files that a repair saves.
#[derive(Clone, Copy, Debug)]
pub(super) struct Selection<'a> {
    /// Files that are not copied, because nothing writes to them again. Those of a layer begin with
    /// its directory.
    pub(super) untouched: &'a [&'a str],
    /// Files that are copied even if they look foreign.
    pub(super) corrupt: &'a [&'a str],
    /// Whether the repair rebuilds the superblock, which overwrites the standby's too.
    pub(super) rebuilds_superblock: bool,
}

/// Whether a file with this name must be saved and restored, in the log's directory or in that of
/// `layer`.
pub(super) fn is_ours(layer: Option<&Layer>, name: &str) -> bool {
    match layer {
        None => {
            [FILE_NAME, LOST_DATA, CHECKPOINTED].contains(&name)
                || parse_file_name(name).is_some()
                || is_temporary(name)
                || is_drop_mark(name)
        }
        Some(layer) => layer.has_named(name),
    }
}

/// This directory, or the given subdirectory, created if missing.
pub(super) fn place(disk: &Arc<dyn Disk>, directory: Option<&str>) -> Result<Arc<dyn Disk>> {
    match directory {
        None => Ok(Arc::clone(disk)),
        Some(name) => disk.subdir(name).map_err(Error::at("make", disk.path_of(name))),
    }
}

/// This directory, or the given subdirectory if it exists.
pub(super) fn existing(disk: &Arc<dyn Disk>, directory: Option<&str>) -> Result<Option<Arc<dyn Disk>>> {
    let Some(name) = directory else { return Ok(Some(Arc::clone(disk))) };
    match disk.open_dir(name) {
        Ok(found) => Ok(Some(found)),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(Error::io("open", disk.path_of(name), e)),
    }
}

/// Durably creates an empty file, unless it exists.
pub(super) fn create_empty(disk: &Arc<dyn Disk>, name: &str) -> Result<()> {
    let file = match disk.create(name) {
        Err(e) if e.kind() == std::io::ErrorKind::AlreadyExists => disk.open(name, Access::ReadWrite),
        created => created,
    };
    let file = file.map_err(Error::at("create", disk.path_of(name)))?;
    // On ext4 without a journal, syncing the directory does not write the new inode.
    file.sync_all().map_err(Error::at("fsync", disk.path_of(name)))?;
    sync_names(&**disk)
}

/// Removes a file, if it exists. Does not sync the directory.
pub(super) fn remove_if_present(disk: &Arc<dyn Disk>, name: &str) -> Result<()> {
    match disk.remove(name) {
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(Error::at("remove", disk.path_of(name))),
    }
}

/// Copies a file under a temporary name, and then renames it to `new_name`.
pub(super) fn replace(from: &Arc<dyn Disk>, to: &Arc<dyn Disk>, name: &str, new_name: &str) -> Result<()> {
    let temporary = format!("{new_name}{UNDO}{TEMPORARY}");
    copy(from, to, name, &temporary)?;
    to.rename(&temporary, new_name).map_err(Error::at("rename", to.path_of(&temporary)))
}

/// Saves the files that [`undo`](super::undo()) must restore: the selected files of the log,
/// plus the files of the `layers` and a host's identity. The target is `undo_dir`, which must be
/// empty, or a new subdirectory of the log. Returns that directory and the copied files, all
/// synced. On failure, removes all copies. The log's lock must be held.
pub(super) fn copy_to_undo_dir(
    disk: &Arc<dyn Disk>,
    undo_dir: Option<&Arc<dyn Disk>>,
    uuid: LogUuid,
    selection: Selection<'_>,
    layers: &[Layer],
) -> Result<(Arc<dyn Disk>, Vec<String>)> {
    let layers = with_identity(disk, layers)?;
    let undo_dir = match undo_dir {
        Some(given) => Arc::clone(given),
        None => fresh_undo_dir(disk, &layers)?,
    };
    remove_interrupted(&undo_dir, &layers)?;
    if !names(&*undo_dir)?.is_empty() {
        let path = undo_dir.path().to_owned();
        return Err(Error::Repair { path, problem: RepairProblem::UndoDirInUse });
    }
    let mut manifest = Manifest { uuid, directories: layers, entries: Vec::new() };
    if let Err(e) = copy_all(disk, &undo_dir, selection, &mut manifest) {
        // Best effort: the original error is the one to report.
        drop(remove_interrupted(&undo_dir, &manifest.directories));
        return Err(e);
    }
    Ok((undo_dir, manifest.entries.iter().filter(|entry| entry.copied).map(Entry::path).collect()))
}

fn with_identity(disk: &Arc<dyn Disk>, layers: &[Layer]) -> Result<Vec<Layer>> {
    let identity = replica_files::directory(disk)?.map(|_| replica_files::layer());
    Ok(layers.iter().cloned().chain(identity).collect())
}

fn path_in(directory: Option<&str>, name: &str) -> String {
    match directory {
        None => name.to_owned(),
        Some(directory) => format!("{directory}/{name}"),
    }
}

/// The log's directory or a layer's, with the files that an undo restores there.
struct Listed {
    directory: Option<String>,
    disk: Arc<dyn Disk>,
    names: Vec<String>,
}

fn list(disk: &Arc<dyn Disk>, layers: &[Layer]) -> Result<Vec<Listed>> {
    let mut listed = Vec::new();
    for layer in std::iter::once(None).chain(layers.iter().map(Some)) {
        let directory = layer.map(|layer| layer.directory.clone());
        let Some(disk) = existing(disk, directory.as_deref())? else { continue };
        let mut files = names(&*disk)?;
        // The standby's superblock must not be taken for the primary's.
        let has_superblock = names(&*Dirs::of(&disk).at(Side::Primary))?.iter().any(|name| name == FILE_NAME);
        files.retain(|name| is_ours(layer, name) && (has_superblock || name != FILE_NAME));
        listed.push(Listed { directory, disk, names: files });
    }
    Ok(listed)
}

/// The files of a layer, as [`Selection::untouched`] names them.
pub(super) fn files_of(disk: &Arc<dyn Disk>, layer: &Layer) -> Result<Vec<String>> {
    let directory = Some(layer.directory.as_str());
    let Some(from) = existing(disk, directory)? else { return Ok(Vec::new()) };
    // The next open deletes temporary files, so the undo needs their copies.
    let lasting = names(&*from)?.into_iter().filter(|name| !name.ends_with(TEMPORARY));
    Ok(lasting.map(|name| path_in(directory, &name)).collect())
}

/// The space that [`copy_to_undo_dir`] needs.
pub(super) fn size_of_copies(disk: &Arc<dyn Disk>, untouched: &[&str], layers: &[Layer]) -> Result<u64> {
    /// More than the manifest takes for a file, apart from its name.
    const MANIFEST_LINE: usize = 64;
    let mut copies = Dirs::of(disk).standby().map_or(Ok(0), |standby| size_of_copy(&standby, FILE_NAME))?;
    let mut manifest = PAGE;
    for Listed { directory, disk, names } in list(disk, &with_identity(disk, layers)?)? {
        for name in names {
            let path = path_in(directory.as_deref(), &name);
            manifest += MANIFEST_LINE + path.len();
            if !untouched.contains(&path.as_str()) {
                copies += size_of_copy(&disk, &name)?;
            }
        }
    }
    Ok(copies + align_up(manifest as u64, PAGE as u64))
}

/// The search for undo directories stops after this many consecutive unused numbers.
const MOST_REMOVED: u32 = 100;

/// Picks an undo directory among `repair-1`, `repair-2`, ...: the last one if it is empty,
/// otherwise a new one. The latest repair always has the highest number, even if earlier
/// directories were removed.
fn fresh_undo_dir(disk: &Arc<dyn Disk>, directories: &[Layer]) -> Result<Arc<dyn Disk>> {
    let name = |number: u32| format!("{UNDO_DIR_PREFIX}{number}");
    let mut last = 1;
    let mut number = 1;
    while number < last + MOST_REMOVED {
        if existing(disk, Some(&name(number)))?.is_some() {
            last = number;
        }
        number += 1;
    }
    for number in last..=u32::MAX {
        let name = name(number);
        let path = disk.path_of(&name);
        let undo_dir = disk.subdir(&name).map_err(Error::at("make", path))?;
        remove_interrupted(&undo_dir, directories)?;
        if names(&*undo_dir)?.is_empty() {
            return Ok(undo_dir);
        }
    }
    Err(Error::Repair { path: disk.path().to_owned(), problem: RepairProblem::UndoDirInUse })
}

impl Entry {
    pub(super) fn path(&self) -> String {
        path_in(self.directory.as_deref(), &self.name)
    }
}

fn copy_all(
    disk: &Arc<dyn Disk>,
    undo_dir: &Arc<dyn Disk>,
    selection: Selection<'_>,
    manifest: &mut Manifest,
) -> Result<()> {
    let unfinished = undo_dir.create(&unfinished_manifest());
    let unfinished = unfinished.map_err(Error::at("create", undo_dir.path().join(MANIFEST)))?;
    // Sync the temporary manifest's directory entry first, so that after any crash it shows that
    // the copy was interrupted.
    sync_names(&**undo_dir)?;
    for Listed { directory, disk: from, names } in list(disk, &manifest.directories)? {
        let to = place(undo_dir, directory.as_deref())?;
        for name in names {
            // A copy from a backup also replaces a file of that segment that was shrunk since.
            let is_corrupt = selection.corrupt.iter().any(|it| parse_file_name(it) == parse_file_name(&name));
            if directory.is_none() && !is_corrupt && is_foreign(&from, &name, manifest.uuid)? {
                continue;
            }
            let copied = !selection.untouched.contains(&path_in(directory.as_deref(), &name).as_str());
            let fingerprint =
                if copied { copy(&from, &to, &name, &name)? } else { fingerprint_of(&from, &name)? };
            manifest.entries.push(Entry { directory: directory.clone(), name, fingerprint, copied });
        }
        sync_names(&*to)?;
    }
    if let Some(standby) = Dirs::of(disk).standby().filter(|_| selection.rebuilds_superblock) {
        manifest.entries.push(copy_standby_superblock(&standby, undo_dir)?);
    }
    write(undo_dir, &*unfinished, manifest)
}

fn copy_standby_superblock(standby: &Arc<dyn Disk>, undo_dir: &Arc<dyn Disk>) -> Result<Entry> {
    let name = STANDBY_SUPERBLOCK;
    let fingerprint = if names(&**standby)?.iter().any(|name| name == FILE_NAME) {
        copy(standby, undo_dir, FILE_NAME, name)?
    } else {
        undo_dir.create(name).map_err(Error::at("create", undo_dir.path_of(name)))?;
        fingerprint_of(undo_dir, name)?
    };
    sync_names(&**undo_dir)?;
    Ok(Entry { directory: None, name: name.to_owned(), fingerprint, copied: true })
}

/// The manifest's name until the copy is complete.
/// Removes the complete copies of a repair that has changed nothing.
pub(super) fn remove_copies(undo_dir: &Arc<dyn Disk>) -> Result<()> {
    let manifest = Manifest::read(undo_dir)?;
    let renamed = undo_dir.rename(MANIFEST, &unfinished_manifest());
    renamed.map_err(Error::at("rename", undo_dir.path_of(MANIFEST)))?;
    sync_names(&**undo_dir)?;
    remove_interrupted(undo_dir, &manifest.directories)
}

fn unfinished_manifest() -> String {
    format!("{MANIFEST}{TEMPORARY}")
}

/// Removes the leftovers of an interrupted copy.
fn remove_interrupted(undo_dir: &Arc<dyn Disk>, directories: &[Layer]) -> Result<()> {
    let found = names(&**undo_dir)?;
    let unfinished = unfinished_manifest();
    if !found.contains(&unfinished)
        || found
            .iter()
            .any(|name| ![&unfinished, STANDBY_SUPERBLOCK].contains(&name.as_str()) && !is_ours(None, name))
    {
        return Ok(());
    }
    for Listed { disk, names, .. } in list(undo_dir, directories)? {
        names.iter().try_for_each(|name| remove_if_present(&disk, name))?;
    }
    remove_if_present(undo_dir, STANDBY_SUPERBLOCK)?;
    // Removed last, so that it marks any leftovers.
    remove_if_present(undo_dir, &unfinished)?;
    sync_names(&**undo_dir)
}

/// Length and checksum of a file.
pub(super) fn fingerprint_of(disk: &Arc<dyn Disk>, name: &str) -> Result<Fingerprint> {
    let path = disk.path_of(name);
    let file = disk.open(name, Access::Read).map_err(Error::at("open", &path))?;
    read_through(&*file, |_, _| Ok(())).map_err(Error::at("read", path))
}

/// Copies a file and syncs the copy, but not its directory. Overwrites an existing file.
pub(super) fn copy(
    from: &Arc<dyn Disk>,
    to: &Arc<dyn Disk>,
    name: &str,
    new_name: &str,
) -> Result<Fingerprint> {
    let path = from.path().join(name);
    let source = from.open(name, Access::Read).map_err(Error::at("open", &path))?;
    let new_path = to.path().join(new_name);
    let target = match create_in_place(&**to, new_name) {
        Err(e) if e.kind() == std::io::ErrorKind::AlreadyExists => to.open(new_name, Access::ReadWrite),
        made => made,
    };
    let target = target.map_err(Error::at("create", &new_path))?;
    let mut failed = None;
    let fingerprint = read_through(&*source, |bytes, at| {
        write_all_at(&*target, bytes, at).inspect_err(|e| {
            failed = Some(Error::io("write", &new_path, std::io::Error::from(e.kind())));
        })
    });
    let fingerprint =
        fingerprint.map_err(|e| failed.take().unwrap_or_else(|| Error::io("read", &path, e)))?;
    target.set_len(fingerprint.len).map_err(Error::at("truncate", &new_path))?;
    target.sync_all().map_err(Error::at("fsync", &new_path))?;
    Ok(fingerprint)
}

fn read_through(
    file: &dyn File,
    mut piece: impl FnMut(&[u8], u64) -> std::io::Result<()>,
) -> std::io::Result<Fingerprint> {
    let mut hasher = Hasher::new();
    let mut len = 0;
    let mut buffer = vec![0; PIECE];
    loop {
        let got = read_full_at(file, &mut buffer, len)?;
        let (bytes, _) = buffer.split_at(got);
        if bytes.is_empty() {
            return Ok(Fingerprint { len, crc: hasher.finalize() });
        }
        hasher.update(bytes);
        piece(bytes, len)?;
        len += bytes.len() as u64;
    }
}

fn write(undo_dir: &Arc<dyn Disk>, file: &dyn File, manifest: &Manifest) -> Result<()> {
    let temporary = unfinished_manifest();
    let path = undo_dir.path().join(&temporary);
    write_all_at(file, manifest.encode().as_bytes(), 0).map_err(Error::at("write", &path))?;
    file.sync_all().map_err(Error::at("fsync", &path))?;
    undo_dir.rename(&temporary, MANIFEST).map_err(Error::at("rename", path))?;
    sync_names(&**undo_dir)
}

impl Manifest {
    /// Human-readable lines; the last one holds the checksum of the others.
    fn encode(&self) -> String {
        let mut text = format!("{TITLE}{VERSION}\nlog {}\n", self.uuid);
        for layer in &self.directories {
            text.push_str(&format!("directory {} {}\n", layer.directory, layer.ending));
        }
        for e in &self.entries {
            let what = if e.copied { "copied" } else { "left" };
            text.push_str(&format!("{what} {} {:08x} {}\n", e.fingerprint.len, e.fingerprint.crc, e.path()));
        }
        let sum = crc32(text.as_bytes());
        text.push_str(&format!("end {sum:08x}\n"));
        text
    }

    /// The version, and the lines between the first and the last. Every version has those two.
    fn split(text: &str) -> Option<(u32, &str)> {
        let (body, sum) = text.strip_suffix('\n')?.rsplit_once("end ")?;
        if u32::from_str_radix(sum, 16).ok()? != crc32(body.as_bytes()) {
            return None;
        }
        let (version, rest) = body.strip_prefix(TITLE)?.split_once('\n')?;
        Some((version.parse().ok()?, rest))
    }

    fn decode(text: &str) -> Option<Self> {
        let (VERSION, body) = Manifest::split(text)? else { return None };
        let mut lines = body.lines();
        let uuid = lines.next()?.strip_prefix("log ")?.replace('-', "");
        let uuid = LogUuid(u128::from_str_radix(&uuid, 16).ok()?.to_be_bytes());
        let mut manifest = Manifest { uuid, directories: Vec::new(), entries: Vec::new() };
        for line in lines {
            let (what, rest) = line.split_once(' ')?;
            if what == "directory" {
                let (directory, ending) = rest.split_once(' ')?;
                let directory = directory.to_owned();
                let ending = ending.to_owned();
                manifest.directories.push(Layer { directory, ending });
                continue;
            }
            let mut fields = rest.splitn(3, ' ');
            let len = fields.next()?.parse().ok()?;
            let crc = u32::from_str_radix(fields.next()?, 16).ok()?;
            let path = fields.next()?;
            let (directory, name) = match path.split_once('/') {
                Some((directory, name)) => (Some(directory.to_owned()), name.to_owned()),
                None => (None, path.to_owned()),
            };
            let copied = what == "copied";
            manifest.entries.push(Entry { directory, name, fingerprint: Fingerprint { len, crc }, copied });
        }
        Some(manifest)
    }

    /// The manifest of a complete copy.
    pub(super) fn read(undo_dir: &Arc<dyn Disk>) -> Result<Self> {
        let path = undo_dir.path().join(MANIFEST);
        let refuse = |problem| Err(Error::Repair { path: path.clone(), problem });
        let file = match undo_dir.open(MANIFEST, Access::Read) {
            Ok(file) => file,
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => return refuse(RepairProblem::NoManifest),
            Err(e) => return Err(Error::io("open", path, e)),
        };
        let mut bytes = Vec::new();
        read_through(&*file, |piece, _| {
            bytes.extend_from_slice(piece);
            Ok(())
        })
        .map_err(Error::at("read", &path))?;
        let text = std::str::from_utf8(&bytes).unwrap_or_default();
        if let Some((found, _)) = Manifest::split(text).filter(|(found, _)| *found > VERSION) {
            return Err(Error::UnsupportedVersion { path, found, supported: VERSION });
        }
        Manifest::decode(text).map_or_else(|| refuse(RepairProblem::Manifest), Ok)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_round_trips_and_detects_corruption() {
        let entry = |directory: Option<&str>, name: &str, copied| Entry {
            directory: directory.map(str::to_owned),
            name: name.to_owned(),
            fingerprint: Fingerprint { len: 9000, crc: 0xbeef },
            copied,
        };
        let manifest = Manifest {
            uuid: LogUuid::from_bytes([7; 16]),
            directories: vec![Layer { directory: "snapshots".to_owned(), ending: ".snap".to_owned() }],
            entries: vec![
                entry(None, "superblock", true),
                entry(Some("snapshots"), "a b", true),
                entry(None, "x", false),
            ],
        };
        let text = manifest.encode();
        assert_eq!(Manifest::decode(&text).as_ref(), Some(&manifest));
        for at in 0..text.len() {
            let mut bytes = text.clone().into_bytes();
            bytes[at] ^= 1;
            let other = String::from_utf8(bytes).unwrap();
            assert_ne!(Manifest::decode(&other).as_ref(), Some(&manifest), "byte {at}");
            assert!(Manifest::decode(&text[..at]).is_none());
        }
    }
}
