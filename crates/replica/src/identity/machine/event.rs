//! The inputs of [`Identity::step`](super::Identity::step).

use super::timer::IdentityTimer;
use crate::identity::credentials::MessageClass;
use crate::identity::record::ReplicaRecord;
use crate::identity::reservation::ReservationKey;
use crate::util::fork::EntryId;
use crate::wire::cluster_id::ClusterId;
use crate::wire::registration::{HistoryPoint, Registration};
use crate::wire::registry::Registry;
use crate::wire::stamp::FrameSender;

/// The stored state from which a replica starts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Boot {
    pub(crate) member: u64,
    pub(crate) group: u64,
    pub(crate) incarnation: u64,
    pub(crate) record: ReplicaRecord,
    pub(crate) last_index: u64,
    pub(crate) is_only_voter: bool,
    /// `Partitions` deletes the replica if it ends as removed.
    pub(crate) is_partition: bool,
    pub(crate) forced: Option<ForcedMembers>,
    /// A random number, from which the replica derives all others.
    pub(crate) seed: u64,
}

/// The last recovery from a lost quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ForcedMembers {
    pub(crate) index: u64,
    /// The number of voters that it left.
    pub(crate) voters: usize,
    /// Whether it counts as made in this directory, and not in one that this was copied from.
    pub(crate) is_of_this_directory: bool,
    /// Whether the replica has seen no term of a later fork.
    pub(crate) is_latest_fork: bool,
    /// If it has kept a majority of the voters, the last entry that a leader had written before it.
    pub(crate) last_of_majority: Option<EntryId>,
}

/// The state of the replica's Raft node at the time of an event.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RaftFacts {
    pub(crate) last_index: u64,
    pub(crate) applied: u64,
    /// See [`HistoryPoint::members`].
    pub(crate) members_index: u64,
    pub(crate) has_entries_to_apply: bool,
    pub(crate) leader: Option<u64>,
    pub(crate) is_quiescent: bool,
    /// The member has applied its removal, and the others may still need its vote.
    pub(crate) is_leaving: bool,
    /// See [`fork_term`](crate::util::fork::fork_term).
    pub(crate) fork_term: Option<u64>,
}

impl RaftFacts {
    pub(super) fn history_point(self) -> HistoryPoint {
        HistoryPoint { committed: self.applied, members: self.members_index }
    }
}

/// The state of a leader or a candidate, as its request shows it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SenderLog {
    pub(crate) term: u64,
    /// The last entry, which only a candidate shows.
    pub(crate) last_term: u64,
    pub(crate) last_index: u64,
}

/// The part that a frame plays in Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameKind {
    /// An append, a heartbeat, a snapshot, or a request to take over.
    LeaderRequest,
    VoteRequest,
    /// Any other message that counts towards a quorum.
    Response,
    Registration(Registration),
    Other,
}

impl FrameKind {
    pub(super) fn class(self) -> MessageClass {
        match self {
            FrameKind::LeaderRequest | FrameKind::VoteRequest => MessageClass::Request,
            FrameKind::Response => MessageClass::Response,
            FrameKind::Registration(_) | FrameKind::Other => MessageClass::Other,
        }
    }
}

/// A leader's knowledge of another member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PeerFacts {
    pub(crate) member: u64,
    pub(crate) is_voter: bool,
    pub(crate) matched: u64,
    pub(crate) is_active: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum IdentityEvent<'a> {
    /// The state machine has applied new metadata. Raft may already have the `voters` of a snapshot
    /// that is not loaded yet.
    Metadata {
        cluster_id: Option<ClusterId>,
        registry: Option<&'a Registry>,
        voters: &'a [u64],
    },
    /// The state machine has applied a change of the members.
    Members {
        voters: &'a [u64],
        learners: &'a [u64],
    },
    /// Raft has applied the removal of this member. The next `Tick` decides whether it is history.
    RemovalApplied,
    /// A peer's frame has arrived. It is dropped unless the actions include `Deliver`.
    Frame {
        sender: FrameSender,
        kind: FrameKind,
        /// `None` unless the frame is a request.
        log: Option<SenderLog>,
    },
    /// Raft has accepted a message of a leader.
    LeaderHeard,
    /// A leader's heartbeat has arrived for this group id, but with another cluster id. The
    /// leader's host is in this host's address list.
    Rival {
        leader: u64,
    },
    /// The read barrier of `Action::ConfirmMembers` has been passed.
    MembersConfirmed {
        asker: FrameSender,
    },
    /// `Host::init` wants this replica, which must be unused, for a founding with this key.
    Reserve {
        key: ReservationKey,
    },
    /// The last stored record is durable.
    RecordSynced,
    /// The directory has found itself rolled back, and has begun this incarnation.
    RolledBack {
        incarnation: u64,
    },
    /// The leader or its term has changed.
    LeaderChanged,
    /// This leader has no change in flight.
    MayPropose {
        peers: &'a [PeerFacts],
    },
    Timeout(IdentityTimer),
    /// The periodic chance to ask questions. `is_listed` says whether Raft counts this member as a
    /// voter or a learner.
    Tick {
        is_listed: bool,
    },
}
