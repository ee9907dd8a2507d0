//! Truncates downloaded segments at the requested time or LSN.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use seawall::format::block::{BLOCK_HEADER, BlockHeader};
use seawall::format::segment::{Generation, Predecessor, file_name};
use seawall::format::{DATA_START, PAGE};
use seawall::io::{Access, Disk, File, read_exact_at, write_all_at};
use seawall::{Lsn, SplitBlock};

use crate::error::{Error, Result};
use crate::layout::archived_file_names::FileRef;
use crate::layout::manifest::predecessor_in;
use crate::restore_target::Cut;
use crate::time::Seconds;

/// The segments of a restored log that remain after its truncation.
pub(crate) struct Truncated {
    /// The remaining segments, each a prefix of an archived file.
    pub(crate) segments: Vec<FileRef>,
    /// If the log is truncated inside a block, a new segment with that block's remaining records.
    /// Rewriting the block in place would give an archived file two different contents.
    pub(crate) split: Option<FileRef>,
    /// The LSN after the last record in `split`.
    pub(crate) fork: Option<Lsn>,
    /// The records of the block that `fork` lies in, if some of them were dropped.
    pub(crate) divided_block: Option<Range<Lsn>>,
    /// The end of the log; `None` if it is empty.
    pub(crate) end: Option<Lsn>,
}

/// Truncates the downloaded log at `cut`, and gives the newest segment the full file length that
/// opening the log expects.
pub(crate) fn apply(disk: &dyn Disk, downloaded: &[FileRef], cut: Option<Cut>) -> Result<Truncated> {
    let mut segments = Vec::new();
    let mut split = None;
    let mut divided_block = None;
    for file in downloaded {
        let segment = Segment::open(disk, file)?;
        let Some(block) = cut.map(|cut| segment.first_excluded(cut)).transpose()?.flatten() else {
            segments.push(file.clone());
            continue;
        };
        segments.push(FileRef { len: segment.offset(block.lsn), ..file.clone() });
        if let Some(Cut::Lsn(lsn)) = cut
            && lsn > block.lsn.plus(BLOCK_HEADER as u64)
        {
            let kept = segment.split(&block, lsn)?;
            if kept.records_end < block.records_end() {
                divided_block = Some(block.lsn.plus(BLOCK_HEADER as u64)..block.records_end());
            }
            split = Some(kept);
        }
        break;
    }
    segments.truncate(segments.iter().rposition(|file| file.len > DATA_START).map_or(0, |last| last + 1));
    for file in downloaded.iter().skip(segments.len()) {
        disk.remove(file.name()).map_err(Error::io("remove", disk.path_of(file.name())))?;
    }
    if let Some(last) = segments.last() {
        let length = if split.is_none() { Length::Full } else { Length::OfBlocks };
        Segment::open(disk, last)?.trim(length)?;
    }
    let fork = split.as_ref().map(|split| split.records_end);
    let split = split.map(|split| write_split(disk, &split)).transpose()?;
    let end = split.as_ref().or(segments.last()).map(FileRef::end_lsn);
    if end.is_none() && cut.is_some() {
        return Err(Error::NoMoment);
    }
    Ok(Truncated { segments, split, fork, divided_block, end })
}

fn write_split(disk: &dyn Disk, split: &SplitBlock) -> Result<FileRef> {
    let name = file_name(split.generation.id, split.generation.first_lsn);
    let created = disk.create(&name).and_then(|file| write_all_at(&*file, &split.bytes, 0));
    created.map_err(Error::io("write", disk.path_of(&name)))?;
    let file = FileRef::segment(&name, split.generation.salt, split.bytes.len() as u64);
    Segment::open(disk, &file)?.trim(Length::Full)?;
    Ok(file)
}

/// The length of a segment's file after it is trimmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Length {
    /// The file ends with its last block.
    OfBlocks,
    /// The preallocated length, which the newest segment needs.
    Full,
}

/// A downloaded segment in the directory of the restored log.
struct Segment<'a> {
    archived: &'a FileRef,
    file: Arc<dyn File>,
    path: PathBuf,
    generation: Generation,
    predecessor: Option<Predecessor>,
}

impl<'a> Segment<'a> {
    fn open(disk: &dyn Disk, archived: &'a FileRef) -> Result<Self> {
        let path = disk.path_of(archived.name());
        let file = disk.open(archived.name(), Access::ReadWrite).map_err(Error::io("open", &path))?;
        let mut pages = [0; 2 * PAGE];
        read_exact_at(&*file, &mut pages, 0).map_err(Error::io("read", &path))?;
        let generation = pages.first_chunk().and_then(|page| Generation::decode(page).ok());
        let generation = generation
            .filter(|found| found.first_lsn == archived.first_lsn() && archived.len <= found.file_len())
            .ok_or_else(|| Error::damaged(&archived.key, "not the beginning of a segment"))?;
        Ok(Segment { archived, file, path, generation, predecessor: predecessor_in(&pages) })
    }

    fn offset(&self, lsn: Lsn) -> u64 {
        DATA_START + lsn.distance_from(self.generation.first_lsn).unwrap_or(0)
    }

    fn broken(&self) -> Error {
        Error::damaged(&self.archived.key, "not a chain of blocks")
    }

    /// The first block that is not wholly before `cut`, the time or LSN at which the restored log
    /// ends.
    fn first_excluded(&self, cut: Cut) -> Result<Option<BlockHeader>> {
        let identity = self.generation.identity();
        let end = self.archived.end_lsn();
        let mut at = match cut {
            Cut::Lsn(lsn) | Cut::Time { base: lsn, ceiling: Seconds::ZERO, .. } if end <= lsn => end,
            _ => self.generation.first_lsn,
        };
        while at < end {
            let mut bytes = [0; BLOCK_HEADER];
            read_exact_at(&*self.file, &mut bytes, self.offset(at)).map_err(Error::io("read", &self.path))?;
            let block = BlockHeader::decode(&bytes, &identity, at).map_err(|_| self.broken())?;
            at = block.end(self.generation.block_align);
            if at > end {
                return Err(self.broken());
            }
            if cut.excludes(&block) {
                return Ok(Some(block));
            }
        }
        Ok(None)
    }

    fn split(&self, block: &BlockHeader, below: Lsn) -> Result<SplitBlock> {
        let len =
            usize::try_from(block.padded_len(self.generation.block_align)).map_err(|_| self.broken())?;
        let mut bytes = vec![0; len];
        read_exact_at(&*self.file, &mut bytes, self.offset(block.lsn))
            .map_err(Error::io("read", &self.path))?;
        SplitBlock::new(&self.generation, self.predecessor, block, bytes, below).ok_or_else(|| self.broken())
    }

    /// Drops everything after the last block.
    fn trim(&self, length: Length) -> Result<()> {
        self.file.set_len(self.archived.len).map_err(Error::io("truncate", &self.path))?;
        if length == Length::Full {
            self.file.set_len(self.generation.file_len()).map_err(Error::io("extend", &self.path))?;
        }
        self.file.sync_all().map_err(Error::io("fsync", &self.path))
    }
}
