//! Rewrites the unconfirmed tail of a log into a new segment.
//!
//! Blocks at or above the proven LSN pass their checksums, but may not be on the device. After a
//! process crash they may exist only in the page cache, and after a failed sync even in pages
//! marked clean, so syncing the file again would prove nothing. They are therefore copied, with
//! their LSNs, into a new segment under a temporary name. That file is synced and renamed, and the
//! directory is synced. Until the rename is durable, the old segment is authoritative. Afterwards
//! the new one is, and its header seals its predecessor where the copy begins. A crash at any point
//! leaves one state or the other.
//!
//! A purge can relocate a record that is larger than the rest of the reserve. If there is no space
//! to copy such a tail, it is written over itself instead. A power failure can then destroy it,
//! which loses nothing: a release of the originals would have proven the tail durable. An entry
//! that replaced a corrupt one is then reported as corrupt again.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use crate::error::{Error, Result};
use crate::format::TEMPORARY;
use crate::format::block::BlockHeader;
use crate::format::segment::{Generation, Predecessor, SegmentHeader, file_name};
use crate::format::{DATA_START, PAGE};
use crate::io::{
    Access, Disk, File, create_in_place, read_exact_at, reuse_in_place, sync_names, write_all_at,
};
use crate::lsn::{Lsn, SegmentId};
use crate::util::size_conversions::in_memory;
use crate::wal::options::ReadMode;
use crate::wal::segment::{
    RESERVE_FILE, ReserveSync, Segment, SpacePool, check_block, decompress_block, make_reserve, move_block,
    rename_with_reserve, size_of,
};
use crate::wal::stall_detector::CallTracker;

/// The source range and the target segment of a tail rewrite.
#[derive(Clone, Copy)]
pub(crate) struct Rewrite<'a> {
    /// The disk that gets the copy. A copy into the reserve needs a disk with only one reserve, so
    /// it must not be a pair that has a standby.
    pub(crate) disk: &'a Arc<dyn Disk>,
    pub(crate) from: &'a Segment,
    /// The first block to copy.
    pub(crate) start: Lsn,
    /// The LSN after the last block to copy.
    pub(crate) end: Lsn,
    /// The predecessor named in the new segment's header.
    pub(crate) predecessor: Option<Predecessor>,
    /// The digest of the block before `start`.
    pub(crate) previous: u32,
    pub(crate) id: SegmentId,
    pub(crate) salt: u64,
    pub(crate) read_mode: ReadMode,
    /// The log's format version.
    pub(crate) version: u32,
}

/// A complete and synced copy of the log's unconfirmed tail under its temporary name, not yet part
/// of the log. Dropping it before it is renamed removes the file.
#[derive(Debug)]
pub(crate) struct Copied {
    disk: Arc<dyn Disk>,
    temporary: String,
    has_name: bool,
    read_mode: ReadMode,
    /// The segment that the copy becomes when it is renamed.
    pub(crate) segment: Arc<Segment>,
    /// The digest of its last block.
    pub(crate) digest: u32,
}

/// The digest and the time of the last block that was copied.
struct LastCopied {
    digest: u32,
    time: u32,
}

impl Copied {
    /// Renames the copy of the tail, which makes it part of the log. Returns the segment, reopened
    /// under its final name.
    pub(crate) fn name(mut self) -> Result<Arc<Segment>> {
        let disk = Arc::clone(&self.disk);
        let made = Arc::clone(&self.segment);
        let temporary = disk.path_of(&self.temporary);
        rename_with_reserve(&*disk, &self.temporary, &made.name).map_err(Error::at("rename", temporary))?;
        self.has_name = true;
        sync_names(&*disk)?;
        let file = disk.open(&made.name, Access::ReadWrite).map_err(Error::at("open", &made.path))?;
        let name = made.name.clone();
        let path = made.path.clone();
        let named = Segment::new(made.generation, file, name, path, self.read_mode == ReadMode::Mmap)?;
        named.date(made.newest_time());
        Ok(Arc::new(named))
    }
}

impl Drop for Copied {
    fn drop(&mut self) {
        if !self.has_name {
            // Best effort: the next open removes what remains.
            drop(self.disk.remove(&self.temporary));
        }
    }
}

impl Rewrite<'_> {
    /// The temporary file name of the tail's copy.
    pub(crate) fn temporary(&self) -> String {
        format!("{}{TEMPORARY}", file_name(self.id, self.start))
    }

    pub(crate) fn fits_reserve(&self) -> bool {
        let free = self.disk.free_space().unwrap_or(0);
        DATA_START + self.end.since(self.start) <= size_of(self.disk, RESERVE_FILE).saturating_add(free)
    }

    /// Makes the tail durable where it is, with the segment's header if that is unproven too. The
    /// tail must have only relocated records.
    pub(crate) fn run_in_place(&self, header: Option<&SegmentHeader>) -> Result<()> {
        let io = |op| Error::at(op, &self.from.path);
        let file = self.from.file.writable().map_err(io("open"))?;
        if let Some(header) = header {
            write_all_at(&*file, &header.encode(self.from.generation.uuid), PAGE as u64)
                .map_err(io("write"))?;
        }
        let offset = self.from.offset(self.start);
        let mut bytes = vec![0; in_memory(self.from.offset(self.end) - offset)];
        read_exact_at(&*file, &mut bytes, offset).map_err(io("read"))?;
        write_all_at(&*file, &bytes, offset).map_err(io("write"))?;
        file.sync_data().map_err(io("fdatasync"))?;
        // After a failed sync, the page cache may have dropped the blocks since they were scanned.
        let mut at = self.start;
        while at < self.end {
            let (block, _) = self.block(at)?;
            at = at.plus(block.len() as u64);
        }
        Ok(())
    }

    /// Copies the tail into this directory's reserve, or into that of the `standby`.
    pub(crate) fn run_from_either_reserve(self, standby: Option<&Arc<dyn Disk>>) -> Result<Copied> {
        let Some(disk) = standby else { return self.run_from_reserve() };
        let on_standby = Rewrite { disk, ..self };
        // A failed attempt loses its reserve, so the likelier one comes first. Free space is only a
        // hint, because of quotas.
        let [first, second] = if self.fits_reserve() { [self, on_standby] } else { [on_standby, self] };
        first.run_from_reserve().or_else(|_| second.run_from_reserve())
    }

    /// Copies the tail into the reserve (the file that holds space for a full disk), and creates a
    /// new reserve from the space that is left.
    fn run_from_reserve(&self) -> Result<Copied> {
        let had = size_of(self.disk, RESERVE_FILE);
        let copied = match self.run(SpacePool::Reserve) {
            // An interrupted open has used the reserve up, and its copy has been deleted since.
            Err(e) if e.io_kind() == Some(ErrorKind::NotFound) => self.run(SpacePool::Ordinary)?,
            copied => copied?,
        };
        // Best effort: the request for the first segment tries again, and reports a failure.
        let rest = had.saturating_sub(copied.segment.file_bytes());
        // A power failure could otherwise keep the new, empty reserve, and lose the renamed one.
        let renamed = sync_names(&**self.disk);
        drop(renamed.and_then(|()| make_reserve(self.disk, rest, ReserveSync::Now, &CallTracker::default())));
        Ok(copied)
    }

    /// Copies the unconfirmed tail into a new segment file under a temporary name. With
    /// `SpacePool::Reserve`, the copy may use the disk space set aside for a full disk.
    pub(crate) fn run(&self, pool: SpacePool) -> Result<Copied> {
        let name = file_name(self.id, self.start);
        let temporary = self.temporary();
        let path = self.disk.path_of(&temporary);
        let io = |op| Error::at(op, &path);
        let need = self.end.since(self.start);
        let generation = Generation {
            version: self.version,
            uuid: self.from.generation.uuid,
            id: self.id,
            salt: self.salt,
            first_lsn: self.start,
            // Allocate only enough for the copy, so that opening does not wait for a whole segment.
            capacity: need,
            block_align: self.from.generation.block_align,
            recycled: false,
            // `before` links preallocated segments that have no header yet. This file gets its
            // final name only with a valid header, which records its predecessor.
            before: None,
            shrunk: None,
        };
        let file = match pool {
            SpacePool::Ordinary => create_in_place(&**self.disk, &temporary).map_err(io("create"))?,
            SpacePool::Reserve => {
                rename_with_reserve(&**self.disk, RESERVE_FILE, &temporary)
                    .map_err(io("rename the reserve to"))?;
                reuse_in_place(&**self.disk, &temporary).map_err(io("open"))?.file
            }
        };
        let LastCopied { digest, time } = match self.fill(&*file, &generation, &path) {
            Ok(filled) => filled,
            Err(e) => {
                // Best effort: the next open removes what remains.
                drop(self.disk.remove(&temporary));
                return Err(e.needing_space(generation.file_len()));
            }
        };
        let path = self.disk.path_of(&name);
        let segment = Segment::new(generation, file, name, path, self.read_mode == ReadMode::Mmap)?;
        // Later blocks in this segment must not have earlier timestamps.
        segment.date(time);
        Ok(Copied {
            disk: Arc::clone(self.disk),
            temporary,
            has_name: false,
            read_mode: self.read_mode,
            segment: Arc::new(segment),
            digest,
        })
    }

    /// Writes the new segment, with the copied blocks, to `file`.
    fn fill(&self, file: &dyn File, generation: &Generation, path: &Path) -> Result<LastCopied> {
        let io = |op| Error::at(op, path);
        // A file taken from the reserve may be too long or too short.
        file.set_len(generation.file_len()).map_err(io("truncate"))?;
        file.allocate(generation.file_len()).map_err(io("allocate"))?;
        let identity = generation.identity();
        let mut previous = self.previous;
        let mut at = self.start;
        let mut time = 0;
        while at < self.end {
            let (mut bytes, header) = self.block(at)?;
            time = header.time;
            previous = move_block(&mut bytes, header, &self.from.identity, &identity, previous);
            let offset = DATA_START + at.since(self.start);
            write_all_at(file, &bytes, offset).map_err(io("write"))?;
            at = at.plus(bytes.len() as u64);
        }
        let header = SegmentHeader {
            id: generation.id,
            first_lsn: self.start,
            salt: generation.salt,
            predecessor: self.predecessor,
            durable: self.start,
        };
        write_all_at(file, &generation.encode(), 0).map_err(io("write"))?;
        write_all_at(file, &header.encode(generation.uuid), PAGE as u64).map_err(io("write"))?;
        file.sync_all().map_err(io("fsync"))?;
        Ok(LastCopied { digest: previous, time })
    }

    /// The block at `at`, read and verified a second time.
    fn block(&self, at: Lsn) -> Result<(Vec<u8>, BlockHeader)> {
        let header = self.from.read_block_header(at, self.end)?;
        let len = in_memory(header.padded_len(self.from.generation.block_align));
        let mut bytes = vec![0; len];
        read_exact_at(&*self.from.file, &mut bytes, self.from.offset(at))
            .map_err(Error::at("read", &self.from.path))?;
        let identity = &self.from.identity;
        let checked = check_block(&bytes, &header, identity);
        // Decompress the block, because its record checksums must be masked with the new segment's
        // salt.
        match checked.and_then(|_| decompress_block(bytes, &header, identity)) {
            Ok(bytes) => Ok((bytes, header)),
            Err(damage) => Err(self.from.damage(at, at.plus(damage.at), damage.reason).into()),
        }
    }
}
