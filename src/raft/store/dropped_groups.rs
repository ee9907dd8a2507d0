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
    let forgotten = match marks.dropped(group) {
        // The group had other voters, whatever its initial members are.
        Some(dropped) => mark_of(dropped),
        None if marks.has_unnamed() && !may_be_only_voter(members, shared.wal().owner()) => {
            Forgotten::at_least(new.hard.commit, new.hard.term)
        }
        None => return new,
    };
    Fixed { forgotten: Some(forgotten), ..new }
}

/// Removes the mark that the group was created with, if `member` was not in the dropped group. Such
/// a member has made no promises.
pub(in crate::raft) fn unmark_new_member(storage: &GroupStorage, member: u64) -> Result<()> {
    let marks = storage.shared().drop_marks();
    let Some(dropped) = marks.dropped(storage.id()) else { return Ok(()) };
    let is_new = !marks.has_unnamed() && !dropped.members.is_empty() && !dropped.members.contains(&member);
    // Any other mark is for a later loss.
    if is_new && storage.recovered().forgotten == Some(mark_of(dropped)) {
        let log = storage.log();
        let mut batch = log.batch();
        batch.set_forgotten(storage.id(), None)?;
        log.commit(batch)?;
    }
    Ok(())
}
