//! [`GroupTombstone`]: the key of the log that a removed or dropped Raft group leaves.
//!
//! ```text
//!  key     \xff\xffseawall/gone/ | group u64, big-endian
//!  value   version u8 = 1 | has_lost_data u8 | term varint | member varint
//! ```
//!
//! **Invariants.** It is written in the batch that removes its group. It stays if the id is used
//! again, and its term never falls.

use super::error::ContentProblem;
use super::primitives::{Cursor, Put};
use super::raft_signature::{HARD_STATE, mark_of};
use super::state::State;

pub(in crate::groups) const PREFIX: &[u8] = b"\xff\xffseawall/gone/";

const VERSION: u8 = 1;

/// What a log remembers of a Raft group that it no longer has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct GroupTombstone {
    /// The highest term of any earlier group with this id.
    pub term: u64,
    /// The id of this log's member in the last of them, or 0 if that is unknown.
    pub member: u64,
    /// Whether a repair has dropped the group, or it was removed before it had caught up.
    pub has_lost_data: bool,
}

impl GroupTombstone {
    /// The tombstone of a group with this state, whose id has had the `earlier` one.
    pub(in crate::groups) fn of(state: &State, earlier: GroupTombstone) -> GroupTombstone {
        let (hard, _) = state.get(HARD_STATE).unwrap_or_default();
        let mark = mark_of(state);
        let term = hard.term.max(earlier.term).max(mark.unwrap_or_default().term);
        GroupTombstone { term, member: 0, has_lost_data: mark.is_some() }
    }

    pub(in crate::groups) fn key(group: u64) -> Vec<u8> {
        [PREFIX, &group.to_be_bytes()].concat()
    }

    /// The group whose tombstone has this key.
    pub(in crate::groups) fn group_of(key: &[u8]) -> Option<u64> {
        Some(u64::from_be_bytes(key.strip_prefix(PREFIX)?.try_into().ok()?))
    }

    pub(in crate::groups) fn encode(self) -> Vec<u8> {
        let mut out = vec![VERSION, u8::from(self.has_lost_data)];
        out.put_varint(self.term);
        out.put_varint(self.member);
        out
    }

    pub(in crate::groups) fn decode(bytes: &[u8]) -> Result<GroupTombstone, ContentProblem> {
        let mut cursor = Cursor::new(bytes);
        let version = cursor.u8()?;
        if version != VERSION {
            return Err(ContentProblem::UnknownVersion(u32::from(version)));
        }
        let has_lost_data = cursor.u8()? != 0;
        let tombstone = GroupTombstone { has_lost_data, term: cursor.varint()?, member: cursor.varint()? };
        cursor.finish()?;
        Ok(tombstone)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_a_tombstone_never_change() {
        const GOLDEN: [u8; 5] = [1, 1, 0xac, 2, 3];
        let tombstone = GroupTombstone { term: 300, member: 3, has_lost_data: true };
        assert_eq!(GroupTombstone::key(258), b"\xff\xffseawall/gone/\0\0\0\0\0\0\x01\x02");
        assert_eq!(tombstone.encode(), GOLDEN);
        assert_eq!(GroupTombstone::decode(&GOLDEN), Ok(tombstone));
        assert_eq!(GroupTombstone::decode(&[2]), Err(ContentProblem::UnknownVersion(2)));
    }
}
