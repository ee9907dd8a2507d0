//! Batches: records that are framed and checksummed on the caller's thread, before they have LSNs.

use std::cell::Cell;
use std::io::ErrorKind;
use std::num::NonZeroU16;
use std::path::Path;

use crate::error::{Error, Result};
use crate::format::record::{RECORD_ALIGN, encode_dated, encode_unmasked, record_len};
use crate::lsn::{BatchLsns, Label, Lsn, SegmentId};
use crate::util::prefetch::prefetch_spare;
use crate::util::size_conversions::in_memory;
use crate::wal::codec::cipher::ENCRYPT;
use crate::wal::codec::{BatchEncryptor, Encoder, free_if_large};
use crate::wal::segment::{Segment, StoredRecord};

/// The most memory that a thread keeps between two appends.
const MAX_SCRATCH: usize = 16 << 10;

/// Records that are committed atomically: after a crash, either all of them are in the log or none
/// is.
///
/// Building a batch takes no lock. A batch can be submitted by value or by reference, and by
/// reference more than once.
///
/// A batch from [`Wal::batch`](crate::Wal::batch) does not copy a record that exceeds the limits of
/// its log, and no batch aborts the process when it cannot allocate memory for one. Submitting such
/// a batch fails.
#[derive(Clone, Debug)]
pub struct Batch {
    /// Complete records, whose header checksums are not yet bound to an LSN.
    body: Vec<u8>,
    records: usize,
    /// The offset of the last record.
    last: RecordOffset,
    /// The size of the largest payload pushed.
    largest: u64,
    /// The codec of the log that the batch is for.
    encoder: Encoder,
    encryptor: BatchEncryptor,
    /// Scratch space for an encoded payload, whose length the record header needs.
    encoded: Vec<u8>,
    limits: Limits,
    /// The size in the log of the records that were not copied. If not 0, submitting fails.
    omitted: u64,
}

/// The size limits of a log, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// The maximum size of a payload before encoding.
    pub(crate) record: u64,
    /// The maximum size of a batch as stored in the log.
    pub(crate) batch: u64,
}

impl Limits {
    /// The limits of the format, which no log exceeds.
    const FORMAT: Limits = Limits { record: u32::MAX as u64, batch: u32::MAX as u64 };

    #[inline]
    fn check(self, batch: &Batch) -> Result<()> {
        if batch.largest > self.record {
            return Err(Error::RecordTooLarge { size: batch.largest, max: self.record });
        }
        if batch.size_in_log() > self.batch {
            return Err(Error::BatchTooLarge { size: batch.size_in_log(), max: self.batch });
        }
        Ok(())
    }
}

/// The position of a record within a batch, relative to its first record. See
/// [`Ticket::lsn_of`](crate::Ticket::lsn_of).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordOffset(u64);

impl RecordOffset {
    /// The distance from the batch's first record, in bytes.
    #[must_use]
    pub const fn get(self) -> u64 {
        self.0
    }

    /// The record's LSN, given the LSN of the batch's first record.
    #[must_use]
    pub const fn from_first(self, first: Lsn) -> Lsn {
        first.plus(self.0)
    }
}

/// The LSNs assigned to a batch. Its order in the log is fixed, but it is not durable yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct Placement {
    segment: Option<SegmentId>,
    segment_start: Lsn,
    lsns: BatchLsns,
    end: Lsn,
}

impl Placement {
    pub(super) fn new(segment: &Segment, lsns: BatchLsns, end: Lsn) -> Self {
        Placement { segment: Some(segment.id()), segment_start: segment.first_lsn(), lsns, end }
    }

    /// The placement of a batch without records.
    pub(super) fn empty(lsns: BatchLsns, end: Lsn) -> Self {
        Placement { segment: None, segment_start: lsns.first, lsns, end }
    }

    /// The first LSN of the batch's segment.
    pub(crate) fn segment_start(&self) -> Lsn {
        self.segment_start
    }

    /// The segment that holds the batch, or `None` if the batch has no records.
    #[must_use]
    pub(crate) fn segment(&self) -> Option<SegmentId> {
        self.segment
    }

    /// The LSN of the batch's first record.
    #[must_use]
    pub(crate) fn lsn(&self) -> Lsn {
        self.lsns.first
    }

    pub(super) fn lsns(&self) -> BatchLsns {
        self.lsns
    }

    /// The LSN of one of the batch's records.
    #[must_use]
    pub fn lsn_of(&self, record: RecordOffset) -> Lsn {
        record.from_first(self.lsns.first)
    }

    /// The LSN after the batch.
    #[must_use]
    pub(crate) fn end(&self) -> Lsn {
        self.end
    }
}

impl Default for Batch {
    fn default() -> Self {
        Batch::new()
    }
}

impl Batch {
    /// An empty batch for a log without a codec. [`Wal::batch`](crate::Wal::batch) creates one for
    /// any log.
    #[must_use]
    pub const fn new() -> Self {
        Batch::for_log(Encoder::none(), Limits::FORMAT)
    }

    /// A batch for records that a log has accepted before.
    pub(crate) const fn without_limits(encoder: Encoder) -> Self {
        Batch::for_log(encoder, Limits::FORMAT)
    }

    pub(crate) const fn for_log(encoder: Encoder, limits: Limits) -> Self {
        Batch {
            body: Vec::new(),
            records: 0,
            last: RecordOffset(0),
            largest: 0,
            encoder,
            encryptor: BatchEncryptor::new(),
            encoded: Vec::new(),
            limits,
            omitted: 0,
        }
    }

    /// Lends this empty batch the thread's spare memory, which saves an allocation for each append.
    #[inline]
    pub(crate) fn with_scratch<T>(&mut self, use_batch: impl FnOnce(&mut Batch) -> T) -> T {
        thread_local!(static SCRATCH: Cell<Vec<u8>> = const { Cell::new(Vec::new()) });
        self.body = SCRATCH.try_with(Cell::take).unwrap_or_default();
        let result = use_batch(self);
        if self.body.capacity() <= MAX_SCRATCH {
            self.body.clear();
            // A thread that is ending has no use for the memory.
            SCRATCH.try_with(|scratch| scratch.set(std::mem::take(&mut self.body))).ok();
        }
        result
    }

    /// Adds a record.
    pub fn push(&mut self, payload: impl AsRef<[u8]>) -> RecordOffset {
        self.push_plain(payload.as_ref())
    }

    fn push_plain(&mut self, payload: &[u8]) -> RecordOffset {
        self.add(None, &[payload])
    }

    /// Adds a record with a label; its payload is the concatenation of `parts`.
    pub fn push_labelled(&mut self, label: Label, parts: &[&[u8]]) -> RecordOffset {
        self.add(Some(label), parts)
    }

    /// Adds a record that repeats data which the log has already accepted, so
    /// [`Options::max_record_size`](crate::Options::max_record_size) does not apply.
    pub(crate) fn push_restated(&mut self, label: Label, parts: &[&[u8]]) -> RecordOffset {
        let largest = self.largest;
        let limit = std::mem::replace(&mut self.limits.record, Limits::FORMAT.record);
        let offset = self.push_labelled(label, parts);
        self.limits.record = limit;
        if self.largest <= u64::from(u32::MAX) {
            self.largest = largest;
        }
        offset
    }

    /// Adds a copy of an existing record under another label. The payload is copied as stored,
    /// without decoding or encoding, so its size does not depend on the log's current codec. The
    /// record was accepted before, so [`Options::max_record_size`](crate::Options::max_record_size)
    /// does not apply. `date` is the time of the original write, used if the record has no
    /// timestamp of its own.
    ///
    /// The batch must be for the log that the record comes from, or for one that has the record's
    /// codec.
    pub(crate) fn push_stored(
        &mut self,
        label: Label,
        record: &StoredRecord,
        date: Option<u32>,
    ) -> RecordOffset {
        let offset = self.begin_record();
        match record.date.or(date) {
            Some(date) => self.frame_dated(label, record.codec(), record.bytes(), date),
            None => self.frame(Some(label), record.codec(), &[record.bytes()]),
        }
        offset
    }

    /// Encodes an older record again. An encrypted log exempts it from
    /// [`Options::max_record_size`](crate::Options::max_record_size): a copy of its stored form
    /// would keep its plain text or its old key.
    pub(crate) fn push_relocated(&mut self, label: Label, payload: &[u8], date: Option<u32>) -> RecordOffset {
        let is_exempt = self.encoder.encrypts();
        let largest = self.largest;
        let offset = match date {
            Some(date) => self.push_dated(label, payload, date),
            None if is_exempt => self.push_restated(label, &[payload]),
            None => self.push_labelled(label, &[payload]),
        };
        if is_exempt {
            self.largest = largest;
        }
        offset
    }

    /// Adds a copy of an older record that was written at `date`, in seconds since the Unix epoch.
    fn push_dated(&mut self, label: Label, payload: &[u8], date: u32) -> RecordOffset {
        let offset = self.begin_record();
        let mut encoded = std::mem::take(&mut self.encoded);
        match self.encoder.encode(Some(label), &[payload], &mut self.encryptor, &mut encoded) {
            Ok(Some(codec)) => self.frame_dated(label, Some(codec), &encoded, date),
            Ok(None) => self.frame_dated(label, None, payload, date),
            Err(_) => self.omitted += record_len(payload.len() as u64, true),
        }
        self.encoded = encoded;
        self.largest = self.largest.max(payload.len() as u64);
        offset
    }

    fn frame_dated(&mut self, label: Label, codec: Option<NonZeroU16>, stored: &[u8], date: u32) {
        let date = date.to_le_bytes();
        match u32::try_from(stored.len() + date.len()) {
            Ok(len) => encode_dated(&mut self.body, label, codec, &[stored, &date], len),
            // No log can store this record. Submitting the batch reports it as too large.
            Err(_) => self.largest = u64::MAX,
        }
    }

    #[inline(always)]
    fn add(&mut self, label: Option<Label>, parts: &[&[u8]]) -> RecordOffset {
        let offset = self.begin_record();
        let given = total(parts);
        self.largest = self.largest.max(given);
        match parts {
            _ if given > self.limits.record => self.omitted += record_len(given, label.is_some()),
            // The fast path: nearly all records have one part and no codec.
            [payload] if self.encoder.is_none() => self.frame(label, None, &[payload]),
            _ => self.encode_and_frame(label, parts),
        }
        offset
    }

    #[inline(never)]
    fn encode_and_frame(&mut self, label: Option<Label>, parts: &[&[u8]]) {
        let mut encoded = std::mem::take(&mut self.encoded);
        // Encoding is wasted on a batch that will be rejected.
        match self.is_complete().then(|| self.encoder.encode(label, parts, &mut self.encryptor, &mut encoded))
        {
            Some(Ok(Some(codec))) => self.frame(label, Some(codec), &[&encoded]),
            Some(Ok(None)) => self.frame(label, None, parts),
            None | Some(Err(_)) => self.omitted += record_len(total(parts), label.is_some()),
        }
        free_if_large(&mut encoded);
        self.encoded = encoded;
    }

    /// Appends a record to the body, unless that would exceed the batch limit or the memory.
    #[inline(always)]
    fn frame(&mut self, label: Option<Label>, codec: Option<NonZeroU16>, parts: &[&[u8]]) {
        let len = total(parts);
        let size = record_len(len, label.is_some());
        let fits = self.size_in_log() + size <= self.limits.batch;
        match u32::try_from(len) {
            Ok(len) if fits && self.try_reserve(in_memory(size)) => {
                prefetch_spare(&self.body, in_memory(size));
                encode_unmasked(&mut self.body, label, codec, parts, len);
            }
            _ => self.omitted += size,
        }
    }

    /// Whether there is memory for a record of this size, including the extra bytes that framing
    /// reserves for alignment.
    #[inline(always)]
    fn try_reserve(&mut self, size: usize) -> bool {
        let needed = size.saturating_add(RECORD_ALIGN);
        if self.body.capacity() - self.body.len() >= needed {
            return true;
        }
        // A small first allocation is left to the code that frames the record, which makes it
        // faster.
        let is_small_first = self.body.capacity() == 0 && size <= 64 << 10;
        is_small_first || self.body.try_reserve(needed).is_ok()
    }

    /// Adds the records of `other`, a batch for the same log.
    pub(crate) fn merge(&mut self, other: &Batch) {
        if !other.is_empty() {
            self.last = RecordOffset(self.size_in_log() + other.last.0);
        }
        self.records += other.records;
        self.largest = self.largest.max(other.largest);
        let fits = self.size_in_log() + other.size_in_log() <= self.limits.batch;
        if fits && other.is_complete() && self.body.try_reserve(other.body.len()).is_ok() {
            self.body.extend_from_slice(&other.body);
            return;
        }
        self.omitted += other.size_in_log();
        if other.encryptor.failure().is_some() {
            self.encryptor = other.encryptor.clone();
        }
    }

    /// Number of records.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.records
    }

    /// Whether the batch has no records.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.records == 0
    }

    /// The bytes that the batch occupies in the log, excluding the block's header and padding.
    #[must_use]
    pub fn size_in_log(&self) -> u64 {
        self.body.len() as u64 + self.omitted
    }

    /// Removes all records but keeps the allocated memory.
    pub fn clear(&mut self) {
        self.body.clear();
        self.records = 0;
        self.largest = 0;
        self.omitted = 0;
        // The next records use the key that is current then.
        self.encryptor = BatchEncryptor::new();
    }

    /// Bytes of memory that [`Batch::clear`] keeps.
    #[must_use]
    pub fn capacity(&self) -> usize {
        self.body.capacity() + self.encoded.capacity()
    }

    /// Size in the log of one record with `payload` stored bytes.
    #[must_use]
    pub fn record_size(payload: u64, labelled: bool) -> u64 {
        record_len(payload, labelled)
    }

    pub(crate) fn body(&self) -> &[u8] {
        &self.body
    }

    /// Whether all records were copied. If not, submitting the batch will fail.
    pub(crate) fn is_complete(&self) -> bool {
        self.omitted == 0
    }

    /// Checks that the log in `dir`, which has these limits, can take the batch.
    #[inline]
    pub(crate) fn check_size(&self, limits: Limits, dir: &Path) -> Result<()> {
        limits.check(self)?;
        if self.is_complete() {
            return Ok(());
        }
        // The batch may have been built for another log.
        self.limits.check(self)?;
        Err(self.why_incomplete(dir))
    }

    #[cold]
    fn why_incomplete(&self, dir: &Path) -> Error {
        match self.encryptor.failure() {
            Some(source) => Error::Io { op: ENCRYPT, path: dir.to_owned(), source, note: None },
            None => Error::io("allocate memory for a batch of", dir, ErrorKind::OutOfMemory.into()),
        }
    }

    pub(crate) fn encoder(&self) -> &Encoder {
        &self.encoder
    }

    /// The offset of the last record. The batch must not be empty.
    pub(super) fn last(&self) -> RecordOffset {
        self.last
    }

    /// Counts the record that is framed next, and returns its offset.
    #[inline(always)]
    fn begin_record(&mut self) -> RecordOffset {
        self.records += 1;
        self.last = RecordOffset(self.size_in_log());
        self.last
    }
}

fn total(parts: &[&[u8]]) -> u64 {
    parts.iter().map(|p| p.len() as u64).sum()
}

impl AsRef<Batch> for Batch {
    fn as_ref(&self) -> &Batch {
        self
    }
}

// Batches are copied back to back, so each must end where a record may begin.
const _: () = assert!(RECORD_ALIGN.is_power_of_two());

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_match_the_record_layout() {
        let mut batch = Batch::new();
        assert!(batch.is_empty());
        let a = batch.push(b"12345");
        let b = batch.push_labelled(Label::default(), &[b"1", b"23"]);
        let c = batch.push(b"");
        assert_eq!((a.get(), b.get(), c.get()), (0, 24, 24 + 48));
        assert_eq!(batch.len(), 3);
        assert_eq!(batch.size_in_log(), 24 + 48 + 16);
        assert_eq!(c.from_first(Lsn::new(40)), Lsn::new(40 + 72));
        batch.clear();
        assert_eq!((batch.len(), batch.size_in_log(), batch.largest), (0, 0, 0));
    }
}
