//! Errors of a [`Node`](super::Node).

use std::fmt;
use std::sync::Arc;

use ::raft::eraftpb::MessageType;

use crate::raft::{Error, Refusal, StartProblem};

/// The result of the operations of a [`Node`](super::Node).
pub type NodeResult<T> = std::result::Result<T, NodeError>;

/// Errors of a [`Node`](super::Node). Unless stated otherwise, nothing was changed.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// The store rejected the operation or failed.
    #[error(transparent)]
    Storage(#[from] Error),

    /// A configuration value is invalid.
    #[error("group {group}: invalid node configuration: {what}")]
    InvalidConfig {
        /// The group.
        group: u64,
        /// Which value, and what would be valid.
        what: String,
    },

    /// The directory does not belong to this node.
    #[error(
        "group {group}: node {configured} was started over a directory that belongs to node {}. Check which directory \
         this process was given",
        log.unwrap_or_default()
    )]
    WrongDirectory {
        /// The group.
        group: u64,
        /// The id in the configuration.
        configured: u64,
        /// The id that the directory belongs to.
        log: Option<u64>,
    },

    /// Another node in this process is already driving the group.
    #[error("group {group}: another node is already driving it. Drop that node first, or use it")]
    AlreadyDriven {
        /// The group.
        group: u64,
    },

    /// Only the leader can do this. The request was not accepted and can be sent to the leader
    /// unchanged.
    #[error(
        "group {group}: this node is not the leader: {}",
        leader.map_or_else(|| "none is known, so ask again later".to_owned(), |id| format!("ask node {id}, which is"))
    )]
    NotLeader {
        /// The group.
        group: u64,
        /// The leader, if known.
        leader: Option<u64>,
    },

    /// The proposal was not accepted; it can be retried later.
    #[error("group {group}: the proposal was not accepted: {why}")]
    Dropped {
        /// The group.
        group: u64,
        /// The reason, and what to do.
        why: &'static str,
    },

    /// A configuration change was rejected because raft would drop it or it is unsafe.
    #[error("group {group}: configuration change refused: {why}")]
    ConfChangeRefused {
        /// The group.
        group: u64,
        /// The problem, and its remedy.
        why: String,
    },

    /// An entry exceeds the size limit.
    #[error(
        "group {group}: an entry of {size} bytes exceeds the limit of {max} (`NodeConfig::max_entry_size`, and what fits \
         into a record of the log): split it, or raise the limit on every member"
    )]
    EntryTooLarge {
        /// The group.
        group: u64,
        /// The entry's size in bytes.
        size: u64,
        /// The limit in bytes.
        max: u64,
    },

    /// Backpressure: the unwritten entries have reached the configured limit. Drive the node and
    /// retry. Raft resends a message that was dropped for this reason.
    #[error("group {group}: {bytes} bytes are waiting to be written: drive the node and try again")]
    Busy {
        /// The group.
        group: u64,
        /// The number of waiting bytes.
        bytes: u64,
    },

    /// The message is for another node.
    #[error("group {group}: a message for node {to} reached node {id}; check the peers' addresses")]
    WrongNode {
        /// The group.
        group: u64,
        /// The intended recipient.
        to: u64,
        /// This node.
        id: u64,
    },

    /// A message that no correct peer sends, or that cannot be processed now.
    #[error("group {group}: {kind:?} from node {from} refused: {why}. Drop it; raft resends what is needed")]
    Refused {
        /// The group.
        group: u64,
        /// The sender named in the message.
        from: u64,
        /// The type of the message.
        kind: MessageType,
        /// The problem.
        why: &'static str,
    },

    /// A leader's message proves that this node once stored entries that it no longer has: its
    /// directory was swapped or rolled back. The node keeps following, but neither votes nor
    /// campaigns until it has caught up ([`NodeStatus::forgotten`](super::NodeStatus::forgotten)).
    #[error(
        "group {group}: leader {from} has proof that this node stored entries up to {commit}, but its log ends at {last}: \
         acknowledged entries are gone. It neither votes nor campaigns until it has them again. Find out what \
         happened to its directory"
    )]
    LostEntries {
        /// The group.
        group: u64,
        /// The leader.
        from: u64,
        /// The index that this node once acknowledged.
        commit: u64,
        /// The last index in its log now.
        last: u64,
    },

    /// Another node's message proves that this node once took part in a term above the one in its
    /// log. As with [`NodeError::LostEntries`], the directory was swapped or rolled back.
    #[error(
        "group {group}: node {from} has proof that this node took part in term {told}, but its log knows only term {term}: \
         acknowledged entries or votes are gone. It neither votes nor campaigns until it has caught up with a leader. \
         Find out what happened to its directory"
    )]
    LostTerm {
        /// The group.
        group: u64,
        /// The node whose message proves the loss.
        from: u64,
        /// The term in which this node took part.
        told: u64,
        /// The term in its log.
        term: u64,
    },

    /// The node has lost acknowledged data, and neither votes nor campaigns until it has caught up.
    #[error(
        "group {group}: this node has lost data it acknowledged in term {term} or before: it neither votes nor campaigns until \
         its log, which ends at {last}, has index {index} again. Let a leader bring it up to date, or remove it from \
         the group and add it again under a new id"
    )]
    HasForgotten {
        /// The group.
        group: u64,
        /// The index that must be reached, as far as known.
        index: u64,
        /// The term in which the loss was detected or declared.
        term: u64,
        /// The last index in its log.
        last: u64,
    },

    /// A response from, or a request about, a node that is not another member of this group's
    /// configuration.
    #[error("group {group}: node {peer} is not another member: check the id, and drop messages from it")]
    UnknownPeer {
        /// The group.
        group: u64,
        /// The node.
        peer: u64,
    },

    /// `applied` was reported out of order, or for entries that were never handed out.
    #[error(
        "group {group}: applied {index} was reported, but expected one of [{applied}, {handed_out}]: report what was handed \
         out, in order"
    )]
    AppliedOutOfOrder {
        /// The group.
        group: u64,
        /// The reported index.
        index: u64,
        /// The index applied so far.
        applied: u64,
        /// The last index handed out for application.
        handed_out: u64,
    },

    /// A snapshot or a compaction at an index where it is not possible.
    #[error("group {group}: no {what} at index {index}: {why}")]
    BadIndex {
        /// The group.
        group: u64,
        /// "snapshot" or "compaction".
        what: &'static str,
        /// The index asked for.
        index: u64,
        /// The violated bound, and what to do.
        why: String,
    },

    /// The operation is temporarily not possible. Retry later.
    #[error("group {group}: not now: {why}")]
    NotNow {
        /// The group.
        group: u64,
        /// The reason, and what must happen first.
        why: &'static str,
    },

    /// The node failed earlier and is inactive: it does not send, vote or acknowledge. Nodes of
    /// other groups are affected only if the log itself failed.
    #[error("group {group}: the node has failed and is inactive: {cause}. Fix the cause, then restart it")]
    Failed {
        /// The group.
        group: u64,
        /// The original error.
        cause: Arc<NodeError>,
    },

    /// Something other than this node wrote entries or a snapshot to its group. The node has
    /// failed.
    #[error(
        "group {group}: its log ends at {found}, and this node last wrote index {last}: something else writes to it. Let only the \
         node write entries and snapshots of its group"
    )]
    WrittenByOthers {
        /// The group.
        group: u64,
        /// The last index that the node knows.
        last: u64,
        /// The last index in the log.
        found: u64,
    },

    /// A leader's log contradicts an entry that is committed here, so a majority of the group has
    /// lost acknowledged data, or the leader belongs to another cluster. The message was dropped,
    /// and [`NodeStatus::diverged`](super::NodeStatus::diverged) is set. Stop serving from this
    /// node.
    #[error(
        "group {group}: the log of leader {from} contradicts the entry committed here at index {index}: other members \
         have lost acknowledged data, or belong to another cluster. Keep this directory, which may hold the only copy, \
         and decide which history to continue"
    )]
    Diverged {
        /// The group.
        group: u64,
        /// The leader.
        from: u64,
        /// The first index in the message at which the logs differ.
        index: u64,
    },
}

/// Prints the message rather than the fields, like [`crate::Error`].
impl fmt::Debug for NodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl NodeError {
    /// Whether the node has failed and must be restarted. Every other error rejects only one call,
    /// and the application can continue: raft treats a rejected message as a lost one.
    #[must_use]
    pub fn is_fatal(&self) -> bool {
        matches!(self, NodeError::Failed { .. })
    }

    pub(super) fn of_start(error: Error) -> NodeError {
        let Error::CannotStart { group, problem } = error else { return error.into() };
        match problem {
            StartProblem::AlreadyDriven => NodeError::AlreadyDriven { group },
            StartProblem::InvalidConfig { why } => NodeError::InvalidConfig { group, what: why },
            StartProblem::OtherNode { configured, owner } => {
                NodeError::WrongDirectory { group, configured, log: Some(owner) }
            }
            problem => Error::CannotStart { group, problem }.into(),
        }
    }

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
            Refusal::SnapshotWithoutData { group, from, .. } => {
                let why = "it has no data, and its context does not declare an empty state; pass a streamed snapshot to \
                           `Node::receive_snapshot`";
                NodeError::Refused { group, from, kind: MessageType::MsgSnapshot, why }
            }
            Refusal::ProposalDropped { group } => {
                let why = "too many bytes are waiting to be committed (`NodeConfig::max_uncommitted_size`); propose it \
                           again later";
                NodeError::Dropped { group, why }
            }
            Refusal::InvalidChange { group, why } => NodeError::ConfChangeRefused { group, why },
            Refusal::NotNow { group, why } => NodeError::NotNow { group, why },
            Refusal::MayHaveLostData { group, .. } => {
                NodeError::NotNow { group, why: "this node has lost data; wait until it has caught up" }
            }
            Refusal::Stopped(cause) => NodeError::Storage(cause),
        }
    }
}
