//! Checks a change of the members before a leader proposes it.
//!
//! Raft replaces some changes by an empty entry without an error, and finds others unfit only when
//! they are committed.

use ::raft::eraftpb::{ConfChangeType, ConfChangeV2, ConfState};
use ::raft::{Changer, Raft, Storage};

/// Why a leader must not propose a change.
#[derive(Debug, thiserror::Error)]
pub(in crate::raft) enum ChangeProblem {
    #[error("an earlier change may not be applied yet; wait for it")]
    EarlierIsPending,
    #[error("0 is not a valid node id; number the nodes from 1")]
    NodeZero,
    #[error("it removes node {0}, which is not a member; check the id")]
    NotAMember(u64),
    #[error("it removes or demotes the leader; transfer leadership first")]
    RemovesLeader,
    #[error("the group is in a joint configuration; leave it with an empty change first")]
    IsJoint,
    #[error("an empty change leaves a joint state, but the group is not in one; there is nothing to do")]
    IsNotJoint,
    #[error("{0}; propose a change that fits the members")]
    DoesNotFit(::raft::Error),
}

/// Checks that `change` takes effect if this leader commits it.
pub(in crate::raft) fn check_change<S: Storage>(
    raft: &Raft<S>,
    change: &ConfChangeV2,
) -> Result<(), ChangeProblem> {
    if raft.has_pending_conf() {
        return Err(ChangeProblem::EarlierIsPending);
    }
    for single in change.get_changes() {
        if single.node_id == 0 {
            return Err(ChangeProblem::NodeZero);
        }
        if single.node_id == raft.id && single.get_change_type() != ConfChangeType::AddNode {
            return Err(ChangeProblem::RemovesLeader);
        }
        if single.get_change_type() == ConfChangeType::RemoveNode && raft.prs().get(single.node_id).is_none()
        {
            return Err(ChangeProblem::NotAMember(single.node_id));
        }
    }
    let is_joint = !raft.prs().conf().to_conf_state().get_voters_outgoing().is_empty();
    match (is_joint, change.get_changes().is_empty()) {
        (true, false) => Err(ChangeProblem::IsJoint),
        (false, true) => Err(ChangeProblem::IsNotJoint),
        _ => try_change(raft, change).map(drop).map_err(ChangeProblem::DoesNotFit),
    }
}

/// Raft records a change as pending before it appends it, and leaves that record if it then drops
/// the change at `max_uncommitted_size`. An idle leader would refuse every later change.
pub(super) fn forget_dropped_change<S: Storage>(raft: &mut Raft<S>) {
    if raft.pending_conf_index > raft.raft_log.last_index() {
        raft.pending_conf_index = raft.raft_log.applied;
    }
}

/// The configuration that `change` would lead to.
pub(in crate::raft) fn try_change<S: Storage>(
    raft: &Raft<S>,
    change: &ConfChangeV2,
) -> ::raft::Result<ConfState> {
    let mut changer = Changer::new(raft.prs());
    let (configuration, _) = if change.leave_joint() {
        changer.leave_joint()?
    } else if let Some(auto_leave) = change.enter_joint() {
        changer.enter_joint(auto_leave, change.get_changes())?
    } else {
        changer.simple(change.get_changes())?
    };
    Ok(configuration.to_conf_state())
}
