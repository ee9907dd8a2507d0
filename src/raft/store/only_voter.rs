//! Recognizes a group's only voter. It has no peer to catch up from, so it is not marked after a
//! loss of data.

use ::raft::eraftpb::ConfState;

/// The group's voter, if it has exactly one. A group without voters is still joining, so it has
/// peers.
pub(super) fn only_voter(members: &ConfState) -> Option<u64> {
    let mut voters = members.get_voters().iter().chain(members.get_voters_outgoing());
    let first = *voters.next()?;
    if voters.all(|voter| *voter == first) { Some(first) } else { None }
}

/// Whether `node` is the group's only voter. A log that records no node id is either that voter's
/// or a learner's, and a learner does not vote.
pub(in crate::raft) fn may_be_only_voter(members: &ConfState, node: Option<u64>) -> bool {
    match only_voter(members) {
        Some(voter) => node.is_none() || node == Some(voter),
        None => false,
    }
}
