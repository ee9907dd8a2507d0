//! Writes the file that replaces a sealed segment when it is shrunk.
//!
//! The result is an ordinary segment with the same id and first LSN, a new salt and fewer blocks.
//! It is written under a temporary name, and is complete and durable before it gets its own.

use std::path::PathBuf;
use std::sync::Arc;

use super::{SealInput, Segment, SegmentReader, Summary, load_footer, seal};
use crate::error::{CorruptionReason, Error, Result};
use crate::format::block::{BLOCK_HEADER, BlockHeader, BlockKind};
use crate::format::record::remask;
use crate::format::segment::{Generation, SegmentHeader, Shrunk, shrink_count, shrunk_file_name};
use crate::format::{PAGE, TEMPORARY, WITH_SHRINKING};
use crate::io::{Access, Disk, File, create_in_place, read_exact_at, sync_names, write_all_at};
use crate::lsn::Lsn;
use crate::util::size_conversions::{in_header, in_memory};
use crate::wal::codec::Decoder;
use crate::wal::options::ReadMode;
use crate::wal::stall_detector::CallTracker;

/// A shrunk segment that is not part of the log yet. Dropping it removes its file.
pub(crate) struct ShrunkFile {
    disk: Arc<dyn Disk>,
    original: Arc<Segment>,
    decoder: Decoder,
    file: Arc<dyn File>,
    /// The file's name once it is complete.
    name: String,
    /// The file's name now. `None` once the log owns the file.
    present_name: Option<String>,
    generation: Generation,
    header: SegmentHeader,
    /// The footer's fields for the blocks written so far. The digest is the original segment's.
    contents: SealInput,
    /// The digest of the last block so far.
    previous: u32,
    /// The timestamp of all blocks, which is the original's last. Entries have their own.
    time: u32,
}

impl ShrunkFile {
    /// Creates an empty replacement for a segment that has its footer.
    pub(crate) fn create(
        disk: Arc<dyn Disk>,
        original: Arc<Segment>,
        decoder: Decoder,
        salt: u64,
    ) -> Result<Self> {
        let Some(footer) = original.footer().map(|loaded| loaded.footer) else {
            return Err(Error::internal("a segment without a footer cannot be shrunk"));
        };
        let header = SegmentHeader { salt, ..read_header(&original)? };
        let generation = Generation {
            version: WITH_SHRINKING,
            salt,
            recycled: false,
            before: None,
            shrunk: None,
            ..original.generation
        };
        let count = shrink_count(&original.name).saturating_add(1);
        let name = shrunk_file_name(generation.id, generation.first_lsn, count);
        let temporary = format!("{name}{TEMPORARY}");
        // A failed attempt may have been unable to remove its file. If so, `create` reports that.
        drop(disk.remove(&temporary));
        let file =
            create_in_place(&*disk, &temporary).map_err(Error::at("create", disk.path_of(&temporary)))?;
        Ok(ShrunkFile {
            disk,
            original,
            decoder,
            file,
            name,
            present_name: Some(temporary),
            generation,
            header,
            contents: SealInput { end: generation.first_lsn, digest: footer.digest, records: 0, blocks: 0 },
            previous: header.previous_digest(),
            time: footer.times.1,
        })
    }

    fn path(&self) -> PathBuf {
        self.disk.path_of(self.present_name.as_ref().unwrap_or(&self.name))
    }

    /// Appends a block with the framed records of a batch, or a marker block if there are none.
    ///
    /// The block is synced at once. A commit's sync may have to wait for it, and would otherwise
    /// wait for the whole file.
    pub(crate) fn write_block(&mut self, records: &[u8]) -> Result<()> {
        let identity = self.generation.identity();
        let lsn = self.contents.end;
        let mut block = [&[0; BLOCK_HEADER], records].concat();
        let (start, body) = block.split_at_mut(BLOCK_HEADER);
        let header = BlockHeader {
            kind: if records.is_empty() { BlockKind::Marker } else { BlockKind::Data },
            lsn,
            durable: lsn,
            body_len: in_header(records.len()),
            records: remask(body, lsn.plus(BLOCK_HEADER as u64), |lsn| identity.mask(lsn)),
            previous: self.previous,
            time: self.time,
        };
        let encoded = header.encode(&identity);
        start.copy_from_slice(&encoded);
        block.resize(in_memory(header.padded_len(self.generation.block_align)), 0);
        write_all_at(&*self.file, &block, self.original.offset(lsn))
            .map_err(Error::at("write", self.path()))?;
        self.file.sync_data().map_err(Error::at("fdatasync", self.path()))?;
        self.previous = BlockHeader::digest(&encoded);
        self.contents.end = header.end(self.generation.block_align);
        self.contents.records += u64::from(header.records);
        self.contents.blocks += 1;
        Ok(())
    }

    /// Whether the blocks so far end before those of the original. Later LSNs may be another
    /// segment's.
    pub(crate) fn is_smaller(&self) -> bool {
        Some(self.contents.end) < self.original.end()
    }

    /// A reader of the blocks so far.
    pub(crate) fn reader(&self) -> Result<SegmentReader> {
        let segment = self.segment_in(Arc::clone(&self.file))?;
        Ok(SegmentReader::new(segment, self.contents.end, self.decoder.clone()))
    }

    fn segment_in(&self, file: Arc<dyn File>) -> Result<Arc<Segment>> {
        let segment = Segment::new(self.generation, file, self.name.clone(), self.path(), false)?;
        segment.set_end(self.contents.end);
        Ok(Arc::new(segment))
    }

    /// Writes the header pages and the footer, and syncs the file.
    pub(crate) fn complete(&mut self, summary: &Summary) -> Result<()> {
        if self.contents.blocks == 0 || !self.is_smaller() {
            return Err(Error::internal("a shrunk segment is empty, or not smaller than its original"));
        }
        self.generation.shrunk = Some(Shrunk { end: self.contents.end, digest: self.contents.digest });
        let pages = [self.generation.encode(), self.header.encode(self.generation.uuid)];
        write_all_at(&*self.file, pages.as_flattened(), 0).map_err(Error::at("write", self.path()))?;
        let reader = self.reader()?;
        let summary = reader.encrypt_summary(summary)?;
        seal(&reader.segment, &self.contents, &summary, ReadMode::Pread, &CallTracker::default())
    }

    /// Durably gives the complete file its name, so that the next open uses it instead of the
    /// original. Returns it as a segment.
    pub(crate) fn publish(&mut self, read_mode: ReadMode) -> Result<Arc<Segment>> {
        let temporary = format!("{}{TEMPORARY}", self.name);
        self.disk.rename(&temporary, &self.name).map_err(Error::at("rename", self.path()))?;
        self.present_name = Some(self.name.clone());
        sync_names(&*self.disk)?;
        let file = self.disk.open(&self.name, Access::ReadWrite).map_err(Error::at("open", self.path()))?;
        let segment = self.segment_in(file)?;
        let end = self.contents.end;
        match load_footer(&segment, end, read_mode)? {
            Some(footer) => segment.set_footer(footer),
            None => return Err(segment.damage(end, end, CorruptionReason::Footer).into()),
        }
        Ok(segment)
    }

    /// Leaves the file in place, because it has become part of the log.
    pub(crate) fn keep(mut self) {
        self.present_name = None;
    }
}

impl Drop for ShrunkFile {
    fn drop(&mut self) {
        if let Some(name) = &self.present_name {
            // Best effort. The next open removes a temporary file, and may use a published one.
            drop(self.disk.remove(name));
        }
    }
}

/// The header page as it is stored, which recovery may have translated in memory.
pub(super) fn read_header(segment: &Segment) -> Result<SegmentHeader> {
    let mut page = [0; PAGE];
    read_exact_at(&*segment.file, &mut page, PAGE as u64).map_err(Error::at("read", &segment.path))?;
    let first: Lsn = segment.first_lsn();
    let header = SegmentHeader::decode(&page, segment.generation.uuid).ok();
    let header = header.filter(|header| header.salt == segment.generation.salt);
    header.ok_or_else(|| segment.damage(first, first, CorruptionReason::SegmentHeader).into())
}
