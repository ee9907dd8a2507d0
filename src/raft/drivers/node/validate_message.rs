//! A node's part in the checks of incoming messages: the requests that it does not forward, its own
//! limit on entries, and the snapshots of peers. [`InputGuard`] has the checks that raft needs.

use ::raft::eraftpb::{Entry, Message, MessageType};

use super::Node;
use super::error::{NodeError, NodeResult};
use super::healing::exchange_snapshots::is_peer_snapshot;
use super::raw_node::NodeLog;
use crate::raft::drivers::driving::input::InputGuard;
use crate::raft::drivers::driving::refusal::Refusal;
use crate::raft::drivers::driving::snapshot_data::{self, Declared};
use crate::raft::{Error, SnapshotPolicy};

impl Node {
    pub(super) fn guard(&self) -> InputGuard<'_, NodeLog> {
        InputGuard::new(&self.raft, &self.storage, &self.persists)
    }

    /// Returns an error if the message must not be passed to raft.
    pub(super) fn check_message(&self, m: &Message) -> NodeResult<()> {
        let guard = self.guard();
        guard.check_envelope(m).map_err(NodeError::of_refusal)?;
        self.check_entry_sizes(&m.entries)?;
        let checked = match m.get_msg_type() {
            MessageType::MsgPropose => {
                guard.refuse(m, "a proposal must be made at the leader; nodes do not forward it")
            }
            MessageType::MsgTransferLeader => guard.refuse(m, "leadership must be transferred at the leader"),
            MessageType::MsgSnapshot if is_peer_snapshot(m) => guard.check_snapshot(m, m.log_term),
            _ => guard.check_content(m),
        };
        checked.map_err(NodeError::of_refusal)?;
        if is_peer_snapshot(m) {
            return self.check_adoptable(m.get_snapshot().get_metadata());
        }
        if m.get_msg_type() == MessageType::MsgSnapshot && (self.is_installing() || self.is_adopting()) {
            return Err(NodeError::NotNow {
                group: self.group,
                why: "the state machine is installing another snapshot; report when it has done so",
            });
        }
        Ok(())
    }

    /// Refuses the message of a streamed snapshot, which the log would store as an empty state. A
    /// state machine that keeps its own snapshots may have received the data by itself.
    pub(super) fn check_has_its_data(&self, m: &Message) -> NodeResult<()> {
        let lacks_data = m.get_msg_type() == MessageType::MsgSnapshot
            && m.get_snapshot().data.is_empty()
            && !snapshot_data::is(m, Declared::Empty);
        // Raft only answers a snapshot below its commit index, so that one needs no data. A peer's
        // snapshot does not go to raft.
        let index = m.get_snapshot().get_metadata().index;
        let is_needed = is_peer_snapshot(m) || index >= self.raft.raft_log.committed;
        if lacks_data && is_needed && self.storage.snapshot_policy() == SnapshotPolicy::Kept {
            let why = "it has no data, and its context does not declare an empty state; pass a streamed snapshot to \
                       `Node::receive_snapshot`";
            return self.guard().refuse(m, why).map_err(NodeError::of_refusal);
        }
        Ok(())
    }

    fn check_entry_sizes(&self, entries: &[Entry]) -> NodeResult<()> {
        let max = self.config.max_entry_size;
        match entries.iter().map(|entry| (entry.data.len() + entry.context.len()) as u64).max() {
            Some(size) if size > max => Err(NodeError::EntryTooLarge { group: self.group, size, max }),
            _ => Ok(()),
        }
    }
}

impl NodeError {
    pub(super) fn of_refusal(refusal: Refusal) -> NodeError {
        match refusal {
            Refusal::WrongNode { group, to, id } => NodeError::WrongNode { group, to, id },
            Refusal::InvalidMessage { group, from, kind, why } => {
                NodeError::Refused { group, from, kind, why }
            }
            Refusal::UnknownType { group, from, .. } => {
                NodeError::Refused { group, from, kind: MessageType::MsgHup, why: "its real type is unknown" }
            }
            Refusal::UnknownPeer { group, peer } => NodeError::UnknownPeer { group, peer },
            Refusal::Diverged { group, from, index } => NodeError::Diverged { group, from, index },
            Refusal::EntryTooLarge { group, size, max } => NodeError::EntryTooLarge { group, size, max },
            Refusal::SnapshotWithoutData { group, index, .. } => {
                Error::SnapshotNotReceived { group, index }.into()
            }
            Refusal::ProposalDropped { group } => NodeError::of_raft(group, &::raft::Error::ProposalDropped),
            Refusal::InvalidChange { group, why } => NodeError::ConfChangeRefused { group, why },
            Refusal::NotNow { group, why } => NodeError::NotNow { group, why },
            // Only a `ReadyLoop` refuses in this way.
            Refusal::MayHaveLostData { group, .. } => {
                NodeError::NotNow { group, why: "this node may have lost data" }
            }
            Refusal::Stopped(cause) => NodeError::Storage(cause),
        }
    }
}
