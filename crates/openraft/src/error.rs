//! Errors of this crate; openraft gets them as [`io::Error`].

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use seawall::error::Remedy;
use seawall::groups;

/// The result type of this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The two ways to let a group purge its entries.
pub(crate) const ALLOW_PURGES: &str = "wrap an in-memory state machine with `GroupStore::durable_snapshots`, \
    or set `LogOptions::durable_state_machines(true)` if the state machine stores its state or its snapshots itself";

/// Errors of a log of openraft groups.
///
/// The storage traits wrap them in an [`io::Error`], whose `get_ref` returns this type. openraft
/// treats each of them as fatal: the group's `Raft` stops.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The log failed, found corruption, or rejected an invalid operation such as a gap in the
    /// indexes.
    #[error(transparent)]
    Log(groups::Error),

    /// The directory is missing or holds no log, and no first start was declared.
    #[error(
        "{} holds no Raft log. If this member has run before, check the path and that its volume is mounted: it \
         must not start without its vote and entries. Only at its first start, set `LogOptions::first_start`",
        dir.display()
    )]
    NoLog {
        /// The directory.
        dir: PathBuf,
    },

    /// A first start was declared, but the member has run before.
    #[error(
        "a first start was declared, but group {group} in {} has already voted or committed. Start this member \
         without that declaration, such as a flag `--init`, which would let it run on an empty log if its volume were \
         not mounted: set `LogOptions::first_start(false)`. To add a group, call `log.first_start().group(..)`",
        dir.display()
    )]
    NotFirstStart {
        /// The log's directory.
        dir: PathBuf,
        /// A group that has voted or committed.
        group: u64,
    },

    /// The log lacks the group, and no first start was declared.
    #[error(
        "the log has no group {group}. If this member has run before, check the group's id and the log's path: it \
         must not start without its vote and entries. Only at its first start, set `LogOptions::first_start`, or \
         call `log.first_start().group(..)`"
    )]
    NoGroup {
        /// The group.
        group: u64,
    },

    /// A first start was declared without a node id.
    #[error("a first start needs `LogOptions::node_id`, so that no other member can start on this directory")]
    NoNodeId,

    /// Another [`GroupStore`](crate::GroupStore) writes the group.
    #[error("group {group} is in use: shut its `Raft` down and drop its store first")]
    InUse {
        /// The group.
        group: u64,
    },

    /// The group was not created by this crate.
    #[error(
        "group {group} is not an openraft group: open the directory with the application that created it"
    )]
    NotOpenraft {
        /// The group.
        group: u64,
    },

    /// The group was created with another codec.
    #[error("group {group} is stored in \"{stored}\", not \"{asked}\": open it with the codec of that name")]
    OtherCodec {
        /// The group.
        group: u64,
        /// The name of its codec.
        stored: String,
        /// The name of the codec that the caller asked for.
        asked: &'static str,
    },

    /// A copy of the group was interrupted.
    #[error("the copy of group {group} was interrupted: call `Log::migrate_group` again")]
    HalfCopied {
        /// The group.
        group: u64,
    },

    /// The source of a copy failed.
    #[error("group {group} cannot be read from the source store: {why}")]
    OtherStore {
        /// The group.
        group: u64,
        /// The source store's error.
        why: Arc<io::Error>,
    },

    /// A copied group differs from its source.
    #[error(
        "group {group} was not copied, because its {what} differ: make sure that nothing writes to the source store"
    )]
    Differs {
        /// The group.
        group: u64,
        /// The part that differs.
        what: &'static str,
    },

    /// The vote to be saved is lower than the stored one. A member whose vote regresses could vote
    /// twice in a term.
    #[error(
        "group {group} has the vote {stored}, and the vote {offered} would regress it: check that no second node uses this group"
    )]
    VoteFalls {
        /// The group.
        group: u64,
        /// The stored vote.
        stored: String,
        /// The rejected vote.
        offered: String,
    },

    /// The codec cannot encode a value, cannot decode its own output, or cannot decode stored
    /// bytes.
    #[error("group {group}: the codec failed on its {what}: {source}")]
    Codec {
        /// The group.
        group: u64,
        /// The kind of value.
        what: &'static str,
        /// The codec's error.
        source: Arc<io::Error>,
    },

    /// A worker thread could not be started, or died.
    #[error("a worker thread is unavailable: {0}")]
    Thread(Arc<io::Error>),

    /// The group was migrated earlier, but this log is not the one that received it, or no longer
    /// has it. The old store is stale.
    #[error(
        "group {group} was already migrated to {target}, and this log does not hold that copy: check that \
         the log's volume is mounted. The old store is stale, as {} records",
        record.display()
    )]
    AlreadyMigrated {
        /// The group.
        group: u64,
        /// The identity and former path of the log that received the group.
        target: String,
        /// The migration record.
        record: PathBuf,
    },

    /// The old store has a vote or entries that the migrated group lacks.
    #[error(
        "the old store of group {group} was written after the migration, so neither store is complete: \
         remove this node from the group and add it under a new id"
    )]
    SourceChanged {
        /// The group.
        group: u64,
    },

    /// The migration record cannot be read or written.
    #[error("the migration record {} is not usable: {source}", path.display())]
    MigrationRecord {
        /// The record's path.
        path: PathBuf,
        /// The cause.
        source: Arc<io::Error>,
    },

    /// The log may have lost votes or entries of this group that it had acknowledged, and openraft
    /// cannot keep a member out of elections while it catches up.
    #[error(
        "group {group} may have lost votes or entries that it had acknowledged, so it must not vote: remove this node \
         from the group, and add it under a new id on an empty directory. Only if it is the only voter or a new \
         member, or the whole cluster was restored, run `seawall recover {} --group {group} --restored --yes`",
        seawall::error::quoted(dir)
    )]
    LostData {
        /// The group.
        group: u64,
        /// The log's directory.
        dir: PathBuf,
    },

    /// The state machine is ahead of the log, as after a leader's snapshot, and may be only in
    /// memory. A log that continued from there could not rebuild it at the next start.
    #[error(
        "group {group} cannot skip to entry {index}, because its state may be only in memory: {ALLOW_PURGES}"
    )]
    NotDurable {
        /// The group.
        group: u64,
        /// The last entry that the state machine or its snapshot covers.
        index: u64,
    },

    /// The group has purged entries, and nothing was declared that keeps their effect. Its log
    /// cannot rebuild a state that is only in memory.
    #[error(
        "group {group} cannot start, because its entries up to {index} were purged and its state may be only in \
         memory: {ALLOW_PURGES}"
    )]
    UndeclaredPurge {
        /// The group.
        group: u64,
        /// The last purged entry.
        index: u64,
    },

    /// A state machine's snapshot cannot be saved or restored.
    #[error("snapshot of group {group}: {why}")]
    Snapshot {
        /// The group.
        group: u64,
        /// The cause.
        why: String,
    },
}

impl From<groups::Error> for Error {
    fn from(e: groups::Error) -> Self {
        Error::Log(e.with_remedy(Remedy::ReplaceMember))
    }
}

/// Prints the message, as `seawall::Error` does, so that `unwrap` and `main` show what to do.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl From<seawall::Error> for Error {
    fn from(e: seawall::Error) -> Self {
        groups::Error::from(e).into()
    }
}

impl Error {
    pub(crate) fn thread(e: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
        Error::Thread(Arc::new(io::Error::other(e)))
    }
}

impl From<Error> for io::Error {
    fn from(e: Error) -> Self {
        io::Error::other(e)
    }
}
