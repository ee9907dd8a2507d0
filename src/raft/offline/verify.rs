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

use super::view::RaftView;
use crate::error::{CorruptionReason, Error as LogError};
use crate::groups::Position;
use crate::groups::inspect::{GroupView, ReadableGroups};
use crate::groups::raft_interface::{Problem, Verified, field_positions, verify_groups, verify_wal};
use crate::io::Disk;
use crate::raft::error::{Error, Result};
use crate::raft::store::codec::state_fields::SNAPSHOT;
use crate::raft::store::options::RaftOptions;
use crate::raft::store::snapshot::{self, SnapshotFiles, is_snapshot};
use crate::raft::store::state::SnapshotRef;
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
    /// The codec or key that was missing, if any. Checksums and the completeness of entries were
    /// still verified, but not the groups' states. A missing snapshot is found only if a record's
    /// label or an unencrypted footer refers to it. The verdict covers only what was checked.
    #[cfg_attr(feature = "serde", serde(serialize_with = "crate::util::serialize::texts"))]
    pub unchecked: Vec<LogError>,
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
        self.unchecked.iter().try_for_each(|why| write!(f, "\nnot checked: the groups' states: {why}"))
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
    verify_from(None, disk, options, progress)
}

/// Like [`verify_on`], but begins with `opened`, a view of `disk` with the codecs of `options`.
///
/// # Errors
/// As [`verify_on`].
#[doc(hidden)]
pub fn verify_from(
    opened: Option<&LogView>,
    disk: &Arc<dyn Disk>,
    options: &RaftOptions,
    progress: impl FnMut(VerifyProgress),
) -> Result<RaftVerifyReport> {
    let below = options.below()?;
    let (mut log, view) = verify_wal(opened, disk, &below, progress)?;
    let Verified { seen, problems } = verify_groups(view.as_ref(), disk, &below, |view| look(disk, view))?;
    log.foreign.extend(foreign(disk)?);
    let Seen { groups, snapshots, missing } = seen;
    Ok(RaftVerifyReport { log, groups, snapshots, problems, unchecked: missing.into_iter().collect() })
}

/// The problems that [`verify_on`] finds beyond those of the WAL, which is not verified.
pub(super) fn problems_of_groups(log: &LogView, options: &RaftOptions) -> Result<Vec<Error>> {
    let disk = log.disk();
    Ok(verify_groups(Some(log), disk, &options.below()?, |view| look(disk, view))?.problems)
}

/// The findings of one read pass, apart from its problems.
#[derive(Default)]
struct Seen {
    groups: usize,
    snapshots: usize,
    /// The first codec or key that was missing.
    missing: Option<LogError>,
}

fn look(disk: &Arc<dyn Disk>, log: &LogView) -> Result<(Seen, Vec<Error>)> {
    let ReadableGroups { view, problems, missing } = GroupView::readable(log)?;
    let files = SnapshotFiles::of(disk, log.uuid())?.with_keys(log.keys());
    let has_references = missing.is_none();
    let (groups, snapshots, mut problems) = if has_references {
        let (view, problems) = RaftView::of_salvaged(view, problems);
        (view.groups().len(), view.snapshots(), problems)
    } else {
        let newest = files.newest()?.into_iter().filter(|(group, _)| view.get(*group).is_some());
        let mut problems: Vec<Error> = problems.into_iter().map(Error::from).collect();
        problems.extend(missing_snapshots(log, &files)?);
        (view.groups().len(), newest.collect(), problems)
    };
    let mut seen = Seen { groups, snapshots: 0, missing };
    for (group, file) in snapshots {
        match verify_snapshot(&files, group, file, &mut seen.missing) {
            Ok(()) => seen.snapshots += 1,
            // A writer has removed the file since it was listed.
            Err(LogError::Corruption(c)) if !has_references && c.reason == CorruptionReason::MissingFile => {}
            Err(
                e @ (LogError::Corruption(_)
                | LogError::UnsupportedVersion { .. }
                | LogError::NotAuthentic { .. }),
            ) => {
                problems.push(e.into());
            }
            Err(e) => return Err(e.into()),
        }
    }
    Ok((seen, problems))
}

/// The snapshots that are provably missing from a log whose states cannot be decoded.
fn missing_snapshots(log: &LogView, files: &SnapshotFiles) -> Result<Vec<Error>> {
    // The corruption that hides the references is reported by the other checks.
    let Some(mut referred) = field_positions(log, SNAPSHOT).ok().filter(|_| log.damage().is_none()) else {
        return Ok(Vec::new());
    };
    referred.retain(|_, at| *at != Position::default());
    Ok(files.lacking(referred)?.into_iter().map(Error::from).collect())
}

/// Reads a snapshot to its end. Without its key, verifies only the checksums, and sets `missing`.
fn verify_snapshot(
    files: &SnapshotFiles,
    group: u64,
    file: SnapshotRef,
    missing: &mut Option<LogError>,
) -> crate::Result<()> {
    let mut source = files.open(group, file)?;
    let Err(lacking) = source.check_key() else { return source.for_each_chunk(|_| Ok(())) };
    missing.get_or_insert(lacking);
    files.verify(group, file)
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
