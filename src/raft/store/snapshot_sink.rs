//! `SnapshotSink`: saves a group's snapshot as a stream.

use std::fmt;
use std::io::{self, Write};
use std::sync::Arc;

use ::raft::eraftpb::ConfState;

use super::raft_shared::{RaftShared, Replaces};
use super::snapshot::{FileWriter, Meta};
use super::storage::GroupStorage;
use super::validate_batch;
use crate::groups::Group;
use crate::raft::error::{Error, Result};

/// Writes a snapshot of the application's state, of any size, buffering at most one chunk
/// (`RaftOptions::snapshot_chunk`).
///
/// Nothing is durable or referred to before [`SnapshotSink::finish`] returns. A sink dropped
/// without it leaves nothing; remnants of a killed process are removed at the next open.
///
/// A sink keeps the log open, but does not block writes, compaction or purging. Errors from
/// [`Write::write`] wrap an [`Error`] (`io::Error::get_ref`) and have the OS error's kind.
/// `StorageFull` does not endanger the log, which has set disk space aside for a full disk. After
/// an error, the sink accepts no more data.
///
/// An example is at [`SnapshotSource`](crate::raft::SnapshotSource).
#[must_use = "a snapshot is only saved by calling `finish`"]
pub struct SnapshotSink {
    /// Declared before `shared`, so that an unfinished file is removed while the log is still
    /// locked.
    writer: FileWriter,
    group: Group,
    index: u64,
    conf: ConfState,
    shared: RaftShared,
    /// Tells a `ReadyLoop` that its checkpoint is still being saved.
    attempt: Option<Arc<()>>,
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

/// The metadata of a snapshot at `index`, if the group can take one there.
fn checked_meta<'a>(group: &Group, index: u64, conf: &'a ConfState) -> Result<Meta<'a>> {
    let is_corrupt = group.corrupt_file().is_some();
    let at = validate_batch::save_snapshot(group.id(), &*group.read()?, index, conf, is_corrupt)?;
    Ok(Meta { group: group.id(), at, conf })
}

impl SnapshotSink {
    pub(crate) fn begin(shared: &RaftShared, group: &Group, index: u64, conf: &ConfState) -> Result<Self> {
        let writer = FileWriter::create(shared.snapshots(), &checked_meta(group, index, conf)?)?;
        Ok(SnapshotSink {
            writer,
            group: group.clone(),
            index,
            conf: conf.clone(),
            shared: shared.clone(),
            attempt: None,
        })
    }

    pub(crate) fn holding(self, attempt: Arc<()>) -> SnapshotSink {
        SnapshotSink { attempt: Some(attempt), ..self }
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

    /// Completes the snapshot. When this returns it is durable and is the group's newest; older
    /// ones are removed. The log can then be compacted up to its index.
    ///
    /// # Errors
    /// The error of an earlier failed write. [`Error::SnapshotNotNewer`] when a newer one was saved
    /// or installed meanwhile, [`Error::BelowFirst`] when the group has continued from another
    /// snapshot, [`Error::NoSuchGroup`] when it was removed; [`Error::Log`] when the file cannot be
    /// written. The group is then unchanged, and the file is removed.
    pub fn finish(self) -> Result<()> {
        let SnapshotSink { writer, group, index: _, conf, shared, attempt: _attempt } = self;
        let file = shared.finish_snapshot_file(&group, &conf, writer)?;
        shared.commit_snapshot(&group, Replaces::Older(&conf), file)
    }
}

impl Write for SnapshotSink {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        self.writer.take(buf).map_err(|e| Error::from(e).into())
    }

    /// Does nothing: a chunk is written when it is full, and nothing is durable before
    /// [`SnapshotSink::finish`].
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl GroupStorage {
    /// Saves a snapshot of the application's state at an applied index; it is durable when this
    /// returns. Older snapshots of the group are removed. Afterwards the log can be compacted up to
    /// `index`. On a full disk, a small snapshot's file gets its space from the log's reserve.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`], [`Error::EmptyConfState`], [`Error::SnapshotBeyondApplied`],
    /// [`Error::SnapshotNotNewer`]; [`Error::Log`] when it cannot be written.
    pub fn save_snapshot(&self, index: u64, conf_state: ConfState, data: impl AsRef<[u8]>) -> Result<()> {
        let shared = self.shared();
        shared.check_opener()?;
        let group = self.as_group();
        let data = data.as_ref();
        let meta = checked_meta(group, index, &conf_state)?;
        let file = shared
            .write_snapshot_file(group, index, 0, data.len(), || shared.snapshots().write(&meta, data))?;
        shared.commit_snapshot(group, Replaces::Older(&conf_state), file)
    }

    /// Starts a streamed snapshot of the application's state at an applied index, for data too
    /// large to hold in memory. [`SnapshotSink::finish`] makes it durable and the group's newest.
    ///
    /// # Errors
    /// As [`GroupStorage::save_snapshot`]; nothing is changed.
    pub fn snapshot_sink(&self, index: u64, conf_state: &ConfState) -> Result<SnapshotSink> {
        self.shared().check_opener()?;
        SnapshotSink::begin(self.shared(), self.as_group(), index, conf_state)
    }
}
