//! Block lookup: finds the block that contains an LSN.
//!
//! A block header can be recognized without context, because its checksum is masked with its LSN
//! and blocks do not nest. The search therefore goes backwards from the LSN to the first valid
//! header, and never touches earlier data, which may be slow to read or corrupt. It uses `pread`
//! rather than the mapping, so that an unreadable sector, which may not even be needed, is an error
//! instead of a `SIGBUS`.
//!
//! For a long range without a header, the start is cached. The header is not cached: a read that
//! fails its checksum may succeed next time.

use std::collections::BTreeMap;

use parking_lot::RwLock;

use super::Segment;
use crate::error::{Corruption, CorruptionReason, Error, Result};
use crate::format::block::{BLOCK_HEADER, BlockHeader, BlockKind};
use crate::format::{DATA_START, PAGE};
use crate::io::read_full_at;
use crate::lsn::Lsn;
use crate::util::size_conversions::in_memory;
use crate::util::zeros;

/// The result of a block lookup.
#[derive(Clone, Copy, Debug)]
pub(super) enum Located {
    /// The block with this header.
    Block(BlockHeader),
    /// No valid header covers the LSN. The value is the end of the last known block before that
    /// LSN.
    Unknown(Lsn),
}

/// The size of the largest read in a search for a block header. A range without a further header is
/// cached if it is longer than this.
const MAX_READ: u64 = 64 << 10;

/// A search for a block header stops after this many unreadable pages.
pub(super) const MAX_UNREADABLE: usize = 16;

/// A cache of long ranges that contain no further block header.
#[derive(Debug, Default)]
pub(super) struct SpanCache(RwLock<BTreeMap<Lsn, Span>>);

#[derive(Clone, Copy, Debug)]
struct Span {
    start: Lsn,
    end: Lsn,
    /// Two searches found no header for this range, which extends to the next valid header.
    is_damaged: bool,
}

impl SpanCache {
    /// The last cached range that begins at or before `lsn`.
    fn before(&self, lsn: Lsn) -> Option<Span> {
        self.0.read().range(..=lsn).next_back().map(|(_, stretch)| *stretch)
    }

    fn remember(&self, stretch: Span) {
        self.0.write().insert(stretch.start, stretch);
    }

    fn forget(&self, stretch: Span) {
        self.0.write().remove(&stretch.start);
    }
}

impl Segment {
    /// Finds the block that contains `lsn`. For a partial block, the header is as stored and may
    /// not cover all records.
    pub(super) fn locate(&self, lsn: Lsn) -> Result<Located> {
        let align = self.generation.block_align;
        let first = self.first_lsn();
        let lsn = lsn.max(self.first_lsn());
        let known = self.stretches.before(lsn);
        let known = known.unwrap_or(Span { start: first, end: first, is_damaged: false });
        let is_known = lsn < known.end;
        let found = if is_known { None } else { self.last_header(known.end, lsn)? };
        let header = match found {
            Some(header) => Some(header),
            None => self.header_at(known.start).ok().flatten(),
        };
        let (locate, start, end) = match header {
            // A partial block (written, not yet synced) may have grown since its header was
            // written, so assume that it contains `lsn`.
            Some(header) if header.kind == BlockKind::Partial => {
                (Located::Block(header), header.lsn, lsn.plus(1))
            }
            Some(header) if lsn < header.end(align) => {
                (Located::Block(header), header.lsn, header.end(align))
            }
            Some(header) if header.end(align) < known.end => {
                // The header failed its checksum earlier, but is valid now.
                self.stretches.forget(known);
                return self.locate(lsn);
            }
            Some(header) => (Located::Unknown(header.end(align)), header.end(align), lsn.plus(1)),
            None => (Located::Unknown(known.start), known.start, lsn.plus(1)),
        };
        let len = end.since(start).next_multiple_of(align.into());
        if !is_known && len > MAX_READ {
            self.stretches.remember(Span { start, end: start.plus(len), is_damaged: false });
        }
        Ok(locate)
    }

    /// Like [`Segment::locate`], but a partial block's header is extended to all its records, and
    /// an unreadable header is an error.
    pub(super) fn locate_block(&self, lsn: Lsn) -> Result<Located> {
        let start = match self.locate(lsn)? {
            Located::Block(header) if header.kind != BlockKind::Partial => return Ok(Located::Block(header)),
            Located::Block(header) => header.lsn,
            Located::Unknown(start) => start,
        };
        let align = self.generation.block_align;
        Ok(match self.header_at(start)? {
            Some(header) if header.kind == BlockKind::Partial => match self.any_block_header(start)? {
                Some(grown) if lsn < grown.end(align) => Located::Block(grown),
                Some(grown) => Located::Unknown(grown.end(align)),
                None => Located::Unknown(start),
            },
            Some(header) if lsn < header.end(align) => Located::Block(header),
            Some(header) => Located::Unknown(header.end(align)),
            None => Located::Unknown(start),
        })
    }

    /// The block that contains `lsn`, or the corrupt range around it, up to the next block or
    /// `limit`.
    pub(super) fn block_or_corruption(
        &self,
        lsn: Lsn,
        limit: Lsn,
    ) -> Result<std::result::Result<BlockHeader, Corruption>> {
        let mut locate = self.locate_block(lsn)?;
        let known = self.stretches.before(lsn).filter(|stretch| lsn < stretch.end);
        if let (Located::Unknown(_), Some(stretch)) = (locate, known) {
            if stretch.is_damaged {
                return Ok(Err(self.damage(stretch.start, stretch.end, CorruptionReason::BlockHeader)));
            }
            // The cached range may come from a bad read, so search again.
            self.stretches.forget(stretch);
            locate = self.locate_block(lsn)?;
        }
        let start = match locate {
            Located::Block(block) => return Ok(Ok(block)),
            Located::Unknown(start) => start,
        };
        let align = u64::from(self.generation.block_align);
        let mut end = start.plus(align);
        let mut unreadable = 0;
        while end < limit {
            end = match self.header_at(end) {
                Ok(Some(_)) => break,
                Ok(None) => end.plus(align),
                Err(_) => {
                    unreadable += 1;
                    // If this unreadable page lies after `lsn`, the next block may begin in it, so
                    // end the corrupt range here. Otherwise skip the page, unless too many were
                    // unreadable.
                    if end > lsn || unreadable > MAX_UNREADABLE {
                        break;
                    }
                    self.next_page(end)
                }
            };
        }
        // Do not cache after a read error, which may be transient.
        if unreadable == 0 {
            self.stretches.remember(Span { start, end, is_damaged: true });
        }
        Ok(Err(self.damage(start, end, CorruptionReason::BlockHeader)))
    }

    /// The LSN at which the page after the one containing `lsn` begins.
    pub(super) fn next_page(&self, lsn: Lsn) -> Lsn {
        lsn.plus(PAGE as u64 - self.offset(lsn) % PAGE as u64)
    }

    /// The last valid block header that begins in `from..=lsn`.
    fn last_header(&self, from: Lsn, lsn: Lsn) -> Result<Option<BlockHeader>> {
        let align = u64::from(self.generation.block_align);
        let page = PAGE as u64;
        let Some(last) = lsn.distance_from(from) else { return Ok(None) };
        // These are file offsets. Positions at or after `end` have already been searched.
        let begin = self.offset(from);
        let mut end = begin + last / align * align + align;
        let mut len = page;
        let mut bytes = Vec::new();
        let mut unreadable = 0;
        while end > begin {
            let start = ((end - 1).saturating_sub(len - page) / page * page).max(begin);
            zeros::resize(&mut bytes, in_memory(end - start - align) + BLOCK_HEADER);
            match read_full_at(&*self.file, &mut bytes, start) {
                Ok(got) => {
                    let bytes = bytes.get(..got).unwrap_or(&bytes);
                    let mut places = (0..in_memory(end - start)).step_by(in_memory(align)).rev();
                    let found = places.find_map(|at| {
                        let lsn = self.first_lsn().plus(start - DATA_START + at as u64);
                        self.header_in(bytes.get(at..)?, lsn)
                    });
                    if found.is_some() {
                        return Ok(found);
                    }
                    end = start;
                    len = (4 * len).min(MAX_READ);
                }
                // Retry page by page, so that one unreadable page does not hide its neighbours.
                Err(_) if len > page => len = page,
                Err(e) if unreadable == MAX_UNREADABLE => return Err(Error::at("read", &self.path)(e)),
                Err(_) => (end, unreadable) = (start, unreadable + 1),
            }
        }
        Ok(None)
    }

    /// The header at `lsn`, as it is in the file.
    fn header_at(&self, lsn: Lsn) -> Result<Option<BlockHeader>> {
        let bytes = self.fetch_from_file(self.offset(lsn), BLOCK_HEADER)?;
        Ok(self.header_in(&bytes, lsn))
    }

    fn header_in(&self, bytes: &[u8], lsn: Lsn) -> Option<BlockHeader> {
        BlockHeader::decode(bytes.first_chunk()?, &self.identity, lsn).ok()
    }
}
