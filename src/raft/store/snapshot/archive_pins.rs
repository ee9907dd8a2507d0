//! Keeps the snapshot files that the groups reference at one LSN from being removed while the
//! archiver copies them.

use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::files::{DIRECTORY, SnapshotDir};
use super::header::Identity;
use super::source::SnapshotSource;
use crate::error::{Corruption, CorruptionReason};
use crate::io::File;
use crate::raft::store::state::SnapshotRef;
use crate::{Error, FilesBeside, Lsn};

/// The snapshot files that belong to a point-in-time view of the log (a `Capture`). No file is
/// removed while this value exists.
pub(crate) struct Captured {
    directory: Arc<SnapshotDir>,
    names: Vec<String>,
    earlier: Vec<String>,
    complete_since: Lsn,
    end: Lsn,
}

impl fmt::Debug for Captured {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Captured").field("files", &self.names.len()).finish_non_exhaustive()
    }
}

impl SnapshotDir {
    /// Pins the files that groups reference at LSN `end`. The caller must hold a `SweepPause`,
    /// which prevents the removal of snapshot files, during the call.
    pub(crate) fn capture(self: &Arc<Self>, referred: &[(u64, SnapshotRef)], end: Lsn) -> Captured {
        // The listing fails while the log runs on its standby. The archiver then finds out for
        // itself which files it can read.
        let there: Option<HashSet<String>> = self.disk().list().ok().map(HashSet::from_iter);
        let may_exist = |name: &&String| there.as_ref().is_none_or(|there| there.contains(*name));
        let obsolete = self.obsolete.lock();
        let earlier = obsolete.iter().map(|file| &file.name).filter(may_exist).cloned();
        let earlier = earlier.collect();
        let complete_since = Lsn::new(self.complete_since.load(Ordering::Relaxed));
        self.holders.fetch_add(1, Ordering::Acquire);
        drop(obsolete);
        let names = referred.iter().map(|(group, file)| self.identity(*group, *file).name()).collect();
        Captured { directory: Arc::clone(self), names, earlier, complete_since, end }
    }
}

impl Captured {
    fn source(&self, name: &str) -> Result<SnapshotSource, Error> {
        let directory = &self.directory;
        let missing = || Corruption::in_side_file(directory.path(name), 0, CorruptionReason::MissingFile);
        let identity = Identity::named(directory.uuid, name).ok_or_else(missing)?;
        SnapshotSource::open(directory, identity)
    }
}

impl FilesBeside for Captured {
    fn directory(&self) -> &'static str {
        DIRECTORY
    }

    fn names(&self) -> &[String] {
        &self.names
    }

    fn earlier(&self) -> &[String] {
        &self.earlier
    }

    fn open(&self, name: &str) -> Result<(Arc<dyn File>, u64), Error> {
        let source = self.source(name)?;
        Ok((Arc::clone(source.file()), source.file_len()))
    }

    fn verify(&self, name: &str) -> Result<(), Error> {
        self.source(name)?.verify_rest()
    }

    fn complete_since(&self) -> Lsn {
        self.complete_since
    }

    fn kept_bytes(&self) -> u64 {
        self.directory.obsolete_bytes()
    }
}

impl Drop for Captured {
    fn drop(&mut self) {
        self.directory.holders.fetch_sub(1, Ordering::Release);
        // The archive may now have files that were retained for it.
        self.directory.sweep(self.end);
    }
}
