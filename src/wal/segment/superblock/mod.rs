//! [`SuperblockFile`], which updates the superblock crash-safely by writing two slots in turn.
//!
//! ```text
//!  second slot written ── synced ── first slot written ── synced
//!  \__ the first is good _______/ \__ the second is good ______/
//! ```
//!
//! At any time, one slot is durable and not being written. A process that was killed, or whose sync
//! failed, may leave the slot that it wrote last only in the page cache. Because the order is
//! fixed, recovery knows which slot that is, and rewrites it before touching the other. The second
//! slot is never written with content that the first already has, so if both read the same, the
//! second is durable.
//!
//! A new log's first updates take one sync each: see [`SuperblockFile::update_with_one_sync`].
//!
//! A log with a standby has a superblock in each directory. An update goes to one of them, and the
//! higher sequence number wins. That is sufficient because opening the log requires both
//! directories. The exception is a log that was closed with an unused standby: it can be opened
//! without the standby, so the primary's superblock wins.
//!
//! # The syncs that a new log leaves out
//!
//! The open syncs the parent of each directory that it creates, at any depth.
//!
//! | sync that is left out | why a crash is safe without it |
//! |---|---|
//! | the second segment, until 64 KiB of the first are used | No block goes into that segment before it is prepared and recorded as usual. A log with a standby, or with a first segment below 520 KiB, prepares it at once |
//! | the second slot of a superblock update, until the second segment | One slot is synced while the other is durable, and the other is then written without sync. A process that is killed during an ordinary update leaves the same state. These updates only add evidence or mark the close, so no deletion relies on them |
//! | the record of the first block in the superblock, until the log falls idle, prepares its second segment or closes | Recovery finds the segment through the record that the open made. No acknowledgement ever waits for the record of a first block |
//! | on ext4, XFS and tmpfs: the directory after the superblock, and ancestors above the grandparent | The `fsync` of the new superblock makes its name and its newly created ancestors durable (`src/io/real/unix/ancestors.rs`). ext4 without a journal does not cover a more distant ancestor that was just *renamed*; whoever renames it must sync it |
//! | the directory after a Raft log has created `snapshots` | A snapshot counts only once a record refers to it, and the directory is synced before that record's segment is used |

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::RESERVE_FILE;
use crate::error::{
    Corruption, CorruptionReason, Error, MissingSuperblock, Result, SYNC_PATH, StandbyProblem,
};
use crate::format::segment::parse_file_name;
use crate::format::superblock::{FILE_NAME, LONGEST_PATH, OtherDirectory, PathText, Superblock};
use crate::format::{Invalid, NEWEST_VERSION, PAGE, TEMPORARY, UNDO};
use crate::io::{
    Access, Dirs, Disk, File, Pair, Side, create_in_place, names, read_full_at, sync_names, write_all_at,
};
use crate::lsn::{Lsn, SegmentId};
use crate::wal::stall_detector::CallTracker;

/// The open superblock and its current content.
#[derive(Debug)]
pub(crate) struct SuperblockFile {
    /// The file that updates are written to.
    active: SlotFile,
    /// If the log has a standby, the superblock file in the directory that is not being updated.
    peer: Option<SlotFile>,
    content: Superblock,
    /// The log is being opened with its standby detached.
    standby_detached: bool,
    /// The highest sequence number of any attempted write, including failed ones.
    attempted: u64,
    /// This process created the log, and has made no update with two syncs.
    is_new: bool,
    /// Reports each I/O call to the stall detector.
    pub(crate) caller: Arc<CallTracker>,
}

/// The superblock file of one directory.
#[derive(Debug)]
struct SlotFile {
    file: Arc<dyn File>,
    path: PathBuf,
    side: Side,
    /// This file's content. In a log with a standby, the second superblock file may be newer.
    content: Superblock,
    /// The sequence number that survives any crash: both slots have it or a higher one.
    durable: u64,
    /// The slots that must still be written, in order, to make the content durable.
    pending: &'static [Slot],
    /// The second slot is invalid or older than the first.
    is_half: bool,
}

impl SlotFile {
    fn directory(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }

    /// Makes the current content durable, so that the next update can begin.
    fn finish(&mut self, caller: &CallTracker) -> Result<()> {
        // After an update that failed at its first write, the first slot already holds this content
        // durably. Do not write it to the second slot: recovery takes two equal slots as proof that
        // the second is durable.
        let is_safe = self.pending == ORDER && self.durable == self.content.sequence;
        if is_safe { Ok(()) } else { self.settle(self.content, caller) }
    }

    fn write_slot(&self, slot: Slot, content: &Superblock, caller: &CallTracker) -> Result<()> {
        let page = content.encode();
        caller.call("write", &self.path, || write_all_at(&*self.file, &page, slot.offset()))
    }

    /// Writes and syncs the pending slots. After an error the rest stay pending, and `self.content`
    /// is the content that one slot certainly holds.
    fn settle(&mut self, content: Superblock, caller: &CallTracker) -> Result<()> {
        while let [slot, rest @ ..] = self.pending {
            self.write_slot(*slot, &content, caller)?;
            caller.call("fdatasync", &self.path, || self.file.sync_data())?;
            self.content = content;
            self.pending = rest;
        }
        if self.pending.is_empty() {
            self.durable = self.content.sequence;
        }
        Ok(())
    }
}

/// The name of a backup's superblock until the backup is finished.
pub(crate) const UNFINISHED: &str = "superblock.tmp";

/// One of the two copies of the superblock within its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Slot {
    First,
    Second,
}

impl Slot {
    const fn offset(self) -> u64 {
        match self {
            Slot::First => 0,
            Slot::Second => PAGE as u64,
        }
    }
}

/// The result of looking for a superblock.
#[derive(Debug)]
#[allow(clippy::large_enum_variant)] // there is one, for a moment
pub(crate) enum FoundSuperblock {
    /// No file, or a file in which no slot was ever completed.
    None,
    /// The superblock.
    Some(SuperblockFile),
    /// The file exists, but neither slot is valid.
    Damaged(Corruption),
}

impl FoundSuperblock {
    /// Allows the log to be opened without its standby, even if that holds segments.
    pub(crate) fn without_standby(&mut self) {
        if let FoundSuperblock::Some(file) = self {
            file.standby_detached = true;
        }
    }

    /// Decides whether a missing superblock means "no log" or corruption. The superblock is durable
    /// before any segment or the reserve (the file that holds space for a full disk) is created.
    /// Without those files, nothing was ever acknowledged and there is no log; with one of them,
    /// the missing superblock is corruption. Even if all segments are on a standby that only the
    /// superblock recorded, the reserve remains, at least as an empty file. The reserve is absent
    /// only between its conversion to a segment and the next ordinary segment.
    pub(crate) fn in_directory(self, disk: &Arc<dyn Disk>) -> Result<Option<SuperblockFile>> {
        let damage = match self {
            FoundSuperblock::Some(file) => {
                file.check_other_directory()?;
                return Ok(Some(file));
            }
            FoundSuperblock::Damaged(c) => c,
            FoundSuperblock::None => damaged(disk.path().join(FILE_NAME)),
        };
        let names = names(&**disk)?;
        let has = |wanted: &str| names.iter().any(|name| name == wanted);
        let has_segments = names.iter().any(|name| parse_file_name(name).is_some());
        let missing = match (has_segments, has(RESERVE_FILE)) {
            // Even before its first segment, an unfinished copy must not become an empty log.
            (_, false) if has(UNFINISHED) && !has(FILE_NAME) => MissingSuperblock::OfUnfinishedCopy,
            (false, false) => return Ok(None),
            _ if has(FILE_NAME) => return Err(damage.into()),
            (false, true) => MissingSuperblock::OnlyReserveLeft,
            (true, _) => MissingSuperblock::OfLog,
        };
        Err(damage.with_missing_superblock(missing).into())
    }
}

/// The names of the segments in a directory, from `oldest` on. They help to decide which log a
/// standby belongs to:
///
/// | the directory contains | it is |
/// |---|---|
/// | no superblock, no segment and no reserve | free |
/// | a superblock that marks it as this log's standby | this log's standby, if the log records one |
/// | the same, but the log records no standby | free, or another log's if it has segments from its superblock's oldest on |
/// | the same, but it records another primary that holds the log | the standby of the log that this log was copied from |
pub(crate) fn segments_from(oldest: SegmentId, disk: &Arc<dyn Disk>) -> Result<Vec<String>> {
    let mut names = names(&**disk)?;
    names.retain(|name| parse_file_name(name).is_some_and(|(id, _)| id >= oldest));
    Ok(names)
}

/// The record of the directory on this `side`, for the superblock on the other side.
fn other_directory(disk: &Arc<dyn Disk>, side: Side) -> Result<OtherDirectory> {
    let path =
        PathText::of(disk.path()).ok_or_else(|| Error::InvalidOptions { what: too_long(disk.path()) })?;
    Ok(OtherDirectory { is_standby: side == Side::Standby, is_unused: false, sequence: 0, path })
}

fn damaged(path: PathBuf) -> Corruption {
    Corruption::new(path, 0, Lsn::ZERO..Lsn::MAX, CorruptionReason::Superblock)
}

type Slots = [std::result::Result<Superblock, Invalid>; 2];

/// Reads both slots of the superblock file, tolerating a concurrent writer. During an update one
/// slot may read torn while the other is valid, but a slow reader may have read that other slot
/// before an earlier update, or during the next. A slot therefore counts as invalid only if both
/// slots read the same twice: any update between two reads of the first slot would have changed its
/// sequence number. The result is never older than one that any reader saw before.
fn read_slots(file: &dyn File) -> std::io::Result<Slots> {
    const MOST: usize = 100;
    let mut pages = read_pages(file)?;
    for _ in 0..MOST {
        let slots = pages.each_ref().map(|page| match page.len() {
            0 => Err(Invalid::Unwritten),
            _ => page.first_chunk::<PAGE>().map_or(Err(Invalid::Checksum), Superblock::decode),
        });
        if slots.iter().all(std::result::Result::is_ok) {
            return Ok(slots);
        }
        let again = read_pages(file)?;
        if again == pages {
            return Ok(slots);
        }
        pages = again;
    }
    Err(std::io::ErrorKind::WouldBlock.into())
}

/// The bytes of the two slots, as far as they exist.
fn read_pages(file: &dyn File) -> std::io::Result<[Vec<u8>; 2]> {
    let read = |slot: Slot| {
        let mut page = vec![0; PAGE];
        let got = read_full_at(file, &mut page, slot.offset())?;
        page.truncate(got);
        Ok::<_, std::io::Error>(page)
    };
    Ok([read(Slot::First)?, read(Slot::Second)?])
}

impl SuperblockFile {
    /// Reads the superblock.
    pub(crate) fn find(dirs: &Dirs, access: Access) -> Result<FoundSuperblock> {
        match dirs.pair() {
            Some(pair) => Self::find_in_both(pair, access),
            None => Self::find_in(&**dirs.disk(), Side::Primary, access),
        }
    }

    fn find_in(disk: &dyn Disk, side: Side, access: Access) -> Result<FoundSuperblock> {
        let path = disk.path().join(FILE_NAME);
        let file = match disk.open(FILE_NAME, access) {
            Ok(file) => file,
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(FoundSuperblock::None),
            Err(e) => return Err(Error::io("open", path, e)),
        };
        let slots = read_slots(&*file).map_err(Error::at("read", &path))?;
        let newest = slots.iter().flatten().max_by_key(|s| s.sequence).copied();
        // Only the lower sequence number is certainly durable: the newer slot may have been written
        // by a process that was killed before it synced.
        let durable = slots.iter().flatten().map(|s| s.sequence).min().unwrap_or(0);
        let pending = possibly_unsynced(&slots);
        let newer = slots.iter().find_map(|s| match s {
            Err(Invalid::Version(found)) => Some(*found),
            _ => None,
        });
        match (newest, newer) {
            (_, Some(found)) => Err(Error::UnsupportedVersion { path, found, supported: NEWEST_VERSION }),
            (Some(content), None) => {
                let [_, second] = &slots;
                let is_half = second.as_ref().map_or(true, |second| second.sequence < content.sequence);
                let active = SlotFile { file, path, side, content, durable, pending, is_half };
                Ok(FoundSuperblock::Some(Self::of(active, content)))
            }
            (None, None) if slots.iter().all(|s| *s == Err(Invalid::Unwritten)) => Ok(FoundSuperblock::None),
            (None, None) => Ok(FoundSuperblock::Damaged(damaged(path))),
        }
    }

    fn of(active: SlotFile, content: Superblock) -> Self {
        let attempted = content.sequence;
        SuperblockFile {
            active,
            peer: None,
            content,
            standby_detached: false,
            attempted,
            is_new: false,
            caller: Arc::default(),
        }
    }

    /// Reads the superblocks of both directories, checks that they belong together, and returns the
    /// newer content.
    fn find_in_both(pair: &Pair, access: Access) -> Result<FoundSuperblock> {
        let find = |side| Self::find_in(&*pair.at(side), side, access);
        let (mut first, mut second) = match (find(Side::Primary)?, find(Side::Standby)?) {
            (FoundSuperblock::Some(first), FoundSuperblock::Some(second)) => (first, second),
            // The standby is new, or was never used.
            (FoundSuperblock::Some(first), FoundSuperblock::None) => return Ok(FoundSuperblock::Some(first)),
            // The power failed while the standby was being attached.
            (FoundSuperblock::Some(first), FoundSuperblock::Damaged(_))
                if first.content.other.is_none_or(|other| other.is_unused)
                    && segments_from(SegmentId::default(), &pair.at(Side::Standby))?.is_empty() =>
            {
                return Ok(FoundSuperblock::Some(first));
            }
            (FoundSuperblock::None, FoundSuperblock::Some(_)) => {
                // A primary that is not mounted has no other file of the log either.
                let primary = pair.at(Side::Primary);
                let is_of_log = |name: &String| name == RESERVE_FILE || parse_file_name(name).is_some();
                let on_primary = names(&*primary)?;
                if on_primary.iter().any(is_of_log) {
                    let mut damage = damaged(primary.path().join(FILE_NAME));
                    if !on_primary.iter().any(|name| name == FILE_NAME) {
                        damage = damage.with_missing_superblock(MissingSuperblock::OfLog);
                    }
                    return Ok(FoundSuperblock::Damaged(damage));
                }
                return Err(pair.refuse(StandbyProblem::FirstMissing));
            }
            (FoundSuperblock::Some(_), damaged) | (damaged, _) => return Ok(damaged),
        };
        let knows = |one: &Self, other: &Self| {
            one.content.other.is_none_or(|known| known.sequence <= other.content.sequence)
        };
        let is_standby = second.content.other.is_some_and(|other| !other.is_standby);
        if first.content.uuid != second.content.uuid || !is_standby {
            return Err(pair.refuse(StandbyProblem::AnotherLog));
        }
        // The primary records no standby: it was restored from a backup, or detached its standby.
        // The log no longer writes to the standby, so the standby's record of the primary may be
        // stale.
        if first.content.other.is_none() {
            // Refuse a standby with segments: discarded data must not come back, and acknowledged
            // data must not be lost silently.
            return match segments_from(second.content.oldest, &pair.at(Side::Standby))?.is_empty() {
                true => Ok(FoundSuperblock::Some(first)),
                false => Err(pair.refuse(StandbyProblem::AnotherLog)),
            };
        }
        if !knows(&second, &first) {
            return Err(pair.refuse(StandbyProblem::Outdated));
        }
        let is_unused = first.content.other.is_some_and(|other| other.is_unused);
        if !knows(&first, &second) {
            // A log that needs nothing from its standby can adopt an older one that has no data.
            return match is_unused && segments_from(first.content.oldest, &pair.at(Side::Standby))?.is_empty()
            {
                true => Ok(FoundSuperblock::Some(first)),
                false => Err(pair.refuse(StandbyProblem::Outdated)),
            };
        }
        first.active.rely_on(second.content.other);
        second.active.rely_on(first.content.other);
        // While the standby is marked as unused, the primary may have been updated without it, so
        // their sequence numbers cannot be compared.
        let is_first_newer = is_unused || first.content.sequence >= second.content.sequence;
        let (mut newest, other) = if is_first_newer { (first, second) } else { (second, first) };
        newest.attempted = newest.attempted.max(other.attempted);
        newest.peer = Some(other.active);
        Ok(FoundSuperblock::Some(newest))
    }

    /// Refuses to open the primary or the standby alone if the log may have records in the one that
    /// is absent.
    fn check_other_directory(&self) -> Result<()> {
        let Some(other) = self.content.other.filter(|_| self.peer.is_none()) else { return Ok(()) };
        let active = self.active.directory().to_owned();
        let peer = other.path.path().to_owned();
        match (other.is_standby, other.is_unused) {
            (false, _) => {
                Err(Error::Standby { dir: peer, standby: active, problem: StandbyProblem::OpenedAlone })
            }
            (true, false) if !self.standby_detached => {
                Err(Error::Standby { dir: active, standby: peer, problem: StandbyProblem::Missing })
            }
            (true, _) => Ok(()),
        }
    }

    /// The content of a log's superblock, for read-only use.
    pub(crate) fn read(disk: &Arc<dyn Disk>) -> Result<Superblock> {
        let found = SuperblockFile::find(&Dirs::of(disk), Access::Read)?.in_directory(disk)?;
        let none = || Error::io(crate::error::FIND_LOG, disk.path(), std::io::ErrorKind::NotFound.into());
        found.map(|file| file.content).ok_or_else(none)
    }

    /// Writes the first superblock of a new log. An earlier, unfinished one is overwritten.
    pub(crate) fn create_log(dirs: &Dirs, content: Superblock) -> Result<Self> {
        let disk = &dirs.at(Side::Primary);
        let (file, is_new_file) = Self::write_first(FILE_NAME, disk, content)?;
        let is_path_synced =
            is_new_file && disk.sync_path_of_new_file().map_err(Error::at(SYNC_PATH, disk.path()))?;
        if !is_path_synced {
            sync_whole_path(disk)?;
        }
        Ok(SuperblockFile { is_new: true, ..file })
    }

    /// Writes a superblock into a directory that has no valid one.
    pub(crate) fn create(dirs: &Dirs, content: Superblock) -> Result<Self> {
        Self::create_as(FILE_NAME, &dirs.at(Side::Primary), content)
    }

    /// Replaces both superblocks of a log that has lost one of them. Each records its counterpart
    /// from the start, so that a crash cannot leave a log that has forgotten its standby.
    pub(crate) fn create_in_both(pair: &Pair, mut content: Superblock) -> Result<()> {
        for side in Side::BOTH {
            // After a crash, the standby's new superblock must not look outdated.
            if let FoundSuperblock::Some(old) = Self::find_in(&*pair.at(side), side, Access::Read)? {
                let known = old.content.other.map_or(0, |other| other.sequence);
                content.sequence = content.sequence.max(old.content.sequence.max(known).saturating_add(1));
            }
        }
        for (side, other) in [(Side::Standby, Side::Primary), (Side::Primary, Side::Standby)] {
            let other = Some(other_directory(&pair.at(other), other)?);
            Self::create_as(FILE_NAME, &pair.at(side), Superblock { other, ..content })?;
        }
        Ok(())
    }

    /// Like `create`, under another file name, so that the directory is not a log yet.
    pub(crate) fn create_as(name: &str, disk: &Arc<dyn Disk>, content: Superblock) -> Result<Self> {
        let (file, _) = Self::write_first(name, disk, content)?;
        sync_whole_path(disk)?;
        Ok(file)
    }

    /// Writes both slots and syncs the file. Also returns whether the file had to be created.
    fn write_first(name: &str, disk: &Arc<dyn Disk>, content: Superblock) -> Result<(Self, bool)> {
        let path = disk.path().join(name);
        let (file, is_new) = match disk.open(name, Access::ReadWrite) {
            Ok(file) => (file, false),
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => {
                (create_in_place(&**disk, name).map_err(Error::at("create", &path))?, true)
            }
            Err(e) => return Err(Error::io("open", path, e)),
        };
        file.set_len(2 * PAGE as u64).map_err(Error::at("extend", &path))?;
        for slot in ORDER {
            write_all_at(&*file, &content.encode(), slot.offset()).map_err(Error::at("write", &path))?;
            // A torn write cannot destroy anything in a new file, so one sync covers both slots.
            if !is_new || *slot == Slot::First {
                file.sync_all().map_err(Error::at("fsync", &path))?;
            }
        }
        let durable = content.sequence;
        let active =
            SlotFile { file, path, side: Side::Primary, content, durable, pending: &[], is_half: false };
        Ok((Self::of(active, content), is_new))
    }

    /// Attaches `second` as the standby: first its own superblock is written, then the primary's.
    /// From then on, opening the log requires both.
    pub(crate) fn join(&mut self, first: &Arc<dyn Disk>, second: &Arc<dyn Disk>) -> Result<()> {
        // Recreate the file: a process killed during an earlier attempt may have left it unsynced.
        if self.peer.is_none() || self.content.other.is_none() {
            // From now on segments may be prepared on the standby alone, so the primary's pending
            // directory entries (see `Disk::subdir_unsynced`) can no longer wait for the next one.
            sync_names(&**first)?;
            let content = Superblock { other: Some(other_directory(first, Side::Primary)?), ..self.content };
            let joined = Self::create_as(FILE_NAME, second, content)?;
            self.peer = Some(SlotFile { side: Side::Standby, ..joined.active });
        }
        let other = other_directory(second, Side::Standby)?;
        self.update(|sb| {
            sb.other = Some(sb.other.map_or(other, |sb| OtherDirectory { is_unused: false, ..sb }))
        })?;
        // Update the records that the primary and the standby keep of each other: either directory
        // may have been moved or copied, and neither may still mark the standby as unused.
        for side in [Side::Standby, Side::Primary] {
            self.switch_to(side);
            let peer = self.peer.as_ref().and_then(|peer| PathText::of(peer.directory()));
            let known = self.active.content.other;
            if known.map(|other| other.path) != peer || known.is_some_and(|other| other.is_unused) {
                self.write_newer(self.content)?;
            }
        }
        Ok(())
    }

    /// Detaches the standby. After an error the standby is still detached, but the primary's
    /// superblock records it until the next update.
    pub(crate) fn part(&mut self) -> Result<()> {
        self.switch_to(Side::Primary);
        self.peer = None;
        // The newest content may come from the standby, where `other` refers to the primary.
        self.content.other = None;
        // Skip the write only if no half-written update can still record the standby.
        if self.active.content.other.is_none() && self.active.pending.is_empty() && self.is_certain() {
            return Ok(());
        }
        self.write_newer(self.content)
    }

    /// Writes the newest content to the primary's superblock, because that is the file that a
    /// repair saves for its undo.
    pub(crate) fn write_to_primary(dirs: &Dirs) -> Result<()> {
        let Some(pair) = dirs.pair() else { return Ok(()) };
        match Self::find_in_both(pair, Access::ReadWrite)? {
            FoundSuperblock::Some(mut newest) if newest.side() == Side::Standby => {
                newest.switch_to(Side::Primary);
                newest.write_newer(newest.content)
            }
            _ => Ok(()),
        }
    }

    /// Makes the primary's superblock win over the standby's, after undoing a repair has restored
    /// the primary's superblock.
    pub(crate) fn prefer_primary(dirs: &Dirs) -> Result<()> {
        let Some(pair) = dirs.pair() else { return Ok(()) };
        let find = |side| Self::find_in(&*pair.at(side), side, Access::ReadWrite);
        let (FoundSuperblock::Some(mut first), FoundSuperblock::Some(second)) =
            (find(Side::Primary)?, find(Side::Standby)?)
        else {
            return Ok(());
        };
        first.attempted = first.attempted.max(second.attempted);
        first.write_newer(first.content)
    }

    fn write_newer(&mut self, content: Superblock) -> Result<()> {
        self.attempted = self.attempted.saturating_add(1);
        self.write(Superblock { sequence: self.attempted, ..content })
    }

    /// The primary's open superblock file.
    pub(crate) fn file(&self) -> &Arc<dyn File> {
        let first = self.peer.as_ref().filter(|peer| peer.side == Side::Primary);
        &first.unwrap_or(&self.active).file
    }

    /// The content as last read or written.
    pub(crate) fn content(&self) -> &Superblock {
        &self.content
    }

    /// Whether both the primary and the standby have a superblock.
    pub(crate) fn has_both(&self) -> bool {
        self.peer.is_some()
    }

    /// The directory that updates are written to.
    pub(crate) fn side(&self) -> Side {
        self.active.side
    }

    /// Directs later updates to the directory `side`.
    pub(crate) fn switch_to(&mut self, side: Side) {
        if let Some(peer) = self.peer.as_mut().filter(|peer| peer.side == side) {
            std::mem::swap(&mut self.active, peer);
        }
    }

    /// Updates the content durably. After an error, the file holds either the old or the new
    /// content, and the call can be retried.
    pub(crate) fn update(&mut self, change: impl FnOnce(&mut Superblock)) -> Result<()> {
        let mut content = self.content;
        change(&mut content);
        if content == self.content && self.is_certain() {
            return Ok(());
        }
        self.write_newer(content)
    }

    /// Whether [`SuperblockFile::update_with_one_sync`] may be used.
    pub(crate) fn is_new(&self) -> bool {
        self.is_new
    }

    /// Like [`SuperblockFile::update`], but syncs only one slot, and leaves the other in the page
    /// cache. The caller must not delete a file that an earlier content refers to, because a crash
    /// and a torn write during the next open can expose that content again.
    ///
    /// The slot that may be unsynced is written and synced first, while the other one is durable.
    /// The file is then in a state that a process killed during an ordinary update leaves too:
    ///
    /// | synced slot | the other slot gets | so recovery rewrites first |
    /// |---|---|---|
    /// | second | the same sequence number | the first |
    /// | first | a higher one | the second |
    pub(crate) fn update_with_one_sync(&mut self, change: impl FnOnce(&mut Superblock)) -> Result<()> {
        assert!(self.is_new, "an update with one sync follows an ordinary update");
        let mut content = self.content;
        change(&mut content);
        if content == self.content {
            return Ok(());
        }
        // After an error, only an ordinary update can tell which slot to rewrite.
        self.is_new = false;
        self.attempted += 1;
        content.sequence = self.attempted;
        let file = &mut self.active;
        let slot = *file.pending.first().unwrap_or(&Slot::Second);
        file.pending = if slot == Slot::Second { ORDER } else { &[Slot::First] };
        file.write_slot(slot, &content, &self.caller)?;
        self.caller.call("fdatasync", &file.path, || file.file.sync_data())?;
        self.content = content;
        file.content = content;
        if slot == Slot::Second {
            file.pending = &[Slot::First];
            file.write_slot(Slot::First, &content, &self.caller)?;
        } else {
            file.pending = ORDER;
            file.durable = content.sequence;
            self.attempted += 1;
            let newer = Superblock { sequence: self.attempted, ..content };
            file.write_slot(Slot::Second, &newer, &self.caller)?;
        }
        self.is_new = true;
        Ok(())
    }

    /// Records this directory's sequence number in the superblock of its peer (the standby for the
    /// primary, and vice versa). Until then, a stale copy of this directory would go undetected.
    pub(crate) fn update_inactive_copy(&mut self) -> Result<()> {
        let active = self.side();
        self.switch_to(active.other());
        let told = if self.side() == active { Ok(()) } else { self.write_newer(self.content) };
        self.switch_to(active);
        told
    }

    /// Whether updates go to the primary, and the standby has not recorded the latest one.
    pub(crate) fn is_standby_behind(&self) -> bool {
        let known = self.peer.as_ref().and_then(|peer| peer.content.other);
        self.side() == Side::Primary && known.is_some_and(|known| known.sequence < self.active.durable)
    }

    /// Whether any crash leaves exactly the current content. After a failed update, a slot may hold
    /// either version.
    fn is_certain(&self) -> bool {
        let is_durable = |file: &SlotFile| file.durable == self.content.sequence;
        self.attempted == self.content.sequence
            && std::iter::once(&self.active).chain(&self.peer).any(is_durable)
    }

    /// Makes both slots durable with the current content. Call this before acting on the content:
    /// until then a torn write may expose the previous content, so the files that it refers to must
    /// still exist.
    pub(crate) fn settle(&mut self) -> Result<()> {
        self.active.finish(&self.caller)?;
        if self.active.is_half { self.write_newer(self.content) } else { Ok(()) }
    }

    /// Replaces a copy-on-write superblock file by one that is overwritten in place, if the file
    /// system allows it. Otherwise each update would need new disk space. Older logs may have such
    /// a file.
    pub(crate) fn move_in_place(&mut self, dirs: &Dirs) -> Result<()> {
        if self.active.file.write_in_place().unwrap_or(true) {
            return Ok(());
        }
        let disk = &dirs.at(self.active.side);
        // If this is interrupted, the next open removes the temporary file.
        let temporary = format!("{FILE_NAME}{UNDO}{TEMPORARY}");
        let path = disk.path().join(&temporary);
        let made = match Self::create_as(&temporary, disk, self.content) {
            // Keep the existing file; it still works.
            Err(e) if e.is_full() => return Ok(()),
            made => made?,
        };
        if !made.active.file.write_in_place().unwrap_or(false) {
            return disk.remove(&temporary).map_err(Error::at("remove", path));
        }
        disk.rename(&temporary, FILE_NAME).map_err(Error::at("rename", path))?;
        sync_names(&**disk)?;
        self.active.file = made.active.file;
        Ok(())
    }

    /// Rewrites both slots. This unshares their extents from any reflink copy, so that later
    /// updates need no disk space.
    pub(crate) fn write_again(&mut self) -> Result<()> {
        self.write_newer(self.content)
    }

    fn write(&mut self, content: Superblock) -> Result<()> {
        self.is_new = false;
        self.active.finish(&self.caller)?;
        self.active.pending = ORDER;
        let content = self.with_peer(content);
        let written = self.active.settle(content, &self.caller);
        self.active.is_half = self.active.pending == ORDER;
        if self.active.content.sequence == content.sequence {
            self.content = self.active.content;
        }
        written
    }

    /// Fills in this directory's record of its peer (the standby for the primary, and vice versa).
    fn with_peer(&self, mut content: Superblock) -> Superblock {
        if let (Some(peer), Some(other)) = (&self.peer, &mut content.other) {
            let path = PathText::of(peer.directory()).unwrap_or(other.path);
            *other = OtherDirectory {
                is_standby: peer.side == Side::Standby,
                sequence: peer.durable,
                path,
                ..*other
            };
        }
        content
    }
}

impl SlotFile {
    /// Takes into account the sequence number that the peer directory's superblock records as
    /// durable in this file. If the newest slot has that number, that slot is not rewritten before
    /// the older slot matches it: a torn write would leave an older state than the peer has
    /// recorded.
    fn rely_on(&mut self, known: Option<OtherDirectory>) {
        if let [_, older] = self.pending
            && known.is_some_and(|known| known.sequence == self.content.sequence)
        {
            self.pending = std::slice::from_ref(older);
            self.durable = self.content.sequence;
        }
    }
}

/// Syncs a directory and its ancestors, whose creator may not have synced their entries.
fn sync_whole_path(disk: &Arc<dyn Disk>) -> Result<()> {
    sync_names(&**disk)?;
    disk.sync_path().map_err(Error::at(SYNC_PATH, disk.path()))
}

fn too_long(path: &Path) -> String {
    format!(
        "the superblock cannot record the directory {}: its path must be UTF-8, and at most {LONGEST_PATH} bytes long",
        path.display()
    )
}

/// The order in which slots are written.
const ORDER: &[Slot] = &[Slot::Second, Slot::First];

/// The slots that may be only in the page cache, in the order in which they must be rewritten.
fn possibly_unsynced(slots: &Slots) -> &'static [Slot] {
    match slots {
        // The second slot was written last; the older first slot is durable.
        [Ok(first), Ok(second)] if first.sequence < second.sequence => ORDER,
        // A slot is written only while the other is durable, so the valid one is durable.
        [Ok(_), Err(_)] => &[],
        // The first slot was written last.
        _ => &[Slot::First],
    }
}

#[cfg(test)]
mod tests;
