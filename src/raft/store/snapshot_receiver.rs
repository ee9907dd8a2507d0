//! Receives a leader's snapshot as a stream, separately from raft's message.
//!
//! Raft reads only a snapshot's metadata. An application that drives raft itself can therefore send
//! the message without data, stream the data separately, and install the result with the Ready that
//! restores it. The result on disk is the same as if the message had carried the data.

use std::fmt;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ::raft::eraftpb::{ConfState, Snapshot, SnapshotMetadata};

use super::codec::state_fields;
use super::raft_shared::RaftShared;
use super::snapshot::{FileWriter, Meta, NewFiles, SnapshotSource};
use super::state::{SnapshotRef, Snapshots};
use super::storage::GroupStorage;
use super::validate_batch::View;
use crate::groups::raft_interface::GroupContents;
use crate::groups::{Group, Position};
use crate::raft::error::{Error, Result};

/// Receives a leader's snapshot of any size, buffering at most one chunk.
///
/// Like [`SnapshotSink`](crate::raft::SnapshotSink), but a batch installs the result:
/// [`WriteBatch::ready_received`](crate::raft::WriteBatch::ready_received).
#[must_use = "a snapshot is only received by calling `finish`"]
pub struct SnapshotReceiver {
    writer: FileWriter,
    group: Group,
    conf: ConfState,
    shared: RaftShared,
}

impl fmt::Debug for SnapshotReceiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotReceiver")
            .field("group", &self.group.id())
            .field("written", &self.written())
            .finish_non_exhaustive()
    }
}

impl SnapshotReceiver {
    pub(crate) fn begin(shared: &RaftShared, group: &Group, metadata: &SnapshotMetadata) -> Result<Self> {
        let at = Position { index: metadata.index, term: metadata.term };
        let conf = metadata.get_conf_state();
        let contents = group.read()?;
        check_kept(group.id(), &contents)?;
        View::of(group.id(), &contents).install(&|index| contents.term(index), at, conf)?;
        drop(contents);
        Self::create(shared, group, at, conf)
    }

    /// Begins to receive a snapshot that replaces only a prefix of the log, and so may lie below
    /// the commit index.
    pub(in crate::raft) fn begin_for_prefix(
        storage: &GroupStorage,
        metadata: &SnapshotMetadata,
    ) -> Result<Self> {
        check_kept(storage.id(), &*storage.read()?)?;
        Self::begin_unchecked(storage, metadata)
    }

    /// Begins to receive a snapshot, whatever the group's policy and commit index are.
    pub(in crate::raft) fn begin_unchecked(
        storage: &GroupStorage,
        metadata: &SnapshotMetadata,
    ) -> Result<Self> {
        let at = Position { index: metadata.index, term: metadata.term };
        Self::create(storage.shared(), storage.as_group(), at, metadata.get_conf_state())
    }

    fn create(shared: &RaftShared, group: &Group, at: Position, conf: &ConfState) -> Result<Self> {
        let writer = FileWriter::create(shared.snapshots(), &Meta { group: group.id(), at, conf })?;
        Ok(SnapshotReceiver { writer, group: group.clone(), conf: conf.clone(), shared: shared.clone() })
    }

    pub(in crate::raft) fn take_all(&mut self, bytes: &[u8]) -> Result<()> {
        Ok(self.writer.take_all(bytes)?)
    }

    /// Bytes of data received so far.
    #[must_use]
    pub fn written(&self) -> u64 {
        self.writer.written()
    }

    /// Completes the file. It is durable when this returns; the group is not changed yet.
    ///
    /// # Errors
    /// The error of an earlier failed write; [`Error::Log`] when the file cannot be written.
    pub fn finish(self) -> Result<ReceivedSnapshot> {
        let SnapshotReceiver { writer, group, conf, shared } = self;
        let len = writer.written();
        let file = shared.finish_snapshot_file(&group, &conf, writer)?;
        let installing = AtomicBool::new(false);
        Ok(ReceivedSnapshot { file: Arc::new(ReceivedFile { file, len, installing, group, conf, shared }) })
    }
}

fn check_kept(group: u64, contents: &GroupContents) -> Result<()> {
    match state_fields::fixed_of(contents.state()).snapshots {
        Snapshots::Kept(_) => Ok(()),
        Snapshots::OnDemand(_) => Err(Error::SnapshotsOnDemand { group }),
    }
}

impl Write for SnapshotReceiver {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        self.writer.take(buf).map_err(|e| Error::from(e).into())
    }

    /// Does nothing: a chunk is written when it is full, and nothing is durable before
    /// [`SnapshotReceiver::finish`].
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A complete and durable snapshot from a leader, waiting to be installed. Its file is removed with
/// the last clone, unless a batch that installs it was submitted.
#[derive(Clone)]
#[must_use = "a received snapshot must be installed"]
pub struct ReceivedSnapshot {
    file: Arc<ReceivedFile>,
}

struct ReceivedFile {
    file: SnapshotRef,
    /// The length of the snapshot's data.
    len: u64,
    /// Set once the group owns the file.
    installing: AtomicBool,
    group: Group,
    conf: ConfState,
    shared: RaftShared,
}

impl fmt::Debug for ReceivedSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ReceivedFile { file, group, .. } = &*self.file;
        f.debug_struct("ReceivedSnapshot")
            .field("group", &group.id())
            .field("index", &file.at.index)
            .field("term", &file.at.term)
            .finish_non_exhaustive()
    }
}

impl ReceivedSnapshot {
    /// Writes the data of a snapshot that came inside its message. The file is durable, and may be
    /// installed, only after `files` is synced.
    pub(super) fn write(storage: &GroupStorage, snapshot: &Snapshot, files: &mut NewFiles) -> Result<Self> {
        let metadata = snapshot.get_metadata();
        let at = Position { index: metadata.index, term: metadata.term };
        let conf = metadata.get_conf_state().clone();
        let shared = storage.shared().clone();
        let file = files.write(
            shared.snapshots(),
            &Meta { group: storage.id(), at, conf: &conf },
            &snapshot.data,
        )?;
        let installing = AtomicBool::new(false);
        let len = snapshot.data.len() as u64;
        let group = storage.as_group().clone();
        Ok(ReceivedSnapshot { file: Arc::new(ReceivedFile { file, len, installing, group, conf, shared }) })
    }

    /// Opens the received data for reading.
    ///
    /// # Errors
    /// [`Error::Log`] when the file cannot be opened, or its header is corrupt.
    pub fn source(&self) -> Result<SnapshotSource> {
        let ReceivedFile { file, group, shared, .. } = &*self.file;
        Ok(shared.snapshots().open(group.id(), *file)?)
    }

    /// Checks that this snapshot matches the one that the group is about to install.
    pub(crate) fn check(&self, group: Option<&Group>, at: Position, conf: &ConfState) -> Result<()> {
        let mine = &self.file;
        if group.is_some_and(|group| group.is_same(&mine.group)) && at == mine.file.at && *conf == mine.conf {
            return Ok(());
        }
        Err(Error::OtherSnapshot { group: mine.group.id(), index: at.index, received: mine.file.at.index })
    }

    pub(crate) fn len(&self) -> u64 {
        self.file.len
    }

    pub(crate) fn file(&self) -> SnapshotRef {
        self.file.file
    }

    /// Makes the group the owner of the file, so that dropping this value no longer removes the
    /// file. Called once a batch that installs the snapshot is assigned its LSN.
    pub(crate) fn set_installing(&self) {
        self.file.installing.store(true, Ordering::Relaxed);
    }
}

impl Drop for ReceivedFile {
    fn drop(&mut self) {
        if !self.installing.load(Ordering::Relaxed) {
            self.shared.snapshots().discard(self.group.id(), self.file, crate::Lsn::ZERO);
            self.shared.sweep_snapshots();
        }
    }
}

impl GroupStorage {
    /// Starts receiving a leader's snapshot whose data is streamed separately from the message with
    /// this metadata. [`WriteBatch::ready_received`](crate::raft::WriteBatch::ready_received)
    /// installs the result.
    ///
    /// # Errors
    /// As [`WriteBatch::install_snapshot`](crate::raft::WriteBatch::install_snapshot); nothing is
    /// changed.
    pub fn snapshot_receiver(&self, metadata: &SnapshotMetadata) -> Result<SnapshotReceiver> {
        self.shared().check_opener()?;
        SnapshotReceiver::begin(self.shared(), self.as_group(), metadata)
    }
}
