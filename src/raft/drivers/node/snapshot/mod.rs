//! A node's calls that save, compact and receive snapshots.
//!
//! # A group whose entries are its data
//!
//! Such a group keeps entries far below its snapshot, and a new member needs them all. So the
//! snapshot that was saved at index S is offered as if it were at the start of the sender's log.
//! Raft then sends the entries after that start as it sends any others.
//!
//! ```text
//!   the sender's log      T │ T+1 ................ S ......... last
//!   the message             │ index T, with the members and the data of S
//!   the receiver          T │ T+1 ...... K            its log ends at K for now
//! ```
//!
//! The receiver's state machine ignores the entries up to S, and its node ignores the configuration
//! changes among them, because the stored ConfState has the index S. A new member thus never sees
//! a configuration without itself.
//!
//! This is safe for three reasons:
//!
//! 1. *The log is a true prefix.* The receiver acknowledges only entries that it has, so commits
//!    and its votes are those of any lagging member.
//! 2. *The members of S are committed.* A majority of them includes a node with the entry that led
//!    to them, so they elect no node that lacks a committed entry. A node whose log ends before S
//!    lacks one, and does not even campaign.
//! 3. *The receiver passes nothing on before it has reached S.* A snapshot is offered only if its
//!    file is at or above the ConfState's index, and none can be saved below that index.

pub(super) mod incoming;
pub(super) mod outgoing;

use std::io::Write;

use ::raft::eraftpb::{ConfState, Message, MessageType};

use self::incoming::{Destination, SnapshotReceiving};
use super::Node;
use super::error::{NodeError, NodeResult};
use super::healing::exchange_snapshots::is_peer_snapshot;
use crate::raft::store::codec::declaration::Length;
use crate::raft::{Error, GroupStorage, SnapshotPolicy, SnapshotReceiver, SnapshotSink};

/// Saves one snapshot of the state machine, on any thread, because writing it must not delay ticks.
///
/// It carries the configuration as of its index, which only the node knows.
#[derive(Debug)]
#[must_use = "the snapshot is only saved by `save`, or by `sink` and its `finish`"]
pub struct SnapshotWriter {
    storage: GroupStorage,
    index: u64,
    conf_state: ConfState,
}

impl SnapshotWriter {
    /// The index at which the state machine's data must be taken.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Saves the state machine's data as of [`SnapshotWriter::index`]. It is durable when this
    /// returns.
    ///
    /// # Errors
    /// Errors of the store; nothing is changed.
    pub fn save(self, data: impl AsRef<[u8]>) -> NodeResult<()> {
        Ok(self.storage.save_snapshot(self.index, self.conf_state, data)?)
    }

    /// Returns a sink for streaming data that does not fit into memory. The snapshot is durable
    /// when [`SnapshotSink::finish`](crate::raft::SnapshotSink::finish) returns.
    ///
    /// # Errors
    /// Errors of the store; nothing is changed.
    pub fn sink(self) -> NodeResult<SnapshotSink> {
        Ok(self.storage.snapshot_sink(self.index, &self.conf_state)?)
    }
}

impl Node {
    /// Prepares a snapshot as of `index`, which must be applied. The writer can be moved to another
    /// thread.
    ///
    /// The writer captures the index and the membership. Its `sink` is a `Write` that buffers one
    /// chunk, and the snapshot exists only once `finish` returns. `GroupStorage::snapshot_source`
    /// is the matching `Read`: it returns only verified bytes, and stays readable if a newer
    /// snapshot replaces it. The old file is then deleted later
    /// (`RaftLog::remove_obsolete_snapshots`).
    ///
    /// # Errors
    /// [`NodeError::BadIndex`] for an index that is not applied, that is below the newest snapshot
    /// or the start of the log, or whose configuration is no longer known.
    pub fn snapshot_writer(&mut self, index: u64) -> NodeResult<SnapshotWriter> {
        self.check_log()?;
        let storage = self.storage().clone();
        let applied = self.member.core.applying().applied;
        let refuse =
            |why: String| Err(NodeError::BadIndex { group: storage.id(), what: "snapshot", index, why });
        if index > applied || index == 0 {
            return refuse(format!("the state machine has applied 1 to {applied}; choose one of these"));
        }
        if self.healing.lacks_state() || applied < self.healing.already_applied() {
            return refuse(
                "the state machine is not at that index; wait until the repair has finished".to_owned(),
            );
        }
        if let Some(coming) = self.member.raw.snap().map(|snapshot| snapshot.get_metadata().index) {
            return refuse(format!(
                "a leader's snapshot at {coming} is being received; choose an index above it when it is applied"
            ));
        }
        if let Some((newest, _)) = storage.recovered().snapshot
            && newest >= index
            && storage.as_group().corrupt_file().is_none()
        {
            return refuse(format!(
                "the newest snapshot is at {newest}; keep that one, or choose an index above it"
            ));
        }
        match self.member.core.record_applied(index)? {
            Some(conf_state) => Ok(SnapshotWriter { storage, index, conf_state }),
            None => {
                refuse("its entry or its configuration is no longer known; choose a higher index".to_owned())
            }
        }
    }

    /// Saves a snapshot of the state machine as of `index` on this thread. It is durable when this
    /// returns, and the call blocks until then; [`Node::snapshot_writer`] lets another thread do
    /// the work.
    ///
    /// # Errors
    /// As [`Node::snapshot_writer`], and errors of the store.
    pub fn save_snapshot(&mut self, index: u64, data: impl AsRef<[u8]>) -> NodeResult<()> {
        self.snapshot_writer(index)?.save(data)
    }

    /// Removes entries up to and including `index`, and returns the last index removed. It may
    /// remove fewer, because entries that follow an outgoing snapshot are retained for its receiver
    /// ([`NodeConfig::hold_for_snapshots`](super::NodeConfig::hold_for_snapshots)). Peers that need
    /// removed entries get a snapshot.
    ///
    /// # Errors
    /// [`NodeError::BadIndex`] for an index that is not applied or that no durable snapshot covers;
    /// with a durable state machine, for an index that was not reported as durably applied.
    pub fn compact(&mut self, index: u64) -> NodeResult<u64> {
        self.check_log()?;
        let applying = *self.member.core.applying();
        let snapshot = self.storage().recovered().snapshot.map_or(0, |(index, _)| index);
        let why = match applying.durable {
            _ if index > applying.applied => {
                format!(
                    "the state machine has applied up to {}; apply first, or compact less",
                    applying.applied
                )
            }
            Some(durable) if index > durable => format!(
                "the state machine has durably applied up to {durable}; report more as durable first, or compact less"
            ),
            None if index > snapshot => {
                format!("the newest durable snapshot is at {snapshot}; save one first, or compact less")
            }
            _ => return Ok(self.member.compact(index)?),
        };
        Err(NodeError::BadIndex { group: self.group(), what: "compaction", index, why })
    }

    /// Starts receiving a snapshot into a file beside the log. `message` is the `MsgSnapshot` from
    /// the sender's [`OutgoingSnapshot`](crate::raft::node::OutgoingSnapshot); the data is streamed
    /// separately. With a durable state machine, the file is removed after the installation.
    ///
    /// # Errors
    /// As [`Node::step`] and [`GroupStorage::snapshot_receiver`].
    pub fn receive_snapshot(&mut self, message: Message) -> NodeResult<SnapshotReceiving> {
        let length = self.check_incoming(&message)?;
        let metadata = message.get_snapshot().get_metadata();
        let receiver = if is_peer_snapshot(&message) {
            SnapshotReceiver::begin_for_prefix(self.storage(), metadata, length)
        } else {
            SnapshotReceiver::begin(self.storage(), metadata, length)
        };
        if let Err(Error::SnapshotOutOfDate { .. }) = receiver {
            // Raft answers any append below its commit index with that index. The sender would
            // otherwise repeat its snapshot for ever.
            let mut append =
                Message { from: message.from, to: message.to, term: message.term, ..Message::default() };
            append.set_msg_type(MessageType::MsgAppend);
            self.step(append)?;
        }
        Ok(self.incoming.receiving(message, Destination::File(Box::new(receiver?))))
    }

    /// Like [`Node::receive_snapshot`], for a group with a durable state machine. The data goes to
    /// `writer`, which must stage it until [`Apply::Snapshot`](crate::raft::node::Apply) tells the
    /// application to install it.
    ///
    /// # Errors
    /// As [`Node::step`]; [`Error::SnapshotsAreKept`].
    pub fn receive_snapshot_into(
        &mut self,
        message: Message,
        writer: Box<dyn Write + Send>,
    ) -> NodeResult<SnapshotReceiving> {
        let length = self.check_incoming(&message)?;
        if self.storage().snapshot_policy() == SnapshotPolicy::Kept {
            return Err(Error::SnapshotsAreKept { group: self.group() }.into());
        }
        let destination = Destination::Application { writer, group: self.group(), length };
        Ok(self.incoming.receiving(message, destination))
    }

    /// Checks the message of a snapshot whose data is about to be received, and returns the length
    /// of that data.
    fn check_incoming(&mut self, message: &Message) -> NodeResult<Length> {
        self.check_message(message)?;
        let group = self.group();
        let kind = message.get_msg_type();
        if kind != MessageType::MsgSnapshot {
            let why = "only a snapshot message can have its data streamed separately";
            return Err(NodeError::Refused { group, from: message.from, kind, why });
        }
        match Length::of(group, message) {
            Err(_) if self.member.config.is_hosted => Ok(Length::CheckedByHost),
            declared => Ok(declared?),
        }
    }
}
