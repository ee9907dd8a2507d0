//! The calls with which the layer above manages the reserve: the disk space that the log sets aside
//! for a full disk.

use std::io::ErrorKind;

use super::Wal;
use super::manager::ReserveSpace;
use super::segment::{RESERVE_FILE, SegmentSource as _};
use crate::error::{Error, Result};
use crate::lsn::Lsn;

impl Wal {
    /// The space that batches may still take from the reserve.
    pub(crate) fn reserve_space(&self) -> ReserveSpace {
        self.log.segments.reserve_space(self.next_lsn())
    }

    /// The size that the largest segment has or can reach, without its footer.
    pub(crate) fn largest_segment(&self) -> u64 {
        self.log.table().largest()
    }

    /// Chooses the capacity of the segments that are made from the reserve from now on. With 0, the
    /// log chooses it.
    pub(crate) fn size_next_piece(&self, capacity: u64) {
        self.log.segments.size_next_piece(capacity);
    }

    /// Grows the reserve to its full size, as far as there is space. A failure counts as a
    /// background error.
    pub(crate) fn refill_reserve(&self) {
        if self.log.pipeline.check_usable().is_ok() {
            let _at_work = self.log.pipeline.begin_work();
            self.log.segments.refill_reserve(self.next_lsn());
        }
    }

    /// Like [`Wal::refill_reserve`], in the background, for a log that ends at `end`. The caller
    /// may hold the commit lock.
    pub(crate) fn request_refill(&self, end: Lsn) {
        self.log.segments.request_refill(end);
    }

    /// Waits briefly for the footers that are due. They return the unused ends of their segments to
    /// the reserve.
    pub(crate) fn wait_for_footers(&self) {
        self.log.segments.wait_for_jobs();
    }

    /// On a full disk, refills the reserve before another program takes the space that was freed.
    pub(crate) fn refill_reserve_if_full(&self) {
        if self.is_disk_full() || self.log.segments.is_inactive_primary_full() {
            self.refill_reserve();
        }
    }

    /// Calls `write` with more free disk space, which the log takes from its own files. The
    /// primary's reserve keeps `kept` bytes. Returns `None` if the log has none to give.
    ///
    /// No segment is prepared meanwhile, so `write` must not submit a batch or wait for one.
    pub(crate) fn lend<T>(&self, kept: u64, write: impl FnOnce() -> T) -> Result<Option<T>> {
        self.log.pipeline.check_usable()?;
        let _at_work = self.log.pipeline.begin_work();
        self.log.segments.lend(kept, write)
    }

    /// Whether the disk is full, or the log has not found out yet.
    pub(crate) fn may_be_full(&self) -> bool {
        self.log.segments.may_be_full()
    }

    /// Whether the last attempt to grow the reserve found the disk full.
    pub(crate) fn reserve_lacks_space(&self) -> bool {
        self.log.segments.reserve_lacks_space()
    }

    /// Reports the disk as full, and returns the error for a batch that needs a larger reserve.
    pub(crate) fn refuse_for_reserve(&self) -> Result<()> {
        self.log.pipeline.check_usable()?;
        let full = Error::io("grow", self.disk().path_of(RESERVE_FILE), ErrorKind::StorageFull.into());
        let full = full.needing_space(self.log.segments.space_for_segment());
        self.log.monitor.note_segment(Some(&full));
        Err(full)
    }

    /// Whether the last attempt to create a segment, or to grow the reserve, found the disk full.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.reserve_lacks_space() || self.log.monitor.is_full()
    }
}
