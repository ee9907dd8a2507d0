//! Incoming snapshots: streams their data in, and hands them to the state machine.
//!
//! ```text
//!  leader: MsgSnapshot without data ──> Node::receive_snapshot ──> SnapshotReceiving (a `Write`, on any thread)
//!          the data, in chunks ───────────────────────────────────────> write, write, ...
//!                                                                       finish: durable, and into the inbox
//!                                        Node::drive: steps the message <───────┘
//! ```
//!
//! Raft sees the message only once all data has arrived. Dropping a receiver leaves nothing behind,
//! and the leader sends another snapshot.

use std::fmt;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Waker;

use ::raft::eraftpb::{ConfState, Message, Snapshot, SnapshotMetadata};
use parking_lot::Mutex;

use crate::raft::store::codec::declaration::Length;
use crate::raft::{
    GroupStorage, ReceivedSnapshot, Result, SnapshotData, SnapshotPolicy, SnapshotReceiver, SnapshotSource,
};

/// A snapshot that replaces the whole state machine.
#[derive(Clone, Debug)]
pub struct IncomingSnapshot {
    metadata: SnapshotMetadata,
    content: Content,
}

/// The location of a snapshot's data.
#[derive(Clone, Debug)]
pub(in crate::raft::drivers::node) enum Content {
    /// Inline in the message.
    Message(Vec<u8>),
    /// In a file beside the log.
    File(Box<SnapshotSource>),
    /// Written to a writer that the application supplied.
    Application,
}

impl IncomingSnapshot {
    /// The index of the last entry that the snapshot covers.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.metadata.index
    }

    /// The term of the last entry that the snapshot covers.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.metadata.term
    }

    /// The configuration as of the last entry that the snapshot covers.
    #[must_use]
    pub fn conf_state(&self) -> &ConfState {
        self.metadata.get_conf_state()
    }

    /// The index, term and configuration in raft's representation.
    #[must_use]
    pub fn metadata(&self) -> &SnapshotMetadata {
        &self.metadata
    }

    /// Returns a streaming reader for the data. Can be called more than once.
    ///
    /// # Errors
    /// `NotFound` if the data went to the application's own writer
    /// ([`Node::receive_snapshot_into`](crate::raft::node::Node::receive_snapshot_into)).
    pub fn reader(&self) -> io::Result<SnapshotData> {
        match &self.content {
            Content::Message(data) => Ok(SnapshotData::from_bytes(data.clone())),
            Content::File(source) => Ok(SnapshotData::from_file(SnapshotSource::clone(source))),
            Content::Application => Err(io::Error::new(
                io::ErrorKind::NotFound,
                "the data of this snapshot went to the application's own writer: read it from there",
            )),
        }
    }

    /// Reads all of the data into memory.
    ///
    /// # Errors
    /// As [`IncomingSnapshot::reader`], and those of reading the file.
    pub fn data(&self) -> io::Result<Vec<u8>> {
        match &self.content {
            Content::Message(data) => Ok(data.clone()),
            _ => self.reader()?.read_rest(),
        }
    }

    /// The bytes of data held in memory.
    pub(in crate::raft::drivers::node) fn in_memory(&self) -> u64 {
        match &self.content {
            Content::Message(data) => data.len() as u64,
            Content::File(_) | Content::Application => 0,
        }
    }
}

/// A received message whose data are complete.
pub(in crate::raft::drivers::node) struct Complete {
    pub(in crate::raft::drivers::node) message: Message,
    pub(in crate::raft::drivers::node) received: Option<ReceivedSnapshot>,
    pub(in crate::raft::drivers::node) content: Content,
}

/// Completely received snapshots, queued from any thread for the next `Node::drive`.
#[derive(Default)]
struct Inbox {
    complete: Vec<Complete>,
    waker: Option<Waker>,
}

/// The snapshots that a node receives.
#[derive(Default)]
pub(in crate::raft::drivers::node) struct Incoming {
    inbox: Arc<Mutex<Inbox>>,
    /// Whether a transfer has ever begun. Until then, `Node::drive` need not lock the inbox.
    has_begun: bool,
    /// Counts the transfers begun and their writes. Each open transfer holds a reference.
    progress: Arc<AtomicU64>,
    /// The streamed data of the snapshots that were accepted and are not handed out yet, by index.
    accepted: Vec<(u64, Content)>,
}

impl Incoming {
    pub(super) fn receiving(&mut self, message: Message, to: Destination) -> SnapshotReceiving {
        self.has_begun = true;
        self.progress.fetch_add(1, Ordering::Relaxed);
        let inbox = Arc::clone(&self.inbox);
        let progress = Arc::clone(&self.progress);
        SnapshotReceiving { message, to, written: 0, inbox, progress }
    }

    /// A number that grows while data arrives; `None` if no snapshot is being received.
    pub(in crate::raft::drivers::node) fn progress(&self) -> Option<u64> {
        (Arc::strong_count(&self.progress) > 1).then(|| self.progress.load(Ordering::Relaxed))
    }

    pub(in crate::raft::drivers::node) fn set_waker(&self, waker: &Waker) {
        self.inbox.lock().waker = Some(waker.clone());
    }

    /// Takes the snapshots whose data has arrived.
    pub(in crate::raft::drivers::node) fn take_complete(&self) -> Vec<Complete> {
        if self.has_begun { std::mem::take(&mut self.inbox.lock().complete) } else { Vec::new() }
    }

    pub(in crate::raft::drivers::node) fn note_accepted(&mut self, index: u64, content: Content) {
        self.accepted.push((index, content));
    }

    /// Joins a snapshot that is handed out with its data.
    pub(in crate::raft::drivers::node) fn complete(
        &mut self,
        mut snapshot: Snapshot,
        storage: &GroupStorage,
    ) -> Result<IncomingSnapshot> {
        let metadata = snapshot.take_metadata();
        let covered = self.accepted.extract_if(.., |(index, _)| *index <= metadata.index);
        let streamed = covered.filter(|(index, _)| *index == metadata.index).last();
        self.accepted.shrink_to_fit();
        let is_in_file = snapshot.data.is_empty() && storage.snapshot_policy() == SnapshotPolicy::Kept;
        let content = match streamed {
            Some((_, content)) => content,
            None if is_in_file => match storage.snapshot_source()? {
                Some(source) => Content::File(Box::new(source)),
                None => Content::Message(Vec::new()),
            },
            None => Content::Message(snapshot.data.to_vec()),
        };
        Ok(IncomingSnapshot { metadata, content })
    }
}

/// Receives the data of a snapshot on any thread, buffering at most one chunk.
///
/// [`SnapshotReceiving::finish`] passes the snapshot to the node. Dropping the receiver earlier
/// discards it.
#[must_use = "a snapshot is only received by calling `finish`"]
pub struct SnapshotReceiving {
    message: Message,
    to: Destination,
    written: u64,
    inbox: Arc<Mutex<Inbox>>,
    progress: Arc<AtomicU64>,
}

pub(super) enum Destination {
    File(Box<SnapshotReceiver>),
    Application { writer: Box<dyn Write + Send>, group: u64, length: Length },
}

impl fmt::Debug for SnapshotReceiving {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotReceiving")
            .field("from", &self.message.from)
            .field("index", &self.message.get_snapshot().get_metadata().index)
            .field("written", &self.written)
            .finish_non_exhaustive()
    }
}

impl SnapshotReceiving {
    /// Bytes received so far.
    #[must_use]
    pub fn written(&self) -> u64 {
        self.written
    }

    /// Completes the transfer; the next `Node::drive` passes the snapshot to raft. A file beside
    /// the log is durable when this returns. A writer supplied by the application is flushed.
    ///
    /// # Errors
    /// `InvalidData` if the data has another length than the sender's, as after a broken
    /// connection; an error from the file or the writer. The snapshot is then discarded.
    pub fn finish(self) -> io::Result<()> {
        let SnapshotReceiving { message, to, written, inbox, .. } = self;
        let (received, content) = match to {
            Destination::File(receiver) => {
                let received = receiver.finish()?;
                let source = received.source()?;
                (Some(received), Content::File(Box::new(source)))
            }
            Destination::Application { mut writer, group, length } => {
                length.check(group, message.get_snapshot().get_metadata().index, written)?;
                writer.flush()?;
                (None, Content::Application)
            }
        };
        let mut inbox = inbox.lock();
        inbox.complete.push(Complete { message, received, content });
        let waker = inbox.waker.clone();
        drop(inbox);
        waker.inspect(Waker::wake_by_ref);
        Ok(())
    }
}

impl Write for SnapshotReceiving {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        let n = match &mut self.to {
            Destination::File(receiver) => receiver.write(buf)?,
            Destination::Application { writer, .. } => writer.write(buf)?,
        };
        self.written += n as u64;
        self.progress.fetch_add(1, Ordering::Relaxed);
        Ok(n)
    }

    fn flush(&mut self) -> io::Result<()> {
        match &mut self.to {
            Destination::File(receiver) => receiver.flush(),
            Destination::Application { writer, .. } => writer.flush(),
        }
    }
}
