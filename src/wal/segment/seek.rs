//! Positions an iterator within a segment, at a cost that does not depend on the position.
//!
//! The checksums of block headers and record headers are masked with their LSNs, so either can be
//! recognized without reading what precedes it. Both searches go backwards from the wanted LSN.

use std::ops::Range;

use super::Segment;
use super::block_lookup::Located;
use super::shrunk_file::read_header;
use crate::error::Result;
use crate::format::record::{LABELLED_HEADER, RecordHeader};
use crate::lsn::Lsn;
use crate::util::size_conversions::in_memory;

/// Records begin at multiples of this, counted from their block.
const RECORD_ALIGN: u64 = 8;

/// How far a search for a record header goes back. Beyond that, it is cheaper to follow the
/// headers of such large records from the start of the block.
const MAX_LOOK_BACK: u64 = 16 << 10;

impl Segment {
    /// Whether `lsn` is one of the unused LSNs between this segment's predecessor and this segment.
    /// Returns `false` if the header, which records the predecessor's end, cannot be read.
    pub(crate) fn follows_directly(&self, lsn: Lsn) -> bool {
        let Ok(header) = read_header(self) else { return false };
        header.predecessor.is_some_and(|before| (before.end..self.first_lsn()).contains(&lsn))
    }

    /// The start of the block that contains `lsn`, or of the corrupt range that does.
    pub(crate) fn seek_block(&self, lsn: Lsn) -> Result<Lsn> {
        Ok(match self.locate(lsn)? {
            Located::Block(header) => header.lsn,
            Located::Unknown(start) => start,
        })
    }

    /// The start of a record at or shortly before `lsn`, among the `records` of one block.
    pub(crate) fn seek_record(&self, lsn: Lsn, records: &Range<Lsn>) -> Result<Lsn> {
        debug_assert!(records.contains(&lsn));
        if let Some(piece) = self.piece_start(lsn)? {
            return Ok(piece);
        }
        let offset = lsn.since(records.start) / RECORD_ALIGN * RECORD_ALIGN;
        let look_back = offset.min(MAX_LOOK_BACK);
        let earliest = records.start.plus(offset - look_back);
        let len = (look_back + LABELLED_HEADER as u64).min(records.end.since(earliest));
        let bytes = self.fetch(earliest, in_memory(len))?;
        for step in (0..=look_back / RECORD_ALIGN).rev() {
            let at = step * RECORD_ALIGN;
            let header = bytes.get(in_memory(at)..).unwrap_or_default();
            if RecordHeader::decode(header, &self.identity, earliest.plus(at)).is_ok() {
                return Ok(earliest.plus(at));
            }
        }
        Ok(records.start)
    }
}
