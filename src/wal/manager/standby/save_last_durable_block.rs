//! Saves the last durable block on the standby when the primary returns an I/O error.
//!
//! A file system that fails during a sync may report that sync as successful, and return the error
//! only from the next call. The last acknowledged block is then in the page cache but not on the
//! disk. Once the failover has sealed its segment, recovery would refuse the whole log because of
//! it. The block is therefore copied to a file of its own, from which recovery restores it.
//!
//! The segments and their chain are the same with or without the copy, so a copy that fails or is
//! torn by a crash does no harm.

use std::io::{self, ErrorKind};

use crate::error::{Error, Result, SYNC_NAMES};
use crate::format::failover_block;
use crate::format::segment::parse_file_name;
use crate::io::{Side, write_all_at};
use crate::lsn::Lsn;
use crate::wal::manager::SegmentManager;
use crate::wal::segment::{Segment, Tip, Window};

impl SegmentManager {
    /// Copies the block that ends at `tip` to the standby, if the log has just left the primary.
    pub(in crate::wal::manager) fn copy_last_block(&self, tip: Tip) -> Result<()> {
        let Some(pair) = self.dirs.pair().filter(|pair| pair.active() == Side::Standby) else {
            return Ok(());
        };
        let Some(segment) = tip.segment.and_then(|id| self.table.get(id)) else { return Ok(()) };
        // The prefetch has a timeout, so the reads below do not block on the failed disk.
        if pair.side_of(&segment.path) != Side::Primary || !self.prefetch(&segment) {
            return Ok(());
        }
        let copy = read_last_block(&segment, tip.end).map_err(Error::at("read", &segment.path))?;
        let Some(copy) = copy else { return Ok(()) };
        let name = failover_block::file_name(&segment.name);
        if !self.standby.add_block_copy(&name, copy.len() as u64) {
            return Ok(());
        }
        let standby = pair.at(Side::Standby);
        let path = standby.path_of(&name);
        let file = standby.create(&name).map_err(Error::at("create", &path))?;
        write_all_at(&*file, &copy, 0).map_err(Error::at("write", &path))?;
        file.sync_all().map_err(Error::at("fsync", &path))?;
        standby.sync().map_err(Error::at(SYNC_NAMES, standby.path()))
    }

    /// Schedules the block copies (last durable blocks, saved on the standby at failovers) for
    /// deletion if the segment `started` is on the primary. The primary's file system has then made
    /// a new segment durable, so it did not fail for good. Returns whether there were any copies.
    pub(in crate::wal::manager) fn discard_block_copies(&self, started: &Segment) -> bool {
        if self.dirs.pair().is_none_or(|pair| pair.side_of(&started.path) != Side::Primary) {
            return false;
        }
        let copies = self.standby.take_block_copies();
        let any = !copies.is_empty();
        self.recycler.discard_files(copies);
        any
    }

    /// Deletes the block copies of released segments, which recovery no longer reads.
    pub(crate) fn delete_released_block_copies(&self) -> Result<()> {
        let _no_releases = self.pause_releases();
        let is_released = |name: &str| {
            let segment = failover_block::segment_of(name).and_then(parse_file_name);
            segment.is_some_and(|(id, _)| self.table.get(id).is_none())
        };
        self.recycler.discard_files(self.standby.take_block_copies_if(is_released));
        self.recycler.delete_obsolete(&self.monitor.release)
    }
}

/// The encoded copy of the block that ends at `end`, or `None` if the segment is empty. Reads with
/// `pread`, because a failed read through the memory mapping would raise `SIGBUS`.
fn read_last_block(segment: &Segment, end: Lsn) -> io::Result<Option<Vec<u8>>> {
    let mut window = Window::new(&*segment.file, segment.offset(end));
    let mut lsn = segment.first_lsn();
    while lsn < end {
        let Some(Ok((header, _, bytes))) = window.block(lsn, &segment.generation)? else {
            return Err(ErrorKind::InvalidData.into());
        };
        let next = header.end(segment.generation.block_align);
        if next == end {
            return Ok(Some(failover_block::encode(lsn, bytes)));
        }
        lsn = next;
    }
    Ok(None)
}
