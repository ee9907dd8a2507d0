//! The crate's error types. Each message tells an operator where to look and what to do.

mod corruption;
mod hint;
mod key_id;
mod os_error_codes;
mod remedy;
mod repair_problem;
mod replay_problem;
mod shell_quoting;
mod standby_problem;

use std::fmt;
use std::io;
use std::num::NonZeroU16;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use os_error_codes::Cause;

use crate::lsn::{Lsn, SegmentId};

pub(crate) use corruption::MissingSuperblock;
pub use corruption::{Corruption, CorruptionReason, Witness, WitnessSource};
pub(crate) use hint::{CREATE_DIRECTORY, FIND_LOG, OPEN_DIRECTORY, SYNC_NAMES, SYNC_PATH};
pub use key_id::KeyId;
#[doc(hidden)]
pub use os_error_codes::is_shortage;
#[doc(hidden)]
pub use remedy::Remedy;
pub use repair_problem::RepairProblem;
pub use replay_problem::ReplayProblem;
#[doc(hidden)]
pub use shell_quoting::quoted;
pub use standby_problem::StandbyProblem;

/// The result type of this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error of a log. `Debug` prints the same message as `Display`.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Another handle has the log open for writing.
    #[error(
        "{dir} is locked: another process, or another handle in this one, has this log open. \
         Close it first; the lock of a killed process is released once it has exited", dir = dir.display()
    )]
    Locked {
        /// The log's directory.
        dir: PathBuf,
    },

    /// The handle was used in a forked child of the process that opened it. The call had no effect.
    #[error(
        "{dir}: this handle belongs to the process that opened it, and this is a child of that process. Nothing was done. \
         A program that daemonizes must open the log afterwards; a child that needs the log must open it itself, after \
         the parent has closed it", dir = dir.display()
    )]
    OtherProcess {
        /// The log's directory.
        dir: PathBuf,
    },

    /// A callback, a waker or an [`Observer`](crate::Observer) made a re-entrant call that would
    /// deadlock: the call has to wait for the log, and the log is waiting for the calling thread.
    #[error(
        "{dir}: a callback, a waker or an observer of this log made a call that would have to wait for the log, on a thread \
         that the log waits for. Make it on another thread", dir = dir.display()
    )]
    InCallback {
        /// The log's directory.
        dir: PathBuf,
    },

    /// A system call failed.
    #[error(
        "{op} {path}: {source}{note}{hint}",
        path = path.display(),
        note = note_in_message(note.as_deref()),
        hint = hint::of(op, source)
    )]
    #[non_exhaustive]
    Io {
        /// The operation: "write", "fdatasync", "open", ...
        op: &'static str,
        /// The file or directory it was applied to.
        path: PathBuf,
        /// The OS error.
        #[source]
        source: Arc<io::Error>,
        /// Extra context for the OS error, such as the free space that a write needs.
        note: Option<Arc<str>>,
    },

    /// Data that is proven to have been durable is corrupt or missing. Nothing was changed.
    #[error("{0}")]
    Corruption(Box<Corruption>),

    /// The file was written in a newer format. It may be perfectly intact.
    #[error(
        "{path}: format version {found} is not supported; this build reads up to {supported}. \
         The file is not damaged: open it with a newer release", path = path.display()
    )]
    UnsupportedVersion {
        /// The file.
        path: PathBuf,
        /// The file's format version.
        found: u32,
        /// The newest version that this build reads.
        supported: u32,
    },

    /// The log uses the legacy format that preceded format version 1, which this build cannot open.
    /// It may be perfectly intact; `seawall upgrade` converts it.
    #[error(
        "{log} uses the legacy format that preceded format version 1, which this build cannot open. Nothing was changed: \
         `seawall upgrade {dir} NEW` converts it to a log in the directory NEW", log = dir.display(), dir = quoted(dir)
    )]
    NeedsUpgrade {
        /// The log's directory.
        dir: PathBuf,
    },

    /// The directory contains a file that belongs to another log.
    #[error(
        "{path} belongs to log {found}, this directory to log {expected}. \
         Move the file to where it belongs", path = path.display()
    )]
    Foreign {
        /// The file.
        path: PathBuf,
        /// The log that the directory belongs to.
        expected: LogUuid,
        /// The log that the file belongs to.
        found: LogUuid,
    },

    /// The superblock records another owner (such as a node id) than the one in the options.
    #[error(
        "{dir} belongs to owner {found}, but was opened as owner {expected}. \
         Check the directory and the identity that the program was started with", dir = dir.display()
    )]
    OwnerMismatch {
        /// The log's directory.
        dir: PathBuf,
        /// The owner in the options.
        expected: u64,
        /// The owner in the superblock.
        found: u64,
    },

    /// The log's primary or standby directory is not in the expected state. Nothing was changed.
    #[error("{}", problem.describe(dir, standby))]
    Standby {
        /// The log's directory.
        dir: PathBuf,
        /// The standby directory.
        standby: PathBuf,
        /// The problem.
        problem: StandbyProblem,
    },

    /// An earlier write or sync failed, so the log acknowledges no more writes until it is
    /// reopened.
    ///
    /// Acknowledged data is safe. Batches that were submitted but not acknowledged may or may not
    /// exist after reopening, as after a crash. The exception is a log whose files were removed
    /// while it was open: the message says so, and `kind` is [`io::ErrorKind::NotFound`].
    #[error(
        "the log is poisoned: {op} {path} failed earlier ({message}){advice}",
        path = path.display(), advice = hint::of_poison(op, *kind)
    )]
    Poisoned {
        /// The operation that failed.
        op: &'static str,
        /// The file or directory it failed on.
        path: PathBuf,
        /// The kind of failure.
        kind: io::ErrorKind,
        /// The OS error message.
        message: Arc<str>,
    },

    /// The log has run out of LSNs or segment ids. This does not happen in ordinary use.
    #[error(
        "{dir}: no LSNs or segment ids remain after LSN {lsn} and segment {id}. \
         Copy the records that you need to a new log", dir = dir.display()
    )]
    Exhausted {
        /// The log's directory.
        dir: PathBuf,
        /// Where the next segment would begin.
        lsn: Lsn,
        /// The id that the next segment would have.
        id: SegmentId,
    },

    /// An internal invariant was violated, which is a bug in this crate. If durability could be
    /// affected, the log is poisoned.
    #[error(
        "{what}. This is a bug in seawall and does not mean that the files are corrupt: please report it, with this message. What was \
         acknowledged is safe; close the log and open it again"
    )]
    Internal {
        /// The violated invariant and its location.
        what: Arc<str>,
    },

    /// The log was closed.
    #[error("the log is closed; open it again")]
    Closed,

    /// A record exceeds the log's size limit.
    #[error(
        "a record of {size} bytes exceeds the limit of {max} (`Options::max_record_size`). Nothing was submitted: \
         split the record, or raise a limit that is below 1 GiB"
    )]
    RecordTooLarge {
        /// The payload's size in bytes.
        size: u64,
        /// The limit in bytes.
        max: u64,
    },

    /// A payload, or the log as a whole, uses a codec that is not registered with this handle.
    #[error(
        "{file}: the records at LSN {lsn} need codec {id}, which this handle does not have{hint}. \
         The log is intact: pass the codec to `Options::codec` or `Options::decode_with`, \
         or to `LogView::decode_with`", file = file.display(), hint = codec_hint(*id)
    )]
    UnknownCodec {
        /// The segment's file, or the superblock.
        file: PathBuf,
        /// The LSN of the record, or of the next record.
        lsn: Lsn,
        /// The codec's id.
        id: NonZeroU16,
    },
    /// A payload's stored bytes are intact, but its codec cannot decode them.
    #[error(
        "{file} at offset {offset}: codec {id} cannot decode the payload of the record at LSN {lsn}: {source}. \
         The stored bytes match their checksum, so they are intact: check that the codec has the \
         key and the version that they were written with", file = file.display()
    )]
    Undecodable {
        /// The segment's file.
        file: PathBuf,
        /// Offset of the record in the file.
        offset: u64,
        /// The record's LSN.
        lsn: Lsn,
        /// The codec's id.
        id: NonZeroU16,
        /// The codec's message.
        #[source]
        source: DecodeError,
    },
    /// A batch's payloads did not pass through the log's codec. Nothing was stored.
    #[error(
        "the log stores payloads through {log}, but the batch was made with {batch}: \
         make batches for this log with `Wal::batch`", log = codec_name(*log), batch = codec_name(*batch)
    )]
    CodecMismatch {
        /// The id of the log's codec, if it has one.
        log: Option<NonZeroU16>,
        /// The id of the batch's codec, if it has one. If both ids are equal, the codec instances
        /// differ.
        batch: Option<NonZeroU16>,
    },
    /// An append, a release or a checkpoint on the `Wal` below groups, streams or Raft.
    #[error(
        "this `Wal` holds groups or streams, which alone write and free its records, so nothing was changed. Store \
         your own data in keys (`WriteBatch::put`), a group or another log, and free space with `purge`"
    )]
    OwnedByGroups,
    /// [`Wal::backup`](crate::Wal::backup) or `GroupLog::backup` was called on a Raft log.
    #[error(
        "this log has Raft groups, whose snapshots are separate files, so nothing was copied: call `backup` on the \
         `RaftLog`, not on its `Wal`"
    )]
    LeavesOutSnapshots,
    /// A batch exceeds the log's size limit.
    #[error(
        "a batch of {size} bytes exceeds the limit of {max}, and nothing was submitted. A plain log takes 1 GiB. \
         Groups, streams and Raft take what fits into one segment: split it, or use larger segments"
    )]
    BatchTooLarge {
        /// The batch's size in the log, in bytes.
        size: u64,
        /// The limit in bytes.
        max: u64,
    },

    /// The record at this LSN was released.
    #[error("record {lsn} was released: the log starts at {first}. Read from there")]
    Released {
        /// The requested LSN.
        lsn: Lsn,
        /// The first LSN that the log retains.
        first: Lsn,
    },

    /// No record starts at this LSN.
    #[error(
        "no record starts at {lsn}: the log ends at {next}. Use an LSN returned by an append, a \
         ticket or a read; LSNs are not consecutive"
    )]
    NotFound {
        /// The requested LSN.
        lsn: Lsn,
        /// Where the log ends.
        next: Lsn,
    },

    /// A repair or an undo is not possible. Nothing was changed.
    #[error("cannot repair or undo {path}: {problem}{command}", path = path.display(), command = problem.command(path))]
    Repair {
        /// The log's directory, or the file that prevents the repair or undo.
        path: PathBuf,
        /// The reason.
        problem: RepairProblem,
    },

    /// An option or a combination of options is invalid.
    #[error("invalid options: {what}")]
    InvalidOptions {
        /// The invalid option and its valid values.
        what: String,
    },

    /// Data is encrypted with a key that was not given. A wrong key has another id, so it is
    /// reported in the same way.
    #[error("{} {}", file.display(), key_id::missing_key(*key, given))]
    MissingKey {
        /// The encrypted file, or the log's directory.
        file: PathBuf,
        /// The key that is needed, if it is known.
        key: Option<KeyId>,
        /// The keys that were given.
        given: Vec<KeyId>,
    },
    /// Encrypted data passes its checksum and its key is present, but it fails authentication.
    #[error(
        "{file} at offset {offset}: the encrypted data passes its checksum but fails authentication, so \
         another program has changed or moved it. Find that program, and {remedy}", file = file.display(), remedy = Remedy::Backup
    )]
    NotAuthentic {
        /// The segment or snapshot file.
        file: PathBuf,
        /// Offset of the record or chunk in the file.
        offset: u64,
    },

    /// The log cannot supply all the records after a checkpoint. Nothing was changed.
    #[error("cannot replay {dir}: {problem}", dir = dir.display())]
    Replay {
        /// The log's directory.
        dir: PathBuf,
        /// The reason.
        problem: ReplayProblem,
    },
}

/// Prints the full message, because `unwrap` and an error returned from `main` both use `Debug`.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Error {
    /// An [`Error::Io`] for the operation `op` on `path`.
    #[must_use]
    pub fn io(op: &'static str, path: impl Into<PathBuf>, source: io::Error) -> Self {
        Error::Io { op, path: path.into(), source: Arc::new(source), note: None }
    }

    /// Sets the note of an I/O error. Any other error stays as it is.
    pub(crate) fn with_note(mut self, text: impl Into<Arc<str>>) -> Self {
        if let Error::Io { note, .. } = &mut self {
            *note = Some(text.into());
        }
        self
    }

    /// If the disk is full, says in the message that the write needs this many bytes.
    pub(crate) fn needing_space(self, bytes: u64) -> Self {
        if self.is_full() {
            self.with_note(format!("the write needs {bytes} bytes of free space"))
        } else {
            self
        }
    }

    /// Like [`Error::io`], as a closure for `map_err`.
    pub(crate) fn at(op: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        move |source| Error::io(op, path, source)
    }

    /// The error for a file that was removed, renamed or replaced while the log was open.
    pub(crate) fn gone(path: &Path) -> Self {
        let what = "it was removed, renamed or replaced while the log was open";
        Error::io(hint::FIND_AGAIN, path, io::Error::new(io::ErrorKind::NotFound, what))
    }

    pub(crate) fn internal(what: impl Into<Arc<str>>) -> Self {
        Error::Internal { what: what.into() }
    }

    /// The error that all later calls return after `self` has poisoned the log in `dir`.
    pub(crate) fn poison(&self, dir: &Path) -> Self {
        match self {
            Error::Io { op, path, source, .. } => Error::Poisoned {
                op,
                path: path.clone(),
                kind: source.kind(),
                message: source.to_string().into(),
            },
            Error::Poisoned { .. } => self.clone(),
            other => Error::Poisoned {
                op: "append to",
                path: dir.to_owned(),
                kind: io::ErrorKind::Other,
                message: other.to_string().into(),
            },
        }
    }

    /// Whether the disk or a quota is full: nothing was submitted, and the call may be retried once
    /// there is space.
    ///
    /// Never true for [`Error::Poisoned`], whatever its cause, because a poisoned log must be
    /// reopened.
    #[must_use]
    pub fn is_full(&self) -> bool {
        let full =
            |e: &io::Error| matches!(e.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
        matches!(self, Error::Io { source, .. } if full(source))
    }

    /// Whether the call lacked a resource that may return: see [`is_shortage`]. Never true for
    /// [`Error::Poisoned`].
    #[must_use]
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn is_shortage(&self) -> bool {
        matches!(self, Error::Io { source, .. } if is_shortage(source))
    }

    /// Whether data could not be read only because its codec or its key was not given.
    #[must_use]
    pub(crate) fn lacks_codec_or_key(&self) -> bool {
        matches!(self, Error::UnknownCodec { .. } | Error::MissingKey { .. })
    }

    /// The operating system's error kind, if this is an I/O failure.
    #[must_use]
    pub fn io_kind(&self) -> Option<io::ErrorKind> {
        match self {
            Error::Io { source, .. } => Some(source.kind()),
            Error::Poisoned { kind, .. } => Some(*kind),
            _ => None,
        }
    }

    /// The directory, if the error says that it does not exist or holds no log.
    #[doc(hidden)]
    #[must_use]
    pub fn missing_log(&self) -> Option<&std::path::Path> {
        let Error::Io { op, path, source, .. } = self else { return None };
        let is_missing = source.kind() == io::ErrorKind::NotFound && [FIND_LOG, OPEN_DIRECTORY].contains(op);
        if is_missing { Some(path) } else { None }
    }

    /// This error with the advice of the layer that reports it, if it is about corruption.
    #[doc(hidden)]
    #[must_use]
    pub fn with_remedy(mut self, remedy: Remedy) -> Self {
        if let Error::Corruption(corruption) = &mut self {
            corruption.set_remedy(remedy);
        }
        self
    }

    /// The kind of the `io::Error` that wraps this error.
    pub(crate) fn kind_for_io_error(&self) -> io::ErrorKind {
        match self {
            Error::Corruption(_) | Error::NotAuthentic { .. } | Error::Undecodable { .. } => {
                io::ErrorKind::InvalidData
            }
            Error::RecordTooLarge { .. }
            | Error::BatchTooLarge { .. }
            | Error::InvalidOptions { .. }
            | Error::LeavesOutSnapshots
            | Error::OwnedByGroups => io::ErrorKind::InvalidInput,
            Error::Released { .. } | Error::NotFound { .. } => io::ErrorKind::NotFound,
            // Not `NotFound`, which an application may take for "there is no log yet".
            Error::Replay { .. } => io::ErrorKind::InvalidData,
            Error::Locked { .. } => io::ErrorKind::ResourceBusy,
            _ => self.io_kind().unwrap_or(io::ErrorKind::Other),
        }
    }

    /// Whether the OS reports a failure of the device, as it does for a bad sector.
    #[doc(hidden)]
    #[must_use]
    pub fn is_device_failure(error: &io::Error) -> bool {
        error.raw_os_error().and_then(Cause::of) == Some(Cause::DeviceFailed)
    }
}

/// For applications whose functions return [`io::Result`]. `io::Error::get_ref` returns the
/// original error. The kind is the OS error's if there is one, `InvalidData` for corruption,
/// `InvalidInput` for a call that exceeds a limit, and `NotFound` for a record that the log lacks.
impl From<Error> for io::Error {
    fn from(e: Error) -> Self {
        io::Error::new(e.kind_for_io_error(), e)
    }
}

impl From<Corruption> for Error {
    fn from(c: Corruption) -> Self {
        Error::Corruption(Box::new(c))
    }
}

/// The text that follows the OS's message.
pub(crate) fn note_in_message(note: Option<&str>) -> String {
    match note {
        Some(note) => format!("; {note}"),
        None => String::new(),
    }
}

fn codec_hint(id: NonZeroU16) -> &'static str {
    if id.get() < 256 {
        " (numbers below 256 are this crate's: 1 is `Lz4`, with the feature `lz4`)"
    } else {
        ""
    }
}

fn codec_name(id: Option<NonZeroU16>) -> String {
    id.map_or_else(|| "no codec".to_owned(), |id| format!("codec {id}"))
}

/// Why stored bytes could not be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The decoded payload would exceed the limit.
    #[error("the payload has {len} bytes, but the limit is {max}")]
    TooLong {
        /// The decoded payload's length in bytes.
        len: u64,
        /// The limit in bytes.
        max: u64,
    },
    /// The codec did not encode these bytes, or used another key.
    #[error("{0}")]
    Invalid(String),
}

/// The identity of a log. It is generated randomly when the log is created, and stored in each of
/// its files.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct LogUuid(pub(crate) [u8; 16]);

impl LogUuid {
    /// The identity with these bytes.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        LogUuid(bytes)
    }

    /// The identity's bytes.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }
}

impl fmt::Display for LogUuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, b) in self.0.iter().enumerate() {
            if matches!(i, 4 | 6 | 8 | 10) {
                f.write_str("-")?;
            }
            write!(f, "{b:02x}")?;
        }
        Ok(())
    }
}

#[cfg(feature = "serde")]
impl serde::Serialize for LogUuid {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl fmt::Debug for LogUuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_note_follows_the_os_message_and_keeps_its_code() {
        let noted = Error::io("open", "dir", io::Error::from_raw_os_error(2)).with_note("a note");
        assert!(noted.to_string().contains("(os error 2); a note"), "{noted}");
        assert_matches!(&noted, Error::Io { source, .. } if source.raw_os_error() == Some(2));
    }
}
