//! `GroupSummarizer`: answers the WAL's questions about groups, and summarizes sealed segments.
//!
//! A sealed segment's summary holds the positions of its entries, and replaces the positions kept
//! in memory. A batch is applied to its groups under the commit lock when it is assigned its LSN,
//! and a segment is sealed only after all its batches were assigned. So the groups already reflect
//! everything in a summary when it arrives.

use std::sync::Arc;

use crate::error::{Corruption, CorruptionReason};
use crate::groups::codec::Kind;
use crate::groups::reserve::admission::headroom;
use crate::groups::summary::decode::Effects;
use crate::groups::summary::{SegmentSummary, builder};
use crate::groups::table::GroupTable;
use crate::groups::types::error::Error;
use crate::repair::later_writes::is_relocation;
use crate::util::yielding::yielding;
use crate::wal::segment::{ReserveDemand, SegmentReader};
use crate::{Label, SegmentId, StreamRange, Summarizer, Summary};

/// Builds the summaries of sealed segments and replaces the groups' in-memory entry positions with
/// those in each summary.
#[derive(Debug)]
pub(in crate::groups) struct GroupSummarizer {
    groups: Arc<GroupTable>,
}

impl GroupSummarizer {
    pub(in crate::groups) fn new(groups: Arc<GroupTable>) -> Self {
        GroupSummarizer { groups }
    }

    /// Replaces the in-memory positions of a segment with those in its new summary.
    fn adopt(&self, segment: SegmentId, summary: &Summary) {
        // Ignore what cannot be decoded: those positions remain in memory, and the next open checks
        // the footer.
        let Ok((array, effects)) = Effects::of(segment, summary) else { return };
        for (id, effect) in yielding(effects.flatten()) {
            let Some(group) = self.groups.get(id) else { continue };
            let mut contents = group.contents.write();
            for range in effect.ranges() {
                contents.positions.adopt(range.slice, &array);
            }
        }
    }
}

impl Summarizer for GroupSummarizer {
    fn summarize(&self, segment: &SegmentReader, records: u64) -> crate::Result<Summary> {
        if crate::without('m') {
            return Ok(Summary::default());
        }
        let summary = match self.groups.recent.take(segment.id(), records) {
            Some(changes) => builder::summarize_changes(segment, &changes).inspect(|made| {
                debug_assert!(matches_records(segment, made), "{segment:?} was cached wrongly");
            }),
            None => builder::summarize(segment).map(|summary| summary.encode()),
        };
        match summary {
            Ok(summary) => Ok(summary),
            Err(Error::Log(e)) => Err(e),
            Err(other) => Err(as_corruption(segment, &other)),
        }
    }

    fn segment_moved(&self, segment: SegmentId) {
        self.groups.recent.forget(segment);
    }

    fn reserve_headroom(&self, demand: ReserveDemand) -> u64 {
        headroom(&self.groups, demand)
    }

    fn replaceable(&self) -> Option<fn(Label) -> bool> {
        // Replay needs only an entry's label, but the payload of a State or a field. It needs that
        // of a key too, and refuses the log itself so that the error can name the key.
        Some(|label| matches!(Kind::of(label), Some(Kind::Entry(_) | Kind::Relocated(_) | Kind::Key(_))))
    }

    fn is_relocation(&self, label: Label) -> bool {
        is_relocation(label.kind)
    }

    fn unreadable(&self) -> Vec<StreamRange> {
        self.groups.unreadable()
    }

    fn sealed(&self, segment: SegmentId, summary: &Summary) {
        self.adopt(segment, summary);
    }

    fn summary_moved(&self, segment: SegmentId, summary: &Summary) {
        // No group refers to a summary that cannot be decoded.
        let Ok(summary) = SegmentSummary::decode(segment, summary) else { return };
        for (id, effect) in &summary.effects {
            let Some(group) = self.groups.get(*id) else { continue };
            let mut contents = group.contents.write();
            for range in effect.ranges() {
                contents.positions.rebind(range.slice, &summary.positions, &summary.positions);
            }
        }
    }
}

/// Whether scanning the segment's records yields the same summary. True if they cannot be read.
fn matches_records(segment: &SegmentReader, made: &Summary) -> bool {
    builder::summarize(segment).map_or(true, |read| read.encode() == *made)
}

/// Converts an error of this layer for the WAL, which knows nothing of groups and treats an
/// uninterpretable record as corrupt content.
fn as_corruption(segment: &SegmentReader, error: &Error) -> crate::Error {
    let lsns = segment.first_lsn()..segment.end_lsn();
    let corruption = |lsns| Corruption::new(segment.path(), 0, lsns, CorruptionReason::Content);
    match error {
        Error::Content { group, index, lsn, .. } => {
            let hit = StreamRange { stream: *group, first: *index, last: *index };
            corruption(*lsn..*lsn).hitting(vec![hit]).into()
        }
        _ => corruption(lsns).into(),
    }
}
