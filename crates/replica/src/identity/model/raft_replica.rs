//! One replica of the abstract Raft: its log, its role, and the changes that it applies.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::history::Lineage;
use super::scenario::{FOUNDERS, MemberChange, Mutant, SPARE, Scenario};
use crate::identity::{Credentials, Electorate, Origin};
use crate::wire::registry::{Registry, RegistryChange};
use crate::wire::stamp::ReplicaId;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct MemberSet(u8);

impl MemberSet {
    pub(super) fn founders() -> MemberSet {
        FOUNDERS.into_iter().fold(MemberSet::default(), MemberSet::with)
    }

    pub(super) fn with(self, member: u64) -> MemberSet {
        MemberSet(self.0 | (1 << member))
    }

    fn without(self, member: u64) -> MemberSet {
        MemberSet(self.0 & !(1 << member))
    }

    pub(super) fn contains(self, member: u64) -> bool {
        self.0 & (1 << member) != 0
    }

    pub(super) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(super) fn iter(self) -> impl Iterator<Item = u64> {
        (1..=SPARE).filter(move |member| self.contains(*member))
    }

    /// Every voter counts towards the size of a quorum, even one without a registered replica.
    pub(super) fn has_majority(self, counts: impl Fn(u64) -> bool) -> bool {
        2 * self.iter().filter(|member| counts(*member)).count() > self.iter().count()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Content {
    /// The first entry of a leader.
    Empty,
    Command(u8),
    Members(MemberChange),
    Registry(Arc<RegistryChange>),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct LogEntry {
    pub(super) term: u8,
    pub(super) content: Content,
}

impl LogEntry {
    fn is_change(&self) -> bool {
        matches!(self.content, Content::Members(_) | Content::Registry(_))
    }
}

/// Ordered as Raft compares logs in an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct LogEnd {
    term: u8,
    index: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct PeerProgress {
    pub(super) matched: usize,
    /// The replica that has responded. Kept only while the leader has a timeline to begin.
    pub(super) responder: Option<ReplicaId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Role {
    Follower,
    Candidate { votes: MemberSet },
    Leader { progress: BTreeMap<u64, PeerProgress> },
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct RaftReplica {
    pub(super) credentials: Credentials,
    /// As of the last applied entry.
    pub(super) voters: MemberSet,
    pub(super) term: u8,
    pub(super) vote: Option<u64>,
    pub(super) role: Role,
    pub(super) log: Vec<LogEntry>,
    pub(super) commit: usize,
    pub(super) applied: usize,
    /// Only the properties depend on it.
    pub(super) lineage: Lineage,
}

impl RaftReplica {
    /// A replica after `Host::create`, or after `Host::join` if there are no `voters`.
    pub(super) fn empty(member: u64, id: ReplicaId, voters: MemberSet) -> RaftReplica {
        RaftReplica {
            credentials: Credentials {
                member,
                id,
                origin: Origin::New,
                registry: None,
                recovered_index: 0,
                is_only_voter: false,
                is_forced: false,
            },
            voters,
            term: 0,
            vote: None,
            role: Role::Follower,
            log: Vec::new(),
            commit: 0,
            applied: 0,
            lineage: Lineage::Original,
        }
    }

    pub(super) fn member(&self) -> u64 {
        self.credentials.member
    }

    pub(super) fn peers(&self) -> impl Iterator<Item = u64> {
        self.voters.without(self.member()).iter()
    }

    pub(super) fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader { .. })
    }

    pub(super) fn is_registered(&self) -> bool {
        self.credentials.electorate() == Electorate::Registered
    }

    /// The first entry stands for the one that sets the cluster id.
    pub(super) fn has_cluster_id(&self) -> bool {
        self.applied > 0
    }

    pub(super) fn log_end(&self) -> LogEnd {
        LogEnd { term: self.log.last().map_or(0, |entry| entry.term), index: self.log.len() }
    }

    pub(super) fn matched(&self, member: u64) -> usize {
        match &self.role {
            _ if member == self.member() => self.log.len(),
            Role::Leader { progress } => progress.get(&member).map_or(0, |peer| peer.matched),
            _ => 0,
        }
    }

    pub(super) fn may_lead(&self, scenario: &Scenario) -> bool {
        self.voters.contains(self.member())
            && (self.credentials.electorate() != Electorate::None || scenario.has(Mutant::LeadsUnregistered))
    }

    /// Whether a leader may propose a change, as in `Controller::is_settled`.
    pub(super) fn is_settled(&self) -> bool {
        self.log[..self.applied].last().is_some_and(|entry| entry.term == self.term)
            && !self.log[self.applied..].iter().any(LogEntry::is_change)
    }

    pub(super) fn would_vote(&self, candidate: u64, term: u8, end: LogEnd) -> bool {
        let is_free =
            term > self.term || (term == self.term && self.vote.is_none_or(|vote| vote == candidate));
        is_free && end >= self.log_end()
    }

    pub(super) fn observe_term(&mut self, term: u8) {
        if term > self.term {
            self.term = term;
            self.vote = None;
            self.role = Role::Follower;
        }
    }

    pub(super) fn propose(&mut self, content: Content) {
        self.log.push(LogEntry { term: self.term, content });
    }

    /// Takes a leader's log. Returns false if its terms contradict a committed entry, as
    /// `Node::step` does.
    pub(super) fn append(&mut self, log: &[LogEntry], commit: usize) -> bool {
        // The leader probes backwards, and Raft assumes that all before a matching term is equal.
        let shared = self.log.iter().zip(log).rposition(|(ours, theirs)| ours.term == theirs.term);
        let shared = shared.map_or(0, |position| position + 1);
        if shared < log.len() {
            if shared < self.commit {
                return false;
            }
            self.log.truncate(shared);
            self.log.extend_from_slice(&log[shared..]);
        }
        self.commit = self.commit.max(commit);
        if self.voters.is_empty() {
            self.voters = MemberSet::founders();
        }
        true
    }

    /// Commits what a quorum has acknowledged, and applies all that needs no step of its own.
    pub(super) fn advance(&mut self, scenario: &Scenario) {
        loop {
            if self.is_leader() {
                let is_committed = |index: &usize| {
                    self.log[index - 1].term == self.term
                        && self.voters.has_majority(|member| self.matched(member) >= *index)
                };
                self.commit = (self.commit + 1..=self.log.len()).rfind(is_committed).unwrap_or(self.commit);
            }
            if self.applied == self.commit || (scenario.applies_late && self.log[self.applied].is_change()) {
                return;
            }
            self.apply_next(scenario);
        }
    }

    pub(super) fn apply_next(&mut self, scenario: &Scenario) {
        let content = self.log[self.applied].content.clone();
        self.applied += 1;
        match content {
            Content::Empty | Content::Command(_) => return,
            Content::Members(MemberChange::Add(member)) => self.voters = self.voters.with(member),
            Content::Members(MemberChange::Remove(member)) => self.remove_member(member),
            Content::Registry(change) => self.change_registry(&change, scenario),
        }
        if self.is_registered() {
            self.credentials.origin = Origin::Registered;
        }
        self.step_down_if_barred(scenario);
    }

    pub(super) fn step_down_if_barred(&mut self, scenario: &Scenario) {
        if !self.may_lead(scenario) {
            self.role = Role::Follower;
        }
    }

    fn remove_member(&mut self, member: u64) {
        self.voters = self.voters.without(member);
        if let Some(registry) = &mut self.credentials.registry {
            registry.remove(member);
        }
        if let Role::Leader { progress } = &mut self.role {
            progress.remove(&member);
        }
    }

    fn change_registry(&mut self, change: &RegistryChange, scenario: &Scenario) {
        let before = self.credentials.registry.clone();
        if let (RegistryChange::Toggle(replicas), Some(registry)) = (change, &mut self.credentials.registry)
            && scenario.has(Mutant::ReplacesInOneEntry)
        {
            replicas.keys().for_each(|member| registry.remove(*member));
        }
        Registry::apply(&mut self.credentials.registry, self.applied as u64, change.clone());
        if let (Role::Leader { progress }, Some(before)) = (&mut self.role, before) {
            progress.retain(|peer, _| before.replica_of(*peer) == self.credentials.registered(*peer));
        }
    }
}
