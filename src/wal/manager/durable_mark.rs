//! Records the durable LSN in the superblock while the log is being written.
//!
//! All other evidence for the newest segment's blocks is in that segment, so a zeroed or reverted
//! tail takes its evidence with it. The superblock is another file. The committer requests an
//! update about once a second, and the manager writes it, so no commit waits for it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::SegmentManager;
use crate::error::Result;
use crate::format::superblock::Superblock;
use crate::lsn::Lsn;

/// Tracks whether the superblock is due for a new durable LSN.
pub(super) struct DurableMark {
    is_requested: AtomicBool,
    /// The log has fallen idle since the last update.
    was_idle: AtomicBool,
    written_at: Mutex<Instant>,
}

impl DurableMark {
    pub(super) fn new() -> Self {
        DurableMark {
            is_requested: AtomicBool::new(false),
            was_idle: AtomicBool::new(false),
            written_at: Mutex::new(Instant::now()),
        }
    }

    pub(super) fn request(&self) {
        self.is_requested.store(true, Ordering::Release);
    }

    pub(super) fn note_idle(&self) {
        self.was_idle.store(true, Ordering::Relaxed);
    }

    /// Takes the request, if there is one. An application that lets marker blocks wait for
    /// `idle_marker` gets this evidence no more often either.
    fn take_request(&self, idle_marker: Duration) -> bool {
        if !self.is_requested.swap(false, Ordering::Acquire) {
            return false;
        }
        let mut written_at = self.written_at.lock();
        let is_due = self.was_idle.swap(false, Ordering::Relaxed) || written_at.elapsed() >= idle_marker;
        if is_due {
            *written_at = Instant::now();
        }
        is_due
    }
}

impl SegmentManager {
    /// Records the durable LSN if that was requested. The log's files must just have been checked.
    pub(super) fn record_durable_lsn(&self) {
        if self.durable_mark.take_request(self.options.idle_marker) {
            self.errors.record(&self.write_durable_lsn());
        }
    }

    /// Records that the blocks below `durable` are durable, in a log that stays open.
    pub(super) fn prove_durable(&self, sb: &mut Superblock, durable: Lsn) {
        sb.newest = sb.newest.max(self.table.newest_with_a_block().map(|(id, _)| id));
        // Without a preallocated segment, the exact end of the log would mean a clean close. An
        // LSN within the last block proves the same blocks durable.
        let proof = if sb.awaits_records() { durable } else { Lsn::new(durable.get().saturating_sub(1)) };
        sb.durable = sb.durable.max(proof);
    }

    /// Must precede the deletion of records that may have been relocated: on a full disk, recovery
    /// may overwrite copies that are not proven durable.
    pub(super) fn prove_relocations(&self) -> Result<()> {
        if !self.may_be_full() {
            return Ok(());
        }
        let durable = self.progress.durable();
        self.update_superblock(&mut self.superblock.lock(), |sb| self.prove_durable(sb, durable))
    }

    /// The log works without this update, so it neither fails over nor frees the reserve for it.
    fn write_durable_lsn(&self) -> Result<()> {
        let mut superblock = self.superblock.lock();
        let durable = self.progress.durable();
        if superblock.content().durable >= durable {
            return Ok(());
        }
        if let Some(pair) = self.dirs.pair() {
            let active = pair.active();
            if pair.is_stalled(active) {
                return Ok(());
            }
            superblock.switch_to(active);
        }
        let change = |sb: &mut Superblock| self.prove_durable(sb, durable);
        let written = if superblock.is_new() {
            superblock.update_with_one_sync(change)
        } else {
            superblock.update(change)
        };
        match written {
            Err(e) if e.is_full() => Ok(()),
            written => written,
        }
    }
}
