//! Finds all damage in a segment, not only the first, and counts what verifies.
//!
//! Checksums are independent of each other: after a damaged block the next valid one can be found, and in a block
//! with one damaged record the others can be read.

use crate::error::{Corruption, CorruptionReason, Error, Result, Witness};
use crate::format::block::BlockHeader;
use crate::format::compressed::Piece;
use crate::format::record::{RecordHeader, count_records};
use crate::lsn::{Lsn, StreamRange};
use crate::wal::parallel::Cores;
use crate::wal::segment::{
    BlockDamage, GoodBlocks, Segment, Window, examine_block, packed_in, stored_in, unpack_block,
};

use super::scan::scan;
use super::tail::streams;

/// The contents of a segment.
#[derive(Debug, Default)]
pub(crate) struct Walk {
    /// Blocks that verify completely.
    pub(crate) blocks: u64,
    /// Records that verify, including those in damaged blocks.
    pub(crate) records: u64,
    /// Everything that does not verify, ascending.
    pub(crate) damage: Vec<Corruption>,
}

/// Reads the segment from its first block up to `end`; `previous` is the digest of the preceding block, if known. All
/// of it was durable according to `witness`.
pub(crate) fn walk(
    segment: &Segment,
    previous: Option<u32>,
    end: Lsn,
    witness: Option<Witness>,
) -> Result<Walk> {
    let mut walker = Walker { segment, witness, found: Walk::default() };
    let io = |e| Error::io("read", &segment.path, e);
    let file_end = segment.file.len().map_err(io)?;
    let mut window = Window::new(&*segment.file, file_end.min(segment.offset(end)));
    let (mut at, mut previous, mut good) = (segment.first_lsn(), previous, GoodBlocks::default());
    while at < end {
        let block = window.block(at, &segment.generation).map_err(io)?;
        let Some(Ok((header, digest, bytes))) = block else {
            let next = good.after(at, segment, end)?;
            let short = segment.offset(at) >= file_end;
            let reason = if short { CorruptionReason::ShortFile } else { CorruptionReason::BlockHeader };
            walker.stretch(at, next, reason)?;
            (at, previous) = (next, None);
            continue;
        };
        let next = header.end(segment.generation.block_align);
        let damaged = walker.found.damage.len();
        if previous.is_some_and(|previous| header.previous != previous) {
            walker.add(segment.damage(at, next, CorruptionReason::BlockChain));
        }
        walker.block(bytes, &header, next)?;
        walker.found.blocks += u64::from(walker.found.damage.len() == damaged);
        (at, previous) = (next, Some(digest));
    }
    Ok(walker.found)
}

struct Walker<'a> {
    segment: &'a Segment,
    witness: Option<Witness>,
    found: Walk,
}

impl Walker<'_> {
    fn add(&mut self, damage: Corruption) {
        self.found.damage.push(damage.witnessed(self.witness));
    }

    /// Bytes that no header describes.
    fn stretch(&mut self, from: Lsn, to: Lsn, reason: CorruptionReason) -> Result<()> {
        let hit = streams(self.segment, from, to)?;
        self.add(self.segment.damage(from, to, reason).hitting(hit));
        Ok(())
    }

    /// The records of a block that goes to `end`. If the file ends before that, it is reported once.
    fn block(&mut self, bytes: &[u8], header: &BlockHeader, end: Lsn) -> Result<()> {
        let (start, segment) = (header.lsn, self.segment);
        let unpacked = match packed_in(bytes, header, &segment.identity) {
            Some(Ok(pieces)) => {
                let Ok(block) = unpack_block(bytes.to_vec(), header, &segment.identity) else {
                    self.pieces(bytes, header, &pieces);
                    return Ok(());
                };
                Some(block)
            }
            _ => None,
        };
        let bytes = unpacked.as_deref().unwrap_or(bytes);
        let behind = examine_block(bytes, header, &segment.identity, |at, record, damage| {
            match damage {
                Some(damage) => {
                    self.record(start.plus(at as u64), record, start.plus(damage.at), damage.reason)
                }
                None => self.found.records += 1,
            }
            true
        });
        let read = start.plus(bytes.len() as u64);
        match behind {
            _ if read < end => self.stretch(read, end, CorruptionReason::ShortFile),
            Err(BlockDamage { at, reason }) => self.stretch(start.plus(at), end, reason),
            Ok(()) => Ok(()),
        }
    }

    /// The records of a packed block. Nobody knows which ones a damaged piece had.
    fn pieces(&mut self, bytes: &[u8], header: &BlockHeader, pieces: &[Piece]) {
        for piece in pieces {
            let stored = stored_in(bytes, piece).ok();
            match stored.and_then(|stored| piece.unpack(stored, &self.segment.identity)) {
                Some(records) => self.found.records += count_records(&records),
                None => {
                    let mut damage = self.segment.damage(piece.lsn, piece.end(), CorruptionReason::Payload);
                    damage.offset = self.segment.offset(header.lsn) + piece.at as u64;
                    self.add(damage);
                }
            }
        }
    }

    /// A record with a valid header, and damage behind that.
    fn record(&mut self, lsn: Lsn, record: &RecordHeader, at: Lsn, reason: CorruptionReason) {
        let hit = record.label.map(|l| StreamRange { stream: l.stream, first: l.sequence, last: l.sequence });
        let mut damage = self.segment.damage(lsn, lsn.plus(record.padded_len()), reason);
        damage.offset = self.segment.offset(at);
        self.add(damage.hitting(hit.into_iter().collect()));
    }
}

/// The highest address that anything in the segment proves durable.
pub(crate) fn proven_by(segment: &Segment, previous: Option<u32>) -> Result<Lsn> {
    // If the preceding block is unknown, the scan may stop at the first one; what follows is evidence all the same.
    let found = scan(segment, previous.unwrap_or(0), None, Cores::ONE)?;
    Ok(found.witness.map_or(Lsn::ZERO, |w| w.durable))
}
