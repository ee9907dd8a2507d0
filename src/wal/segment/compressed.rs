//! Reads records that were compressed together.
//!
//! ```text
//!  address ──> block that it lies in ──> its table ──> piece ──> records, with their headers ──> record
//!                                        verified      verified                                  verified
//! ```
//!
//! A record's address does not lead to it here: only the beginning of a packed block is where its address says. So a segment that has one looks for
//! each record's block first, and a thread remembers what it read last.

use std::cell::RefCell;
use std::ops::Range;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::locate::Around;
use super::record::is_intact;
use super::{RecordHead, Segment, StoredRecord, blocks};
use crate::error::{CorruptionReason, Error, Result};
use crate::format::block::{BLOCK_HEADER, BlockHeader, BlockKind};
use crate::format::compressed::{Piece, TABLE, TableHead, add_checksum};
use crate::format::record::{LABELLED_HEADER, RecordHeader};
use crate::format::{WITH_PACKED, align_up};
use crate::lsn::Lsn;
use crate::util::mutant::mutant;
use crate::util::size::in_memory;
use crate::util::sync::thread_local;

/// The piece that was read last, or a block whose records are not packed.
#[derive(Clone, Debug)]
struct Last {
    /// The segment: a copy has the same identity.
    segment: u64,
    lsns: Range<Lsn>,
    /// `None` if they are not packed.
    records: Option<Bytes>,
}

/// A thread remembers no more than this.
const REMEMBERED: usize = 64 << 10;

thread_local! {
    static LAST: RefCell<Option<Last>> = const { RefCell::new(None) };
}

impl Last {
    /// The bytes from `lsn` on, if they are part of this; `None` in the `Some` if they are not packed.
    fn from(&self, segment: &Segment, lsn: Lsn) -> Option<Option<Bytes>> {
        let is_here = self.segment == segment.number && self.lsns.contains(&lsn);
        is_here.then(|| {
            self.records.as_ref().map(|records| records.slice(in_memory(lsn.since(self.lsns.start))..))
        })
    }

    fn remember(self) {
        // At the end of a thread there is none.
        drop(LAST.try_with(|last| last.replace(Some(self))));
    }
}

impl Segment {
    /// The record at `lsn`, if that lies in a packed block.
    #[inline(never)]
    pub(super) fn read_packed(&self, lsn: Lsn, limit: Lsn) -> Result<Option<StoredRecord>> {
        let Some((header, mut record)) = self.packed_record(lsn, limit)? else { return Ok(None) };
        let start = header.header_len();
        let payload = record.get(start..start + header.payload_len as usize);
        if payload.is_none_or(|payload| !is_intact(payload, &header)) {
            let hit = header.label.map(blocks::stream_of).into_iter().collect();
            let damage = self.damage(lsn, lsn.plus(header.padded_len()), CorruptionReason::Payload);
            return Err(damage.hitting(hit).into());
        }
        record.truncate(start + header.payload_len as usize);
        Ok(Some(StoredRecord::new(lsn, &header, record.split_off(start))))
    }

    /// The header of the record at `lsn`, if that lies in a packed block, and the address after the record.
    pub(super) fn read_packed_head(&self, lsn: Lsn, limit: Lsn) -> Result<Option<(RecordHead, Lsn)>> {
        let found = self.packed_record(lsn, limit)?;
        Ok(found.map(|(h, _)| (RecordHead::of(lsn, &h), lsn.plus(h.padded_len()))))
    }

    /// A record with its header, and what follows it.
    fn packed_record(&self, lsn: Lsn, limit: Lsn) -> Result<Option<(RecordHeader, Bytes)>> {
        if self.generation.version < WITH_PACKED || lsn >= limit {
            return Ok(None);
        }
        let last = LAST.try_with(|last| last.borrow().as_ref()?.from(self, lsn));
        let bytes = match last.ok().flatten() {
            Some(bytes) => bytes,
            None => self.unpack_around(lsn, limit)?,
        };
        let Some(bytes) = bytes else { return Ok(None) };
        let mut header = [0; LABELLED_HEADER];
        let len = header.len().min(bytes.len());
        header.split_at_mut(len).0.copy_from_slice(bytes.split_at(len).0);
        add_checksum(&mut header);
        match RecordHeader::decode(&header, &self.identity, lsn) {
            Ok(header) => Ok(Some((header, bytes))),
            // The piece verified: no record begins there.
            Err(_) => Err(Error::NotFound { lsn, next: limit }),
        }
    }

    /// The bytes from `lsn` on to the end of its piece; `None` if they are not packed.
    fn unpack_around(&self, lsn: Lsn, limit: Lsn) -> Result<Option<Bytes>> {
        let not_found = || Error::NotFound { lsn, next: limit };
        let Some((block, pieces)) = self.pieces_around(lsn)? else { return Ok(None) };
        self.has_packed.store(true, Ordering::Relaxed);
        let next = pieces.partition_point(|piece| piece.lsn <= lsn);
        // Before the first record there is the block's header, and behind the last one nothing.
        let piece = next.checked_sub(1).and_then(|n| pieces.get(n)).filter(|piece| lsn < piece.end());
        let piece = piece.ok_or_else(not_found)?;
        let stored = self.fetch(block.plus(piece.at as u64), piece.stored)?;
        let is_intact = mutant!(piece.verifies(&stored), Piece => true);
        let Some(records) = is_intact.then(|| piece.unpack(&stored, &self.identity)).flatten() else {
            let mut damage = self.damage(piece.lsn, piece.end(), CorruptionReason::Payload);
            damage.offset = self.offset(block) + piece.at as u64;
            return Err(damage.into());
        };
        let unpacked =
            Last { segment: self.number, lsns: piece.lsn..piece.end(), records: Some(records.into()) };
        let bytes = unpacked.from(self, lsn).flatten();
        // A long record has a piece to itself, and nobody comes back for it.
        if piece.len as usize <= REMEMBERED {
            unpacked.remember();
        }
        Ok(bytes)
    }

    /// The packed block that the byte at `lsn` lies in: where it begins, and its pieces.
    fn pieces_around(&self, lsn: Lsn) -> Result<Option<(Lsn, Vec<Piece>)>> {
        let mut block = match self.around(lsn)? {
            Around::Block(header) => {
                let pieces = self.pieces_of(header.lsn, Some(&header))?;
                if pieces.is_none() && self.has_plain_records(&header) {
                    let lsns = header.lsn..header.end(self.generation.block_align);
                    Last { segment: self.number, lsns, records: None }.remember();
                }
                return Ok(pieces.map(|pieces| (header.lsn, pieces)));
            }
            Around::Unknown(start) => start,
        };
        // A table is enough, as other records, too, can be read without their block's header. It also says where the next block begins.
        while block <= lsn
            && let Ok(Some(pieces)) = self.pieces_of(block, None)
        {
            let len = pieces.last().map_or(BLOCK_HEADER as u64, |last| last.end().since(block));
            let next = block.plus(align_up(len, self.generation.block_align.into()));
            if lsn < next {
                return Ok(Some((block, pieces)));
            }
            block = next;
        }
        Ok(None)
    }

    /// Whether it is certain that the records of this block are not packed.
    fn has_plain_records(&self, block: &BlockHeader) -> bool {
        let first = block.lsn.plus(BLOCK_HEADER as u64);
        let record = self.fetch(first, LABELLED_HEADER).ok();
        block.kind == BlockKind::Data
            && record.is_some_and(|bytes| RecordHeader::decode(&bytes, &self.identity, first).is_ok())
    }

    /// The pieces of the block at `block`, with its header if that verifies; `None` if it is not packed.
    fn pieces_of(&self, block: Lsn, header: Option<&BlockHeader>) -> Result<Option<Vec<Piece>>> {
        let read = |lsn, len| match header {
            Some(_) => self.fetch(lsn, len),
            // Where the header is unreadable, the mapping would end the process.
            None => self.fetch_from_file(self.offset(lsn), len),
        };
        let table = block.plus(BLOCK_HEADER as u64);
        let head = TableHead::decode(&read(table, TABLE)?, &self.identity, block);
        let Some(head) = head else { return Ok(None) };
        let entries = read(table.plus(TABLE as u64), head.entries)?;
        match (head.pieces(&entries, block, header.map(|header| header.body_len)), header) {
            (None, Some(header)) => {
                let end = table.plus(header.body_len.into());
                Err(self.damage(table, end, CorruptionReason::RecordHeader).into())
            }
            (pieces, _) => Ok(pieces),
        }
    }

    /// Where the file has bytes that are not the log's between two of its blocks: behind the pieces of packed ones. In a file that was used before,
    /// they are of that time.
    pub(crate) fn gaps(&self, from: Lsn, end: Lsn) -> Result<Vec<Range<u64>>> {
        let (mut gaps, mut at) = (Vec::new(), from);
        while at < end && self.generation.version >= WITH_PACKED {
            let header = self.read_block_header(at, end)?;
            let next = header.end(self.generation.block_align);
            if header.kind == BlockKind::Data
                && let Some(last) =
                    self.pieces_of(at, Some(&header))?.and_then(|pieces| pieces.last().copied())
            {
                gaps.push(self.offset(at) + last.end_of_table() as u64..self.offset(next));
            }
            at = next;
        }
        Ok(gaps)
    }
}
