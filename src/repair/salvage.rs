//! [`Salvage`]: the range of records that a corrupt log keeps, if nothing is known about them.
//!
//! ```text
//!   |== 4 ==|== 5 =##|== 6 ==|== 7 ==|== 8 ==|
//!   \_ up to it __/   \_____ after it ______/      the longer range is kept
//! ```
//!
//! Records keep their LSNs, so a range begins with a segment and ends at a corrupt block. A log
//! with a checkpoint always keeps the first range, because its replay must not skip a record.

use super::Plan;
use super::diagnosis::Diagnosis;
use crate::error::{Error, RepairProblem, Result};
use crate::format::superblock::Checkpoint;
use crate::lsn::SegmentId;
use crate::wal::recovery::walk;

/// The part of a corrupt log that is kept.
#[derive(Debug)]
#[doc(hidden)]
pub struct Salvage {
    begins_later: bool,
    /// `None` if no record can be kept.
    cut: Option<Plan>,
    /// The first segment of the longest range that is not kept.
    alternative: Option<SegmentId>,
}

/// Intact blocks, from the start of a segment on.
#[derive(Clone, Copy, Debug)]
struct IntactRange {
    first: SegmentId,
    bytes: u64,
    /// Whether the log begins with it.
    is_start: bool,
}

impl Salvage {
    const NOTHING: Salvage = Salvage { begins_later: true, cut: None, alternative: None };

    pub(crate) fn by_cut(cut: Plan) -> Salvage {
        // If the log ended before its checkpoint, the state would have changes that lie between the
        // kept records and later ones. Any replay of both, as after a restore, would lack those.
        if cut.loses_checkpoint() {
            return Salvage::NOTHING;
        }
        Salvage { begins_later: false, cut: Some(cut), alternative: None }
    }

    /// Chooses the longest intact range, unless the operator has chosen the first segment.
    pub(crate) fn of(diagnosis: &mut Diagnosis) -> Result<Salvage> {
        let is_chosen = diagnosis.begins_later()?;
        if !is_chosen && diagnosis.keeps_checkpoint()? {
            return Salvage::for_replay(diagnosis);
        }
        let mut ranges = intact_ranges(diagnosis)?;
        ranges.sort_by_key(|range| (is_chosen && range.is_start, range.bytes, range.is_start));
        let Some(kept) = ranges.pop() else { return Ok(Salvage::NOTHING) };
        if !kept.is_start {
            diagnosis.begin_with(kept.first)?;
        }
        let cut = Some(diagnosis.plan_cut()?);
        Ok(Salvage { begins_later: !kept.is_start, cut, alternative: ranges.pop().map(|range| range.first) })
    }

    /// Keeps the records up to the first corruption after the checkpoint.
    fn for_replay(diagnosis: &mut Diagnosis) -> Result<Salvage> {
        let is_known = !matches!(diagnosis.superblock().checkpoint, None | Some(Checkpoint::Lost));
        // Without a checkpoint, released files look like the others, and a gap after them is usual.
        let after_release = if is_known { None } else { diagnosis.newest_chain() };
        if let Some(first) = after_release {
            diagnosis.begin_with(first)?;
        }
        let mut salvage = match diagnosis.plan_cut() {
            // The state may be newer than the corruption, and older records would overwrite it.
            Ok(cut) if !is_known && cut.loss().is_some() => Salvage::NOTHING,
            Ok(cut) => Salvage::by_cut(cut),
            Err(Error::Repair { problem: RepairProblem::NothingLeft, .. }) => Salvage::NOTHING,
            Err(e) => return Err(e),
        };
        salvage.begins_later |= after_release.is_some();
        Ok(salvage)
    }

    /// The truncation at the first corruption in what is kept; `None` if no record can be kept.
    #[must_use]
    pub fn cut(&self) -> Option<&Plan> {
        self.cut.as_ref()
    }

    /// The first segment of the longest intact range that is discarded.
    #[must_use]
    pub fn alternative(&self) -> Option<SegmentId> {
        self.alternative
    }

    pub(crate) fn begins_later(&self) -> bool {
        self.begins_later
    }

    pub(crate) fn has_loss(&self) -> bool {
        self.begins_later || self.cut.as_ref().is_some_and(|cut| cut.loss().is_some())
    }
}

/// The ranges that are not empty, oldest first.
fn intact_ranges(diagnosis: &Diagnosis) -> Result<Vec<IntactRange>> {
    let mut ranges: Vec<IntactRange> = Vec::new();
    let mut continues = false;
    for (n, one) in diagnosis.chain()?.segments.iter().enumerate() {
        let segment = &one.segment;
        if !one.has_header {
            continues = false;
            continue;
        }
        let is_corrupt = diagnosis.problems_left().iter().any(|problem| problem.file == segment.path);
        let found = if is_corrupt { walk(segment, None, one.end, None)?.damage } else { Vec::new() };
        let end = match found.first() {
            Some(damage) => one.end_of_blocks_before(damage.lsns.start),
            None => one.end,
        };
        let bytes = end.since(segment.first_lsn());
        match ranges.last_mut() {
            Some(range) if continues && !one.follows_gap => range.bytes += bytes,
            _ => {
                ranges.push(IntactRange { first: segment.id(), bytes, is_start: n == 0 && !one.follows_gap })
            }
        }
        continues = found.is_empty();
    }
    ranges.retain(|range| range.bytes > 0);
    Ok(ranges)
}
