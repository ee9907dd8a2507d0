//! Compresses the records of a block, and assembles the compressed block.

use byteorder::{ByteOrder as _, LittleEndian as LE};
use lz4_flex::block::{CompressTable, compress_into_with_table, get_maximum_output_size};

use super::{ENTRY, Head, LZ4, MAGIC, PLAIN, TABLE, after_header, end_of_table};
use crate::format::block::BLOCK_HEADER;
use crate::format::record::{PLAIN_HEADER, RecordHeader, SplitRecord, split_record};
use crate::format::{Identity, align_up, crc32};
use crate::lsn::Lsn;
use crate::util::size_conversions::{in_header, in_memory};
use crate::util::zeros;

/// The soft size limit of a piece, the unit that is compressed independently. Above it, a piece
/// ends where the records' stream id changes, because streams are often read separately.
const PIECE_SOFT_LIMIT: usize = 6 << 10;

/// The hard size limit. Larger pieces compress better, but make reading a single record slower.
const PIECE_HARD_LIMIT: usize = 12 << 10;

/// Compresses records into pieces, reusing its buffers.
#[derive(Default)]
pub(crate) struct Compressor {
    table: CompressTable,
    columns: Vec<u8>,
    /// The table entry of each piece.
    entries: Vec<u8>,
    /// The compressed pieces, back to back. Only the first `len` bytes are in use.
    pieces: Vec<u8>,
    len: usize,
}

impl std::fmt::Debug for Compressor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Compressor").finish_non_exhaustive()
    }
}

impl Compressor {
    /// The size of the retained buffers, in bytes.
    #[must_use]
    pub(crate) fn capacity(&self) -> usize {
        self.columns.capacity() + self.pieces.capacity()
    }

    /// Compresses whole records, the first of which is at `lsn`. Returns `None` if a record header
    /// is invalid.
    pub(crate) fn compress(&mut self, mut records: &[u8], lsn: Lsn, identity: &Identity) -> Option<()> {
        // Decompression recomputes header checksums, which would hide an already corrupt header.
        // Leave such a block uncompressed, so that the corruption is detected.
        let mut rest = records;
        let mut here = lsn;
        while let Some(SplitRecord { after: next, .. }) = split_record(rest) {
            RecordHeader::decode(rest, identity, here).ok()?;
            here = here.plus((rest.len() - next.len()) as u64);
            rest = next;
        }
        self.entries.clear();
        self.len = 0;
        while let Some((piece, rest)) = split_piece(records) {
            to_columns(piece, &mut self.columns)?;
            let most = self.len + get_maximum_output_size(self.columns.len());
            if self.pieces.len() < most {
                zeros::resize(&mut self.pieces, most);
            }
            let (_, place) = self.pieces.split_at_mut(self.len);
            let mut method = LZ4;
            let mut stored = compress_into_with_table(&self.columns, place, &mut self.table).ok()?;
            if stored >= self.columns.len() {
                method = PLAIN;
                stored = self.columns.len();
                place.get_mut(..stored)?.copy_from_slice(&self.columns);
            }
            for field in [in_header(piece.len()) | method, in_header(stored), crc32(place.split_at(stored).0)]
            {
                self.entries.extend_from_slice(&field.to_le_bytes());
            }
            self.len += stored;
            records = rest;
        }
        records.is_empty().then_some(())
    }
}

/// Assembles a block from compressed pieces, reusing its buffer.
#[derive(Debug, Default)]
pub(crate) struct CompressedBlockBuilder {
    block: Vec<u8>,
}

impl CompressedBlockBuilder {
    /// The size of the retained buffers, in bytes.
    #[must_use]
    pub(crate) fn capacity(&self) -> usize {
        self.block.capacity()
    }

    /// Builds the compressed form of the data block at `lsn` from the output of `records`, in
    /// order, padded to a multiple of `align`. Returns `None` if compression would save less than a
    /// sixteenth of the block's size.
    pub(crate) fn build(
        &mut self,
        block: &[u8],
        lsn: Lsn,
        records: &[&Compressor],
        identity: &Identity,
        align: u32,
    ) -> Option<&[u8]> {
        let header = block.first_chunk::<BLOCK_HEADER>()?;
        let entries = records.iter().map(|part| part.entries.len()).sum::<usize>();
        let pieces = records.iter().map(|part| part.len).sum::<usize>();
        let at = end_of_table(BLOCK_HEADER + TABLE + entries + pieces);
        let padded = in_memory(align_up(at as u64, align.into()));
        if padded > block.len() - block.len() / 16 {
            return None;
        }
        let output = &mut self.block;
        output.clear();
        output.extend_from_slice(header);
        output.extend_from_slice(&[0; TABLE]);
        records.iter().for_each(|part| output.extend_from_slice(&part.entries));
        let mut head = [0; TABLE];
        LE::write_u32(&mut head[4..8], in_header(entries / ENTRY));
        LE::write_u32(&mut head[8..12], crc32(output.get(BLOCK_HEADER + TABLE..)?));
        LE::write_u32(&mut head[12..16], MAGIC);
        let sum = crc32(&head[4..]);
        let masked_at = |lsn: Lsn| {
            let mut masked = head;
            LE::write_u32(&mut masked[..4], sum ^ identity.mask(lsn));
            masked
        };
        output.get_mut(BLOCK_HEADER..BLOCK_HEADER + TABLE)?.copy_from_slice(&masked_at(after_header(lsn)));
        for part in records {
            output.extend_from_slice(part.pieces.get(..part.len)?);
        }
        output.resize(at - TABLE, 0);
        output.extend_from_slice(&masked_at(lsn.plus((at - TABLE) as u64)));
        output.resize(padded, 0);
        Some(output)
    }
}

/// Splits `records` at a piece boundary into two parts of about equal size.
#[must_use]
pub(crate) fn halves(records: &[u8]) -> (&[u8], &[u8]) {
    let mut rest = records;
    while rest.len() > records.len() / 2
        && let Some((_, after)) = split_piece(rest)
    {
        rest = after;
    }
    records.split_at(records.len() - rest.len())
}

/// Splits off the first piece, within the two size limits. An oversized record is a piece by
/// itself.
fn split_piece(records: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut len = 0;
    let mut rest = records;
    let mut last = None;
    while let Some(SplitRecord { header, after, .. }) = split_record(rest) {
        let with = records.len() - after.len();
        let stream = header.get(16..24);
        if len > 0 && (with > PIECE_HARD_LIMIT || len >= PIECE_SOFT_LIMIT && stream != last) {
            break;
        }
        len = with;
        rest = after;
        last = stream;
    }
    records.split_at_checked(len).filter(|(piece, _)| !piece.is_empty())
}

/// Rearranges records into columns (headers, checksums, payloads), which compress better.
fn to_columns(records: &[u8], out: &mut Vec<u8>) -> Option<()> {
    out.clear();
    let mut rest = records;
    let mut expected = Head::default();
    while let Some(SplitRecord { header, after, .. }) = split_record(rest) {
        let head = Head::of(header, &expected)?;
        head.encode(&expected, out);
        rest = after;
        expected = head.next();
    }
    let is_whole = rest.is_empty();
    rest = records;
    while let Some(SplitRecord { header, after, .. }) = split_record(rest) {
        out.extend_from_slice(&header.first_chunk::<PLAIN_HEADER>()?[8..12]);
        rest = after;
    }
    rest = records;
    while let Some(SplitRecord { payload, after, .. }) = split_record(rest) {
        out.extend_from_slice(payload);
        rest = after;
    }
    is_whole.then_some(())
}
