//! The calls of [`Wal`] that list its segments, and that give the layers above access to them.

use std::path::PathBuf;
use std::sync::Arc;

use super::Wal;
use crate::error::{Error, Result};
use crate::lsn::{Lsn, SegmentId};
use crate::wal::manager::ReleasedSegment;
use crate::wal::segment::{Segment, SegmentReader, Summary};

/// The segments of a log at one instant.
pub(crate) struct SegmentLayout {
    pub(crate) segments: Vec<SegmentInfo>,
    /// The first LSN of each segment, including those that have no durable block yet.
    pub(crate) starts: Vec<Lsn>,
}

/// A description of one segment of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct SegmentInfo {
    /// The segment's id.
    pub id: SegmentId,
    /// The LSN of its first byte.
    pub first_lsn: Lsn,
    /// The LSN after its last durable block.
    pub end_lsn: Lsn,
    /// Whether the segment is closed to appends, because the log has rotated to the next one.
    ///
    /// This does not imply a footer. The footer is written later, in the background; until then
    /// `footer_bytes` is 0. In contrast,
    /// [`Stats::segments_sealed`](crate::Stats::segments_sealed) and
    /// [`Observer::sealed`](crate::Observer::sealed) report that a footer was written.
    pub sealed: bool,
    /// The size of its file in bytes.
    pub file_bytes: u64,
    /// The size of the footer, which is the index that speeds up opening; 0 if there is none.
    /// Included in `file_bytes`.
    pub footer_bytes: u64,
}

/// # Disk usage
impl Wal {
    /// The segments, oldest first.
    #[must_use]
    pub fn segments(&self) -> Vec<SegmentInfo> {
        if !self.log.opener.is_here() {
            return Vec::new();
        }
        let durable = self.durable_lsn();
        let info = |s: Arc<Segment>| SegmentInfo {
            id: s.id(),
            first_lsn: s.first_lsn(),
            // The durable LSN may not have reached the segment's first block yet.
            end_lsn: s.end().unwrap_or(durable).max(s.first_lsn()),
            sealed: s.end().is_some(),
            file_bytes: s.file_bytes(),
            footer_bytes: s.footer().map_or(0, |f| f.footer.total_len()),
        };
        self.log.segments.table().all().into_iter().map(info).collect()
    }

    /// Released segments that are unlinked but still occupy disk space, oldest first. A segment
    /// stays allocated while a record from it, that record's bytes
    /// ([`Record::into_bytes`](crate::Record::into_bytes)), a reader or an iterator refers to it.
    ///
    /// Copy a payload that you keep for long; otherwise it pins its whole segment.
    #[must_use]
    pub fn unfreed_segments(&self) -> Vec<SegmentInfo> {
        if !self.log.opener.is_here() {
            return Vec::new();
        }
        let info = |s: ReleasedSegment| SegmentInfo {
            id: s.id,
            first_lsn: s.first_lsn,
            end_lsn: s.end_lsn,
            sealed: true,
            file_bytes: s.file_bytes,
            footer_bytes: s.footer_bytes,
        };
        self.log.segments.unfreed().into_iter().map(info).collect()
    }

    pub(crate) fn segment_layout(&self) -> SegmentLayout {
        // In this order, because a segment that gets its first block moves to the second list.
        let to_come =
            if self.log.opener.is_here() { self.log.segments.segments_to_come() } else { Vec::new() };
        let segments = self.segments();
        let mut starts: Vec<Lsn> = segments.iter().map(|segment| segment.first_lsn).collect();
        let newest = starts.last().copied();
        starts.extend(to_come.into_iter().filter(|first| Some(*first) > newest));
        SegmentLayout { segments, starts }
    }

    /// The summary in a segment's footer; `None` while it has no footer.
    ///
    /// # Errors
    /// [`Error::Released`] when the segment is not part of the log.
    #[doc(hidden)]
    pub fn summary(&self, id: SegmentId) -> Result<Option<Summary>> {
        Ok(self.unmapped_reader(id)?.summary_head())
    }

    /// A reader for one segment: the whole segment if it is sealed, otherwise the part that is
    /// durable now.
    ///
    /// # Errors
    /// [`Error::Released`] when the segment is not part of the log.
    #[doc(hidden)]
    pub fn segment_reader(&self, id: SegmentId) -> Result<SegmentReader> {
        self.log.table().map_for_reading(&*self.segment(id)?);
        self.unmapped_reader(id)
    }

    /// Like [`Wal::segment_reader`], but does not map the segment if it is not mapped. A pass over
    /// the footers of all segments would otherwise evict every mapping.
    fn unmapped_reader(&self, id: SegmentId) -> Result<SegmentReader> {
        let segment = self.segment(id)?;
        // Read the durable LSN first: a segment's end is set before any later LSN becomes durable.
        let durable = self.durable_lsn();
        // The durable LSN may not have reached the segment's first block yet.
        let end = segment.end().unwrap_or(durable).max(segment.first_lsn());
        Ok(SegmentReader::new(segment, end, self.log.decoder().clone()))
    }

    /// Whether the segment is part of the log.
    pub(crate) fn has_segment(&self, id: SegmentId) -> bool {
        self.segment(id).is_ok()
    }

    /// When the segment's last block was written, in seconds since 1970; 0 if that is not known.
    pub(crate) fn last_time_of(&self, id: SegmentId) -> u32 {
        self.unmapped_reader(id).map_or(0, |reader| reader.last_time())
    }

    /// Makes the next batch go to a later segment than `id`, which seals that one.
    pub(crate) fn retire_segment(&self, id: SegmentId) {
        self.log.pipeline.retire_segment(id);
    }

    /// Keeps the file of this segment after its release, until [`Wal::end_quarantine`].
    pub(crate) fn quarantine(&self, id: SegmentId) -> Result<()> {
        self.log.pipeline.check_usable()?;
        let _at_work = self.log.pipeline.begin_work();
        self.log.segments.quarantine(&*self.segment(id)?)
    }

    /// The segments in quarantine (their files are kept after a release because of read errors),
    /// released or not.
    pub(crate) fn quarantined(&self) -> Vec<SegmentId> {
        self.log.segments.quarantined()
    }

    /// A reader for the file of a quarantined segment, if it can be opened.
    pub(crate) fn quarantined_reader(&self, id: SegmentId) -> Option<SegmentReader> {
        let segment = self.log.segments.open_quarantined(id)?;
        let end = segment.limit();
        Some(SegmentReader::new(segment, end, self.log.decoder().clone()))
    }

    /// Deletes the file of a quarantined segment, if it has been released.
    pub(crate) fn end_quarantine(&self, id: SegmentId) -> Result<()> {
        self.log.pipeline.check_usable()?;
        let _at_work = self.log.pipeline.begin_work();
        self.log.segments.end_quarantine(id)
    }

    pub(super) fn segment(&self, id: SegmentId) -> Result<Arc<Segment>> {
        self.log.opener.check()?;
        let first = self.first_lsn();
        self.log.segments.table().get(id).ok_or(Error::Released { lsn: first, first })
    }

    /// The file that holds the byte at `lsn`; the directory if no segment of the log holds it.
    #[must_use]
    pub(crate) fn file_at(&self, lsn: Lsn) -> PathBuf {
        let found = self.log.table().find(lsn).filter(|segment| segment.holds(lsn));
        found.map_or_else(|| self.log.dirs.disk().path().to_owned(), |segment| segment.path.clone())
    }
}
