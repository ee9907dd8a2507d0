//! The messages by which a replica is registered, or learns that it never will be.

use super::cursor::{Cursor, put_u64};
use super::protocol::Protocol;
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
    /// The sender is of an earlier release, or cannot read its last entry.
    None,
    /// The [`fork_of`] the sender's last entry, which an earlier release sends in protocol 5.
    Count(u64),
    /// The sender's [`fork_term`](crate::util::fork::fork_term), and its point in that fork.
    Term { term: u64, point: HistoryPoint },
}

impl ForkEvidence {
    /// The term and the point come last, where earlier releases ignore them. Hosts without
    /// `require_init` need them too, and never negotiate more than protocol 4.
    fn encode(self, protocol: Protocol, to: &mut Vec<u8>) {
        match self {
            ForkEvidence::None => to.push(3),
            ForkEvidence::Count(forks) => {
                to.push(7);
                put_u64(to, forks);
            }
            ForkEvidence::Term { term, point } => {
                let has_count = fork_of(term) > 0 && protocol.includes(Protocol::V5);
                let head = if has_count { ForkEvidence::Count(fork_of(term)) } else { ForkEvidence::None };
                head.encode(protocol, to);
                put_u64(to, term);
                put_u64(to, point.committed);
                put_u64(to, point.members);
            }
        }
    }

    /// Reads the term and the point that may follow this evidence.
    fn or_term(self, from: &mut Cursor<'_>) -> ForkEvidence {
        match [from.u64(), from.u64(), from.u64()] {
            [Some(term), Some(committed), Some(members)] => {
                ForkEvidence::Term { term, point: HistoryPoint { committed, members } }
            }
            _ => self,
        }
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
    /// The sender is not the replica that the receiver has last heard, if it has heard any.
    Replaced,
    /// The sender has an earlier group with this id than the one that the receiver leads.
    EarlierGroup,
}

impl Registration {
    pub(crate) fn encode(&self, protocol: Protocol, to: &mut Vec<u8>) {
        match self {
            Registration::Announce(Announcement { history, restored_index }) => {
                to.push(1);
                put_u64(to, restored_index.unwrap_or(0));
                put_u64(to, history.map_or(0, |history| history.0));
            }
            Registration::AskMembership => to.push(2),
            Registration::NotAMember(evidence) => evidence.encode(protocol, to),
            Registration::OtherHistory => to.push(4),
            Registration::Replaced => to.push(5),
            Registration::EarlierGroup => to.push(6),
        }
    }

    pub(crate) fn decode(from: &mut Cursor<'_>) -> Option<Registration> {
        Some(match from.u8()? {
            1 => Registration::Announce(Announcement {
                restored_index: Some(from.u64()?).filter(|index| *index != 0),
                history: Some(from.u64()?).filter(|number| *number != 0).map(HistoryId),
            }),
            2 => Registration::AskMembership,
            3 => Registration::NotAMember(ForkEvidence::None.or_term(from)),
            4 => Registration::OtherHistory,
            5 => Registration::Replaced,
            6 => Registration::EarlierGroup,
            7 => Registration::NotAMember(ForkEvidence::Count(from.u64()?).or_term(from)),
            _ => return None,
        })
    }
}
