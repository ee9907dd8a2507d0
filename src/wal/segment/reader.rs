//! [`SegmentReader`]: iterates over the blocks and records of one segment.

use std::ops::Range;
use std::sync::Arc;

use super::block_lookup::Located;
use super::{Record, RecordHead, ReserveDemand, Salvage, Segment, StoredRecord, Summary};
use crate::error::Result;
use crate::format::block::BLOCK_HEADER;
use crate::format::segment::Generation;
use crate::lsn::{Label, Lsn, SegmentId, StreamRange};
use crate::util::yielding::yielding;
use crate::wal::codec::Decoder;

/// A reader for one segment, up to a fixed end.
#[derive(Clone)]
pub struct SegmentReader {
    pub(super) segment: Arc<Segment>,
    end: Lsn,
    /// Records that end after this LSN are hidden: they joined a partial block after it was read.
    pub(super) limit: Lsn,
    pub(crate) decoder: Decoder,
}

impl std::fmt::Debug for SegmentReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SegmentReader")
            .field("path", &self.segment.path)
            .field("end", &self.end)
            .finish_non_exhaustive()
    }
}

/// Makes the summaries stored in footers. See [`Summary`].
#[doc(hidden)]
pub trait Summarizer: Send + Sync + 'static {
    /// Builds the summary of a segment with this many records. Called by a background thread once
    /// the segment is sealed and durable, and after a crash for a segment without a footer.
    ///
    /// # Errors
    /// The segment is then left without a footer, and the next open scans it in full.
    fn summarize(&self, segment: &SegmentReader, records: u64) -> Result<Summary>;

    /// A failover is about to move batches out of or into `segment`, so its content will differ
    /// from the batches that were originally assigned to it.
    fn segment_moved(&self, segment: SegmentId) {
        let _ = segment;
    }

    /// The bytes by which the reserve (the disk space set aside for a full disk) should exceed its
    /// basic size, so that the higher layer can free a segment on a full disk. Called whenever a
    /// segment is created.
    fn reserve_headroom(&self, demand: ReserveDemand) -> u64 {
        let _ = demand;
        0
    }

    /// Tells by their labels which records the higher layer can replace by an intact copy. An open
    /// accepts a corrupt payload in those, even without a footer.
    fn replaceable(&self) -> Option<fn(Label) -> bool> {
        None
    }

    /// Whether a record only repeats an older one, so that nothing depends on it until a release.
    fn is_relocation(&self, label: Label) -> bool {
        let _ = label;
        false
    }

    /// The records that the higher layer needs and knows to be unreadable, for the log's health.
    fn unreadable(&self) -> Vec<StreamRange> {
        Vec::new()
    }

    /// The footer of `segment` is durable; `summary.body` refers to the footer's bytes in the
    /// mapped file.
    fn sealed(&self, segment: SegmentId, summary: &Summary);

    /// A closed log has moved the summary of `segment` to the heap. The higher layer should drop
    /// its references to the mapped one, which keep the file on the disk.
    #[doc(hidden)]
    fn summary_moved(&self, segment: SegmentId, summary: &Summary) {
        let _ = (segment, summary);
    }
}

impl SegmentReader {
    /// The segment up to `end`.
    pub(crate) fn new(segment: Arc<Segment>, end: Lsn, decoder: Decoder) -> Self {
        assert!(segment.first_lsn() <= end, "a segment that begins at {} ends at {end}", segment.first_lsn());
        let limit = segment.seen().map_or(end, |seen| seen.min(end));
        SegmentReader { segment, end, limit, decoder }
    }

    /// Closes the files of this segment's log or view, until they are read again.
    pub(crate) fn close_files(&self) {
        self.segment.file.close_all_of_cache();
    }

    /// Whether a scan of this generation up to `end` has seen all records of this reader.
    pub(crate) fn is_scanned_by(&self, generation: &Generation, end: Lsn) -> bool {
        self.segment.generation == *generation && self.limit <= end
    }

    /// The segment's id.
    #[must_use]
    pub fn id(&self) -> SegmentId {
        self.segment.id()
    }

    /// The LSN of the segment's first byte.
    #[must_use]
    pub fn first_lsn(&self) -> Lsn {
        self.segment.first_lsn()
    }

    /// The LSN after the segment's last block.
    #[must_use]
    pub fn end_lsn(&self) -> Lsn {
        self.end
    }

    /// The name of the segment's file.
    #[must_use]
    pub fn file_name(&self) -> &str {
        &self.segment.name
    }

    /// The path of the segment's file.
    #[must_use]
    pub fn path(&self) -> &std::path::Path {
        &self.segment.path
    }

    /// Bytes of the file in use: without the footer and without space that was prepared but not
    /// used.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.segment.offset(self.end)
    }

    /// The space preallocated for blocks, in bytes.
    #[must_use]
    pub fn capacity(&self) -> u64 {
        self.segment.generation.capacity
    }

    /// Alignment of the segment's blocks in bytes.
    #[must_use]
    pub fn block_align(&self) -> u32 {
        self.segment.generation.block_align
    }

    /// The summary in the segment's footer; `None` if there was no footer when the log was opened,
    /// if any part of it is corrupt, or if its key is missing. The summary also describes records
    /// that can no longer be read.
    #[must_use]
    #[doc(hidden)]
    pub fn summary(&self) -> Option<Summary> {
        self.segment.footer().filter(|f| f.is_whole()).and_then(|f| self.decrypt_summary(&f.summary))
    }

    /// Like [`SegmentReader::summary`], but only the summary's head is verified. Records that the
    /// summary's body points to are verified when they are read.
    #[must_use]
    pub(crate) fn summary_head(&self) -> Option<Summary> {
        self.decrypt_summary(&self.stored_summary()?)
    }

    /// Whether the segment has a footer that passes its checksums, even if its key is missing.
    pub(crate) fn has_whole_footer(&self) -> bool {
        self.segment.footer().is_some_and(|footer| footer.is_whole())
    }

    /// The summary as the footer stores it, which may be encrypted.
    pub(super) fn stored_summary(&self) -> Option<Summary> {
        self.segment.footer().map(|f| f.summary.clone())
    }

    /// The headers of all records, oldest first; payloads are neither read nor verified.
    pub fn heads(&self) -> impl Iterator<Item = Result<RecordHead>> {
        Heads { blocks: Blocks::new(&self.segment, self.segment.first_lsn(), self.limit), in_block: None }
    }

    /// Like [`SegmentReader::heads`], starting with the block that contains this LSN.
    pub fn heads_from(&self, block: Lsn) -> impl Iterator<Item = Result<RecordHead>> {
        let start = match self.segment.locate(block) {
            Ok(Located::Block(block)) => block.lsn,
            Ok(Located::Unknown(damaged)) => damaged,
            // The iterator's first item reports the error.
            Err(_) => block,
        };
        Heads { blocks: Blocks::new(&self.segment, start, self.limit), in_block: None }
    }

    /// Like [`SegmentReader::heads`], but only in `blocks`, one of the LSN ranges returned by
    /// [`pieces`](SegmentReader::pieces).
    pub(crate) fn heads_within(&self, blocks: &Range<Lsn>) -> impl Iterator<Item = Result<RecordHead>> {
        let start = blocks.start.max(self.first_lsn());
        let end = blocks.end.min(self.limit);
        Heads { blocks: Blocks::new(&self.segment, start, end), in_block: None }
    }

    /// Splits the segment into at most `most` pieces of whole blocks, in order, each but the last
    /// of at least `least` bytes. Only block headers are read.
    ///
    /// # Errors
    /// [`Error::Corruption`](crate::Error::Corruption) when a block header fails its checksum.
    pub(crate) fn pieces(&self, most: usize, least: u64) -> Result<Vec<Range<Lsn>>> {
        let first = self.first_lsn();
        let end = self.end;
        let span = end.since(first);
        let per = span.div_ceil(most.max(1) as u64).max(least);
        let mut pieces = Vec::new();
        let mut start = first;
        let mut blocks = Blocks::new(&self.segment, first, self.limit);
        while per < span && blocks.position() < self.limit {
            let at = blocks.position();
            if at.distance_from(start).is_some_and(|len| len >= per) {
                pieces.push(start..at);
                start = at;
            }
            if let Some(Err(e)) = blocks.next() {
                return Err(e);
            }
        }
        pieces.push(start..end);
        Ok(pieces)
    }

    /// Like [`SegmentReader::heads`], but skips corruption: each corrupt range yields one error,
    /// and iteration resumes at the next valid block.
    #[must_use]
    #[doc(hidden)]
    pub fn salvage(&self) -> Salvage<'_> {
        Salvage::new(&self.segment, self.limit)
    }

    /// A record of this segment, verified.
    ///
    /// # Errors
    /// [`Error::NotFound`](crate::Error::NotFound) when no record starts there;
    /// [`Error::Corruption`](crate::Error::Corruption) when it fails its checksum;
    /// [`Error::UnknownCodec`](crate::Error::UnknownCodec) and
    /// [`Error::Undecodable`](crate::Error::Undecodable) when it cannot be decoded;
    /// [`Error::Io`](crate::Error::Io).
    pub fn read(&self, lsn: Lsn) -> Result<Record> {
        self.segment.read_record(lsn, self.limit, &self.decoder)
    }

    /// Like [`SegmentReader::read`], but not decoded.
    ///
    /// # Errors
    /// As [`SegmentReader::read`], except for decoding.
    #[doc(hidden)]
    pub fn read_stored(&self, lsn: Lsn) -> Result<StoredRecord> {
        self.segment.read_stored(lsn, self.limit)
    }

    /// Decodes a record from [`SegmentReader::read_stored`], as [`SegmentReader::read`] would.
    ///
    /// # Errors
    /// [`Error::UnknownCodec`](crate::Error::UnknownCodec) and
    /// [`Error::Undecodable`](crate::Error::Undecodable).
    pub(crate) fn decode(&self, record: StoredRecord) -> Result<Record> {
        self.segment.decode(record, &self.decoder)
    }

    /// A copy of a record, of the same size, with another label. `None` if it cannot be encrypted.
    pub(crate) fn relabelled(&self, record: &StoredRecord, label: Label) -> Option<StoredRecord> {
        let bytes = self.decoder.relabelled(record.codec, record.label, label, &record.bytes)?;
        Some(StoredRecord { label: Some(label), bytes: bytes.into(), ..*record })
    }

    /// The header of a record of this segment; its payload is neither read nor verified.
    ///
    /// # Errors
    /// As [`SegmentReader::read`], except for the payload.
    pub fn head(&self, lsn: Lsn) -> Result<RecordHead> {
        self.segment.read_head(lsn, self.limit).map(|(head, _)| head)
    }

    /// The numbers of blocks and records; block headers are verified, records are not examined.
    ///
    /// # Errors
    /// [`Error::Corruption`](crate::Error::Corruption) when a block header fails its checksum.
    pub fn count(&self) -> Result<(u64, u64)> {
        let mut total = (0, 0);
        for block in yielding(Blocks::new(&self.segment, self.segment.first_lsn(), self.limit)) {
            total = (total.0 + 1, total.1 + u64::from(block?.records));
        }
        Ok(total)
    }

    /// Verifies the records at and above `from`, and returns their number. Earlier records may be
    /// corrupt.
    pub(crate) fn verify_from(&self, from: Lsn) -> Result<u64> {
        if from >= self.limit {
            return Ok(0);
        }
        let mut blocks = Blocks::new(&self.segment, self.segment.seek_block(from)?, self.limit);
        let Some(BlockSpan { mut start, end, .. }) = blocks.next().transpose()? else { return Ok(0) };
        if from >= end {
            start = end;
        } else if from > start {
            start = self.segment.seek_record(from, &(start..end))?;
        }
        let mut records = 0;
        for head in (Heads { blocks, in_block: Some(start..end) }) {
            let lsn = head?.lsn;
            if lsn >= from {
                self.read_stored(lsn)?;
                records += 1;
            }
        }
        Ok(records)
    }
}

/// The position of a block.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BlockSpan {
    /// The LSN of its first record.
    pub(crate) start: Lsn,
    /// The LSN after its last record.
    pub(crate) end: Lsn,
    /// Number of its records.
    pub(crate) records: u32,
}

/// The blocks of a segment, starting with a given one.
#[derive(Debug)]
pub(crate) struct Blocks<'a> {
    segment: &'a Segment,
    at: Lsn,
    limit: Lsn,
}

impl<'a> Blocks<'a> {
    /// The blocks from the one at `at` up to `limit`.
    pub(crate) fn new(segment: &'a Segment, at: Lsn, limit: Lsn) -> Self {
        Blocks { segment, at, limit }
    }

    /// The LSN of the next block.
    pub(crate) fn position(&self) -> Lsn {
        self.at
    }
}

impl Iterator for Blocks<'_> {
    type Item = Result<BlockSpan>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.at >= self.limit {
            return None;
        }
        match self.segment.read_block_seen(self.at, self.limit) {
            Ok(header) => {
                let start = self.at.plus(BLOCK_HEADER as u64);
                self.at = self.at.plus(header.padded_len(self.segment.generation.block_align));
                Some(Ok(BlockSpan {
                    start,
                    end: start.plus(u64::from(header.body_len)),
                    records: header.records,
                }))
            }
            Err(e) => {
                self.at = self.limit;
                Some(Err(e))
            }
        }
    }
}

/// The prefetch distance for record headers, in records.
const AHEAD: u64 = 6;

/// The headers of a segment's records. See [`SegmentReader::heads`].
struct Heads<'a> {
    blocks: Blocks<'a>,
    in_block: Option<Range<Lsn>>,
}

impl Iterator for Heads<'_> {
    type Item = Result<RecordHead>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(Range { start: at, end }) = self.in_block.take().filter(|rest| !rest.is_empty()) {
                let segment = self.blocks.segment;
                return Some(segment.read_head(at, end).map(|(head, next)| {
                    self.in_block = Some(next..end);
                    // Each header's position depends on the previous header, so every one would be
                    // a cache miss. Guess that the next records have the same length, and prefetch.
                    segment.prefetch_header(next.plus(AHEAD * next.since(at)));
                    head
                }));
            }
            match self.blocks.next()? {
                Ok(span) => self.in_block = Some(span.start..span.end),
                Err(e) => return Some(Err(e)),
            }
        }
    }
}
