//! Lists and classifies the files in a log's directory. Every search for segments starts here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::file_classification::{First, is_foreign, is_log_name, is_temporary, open_named};
use super::history::History;
use super::restore_failover_block::overlay;
use crate::error::{Corruption, CorruptionReason, Error, LogUuid, Result};
use crate::format::segment::{
    Generation, Predecessor, SegmentHeader, parse_file_name, quarantined_by, shrink_count,
};
use crate::format::superblock::Superblock;
use crate::format::{Invalid, NEWEST_VERSION, failover_block, legacy};
use crate::io::file_cache::{CachedFile, FileCache};
use crate::io::{Access, Disk, names};
use crate::lsn::{Lsn, SegmentId};
use crate::wal::segment::{CHECKPOINTED, segments_from};

/// A file that is named like a segment which has not been released.
pub(super) struct Candidate {
    pub(super) name: String,
    pub(super) file: Arc<CachedFile>,
    pub(super) first_lsn: Lsn,
    pub(super) generation: std::result::Result<Generation, Invalid>,
    pub(super) header: std::result::Result<SegmentHeader, Invalid>,
    /// Whether the file begins like a segment. If not, it is foreign, unless the log refers to its
    /// id, in which case it is that segment, corrupted.
    pub(super) ours: bool,
}

/// The files of a log's directory, classified by their names and header pages.
pub(super) struct Listing {
    /// Bounds the number of candidates that are open.
    pub(super) files: Arc<FileCache>,
    /// One file per segment id.
    pub(super) candidates: BTreeMap<SegmentId, Candidate>,
    /// Files of the log that claim another segment's id or LSNs.
    pub(super) contradictions: Vec<(String, Corruption)>,
    /// Files of released segments, which can be reused.
    pub(super) recyclable: Vec<String>,
    /// Files that a shrunk file of the same segment has replaced.
    pub(super) superseded: Vec<String>,
    /// The file names of the segments that have a quarantine marker, released or not.
    pub(super) quarantined: BTreeMap<SegmentId, String>,
    /// Unfinished files of an interrupted open.
    pub(super) temporaries: Vec<String>,
    /// Files that do not belong to the log, whatever their names.
    pub(super) foreign: Vec<String>,
    /// The highest segment id that may be in use.
    pub(super) highest_id: SegmentId,
    pub(super) history: History,
    /// Whether the directory has the mark of a log with a checkpoint.
    pub(super) is_checkpointed: bool,
}

/// The classification of a file that is named like a retained segment.
enum Named {
    Candidate(Candidate),
    Contradiction(Corruption),
    Foreign,
}

impl Listing {
    /// Reads the header pages of each file. Changes nothing.
    pub(super) fn read(disk: &Arc<dyn Disk>, sb: &Superblock, access: Access) -> Result<Self> {
        let mut block_copies = Vec::new();
        // Sorted names list the segments in id order.
        let names = names(&**disk)?;
        let marked = names.iter().filter_map(|name| quarantined_by(name));
        let shrunk = names.iter().filter(|name| shrink_count(name) > 0);
        let shrunk: BTreeSet<SegmentId> = shrunk.filter_map(|name| Some(parse_file_name(name)?.0)).collect();
        let mut listing = Listing {
            files: FileCache::new(disk, access),
            candidates: BTreeMap::new(),
            contradictions: Vec::new(),
            recyclable: Vec::new(),
            superseded: Vec::new(),
            quarantined: marked.map(|(id, name)| (id, name.to_owned())).collect(),
            temporaries: Vec::new(),
            foreign: Vec::new(),
            highest_id: SegmentId::default(),
            history: History::of(&names),
            is_checkpointed: names.iter().any(|name| name == CHECKPOINTED),
        };
        for name in names {
            let Some((id, first_lsn)) = parse_file_name(&name) else {
                match is_temporary(&name) {
                    true => listing.temporaries.push(name),
                    false if failover_block::segment_of(&name).is_some() => block_copies.push(name),
                    false if is_log_name(&name) => {}
                    false => listing.foreign.push(name),
                }
                continue;
            };
            listing.highest_id = listing.highest_id.max(id);
            if id < sb.oldest {
                if listing.quarantined.get(&id) != Some(&name) {
                    listing.add_released(disk, sb, name);
                }
                continue;
            }
            match open(disk, sb, (id, first_lsn), &name, access, &shrunk)? {
                Named::Candidate(candidate) => listing.add(disk, id, candidate),
                Named::Contradiction(damage) => listing.contradictions.push((name, damage)),
                Named::Foreign => listing.foreign.push(name),
            }
        }
        listing.link_shrunk_segments();
        if access == Access::Read {
            block_copies.iter().try_for_each(|name| overlay(disk, name, &mut listing.candidates))?;
        }
        Ok(listing)
    }

    /// Makes each header that follows a shrunk segment name the end of that segment's present file.
    fn link_shrunk_segments(&mut self) {
        let end_of =
            |(id, candidate): (&SegmentId, &Candidate)| Some((*id, candidate.generation.ok()?.shrunk?.end));
        let ends: BTreeMap<SegmentId, Lsn> = self.candidates.iter().filter_map(end_of).collect();
        let headers = self.candidates.values_mut().filter_map(|candidate| candidate.header.as_mut().ok());
        for predecessor in headers.filter_map(|header| header.predecessor.as_mut()) {
            predecessor.end = ends.get(&predecessor.id).copied().unwrap_or(predecessor.end);
        }
    }

    fn add_released(&mut self, disk: &Arc<dyn Disk>, sb: &Superblock, name: String) {
        match is_foreign(disk, &name, sb.uuid) {
            Ok(false) => self.recyclable.push(name),
            // A concurrent writer has removed the file.
            Err(e) if e.io_kind() == Some(std::io::ErrorKind::NotFound) => {}
            // An unreadable file may belong to someone else, so leave it alone.
            Ok(true) | Err(_) => self.foreign.push(name),
        }
    }

    /// Adds a candidate. If two files have the same id, one of them may be foreign, or may have
    /// replaced the other.
    fn add(&mut self, disk: &Arc<dyn Disk>, id: SegmentId, candidate: Candidate) {
        self.files.adopt(&candidate.file, &candidate.name);
        let Some(other) = self.candidates.remove(&id) else {
            self.candidates.insert(id, candidate);
            return;
        };
        let rank = |c: &Candidate| (c.ours, c.generation.is_ok(), shrink_count(&c.name));
        let (kept, second) =
            if rank(&other) >= rank(&candidate) { (other, candidate) } else { (candidate, other) };
        // Two names of one segment differ only in how often it was shrunk. Either file can stand
        // for it, because the older one is renamed before it is overwritten.
        let is_same_segment = kept.first_lsn == second.first_lsn;
        self.candidates.insert(id, kept);
        if second.ours && is_same_segment {
            self.superseded.push(second.name);
        } else if second.ours {
            let damage = overlap(disk, &second.name, second.first_lsn);
            self.contradictions.push((second.name, damage));
        } else {
            self.foreign.push(second.name);
        }
    }
}

/// The UUID in the segments' generation pages, which must all agree.
pub(crate) fn identity(disk: &Arc<dyn Disk>) -> Result<Option<LogUuid>> {
    let mut found: Option<LogUuid> = None;
    for name in segments_from(SegmentId::default(), disk)? {
        let Some((_, first)) = open_named(disk, &name, Access::Read)? else { continue };
        let Ok(generation) = Generation::decode(&first.generation) else { continue };
        match found {
            Some(known) if known != generation.uuid => {
                let path = disk.path_of(&name);
                return Err(Error::Foreign { path, expected: known, found: generation.uuid });
            }
            _ => found = Some(generation.uuid),
        }
    }
    Ok(found)
}

/// The corruption error for a file that claims another segment's LSNs.
pub(super) fn overlap(disk: &Arc<dyn Disk>, name: &str, lsn: Lsn) -> Corruption {
    Corruption::new(disk.path_of(name), 0, lsn..lsn, CorruptionReason::SegmentChain)
}

/// The predecessors of the segments newer than `newest`; `None` for a segment that begins the log.
pub(crate) fn predecessors_since(
    disk: &Arc<dyn Disk>,
    uuid: LogUuid,
    newest: SegmentId,
) -> Result<Vec<Option<Predecessor>>> {
    let mut predecessors = Vec::new();
    for name in segments_from(newest.next(), disk)? {
        let first = match open_named(disk, &name, Access::Read) {
            Ok(Some((_, first))) => first,
            Ok(None) => continue,
            // It was released meanwhile.
            Err(e) if e.io_kind() == Some(std::io::ErrorKind::NotFound) => continue,
            Err(e) => return Err(e),
        };
        // A recycled file keeps an earlier segment's header until its first block is written.
        let header = SegmentHeader::decode(&first.header, uuid).ok();
        let header = header.filter(|h| parse_file_name(&name) == Some((h.id, h.first_lsn)));
        predecessors.extend(header.map(|h| h.predecessor));
    }
    Ok(predecessors)
}

fn open(
    disk: &Arc<dyn Disk>,
    sb: &Superblock,
    named: (SegmentId, Lsn),
    name: &str,
    access: Access,
    shrunk: &BTreeSet<SegmentId>,
) -> Result<Named> {
    let Some((file, first)) = open_named(disk, name, access)? else { return Ok(Named::Foreign) };
    let generation = generation(disk, sb, &first, name)?;
    let header = SegmentHeader::decode(&first.header, sb.uuid);
    // A file is renamed for recycling only after its segment was released or shrunk. So if the
    // header describes any other segment, the file must have that segment's name.
    if let Ok(h) = header
        && (h.id, h.first_lsn) != named
        && h.id >= sb.oldest
        && !shrunk.contains(&h.id)
    {
        return Ok(Named::Contradiction(overlap(disk, name, h.first_lsn)));
    }
    // A recycled file still carries its earlier generation until the page of the new one is
    // written: until then the name disagrees.
    let generation =
        generation.and_then(|l| if (l.id, l.first_lsn) == named { Ok(l) } else { Err(Invalid::Field) });
    let header = header.and_then(|h| {
        // An invalid generation page cannot contradict the header; it is reported later.
        let salt_fits = generation.as_ref().ok().is_none_or(|l| l.salt == h.salt);
        if (h.id, h.first_lsn) == named && salt_fits { Ok(h) } else { Err(Invalid::Field) }
    });
    let name = name.to_owned();
    let first_lsn = named.1;
    let ours = first.is_ours();
    let file = CachedFile::new(file);
    Ok(Named::Candidate(Candidate { name, file, first_lsn, generation, header, ours }))
}

/// Decodes the file's generation page. Fails if it has an unsupported version or belongs to another
/// log.
fn generation(
    disk: &Arc<dyn Disk>,
    sb: &Superblock,
    first: &First,
    name: &str,
) -> Result<std::result::Result<Generation, Invalid>> {
    let path = || disk.path_of(name);
    match Generation::decode(&first.generation) {
        Err(Invalid::Version(found)) => {
            Err(Error::UnsupportedVersion { path: path(), found, supported: NEWEST_VERSION })
        }
        Err(_) if legacy::generation(&first.generation).is_some() => {
            Err(Error::NeedsUpgrade { dir: disk.path().to_owned() })
        }
        Ok(found) if found.uuid != sb.uuid => {
            Err(Error::Foreign { path: path(), expected: sb.uuid, found: found.uuid })
        }
        decoded => Ok(decoded),
    }
}
