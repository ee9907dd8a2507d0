//! The Raft state of a group, without its entries.

use ::raft::eraftpb::{ConfState, HardState};

use crate::groups::Position;

/// Raft's `HardState`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Hard {
    pub(crate) term: u64,
    pub(crate) vote: u64,
    pub(crate) commit: u64,
}

impl Hard {
    pub(crate) fn of(hs: &HardState) -> Self {
        Hard { term: hs.term, vote: hs.vote, commit: hs.commit }
    }

    pub(crate) fn to_raft(self) -> HardState {
        let mut hs = HardState::default();
        hs.term = self.term;
        hs.vote = self.vote;
        hs.commit = self.commit;
        hs
    }

    /// The HardState once a snapshot at `at` is in place: the snapshot's contents are committed,
    /// and its term has been seen. A vote belongs to its term, so it is cleared when the term
    /// rises.
    pub(crate) fn raised_to(self, at: Position) -> Self {
        Hard {
            term: self.term.max(at.term),
            vote: if at.term > self.term { 0 } else { self.vote },
            commit: self.commit.max(at.index),
        }
    }
}

/// Identifies the file of a group's snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SnapshotRef {
    pub(crate) at: Position,
    /// Never reused within a log, so two snapshots at the same index are two files.
    pub(crate) serial: u64,
}

/// A group's snapshot policy, with the state that limits its compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Snapshots {
    /// Snapshots are files beside the log. Holds the newest one, if any.
    Kept(Option<SnapshotRef>),
    /// Created on demand by a durable state machine.
    OnDemand(Durable),
}

/// The recorded progress of a state machine with its own durable storage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Durable {
    /// The last durably applied entry.
    pub(crate) applied: Position,
    /// The snapshot that the state machine is installing, or has installed, ahead of the log.
    pub(crate) announced: Option<Position>,
}

impl Default for Snapshots {
    fn default() -> Self {
        Snapshots::Kept(None)
    }
}

/// The position that a replica must reach before it votes again, after it has lost acknowledged
/// data (guarantee W16 in `docs/reference/guarantees.md`).
///
/// The restriction ends when the log is durable and applied up to `index`, or up to an entry of a
/// term above `term`. The leader of such a term was elected without this replica, so its log has
/// every previously committed entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Forgotten {
    /// The index that must be reached.
    pub index: u64,
    /// The term in which the loss was detected, or the replica's own term if the loss was declared.
    pub term: u64,
    /// Whether `index` is final. Until the next append from a leader, it is only a lower bound.
    pub is_final: bool,
}

impl Forgotten {
    /// A loss of unknown extent, on a replica that is at this index and term.
    #[doc(hidden)]
    #[must_use]
    pub fn at_least(index: u64, term: u64) -> Forgotten {
        Forgotten { index, term, is_final: false }
    }
}

/// The fixed-size part of a group's state: everything except the ConfState.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fixed {
    pub(crate) hard: Hard,
    pub(crate) applied: Position,
    /// The index from which the ConfState holds.
    pub(crate) conf_index: u64,
    pub(crate) snapshots: Snapshots,
    pub(crate) forgotten: Option<Forgotten>,
}

impl Fixed {
    /// The state of a group whose log begins after the entry `at`, and that has no snapshot file.
    pub(crate) fn starting_after(at: Position, policy: SnapshotPolicy) -> Self {
        Fixed::default().restarted_from(at, policy.starting_after(at))
    }

    /// The state of this group once it restarts from a snapshot.
    pub(crate) fn restarted_from(self, at: Position, snapshots: Snapshots) -> Self {
        let hard = self.hard.raised_to(at);
        Fixed { hard, applied: at, conf_index: at.index, snapshots, ..self }
    }

    /// The index up to which the state machine can be restored without the log.
    pub(crate) fn checkpoint_index(&self) -> u64 {
        match self.snapshots {
            Snapshots::Kept(file) => file.map_or(0, |file| file.at.index),
            Snapshots::OnDemand(durable) => durable.applied.index,
        }
    }

    /// The newest snapshot's file.
    pub(crate) fn snapshot(&self) -> Option<SnapshotRef> {
        match self.snapshots {
            Snapshots::Kept(file) => file,
            Snapshots::OnDemand(_) => None,
        }
    }
}

/// How a group's snapshots are created and stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SnapshotPolicy {
    /// The application saves snapshots into files beside the log
    /// ([`GroupStorage::save_snapshot`](crate::raft::GroupStorage::save_snapshot)), and the log can
    /// be compacted up to the newest one. For in-memory state machines.
    #[default]
    Kept,
    /// The state machine has its own durable storage, and no snapshot file is written. The log can
    /// be compacted up to the durably applied index
    /// ([`WriteBatch::set_durably_applied`](crate::raft::WriteBatch::set_durably_applied)), and a
    /// snapshot is created only when a member needs one
    /// ([`SnapshotProvider`](crate::raft::SnapshotProvider)).
    OnDemand,
}

impl SnapshotPolicy {
    /// The initial snapshot state of a group whose state machine contains everything up to `at`.
    pub(crate) fn starting_after(self, at: Position) -> Snapshots {
        match self {
            SnapshotPolicy::Kept => Snapshots::Kept(None),
            SnapshotPolicy::OnDemand => Snapshots::OnDemand(Durable { applied: at, announced: None }),
        }
    }
}

/// A configuration forced on a group by a recovery from a lost quorum. The recovered replica keeps
/// this record of its latest recovery; the recovery's entries are in every replica's log until they
/// are compacted.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ForcedConf {
    /// The last entry of the recovery; the forced configuration holds from this index on.
    pub index: u64,
    /// The term of the recovery's entries.
    pub term: u64,
    /// The time of the recovery: seconds since 1970-01-01 UTC by this machine's clock.
    pub unix_time: u64,
    /// The configuration before the recovery.
    pub before: ConfState,
    /// The configuration after the recovery.
    pub after: ConfState,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_of_a_later_term_clears_the_vote() {
        let hard = Hard { term: 4, vote: 2, commit: 10 };
        assert_eq!(hard.raised_to(Position { index: 20, term: 5 }), Hard { term: 5, vote: 0, commit: 20 });
        assert_eq!(hard.raised_to(Position { index: 20, term: 3 }), Hard { term: 4, vote: 2, commit: 20 });
    }
}
