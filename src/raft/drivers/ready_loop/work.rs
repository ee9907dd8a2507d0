//! The work that a `ReadyLoop` hands to the application.

use ::raft::eraftpb::{Entry, Message, Snapshot};
use ::raft::{ReadState, SoftState};

/// One piece of work for the application. Do the pieces in the order in which a
/// [`ReadyLoop`](super::ReadyLoop) returns them.
///
/// The enum is exhaustive, so that the compiler points out a piece that a loop does not handle.
#[derive(Debug)]
#[must_use = "messages must be sent and committed entries applied"]
pub enum Work {
    /// Send these messages. Everything that they depend on is durable.
    Send(Vec<Message>),

    /// Apply these committed entries. Each new leader commits an entry without data.
    ///
    /// The loop has already passed each configuration change among them to raft, and has stored the
    /// result: do not call `RawNode::apply_conf_change`. Raft ignores a change that does not fit,
    /// such as the removal of the last voter, so ask
    /// [`ReadyLoop::change_outcome`](super::ReadyLoop::change_outcome) before you act on one.
    ///
    /// The entry that removes this member comes only when the other members no longer need it.
    Apply(Vec<Entry>),

    /// Replace the whole state machine by this snapshot, which is the group's own after a restart,
    /// or else the leader's. If the group [streams](crate::raft::GroupStorage::stream_snapshots)
    /// its snapshots, this one has no data: read it from `GroupStorage::snapshot_source`.
    Restore(Snapshot),

    /// Make the state machine durable as of the entry at this index, which is the last one that was
    /// handed out. Then call [`ReadyLoop::checkpoint`](super::ReadyLoop::checkpoint), or
    /// [`ReadyLoop::checkpoint_durable`](super::ReadyLoop::checkpoint_durable) for a database.
    ///
    /// Without checkpoints the log grows forever, and a member that joins without the group's
    /// initial members cannot catch up. If a checkpoint fails, the loop asks again.
    Checkpoint(u64),

    /// The answers to `RawNode::read_index`. Serve each read once the state machine has applied its
    /// index.
    Reads(Vec<ReadState>),

    /// This member's role has changed, or the leader that it knows.
    Leader(SoftState),
}
