//! Reads records from compressed blocks.
//!
//! ```text
//!  LSN ──> the block that contains it ─> its table ──> piece ──> records, with their headers ──> record
//!                                        verified      verified                                  verified
//! ```
//!
//! An LSN does not map directly to a file offset here: only the start of a compressed block is at
//! the offset of its LSN. A segment with compressed blocks therefore looks up each record's block
//! first, and each thread caches the piece and the table that it read last.

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::block_lookup::Located;
use super::record_types::is_intact;
use super::{RecordHead, Segment, StoredRecord};
use crate::error::{CorruptionReason, Error, Result};
use crate::format::block::{BLOCK_HEADER, BlockHeader, BlockKind};
use crate::format::compressed::{Piece, TABLE, TableHead, add_checksum};
use crate::format::record::{LABELLED_HEADER, RecordHeader};
use crate::format::{WITH_COMPRESSION, align_up};
use crate::lsn::{Lsn, StreamRange};
use crate::util::size_conversions::in_memory;
use crate::util::sync::thread_local;

/// The per-thread cache: the last piece that was decompressed, or the last uncompressed block.
#[derive(Clone, Debug)]
struct Last {
    /// The segment's `number`. The segment's `identity` cannot be the key, because the same segment
    /// in a copy of the log has the same identity.
    segment: u64,
    lsns: Range<Lsn>,
    /// `None` for an uncompressed block.
    records: Option<Bytes>,
}

/// The table of a compressed block.
#[derive(Clone, Debug)]
struct Table {
    /// The segment's `number`.
    segment: u64,
    block: Lsn,
    pieces: Rc<[Piece]>,
}

impl Table {
    fn covers(&self, segment: &Segment, lsn: Lsn) -> bool {
        let is_before_end = self.pieces.last().is_some_and(|last| lsn < last.end());
        self.segment == segment.number && self.block <= lsn && is_before_end
    }
}

/// The size of the largest decompressed piece of a block that a thread caches.
const MAX_CACHED: usize = 64 << 10;

thread_local! {
    static LAST: RefCell<Option<Last>> = const { RefCell::new(None) };
    static LAST_TABLE: RefCell<Option<Table>> = const { RefCell::new(None) };
}

impl Last {
    /// The cached bytes from `lsn` on: `None` on a cache miss, and `Some(None)` if the block is not
    /// compressed.
    fn from(&self, segment: &Segment, lsn: Lsn) -> Option<Option<Bytes>> {
        let is_here = self.segment == segment.number && self.lsns.contains(&lsn);
        is_here.then(|| {
            self.records.as_ref().map(|records| records.slice(in_memory(lsn.since(self.lsns.start))..))
        })
    }

    fn remember(self) {
        // The thread-local is unavailable while the thread exits.
        drop(LAST.try_with(|last| last.replace(Some(self))));
    }
}

impl Segment {
    /// Whether the blocks up to `end` are known to have written every byte of their part of the
    /// file. A compressed block leaves part of its range unwritten.
    pub(super) fn has_no_gaps(&self, end: Lsn) -> bool {
        let mut at = self.first_lsn();
        while at < end {
            match self.read_block_header(at, end) {
                Ok(block) if block.kind == BlockKind::Marker || self.has_plain_records(&block) => {
                    at = block.end(self.generation.block_align)
                }
                _ => return false,
            }
        }
        true
    }

    /// The record at `lsn`, if it is in a compressed block.
    #[inline(never)]
    pub(super) fn read_compressed(&self, lsn: Lsn, limit: Lsn) -> Result<Option<StoredRecord>> {
        let Some((header, mut record)) = self.compressed_record(lsn, limit)? else { return Ok(None) };
        let start = header.header_len();
        let payload = record.get(start..start + header.payload_len as usize);
        if payload.is_none_or(|payload| !is_intact(payload, &header)) {
            let hit = header.label.and_then(StreamRange::of).into_iter().collect();
            let damage = self.damage(lsn, lsn.plus(header.padded_len()), CorruptionReason::Payload);
            return Err(damage.hitting(hit).into());
        }
        record.truncate(start + header.payload_len as usize);
        Ok(Some(StoredRecord::new(lsn, &header, record.split_off(start))))
    }

    /// The header of the record at `lsn` and the LSN after the record, if it is in a compressed
    /// block.
    pub(super) fn read_compressed_head(&self, lsn: Lsn, limit: Lsn) -> Result<Option<(RecordHead, Lsn)>> {
        let found = self.compressed_record(lsn, limit)?;
        Ok(found.map(|(h, _)| (RecordHead::of(lsn, &h), lsn.plus(h.padded_len()))))
    }

    /// The first record of the piece that contains `lsn`, if that is in a compressed block.
    pub(super) fn piece_start(&self, lsn: Lsn) -> Result<Option<Lsn>> {
        let Some(Table { pieces, .. }) = self.table_at(lsn)? else { return Ok(None) };
        Ok(pieces.iter().map(|piece| piece.lsn).rfind(|start| *start <= lsn))
    }

    /// The header of the record at `lsn`, and the decompressed bytes from that header to the end of
    /// its piece (an independently compressed part of the block).
    fn compressed_record(&self, lsn: Lsn, limit: Lsn) -> Result<Option<(RecordHeader, Bytes)>> {
        if self.generation.version < WITH_COMPRESSION || lsn >= limit {
            return Ok(None);
        }
        let last = LAST.try_with(|last| last.borrow().as_ref()?.from(self, lsn));
        let bytes = match last.ok().flatten() {
            Some(bytes) => bytes,
            None => self.decompress_at(lsn, limit)?,
        };
        let Some(bytes) = bytes else { return Ok(None) };
        let mut header = [0; LABELLED_HEADER];
        let len = header.len().min(bytes.len());
        header.split_at_mut(len).0.copy_from_slice(bytes.split_at(len).0);
        add_checksum(&mut header);
        match RecordHeader::decode(&header, &self.identity, lsn) {
            Ok(header) => Ok(Some((header, bytes))),
            // The piece passed its checksum, so this is not corruption: no record begins at `lsn`.
            Err(_) => Err(Error::NotFound { lsn, next: limit }),
        }
    }

    /// The decompressed bytes from `lsn` to the end of its piece (an independently compressed part
    /// of the block); `None` if the block is not compressed.
    fn decompress_at(&self, lsn: Lsn, limit: Lsn) -> Result<Option<Bytes>> {
        let not_found = || Error::NotFound { lsn, next: limit };
        let Some(Table { block, pieces, .. }) = self.table_at(lsn)? else { return Ok(None) };
        self.has_compressed.store(true, Ordering::Relaxed);
        let next = pieces.partition_point(|piece| piece.lsn <= lsn);
        // No piece covers the block header or the padding after the last record.
        let piece = next.checked_sub(1).and_then(|n| pieces.get(n)).filter(|piece| lsn < piece.end());
        let piece = piece.ok_or_else(not_found)?;
        let stored = self.fetch(block.plus(piece.at as u64), piece.stored)?;
        let records = if piece.verifies(&stored) { piece.decompress(&stored, &self.identity) } else { None };
        let Some(records) = records else {
            let mut damage = self.damage(piece.lsn, piece.end(), CorruptionReason::Payload);
            damage.offset = self.offset(block) + piece.at as u64;
            return Err(damage.into());
        };
        let decompressed =
            Last { segment: self.number, lsns: piece.lsn..piece.end(), records: Some(records.into()) };
        let bytes = decompressed.from(self, lsn).flatten();
        // A large piece holds a single record, so caching it would not help.
        if piece.len as usize <= MAX_CACHED {
            decompressed.remember();
        }
        Ok(bytes)
    }

    /// The table of the compressed block that contains `lsn`.
    fn table_at(&self, lsn: Lsn) -> Result<Option<Table>> {
        if let Ok(Some(table)) = LAST_TABLE.try_with(|last| last.borrow().clone())
            && table.covers(self, lsn)
        {
            return Ok(Some(table));
        }
        let Some((block, pieces)) = self.pieces_at(lsn)? else { return Ok(None) };
        let table = Table { segment: self.number, block, pieces: pieces.into() };
        drop(LAST_TABLE.try_with(|last| last.replace(Some(table.clone()))));
        Ok(Some(table))
    }

    /// The LSN and the independently compressed pieces of the compressed block that contains `lsn`.
    fn pieces_at(&self, lsn: Lsn) -> Result<Option<(Lsn, Vec<Piece>)>> {
        let mut block = match self.locate(lsn)? {
            Located::Block(header) => {
                let pieces = self.pieces_of(header.lsn, Some(&header))?;
                if pieces.is_none() && self.has_plain_records(&header) {
                    let lsns = header.lsn..header.end(self.generation.block_align);
                    Last { segment: self.number, lsns, records: None }.remember();
                }
                return Ok(pieces.map(|pieces| (header.lsn, pieces)));
            }
            Located::Unknown(start) => start,
        };
        // The block header is corrupt. Uncompressed records stay readable in that case, and so
        // should compressed ones: the block's table of pieces is enough to read them. The table
        // also gives the start of the next block.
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

    /// Whether this block is certainly not compressed.
    fn has_plain_records(&self, block: &BlockHeader) -> bool {
        let first = block.lsn.plus(BLOCK_HEADER as u64);
        let record = self.fetch(first, LABELLED_HEADER).ok();
        block.kind == BlockKind::Data
            && record.is_some_and(|bytes| RecordHeader::decode(&bytes, &self.identity, first).is_ok())
    }

    /// The independently compressed pieces of the block at `block`, whose header is passed if
    /// valid; `None` if it is not compressed.
    fn pieces_of(&self, block: Lsn, header: Option<&BlockHeader>) -> Result<Option<Vec<Piece>>> {
        let read = |lsn, len| match header {
            Some(_) => self.fetch(lsn, len),
            // If the header's sector is unreadable, touching the mapping would raise `SIGBUS`.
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

    /// The unwritten file ranges after the pieces of compressed blocks. In a recycled file they
    /// hold data of an earlier generation.
    pub(crate) fn gaps(&self, from: Lsn, end: Lsn) -> Result<Vec<Range<u64>>> {
        let mut gaps = Vec::new();
        let mut at = from;
        while at < end && self.generation.version >= WITH_COMPRESSION {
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
