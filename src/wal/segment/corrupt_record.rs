//! Examines a record that cannot be read, to find the parts of it that survive.

use super::block_lookup::Located;
use super::{Segment, SegmentReader, StoredRecord};
use crate::error::{Corruption, CorruptionReason};
use crate::format::record::{DATE, LABELLED_HEADER, RECORD_ALIGN, RecordHeader};
use crate::io::{File as _, read_full_at};
use crate::lsn::{Label, Lsn, StreamRange};
use crate::util::size_conversions::in_memory;

/// The size of the reads that test a segment file for I/O errors.
const CHUNK: usize = 1 << 20;

/// The surviving part of a labelled record.
#[derive(Debug)]
pub(crate) enum Remains {
    /// The whole record: the read succeeded this time, or one flipped bit in the header was
    /// corrected.
    Intact(StoredRecord),
    /// The header. For a record that stores its original write time, also that time as it was
    /// found, which may be corrupt.
    Header(RecordHeader, u32),
    /// Only the record's position is known.
    Nothing,
}

impl SegmentReader {
    /// Examines the record at `lsn`, which should have a label that `is_expected` accepts.
    pub(crate) fn remains(&self, lsn: Lsn, is_expected: impl Fn(Option<Label>) -> bool) -> Remains {
        let segment = &self.segment;
        let Some(header) = segment.corrected_header(lsn).filter(|header| is_expected(header.label)) else {
            return Remains::Nothing;
        };
        if let Ok(record) = segment.read_payload(lsn, self.limit, &header) {
            return Remains::Intact(record);
        }
        let end = lsn.plus(LABELLED_HEADER as u64 + u64::from(header.payload_len));
        let date = || {
            let bytes = segment.fetch_from_file(segment.offset(end) - DATE as u64, DATE).ok()?;
            Some(u32::from_le_bytes(*bytes.first_chunk()?))
        };
        Remains::Header(header, header.dated.then(date).flatten().unwrap_or(0))
    }

    /// Up to `max` bytes from the start of the payload of the labelled record at `lsn`, whatever
    /// its checksum. `None` if the header is lost or the payload is encoded.
    pub(crate) fn unverified_payload(&self, lsn: Lsn, max: usize) -> Option<bytes::Bytes> {
        let segment = &self.segment;
        let header = segment.corrected_header(lsn).filter(|header| header.codec.is_none())?;
        let start = segment.offset(lsn.plus(LABELLED_HEADER as u64));
        segment.fetch_from_file(start, max.min(header.payload_len as usize)).ok()
    }

    /// An upper bound on the payload length of a labelled record whose header is lost, given that
    /// it ends at or before `next`. If the following header or the end of the block is intact, the
    /// bound exceeds the length only by the record's padding.
    pub(crate) fn max_payload_len(&self, lsn: Lsn, next: Lsn) -> u64 {
        let segment = &self.segment;
        let start = lsn.plus(LABELLED_HEADER as u64);
        let end = match segment.locate_block(lsn) {
            Ok(Located::Block(block)) => next.min(block.records_end()),
            Ok(Located::Unknown(_)) | Err(_) => next.min(self.limit),
        };
        let len = end.distance_from(start).unwrap_or(0);
        let bytes = segment.fetch_from_file(segment.offset(start), in_memory(len)).unwrap_or_default();
        let is_header = |at: &u64| {
            let bytes = bytes.get(in_memory(*at)..).unwrap_or_default();
            RecordHeader::decode(bytes, &segment.identity, start.plus(*at)).is_ok()
        };
        (0..len).step_by(RECORD_ALIGN).find(is_header).unwrap_or(len)
    }

    /// Whether the start of the segment's file can be read. If so, a failed read elsewhere in the
    /// file is a local defect rather than an outage of the disk.
    pub(crate) fn is_reachable(&self) -> bool {
        self.segment.file.read_at(&mut [0; 8], 0).is_ok_and(|read| read > 0)
    }

    /// Whether reading the segment's blocks meets an I/O error. The failure of a single record does
    /// not tell, because a lookup that skips an unreadable page reports corruption.
    pub(crate) fn has_io_errors(&self) -> bool {
        let mut chunk = vec![0; CHUNK];
        let end = self.used_bytes();
        (0..end).step_by(CHUNK).any(|offset| {
            chunk.truncate(in_memory(end - offset));
            read_full_at(&*self.segment.file, &mut chunk, offset).is_err()
        })
    }

    /// The error that reading the tombstone at `lsn` returns. A tombstone stands for a record that
    /// was unreadable when its segment was freed.
    pub(crate) fn tombstone_error(&self, lsn: Lsn, label: Label) -> Corruption {
        self.segment.tombstone_error(lsn, Some(label))
    }
}

impl Segment {
    /// The labelled header at `lsn`, even if one of its bits is flipped. At the length of a header,
    /// two valid CRC-32 codewords differ in at least five bits, so up to three flipped bits are
    /// never corrected wrongly. The caller also compares the label.
    fn corrected_header(&self, lsn: Lsn) -> Option<RecordHeader> {
        let bytes = self.fetch_from_file(self.offset(lsn), LABELLED_HEADER).ok()?;
        let found: [u8; LABELLED_HEADER] = *bytes.first_chunk()?;
        let decode = |bytes: &[u8]| RecordHeader::decode(bytes, &self.identity, lsn).ok();
        let with_flipped = |bit: usize| {
            let mut bytes = found;
            *bytes.get_mut(bit / 8)? ^= 1 << (bit % 8);
            decode(&bytes)
        };
        decode(&found).or_else(|| (0..8 * LABELLED_HEADER).find_map(with_flipped))
    }

    #[cold]
    pub(super) fn tombstone_error(&self, lsn: Lsn, label: Option<Label>) -> Corruption {
        let hit = label.and_then(StreamRange::of).into_iter().collect();
        self.damage(lsn, lsn, CorruptionReason::Tombstone).hitting(hit)
    }
}
