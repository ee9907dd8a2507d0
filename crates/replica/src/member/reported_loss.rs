//! A member's recovery after a peer has reported that its directory was replaced, in a group
//! without a registry.
//!
//! The record of a restored replica does not show whether its group has a registry, so restored
//! peers may report each other. If they believed that, nobody would vote. Such a replica therefore
//! replays its log first, and ignores the report if it finds a registry. Until it knows, it makes
//! none of the promises that the report would forbid.

use seawall::raft::raft::eraftpb::{Message, MessageType};
use seawall::raft::{Forgotten, Node, NodeResult};

use crate::context::Context;
use crate::context::troubles::Troubles;
use crate::reason::TroubleReason;

#[derive(Default)]
pub(super) struct ReportedLoss {
    /// The change counter of the identity file, as of the last check.
    identity_generation: Option<u64>,
    /// The identity file says that this replica has lost its data, and the Raft node has been told.
    is_recovering: bool,
    /// The loss that the status reports until the identity file durably records its end. Before
    /// that, a restart would keep this member from voting again.
    unrecorded: Option<Forgotten>,
    /// The index up to which a restored replica must replay before it knows of its registry.
    undecided_until: Option<u64>,
}

impl ReportedLoss {
    /// The state for a node that starts with its state machine at the index `applied`.
    pub(super) fn at_start(node: &Node, applied: u64, context: &Context) -> ReportedLoss {
        let commit = node.status().commit;
        let must_replay = applied < commit && context.incarnations.is_restored(node.group());
        ReportedLoss { undecided_until: must_replay.then_some(commit), ..ReportedLoss::default() }
    }

    /// Whether the member must replay more before it knows of its registry.
    pub(super) fn is_undecided(&self) -> bool {
        self.undecided_until.is_some()
    }

    /// Records that the member has taken in the metadata of all entries up to `index`.
    pub(super) fn record_replay(&mut self, index: u64) {
        self.undecided_until.take_if(|until| *until <= index);
    }

    /// Whether Raft must not get this message yet, because it belongs to an election or confirms a
    /// read.
    pub(super) fn withholds(&self, message: &Message) -> bool {
        if self.undecided_until.is_none() {
            return false;
        }
        match message.get_msg_type() {
            MessageType::MsgRequestVote
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVote
            | MessageType::MsgRequestPreVoteResponse => true,
            MessageType::MsgHeartbeat => !message.context.is_empty(),
            _ => false,
        }
    }

    pub(super) fn is_recovering(&self) -> bool {
        self.is_recovering
    }

    pub(super) fn is_over(&self) -> bool {
        !self.is_recovering && self.unrecorded.is_none()
    }

    pub(super) fn unrecorded(&self) -> Option<Forgotten> {
        self.unrecorded
    }

    /// Tells the Raft node if a peer has reported that this replica lost its data. Must precede
    /// every message, because the peer accepts this member's votes as soon as the report is
    /// recorded.
    pub(super) fn check(
        &mut self,
        node: &mut Node,
        has_registry: bool,
        context: &Context,
        troubles: &Troubles,
    ) -> NodeResult<()> {
        if has_registry {
            self.undecided_until = None;
            return Ok(());
        }
        if self.undecided_until.is_some() {
            return Ok(());
        }
        let generation = Some(context.directories.generation());
        let is_unchanged = std::mem::replace(&mut self.identity_generation, generation) == generation;
        if is_unchanged
            || self.is_recovering
            || !context.directories.is_lost(node.group())
            || context.incarnations.has_met_registry(node.group())
        {
            return Ok(());
        }
        self.is_recovering = true;
        let declared = node.declare_data_loss();
        self.unrecorded = node.status().forgotten;
        troubles.record(TroubleReason::LostData, "this member's directory is not the one that its peers remember: it has lost its data, and does not \
             vote until it has caught up",
        );
        declared
    }

    /// Records the end of the recovery once the node has caught up. Returns the loss that remains.
    pub(super) fn tick(&mut self, node: &Node, context: &Context) -> Option<Forgotten> {
        if !self.is_recovering {
            self.unrecorded.take_if(|_| context.directories.is_synced());
            return None;
        }
        let loss = node.status().forgotten;
        if loss.is_none() {
            self.is_recovering = false;
            context.directories.mark_recovered(node.group());
            // If this write of the identity file is lost, the member still counts as having lost
            // its data at the next start, and merely waits for the leader once more.
            context.sync_identity_soon();
        }
        loss
    }
}
