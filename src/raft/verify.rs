//! Verifies a Raft log without opening it: all checks of [`seawall::verify`](crate::verify), plus
//! groups and snapshots.
//!
//! | finding | detected by |
//! |---|---|
//! | corruption in the log | [`crate::verify`] |
//! | an incomplete group, as after a truncation | replaying the groups as an open would |
//! | a missing or corrupt snapshot that a group references | reading the whole file |
//!
//! The verdict predicts [`RaftOptions::open`], as it does for a plain log: a log reported as intact
//! can be opened and read to the end, and a log that an open would reject is reported as damaged.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use super::error::{Error, Result};
use super::options::RaftOptions;
use super::snapshot::{self, SnapshotFiles, is_snapshot};
use super::view::RaftView;
use crate::error::Error as LogError;
use crate::groups::raft_interface::{Problem, verify_for};
use crate::io::Disk;
use crate::{LogView, Verdict, VerifyProgress, VerifyReport, open_log};

/// The result of [`verify`].
#[derive(Clone, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct RaftVerifyReport {
    /// The result for the log itself. Its list of unrecognized files includes those in the snapshot
    /// directory.
    pub log: VerifyReport,
    /// Number of groups, complete or not.
    pub groups: usize,
    /// Number of snapshots that passed all checksums.
    pub snapshots: usize,
    /// Problems of groups and of the snapshots that they refer to.
    #[cfg_attr(feature = "serde", serde(serialize_with = "crate::util::serialize::texts"))]
    pub problems: Vec<Error>,
}

impl RaftVerifyReport {
    /// The overall result.
    #[must_use]
    pub fn verdict(&self) -> Verdict {
        if self.problems.is_empty() { self.log.verdict() } else { Verdict::Damaged }
    }
}

impl fmt::Display for RaftVerifyReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\n{} groups, {} snapshots verify", self.log, self.groups, self.snapshots)?;
        for problem in &self.problems {
            write!(f, "\n{}: {problem}", if problem.is_tombstone() { "corrupt" } else { "refused" })?;
        }
        Ok(())
    }
}

/// Reads and verifies everything in the Raft log in `dir`. Takes no lock and changes nothing, so it
/// can run while a writer has the log open.
///
/// # Errors
/// As [`crate::verify`].
pub fn verify(dir: impl AsRef<Path>) -> Result<RaftVerifyReport> {
    verify_on(&open_log(dir.as_ref())?, &RaftOptions::new(), |_| {})
}

/// Like [`verify`], for a directory on the given disk, with reports of the progress in the log,
/// which is most of the work. Uses the node id and the codecs of `options`.
///
/// # Errors
/// As [`verify`]; `OwnerMismatch` for another node's directory.
pub fn verify_on(
    disk: &Arc<dyn Disk>,
    options: &RaftOptions,
    progress: impl FnMut(VerifyProgress),
) -> Result<RaftVerifyReport> {
    let look = |view: &LogView| {
        let (groups, mut problems) = RaftView::salvage(view)?;
        let (files, mut whole) = (SnapshotFiles::of(disk, view.uuid())?, 0);
        for (group, file) in groups.snapshots() {
            match files.verify(group, file) {
                Ok(()) => whole += 1,
                Err(e @ (LogError::Corruption(_) | LogError::UnsupportedVersion { .. })) => {
                    problems.push(e.into())
                }
                Err(e) => return Err(e.into()),
            }
        }
        Ok(((groups.groups().len(), whole), problems))
    };
    let (mut log, (groups, snapshots), problems) = verify_for(disk, &options.below()?, progress, look)?;
    log.foreign.extend(foreign(disk)?);
    Ok(RaftVerifyReport { log, groups, snapshots, problems })
}

impl Problem for Error {
    fn below(&self) -> Option<&LogError> {
        match self {
            Error::Log(e) => Some(e),
            _ => None,
        }
    }
}

/// The files in the snapshot directory that are not snapshots.
fn foreign(disk: &Arc<dyn Disk>) -> Result<Vec<String>> {
    let path = disk.path().join(snapshot::DIRECTORY);
    let directory = match disk.open_dir(snapshot::DIRECTORY) {
        Ok(directory) => directory,
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(e) => return Err(LogError::io("open", path, e).into()),
    };
    let mut names = directory.list().map_err(LogError::at("list", path))?;
    names.retain(|name| !is_snapshot(name));
    names.sort();
    Ok(names.into_iter().map(|name| format!("{}/{name}", snapshot::DIRECTORY)).collect())
}
