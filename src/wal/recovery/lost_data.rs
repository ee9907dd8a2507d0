//! [`LostData`]: the stored fact that a log may have lost acknowledged records.
//!
//! ```text
//!  backup, restore, repair, undo, import, ──> `lost-data` ─┬─ open of a Raft layer ──> marked groups
//!  flipped bit, lost standby                               └─ start of a host ───────> new replica ids
//! ```
//!
//! Every kind of log gets the file, because a tool cannot always tell the kind. A log without Raft
//! ignores it. The file is empty, so that it needs no space, unless a repair has discarded groups:
//!
//! ```text
//!  version u8 = 1 | the ids of those groups, u64 each | CRC-32 of all that, u32
//! ```
//!
//! **Invariant.** The file is durable before the shorter log can be opened, and it is removed only
//! after its consequences are durable. A crash in between repeats them.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::sync::Arc;

use super::legacy_marks;
use crate::error::{Error, Result};
use crate::format::superblock::FILE_NAME;
use crate::format::{TEMPORARY, crc32};
use crate::io::{Access, Dirs, Disk, Side, names, read_exact_at, sync_names, write_all_at};
use crate::lsn::Lsn;
use crate::util::size_conversions::in_memory;
use crate::wal::segment::create_mark;

/// The name of the file.
pub(crate) const LOST_DATA: &str = "lost-data";

/// The directory in which a host of `seawall-replica` keeps the ids of its replicas.
pub(crate) const HOST_DIRECTORY: &str = "replica";

const VERSION: u8 = 1;

/// What a log may have lost since a Raft layer last took note of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct LostData {
    /// Whether any group may have lost records.
    pub affects_all: bool,
    /// The groups that were discarded, each with its last term, or 0 if that is unknown.
    pub groups: BTreeMap<u64, u64>,
}

impl LostData {
    /// Durably records that the log in `primary` is about to lose acknowledged records, or is a
    /// copy that may lack some.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn set(primary: &dyn Disk) -> Result<()> {
        create_mark(primary, LOST_DATA)
    }

    /// Like [`LostData::set`], if `disk` has no log yet, so that no crash leaves the new log
    /// without the fact. An existing log may be in use, and is left alone.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn set_before_creation(disk: &Arc<dyn Disk>) -> Result<()> {
        let primary = Dirs::of(disk).at(Side::Primary);
        if names(&*primary)?.iter().any(|name| name == FILE_NAME) { Ok(()) } else { LostData::set(&*primary) }
    }

    /// Like [`LostData::set`], if these groups may be gone afterwards. If there is no space for
    /// their ids, it changes nothing.
    pub(crate) fn set_with(primary: &dyn Disk, mut discarded: BTreeSet<u64>) -> Result<()> {
        let mut listed = LostData::listed(primary)?;
        if discarded.is_subset(&listed) {
            return LostData::set(primary);
        }
        discarded.append(&mut listed);
        let temporary = format!("{LOST_DATA}{TEMPORARY}");
        let write = || {
            let file = match primary.create(&temporary) {
                Err(e) if e.kind() == ErrorKind::AlreadyExists => primary.open(&temporary, Access::ReadWrite),
                created => created,
            }?;
            file.set_len(0)?;
            write_all_at(&*file, &encode(&discarded), 0)?;
            file.sync_all()?;
            drop(file);
            primary.rename(&temporary, LOST_DATA)
        };
        if let Err(e) = write() {
            // Best effort: the next open removes what remains.
            drop(primary.remove(&temporary));
            return Err(Error::io("write", primary.path_of(LOST_DATA), e));
        }
        sync_names(primary)
    }

    /// The ids in the file, if there is one.
    pub(crate) fn listed(disk: &dyn Disk) -> Result<BTreeSet<u64>> {
        let read = || {
            let file = match disk.open(LOST_DATA, Access::Read) {
                Err(e) if e.kind() == ErrorKind::NotFound => return Ok(BTreeSet::new()),
                file => file?,
            };
            let mut bytes = vec![0; in_memory(file.len()?)];
            read_exact_at(&*file, &mut bytes, 0)?;
            decode(&bytes)
        };
        read().map_err(Error::at("read", disk.path_of(LOST_DATA)))
    }

    /// Whether the fact is set in the directory of a host, which has yet to act on it.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn awaits_host(disk: &dyn Disk) -> Result<bool> {
        if !LostData::is_of_host(disk)? {
            return Ok(false);
        }
        Ok(LostData::is_set(disk)? || legacy_marks::is_host_truncated(disk)?)
    }

    /// Whether the file exists, or the next open will create it for an earlier release's backup.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn is_set(disk: &dyn Disk) -> Result<bool> {
        let names = names(disk)?;
        Ok(names.iter().any(|name| name == LOST_DATA) || legacy_marks::is_unopened_backup(&names))
    }

    /// Whether a host of `seawall-replica` has run on the log.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn is_of_host(disk: &dyn Disk) -> Result<bool> {
        match disk.open_dir(HOST_DIRECTORY) {
            Ok(_) => Ok(true),
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(false),
            Err(e) => Err(Error::io("open", disk.path_of(HOST_DIRECTORY), e)),
        }
    }

    /// Reads the fact for a log that is durable up to `end`.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn read(disk: &dyn Disk, end: Lsn) -> Result<LostData> {
        let names = names(disk)?;
        let mut lost = legacy_marks::read(disk, &names, end)?;
        if names.iter().any(|name| name == LOST_DATA) {
            lost.affects_all = true;
            for group in LostData::listed(disk)? {
                lost.groups.entry(group).or_default();
            }
        }
        Ok(lost)
    }

    /// Durably removes the fact. Its consequences must be durable, in a log that ends at `end`.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn clear(disk: &dyn Disk, end: Lsn) -> Result<()> {
        let names = names(disk)?;
        legacy_marks::clear(disk, &names, end)?;
        if names.iter().any(|name| name == LOST_DATA) {
            disk.remove(LOST_DATA).map_err(Error::at("remove", disk.path_of(LOST_DATA)))?;
        }
        sync_names(disk)
    }
}

fn encode(groups: &BTreeSet<u64>) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    bytes.extend(groups.iter().flat_map(|group| group.to_le_bytes()));
    bytes.extend(crc32(&bytes).to_le_bytes());
    bytes
}

fn decode(bytes: &[u8]) -> io::Result<BTreeSet<u64>> {
    let invalid = |why: &str| Err(io::Error::new(ErrorKind::InvalidData, why));
    let checked = match bytes.split_last_chunk() {
        _ if bytes.is_empty() => return Ok(BTreeSet::new()),
        Some((checked, checksum)) if crc32(checked) == u32::from_le_bytes(*checksum) => checked,
        _ => &[],
    };
    match checked {
        [VERSION, ids @ ..] => Ok(ids.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect()),
        [_, ..] => invalid("a newer version of Seawall has written it: use that version"),
        [] => invalid("it fails its checksum: undo the last repair and repeat it, or replace the member"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_the_file_never_change() {
        let groups = BTreeSet::from([7, 300]);
        let golden = [1, 7, 0, 0, 0, 0, 0, 0, 0, 44, 1, 0, 0, 0, 0, 0, 0, 38, 190, 30, 187];
        assert_eq!(encode(&groups), golden);
        assert_eq!(decode(&golden).unwrap(), groups);
        assert!(decode(&golden[1..]).unwrap_err().to_string().contains("checksum"));
        let newer = [&[2][..], &crc32(&[2]).to_le_bytes()].concat();
        assert!(decode(&newer).unwrap_err().to_string().contains("newer"));
    }
}
