//! Checkpoints and checked replay: the calls with which an application rebuilds its state.
//!
//! A checkpoint is the LSN of the last record that the application's saved state includes. A
//! replay begins only if that record is still in the log. A log has no gaps, so that one record
//! proves that all later ones are there too. `recovery/checkpoint.rs` covers the case that the
//! log's own checkpoint has outlived its record.

use std::sync::Arc;

use super::Wal;
use crate::error::{Error, ReplayProblem, Result};
use crate::format::superblock::Checkpoint;
use crate::lsn::Lsn;
use crate::wal::inner::durable_end;
use crate::wal::reader::Iter;

impl Wal {
    /// Tells the log that your saved state includes the record at `lsn` and all earlier ones. The
    /// log stores that durably, and [releases](Wal::release) the records before it. From then on,
    /// [`Wal::replay`] begins exactly after that record, also after a crash.
    ///
    /// Save your state durably first. A crash between the two steps leaves the previous checkpoint,
    /// so the replay repeats records that the state includes. If applying a record twice is
    /// harmful, store the LSN atomically with your state, and use [`Wal::replay_after`] instead.
    ///
    /// To cover a whole batch, pass the LSN of its last record, from
    /// [`Ticket::lsn_of`](crate::Ticket::lsn_of). [`Wal::commit`] returns that of its first.
    ///
    /// The call waits until the record is durable, and then takes two syncs that no commit waits
    /// for. It works on a full disk. A checkpoint never moves backwards: with a lower LSN, the log
    /// keeps the one that it has. Reads, [`Wal::iter`] and holds ignore the checkpoint.
    ///
    /// The first checkpoint raises the log's format to version 4, which older releases refuse.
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
    /// [`Error::InvalidOptions`] for the log of groups or streams, which release their own records;
    /// [`Error::Closed`], [`Error::Poisoned`]. After [`Error::Io`] the log stays usable, and has
    /// either the old checkpoint or the new one.
    pub fn checkpoint(&self, lsn: Lsn) -> Result<()> {
        self.log.pipeline.check_usable()?;
        if self.log.segments.has_higher_layer() {
            let dir = self.disk().path().display();
            let what = format!(
                "the log in {dir} belongs to groups or streams, so it cannot keep a checkpoint. Store the LSN with your \
                 state, and use `Wal::hold` and `Wal::replay_after`"
            );
            return Err(Error::InvalidOptions { what });
        }
        if lsn >= self.durable_lsn() {
            self.sync()?;
        }
        let _at_work = self.log.pipeline.begin_work();
        // This guard also excludes other checkpoints and releases.
        let held = self.log.holds.lowest();
        let checkpoint = match self.log.segments.superblock().checkpoint {
            // The stored one is written again if an earlier call has failed halfway.
            Some(Checkpoint::At(stored)) if lsn <= stored => stored,
            _ => {
                self.check_durable_record(lsn)?;
                lsn
            }
        };
        self.log.segments.checkpoint(checkpoint, checkpoint.min(held.lsn))
    }

    /// The records after the last [`Wal::checkpoint`], oldest first, or all records if the log has
    /// never had one. Apply them to your saved state when your application starts.
    ///
    /// The replay returns all of these records or an error. It ends where the log ends now, so you
    /// may append and set checkpoints while it runs.
    ///
    /// # Errors
    /// [`Error::Replay`] if records are missing, or if a repair, a restore or a lost standby has
    /// invalidated the checkpoint; otherwise as [`Wal::replay_after`].
    pub fn replay(&self) -> Result<Iter> {
        self.sync_for_replay()?;
        let _no_checkpoints = self.log.holds.lowest();
        match self.log.segments.superblock().checkpoint {
            None => self.records_after(None),
            Some(Checkpoint::At(lsn)) => self.records_after(Some(lsn)),
            Some(Checkpoint::BeyondEnd { lsn, end }) => {
                Err(self.cannot_replay(ReplayProblem::BeyondEnd { checkpoint: lsn, end }))
            }
            Some(Checkpoint::Lost) => Err(self.cannot_replay(ReplayProblem::CheckpointLost)),
        }
    }

    /// Like [`Wal::replay`], for a checkpoint that you store with your state: the LSN of the last
    /// record that the state includes. `None` stands for an empty state, which needs every record
    /// that was ever appended. The log's own checkpoint is ignored.
    ///
    /// For a batch, that is its last record. After the LSN that [`Wal::commit`] returns, the replay
    /// begins with the batch's second record.
    ///
    /// To free space, pass the same LSN to [`Wal::release`] once the state is saved.
    ///
    /// # Errors
    /// [`Error::Replay`] if the log does not have the checkpoint's record, or if `checkpoint` is
    /// `None` and records were released; [`Error::Poisoned`] if submitted batches cannot be synced.
    /// The iterator returns the errors of [`Wal::read`], among them [`Error::Released`] if a
    /// release overtakes it.
    pub fn replay_after(&self, checkpoint: Option<Lsn>) -> Result<Iter> {
        self.sync_for_replay()?;
        self.records_after(checkpoint)
    }

    /// An iterator returns only durable records, but a replay must include all that were submitted.
    fn sync_for_replay(&self) -> Result<()> {
        self.opener().check()?;
        let is_synced = self.next_lsn() <= self.durable_lsn() || self.is_closed();
        if is_synced { Ok(()) } else { self.sync() }
    }

    fn records_after(&self, checkpoint: Option<Lsn>) -> Result<Iter> {
        let end = self.durable_lsn();
        let Some(checkpoint) = checkpoint else {
            let first = self.first_lsn();
            if first > Lsn::ZERO {
                return Err(self.cannot_replay(ReplayProblem::Released { checkpoint: None, first }));
            }
            return Ok(Iter::exactly(Arc::clone(&self.log), Lsn::ZERO..end));
        };
        if checkpoint >= end {
            return Err(self.cannot_replay(ReplayProblem::BeyondEnd { checkpoint, end }));
        }
        match self.check_durable_record(checkpoint) {
            Ok(()) => Ok(Iter::exactly(Arc::clone(&self.log), checkpoint.plus(1)..end)),
            Err(Error::Released { first, .. }) => {
                Err(self.cannot_replay(ReplayProblem::Released { checkpoint: Some(checkpoint), first }))
            }
            Err(Error::NotFound { .. }) => Err(self.cannot_replay(ReplayProblem::NoRecord { checkpoint })),
            Err(e) => Err(e),
        }
    }

    /// Checks that a durable record begins at `lsn`. Its payload is not needed, and may be corrupt.
    fn check_durable_record(&self, lsn: Lsn) -> Result<()> {
        let durable = self.durable_lsn();
        if lsn >= durable {
            return Err(Error::NotFound { lsn, next: durable });
        }
        let segment = self.log.table().find(lsn).ok_or_else(|| self.log.released(lsn))?;
        segment.read_head(lsn, durable_end(&segment, durable)).map(drop)
    }

    fn cannot_replay(&self, problem: ReplayProblem) -> Error {
        Error::Replay { dir: self.disk().path().to_owned(), problem }
    }
}
