//! The typed reasons of failures and troubles. Their messages are for people, and may change.

/// Why a replica has failed: see [`Host::failure`](crate::Host::failure).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub enum FailureReason {
    /// The state machine cannot decode, apply or commit one command. Deploy a fix, or
    /// [skip](crate::HostOptions::skip_command) the command on every member.
    Command {
        /// The command's log index.
        index: u64,
    },
    /// Another call of the state machine has failed or panicked.
    StateMachine,
    /// The group's data requires a later
    /// [application version](crate::HostOptions::application_version).
    OldApplication {
        /// The lowest version that can continue.
        required: u32,
    },
    /// An entry, a snapshot or the state machine's position is of a later release, or was not
    /// written by a replica.
    UnknownFormat,
    /// The log or a file beside it cannot be read or written.
    Storage,
    /// The replica's start, or a call of its state machine, has lacked disk space, file
    /// descriptors, memory or threads. [`Partitions`](crate::Partitions) starts such a replica
    /// again by itself. Otherwise call [`Host::open`](crate::Host::open) again.
    Shortage,
    /// The replica has another history than its group, after a restore or on a replaced directory.
    /// Keep a copy of its directory, then delete the replica and open it again.
    OtherHistory,
    /// A task has panicked, or Raft has met a state that it cannot handle.
    Internal,
}

/// The kind of a problem that has not ended a replica: see
/// [`Status::troubles`](crate::Status::troubles).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub enum TroubleReason {
    /// The replica pauses until the disk has space.
    FullDisk,
    /// The replica pauses until the process has file descriptors, memory or threads again.
    Shortage,
    /// The log or a file beside it cannot be read, written or purged.
    Storage,
    /// A file beside the log was corrupt, and has been replaced.
    CorruptFile,
    /// The log was corrupt, and is rebuilt from the other members.
    Rebuilt,
    /// Recovery has truncated the end of the log after a crash.
    TruncatedTail,
    /// This member may have lost acknowledged data, and does not vote until it has caught up.
    LostData,
    /// Another member has returned with a new or an outdated directory.
    PeerLostData,
    /// A peer runs another history of the group, from a backup or because it was founded again.
    OtherHistory,
    /// A peer belongs to another cluster, or has another group under the same id.
    OtherCluster,
    /// A caller has no address here, has called the wrong member, or shares its id with another
    /// process.
    WrongAddress,
    /// Two hosts speak different protocols, so one of them needs an upgrade.
    OldProtocol,
    /// A member needs a later application version.
    OldApplication,
    /// A member's digest differs from that of the others.
    Diverged {
        /// That member.
        member: u64,
    },
    /// This member has diverged, and so does not send its snapshot.
    SnapshotWithheld {
        /// The member that needs the snapshot.
        member: u64,
    },
    /// A snapshot could not be saved.
    SnapshotNotSaved,
    /// A snapshot could not be sent or received.
    SnapshotTransfer,
    /// A command was skipped, as configured.
    CommandSkipped {
        /// The command's log index.
        index: u64,
    },
    /// A connection could not be accepted, or was refused for another reason than those above.
    Connection,
    /// A certificate expires soon, or was refused.
    Certificate,
    /// [`Partitions`](crate::Partitions) could not start or delete a replica.
    Partition,
    /// The application has deleted a group on this host, and other hosts still run it.
    DeletedHere {
        /// That group.
        group: u64,
    },
    /// The Raft node has refused a message or a call.
    Raft,
}

impl FailureReason {
    pub(crate) fn of_node(error: &seawall::raft::NodeError) -> FailureReason {
        use seawall::raft::NodeError;
        match error {
            NodeError::Failed { cause, .. } => FailureReason::of_node(cause),
            NodeError::Diverged { .. } => FailureReason::OtherHistory,
            NodeError::Storage(e) if e.is_shortage() => FailureReason::Shortage,
            NodeError::Storage(_) => FailureReason::Storage,
            _ => FailureReason::Internal,
        }
    }
}
