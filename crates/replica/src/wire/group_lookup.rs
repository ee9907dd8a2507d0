//! The messages by which a host learns where a group is.

use super::cursor::{Cursor, put_u64};

/// The members of a group, as one of them knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Whereabouts {
    pub(crate) leader: Option<u64>,
    /// Empty if the host that answers has no replica, or one that knows no members yet.
    pub(crate) voters: Vec<u64>,
    pub(crate) learners: Vec<u64>,
    /// Whether the group has had a registry, which needs a replica on each of its founders.
    pub(crate) is_protected: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum GroupLookup {
    Question { number: u64 },
    Answer { number: u64, whereabouts: Whereabouts },
}

impl GroupLookup {
    pub(crate) fn encode(&self, to: &mut Vec<u8>) {
        let (GroupLookup::Question { number } | GroupLookup::Answer { number, .. }) = self;
        to.push(u8::from(matches!(self, GroupLookup::Answer { .. })));
        put_u64(to, *number);
        if let GroupLookup::Answer { whereabouts, .. } = self {
            put_u64(to, whereabouts.leader.unwrap_or(0));
            for members in [&whereabouts.voters, &whereabouts.learners] {
                put_u64(to, members.len() as u64);
                members.iter().for_each(|member| put_u64(to, *member));
            }
            to.push(u8::from(whereabouts.is_protected));
        }
    }

    pub(crate) fn decode(from: &mut Cursor<'_>) -> Option<GroupLookup> {
        let is_answer = from.bool()?;
        let number = from.u64()?;
        if !is_answer {
            return Some(GroupLookup::Question { number });
        }
        let whereabouts = Whereabouts {
            leader: Some(from.u64()?).filter(|leader| *leader != 0),
            voters: from.list(Cursor::u64)?,
            learners: from.list(Cursor::u64)?,
            is_protected: from.bool()?,
        };
        Some(GroupLookup::Answer { number, whereabouts })
    }
}
