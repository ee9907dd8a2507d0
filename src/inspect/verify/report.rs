//! The result types of a verification.

use std::fmt;

use crate::error::{Corruption, LogUuid};
use crate::lsn::{Lsn, SegmentId};
use crate::wal::observe::recovery_report::Cut;

/// The result of [`verify`](super::verify).
#[derive(Clone, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct VerifyReport {
    /// The log's identity.
    pub uuid: Option<LogUuid>,
    /// The id of the owner, such as a Raft node, that the directory belongs to.
    pub owner: Option<u64>,
    /// Where the log begins.
    pub first_lsn: Lsn,
    /// Where the log ends.
    pub end_lsn: Lsn,
    /// The log's segments, oldest first, including corrupt ones.
    pub segments: Vec<SegmentCheck>,
    /// All corruption of data that is proven to have been durable. Problems that prevent opening
    /// the log come first.
    pub problems: Vec<Corruption>,
    /// The corruption that the log's [checkpoint](crate::Wal::checkpoint) covers. Neither an open
    /// nor a replay needs those bytes, and a later checkpoint frees them.
    pub before_checkpoint: Vec<Corruption>,
    /// The torn tail that opening would truncate. With a concurrent writer, this may be a block
    /// that is being written.
    pub torn: Vec<Cut>,
    /// Names of files in the log's directory that do not belong to the log. They do no harm, and
    /// the log's guarantees do not cover them.
    pub foreign: Vec<String>,
}

/// The result for one segment.
#[derive(Clone, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct SegmentCheck {
    /// The file's name.
    pub file: String,
    /// The segment's id.
    pub id: SegmentId,
    /// The LSN of its first byte.
    pub first_lsn: Lsn,
    /// The LSN after its last valid block.
    pub end_lsn: Lsn,
    /// The number of intact blocks.
    pub blocks: u64,
    /// The number of intact records.
    pub records: u64,
    /// Whether the segment has a footer. A sealed segment without one only makes opening slower.
    pub footer: bool,
}

/// The result of a verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(rename_all = "snake_case"))]
pub enum Verdict {
    /// The log opens unchanged, and all of it can be read, except for what its checkpoint covers.
    Whole,
    /// The log opens after truncating a torn tail that is not proven durable. With
    /// [`TailPolicy::Refuse`](crate::TailPolicy::Refuse), opening fails instead.
    Cuts,
    /// Durable data is corrupt. Either opening fails, or it succeeds and reading the corrupt part
    /// fails, because opening does not read everything.
    Damaged,
}

impl VerifyReport {
    /// The overall result.
    #[must_use]
    pub fn verdict(&self) -> Verdict {
        match (self.problems.as_slice(), self.torn.as_slice()) {
            ([], []) => Verdict::Whole,
            ([], _) => Verdict::Cuts,
            _ => Verdict::Damaged,
        }
    }

    /// Whether all data that is proven to have been durable is intact. Opening may still truncate a
    /// torn tail; see [`VerifyReport::verdict`].
    #[must_use]
    pub fn is_ok(&self) -> bool {
        self.problems.is_empty()
    }

    pub(super) fn empty() -> Self {
        VerifyReport {
            uuid: None,
            owner: None,
            first_lsn: Lsn::ZERO,
            end_lsn: Lsn::ZERO,
            segments: Vec::new(),
            problems: Vec::new(),
            before_checkpoint: Vec::new(),
            torn: Vec::new(),
            foreign: Vec::new(),
        }
    }

    /// Adds a problem unless it is already known.
    pub(super) fn add(&mut self, found: Corruption) {
        let same =
            |p: &Corruption| (&p.file, p.offset, p.missing) == (&found.file, found.offset, found.missing);
        if !self.problems.iter().any(same) {
            self.problems.push(found);
        }
    }
}

impl fmt::Display for VerifyReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let records: u64 = self.segments.iter().map(|s| s.records).sum();
        let blocks: u64 = self.segments.iter().map(|s| s.blocks).sum();
        write!(f, "{} segments, {blocks} blocks, {records} records verified", self.segments.len())?;
        for problem in &self.problems {
            write!(f, "\ncorrupt: {problem}")?;
        }
        for covered in &self.before_checkpoint {
            write!(f, "\nbefore the checkpoint, and not needed: {}", covered.without_advice())?;
        }
        for torn in &self.torn {
            write!(f, "\nwould be truncated: {torn}")?;
        }
        for name in &self.foreign {
            write!(f, "\nnot part of the log: {name}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Verdict::Whole => "the log is intact",
            Verdict::Cuts => "the log opens, after truncating its torn tail; nothing was changed",
            Verdict::Damaged => "the log is corrupt; nothing was changed",
        })
    }
}
