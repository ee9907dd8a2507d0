//! Full verification of a log without locking or changing it, even while a writer has it open.
//!
//! Verification is stricter than opening, which reads only the footer of a sealed segment. A log
//! that opening refuses is reported as `Damaged`, and one that opening truncates as `Cuts`. A log
//! reported as `Whole` can be opened and read to the end. Verification may also find corruption in
//! a log that opens, which a later read would have hit.
//!
//! It does not stop at the first corruption. `check` finds all faults in one pass, and further
//! passes tell whether a concurrent writer caused them ([`crate::inspect::read_retry`]).

mod check;
mod progress;
mod report;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::error::{Corruption, Result};
use crate::format::superblock::Superblock;
use crate::inspect::read_retry::{Location, Outcome, unsettled, until_certain};
use crate::io::Disk;
use crate::wal::observe::recovery_report::Cut;
use crate::wal::recovery::{IntactSegments, open_log};

use check::{check, check_under, cuts_now};
use progress::Meter;
pub use progress::VerifyProgress;
pub use report::{SegmentCheck, Verdict, VerifyReport};

/// Reads and verifies everything in the log in `dir`. Takes no lock and never changes anything.
///
/// # Errors
/// [`Error::Io`](crate::Error::Io) when a read fails, or when a writer changes the log faster than
/// it can be read; [`Error::UnsupportedVersion`](crate::Error::UnsupportedVersion),
/// [`Error::Foreign`](crate::Error::Foreign). Corruption is not an error here; the report describes
/// it.
pub fn verify(dir: impl AsRef<Path>) -> Result<VerifyReport> {
    verify_with(dir, |_| {})
}

/// Like [`verify`], and reports progress: at the beginning and after each segment, and so also at
/// the end. Progress never goes backwards.
///
/// # Errors
/// As [`verify`].
pub fn verify_with(dir: impl AsRef<Path>, progress: impl FnMut(VerifyProgress)) -> Result<VerifyReport> {
    verify_on_with(&open_log(dir.as_ref())?, progress)
}

/// Like [`verify`], for a directory on the given disk.
///
/// # Errors
/// As [`verify`].
pub fn verify_on(disk: &Arc<dyn Disk>) -> Result<VerifyReport> {
    verify_on_with(disk, |_| {})
}

/// As [`verify_with`], for a directory of a given disk.
///
/// # Errors
/// As [`verify`].
pub fn verify_on_with(disk: &Arc<dyn Disk>, progress: impl FnMut(VerifyProgress)) -> Result<VerifyReport> {
    verify_beyond(disk, &IntactSegments::default(), progress)
}

/// Like [`verify_on_with`], but does not scan the `intact` segments.
pub(crate) fn verify_beyond(
    disk: &Arc<dyn Disk>,
    intact: &IntactSegments,
    progress: impl FnMut(VerifyProgress),
) -> Result<VerifyReport> {
    let mut report = check_until_certain(disk, intact, progress)?;
    if report.is_ok() && !report.torn.is_empty() && is_being_written(disk, &report.torn) {
        report.torn.clear();
    }
    Ok(report)
}

/// All corruption in the log. A torn tail is not corruption.
pub(crate) fn damage_on(disk: &Arc<dyn Disk>, intact: &IntactSegments) -> Result<Vec<Corruption>> {
    check_until_certain(disk, intact, |_| {}).map(|report| report.problems)
}

/// The corruption that the log would have with this superblock. One pass is enough, because a log
/// without a superblock has no writer.
///
/// # Errors
/// As [`verify`].
#[doc(hidden)]
pub fn damage_under(disk: &Arc<dyn Disk>, sb: &Superblock) -> Result<Vec<Corruption>> {
    damage_beyond(disk, sb, &IntactSegments::default())
}

/// Like [`damage_under`], but does not scan the `intact` segments.
pub(crate) fn damage_beyond(
    disk: &Arc<dyn Disk>,
    sb: &Superblock,
    intact: &IntactSegments,
) -> Result<Vec<Corruption>> {
    check_under(disk, sb, intact, &mut Meter::new(&mut |_| {})).map(|report| report.problems)
}

fn check_until_certain(
    disk: &Arc<dyn Disk>,
    intact: &IntactSegments,
    mut progress: impl FnMut(VerifyProgress),
) -> Result<VerifyReport> {
    let mut meter = Meter::new(&mut progress);
    let places = |result: &Result<VerifyReport>| match result {
        Ok(report) => report.problems.iter().map(Location::of).collect(),
        Err(e) => Location::of_failure(e).into_iter().collect(),
    };
    match until_certain(disk, || check(disk, intact, &mut meter), places) {
        Outcome::Intact(result) => result,
        Outcome::Faulty(result, certain) => {
            let mut report = result?;
            report.problems.retain(|p| certain.contains(&Location::of(p)));
            Ok(report)
        }
        Outcome::Unsettled => Err(unsettled(disk.path())),
    }
}

/// The delays, in milliseconds, after which a torn tail is rechecked. A block that is being written
/// reads as torn, but only briefly.
const WAITS: [u64; 4] = if cfg!(fuzzing) { [0; 4] } else { [5, 10, 20, 40] };

/// Whether the torn tail changes over time, which means that a writer is active and the tail is not
/// really torn.
fn is_being_written(disk: &Arc<dyn Disk>, torn: &[Cut]) -> bool {
    let places = |cuts: &[Cut]| -> Vec<_> { cuts.iter().map(|c| (c.file.clone(), c.lsns.clone())).collect() };
    WAITS.into_iter().any(|wait| {
        std::thread::sleep(Duration::from_millis(wait));
        cuts_now(disk).map_or(true, |now| places(&now) != places(torn))
    })
}
