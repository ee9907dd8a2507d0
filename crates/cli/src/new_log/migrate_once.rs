//! A new log that replaces an old store, which is converted only once.
//!
//! **Invariant.** The old store's directory has a durable record of the new log before that log is
//! moved into place. A later run therefore never mistakes an unmounted volume for a first run. If
//! the recorded log is still in the staging directory, no application has used it, and the run
//! starts over.

use std::fs::File;
use std::io::{self, ErrorKind, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use seawall::LogUuid;
use seawall::format::PAGE;
use seawall::format::superblock::{self, Superblock};
use seawall::io::{Disk, open_directory, sync_names};
use seawall::raft::migration::{Progress, Record};

use super::NewLog;
use super::write_and_verify_groups::NewGroup;
use crate::failure::Failure;
use crate::output;

/// The errors of a directory that accepts no new file, such as a read-only snapshot.
const UNWRITABLE: [ErrorKind; 4] = [
    ErrorKind::ReadOnlyFilesystem,
    ErrorKind::PermissionDenied,
    ErrorKind::StorageFull,
    ErrorKind::QuotaExceeded,
];

/// A conversion in progress. The caller holds the old store's lock.
pub(crate) struct Migration {
    new: NewLog,
    into: PathBuf,
    old: Arc<dyn Disk>,
}

impl Migration {
    /// Like [`NewLog::beside`], but refuses a source that was already converted, unless `again` is
    /// set.
    pub(crate) fn begin(into: &Path, source: &Path, suffix: &str, again: bool) -> Result<Migration, Failure> {
        let old = open_directory(source)?;
        let new = NewLog::beside_if(into, source, suffix, |staging| {
            let Some(record) = (if again { None } else { Record::read(&*old)? }) else { return Ok(()) };
            if identity(staging).ok() != Some(record.log()) {
                return Err(Failure::Undone(already_converted(&*old, &record)));
            }
            // The log that the migration record names never left the staging directory, so the
            // record is void. Remove the record first: without the staging directory, a later run
            // could not tell that it is void.
            old.remove(Record::FILE_NAME).map_err(|e| failed(&old.path_of(Record::FILE_NAME), &e))?;
            Ok(sync_names(&*old)?)
        })?;
        Ok(Migration { new, into: std::path::absolute(into)?, old })
    }

    /// The path of the staging directory.
    pub(crate) fn at(&self) -> &Path {
        self.new.at()
    }

    /// Records the migration and moves the log into place. Returns whether the old directory
    /// accepted the migration record; a read-only or full one does not.
    pub(crate) fn finish(mut self, groups: &[NewGroup]) -> Result<bool, Failure> {
        let log = identity(self.at()).map_err(|e| failed(self.at(), &e))?;
        open_directory(self.at())?.sync_path().map_err(|e| failed(self.at(), &e))?;
        let progress = |g: &NewGroup| (g.id, Progress { term: g.hard.term, vote: g.hard.vote, last: g.last });
        let record = Record::new(log, &self.into, groups.iter().map(progress).collect());
        self.new.keep_on_failure();
        let written = record.write(&*self.old);
        match &written {
            Ok(()) => {}
            Err(e) if e.io_kind().is_some_and(|kind| UNWRITABLE.contains(&kind)) => output::warn(&format!(
                "the conversion is not recorded, so nothing prevents a second one from the stale old log. Remove the old log \
                 once the application runs on the new one. The cause: {e}"
            )),
            Err(e) => return Err(e.clone().into()),
        }
        self.new.place()?;
        Ok(written.is_ok())
    }
}

/// During a dry run, warns if the conversion itself would be refused.
pub(crate) fn warn_if_converted(source: &Path) -> Result<(), Failure> {
    let old = open_directory(source)?;
    match Record::read(&*old) {
        Ok(None) => {}
        Ok(Some(record)) => output::warn(&already_converted(&*old, &record)),
        Err(e) => output::warn(&e.to_string()),
    }
    Ok(())
}

fn already_converted(old: &dyn Disk, record: &Record) -> String {
    format!(
        "{} records that this log was already converted into the log {} in {}. If that log is missing, check that its \
         volume is mounted. A second conversion lacks all that was written since the first: pass --again only if no \
         application ever ran on the first",
        old.path_of(Record::FILE_NAME).display(),
        record.log(),
        record.log_dir()
    )
}

/// The UUID of the log in `dir`. Reads only the superblock, because an interrupted run may have
/// moved the segments away.
fn identity(dir: &Path) -> io::Result<LogUuid> {
    let mut page = [0; PAGE];
    File::open(dir.join(superblock::FILE_NAME))?.read_exact(&mut page)?;
    Ok(Superblock::decode(&page).map_err(|_| io::Error::other("its superblock is corrupt"))?.uuid)
}

fn failed(path: &Path, e: &io::Error) -> Failure {
    Failure::Undone(format!("{}: {e}", path.display()))
}
