//! Detects that files of an open log were deleted, renamed or replaced.
//!
//! Writes to such a file still succeed, but no later open would find the acknowledged data. The
//! manager therefore checks the files before it prepares a segment, before the log closes, and once
//! a second while the log is being written or a directory is unhealthy. Commits do not wait for it.
//!
//! A file counts as missing only on definite evidence: a name that does not exist or refers to
//! another file. A disk that does not respond proves nothing.

use std::collections::HashSet;
use std::io::ErrorKind;

use super::{SegmentManager, SegmentTable};
use crate::error::{Error, Result};
use crate::io::{Side, leads_to};
use crate::lsn::SegmentId;
use crate::util::sync::Mutex;

/// The state kept between file checks.
pub(super) struct FileCheck {
    /// The newest segment that was already sealed at the last complete check.
    sealed_through: Mutex<Option<SegmentId>>,
}

impl FileCheck {
    pub(super) fn new(table: &SegmentTable) -> Self {
        FileCheck { sealed_through: Mutex::new(table.newest_sealed()) }
    }

    /// Whether the segment's file passed a check after its last block was written. From then on a
    /// copy of the file is as good as the original, so only its name has to exist.
    fn was_checked_sealed(&self, id: SegmentId) -> bool {
        Some(id) <= *self.sealed_through.lock()
    }

    fn note_complete(&self, newest_sealed: Option<SegmentId>) {
        *self.sealed_through.lock() = newest_sealed;
    }
}

impl SegmentManager {
    /// Checks that the log's files still exist. Missing recycled or reserve files are forgotten.
    ///
    /// # Errors
    /// [`Error::Io`] with the path of the first missing file. The log must stop acknowledging
    /// writes.
    pub(super) fn check_files(&self) -> Result<()> {
        let log_dir = self.dirs.disk();
        let mut names = HashSet::new();
        let mut is_complete = true;
        for disk in [Some(self.dirs.at(Side::Primary)), self.dirs.standby()].into_iter().flatten() {
            match self.monitor.background.call("list", disk.path(), || disk.list()) {
                Ok(more) => names.extend(more),
                Err(e) if e.io_kind() == Some(ErrorKind::NotFound) && disk.path() == log_dir.path() => {
                    return Err(Error::gone(disk.path()));
                }
                // The segments in this directory are checked one by one below.
                Err(_) => is_complete = false,
            }
        }
        self.superblock.check_not_replaced(&self.dirs)?;
        let newest_sealed = self.table.newest_sealed();
        let prepared = self.preallocator.segments();
        for segment in prepared.iter().chain(&self.table.all()) {
            let exists = self.file_check.was_checked_sealed(segment.id()) && names.contains(&segment.name)
                || leads_to(&**log_dir, &segment.name, &*segment.file);
            if !exists && self.is_in_use(segment.id()) {
                return Err(Error::gone(&segment.path));
            }
        }
        if is_complete {
            self.file_check.note_complete(newest_sealed);
            self.recycler.forget_missing(&names);
            self.reserve.forget_if_missing(&names);
        }
        Ok(())
    }

    /// Whether the segment is still prepared or in the table. A released segment leaves the table
    /// before its file is renamed or deleted.
    fn is_in_use(&self, id: SegmentId) -> bool {
        self.preallocator.contains(id) || self.table.get(id).is_some()
    }
}
