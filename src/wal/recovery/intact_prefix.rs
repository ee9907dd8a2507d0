//! The intact prefix of a corrupt log: the longest run of valid data from the oldest segment on.
//!
//! [`Catalog`](super::Catalog) walks from the newest segment backwards and fails at the first
//! inconsistency, because it must not lose data. This module walks forwards, and the first
//! inconsistency ends the prefix. A repair discards everything after it.
//!
//! ```text
//!   oldest ──> ... ──> last, up to its corruption    |  its rest, its successors, any other file that claims LSNs
//!   \____________________ members _________________/ | \______________________ beyond ______________________/
//! ```
//!
//! Corruption that the checkpoint covers does not end the prefix. This module only reads.

use std::sync::Arc;

use super::broken_chain::{LooseFile, Unchained, UnchainedSegment};
use super::intact_segments::IntactSegments;
use super::scan::{BlockBoundary, Scan, scan};
use super::segment_catalog::{ChainSegment, check_neighbours};
use crate::error::Result;
use crate::format::superblock::Superblock;
use crate::io::Disk;
use crate::lsn::{Lsn, SegmentId};
use crate::wal::options::ReadMode;
use crate::wal::parallel::Cores;
use crate::wal::segment::{has_corrupt_footer, load_footer};

/// The state of the footer of a segment in the log's intact prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FooterState {
    /// The footer is valid and matches the segment.
    Good,
    /// The segment has no valid footer.
    Missing,
    /// The footer's summary is corrupt.
    Damaged,
}

/// A segment that is intact up to `end`.
#[derive(Debug)]
pub(crate) struct KeptSegment {
    pub(crate) member: ChainSegment,
    pub(crate) end: Lsn,
    pub(crate) footer_state: FooterState,
    /// From this block on, the segment is intact and can be copied. It is the first block, unless
    /// the checkpoint covers corruption here. `None` if no intact block follows that corruption.
    pub(crate) copy_from: Option<BlockBoundary>,
}

impl KeptSegment {
    pub(crate) fn is_copied_whole(&self) -> bool {
        self.copy_from == Some(self.member.start())
    }
}

/// The intact prefix of a corrupt log: the valid data from the oldest segment up to the first
/// inconsistency, and the files beyond that point.
#[derive(Debug)]
pub(crate) struct Prefix {
    /// Oldest first; the last one is not empty.
    pub(crate) kept: Vec<KeptSegment>,
    /// Sorted by name.
    pub(crate) beyond: Vec<LooseFile>,
    /// Files that a shrunk file has replaced. They would take its place if it were removed.
    pub(crate) superseded: Vec<String>,
    /// The highest segment id that may be in use.
    pub(crate) highest_id: SegmentId,
}

impl Prefix {
    /// Reads and verifies everything that is intact.
    pub(crate) fn read(disk: &Arc<dyn Disk>, sb: &Superblock, intact: &IntactSegments) -> Result<Self> {
        let files = Unchained::read(disk, sb, intact)?;
        let chain = files.chain();
        let mut chain = chain.iter().copied();
        let mut kept: Vec<KeptSegment> = Vec::new();
        let mut next = chain.next().filter(|first| !first.follows_gap(None, sb.oldest)).and_then(as_member);
        while let Some(member) = next.take() {
            let successor = chain.next().and_then(as_member).filter(|later| continues(&member, later));
            let named = successor.as_ref().and_then(|later| later.header.predecessor);
            let found = match &named {
                Some(end) => intact.scan_sealed(&member, end, sb.covered())?,
                None => intact.scan_newest(&member, Cores::ONE, sb.covered(), sb.durable)?,
            };
            let mut state = FooterState::Missing;
            if named.is_some_and(|named| found.end == named.end && found.digest == named.digest) {
                state = footer_state(&member, &found)?;
                next = successor;
            }
            let copy_from = if found.is_partial { found.last_block } else { Some(member.start()) };
            kept.push(KeptSegment { member, end: found.end, footer_state: state, copy_from });
        }
        // A truncation copies the end of the last segment, which must have an intact block for
        // that. A segment may also have been sealed before its first block.
        while let Some(last) = kept.last_mut() {
            let start = last.member.start();
            if last.copy_from.is_none() {
                last.end = scan(&last.member.segment, start.digest, Some(last.end), Cores::ONE)?.end;
                last.copy_from = Some(start);
            }
            if last.end > start.lsn {
                break;
            }
            kept.pop();
        }
        let mut beyond = Vec::new();
        for UnchainedSegment { segment, header, .. } in files.segments {
            if kept.binary_search_by_key(&segment.id(), |k| k.member.segment.id()).is_err() {
                let name = segment.name.clone();
                beyond.push(LooseFile { name, segment: Some(segment), has_header: header.is_some() });
            }
        }
        for file in files.loose {
            if file.segment.is_none() || file.was_written()? {
                beyond.push(file);
            }
        }
        beyond.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Prefix { kept, beyond, superseded: files.superseded, highest_id: files.highest_id })
    }

    /// The end of the intact part.
    pub(crate) fn end(&self) -> Option<Lsn> {
        self.kept.last().map(|k| k.end)
    }
}

fn footer_state(member: &ChainSegment, scan: &Scan) -> Result<FooterState> {
    let end = scan.end;
    Ok(match load_footer(&member.segment, end, ReadMode::Pread)? {
        Some(footer) if scan.is_partial && footer.is_whole() => FooterState::Good,
        Some(footer) if footer.agrees_with(scan.blocks, scan.records) => FooterState::Good,
        Some(_) => FooterState::Damaged,
        None if has_corrupt_footer(&member.segment, end)? => FooterState::Damaged,
        None => FooterState::Missing,
    })
}

fn as_member(one: &UnchainedSegment) -> Option<ChainSegment> {
    Some(ChainSegment { segment: Arc::clone(&one.segment), header: one.header? })
}

fn continues(earlier: &ChainSegment, later: &ChainSegment) -> bool {
    later.header.predecessor.is_some_and(|named| named.id == earlier.segment.id())
        && check_neighbours(earlier, later).is_ok()
}
