//! Verifies a log of groups without opening it: everything that [`seawall::verify`](crate::inspect::verify) checks, and that
//! every group is complete.
//!
//! The verdicts correspond to those of a plain log: what it calls whole can be opened and read to the end, and what
//! an open would refuse, it calls damaged.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use super::error::{Error, Result};
use super::view::GroupView;
use crate::error::{Corruption, Error as LogError};
use crate::inspect::recheck::{Fault, Location, Outcome, unsettled, until_certain};
use crate::io::Disk;
use crate::{LogView, Options, SegmentId, Verdict, VerifyProgress, VerifyReport, open_log, verify_on_with};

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
            write!(f, "\nrefused: {problem}")?;
        }
        Ok(())
    }
}

/// Reads and verifies everything in the log of groups in `dir`, also beside a running writer. Takes no lock and
/// changes nothing.
///
/// # Errors
/// As [`crate::verify`].
pub fn verify(dir: impl AsRef<Path>) -> Result<GroupVerifyReport> {
    verify_on(&open_log(dir.as_ref())?, &Options::new(), |_| {})
}

/// Like [`verify`], for a directory on the given disk, with reports of the progress in the log, which is most of the
/// work. Uses the owner and the codecs of `options`.
///
/// # Errors
/// As [`verify`]; `OwnerMismatch` for a directory of another owner.
pub fn verify_on(
    disk: &Arc<dyn Disk>,
    options: &Options,
    progress: impl FnMut(VerifyProgress),
) -> Result<GroupVerifyReport> {
    let look = |log: &LogView| {
        let (groups, problems) = GroupView::salvage(log)?;
        Ok((groups.groups().len(), problems))
    };
    let (log, groups, problems) = verify_for(disk, options, progress, look)?;
    Ok(GroupVerifyReport { log, groups, problems })
}

/// Verifies the log and its owner. Then looks at what is on it until it is certain what is wrong, also beside a running writer:
/// `look` returns what it has seen, and the problems.
#[doc(hidden)]
pub fn verify_for<T: Default, E: Problem>(
    disk: &Arc<dyn Disk>,
    options: &Options,
    progress: impl FnMut(VerifyProgress),
    look: impl Fn(&LogView) -> Result<(T, Vec<E>), E>,
) -> Result<(VerifyReport, T, Vec<E>), E> {
    let log = verify_on_with(disk, progress)?;
    options.check_owner(disk.path(), log.owner)?;
    let looked = look_until_certain(disk, || match LogView::open_damaged_on(disk) {
        Ok(view) => {
            let view = view.with_codecs_of(options);
            let (seen, problems) = look(&view)?;
            Ok(Looked { oldest: view.oldest(), seen, problems })
        }
        // Not even its identity is known.
        Err(e @ LogError::Corruption(_)) => {
            Ok(Looked { oldest: SegmentId::new(u64::MAX), seen: T::default(), problems: vec![e.into()] })
        }
        Err(e) => Err(e.into()),
    })?;
    Ok((log, looked.seen, looked.problems))
}

/// One look at the groups.
struct Looked<T, E> {
    /// The log's oldest segment at that time.
    oldest: SegmentId,
    seen: T,
    problems: Vec<E>,
}

impl<T, E: Problem> Looked<T, E> {
    /// A fault for each problem.
    fn faults(&self) -> Vec<GroupFault> {
        let is_whole = self.problems.iter().all(|e| damage_of_the_log(e).is_none());
        self.problems.iter().map(|e| GroupFault::of(e, self.oldest, is_whole)).collect()
    }
}

/// An error that a look at groups may find.
#[doc(hidden)]
pub trait Problem: fmt::Display + From<LogError> {
    /// The error of the log below, if it is one.
    fn below(&self) -> Option<&LogError>;
}

impl Problem for Error {
    fn below(&self) -> Option<&LogError> {
        match self {
            Error::Log(e) => Some(e),
            _ => None,
        }
    }
}

/// Looks until it is certain what is wrong with groups. Damage in the log's own segments also makes it look again,
/// because groups cannot be seen past it; but such damage is left out in the end, because the verification of the log
/// reports it.
fn look_until_certain<T, E: Problem>(
    disk: &Arc<dyn Disk>,
    look: impl Fn() -> Result<Looked<T, E>, E>,
) -> Result<Looked<T, E>, E> {
    let faults = |looked: &Result<Looked<T, E>, E>| looked.as_ref().map_or(Vec::new(), Looked::faults);
    match until_certain(disk, look, faults) {
        Outcome::Intact(looked) => looked,
        Outcome::Faulty(looked, certain) => {
            let mut looked = looked?;
            let mut faults = looked.faults().into_iter();
            looked.problems.retain(|e| {
                let is_certain = faults.next().is_some_and(|fault| certain.contains(&fault));
                is_certain && damage_of_the_log(e).is_none()
            });
            Ok(looked)
        }
        Outcome::Unsettled => Err(unsettled(disk.path()).into()),
    }
}

fn damage_of_the_log<E: Problem>(e: &E) -> Option<&Corruption> {
    match e.below() {
        Some(LogError::Corruption(c)) if !c.is_beside_the_log() => Some(c),
        _ => None,
    }
}

/// A fault and what it rests on. Damage in a segment concerns that segment. A fault of a group concerns all records
/// present at the time, so it is void once some of them were released. A file beside the log has a name that is never
/// reused; but if some records could not be read, the one that replaced the file may be among them.
#[derive(PartialEq)]
struct GroupFault {
    what: String,
    rests_on: Option<SegmentId>,
}

impl GroupFault {
    /// `is_whole` if all records could be read.
    fn of<E: Problem>(e: &E, oldest: SegmentId, is_whole: bool) -> Self {
        let rests_on = match (e.below(), damage_of_the_log(e)) {
            (None, _) => Some(oldest),
            (Some(_), Some(damage)) => Location::of(damage).rests_on(),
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
    fn a_missing_file_is_certain_only_if_the_records_that_may_replace_it_were_read() {
        let file = Corruption::beside_the_log("snapshots/a", 0, CorruptionReason::MissingFile);
        let damage =
            Corruption::new("a.seg", 0, crate::Lsn::ZERO..crate::Lsn::ZERO, CorruptionReason::BlockHeader);
        let rests_on = |problems: &[&Corruption]| {
            let problems = problems.iter().map(|c| Error::Log((*c).clone().into())).collect();
            Looked { oldest: SegmentId::new(7), seen: (), problems }.faults()[0].rests_on
        };
        assert_eq!(rests_on(&[&file]), None);
        assert_eq!(rests_on(&[&file, &damage]), Some(SegmentId::new(7)));
    }
}
