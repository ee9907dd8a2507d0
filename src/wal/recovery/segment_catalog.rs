//! The catalog: determines which files are segments of the log, and their order.
//!
//! A file is part of the log if its header page is valid. Each header records its predecessor, and
//! this chain is followed from the newest segment back to the oldest segment in the superblock.
//! Every file that the chain or the superblock refers to must exist, and no other file may claim to
//! be part of the log.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use crate::error::{Corruption, CorruptionReason, Error, Result, Witness, WitnessSource};
use crate::format::segment::{Generation, Predecessor, SegmentHeader};
use crate::format::superblock::{self, Superblock};
use crate::format::{DATA_START, PAGE, is_zero};
use crate::io::file_cache::FileCache;
use crate::io::{Access, Disk, File as _};
use crate::lsn::{Lsn, SegmentId};
use crate::wal::segment::{Landmark, Segment, Window, search_from};

use super::history::History;
use super::listing::{Candidate, Listing, overlap};
use super::tail_verdict::{Facts, Found, Proof, decide};

/// A segment of the log, with its header.
#[derive(Debug)]
pub(crate) struct ChainSegment {
    pub(crate) segment: Arc<Segment>,
    pub(crate) header: SegmentHeader,
}

/// A file without a valid header that nevertheless holds blocks of its own generation.
#[derive(Debug)]
pub(crate) struct Stray {
    pub(crate) segment: Arc<Segment>,
    /// The LSN range of its first valid block.
    pub(crate) block: Range<Lsn>,
    /// The durability evidence in its blocks.
    pub(crate) witness: Witness,
}

/// The files of a log, classified.
#[derive(Debug)]
pub(crate) struct Catalog {
    /// Bounds the number of open segment files.
    pub(super) files: Arc<FileCache>,
    /// The segments of the log, oldest first.
    pub(crate) members: Vec<ChainSegment>,
    /// Files after the newest segment in which something was written.
    pub(crate) strays: Vec<Stray>,
    /// Files that do not belong to the log and can be reused.
    pub(crate) recyclable: Vec<String>,
    /// Former segments that were replaced. They may be removed but not renamed, because their
    /// header would still claim the old position under the new name.
    pub(crate) replaced: Vec<String>,
    /// The file names of the segments that have a quarantine marker, released or not.
    pub(crate) quarantined: BTreeMap<SegmentId, String>,
    /// Unfinished files of an interrupted open.
    pub(crate) temporaries: Vec<String>,
    /// Files that do not belong to the log, whatever their names.
    pub(crate) foreign: Vec<String>,
    /// The highest segment id that may be in use.
    pub(crate) highest_id: SegmentId,
    pub(super) history: History,
    /// Whether the directory has the mark of a log with a checkpoint.
    pub(super) is_checkpointed: bool,
    /// The directory, for messages.
    pub(super) dir: PathBuf,
}

/// A segment that must exist, and the evidence for it.
struct Reference {
    id: SegmentId,
    /// The file that refers to the segment, and the offset of the reference.
    by: PathBuf,
    at: u64,
    witness: Witness,
}

impl Reference {
    fn of_superblock(disk: &Arc<dyn Disk>, sb: &Superblock, id: SegmentId) -> Self {
        let witness = Witness { source: WitnessSource::Superblock, durable: sb.durable };
        Reference { id, by: disk.path_of(superblock::FILE_NAME), at: 0, witness }
    }

    /// The predecessor that a segment's header refers to.
    fn of_successor(member: &ChainSegment) -> Option<Self> {
        let p = member.header.predecessor?;
        let witness = Witness { source: WitnessSource::Successor, durable: p.end };
        Some(Reference { id: p.id, by: member.segment.path.clone(), at: PAGE as u64, witness })
    }

    /// Fails with the corruption error for the referenced segment, which is missing.
    fn broken(self) -> Result<()> {
        let Reference { id, by, at, witness } = self;
        decide(Facts::of_files(Found::Missing))
            .refuse(|| Corruption::missing_segment(id, by, at, witness.durable).witnessed(Some(witness)))
    }
}

impl Catalog {
    /// Classifies the files of the directory. Changes nothing, and maps nothing.
    pub(crate) fn read(disk: &Arc<dyn Disk>, sb: &Superblock, access: Access) -> Result<Self> {
        let listing = Listing::read(disk, sb, access)?;
        for (_, damage) in listing.contradictions {
            refuse_overlap(damage)?;
        }
        let Listing {
            files,
            mut candidates,
            recyclable,
            superseded,
            quarantined,
            temporaries,
            foreign,
            highest_id,
            history,
            is_checkpointed,
            ..
        } = listing;
        let mut catalog = Catalog {
            files,
            members: Vec::new(),
            strays: Vec::new(),
            recyclable,
            replaced: superseded,
            quarantined,
            temporaries,
            foreign,
            history,
            is_checkpointed,
            highest_id,
            dir: disk.path().to_owned(),
        };
        check_ready(disk, sb, &candidates)?;
        catalog.follow_chain(disk, sb, &mut candidates)?;
        catalog.sort_rest(disk, candidates)?;
        Ok(catalog)
    }

    /// The sealed segments, each with its end as recorded by its successor.
    pub(crate) fn sealed(&self) -> impl Iterator<Item = (&ChainSegment, Predecessor)> {
        let pairs = self.members.iter().zip(self.members.iter().skip(1));
        pairs.filter_map(|(member, next)| Some((member, next.header.predecessor?)))
    }

    /// Follows the chain of predecessors from the newest segment, and moves each segment on it from
    /// `candidates` to `members`.
    fn follow_chain(
        &mut self,
        disk: &Arc<dyn Disk>,
        sb: &Superblock,
        candidates: &mut BTreeMap<SegmentId, Candidate>,
    ) -> Result<()> {
        let newest = candidates.iter().rev().find(|(_, c)| c.header.is_ok()).map(|(id, _)| *id);
        let referenced = sb.newest.filter(|id| newest.is_none_or(|n| n < *id));
        let mut wanted = referenced.or(newest).map(|id| Reference::of_superblock(disk, sb, id));
        while let Some(reference) = wanted.take() {
            let Some(candidate) = candidates.remove(&reference.id) else {
                reference.broken()?;
                break;
            };
            let Some(member) = candidate.into_member(disk, reference.witness)? else { break };
            if let Some(later) = self.members.last() {
                check_neighbours(&member, later)?;
            }
            wanted = Reference::of_successor(&member).filter(|reference| reference.id >= sb.oldest);
            self.members.push(member);
        }
        // The superblock's newest segment has a durable block and is not released, so the chain
        // must include it.
        let is_member = |id: &SegmentId| self.members.iter().any(|m| m.segment.id() == *id);
        if let Some(id) = sb.newest.filter(|id| !is_member(id)) {
            Reference::of_superblock(disk, sb, id).broken()?;
        }
        self.members.reverse();
        self.sealed().for_each(|(member, end)| member.segment.set_end(end.end));
        Ok(())
    }

    /// Whether a chain member replaced this file. If none of a segment is proven durable, recovery
    /// rewrites it into a file with a higher id and the same predecessor, and removes the old file.
    /// A crash may undo that removal.
    fn supersedes(&self, id: SegmentId, candidate: &Candidate) -> bool {
        let Ok(header) = candidate.header else { return false };
        self.members.iter().any(|m| m.segment.id() > id && m.header.predecessor == header.predecessor)
    }

    /// Classifies the files outside the chain. They can be recycled unless they claim to be part of
    /// the log.
    fn sort_rest(&mut self, disk: &Arc<dyn Disk>, rest: BTreeMap<SegmentId, Candidate>) -> Result<()> {
        let newest = self.members.last().map(|m| m.segment.id());
        for (id, candidate) in rest {
            if self.supersedes(id, &candidate) {
                self.replaced.push(candidate.name);
                continue;
            }
            if candidate.header.is_ok() {
                refuse_overlap(overlap(disk, &candidate.name, candidate.first_lsn))?;
            }
            if !candidate.ours {
                self.foreign.push(candidate.name);
                continue;
            }
            let name = candidate.name.clone();
            if let (Ok(generation), true) = (candidate.generation, newest.is_none_or(|n| id > n)) {
                self.strays.extend(find_stray(disk, generation, candidate)?);
            }
            self.recyclable.push(name);
        }
        Ok(())
    }
}

/// Checks the preallocated segments. The one that the superblock records was complete before it was
/// recorded, and so was each segment preallocated before it. If such a file is missing or has lost
/// its first page, it may have held acknowledged blocks. Segments that have a header are checked by
/// the chain instead.
pub(super) fn check_ready(
    disk: &Arc<dyn Disk>,
    sb: &Superblock,
    candidates: &BTreeMap<SegmentId, Candidate>,
) -> Result<()> {
    let headed = candidates.iter().rev().find(|(_, c)| c.header.is_ok()).map(|(id, _)| *id);
    let known = headed.max(sb.newest);
    let mut wanted = sb.ready.map(|(id, _)| Reference::of_superblock(disk, sb, id));
    while let Some(reference) = wanted.take().filter(|p| Some(p.id) > known && p.id >= sb.oldest) {
        let Some(candidate) = candidates.get(&reference.id) else { return reference.broken() };
        let path = disk.path_of(&candidate.name);
        let Ok(generation) = candidate.generation else {
            let lsns = candidate.first_lsn..candidate.first_lsn;
            let damaged = Corruption::new(path, 0, lsns, CorruptionReason::GenerationPage);
            return decide(Facts::of_files(Found::Torn))
                .refuse(|| damaged.witnessed(Some(reference.witness)));
        };
        wanted = generation.before.map(|id| Reference { id, by: path, at: 0, witness: reference.witness });
    }
    Ok(())
}

impl Candidate {
    /// Opens this file as a chain member, which `witness` proves it to be.
    fn into_member(self, disk: &Arc<dyn Disk>, witness: Witness) -> Result<Option<ChainSegment>> {
        let path = disk.path_of(&self.name);
        let (generation, header) = match (self.generation, self.header) {
            (Ok(generation), Ok(header)) => (generation, header),
            (generation, _) => {
                let (offset, reason) = match generation {
                    Err(_) => (0, CorruptionReason::GenerationPage),
                    Ok(_) => (PAGE as u64, CorruptionReason::SegmentHeader),
                };
                let lsns = self.first_lsn..witness.durable.max(self.first_lsn);
                let damage = Corruption::new(&path, offset, lsns, reason).witnessed(Some(witness));
                // A segment named as a predecessor has a durable block.
                let facts = match witness.source {
                    WitnessSource::Successor => Facts::of_sealed(Found::Torn),
                    _ => Facts { proof: Some(Proof::Below), ..Facts::of_files(Found::Torn) },
                };
                decide(facts).refuse(|| damage)?;
                return Ok(None);
            }
        };
        let segment = Segment::without_mapping(generation, self.file, self.name, path)?;
        Ok(Some(ChainSegment { segment: Arc::new(segment), header }))
    }
}

/// Checks that a segment and its successor are consistent. The successor begins at the
/// predecessor's end if recovery sealed the predecessor, and otherwise at the end of the
/// predecessor's preallocated LSN range. Only recovery seals an empty segment.
pub(super) fn check_neighbours(earlier: &ChainSegment, later: &ChainSegment) -> Result<()> {
    let Some(p) = later.header.predecessor else { return Ok(()) };
    let fits = p.id < later.segment.id()
        && p.end >= earlier.segment.first_lsn()
        && p.end <= earlier.segment.limit()
        && later.segment.first_lsn() >= p.end
        && later.segment.first_lsn() <= earlier.segment.limit()
        && (p.end > earlier.segment.first_lsn() || later.segment.first_lsn() == p.end);
    if fits {
        return Ok(());
    }
    let at = later.segment.first_lsn();
    let lsns = at.min(p.end)..at.max(p.end);
    let reason = CorruptionReason::SegmentChain;
    refuse_overlap(Corruption::new(&later.segment.path, PAGE as u64, lsns, reason))
}

/// Searches a file with an invalid header page for blocks or a footer. The page was either lost in
/// the crash or corrupted since. The first block may be corrupt as well, so any valid structure
/// counts as evidence.
fn find_stray(disk: &Arc<dyn Disk>, generation: Generation, candidate: Candidate) -> Result<Option<Stray>> {
    let path = disk.path_of(&candidate.name);
    let io = |e| Error::io("read", &path, e);
    let end = candidate.file.len().map_err(io)?;
    // Blocks are written from the start. A fresh file that begins with 1 MiB of zeros was never
    // written to.
    let mut window = Window::new(&*candidate.file, end);
    if !generation.recycled && is_zero(window.get(DATA_START, 1 << 20).map_err(io)?) {
        return Ok(None);
    }
    let mut first = None;
    let mut witness = None::<Witness>;
    search_from(&*candidate.file, &generation, generation.first_lsn, |landmark| {
        let evidence = match landmark {
            Landmark::Block(h) => {
                first.get_or_insert(h.lsn..h.lsn.plus(h.padded_len(generation.block_align)));
                Witness { source: WitnessSource::Block(h.lsn), durable: h.durable }
            }
            Landmark::Footer(end) => Witness { source: WitnessSource::Footer, durable: end },
        };
        witness = Some(evidence.better(witness));
    })
    .map_err(io)?;
    let Some(witness) = witness else { return Ok(None) };
    let block = first.unwrap_or(generation.first_lsn..witness.durable);
    let segment = Arc::new(Segment::without_mapping(generation, candidate.file, candidate.name, path)?);
    Ok(Some(Stray { segment, block, witness }))
}

fn refuse_overlap(damage: Corruption) -> Result<()> {
    decide(Facts::of_files(Found::Overlap)).refuse(|| damage)
}
