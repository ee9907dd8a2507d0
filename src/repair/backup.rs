//! [`Backup`]: a source with this log's identity, and how far it is a copy of this log.
//!
//! A copy that was opened and written to has the same identity, file names and LSNs as this log,
//! and its blocks pass every checksum. The chain of digests covers only the headers of blocks. So
//! the two logs are compared block by block:
//!
//! ```text
//!  this log   | a | b | c |###|###| f |
//!  the source | a | b | c | d | E | F |
//!             \_ a copy _/\ unknown /\_ differs
//! ```
//!
//! The fork may be anywhere after the last equal block, so the source supplies nothing after it.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::error::{Error, Result};
use crate::format::block::{BlockHeader, BlockKind};
use crate::format::superblock::Superblock;
use crate::io::{Disk, File as _};
use crate::lsn::{Lsn, SegmentId};
use crate::wal::recovery::{IntactSegments, Unchained, UnchainedSegment};
use crate::wal::segment::{GoodBlocks, Segment, Window, check_block, examine_block};

pub(super) struct Backup {
    disk: Arc<dyn Disk>,
    common_end: Option<Lsn>,
}

type Segments = BTreeMap<SegmentId, UnchainedSegment>;

impl Backup {
    /// Compares the source in `disk` with the log in `log`.
    pub(super) fn of(disk: &Arc<dyn Disk>, log: &Arc<dyn Disk>, superblock: &Superblock) -> Result<Backup> {
        let ours = segments(log, superblock)?;
        let theirs = segments(disk, superblock)?;
        let mut equal_end = Lsn::ZERO;
        for (id, our) in &ours {
            let differs = match theirs.get(id) {
                // A shrunk file has other blocks than its original.
                Some(their) if is_shrunk(our) || is_shrunk(their) => false,
                Some(their) => differs(our, their, &mut equal_end)?,
                None => theirs.iter().any(|(id, their)| !ours.contains_key(id) && competes(our, their)),
            };
            if differs {
                return Ok(Backup { disk: Arc::clone(disk), common_end: Some(equal_end) });
            }
        }
        Ok(Backup { disk: Arc::clone(disk), common_end: None })
    }

    pub(super) fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// If the source has diverged, the LSN up to which it is known to be a copy.
    pub(super) fn common_end(&self) -> Option<Lsn> {
        self.common_end
    }

    /// Whether the source may supply bytes that end at this LSN.
    pub(super) fn is_copy_up_to(&self, end: Lsn) -> bool {
        self.common_end.is_none_or(|common_end| end <= common_end)
    }
}

fn segments(disk: &Arc<dyn Disk>, superblock: &Superblock) -> Result<Segments> {
    let all = Unchained::read(disk, superblock, &IntactSegments::default())?.segments;
    Ok(all.into_iter().map(|one| (one.segment.id(), one)).collect())
}

fn is_shrunk(one: &UnchainedSegment) -> bool {
    one.segment.generation.shrunk.is_some()
}

/// Whether two segments with different ids have blocks at the same LSN. A rewritten tail has them
/// too, but it names the other segment as its predecessor.
fn competes(our: &UnchainedSegment, their: &UnchainedSegment) -> bool {
    let first = our.segment.first_lsn().max(their.segment.first_lsn());
    first < our.end.min(their.end) && our.predecessor().is_none_or(|it| it.id != their.segment.id())
}

/// Compares two files of one segment. Advances `equal_end` over the equal blocks with records.
fn differs(our: &UnchainedSegment, their: &UnchainedSegment, equal_end: &mut Lsn) -> Result<bool> {
    let segment = &*our.segment;
    let other = &*their.segment;
    if segment.generation.salt != other.generation.salt || segment.first_lsn() != other.first_lsn() {
        return Ok(true);
    }
    let our_len = segment.file.len().map_err(Error::at("read", &segment.path))?;
    let their_len = other.file.len().map_err(Error::at("read", &other.path))?;
    let mut our_window = Window::new(&*segment.file, our_len.min(segment.offset(our.end)));
    let mut their_window = Window::new(&*other.file, their_len);
    let mut good = GoodBlocks::default();
    let mut at = segment.first_lsn();
    while at < our.end {
        let block = our_window.block(at, &segment.generation).map_err(Error::at("read", &segment.path))?;
        let Some(Ok((header, _, bytes))) = block else {
            at = good.after(at, segment, our.end)?;
            continue;
        };
        let next = header.end(segment.generation.block_align);
        match their_window.block(at, &other.generation).map_err(Error::at("read", &other.path))? {
            // The source was copied while this block still grew.
            Some(Ok((theirs, ..))) if theirs.kind == BlockKind::Partial && theirs != header => {}
            Some(Ok((theirs, ..))) if theirs != header => return Ok(true),
            Some(Ok((_, _, their_bytes))) if is_intact(other, &header, their_bytes) => {
                if contradicts(segment, &header, bytes, their_bytes) {
                    return Ok(true);
                }
                if header.records > 0 && bytes == their_bytes {
                    *equal_end = next;
                }
            }
            Some(Ok(_)) => {}
            // The source has sealed the segment where this log has written on.
            _ if their.ended.is_some_and(|ended| ended.end <= at) => return Ok(true),
            _ => {}
        }
        at = next;
    }
    Ok(false)
}

fn is_intact(segment: &Segment, header: &BlockHeader, bytes: &[u8]) -> bool {
    bytes.len() as u64 == header.padded_len(segment.generation.block_align)
        && check_block(bytes, header, &segment.identity).is_ok()
}

/// Whether any part of our block that verifies differs from their intact block.
fn contradicts(segment: &Segment, header: &BlockHeader, ours: &[u8], theirs: &[u8]) -> bool {
    if ours == theirs {
        return false;
    }
    if is_intact(segment, header, ours) {
        return true;
    }
    // A record's header has the checksum of its payload, so it identifies a corrupt record too.
    let record_headers = |bytes: &[u8]| {
        let mut found = Vec::new();
        // The headers after a corrupt one cannot be found, so they prove nothing.
        let _corruption = examine_block(bytes, header, &segment.identity, |_, record, _| {
            found.push(*record);
            true
        });
        found
    };
    record_headers(ours).iter().zip(record_headers(theirs)).any(|(ours, theirs)| *ours != theirs)
}
