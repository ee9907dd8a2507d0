//! Support for logs that are restored from an archive: the file that marks a log as restored, and
//! truncation in the middle of a block.
//!
//! A restored Raft member has lost votes and entries that it acknowledged, and must not vote until
//! it has caught up. The program that restores a log may lack the codec that is needed to record
//! this in the log's groups, so it leaves the file `restored`, and the Raft layer acts on it when
//! it opens the log.
//!
//! The file is empty until the Raft layer has recorded the loss in the groups. Afterwards it holds
//! the durable LSN of that moment, as a `u64`. If the log ever ends below that LSN again, as after
//! undoing a repair, the loss is recorded again.
//!
//! A repair that discards records without reading them leaves the file `lost-data` for the same
//! purpose. That file is removed once the loss is recorded, and an undo saves and restores it.

use crate::error::{Error, Result};
use crate::format::block::{BLOCK_HEADER, BlockHeader};
use crate::format::record::RecordHeader;
use crate::format::segment::{Generation, Predecessor, SegmentHeader};
use crate::io::{Access, read_full_at, sync_names, write_all_at};
use crate::lsn::Lsn;
use crate::util::random::random_u64;
use crate::util::size_conversions::{in_header, in_memory};
use crate::wal::Wal;
use crate::wal::recovery::{LOST_DATA, RESTORED};
use crate::wal::segment::{check_block, decompress_block, move_block};

impl Wal {
    /// Calls `declare` if the log was restored from an archive and no earlier call has recorded the
    /// resulting data loss. `declare` must make its changes durable, and is repeated after a crash.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))]
    pub(crate) fn if_restored<E: From<Error>>(
        &self,
        declare: impl FnOnce() -> std::result::Result<(), E>,
    ) -> std::result::Result<(), E> {
        let failed = |op| Error::at(op, self.disk().path().join(RESTORED));
        let mark = match self.disk().open(RESTORED, Access::ReadWrite) {
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            mark => mark.map_err(failed("open"))?,
        };
        let mut bytes = [0; 8];
        read_full_at(&*mark, &mut bytes, 0).map_err(failed("read"))?;
        let declared_at = Lsn::new(u64::from_le_bytes(bytes));
        if declared_at > Lsn::ZERO && declared_at <= self.durable_lsn() {
            return Ok(());
        }
        declare()?;
        // Store at least 1, because 0 means that `declare` has not run. Otherwise groups created
        // later in an empty log would be marked as restored too.
        let end = self.durable_lsn().get().max(1).to_le_bytes();
        let written: Result<()> =
            write_all_at(&*mark, &end, 0).and_then(|()| mark.sync_all()).map_err(failed("write"));
        Ok(written?)
    }

    /// Calls `declare` if a repair has discarded records and no earlier call has recorded that
    /// loss. `declare` must make its changes durable, and is repeated after a crash.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))]
    pub(crate) fn if_repair_lost_data<E: From<Error>>(
        &self,
        declare: impl FnOnce() -> std::result::Result<(), E>,
    ) -> std::result::Result<(), E> {
        let disk = self.disk();
        let failed = |op| Error::at(op, disk.path().join(LOST_DATA));
        match disk.open(LOST_DATA, Access::Read) {
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            mark => drop(mark.map_err(failed("open"))?),
        }
        declare()?;
        disk.remove(LOST_DATA).map_err(failed("remove"))?;
        Ok(sync_names(&**disk)?)
    }
}

/// The bytes of a block of the segment `generation`, uncompressed. `None` if they are corrupt.
#[doc(hidden)]
#[must_use]
pub fn uncompressed_block(generation: &Generation, header: &BlockHeader, block: Vec<u8>) -> Option<Vec<u8>> {
    decompress_block(block, header, &generation.identity()).ok()
}

/// A new segment that holds the first records of a block, at their original LSNs.
#[derive(Debug)]
#[doc(hidden)]
pub struct SplitBlock {
    /// The new segment.
    pub generation: Generation,
    /// The contents of the new segment's file, up to the end of the block.
    pub bytes: Vec<u8>,
    /// The LSN after the last record.
    pub records_end: Lsn,
}

impl SplitBlock {
    /// Keeps the records of `block` that begin below `below`. The block lies in the segment `old`,
    /// whose predecessor is `before`. Returns `None` if the block is corrupt or no record is left.
    #[must_use]
    pub fn new(
        old: &Generation,
        before: Option<Predecessor>,
        header: &BlockHeader,
        block: Vec<u8>,
        below: Lsn,
    ) -> Option<SplitBlock> {
        let identity = old.identity();
        check_block(&block, header, &identity).ok()?;
        let mut block = decompress_block(block, header, &identity).ok()?;
        let mut len = BLOCK_HEADER;
        let mut records = 0;
        while records < header.records && header.lsn.plus(len as u64) < below {
            let record =
                RecordHeader::decode(block.get(len..)?, &identity, header.lsn.plus(len as u64)).ok()?;
            len += in_memory(record.padded_len());
            records += 1;
        }
        let kept = BlockHeader { body_len: in_header(len - BLOCK_HEADER), records, ..*header };
        block.truncate(len);
        block.resize(in_memory(kept.padded_len(old.block_align)), 0);
        // The new segment replaces the old one if `block` was the old one's first block, and
        // follows it otherwise.
        let (id, predecessor) = match header.lsn == old.first_lsn {
            true => (old.id, before),
            false => {
                (old.id.next(), Some(Predecessor { id: old.id, end: header.lsn, digest: header.previous }))
            }
        };
        let salt = random_u64();
        let first_lsn = header.lsn;
        let generation =
            Generation { id, salt, first_lsn, recycled: false, before: None, shrunk: None, ..*old };
        move_block(&mut block, kept, &identity, &generation.identity(), header.previous);
        let durable = predecessor.map_or(header.durable, |predecessor| predecessor.end);
        let page = SegmentHeader { id, first_lsn, salt, predecessor, durable }.encode(old.uuid);
        let bytes = [&generation.encode()[..], &page, &block].concat();
        (records > 0).then_some(SplitBlock { generation, bytes, records_end: kept.records_end() })
    }
}
