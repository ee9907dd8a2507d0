//! Why a driver has not passed a message or a call to raft.

use std::fmt;

use ::raft::eraftpb::MessageType;

use crate::raft::Error;

/// Why [`ReadyLoop::step`](crate::raft::ReadyLoop::step),
/// [`propose`](crate::raft::ReadyLoop::propose),
/// [`propose_conf_change`](crate::raft::ReadyLoop::propose_conf_change) or
/// [`campaign`](crate::raft::ReadyLoop::campaign) has not passed its input to raft.
///
/// Log it, or pass it on to the client, and continue: raft treats a refused message as a lost one.
/// Only [`Refusal::Stopped`] is final, and the loop's `next` returns its cause too.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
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

    /// No correct peer sends this message, or raft would panic at it in its present state.
    #[error("group {group}: {kind:?} from node {from} refused: {why}. Drop it; raft resends what is needed")]
    InvalidMessage {
        /// The group.
        group: u64,
        /// The sender named in the message.
        from: u64,
        /// The type of the message.
        kind: MessageType,
        /// The problem.
        why: &'static str,
    },

    /// The message's type is a number that raft does not define. Only the prost codec decodes one.
    #[error("group {group}: a message from node {from} has the unknown type {kind}; check the transport")]
    UnknownType {
        /// The group.
        group: u64,
        /// The sender named in the message.
        from: u64,
        /// The number.
        kind: i32,
    },

    /// The message is a response from a node that is not a member, such as one that was removed.
    #[error("group {group}: node {peer} is not a member: drop its responses")]
    UnknownPeer {
        /// The group.
        group: u64,
        /// The sender.
        peer: u64,
    },

    /// A leader's log contradicts an entry that is committed here.
    #[error(
        "group {group}: the log of leader {from} contradicts the entry committed here at index {index}. A single such \
         message may be a late or misrouted one of another group. If it recurs, other members have lost acknowledged \
         data, or belong to another cluster: keep this directory, which may hold the only copy, and decide which \
         history to continue"
    )]
    Diverged {
        /// The group.
        group: u64,
        /// The leader.
        from: u64,
        /// The first index in the message at which the logs differ.
        index: u64,
    },

    /// This member has lost data that it had acknowledged, as this message proves or as its log
    /// records. It follows a leader, but neither votes nor campaigns until it has caught up.
    #[error(
        "group {group}: this member lacks entries or votes that it had acknowledged, so it takes no part in \
         elections until a leader has brought it up to date. Keep it running, and find out what happened to its \
         directory"
    )]
    MayHaveLostData {
        /// The group.
        group: u64,
        /// The sender of the message, or this member for its own campaign.
        from: u64,
    },

    /// The log cannot store an entry of the proposal or the message.
    #[error(
        "group {group}: an entry takes {size} bytes, but the log's limit is {max}: split it, or raise \
         `Options::max_record_size` and `segment_size` on every member"
    )]
    EntryTooLarge {
        /// The group.
        group: u64,
        /// The bytes that the entry would take, with its context and the context's length.
        size: u64,
        /// The limit in bytes.
        max: u64,
    },

    /// A snapshot has no data, and its sender has not declared it to be an empty state. Usually its
    /// data is [streamed](crate::raft::GroupStorage::stream_snapshots).
    #[error(
        "group {group}: node {from}'s snapshot at {index} has no data. If that is streamed, call `stream_snapshots` on \
         every member, and pass the data to `ReadyLoop::step_snapshot`. If no member streams and the state is empty, let \
         the transport deliver the message's `context`"
    )]
    SnapshotWithoutData {
        /// The group.
        group: u64,
        /// The leader.
        from: u64,
        /// The snapshot's index.
        index: u64,
    },

    /// Raft has dropped the proposal.
    #[error(
        "group {group}: no leader is known, the leadership is being transferred, or `Config::max_uncommitted_size` is \
         reached: propose it again later"
    )]
    ProposalDropped {
        /// The group.
        group: u64,
    },

    /// Raft would ignore this change of the members, or it would remove the leader.
    #[error("group {group}: the change of the members is refused: {why}")]
    InvalidChange {
        /// The group.
        group: u64,
        /// The problem, and what to do.
        why: String,
    },

    /// This member cannot start an election or change the members at present.
    #[error("group {group}: not now: {why}")]
    NotNow {
        /// The group.
        group: u64,
        /// The reason, and what must happen first.
        why: &'static str,
    },

    /// The loop has stopped with this error.
    #[error(transparent)]
    Stopped(Error),
}

/// Prints the message rather than the fields, like [`crate::Error`].
impl fmt::Debug for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
