//! Errors of a migration from another store.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use crate::LogUuid;
use crate::raft::Error;

/// An error of [`RaftOptions::migrate`](crate::raft::RaftOptions::migrate). `Debug` prints the same
/// message as `Display`.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum MigrationError {
    /// The log rejected the old store's data, or a system call failed.
    #[error(transparent)]
    Storage(#[from] Error),

    /// The old store was migrated to a log that is not in this directory. Nothing was copied.
    #[error(
        "{record} records that the old store was migrated to the log {log} in {log_dir}, but {dir} does not hold that log. \
         Check the path, and that its volume is mounted. The old store is stale, so it is not copied again: if the log is \
         lost, replace this member", record = record.display(), log_dir = log_dir.display(), dir = dir.display()
    )]
    AlreadyMigrated {
        /// The directory that was to be opened.
        dir: PathBuf,
        /// The log that received the copy.
        log: LogUuid,
        /// That log's directory at the time.
        log_dir: PathBuf,
        /// The path of the file, in the old store's directory, that records the migration.
        record: PathBuf,
    },

    /// The old store has a group, a vote or entries that the log did not receive.
    #[error(
        "group {group}: the old store has state that the migrated log did not receive, so the node may have run on both. \
         Neither is known to hold all that it acknowledged: replace this member"
    )]
    SourceChanged {
        /// The group.
        group: u64,
    },

    /// The old store could not be read.
    #[error("group {group}: reading the old store failed: {source}. Fix the cause and migrate again")]
    OldStore {
        /// The group.
        group: u64,
        /// The old store's error.
        #[source]
        source: Arc<::raft::Error>,
    },

    /// The old log is compacted, and its store has returned no snapshot that the entries continue
    /// from. The migration was not recorded, so the old store is still the current one.
    #[error(
        "group {group}: the old log does not begin at entry 1, so the new one needs a snapshot, but {problem}. Migrate \
         again once `Storage::snapshot` returns the state machine's data. A state machine with its own database needs \
         no snapshot, if you set `RaftOptions::snapshots_on_demand`"
    )]
    NoSnapshot {
        /// The group.
        group: u64,
        /// The problem with the old store's last answer.
        problem: SnapshotProblem,
    },

    /// The old store has neither the term of its last compacted entry nor a snapshot at that entry.
    /// The migration was not recorded, so the old store is still the current one.
    #[error(
        "group {group}: the old store has neither the term of entry {index}, which precedes its first, nor a snapshot \
         at that entry. Migrate again once `Storage::term` or `Storage::snapshot` returns it. A state machine with its \
         own database needs neither, if it has applied the first entry and you set `RaftOptions::snapshots_on_demand`"
    )]
    UnknownTerm {
        /// The group.
        group: u64,
        /// The index of the last compacted entry.
        index: u64,
    },

    /// The old store returned other entries than it was asked for, or the copy differs from them.
    #[error(
        "group {group}: the copy differs from the old store from entry {index} on. Stop all writers of the old store, and \
         migrate again"
    )]
    Differs {
        /// The group.
        group: u64,
        /// The first index of the chunk that differs.
        index: u64,
    },
}

/// Why a migration has no snapshot: see [`MigrationError::NoSnapshot`].
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotProblem {
    /// The old store has no voter on whose behalf it could be asked.
    #[error("`Storage::initial_state` lists no voter")]
    NoVoter,
    /// The old store has returned this error.
    #[error("`Storage::snapshot` has failed: {0}")]
    Failed(Arc<::raft::Error>),
    /// The old store has panicked.
    #[error("`Storage::snapshot` has panicked")]
    Panicked,
    /// The snapshot lacks its data or its voters, as one of `MemStorage` does.
    #[error("the old store's snapshot has no data or no voters")]
    Empty,
    /// The entries do not continue from the snapshot.
    #[error("the old store's snapshot is at index {index} of term {term}, which that log does not have")]
    NotInLog {
        /// The snapshot's index.
        index: u64,
        /// Its term.
        term: u64,
    },
}

impl fmt::Debug for MigrationError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl From<crate::Error> for MigrationError {
    fn from(e: crate::Error) -> Self {
        MigrationError::Storage(e.into())
    }
}
