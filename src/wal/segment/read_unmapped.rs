//! Reads a segment without its mapping, where an unreadable sector would raise `SIGBUS`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Blocks, Segment, SegmentReader, load_footer};
use crate::error::{Corruption, CorruptionReason, Error, Result};
use crate::format::PAGE;
use crate::format::segment::{Generation, SegmentHeader};
use crate::io::{File, read_full_at};
use crate::wal::options::ReadMode;

impl SegmentReader {
    /// A reader of the same segment that uses `pread`.
    pub(crate) fn unmapped(&self) -> Result<SegmentReader> {
        self.through(Arc::clone(&self.segment.file) as _)
    }

    /// A reader for one pass over the whole segment. If a sealed segment has no mapping, it reads
    /// ahead, instead of making several system calls for each record.
    pub(crate) fn for_one_pass(&self) -> SegmentReader {
        let segment = &*self.segment;
        if !self.is_sealed() || segment.mapping().is_some() || segment.reads_ahead.load(Ordering::Relaxed) {
            return self.clone();
        }
        // If the file is unusable, the pass itself reports that.
        let Ok(reader) = self.unmapped() else { return self.clone() };
        reader.enable_read_ahead();
        reader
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

    /// Reads the segment's file from its start to this reader's end, and returns the first problem.
    pub(crate) fn verify(&self) -> Result<()> {
        let segment = &*self.segment;
        let lsns = self.first_lsn()..self.end_lsn();
        let corrupt =
            |offset, reason| Err(Corruption::new(&segment.path, offset, lsns.clone(), reason).into());
        let mut pages = [[0; PAGE]; 2];
        read_full_at(&*segment.file, pages.as_flattened_mut(), 0)
            .map_err(Error::at("read", &segment.path))?;
        if Generation::decode(&pages[0]).ok() != Some(segment.generation) {
            return corrupt(0, CorruptionReason::GenerationPage);
        }
        if !lsns.is_empty() && SegmentHeader::decode(&pages[1], segment.generation.uuid).is_err() {
            return corrupt(PAGE as u64, CorruptionReason::SegmentHeader);
        }
        // Reading each header first would read and decompress a large compressed record twice.
        for block in Blocks::new(segment, lsns.start, self.limit) {
            let block = block?;
            let mut at = block.start;
            while at < block.end {
                at = at.plus(segment.read_stored(at, block.end)?.len_in_log());
            }
        }
        if segment.footer().is_some()
            && !load_footer(segment, lsns.end, ReadMode::Pread)?.is_some_and(|f| f.is_whole())
        {
            return corrupt(self.used_bytes(), CorruptionReason::Footer);
        }
        Ok(())
    }

    /// Whether the segment is closed to appends.
    pub(crate) fn is_sealed(&self) -> bool {
        self.segment.end().is_some()
    }
}
