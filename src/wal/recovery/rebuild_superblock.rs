//! Rebuilds a lost superblock from the segments.
//!
//! | field | source |
//! |---|---|
//! | log identity | the first page of every segment; all must agree |
//! | newest segment | the highest id with a valid header, if its first block is proven durable |
//! | oldest segment | the end of the chain of predecessors, starting from the newest |
//! | durable LSN | the strongest evidence in headers, blocks and footers |
//! | codec | encryption, if a record is encrypted; otherwise none |
//! | checkpoint | its copy in the file `checkpointed` |
//! | owner | none: the operator provides it |
//!
//! **The oldest segment** can be wrong. In a log that has released segments, the first segment's
//! predecessor is gone, and a log that lost a segment looks the same. The chain is therefore
//! followed as far as files exist. A segment that was released but not yet removed rejoins the log,
//! which resurrects released records but loses none. If older segments exist before a gap in the
//! chain, either choice would be a guess. The result then begins with the oldest file and has a
//! doubt, which only the operator, the groups in the log or its checkpoint can settle.
//!
//! If the newest segment was lost together with the superblock, this is noticed only if another
//! segment shows that it existed. This module only reads.

use std::path::PathBuf;
use std::sync::Arc;

use super::broken_chain::{Unchained, UnchainedSegment};
use super::find_corruption::proven_by;
use super::intact_segments::IntactSegments;
use super::listing::identity;
use super::segment_catalog::Catalog;
use crate::error::{Error, RepairProblem, Result};
use crate::format::encrypted;
use crate::format::superblock::{Checkpoint, Superblock};
use crate::io::{Access, Disk};
use crate::lsn::{Lsn, SegmentId};
use crate::wal::codec::Decoder;
use crate::wal::segment::{SegmentReader, copied_checkpoint};

/// A superblock reconstructed from the segments.
#[derive(Clone, Debug)]
pub(crate) struct Rebuilt {
    pub(crate) superblock: Superblock,
    /// The segment before the oldest one: either released or lost.
    pub(crate) before: Option<SegmentId>,
    /// The first segment after the last gap, if readable segments precede that gap.
    pub(crate) after_gap: Option<SegmentId>,
    doubt: Option<Doubt>,
}

/// The reason why the segments do not determine the superblock, and the file that shows it.
#[derive(Clone, Debug)]
struct Doubt {
    path: PathBuf,
    problem: RepairProblem,
}

impl Rebuilt {
    /// Fails with [`Error::Repair`] if the chain of segments is broken.
    pub(crate) fn without_doubt(self) -> Result<Rebuilt> {
        match self.doubt {
            Some(Doubt { path, problem }) => Err(Error::Repair { path, problem }),
            None => Ok(self),
        }
    }
}

/// Reconstructs a lost superblock from the segments. Writes nothing. The module's documentation
/// lists the source of each field.
///
/// # Errors
/// [`Error::Repair`] when no segment is readable.
pub(crate) fn rebuild(
    disk: &Arc<dyn Disk>,
    oldest: Option<SegmentId>,
    owner: Option<u64>,
) -> Result<Rebuilt> {
    let no_segment = || Error::Repair { path: disk.path_of(""), problem: RepairProblem::NoSegment };
    let mut superblock =
        Superblock { owner, ..Superblock::of_new_log(identity(disk)?.ok_or_else(no_segment)?) };
    let files = Unchained::read(disk, &superblock, &IntactSegments::default())?;
    let mut chain = files.chain();
    let first = chain.first().ok_or_else(no_segment)?;
    let checkpoint = copied_checkpoint(&**disk, superblock.uuid);
    let checkpoint = first.checkpoint_at_start(checkpoint).or(checkpoint);
    let oldest = oldest.or_else(|| start_of_chain_with(checkpoint?, &chain));
    // A file before the first readable segment is a part of the log that can no longer be read.
    let exists = |id: &SegmentId| !files.damage.iter().any(|damage| damage.missing == Some(*id));
    // So is a missing one that the replay needs.
    let lacks_start =
        matches!(checkpoint, Some(Checkpoint::At { next, .. }) if next < first.segment.first_lsn());
    let unreadable = first.predecessor().map(|named| named.id).filter(|id| lacks_start || exists(id));
    superblock.oldest = oldest.or(unreadable).unwrap_or(first.segment.id());
    chain.retain(|one| one.segment.id() >= superblock.oldest);
    let versions = chain.iter().map(|one| one.segment.generation.version);
    superblock.version = versions.max().unwrap_or(superblock.version);
    if let Some(checkpoint) = checkpoint {
        superblock.set_checkpoint(checkpoint);
    }
    // Without the codec, the log would open without a key and append plain text.
    superblock.codec = chain.iter().copied().rev().any(is_encrypted).then_some(encrypted::CODEC);

    let mut pairs = chain.iter().zip(chain.iter().skip(1));
    let after_gap = pairs.rfind(|(earlier, one)| one.follows_gap(Some(earlier), superblock.oldest));
    let mut doubt = broken_link(disk, &superblock, &chain, oldest.is_some())?;
    if doubt.is_none() && oldest.is_none() {
        doubt = older_file(disk, &files, superblock.oldest)?;
    }
    if doubt.is_none()
        && let Some((newest, earlier)) = chain.split_last()
    {
        record_end(&mut superblock, newest, earlier)?;
    }
    Ok(Rebuilt {
        superblock,
        before: chain.first().and_then(|first| first.predecessor()).map(|named| named.id),
        after_gap: after_gap.map(|(_, one)| one.segment.id()),
        doubt,
    })
}

/// The oldest segment that leads to the checkpoint without a gap. No replay needs an earlier one.
fn start_of_chain_with(checkpoint: Checkpoint, chain: &[&UnchainedSegment]) -> Option<SegmentId> {
    if checkpoint == Checkpoint::Lost {
        return None;
    }
    let needed = checkpoint.oldest_needed();
    let mut backwards = chain.iter().rev().skip_while(|one| one.segment.first_lsn() > needed);
    let mut start = backwards.next().filter(|one| needed < one.end)?;
    for earlier in backwards {
        if earlier.header.is_none() || start.follows_gap(Some(earlier), earlier.segment.id()) {
            break;
        }
        start = earlier;
    }
    Some(start.segment.id())
}

fn is_encrypted(one: &UnchainedSegment) -> bool {
    let reader = SegmentReader::new(Arc::clone(&one.segment), one.end, Decoder::new());
    reader.enable_read_ahead();
    reader.encrypted_heads().next().is_some()
}

/// Follows the chain as an open would with this superblock. `is_chosen` says whether the operator
/// has named the oldest segment.
fn broken_link(
    disk: &Arc<dyn Disk>,
    superblock: &Superblock,
    chain: &[&UnchainedSegment],
    is_chosen: bool,
) -> Result<Option<Doubt>> {
    let unknown = |path| Some(Doubt { path, problem: RepairProblem::UnknownBefore });
    let damage = match Catalog::read(disk, superblock, Access::Read) {
        Ok(catalog) if catalog.members.first().is_some_and(|it| it.segment.id() == superblock.oldest) => {
            return Ok(None);
        }
        Ok(_) => return Ok(unknown(disk.path_of(""))),
        Err(Error::Corruption(damage)) => damage,
        Err(e) => return Err(e),
    };
    Ok(match chain.iter().rfind(|one| Some(one.segment.id()) < damage.missing) {
        Some(older) if !is_chosen => {
            Some(Doubt { path: older.segment.path.clone(), problem: RepairProblem::OlderSegments })
        }
        _ if damage.missing.is_some() => unknown(disk.path_of("")),
        _ => unknown(damage.file),
    })
}

/// A corrupt file before `oldest` may be a released segment, or a part of the log.
fn older_file(disk: &Arc<dyn Disk>, files: &Unchained, oldest: SegmentId) -> Result<Option<Doubt>> {
    for file in files.loose.iter().rev().filter(|file| file.id() < Some(oldest)) {
        if file.was_written()? {
            return Ok(Some(Doubt { path: disk.path_of(&file.name), problem: RepairProblem::OlderSegments }));
        }
    }
    Ok(None)
}

fn record_end(
    superblock: &mut Superblock,
    newest: &UnchainedSegment,
    earlier: &[&UnchainedSegment],
) -> Result<()> {
    let in_header = newest.header.map_or(Lsn::ZERO, |header| header.durable);
    let proven = proven_by(&newest.segment, newest.previous())?.max(in_header);
    let predecessor = newest.predecessor();
    superblock.durable = proven.max(predecessor.map_or(Lsn::ZERO, |named| named.end));
    superblock.newest = if proven > newest.segment.first_lsn() {
        Some(newest.segment.id())
    } else {
        // Recovery may have sealed a segment without any block, and the superblock must not claim
        // one for it.
        earlier.iter().rfind(|one| one.end > one.segment.first_lsn()).map(|one| one.segment.id())
    };
    Ok(())
}

/// A stand-in superblock, sufficient to examine the segments of a log that has lost its own; `None`
/// if no file says which log it belongs to.
pub(crate) fn assumed(disk: &Arc<dyn Disk>) -> Result<Option<Superblock>> {
    match rebuild(disk, None, None).and_then(Rebuilt::without_doubt) {
        Ok(rebuilt) => Ok(Some(rebuilt.superblock)),
        Err(Error::Repair { .. }) => Ok(identity(disk)?.map(Superblock::of_new_log)),
        Err(e) => Err(e),
    }
}
