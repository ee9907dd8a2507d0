//! Finds all corruption in a segment, not only the first, and counts the intact blocks and records.
//!
//! This is possible because checksums are independent: the next valid block after a corrupt one can
//! be found, and one corrupt payload does not affect the other records of its block.

use crate::error::{Corruption, CorruptionReason, Error, Result, Witness};
use crate::format::block::BlockHeader;
use crate::format::compressed::Piece;
use crate::format::record::{RecordHeader, count_records};
use crate::io::File as _;
use crate::lsn::{Lsn, StreamRange};
use crate::wal::parallel::Cores;
use crate::wal::segment::{
    BlockCorruption, GoodBlocks, Segment, Window, compressed_pieces, decompress_block, examine_block,
    stored_in,
};

use super::scan::scan;
use super::tail::{Counts, streams};

/// The result of checking a whole segment: counts of the intact data, and all corruption.
#[derive(Debug, Default)]
pub(crate) struct Walk {
    /// The blocks that are fully intact, and the intact records, including those in corrupt blocks.
    pub(crate) counts: Counts,
    /// All corruption, in ascending order.
    pub(crate) damage: Vec<Corruption>,
}

/// Reads the segment from its first block up to `end`; `previous` is the digest of the preceding
/// block, if known. `witness` is the evidence that this whole range was durable, and is attached to
/// each corruption found.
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
    let mut at = segment.first_lsn();
    let mut previous = previous;
    let mut good = GoodBlocks::default();
    while at < end {
        let block = window.block(at, &segment.generation).map_err(io)?;
        let Some(Ok((header, digest, bytes))) = block else {
            let next = good.after(at, segment, end)?;
            let short = segment.offset(at) >= file_end;
            let reason = if short { CorruptionReason::ShortFile } else { CorruptionReason::BlockHeader };
            walker.stretch(at, next, reason)?;
            at = next;
            previous = None;
            continue;
        };
        let next = header.end(segment.generation.block_align);
        let damaged = walker.found.damage.len();
        if previous.is_some_and(|previous| header.previous != previous) {
            walker.add(segment.damage(at, next, CorruptionReason::BlockChain));
        }
        walker.block(bytes, &header, next)?;
        walker.found.counts.blocks += u64::from(walker.found.damage.len() == damaged);
        at = next;
        previous = Some(digest);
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

    /// Reports a range that no valid header describes.
    fn stretch(&mut self, from: Lsn, to: Lsn, reason: CorruptionReason) -> Result<()> {
        let hit = streams(self.segment, from, to)?;
        self.add(self.segment.damage(from, to, reason).hitting(hit));
        Ok(())
    }

    /// Checks the records of a block that ends at `end`. A file that ends earlier is reported once.
    fn block(&mut self, bytes: &[u8], header: &BlockHeader, end: Lsn) -> Result<()> {
        let start = header.lsn;
        let segment = self.segment;
        let decompressed = match compressed_pieces(bytes, header, &segment.identity) {
            Some(Ok(pieces)) => {
                let Ok(block) = decompress_block(bytes.to_vec(), header, &segment.identity) else {
                    self.pieces(bytes, header, &pieces);
                    return Ok(());
                };
                Some(block)
            }
            _ => None,
        };
        let bytes = decompressed.as_deref().unwrap_or(bytes);
        let behind = examine_block(bytes, header, &segment.identity, |at, record, damage| {
            match damage {
                Some(damage) => {
                    self.record(start.plus(at as u64), record, start.plus(damage.at), damage.reason)
                }
                None => self.found.counts.records += 1,
            }
            true
        });
        let read = start.plus(bytes.len() as u64);
        match behind {
            _ if read < end => self.stretch(read, end, CorruptionReason::ShortFile),
            Err(BlockCorruption { at, reason }) => self.stretch(start.plus(at), end, reason),
            Ok(()) => Ok(()),
        }
    }

    /// Checks each independently compressed piece of a block. The records in a corrupt piece cannot
    /// be identified.
    fn pieces(&mut self, bytes: &[u8], header: &BlockHeader, pieces: &[Piece]) {
        for piece in pieces {
            let stored = stored_in(bytes, piece).ok();
            match stored.and_then(|stored| piece.decompress(stored, &self.segment.identity)) {
                Some(records) => self.found.counts.records += count_records(&records),
                None => {
                    let mut damage = self.segment.damage(piece.lsn, piece.end(), CorruptionReason::Payload);
                    damage.offset = self.segment.offset(header.lsn) + piece.at as u64;
                    self.add(damage);
                }
            }
        }
    }

    /// Reports a record with a valid header and a corrupt payload or padding.
    fn record(&mut self, lsn: Lsn, record: &RecordHeader, at: Lsn, reason: CorruptionReason) {
        let hit = record.label.and_then(StreamRange::of);
        let mut damage = self.segment.damage(lsn, lsn.plus(record.padded_len()), reason);
        damage.offset = self.segment.offset(at);
        self.add(damage.hitting(hit.into_iter().collect()));
    }
}

/// The highest LSN that any evidence in the segment proves durable.
pub(crate) fn proven_by(segment: &Segment, previous: Option<u32>) -> Result<Lsn> {
    // If the preceding digest is unknown, the scan may stop at the first block, but later blocks
    // still count as evidence.
    let found = scan(segment, previous.unwrap_or(0), None, Cores::ONE)?;
    Ok(found.witness.map_or(Lsn::ZERO, |w| w.durable))
}
