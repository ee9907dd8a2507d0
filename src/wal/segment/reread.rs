//! Reads a segment without its mapping, where an unreadable sector would raise `SIGBUS`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Segment, SegmentReader};
use crate::error::Result;
use crate::io::File;

impl SegmentReader {
    /// A reader of the same segment that uses `pread`.
    pub(crate) fn unmapped(&self) -> Result<SegmentReader> {
        self.through(Arc::clone(&self.segment.file))
    }

    /// A reader of the same segment that reads `file`, another handle on the segment's file.
    pub(crate) fn through(&self, file: Arc<dyn File>) -> Result<SegmentReader> {
        let old = &*self.segment;
        let new = Segment::new(old.generation, file, old.name.clone(), old.path.clone(), false)?;
        new.has_compressed.store(old.has_compressed.load(Ordering::Relaxed), Ordering::Relaxed);
        if let Some(end) = old.end() {
            new.set_end(end);
        }
        if let Some(footer) = old.footer() {
            new.set_footer(footer.clone());
        }
        Ok(SegmentReader::new(Arc::new(new), self.end_lsn(), self.decoder.clone()))
    }

    /// Whether the segment is closed to appends.
    pub(crate) fn is_sealed(&self) -> bool {
        self.segment.end().is_some()
    }
}
