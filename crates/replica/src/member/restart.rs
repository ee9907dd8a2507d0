//! Starts a member's node again: after a shortage of disk space or another resource, after a
//! received snapshot has turned out to be corrupt, or after a pause for the group's founding.

use seawall::groups::Position;
use seawall::raft::{Node, NodeError};
use tokio::sync::oneshot;

use super::Member;
use super::candidacy::Candidacy;
use crate::identity::IdentityEvent;
use crate::mailbox::UnreadableSnapshot;
use crate::mailbox::route::FounderCall;
use crate::reason::{FailureReason, TroubleReason};

/// Ticks between attempts to start a node again that has failed in a shortage.
const RESTART_TICKS: u64 = 10;

/// The state of the node's present run.
pub(super) struct NodeRun {
    /// The node started below the state machine's applied index. It rereads the entries in between,
    /// and applies their membership changes without reporting them in its output.
    is_rereading: bool,
    /// The index of the members with which the member's first node started.
    first_members_index: u64,
    /// The node has failed in a shortage, and is started again from this tick on.
    restart_at: Option<u64>,
    pause: NodePause,
}

/// Whether the coordinator may write the group's first entries behind the Raft node's back. Unless
/// the node is `Running`, it gets no frames, and so has nothing new to write.
#[derive(Default)]
enum NodePause {
    #[default]
    Running,
    /// The node may still be writing a vote.
    Requested(oneshot::Sender<u64>),
    Paused,
    /// The pause ends when the node has been started again.
    Ending,
}

impl NodeRun {
    /// `applied` is the state machine's index.
    pub(super) fn of(node: &Node, applied: u64) -> NodeRun {
        NodeRun {
            is_rereading: node.status().applied < applied,
            first_members_index: node.conf_state_index(),
            restart_at: None,
            pause: NodePause::Running,
        }
    }

    pub(super) fn takes_frames(&self) -> bool {
        matches!(self.pause, NodePause::Running)
    }

    pub(super) fn awaits_restart(&self) -> bool {
        self.restart_at.is_some()
    }

    pub(super) fn is_rereading(&self) -> bool {
        self.is_rereading
    }

    /// Returns whether the node has just reached the state machine's index.
    pub(super) fn finish_rereading(&mut self, node: &Node, applied: u64) -> bool {
        let is_finished = self.is_rereading && node.status().applied >= applied;
        self.is_rereading &= !is_finished;
        is_finished
    }

    /// Whether the node has applied its member's removal since the member was opened.
    pub(super) fn has_applied_removal(&self, node: &Node) -> bool {
        node.is_leaving() && node.conf_state_index() > self.first_members_index
    }
}

impl Member {
    /// Takes the failure of the node. After a shortage, such as a full disk, the node is started
    /// again.
    pub(crate) fn node_failed(&mut self, error: &NodeError) {
        let cause = if let NodeError::Failed { cause, .. } = error { cause } else { error };
        let shortage = match cause {
            NodeError::Storage(e) if e.is_shortage() => e,
            _ => return self.mailbox.fail(FailureReason::of_node(error), error),
        };
        if self.node.storage().log().wal().poisoned().is_some() {
            return self.mailbox.fail(FailureReason::Storage, error);
        }
        if self.run.restart_at.is_some() {
            return;
        }
        self.run.restart_at = Some(self.now + RESTART_TICKS);
        let context = self.context();
        context.balancer.set_unready();
        let (reason, until) = if shortage.is_full() {
            // A quota does not show in the free space.
            context.disk_space.record_shortage(context.id);
            (TroubleReason::FullDisk, "the disk has space")
        } else {
            (TroubleReason::Shortage, "this shortage has passed")
        };
        self.mailbox.troubles().record(reason, format_args!("this replica pauses until {until}: {cause}"));
        self.check_leader();
    }

    pub(super) fn restart_node(&mut self) {
        let is_due = self.run.restart_at.is_some_and(|tick| tick <= self.now);
        let Some(Position { index, term }) = self.queue.resting_position().filter(|_| is_due) else { return };
        self.run.restart_at = None;
        if let Some(Err(e)) =
            self.queue.installed_snapshot().map(|it| self.node.storage().finish_snapshot(it))
        {
            return self.node_failed(&e.into());
        }
        if let Err(e) = self.node.restart(index, term) {
            return self.node_failed(&e);
        }
        self.node_restarted(index);
    }

    /// Starts the node again at the state machine's position, as a restart of the process would.
    /// The node then gets another snapshot from a peer.
    pub(super) fn replace_snapshot(&mut self, unreadable: &UnreadableSnapshot) {
        let UnreadableSnapshot { index, state, why } = unreadable;
        // A later snapshot does as well, whether the applier has it already, or only the log.
        if !self.queue.has_snapshot_at(*index) {
            return;
        }
        if let Err(e) = self.node.restart(state.index, state.term) {
            if self.node.storage().recovered().snapshot.is_none_or(|(newest, _)| newest <= *index) {
                self.mailbox.fail(FailureReason::Storage, format_args!("{why}. It cannot be replaced: {e}"));
            }
            return;
        }
        let trouble = format!("a received snapshot is corrupt, and a peer sends another: {why}");
        self.mailbox.troubles().record(TroubleReason::SnapshotTransfer, trouble);
        self.run.restart_at = None;
        self.queue.rewind(*state);
        self.node_restarted(state.index);
    }

    fn node_restarted(&mut self, applied: u64) {
        self.node.set_waker(&self.mailbox.wakeup().waker());
        if matches!(self.run.pause, NodePause::Ending) {
            self.run.pause = NodePause::Running;
        }
        self.run.is_rereading = self.node.status().applied < applied;
        self.update_membership();
        self.update_bar();
        self.campaign_if_alone();
    }

    /// Whether the node must not be driven, because it would fail at finding entries in its log.
    pub(crate) fn is_paused(&self) -> bool {
        matches!(self.run.pause, NodePause::Paused | NodePause::Ending)
    }

    pub(super) fn serve_founder(&mut self, call: FounderCall) {
        let is_unused = self.identity.is_unused(self.raft_facts()) && self.run.takes_frames();
        match call {
            FounderCall::Reserve { key, reply } if is_unused => {
                self.check_rollback();
                self.tell_identity(IdentityEvent::Reserve { key });
                reply.send(self.identity.credentials().id).ok();
            }
            FounderCall::Pause { replica, reply }
                if is_unused && replica == self.identity.credentials().id =>
            {
                self.run.pause = NodePause::Requested(reply);
            }
            FounderCall::Resume if !self.run.takes_frames() => {
                self.run.pause = NodePause::Ending;
                // It leaves the pool of the empty replicas.
                self.candidacy = Candidacy::None;
                self.run.restart_at = Some(self.now);
                self.restart_node();
            }
            FounderCall::Reserve { .. } | FounderCall::Pause { .. } | FounderCall::Resume => {}
        }
    }

    /// Must follow the driving of the node, which submits its last writes.
    pub(super) fn confirm_pause(&mut self) {
        if !matches!(self.run.pause, NodePause::Requested(_)) || self.node.in_flight() > 0 {
            return;
        }
        if let NodePause::Requested(reply) = std::mem::replace(&mut self.run.pause, NodePause::Paused)
            && self.identity.is_unused(self.raft_facts())
            && self.run.restart_at.is_none()
        {
            reply.send(self.node.term()).ok();
        }
    }

    /// Starts the node of an empty replica again, which discards the snapshots that are arriving.
    pub(super) fn forget_leader(&mut self) {
        // The start would block the driver until the write is durable. That write is of a term or
        // a vote, so no snapshot has been requested yet.
        if self.node.in_flight() == 0 {
            self.run.restart_at = Some(self.now);
            self.restart_node();
        }
    }
}
