//! Reads the segments of a log whose chain of predecessor links is broken, each file on its own.
//!
//! [`Catalog`](super::Catalog) fails at the first inconsistency. To find *all* corruption, or to
//! read whatever is readable, this module trusts each file separately: its first page gives its
//! position in the log, and any segment that records it as its predecessor gives its end. Every
//! repair takes its segments from here.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::intact_segments::IntactSegments;
use super::listing::{Candidate, Listing};
use super::segment_catalog::check_ready;
use crate::error::{Corruption, CorruptionReason, Error, Result, Witness, WitnessSource};
use crate::format::PAGE;
use crate::format::segment::{Predecessor, SegmentHeader, parse_file_name};
use crate::format::superblock::{self, Checkpoint, Superblock};
use crate::io::{Access, Disk};
use crate::lsn::{Lsn, SegmentId};
use crate::wal::segment::{Landmark, Segment, last_block_end, search_from};

/// A segment with a valid generation page (the first page of its file).
#[derive(Clone, Debug)]
pub(crate) struct UnchainedSegment {
    pub(crate) segment: Arc<Segment>,
    /// `None` if its header page is corrupt.
    pub(crate) header: Option<SegmentHeader>,
    /// Where a later segment says that this one ended.
    pub(crate) ended: Option<Predecessor>,
    /// The LSN after its last readable block.
    pub(crate) end: Lsn,
}

/// A file of the log that has no place in the chain.
#[derive(Debug)]
pub(crate) struct LooseFile {
    pub(crate) name: String,
    /// `None` if its generation page is invalid, which makes the whole file unreadable.
    pub(crate) segment: Option<Arc<Segment>>,
    pub(super) has_header: bool,
}

impl LooseFile {
    pub(super) fn id(&self) -> Option<SegmentId> {
        parse_file_name(&self.name).map(|(id, _)| id)
    }

    /// Whether the file has a header, a block or a footer. Otherwise it was only preallocated.
    pub(super) fn was_written(&self) -> Result<bool> {
        Ok(self.has_header || self.proven()?.is_some())
    }

    /// The highest LSN that a block or a footer in the file proves durable; `None` if it has none.
    pub(super) fn proven(&self) -> Result<Option<Lsn>> {
        let Some(segment) = &self.segment else { return Ok(None) };
        let mut proven = None;
        search_from(&*segment.file, &segment.generation, segment.first_lsn(), |landmark| {
            let durable = match landmark {
                Landmark::Block(header) => header.durable,
                Landmark::Footer(end) => end,
            };
            proven = proven.max(Some(durable));
        })
        .map_err(Error::at("read", &segment.path))?;
        Ok(proven)
    }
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
    pub(super) loose: Vec<LooseFile>,
    /// Files that a shrunk file has replaced.
    pub(super) superseded: Vec<String>,
    /// Whether a preallocated file is lost, which may have held records.
    pub(super) lacks_ready_file: bool,
    /// The highest segment id that may be in use.
    pub(super) highest_id: SegmentId,
    /// No record of the log is known to have had this LSN or a higher one.
    pub(super) lsn_limit: Lsn,
}

impl Unchained {
    /// Examines the files. Changes nothing.
    pub(crate) fn read(disk: &Arc<dyn Disk>, sb: &Superblock, intact: &IntactSegments) -> Result<Unchained> {
        let Listing { candidates, contradictions, foreign, superseded, highest_id, .. } =
            Listing::read(disk, sb, Access::Read)?;
        let recorded = sb.newest.max(sb.ready.map(|(id, _)| id)).unwrap_or_default();
        let limits = candidates.values().map(|file| match file.generation {
            Ok(generation) => generation.first_lsn.plus(generation.capacity),
            Err(_) => file.first_lsn,
        });
        let mut unchained = Unchained {
            segments: Vec::new(),
            damage: Vec::new(),
            foreign,
            loose: Vec::new(),
            superseded,
            lacks_ready_file: check_ready(disk, sb, &candidates).is_err(),
            highest_id: highest_id.max(recorded).max(sb.oldest),
            lsn_limit: limits.chain(sb.ready.map(|(_, lsn)| lsn)).fold(sb.durable, Lsn::max),
        };
        for (name, damage) in contradictions {
            unchained.damage.push(damage);
            unchained.loose.push(LooseFile { name, segment: None, has_header: false });
        }
        let referenced = referenced_segments(sb, &candidates);
        unchained.add_missing(disk, &referenced, &candidates);
        for (id, candidate) in candidates {
            unchained.sort(disk, candidate, referenced.get(&id), sb, intact)?;
        }
        Ok(unchained)
    }

    /// The segments that no later one has replaced. Recovery and repair rewrite a segment into a
    /// file with a higher id and the same predecessor, and then remove the files in between. Only
    /// an interrupted truncation leaves later segments there, and its new file is the newest.
    pub(super) fn chain(&self) -> Vec<&UnchainedSegment> {
        let mut chain: Vec<&UnchainedSegment> = Vec::new();
        for (number, one) in (1..).zip(&self.segments) {
            let is_newest = number == self.segments.len() && one.header.is_some();
            let named = one.predecessor().map(|predecessor| predecessor.id);
            let is_truncated = |earlier: &UnchainedSegment| is_newest && Some(earlier.segment.id()) > named;
            while chain.pop_if(|earlier| one.is_rewrite_of(earlier) || is_truncated(earlier)).is_some() {}
            chain.push(one);
        }
        chain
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
        sb: &Superblock,
        intact: &IntactSegments,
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
            if candidate.ours {
                let name = candidate.name.clone();
                self.loose.push(LooseFile { name, segment: None, has_header: header.is_some() });
            }
            // A file that nothing refers to and that has no valid page was being preallocated, or
            // is foreign.
            if header.is_some() || ended.is_some() {
                damaged(0, CorruptionReason::GenerationPage);
            } else if referenced.is_none() && !candidate.ours {
                self.foreign.push(candidate.name);
            }
            return Ok(());
        };
        let name = candidate.name;
        let segment =
            Arc::new(Segment::without_mapping(generation, candidate.file, name.clone(), path.clone())?);
        if header.is_none() {
            if ended.is_none() {
                self.loose.push(LooseFile { name, segment: Some(segment), has_header: false });
                return Ok(());
            }
            damaged(PAGE as u64, CorruptionReason::SegmentHeader);
        }
        let end = match ended.filter(|p| (first_lsn..=segment.limit()).contains(&p.end)) {
            Some(p) => p.end,
            None => match header.and_then(|it| intact.newest(&segment, it.previous_digest(), sb.durable)) {
                Some(scan) => scan.end,
                None => last_block_end(&segment)?,
            },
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

    pub(crate) fn predecessor(&self) -> Option<Predecessor> {
        self.header?.predecessor
    }

    pub(super) fn is_rewrite_of(&self, earlier: &UnchainedSegment) -> bool {
        self.header.is_some() && earlier.header.is_some() && self.predecessor() == earlier.predecessor()
    }

    /// The checkpoint for a log that begins with this segment. `None` unless `checkpoint` covers
    /// exactly the earlier segments.
    pub(crate) fn checkpoint_at_start(&self, checkpoint: Option<Checkpoint>) -> Option<Checkpoint> {
        let Checkpoint::At { lsn, next } = checkpoint? else { return None };
        let first = self.segment.first_lsn();
        // The LSNs between two segments are unused.
        let is_exact = (self.predecessor()?.end..=first).contains(&next);
        if is_exact { Some(Checkpoint::At { lsn, next: first }) } else { None }
    }

    /// Whether records are missing directly before this segment. `earlier` is the one before it in
    /// the chain, and `oldest` the one that the log begins with.
    pub(super) fn follows_gap(&self, earlier: Option<&UnchainedSegment>, oldest: SegmentId) -> bool {
        match (self.predecessor(), earlier) {
            _ if self.header.is_none() => self.segment.id() != oldest,
            (None, earlier) => earlier.is_some(),
            (Some(named), None) => named.id >= oldest,
            (Some(named), Some(earlier)) => named.id != earlier.segment.id() || named.end != earlier.end,
        }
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
