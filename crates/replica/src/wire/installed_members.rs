//! The position that a database stores with a snapshot that the log has yet to install.
//!
//! With snapshots on demand the database installs a snapshot first. After a crash, the log needs
//! the snapshot's members to follow. They precede the usual position, as version 4.

use seawall::raft::raft::eraftpb::ConfState;

use crate::wire::cursor::{Cursor, put_u64};
use crate::wire::envelope::EnvelopeError;

const WITH_MEMBERS: u8 = 4;

/// A stored position in its two parts.
#[derive(Debug, PartialEq)]
pub(crate) struct StoredPosition<'a> {
    pub(crate) members: Option<ConfState>,
    /// See [`SystemState::position`](crate::wire::envelope::SystemState::position).
    pub(crate) position: &'a [u8],
}

impl<'a> StoredPosition<'a> {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let Some(members) = &self.members else { return self.position.to_vec() };
        let mut to = vec![WITH_MEMBERS, u8::from(members.auto_leave)];
        for ids in [&members.voters, &members.learners, &members.voters_outgoing, &members.learners_next] {
            put_u64(&mut to, ids.len() as u64);
            ids.iter().for_each(|id| put_u64(&mut to, *id));
        }
        to.extend_from_slice(self.position);
        to
    }

    pub(crate) fn decode(bytes: &'a [u8]) -> Result<StoredPosition<'a>, EnvelopeError> {
        let Some((&WITH_MEMBERS, rest)) = bytes.split_first() else {
            return Ok(StoredPosition { members: None, position: bytes });
        };
        let mut from = Cursor::new(rest);
        let members = decode_members(&mut from).ok_or(EnvelopeError::Malformed)?;
        Ok(StoredPosition { members: Some(members), position: from.rest() })
    }
}

fn decode_members(from: &mut Cursor<'_>) -> Option<ConfState> {
    let mut members = ConfState::default();
    members.auto_leave = from.bool()?;
    members.voters = from.list(Cursor::u64)?;
    members.learners = from.list(Cursor::u64)?;
    members.voters_outgoing = from.list(Cursor::u64)?;
    members.learners_next = from.list(Cursor::u64)?;
    Some(members)
}

#[cfg(test)]
mod tests {
    use seawall::groups::Position;

    use super::*;
    use crate::wire::envelope::SystemState;
    use crate::wire::golden;

    #[test]
    fn a_position_with_members_matches_its_golden_file() {
        let position = SystemState::default().position(Position { index: 5, term: 2 });
        let members = Some(ConfState::from((vec![1, 2, 3], vec![4])));
        let stored = StoredPosition { members, position: &position };
        let bytes = golden::check("position-4", &stored.encode());
        assert_eq!(StoredPosition::decode(&bytes), Ok(stored));
        assert_eq!(StoredPosition::decode(&bytes[..20]), Err(EnvelopeError::Malformed));
        assert_eq!(StoredPosition::decode(&position).unwrap().members, None);
    }
}
