//! Adds a standby to an open log, or removes it.

use std::path::Path;
use std::sync::Arc;

use super::Log;
use crate::error::{Error, Result, StandbyProblem};
use crate::format::VERSION;
use crate::format::superblock::Superblock;
use crate::io::{Access, Dirs, Disk, make_directory};
use crate::wal::recovery::{clear_standby, take_lock};
use crate::wal::segment::{FoundSuperblock, SuperblockFile, segments_from};

impl Log {
    /// Makes `dir` the standby of this log.
    pub(crate) fn add_standby(&self, dir: &Path) -> Result<()> {
        self.opener.check()?;
        let refuse = |why: &str| {
            let what = format!("cannot add a standby to {}: {why}", self.opener.dir().display());
            Err(Error::InvalidOptions { what })
        };
        let Some(pair) = self.dirs.attachable() else {
            return refuse("the log was opened on a custom `Disk`; open it with `Options::open`");
        };
        if self.segments.version() < VERSION {
            return refuse(
                "the log has an earlier format; open it with `Options::newest_format` to upgrade it",
            );
        }
        let standby = make_directory(dir)?;
        if standby.path() == self.dirs.disk().path() {
            return refuse("the path is the log's own directory; choose one on another disk");
        }
        // This lock excludes a concurrent close or change of the standby.
        let held = self.closer.lock.lock();
        if held.is_none() {
            return Err(Error::Closed);
        }
        if self.dirs.pair().is_some() {
            return refuse("the log has one already; remove that one first");
        }
        let progress = Arc::clone(self.segments.progress());
        let mut candidate = pair.candidate_standby(standby);
        candidate.enable_timeouts(move || progress.is_urgent());
        candidate.set_lock(take_lock(&Dirs::single(candidate.disk()))?);
        if !self.is_available(candidate.disk())? {
            let dir = self.dirs.disk().path().to_owned();
            let standby = candidate.disk().path().to_owned();
            return Err(Error::Standby { dir, standby, problem: StandbyProblem::AnotherLog });
        }
        // The superblock must record the standby before any segment is created there.
        if let Err(e) = self.segments.record_standby(candidate.disk()) {
            // Delete the standby's files only after the superblock has stopped referring to them.
            self.segments
                .record_error(&self.segments.roll_back_standby().and_then(|()| clear_standby(candidate)));
            return Err(e);
        }
        pair.attach_standby(candidate);
        let progress = Arc::clone(self.segments.progress());
        pair.enable_timeouts(move || progress.is_urgent());
        drop(held);
        Ok(())
    }

    /// Whether the directory can become the standby: it is empty, or holds only the remains of a
    /// failed attempt to add it to this log.
    fn is_available(&self, standby: &Arc<dyn Disk>) -> Result<bool> {
        let found = SuperblockFile::find(&Dirs::single(standby), Access::Read)?;
        let belongs_to_this_log = |superblock: &Superblock| {
            superblock.uuid == self.segments.uuid()
                && superblock.other.is_some_and(|other| other.path.path() == self.dirs.disk().path())
        };
        let oldest = match &found {
            FoundSuperblock::Some(found) if belongs_to_this_log(found.content()) => found.content().oldest,
            _ => return Ok(matches!(found.in_directory(standby), Ok(None))),
        };
        Ok(segments_from(oldest, standby)?.is_empty())
    }

    /// Detaches the standby and deletes the log's files in it.
    pub(crate) fn remove_standby(&self) -> Result<()> {
        self.opener.check()?;
        let held = self.closer.lock.lock();
        if held.is_none() {
            return Err(Error::Closed);
        }
        let Some(pair) = self.dirs.attachable() else { return Ok(()) };
        if let Some(detached) = self.segments.detach_standby(pair)? {
            // The standby may be being removed because its disk has failed. Its files then stay
            // behind.
            self.segments.record_error(&clear_standby(detached));
        }
        drop(held);
        Ok(())
    }
}
