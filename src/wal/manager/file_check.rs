//! Whether the files of an open log are still in their places.
//!
//! A file can be removed, renamed or replaced while it is open, and still be written to. What is acknowledged then, no open
//! will ever find. So the segment manager looks before it makes a segment and before the log is closed, and also once a
//! second while something is written or a directory is not well. Commits do not wait for it.
//!
//! Only what is certain counts: a name that leads nowhere, or to another file. A disk that does not answer says nothing.

use std::collections::HashSet;
use std::io::ErrorKind;
use std::sync::Arc;

use super::segment_manager::SegmentManager;
use crate::error::{Error, Result};
use crate::format::superblock;
use crate::io::{Access, Side, leads_to};
use crate::wal::segment::{RESERVE_FILE, Segment};

impl SegmentManager {
    /// Looks for the log's files. Files that it can do without are forgotten if they are gone.
    ///
    /// # Errors
    /// [`Error::Io`] with the path of the first one that is gone: the log must acknowledge nothing more.
    pub(super) fn check_files(&self) -> Result<()> {
        let (mut names, mut is_whole) = (HashSet::new(), true);
        for disk in self.directories() {
            match self.monitor.background.call("list", disk.path(), || disk.list()) {
                Ok(more) => names.extend(more),
                Err(e) if e.io_kind() == Some(ErrorKind::NotFound) && disk.path() == self.disk.path() => {
                    return Err(Error::gone(disk.path()));
                }
                // What the log has there is looked for file by file.
                Err(_) => is_whole = false,
            }
        }
        self.check_superblock()?;
        let ended = self.table.newest_ended();
        let ready: Vec<_> = self.ready.lock().files().cloned().collect();
        for segment in ready.iter().chain(&self.table.all()) {
            // After its end was seen in place, a copy is as good.
            let was_seen = Some(segment.id()) <= *self.ended_in_place.lock();
            let is_there = was_seen && names.contains(&segment.name);
            if !is_there && !leads_to(&*self.disk, &segment.name, &*segment.file) && self.is_kept(segment) {
                return Err(Error::gone(&segment.path));
            }
        }
        if !is_whole {
            return Ok(());
        }
        *self.ended_in_place.lock() = ended;
        self.spares.lock().forget_missing(&names);
        let (here, reserve) = self.reserve_here();
        // Of two directories, the names are those of both.
        let may_be_there = self.pair().is_none() || here.open(RESERVE_FILE, Access::Read).is_ok();
        if !(names.contains(RESERVE_FILE) && may_be_there) {
            reserve.store(0, std::sync::atomic::Ordering::Relaxed);
        }
        Ok(())
    }

    /// Whether the directory still holds this log. Must be called before files are removed by name: they may be those of
    /// a backup that was restored in place of this log.
    ///
    /// # Errors
    /// As [`SegmentManager::check_files`].
    pub(super) fn check_superblock(&self) -> Result<()> {
        let disk = self.pair().map_or_else(|| Arc::clone(&self.disk), |pair| pair.at(Side::Primary));
        match leads_to(&*disk, superblock::FILE_NAME, &*self.superblock_file) {
            true => Ok(()),
            false => Err(Error::gone(&self.disk.path().join(superblock::FILE_NAME))),
        }
    }

    /// Whether the segment was not released in the meantime: it leaves the table before its file is renamed or removed.
    fn is_kept(&self, segment: &Segment) -> bool {
        let is_ready = self.ready.lock().files().any(|ready| ready.id() == segment.id());
        is_ready || self.table.get(segment.id()).is_some()
    }
}
