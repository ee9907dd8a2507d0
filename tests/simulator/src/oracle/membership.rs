//! The members of a group as their statuses show them, and whether each still has its data.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use seawall::raft::Membership as Role;
use seawall_replica::Status;

use crate::environment::VolumeId;
use crate::kernel;
use crate::report::{Property, fail};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Configuration {
    /// The applied index at which a member showed this configuration.
    index: u64,
    pub voters: BTreeSet<u64>,
    pub learners: BTreeSet<u64>,
}

impl Configuration {
    pub fn of(status: &Status) -> Configuration {
        let ids =
            |votes| status.members.iter().filter(move |member| member.votes == votes).map(|member| member.id);
        Configuration {
            index: status.node.applied,
            voters: ids(true).collect(),
            learners: ids(false).collect(),
        }
    }

    pub fn index(&self) -> u64 {
        self.index
    }

    pub fn members(&self) -> impl Iterator<Item = u64> {
        self.voters.iter().chain(&self.learners).copied()
    }

    pub fn has(&self, member: u64) -> bool {
        self.members().any(|id| id == member)
    }

    pub fn includes(&self, change: Change) -> bool {
        match change {
            Change::AddLearner(member) => self.has(member),
            Change::Promote(member) => self.voters.contains(&member),
            Change::Remove(member) => !self.has(member),
        }
    }

    /// Makes a change to the voters. Returns whether they differ now.
    pub fn change_voters(&mut self, change: Change) -> bool {
        match change {
            Change::AddLearner(_) => false,
            Change::Promote(member) => self.voters.insert(member),
            Change::Remove(member) => self.voters.remove(&member),
        }
    }

    pub fn has_majority(&self, counts: impl Fn(u64) -> bool) -> bool {
        2 * self.voters.iter().filter(|id| counts(**id)).count() > self.voters.len()
    }
}

/// Whether a member can keep the promises that it has made to the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    /// This volume has all of them.
    Intact(VolumeId),
    /// Another volume, or an empty replica, has run as this member since. The member counts again
    /// when its status shows that it has caught up.
    Doubtful,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    AddLearner(u64),
    Promote(u64),
    Remove(u64),
}

impl Change {
    fn member(self) -> u64 {
        let (Change::AddLearner(member) | Change::Promote(member) | Change::Remove(member)) = self;
        member
    }
}

#[derive(Default)]
pub struct Membership {
    newest: Configuration,
    standings: BTreeMap<u64, Standing>,
    /// Whether a leader has shown all members as up to date.
    is_established: bool,
    changes_begun: u64,
    /// The changes that were requested, and neither confirmed nor refused.
    undecided: Vec<Change>,
    /// The change that was confirmed last, unless another has begun since.
    confirmed: Option<Change>,
    /// By member, its last change that has succeeded.
    succeeded: BTreeMap<u64, Change>,
    /// By member, when its last removal was confirmed.
    removed_at: BTreeMap<u64, Duration>,
    /// By member, since when its own status names it, and no other, as diverged.
    named_at: BTreeMap<u64, Duration>,
    /// By term.
    leaders: BTreeMap<u64, u64>,
}

impl Membership {
    pub fn new(voters: BTreeSet<u64>) -> Membership {
        Membership { newest: Configuration { voters, ..Configuration::default() }, ..Membership::default() }
    }

    pub fn newest(&self) -> &Configuration {
        &self.newest
    }

    /// The newest configuration with the last confirmed change, which no status may have shown yet.
    pub fn expected(&self) -> Configuration {
        let mut configuration = self.newest.clone();
        if let Some(change) = self.confirmed.filter(|_| !configuration.voters.is_empty()) {
            configuration.change_voters(change);
        }
        configuration
    }

    pub fn observe(&mut self, status: &Status) {
        let seen = Configuration::of(status);
        if seen.index > self.newest.index && !seen.voters.is_empty() {
            self.newest = seen;
        }
        let named: Vec<_> = status.members.iter().filter(|member| member.diverged_at.is_some()).collect();
        // Without a majority all members are named, and nobody knows which one is wrong.
        match named[..] {
            [member] if member.id == status.id => {
                _ = self.named_at.entry(status.id).or_insert_with(kernel::now)
            }
            _ => _ = self.named_at.remove(&status.id),
        }
    }

    pub fn check_leader(&mut self, status: &Status) {
        let term = status.node.term;
        if let Some(leader) = status.leader
            && let Some(other) = self.leaders.insert(term, leader).filter(|other| *other != leader)
        {
            let what = format!("group {}: members {other} and {leader} lead in term {term}", status.group);
            fail(Property::OneLeaderPerTerm, what);
        }
    }

    /// Forgets the terms of a founding that was lost before any other voter had received it.
    pub fn forget_leaders(&mut self) {
        self.leaders.clear();
    }

    /// Records that a member is about to run the group, on a volume that `has_data` of it or not.
    pub fn start(&mut self, member: u64, volume: VolumeId, has_data: bool) {
        self.named_at.remove(&member);
        let standing = self.standings.entry(member).or_insert(Standing::Intact(volume));
        if *standing != Standing::Intact(volume) || !has_data {
            *standing = Standing::Doubtful;
        }
    }

    /// Records the start of a member that has never made a promise.
    pub fn start_first(&mut self, member: u64, volume: VolumeId) {
        self.standings.insert(member, Standing::Intact(volume));
    }

    pub fn is_intact(&self, member: u64, volume: VolumeId) -> bool {
        self.standings.get(&member) == Some(&Standing::Intact(volume))
    }

    /// Whether a status says that its member has caught up.
    pub fn shows_health(status: &Status) -> bool {
        let node = &status.node;
        status.leader.is_some()
            && node.forgotten.is_none()
            && node.membership != Role::None
            && status.uncommitted + status.unapplied == 0
    }

    pub fn set_intact(&mut self, member: u64, volume: VolumeId) {
        self.standings.insert(member, Standing::Intact(volume));
    }

    pub fn is_established(&self) -> bool {
        self.is_established
    }

    pub fn set_established(&mut self) {
        self.is_established = true;
    }

    pub fn changes_begun(&self) -> u64 {
        self.changes_begun
    }

    pub fn has_undecided_change(&self) -> bool {
        !self.undecided.is_empty()
    }

    /// Whether an undecided change concerns the same member, and so might undo this one.
    pub fn is_contested(&self, change: Change) -> bool {
        self.undecided.iter().any(|other| other.member() == change.member())
    }

    pub fn begin_change(&mut self, change: Change) {
        self.changes_begun += 1;
        self.confirmed = None;
        self.undecided.push(change);
    }

    /// Records the success of a change, which was number `count` among those begun.
    pub fn confirm(&mut self, change: Change, count: u64) {
        self.confirmed = (count == self.changes_begun).then_some(change);
    }

    pub fn record_success(&mut self, change: Change) {
        self.succeeded.insert(change.member(), change);
    }

    /// Whether [`Membership::expected`] has all changes that have succeeded. It may lack one that
    /// has overlapped another, until a status shows it.
    pub fn is_up_to_date(&self) -> bool {
        let expected = self.expected();
        let of_voters = |change: &&Change| !matches!(change, Change::AddLearner(_));
        let is_shown = |change: &Change| !expected.clone().change_voters(*change);
        self.succeeded.values().filter(of_voters).all(is_shown)
    }

    /// Records that the leader has confirmed or refused a change.
    pub fn end_change(&mut self, change: Change) {
        if let Some(at) = self.undecided.iter().position(|other| *other == change) {
            self.undecided.remove(at);
        }
        if let Change::Remove(member) = change {
            self.removed_at.insert(member, kernel::now());
        }
    }

    /// Whether a removal of this member may have taken effect after a time.
    pub fn may_be_removed_after(&self, member: u64, time: Duration) -> bool {
        self.undecided.contains(&Change::Remove(member)) || self.removed_at.get(&member) >= Some(&time)
    }

    pub fn named_as_diverged_at(&self, member: u64) -> Option<Duration> {
        self.named_at.get(&member).copied()
    }

    /// Starts over with one voter, as a forced recovery does.
    pub fn force(&mut self, survivor: u64, volume: VolumeId) {
        for member in self.newest.members().filter(|member| *member != survivor) {
            self.removed_at.insert(member, kernel::now());
        }
        self.rewind(Configuration { voters: [survivor].into(), index: u64::MAX, learners: BTreeSet::new() });
        self.set_intact(survivor, volume);
    }

    /// Accepts that the log continues from an earlier index.
    pub fn rewind(&mut self, configuration: Configuration) {
        self.changes_begun += 1;
        self.confirmed = None;
        self.succeeded.clear();
        self.leaders.clear();
        self.newest = Configuration { index: 0, ..configuration };
    }
}
