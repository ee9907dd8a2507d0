//! Builds the body of a summary: the array with the position of each entry in the segment.

use crate::groups::index::{SegmentPositions, Width};
use crate::groups::types::error::{Error, Result};
use crate::wal::segment::SegmentReader;
use crate::{Lsn, SegmentId};

/// The positions that were added so far.
#[derive(Debug)]
pub(super) struct PositionArray {
    segment: SegmentId,
    first_lsn: Lsn,
    end_lsn: Lsn,
    width: Width,
    body: Vec<u8>,
}

impl PositionArray {
    pub(super) fn of(segment: &SegmentReader) -> Result<PositionArray> {
        let first_lsn = segment.first_lsn();
        let end_lsn = segment.end_lsn();
        let width =
            if u32::try_from(distance(first_lsn, end_lsn)?).is_ok() { Width::Four } else { Width::Eight };
        Ok(PositionArray { segment: segment.id(), first_lsn, end_lsn, width, body: Vec::new() })
    }

    /// Adds the positions of these records, and returns the number of the first.
    pub(super) fn extend(&mut self, records: impl Iterator<Item = Lsn>) -> Result<usize> {
        let first = self.len();
        for lsn in records {
            let distance = distance(self.first_lsn, lsn)?.to_le_bytes();
            // `distance` is little-endian, so its first four bytes hold the whole value if it fits
            // in a `u32`.
            match self.width {
                Width::Four => self.body.extend_from_slice(distance.split_at(4).0),
                Width::Eight => self.body.extend_from_slice(&distance),
            }
        }
        if u32::try_from(self.len()).is_err() {
            return Err(Error::internal("a segment has more entries than a summary can number"));
        }
        Ok(first)
    }

    fn len(&self) -> usize {
        self.body.len() / self.width.bytes()
    }

    pub(super) fn finish(self) -> SegmentPositions {
        let PositionArray { segment, first_lsn, end_lsn, width, mut body } = self;
        // After an open, the groups refer to this array until the segment has a footer.
        body.shrink_to_fit();
        SegmentPositions { segment, first_lsn, end_lsn, width, body: body.into() }
    }
}

fn distance(first_lsn: Lsn, lsn: Lsn) -> Result<u64> {
    lsn.distance_from(first_lsn).ok_or_else(|| Error::internal("an address lies below its segment"))
}
