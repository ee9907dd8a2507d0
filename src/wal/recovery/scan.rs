//! Scans a segment up to its first invalid block, then searches the rest for durability evidence.

use std::collections::VecDeque;
use std::ops::Range;

use super::replaceable::{CorruptBlock, Replaceable};
use super::segment_catalog::ChainSegment;
use super::verify_ahead::{VerifiedBlock, VerifyAhead};
use crate::error::{CorruptionReason, Error, Result, Witness, WitnessSource};
use crate::format::Invalid;
use crate::format::block::{BlockHeader, BlockKind};
use crate::io::File as _;
use crate::lsn::Lsn;
use crate::wal::parallel::Cores;
use crate::wal::segment::{
    BlockCorruption, LabelKinds, Landmark, Segment, Window, capacity_after, check_block, records_end,
    search_range,
};

/// The reason why a scan stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// The scan reached the end LSN that the caller gave, or the end of the file.
    End,
    /// Bytes never written in this generation (the current use of a possibly recycled file).
    Unwritten,
    /// Invalid data. Its position is relative to `Scan::end`, the LSN after the last valid block.
    Torn(BlockCorruption),
}

/// The LSN at which a block starts, and the digest of the block before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BlockBoundary {
    pub(crate) lsn: Lsn,
    pub(crate) digest: u32,
}

impl ChainSegment {
    /// The start of the segment's first block.
    pub(crate) fn start(&self) -> BlockBoundary {
        BlockBoundary { lsn: self.segment.first_lsn(), digest: self.header.previous_digest() }
    }
}

/// The result of a scan.
#[derive(Clone, Debug)]
pub(crate) struct Scan {
    /// The LSN after the last valid block: X in the verdict table of `tail_verdict`.
    pub(crate) end: Lsn,
    pub(crate) stop: Stop,
    /// The end of any data written at or after the point where the scan stopped, as far as it can
    /// be determined.
    pub(crate) written: Lsn,
    /// The digest of the last valid block.
    pub(crate) digest: u32,
    pub(crate) blocks: u64,
    pub(crate) records: u64,
    /// The kinds of the labels in the valid blocks.
    pub(crate) label_kinds: LabelKinds,
    /// The strongest durability evidence in this segment: the highest LSN that it proves durable.
    pub(crate) witness: Option<Witness>,
    /// The header of the last valid block.
    pub(crate) last_header: Option<BlockHeader>,
    /// The starts of the blocks that no later block proves durable.
    pub(crate) unproven: VecDeque<BlockBoundary>,
    /// The blocks that count as valid despite corruption.
    pub(crate) corrupt: Vec<CorruptBlock>,
    /// The start of the last valid block.
    pub(crate) last_block: Option<BlockBoundary>,
    /// Whether the scan began after the segment's first block, and so has not counted all blocks.
    pub(crate) is_partial: bool,
}

/// Scans a segment from its first block to `end`, or to the first invalid block. Without `end`, the
/// rest of the file is then searched in parallel.
pub(crate) fn scan(segment: &Segment, previous: u32, end: Option<Lsn>, cores: Cores) -> Result<Scan> {
    scan_from(segment, BlockBoundary { lsn: segment.first_lsn(), digest: previous }, end, cores, None)
}

/// Like [`scan`], but begins at `start`, and continues after blocks whose corruption is
/// `replaceable`.
pub(super) fn scan_from(
    segment: &Segment,
    start: BlockBoundary,
    end: Option<Lsn>,
    cores: Cores,
    replaceable: Option<Replaceable>,
) -> Result<Scan> {
    let io = |e| Error::io("read", &segment.path, e);
    let file_end = segment.file.len().map_err(io)?;
    let window_end = file_end.min(segment.offset(end.unwrap_or(segment.limit())));
    let mut window = Window::new(&*segment.file, window_end);
    let mut ahead = VerifyAhead::new(segment, window_end, cores);
    let mut scan = Scan {
        end: start.lsn,
        stop: Stop::End,
        written: start.lsn,
        digest: start.digest,
        blocks: 0,
        records: 0,
        label_kinds: LabelKinds::NONE,
        witness: None,
        last_header: None,
        unproven: VecDeque::new(),
        corrupt: Vec::new(),
        last_block: None,
        is_partial: start.lsn > segment.first_lsn(),
    };
    while scan.end < end.unwrap_or(segment.limit()) {
        let next = match ahead.take(scan.end, scan.digest)? {
            Some(VerifiedBlock { header, digest, label_kinds }) => {
                Ok(ValidBlock { header, digest, label_kinds, corrupt: None })
            }
            None => next_block(&mut window, segment, scan.end, scan.digest, replaceable).map_err(io)?,
        };
        match next {
            Ok(ValidBlock { header, digest, label_kinds, corrupt }) => {
                scan.label_kinds.extend(label_kinds);
                scan.corrupt.extend(corrupt);
                segment.note_seen(&header);
                scan.accept(&header, digest, segment.generation.block_align);
            }
            Err(stop) => {
                scan.stop = stop;
                break;
            }
        }
    }
    if let Some(shrunk) = segment.generation.shrunk.filter(|shrunk| shrunk.end == scan.end) {
        scan.digest = shrunk.digest;
    }
    scan.written = scan.end;
    if end.is_none() && scan.stop != Stop::End {
        search_past_stop(&mut scan, segment, cores)?;
    }
    if end.is_none() && file_end < segment.offset(segment.limit()) {
        // A file is synced at its full length before it joins the log, and keeps that length until
        // it gets its footer.
        scan.tear(segment.limit(), CorruptionReason::ShortFile);
    } else if end.is_none()
        && scan.end == segment.first_lsn()
        && matches!(scan.stop, Stop::Unwritten | Stop::End)
    {
        // The header page is written together with the first block, so a segment that has a header
        // and no block is a torn write.
        scan.tear(scan.end, CorruptionReason::BlockHeader);
    }
    Ok(scan)
}

impl Scan {
    /// Whether the last block is a marker block: an empty block that only proves its predecessor
    /// durable.
    pub(super) fn ends_with_marker(&self) -> bool {
        self.last_header.is_some_and(|header| header.kind == BlockKind::Marker)
    }

    /// The LSN up to which the records were verified. A partial block may have grown since.
    pub(super) fn records_end(&self) -> Lsn {
        match self.last_header {
            Some(header) if header.kind == BlockKind::Partial => header.records_end(),
            _ => self.end,
        }
    }

    /// Marks the tail as torn, with data written up to `written`.
    fn tear(&mut self, written: Lsn, reason: CorruptionReason) {
        self.stop = Stop::Torn(BlockCorruption { at: 0, reason });
        self.written = self.written.max(written);
    }

    fn accept(&mut self, header: &BlockHeader, digest: u32, align: u32) {
        let start = BlockBoundary { lsn: self.end, digest: self.digest };
        self.unproven.push_back(start);
        self.last_block = Some(start);
        self.add_evidence(header);
        self.end = self.end.plus(header.padded_len(align));
        self.digest = digest;
        self.blocks += 1;
        self.records += u64::from(header.records);
        self.last_header = Some(*header);
    }

    /// Records the durability evidence in a valid block header.
    fn add_evidence(&mut self, header: &BlockHeader) {
        let evidence = Witness { source: WitnessSource::Block(header.lsn), durable: header.durable };
        self.witness = Some(evidence.better(self.witness));
        while self.unproven.front().is_some_and(|block| block.lsn < header.durable) {
            self.unproven.pop_front();
        }
    }
}

struct ValidBlock {
    header: BlockHeader,
    digest: u32,
    label_kinds: LabelKinds,
    corrupt: Option<CorruptBlock>,
}

type Next = std::result::Result<ValidBlock, Stop>;

fn next_block(
    window: &mut Window<'_>,
    segment: &Segment,
    at: Lsn,
    previous: u32,
    replaceable: Option<Replaceable>,
) -> std::io::Result<Next> {
    let torn = |at, reason| Ok(Err(Stop::Torn(BlockCorruption { at, reason })));
    let (header, digest, bytes) = match window.block(at, &segment.generation)? {
        Some(Ok(block)) => block,
        None => return Ok(Err(Stop::End)),
        Some(Err(Invalid::Unwritten)) => return Ok(Err(Stop::Unwritten)),
        // In a recycled file, unwritten space holds bytes of an earlier generation, which look like
        // corruption.
        Some(Err(_)) if segment.generation.recycled => return Ok(Err(Stop::Unwritten)),
        Some(Err(_)) => return torn(0, CorruptionReason::BlockHeader),
    };
    if header.previous != previous {
        return torn(0, CorruptionReason::BlockChain);
    }
    let read = bytes.len() as u64;
    let mut corrupt = None;
    let checked = check_block(bytes, &header, &segment.identity);
    if let Err(damage) = checked {
        corrupt = replaceable.and_then(|replaceable| replaceable.accept(bytes, &header, &segment.identity));
        if corrupt.is_none() {
            return Ok(Err(Stop::Torn(damage)));
        }
    }
    if read < header.padded_len(segment.generation.block_align) {
        return torn(read, CorruptionReason::ShortFile);
    }
    Ok(Ok(ValidBlock { header, digest, label_kinds: checked.unwrap_or(LabelKinds::ANY), corrupt }))
}

/// Searches the file after the point where the scan stopped: for blocks and a footer that prove an
/// LSN durable, and for the end of the written data.
fn search_past_stop(scan: &mut Scan, segment: &Segment, cores: Cores) -> Result<()> {
    let align = segment.generation.block_align;
    let mut written = None;
    // Include the block at which the scan stopped. If its header is valid, that header is
    // durability evidence too, and gives the block's length.
    for Seen { landmarks, last_written } in
        cores.map(&stretches(segment, scan.end, cores), |lsns| seen_within(segment, lsns))?
    {
        written = written.max(last_written);
        for landmark in landmarks {
            match landmark {
                Landmark::Block(header) => {
                    scan.add_evidence(&header);
                    scan.written = scan.written.max(header.lsn.plus(header.padded_len(align)));
                }
                Landmark::Footer(end) => {
                    let evidence = Witness { source: WitnessSource::Footer, durable: end };
                    scan.witness = Some(evidence.better(scan.witness));
                    scan.written = scan.written.max(end);
                }
            }
        }
    }
    if segment.generation.recycled {
        scan.written = scan.written.max(records_after(scan.end, segment)?.unwrap_or(scan.written));
    } else {
        scan.written = scan.written.max(written.unwrap_or(scan.written));
    }
    if scan.stop == Stop::Unwritten && scan.written > scan.end {
        scan.tear(scan.written, CorruptionReason::BlockHeader);
    }
    Ok(())
}

/// Divides the segment after `at` into one range per core, unless there is little to search.
fn stretches(segment: &Segment, at: Lsn, cores: Cores) -> Vec<Range<Lsn>> {
    const LEAST: u64 = 2 << 20;
    let room = capacity_after(&segment.generation, at);
    let per = room.div_ceil(cores.get() as u64).max(LEAST);
    let starts = (0..cores.get() as u64).map(|n| n * per).take_while(|start| *start <= room);
    let mut stretches: Vec<_> =
        starts.map(|start| at.plus(start)..at.plus(start.saturating_add(per))).collect();
    if let Some(last) = stretches.last_mut() {
        last.end = Lsn::MAX;
    }
    stretches
}

/// The result of [`search_range`] for one part of a tail.
struct Seen {
    landmarks: Vec<Landmark>,
    last_written: Option<Lsn>,
}

fn seen_within(segment: &Segment, lsns: &Range<Lsn>) -> Result<Seen> {
    let mut landmarks = Vec::new();
    let last_written =
        search_range(&*segment.file, &segment.generation, lsns.clone(), |seen| landmarks.push(seen))
            .map_err(Error::at("read", &segment.path))?;
    Ok(Seen { landmarks, last_written })
}

/// The end of any valid records shortly after `at`. In a recycled file, a corrupt block header
/// looks like a remnant of an earlier generation, but valid records after it show that it was
/// written in the current generation. The search is bounded.
fn records_after(at: Lsn, segment: &Segment) -> Result<Option<Lsn>> {
    const MOST: usize = 256 << 10;
    let io = |e| Error::io("read", &segment.path, e);
    let mut window = Window::new(&*segment.file, segment.file.len().map_err(io)?);
    let bytes = window.get(segment.offset(at), MOST).map_err(io)?;
    Ok(records_end(bytes.split_at(bytes.len().min(MOST)).0, &segment.identity, at))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::{Access, Disk, RealDisk, write_all_at};
    use crate::wal::recovery::Catalog;
    use crate::wal::segment::SuperblockFile;
    use crate::{Options, Wal};
    use std::sync::Arc;

    /// Writes a 16 MiB segment, full enough that each search range has blocks. Returns the records'
    /// LSNs.
    fn written(dir: &tempfile::TempDir) -> Vec<Lsn> {
        let options = Options::new().segment_size(16 << 20).first_segment_size(16 << 20);
        let log: Wal = options.open(dir.path()).unwrap();
        (0..400).map(|_| log.append(vec![0xa5; 40_000]).unwrap()).collect()
    }

    fn newest(dir: &tempfile::TempDir) -> Arc<Segment> {
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::open(dir.path()).unwrap());
        let superblock = SuperblockFile::read(&disk).unwrap();
        let catalog = Catalog::read(&disk, &superblock, Access::ReadWrite).unwrap();
        Arc::clone(&catalog.members.last().unwrap().segment)
    }

    #[test]
    fn a_parallel_search_finds_the_same_as_a_serial_one() {
        let dir = tempfile::tempdir().unwrap();
        let blocks = written(&dir);
        let segment = newest(&dir);
        for damaged in [399, 300, 150, 10, 1, 0] {
            write_all_at(&*segment.file, &[0x55; 64], segment.offset(blocks[damaged])).unwrap();
            let seen = |cores| {
                let scan = scan(&segment, 0, None, cores).unwrap();
                assert!(scan.end < blocks[damaged]);
                format!("{scan:?}")
            };
            let one = seen(Cores::ONE);
            assert!(one.contains("Torn") && one.contains("written"), "{one}");
            for cores in [2, 3, 8] {
                assert_eq!(seen(Cores::of(cores)), one, "{cores} cores, damage at block {damaged}");
            }
        }
    }

    #[test]
    fn search_ranges_cover_the_rest_of_the_segment() {
        let dir = tempfile::tempdir().unwrap();
        let blocks = written(&dir);
        let segment = newest(&dir);
        for (at, most) in [(blocks[0], 7), (blocks[0], 3), (blocks[199], 7), (segment.limit(), 7)] {
            let all = stretches(&segment, at, Cores::of(most));
            assert_eq!((all[0].start, all[all.len() - 1].end), (at, Lsn::MAX));
            assert!(all.len() <= most && all.iter().zip(&all[1..]).all(|(a, b)| a.end == b.start));
        }
        assert_eq!(stretches(&segment, blocks[0], Cores::of(7)).len(), 7);
    }
}
