//! The outputs of [`Identity::step`](super::Identity::step).

use super::timer::IdentityTimer;
use crate::identity::record::ReplicaRecord;
use crate::reason::TroubleReason;
use crate::wire::registration::Registration;
use crate::wire::registry::RegistryChange;
use crate::wire::stamp::FrameSender;

/// The actions of one step must be carried out in their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Pass the event's frame to Raft.
    Deliver,
    /// Write the record, and report `RecordSynced` when it is durable.
    Store(ReplicaRecord),
    /// Stamp all further frames with the new `Identity::stamps`, and bar Raft from leading unless
    /// `Identity::may_lead`. Must follow every change that may affect either.
    Publish,
    /// Start or restart the timer.
    Start(IdentityTimer),
    Answer {
        to: FrameSender,
        message: Registration,
    },
    /// Make Raft forget how much of the log this member has.
    ResetPeer(u64),
    /// Make Raft forget its leader, and drop any snapshot that it is still receiving.
    ForgetLeader,
    /// Ask the peers whether this member is still in the group. Also ask one of the other listed
    /// hosts, in turn, because the group may have moved to them.
    AskPeers,
    /// Pass a read barrier, and then report `MembersConfirmed`.
    ConfirmMembers {
        asker: FrameSender,
    },
    /// Show in the status that an unregistered replica answers for this member.
    NoteUnregistered(u64),
    Propose(RegistryChange),
    Report(IdentityTrouble),
    /// End the replica, because its member was removed.
    EndAsRemoved,
    Fail(IdentityFailure),
}

/// A problem that does not end the replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum IdentityTrouble {
    #[error(
        "this replica is not the one that its peers know: it has lost its data, and does not vote until a leader \
         has registered it. A new replica that restarts before it has any data reports this too, and has lost nothing"
    )]
    Displaced,
    #[error(
        "host {host} leads another history of this group, from a backup or a new directory, and is ignored. If \
         that is a mistake, stop its replica. If the group was restored there on purpose, keep a copy of this \
         directory, then reset this replica: see docs/recover/failed-replica.md"
    )]
    OtherHistory { host: u64 },
    #[error(
        "member {leader} still leads the group as it was before `seawall recover`, and is ignored. Stop the \
         members that the recovery has removed, because they acknowledge commands that this group lacks"
    )]
    OldMembers { leader: u64 },
    #[error(
        "`seawall recover` has run on this replica, but member {leader} still leads the group without that \
         recovery, and is ignored. If that recovery was a mistake, keep a copy of this directory, and start this \
         host on an empty one. Otherwise stop all members, and repeat it with only this member in `--voters`"
    )]
    RecoveredAlone { leader: u64 },
    #[error(
        "host {host} says that this member is not in the group, but has an earlier state of the group than this \
         replica, and is ignored. If it runs on a disk image, stop it. Keep this replica, which may be the only \
         copy of acknowledged commands"
    )]
    EarlierState { host: u64 },
}

/// A reason to end the replica, which has another history than its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub(crate) enum IdentityFailure {
    #[error(
        "this member is the only voter of the group here, but member {leader} leads another group with this id, \
         which also lists this member. If this member's directory was replaced or restored, keep a copy of it, \
         then reset this replica: see docs/recover/failed-replica.md"
    )]
    Rivalled { leader: u64 },
    #[error(
        "member {leader} leads the group from a restored backup, or has founded it again, and this replica may \
         have entries that the group lacks. Keep a copy of its directory, then reset this replica: see \
         docs/recover/failed-replica.md"
    )]
    OtherHistory { leader: u64 },
    #[error(
        "host {host} has recovered or restored the group without this member, whose replica may be the only copy \
         of acknowledged commands. Keep a copy of this directory, and then empty it, or delete this replica"
    )]
    LeftBehind { host: u64 },
}

impl IdentityTrouble {
    pub(crate) fn reason(self) -> TroubleReason {
        match self {
            IdentityTrouble::Displaced => TroubleReason::LostData,
            IdentityTrouble::OtherHistory { .. }
            | IdentityTrouble::RecoveredAlone { .. }
            | IdentityTrouble::EarlierState { .. }
            | IdentityTrouble::OldMembers { .. } => TroubleReason::OtherHistory,
        }
    }
}
