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
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Waker;

use ::raft::eraftpb::{ConfState, Message, MessageType, Snapshot, SnapshotMetadata};
use parking_lot::Mutex;

use super::retained_entries::state_index;
use crate::groups::Position;
use crate::raft::drivers::node::error::{NodeError, NodeResult};
use crate::raft::drivers::node::healing::exchange_snapshots::is_peer_snapshot;
use crate::raft::drivers::node::{Node, trace};
use crate::raft::{ReceivedSnapshot, SnapshotData, SnapshotPolicy, SnapshotReceiver, SnapshotSource};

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
    pub(in crate::raft::drivers::node) fn new(
        snapshot: &Snapshot,
        content: Option<Content>,
    ) -> IncomingSnapshot {
        let content = content.unwrap_or_else(|| Content::Message(snapshot.get_data().to_vec()));
        IncomingSnapshot { metadata: snapshot.get_metadata().clone(), content }
    }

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
struct Complete {
    message: Message,
    received: Option<ReceivedSnapshot>,
    content: Content,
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
    has_begun: AtomicBool,
    /// Counts the transfers begun and their writes. Each open transfer holds a reference.
    progress: Arc<AtomicU64>,
    /// The data of the snapshot that raft is restoring; `None` if it is inline in the message.
    restoring: Option<Restoring>,
    /// The index of the newest snapshot that was discarded during joining because it did not
    /// include this node; 0 if there was none.
    pub(in crate::raft::drivers::node) discarded: u64,
}

/// The data of a snapshot whose message raft has accepted.
struct Restoring {
    at: Position,
    /// See [`state_index`].
    state_index: u64,
    received: Option<ReceivedSnapshot>,
    content: Content,
}

impl Incoming {
    fn receiving(&self, message: Message, to: Destination) -> SnapshotReceiving {
        self.has_begun.store(true, Ordering::Relaxed);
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

    /// The file that the data of `snapshot` was streamed into, if any.
    pub(in crate::raft::drivers::node) fn received(&self, snapshot: &Snapshot) -> Option<&ReceivedSnapshot> {
        let restoring = self.restoring.as_ref().filter(|restoring| restoring.is_of(snapshot))?;
        restoring.received.as_ref()
    }

    /// The index from which the members of `snapshot` hold.
    pub(in crate::raft::drivers::node) fn members_index(&self, snapshot: &Snapshot) -> u64 {
        let restoring = self.restoring.as_ref().filter(|restoring| restoring.is_of(snapshot));
        restoring.map_or(snapshot.get_metadata().index, |restoring| restoring.state_index)
    }

    /// Takes the location of the data of `snapshot`, if that data was streamed separately.
    pub(in crate::raft::drivers::node) fn take_content(&mut self, snapshot: &Snapshot) -> Option<Content> {
        let restoring = self.restoring.take_if(|restoring| restoring.is_of(snapshot))?;
        Some(restoring.content)
    }

    /// Like `take_content`, but keeps the received file registered for the later write to the log.
    pub(in crate::raft::drivers::node) fn content(&self, snapshot: &Snapshot) -> Option<Content> {
        let restoring = self.restoring.as_ref().filter(|restoring| restoring.is_of(snapshot))?;
        Some(restoring.content.clone())
    }
}

impl Restoring {
    fn is_of(&self, snapshot: &Snapshot) -> bool {
        self.at == position(snapshot)
    }
}

/// Index and term of the last entry in a snapshot.
fn position(snapshot: &Snapshot) -> Position {
    let meta = snapshot.get_metadata();
    Position { index: meta.index, term: meta.term }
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

enum Destination {
    File(Box<SnapshotReceiver>),
    Application(Box<dyn Write + Send>),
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

    /// Completes the transfer; the next [`Node::drive`] passes the snapshot to raft. A file beside
    /// the log is durable when this returns. A writer supplied by the application is flushed.
    ///
    /// # Errors
    /// An error from the file or the writer. The snapshot is then discarded.
    pub fn finish(self) -> io::Result<()> {
        let SnapshotReceiving { message, to, inbox, .. } = self;
        let (received, content) = match to {
            Destination::File(receiver) => {
                let received = receiver.finish()?;
                let source = received.source()?;
                (Some(received), Content::File(Box::new(source)))
            }
            Destination::Application(mut writer) => {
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
            Destination::Application(writer) => writer.write(buf)?,
        };
        self.written += n as u64;
        self.progress.fetch_add(1, Ordering::Relaxed);
        Ok(n)
    }

    fn flush(&mut self) -> io::Result<()> {
        match &mut self.to {
            Destination::File(receiver) => receiver.flush(),
            Destination::Application(writer) => writer.flush(),
        }
    }
}

impl Node {
    /// Starts receiving a snapshot into a file beside the log. `message` is the `MsgSnapshot` from
    /// the sender's [`OutgoingSnapshot`](crate::raft::node::OutgoingSnapshot); the data is streamed
    /// separately.
    ///
    /// # Errors
    /// As [`Node::step`]; errors of the store.
    /// [`Error::SnapshotsOnDemand`](crate::raft::Error::SnapshotsOnDemand) in a group with a
    /// durable state machine: use [`Node::receive_snapshot_into`].
    pub fn receive_snapshot(&mut self, message: Message) -> NodeResult<SnapshotReceiving> {
        self.check_incoming(&message)?;
        let metadata = message.get_snapshot().get_metadata();
        let receiver = match is_peer_snapshot(&message) {
            true => SnapshotReceiver::begin_for_prefix(&self.storage, metadata)?,
            false => match self.storage.snapshot_receiver(metadata) {
                Err(e @ crate::raft::Error::SnapshotOutOfDate { .. }) => {
                    self.answer_with_commit_index(&message)?;
                    return Err(e.into());
                }
                receiver => receiver?,
            },
        };
        Ok(self.incoming.receiving(message, Destination::File(Box::new(receiver))))
    }

    /// Tells the sender of an outdated snapshot how far this node is, or it would send that
    /// snapshot for ever. Raft gives this answer to any append below its commit index.
    fn answer_with_commit_index(&mut self, snapshot: &Message) -> NodeResult<()> {
        let mut append = Message::default();
        append.set_msg_type(MessageType::MsgAppend);
        append.from = snapshot.from;
        append.to = snapshot.to;
        append.term = snapshot.term;
        self.step(append)
    }

    /// Like [`Node::receive_snapshot`], for a group with a durable state machine. The data goes to
    /// `writer`, which must stage it until [`Apply::Snapshot`](crate::raft::node::Apply) tells the
    /// application to install it.
    ///
    /// # Errors
    /// As [`Node::step`]; [`Error::SnapshotsAreKept`](crate::raft::Error::SnapshotsAreKept).
    pub fn receive_snapshot_into(
        &mut self,
        message: Message,
        writer: Box<dyn Write + Send>,
    ) -> NodeResult<SnapshotReceiving> {
        self.check_incoming(&message)?;
        if self.storage.snapshot_policy() == SnapshotPolicy::Kept {
            return Err(crate::raft::Error::SnapshotsAreKept { group: self.group }.into());
        }
        Ok(self.incoming.receiving(message, Destination::Application(writer)))
    }

    /// Like [`Node::receive_snapshot_into`], with a file beside the log as the writer.
    /// [`IncomingSnapshot::reader`] reads the file, which is removed after the installation.
    ///
    /// # Errors
    /// As [`Node::step`]; errors of the store.
    #[doc(hidden)]
    pub fn stage_snapshot(&mut self, message: Message) -> NodeResult<SnapshotReceiving> {
        self.check_incoming(&message)?;
        let receiver =
            SnapshotReceiver::begin_unchecked(&self.storage, message.get_snapshot().get_metadata())?;
        Ok(self.incoming.receiving(message, Destination::File(Box::new(receiver))))
    }

    /// Checks the message of a snapshot whose data is about to be received.
    fn check_incoming(&self, message: &Message) -> NodeResult<()> {
        self.alive()?;
        #[cfg(not(feature = "raft-protobuf"))]
        self.guard().check_types(message).map_err(NodeError::of_refusal)?;
        if message.get_msg_type() != MessageType::MsgSnapshot {
            return Err(NodeError::Refused {
                group: self.group,
                from: message.from,
                kind: message.get_msg_type(),
                why: "only a snapshot message can have its data streamed separately",
            });
        }
        self.check_message(message)
    }

    /// Passes completely received snapshots to raft. One that has become stale is dropped, like any
    /// rejected message.
    pub(in crate::raft::drivers::node) fn step_received(&mut self) -> NodeResult<()> {
        if !*self.incoming.has_begun.get_mut() {
            debug_assert!(self.incoming.inbox.lock().complete.is_empty());
            return Ok(());
        }
        let complete = std::mem::take(&mut self.incoming.inbox.lock().complete);
        for Complete { message, received, content } in complete {
            let from = message.from;
            let at = position(message.get_snapshot());
            if is_peer_snapshot(&message) {
                let checked = self.check_message(&message);
                if let Err(e) =
                    checked.and_then(|()| self.adopt_snapshot(&message, Some((received, content))))
                {
                    trace::event!(
                        warn,
                        group = self.group,
                        index = at.index,
                        error = e.to_string(),
                        "repair failed"
                    );
                }
                continue;
            }
            let state_index = if self.config.retains_entries { state_index(&message) } else { at.index };
            // The data has arrived beside the message.
            let stepped = self.validate(&message).and_then(|()| self.step_validated(message));
            let restoring = self.raft.raft_log.unstable_snapshot().as_ref().map(position);
            let accepted = restoring == Some(at);
            if accepted {
                self.incoming.restoring = Some(Restoring { at, state_index, received, content });
            }
            trace::event!(
                info,
                group = self.group,
                from = from,
                index = at.index,
                accepted = accepted && stepped.is_ok(),
                "snapshot received"
            );
        }
        self.failure().map_or(Ok(()), Err)
    }
}
