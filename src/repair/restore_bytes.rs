//! Finds the original bytes of a segment's corrupt parts, so that every record keeps its LSN.
//!
//! | corrupt | restored from |
//! |---|---|
//! | padding | zeros |
//! | one byte of a block's or a record's header, or of a footer's fields | the checksum |
//! | any other part of a footer | nothing: it is cleared, and the next open writes a new one |
//! | any part of a block | the same bytes of a backup |
//! | a whole file | the same segment of a backup, or the file that an interrupted repair has left |
//! | the end of the log | as much of it as a backup has, if the rest is then still seen to be lost |
//!
//! Every candidate is laid over the log and verified there. It is used only if it passes.
//! Bytes that verify are never replaced by different ones: `backup` finds where a source has
//! diverged from this log.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use super::backup::Backup;
use super::overlay::{Overlay, Substitute};
use crate::error::{Corruption, CorruptionReason, Error, Result};
use crate::format::TEMPORARY;
use crate::format::block::{BLOCK_HEADER, BlockHeader};
use crate::format::correction::correct_one_byte;
use crate::format::record::{LABELLED_HEADER, RecordHeader};
use crate::format::segment::{parse_file_name, shrink_count};
use crate::format::superblock::Superblock;
use crate::io::patched::{Patch, Patched};
use crate::io::{Access, Disk, names, read_full_at};
use crate::lsn::{Lsn, SegmentId};
use crate::util::size_conversions::in_memory;
use crate::wal::recovery::{
    ChainSegment, IntactSegments, UnchainedSegment, rebuild_pages, scan_sealed, walk,
};
use crate::wal::segment::{Segment, cleared_footer, corrected_footer};

/// A step that restores bytes of a segment's file. It loses nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct FileStep {
    /// The file's name.
    pub file: String,
    /// The change to that file.
    pub action: FileAction,
}

/// The change that a [`FileStep`] makes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum FileAction {
    /// Rebuilds the page at this offset, which is one of the first two.
    RebuildPage(u64),
    /// Rebuilds the block at this offset from its intact records, the footer and the sources.
    RebuildBlock(u64),
    /// Corrects the byte at this offset by a checksum.
    CorrectByte(u64),
    /// Zeroes the padding at this offset.
    ZeroPadding(u64),
    /// Clears the footer, so that a new one is written.
    RewriteFooter,
    /// Copies the bytes at this offset from the backup in this directory.
    CopyBytes(u64, PathBuf),
    /// Copies the whole file from this path.
    CopyFile(PathBuf),
}

/// Adds the restored bytes to an overlay.
pub(super) struct Restorer<'a> {
    pub(super) overlay: &'a mut Overlay,
    pub(super) steps: &'a mut Vec<FileStep>,
    pub(super) superblock: &'a Superblock,
    /// The corruption that the overlay has so far.
    pub(super) problems: &'a [Corruption],
    /// See [`Diagnosis::diverged`](super::Diagnosis::diverged).
    pub(super) diverged: &'a mut BTreeMap<PathBuf, Lsn>,
}

impl Restorer<'_> {
    fn add(&mut self, file: &str, patch: Patch, action: FileAction) {
        self.overlay.patch(file, patch);
        self.steps.push(FileStep { file: file.to_owned(), action });
    }

    /// The segments that have one of the problems.
    fn corrupt_segments(&self) -> Result<Vec<UnchainedSegment>> {
        let mut segments = self.overlay.segments(self.superblock)?;
        segments.retain(|one| self.problems.iter().any(|c| c.file == one.segment.path));
        Ok(segments)
    }

    /// Like [`Restorer::next_round`], but first looks for the files of an interrupted repair.
    pub(super) fn first_round(&mut self, disk: &Arc<dyn Disk>, backups: &[Arc<dyn Disk>]) -> Result<()> {
        self.unfinished_files(disk)?;
        if self.steps.is_empty() { self.next_round(backups, true) } else { Ok(()) }
    }

    /// Adds the steps of the first kind that has any. They outdate the list of problems.
    pub(super) fn next_round(&mut self, backups: &[Arc<dyn Disk>], is_superblock_intact: bool) -> Result<()> {
        let before = self.steps.len();
        self.pages()?;
        if self.steps.len() > before || self.problems.is_empty() {
            return Ok(());
        }
        let backups = &self.compare(backups)?;
        self.blocks(backups)?;
        if self.steps.len() == before {
            self.footers()?;
        }
        if self.steps.len() == before {
            self.files(backups, is_superblock_intact)?;
        }
        if self.steps.len() == before && is_superblock_intact {
            let mut copies = backups.iter().filter(|backup| backup.common_end().is_none());
            copies.try_for_each(|backup| self.lost_end(backup.disk()))?;
        }
        Ok(())
    }

    /// Each round compares again, because a restored page or header may reveal a difference.
    fn compare(&mut self, sources: &[Arc<dyn Disk>]) -> Result<Vec<Backup>> {
        let mut backups = Vec::new();
        for source in sources {
            let backup = Backup::of(source, &self.overlay.as_disk(), self.superblock)?;
            self.diverged.extend(backup.common_end().map(|end| (source.path().to_owned(), end)));
            backups.push(backup);
        }
        Ok(backups)
    }

    fn pages(&mut self) -> Result<()> {
        for rebuilt in rebuild_pages(&self.overlay.as_disk(), self.superblock, self.problems)? {
            let action = FileAction::RebuildPage(rebuilt.page.offset);
            self.add(&rebuilt.file, rebuilt.page, action);
        }
        Ok(())
    }

    /// A footer is cleared only if its segment's records are intact, because it is the only
    /// description of those that are not.
    fn footers(&mut self) -> Result<()> {
        if !self.problems.iter().any(|c| c.reason == CorruptionReason::Footer) {
            return Ok(());
        }
        for UnchainedSegment { segment, end, .. } in self.corrupt_segments()? {
            let (of_footer, of_records): (Vec<&Corruption>, _) = (self.problems.iter())
                .filter(|c| c.file == segment.path && c.missing.is_none())
                .partition(|c| c.reason == CorruptionReason::Footer);
            if of_footer.is_empty() {
                continue;
            }
            if of_records.is_empty() {
                self.add(&segment.name, cleared_footer(&segment, end), FileAction::RewriteFooter);
            } else if let Some(patch) = corrected_footer(&segment, end)? {
                let action = FileAction::CorrectByte(patch.offset);
                self.add(&segment.name, patch, action);
            }
        }
        Ok(())
    }

    fn blocks(&mut self, backups: &[Backup]) -> Result<()> {
        for one in self.corrupt_segments()? {
            let segment = &one.segment;
            let before = walk(segment, one.previous(), one.end, None)?.damage;
            let mut found = Vec::new();
            for damage in &before {
                let mut copies = backups.iter().filter(|backup| backup.is_copy_up_to(damage.lsns.end));
                let copy = copies.find_map(|backup| copied(segment, damage, backup.disk()));
                found.extend(copy.map_or_else(|| derived(segment, damage), |copy| Ok(Some(copy)))?);
            }
            if found.is_empty() {
                continue;
            }
            let patches = found.iter().map(|(patch, _)| patch.clone()).collect();
            let file = Patched::over(Arc::clone(&segment.file) as _, patches);
            let patched =
                Segment::new(segment.generation, file, segment.name.clone(), segment.path.clone(), false)?;
            // A corrected header may reveal more corruption, but only within the range it had
            // hidden.
            let is_known = |new: &Corruption| {
                before.iter().any(|old| old.lsns.start <= new.lsns.start && new.lsns.end <= old.lsns.end)
            };
            let after = walk(&patched, one.previous(), one.end, None)?.damage;
            if !after.iter().all(is_known) {
                continue;
            }
            for (patch, action) in found {
                let range = patch.offset..patch.offset + patch.bytes.len() as u64;
                if !after.iter().any(|new| range.contains(&new.offset)) {
                    self.add(&segment.name, patch, action);
                }
            }
        }
        Ok(())
    }

    /// Takes whole files from backups.
    fn files(&mut self, backups: &[Backup], is_superblock_intact: bool) -> Result<()> {
        let of_file = |c: &Corruption| Some(parse_file_name(c.file.file_name()?.to_str()?)?.0);
        let wanted: BTreeSet<SegmentId> =
            self.problems.iter().filter_map(|c| c.missing.or_else(|| of_file(c))).collect();
        let mut restored = BTreeSet::new();
        for backup in backups {
            for name in names(&**backup.disk())? {
                let Some((id, _)) = parse_file_name(&name) else { continue };
                let is_new = !self.overlay.substitutes().contains_key(&name);
                if !wanted.contains(&id) || restored.contains(&id) || !is_new {
                    continue;
                }
                let tried = self.with_file(backup.disk(), &name);
                let segments = tried.segments(self.superblock)?;
                let find = |id| segments.iter().find(|one| one.segment.id() == id);
                let Some(one) = find(id).filter(|one| backup.is_copy_up_to(one.end)) else { continue };
                // The file must continue an intact predecessor, which would otherwise look corrupt.
                let predecessor = one.predecessor().map(|it| it.id);
                let intact = predecessor.filter(|id| !wanted.contains(id)).and_then(find);
                let is_whole = |one| is_whole(one, self.superblock, is_superblock_intact);
                if is_whole(one)? && intact.map_or(Ok(true), is_whole)? {
                    self.take_file(backup.disk(), name, id);
                    restored.insert(id);
                }
            }
        }
        Ok(())
    }

    /// Extends a log that has lost its end by the files of a backup, oldest first.
    ///
    /// No successor says how long the last of them was. So a file is taken only if the superblock
    /// proves that more followed: otherwise the log could open without acknowledged records.
    fn lost_end(&mut self, backup: &Arc<dyn Disk>) -> Result<()> {
        let superblock = self.superblock;
        let is_followed = |last: &UnchainedSegment| {
            Some(last.segment.id()) < superblock.newest || last.end < superblock.durable
        };
        let mut last = self.overlay.segments(superblock)?.pop();
        for name in names(&**backup)? {
            let Some((id, _)) = parse_file_name(&name) else { continue };
            let first = last.as_ref().map_or(superblock.oldest, |last| last.segment.id());
            // A shrunk file and its original were not compared.
            let is_other_file = last.as_ref().is_some_and(|last| id == first && last.segment.name != name);
            if id < first
                || is_other_file
                || Some(id) > superblock.newest
                || !last.as_ref().is_none_or(is_followed)
            {
                continue;
            }
            let mut segments = self.with_file(backup, &name).segments(superblock)?;
            let Some(one) = segments.pop().filter(|one| one.segment.name == name) else { continue };
            let is_longer = one.end > last.as_ref().map_or(one.segment.first_lsn(), |last| last.end);
            let predecessor = one.predecessor().map(|it| it.id);
            let continues = match segments.last().filter(|before| Some(before.segment.id()) == predecessor) {
                Some(before) => id == first || is_whole(before, superblock, true)?,
                None => id == first,
            };
            let is_intact =
                || walk(&one.segment, one.previous(), one.end, None).map(|it| it.damage.is_empty());
            if is_longer && continues && is_followed(&one) && is_intact()? {
                self.take_file(backup, name, id);
                last = Some(one);
            }
        }
        Ok(())
    }

    /// The overlay with one file of a backup.
    fn with_file(&self, backup: &Arc<dyn Disk>, name: &str) -> Overlay {
        let mut overlay = self.overlay.clone();
        overlay.substitute(name, Substitute { disk: Arc::clone(backup), name: name.to_owned() });
        overlay
    }

    /// Adds the step that copies the file of segment `id`, in place of any others for that segment.
    fn take_file(&mut self, backup: &Arc<dyn Disk>, name: String, id: SegmentId) {
        *self.overlay = self.with_file(backup, &name);
        self.steps.retain(|step| parse_file_name(&step.file).is_none_or(|(of, _)| of != id));
        let action = FileAction::CopyFile(backup.path_of(&name));
        self.steps.push(FileStep { file: name, action });
    }

    /// Takes the new segments that an interrupted repair has recorded in the superblock, but has
    /// not renamed yet. They were complete and synced before it did.
    fn unfinished_files(&mut self, disk: &Arc<dyn Disk>) -> Result<()> {
        let Superblock { oldest, newest, .. } = *self.superblock;
        let all = names(&**disk)?;
        let present: BTreeSet<_> = all.iter().filter_map(|name| parse_file_name(name)).collect();
        for temporary in &all {
            let Some(name) = temporary.strip_suffix(TEMPORARY) else { continue };
            let Some(segment @ (id, _)) = parse_file_name(name) else { continue };
            if id >= oldest && Some(id) <= newest && shrink_count(name) == 0 && !present.contains(&segment) {
                self.overlay.substitute(name, Substitute { disk: Arc::clone(disk), name: temporary.clone() });
                let action = FileAction::CopyFile(disk.path_of(temporary));
                self.steps.push(FileStep { file: name.to_owned(), action });
            }
        }
        Ok(())
    }
}

/// Whether the segment is intact, and ends where its successor or the superblock says. A backup
/// may have only the beginning of a segment.
fn is_whole(one: &UnchainedSegment, sb: &Superblock, is_superblock_intact: bool) -> Result<bool> {
    let id = one.segment.id();
    let Some(header) = one.header else { return Ok(false) };
    let Some(ended) = one.ended else {
        let is_closed = is_superblock_intact && sb.newest == Some(id) && !sb.awaits_records();
        let is_intact = walk(&one.segment, one.previous(), one.end, None)?.damage.is_empty();
        return Ok(is_closed && is_intact && one.end == sb.durable);
    };
    let member = ChainSegment { segment: Arc::clone(&one.segment), header };
    match scan_sealed(&member, &ended, Lsn::ZERO, &IntactSegments::default()) {
        Err(Error::Corruption(_)) => Ok(false),
        scanned => scanned.map(|_| true),
    }
}

/// The backup's bytes for a corrupt range, if its file is of the same generation and is intact
/// there. A block is never rewritten within one generation.
fn copied(segment: &Segment, damage: &Corruption, backup: &Arc<dyn Disk>) -> Option<(Patch, FileAction)> {
    let file = backup.open(&segment.name, Access::Read).ok()?;
    let offset = segment.offset(damage.lsns.start).min(damage.offset);
    let mut bytes = vec![0; in_memory(segment.offset(damage.lsns.end).checked_sub(offset)?)];
    let is_within = read_full_at(&*file, &mut bytes, offset).ok()? == bytes.len();
    let theirs =
        Segment::new(segment.generation, file, segment.name.clone(), backup.path_of(&segment.name), false);
    let found = walk(&theirs.ok()?, None, damage.lsns.end, None).ok()?;
    let overlaps =
        |other: &Corruption| other.lsns.start < damage.lsns.end && damage.lsns.start < other.lsns.end;
    let action = FileAction::CopyBytes(damage.offset, backup.path().to_owned());
    (is_within && !found.damage.iter().any(overlaps)).then_some((Patch { offset, bytes }, action))
}

/// The original bytes of a corrupt range, if the segment itself determines them.
fn derived(segment: &Segment, damage: &Corruption) -> Result<Option<(Patch, FileAction)>> {
    let Corruption { offset, .. } = *damage;
    if damage.reason == CorruptionReason::Padding {
        let bytes = vec![0; in_memory(segment.offset(damage.lsns.end).saturating_sub(offset))];
        return Ok(Some((Patch { offset, bytes }, FileAction::ZeroPadding(offset))));
    }
    const _: () = assert!(BLOCK_HEADER == LABELLED_HEADER);
    let mut header = [0; BLOCK_HEADER];
    read_full_at(&*segment.file, &mut header, offset).map_err(Error::at("read", &segment.path))?;
    let lsn = damage.lsns.start;
    let is_valid = |bytes: &[u8; BLOCK_HEADER]| match damage.reason {
        CorruptionReason::BlockHeader => BlockHeader::decode(bytes, &segment.identity, lsn).is_ok(),
        _ => RecordHeader::decode(bytes, &segment.identity, lsn).is_ok(),
    };
    let is_header = matches!(damage.reason, CorruptionReason::BlockHeader | CorruptionReason::RecordHeader);
    if !is_header || is_valid(&header) {
        return Ok(None);
    }
    let Some(at) = correct_one_byte(&mut header, BLOCK_HEADER, is_valid) else { return Ok(None) };
    let action = FileAction::CorrectByte(offset + at as u64);
    Ok(Some((Patch { offset, bytes: header.split_at(at + 1).0.to_vec() }, action)))
}
