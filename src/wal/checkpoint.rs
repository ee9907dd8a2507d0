//! Checkpoints and checked replay: the calls with which an application rebuilds its state.
//!
//! A checkpoint is the LSN of the last record that the application's saved state includes.
//!
//! **Invariant.** A replay may repeat records, and never skips one. No release frees a record that
//! [`Wal::replay`] needs, so a log that has lost its checkpoint can begin with its oldest record.
//! [`Wal::replay_after`] begins only if the caller's checkpoint is still in the log. A log has no
//! gaps, so that one record proves that all later ones are there too.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Wal;
use crate::error::{Error, ReplayProblem, Result};
use crate::format::superblock::Checkpoint;
use crate::io::Access;
use crate::lsn::Lsn;
use crate::wal::inner::durable_end;
use crate::wal::reader::Iter;
use crate::wal::recovery::RESTORED;

/// # Checkpoints and replay
impl Wal {
    /// Tells the log that your saved state includes the record at `lsn` and all earlier ones. The
    /// log stores that durably, and [releases](Wal::release) the records before it. From then on,
    /// [`Wal::replay`] begins exactly after that record, even after a crash. Corruption of the
    /// records that the checkpoint covers affects neither an open nor a replay.
    ///
    /// Save your state durably first. A crash between the two steps leaves the previous checkpoint,
    /// so the replay repeats records that the state includes. If applying a record twice is
    /// harmful, store the LSN atomically with your state, and use [`Wal::replay_after`] instead.
    ///
    /// To cover a whole batch, pass its [`last`](crate::BatchLsns::last) LSN.
    ///
    /// The call waits until the record is durable, and then takes three syncs that no commit waits
    /// for. It works on a full disk. A checkpoint never moves backwards: with a lower LSN, the log
    /// keeps the one that it has. Reads, [`Wal::iter`] and holds ignore the checkpoint.
    ///
    /// A checkpoint raises the log's format to version 5, which older releases refuse.
    ///
    /// ```
    /// # fn main() -> seawall::Result<()> {
    /// # let dir = tempfile::tempdir().unwrap();
    /// # fn flush_memtable() {}
    /// let wal = seawall::Wal::open(dir.path())?;
    /// let last = wal.append(b"put k v")?;
    /// flush_memtable();
    /// wal.checkpoint(last)?;
    /// assert_eq!(wal.replay()?.count(), 0);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::NotFound`] if no record begins at `lsn`, and [`Error::Released`] if it is gone;
    /// [`Error::OwnedByGroups`], [`Error::Closed`], [`Error::Poisoned`]. After [`Error::Io`] the
    /// log stays usable, and has either the old checkpoint or the new one.
    pub fn checkpoint(&self, lsn: Lsn) -> Result<()> {
        self.log.pipeline.check_usable()?;
        if self.log.segments.has_higher_layer() {
            return Err(Error::OwnedByGroups);
        }
        if lsn == Lsn::ZERO {
            // The `last` of an empty batch in an empty log covers nothing.
            return Ok(());
        }
        if lsn >= self.durable_lsn() {
            self.sync()?;
        }
        let _at_work = self.log.pipeline.begin_work();
        self.discard_files_of_earlier_keys()?;
        // This guard also excludes other checkpoints and releases.
        let held = self.log.holds.lowest();
        let (lsn, next) = match self.log.segments.superblock().checkpoint {
            // The stored one is written again if an earlier call has failed halfway.
            Some(Checkpoint::At { lsn: stored, next }) if lsn <= stored => (stored, next),
            _ => (lsn, self.lsn_after_record(lsn)?),
        };
        self.log.segments.checkpoint(Checkpoint::At { lsn, next }, lsn.min(held.lsn))
    }

    /// The records at and above this LSN must stay for [`Wal::replay`]. The caller must exclude
    /// checkpoints.
    pub(super) fn needed_for_replay(&self) -> Lsn {
        // Groups release their own records, even in a log that began as a plain one.
        if self.log.segments.has_higher_layer() {
            return Lsn::MAX;
        }
        match self.log.segments.superblock().checkpoint {
            Some(checkpoint) => checkpoint.oldest_needed(),
            None if self.log.is_replayed.load(Ordering::Relaxed) => Lsn::ZERO,
            None => Lsn::MAX,
        }
    }

    /// The records after the last [`Wal::checkpoint`], oldest first, or all records if the log has
    /// never had one. Apply them to your saved state when your application starts.
    ///
    /// The replay returns all of these records or an error. If the log has lost its checkpoint, it
    /// begins with the oldest record, and so repeats some. It ends where the log ends now, so you
    /// may append and set checkpoints while it runs.
    ///
    /// # Errors
    /// [`Error::Replay`] if records are missing; otherwise as [`Wal::replay_after`].
    pub fn replay(&self) -> Result<Iter> {
        self.sync_for_replay()?;
        let _no_releases = self.log.holds.lowest();
        match self.log.segments.superblock().checkpoint {
            None => {
                let records = self.records_after(None)?;
                self.log.is_replayed.store(true, Ordering::Relaxed);
                self.backlog().spare_from(Lsn::ZERO);
                Ok(records)
            }
            Some(Checkpoint::At { lsn, next }) => self.records_from(next, Some(lsn)),
            Some(Checkpoint::Lost) => self.records_from(self.first_lsn(), None),
            // The restore of an older release did not ask for the state's age, so the state may
            // well be older than the checkpoint. No other restore or backup has this file.
            Some(Checkpoint::BeyondEnd { lsn, end }) if self.has_restore_mark()? => {
                Err(self.cannot_replay(ReplayProblem::BeyondEnd { checkpoint: lsn, end }))
            }
            // The state includes all that the log has kept, and nothing that was appended later.
            Some(Checkpoint::BeyondEnd { end, .. }) => self.records_from(end, None),
        }
    }

    fn has_restore_mark(&self) -> Result<bool> {
        match self.disk().open(RESTORED, Access::Read) {
            Ok(_) => Ok(true),
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(false),
            Err(e) => Err(Error::io("open", self.disk().path_of(RESTORED), e)),
        }
    }

    /// Like [`Wal::replay`], for a checkpoint that you store with your state: the LSN of the last
    /// record that the state includes. `None` stands for an empty state, which needs every record
    /// that was ever appended.
    ///
    /// To free space, pass the same LSN to [`Wal::checkpoint`] once the state is saved.
    ///
    /// # Errors
    /// [`Error::Replay`] if the log does not have the checkpoint's record, or if `checkpoint` is
    /// `None` and records were released; [`Error::Poisoned`] if submitted batches cannot be synced.
    /// The iterator returns the errors of [`Wal::read`], among them [`Error::Released`] if a
    /// release overtakes it.
    pub fn replay_after(&self, checkpoint: Option<Lsn>) -> Result<Iter> {
        self.sync_for_replay()?;
        self.records_after(checkpoint.filter(|lsn| *lsn > Lsn::ZERO))
    }

    /// An iterator returns only durable records, but a replay must include all that were submitted.
    fn sync_for_replay(&self) -> Result<()> {
        self.opener().check()?;
        let is_synced = self.next_lsn() <= self.durable_lsn() || self.is_closed();
        if is_synced { Ok(()) } else { self.sync() }
    }

    fn records_after(&self, checkpoint: Option<Lsn>) -> Result<Iter> {
        let Some(checkpoint) = checkpoint else { return self.records_from(Lsn::ZERO, None) };
        if let Some(Checkpoint::At { lsn, next }) = self.log.segments.superblock().checkpoint
            && lsn == checkpoint
        {
            // The record was checked when the checkpoint was set, and may be corrupt by now.
            return self.records_from(next, Some(lsn));
        }
        let end = self.durable_lsn();
        if checkpoint >= end {
            return Err(self.cannot_replay(ReplayProblem::BeyondEnd { checkpoint, end }));
        }
        match self.lsn_after_record(checkpoint) {
            Ok(next) => self.records_from(next, Some(checkpoint)),
            Err(Error::Released { first, .. }) => {
                Err(self.cannot_replay(ReplayProblem::Released { checkpoint: Some(checkpoint), first }))
            }
            Err(Error::NotFound { .. }) => Err(self.cannot_replay(ReplayProblem::NoRecord { checkpoint })),
            Err(e) => Err(e),
        }
    }

    /// The records at and above `start`, which follow `checkpoint`.
    fn records_from(&self, start: Lsn, checkpoint: Option<Lsn>) -> Result<Iter> {
        let first = self.first_lsn();
        if first > start {
            return Err(self.cannot_replay(ReplayProblem::Released { checkpoint, first }));
        }
        self.log.pipeline.note_last_record(checkpoint.unwrap_or(Lsn::ZERO));
        Ok(Iter::replay(Arc::clone(&self.log), start..self.durable_lsn()))
    }

    /// The LSN after the durable record at `lsn`, or after its block if it is the last one there.
    /// The payload is not needed, and may be corrupt.
    fn lsn_after_record(&self, lsn: Lsn) -> Result<Lsn> {
        let durable = self.durable_lsn();
        if lsn >= durable {
            return Err(Error::NotFound { lsn, next: durable });
        }
        let segment = self.log.table().find(lsn).ok_or_else(|| self.log.released(lsn))?;
        let limit = durable_end(&segment, durable);
        let (_, next) = segment.read_head(lsn, limit)?;
        let block = segment.read_block_header(segment.seek_block(lsn)?, limit)?;
        Ok(if next < block.records_end() { next } else { block.end(segment.generation.block_align) })
    }

    fn cannot_replay(&self, problem: ReplayProblem) -> Error {
        Error::Replay { dir: self.disk().path().to_owned(), problem }
    }
}
