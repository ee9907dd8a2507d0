//! Log sequence numbers (LSNs), segment ids and record labels.
//!
//! The log is one unbounded sequence of bytes, and an [`Lsn`] is an address in it. Each segment
//! file covers a range of that sequence. A segment that begins at LSN `b` stores the byte at LSN
//! `l` at file offset `l - b` plus a constant, so no index is needed to find a record. LSNs only
//! increase; there may be unused LSNs between two segments.

use std::fmt;

/// A log sequence number: the byte address of a record, a block or the end of the log.
///
/// LSNs follow commit order. They are not consecutive: the LSNs of adjacent records differ by the
/// stored size of the first record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Lsn(u64);

impl Lsn {
    /// The first LSN of every log.
    pub const ZERO: Lsn = Lsn(0);
    /// An LSN that no log reaches.
    pub const MAX: Lsn = Lsn(u64::MAX);

    /// The LSN with this raw value, as returned by [`Lsn::get`].
    #[must_use]
    pub const fn new(raw: u64) -> Self {
        Lsn(raw)
    }

    /// The raw value.
    #[must_use]
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Adds `bytes`, saturating at [`Lsn::MAX`].
    #[must_use]
    pub const fn plus(self, bytes: u64) -> Self {
        Lsn(self.0.saturating_add(bytes))
    }

    /// Number of bytes from `base` to `self`; `base` must not be higher.
    #[inline]
    pub(crate) fn since(self, base: Lsn) -> u64 {
        assert!(base.0 <= self.0, "LSN {self} lies before {base}");
        self.0 - base.0
    }

    /// Number of bytes from `base` to `self`, or `None` if `self` is lower.
    #[must_use]
    pub const fn distance_from(self, base: Lsn) -> Option<u64> {
        self.0.checked_sub(base.0)
    }
}

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl fmt::Debug for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Lsn({})", self.0)
    }
}

/// The LSNs of a batch's first and last record.
///
/// An empty batch has no record. Its `first` is the end of the log, and its `last` is the last
/// record that was submitted or replayed before it. In an empty log that is [`Lsn::ZERO`], which a
/// checkpoint and a replay take for no record.
///
/// A checkpoint takes one of the two LSNs, so it cannot split a batch by accident:
///
/// ```compile_fail,E0308
/// # fn save(wal: &seawall::Wal, batch: &seawall::Batch) -> seawall::Result<()> {
/// wal.checkpoint(wal.commit(batch)?)
/// # }
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct BatchLsns {
    /// The LSN of the first record, at which a read of the batch begins.
    pub first: Lsn,
    /// The LSN of the last record. A [checkpoint](crate::Wal::checkpoint) here covers the batch.
    pub last: Lsn,
}

/// The id of a segment. Ids increase with each segment of a log, possibly with gaps, and are never
/// reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct SegmentId(u64);

impl SegmentId {
    /// The id with this raw value.
    #[must_use]
    pub const fn new(raw: u64) -> Self {
        SegmentId(raw)
    }

    /// The raw value.
    #[must_use]
    pub const fn get(self) -> u64 {
        self.0
    }

    /// The next higher id.
    #[must_use]
    pub const fn next(self) -> Self {
        SegmentId(self.0.saturating_add(1))
    }
}

impl fmt::Display for SegmentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// Application-defined metadata of a record: a kind and three numbers.
///
/// The label is stored in the record header, which has its own checksum. A record with a corrupt
/// payload can therefore still be identified, and errors report its label.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Label {
    /// The kind of record, in the writer's own numbering.
    pub kind: u8,
    /// The logical log that the record belongs to. The layers above store their group id here.
    pub stream: u64,
    /// The record's sequence number within that stream.
    pub sequence: u64,
    /// Another number, opaque to the log.
    pub extra: u64,
}

impl Label {
    /// The lowest of the kinds that the layer above reserves for keys.
    pub(crate) const FIRST_KEY_KIND: u8 = 0xf0;
}

/// The sequence numbers of one stream that corruption affects, as far as intact record headers show
/// them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct StreamRange {
    /// The stream ([`Label::stream`]).
    pub stream: u64,
    /// The lowest sequence number seen in the corrupt part.
    pub first: u64,
    /// The highest sequence number seen in the corrupt part.
    pub last: u64,
}

impl StreamRange {
    /// The range of the one record with this label. `None` for the record of a key, which has no
    /// sequence number and would be reported as entry 0.
    pub(crate) fn of(label: Label) -> Option<StreamRange> {
        let Label { kind, stream, sequence, extra } = label;
        let is_of_key = kind >= Label::FIRST_KEY_KIND && sequence == 0 && extra == 0;
        (!is_of_key).then_some(StreamRange { stream, first: sequence, last: sequence })
    }

    /// Adds a sequence number to a list of ranges, by extending the last range if it is adjacent.
    pub(crate) fn extend(ranges: &mut Vec<StreamRange>, stream: u64, sequence: u64) {
        match ranges.last_mut() {
            Some(range) if range.stream == stream && range.last.checked_add(1) == Some(sequence) => {
                range.last = sequence;
            }
            _ => ranges.push(StreamRange { stream, first: sequence, last: sequence }),
        }
    }
}
