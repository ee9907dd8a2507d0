//! The record types that readers get: [`Record`], [`StoredRecord`] and [`RecordHead`].

use std::num::NonZeroU16;

use bytes::Bytes;

use crate::format::crc32;
use crate::format::record::{DATE, RecordHeader, record_len};
use crate::lsn::{Label, Lsn};

/// One record of the log, verified.
#[derive(Clone, Debug)]
pub struct Record {
    pub(super) lsn: Lsn,
    pub(super) label: Option<Label>,
    pub(super) payload: Bytes,
    pub(super) stored_len: u32,
}

impl Record {
    /// The record's LSN.
    #[must_use]
    pub fn lsn(&self) -> Lsn {
        self.lsn
    }

    /// The record's label, if it was written with one.
    #[must_use]
    pub fn label(&self) -> Option<Label> {
        self.label
    }

    /// The payload.
    #[must_use]
    pub fn payload(&self) -> &[u8] {
        &self.payload
    }

    /// The payload without a copy. In a mapped log the bytes are part of the mapping and keep it
    /// alive, unless a codec decoded them.
    #[must_use]
    pub fn into_bytes(self) -> Bytes {
        self.payload
    }

    /// Bytes that the log stores for the payload: its length, unless a codec encoded it.
    #[must_use]
    pub fn stored_len(&self) -> u32 {
        self.stored_len
    }
}

/// One record of the log as stored: verified, but not decoded.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct StoredRecord {
    pub(crate) lsn: Lsn,
    pub(crate) label: Option<Label>,
    pub(crate) codec: Option<NonZeroU16>,
    pub(crate) bytes: Bytes,
    /// The original write time of a relocated record: see [`DATE`].
    pub(crate) date: Option<u32>,
}

/// The codec id of a tombstone: a record that stands for one which was unreadable when its segment
/// was freed. A reader that does not know tombstones lacks this codec, and so fails on it too.
pub(crate) const TOMBSTONE: NonZeroU16 = NonZeroU16::MIN.saturating_add(254);

/// The start of a tombstone's payload. The codec id alone does not identify a tombstone: it is
/// reserved, but nothing has kept an application's codec from using it.
const TOMBSTONE_MAGIC: &[u8] = b"SWTB";

impl StoredRecord {
    /// A tombstone for the record that was at `lsn`. The layer above defines `body`.
    pub(crate) fn tombstone(lsn: Lsn, body: &[u8]) -> Self {
        let bytes = [TOMBSTONE_MAGIC, body].concat().into();
        StoredRecord { lsn, label: None, codec: Some(TOMBSTONE), bytes, date: None }
    }

    /// The payload after the magic bytes, if this record is a tombstone (see [`TOMBSTONE`]).
    pub(crate) fn tombstone_body(&self) -> Option<&[u8]> {
        self.bytes.strip_prefix(TOMBSTONE_MAGIC).filter(|_| self.codec == Some(TOMBSTONE))
    }

    /// Builds a record from its header and stored payload.
    pub(crate) fn new(lsn: Lsn, header: &RecordHeader, mut bytes: Bytes) -> Self {
        let date = if header.dated { take_date(&mut bytes) } else { None };
        StoredRecord { lsn, label: header.label, codec: header.codec, bytes, date }
    }

    /// The distance from this record's LSN to that of the next record in its block.
    pub(super) fn len_in_log(&self) -> u64 {
        let date = if self.date.is_some() { DATE } else { 0 };
        record_len((self.bytes.len() + date) as u64, self.label.is_some())
    }

    /// The record's label, if it was written with one.
    #[must_use]
    pub fn label(&self) -> Option<Label> {
        self.label
    }

    /// The codec that encoded the payload; `None` if it is stored unchanged.
    #[must_use]
    pub fn codec(&self) -> Option<NonZeroU16> {
        self.codec
    }

    /// The payload as stored.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

#[inline(always)]
pub(super) fn is_intact(payload: &[u8], header: &RecordHeader) -> bool {
    crc32(payload) == header.payload_crc
}

/// Removes the trailing timestamp from a relocated record's payload and returns it.
#[cold]
fn take_date(bytes: &mut Bytes) -> Option<u32> {
    let date = bytes.split_off(bytes.len().checked_sub(DATE)?);
    Some(u32::from_le_bytes(*date.first_chunk()?))
}

/// A record's header, without the payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordHead {
    /// The record's LSN.
    pub lsn: Lsn,
    /// The record's label, if it was written with one.
    pub label: Option<Label>,
    /// The codec that encoded the payload, if any.
    pub codec: Option<NonZeroU16>,
    /// The length of the stored payload in bytes.
    pub payload_len: u32,
}

impl RecordHead {
    pub(super) fn of(lsn: Lsn, h: &RecordHeader) -> Self {
        RecordHead { lsn, label: h.label, codec: h.codec, payload_len: h.payload_len }
    }
}
