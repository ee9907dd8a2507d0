//! One replica of the abstract Raft: its log, its role, and the changes that it applies.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::packet::{Packet, Rpc};
use super::scenario::{MemberChange, Mutant, SPARE, Scenario};
use crate::identity::credentials::Electorate;
use crate::identity::{Action, FrameKind, Identity, IdentityEvent, RaftFacts, ReplicaRecord, Standing};
use crate::wire::cluster_id::ClusterId;
use crate::wire::registry::{Registry, RegistryChange};
use crate::wire::stamp::FrameSender;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct MemberSet(u8);

impl MemberSet {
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
    pub(super) fn is_change(&self) -> bool {
        matches!(self.content, Content::Members(_) | Content::Registry(_))
    }
}

/// Ordered as Raft compares logs in an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct LogEnd {
    term: u8,
    index: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Role {
    Follower,
    Candidate {
        votes: MemberSet,
    },
    Leader {
        matched: BTreeMap<u64, usize>,
    },
    /// The replica has failed, or has ended as removed.
    Ended,
}

/// The identity files of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct StoredIdentity {
    pub(super) incarnation: u64,
    pub(super) record: Option<ReplicaRecord>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct RaftReplica {
    pub(super) identity: Identity,
    pub(super) stored: StoredIdentity,
    /// These three are as of the last applied entry.
    pub(super) registry: Option<Registry>,
    pub(super) voters: MemberSet,
    pub(super) learners: MemberSet,
    pub(super) term: u8,
    pub(super) vote: Option<u64>,
    pub(super) role: Role,
    pub(super) log: Vec<LogEntry>,
    pub(super) commit: usize,
    pub(super) applied: usize,
}

impl RaftReplica {
    pub(super) fn member(&self) -> u64 {
        self.identity.credentials().member
    }

    pub(super) fn peers(&self) -> impl Iterator<Item = u64> + use<> {
        let own = self.member();
        self.voters.iter().chain(self.learners.iter()).filter(move |member| *member != own)
    }

    pub(super) fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader { .. })
    }

    pub(super) fn is_registered(&self) -> bool {
        self.identity.credentials().electorate() == Electorate::Registered
    }

    /// The first entry stands for the one that sets the cluster id.
    pub(super) fn cluster_id(&self) -> Option<ClusterId> {
        ClusterId::new(1).filter(|_| self.applied > 0)
    }

    /// A follower never knows its leader, which is the worst case for the rules that ask.
    pub(super) fn facts(&self) -> RaftFacts {
        RaftFacts {
            last_index: self.log.len() as u64,
            applied: self.applied as u64,
            members_index: self.log[..self.applied].iter().rposition(|entry| entry.is_change()).unwrap_or(0)
                as u64,
            has_entries_to_apply: self.applied < self.commit,
            leader: self.is_leader().then(|| self.member()),
            is_quiescent: false,
            is_leaving: false,
            fork_term: Some(0),
        }
    }

    pub(super) fn sender_to(&self, member: u64) -> FrameSender {
        FrameSender { member: self.member(), stamp: self.identity.stamps().for_member(member) }
    }

    pub(super) fn packet(&self, to: u64, rpc: Rpc) -> Packet {
        Packet { from: self.member(), to, stamp: self.sender_to(to).stamp, term: self.term, rpc }
    }

    /// A leader's append, or a candidate's vote request.
    pub(super) fn request(&self, to: u64) -> Packet {
        let rpc = if self.is_leader() {
            Rpc::Append { log: self.log.clone(), commit: self.commit }
        } else {
            Rpc::RequestVote(self.log_end())
        };
        self.packet(to, rpc)
    }

    pub(super) fn snapshot(&self, to: u64) -> Packet {
        self.packet(to, Rpc::Snapshot { log: self.log[..self.applied].to_vec() })
    }

    /// Whether this replica would pass the next request of `from` to Raft.
    pub(super) fn obeys(&self, from: &RaftReplica, scenario: &Scenario) -> bool {
        let kind = if from.is_leader() { FrameKind::LeaderRequest } else { FrameKind::VoteRequest };
        let sender = from.sender_to(self.member());
        let mut actions = Vec::new();
        self.identity.clone().step(
            IdentityEvent::Frame { sender, kind, log: None },
            self.facts(),
            &mut actions,
        );
        self.role != Role::Ended
            && (actions.contains(&Action::Deliver) || self.wrongly_admits(kind, scenario))
    }

    /// Whether a negative control passes a frame to Raft that the identity has refused.
    pub(super) fn wrongly_admits(&self, kind: FrameKind, scenario: &Scenario) -> bool {
        match (scenario.mutant, kind) {
            (Some(Mutant::ObeysAnyAddressee), FrameKind::LeaderRequest | FrameKind::VoteRequest) => {
                self.identity.credentials().standing != Standing::Waiting
            }
            (Some(Mutant::CountsAnySender), FrameKind::Response) => true,
            _ => false,
        }
    }

    pub(super) fn log_end(&self) -> LogEnd {
        LogEnd { term: self.log.last().map_or(0, |entry| entry.term), index: self.log.len() }
    }

    pub(super) fn matched(&self, member: u64) -> usize {
        match &self.role {
            _ if member == self.member() => self.log.len(),
            Role::Leader { matched } => matched.get(&member).copied().unwrap_or(0),
            _ => 0,
        }
    }

    pub(super) fn may_lead(&self, scenario: &Scenario) -> bool {
        self.voters.contains(self.member())
            && self.role != Role::Ended
            && (self.identity.may_lead() || scenario.has(Mutant::LeadsUnregistered))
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
        true
    }

    /// Commits what a quorum has acknowledged.
    pub(super) fn advance_commit(&mut self) {
        if self.is_leader() {
            let is_committed = |index: &usize| {
                self.log[index - 1].term == self.term
                    && self.voters.has_majority(|member| self.matched(member) >= *index)
            };
            self.commit = (self.commit + 1..=self.log.len()).rfind(is_committed).unwrap_or(self.commit);
        }
    }

    /// Whether applying the next entry needs no step of its own.
    pub(super) fn applies_at_once(&self, scenario: &Scenario) -> bool {
        self.applied < self.commit && !(scenario.applies_late && self.log[self.applied].is_change())
    }

    pub(super) fn apply_next(&mut self, scenario: &Scenario) -> Content {
        let content = self.log[self.applied].content.clone();
        self.applied += 1;
        match &content {
            Content::Empty | Content::Command(_) => {}
            Content::Members(MemberChange::Add(member)) => {
                self.voters = self.voters.with(*member);
                self.learners = self.learners.without(*member);
            }
            Content::Members(MemberChange::Remove(member)) => {
                self.voters = self.voters.without(*member);
                self.registry.iter_mut().for_each(|registry| registry.remove(*member));
                self.reset_peer(*member);
            }
            Content::Registry(change) => self.change_registry(change, scenario),
        }
        content
    }

    pub(super) fn reset_peer(&mut self, member: u64) {
        if let Role::Leader { matched } = &mut self.role {
            matched.remove(&member);
        }
    }

    fn change_registry(&mut self, change: &RegistryChange, scenario: &Scenario) {
        if let (RegistryChange::Toggle(replicas), Some(registry)) = (change, &mut self.registry)
            && scenario.has(Mutant::ReplacesInOneEntry)
        {
            replicas.keys().for_each(|member| registry.remove(*member));
        }
        Registry::apply(&mut self.registry, self.applied as u64, change.clone());
    }
}
