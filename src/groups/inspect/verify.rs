//! Offline verification of a log of groups: the checks of
//! [`seawall::verify`](crate::inspect::verify), plus the completeness of every group.
//!
//! The verdicts mean the same as for a plain log: an intact log can be opened and read to the end,
//! and a log that open would reject is reported as damaged.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use super::view::{GroupView, ReadableGroups};
use crate::error::{Corruption, Error as LogError};
use crate::groups::types::error::{ContentProblem, Error, Result};
use crate::groups::types::problem::Problem;
use crate::inspect::read_retry::{Fault, Location, Outcome, unsettled, until_certain};
use crate::inspect::verify::verify_beyond;
use crate::io::Disk;
use crate::{LogView, Options, SegmentId, Verdict, VerifyProgress, VerifyReport, open_log};

/// The result of [`verify`].
#[derive(Clone, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct GroupVerifyReport {
    /// The result for the log itself.
    pub log: VerifyReport,
    /// Number of groups, complete or not.
    pub groups: usize,
    /// Problems of groups.
    #[cfg_attr(feature = "serde", serde(serialize_with = "crate::util::serialize::texts"))]
    pub problems: Vec<Error>,
    /// The codec or key that was missing, if any. Checksums and the completeness of entries were
    /// still verified, but not the groups' states.
    #[cfg_attr(feature = "serde", serde(serialize_with = "crate::util::serialize::texts"))]
    pub unchecked: Vec<LogError>,
}

impl GroupVerifyReport {
    /// The overall result.
    #[must_use]
    pub fn verdict(&self) -> Verdict {
        if self.problems.is_empty() { self.log.verdict() } else { Verdict::Damaged }
    }
}

impl fmt::Display for GroupVerifyReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\n{} groups", self.log, self.groups)?;
        for problem in &self.problems {
            let opens = problem.is_tombstone()
                || matches!(problem, Error::Content { problem: ContentProblem::FallingOffset, .. });
            write!(f, "\n{}: {problem}", if opens { "corrupt" } else { "refused" })?;
        }
        self.unchecked.iter().try_for_each(|why| write!(f, "\nnot checked: the groups' states: {why}"))
    }
}

/// Reads and verifies the whole log of groups in `dir`. It takes no lock and changes nothing, so it
/// is safe while a writer runs.
///
/// # Errors
/// As [`crate::verify`].
pub fn verify(dir: impl AsRef<Path>) -> Result<GroupVerifyReport> {
    verify_on(&open_log(dir.as_ref())?, &Options::new(), |_| {})
}

/// Like [`verify`], on the given disk. `progress` reports on the scan of the WAL, which is most of
/// the work. Uses the owner and the codecs of `options`.
///
/// # Errors
/// As [`verify`]; `OwnerMismatch` for a directory of another owner.
pub fn verify_on(
    disk: &Arc<dyn Disk>,
    options: &Options,
    progress: impl FnMut(VerifyProgress),
) -> Result<GroupVerifyReport> {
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
    options: &Options,
    progress: impl FnMut(VerifyProgress),
) -> Result<GroupVerifyReport> {
    let (log, view) = verify_wal(opened, disk, options, progress)?;
    let Verified { seen: (groups, missing), problems } = verify_groups(view.as_ref(), disk, options, look)?;
    Ok(GroupVerifyReport { log, groups, problems, unchecked: missing.into_iter().collect() })
}

/// The problems that [`verify_on`] finds beyond those of the WAL, which is not verified.
pub(in crate::groups) fn problems_of_groups(log: &LogView, options: &Options) -> Result<Vec<Error>> {
    Ok(verify_groups(Some(log), log.disk(), options, look)?.problems)
}

/// Verifies the WAL. Also returns `opened`, or else a new view if the log's identity is readable.
/// The verification and the view share their scans.
pub(crate) fn verify_wal(
    opened: Option<&LogView>,
    disk: &Arc<dyn Disk>,
    options: &Options,
    progress: impl FnMut(VerifyProgress),
) -> crate::Result<(VerifyReport, Option<LogView>)> {
    let intact = opened.map(LogView::intact).cloned().unwrap_or_default();
    let report = verify_beyond(disk, &intact, progress)?;
    if let Some(opened) = opened {
        return Ok((report, Some(opened.clone())));
    }
    let view = match LogView::open_beyond(disk, &intact) {
        Ok(view) => Some(view.with_codecs_of(options)),
        Err(LogError::Corruption(_)) => None,
        Err(e) => return Err(e),
    };
    Ok((report, view))
}

/// The number of groups, and the codec or key that is missing.
type Seen = (usize, Option<LogError>);

fn look(log: &LogView) -> Result<(Seen, Vec<Error>)> {
    let ReadableGroups { view, problems, missing } = GroupView::readable(log)?;
    Ok(((view.groups().len(), missing), problems))
}

/// The result of [`verify_groups`].
pub(crate) struct Verified<T, E> {
    /// The result of the last read pass over the groups.
    pub(crate) seen: T,
    pub(crate) problems: Vec<E>,
}

/// Checks the log's owner, and runs `look` until its findings cannot be caused by a concurrent
/// writer. `look` returns its result and the problems that it found. The first pass uses `opened`,
/// unless a writer has released any of it. A later pass must see the writer's newer records, and
/// so scans the newest segment again.
pub(crate) fn verify_groups<T: Default, E: Problem>(
    opened: Option<&LogView>,
    disk: &Arc<dyn Disk>,
    options: &Options,
    look: impl Fn(&LogView) -> Result<(T, Vec<E>), E>,
) -> Result<Verified<T, E>, E> {
    let mut opened = opened.filter(|view| matches!(view.has_changed(), Ok(false)));
    let mut next_view = || match opened.take() {
        Some(view) => Ok(view.clone()),
        None => LogView::open_damaged_on(disk).map(|view| view.with_codecs_of(options)),
    };
    let pass = read_until_confirmed(disk, || match next_view() {
        Ok(view) => {
            options.check_owner(disk.path(), view.owner())?;
            let (seen, mut problems) = look(&view)?;
            problems.extend(view.authenticate().into_iter().map(E::from));
            Ok(Pass { oldest: view.oldest(), seen, problems })
        }
        // Even the log's identity is unreadable.
        Err(e @ LogError::Corruption(_)) => {
            Ok(Pass { oldest: SegmentId::new(u64::MAX), seen: T::default(), problems: vec![e.into()] })
        }
        Err(e) => Err(e.into()),
    })?;
    Ok(Verified { seen: pass.seen, problems: pass.problems })
}

/// The result of one read pass over the groups.
struct Pass<T, E> {
    /// The log's oldest segment during the pass.
    oldest: SegmentId,
    seen: T,
    problems: Vec<E>,
}

impl<T, E: Problem> Pass<T, E> {
    /// Pairs each problem with the segment whose release would invalidate it.
    fn faults(&self) -> Vec<GroupFault> {
        let is_whole = self.problems.iter().all(|e| wal_corruption(e).is_none());
        self.problems.iter().map(|e| GroupFault::of(e, self.oldest, is_whole)).collect()
    }
}

/// Repeats `look` until its problems cannot be caused by a concurrent writer. Corruption in the
/// WAL's segments also triggers another pass, because it hides the groups after it. Such corruption
/// is omitted from the result, since the WAL's own verification reports it.
fn read_until_confirmed<T, E: Problem>(
    disk: &Arc<dyn Disk>,
    look: impl FnMut() -> Result<Pass<T, E>, E>,
) -> Result<Pass<T, E>, E> {
    let faults = |pass: &Result<Pass<T, E>, E>| pass.as_ref().map_or(Vec::new(), Pass::faults);
    match until_certain(disk, look, faults) {
        Outcome::Intact(pass) => pass,
        Outcome::Faulty(pass, certain) => {
            let mut pass = pass?;
            let mut faults = pass.faults().into_iter();
            pass.problems.retain(|e| {
                let is_certain = faults.next().is_some_and(|fault| certain.contains(&fault));
                is_certain && wal_corruption(e).is_none()
            });
            Ok(pass)
        }
        Outcome::Unsettled => Err(unsettled(disk.path()).into()),
    }
}

fn wal_corruption<E: Problem>(e: &E) -> Option<&Corruption> {
    match e.below() {
        // A tombstone (the stand-in for an unreadable entry) reads as corruption, but to the WAL it
        // is an intact record.
        Some(LogError::Corruption(c)) if !c.is_beside_the_log() && !e.is_tombstone() => Some(c),
        _ => None,
    }
}

/// A problem, and the segment whose release would invalidate it. Corruption depends on its own
/// segment. A problem of a group depends on all records present at the time, and so on the oldest
/// segment. An auxiliary file's name is never reused, so its problem stands, unless some records
/// were unreadable: one of them may have replaced the file.
#[derive(PartialEq)]
struct GroupFault {
    what: String,
    rests_on: Option<SegmentId>,
}

impl GroupFault {
    /// `is_whole` says whether all records were readable.
    fn of<E: Problem>(e: &E, oldest: SegmentId, is_whole: bool) -> Self {
        let rests_on = match (e.below(), wal_corruption(e)) {
            (None, _) => Some(oldest),
            (Some(_), Some(damage)) => Location::of(damage).rests_on(),
            (Some(_), None) if e.is_tombstone() => Some(oldest),
            (Some(_), None) => (!is_whole).then_some(oldest),
        };
        GroupFault { what: e.to_string(), rests_on }
    }
}

impl Fault for GroupFault {
    fn rests_on(&self) -> Option<SegmentId> {
        self.rests_on
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::CorruptionReason;

    #[test]
    fn missing_file_is_confirmed_only_if_all_records_were_read() {
        let file = Corruption::in_side_file("snapshots/a", 0, CorruptionReason::MissingFile);
        let damage =
            Corruption::new("a.seg", 0, crate::Lsn::ZERO..crate::Lsn::ZERO, CorruptionReason::BlockHeader);
        let rests_on = |problems: &[&Corruption]| {
            let problems = problems.iter().map(|c| Error::Log((*c).clone().into())).collect();
            Pass { oldest: SegmentId::new(7), seen: (), problems }.faults()[0].rests_on
        };
        assert_eq!(rests_on(&[&file]), None);
        assert_eq!(rests_on(&[&file, &damage]), Some(SegmentId::new(7)));
    }
}
