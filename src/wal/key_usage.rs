//! The keys that an open log needs.

use super::Wal;
use super::codec::cipher::{KeyUsage, Keys};
use super::commit::Batch;
use crate::error::{Error, Result};
use crate::lsn::SegmentId;

impl Wal {
    /// The encryption keys that the log's segments need. It syncs the log and reads all records.
    ///
    /// For a Raft log, call `RaftLog::key_usage` instead, which includes the snapshots.
    ///
    /// # Errors
    /// [`Error::Io`] when a segment cannot be read; as [`Wal::commit`].
    pub fn key_usage(&self) -> Result<KeyUsage> {
        self.log.opener.check()?;
        // In this order: data under a key that is no longer in use has been submitted by now.
        let keys = self.keys().cipher().map(|cipher| cipher.keys_in_use()).unwrap_or_default();
        let mut usage = KeyUsage { keys, has_plain_text: false };
        let _hold = self.hold_all()?;
        self.commit(Batch::new())?;
        for segment in self.segments() {
            match self.segment_reader(segment.id) {
                Ok(reader) => reader.add_key_usage(&mut usage)?,
                Err(Error::Released { .. }) => {}
                Err(e) => return Err(e),
            }
        }
        for reader in self.quarantined().into_iter().filter_map(|id| self.quarantined_reader(id)) {
            // A file is quarantined because of read errors, so they are expected here.
            drop(reader.add_key_usage(&mut usage));
        }
        Ok(usage)
    }

    /// Keeps every record that the log has now.
    fn hold_all(&self) -> Result<super::manager::Hold> {
        loop {
            match self.hold(self.first_lsn()) {
                Err(Error::Released { .. }) => {}
                held => return held,
            }
        }
    }

    pub(crate) fn keys(&self) -> &Keys {
        self.log.decoder().keys()
    }

    /// Deletes the recycled files, and recycles no file that exists now. Returns the id from which
    /// on segments have no stale bytes from before this call.
    pub(crate) fn discard_stale_files(&self) -> Result<SegmentId> {
        self.log.pipeline.check_usable()?;
        let _at_work = self.log.pipeline.begin_work();
        self.log.segments.discard_stale_files()
    }
}
