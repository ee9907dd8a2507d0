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

fn mark_of(drops: &[DroppedGroup]) -> Forgotten {
    let commit = drops.iter().map(|dropped| dropped.commit).max();
    let term = drops.iter().map(|dropped| dropped.term).max();
    Forgotten::at_least(commit.unwrap_or(0), term.unwrap_or(0))
}

/// The state with which a group is created, given that of a group that never existed.
pub(super) fn initial_state(shared: &RaftShared, group: u64, members: &ConfState, new: Fixed) -> Fixed {
    let marks = shared.drop_marks();
    let drops = marks.drops_of(group);
    let owner = shared.wal().owner();
    let allows_start = |dropped: &DroppedGroup| {
        if dropped.members.is_empty() {
            // Only a node id shows that the member is the old one.
            owner.is_none() || may_be_only_voter(members, owner)
        } else {
            // The group had other voters, whatever its initial members are.
            owner.is_some_and(|node| dropped.is_new_member(node))
        }
    };
    if drops.iter().all(allows_start) { new } else { Fixed { forgotten: Some(mark_of(drops)), ..new } }
}

/// Removes the group's marks if `member` was not in the dropped group. Such a member has made no
/// promises, and has replaced the one that had.
pub(in crate::raft) fn unmark_new_member(storage: &GroupStorage, member: u64) -> Result<()> {
    let shared = storage.shared();
    let group = storage.id();
    let mut drops = shared.drop_marks().drops_of(group).to_vec();
    if shared.wal().owner().is_none() {
        // Without a node id, a mark that records no members refuses none.
        drops.retain(|dropped| !dropped.members.is_empty());
    }
    if drops.is_empty() || !drops.iter().all(|dropped| dropped.is_new_member(member)) {
        return Ok(());
    }
    let mark = mark_of(shared.drop_marks().drops_of(group));
    // Any other mark is for a later loss.
    if storage.recovered().forgotten == Some(mark) {
        let log = storage.log();
        let mut batch = log.batch();
        batch.set_forgotten(group, None)?;
        log.commit(batch)?;
    }
    Ok(shared.drop_marks().remove(shared.wal().disk(), group)?)
}
