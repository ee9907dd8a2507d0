//! A log gets its standby, and loses it, while it is open.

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
    /// Gives the log a standby while it is open.
    pub(crate) fn add_standby(&self, dir: &Path) -> Result<()> {
        self.opener.check()?;
        let refuse = |why: &str| {
            let what = format!("{} gets no standby: {why}", self.opener.dir().display());
            Err(Error::InvalidOptions { what })
        };
        let Some(pair) = self.dirs.attachable() else {
            return refuse("it was opened on a disk of the program's own");
        };
        if self.segments.version < VERSION {
            return refuse("it has an earlier format; `Options::newest_format` renews that");
        }
        let standby = make_directory(dir)?;
        if standby.path() == self.dirs.disk().path() {
            return refuse("this is its own directory");
        }
        // The log is not closed meanwhile, and gets no other standby.
        let held = self.end.lock.lock();
        if held.is_none() {
            return Err(Error::Closed);
        }
        if self.dirs.pair().is_some() {
            return refuse("it has one already");
        }
        let progress = Arc::clone(&self.segments.progress);
        let mut second = pair.second_directory(standby);
        second.begin(move || progress.is_in_a_hurry());
        second.lock = Some(take_lock(&Dirs::single(second.disk()))?);
        if !self.may_have(second.disk())? {
            let (dir, standby) = (self.dirs.disk().path().to_owned(), second.disk().path().to_owned());
            return Err(Error::Standby { dir, standby, problem: StandbyProblem::AnotherLog });
        }
        // Nothing is made there before the superblock names it.
        if let Err(e) = self.segments.name_standby(second.disk()) {
            // The files stay as long as the log may need them.
            self.segments.note(&self.segments.forget_standby().and_then(|()| clear_standby(second)));
            return Err(e);
        }
        pair.add_second(second);
        let progress = Arc::clone(&self.segments.progress);
        pair.begin(move || progress.is_in_a_hurry());
        drop(held);
        Ok(())
    }

    /// Whether this directory is nobody's: it is empty, or an attempt to add it has failed.
    fn may_have(&self, standby: &Arc<dyn Disk>) -> Result<bool> {
        let found = SuperblockFile::find(&Dirs::single(standby), Access::Read)?;
        let is_of_this = |superblock: &Superblock| {
            superblock.uuid == self.segments.uuid()
                && superblock.other.is_some_and(|other| other.path.path() == self.dirs.disk().path())
        };
        let oldest = match &found {
            FoundSuperblock::Some(found) if is_of_this(found.content()) => found.content().oldest,
            _ => return Ok(matches!(found.in_directory(standby), Ok(None))),
        };
        Ok(segments_from(oldest, standby)?.is_empty())
    }

    /// Takes the log's standby away while it is open.
    pub(crate) fn remove_standby(&self) -> Result<()> {
        self.opener.check()?;
        let held = self.end.lock.lock();
        if held.is_none() {
            return Err(Error::Closed);
        }
        let Some(pair) = self.dirs.attachable() else { return Ok(()) };
        if let Some(left) = self.segments.remove_standby(pair)? {
            // The disk may be why it goes: then its files stay.
            self.segments.note(&clear_standby(left));
        }
        drop(held);
        Ok(())
    }
}
