//! The tail scan: reads footers, scans the segments that have none, and decides where the log ends.
//! This module only reads.

use std::ops::Range;
use std::sync::Arc;

use super::flipped_bit::has_flipped_bit;
use super::intact_segments::IntactSegments;
use super::replaceable::{CorruptBlock, IsReplaceable, Replaceable};
use super::scan::{BlockBoundary, Scan, Stop, scan_from};
use super::segment_catalog::{Catalog, ChainSegment};
use super::tail_verdict::{Facts, Found, Proof, Verdict, Within, decide};
use crate::error::{Corruption, CorruptionReason, Error, Result, Witness, WitnessSource};
use crate::format::PAGE;
use crate::format::segment::{Predecessor, SegmentHeader};
use crate::format::superblock::{self, Superblock};
use crate::io::File as _;
use crate::lsn::Lsn;
use crate::util::size_conversions::at_most;
use crate::wal::observe::recovery_report::{Cut, Recovery};
use crate::wal::options::{ReadMode, TailPolicy};
use crate::wal::parallel::Cores;
use crate::wal::segment::{Segment, Tip, find_streams, load_footer};

/// The result of the tail scan. Nothing has been changed on disk yet.
pub(crate) struct TailScan {
    pub(super) tip: Tip,
    pub(super) tail: Option<Tail>,
    /// The newest files, newest first, that are dropped from the log because they hold no valid
    /// data and are not proven durable.
    pub(super) dropped: Vec<String>,
    /// The durability evidence that the dropped files give for earlier segments.
    dropped_evidence: Option<Witness>,
    pub(super) corrupt: Vec<CorruptBlock>,
    cuts: Vec<Cut>,
    clean: bool,
    scanned: u64,
    blocks: u64,
    records: u64,
    /// Blocks and records in the newest segment.
    newest: Option<Counts>,
}

/// The numbers of intact blocks and records in a segment.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counts {
    pub(crate) blocks: u64,
    pub(crate) records: u64,
}

impl Counts {
    /// `None` if the scan has skipped corruption that the checkpoint covers.
    fn of(scan: &Scan) -> Option<Counts> {
        if scan.is_partial {
            return None;
        }
        Some(Counts { blocks: scan.blocks, records: scan.records })
    }
}

/// The newest segment, its end, and the part that must be rewritten.
pub(super) struct Tail {
    pub(super) segment: Arc<Segment>,
    pub(super) end: Lsn,
    /// The start of the first block that is not proven durable.
    pub(super) unproven: Option<BlockBoundary>,
    /// The segment's header, if even the header is not proven durable. The segment that recovery
    /// rewrites the blocks into then replaces this one and takes over its predecessor.
    pub(super) replaces: Option<SegmentHeader>,
}

impl TailScan {
    fn nothing() -> Self {
        TailScan {
            tip: Tip { segment: None, end: Lsn::ZERO, digest: 0 },
            tail: None,
            dropped: Vec::new(),
            dropped_evidence: None,
            corrupt: Vec::new(),
            cuts: Vec::new(),
            clean: true,
            scanned: 0,
            blocks: 0,
            records: 0,
            newest: None,
        }
    }

    fn count_newest(&mut self, scan: &Scan) {
        self.scanned += 1;
        self.blocks += scan.blocks;
        self.records += scan.records;
        self.newest = Counts::of(scan);
        self.corrupt.extend_from_slice(&scan.corrupt);
    }

    /// Determines where the log ends and which part of the newest segment must be rewritten.
    /// Returns `true` if the previous segment must be examined as the newest instead.
    fn settle_end(
        &mut self,
        newest: &ChainSegment,
        before: Option<&ChainSegment>,
        scan: &Scan,
        witness: Witness,
    ) -> Result<bool> {
        let BlockBoundary { lsn: end, digest } = drop_unproven_marker(scan, witness.durable);
        let proven = header_is_proven(newest, before, witness.durable);
        if end == newest.segment.first_lsn() && !proven {
            self.drop_newest(newest, witness)?;
            return before.map_or(Ok(false), |before| has_block_at(&before.segment, self.tip.end));
        }
        let unproven =
            scan.unproven.iter().find(|block| (witness.durable..end).contains(&block.lsn)).copied();
        self.tip = Tip { segment: Some(newest.segment.id()), end, digest };
        let replaces = (!proven).then_some(newest.header);
        self.tail = Some(Tail { segment: Arc::clone(&newest.segment), end, unproven, replaces });
        Ok(false)
    }

    /// Drops the newest segment, so that the log ends where its predecessor does.
    fn drop_newest(&mut self, newest: &ChainSegment, witness: Witness) -> Result<()> {
        self.dropped.push(newest.segment.name.clone());
        self.dropped_evidence = Some(witness);
        self.tip = match newest.header.predecessor {
            Some(p) => Tip { segment: Some(p.id), end: p.end, digest: p.digest },
            None => Tip { segment: None, end: newest.segment.first_lsn(), digest: 0 },
        };
        // Rotation skips the LSNs between two segments, and none of those was ever durable.
        // Evidence for an LSN beyond the new end therefore means that durable data is missing.
        let end = self.tip.end;
        let durable = witness.durable;
        let proof = if end < durable { Proof::Below } else { Proof::Beyond };
        let facts =
            Facts { within: Some(Within::Newest), proof: Some(proof), found: Found::Unwritten, policy: None };
        decide(facts).refuse(|| {
            let reason = CorruptionReason::MissingTail;
            Corruption::new(&newest.segment.path, PAGE as u64, end..durable, reason).witnessed(Some(witness))
        })
    }

    /// Where the log ends.
    pub(crate) fn end(&self) -> Lsn {
        self.tip.end
    }

    /// The start of the first block that is not proven durable, if there is one.
    pub(crate) fn unproven(&self) -> Option<Lsn> {
        Some(self.tail.as_ref()?.unproven?.lsn)
    }

    /// Blocks and records in the newest segment; `None` if there is none, or if it has corruption
    /// that the checkpoint covers.
    pub(crate) fn newest_counts(&self) -> Option<Counts> {
        self.newest
    }

    /// Whether the log was closed cleanly.
    pub(crate) fn was_closed(&self) -> bool {
        self.clean
    }

    /// The parts of the torn tail to truncate.
    pub(crate) fn into_cuts(self) -> Vec<Cut> {
        self.cuts
    }

    pub(crate) fn fill(&self, report: &mut Recovery, catalog: &Catalog) {
        report.clean = self.clean;
        report.segments = catalog.members.len() as u64;
        report.scanned = self.scanned;
        report.blocks = self.blocks;
        report.records = self.records;
        report.cut.clone_from(&self.cuts);
        let mut bytes = 0;
        for member in &catalog.members {
            let end = member.segment.end().unwrap_or(self.tip.end);
            // A dropped newest segment begins after the end of the log, and counts as 0 bytes.
            bytes += end.distance_from(member.segment.first_lsn()).unwrap_or(0);
        }
        report.bytes = bytes;
    }
}

/// The options of a tail scan.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScanOptions<'a> {
    pub(crate) policy: TailPolicy,
    pub(crate) read_mode: ReadMode,
    pub(crate) cores: Cores,
    /// The caller has already read the sealed segments and loaded their footers.
    pub(crate) newest_only: bool,
    pub(crate) is_replaceable: Option<IsReplaceable>,
    pub(crate) intact: &'a IntactSegments,
}

impl ScanOptions<'_> {
    fn replaceable_below(self, durable: Lsn) -> Option<Replaceable> {
        self.is_replaceable.map(|is_replaceable| Replaceable { is_replaceable, durable })
    }
}

/// Reads the footer of each sealed segment, or scans it, and decides where the newest segment ends.
/// Changes nothing on disk.
pub(crate) fn scan_tail(
    catalog: &Catalog,
    sb: &Superblock,
    scan_options: ScanOptions<'_>,
) -> Result<TailScan> {
    let mut tail_scan = TailScan::nothing();
    let mut members = &catalog.members[..];
    if members.is_empty() {
        no_segment(catalog, sb, scan_options.policy, &mut tail_scan)?;
        tail_scan.clean = tail_scan.cuts.is_empty() && !sb.awaits_records();
        return Ok(tail_scan);
    }
    if !scan_options.newest_only {
        read_sealed(catalog, sb, scan_options, &mut tail_scan)?;
    }
    check_empty(catalog, sb)?;
    while let Some((newest, earlier)) = members.split_last() {
        if !check_newest_segment(catalog, newest, earlier.last(), sb, scan_options, &mut tail_scan)? {
            break;
        }
        members = earlier;
        if let Some(newest) = members.last() {
            newest.segment.set_end(Lsn::MAX);
        }
    }
    Ok(tail_scan)
}

/// Decides where the newest segment ends. Returns `true` only if the segment is dropped and the
/// previous one has a block at its recorded end, as after a failover. The caller must then examine
/// the previous segment.
fn check_newest_segment(
    catalog: &Catalog,
    newest: &ChainSegment,
    before: Option<&ChainSegment>,
    sb: &Superblock,
    scan_options: ScanOptions<'_>,
    tail_scan: &mut TailScan,
) -> Result<bool> {
    let of_other_files = catalog.strays.iter().map(|stray| stray.witness).chain(tail_scan.dropped_evidence);
    let proven = of_other_files.map(|witness| witness.durable).fold(sb.durable, Lsn::max);
    let mut scan = scan_options.intact.scan_newest(newest, scan_options.cores, sb.covered(), proven)?;
    let witness = best_witness(newest, before, &scan, sb).better(tail_scan.dropped_evidence);
    // The evidence that a block was durable comes after it, so accepting its corruption takes a
    // second scan.
    if scan.end < witness.durable
        && let Some(replaceable) = scan_options.replaceable_below(witness.durable)
    {
        scan = scan_from(&newest.segment, newest.start(), None, scan_options.cores, Some(replaceable))?;
    }
    if let Some(referenced) = load_footer(&newest.segment, scan.end, ReadMode::Pread)? {
        successor_missing(&newest.segment, referenced.footer.end)?;
    }
    judge(newest, &scan, witness, scan_options.policy, tail_scan)?;
    if tail_scan.dropped.is_empty() {
        check_strays(catalog, scan.end, witness.durable, scan_options.policy, tail_scan)?;
    }
    tail_scan.count_newest(&scan);
    // An open and a close bring the superblock's durable LSN to the end of the log.
    tail_scan.clean = tail_scan.cuts.is_empty() && sb.durable == scan.end && !sb.awaits_records();
    tail_scan.settle_end(newest, before, &scan, witness)
}

/// Whether a segment has a valid block at the end that its successor records. That happens when a
/// write stalled or failed and the log failed over. If nothing became durable after the failover,
/// that block is part of the log again.
fn has_block_at(segment: &Segment, end: Lsn) -> Result<bool> {
    if end >= segment.limit() {
        return Ok(false);
    }
    match segment.read_block_header(end, segment.limit()) {
        Ok(_) => Ok(true),
        Err(Error::Corruption(_)) => Ok(false),
        Err(e) => Err(e),
    }
}

/// Checks a log without segments. It is valid only if nothing was ever durable.
fn no_segment(
    catalog: &Catalog,
    sb: &Superblock,
    policy: TailPolicy,
    tail_scan: &mut TailScan,
) -> Result<()> {
    let witness = of_superblock(sb);
    decide(Facts::of_newest(Lsn::ZERO, sb.durable, Found::Unwritten, policy)).refuse(|| {
        let reason = CorruptionReason::MissingTail;
        let file = catalog.dir.join(superblock::FILE_NAME);
        Corruption::new(file, 0, Lsn::ZERO..sb.durable, reason).witnessed(Some(witness))
    })?;
    check_strays(catalog, Lsn::ZERO, Lsn::ZERO, policy, tail_scan)
}

fn of_superblock(sb: &Superblock) -> Witness {
    Witness { source: WitnessSource::Superblock, durable: sb.durable }
}

/// The evidence that proves the highest LSN durable. That LSN is D in the verdict table of
/// `tail_verdict`.
fn best_witness(
    newest: &ChainSegment,
    before: Option<&ChainSegment>,
    scan: &Scan,
    sb: &Superblock,
) -> Witness {
    let own = Witness { source: WitnessSource::Successor, durable: newest.header.durable };
    let others = [Some(of_superblock(sb)), scan.witness, first_block(newest, before, sb)];
    others.into_iter().fold(own, Witness::better)
}

/// The error for a newest segment that has a footer. A footer is written only after the successor
/// is durable, so that successor is missing.
fn successor_missing(segment: &Segment, end: Lsn) -> Result<()> {
    let witness = Witness { source: WitnessSource::Footer, durable: end };
    decide(Facts::of_files(Found::Missing))
        .refuse(|| segment.damage(end, end, CorruptionReason::MissingSegment).witnessed(Some(witness)))
}

/// Evidence that a segment's first block was durable: the superblock names the segment as having
/// one, or the preceding segment got its footer, which is written only after that block is durable.
/// A file truncated to its final length is about to get its footer.
fn first_block(member: &ChainSegment, before: Option<&ChainSegment>, sb: &Superblock) -> Option<Witness> {
    let durable = member.segment.first_lsn().plus(1);
    let source = if sb.newest == Some(member.segment.id()) {
        WitnessSource::Superblock
    } else if before.is_some_and(|member| had_footer(&member.segment)) {
        WitnessSource::Footer
    } else {
        return None;
    };
    Some(Witness { source, durable })
}

/// Whether a segment has a footer or was about to get one: until its footer is written, a file
/// keeps its full length.
fn had_footer(segment: &Segment) -> bool {
    segment.footer().is_some() || segment.file_bytes() < segment.offset(segment.limit())
}

/// Checks that no evidence claims a durable block in a segment that its successor records as empty.
/// If the successor were dropped, this segment would be the newest, and that evidence would make it
/// look corrupt.
fn check_empty(catalog: &Catalog, sb: &Superblock) -> Result<()> {
    let mut before = None;
    for (member, end) in catalog.sealed() {
        let first = member.segment.first_lsn();
        if end.end == first
            && let Some(witness) = first_block(member, before, sb)
        {
            let damage = member.segment.damage(first, witness.durable, CorruptionReason::SegmentChain);
            decide(Facts::of_files(Found::Overlap)).refuse(|| damage.witnessed(Some(witness)))?;
        }
        before = Some(member);
    }
    Ok(())
}

/// Whether the newest segment's header page is durable. It is written with the first block, so it
/// is durable if that block is. It also counts as durable if all earlier segments were released,
/// because dropping it would restart the log at LSN 0.
fn header_is_proven(newest: &ChainSegment, before: Option<&ChainSegment>, durable: Lsn) -> bool {
    let first = newest.segment.first_lsn();
    durable > first || (before.is_none() && first > Lsn::ZERO)
}

/// The end of the log and the digest there. If the last block is an empty marker block that is not
/// proven durable, it is dropped instead of rewritten, because it holds no data.
fn drop_unproven_marker(scan: &Scan, proven: Lsn) -> BlockBoundary {
    match scan.unproven.back() {
        Some(marker) if scan.ends_with_marker() && marker.lsn >= proven => *marker,
        _ => BlockBoundary { lsn: scan.end, digest: scan.digest },
    }
}

/// Loads the footers of the sealed segments, and scans those that have none.
fn read_sealed(
    catalog: &Catalog,
    sb: &Superblock,
    scan_options: ScanOptions<'_>,
    tail_scan: &mut TailScan,
) -> Result<()> {
    let mut without = Vec::new();
    for (member, end) in catalog.sealed() {
        match load_footer(&member.segment, end.end, scan_options.read_mode)? {
            Some(footer) if footer.footer.digest == end.digest => {
                tail_scan.blocks += footer.footer.blocks;
                tail_scan.records += footer.footer.records;
                member.segment.set_footer(footer);
            }
            // The footer and the successor's header are both valid, but disagree about the
            // segment's last block.
            Some(_) => {
                let contradiction = member.segment.damage(end.end, end.end, CorruptionReason::Footer);
                decide(Facts::of_sealed(Found::Torn)).refuse(|| contradiction)?;
            }
            None => without.push((member, end)),
        }
    }
    let scan_one = |(member, end): &(&ChainSegment, Predecessor)| {
        let replaceable = scan_options.replaceable_below(end.end);
        scan_sealed_accepting(member, end, sb.covered(), replaceable, scan_options.intact)
    };
    for scan in scan_options.cores.map(&without, scan_one)? {
        tail_scan.scanned += 1;
        tail_scan.blocks += scan.blocks;
        tail_scan.records += scan.records;
        tail_scan.corrupt.extend(scan.corrupt);
    }
    Ok(())
}

/// Scans a sealed segment. All of it must be valid, up to the end and digest that its successor
/// records, except for the bytes below `covered`. Returns `None` if any of those are corrupt.
pub(crate) fn scan_sealed(
    member: &ChainSegment,
    end: &Predecessor,
    covered: Lsn,
    intact: &IntactSegments,
) -> Result<Option<Counts>> {
    scan_sealed_accepting(member, end, covered, None, intact).map(|scan| Counts::of(&scan))
}

fn scan_sealed_accepting(
    member: &ChainSegment,
    end: &Predecessor,
    covered: Lsn,
    replaceable: Option<Replaceable>,
    intact: &IntactSegments,
) -> Result<Scan> {
    let segment = &member.segment;
    let scan = match replaceable {
        Some(_) => scan_from(segment, member.start(), Some(end.end), Cores::ONE, replaceable)?,
        None => intact.scan_sealed(member, end, covered)?,
    };
    let (found, reason) = match scan.stop {
        _ if scan.end == end.end && scan.digest == end.digest => return Ok(scan),
        Stop::Torn(damage) => (Found::Torn, damage.reason),
        Stop::Unwritten => (Found::Unwritten, CorruptionReason::BlockHeader),
        Stop::End if scan.end < end.end => (Found::Short, CorruptionReason::ShortFile),
        Stop::End => (Found::Torn, CorruptionReason::BlockChain),
    };
    let witness = Witness { source: WitnessSource::Successor, durable: end.end };
    let damage = damaged(segment, &scan, reason, end.end, Some(witness))?;
    decide(Facts::of_sealed(found)).refuse(|| damage)?;
    Ok(scan)
}

/// Applies the verdict table (see `tail_verdict`) to the newest segment.
fn judge(
    newest: &ChainSegment,
    scan: &Scan,
    witness: Witness,
    policy: TailPolicy,
    tail_scan: &mut TailScan,
) -> Result<()> {
    let (found, reason) = match scan.stop {
        Stop::Torn(damage) if damage.reason == CorruptionReason::ShortFile => (Found::Short, damage.reason),
        Stop::Torn(damage) => (Found::Torn, damage.reason),
        Stop::Unwritten | Stop::End => (Found::Unwritten, CorruptionReason::MissingTail),
    };
    let segment = &newest.segment;
    match decide(Facts::of_newest(scan.end, witness.durable, found, policy)) {
        Verdict::CleanEnd => Ok(()),
        Verdict::Cut => {
            tail_scan.clean = false;
            tail_scan.cuts.push(cut(segment, scan, reason, witness.durable)?);
            Ok(())
        }
        Verdict::Refuse => Err(damaged(segment, scan, reason, witness.durable, Some(witness))?.into()),
        Verdict::RefuseUnproven => Err(damaged(segment, scan, reason, scan.written, None)?.into()),
    }
}

fn cut(segment: &Segment, scan: &Scan, reason: CorruptionReason, proven: Lsn) -> Result<Cut> {
    let end = scan.written.max(scan.end);
    Ok(Cut {
        file: segment.path.clone(),
        offset: segment.offset(scan.end),
        bytes: end.since(scan.end),
        lsns: scan.end..end,
        reason,
        proven,
        streams: streams(segment, scan.end, end)?,
        has_flipped_bit: has_flipped_bit(segment, scan.end)?,
    })
}

fn damaged(
    segment: &Segment,
    scan: &Scan,
    reason: CorruptionReason,
    end: Lsn,
    witness: Option<Witness>,
) -> Result<Corruption> {
    let at = match scan.stop {
        Stop::Torn(damage) => damage.at,
        _ => 0,
    };
    let hit = streams(segment, scan.end, end)?;
    let mut corruption = segment.damage(scan.end, end, reason).witnessed(witness).hitting(hit);
    corruption.offset = corruption.offset.saturating_add(at);
    Ok(corruption)
}

/// The streams (group ids) and sequence numbers in the labels of the records between two LSNs. The
/// search is bounded.
pub(super) fn streams(segment: &Segment, from: Lsn, to: Lsn) -> Result<Vec<crate::lsn::StreamRange>> {
    const MOST: usize = 16 << 20;
    // The proven LSN `to` may lie before the corruption at `from`; the range is then empty.
    let len = at_most(MOST, to.distance_from(from).unwrap_or(0));
    let file_len = segment.file.len().map_err(Error::at("stat", &segment.path))?;
    let mut bytes = vec![0; at_most(len, file_len.saturating_sub(segment.offset(from)))];
    let got = crate::io::read_full_at(&*segment.file, &mut bytes, segment.offset(from))
        .map_err(Error::at("read", &segment.path))?;
    bytes.truncate(got);
    Ok(find_streams(&bytes, &segment.identity, from))
}

/// Judges the files that hold blocks but no valid header: each is a torn write, or corruption if it
/// is proven durable.
fn check_strays(
    catalog: &Catalog,
    end: Lsn,
    proven: Lsn,
    policy: TailPolicy,
    tail_scan: &mut TailScan,
) -> Result<()> {
    for stray in &catalog.strays {
        let Range { start, end: block_end } = stray.block;
        let witness = stray.witness;
        let verdict = decide(Facts::of_newest(end, witness.durable, Found::Torn, policy));
        let streams = streams(&stray.segment, start, witness.durable.max(block_end))?;
        let file = stray.segment.path.clone();
        let offset = PAGE as u64;
        let reason = CorruptionReason::SegmentHeader;
        if verdict != Verdict::Cut {
            let witness = (verdict == Verdict::Refuse).then_some(witness);
            let lsns = end..witness.map_or(block_end, |w| w.durable);
            return Err(Corruption::new(file, offset, lsns, reason)
                .witnessed(witness)
                .hitting(streams)
                .into());
        }
        let bytes = block_end.since(start);
        let lsns = start..block_end;
        tail_scan.cuts.push(Cut {
            file,
            offset,
            bytes,
            lsns,
            reason,
            proven,
            streams,
            has_flipped_bit: false,
        });
    }
    Ok(())
}
