//! How a group starts if the log has had another with its id, and has its [`GroupTombstone`].
//!
//! | the new group | starts |
//! |---|---|
//! | follows one that has lost data, or is created while a restored log catches up | marked, until it has caught up with a leader of that term or a later one |
//! | is founded with this member | above the earlier term |
//! | joins, or begins after an entry | without that term, or it would ignore a leader with a lower one |
//!
//! A joining member therefore learns [`GroupStorage::earlier_term`] when raft starts. A driver
//! moves above it, and tells such a leader of that. [`GroupStorage::start`] moves to it, with a
//! vote for the member itself.

use ::raft::eraftpb::ConfState;

use super::state::{Fixed, Forgotten, Hard};
use super::storage::GroupStorage;
use crate::groups::GroupTombstone;

/// The state with which a group is created, given that of a group that never existed. `node` is the
/// log's node id.
pub(super) fn initial_state(
    new: Fixed,
    members: &ConfState,
    node: Option<u64>,
    earlier: GroupTombstone,
) -> Fixed {
    let GroupTombstone { term, has_lost_data, .. } = earlier;
    if has_lost_data {
        return Fixed { forgotten: Some(Forgotten::at_least(0, term)), ..new };
    }
    if term == 0 || new.applied.index > 0 {
        return new;
    }
    let is_founder = match node {
        Some(node) => members.voters.contains(&node),
        None => !members.voters.is_empty(),
    };
    if is_founder { Fixed { hard: Hard { term: term.saturating_add(1), ..new.hard }, ..new } } else { new }
}

impl GroupStorage {
    /// The highest term of `member` in an earlier group with this id, or 0. It may have voted in
    /// any term up to that, and a late message of such a term proves no loss.
    pub(in crate::raft) fn earlier_term(&self, member: u64) -> u64 {
        // The group could not have been created on an unreadable tombstone.
        let earlier = self.shared().log().tombstone(self.id()).unwrap_or_default();
        if [0, member].contains(&earlier.member) { earlier.term } else { 0 }
    }
}
