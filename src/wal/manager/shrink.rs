//! Replaces a sealed segment by a shrunk one.
//!
//! **Invariants.** The superblock has the format version of shrunk segments before the first one
//! gets its name, so an earlier release refuses the log as newer. The shrunk file's name is durable
//! before the original is touched. A crash in between leaves both files, and either is valid.

use std::sync::Arc;

use super::SegmentManager;
use crate::error::{Error, Result};
use crate::format::WITH_SHRINKING;
use crate::util::trace::event;
use crate::wal::segment::{SegmentReader, ShrunkFile, Summary};

impl SegmentManager {
    /// Makes a complete file part of the log, and recycles the original. `update_lsns` gets the
    /// summary as the new footer holds it.
    pub(crate) fn replace_by_shrunk(
        &self,
        mut file: ShrunkFile,
        update_lsns: impl FnOnce(&Summary),
    ) -> Result<()> {
        let _one_at_a_time = self.pause_releases();
        self.superblock.check_not_replaced(&self.dirs)?;
        let mut superblock = self.superblock.lock();
        if superblock.content().version < WITH_SHRINKING {
            self.update_superblock(&mut superblock, |sb| sb.version = WITH_SHRINKING)?;
        }
        drop(superblock);
        self.prove_relocations()?;
        let shrunk = file.publish(self.options.read_mode())?;
        let end = shrunk.end().unwrap_or(shrunk.first_lsn());
        let summary =
            SegmentReader::new(Arc::clone(&shrunk), end, self.options.decoder.clone()).summary_head();
        let summary =
            summary.ok_or_else(|| Error::internal("a shrunk segment's footer cannot be decrypted"))?;
        let Some(original) = self.table.replace(Arc::clone(&shrunk), || update_lsns(&summary)) else {
            return Ok(());
        };
        file.keep();
        self.files.adopt(&shrunk.file, &shrunk.name);
        event!(debug, segment = shrunk.id().get(), bytes = shrunk.file_bytes(), "segment shrunk");
        self.recycler.add_released(vec![original]);
        // A deletion that fails is tried again, and the segment has been replaced either way.
        self.errors.record(&self.recycler.delete_obsolete(&self.monitor.release));
        self.jobs.note_pool_grown();
        Ok(())
    }
}
