//! Writes a snapshot piece by piece.

use std::fmt;
use std::io::{self, Write};

use ::raft::eraftpb::ConfState;

use super::{FileWriter, Meta};
use crate::groups::Group;
use crate::raft::check;
use crate::raft::error::{Error, Result};
use crate::raft::inner::RaftShared;

/// Writes a snapshot of the application's state, of any size, with memory for one chunk
/// (`RaftOptions::snapshot_chunk`).
///
/// Nothing is durable or referred to before [`SnapshotSink::finish`] returns. A sink dropped without it leaves
/// nothing; remnants of a killed process are removed at the next open.
///
/// A sink keeps the log open. Nothing else waits for it: groups are written, compacted and purged meanwhile. Errors
/// from [`Write::write`] have the [`Error`] inside (`io::Error::get_ref`) and the operating system's kind:
/// `StorageFull` when the disk is full, which does not endanger the log because it keeps a reserve. After an error a
/// sink accepts no more data.
///
/// An example is at [`SnapshotSource`](crate::raft::SnapshotSource).
#[must_use = "a snapshot is only saved by calling `finish`"]
pub struct SnapshotSink {
    /// Dropped before `shared`: while the log is open, no other process cleans its directory up.
    writer: FileWriter,
    group: Group,
    index: u64,
    conf: ConfState,
    shared: RaftShared,
}

impl fmt::Debug for SnapshotSink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotSink")
            .field("group", &self.group.id())
            .field("index", &self.index)
            .field("written", &self.written())
            .finish_non_exhaustive()
    }
}

impl SnapshotSink {
    pub(crate) fn begin(shared: &RaftShared, group: &Group, index: u64, conf: &ConfState) -> Result<Self> {
        let at = check::save_snapshot(group.id(), &*group.read()?, index, conf)?;
        let writer = FileWriter::create(shared.snapshots(), &Meta { group: group.id(), at, conf })?;
        Ok(SnapshotSink { writer, group: group.clone(), index, conf: conf.clone(), shared: shared.clone() })
    }

    /// The index at which the data must have been taken.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Bytes of data written so far.
    #[must_use]
    pub fn written(&self) -> u64 {
        self.writer.written()
    }

    pub(crate) fn take_all(&mut self, bytes: &[u8]) -> Result<()> {
        Ok(self.writer.take_all(bytes)?)
    }

    /// Ends the snapshot. When this returns it is durable and the group's newest; older ones are removed. Afterwards
    /// the log can be compacted up to its index.
    ///
    /// # Errors
    /// The error of an earlier failed write. [`Error::SnapshotNotNewer`] when a newer one was saved or installed
    /// meanwhile, [`Error::BelowFirst`] when the group has continued from another snapshot, [`Error::NoSuchGroup`]
    /// when it was removed; [`Error::Log`] when the file cannot be written. The group is then unchanged, and the file
    /// is removed.
    pub fn finish(self) -> Result<()> {
        let SnapshotSink { writer, group, index: _, conf, shared } = self;
        let file = writer.finish()?;
        shared.refer_durably(&group, &conf, file)
    }
}

impl Write for SnapshotSink {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        self.writer.take(buf).map_err(|e| Error::from(e).into())
    }

    /// Does nothing: a chunk is written when it is full, and nothing is durable before [`SnapshotSink::finish`].
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
