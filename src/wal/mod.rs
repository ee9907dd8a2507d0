//! [`Wal`], the public handle of a log.

// These modules add methods to `Wal`. Its rustdoc shows them in this order, which the blank lines
// keep from rustfmt.
mod open;

mod append;
mod checkpoint;
mod read;

pub(crate) mod by_time;
mod release;
mod status;

pub(crate) mod segment_list;

pub(crate) mod backlog;
pub(crate) mod backup;
mod key_usage;
mod reserve;
mod shrink;

pub(crate) mod codec;
pub(crate) mod commit;
pub(crate) mod inner;
pub(crate) mod leftovers;
pub(crate) mod manager;
pub(crate) mod observe;
pub(crate) mod options;
pub(crate) mod parallel;
pub(crate) mod reader;
pub(crate) mod recovery;
pub(crate) mod reentrancy;
pub(crate) mod segment;
pub(crate) mod split_block;
pub(crate) mod stall_detector;
mod state_copy;

use std::fmt;
use std::path::Path;
use std::sync::Arc;

#[cfg(doc)]
use crate::error::Error;
use crate::error::{LogUuid, Result};
use crate::io::{Disk, Opener};
use crate::wal::inner::Log;

/// A write-ahead log: an append-only sequence of checksummed records in a directory.
///
/// Use a `Wal` to make changes durable before you apply them, and to replay them after a crash.
/// Most programs need only these calls, and [the crate's front page](crate#as-a-plain-log) has an
/// example:
///
/// 1. [`Wal::open`] opens the log, or [`Options::open`](crate::Options::open) with other settings.
/// 2. [`Wal::replay`] returns the records that your saved state lacks.
/// 3. [`Wal::append`] makes one record durable, and [`Wal::commit`] an atomic [batch](Wal::batch).
/// 4. [`Wal::checkpoint`] frees the records that your saved state includes.
///
/// Each record is addressed by its [`Lsn`](crate::Lsn). Clones are handles to the same log and can
/// be used from any thread. Concurrent writers share fsyncs (group commit), and dropping the last
/// handle closes the log. The guarantees are in the manual (`docs/reference/guarantees.md`).
///
/// | task | calls |
/// |---|---|
/// | [append without waiting for the sync](#appending) | [`submit`](Wal::submit), [`submit_async`](Wal::submit_async), [`try_submit`](Wal::try_submit), [`write`](Wal::write) |
/// | [read records](#reading) | [`read`](Wal::read), [`iter_from`](Wal::iter_from), [`follow`](Wal::follow), [`find_time`](Wal::find_time) |
/// | [free space without checkpoints](#freeing-space-without-checkpoints) | [`release`](Wal::release), [`hold`](Wal::hold) |
/// | [monitor the log](#monitoring) | [`health`](Wal::health), [`stats`](Wal::stats), [`segments`](Wal::segments) |
/// | [back it up](#backups) | [`backup`](Wal::backup) |
/// | [fail over to a second disk](#a-standby-disk) | [`add_standby`](Wal::add_standby), [`remove_standby`](Wal::remove_standby) |
/// | keep many independent logs in one | [`GroupLog`](crate::groups::GroupLog), [`Streams`](crate::streams::Streams) |
///
/// # Processes
///
/// A handle belongs to the process that opened the log. In a child created by `fork`, every
/// fallible call returns [`Error::OtherProcess`]. Infallible calls answer as for an empty log that
/// ends at the durable LSN of the time of the fork. Dropping a handle does nothing there. An
/// application that daemonizes must open the log afterwards. A child that shares its parent's
/// memory, created by a raw `clone` system call, is not detected.
///
/// The child may open a log itself if the parent had no other threads when it forked.
#[derive(Clone)]
pub struct Wal {
    log: Arc<Log>,
}

impl fmt::Debug for Wal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Wal").field("dir", &self.log.dirs.disk().path()).finish_non_exhaustive()
    }
}

/// # A standby disk
impl Wal {
    /// Attaches a standby directory ([`Options::standby`](crate::Options::standby)) to the open
    /// log.
    ///
    /// # Errors
    /// [`Error::InvalidOptions`] if the log already has a standby, uses an older format version, or
    /// was opened by [`Options::open_on`](crate::Options::open_on); [`Error::Locked`] and
    /// [`Error::Io`] for the directory. The log is unaffected by an error.
    pub fn add_standby(&self, dir: impl AsRef<Path>) -> Result<()> {
        self.log.add_standby(dir.as_ref())
    }

    /// Detaches the standby from the open log and removes the log's files from it. Another standby
    /// can be attached afterwards. Does nothing if the log has no standby.
    ///
    /// # Errors
    /// [`Error::Standby`] if the log is writing to the standby or has unreleased segments there;
    /// the standby stays attached. [`Error::Io`] if the superblock could not be written; the log
    /// stops using the standby, but opening the log still requires it until this call is repeated
    /// successfully.
    pub fn remove_standby(&self) -> Result<()> {
        self.log.remove_standby()
    }
}

/// # The log's directory and identity
impl Wal {
    /// The log's directory, for applications that keep their own files in it.
    #[must_use]
    pub fn disk(&self) -> &Arc<dyn Disk> {
        self.log.dirs.disk()
    }

    /// The log's UUID, generated when it was created.
    #[must_use]
    pub fn uuid(&self) -> LogUuid {
        self.log.segments.uuid()
    }

    /// The owner id recorded in the superblock, such as a Raft node id. An open with a different
    /// owner is refused.
    #[must_use]
    pub fn owner(&self) -> Option<u64> {
        self.log.segments.owner()
    }

    /// A number that changes whenever the log may have lost acknowledged records; 0 if it never
    /// has.
    pub(crate) fn history(&self) -> u64 {
        self.log.history
    }

    /// Makes repairs change [`Wal::history`] from now on.
    pub(crate) fn track_history(&self) {
        self.log.track_history();
    }

    /// The process that opened the log. Higher layers use it for their own fork checks.
    #[must_use]
    #[doc(hidden)]
    pub fn opener(&self) -> &Opener {
        &self.log.opener
    }

    pub(crate) fn log(&self) -> &Log {
        &self.log
    }
}
