//! One verification pass over the whole log.

use std::sync::Arc;

use super::progress::Meter;
use super::report::{SegmentCheck, VerifyReport};
use crate::error::{CorruptionReason, Error, Result, Witness};
use crate::format::segment::Predecessor;
use crate::format::superblock::Superblock;
use crate::inspect::read_retry::{Fault as _, Location, overtaken};
use crate::io::{Access, Disk, names};
use crate::lsn::{Lsn, SegmentId};
use crate::wal::observe::recovery_report::Cut;
use crate::wal::options::{ReadMode, TailPolicy};
use crate::wal::parallel::Cores;
use crate::wal::recovery::{
    Catalog, ChainSegment, Counts, IntactSegments, ScanOptions, Unchained, UnchainedSegment, is_log_name,
    proven_by, scan_sealed, scan_tail, walk, witness,
};
use crate::wal::segment::{Segment, SuperblockFile, has_corrupt_footer, last_block_end, load_footer};

/// Reads the whole log and reports all faults. A concurrent writer's changes may appear as faults.
pub(super) fn check(
    disk: &Arc<dyn Disk>,
    intact: &IntactSegments,
    meter: &mut Meter<'_>,
) -> Result<VerifyReport> {
    let sb = match SuperblockFile::read(disk) {
        Ok(sb) => sb,
        Err(Error::Corruption(c)) => {
            let mut report = VerifyReport::empty();
            report.add(*c);
            match crate::wal::recovery::assumed(disk)? {
                Some(sb) => {
                    report.uuid = Some(sb.uuid);
                    file_by_file(disk, &sb, &mut report, meter)?;
                }
                None => report.foreign = foreign(disk)?,
            }
            return Ok(report);
        }
        Err(e) => return Err(e),
    };
    let mut report = check_under(disk, &sb, intact, meter)?;
    let newest = report.segments.last().map_or(sb.oldest, |s| s.id);
    let oldest = SuperblockFile::read(disk)?.oldest;
    forget_released(&mut report, oldest);
    overtaken(disk, newest, oldest).into_iter().for_each(|fault| report.add(fault));
    Ok(report)
}

/// Like [`check`], for a log with this superblock.
pub(super) fn check_under(
    disk: &Arc<dyn Disk>,
    sb: &Superblock,
    intact: &IntactSegments,
    meter: &mut Meter<'_>,
) -> Result<VerifyReport> {
    let mut report = VerifyReport { uuid: Some(sb.uuid), owner: sb.owner, ..VerifyReport::empty() };
    match Catalog::read(disk, sb, Access::Read) {
        Ok(catalog) => in_order(&catalog, sb, intact, &mut report, meter)?,
        Err(Error::Corruption(c)) => {
            report.add(*c);
            file_by_file(disk, sb, &mut report, meter)?;
        }
        Err(e) => return Err(e),
    }
    Ok(report)
}

/// The torn tail that recovery would truncate now. Sealed segments are not read.
pub(super) fn cuts_now(disk: &Arc<dyn Disk>) -> Result<Vec<Cut>> {
    let sb = SuperblockFile::read(disk)?;
    let catalog = Catalog::read(disk, &sb, Access::Read)?;
    Ok(scan_tail(&catalog, &sb, newest_only(&IntactSegments::default()))?.into_cuts())
}

fn newest_only(intact: &IntactSegments) -> ScanOptions<'_> {
    ScanOptions {
        policy: TailPolicy::Truncate,
        is_replaceable: None,
        read_mode: ReadMode::Pread,
        cores: Cores::all(),
        newest_only: true,
        intact,
    }
}

/// The files in the directory with names that the log never uses. If no segment identifies the log,
/// there is no UUID to compare, so only the names can show that a file is not part of it.
fn foreign(disk: &Arc<dyn Disk>) -> Result<Vec<String>> {
    let mut names = names(&**disk)?;
    names.retain(|name| !is_log_name(name));
    Ok(names)
}

/// Drops the results for segments released during the pass, whose files may have been recycled.
fn forget_released(report: &mut VerifyReport, oldest: SegmentId) {
    report.problems.retain(|p| Location::of(p).rests_on().is_none_or(|id| id >= oldest));
    report.before_checkpoint.retain(|p| Location::of(p).rests_on().is_none_or(|id| id >= oldest));
    report.segments.retain(|s| s.id >= oldest);
    if let Some(first) = report.segments.first() {
        report.first_lsn = first.first_lsn;
    }
}

/// Checks a log whose chain of segments is intact: each one continues from its predecessor.
fn in_order(
    catalog: &Catalog,
    sb: &Superblock,
    intact: &IntactSegments,
    report: &mut VerifyReport,
    meter: &mut Meter<'_>,
) -> Result<()> {
    report.first_lsn = catalog.members.first().map_or(Lsn::ZERO, |m| m.segment.first_lsn());
    report.foreign.clone_from(&catalog.foreign);
    report.foreign.sort();
    let ended: u64 = catalog.sealed().map(|(member, end)| extent(&member.segment, end.end)).sum();
    // The newest segment counts with its full capacity, because the space after its last block is
    // searched for signs of further blocks.
    let room = catalog.members.last().map_or(0, |m| extent(&m.segment, m.segment.limit()));
    meter.begin(ended.saturating_add(room));
    for (member, end) in catalog.sealed() {
        check_sealed(member, &end, sb.covered(), intact, report)?;
        meter.add(extent(&member.segment, end.end));
    }
    check_newest(catalog, sb, intact, report)?;
    if !catalog.members.is_empty() {
        meter.add(room);
    }
    Ok(())
}

/// The bytes of a segment up to its end.
fn extent(segment: &Segment, end: Lsn) -> u64 {
    end.since(segment.first_lsn())
}

/// Checks every byte of a sealed segment, including its footer.
fn check_sealed(
    member: &ChainSegment,
    end: &Predecessor,
    covered: Lsn,
    intact: &IntactSegments,
    report: &mut VerifyReport,
) -> Result<()> {
    let segment = &member.segment;
    let footer = load_footer(segment, end.end, ReadMode::Pread)?;
    let has_footer = footer.is_some();
    let scanned = scan_sealed(member, end, covered, intact);
    let mut bad_footer = !has_footer && has_corrupt_footer(segment, end.end)?;
    if let Some(footer) = footer {
        bad_footer = match &scanned {
            Ok(Some(counts)) => !footer.agrees_with(counts.blocks, counts.records),
            Ok(None) | Err(_) => !footer.is_whole(),
        };
        if footer.footer.digest == end.digest {
            segment.set_footer(footer);
        } else {
            // Report the digest mismatch first, because it makes recovery refuse the log.
            report.add(segment.damage(end.end, end.end, CorruptionReason::Footer));
        }
    }
    let counts = match scanned {
        Ok(Some(counted)) => counted,
        Ok(None) => covered_damage(member, end.end, report)?,
        Err(Error::Corruption(first)) => {
            report.add(*first);
            let previous = member.header.previous_digest();
            all_damage(segment, Some(previous), end.end, witness(*end), report)?
        }
        Err(e) => return Err(e),
    };
    if bad_footer {
        report.add(segment.damage(end.end, end.end, CorruptionReason::Footer));
    }
    report.segments.push(SegmentCheck { footer: has_footer, ..segment_check(segment, end.end, counts) });
    Ok(())
}

/// Reports the torn tail and all corruption in the newest segment.
fn check_newest(
    catalog: &Catalog,
    sb: &Superblock,
    intact: &IntactSegments,
    report: &mut VerifyReport,
) -> Result<()> {
    let newest = catalog.members.last();
    match scan_tail(catalog, sb, newest_only(intact)) {
        Ok(tail_scan) => {
            report.end_lsn = tail_scan.end();
            if let Some(newest) = newest {
                let counted = match tail_scan.newest_counts() {
                    Some(counted) => counted,
                    None => covered_damage(newest, tail_scan.end(), report)?,
                };
                report.segments.push(segment_check(&newest.segment, tail_scan.end(), counted));
            }
            report.torn = tail_scan.into_cuts();
        }
        Err(Error::Corruption(first)) => {
            let file = first.file.clone();
            let proven = first.lsns.end;
            let witness = first.witness;
            report.add(*first);
            let Some(newest) = newest else { return Ok(()) };
            let segment = &newest.segment;
            let end = last_block_end(segment)?;
            let previous = newest.header.previous_digest();
            let found = walk(segment, Some(previous), end, witness)?;
            if file == segment.path {
                found.damage.into_iter().filter(|d| d.lsns.start < proven).for_each(|d| report.add(d));
            }
            report.end_lsn = end;
            report.segments.push(segment_check(segment, end, found.counts));
        }
        Err(e) => return Err(e),
    }
    Ok(())
}

/// Checks each segment file on its own, for a log whose chain of segments is broken.
fn file_by_file(
    disk: &Arc<dyn Disk>,
    sb: &Superblock,
    report: &mut VerifyReport,
    meter: &mut Meter<'_>,
) -> Result<()> {
    let unchained = Unchained::read(disk, sb, &IntactSegments::default())?;
    unchained.damage.into_iter().for_each(|d| report.add(d));
    report.foreign = unchained.foreign;
    report.foreign.sort();
    meter.begin(unchained.segments.iter().map(|one| extent(&one.segment, one.end)).sum());
    report.first_lsn = unchained.segments.first().map_or(Lsn::ZERO, |one| one.segment.first_lsn());
    for one in &unchained.segments {
        check_unchained(one, sb, report)?;
        report.end_lsn = report.end_lsn.max(one.end);
        meter.add(extent(&one.segment, one.end));
    }
    Ok(())
}

fn check_unchained(unchained: &UnchainedSegment, sb: &Superblock, report: &mut VerifyReport) -> Result<()> {
    let segment = &unchained.segment;
    let previous = unchained.previous();
    let footer = load_footer(segment, unchained.end, ReadMode::Pread)?;
    let is_footer_corrupt = match &footer {
        Some(footer) => !footer.is_whole(),
        None => has_corrupt_footer(segment, unchained.end)?,
    };
    if is_footer_corrupt {
        report.add(segment.damage(unchained.end, unchained.end, CorruptionReason::Footer));
    }
    let counted = match unchained.ended {
        Some(end) => all_damage(segment, previous, unchained.end, witness(end), report)?,
        None => {
            let in_file = proven_by(segment, previous)?;
            let own = unchained.header.map_or(Lsn::ZERO, |h| h.durable);
            let proven = in_file.max(own).max(sb.durable);
            let found = walk(segment, previous, unchained.end, None)?;
            found.damage.into_iter().filter(|d| d.lsns.start < proven).for_each(|d| report.add(d));
            found.counts
        }
    };
    report
        .segments
        .push(SegmentCheck { footer: footer.is_some(), ..segment_check(segment, unchained.end, counted) });
    Ok(())
}

/// Reports all corruption up to `end`, and returns the numbers of intact blocks and records.
fn all_damage(
    segment: &Segment,
    previous: Option<u32>,
    end: Lsn,
    witness: Witness,
    report: &mut VerifyReport,
) -> Result<Counts> {
    let found = walk(segment, previous, end, Some(witness))?;
    found.damage.into_iter().for_each(|d| report.add(d));
    Ok(found.counts)
}

/// Like [`all_damage`], for a segment that is intact from the checkpoint on.
fn covered_damage(member: &ChainSegment, end: Lsn, report: &mut VerifyReport) -> Result<Counts> {
    let found = walk(&member.segment, Some(member.header.previous_digest()), end, None)?;
    report.before_checkpoint.extend(found.damage);
    Ok(found.counts)
}

/// The report of a segment without a footer.
fn segment_check(segment: &Segment, end: Lsn, counts: Counts) -> SegmentCheck {
    SegmentCheck {
        file: segment.name.clone(),
        id: segment.id(),
        first_lsn: segment.first_lsn(),
        end_lsn: end,
        blocks: counts.blocks,
        records: counts.records,
        footer: false,
    }
}
