//! Frees disk space for writes that can no longer be rejected.
//!
//! Such writes normally need no new space: segments are preallocated, and the superblock is updated
//! in place. But a copy-on-write file system allocates new blocks for an overwrite, and so does any
//! file system on which the files share blocks with a reflink copy. The write can then fail with
//! `ENOSPC`, and the log frees the files that hold no records, in this order:
//!
//! ```text
//!  prepared segments without a block ── released files ── the reserve ── nothing: the write fails
//! ```
//!
//! The reserve is a file that only holds disk space for this situation. Before the log accepts
//! another ordinary batch (one that may not use the reserve), it must restore the reserve and
//! prepare a new segment. If the disk is still full, that batch is rejected before it is assigned
//! an LSN.

use std::ops::DerefMut;

use super::SegmentManager;
use super::superblock::update_in_either_dir;
use crate::error::Result;
use crate::format::superblock::Superblock;
use crate::lsn::Lsn;
use crate::wal::segment::{ReserveSync, SuperblockFile};

impl SegmentManager {
    /// Frees disk space for a block by deleting the released files or, failing that, freeing the
    /// reserve. Returns whether there was anything to free.
    pub(super) fn free_space_for_block(&self) -> bool {
        let has_freed = self.recycler.delete_all() || self.reserve.free_all();
        if has_freed {
            // Rewrite the superblock while there is space, so that it shares no disk blocks with a
            // reflink copy. A release must update the superblock, and may come when the disk is
            // full again.
            self.errors.record(&self.active_superblock().write_again());
        }
        has_freed
    }

    /// Calls `write` after it has deleted the released files or, failing that, cut the reserve to
    /// `kept` bytes. Returns `None` if neither frees any space.
    pub(crate) fn lend<T>(&self, kept: u64, write: impl FnOnce() -> T) -> Result<Option<T>> {
        let tracker = &self.monitor.background;
        // The disk is full, so no next segment may come to sync the reserve's growth.
        self.errors.record(&self.reserve.sync(tracker));
        let loan = self.reserve.begin_loan();
        if !self.recycler.delete_all() && !loan.free_above(kept)? {
            return Ok(None);
        }
        let written = write();
        let ended = loan.end(tracker, || self.recycler.delete_one_pooled(tracker));
        self.errors.record(&unless_full(ended));
        Ok(Some(written))
    }

    /// Grows the reserve of a log that ends at `end` to its full size, as far as there is space.
    pub(super) fn try_refill_reserve(&self, end: Lsn) -> Result<()> {
        unless_full(self.replenish_reserve(end, self.next_capacity(end), ReserveSync::Now))
    }

    /// Like [`SegmentManager::try_refill_reserve`], without providing for a larger next segment. It
    /// may fail over.
    pub(super) fn refill_for_prepared_segments(&self, end: Lsn) -> Result<()> {
        let prepared = self.preallocator.current_capacity().max(self.options.first_size);
        // Creating a group should cost no further sync. The reserve gets one with the next segment.
        let sync = if self.may_be_full() { ReserveSync::Now } else { ReserveSync::ByCaller };
        let refill = || self.replenish_reserve(end, self.next_capacity(end).min(prepared), sync);
        unless_full(self.refill_in_either_dir(refill))
    }

    /// Like [`SegmentManager::try_refill_reserve`], after work that has freed space. It may fail
    /// over. A failure does not undo that work, so it counts as a background error. The next
    /// segment tries again.
    pub(crate) fn refill_reserve(&self, end: Lsn) {
        let refill = || self.replenish_reserve(end, self.next_capacity(end), ReserveSync::Now);
        self.errors.record(&unless_full(self.refill_in_either_dir(refill)));
    }

    /// Whether the disk was found full, or the reserve does not show that it has space.
    pub(crate) fn may_be_full(&self) -> bool {
        self.monitor.is_full() || !self.reserve.is_whole()
    }

    /// Whether the reserve could not grow to its full size.
    pub(crate) fn reserve_lacks_space(&self) -> bool {
        self.reserve.lacks_space()
    }

    pub(crate) fn size_next_piece(&self, capacity: u64) {
        self.reserve.size_next_piece(capacity);
    }

    /// Applies `change` to the superblock durably, freeing space for it if necessary.
    pub(super) fn update_superblock(
        &self,
        superblock: &mut SuperblockFile,
        change: impl Fn(&mut Superblock),
    ) -> Result<()> {
        let reclaim = || self.recycler.delete_all() || matches!(self.reserve.free_for_superblock(), Ok(true));
        update_in_either_dir(superblock, &self.dirs, change, reclaim)
    }

    /// Like [`SegmentManager::update_superblock`], for a change that no deletion of a file relies
    /// on. In a new log it takes one sync instead of two.
    pub(super) fn record_in_superblock(
        &self,
        superblock: &mut SuperblockFile,
        change: impl Fn(&mut Superblock),
    ) -> Result<()> {
        if superblock.is_new() {
            match superblock.update_with_one_sync(&change) {
                Err(e) if e.is_full() => {}
                done => return done,
            }
        }
        self.update_superblock(superblock, change)
    }

    /// Rewrites the superblock so that it shares no disk blocks with a reflink copy. This must
    /// precede turning the reserve file into a segment: afterwards no space would be left to record
    /// that segment.
    pub(super) fn unshare_superblock(&self) -> Result<()> {
        let mut superblock = self.active_superblock();
        loop {
            match superblock.write_again() {
                // One cut is too little if the volume is over its quota.
                Err(e) if e.is_full() && self.reserve.free_for_superblock()? => {}
                done => return done,
            }
        }
    }

    /// The superblock beside the reserve that is in use. The last update may have gone to a disk
    /// that has failed since.
    fn active_superblock(&self) -> impl DerefMut<Target = SuperblockFile> {
        let mut superblock = self.superblock.lock();
        superblock.switch_to(self.dirs.active());
        superblock
    }
}

pub(super) fn unless_full(result: Result<()>) -> Result<()> {
    match result {
        Err(e) if e.is_full() => Ok(()),
        result => result,
    }
}
