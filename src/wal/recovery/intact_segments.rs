//! The segments that an earlier pass of the same read-only operation has found intact.
//!
//! A tool opens a view and verifies the log, corruption is confirmed by a second pass, and a repair
//! verifies each of its steps. With these results, each of them reads only the other segments.
//!
//! A sealed segment never changes under its name. The newest one may grow, so its scan shows the
//! log as it was a moment ago. That scan is used only while no evidence proves a later LSN durable,
//! because its end would then look like lost data.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::covered::scan_uncovered;
use super::scan::{Scan, Stop};
use super::segment_catalog::ChainSegment;
use crate::error::Result;
use crate::format::segment::{Generation, Predecessor};
use crate::lsn::Lsn;
use crate::wal::parallel::Cores;
use crate::wal::segment::{LabelKinds, Segment, SegmentReader};

/// The scans by file name. Clones share them, so all clones must be used on the same files.
#[derive(Clone, Debug, Default)]
pub(crate) struct IntactSegments(Arc<Mutex<HashMap<String, IntactSegment>>>);

#[derive(Clone, Debug)]
struct IntactSegment {
    generation: Generation,
    /// The digest that the first block continues.
    previous: u32,
    is_sealed: bool,
    scan: Scan,
}

impl IntactSegments {
    /// Like [`scan_uncovered`], for a segment whose successor records this end.
    pub(super) fn scan_sealed(&self, member: &ChainSegment, end: &Predecessor, covered: Lsn) -> Result<Scan> {
        let is_whole = |scan: &Scan| scan.end == end.end && scan.digest == end.digest;
        let known = self.get(&member.segment, member.header.previous_digest());
        if let Some(known) = known.filter(|known| known.is_sealed && is_whole(&known.scan)) {
            return Ok(known.scan);
        }
        let scan = scan_uncovered(member, Some(end), Cores::ONE, covered)?;
        if is_whole(&scan) {
            self.insert(member, true, &scan);
        }
        Ok(scan)
    }

    /// Like [`scan_uncovered`], for the last segment. Other files prove the LSNs below `proven`.
    pub(super) fn scan_newest(
        &self,
        member: &ChainSegment,
        cores: Cores,
        covered: Lsn,
        proven: Lsn,
    ) -> Result<Scan> {
        if let Some(known) = self.newest(&member.segment, member.header.previous_digest(), proven) {
            return Ok(known);
        }
        let scan = scan_uncovered(member, None, cores, covered)?;
        // In any other case, the search after the last valid block has found something.
        if !matches!(scan.stop, Stop::Torn(_)) && scan.written == scan.end && scan.blocks > 0 {
            self.insert(member, false, &scan);
        }
        Ok(scan)
    }

    /// The earlier scan of a segment without a successor, if it reaches `proven`.
    pub(super) fn newest(&self, segment: &Segment, previous: u32, proven: Lsn) -> Option<Scan> {
        let known = self.get(segment, previous)?;
        if known.is_sealed || known.scan.end < proven {
            return None;
        }
        segment.note_seen(&known.scan.last_header?);
        Some(known.scan)
    }

    /// The kinds of the labels that the reader's records may have.
    pub(crate) fn label_kinds(&self, reader: &SegmentReader) -> LabelKinds {
        match self.0.lock().get(reader.file_name()) {
            Some(known) if reader.is_scanned_by(&known.generation, known.scan.records_end()) => {
                known.scan.label_kinds
            }
            _ => LabelKinds::ANY,
        }
    }

    /// A copy for a directory in which these files differ.
    #[must_use]
    pub(crate) fn without(&self, is_changed: impl Fn(&str) -> bool) -> IntactSegments {
        let mut unchanged = self.0.lock().clone();
        unchanged.retain(|name, _| !is_changed(name));
        IntactSegments(Arc::new(Mutex::new(unchanged)))
    }

    fn get(&self, segment: &Segment, previous: u32) -> Option<IntactSegment> {
        let known = self.0.lock().get(&segment.name).cloned();
        known.filter(|known| known.generation == segment.generation && known.previous == previous)
    }

    fn insert(&self, member: &ChainSegment, is_sealed: bool, scan: &Scan) {
        if scan.is_partial {
            return;
        }
        let generation = member.segment.generation;
        let previous = member.header.previous_digest();
        let intact = IntactSegment { generation, previous, is_sealed, scan: scan.clone() };
        self.0.lock().insert(member.segment.name.clone(), intact);
    }
}
