//! What is written to the segment in use, and the right to do so.
//!
//! A block may be written before its flush, and again when more batches have joined it. In the file it is a
//! [growing block](crate::format::partial_block) until its flush makes it a data block; a killed process leaves it as it was after the last batch.
//!
//! **Invariants**
//!
//! 1. Whoever writes to a segment in use has the *pen*. It is taken before the commit lock, or without waiting. Only a committer whose calls are
//!    watched gives it back before it writes its block: if it hangs, others need it.
//! 2. Blocks are written in order: a block grows in the file only when the one before it was written for its flush, whose header the chain
//!    needs; and a segment's first one when all before it is durable.
//! 3. What is written and not durable takes no more space than [`Options::max_staged_size`](crate::Options::max_staged_size) names: an
//!    open copies it, if need be into the reserve.
//! 4. What counts in the file is not written over before the header covers it.

use std::sync::Arc;

use super::staging::{BlockSeq, StagedBlock, State};
use crate::error::{Error, Result};
use crate::format::PAGE;
use crate::format::block::{BLOCK_HEADER, BlockHeader, BlockKind};
use crate::format::partial_block::{TRAILER, Trailer};
use crate::format::segment::SegmentHeader;
use crate::io::write_all_at;
use crate::lsn::Lsn;
use crate::util::mutant::mutant;
use crate::util::sync::{Mutex, MutexGuard};
use crate::wal::segment::{Progress, Segment, Tip};

/// The right to write to the segment in use, and memory for what is written.
#[derive(Debug, Default)]
pub(super) struct Pen(pub(super) Mutex<Vec<u8>>);

/// Dropped when the write has returned.
pub(super) type Writing<'a> = MutexGuard<'a, Vec<u8>>;

/// What the open block gets in the file.
pub(super) struct Grown {
    pub(super) segment: Arc<Segment>,
    lsn: Lsn,
    /// What the file had of it before.
    pub(super) had: Option<Trailer>,
    /// The header that covers that, if it must be written first.
    cover: Option<[u8; BLOCK_HEADER]>,
    /// Where the new bytes begin in the block.
    from: usize,
    /// The header that covers them too, if there is no room for a tally before the next block.
    cover_all: Option<[u8; BLOCK_HEADER]>,
    /// The address after the last batch.
    pub(super) end: Lsn,
    /// Where the log ended before this block, if it is the first one of its segment and nothing of it was written.
    begins: Option<Tip>,
}

impl State {
    /// Whether the system has the block in flight. Nothing may be written behind it sooner: a killed process would leave a gap.
    pub(super) fn may_grow(&self, progress: &Progress) -> bool {
        let end = self.flight.as_ref().map_or(self.tip.end, |flight| flight.tip().end);
        progress.delivered() >= end
    }

    /// Lets the open block grow up to its last batch; `None` if it cannot now. `bytes` gets what is to be written.
    pub(super) fn grow(
        &mut self,
        bytes: &mut Vec<u8>,
        seq: BlockSeq,
        progress: &Progress,
        most: u64,
        now: u32,
    ) -> Option<Grown> {
        let (before, in_flight) = match &self.flight {
            Some(flight) => (flight.tip(), flight.bytes.block().len() as u64),
            None => (self.tip, 0),
        };
        let (durable, may_grow) = (progress.durable(), self.may_grow(progress));
        let block = self.open.as_mut().filter(|open| open.seq == seq && self.queue.is_empty())?;
        let begins = before.segment != Some(block.segment.id());
        // Else it goes to another segment when its turn comes.
        let is_possible = before.segment <= Some(block.segment.id())
            && (!begins || mutant!(self.flight.is_none(), GrowEarly => true))
            && may_grow
            && in_flight + block.padded_len() <= most
            && within_a_page(block.segment.offset(block.lsn), BLOCK_HEADER);
        if !is_possible {
            return None;
        }
        block.time = block.segment.date(now);
        let (had, now) = (block.early.replace(block.content()), block.content());
        let header = |content| block.header(BlockKind::Partial, content, durable, before.digest);
        let used = block.bytes.used();
        let (at, known) = (block.segment.offset(block.lsn), had.map_or(0, len_of));
        bytes.clear();
        let (from, cover, cover_all) = match had {
            Some(had) if !within_a_page(at, used.len()) => {
                let has_tally = (used.len() + TRAILER) as u64 <= block.padded_len();
                bytes.extend_from_slice(used.split_at(known).1);
                if has_tally {
                    bytes.extend_from_slice(&now.encode(&block.segment.identity, block.lsn));
                }
                let whole = has_tally && within_a_page(at + known as u64, bytes.len());
                let cover = (!mutant!(whole, Uncovered => true)).then(|| header(had));
                (known, cover, (!has_tally).then(|| header(now)))
            }
            _ => {
                bytes.extend_from_slice(&header(now));
                bytes.extend_from_slice(used.split_at(BLOCK_HEADER).1);
                (0, None, None)
            }
        };
        let begins = (begins && had.is_none()).then_some(before);
        let (segment, end) = (Arc::clone(&block.segment), block.end());
        Some(Grown { segment, lsn: block.lsn, had, cover, from, cover_all, end, begins })
    }
}

impl Grown {
    pub(super) fn write(&self, bytes: &[u8]) -> Result<()> {
        if let Some(before) = self.begins {
            write_header_page(&self.segment, before)?;
        }
        if let Some(cover) = &self.cover {
            write(&self.segment, self.lsn, cover)?;
        }
        write(&self.segment, self.lsn.plus(self.from as u64), bytes)?;
        match &self.cover_all {
            Some(header) => write(&self.segment, self.lsn, header),
            None => Ok(()),
        }
    }
}

impl StagedBlock {
    /// The block as it is written early into a file that has nothing of it yet; the one before it has this digest.
    pub(super) fn regrow(&mut self, bytes: &mut Vec<u8>, durable: Lsn, previous: u32) {
        let content = self.content();
        bytes.clear();
        bytes.extend_from_slice(&self.header(BlockKind::Partial, content, durable, previous));
        bytes.extend_from_slice(self.bytes.used().split_at(BLOCK_HEADER).1);
        self.early = Some(content);
    }
}

/// What the file has of a block that is about to be flushed, and the header that covers it.
#[derive(Debug)]
pub(super) struct Early {
    len: usize,
    cover: [u8; BLOCK_HEADER],
}

impl Early {
    pub(super) fn of(block: &StagedBlock, durable: Lsn, previous: u32) -> Option<Self> {
        let content = block.early?;
        let cover = block.header(BlockKind::Partial, content, durable, previous);
        Some(Early { len: len_of(content), cover })
    }
}

/// Writes a finished block, of which the file may have a part.
#[inline]
pub(super) fn write_block(segment: &Segment, lsn: Lsn, block: &[u8], early: Option<&Early>) -> Result<()> {
    match early {
        Some(early) if !within_a_page(segment.offset(lsn), block.len()) => {
            let (header, rest) = (block.split_at(BLOCK_HEADER).0, block.split_at(early.len).1);
            write(segment, lsn, mutant!(&early.cover, HeaderFirst => header))?;
            write(segment, lsn.plus(early.len as u64), rest)?;
            write(segment, lsn, header)
        }
        _ => write(segment, lsn, block),
    }
}

/// Writes the header page of a segment; the log ended at `before`, and all of it is durable.
pub(super) fn write_header_page(segment: &Segment, before: Tip) -> Result<()> {
    let header = SegmentHeader {
        id: segment.id(),
        first_lsn: segment.first_lsn(),
        salt: segment.generation.salt,
        predecessor: before.predecessor(),
        durable: before.end,
    };
    let page = header.encode(segment.generation.uuid);
    write_all_at(&*segment.file, &page, PAGE as u64).map_err(Error::at("write", &segment.path))
}

/// The length of a block that holds this much, without padding.
fn len_of(content: Trailer) -> usize {
    BLOCK_HEADER + content.body_len as usize
}

/// Whether the system writes these bytes wholly or not at all when the process is killed.
fn within_a_page(at: u64, len: usize) -> bool {
    at % PAGE as u64 + len as u64 <= PAGE as u64
}

fn write(segment: &Segment, lsn: Lsn, bytes: &[u8]) -> Result<()> {
    write_all_at(&*segment.file, bytes, segment.offset(lsn)).map_err(Error::at("write", &segment.path))
}

impl StagedBlock {
    /// Where the log will end with this block, which is in flight.
    pub(super) fn tip(&self) -> Tip {
        let block = self.bytes.block();
        let digest = block.first_chunk::<BLOCK_HEADER>().map_or(0, BlockHeader::digest);
        Tip { segment: Some(self.segment.id()), end: self.lsn.plus(block.len() as u64), digest }
    }
}

// A batch takes the place of the tally before it.
const _: () = assert!(TRAILER.is_multiple_of(8));
