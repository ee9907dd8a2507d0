//! Errors of the groups layer. Each names the group and index concerned.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use super::key_types::{KeyLimit, KeyScope};
use crate::Lsn;
use crate::error::Remedy;

/// The result type of the groups layer.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Declares an enum `Error` with the variants that every log of groups has, followed by the layer's
/// own. Programs match on `groups::Error::NoSuchGroup` and on `raft::Error::NoSuchGroup` alike, so
/// neither enum can wrap the other.
///
/// `remedy` is the layer's advice for lost data. `gap` and `below_first` are the two messages whose
/// advice depends on the layer. The caller imports the types and functions that the variants name.
macro_rules! with_group_errors {
    (
        remedy: $remedy:path,
        gap: $gap:literal,
        below_first: $below_first:literal,

        $(#[$attribute:meta])*
        pub enum Error { $($own:tt)* }
    ) => {
        $(#[$attribute])*
        #[derive(Clone, thiserror::Error)]
        #[non_exhaustive]
        pub enum Error {
            /// The underlying WAL failed or found corruption.
            #[error(transparent)]
            Log($crate::Error),

            /// The directory holds a log that another application wrote without groups.
            #[error(
                "{dir} holds a log with records and no group: it is another program's; open it with `Wal`, \
                 or choose another directory"
            )]
            NotGroups {
                /// The directory.
                dir: PathBuf,
            },

            /// The log has no such group, or it was removed.
            #[error("group {group} does not exist in this log, or was removed; create it with `create_group`")]
            NoSuchGroup {
                /// The group asked for.
                group: u64,
            },

            /// The group already exists.
            #[error("group {group} exists; open it with `group`, or remove it first")]
            GroupExists {
                /// The group.
                group: u64,
            },

            /// Another batch changed the group after this batch read it.
            #[error("group {group} was changed by another batch since this one was checked: build the batch again")]
            BatchConflict {
                /// The group that changed.
                group: u64,
            },

            /// The batch belongs to a different log.
            #[error("the batch was made by another log: submit it to the one whose `batch` made it")]
            ForeignBatch,

            /// An append would leave a gap, or a truncation or read reaches beyond the end of the
            /// group.
            #[error($gap)]
            Gap {
                /// The group.
                group: u64,
                /// The entry's index.
                index: u64,
                /// The highest index that could be appended.
                expected: u64,
            },

            /// The index has been purged, or compacted in a Raft log.
            #[error($below_first)]
            BelowFirst {
                /// The group.
                group: u64,
                /// The entry's index.
                index: u64,
                /// The log's first index.
                first: u64,
            },

            /// The index is `u64::MAX`. A group must be able to represent the index after its last
            /// one.
            #[error(
                "group {group}: index {index} is the highest possible number, but the log needs the one after its \
                 last index: reject its source"
            )]
            IndexExhausted {
                /// The group.
                group: u64,
                /// The index.
                index: u64,
            },

            /// The entries of one call are not consecutive.
            #[error(
                "group {group}: entry {index} follows where {expected} was expected: entries of one call must be \
                 consecutive, so split it"
            )]
            NotContiguous {
                /// The group.
                group: u64,
                /// The entry's index.
                index: u64,
                /// The expected index.
                expected: u64,
            },

            /// A term given with an index differs from the one in the log.
            #[error(
                "group {group}: index {index} has term {expected}, not {term}: take the term from the log, or \
                 check its source"
            )]
            TermMismatch {
                /// The group.
                group: u64,
                /// The index.
                index: u64,
                /// The term offered.
                term: u64,
                /// The term in the log.
                expected: u64,
            },

            /// A replacement for a corrupt entry differs from the part of the original that
            /// survives.
            #[error(
                "group {group}: the replacement for entry {index} was refused, because {why}. Nothing was changed; take it \
                 from another member of the same group"
            )]
            WrongReplacement {
                /// The group.
                group: u64,
                /// The entry's index.
                index: u64,
                /// How the replacement differs from the original.
                why: &'static str,
            },

            /// `reencrypt` met an intact entry that it cannot decode or store. The entry is
            /// unchanged.
            #[error("{}", not_reencrypted(*group, *index, source))]
            NotReencrypted {
                /// The group.
                group: u64,
                /// The entry's index.
                index: u64,
                /// Why the entry could not be decoded or stored.
                source: Box<$crate::Error>,
            },

            /// A key, a value, or the total of the log's keys exceeds its limit.
            #[error("{}", limit.message(*size))]
            KeyLimit {
                /// The limit.
                limit: KeyLimit,
                /// The size in bytes that was refused.
                size: u64,
            },

            /// A purge or a re-encryption met a key that exceeds the log's present size limits. The
            /// key is unchanged, and pins its segment.
            #[error(
                "the key \"{}\" of {scope} cannot be relocated, so its segment cannot be freed. Reopen the log with the \
                 `segment_size` and `max_record_size` that it was written with, or delete the key. The cause: {source}",
                key.escape_ascii()
            )]
            KeyNotRelocated {
                /// The owner of the key.
                scope: KeyScope,
                /// The key.
                key: Vec<u8>,
                /// The limit that its record exceeds.
                source: Box<$crate::Error>,
            },

            /// A purge or a re-encryption met a group whose state does not fit into a segment. The
            /// state is unchanged, and pins its segment.
            #[error(
                "the state of group {group} cannot be relocated, so its segment cannot be freed. Reopen the log with a \
                 larger `segment_size`, or shorten the group's fields. The cause: {source}"
            )]
            StateNotRelocated {
                /// The group.
                group: u64,
                /// The limit that the state's record exceeds.
                source: Box<$crate::Error>,
            },

            /// The log was not opened, because the record of a key fails its checksum and no footer
            /// has a copy of it.
            #[error("{}", corrupt_key(*scope, key.as_deref(), source))]
            CorruptKey {
                /// The owner of the key.
                scope: KeyScope,
                /// The key as the corrupt record has it, so it may be corrupt itself. `None` if the
                /// record is encrypted or encoded, or if the key's length is corrupt.
                key: Option<Vec<u8>>,
                /// The corruption, with its file and offset.
                source: Box<$crate::Error>,
            },

            /// A record passes its checksum, but this build cannot interpret it.
            #[error("{}", content(*group, *index, *lsn, *problem, $remedy))]
            Content {
                /// The group in the record's label.
                group: u64,
                /// The index in the record's label.
                index: u64,
                /// The record's LSN.
                lsn: Lsn,
                /// The reason.
                problem: ContentProblem,
            },

            /// Replay found that a group is incomplete. Nothing was changed.
            #[error("{}", incomplete(*group, *index, what, $remedy))]
            Incomplete {
                /// The group.
                group: u64,
                /// The first index affected.
                index: u64,
                /// The missing part.
                what: Missing,
            },

            $($own)*
        }

        /// Prints the message instead of the fields, as [`crate::Error`] does.
        impl std::fmt::Debug for Error {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Display::fmt(self, f)
            }
        }

        impl Error {
            /// Whether the disk or a quota is full. See [`crate::Error::is_full`].
            #[must_use]
            pub fn is_full(&self) -> bool {
                matches!(self, Error::Log(e) if e.is_full())
            }
        }
    };
}

#[cfg(feature = "raft")]
pub(crate) use with_group_errors;

with_group_errors! {
    remedy: Remedy::Backup,
    gap: "group {group}: index {index} is beyond the end of its log: append from {expected}, and read up to there",
    below_first: "group {group}: entry {index} is below the first index {first}: entries there were purged. \
                  Continue from {first}",

    /// An error from a [`GroupLog`](crate::groups::GroupLog).
    ///
    /// All variants except [`Error::Log`], [`Error::Content`], [`Error::Incomplete`],
    /// [`Error::CorruptKey`], [`Error::KeyNotRelocated`], [`Error::StateNotRelocated`] and
    /// [`Error::NotReencrypted`] reject an operation before anything is staged, so the log is
    /// unchanged.
    pub enum Error {
        /// The log belongs to `RaftLog`, which could not open it again with this group in it.
        #[error(
            "group {group} was not created, because this log holds Raft groups, and `RaftOptions::open` would refuse it \
             afterwards. Create a Raft group with `RaftLog::create_group`, and keep other groups in another directory"
        )]
        RaftDirectory {
            /// The group that was to be created.
            group: u64,
        },

        /// The operation would break a rule of [streams](crate::streams).
        #[error("group {group} belongs to a stream: {problem}")]
        Stream {
            /// The stream's group.
            group: u64,
            /// The rule that the operation would break.
            problem: StreamProblem,
        },
    }
}

/// Formats the message for a record that cannot be interpreted.
pub(crate) fn content(group: u64, index: u64, lsn: Lsn, problem: ContentProblem, remedy: Remedy) -> String {
    let record = format!("the record at LSN {lsn} (group {group}, index {index})");
    match problem {
        ContentProblem::FallingOffset => format!(
            "{record} is inconsistent: {problem}. The log still opens, but consumers may skip messages: copy \
             them to a new stream"
        ),
        ContentProblem::NotRaft => format!(
            "group {group} cannot be opened: {problem}. Nothing is corrupt: open this directory with the application that \
             wrote the group. If it was added to a Raft log by mistake, remove it with `GroupLog::remove_group`"
        ),
        _ => format!(
            "{record} cannot be interpreted: {problem}. Nothing was changed: open it with the release that \
             wrote it; if that also refuses, {remedy}"
        ),
    }
}

pub(crate) fn corrupt_key(scope: KeyScope, key: Option<&[u8]>, source: &crate::Error) -> String {
    let key = key.map_or("a key".to_owned(), |key| format!("the key \"{}\"", key.escape_ascii()));
    format!("the record of {key} of {scope} is corrupt, and no peer has a copy of a key. The cause: {source}")
}

/// A rule of streams that an operation on a group would break.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StreamProblem {
    /// Another stream has the name of the one being created.
    #[error("it has the name of the stream that is being created; open it with `Streams::stream`")]
    NameTaken,
    /// A stream's name can be set only when its group is created.
    #[error("the name in field 11 is set at creation and cannot change; use another field")]
    NameChanged,
    /// The term would make the stream's offsets decrease or overflow.
    #[error("this term would make its offsets decrease or overflow; use a `StreamBatch`, or term 0")]
    Offsets,
}

/// Formats the message for an incomplete group.
pub(crate) fn incomplete(group: u64, index: u64, what: &Missing, remedy: Remedy) -> String {
    format!(
        "group {group} is incomplete: {what} at index {index}. Nothing was changed: \
         keep the directory as it is, and run `seawall repair` on it, or {remedy}"
    )
}

/// Formats the message for an entry that was not re-encrypted.
pub(crate) fn not_reencrypted(group: u64, index: u64, source: &crate::Error) -> String {
    let remedy = match source {
        crate::Error::BatchTooLarge { .. } => "Reopen the log with a larger `segment_size`",
        _ => "Make the entry readable",
    };
    format!(
        "group {group}: entry {index} cannot be re-encrypted, and keeps its old key or its plain text. \
         {remedy}, or purge the entry, and call `reencrypt` again. The cause: {source}"
    )
}

impl Error {
    /// See [`crate::Error::with_remedy`].
    #[doc(hidden)]
    #[must_use]
    pub fn with_remedy(self, remedy: Remedy) -> Error {
        match self {
            Error::Log(e) => Error::Log(e.with_remedy(remedy)),
            other => other,
        }
    }

    /// Creates the error for a violated internal invariant.
    pub(crate) fn internal(what: impl Into<Arc<str>>) -> Error {
        Error::Log(crate::Error::internal(what))
    }

    /// The kind of the `io::Error` that wraps this error.
    pub(crate) fn kind_for_io_error(&self) -> io::ErrorKind {
        match self {
            Error::Log(e) => e.kind_for_io_error(),
            Error::Content { .. } | Error::Incomplete { .. } | Error::CorruptKey { .. } => {
                io::ErrorKind::InvalidData
            }
            Error::NoSuchGroup { .. } | Error::BelowFirst { .. } => io::ErrorKind::NotFound,
            Error::GroupExists { .. } => io::ErrorKind::AlreadyExists,
            Error::Gap { .. } | Error::NotContiguous { .. } | Error::TermMismatch { .. } => {
                io::ErrorKind::InvalidInput
            }
            _ => io::ErrorKind::Other,
        }
    }
}

impl From<crate::Error> for Error {
    fn from(e: crate::Error) -> Self {
        Error::Log(e)
    }
}

/// Converts as [`crate::Error`] does. A missing group or a purged entry is `NotFound`.
impl From<Error> for io::Error {
    fn from(e: Error) -> Self {
        io::Error::new(e.kind_for_io_error(), e)
    }
}

/// Why stored bytes cannot be interpreted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ContentProblem {
    /// The record's kind does not exist in this format.
    #[error("its kind {0:#04x} is unknown; it may come from a newer release")]
    UnknownKind(u8),
    /// The payload's version does not exist in this format.
    #[error("its version {0} is unknown; it comes from a newer release")]
    UnknownVersion(u32),
    /// The payload ends before its declared length.
    #[error("it is cut short")]
    Short,
    /// There are bytes after the payload's end.
    #[error("it is too long")]
    Trailing,
    /// A field has an invalid value.
    #[error("its field \"{0}\" is out of range")]
    Field(&'static str),
    /// The order of records within one segment is impossible.
    #[error("it contradicts the records before it")]
    Order,
    /// The offsets of a stream decrease at this entry. Only verification reports this.
    #[error("the offsets of its stream decrease here")]
    FallingOffset,
    /// The group was created through `GroupLog`, and is opened as a Raft group.
    #[error("it is not a group of tikv/raft")]
    NotRaft,
}

/// The part of a group that is missing after replay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Missing {
    /// The group has records, but no State record for them to apply to.
    #[error("its State record is missing")]
    State,
    /// Entries are missing in the middle of the group, or directly after its purged prefix.
    #[error("entries are missing")]
    Entries,
    /// The log of a Raft group ends before its commit index.
    #[error("committed entries are missing")]
    Committed,
    /// The applied index of a Raft group lies outside its log.
    #[error("the applied index lies outside the log")]
    Applied,
}
