//! The body of a tombstone: everything that is known about an entry whose record was unreadable
//! when its segment was freed. The tombstone's label has the group, index, term and kind.
//!
//! ```text
//!  0  u8   version = 1
//!  1  u8   flags: 1 the original's header survived, 2 it was dated, 4 its segment is quarantined
//!  2  u16  codec                           } from the original's header. Without flag 1, the
//!  4  u32  length of the stored payload    } length is an upper bound, and the others and the
//!  8  u32  checksum of the stored payload  } kind in the label are 0
//! 12  u32  with flag 2: the date that ended the stored payload, unverified
//! 16  u64  the original's segment
//! 24  u64  the original's LSN
//! ```

use std::num::NonZeroU16;

use crate::format::record::RecordHeader;
use crate::groups::types::error::ContentProblem;
use crate::groups::types::primitives::{Cursor, Put};
use crate::{Lsn, SegmentId};

const VERSION: u8 = 1;

const HAS_HEADER: u8 = 1;
const DATED: u8 = 2;
const QUARANTINED: u8 = 4;

/// A tombstone in the log, and the index of the entry that it stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) struct TombstoneRecord {
    pub(in crate::groups) index: u64,
    pub(in crate::groups) lsn: Lsn,
    pub(in crate::groups) body: Tombstone,
}

/// The placeholder for an entry whose record (the original) was unreadable when its segment was
/// freed. It keeps what is known about that record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) struct Tombstone {
    flags: u8,
    codec: u16,
    len: u32,
    checksum: u32,
    date: u32,
    segment: SegmentId,
    lsn: Lsn,
}

impl Tombstone {
    /// The tombstone for a record whose header survives.
    pub(in crate::groups) fn with_header(
        segment: SegmentId,
        lsn: Lsn,
        header: &RecordHeader,
        date: u32,
    ) -> Self {
        let flags = HAS_HEADER | if header.dated { DATED } else { 0 };
        let codec = header.codec.map_or(0, NonZeroU16::get);
        Tombstone { flags, codec, len: header.payload_len, checksum: header.payload_crc, date, segment, lsn }
    }

    /// The tombstone for a record whose header is lost, and whose stored payload had at most
    /// `max_len` bytes.
    pub(in crate::groups) fn without_header(segment: SegmentId, lsn: Lsn, max_len: u64) -> Self {
        let len = u32::try_from(max_len).unwrap_or(u32::MAX);
        Tombstone { flags: 0, codec: 0, len, checksum: 0, date: 0, segment, lsn }
    }

    /// Records that the segment file with the unreadable original record is quarantined: kept after
    /// its segment is freed.
    pub(in crate::groups) fn quarantined(self) -> Self {
        Tombstone { flags: self.flags | QUARANTINED, ..self }
    }

    /// The append time that was stored in the original record, unverified, if it had one.
    pub(in crate::groups) fn date(&self) -> Option<u32> {
        (self.flags & DATED != 0).then_some(self.date)
    }

    /// The segment and LSN of the unreadable original record, if its segment file is kept in
    /// quarantine.
    pub(in crate::groups) fn original(&self) -> Option<(SegmentId, Lsn)> {
        (self.flags & QUARANTINED != 0).then_some((self.segment, self.lsn))
    }

    /// Rebuilds the header of the unreadable record from `label`, and returns it with the append
    /// time. If the header was lost, returns `Err` with an upper bound of the payload's length.
    pub(in crate::groups) fn header(&self, label: Option<crate::Label>) -> Result<(RecordHeader, u32), u64> {
        let codec = NonZeroU16::new(self.codec);
        let dated = self.flags & DATED != 0;
        let header = RecordHeader { label, codec, dated, payload_len: self.len, payload_crc: self.checksum };
        if self.flags & HAS_HEADER == 0 { Err(self.len.into()) } else { Ok((header, self.date)) }
    }

    pub(in crate::groups) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION, self.flags];
        out.put_u16(self.codec);
        [self.len, self.checksum, self.date].into_iter().for_each(|number| out.put_u32(number));
        out.put_u64(self.segment.get());
        out.put_u64(self.lsn.get());
        out
    }

    pub(in crate::groups) fn decode(body: &[u8]) -> Result<Self, ContentProblem> {
        let mut cursor = Cursor::new(body);
        let version = cursor.u8()?;
        if version != VERSION {
            return Err(ContentProblem::UnknownVersion(version.into()));
        }
        let flags = cursor.u8()?;
        let codec = cursor.u16()?;
        if flags & !(HAS_HEADER | DATED | QUARANTINED) != 0 {
            return Err(ContentProblem::Field("flags"));
        }
        let len = cursor.u32()?;
        let checksum = cursor.u32()?;
        let date = cursor.u32()?;
        let segment = SegmentId::new(cursor.u64()?);
        let lsn = Lsn::new(cursor.u64()?);
        cursor.finish()?;
        Ok(Tombstone { flags, codec, len, checksum, date, segment, lsn })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_newer_version_is_refused_as_newer() {
        assert_eq!(Tombstone::decode(&[2]), Err(ContentProblem::UnknownVersion(2)));
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn any_bytes_round_trip_or_are_refused(flags in 0u8..16, rest in proptest::collection::vec(any::<u8>(), 28..33)) {
            let body = [&[VERSION, flags][..], &rest].concat();
            let expected = (flags < 8 && body.len() == 32).then_some(&body);
            prop_assert_eq!(Tombstone::decode(&body).ok().map(|found| found.encode()), expected.cloned());
        }
    }
}
