//! The messages by which a replica is registered, or learns that it never will be.

use super::cursor::{Cursor, put_u64};
use super::registry::HistoryId;
use crate::util::fork::fork_of;

/// A replica's answer to a request that was meant for another replica of its member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Announcement {
    /// `None` if the replica has no registry.
    pub(crate) history: Option<HistoryId>,
    /// The last index of the backup that the replica was restored from, or of entries that are
    /// older than its group's cluster id.
    pub(crate) restored_index: Option<u64>,
}

/// How far a replica has come in its group's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HistoryPoint {
    /// An index up to which the replica has the committed entries.
    pub(crate) committed: u64,
    /// The index from which its members hold: that of a configuration change, or of a snapshot.
    pub(crate) members: u64,
}

/// The history of the group that disowns a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ForkEvidence {
    /// The sender cannot read its last entry.
    None,
    /// The sender's [`fork_term`](crate::util::fork::fork_term), and its point in that fork.
    Term { term: u64, point: HistoryPoint },
}

impl ForkEvidence {
    fn encode(self, to: &mut Vec<u8>) {
        let ForkEvidence::Term { term, point } = self else { return to.push(3) };
        if fork_of(term) == 0 {
            to.push(3);
        } else {
            to.push(7);
            put_u64(to, fork_of(term));
        }
        put_u64(to, term);
        put_u64(to, point.committed);
        put_u64(to, point.members);
    }

    fn decode_term(from: &mut Cursor<'_>) -> Option<ForkEvidence> {
        let term = from.u64()?;
        Some(ForkEvidence::Term {
            term,
            point: HistoryPoint { committed: from.u64()?, members: from.u64()? },
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Registration {
    Announce(Announcement),
    /// The sender has heard no leader for a while, and may have been removed.
    AskMembership,
    /// The receiver's member was not in the group at some time after it asked.
    NotAMember(ForkEvidence),
    /// The announced replica is of a history that the group has left.
    OtherHistory,
    /// The message with this number is valid in the protocol, and needs no reaction.
    Ignored(u8),
}

impl Registration {
    pub(crate) fn encode(&self, to: &mut Vec<u8>) {
        match self {
            Registration::Announce(Announcement { history, restored_index }) => {
                to.push(1);
                put_u64(to, restored_index.unwrap_or(0));
                put_u64(to, history.map_or(0, |history| history.0));
            }
            Registration::AskMembership => to.push(2),
            Registration::NotAMember(evidence) => evidence.encode(to),
            Registration::OtherHistory => to.push(4),
            Registration::Ignored(what) => to.push(*what),
        }
    }

    pub(crate) fn decode(from: &mut Cursor<'_>) -> Option<Registration> {
        Some(match from.u8()? {
            1 => Registration::Announce(Announcement {
                restored_index: Some(from.u64()?).filter(|index| *index != 0),
                history: Some(from.u64()?).filter(|number| *number != 0).map(HistoryId),
            }),
            2 => Registration::AskMembership,
            3 if from.is_empty() => Registration::NotAMember(ForkEvidence::None),
            3 => Registration::NotAMember(ForkEvidence::decode_term(from)?),
            4 => Registration::OtherHistory,
            what @ (5 | 6) => Registration::Ignored(what),
            7 => {
                let _fork_of_term = from.u64()?;
                Registration::NotAMember(ForkEvidence::decode_term(from)?)
            }
            _ => return None,
        })
    }
}
