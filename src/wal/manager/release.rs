//! Releases the oldest segments of the log.
//!
//! **Invariants.** The superblock records the new oldest segment durably before any older file is
//! touched. A crash in between leaves files that the next open deletes, never a log whose oldest
//! segment is missing. The newest segment with a durable block is never released, because it
//! records where the log ends.
//!
//! A checkpoint is stored by the same update of the superblock as its release. No crash can
//! therefore leave an older checkpoint whose records are gone.

use super::SegmentManager;
use crate::error::Result;
use crate::format::superblock::{Checkpoint, Superblock};
use crate::lsn::{Lsn, SegmentId};
use crate::util::sync::MutexGuard;
use crate::util::trace::{event, span};
use crate::wal::segment::copy_checkpoint;

impl SegmentManager {
    /// Blocks releases until the guard is dropped.
    pub(crate) fn pause_releases(&self) -> MutexGuard<'_, ()> {
        self.release_lock.lock()
    }

    /// Deletes the pooled files, and reuses none of the existing ones. Returns the id from which on
    /// segments get files that did not exist before this call.
    pub(crate) fn discard_stale_files(&self) -> Result<SegmentId> {
        let _no_releases = self.pause_releases();
        // In this order, because a segment gets its id before it takes a file from the pool.
        self.recycler.drain_pool();
        let first = self.jobs.next_id();
        self.recycler.reuse_only_from(first);
        self.recycler.delete_obsolete(&self.monitor.release)?;
        Ok(first)
    }

    /// Releases the segments that end at or below `lsn`, oldest first. Returns their number.
    pub(crate) fn release(&self, lsn: Lsn) -> Result<usize> {
        self.release_with(lsn, None)
    }

    /// Durably stores a checkpoint, and releases the segments that end at or below `release`.
    pub(crate) fn checkpoint(&self, checkpoint: Checkpoint, release: Lsn) -> Result<()> {
        debug_assert!((release..=self.progress.durable()).contains(&checkpoint.replay_start()));
        self.release_with(release, Some(checkpoint)).map(drop)
    }

    fn release_with(&self, lsn: Lsn, checkpoint: Option<Checkpoint>) -> Result<usize> {
        let _span = span!(DEBUG, "release", below = lsn.get());
        let below = self.below_backlog(lsn, checkpoint.map(Checkpoint::oldest_needed));
        let released = self.release_segments(below, checkpoint);
        self.monitor.report_resumed();
        let (ids, deleted) = released?;
        ids.iter().for_each(|id| self.options.observed.notify(|o| o.released(*id)));
        deleted?;
        Ok(ids.len())
    }

    /// Deletes the files that an earlier release had to leave to a backup. A log without threads
    /// has no timer for that.
    fn retry_postponed_deletions(&self) -> Result<()> {
        if self.recycler.retry_deadline().is_none() {
            return Ok(());
        }
        self.superblock.check_not_replaced(&self.dirs)?;
        self.recycler.delete_obsolete(&self.monitor.release)
    }

    /// The part of a release that runs under locks. Returns the released segments, and the result
    /// of deleting the files that are not recycled.
    fn release_segments(
        &self,
        lsn: Lsn,
        checkpoint: Option<Checkpoint>,
    ) -> Result<(Vec<SegmentId>, Result<()>)> {
        let one_at_a_time = self.pause_releases();
        let mut superblock = self.superblock.lock();
        let record_checkpoint = |sb: &mut Superblock| {
            if let Some(checkpoint) = checkpoint {
                sb.set_checkpoint(checkpoint);
                // Recovery must never take the checkpoint's record for a torn tail.
                self.prove_durable(sb, self.progress.durable());
            }
        };
        let copy_checkpoint = || match checkpoint {
            Some(_) => copy_checkpoint(&*self.dirs.active_disk(), &self.superblock()),
            None => Ok(()),
        };
        let Some((count, oldest)) = self.table.releasable(lsn) else {
            if checkpoint.is_some() {
                self.superblock.check_not_replaced(&self.dirs)?;
                self.update_superblock(&mut superblock, record_checkpoint)?;
            }
            drop(superblock);
            return Ok((Vec::new(), copy_checkpoint().and(self.retry_postponed_deletions())));
        };
        self.superblock.check_not_replaced(&self.dirs)?;
        let newest = self.table.newest_with_a_block().map(|(id, _)| id);
        let record_remaining = |sb: &mut Superblock| {
            record_checkpoint(sb);
            sb.oldest = oldest;
            // If the remaining segments are lost too, only `sb.newest` shows that the log had
            // records.
            sb.newest = sb.newest.max(newest);
            // On a full disk, recovery may overwrite relocated records that are not proven durable.
            if self.summarizer.is_some() {
                self.prove_durable(sb, self.progress.durable());
            }
        };
        self.update_superblock(&mut superblock, record_remaining)?;
        let mut released = self.table.remove_oldest(count);
        drop(superblock);
        // The older copy needs the released files, so it is replaced before they are touched.
        let copied = copy_checkpoint();
        event!(debug, segments = count, oldest = oldest.get(), "segments released");
        self.counters.segments_released.add(count as u64);
        let ids = released.iter().map(|segment| segment.id()).collect();
        released.retain(|segment| !self.quarantine.has(segment.id()));
        self.recycler.add_released(released);
        let deleted = self.recycler.delete_obsolete(&self.monitor.release);
        self.jobs.note_pool_grown();
        drop(one_at_a_time);
        Ok((ids, copied.and(deleted)))
    }
}
