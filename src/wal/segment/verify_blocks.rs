//! Parsing and verification of blocks in an untrusted file, for recovery and `verify`.
//!
//! Reads use `pread` rather than the mapping, so that a device failure is an I/O error, distinct
//! from corruption.

use std::ops::Range;

use crate::error::CorruptionReason;
use crate::format::block::{BLOCK_HEADER, BlockHeader, BlockKind};
use crate::format::compressed::{self, Piece};
use crate::format::footer::{FOOTER_HEADER, Footer};
use crate::format::partial_block::{TRAILER, Trailer};
use crate::format::record::{LABELLED_HEADER, PLAIN_HEADER, RECORD_ALIGN, RecordHeader, remask};
use crate::format::segment::Generation;
use crate::format::{DATA_START, Identity, Invalid, align_up, crc32, is_zero, trim_zeros};
use crate::io::{File, read_full_at};
use crate::lsn::{Lsn, StreamRange};
use crate::util::size_conversions::{at_most, in_memory};
use crate::util::zeros;

/// A sliding view of a file, filled by large reads.
pub(crate) struct Window<'a> {
    file: &'a dyn File,
    /// Bytes at or after this offset are not examined.
    end: u64,
    start: u64,
    buf: Vec<u8>,
}

/// The treatment of the buffered bytes at the start of a range that the buffer has only in part.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Overlap {
    Keep,
    Reread,
}

/// A block header and its digest. A partial block's header is extended to all its records.
type Header = std::result::Result<(BlockHeader, u32), Invalid>;

/// A block header, its digest, and the block's unverified bytes, which are cut short only by the
/// end of the window or the file.
type Headed<'a> = std::result::Result<(BlockHeader, u32, &'a [u8]), Invalid>;

/// The minimum read size, chosen to fit into a CPU core's own cache.
const WINDOW: usize = 256 << 10;

impl<'a> Window<'a> {
    pub(crate) fn new(file: &'a dyn File, end: u64) -> Self {
        Window { file, end, start: 0, buf: Vec::new() }
    }

    /// Up to `len` bytes at `offset`; fewer only at the end of the window or the file.
    pub(crate) fn get(&mut self, offset: u64, len: usize) -> std::io::Result<&[u8]> {
        self.get_with(offset, len, Overlap::Reread)
    }

    fn get_with(&mut self, offset: u64, len: usize, overlap: Overlap) -> std::io::Result<&[u8]> {
        let room = in_memory(self.end.saturating_sub(offset));
        let len = len.min(room);
        let have = self.start + self.buf.len() as u64;
        if offset < self.start || offset + len as u64 > have {
            let mut kept = 0;
            if overlap == Overlap::Keep && (self.start..have).contains(&offset) {
                kept = in_memory(have - offset);
                self.buf.copy_within(in_memory(offset - self.start).., 0);
            }
            zeros::resize(&mut self.buf, len.max(WINDOW).min(room));
            self.start = offset;
            let got = read_full_at(self.file, self.buf.split_at_mut(kept).1, offset + kept as u64)?;
            self.buf.truncate(kept + got);
        }
        // The buffer contains `offset`: either it already did, or it was just refilled from there.
        let (_, rest) = self.buf.split_at(in_memory(offset - self.start));
        Ok(rest.split_at(len.min(rest.len())).0)
    }

    /// Whether the file still has these bytes at `offset`.
    fn is_still(&self, offset: u64, bytes: &[u8; BLOCK_HEADER]) -> std::io::Result<bool> {
        let mut now = [0; BLOCK_HEADER];
        Ok(read_full_at(self.file, &mut now, offset)? == now.len() && now == *bytes)
    }

    /// Extends a partial block's header to the records appended since it was written. Only record
    /// headers are read, because payloads may be long and the writer may still be appending.
    fn grown(
        &mut self,
        mut header: BlockHeader,
        identity: &Identity,
        offset: u64,
    ) -> std::io::Result<BlockHeader> {
        let mut at = BLOCK_HEADER + header.body_len as usize;
        loop {
            let behind = self.get(offset + at as u64, TRAILER.max(LABELLED_HEADER))?;
            if let Some(trailer) = Trailer::decode(behind, identity, header.lsn, at) {
                header.body_len = trailer.body_len;
                header.records = trailer.records;
                return Ok(header);
            }
            // Each completed write to a partial block ends with a trailer. Records that no trailer
            // follows belong to a write that a process crash interrupted.
            let Ok(record) = RecordHeader::decode(behind, identity, header.lsn.plus(at as u64)) else {
                return Ok(header);
            };
            at = at.saturating_add(in_memory(record.padded_len()));
        }
    }

    /// The header of the block at `lsn`; `None` at the end of the window or the file.
    pub(crate) fn header(&mut self, lsn: Lsn, generation: &Generation) -> std::io::Result<Option<Header>> {
        let offset = DATA_START + lsn.since(generation.first_lsn);
        let identity = &generation.identity();
        loop {
            let head = self.get(offset, BLOCK_HEADER)?;
            let Some(head) = head.first_chunk().copied() else {
                return Ok((!head.is_empty()).then_some(Err(Invalid::Unwritten)));
            };
            let header = match BlockHeader::decode(&head, identity, lsn) {
                Ok(header) if header.kind == BlockKind::Partial => self.grown(header, identity, offset)?,
                Ok(header) => header,
                Err(invalid) => return Ok(Some(Err(invalid))),
            };
            // Between the read of the header and that of the trailer, a concurrent writer may have
            // moved the partial block's length from the trailer into the header. Retry if the
            // header has changed.
            if header.kind != BlockKind::Partial || self.is_still(offset, &head)? {
                return Ok(Some(Ok((header, BlockHeader::digest(&head)))));
            }
            self.buf.clear();
        }
    }

    /// The block at `lsn`; `None` at the end of the window or the file.
    pub(crate) fn block(&mut self, lsn: Lsn, generation: &Generation) -> std::io::Result<Option<Headed<'_>>> {
        let (header, digest) = match self.header(lsn, generation)? {
            Some(Ok(found)) => found,
            Some(Err(invalid)) => return Ok(Some(Err(invalid))),
            None => return Ok(None),
        };
        let offset = DATA_START + lsn.since(generation.first_lsn);
        // A writer changes a partial block in place, so the buffered part may be outdated.
        let overlap = if header.kind == BlockKind::Partial { Overlap::Reread } else { Overlap::Keep };
        let bytes = self.get_with(offset, in_memory(header.padded_len(generation.block_align)), overlap)?;
        Ok(Some(Ok((header, digest, bytes))))
    }
}

/// The position of the first corrupt byte in a block, and the failed check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BlockCorruption {
    /// Relative to the block's first byte.
    pub(crate) at: u64,
    pub(crate) reason: CorruptionReason,
}

/// The bounds of the kinds in some records' labels. A record without a label counts as kind 0.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LabelKinds {
    pub(crate) lowest: u8,
    pub(crate) highest: u8,
}

impl LabelKinds {
    pub(crate) const NONE: LabelKinds = LabelKinds { lowest: u8::MAX, highest: 0 };
    pub(crate) const ANY: LabelKinds = LabelKinds { lowest: 0, highest: u8::MAX };

    pub(crate) fn extend(&mut self, other: LabelKinds) {
        self.lowest = self.lowest.min(other.lowest);
        self.highest = self.highest.max(other.highest);
    }
}

/// Verifies a whole block: the header and payload of every record, and all padding that must be
/// zero. Returns the kinds of the records' labels.
pub(crate) fn check_block(
    bytes: &[u8],
    header: &BlockHeader,
    identity: &Identity,
) -> std::result::Result<LabelKinds, BlockCorruption> {
    if bytes.len() < BLOCK_HEADER + header.body_len as usize {
        return Err(BlockCorruption { at: bytes.len() as u64, reason: CorruptionReason::ShortFile });
    }
    let decompressed;
    let bytes = if let Some(pieces) = compressed_pieces(bytes, header, identity) {
        // Record checksums cover the uncompressed records.
        decompressed = decompress_pieces(bytes, &pieces?, identity)?;
        &decompressed
    } else {
        bytes
    };
    let mut first = None;
    let mut kinds = LabelKinds::NONE;
    let behind = examine_block(bytes, header, identity, |_, record, damage| {
        let kind = record.label.map_or(0, |label| label.kind);
        kinds.extend(LabelKinds { lowest: kind, highest: kind });
        first = damage;
        first.is_none()
    });
    first.map_or(behind, Err)?;
    Ok(kinds)
}

/// The independently compressed pieces of a block, if the block is compressed.
pub(crate) fn compressed_pieces(
    bytes: &[u8],
    header: &BlockHeader,
    identity: &Identity,
) -> Option<std::result::Result<Vec<Piece>, BlockCorruption>> {
    if header.kind != BlockKind::Data {
        return None;
    }
    let pieces = compressed::pieces(bytes, identity, header.lsn, header.body_len)?;
    Some(pieces.ok_or(BlockCorruption { at: BLOCK_HEADER as u64, reason: CorruptionReason::RecordHeader }))
}

/// The compressed bytes of one piece of a block, verified against their checksum.
pub(crate) fn stored_in<'a>(
    bytes: &'a [u8],
    piece: &Piece,
) -> std::result::Result<&'a [u8], BlockCorruption> {
    let stored = bytes.get(piece.at..).and_then(|rest| rest.get(..piece.stored));
    stored.filter(|stored| piece.verifies(stored)).ok_or(damage_of(piece))
}

/// Reports a corrupt piece at its stored offset, which differs from the uncompressed offset of its
/// records.
fn damage_of(piece: &Piece) -> BlockCorruption {
    BlockCorruption { at: piece.at as u64, reason: CorruptionReason::Payload }
}

/// Returns a block in its uncompressed form.
pub(crate) fn decompress_block(
    bytes: Vec<u8>,
    header: &BlockHeader,
    identity: &Identity,
) -> std::result::Result<Vec<u8>, BlockCorruption> {
    let Some(pieces) = compressed_pieces(&bytes, header, identity) else { return Ok(bytes) };
    decompress_pieces(&bytes, &pieces?, identity)
}

fn decompress_pieces(
    bytes: &[u8],
    pieces: &[Piece],
    identity: &Identity,
) -> std::result::Result<Vec<u8>, BlockCorruption> {
    let mut block = Vec::with_capacity(bytes.len());
    block.extend_from_slice(bytes.split_at(BLOCK_HEADER).0);
    for piece in pieces {
        let records = piece.decompress(stored_in(bytes, piece)?, identity);
        let at = block.len();
        block.extend_from_slice(&records.ok_or(damage_of(piece))?);
        compressed::add_checksums(block.split_at_mut(at).1);
    }
    block.resize(bytes.len(), 0);
    Ok(block)
}

/// Calls `see` with the offset, header and corruption, if any, of each record in a block, until it
/// returns `false`. An invalid record header ends the walk with an error, because the next record's
/// position is then unknown. Bad padding after the records is also returned as an error.
#[inline]
pub(crate) fn examine_block(
    bytes: &[u8],
    header: &BlockHeader,
    identity: &Identity,
    mut see: impl FnMut(usize, &RecordHeader, Option<BlockCorruption>) -> bool,
) -> std::result::Result<(), BlockCorruption> {
    let damage = |at: usize, reason| BlockCorruption { at: at as u64, reason };
    let body_end = BLOCK_HEADER + header.body_len as usize;
    let block = bytes.get(..body_end).unwrap_or(bytes);
    let mut at = BLOCK_HEADER;
    for _ in 0..header.records {
        let rest = block.get(at..).unwrap_or_default();
        let Ok(record) = RecordHeader::decode(rest, identity, header.lsn.plus(at as u64)) else {
            return Err(damage(at, CorruptionReason::RecordHeader));
        };
        let start = record.header_len();
        let end = start + record.payload_len as usize;
        let next = in_memory(record.padded_len());
        let wrong = match (rest.get(start..end), rest.get(end..next)) {
            (Some(payload), _) if crc32(payload) != record.payload_crc => {
                Some(damage(at + start, CorruptionReason::Payload))
            }
            (Some(_), Some(padding)) if is_zero(padding) => None,
            (Some(_), Some(_)) => Some(damage(at + end, CorruptionReason::Padding)),
            // The record extends past the end of the block or the file.
            _ => return Err(damage(at, CorruptionReason::RecordHeader)),
        };
        if !see(at, &record, wrong) {
            return Ok(());
        }
        at += next;
    }
    if at != body_end {
        return Err(damage(at, CorruptionReason::RecordHeader));
    }
    if header.kind == BlockKind::Partial || bytes.get(body_end..).is_some_and(is_zero) {
        Ok(())
    } else {
        Err(damage(body_end, CorruptionReason::Padding))
    }
}

/// Rewrites a block's checksums for another segment file, whose checksum salt differs, and returns
/// its new digest.
pub(crate) fn move_block(
    bytes: &mut [u8],
    mut header: BlockHeader,
    old: &Identity,
    new: &Identity,
    previous: u32,
) -> u32 {
    header.previous = previous;
    let body_end = BLOCK_HEADER + header.body_len as usize;
    // `check_block` verified that `bytes` holds the whole body.
    let (block, behind) = bytes.split_at_mut(body_end);
    if header.kind == BlockKind::Partial {
        header.kind = BlockKind::Data;
        behind.fill(0);
    }
    let encoded = header.encode(new);
    let (start, body) = block.split_at_mut(BLOCK_HEADER);
    let records = remask(body, header.lsn.plus(BLOCK_HEADER as u64), |lsn| old.mask(lsn) ^ new.mask(lsn));
    assert!(records == header.records, "{records} of {} records were moved", header.records);
    start.copy_from_slice(&encoded);
    BlockHeader::digest(&encoded)
}

/// A valid structure found by searching past the point where sequential reading stopped.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Landmark {
    /// A block header.
    Block(BlockHeader),
    /// A footer, with the end LSN that it records for the segment. If that LSN is after the last
    /// good block, blocks are missing.
    Footer(Lsn),
}

/// The segment's remaining capacity after `from`.
pub(crate) fn capacity_after(generation: &Generation, from: Lsn) -> u64 {
    generation.capacity.saturating_sub(from.since(generation.first_lsn))
}

/// Searches every aligned position at or after `from` for block headers and footers, and passes the
/// valid ones to `see`. Returns the LSN after the last non-zero byte.
pub(crate) fn search_from(
    file: &dyn File,
    generation: &Generation,
    from: Lsn,
    see: impl FnMut(Landmark),
) -> std::io::Result<Option<Lsn>> {
    search_range(file, generation, from..Lsn::MAX, see)
}

/// Like [`search_from`], but only at positions in `lsns`. A header or footer that begins in the
/// range is examined even if it ends beyond it.
pub(crate) fn search_range(
    file: &dyn File,
    generation: &Generation,
    lsns: Range<Lsn>,
    mut see: impl FnMut(Landmark),
) -> std::io::Result<Option<Lsn>> {
    let identity = generation.identity();
    let mut window = Window::new(file, file.len()?);
    let mut last = None;
    let mut position = lsns.start.since(generation.first_lsn);
    while position <= generation.capacity && generation.first_lsn.plus(position) < lsns.end {
        let bytes = window.get(DATA_START + position, WINDOW)?;
        if bytes.len() < BLOCK_HEADER {
            break;
        }
        // A header that straddles the end of this chunk is examined with the next chunk.
        const WHOLE: usize = WINDOW - FOOTER_HEADER;
        let seen = match bytes.len() {
            WINDOW => WHOLE - WHOLE % generation.block_align as usize,
            last => last,
        };
        let used = trim_zeros(bytes).len();
        if used > 0 {
            let lsn = generation.first_lsn.plus(position);
            last = Some(lsn.plus(used as u64));
            let first = align_up(position, u64::from(generation.block_align)) - position;
            search_chunk(
                bytes,
                in_memory(first),
                at_most(seen, lsns.end.since(lsn)),
                generation,
                &identity,
                lsn,
                &mut see,
            );
        }
        position += seen as u64;
    }
    Ok(last)
}

/// Searches the offsets `first..end` of one chunk, which begins at `lsn`.
fn search_chunk(
    bytes: &[u8],
    first: usize,
    end: usize,
    generation: &Generation,
    identity: &Identity,
    lsn: Lsn,
    see: &mut impl FnMut(Landmark),
) {
    for at in (first..end).step_by(generation.block_align as usize) {
        let here = lsn.plus(at as u64);
        let (_, rest) = bytes.split_at(at);
        if let Some(b) = rest.first_chunk::<BLOCK_HEADER>()
            && let Ok(header) = BlockHeader::decode(b, identity, here)
        {
            see(Landmark::Block(header));
        } else if let Some(b) = rest.first_chunk::<FOOTER_HEADER>()
            && Footer::decode(b, identity, generation.id, here).is_ok()
        {
            see(Landmark::Footer(here));
        }
    }
}

/// The valid record headers at any position in `bytes`, which begin at `lsn`, with their LSNs.
fn records_in<'a>(
    bytes: &'a [u8],
    identity: &'a Identity,
    lsn: Lsn,
) -> impl Iterator<Item = (Lsn, RecordHeader)> + 'a {
    let mut at = 0usize;
    std::iter::from_fn(move || {
        while at + PLAIN_HEADER <= bytes.len() {
            let here = lsn.plus(at as u64);
            let record = RecordHeader::decode(bytes.split_at(at).1, identity, here);
            let step = record.as_ref().map_or(RECORD_ALIGN as u64, RecordHeader::padded_len);
            at += in_memory(step);
            if let Ok(record) = record {
                return Some((here, record));
            }
        }
        None
    })
}

/// The LSN after the last record in `bytes` that has a valid header, or after the last piece table
/// of a compressed block. It shows how far the file was written since it was last recycled, even
/// without a valid block header.
pub(crate) fn records_end(bytes: &[u8], identity: &Identity, lsn: Lsn) -> Option<Lsn> {
    let last = records_in(bytes, identity, lsn).last().map(|(lsn, record)| lsn.plus(record.padded_len()));
    last.max(compressed::last_table(bytes, identity, lsn))
}

/// The streams of the labelled records in `bytes`, including compressed records.
pub(crate) fn find_streams(bytes: &[u8], identity: &Identity, lsn: Lsn) -> Vec<StreamRange> {
    let mut found: std::collections::BTreeMap<u64, StreamRange> = std::collections::BTreeMap::new();
    let mut add = |bytes: &[u8], lsn| {
        for one in records_in(bytes, identity, lsn).filter_map(|(_, record)| StreamRange::of(record.label?)) {
            let range = found.entry(one.stream).or_insert(one);
            range.first = range.first.min(one.first);
            range.last = range.last.max(one.last);
        }
    };
    add(bytes, lsn);
    compressed::decompressed_in(bytes, identity, lsn).for_each(|(lsn, records)| add(&records, lsn));
    found.into_values().collect()
}
