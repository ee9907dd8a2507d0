//! What a driven node wants its caller to do.

use std::io;

use ::raft::eraftpb::Message;

use super::apply::Apply;
use super::reads::{ReadError, ReadId};
use super::snapshot::outgoing::OutgoingSnapshot;

/// Work for the caller of a node, in any order; to raft, a lost message is a lost packet.
#[derive(Debug, Default)]
#[must_use = "messages must be sent and committed entries applied"]
#[non_exhaustive]
pub struct Output {
    /// The group.
    pub group: u64,
    /// Messages to send, each to the node in its `to`. Everything they promise is durable.
    pub messages: Vec<Message>,
    /// Snapshots to stream, each to one member; small ones can be turned into messages
    /// ([`OutgoingSnapshot::into_message`]).
    pub snapshots: Vec<OutgoingSnapshot>,
    /// Work to apply in this order and report with [`Node::report_applied`](super::Node::report_applied).
    pub apply: Vec<Apply>,
    /// Requests of [`Node::read_index`](super::Node::read_index) that get no answer any more.
    pub failed_reads: Vec<(ReadId, ReadError)>,
    /// Whether the node was removed from its group by a change that it has just applied: it takes no part any more, and can
    /// be dropped, with its group ([`RaftLog::remove_group`](crate::raft::RaftLog::remove_group)). Said once;
    /// [`NodeStatus::membership`](super::NodeStatus::membership) remains. A voter that was away when it was removed learns of it when it
    /// asks for votes, if the leader still has the entries that it lacks. A learner may never learn of it.
    pub removed: bool,
    /// A member waits for a snapshot at this index or above, and the group has none that can be read: save one
    /// ([`Node::snapshot_writer`](super::Node::snapshot_writer)). This happens after a member was added, which learns the members from it. Said again
    /// after each tick until it is saved; never where snapshots are made on demand.
    pub wanted_snapshot: Option<u64>,
    /// Answers to [`Node::read_index`](super::Node::read_index): a state machine that has applied the index may serve the read.
    pub reads: Vec<(ReadId, u64)>,
}

impl Output {
    pub(super) fn of(group: u64) -> Self {
        Output { group, ..Output::default() }
    }

    /// Reads the snapshots into memory and adds them to the messages, for a program whose snapshots are small.
    ///
    /// # Errors
    /// Those of reading the data; the snapshot in question is then reported as failed, and the rest of the output is
    /// complete.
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
            && self.failed_reads.is_empty()
            && !self.removed
            && self.wanted_snapshot.is_none()
    }
}
