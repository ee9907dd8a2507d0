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
    /// While a quarantined file cannot be read completely, all of the log's keys count as needed.
    ///
    /// # Errors
    /// [`Error::Corruption`] for a corrupt record, unless its segment's footer lists the keys;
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
                Ok(reader) => match reader.add_key_usage(&mut usage) {
                    Err(Error::Corruption(_)) if reader.lists_keys() => {}
                    added => added?,
                },
                Err(Error::Released { .. }) => {}
                Err(e) => return Err(e),
            }
        }
        for id in self.quarantined() {
            // Read errors are expected here, but the records may become readable again.
            if self.quarantined_reader(id).is_none_or(|reader| reader.add_key_usage(&mut usage).is_err()) {
                usage.keys.extend(self.keys().cipher().map(|cipher| cipher.keys()).unwrap_or_default());
            }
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
