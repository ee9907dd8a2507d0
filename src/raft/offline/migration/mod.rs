//! Migrates a node from another `raft::Storage` exactly once: see [`RaftOptions::migrate`].
//!
//! **Invariant.** Before the new log can accept a write, the old store's directory has a durable
//! record of that log's identity. A later start therefore never mistakes a missing log, such as an
//! unmounted volume, for a first start.
//!
//! | after a crash | the next call |
//! |---|---|
//! | during the copy | removes the partial copy and copies again. [`RaftOptions::open`] refuses the log meanwhile |
//! | after the record was written | checks the log's identity, and that the old store is unchanged |

mod copy;
mod error;
mod migrated_file;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use ::raft::Storage;

use crate::io::{Disk, open_directory, sync_names};
use crate::raft::store::in_progress_file;
use crate::raft::{Error, RaftLog, RaftOptions};
pub use copy::OldGroup;
pub use error::{MigrationError, SnapshotProblem};
#[doc(hidden)]
pub use migrated_file::{Progress, Record};

type Result<T, E = MigrationError> = std::result::Result<T, E>;

impl RaftOptions {
    /// Opens the log in `dir` for a node that used to keep `groups` in another store. Call it at
    /// every start-up, in place of [`RaftOptions::open`].
    ///
    /// The first call copies each group's entries, HardState, members and snapshot, compares the
    /// entries, and writes the file `seawall-migrated` into `old_dir`. That directory must exist,
    /// and must be on the old store's volume; use the old store's own directory. Later calls read
    /// the file and never copy again, because the old store is stale by then. They check that
    /// `groups` are unchanged; pass none once the old store is deleted, and keep the file.
    ///
    /// A log that does not begin at entry 1 needs a snapshot, for which `Storage::snapshot` is
    /// asked on behalf of each voter in turn. It must have data and members, and the log must have
    /// its index and term. With [`RaftOptions::snapshots_on_demand`], no snapshot is copied.
    ///
    /// If `dir` already holds groups but there is no record, the call checks that the old store is
    /// not ahead of them and writes the record. The old store is not modified. Without `groups`,
    /// the call creates a log only at a [first start](RaftOptions::first_start).
    ///
    /// # Errors
    /// [`MigrationError::AlreadyMigrated`] if `dir` does not hold the log that received the copy,
    /// typically because its volume is not mounted; [`MigrationError::SourceChanged`] if the old
    /// store was used again; [`MigrationError::NoSnapshot`] if it does not return a snapshot that
    /// is needed; the other variants if the copy fails.
    pub fn migrate<S: Storage>(
        self,
        dir: impl AsRef<Path>,
        old_dir: impl AsRef<Path>,
        groups: &[OldGroup<'_, S>],
    ) -> Result<RaftLog> {
        let dir = dir.as_ref();
        let old = match open_directory(old_dir.as_ref()) {
            Err(e) if groups.is_empty() && e.missing_log().is_some() => {
                let advice = "a new node, which never had an old store, calls `RaftOptions::open` instead";
                return Err(e.with_note(advice).into());
            }
            opened => opened?,
        };
        self.migrate_with(dir, |options| options.disk(dir), &*old, groups)
    }

    /// Like [`RaftOptions::migrate`], with directories on any file system.
    ///
    /// # Errors
    /// As [`RaftOptions::migrate`].
    pub fn migrate_on<S: Storage>(
        self,
        disk: Arc<dyn Disk>,
        old_dir: &dyn Disk,
        groups: &[OldGroup<'_, S>],
    ) -> Result<RaftLog> {
        let dir = disk.path().to_owned();
        self.migrate_with(&dir, |_| Ok(disk), old_dir, groups)
    }

    fn migrate_with<S: Storage>(
        self,
        dir: &Path,
        disk: impl FnOnce(&RaftOptions) -> crate::raft::Result<Arc<dyn Disk>>,
        old: &dyn Disk,
        groups: &[OldGroup<'_, S>],
    ) -> Result<RaftLog> {
        let open = |options: RaftOptions| {
            let disk = disk(&options)?;
            options.open_even_if_migrating(disk)
        };
        let progress = groups.iter().map(|group| Ok((group.id, group.progress()?)));
        let progress: BTreeMap<u64, Progress> = progress.collect::<Result<_>>()?;
        let log = match Record::read(old)? {
            Some(record) => {
                let log = check_identity(open(self.first_start(false)), &record, dir, old)?;
                check_not_ahead(&progress, |id| Some(record.progress_of(id)))?;
                // The process that wrote the migration record may have been killed before it synced
                // the old store's directory.
                sync_names(old)?;
                log
            }
            None => {
                // An old store without a record shows that the new log has never been used. With
                // nothing to copy, a new log could be taking the place of a missing one.
                let log = open(if groups.is_empty() { self } else { self.create_by_default() })?;
                receive(&log, groups, &progress)?;
                Record::new(log.wal().uuid(), log.wal().disk().path(), progress).write(old)?;
                log
            }
        };
        in_progress_file::clear(&**log.wal().disk())?;
        Ok(log)
    }
}

/// Returns the opened log if it is the one that the migration record names.
fn check_identity(
    opened: crate::raft::Result<RaftLog>,
    record: &Record,
    dir: &Path,
    old: &dyn Disk,
) -> Result<RaftLog> {
    match opened {
        Ok(log) if log.wal().uuid() == record.log() => return Ok(log),
        Ok(_) => {}
        Err(Error::NoLog { .. }) => {}
        Err(e) => return Err(e.into()),
    }
    Err(MigrationError::AlreadyMigrated {
        dir: dir.to_owned(),
        log: record.log(),
        log_dir: record.log_dir().into(),
        record: old.path_of(Record::FILE_NAME),
    })
}

/// Makes sure that the log durably holds everything that the old groups have.
fn receive<S: Storage>(
    log: &RaftLog,
    groups: &[OldGroup<'_, S>],
    progress: &BTreeMap<u64, Progress>,
) -> Result<()> {
    let disk = &**log.wal().disk();
    if !log.groups().is_empty() && !in_progress_file::is_set(disk)? {
        // The node may have run on this log already, so none of it may be replaced.
        return check_not_ahead(progress, |id| {
            let state = log.group(id)?.recovered();
            Some(Progress { term: state.term, vote: state.vote, last: state.last_index })
        });
    }
    in_progress_file::set(disk)?;
    log.groups().into_iter().try_for_each(|id| log.remove_group_without_tombstone(id))?;
    groups.iter().try_for_each(|group| group.copy_to(log))?;
    log.sync()?;
    // The snapshots come last, because a store that panics there may poison its own lock.
    groups.iter().try_for_each(|group| group.copy_snapshot_to(log))
}

fn check_not_ahead(old: &BTreeMap<u64, Progress>, copy: impl Fn(u64) -> Option<Progress>) -> Result<()> {
    match old.iter().find(|(id, old)| copy(**id).is_none_or(|copy| old.is_ahead_of(copy))) {
        Some((&group, _)) => Err(MigrationError::SourceChanged { group }),
        None => Ok(()),
    }
}
