//! The location of a record in the log.

use crate::{Batch, Lsn, RecordOffset};

/// A record's LSN and size. Until its batch is assigned an LSN, `lsn` is the offset in the batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) struct RecordLocation {
    pub(in crate::groups) lsn: Lsn,
    pub(in crate::groups) bytes: u32,
}

impl RecordLocation {
    /// The location of the record that was added last to `batch`, at offset `at`.
    pub(in crate::groups) fn last_of(batch: &Batch, at: RecordOffset) -> RecordLocation {
        // The log's limits keep a record below 4 GiB; a batch with a longer one is refused.
        let bytes = u32::try_from(batch.size_in_log() - at.get()).unwrap_or(u32::MAX);
        RecordLocation { lsn: Lsn::new(at.get()), bytes }
    }

    /// Converts the offset in the batch to an LSN, once the batch has been assigned the LSN
    /// `start`.
    pub(in crate::groups) fn placed(self, start: Lsn) -> RecordLocation {
        RecordLocation { lsn: start.plus(self.lsn.get()), ..self }
    }
}
