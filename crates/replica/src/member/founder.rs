//! A member's part in the founding of its group: see [`init`](crate::init).

use seawall::raft::OutgoingSnapshot;
use seawall::raft::raft::CAMPAIGN_TRANSFER;
use seawall::raft::raft::eraftpb::Message;
use tokio::sync::oneshot;

use super::Member;
use super::candidacy::Candidacy;
use crate::identity::{FIRST_ENTRIES, IdentityEvent};
use crate::mailbox::route::FounderCall;

/// Whether the coordinator may write the group's first entries behind the Raft node's back. Unless
/// the node is `Running`, it gets no frames, and so has nothing new to write.
#[derive(Default)]
pub(super) enum NodePause {
    #[default]
    Running,
    /// The node may still be writing a vote.
    Requested(oneshot::Sender<u64>),
    Paused,
    /// The pause ends when the node has been started again.
    Ending,
}

impl NodePause {
    pub(super) fn is_running(&self) -> bool {
        matches!(self, NodePause::Running)
    }

    pub(super) fn node_restarted(&mut self) {
        if matches!(self, NodePause::Ending) {
            *self = NodePause::Running;
        }
    }
}

impl Member {
    /// Whether the node must not be driven, because it would fail at finding entries in its log.
    pub(crate) fn is_paused(&self) -> bool {
        matches!(self.pause, NodePause::Paused | NodePause::Ending)
    }

    pub(super) fn serve_founder(&mut self, call: FounderCall) {
        let is_unused = self.identity.is_unused(self.raft_facts()) && self.pause.is_running();
        match call {
            FounderCall::Reserve { key, reply } if is_unused => {
                self.check_rollback();
                self.tell_identity(IdentityEvent::Reserve { key });
                reply.send(self.identity.credentials().id).ok();
            }
            FounderCall::Pause { replica, reply }
                if is_unused && replica == self.identity.credentials().id =>
            {
                self.pause = NodePause::Requested(reply);
            }
            FounderCall::Resume if !self.pause.is_running() => {
                self.pause = NodePause::Ending;
                // It leaves the pool of the empty replicas.
                self.candidacy = Candidacy::None;
                self.restart_at = Some(self.now);
                self.restart_node();
            }
            FounderCall::Reserve { .. } | FounderCall::Pause { .. } | FounderCall::Resume => {}
        }
    }

    /// Must follow the driving of the node, which submits its last writes.
    pub(super) fn confirm_pause(&mut self) {
        if !matches!(self.pause, NodePause::Requested(_)) || self.node.in_flight() > 0 {
            return;
        }
        if let NodePause::Requested(reply) = std::mem::replace(&mut self.pause, NodePause::Paused)
            && self.identity.is_unused(self.raft_facts())
            && self.restart_at.is_none()
        {
            reply.send(self.node.term()).ok();
        }
    }

    /// Starts the node of an empty replica again, which discards the snapshots that are arriving.
    pub(super) fn forget_leader(&mut self) {
        // The start would block the driver until the write is durable. That write is of a term or
        // a vote, so no snapshot has been requested yet.
        if self.node.in_flight() == 0 {
            self.restart_at = Some(self.now);
            self.restart_node();
        }
    }

    /// Marks a vote request as that of a leadership transfer, if its sender has reserved this empty
    /// replica, and its founding is tentative. Raft then considers the request although it has
    /// recently heard from a leader.
    ///
    /// A takeover needs this. The first coordinator may be unable to send its snapshot, and its
    /// heartbeats would renew the leader lease for as long as its disk hangs. Linearizable reads
    /// are not affected, because each one asks a quorum (Raft's `ReadOnlyOption::Safe`).
    pub(super) fn waive_lease_for_coordinator(&self, request: &mut Message) {
        // Later the lease must hold, because the coordinator may run on an old image of its disk.
        let is_tentative = request.commit <= FIRST_ENTRIES;
        if is_tentative && self.identity.is_reserved_by(request.from, self.raft_facts()) {
            request.context = CAMPAIGN_TRANSFER.into();
        }
    }

    /// The message that announces a snapshot. A stream's message names the start of the sender's
    /// log, and its receiver cannot lead before the later entries have arrived. A first snapshot
    /// therefore names the index of its state, so that the group does not depend on this host. That
    /// differs only if Raft has taken the snapshot after its save, and before the log's compaction.
    pub(super) fn snapshot_message(&self, snapshot: &OutgoingSnapshot) -> Box<Message> {
        let mut message = Box::new(snapshot.message().clone());
        if self.is_tentative() && message.commit == FIRST_ENTRIES {
            // The first entries have one term, and no messages.
            message.mut_snapshot().mut_metadata().index = FIRST_ENTRIES;
        }
        message
    }

    pub(super) fn is_tentative(&self) -> bool {
        self.identity.is_tentative(self.queue.applied())
    }

    /// Whether this replica has written its group's first entries, which no other has yet.
    pub(super) fn has_just_founded(&self) -> bool {
        let registry = self.metadata.registry.as_ref();
        self.node.last_index() == FIRST_ENTRIES && registry.is_some_and(|it| it.index() == FIRST_ENTRIES)
    }
}
