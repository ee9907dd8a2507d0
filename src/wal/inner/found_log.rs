//! A view of a recovered log that lets a higher layer reject it before the open changes anything.

use std::sync::Arc;

use crate::error::{Error, LogUuid, Result};
use crate::io::Disk;
use crate::lsn::Lsn;
use crate::wal::codec::cipher::Keys;
use crate::wal::options::Checked;
use crate::wal::recovery::{CorruptBlock, Opened};
use crate::wal::segment::{Record, SegmentReader};

/// A log that has been read and is about to be opened. Rejecting it at this point leaves it
/// unchanged.
#[derive(Debug)]
pub(crate) struct FoundLog {
    disk: Arc<dyn Disk>,
    uuid: LogUuid,
    owner: Option<u64>,
    segments: Vec<SegmentReader>,
    corrupt: Vec<CorruptBlock>,
    keys: Keys,
}

impl FoundLog {
    pub(super) fn of(disk: &Arc<dyn Disk>, opened: &Opened, options: &Checked) -> Self {
        let segments = opened.segments.iter().map(|segment| {
            let end = segment.end().unwrap_or(opened.tip.end).max(segment.first_lsn());
            SegmentReader::new(Arc::clone(segment), end, options.decoder.clone())
        });
        let uuid = opened.superblock.content().uuid;
        FoundLog {
            disk: Arc::clone(disk),
            uuid,
            owner: opened.superblock.content().owner,
            segments: segments.collect(),
            corrupt: opened.corrupt.clone(),
            keys: options.keys().clone(),
        }
    }

    /// The directory.
    #[must_use]
    pub(crate) fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// The log's identity.
    #[must_use]
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn uuid(&self) -> LogUuid {
        self.uuid
    }

    /// The owner that the log has recorded before this open.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn owner(&self) -> Option<u64> {
        self.owner
    }

    /// The encryption keys that the log is opened with.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn keys(&self) -> &Keys {
        &self.keys
    }

    /// The segments, oldest first.
    #[must_use]
    pub(crate) fn segments(&self) -> &[SegmentReader] {
        &self.segments
    }

    /// The corrupt blocks that recovery has accepted in the segments without a footer.
    pub(crate) fn corrupt_blocks(&self) -> &[CorruptBlock] {
        &self.corrupt
    }

    /// Reads the record at `lsn` and verifies its checksum.
    ///
    /// # Errors
    /// As [`Wal::read`](crate::Wal::read).
    pub(crate) fn read(&self, lsn: Lsn) -> Result<Record> {
        let after = self.segments.partition_point(|segment| segment.first_lsn() <= lsn);
        let holds = after.checked_sub(1).and_then(|at| self.segments.get(at));
        holds.map_or(Err(Error::NotFound { lsn, next: Lsn::ZERO }), |segment| segment.read(lsn))
    }
}
