//! The listing: the files in a log's directory, by what the log may do with them. Whatever looks for segments begins
//! here.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::ownership::{First, is_foreign, is_given, is_temporary, open_named};
use crate::error::{Corruption, CorruptionReason, Error, LogUuid, Result};
use crate::format::segment::{Generation, Predecessor, SegmentHeader, parse_file_name};
use crate::format::superblock::Superblock;
use crate::format::{Invalid, VERSION, legacy};
use crate::io::{Access, Disk, File, names};
use crate::lsn::{Lsn, SegmentId};
use crate::wal::segment::segments_from;

/// A file with the name of a kept segment.
pub(super) struct Candidate {
    pub(super) name: String,
    pub(super) file: Arc<dyn File>,
    pub(super) first_lsn: Lsn,
    pub(super) generation: std::result::Result<Generation, Invalid>,
    pub(super) header: std::result::Result<SegmentHeader, Invalid>,
    /// Whether it begins like a segment file at all. If not, it is foreign, unless the log names its number: then it is
    /// that segment, damaged.
    pub(super) ours: bool,
}

/// See the module's documentation.
#[derive(Default)]
pub(super) struct Listing {
    /// One file for each number.
    pub(super) candidates: BTreeMap<SegmentId, Candidate>,
    /// Files of the log that claim the number or the addresses of another one.
    pub(super) contradictions: Vec<(String, Corruption)>,
    /// Files of released segments, which can be reused.
    pub(super) junk: Vec<String>,
    /// Unfinished files of an interrupted open.
    pub(super) temporaries: Vec<String>,
    /// Files that do not belong to the log, whatever their names.
    pub(super) foreign: Vec<String>,
    /// All numbers up to this one may be taken.
    pub(super) highest_id: SegmentId,
}

/// What a file with the name of a kept segment turns out to be.
enum Named {
    Candidate(Candidate),
    Contradiction(Corruption),
    Foreign,
}

impl Listing {
    /// Looks at the first pages of each file. Changes nothing.
    pub(super) fn read(disk: &Arc<dyn Disk>, sb: &Superblock, access: Access) -> Result<Self> {
        let mut listing = Listing::default();
        // Segments come in the order of their numbers.
        for name in names(&**disk)? {
            let Some((id, first_lsn)) = parse_file_name(&name) else {
                match is_temporary(&name) {
                    true => listing.temporaries.push(name),
                    false if is_given(&name) => {}
                    false => listing.foreign.push(name),
                }
                continue;
            };
            listing.highest_id = listing.highest_id.max(id);
            if id < sb.oldest {
                listing.add_released(disk, sb, name);
                continue;
            }
            match open(disk, sb, (id, first_lsn), &name, access)? {
                Named::Candidate(candidate) => listing.add(disk, id, candidate),
                Named::Contradiction(damage) => listing.contradictions.push((name, damage)),
                Named::Foreign => listing.foreign.push(name),
            }
        }
        Ok(listing)
    }

    fn add_released(&mut self, disk: &Arc<dyn Disk>, sb: &Superblock, name: String) {
        match is_foreign(disk, &name, sb.uuid) {
            Ok(false) => self.junk.push(name),
            // The writer beside which we look has removed it.
            Err(e) if e.io_kind() == Some(std::io::ErrorKind::NotFound) => {}
            // What cannot be read may be anybody's.
            Ok(true) | Err(_) => self.foreign.push(name),
        }
    }

    /// Of two files with the same number, one may be foreign.
    fn add(&mut self, disk: &Arc<dyn Disk>, id: SegmentId, candidate: Candidate) {
        let Some(other) = self.candidates.remove(&id) else {
            self.candidates.insert(id, candidate);
            return;
        };
        let rank = |c: &Candidate| (c.ours, c.generation.is_ok());
        let (kept, second) =
            if rank(&other) >= rank(&candidate) { (other, candidate) } else { (candidate, other) };
        self.candidates.insert(id, kept);
        if second.ours {
            let damage = overlap(disk, &second.name, second.first_lsn);
            self.contradictions.push((second.name, damage));
        } else {
            self.foreign.push(second.name);
        }
    }
}

/// The one log that the segments say they belong to.
pub(super) fn identity(disk: &Arc<dyn Disk>) -> Result<Option<LogUuid>> {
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

/// A file claims addresses that another one has.
pub(super) fn overlap(disk: &Arc<dyn Disk>, name: &str, lsn: Lsn) -> Corruption {
    Corruption::new(disk.path_of(name), 0, lsn..lsn, CorruptionReason::SegmentChain)
}

/// The predecessors of the segments that came after `newest`; `None` for one with which the log begins.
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
        // A file that is used again has the header of an earlier segment until its first block is written.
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
) -> Result<Named> {
    let Some((file, first)) = open_named(disk, name, access)? else { return Ok(Named::Foreign) };
    let generation = generation(disk, sb, &first, name)?;
    let header = SegmentHeader::decode(&first.header, sb.uuid);
    // A file is recycled only when its segment is below the oldest kept one, so a kept segment has its own name.
    if let Ok(h) = header
        && (h.id, h.first_lsn) != named
        && h.id >= sb.oldest
    {
        return Ok(Named::Contradiction(overlap(disk, name, h.first_lsn)));
    }
    // A recycled file still carries its earlier generation until the page of the new one is written: until then the
    // name disagrees.
    let generation =
        generation.and_then(|l| if (l.id, l.first_lsn) == named { Ok(l) } else { Err(Invalid::Field) });
    let header = header.and_then(|h| {
        // A generation page that does not verify contradicts nothing; that it does not verify is found later.
        let salt_fits = generation.as_ref().ok().is_none_or(|l| l.salt == h.salt);
        if (h.id, h.first_lsn) == named && salt_fits { Ok(h) } else { Err(Invalid::Field) }
    });
    let (name, first_lsn, ours) = (name.to_owned(), named.1, first.is_ours());
    Ok(Named::Candidate(Candidate { name, file, first_lsn, generation, header, ours }))
}

/// The file's generation page, unless it is one of another version or of another log.
fn generation(
    disk: &Arc<dyn Disk>,
    sb: &Superblock,
    first: &First,
    name: &str,
) -> Result<std::result::Result<Generation, Invalid>> {
    let path = || disk.path_of(name);
    match Generation::decode(&first.generation) {
        Err(Invalid::Version(found)) => {
            Err(Error::UnsupportedVersion { path: path(), found, supported: VERSION })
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
