//! The calls of [`Wal`] that free records without a checkpoint, and that retain them.

use super::Wal;
use crate::error::{Error, Result};
use crate::lsn::Lsn;
use crate::wal::manager::Hold;

/// # Freeing space without checkpoints
impl Wal {
    /// Declares that the records below `lsn` are no longer needed. Only whole segments are freed,
    /// oldest first, so [`Wal::first_lsn`] advances to at most `lsn`. The newest segment and held
    /// records ([`Wal::hold`]) are never freed. A log with an archive also retains the records that
    /// are not archived yet, up to a limit (`docs/operate/archiving.md`).
    ///
    /// Nor are the records that [`Wal::replay`] needs, once you have called that or
    /// [`Wal::checkpoint`]. Only a checkpoint frees those.
    ///
    /// # Errors
    /// [`Error::Io`]: the log stays usable. [`Error::Closed`], [`Error::Poisoned`],
    /// [`Error::OwnedByGroups`].
    pub fn release(&self, lsn: Lsn) -> Result<()> {
        if self.log.segments.has_higher_layer() {
            return Err(Error::OwnedByGroups);
        }
        self.release_for_layer(lsn)
    }

    /// Like [`Wal::release`], for the layer above the log, which knows what is still needed.
    ///
    /// # Errors
    /// As [`Wal::release`].
    #[doc(hidden)]
    pub fn release_for_layer(&self, lsn: Lsn) -> Result<()> {
        self.log.pipeline.check_usable()?;
        let _at_work = self.log.pipeline.begin_work();
        let held = self.log.holds.lowest();
        let needed = held.lsn.min(self.needed_for_replay());
        self.log.segments.release(lsn.min(self.durable_lsn()).min(needed)).map(|_| ())
    }

    /// Retains the records at and above `lsn`, regardless of [`Wal::release`], while the hold
    /// exists.
    ///
    /// Use holds when several consumers share one log. Each consumer holds the records that it
    /// still needs, and [`Wal::release`] frees only records that no hold covers.
    ///
    /// # Errors
    /// [`Error::Released`] when `lsn` lies in a segment that was released; [`Error::OtherProcess`].
    pub fn hold(&self, lsn: Lsn) -> Result<Hold> {
        self.opener().check()?;
        self.log.holds.hold(lsn, || {
            let first = self.first_lsn();
            if lsn < first { Err(Error::Released { lsn, first }) } else { Ok(()) }
        })
    }

    /// The lowest LSN of any hold ([`Wal::hold`]), or that the log retains until it is archived.
    #[must_use]
    pub fn lowest_hold(&self) -> Option<Lsn> {
        if !self.opener().is_here() {
            return None;
        }
        let mut lowest = self.log.holds.lowest().lsn;
        if let Some(unarchived) = self.backlog().lowest()
            && !self.is_disk_full()
        {
            lowest = lowest.min(unarchived.max(self.first_lsn()));
        }
        if lowest < Lsn::new(u64::MAX) { Some(lowest) } else { None }
    }
}
