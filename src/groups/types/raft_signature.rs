//! Recognizes the groups of the Raft layer, also in a build without it, so that `GroupLog` can
//! refuse to add a group to their directory that `RaftLog` could not open. The groups of either
//! Raft library also get a share of the reserve, and have their term and their mark in the same
//! fields.

use super::field::Field;
use super::position::Position;
use super::state::State;

/// Its position is the commit index, or 0 for openraft, and the term.
pub(in crate::groups) const HARD_STATE: Field = Field::ALL[0];
/// It has bytes while the group may have lost acknowledged data.
pub(in crate::groups) const MARK: Field = Field::ALL[1];
/// The key with the id of the group's member, which each driver but a host's stores.
pub(crate) const MEMBER_ID: &[u8] = b"\xff\xffseawall/id";
const APPLIED: Field = Field::ALL[4];
const CONF_STATE: Field = Field::ALL[5];
const OPENRAFT_KIND: Field = Field::ALL[9];

/// Whether a state has the fields that every Raft group is created with: a vote of eight bytes, an
/// applied position without bytes, and a ConfState, which is a version, a flag and four lists.
pub(in crate::groups) fn is_of_raft(state: &State) -> bool {
    matches!(state.get(HARD_STATE), Some((_, vote)) if vote.len() == 8)
        && matches!(state.get(APPLIED), Some((_, [])))
        && matches!(state.get(CONF_STATE), Some((at, [1, 0 | 1, _, _, _, _, ..])) if at.term == 0)
}

/// Whether a state has the field in which `seawall-openraft` names a group's kind and codec.
pub(in crate::groups) fn is_of_openraft(state: &State) -> bool {
    matches!(state.get(OPENRAFT_KIND), Some((_, kind)) if kind.starts_with(b"openraft/"))
}

/// The position that a Raft group with this state must reach before it votes again.
pub(in crate::groups) fn mark_of(state: &State) -> Option<Position> {
    match state.get(MARK)? {
        (_, []) => None,
        (at, _) => Some(at),
    }
}
