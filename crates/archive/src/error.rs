//! The crate's error type.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use seawall::{LogUuid, Lsn};

use crate::time::utc;

/// The result type of this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error from archiving, inspecting or restoring.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The log failed, or the directory being restored into could not be written.
    #[error(transparent)]
    Log(#[from] seawall::Error),

    /// A call to the store failed or panicked.
    #[error("the archive's store cannot {op} {name}: {source}")]
    Store {
        /// The operation.
        op: &'static str,
        /// The object or prefix.
        name: String,
        /// The store's error.
        source: Arc<io::Error>,
    },

    /// An object is missing or corrupt, or the store can read other objects but not this one.
    #[error(
        "the archive's object {name} is {what}; `seawall archive verify` shows what can still be restored"
    )]
    Damaged {
        /// The object.
        name: String,
        /// The defect.
        what: &'static str,
    },

    /// The archive is empty, or begins after the requested time or LSN.
    #[error("the archive has nothing from that time or before it")]
    NoMoment,

    /// The requested time or LSN is past the end of the archive.
    #[error(
        "the archive ends at LSN {end}, {}, and the log may have been written since: \
         ask for an earlier time or LSN, or for the latest restore point",
        utc(*until)
    )]
    BeyondEnd {
        /// The end of the latest restore point.
        end: Lsn,
        /// The last time at which the log is known to have ended there.
        until: SystemTime,
    },

    /// The log released records between two runs of the archiver, before they were archived, or
    /// some of them were corrupt by then.
    #[error(
        "the log released records before they were archived, so nothing between the restore points at LSN \
         {before} and {after} can be restored. Choose a time or LSN outside that range"
    )]
    Gap {
        /// The end of the restore point before the gap.
        before: Lsn,
        /// The end of the restore point after the gap.
        after: Lsn,
    },

    /// The archive cannot tell what the log held at the requested time: it falls between two
    /// timelines, or the log's clock was stepped.
    #[error(
        "the archive cannot tell what the log held at that time: no timeline covers it, or the clock was \
         stepped. The nearest restorable times are {} and {}; a restore by LSN does not \
         depend on the clock",
        utc(*before),
        utc(*after)
    )]
    NotCovered {
        /// The last restorable second before the requested one.
        before: SystemTime,
        /// The first restorable second after it.
        after: SystemTime,
    },

    /// The log keeps a checkpoint, and the restore was not told how old the application's state is.
    #[error(
        "this log keeps a checkpoint, so the records to restore depend on how old the application's state \
         is: say that with `Plan::for_state`"
    )]
    NeedsStateAge,

    /// No log that fits the application's state can be restored.
    #[error(transparent)]
    State(#[from] StateProblem),

    /// The requested LSN lies inside an atomic batch, or inside a group commit whose batches the
    /// archive does not know.
    #[error(
        "that LSN lies inside a batch, or inside a group commit whose batches the archive does not know: \
         restore below LSN {}{after}, or accept a split batch with `Plan::force`",
        before.map(|before| format!("{before} or ")).unwrap_or_default()
    )]
    SplitsBatch {
        /// The LSN of its first record; `None` if the archive has no earlier record, so that a
        /// restore below it would be refused.
        before: Option<Lsn>,
        /// The end of its last record.
        after: Lsn,
    },

    /// The requested state refers to Raft snapshots that the archive does not have.
    #[error(
        "{}, because it was replaced or became unreadable before it was archived. Choose another restore \
         point, or restore without it with `Plan::force`",
        describe_lacking(groups)
    )]
    MissingSnapshots {
        /// The groups, ascending.
        groups: Vec<u64>,
    },

    /// Several copies of the log have archived here, and the archive cannot tell which is in
    /// production.
    #[error(
        "timelines {timelines:?} may each be the one in production: restore from one of them explicitly, or \
         promote one (`seawall archive promote`)"
    )]
    Contested {
        /// The candidates, oldest first.
        timelines: Vec<u32>,
    },

    /// The archive has no restore point on this timeline.
    #[error("the archive has no timeline {timeline}; `seawall archive status` lists its timelines")]
    NoSuchTimeline {
        /// The requested timeline.
        timeline: u32,
    },

    /// A run was abandoned, because the store hangs or is slower than the log's writers. If the
    /// limit is exceeded between two runs, the next one succeeds and sets
    /// [`Saved::last_gap`](crate::Saved::last_gap).
    #[error(
        "archiving fell more than {most} bytes behind, so the log stopped retaining data for it; the archive \
         may have a gap. The next run resumes from the current state"
    )]
    TooSlow {
        /// The [limit](crate::Archiver#retention) at that time; 0 if the log's disk was full.
        most: u64,
    },

    /// The archiver was given the `Wal` underneath a `RaftLog`.
    #[error(
        "this log has Raft groups, whose snapshots are separate files: give the archiver the `RaftLog`, not \
         its `wal()`, or they are left out"
    )]
    LeavesOutSnapshots,

    /// The archive belongs to another log.
    #[error(
        "the archive holds the history of another log ({archived}), and this one is {log}: give each log its \
         own directory or prefix"
    )]
    OtherLog {
        /// The log in the archive.
        archived: String,
        /// The log to be archived.
        log: String,
    },

    /// The store no longer holds the archive that this log was using.
    #[error(
        "the store no longer holds this log's archive: is its volume mounted? If the archive is gone for \
         good, start a new one with `Archiver::start_new_archive`, or remove {} and restart",
        record.display()
    )]
    ArchiveMissing {
        /// The file in the log's directory that records the archive.
        record: PathBuf,
    },

    /// Another archiver claimed the timeline during this run.
    #[error(
        "another archiver claimed timeline {timeline} during this run, so no restore point was written. Run \
         one archiver per log; the next run finds out whether the other one has the same log"
    )]
    Fenced {
        /// The timeline that this archiver was writing.
        timeline: u32,
    },

    /// The archive was written by a newer release.
    #[error("the archive's object {name} has a newer layout than this release can read: upgrade Seawall")]
    NewerLayout {
        /// The object.
        name: String,
    },

    /// A background run panicked. The next run starts afresh.
    #[error("the archiver panicked: {message}")]
    Panicked {
        /// The panic's message.
        message: String,
    },
}

/// Why [`Plan::for_state`](crate::Plan::for_state) cannot fit a log to the application's state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StateProblem {
    /// The state needs records from before the archive's oldest one.
    #[error(
        "the state needs the log from LSN {needed}, but the archive has it only from LSN {first}: earlier \
         records have expired, or were never archived. Use a newer copy of the state"
    )]
    Expired {
        /// Where the restored log would have to begin.
        needed: Lsn,
        /// Where it can begin.
        first: Lsn,
    },

    /// The state needs records that the log released before they were archived, or that were
    /// corrupt by then.
    #[error(
        "the state needs the records between LSN {before} and {after}, where the archive has a gap. Use a \
         copy of the state from after the gap, or restore below LSN {before} with one from before it"
    )]
    Gap {
        /// Where the gap begins.
        before: Lsn,
        /// Where the archive continues.
        after: Lsn,
    },

    /// The state may include records after the requested time or LSN.
    #[error(
        "the state is newer than the time or LSN to restore, so a replay would mix old records into it. Use \
         an older copy of the state, or restore to a later point"
    )]
    NewerThanTarget,

    /// The state may include records that were never archived.
    #[error(
        "the state is newer than the archive, which ends at LSN {end}, {}, so a replay would mix old records \
         into it. Keep the state and start a new log; if the state is a backup's, restore that backup alone",
        utc(*until)
    )]
    NewerThanArchive {
        /// The end of the latest restore point.
        end: Lsn,
        /// The last time at which the log is known to have ended there.
        until: SystemTime,
    },

    /// The state may include records that an earlier restore or a repair has discarded, or that
    /// another copy of the log wrote.
    #[error(
        "the state belongs to another timeline than the one to restore. Use a copy of the state from before \
         the two branched, or restore the state's own timeline; `seawall archive status` lists them"
    )]
    OtherHistory,

    /// The archive cannot tell what the log held at the state's time.
    #[error(
        "the archive cannot tell what the log held at the state's time: the clock was stepped, or the log \
         has changed its timeline since. Use a backup's state, a newer copy, or an empty state"
    )]
    UnknownTime,

    /// The backup is of another log.
    #[error("the backup is of log {backup}, and the archive of log {archived}: check both paths")]
    OtherLog {
        /// The log in the archive.
        archived: LogUuid,
        /// The log in the backup.
        backup: LogUuid,
    },

    /// The directory is not as `Wal::backup` left it.
    #[error(
        "{} is not a backup, or it is corrupt, or it has been opened as a log. Use another backup, or give \
         the time at which the state was copied",
        dir.display()
    )]
    NotABackup {
        /// The directory.
        dir: PathBuf,
    },

    /// The log belongs to groups, streams or Raft, which keep their own positions.
    #[error("this log belongs to groups, streams or Raft: restore it without the age of a state")]
    HasGroups,
}

fn describe_lacking(groups: &[u64]) -> String {
    match groups {
        [] => "a group would lack its snapshot".to_owned(),
        [group] => format!("group {group} would lack its snapshot"),
        [group, others @ ..] => {
            format!("group {group} and {} more would each lack its snapshot", others.len())
        }
    }
}

/// The `what` of [`Error::Damaged`] for an object that does not exist.
pub(crate) const MISSING: &str = "missing";
/// The `what` of [`Error::Damaged`] for an object that fails its checksum.
pub(crate) const CORRUPT: &str = "not what was saved";
/// The `what` of [`Error::Damaged`] for an object that a working store cannot read.
pub(crate) const UNREADABLE: &str = "unreadable";
/// The `what` of [`Error::Damaged`] for a file that its intact parts do not cover.
pub(crate) const INCOMPLETE: &str = "not complete";

impl Error {
    pub(crate) fn store(op: &'static str, name: &str) -> impl FnOnce(io::Error) -> Error {
        move |e| Error::Store { op, name: name.to_owned(), source: Arc::new(e) }
    }

    /// Wraps an I/O error on a file of a log.
    pub(crate) fn io(op: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Error {
        move |e| Error::Log(seawall::Error::io(op, path, e))
    }

    pub(crate) fn damaged(name: &str, what: &'static str) -> Error {
        Error::Damaged { name: name.to_owned(), what }
    }

    pub(crate) fn is_unreadable(&self) -> bool {
        matches!(self, Error::Damaged { what: UNREADABLE, .. })
    }

    pub(crate) fn is_incomplete(&self) -> bool {
        matches!(self, Error::Damaged { what: INCOMPLETE, .. })
    }

    /// Whether a part of the log's own files is corrupt or cannot be read.
    pub(crate) fn is_defect_of_log(&self) -> bool {
        matches!(self, Error::Log(seawall::Error::Corruption(_) | seawall::Error::Io { .. }))
    }

    pub(crate) fn is_missing(&self) -> bool {
        matches!(self, Error::Damaged { what: MISSING, .. })
    }
}

/// Separates damage (the inner error), which callers can work around, from a failing store, which
/// says nothing about the object.
pub(crate) fn tolerate_damage<T>(result: Result<T>) -> Result<Result<T>> {
    match result {
        Ok(_) | Err(Error::Damaged { .. }) => Ok(result),
        Err(e) => Err(e),
    }
}

/// The message of a caught panic.
pub(crate) fn panic_message(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().copied().or(panic.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or("no message").to_owned()
}
