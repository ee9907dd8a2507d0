//! The format of compressed blocks: the body of a data block whose records were compressed
//! together.
//!
//! ```text
//! table, after the block's header
//!  0  u32 checksum of 4..16, masked with its own LSN
//!  4  u32 number of pieces
//!  8  u32 checksum of what follows
//! 12  u32 magic "SWPK"
//! 16  for each piece: u32 length of its records, and its method | u32 length of it as stored | u32 checksum of that
//!     the pieces; at the next multiple of 8 the first 16 bytes again; then zeros up to the next multiple of the block align
//!
//! a piece, after decompression (method: LZ4 or none)
//!     for each record: flags u8 | the fields of its header that are not as expected, see [`Head`]
//!     for each record: u32 checksum of its payload
//!     the payloads
//! ```
//!
//! **Invariants.** Records keep their uncompressed LSNs, lengths and checksums: the block covers
//! the same LSN range, but fewer bytes are written. A piece holds whole records and can be read on
//! its own. Decompression restores the record headers, so readers verify these records like any
//! others. A table cannot be mistaken for a record, because its magic number has a letter where a
//! record has its form byte. The table's head is repeated after the pieces, so that one bad sector
//! cannot hide that the block was written.

mod compressor;

use byteorder::{ByteOrder as _, LittleEndian as LE};
use lz4_flex::block::decompress_into;

pub(crate) use compressor::{CompressedBlockBuilder, Compressor, halves};

use super::block::BLOCK_HEADER;
use super::record::{
    LABELLED_HEADER, PLAIN_HEADER, RECORD_ALIGN, SplitRecord, is_labelled, record_len, split_record,
};
use super::{Identity, align_up, crc32};
use crate::lsn::Lsn;
use crate::util::size_conversions::in_memory;

/// The size in bytes of the head of a compressed block's table: the fixed fields before the
/// entries.
pub(crate) const TABLE: usize = 16;

/// The size of a table entry, one per piece.
const ENTRY: usize = 12;

const MAGIC: u32 = u32::from_le_bytes(*b"SWPK");

/// Compression methods. Record lengths are multiples of 8, so the method is stored in their low
/// three bits.
const LZ4: u32 = 0;
const PLAIN: u32 = 1;
const METHODS: u32 = 7;

/// An independently compressed run of records within a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Piece {
    /// The LSN of the piece's first record.
    pub(crate) lsn: Lsn,
    /// Size in bytes of the piece's records, uncompressed.
    pub(crate) len: u32,
    /// The piece's offset within the stored block.
    pub(crate) at: usize,
    /// The piece's size in bytes as stored in the block.
    pub(crate) stored: usize,
    method: u32,
    crc: u32,
}

/// The verified head of a compressed block's table of pieces.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TableHead {
    /// The size in bytes of the entries that follow the head.
    pub(crate) entries: usize,
    crc: u32,
}

impl TableHead {
    /// Decodes the bytes after the header of the block at `block`; `None` if they are not a table.
    #[must_use]
    pub(crate) fn decode(bytes: &[u8], identity: &Identity, block: Lsn) -> Option<TableHead> {
        Self::decode_at(bytes, identity, after_header(block))
    }

    /// Decodes the beginning of a table, or the copy at its end, which lies at `lsn`.
    fn decode_at(bytes: &[u8], identity: &Identity, lsn: Lsn) -> Option<TableHead> {
        let b = bytes.first_chunk::<TABLE>()?;
        let is_one =
            LE::read_u32(&b[12..16]) == MAGIC && LE::read_u32(&b[..4]) == crc32(&b[4..]) ^ identity.mask(lsn);
        let entries = (LE::read_u32(&b[4..8]) as usize).saturating_mul(ENTRY);
        is_one.then(|| TableHead { entries, crc: LE::read_u32(&b[8..12]) })
    }

    /// Decodes the pieces of the block at `block` from the table entries at the start of `entries`.
    /// Returns `None` if the entries fail their checksum, or if their lengths do not add up to
    /// `body_len`. Pass no `body_len` if the block's header is corrupt.
    #[must_use]
    pub(crate) fn pieces(&self, entries: &[u8], block: Lsn, body_len: Option<u32>) -> Option<Vec<Piece>> {
        let entries = entries.get(..self.entries).filter(|entries| crc32(entries) == self.crc)?;
        let mut lsn = after_header(block);
        let mut at = BLOCK_HEADER + TABLE + self.entries;
        let pieces: Vec<Piece> = entries
            .as_chunks::<ENTRY>()
            .0
            .iter()
            .map(|b| {
                let len = LE::read_u32(&b[..4]);
                let stored = LE::read_u32(&b[4..8]) as usize;
                let method = len & METHODS;
                let len = len & !METHODS;
                let piece = Piece { lsn, len, at, stored, method, crc: LE::read_u32(&b[8..12]) };
                lsn = lsn.plus(len.into());
                at = at.saturating_add(stored);
                piece
            })
            .collect();
        body_len.is_none_or(|len| lsn == after_header(block).plus(len.into())).then_some(pieces)
    }
}

fn after_header(block: Lsn) -> Lsn {
    block.plus(BLOCK_HEADER as u64)
}

/// The pieces of a block: `None` if it is not compressed, and `Some(None)` if its table is corrupt.
#[must_use]
pub(crate) fn pieces(
    block: &[u8],
    identity: &Identity,
    lsn: Lsn,
    body_len: u32,
) -> Option<Option<Vec<Piece>>> {
    let table = block.get(BLOCK_HEADER..)?;
    let head = TableHead::decode(table, identity, lsn)?;
    Some(table.get(TABLE..).and_then(|entries| head.pieces(entries, lsn, Some(body_len))))
}

/// Searches `bytes`, which begin at `lsn`, for intact pieces, even amid corruption. Yields the
/// first LSN and the decompressed records of each.
pub(crate) fn decompressed_in<'a>(
    bytes: &'a [u8],
    identity: &'a Identity,
    lsn: Lsn,
) -> impl Iterator<Item = (Lsn, Vec<u8>)> + 'a {
    let tables = (BLOCK_HEADER..bytes.len()).step_by(RECORD_ALIGN).filter_map(move |at| {
        let block = bytes.get(at - BLOCK_HEADER..)?;
        let here = lsn.plus((at - BLOCK_HEADER) as u64);
        let head = TableHead::decode(block.get(BLOCK_HEADER..)?, identity, here)?;
        Some((block, head.pieces(block.get(BLOCK_HEADER + TABLE..)?, here, None)?))
    });
    tables.flat_map(move |(block, pieces)| {
        pieces.into_iter().filter_map(move |piece| {
            let stored = block.get(piece.at..)?.get(..piece.stored)?;
            let mut records = piece.verifies(stored).then(|| piece.decompress(stored, identity))??;
            add_checksums(&mut records);
            Some((piece.lsn, records))
        })
    })
}

/// Searches `bytes`, which begin at `lsn`, for the last table head or trailing copy of one. Returns
/// the LSN after it.
#[must_use]
pub(crate) fn last_table(bytes: &[u8], identity: &Identity, lsn: Lsn) -> Option<Lsn> {
    let places = (0..bytes.len()).step_by(RECORD_ALIGN).rev();
    let mut ends = places.filter_map(|at| {
        let here = lsn.plus(at as u64);
        let (_, rest) = bytes.split_at(at);
        TableHead::decode_at(rest, identity, here).map(|_| here.plus(TABLE as u64))
    });
    ends.next()
}

impl Piece {
    /// The offset in the stored block after the copy of the table's head, if this is the last
    /// piece.
    #[must_use]
    pub(crate) fn end_of_table(&self) -> usize {
        end_of_table(self.at + self.stored)
    }

    /// Whether `stored` matches the piece's length and checksum.
    #[must_use]
    pub(crate) fn verifies(&self, stored: &[u8]) -> bool {
        stored.len() == self.stored && crc32(stored) == self.crc
    }

    /// The checksum of the piece as it is stored.
    pub(crate) fn crc(&self) -> u32 {
        self.crc
    }

    /// The LSN after the piece's last record.
    #[must_use]
    pub(crate) fn end(&self) -> Lsn {
        self.lsn.plus(self.len.into())
    }

    /// Decompresses the piece. Each record header's checksum field then holds only the checksum
    /// mask for its LSN; [`add_checksum`] completes it. Returns `None` if `stored` is malformed.
    #[must_use]
    pub(crate) fn decompress(&self, stored: &[u8], identity: &Identity) -> Option<Vec<u8>> {
        // The columnar form is never longer than the records. Reject a length that LZ4 could not
        // produce, before allocating for it.
        let len = self.len as usize;
        if len > stored.len().saturating_mul(MOST_PER_BYTE) {
            return None;
        }
        match self.method {
            LZ4 => {
                let mut columns = vec![0; len];
                let used = decompress_into(stored, &mut columns).ok()?;
                from_columns(columns.split_at_checked(used)?.0, len, self.lsn, identity)
            }
            PLAIN => from_columns(stored, len, self.lsn, identity),
            _ => None,
        }
    }
}

/// The offset after the copy of the table's head, given the offset at which the pieces end.
fn end_of_table(pieces: usize) -> usize {
    in_memory(align_up(pieces as u64, RECORD_ALIGN as u64)) + TABLE
}

/// Completes the header checksum of the record at the start of `record`. Decompression leaves only
/// the checksum mask in that field, because most records of a piece are decompressed only to reach
/// another one.
pub(crate) fn add_checksum(record: &mut [u8]) {
    let Some(plain) = record.first_chunk::<PLAIN_HEADER>() else { return };
    let len = if is_labelled(plain[12]) { LABELLED_HEADER } else { PLAIN_HEADER };
    let Some((mask, after)) = record.split_first_chunk_mut::<4>() else { return };
    if let Some(covered) = after.get(..len - mask.len()) {
        *mask = (u32::from_le_bytes(*mask) ^ crc32(covered)).to_le_bytes();
    }
}

/// Calls [`add_checksum`] on each record.
pub(crate) fn add_checksums(records: &mut [u8]) {
    let mut rest = records;
    while let Some(SplitRecord { header, payload, .. }) = split_record(rest) {
        let len = in_memory(align_up((header.len() + payload.len()) as u64, RECORD_ALIGN as u64));
        add_checksum(rest);
        rest = rest.split_at_mut(len).1;
    }
}

/// The most record bytes that one byte of an LZ4 block can expand to, including restored headers.
const MOST_PER_BYTE: usize = 255 * LABELLED_HEADER;

/// The fields of a record header without its checksums, delta-encoded. The expected header is the
/// previous one with the next sequence number. Only fields that differ are stored, and label fields
/// are stored as differences.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Head {
    /// Length of the payload.
    len: u32,
    /// Form, kind and codec.
    form: u32,
    /// The label's stream, sequence and extra fields. A record without a label inherits the
    /// expected values, so that nothing is stored for them.
    label: [u64; 3],
}

impl Head {
    fn of(header: &[u8], expected: &Head) -> Option<Head> {
        let plain = header.first_chunk::<PLAIN_HEADER>()?;
        let label = header.first_chunk::<LABELLED_HEADER>().map_or(expected.label, |h| {
            [LE::read_u64(&h[16..24]), LE::read_u64(&h[24..32]), LE::read_u64(&h[32..40])]
        });
        Some(Head { len: LE::read_u32(&plain[4..8]), form: LE::read_u32(&plain[12..16]), label })
    }

    fn next(self) -> Head {
        let [stream, sequence, extra] = self.label;
        Head { label: [stream, sequence.wrapping_add(1), extra], ..self }
    }

    fn encode(&self, expected: &Head, out: &mut Vec<u8>) {
        let at = out.len();
        out.push(0);
        let mut flags = 0;
        for (flag, value, expected) in [(1, self.len, expected.len), (2, self.form, expected.form)] {
            if value != expected {
                flags |= flag;
                out.extend_from_slice(&value.to_le_bytes());
            }
        }
        for (flag, (value, expected)) in [4, 8, 16].into_iter().zip(self.label.iter().zip(expected.label)) {
            if *value != expected {
                flags |= flag;
                out.extend_from_slice(&value.wrapping_sub(expected).to_le_bytes());
            }
        }
        if let Some(first) = out.get_mut(at) {
            *first = flags;
        }
    }

    fn decode(bytes: &mut &[u8], expected: &Head) -> Option<Head> {
        let [flags] = take::<1>(bytes)?;
        let mut head = *expected;
        for (flag, value) in [(1, &mut head.len), (2, &mut head.form)] {
            if flags & flag != 0 {
                *value = u32::from_le_bytes(take(bytes)?);
            }
        }
        for (flag, value) in [4, 8, 16].into_iter().zip(&mut head.label) {
            if flags & flag != 0 {
                *value = value.wrapping_add(u64::from_le_bytes(take(bytes)?));
            }
        }
        (flags < 32).then_some(head)
    }

    /// Builds the record header for a payload with checksum `crc`, and returns it with its length.
    /// The header's own checksum is left zero.
    fn header(&self, crc: [u8; 4]) -> ([u8; LABELLED_HEADER], usize) {
        let mut h = [0; LABELLED_HEADER];
        LE::write_u32(&mut h[4..8], self.len);
        h[8..12].copy_from_slice(&crc);
        LE::write_u32(&mut h[12..16], self.form);
        if !is_labelled(h[12]) {
            return (h, PLAIN_HEADER);
        }
        let [stream, sequence, extra] = self.label;
        LE::write_u64(&mut h[16..24], stream);
        LE::write_u64(&mut h[24..32], sequence);
        LE::write_u64(&mut h[32..40], extra);
        (h, LABELLED_HEADER)
    }

    fn is_labelled(&self) -> bool {
        is_labelled(self.form.to_le_bytes()[0])
    }
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (first, rest) = bytes.split_first_chunk::<N>()?;
    *bytes = rest;
    Some(*first)
}

/// The inverse of `to_columns`: restores records with a total size of `len`, the first at `lsn`.
fn from_columns(columns: &[u8], len: usize, lsn: Lsn, identity: &Identity) -> Option<Vec<u8>> {
    let mut rest = columns;
    let mut expected = Head::default();
    let mut at = 0;
    let mut heads = Vec::with_capacity(len / 256);
    while at < len {
        let head = Head::decode(&mut rest, &expected)?;
        at = at.checked_add(in_memory(record_len(head.len.into(), head.is_labelled())))?;
        heads.push(head);
        expected = head.next();
    }
    if at != len {
        return None;
    }
    let (crcs, mut payloads) = rest.split_at_checked(heads.len() * 4)?;
    let mut records = Vec::with_capacity(len);
    for (head, crc) in heads.iter().zip(crcs.as_chunks::<4>().0) {
        let (mut header, header_len) = head.header(*crc);
        LE::write_u32(&mut header[..4], identity.mask(lsn.plus(records.len() as u64)));
        let (payload, after) = payloads.split_at_checked(head.len as usize)?;
        records.extend_from_slice(header.split_at(header_len).0);
        records.extend_from_slice(payload);
        records.resize(in_memory(align_up(records.len() as u64, RECORD_ALIGN as u64)), 0);
        payloads = after;
    }
    payloads.is_empty().then_some(records)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::LogUuid;
    use crate::format::block::{BlockHeader, BlockKind};
    use crate::format::record::{RecordHeader, encode_unmasked, remask};
    use crate::lsn::Label;
    use proptest::prelude::*;
    use std::num::NonZeroU16;

    const ALIGN: u32 = 512;

    fn identity() -> Identity {
        Identity::new(LogUuid([5; 16]), 77)
    }

    /// A finished block of these records.
    fn block(records: &[(Option<Label>, u16, Vec<u8>)], lsn: Lsn) -> (Vec<u8>, usize) {
        let mut body = Vec::new();
        for (label, codec, payload) in records {
            let len = u32::try_from(payload.len()).unwrap();
            encode_unmasked(&mut body, *label, NonZeroU16::new(*codec), &[payload], len);
        }
        let count = remask(&mut body, after_header(lsn), |lsn| identity().mask(lsn));
        let header = BlockHeader {
            kind: BlockKind::Data,
            lsn,
            durable: lsn,
            body_len: u32::try_from(body.len()).unwrap(),
            records: count,
            previous: 3,
            time: 4,
        };
        let mut block = header.encode(&identity()).to_vec();
        block.extend_from_slice(&body);
        block.resize(usize::try_from(header.padded_len(ALIGN)).unwrap(), 0);
        (block, body.len())
    }

    /// Compresses a block, in one part or two.
    fn build<'a>(
        builder: &'a mut CompressedBlockBuilder,
        block: &[u8],
        len: usize,
        lsn: Lsn,
        parts: usize,
    ) -> Option<&'a [u8]> {
        let records = &block[BLOCK_HEADER..BLOCK_HEADER + len];
        let (first, second) = if parts == 1 { (records, &[][..]) } else { halves(records) };
        let mut here = after_header(lsn);
        let mut parts_done = Vec::new();
        for part in [first, second] {
            let mut compress = Compressor::default();
            // The second call reuses the buffers.
            (0..2).for_each(|_| compress.compress(part, here, &identity()).unwrap());
            here = here.plus(part.len() as u64);
            parts_done.push(compress);
        }
        builder.build(block, lsn, &parts_done.iter().collect::<Vec<_>>(), &identity(), ALIGN)
    }

    /// Decompresses the records of a block.
    fn decompressed(output: &[u8], lsn: Lsn, body_len: usize) -> Option<Vec<u8>> {
        let pieces = pieces(output, &identity(), lsn, u32::try_from(body_len).unwrap())??;
        let mut records = Vec::new();
        for piece in pieces {
            let stored = output.get(piece.at..piece.at + piece.stored)?;
            assert_eq!(piece.lsn, after_header(lsn).plus(records.len() as u64));
            records.extend(piece.verifies(stored).then(|| piece.decompress(stored, &identity()))??);
        }
        add_checksums(&mut records);
        Some(records)
    }

    fn entries(count: u64) -> Vec<(Option<Label>, u16, Vec<u8>)> {
        let label = |n| Label { kind: 0x80, stream: n / 8, sequence: 1000 + n % 8, extra: 3 };
        (0..count)
            .map(|n| (Some(label(n)), 0, format!("{{\"order\":{n},\"state\":\"paid\"}}").into()))
            .collect()
    }

    #[test]
    fn a_compressed_block_is_shorter_and_detects_bit_flips() {
        let lsn = Lsn::new(8192);
        let (plain, body_len) = block(&entries(400), lsn);
        let mut builder = CompressedBlockBuilder::default();
        let output = build(&mut builder, &plain, body_len, lsn, 2).unwrap().to_vec();
        assert!(output.len() * 4 < plain.len(), "{} of {}", output.len(), plain.len());
        assert_eq!(
            decompressed(&output, lsn, body_len).unwrap(),
            plain[BLOCK_HEADER..BLOCK_HEADER + body_len]
        );
        let pieces = pieces(&output, &identity(), lsn, u32::try_from(body_len).unwrap()).unwrap().unwrap();
        let last = pieces.last().unwrap();
        assert_eq!(last_table(&output, &identity(), lsn), Some(lsn.plus(last.end_of_table() as u64)));
        for at in BLOCK_HEADER..last.at + last.stored {
            let mut damaged = output.clone();
            damaged[at] ^= 1 << (at % 8);
            assert_eq!(decompressed(&damaged, lsn, body_len), None, "byte {at}");
        }
        assert!(
            super::pieces(&output, &identity(), lsn.plus(512), 0).is_none(),
            "it is bound to its address"
        );
    }

    /// Whatever a table's checksums are, a compressed block's table never decodes as a record
    /// header.
    #[test]
    fn no_table_is_taken_for_a_record() {
        for n in 0..=u16::MAX {
            let lsn = Lsn::new(4096);
            let mut table = [0; TABLE + ENTRY];
            LE::write_u32(&mut table[4..8], 1);
            LE::write_u16(&mut table[8..10], n);
            LE::write_u32(&mut table[12..16], MAGIC);
            let sum = crc32(&table[4..TABLE]) ^ identity().mask(lsn);
            LE::write_u32(&mut table[..4], sum);
            assert!(TableHead::decode_at(&table, &identity(), lsn).is_some());
            assert!(RecordHeader::decode(&table, &identity(), lsn).is_err());
        }
    }

    #[test]
    fn incompressible_records_stay_uncompressed() {
        let mut x = 7u64;
        let mut random = || {
            x = x.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
            x.to_be_bytes()[0]
        };
        let records: Vec<_> = (0..100).map(|_| (None, 0, (0..500).map(|_| random()).collect())).collect();
        let (plain, body_len) = block(&records, Lsn::ZERO);
        assert_eq!(build(&mut CompressedBlockBuilder::default(), &plain, body_len, Lsn::ZERO, 1), None);
    }

    fn any_record() -> impl Strategy<Value = (Option<Label>, u16, Vec<u8>)> {
        let label = (any::<u8>(), 0u64..3, any::<u64>(), 0u64..2)
            .prop_map(|(kind, stream, sequence, extra)| Label { kind, stream, sequence, extra });
        let payload = (any::<u8>(), 0usize..3000).prop_map(|(byte, len)| vec![byte; len]);
        (proptest::option::of(label), 0u16..3, payload)
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn compression_round_trips(records in proptest::collection::vec(any_record(), 1..60), at in 0u64..99) {
            let lsn = Lsn::new(at * u64::from(ALIGN));
            let (plain, body_len) = block(&records, lsn);
            let mut builder = CompressedBlockBuilder::default();
            for parts in 1..=2 {
                if let Some(output) = build(&mut builder, &plain, body_len, lsn, parts) {
                    prop_assert!(output.len() < plain.len());
                    let records = decompressed(output, lsn, body_len);
                    prop_assert_eq!(records.as_deref(), Some(&plain[BLOCK_HEADER..BLOCK_HEADER + body_len]));
                }
            }
        }

        #[test]
        fn arbitrary_pieces_do_not_panic(bytes in proptest::collection::vec(0u8..32, 0..300), len in 0u32..4000) {
            let len = len & !METHODS;
            let piece = Piece { lsn: Lsn::ZERO, len, at: 0, stored: bytes.len(), method: LZ4, crc: 0 };
            if let Some(records) = piece.decompress(&bytes, &identity()) {
                prop_assert_eq!(records.len(), len as usize);
            }
            if let Some(records) = from_columns(&bytes, len as usize, Lsn::ZERO, &identity()) {
                prop_assert_eq!(records.len(), len as usize);
            }
        }
    }
}
