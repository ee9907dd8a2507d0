//! Keeps a group that a repair has dropped, and that is created again, out of elections.
//!
//! The record that creates the group also marks it as having lost data, so no crash can separate
//! the two. A log without a node id may get another member id for the group. Only a `ReadyLoop`
//! can run on such a log and knows that id, so it removes the mark if the id is a new one.

use ::raft::eraftpb::ConfState;

use super::only_voter::may_be_only_voter;
use super::raft_shared::RaftShared;
use super::state::{Fixed, Forgotten};
use super::storage::GroupStorage;
use crate::raft::error::Result;
use crate::repair::DroppedGroup;

fn mark_of(dropped: &DroppedGroup) -> Forgotten {
    Forgotten::at_least(dropped.commit, dropped.term)
}

/// The state with which a group is created, given that of a group that never existed.
pub(super) fn initial_state(shared: &RaftShared, group: u64, members: &ConfState, new: Fixed) -> Fixed {
    let marks = shared.drop_marks();
    let Some(dropped) = marks.dropped(group) else { return new };
    let owner = shared.wal().owner();
    let may_start = if dropped.members.is_empty() {
        // Only a node id shows that the member is the old one.
        owner.is_none() || may_be_only_voter(members, owner)
    } else {
        // The group had other voters, whatever its initial members are.
        owner.is_some_and(|node| dropped.is_new_member(node))
    };
    if may_start { new } else { Fixed { forgotten: Some(mark_of(dropped)), ..new } }
}

/// Removes the group's marks if `member` was not in the dropped group. Such a member has made no
/// promises, and has replaced the one that had.
pub(in crate::raft) fn unmark_new_member(storage: &GroupStorage, member: u64) -> Result<()> {
    let shared = storage.shared();
    let group = storage.id();
    let dropped = shared.drop_marks().dropped(group).cloned();
    let Some(dropped) = dropped.filter(|dropped| dropped.is_new_member(member)) else { return Ok(()) };
    // Any other mark is for a later loss.
    if storage.recovered().forgotten == Some(mark_of(&dropped)) {
        let log = storage.log();
        let mut batch = log.batch();
        batch.set_forgotten(group, None)?;
        log.commit(batch)?;
    }
    Ok(shared.drop_marks().remove(shared.wal().disk(), group)?)
}
