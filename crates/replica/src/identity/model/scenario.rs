//! The bounds of one exhaustive check.

use super::faults::Fault;
use super::properties::Goal;
use super::raft_replica::MemberSet;

pub(super) const GROUP: u64 = 7;

/// A host that waits to be added to the group.
pub(super) const SPARE: u64 = 4;

/// A rule of the design that a negative control breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mutant {
    ObeysAnyAddressee,
    CountsAnySender,
    LeadsUnregistered,
    ReplacesInOneEntry,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum MemberChange {
    Add(u64),
    Remove(u64),
}

/// One of these faults may strike one of these members.
#[derive(Clone, Copy, Debug)]
pub(super) struct FaultChoice {
    pub(super) faults: &'static [Fault],
    pub(super) members: &'static [u64],
}

#[derive(Clone, Debug, Default)]
pub(super) struct Scenario {
    /// They occur in this order, each at any time.
    pub(super) faults: Vec<FaultChoice>,
    /// Leaders propose them in this order, each at any time.
    pub(super) member_changes: &'static [MemberChange],
    pub(super) max_term: u8,
    pub(super) commands: u8,
    /// The number of messages that may be delayed or lost.
    pub(super) delays: u8,
    /// Whether applying a committed change is a step of its own.
    pub(super) applies_late: bool,
    /// Whether the group starts just after `init`: member 1 has the registry and does not lead yet,
    /// and the others are empty and reserved.
    pub(super) starts_at_init: bool,
    /// Whether the group starts with member 1 as its only voter, and member 2 as a learner.
    /// Otherwise it has three voters. Member 1 leads in term 1.
    pub(super) has_only_voter: bool,
    /// Whether a leader may send a snapshot to a follower that lacks a change.
    pub(super) has_snapshots: bool,
    /// Whether replicas ask if their members were removed.
    pub(super) asks: bool,
    pub(super) mutant: Option<Mutant>,
    /// Each must be reached, as must each fault.
    pub(super) goals: &'static [Goal],
}

impl Scenario {
    pub(super) fn founders(&self) -> impl Iterator<Item = u64> + use<> {
        1..=if self.has_only_voter { 2 } else { 3 }
    }

    pub(super) fn first_voters(&self) -> MemberSet {
        let voters = self.founders().filter(|member| !self.first_learners().contains(*member));
        voters.fold(MemberSet::default(), MemberSet::with)
    }

    pub(super) fn first_learners(&self) -> MemberSet {
        if self.has_only_voter { MemberSet::default().with(2) } else { MemberSet::default() }
    }

    pub(super) fn has(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }
}
