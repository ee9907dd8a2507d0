//! Room for writes that cannot be refused any more.
//!
//! What the log has to write again or to finish has its space already: a segment is filled before it is used, and the
//! superblock only changes. But a file system that copies on write gives a new place to what is written again, and so does
//! one on which somebody copied the files without copying their bytes. Then such a write may find the disk full. The log
//! makes room for it out of what it keeps beside its records:
//!
//! ```text
//!  prepared segments without a block ── released files ── the reserve ── nothing: the write fails
//! ```
//!
//! Before an ordinary batch is accepted again, a new segment must be made, and the reserve before it: that is where a full
//! disk becomes the error of a batch that was not submitted.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::recycler::Surplus;
use super::segment_manager::SegmentManager;
use crate::error::{Error, Result};
use crate::format::superblock::Superblock;
use crate::format::{DATA_START, PAGE};
use crate::io::{Access, Pair};
use crate::wal::segment::{RESERVE_FILE, Segment, SuperblockFile, empty_reserve};
use crate::wal::stall_detector::CallTracker;

impl SegmentManager {
    /// Makes room for a block. Returns whether there was anything to give up.
    pub(super) fn give_up_files(&self) -> bool {
        self.give_up_released() || self.give_up_reserve()
    }

    fn give_up_released(&self) -> bool {
        let before = self.counters.segments_removed.get();
        let spares = self.spares.lock().give_up();
        self.surplus.lock().extend(spares);
        // What cannot be removed is tried again later.
        drop(self.remove_surplus(&CallTracker::default()));
        self.counters.segments_removed.get() > before
    }

    fn give_up_reserve(&self) -> bool {
        let _whole = self.reserve_at_work.lock();
        let (disk, reserve) = self.reserve_here();
        reserve.store(0, Ordering::Relaxed);
        matches!(empty_reserve(&*disk), Ok(true))
    }

    /// Changes the superblock.
    pub(super) fn write_superblock(
        &self,
        superblock: &mut SuperblockFile,
        change: impl Fn(&mut Superblock),
    ) -> Result<()> {
        let here = self.pair().map(Pair::here);
        if let Some(here) = here {
            superblock.go_to(here);
        }
        let mut hung = None;
        loop {
            match superblock.update(&change) {
                Err(e)
                    if e.is_full()
                        && (self.give_up_released() || matches!(self.shorten_reserve(), Ok(true))) => {}
                Err(e) => {
                    let Some(here) = here.filter(|here| superblock.side() == *here) else {
                        // Whoever can wait must know that it may help.
                        return Err(hung.filter(|_| !e.is_full()).unwrap_or(e));
                    };
                    hung = (e.io_kind() == Some(ErrorKind::TimedOut)).then_some(e);
                    // An open looks at both.
                    superblock.go_to(here.other());
                }
                done => return done,
            }
        }
    }

    /// Makes sure that the superblock can name a segment that is made from the reserve: afterwards nothing would be left.
    pub(super) fn make_room_for_superblock(&self) -> Result<()> {
        let mut superblock = self.superblock.lock();
        match superblock.write_again() {
            Err(e) if e.is_full() && self.shorten_reserve()? => superblock.write_again(),
            done => done,
        }
    }

    /// Frees as much of the reserve as the superblock takes, and no more: a block may need the rest, and blocks are still
    /// accepted. Returns whether the reserve was long enough.
    fn shorten_reserve(&self) -> Result<bool> {
        const SUPERBLOCK: u64 = 2 * PAGE as u64;
        let _whole = self.reserve_at_work.lock();
        let (disk, reserve) = self.reserve_here();
        let rest = reserve.load(Ordering::Relaxed).saturating_sub(SUPERBLOCK);
        if rest <= DATA_START + SUPERBLOCK {
            return Ok(false);
        }
        let path = disk.path().join(RESERVE_FILE);
        let file = disk.open(RESERVE_FILE, Access::ReadWrite).map_err(Error::at("open", &path))?;
        file.set_len(rest).map_err(Error::at("truncate", &path))?;
        reserve.store(rest, Ordering::Relaxed);
        Ok(true)
    }

    /// Gives up a prepared segment that has no block; its file is removed with the next ones. The superblock must not name
    /// it then: a file that it names may hold acknowledged blocks.
    pub(super) fn give_up_segment(&self, segment: &Arc<Segment>) -> Result<()> {
        let of_others = |ready: &Arc<Segment>| ready.id() != segment.id();
        let mut ready = self.ready.lock();
        if ready.last > Some(segment.id()) {
            ready.named.retain(of_others);
            ready.left.push(Arc::clone(segment));
            return Ok(());
        }
        drop(ready);
        let last =
            self.ready.lock().named.iter().rfind(|ready| of_others(ready)).map(|s| (s.id(), s.first_lsn()));
        self.write_superblock(&mut self.superblock.lock(), |sb| {
            self.note_progress(sb);
            if sb.ready.is_none_or(|(id, _)| id == segment.id()) {
                sb.ready = last;
            }
        })?;
        let mut ready = self.ready.lock();
        ready.named.retain(of_others);
        if ready.last > Some(segment.id()) {
            // A commit has left its disk meanwhile, and made one that names this one.
            ready.left.push(Arc::clone(segment));
            return Ok(());
        }
        ready.last = segment.generation.before;
        drop(ready);
        self.surplus.lock().push(Surplus::unused(segment.name.clone(), segment.file_bytes()));
        Ok(())
    }

    /// Records in the superblock what is durable now.
    pub(super) fn note_progress(&self, sb: &mut Superblock) {
        let newest = self.table.newest_with_a_block().map(|(id, _)| id);
        sb.durable = sb.durable.max(self.progress.durable());
        sb.newest = sb.newest.max(newest);
    }
}
