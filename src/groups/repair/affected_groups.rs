//! Decides whether corruption can be attributed to specific groups.
//!
//! | corruption in | affected groups known from | consequence |
//! |---|---|---|
//! | a sealed segment with a valid footer | the footer's summary | the groups that need a corrupt record are dropped |
//! | a sealed segment without one | unknown | refused |
//! | the newest segment | unknown: it has no footer yet | refused |
//! | only a footer | its segment's records | refused: rewrite the footer first |
//! | a segment's header pages, or a missing segment | unknown | refused |

use std::path::{Path, PathBuf};

use crate::error::{Corruption, CorruptionReason, Error as LogError, RepairProblem};
use crate::groups::open::replay::of_segments;
use crate::groups::summary::SegmentSummary;
use crate::groups::types::error::Result;
use crate::repair::Diagnosis;
use crate::wal::segment::SegmentReader;

/// Fails unless the log opens, and each corrupt segment has a valid footer.
pub(super) fn check(diagnosis: &Diagnosis) -> Result<()> {
    let disk = diagnosis.disk();
    let view = match diagnosis.open_view() {
        Ok(view) => view,
        // Without a superblock not even the identity of the log is known.
        Err(LogError::Corruption(c)) if c.reason != CorruptionReason::Superblock => {
            return refuse(&c.file, RepairProblem::BrokenChain);
        }
        Err(e) => return Err(e.into()),
    };
    // Without its key, a footer would count as missing, and its corruption as unattributable.
    view.check_keys()?;
    let path = |segment: &SegmentReader| disk.path().join(segment.file_name());
    let newest: Option<PathBuf> = view.segments().last().map(path);
    // Corruption that makes open fail is never in a segment with a valid footer, because open does
    // not scan such segments.
    if let Some(c) = view.damage() {
        return refuse(&c.file, problem_of(c, newest.as_deref()));
    }
    for problem in diagnosis.problems_left() {
        let segment = view.segments().iter().find(|s| path(s) == problem.file && newest != Some(path(s)));
        if problem.reason == CorruptionReason::Footer || !segment.is_some_and(has_good_footer) {
            return refuse(&problem.file, problem_of(problem, newest.as_deref()));
        }
    }
    for (id, group) in of_segments(view.segments())? {
        group.verify_complete(id)?;
    }
    Ok(())
}

fn has_good_footer(segment: &SegmentReader) -> bool {
    segment.summary().is_some_and(|summary| SegmentSummary::decode(segment.id(), &summary).is_ok())
}

fn problem_of(c: &Corruption, newest: Option<&Path>) -> RepairProblem {
    match c.reason {
        CorruptionReason::MissingSegment
        | CorruptionReason::SegmentChain
        | CorruptionReason::SegmentHeader
        | CorruptionReason::GenerationPage => RepairProblem::BrokenChain,
        CorruptionReason::Footer => RepairProblem::DamagedFooter,
        _ if newest == Some(c.file.as_path()) => RepairProblem::NewestSegment,
        CorruptionReason::MissingTail => RepairProblem::BrokenChain,
        _ => RepairProblem::NoFooter,
    }
}

fn refuse(path: &Path, problem: RepairProblem) -> Result<()> {
    Err(LogError::Repair { path: path.to_owned(), problem }.into())
}
