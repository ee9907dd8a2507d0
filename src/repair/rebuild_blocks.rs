//! Rebuilds the blocks of a sealed segment that have lost a whole sector, so that no record moves.
//!
//! A sector holds more than payloads, and no other member's log has the rest:
//!
//! | lost | rebuilt from |
//! |---|---|
//! | an entry, with its header | the LSN in the footer, and a source's copy |
//! | the segment's last record of a field | the footer |
//! | a record that a later one has superseded | a repetition of an earlier record of the same size |
//! | the block's header | its digest, which the next block or segment has |
//!
//! The result is only a candidate. The caller must check that the segment verifies, and that its
//! records still add up to its footer.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::error::{Error, Result};
use crate::format::block::{BLOCK_HEADER, BlockHeader, BlockKind};
use crate::format::record::{RECORD_ALIGN, RecordHeader, encode_unmasked, record_len, remask};
use crate::format::{Identity, PAGE, crc32};
use crate::io::patched::Patch;
use crate::io::read_full_at;
use crate::lsn::{Label, Lsn};
use crate::util::size_conversions::{in_header, in_memory};
use crate::wal::recovery::{UnchainedSegment, walk};

/// A lost page, and the rest of the records at its two ends.
const LONGEST_HOLE: usize = 2 * PAGE;

/// A block without a neighbour on one side is assumed to be this close in time to the other one.
const MAX_SECONDS_APART: u32 = 3600;

/// A record that no codec has encoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PlainRecord {
    pub(crate) label: Label,
    pub(crate) payload: Vec<u8>,
}

impl PlainRecord {
    pub(crate) fn size(&self) -> usize {
        in_memory(record_len(self.payload.len() as u64, true))
    }

    fn encode(&self, lsn: Lsn, identity: &Identity) -> Vec<u8> {
        let mut bytes = Vec::new();
        encode_unmasked(&mut bytes, Some(self.label), None, &[&self.payload], in_header(self.payload.len()));
        remask(&mut bytes, lsn, |lsn| identity.mask(lsn));
        bytes
    }
}

/// The records that a higher layer offers for the corrupt blocks of one segment.
#[derive(Debug, Default)]
pub(crate) struct Replacements {
    /// Records whose LSN is known.
    pub(crate) placed: BTreeMap<Lsn, PlainRecord>,
    /// Records that the corrupt blocks must have, at an unknown LSN.
    pub(crate) unplaced: Vec<PlainRecord>,
    /// Records that change nothing if they are repeated.
    pub(crate) repeatable: Vec<PlainRecord>,
}

/// A part of a corrupt block.
enum Part {
    Record(Vec<u8>),
    /// This many bytes belong to unknown records.
    Hole(usize),
}

/// The records of a block that is being rebuilt.
#[derive(Clone)]
struct Body<'a> {
    /// The LSN of the next record.
    end: Lsn,
    bytes: Vec<u8>,
    records: u32,
    /// The records that no hole has taken yet, largest first.
    unplaced: Vec<&'a PlainRecord>,
}

impl Body<'_> {
    fn push(&mut self, record: &[u8]) {
        self.end = self.end.plus(record.len() as u64);
        self.bytes.extend_from_slice(record);
        self.records += 1;
    }
}

/// The facts that the neighbouring blocks give about a lost header.
struct Neighbours {
    before: Option<BlockHeader>,
    after: Option<BlockHeader>,
    /// The digest of the block before the lost one.
    previous: u32,
    /// The digest of the lost header.
    digest: u32,
}

struct Rebuilder<'a> {
    /// The segment's bytes, from its first block on.
    bytes: Vec<u8>,
    lsns: Range<Lsn>,
    identity: &'a Identity,
    block_align: u32,
    replacements: &'a Replacements,
    /// For each size of a hole, in units of the record alignment, the last of the fewest repeatable
    /// records that fill it.
    last_repeat: Vec<Option<&'a PlainRecord>>,
}

/// The new bytes of the segment's corrupt blocks. A block that cannot be rebuilt is left out.
pub(super) fn rebuild_blocks(one: &UnchainedSegment, replacements: &Replacements) -> Result<Vec<Patch>> {
    let segment = &one.segment;
    let Some(ended) = one.ended.filter(|_| segment.generation.shrunk.is_none()) else {
        return Ok(Vec::new());
    };
    let damage = walk(segment, one.previous(), one.end, None)?.damage;
    let lsns = segment.first_lsn()..one.end;
    let mut bytes = vec![0; in_memory(lsns.end.since(lsns.start))];
    read_full_at(&*segment.file, &mut bytes, segment.offset(lsns.start))
        .map_err(Error::at("read", &segment.path))?;
    let rebuilder = Rebuilder {
        bytes,
        lsns,
        identity: &segment.identity,
        block_align: segment.generation.block_align,
        replacements,
        last_repeat: last_repeats(&replacements.repeatable),
    };
    let mut patches = Vec::new();
    let mut before = None;
    let mut at = segment.first_lsn();
    while at < one.end {
        let block = at..rebuilder.end_of_block(at);
        let mut header = rebuilder.header_at(at);
        if damage.iter().any(|it| it.lsns.start < block.end && block.start < it.lsns.end) {
            let after = rebuilder.header_at(block.end);
            let neighbours = Neighbours {
                before,
                after,
                previous: match before {
                    Some(before) => BlockHeader::digest(&before.encode(&segment.identity)),
                    None => one.previous().unwrap_or(0),
                },
                digest: after.map_or(ended.digest, |after| after.previous),
            };
            // A record at an unknown LSN must not move into another block, because each is atomic.
            let has_all_damage = damage.iter().all(|it| block.contains(&it.lsns.start));
            let unplaced = if has_all_damage { &replacements.unplaced[..] } else { &[] };
            let Some((rebuilt, body)) = rebuilder.block(&block, &neighbours, unplaced) else { break };
            let mut bytes = [&rebuilt.encode(&segment.identity)[..], &body].concat();
            bytes.resize(in_memory(block.end.since(at)), 0);
            patches.push(Patch { offset: segment.offset(at), bytes });
            header = Some(rebuilt);
        }
        before = header;
        at = block.end;
    }
    Ok(patches)
}

/// See [`Rebuilder::last_repeat`].
fn last_repeats(repeatable: &[PlainRecord]) -> Vec<Option<&PlainRecord>> {
    let mut counts = vec![Some(0)];
    let mut lasts = vec![None];
    for units in 1..=LONGEST_HOLE / RECORD_ALIGN {
        let ending_with = |record: &PlainRecord| -> Option<u32> {
            let rest = units.checked_sub(record.size() / RECORD_ALIGN)?;
            counts.get(rest).copied().flatten().map(|count| count + 1)
        };
        let options = repeatable.iter().filter_map(|record| Some((ending_with(record)?, record)));
        let best = options.min_by_key(|(count, _)| *count);
        counts.push(best.map(|(count, _)| count));
        lasts.push(best.map(|(_, record)| record));
    }
    lasts
}

impl<'a> Rebuilder<'a> {
    fn bytes_from(&self, lsn: Lsn) -> &[u8] {
        self.bytes.get(in_memory(lsn.since(self.lsns.start))..).unwrap_or_default()
    }

    fn header_at(&self, lsn: Lsn) -> Option<BlockHeader> {
        BlockHeader::decode(self.bytes_from(lsn).first_chunk()?, self.identity, lsn).ok()
    }

    /// A block whose header is lost is assumed to reach up to the next valid header.
    fn end_of_block(&self, lsn: Lsn) -> Lsn {
        if let Some(header) = self.header_at(lsn) {
            return header.end(self.block_align).min(self.lsns.end);
        }
        let mut end = lsn.plus(self.block_align.into());
        while end < self.lsns.end && self.header_at(end).is_none() {
            end = end.plus(self.block_align.into());
        }
        end.min(self.lsns.end)
    }

    /// The record at `lsn`, if it is intact or has a replacement.
    fn record_at(&self, lsn: Lsn) -> Option<Vec<u8>> {
        let bytes = self.bytes_from(lsn);
        if let Ok(header) = RecordHeader::decode(bytes, self.identity, lsn)
            && let Some(record) = bytes.get(..header.header_len() + header.payload_len as usize)
            && crc32(record.split_at(header.header_len()).1) == header.payload_crc
        {
            let mut record = record.to_vec();
            record.resize(in_memory(header.padded_len()), 0);
            return Some(record);
        }
        Some(self.replacements.placed.get(&lsn)?.encode(lsn, self.identity))
    }

    /// Splits a range into records and holes, and removes the records that it finds from
    /// `unplaced`.
    fn parts(&self, lsns: Range<Lsn>, unplaced: &mut Vec<&PlainRecord>) -> Vec<Part> {
        let mut parts = Vec::new();
        let mut at = lsns.start;
        while at < lsns.end {
            if let Some(record) = self.record_at(at) {
                unplaced.retain(|it| it.size() != record.len() || it.encode(at, self.identity) != record);
                at = at.plus(record.len() as u64);
                parts.push(Part::Record(record));
                continue;
            }
            match parts.last_mut() {
                Some(Part::Hole(len)) => *len += RECORD_ALIGN,
                _ => parts.push(Part::Hole(RECORD_ALIGN)),
            }
            at = at.plus(RECORD_ALIGN as u64);
        }
        parts
    }

    /// The header and the records of the block.
    fn block(
        &self,
        block: &Range<Lsn>,
        neighbours: &Neighbours,
        unplaced: &'a [PlainRecord],
    ) -> Option<(BlockHeader, Vec<u8>)> {
        let header = self.header_at(block.start);
        let start = block.start.plus(BLOCK_HEADER as u64);
        let mut body =
            Body { end: start, bytes: Vec::new(), records: 0, unplaced: unplaced.iter().collect() };
        body.unplaced.sort_by_key(|record| std::cmp::Reverse(record.size()));
        let mut parts =
            self.parts(start..header.map_or(block.end, |it| it.records_end()), &mut body.unplaced);
        // Without the header, the last hole may be padding from any point on.
        let mut tail = 0;
        if let (None, Some(Part::Hole(len))) = (header, parts.last()) {
            tail = *len;
            parts.pop();
        }
        for part in parts {
            match part {
                Part::Record(record) => body.push(&record),
                Part::Hole(len) => self.fill(&mut body, len)?,
            }
        }
        if let Some(header) = header {
            return Some((header, body.bytes));
        }
        for len in (0..=tail.min(LONGEST_HOLE)).step_by(RECORD_ALIGN) {
            let mut filled = Body { bytes: Vec::new(), unplaced: body.unplaced.clone(), ..body };
            if self.fill(&mut filled, len).is_some()
                && let Some(header) = self.find_header(block.start, &filled, neighbours)
            {
                return Some((header, [body.bytes, filled.bytes].concat()));
            }
        }
        None
    }

    /// Appends records of exactly `len` bytes. The unplaced ones come last, so that no repetition
    /// supersedes them.
    fn fill(&self, body: &mut Body<'a>, len: usize) -> Option<()> {
        let smallest = in_memory(record_len(0, true));
        let mut rest = len;
        let mut records = Vec::new();
        body.unplaced.retain(|record| {
            let fits = rest == record.size() || rest >= record.size() + smallest;
            if fits {
                rest -= record.size();
                records.push(*record);
            }
            !fits
        });
        while rest > 0 {
            let repeated = (*self.last_repeat.get(rest / RECORD_ALIGN)?)?;
            rest -= repeated.size();
            records.push(repeated);
        }
        for record in records.into_iter().rev() {
            body.push(&record.encode(body.end, self.identity));
        }
        Some(())
    }

    /// The header that has the right digest. Some time always gives that digest, so the evidence is
    /// that this time lies between those of the neighbours.
    fn find_header(&self, lsn: Lsn, body: &Body<'_>, neighbours: &Neighbours) -> Option<BlockHeader> {
        let Neighbours { before, after, previous, digest } = *neighbours;
        let times = match (before, after) {
            (Some(before), Some(after)) => before.time..=after.time,
            (Some(before), None) => before.time..=before.time.saturating_add(MAX_SECONDS_APART),
            (None, Some(after)) => after.time.saturating_sub(MAX_SECONDS_APART)..=after.time,
            (None, None) => return None,
        };
        let earlier = before.into_iter().flat_map(|before| [before.lsn, before.durable]);
        for durable in std::iter::once(lsn).chain(earlier) {
            let undated = BlockHeader {
                kind: if body.records == 0 { BlockKind::Marker } else { BlockKind::Data },
                lsn,
                durable,
                body_len: u32::try_from(body.end.since(lsn) - BLOCK_HEADER as u64).ok()?,
                records: body.records,
                previous,
                time: 0,
            };
            let time = last_word_of(digest ^ BlockHeader::digest(&undated.encode(self.identity)));
            if times.contains(&time) {
                return Some(BlockHeader { time, ..undated });
            }
        }
        None
    }
}

/// The value whose XOR into the last four bytes of a message changes its CRC-32 by `change`. A
/// block's time is the last field of its header.
fn last_word_of(change: u32) -> u32 {
    const POLYNOMIAL: u32 = 0xedb8_8320;
    let step_back = |crc: u32| if crc >> 31 == 1 { (crc ^ POLYNOMIAL) << 1 | 1 } else { crc << 1 };
    (0..u32::BITS).fold(change, |crc, _| step_back(crc))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checksum_determines_the_last_word() {
        for word in [0, 1, 1_800_000_000, u32::MAX] {
            let crc = |word: u32| crc32(&[&b"a header"[..], &word.to_le_bytes()].concat());
            assert_eq!(last_word_of(crc(word) ^ crc(0)), word);
        }
    }
}
