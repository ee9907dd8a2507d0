//! Receives a leader's snapshot as a stream, separately from raft's message.
//!
//! Raft reads only a snapshot's metadata. An application that drives raft itself can therefore send
//! the message without data, stream the data separately, and install the result with the Ready that
//! restores it. The result on disk is the same as if the message had carried the data.
//!
//! **Invariant.** A [`ReceivedSnapshot`] has all the bytes that its sender has declared.

use std::collections::HashMap;
use std::fmt;
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use ::raft::eraftpb::{ConfState, Message, Snapshot, SnapshotMetadata};
use parking_lot::Mutex;

use super::codec::declaration::Length;
use super::raft_shared::RaftShared;
use super::snapshot::{FileWriter, Meta, NewFiles, SnapshotSource};
use super::state::{SnapshotRef, Snapshots};
use super::storage::GroupStorage;
use super::validate_batch::View;
use crate::groups::{Group, Position};
use crate::raft::error::{Error, Result};

/// Receives a leader's snapshot of any size, buffering at most one chunk.
///
/// [`GroupStorage::snapshot_receiver`] returns it. It writes a file beside the log, like a
/// [`SnapshotSink`](crate::raft::SnapshotSink), but raft decides whether that is installed.
#[must_use = "a snapshot is only received by calling `finish`"]
pub struct SnapshotReceiver {
    writer: FileWriter,
    group: Group,
    conf: ConfState,
    length: Length,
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
    /// Begins to receive a snapshot that replaces the whole log.
    pub(in crate::raft) fn begin(
        storage: &GroupStorage,
        metadata: &SnapshotMetadata,
        length: Length,
    ) -> Result<Self> {
        let at = Position { index: metadata.index, term: metadata.term };
        let conf = metadata.get_conf_state();
        let contents = storage.read()?;
        let mut view = View::of(storage.id(), &contents);
        match view.fixed().snapshots {
            Snapshots::Kept(_) => view.install(&|index| contents.term(index), at, conf)?,
            Snapshots::OnDemand(_) => view.announce(&|index| contents.term(index), at, conf)?,
        }
        drop(contents);
        Self::begin_for_prefix(storage, metadata, length)
    }

    /// Begins to receive a snapshot that replaces only a prefix of the log, and so may lie below
    /// the commit index.
    pub(in crate::raft) fn begin_for_prefix(
        storage: &GroupStorage,
        metadata: &SnapshotMetadata,
        length: Length,
    ) -> Result<Self> {
        let at = Position { index: metadata.index, term: metadata.term };
        let conf = metadata.get_conf_state().clone();
        let shared = storage.shared().clone();
        let writer = FileWriter::create(shared.snapshots(), &Meta { group: storage.id(), at, conf: &conf })?;
        Ok(SnapshotReceiver { writer, group: storage.as_group().clone(), conf, length, shared })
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
    /// The error of an earlier failed write; [`Error::SnapshotLength`] if the data is shorter or
    /// longer than the sender's, as after a broken connection; [`Error::Log`] when the file cannot
    /// be written. The file is then removed.
    pub fn finish(self) -> Result<ReceivedSnapshot> {
        let SnapshotReceiver { writer, group, conf, length, shared } = self;
        // A failed write explains a wrong length.
        writer.check_writable()?;
        length.check(group.id(), writer.position().index, writer.written())?;
        let file = shared.finish_snapshot_file(&group, &conf, writer)?;
        let installing = AtomicBool::new(false);
        let file = Arc::new(ReceivedFile { file, installing, group, conf, shared });
        file.shared.received_files().insert(&file);
        Ok(ReceivedSnapshot { file })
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
        let group = storage.as_group().clone();
        Ok(ReceivedSnapshot { file: Arc::new(ReceivedFile { file, installing, group, conf, shared }) })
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
        if self.shared.is_here() {
            self.shared.received_files().remove_dropped(self.group.id());
        }
        if !self.installing.load(Ordering::Relaxed) {
            self.shared.snapshots().discard(self.group.id(), self.file, crate::Lsn::ZERO);
            self.shared.sweep_snapshots();
        }
    }
}

/// The streamed snapshots that are complete, and that the application or a driver still holds.
#[derive(Debug, Default)]
pub(super) struct ReceivedFiles {
    by_group: Mutex<HashMap<u64, Vec<Weak<ReceivedFile>>>>,
    /// The transfers to each group that does not stream. A Ready without data could otherwise pass
    /// for an empty state there.
    begun: Mutex<HashMap<u64, Vec<Position>>>,
}

impl ReceivedFiles {
    fn insert(&self, file: &Arc<ReceivedFile>) {
        self.by_group.lock().entry(file.group.id()).or_default().push(Arc::downgrade(file));
    }

    fn remove_dropped(&self, group: u64) {
        let mut by_group = self.by_group.lock();
        let Some(files) = by_group.get_mut(&group) else { return };
        files.retain(|file| file.strong_count() > 0);
        if files.is_empty() {
            by_group.remove(&group);
        }
    }

    /// Notes a transfer, and forgets those that raft can no longer install. It installs a snapshot
    /// at the commit index if the member has requested one.
    fn begin(&self, group: u64, at: Position, commit: u64) {
        let mut begun = self.begun.lock();
        let positions = begun.entry(group).or_default();
        positions.retain(|earlier| earlier.index >= commit && *earlier != at);
        positions.push(at);
    }

    /// Whether the snapshot at this position is known to be a streamed one.
    pub(super) fn has_begun(&self, group: u64, at: Position) -> bool {
        self.begun.lock().get(&group).is_some_and(|positions| positions.contains(&at))
    }

    /// The group's snapshot at this position, unless it is installed already.
    pub(super) fn find(&self, group: &Group, at: Position) -> Option<ReceivedSnapshot> {
        // Dropping a file takes the lock, so no file may be upgraded under it.
        let files = self.by_group.lock().get(&group.id())?.clone();
        let is_wanted = |file: &Arc<ReceivedFile>| {
            file.file.at == at && file.group.is_same(group) && !file.installing.load(Ordering::Relaxed)
        };
        let file = files.iter().filter_map(Weak::upgrade).find(is_wanted)?;
        Some(ReceivedSnapshot { file })
    }
}

impl GroupStorage {
    /// Starts receiving the data of a leader's [streamed](GroupStorage::stream_snapshots) snapshot.
    /// `message` is its `MsgSnapshot`, which declares the data's length.
    ///
    /// Pass the message to raft only after [`SnapshotReceiver::finish`] has succeeded: through
    /// [`ReadyLoop::step_snapshot`](crate::raft::ReadyLoop::step_snapshot), or through
    /// `RawNode::step` in a loop of your own. That loop keeps the [`ReceivedSnapshot`] until it has
    /// stored the next Ready. The state machine then reads [`GroupStorage::snapshot_source`].
    ///
    /// # Errors
    /// [`Error::SnapshotWithoutLength`]; otherwise as
    /// [`WriteBatch::install_snapshot`](crate::raft::WriteBatch::install_snapshot). Drop the
    /// message then, unless it is out of date.
    pub fn snapshot_receiver(&self, message: &Message) -> Result<SnapshotReceiver> {
        self.shared().check_opener()?;
        let metadata = message.get_snapshot().get_metadata();
        if !self.shared().providers().streams(self.id()) {
            let at = Position { index: metadata.index, term: metadata.term };
            self.shared().received_files().begin(self.id(), at, self.hard_state().commit);
        }
        SnapshotReceiver::begin(self, metadata, Length::of(self.id(), message)?)
    }
}
