//! `Output`: the work that a driven node returns to its caller.

use std::io;

use ::raft::eraftpb::Message;

use super::apply::Apply;
use super::healing::RepairMessage;
use super::reads::{ReadError, ReadId};
use super::snapshot::outgoing::OutgoingSnapshot;

/// Work for the caller of a node. The fields can be handled in any order. Raft tolerates lost
/// messages.
#[derive(Debug, Default)]
#[must_use = "messages must be sent and committed entries applied"]
#[non_exhaustive]
pub struct Output {
    /// The group.
    pub group: u64,
    /// Messages to send, each to the node in its `to` field. All state that they assert is durable.
    pub messages: Vec<Message>,
    /// Snapshots to stream, each to one member; small ones can be turned into messages
    /// ([`OutgoingSnapshot::into_message`]). A follower sends one only to a peer that is repairing
    /// corruption.
    pub snapshots: Vec<OutgoingSnapshot>,
    /// Work to apply in this order and report with
    /// [`Node::report_applied`](super::Node::report_applied).
    pub apply: Vec<Apply>,
    /// Requests of [`Node::read_index`](super::Node::read_index) that have failed.
    pub failed_reads: Vec<(ReadId, ReadError)>,
    /// Whether the node has applied its own removal, and the other members no longer need it. It
    /// can be dropped together with its group
    /// ([`RaftLog::remove_group`](crate::raft::RaftLog::remove_group)). This flag is set once;
    /// [`NodeStatus::membership`](super::NodeStatus::membership) keeps showing the state. After a
    /// restart it is set again, once a leader has answered the node. A voter that was offline
    /// during its removal finds out when it requests votes, provided that the leader still has the
    /// entries it lacks. A learner may never find out.
    pub removed: bool,
    /// A member needs a snapshot at or above this index, and the group has no readable one: save
    /// one with [`Node::snapshot_writer`](super::Node::snapshot_writer). This happens after a
    /// member is added, because a new member learns the configuration from a snapshot. It also
    /// happens when the snapshot is corrupt, or when an applied entry is corrupt and no peer
    /// supplies a copy. Repeated after each tick until the snapshot is saved. Never set if
    /// snapshots are created on demand.
    pub wanted_snapshot: Option<u64>,
    /// Answers to [`Node::read_index`](super::Node::read_index): a state machine that has applied
    /// the index may serve the read.
    pub reads: Vec<(ReadId, u64)>,
    /// Messages for [`Node::step_repair`](super::Node::step_repair) at other members. A node
    /// without [`NodeConfig::repair_from_peers`](super::NodeConfig::repair_from_peers) answers its
    /// peers' requests, but sends none of its own.
    pub repairs: Vec<RepairMessage>,
}

impl Output {
    pub(super) fn of(group: u64) -> Self {
        Output { group, ..Output::default() }
    }

    /// Reads the snapshots into memory and adds them to the messages. For applications with small
    /// snapshots; there is no size limit. The receiver's acknowledgement counts as the report of
    /// the transfer.
    ///
    /// # Errors
    /// An error from reading the data. That snapshot is reported as failed; the rest of the output
    /// is complete.
    pub fn inline_snapshots(&mut self) -> io::Result<()> {
        let mut failed = Ok(());
        for snapshot in std::mem::take(&mut self.snapshots) {
            match snapshot.into_message() {
                Ok(message) => self.messages.push(message),
                Err(e) => failed = Err(e),
            }
        }
        failed
    }

    /// Whether there is nothing to do.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
            && self.snapshots.is_empty()
            && self.apply.is_empty()
            && self.reads.is_empty()
            && self.repairs.is_empty()
            && self.failed_reads.is_empty()
            && !self.removed
            && self.wanted_snapshot.is_none()
    }
}
