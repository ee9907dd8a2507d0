//! Reads the segments of a log whose chain of predecessor links is broken, each file on its own.
//!
//! [`Catalog`](super::Catalog) fails at the first inconsistency, and [`Prefix`](super::Prefix) ends
//! there. To find *all* corruption, or to read whatever is readable, this module trusts each file
//! separately: its first page gives its position in the log, and any segment that records it as its
//! predecessor gives its end.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::listing::{Candidate, Listing};
use crate::error::{Corruption, CorruptionReason, Result, Witness, WitnessSource};
use crate::format::PAGE;
use crate::format::segment::{Predecessor, SegmentHeader};
use crate::format::superblock::{self, Superblock};
use crate::io::{Access, Disk};
use crate::lsn::{Lsn, SegmentId};
use crate::wal::segment::{Segment, last_block_end};

/// A segment with a valid generation page (the first page of its file).
#[derive(Debug)]
pub(crate) struct UnchainedSegment {
    pub(crate) segment: Arc<Segment>,
    /// `None` if its header page is corrupt.
    pub(crate) header: Option<SegmentHeader>,
    /// Where a later segment says that this one ended.
    pub(crate) ended: Option<Predecessor>,
    /// The LSN after its last readable block.
    pub(crate) end: Lsn,
}

/// The segments of a log, each read on its own, so that a broken chain of predecessor links hides
/// none of them.
#[derive(Debug)]
pub(crate) struct Unchained {
    /// In ascending order of id.
    pub(crate) segments: Vec<UnchainedSegment>,
    /// Corrupt header pages and missing files. Blocks are not examined.
    pub(crate) damage: Vec<Corruption>,
    /// Files that do not belong to the log, whatever their names.
    pub(crate) foreign: Vec<String>,
}

impl Unchained {
    /// Examines the files. Changes nothing.
    pub(crate) fn read(disk: &Arc<dyn Disk>, sb: &Superblock) -> Result<Unchained> {
        let Listing { candidates, contradictions, foreign, .. } = Listing::read(disk, sb, Access::Read)?;
        let damage = contradictions.into_iter().map(|(_, damage)| damage).collect();
        let mut unchained = Unchained { segments: Vec::new(), damage, foreign };
        let referenced = referenced_segments(sb, &candidates);
        unchained.add_missing(disk, &referenced, &candidates);
        for (id, candidate) in candidates {
            unchained.sort(disk, candidate, referenced.get(&id))?;
        }
        Ok(unchained)
    }

    /// Reports the segments that other files refer to and that do not exist.
    fn add_missing(
        &mut self,
        disk: &Arc<dyn Disk>,
        referenced: &BTreeMap<SegmentId, ReferencedSegment>,
        candidates: &BTreeMap<SegmentId, Candidate>,
    ) {
        for (id, ReferencedSegment { by, at, ended }) in referenced {
            if candidates.contains_key(id) {
                continue;
            }
            let lsn = ended.map_or(Lsn::ZERO, |p| p.end);
            let missing = Corruption::missing_segment(*id, disk.path_of(by), *at, lsn);
            self.damage.push(missing.witnessed(ended.map(witness)));
        }
    }

    fn sort(
        &mut self,
        disk: &Arc<dyn Disk>,
        candidate: Candidate,
        referenced: Option<&ReferencedSegment>,
    ) -> Result<()> {
        let path = disk.path_of(&candidate.name);
        let first_lsn = candidate.first_lsn;
        let ended = referenced.and_then(|p| p.ended);
        let header = candidate.header.ok();
        let mut damaged = |offset, reason| {
            let end = ended.map_or(first_lsn, |p| p.end.max(first_lsn));
            let damage = Corruption::new(&path, offset, first_lsn..end, reason);
            self.damage.push(damage.witnessed(ended.map(witness)));
        };
        let Ok(generation) = candidate.generation else {
            // A file that nothing refers to and that has no valid page was being preallocated, or
            // is foreign.
            if header.is_some() || ended.is_some() {
                damaged(0, CorruptionReason::GenerationPage);
            } else if referenced.is_none() && !candidate.ours {
                self.foreign.push(candidate.name);
            }
            return Ok(());
        };
        if header.is_none() {
            if ended.is_none() {
                return Ok(());
            }
            damaged(PAGE as u64, CorruptionReason::SegmentHeader);
        }
        let segment =
            Arc::new(Segment::without_mapping(generation, candidate.file, candidate.name, path.clone())?);
        let end = match ended.filter(|p| (first_lsn..=segment.limit()).contains(&p.end)) {
            Some(p) => p.end,
            None => last_block_end(&segment)?,
        };
        self.segments.push(UnchainedSegment { segment, header, ended, end });
        Ok(())
    }
}

impl UnchainedSegment {
    /// The digest of the block before this segment's first block, if known.
    pub(crate) fn previous(&self) -> Option<u32> {
        self.header.map(|h| h.previous_digest())
    }
}

pub(crate) fn witness(ended: Predecessor) -> Witness {
    Witness { source: WitnessSource::Successor, durable: ended.end }
}

/// Evidence that a segment must exist. The file that refers to the segment may itself be corrupt,
/// so this holds its name instead of an open segment.
struct ReferencedSegment {
    /// The file that refers to the segment, and the offset of the reference.
    by: String,
    at: u64,
    /// Where the segment ends according to its successor, if it has one.
    ended: Option<Predecessor>,
}

/// The segments that must exist. Of two files with the same predecessor, the one with the higher id
/// replaced the other.
fn referenced_segments(
    sb: &Superblock,
    candidates: &BTreeMap<SegmentId, Candidate>,
) -> BTreeMap<SegmentId, ReferencedSegment> {
    let mut referenced = BTreeMap::new();
    let by = superblock::FILE_NAME.to_owned();
    referenced.extend(sb.newest.map(|id| (id, ReferencedSegment { by, at: 0, ended: None })));
    for candidate in candidates.values() {
        let named = candidate.header.as_ref().ok().and_then(|h| h.predecessor);
        if let Some(p) = named.filter(|p| p.id >= sb.oldest) {
            referenced.insert(
                p.id,
                ReferencedSegment { by: candidate.name.clone(), at: PAGE as u64, ended: Some(p) },
            );
        }
    }
    referenced
}
