//! [`NewSegments`] writes the segments that take the place of all of a log's old ones.
//!
//! ```text
//!  write and sync <name>.tmp ── verify them ── the superblock begins with them ── rename each ── remove the old files
//!  \_________ the old log; an open removes the new files ______/ \__ refused; a repair continues __/ \__ the new log __/
//! ```
//!
//! The new segments have higher ids and LSNs than the old ones. To the log, the old ones then look
//! released.

use std::sync::Arc;

use super::overlay::{Overlay, Substitute};
use crate::error::{Error, Result};
use crate::format::block::{BLOCK_HEADER, BlockHeader, BlockKind};
use crate::format::record::remask;
use crate::format::segment::{Generation, Predecessor, SegmentHeader, file_name};
use crate::format::superblock::Superblock;
use crate::format::{DATA_START, PAGE, TEMPORARY, align_up};
use crate::io::{Disk, File, create_in_place, sync_names, write_all_at};
use crate::lsn::{Lsn, SegmentId};
use crate::util::random::random_u64;
use crate::util::size_conversions::{in_header, in_memory};
use crate::wal::commit::Batch;
use crate::wal::recovery::IntactSegments;

/// The size at which a batch becomes a block, unless the segments are smaller.
const BLOCK_BYTES: u64 = 256 << 10;

/// The properties that the new segments take over from the old ones.
#[derive(Clone, Copy, Debug)]
pub(super) struct Layout {
    pub(super) capacity: u64,
    pub(super) block_align: u32,
    /// The timestamp of all blocks. Entries have their own.
    pub(super) time: u32,
    /// The first new segment names this one as its predecessor. It never existed.
    pub(super) after: Predecessor,
}

/// Whether the segments are written, or only laid out to learn their size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Write,
    Measure,
}

/// The new segments, under temporary names. Dropping this value removes them.
#[derive(Debug)]
pub(crate) struct NewSegments {
    disk: Arc<dyn Disk>,
    mode: Mode,
    superblock: Superblock,
    layout: Layout,
    names: Vec<String>,
    current: Option<Generation>,
    /// The file of `current`.
    file: Option<Arc<dyn File>>,
    /// The total length of the files.
    bytes: u64,
    /// The last block so far.
    last: Predecessor,
}

fn temporary(name: &str) -> String {
    format!("{name}{TEMPORARY}")
}

impl NewSegments {
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        mode: Mode,
        superblock: Superblock,
        layout: Layout,
    ) -> NewSegments {
        NewSegments {
            disk,
            mode,
            superblock,
            layout,
            names: Vec::new(),
            current: None,
            file: None,
            bytes: 0,
            last: layout.after,
        }
    }

    /// Ends a measurement. Returns the total length of the files.
    pub(crate) fn into_size(mut self) -> Result<u64> {
        debug_assert_eq!(self.mode, Mode::Measure);
        self.write_block(&[])?;
        Ok(self.bytes)
    }

    /// The timestamp for a record whose own is unknown; `None` if the log's format has none.
    pub(crate) fn time(&self) -> Option<u32> {
        Some(self.layout.time).filter(|time| *time > 0)
    }

    /// Writes and clears the batch if it has reached the size of a block.
    pub(crate) fn write_if_full(&mut self, batch: &mut Batch) -> Result<()> {
        if batch.size_in_log() >= BLOCK_BYTES.min(self.layout.capacity / 4) {
            self.write(batch)
        } else {
            Ok(())
        }
    }

    /// Writes and clears the batch.
    pub(crate) fn write(&mut self, batch: &mut Batch) -> Result<()> {
        if !batch.is_complete() {
            return Err(Error::internal("a record could not be encoded for the repaired log"));
        }
        if !batch.is_empty() {
            self.write_block(batch.body())?;
        }
        batch.clear();
        Ok(())
    }

    fn write_block(&mut self, records: &[u8]) -> Result<()> {
        let lsn = self.last.end;
        let len = align_up((BLOCK_HEADER + records.len()) as u64, self.layout.block_align.into());
        let generation = match self.current {
            Some(it) if lsn.since(it.first_lsn) + len <= it.capacity => it,
            _ => self.begin_segment(len)?,
        };
        let identity = generation.identity();
        let mut block = [&[0; BLOCK_HEADER], records].concat();
        let (start, body) = block.split_at_mut(BLOCK_HEADER);
        let header = BlockHeader {
            kind: if records.is_empty() { BlockKind::Marker } else { BlockKind::Data },
            lsn,
            durable: lsn,
            body_len: in_header(records.len()),
            records: remask(body, lsn.plus(BLOCK_HEADER as u64), |lsn| identity.mask(lsn)),
            previous: self.last.digest,
            time: self.layout.time,
        };
        let encoded = header.encode(&identity);
        start.copy_from_slice(&encoded);
        block.resize(in_memory(len), 0);
        if let Some(file) = &self.file {
            write_all_at(&**file, &block, DATA_START + lsn.since(generation.first_lsn))
                .map_err(self.failed("write"))?;
        }
        self.last =
            Predecessor { id: generation.id, end: lsn.plus(len), digest: BlockHeader::digest(&encoded) };
        Ok(())
    }

    fn begin_segment(&mut self, first_block: u64) -> Result<Generation> {
        self.sync_current()?;
        let generation = Generation {
            version: self.superblock.version,
            uuid: self.superblock.uuid,
            id: self.last.id.next(),
            salt: random_u64(),
            first_lsn: self.last.end,
            capacity: self.layout.capacity.max(first_block),
            block_align: self.layout.block_align,
            recycled: false,
            before: None,
            shrunk: None,
        };
        self.current = Some(generation);
        self.bytes += generation.file_len();
        if self.mode == Mode::Measure {
            return Ok(generation);
        }
        let Generation { id, first_lsn, salt, uuid, .. } = generation;
        let header = SegmentHeader { id, first_lsn, salt, predecessor: Some(self.last), durable: first_lsn };
        let name = file_name(id, first_lsn);
        // An interrupted repair may have left this file. If it cannot be removed, `create` fails.
        drop(self.disk.remove(&temporary(&name)));
        self.names.push(name.clone());
        let file = create_in_place(&*self.disk, &temporary(&name)).map_err(self.failed("create"))?;
        file.set_len(generation.file_len()).map_err(self.failed("extend"))?;
        write_all_at(&*file, &generation.encode(), 0).map_err(self.failed("write"))?;
        write_all_at(&*file, &header.encode(uuid), PAGE as u64).map_err(self.failed("write"))?;
        self.file = Some(file);
        Ok(generation)
    }

    fn sync_current(&self) -> Result<()> {
        self.file.as_ref().map_or(Ok(()), |file| file.sync_all().map_err(self.failed("fsync")))
    }

    fn failed(&self, op: &'static str) -> impl FnOnce(std::io::Error) -> Error + use<> {
        let path = self.disk.path_of(&temporary(self.names.last().map_or("", String::as_str)));
        move |e| Error::io(op, path, e)
    }

    /// Makes the segments durable. Returns the log as it will be with them.
    pub(crate) fn finish(&mut self) -> Result<Arc<dyn Disk>> {
        self.write_block(&[])?;
        self.sync_current()?;
        sync_names(&*self.disk)?;
        let mut overlay = Overlay::over(&self.disk, IntactSegments::default());
        overlay.set_superblock(self.recorded_in(self.superblock));
        for name in &self.names {
            overlay.substitute(name, Substitute { disk: Arc::clone(&self.disk), name: temporary(name) });
        }
        Ok(overlay.as_disk())
    }

    /// The superblock of the log that consists of these segments.
    pub(super) fn recorded_in(&self, superblock: Superblock) -> Superblock {
        let oldest: SegmentId = self.layout.after.id.next();
        let durable: Lsn = self.last.end;
        Superblock { oldest, newest: Some(self.last.id), durable, ready: None, ..superblock }
    }

    /// Gives the segments their names, after `commit` has recorded them in the superblock. From
    /// that call on the files stay, even after an error.
    pub(super) fn install(mut self, commit: impl FnOnce(&NewSegments) -> Result<()>) -> Result<()> {
        self.file = None;
        let names = std::mem::take(&mut self.names);
        commit(&self)?;
        for name in &names {
            let from = temporary(name);
            self.disk.rename(&from, name).map_err(Error::at("rename", self.disk.path_of(&from)))?;
        }
        sync_names(&*self.disk)
    }
}

impl Drop for NewSegments {
    fn drop(&mut self) {
        for name in &self.names {
            // Best effort: the next open removes what remains.
            drop(self.disk.remove(&temporary(name)));
        }
    }
}
