//! Segment files: [`Segment`], its life cycle, and reading records from it.
//!
//! ```text
//!            prepare                first block            rotation           footer
//! (nothing) --------> ready, empty -------------> active ------------> sealed -------> + footer --> removed
//!      ^                                                                                   |
//!      +------------------------------------ recycled -------------------------------------+
//! ```
//!
//! | transition | performed by |
//! |---|---|
//! | prepare | [`prepare`], called from `manager/next_segment.rs` |
//! | first block | `commit/flush.rs`, which writes the header page with that block |
//! | rotation | `manager/run_jobs.rs`, as soon as the first block of the next segment is durable |
//! | footer | [`seal`], called from `manager/run_jobs.rs` |
//! | shrunk | a purge, which replaces the file by a [`ShrunkFile`]; the original is then recycled |
//! | removed, recycled | the segment manager's `release`, through `manager/recycler.rs` |
//!
//! A segment is *sealed* once it is closed to appends. Its footer is written later.
//!
//! A [`Segment`] is the file and its metadata, shared by all readers. One party at a time may
//! write to the file: first [`prepare`], before the file is part of the log; then the flush leader,
//! at increasing LSNs; and after the last append [`seal`], past the end.
//!
//! `read_mapped`, the fast path for nearly all records, is fully inlined. Passing its intermediate
//! results through memory would cost a quarter of the time of reading entries.

mod block_lookup;
mod block_times;
mod checkpoint_copy;
mod commit_progress;
mod compressed;
mod corrupt_record;
mod footer_io;
mod keys;
mod mapped;
mod marks;
mod preallocate;
mod read_ahead;
mod read_unmapped;
mod reader;
mod record_types;
mod reserve_file;
mod salvage;
mod seek;
mod shrunk_file;
mod source;
mod superblock;
mod verify_blocks;
mod zero_fill;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use crate::error::{Corruption, CorruptionReason, Error, Result};
use crate::format::block::{BLOCK_HEADER, BlockHeader, BlockKind};
use crate::format::footer::Footer;
use crate::format::record::{DATE, LABELLED_HEADER, PLAIN_HEADER, RecordHeader};
use crate::format::segment::{Generation, Predecessor};
use crate::format::{DATA_START, Identity, Invalid, crc32};
use crate::io::file_cache::CachedFile;
use crate::io::mapping::{Mapping, UseCount, Watch};
use crate::io::{File, read_full_at};
use crate::lsn::{Lsn, SegmentId, StreamRange};
use crate::util::size_conversions::{at_most, in_header, in_memory};
use crate::util::trace::event;
use crate::wal::codec::{Decoder, Refused};
use block_lookup::SpanCache;

pub(crate) use block_times::BlockTimes;
pub(crate) use checkpoint_copy::{CHECKPOINTED, copied_checkpoint, copy_checkpoint, keeps_copy_current};
pub(crate) use commit_progress::Progress;
pub(crate) use corrupt_record::Remains;
pub(crate) use footer_io::{
    SealInput, clear_footer, cleared_footer, corrected_footer, has_corrupt_footer, is_footer_space_pinned,
    load_footer, seal,
};
pub(crate) use marks::create_mark;
pub(crate) use preallocate::{Plan, Unprepared, prepare, size_of};
pub(crate) use reader::Blocks;
pub use reader::{SegmentReader, Summarizer};
pub(crate) use record_types::TOMBSTONE;
use record_types::is_intact;
pub use record_types::{Record, RecordHead, StoredRecord};
pub use reserve_file::ReserveDemand;
pub(crate) use reserve_file::{
    LogLength, RESERVE_FILE, ReserveSync, SpacePool, empty_reserve, make_reserve, rename_with_reserve,
    sync_reserve,
};
pub use salvage::Salvage;
pub(crate) use salvage::{GoodBlocks, last_block, last_block_end};
pub(crate) use shrunk_file::ShrunkFile;
pub(crate) use source::SegmentSource;
pub(crate) use superblock::{FoundSuperblock, SuperblockFile, UNFINISHED, segments_from};
pub(crate) use verify_blocks::{
    BlockCorruption, LabelKinds, Landmark, Window, capacity_after, check_block, compressed_pieces,
    decompress_block, examine_block, find_streams, move_block, records_end, search_from, search_range,
    stored_in,
};

/// The end of the log after the last flushed block.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tip {
    /// The segment of the last flushed block; `None` before the first block of the log.
    pub(crate) segment: Option<SegmentId>,
    /// The LSN after the last flushed block.
    pub(crate) end: Lsn,
    /// The digest of the last flushed block.
    pub(crate) digest: u32,
}

impl Tip {
    /// This end of the log, in the form stored in the next segment's header.
    pub(crate) fn predecessor(&self) -> Option<Predecessor> {
        self.segment.map(|id| Predecessor { id, end: self.end, digest: self.digest })
    }
}

/// Data that a higher layer stores in a segment's footer, so that opening the log need not read the
/// segment.
#[derive(Clone, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct Summary {
    /// Read and verified when the log is opened.
    pub head: Bytes,
    /// Mapped and used in place. It is not verified on open, so each use must be checked against
    /// the data that it points to.
    pub body: Bytes,
}

impl std::fmt::Debug for Summary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Summary")
            .field("head_len", &self.head.len())
            .field("body_len", &self.body.len())
            .finish_non_exhaustive()
    }
}

/// A footer read from disk.
#[derive(Clone, Debug)]
pub(crate) struct LoadedFooter {
    pub(crate) footer: Footer,
    pub(crate) summary: Summary,
}

impl LoadedFooter {
    /// Whether the summary is intact and the footer's counts equal `blocks` and `records`.
    pub(crate) fn agrees_with(&self, blocks: u64, records: u64) -> bool {
        self.footer.blocks == blocks && self.footer.records == records && self.is_whole()
    }

    /// Whether the summary's body passes its checksum.
    pub(crate) fn is_whole(&self) -> bool {
        crc32(&self.summary.body) == self.footer.body_crc
    }
}

/// A segment's file and its known properties.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) generation: Generation,
    pub(crate) identity: Identity,
    pub(crate) file: Arc<CachedFile>,
    pub(crate) name: String,
    /// The file's full path, for messages.
    pub(crate) path: PathBuf,
    /// Whether the file was created from ordinary disk space, or from the reserve for a full disk.
    pub(crate) pool: SpacePool,
    /// Whether every byte of the file is known to have been written, with zeros or with blocks.
    is_filled: AtomicBool,
    /// The mapping of the blocks. The segment table drops it when too many segments are mapped.
    map: OnceLock<Mapping>,
    /// Whether it is worth trying to map the file.
    is_mappable: AtomicBool,
    is_mapping_refused: AtomicBool,
    /// See [`Segment::narrow_pin`].
    pins_past_end: parking_lot::Mutex<bool>,
    /// Counts the users of the file: this value, and everything mapped from it, footer included.
    uses: UseCount,
    /// The segment's end LSN; `u64::MAX` until the segment is sealed.
    end: AtomicU64,
    /// The end of the last block's records when that block was read; `u64::MAX` if the block is not
    /// partial.
    seen: AtomicU64,
    /// The file's size in bytes, as of the log's last change or query.
    file_len: AtomicU64,
    footer: OnceLock<LoadedFooter>,
    /// The time of the newest block, if any was written since the segment was opened.
    newest_time: AtomicU32,
    /// A process-wide unique number for this `Segment` value.
    number: u64,
    stretches: SpanCache,
    /// Whether a compressed block has been seen. If so, each read first looks for a compressed
    /// block, because the file offset of a compressed record's LSN may hold anything.
    has_compressed: AtomicBool,
    /// See [`read_ahead`].
    reads_ahead: AtomicBool,
}

fn warn_unmapped(path: &Path, e: &std::io::Error) {
    event!(
        warn,
        file = path.display().to_string(),
        error = e.to_string(),
        "cannot be mapped; it is read by pread"
    );
}

impl Segment {
    /// A segment over a file that was just written, and that stays open until a cache adopts it.
    /// Maps it if `mmap` is set; if mapping fails, it is read with `pread`.
    pub(crate) fn new(
        generation: Generation,
        file: Arc<dyn File>,
        name: String,
        path: PathBuf,
        mmap: bool,
    ) -> Result<Self> {
        let segment = Segment::without_mapping(generation, CachedFile::new(file), name, path)?;
        if mmap {
            segment.map_now();
        }
        Ok(segment)
    }

    /// A segment over a file that has at least the two header pages. It is read with `pread` until
    /// it is mapped.
    pub(crate) fn without_mapping(
        generation: Generation,
        file: Arc<CachedFile>,
        name: String,
        path: PathBuf,
    ) -> Result<Self> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let file_len = file.len().map_err(Error::at("stat", &path))?;
        Ok(Segment {
            file_len: AtomicU64::new(file_len),
            identity: generation.identity(),
            generation,
            is_mappable: AtomicBool::new(file.is_mappable()),
            file,
            name,
            path,
            pool: SpacePool::Ordinary,
            is_filled: AtomicBool::new(false),
            map: OnceLock::new(),
            is_mapping_refused: AtomicBool::new(false),
            pins_past_end: parking_lot::Mutex::new(false),
            uses: UseCount::default(),
            end: AtomicU64::new(u64::MAX),
            seen: AtomicU64::new(u64::MAX),
            footer: OnceLock::new(),
            newest_time: AtomicU32::new(0),
            number: NEXT.fetch_add(1, Ordering::Relaxed),
            stretches: SpanCache::default(),
            has_compressed: AtomicBool::new(false),
            reads_ahead: AtomicBool::new(false),
        })
    }

    /// Whether every byte of the file is known to have been written, with zeros or with blocks.
    pub(crate) fn is_filled(&self) -> bool {
        self.is_filled.load(Ordering::Relaxed)
    }

    pub(crate) fn id(&self) -> SegmentId {
        self.generation.id
    }

    pub(crate) fn first_lsn(&self) -> Lsn {
        self.generation.first_lsn
    }

    /// The end of the LSN range that the file has space for.
    pub(crate) fn limit(&self) -> Lsn {
        self.generation.first_lsn.plus(self.generation.capacity)
    }

    /// Whether the byte at `lsn` belongs to this segment and not to a later one.
    #[inline]
    pub(crate) fn holds(&self, lsn: Lsn) -> bool {
        // An active segment holds its whole preallocated LSN range (`end` is `u64::MAX`). Once it
        // is sealed, the next segment may begin at its end.
        self.first_lsn() <= lsn && lsn.get() < self.end.load(Ordering::Acquire).min(self.limit().get())
    }

    /// The segment's end, if it is sealed.
    pub(crate) fn end(&self) -> Option<Lsn> {
        match self.end.load(Ordering::Acquire) {
            u64::MAX => None,
            end => Some(Lsn::new(end)),
        }
    }

    /// Seals the segment at `end`: nothing is appended after this.
    pub(crate) fn set_end(&self, end: Lsn) {
        self.end.store(end.get(), Ordering::Release);
    }

    /// Records the extent of the last block at the time it was read.
    pub(crate) fn note_seen(&self, last: &BlockHeader) {
        let seen = if last.kind == BlockKind::Partial { last.records_end() } else { Lsn::MAX };
        self.seen.store(seen.get(), Ordering::Relaxed);
    }

    /// The end of the last block's records at the time it was read, if that block was partial and
    /// may have grown since.
    pub(crate) fn seen(&self) -> Option<Lsn> {
        let seen = self.seen.load(Ordering::Relaxed);
        (seen < u64::MAX && self.end().is_none()).then_some(Lsn::new(seen))
    }

    /// Whether the segment was sealed without any block. Neither the preceding segment's footer nor
    /// the superblock may then imply that it has one.
    pub(crate) fn is_sealed_empty(&self) -> bool {
        self.end() == Some(self.first_lsn())
    }

    pub(crate) fn footer(&self) -> Option<&LoadedFooter> {
        self.footer.get()
    }

    pub(crate) fn set_footer(&self, footer: LoadedFooter) {
        // A second footer of the same segment has the same content, so the first one stays.
        drop(self.footer.set(footer));
    }

    /// Size of the file in bytes.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.file_len.load(Ordering::Relaxed)
    }

    /// Refreshes the cached file size, after an operation that may have changed it or failed
    /// halfway.
    pub(crate) fn note_file_len(&self) {
        if let Ok(len) = self.file.len() {
            self.file_len.store(len, Ordering::Relaxed);
        }
    }

    pub(crate) fn watch(&self) -> Watch {
        self.uses.watch()
    }

    /// The file offset of `lsn`. For an LSN outside the segment, the bytes there will fail their
    /// checksum.
    #[inline]
    pub(crate) fn offset(&self, lsn: Lsn) -> u64 {
        DATA_START.saturating_add(lsn.get().saturating_sub(self.generation.first_lsn.get()))
    }

    /// Up to `len` bytes at `lsn`, fewer at the end of the file.
    #[inline]
    fn fetch(&self, lsn: Lsn, len: usize) -> Result<Bytes> {
        let offset = self.offset(lsn);
        let start = in_memory(offset);
        if let Some(map) = self.mapping()
            && let Some(bytes) = map.slice(start, start.saturating_add(len))
        {
            return Ok(bytes);
        }
        self.fetch_unmapped(offset, len)
    }

    #[inline(never)]
    fn fetch_unmapped(&self, offset: u64, len: usize) -> Result<Bytes> {
        match self.buffered(offset, len, Bytes::copy_from_slice) {
            Some(bytes) => Ok(bytes),
            None => self.fetch_from_file(offset, len),
        }
    }

    #[inline(never)]
    fn fetch_from_file(&self, offset: u64, len: usize) -> Result<Bytes> {
        let file_len = self.file.len().map_err(Error::at("stat", &self.path))?;
        let have = at_most(len, file_len.saturating_sub(offset));
        let mut buf = vec![0; have];
        let got = read_full_at(&*self.file, &mut buf, offset).map_err(Error::at("read", &self.path))?;
        buf.truncate(got);
        Ok(buf.into())
    }

    /// Hints that the record at `lsn` will be read soon. Prefetches its header and the start of its
    /// payload; the CPU's own prefetcher does the rest.
    #[inline]
    pub(crate) fn prefetch(&self, lsn: Lsn) {
        const BEGINNING: usize = 320;
        self.prefetch_bytes(lsn, BEGINNING);
    }

    /// Like [`Segment::prefetch`], for the header alone.
    #[inline]
    fn prefetch_header(&self, lsn: Lsn) {
        self.prefetch_bytes(lsn, LABELLED_HEADER);
    }

    #[inline]
    fn prefetch_bytes(&self, lsn: Lsn, len: usize) {
        if let Some(map) = self.mapping() {
            let start = in_memory(self.offset(lsn));
            map.prefetch(start, start.saturating_add(len));
        }
    }

    /// The header of the record at `lsn`; the record must end at or below `limit`.
    #[inline(always)]
    fn record_header(&self, lsn: Lsn, limit: Lsn) -> Result<std::result::Result<RecordHeader, Invalid>> {
        // Nothing is read beyond the limit.
        let len = at_most(LABELLED_HEADER, limit.distance_from(lsn).unwrap_or(0));
        let start = in_memory(self.offset(lsn));
        if let Some(map) = self.mapping()
            && let Some(bytes) = map.get(start, start.saturating_add(len))
        {
            return Ok(RecordHeader::decode(bytes, &self.identity, lsn));
        }
        self.unmapped_record_header(lsn, len)
    }

    #[inline(never)]
    fn unmapped_record_header(
        &self,
        lsn: Lsn,
        len: usize,
    ) -> Result<std::result::Result<RecordHeader, Invalid>> {
        let offset = self.offset(lsn);
        let decode = |bytes: &[u8]| RecordHeader::decode(bytes, &self.identity, lsn);
        match self.buffered(offset, len, decode) {
            Some(header) => Ok(header),
            None => Ok(decode(&self.fetch_from_file(offset, len)?)),
        }
    }

    /// The record at `lsn`, which must end at or below `limit`.
    #[inline(always)]
    pub(crate) fn read_record(&self, lsn: Lsn, limit: Lsn, decoder: &Decoder) -> Result<Record> {
        match self.read_mapped(lsn, limit) {
            Some(record) => Ok(record),
            None => self.read_any(lsn, limit, decoder),
        }
    }

    #[inline(never)]
    fn read_any(&self, lsn: Lsn, limit: Lsn, decoder: &Decoder) -> Result<Record> {
        self.decode(self.read_stored(lsn, limit)?, decoder)
    }

    /// A record of this segment with its payload, decoded if necessary.
    pub(crate) fn decode(&self, record: StoredRecord, decoder: &Decoder) -> Result<Record> {
        if record.tombstone_body().is_some() {
            return Err(self.tombstone_error(record.lsn, record.label).into());
        }
        let StoredRecord { lsn, label, codec, bytes, date } = record;
        let stored_len = in_header(bytes.len() + date.map_or(0, |_| DATE));
        let payload = match codec {
            None => bytes,
            Some(id) => match decoder.decode(id, label, &bytes) {
                Ok(payload) => payload.into(),
                Err(refused) => return Err(self.refused(lsn, refused)),
            },
        };
        Ok(Record { lsn, label, payload, stored_len })
    }

    /// The fast path: returns the record at `lsn` if it is mapped, intact, neither encoded nor
    /// compressed, and without a timestamp of its own.
    #[inline(always)]
    fn read_mapped(&self, lsn: Lsn, limit: Lsn) -> Option<Record> {
        let map = self.mapping().filter(|_| !self.has_compressed.load(Ordering::Relaxed))?;
        let start = in_memory(self.offset(lsn));
        let bytes = map.get(start, start.saturating_add(in_memory(limit.distance_from(lsn)?)))?;
        let header = RecordHeader::decode(bytes, &self.identity, lsn).ok()?;
        let from = header.header_len();
        let len = header.payload_len as usize;
        let payload = bytes.get(from..from + len)?;
        if header.codec.is_some() || header.dated || !is_intact(payload, &header) {
            return None;
        }
        let payload = map.slice(start + from, start + from + len)?;
        Some(Record { lsn, label: header.label, payload, stored_len: header.payload_len })
    }

    /// Like [`Segment::read_record`], but not decoded.
    pub(crate) fn read_stored(&self, lsn: Lsn, limit: Lsn) -> Result<StoredRecord> {
        if self.has_compressed.load(Ordering::Relaxed)
            && let Some(record) = self.read_compressed(lsn, limit)?
        {
            return Ok(record);
        }
        match self.record_header(lsn, limit)? {
            // A failed uncompressed write may have left a valid header here, in a block that was
            // then rewritten compressed.
            Ok(header) => {
                self.read_payload(lsn, limit, &header).or_else(|e| self.read_compressed(lsn, limit)?.ok_or(e))
            }
            Err(_) => self.read_compressed(lsn, limit)?.ok_or_else(|| self.explain(lsn, limit)),
        }
    }

    /// Only the header of the record at `lsn`.
    pub(crate) fn read_head(&self, lsn: Lsn, limit: Lsn) -> Result<(RecordHead, Lsn)> {
        if self.has_compressed.load(Ordering::Relaxed)
            && let Some(found) = self.read_compressed_head(lsn, limit)?
        {
            return Ok(found);
        }
        match self.record_header(lsn, limit)? {
            Ok(h) => Ok((RecordHead::of(lsn, &h), lsn.plus(h.padded_len()))),
            Err(_) => self.read_compressed_head(lsn, limit)?.ok_or_else(|| self.explain(lsn, limit)),
        }
    }

    fn read_payload(&self, lsn: Lsn, limit: Lsn, header: &RecordHeader) -> Result<StoredRecord> {
        let start = lsn.plus(header.header_len() as u64);
        let len = header.payload_len as usize;
        if start.plus(len as u64) > limit {
            return Err(self
                .damage(lsn, lsn.plus(header.padded_len()), CorruptionReason::RecordHeader)
                .into());
        }
        let payload = self.fetch(start, len)?;
        if payload.len() != len || !is_intact(&payload, header) {
            let hit = header.label.and_then(StreamRange::of).into_iter().collect();
            let end = lsn.plus(header.padded_len());
            return Err(self.damage(start, end, CorruptionReason::Payload).hitting(hit).into());
        }
        Ok(StoredRecord::new(lsn, header, payload))
    }

    /// The header of the block at `lsn`, below `limit`.
    pub(crate) fn read_block_header(&self, lsn: Lsn, limit: Lsn) -> Result<BlockHeader> {
        match self.any_block_header(lsn)? {
            Some(h) if h.end(self.generation.block_align) <= limit => Ok(h),
            _ => Err(self.damage(lsn, limit, CorruptionReason::BlockHeader).into()),
        }
    }

    /// Like [`Segment::read_block_header`], but tolerates a concurrent writer: if the block has
    /// grown past `limit`, the returned header covers only the records up to `limit`.
    fn read_block_seen(&self, lsn: Lsn, limit: Lsn) -> Result<BlockHeader> {
        if self.end().is_some() {
            return self.read_block_header(lsn, limit);
        }
        let Some(mut block) = self.any_block_header(lsn)? else {
            return Err(self.damage(lsn, limit, CorruptionReason::BlockHeader).into());
        };
        if block.records_end() <= limit {
            return Ok(block);
        }
        let start = block.lsn.plus(BLOCK_HEADER as u64);
        let mut at = start;
        let mut records = 0;
        while let Ok(record) = self.record_header(at, limit)?
            && at.plus(record.padded_len()) <= limit
        {
            at = at.plus(record.padded_len());
            records += 1;
        }
        block.body_len = in_header(in_memory(at.since(start)));
        block.records = records;
        Ok(block)
    }

    /// The header of the block at `lsn`, without a limit on its end; `None` if it is invalid.
    fn any_block_header(&self, lsn: Lsn) -> Result<Option<BlockHeader>> {
        let bytes = self.fetch(lsn, BLOCK_HEADER)?;
        let header = bytes.first_chunk().and_then(|b| BlockHeader::decode(b, &self.identity, lsn).ok());
        if header.is_none_or(|header| header.kind != BlockKind::Partial) {
            return Ok(header);
        }
        let mut window = Window::new(&*self.file, self.offset(self.limit()));
        let header = window.header(lsn, &self.generation).map_err(Error::at("read", &self.path))?;
        Ok(header.and_then(|header| Some(header.ok()?.0)))
    }

    pub(crate) fn damage(&self, from: Lsn, to: Lsn, reason: CorruptionReason) -> Corruption {
        self.discard_read_ahead();
        Corruption::new(&self.path, self.offset(from), from..to, reason)
    }

    /// The error for a payload that was not decoded.
    #[cold]
    fn refused(&self, lsn: Lsn, refused: Refused) -> Error {
        let file = self.path.clone();
        match refused {
            Refused::Unknown(id) => Error::UnknownCodec { file, lsn, id },
            Refused::Failed(id, source) => {
                Error::Undecodable { file, offset: self.offset(lsn), lsn, id, source }
            }
            Refused::NotDecrypted(why) => why.at(file, self.offset(lsn)),
        }
    }

    /// The error for a failed read at `lsn`: `NotFound` if no record starts there, otherwise the
    /// corruption.
    #[cold]
    fn explain(&self, lsn: Lsn, limit: Lsn) -> Error {
        let not_found = Error::NotFound { lsn, next: limit };
        if lsn < self.first_lsn() || lsn >= limit {
            return not_found;
        }
        match self.block_or_corruption(lsn, limit) {
            Ok(Ok(block)) => self.explain_in_block(&block, lsn).unwrap_or(not_found),
            Ok(Err(damage)) => damage.into(),
            Err(e) => e,
        }
    }

    fn explain_in_block(&self, block: &BlockHeader, lsn: Lsn) -> Option<Error> {
        let end = block.records_end();
        let mut at = block.lsn.plus(BLOCK_HEADER as u64);
        while at <= lsn && at.plus(PLAIN_HEADER as u64) <= end {
            match self.record_header(at, end) {
                Ok(Ok(h)) => at = at.plus(h.padded_len()),
                // Record boundaries are unknown after the first invalid header.
                Ok(Err(_)) => return Some(self.damage(at, end, CorruptionReason::RecordHeader).into()),
                Err(e) => return Some(e),
            }
        }
        None
    }
}
