//! [`Health`]: a snapshot of a log's condition, as returned by [`Wal::health`](crate::Wal::health).
//!
//! ```text
//!  facts, several at once                         the most severe one, to match on
//!   poisoned ---------------------------------->  Condition::Poisoned
//!   longest_call, if it lasts slow_sync or more   Condition::Busy
//!   full --------------------------------------->  Condition::Full
//!   on_standby --------------------------------->  Condition::OnStandby
//!   standby_failed ----------------------------->  Condition::StandbyFailed
//!   unreadable, if not empty ------------------->  Condition::Unreadable
//!   without_mapping, if not 0 ------------------>  Condition::WithoutMapping
//!   keys_only_in_memory, if not empty ---------->  Condition::KeysOnlyInMemory, only a warning
//!   journal_probe_denied ----------------------->  Condition::JournalProbeDenied, only a warning
//!   oldest_write
//! ```

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::error::{Error, KeyId};
use crate::lsn::StreamRange;

/// An I/O call of the log. It is still in progress, except when it is passed to
/// [`Observer::resumed`](crate::Observer::resumed).
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct DiskCall {
    /// The call: "write", "fdatasync", "fsync", "allocate", ..., in the terms of [`Error::Io`].
    pub op: &'static str,
    /// The file or directory that the call was made on.
    #[cfg_attr(feature = "serde", serde(serialize_with = "crate::util::serialize::path"))]
    pub file: Arc<Path>,
    /// When the call began.
    #[cfg_attr(feature = "serde", serde(skip))]
    pub since: Instant,
    /// How long the call has lasted; once it has returned, how long it took.
    #[cfg_attr(feature = "serde", serde(serialize_with = "crate::util::serialize::nanos"))]
    pub lasts: Duration,
}

impl fmt::Display for DiskCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} for {:?}", self.op, self.file.display(), self.lasts)
    }
}

/// A snapshot of a log's condition; see [`Wal::health`](crate::Wal::health).
///
/// Several things can be wrong at once, so each has a field; [`Health::condition`] is the most
/// severe of them.
#[derive(Clone, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Health {
    /// The write or sync error that poisoned the log. A poisoned log acknowledges no more writes
    /// until it is reopened.
    #[cfg_attr(feature = "serde", serde(serialize_with = "crate::util::serialize::optional_text"))]
    pub poisoned: Option<Error>,
    /// The longest-running I/O call in progress, even if it is not slow. Commits do not necessarily
    /// wait for it: it may be preallocating a segment, writing a footer or the superblock, or
    /// removing a file.
    pub longest_call: Option<DiskCall>,
    /// The age of the oldest write that is not yet durable; `None` if all writes are durable. It is
    /// measured from when the write was staged, or began to wait for a segment. Use it to tell
    /// whether commits make progress.
    #[cfg_attr(feature = "serde", serde(serialize_with = "crate::util::serialize::optional_nanos"))]
    pub oldest_write: Option<Duration>,
    /// The error of the last segment preallocation, if it failed because the disk or a quota is
    /// full. Space that is already preallocated can still be written. A segment created from the
    /// reserve (disk space set aside for freeing space) does not clear this error.
    #[cfg_attr(feature = "serde", serde(serialize_with = "crate::util::serialize::optional_text"))]
    pub full: Option<Error>,
    /// Number of segments read without a memory mapping although the options ask for one and the
    /// disk supports it. Reading them takes a system call; nothing else differs.
    pub without_mapping: u64,
    /// The standby directory, while the log has failed over to it.
    #[cfg_attr(feature = "serde", serde(serialize_with = "crate::util::serialize::optional_path"))]
    pub on_standby: Option<PathBuf>,
    /// The error of the last standby probe, if it failed: a failover would not work now. The log
    /// probes an idle standby every [`Options::return_after`](crate::Options::return_after) while
    /// it is being written to, and keeps probing after a failure.
    #[cfg_attr(feature = "serde", serde(serialize_with = "crate::util::serialize::optional_text"))]
    pub standby_failed: Option<Error>,
    /// The live entries of groups that are known to be unreadable and have not been replaced; at
    /// most 100 ranges. A corrupt Raft snapshot is listed by its index. After a restart, only
    /// entries that have tombstones are known until the others are found again. A tombstone is a
    /// record that stands for an entry which was unreadable when its segment was freed.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Vec::is_empty"))]
    pub unreadable: Vec<StreamRange>,
    /// The error with which a sandbox has denied the call that checks
    /// ext4's journal (`docs/reference/file-systems.md`). The log
    /// zero-fills new segments instead. Allow the call, or [disable
    /// it](crate::io::disable_journal_probe).
    #[cfg_attr(
        feature = "serde",
        serde(
            skip_serializing_if = "Option::is_none",
            serialize_with = "crate::util::serialize::optional_text"
        )
    )]
    pub journal_probe_denied: Option<Error>,
    /// The encryption keys that the log may still need, although the key file or provider no longer
    /// has them. **The log cannot be reopened without them, so do not stop the process.** Put them
    /// back and reload (`docs/operate/encryption.md`), or call
    /// `reencrypt`. A key stays listed until `key_usage` or `reencrypt` finds no use of it.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Vec::is_empty"))]
    pub keys_only_in_memory: Vec<KeyId>,
    /// The stall threshold: a call that lasts this long makes the condition [`Condition::Busy`].
    #[cfg_attr(feature = "serde", serde(skip))]
    pub(crate) slow: Duration,
}

/// The most severe condition of a log.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Condition<'a> {
    /// The log was poisoned by this error and acknowledges no more writes. Reopen it.
    Poisoned(&'a Error),
    /// This call has not returned for [`Options::slow_sync`](crate::Options::slow_sync) or longer.
    /// It may still return.
    Busy(&'a DiskCall),
    /// No new segment can be created, because the disk or a quota is full.
    Full(&'a Error),
    /// The log has failed over to its standby, because the primary disk failed, stalled or was
    /// full.
    OnStandby(&'a Path),
    /// The standby is unusable, for this reason. Writes to the primary continue.
    StandbyFailed(&'a Error),
    /// These entries of groups are unreadable. Writes and all other reads continue.
    Unreadable(&'a [StreamRange]),
    /// Number of segments that are read without the mapping that the options ask for.
    WithoutMapping(u64),
    /// Nothing is wrong.
    Healthy,
    /// A warning: a sandbox denies the call that checks ext4's journal, with this error. The log
    /// zero-fills its segments instead, and [is healthy](Health::is_healthy).
    JournalProbeDenied(&'a Error),
    /// A warning: see [`Health::keys_only_in_memory`]. The log [is healthy](Health::is_healthy),
    /// because a supervisor that restarted the process would destroy the keys.
    KeysOnlyInMemory(&'a [KeyId]),
}

impl Health {
    /// The health reported in a forked child, where the handle can never acknowledge a write.
    pub(crate) fn of_another_process(error: Error) -> Self {
        Health {
            poisoned: Some(error),
            longest_call: None,
            oldest_write: None,
            full: None,
            without_mapping: 0,
            on_standby: None,
            standby_failed: None,
            unreadable: Vec::new(),
            journal_probe_denied: None,
            keys_only_in_memory: Vec::new(),
            slow: Duration::MAX,
        }
    }

    /// The most severe condition.
    ///
    /// ```
    /// # let dir = tempfile::tempdir().unwrap();
    /// use seawall::{Condition, Wal};
    ///
    /// let wal = Wal::open(dir.path())?;
    /// match wal.health().condition() {
    ///     Condition::Healthy => {}
    ///     Condition::Busy(call) => eprintln!("{} has not returned for {:?}", call.op, call.lasts),
    ///     Condition::Poisoned(why) => eprintln!("reopen the log: {why}"),
    ///     other => eprintln!("{other}"),
    /// }
    /// # Ok::<(), seawall::Error>(())
    /// ```
    #[must_use]
    pub fn condition(&self) -> Condition<'_> {
        let busy = self.longest_call.as_ref().filter(|call| call.lasts >= self.slow);
        match (&self.poisoned, busy, &self.full) {
            (Some(why), ..) => Condition::Poisoned(why),
            (None, Some(call), _) => Condition::Busy(call),
            (None, None, Some(why)) => Condition::Full(why),
            (None, None, None) => match (&self.on_standby, &self.standby_failed) {
                (Some(dir), _) => Condition::OnStandby(dir),
                (None, Some(why)) => Condition::StandbyFailed(why),
                (None, None) if !self.unreadable.is_empty() => Condition::Unreadable(&self.unreadable),
                (None, None) if self.without_mapping > 0 => Condition::WithoutMapping(self.without_mapping),
                (None, None) if !self.keys_only_in_memory.is_empty() => {
                    Condition::KeysOnlyInMemory(&self.keys_only_in_memory)
                }
                (None, None) => self
                    .journal_probe_denied
                    .as_ref()
                    .map_or(Condition::Healthy, Condition::JournalProbeDenied),
            },
        }
    }

    /// Whether nothing is wrong, apart from the warnings [`Condition::JournalProbeDenied`] and
    /// [`Condition::KeysOnlyInMemory`]. Neither affects reads or writes.
    #[must_use]
    pub fn is_healthy(&self) -> bool {
        matches!(
            self.condition(),
            Condition::Healthy | Condition::JournalProbeDenied(_) | Condition::KeysOnlyInMemory(_)
        )
    }

    /// Whether a write has waited longer than `limit` without becoming durable, or never will
    /// become durable. For a replica that asks this at each tick, the limit is an election timeout.
    #[must_use]
    pub fn is_stuck(&self, limit: Duration) -> bool {
        self.poisoned.is_some() || self.oldest_write.is_some_and(|waits| waits > limit)
    }
}

impl fmt::Display for Condition<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Condition::Poisoned(why) => write!(f, "poisoned: {why}"),
            Condition::Busy(call) => write!(f, "busy: {call}"),
            Condition::Full(why) => write!(f, "full: {why}"),
            Condition::OnStandby(dir) => write!(f, "on its standby {}", dir.display()),
            Condition::StandbyFailed(why) => write!(f, "its standby is unusable: {why}"),
            Condition::Unreadable(ranges) => {
                f.write_str("unreadable entries:")?;
                ranges
                    .iter()
                    .take(8)
                    .try_for_each(|r| write!(f, " group {} [{}..={}]", r.stream, r.first, r.last))?;
                f.write_str(if ranges.len() > 8 { " and more" } else { "" })
            }
            Condition::JournalProbeDenied(why) => write!(
                f,
                "the probe of ext4's journal is denied, so all segments are zero-filled; allow `fremovexattr`, \
                 or call `seawall::io::disable_journal_probe`: {why}"
            ),
            Condition::WithoutMapping(segments) => {
                write!(f, "{segments} segments are read without a mapping")
            }
            Condition::KeysOnlyInMemory(keys) => {
                let keys: Vec<String> = keys.iter().map(KeyId::to_string).collect();
                write!(
                    f,
                    "the key file or provider no longer has key {}, which the log may need. Do not stop the process: \
                     put the key back and reload, or call `reencrypt`",
                    keys.join(", ")
                )
            }
            Condition::Healthy => f.write_str("healthy"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    /// Everything that can be wrong at once, removed one by one, most severe first.
    #[test]
    fn the_most_severe_condition_wins() {
        let full = Error::io("allocate", "next", std::io::ErrorKind::StorageFull.into());
        let call = DiskCall {
            op: "fdatasync",
            file: Path::new("segment").into(),
            since: Instant::now(),
            lasts: Duration::from_secs(2),
        };
        let mut health = Health {
            poisoned: Some(full.poison(std::path::Path::new("log"))),
            longest_call: Some(call),
            oldest_write: Some(Duration::from_secs(3)),
            full: Some(full.clone()),
            without_mapping: 7,
            on_standby: Some(PathBuf::from("standby")),
            standby_failed: Some(full.clone()),
            journal_probe_denied: Some(full),
            keys_only_in_memory: vec![KeyId([1; 4])],
            unreadable: vec![StreamRange { stream: 4, first: 8, last: 9 }],
            slow: Duration::from_secs(2),
        };
        assert_matches!(health.condition(), Condition::Poisoned(_));
        assert!(health.is_stuck(Duration::from_secs(9)), "poisoned is stuck");
        health.poisoned = None;
        assert_matches!(health.condition(), Condition::Busy(call) if call.op == "fdatasync");
        assert_eq!(health.condition().to_string(), "busy: fdatasync segment for 2s");
        assert!(health.is_stuck(Duration::from_secs(2)) && !health.is_stuck(Duration::from_secs(3)));
        health.slow = Duration::from_secs(3);
        assert!(matches!(health.condition(), Condition::Full(_)), "a call that is not slow is no trouble");
        health.full = None;
        assert_eq!(health.condition().to_string(), "on its standby standby");
        health.on_standby = None;
        assert_matches!(health.condition(), Condition::StandbyFailed(_));
        health.standby_failed = None;
        assert_eq!(health.condition().to_string(), "unreadable entries: group 4 [8..=9]");
        health.unreadable.clear();
        assert!(matches!(health.condition(), Condition::WithoutMapping(7)) && !health.is_healthy());
        health.without_mapping = 0;
        assert!(matches!(health.condition(), Condition::KeysOnlyInMemory(_)) && health.is_healthy());
        health.keys_only_in_memory.clear();
        assert!(matches!(health.condition(), Condition::JournalProbeDenied(_)) && health.is_healthy());
        health.journal_probe_denied = None;
        assert!(matches!(health.condition(), Condition::Healthy) && health.is_healthy());
    }
}
