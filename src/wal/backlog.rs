//! An archiver's handle on the [backlog](super::manager::Backlog) that the log retains for it.

use std::sync::Arc;

use super::Wal;
use super::manager::{ARCHIVER, ArchiverId, Backlog, Mark};
use crate::error::{Error, Result};
use crate::lsn::Lsn;

/// Tells the log how far one store has it. The log keeps retaining the rest after this is dropped.
#[derive(Debug)]
#[doc(hidden)]
pub struct BacklogHold {
    wal: Wal,
    store: u64,
    /// `None` in a process that did not open the log, where its locks must not be taken.
    archiver: Option<ArchiverId>,
    limit: Option<u64>,
    stored: Option<Mark>,
}

impl Wal {
    /// Retains the records and replaced snapshots that an archive lacks. `store` must identify that
    /// archive's location across restarts.
    #[must_use]
    #[doc(hidden)]
    pub fn hold_backlog(&self, store: u64) -> BacklogHold {
        let mut hold = BacklogHold { wal: self.clone(), store, archiver: None, limit: None, stored: None };
        if self.opener().is_here() {
            hold.archiver = Some(self.backlog().start(store));
        }
        hold
    }

    /// The most bytes that the log now retains for an archiver with the `chosen` limit.
    #[must_use]
    #[doc(hidden)]
    pub fn backlog_limit(&self, chosen: Option<u64>) -> u64 {
        self.measure_volume();
        self.backlog().limit(chosen)
    }

    pub(crate) fn backlog(&self) -> &Arc<Backlog> {
        self.log.segments.backlog()
    }

    /// Updates the backlog's limits from the state of the volume.
    pub(crate) fn measure_volume(&self) {
        if self.opener().is_here() {
            self.log.segments.measure_volume();
        }
    }

    /// Frees what is retained only for an archive, which then has a gap. Returns whether the log
    /// is archived.
    pub(crate) fn abandon_backlog(&self) -> Result<bool> {
        if !self.backlog().is_archived() {
            return Ok(false);
        }
        self.log.pipeline.check_usable()?;
        let _at_work = self.log.pipeline.begin_work();
        self.backlog().abandon();
        self.log.segments.free_backlog_if_short_of_space()?;
        Ok(true)
    }
}

impl BacklogHold {
    fn archiver(&self) -> Option<ArchiverId> {
        if self.wal.opener().is_here() { self.archiver } else { None }
    }

    /// Replaces the default limit.
    pub fn set_limit(&mut self, bytes: u64) {
        self.limit = Some(bytes);
        if let Some(archiver) = self.archiver() {
            self.wal.backlog().set_limit(archiver, self.limit);
        }
    }

    /// Must precede the capture of a run. If the backlog has exceeded its limit, the log retains
    /// what follows that capture again.
    pub fn begin_run(&self) {
        let Some(archiver) = self.archiver() else { return };
        // Until now the limit of the store's last archiver has applied, which may be higher.
        self.wal.backlog().set_limit(archiver, self.limit);
        self.wal.measure_volume();
        self.wal.backlog().resume(archiver);
    }

    /// Records that the store has everything below `saved`.
    ///
    /// A failure to store that counts as a background error of the log: the run has succeeded, and
    /// the next open only retains more.
    pub fn advance(&mut self, saved: Lsn) {
        let Some(archiver) = self.archiver() else { return };
        self.wal.backlog().advance(archiver, saved);
        let mark = Mark { store: Some(self.store), saved, limit: self.limit };
        // A call to a primary that has stalled might never return.
        if self.stored == Some(mark) || self.wal.is_closed() || self.wal.health().on_standby.is_some() {
            return;
        }
        let disk = self.wal.disk();
        let written = mark.write(&**disk).map_err(Error::at("write", disk.path().join(ARCHIVER)));
        self.wal.log.segments.record_error(&written);
        if written.is_ok() {
            self.stored = Some(mark);
        }
    }
}

impl Drop for BacklogHold {
    fn drop(&mut self) {
        if let Some(archiver) = self.archiver() {
            self.wal.backlog().stop(archiver);
        }
    }
}
