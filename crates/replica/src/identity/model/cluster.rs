//! The state of the model, and the steps of Raft that change it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::faults::FaultState;
use super::history::History;
use super::host::Transition;
use super::moves::Delay;
use super::packet::{Packet, Rpc};
use super::raft_replica::{Content, MemberSet, RaftReplica, Role, StoredIdentity};
use super::scenario::{GROUP, MemberChange, SPARE, Scenario};
use crate::identity::{Boot, FrameKind, Identity, IdentityEvent, ReplicaRecord, Standing};
use crate::wire::registry::{HistoryId, RegistryChange};
use crate::wire::stamp::ReplicaId;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct ClusterState {
    /// The replica at each member's address. States share those that a step leaves unchanged.
    pub(super) replicas: Vec<Arc<RaftReplica>>,
    pub(super) delayed: Vec<Packet>,
    pub(super) delays: u8,
    pub(super) commands: u8,
    pub(super) faults: FaultState,
    pub(super) history: History,
}

/// The id of a member's first replica. Its directory's incarnation is the member's id.
pub(super) fn first_replica_id(member: u64) -> ReplicaId {
    ReplicaRecord::default().replica_id(member, GROUP)
}

/// The directory of a member that has no group yet. Its identity is a placeholder until it boots.
pub(super) fn empty_replica(member: u64, stored: StoredIdentity) -> RaftReplica {
    let boot = Boot {
        member,
        group: GROUP,
        incarnation: 0,
        record: ReplicaRecord::default(),
        last_index: 0,
        is_only_voter: false,
        is_partition: false,
        forced: None,
        seed: 0,
    };
    RaftReplica {
        identity: Identity::start(boot, &mut Vec::new()),
        stored,
        registry: None,
        voters: MemberSet::default(),
        learners: MemberSet::default(),
        term: 0,
        vote: None,
        role: Role::Follower,
        log: Vec::new(),
        commit: 0,
        applied: 0,
    }
}

/// A founder's directory at the start, with one entry applied.
pub(super) fn founder(member: u64, scenario: &Scenario) -> RaftReplica {
    let mut replica = empty_replica(member, StoredIdentity { incarnation: member, record: None });
    let replicas = scenario.founders().map(|member| (member, first_replica_id(member))).collect();
    let begin = Content::Registry(Arc::new(RegistryChange::Begin { history: HistoryId(1), replicas }));
    if scenario.starts_at_init && member != 1 {
        let standing = Standing::Founding { key: 1 };
        replica.stored.record = Some(ReplicaRecord { standing, ..ReplicaRecord::default() });
        return replica;
    }
    replica.voters = scenario.first_voters();
    replica.learners = scenario.first_learners();
    replica.term = 1;
    replica.vote = Some(1);
    replica.propose(begin);
    replica.commit = 1;
    replica.apply_next(scenario);
    replica
}

fn position(member: u64) -> usize {
    usize::try_from(member - 1).unwrap()
}

impl ClusterState {
    pub(super) fn new(scenario: &Scenario) -> ClusterState {
        let mut replicas: Vec<_> = scenario.founders().map(|member| founder(member, scenario)).collect();
        if scenario.member_changes.contains(&MemberChange::Add(SPARE)) {
            replicas.push(empty_replica(SPARE, StoredIdentity { incarnation: SPARE, record: None }));
        }
        let mut history = History::default();
        history.record_election(1);
        history.record_commit(&replicas[0].log);
        let members = 1..=replicas.len() as u64;
        let cluster = ClusterState {
            replicas: replicas.into_iter().map(Arc::new).collect(),
            delayed: Vec::new(),
            delays: 0,
            commands: 0,
            faults: FaultState::default(),
            history,
        };
        let mut start = Transition::new(cluster, scenario);
        members.for_each(|member| start.boot(member, 100 * member));
        if scenario.starts_at_init {
            return start.finish();
        }
        start.set_role(1, Role::Leader { matched: BTreeMap::new() });
        for peer in start.cluster.replica(1).peers() {
            start.send(start.cluster.replica(1).request(peer), Delay::None);
        }
        start.finish()
    }

    pub(super) fn replica(&self, member: u64) -> &RaftReplica {
        &self.replicas[position(member)]
    }

    pub(super) fn replica_mut(&mut self, member: u64) -> &mut RaftReplica {
        Arc::make_mut(&mut self.replicas[position(member)])
    }

    pub(super) fn passes_read_barrier(&self, member: u64, scenario: &Scenario) -> bool {
        let leader = self.replica(member);
        let confirms = |voter: u64| {
            voter == member
                || (self.replica(voter).term <= leader.term && self.replica(voter).obeys(leader, scenario))
        };
        leader.is_leader() && leader.is_settled() && leader.voters.has_majority(confirms)
    }
}

impl Transition<'_> {
    /// Asks `voter` for a pre-vote, unless the candidate is alone, and then starts a campaign.
    /// Returns `None` if the candidate gets no pre-vote.
    pub(super) fn campaign(&mut self, candidate: u64, term: u8, voter: Option<u64>) -> Option<()> {
        if let Some(voter) = voter {
            let request = self.cluster.replica(candidate).sender_to(voter);
            self.admit(voter, request, FrameKind::VoteRequest).then_some(())?;
            let answer = self.cluster.replica(voter).sender_to(candidate);
            self.admit(candidate, answer, FrameKind::Response).then_some(())?;
        }
        let replica = self.cluster.replica_mut(candidate);
        replica.term = term;
        replica.vote = Some(candidate);
        self.set_role(candidate, Role::Candidate { votes: MemberSet::default() });
        self.count_vote(candidate, candidate);
        self.advance(candidate);
        Some(())
    }

    /// Delivers a packet and then its response, unless `delay` holds one of them back.
    pub(super) fn send(&mut self, packet: Packet, delay: Delay) {
        if delay == Delay::Request {
            self.cluster.delays += 1;
            return self.cluster.delayed.push(packet);
        }
        let to = packet.to;
        let response = self.receive(packet);
        self.advance(to);
        match response {
            Some(response) if delay == Delay::Response => {
                self.cluster.delays += 1;
                self.cluster.delayed.push(response);
            }
            Some(response) => self.send(response, Delay::None),
            None => {}
        }
    }

    /// Returns the response. Rejections are left out, because they count towards no quorum.
    fn receive(&mut self, packet: Packet) -> Option<Packet> {
        let Packet { from, to, term, .. } = packet;
        if !self.admit(to, packet.sender(), packet.kind()) || term < self.cluster.replica(to).term {
            return None;
        }
        if term > self.cluster.replica(to).term {
            self.cluster.replica_mut(to).term = term;
            self.cluster.replica_mut(to).vote = None;
            self.set_role(to, Role::Follower);
        }
        let replica = self.cluster.replica_mut(to);
        match packet.rpc {
            Rpc::RequestVote(end) if replica.would_vote(from, term, end) => {
                replica.vote = Some(from);
                return Some(replica.packet(from, Rpc::Vote));
            }
            Rpc::RequestVote(_) => {}
            Rpc::Append { log, commit } => {
                replica.append(&log, commit).then_some(())?;
                self.follow(to, commit);
                return Some(self.cluster.replica(to).packet(from, Rpc::Appended { index: log.len() }));
            }
            Rpc::Snapshot { log } => {
                replica.append(&log, log.len()).then_some(())?;
                self.install(to, log.len());
                return Some(self.cluster.replica(to).packet(from, Rpc::Appended { index: log.len() }));
            }
            Rpc::Vote => self.count_vote(to, from),
            Rpc::Appended { index } => {
                let index = replica.matched(from).max(index);
                let is_peer = replica.peers().any(|peer| peer == from);
                if let (Role::Leader { matched }, true) = (&mut replica.role, is_peer) {
                    matched.insert(from, index);
                }
            }
        }
        None
    }

    fn follow(&mut self, member: u64, commit: usize) {
        self.set_role(member, Role::Follower);
        if self.scenario.asks {
            self.cluster.replica_mut(member).identity.note_append(commit as u64);
        }
        // A joining replica learns the first members from a snapshot.
        let replica = self.cluster.replica_mut(member);
        if replica.voters.is_empty() {
            replica.voters = self.scenario.first_voters();
            replica.learners = self.scenario.first_learners();
            self.tell_applied(member);
        }
    }

    /// Moves a replica to the state at `index`. Its identity sees none of the changes on the way.
    fn install(&mut self, member: u64, index: usize) {
        self.set_role(member, Role::Follower);
        let replica = self.cluster.replica_mut(member);
        if replica.voters.is_empty() {
            replica.voters = self.scenario.first_voters();
            replica.learners = self.scenario.first_learners();
        }
        let changes =
            replica.log.iter().take(index).skip(replica.applied).filter(|it| it.is_change()).count();
        while replica.applied < index {
            replica.apply_next(self.scenario);
        }
        self.cluster.history.has_skipped_a_change |= changes > 1;
        self.tell_applied(member);
    }

    fn count_vote(&mut self, candidate: u64, voter: u64) {
        let replica = self.cluster.replica_mut(candidate);
        let Role::Candidate { votes } = &mut replica.role else { return };
        *votes = votes.with(voter);
        if !replica.voters.has_majority(|member| votes.contains(member)) {
            return;
        }
        replica.propose(Content::Empty);
        let term = replica.term;
        self.cluster.history.record_election(term);
        self.set_role(candidate, Role::Leader { matched: BTreeMap::new() });
    }

    /// Commits what a quorum has acknowledged, and applies all that needs no step of its own.
    pub(super) fn advance(&mut self, member: u64) {
        self.cluster.replica_mut(member).advance_commit();
        while self.cluster.replica(member).applies_at_once(self.scenario) {
            self.apply_next(member);
            self.cluster.replica_mut(member).advance_commit();
        }
        let replica = Arc::clone(&self.cluster.replicas[position(member)]);
        self.cluster.history.record_commit(&replica.log[..replica.commit]);
    }

    pub(super) fn apply_next(&mut self, member: u64) {
        let content = self.cluster.replica_mut(member).apply_next(self.scenario);
        if matches!(content, Content::Members(_) | Content::Registry(_))
            || self.cluster.replica(member).applied == 1
        {
            self.tell_applied(member);
        }
        if let (Content::Members(MemberChange::Remove(removed)), true) = (content, self.scenario.asks) {
            self.cluster.history.record_removal(removed);
            if removed == member {
                self.tell(member, IdentityEvent::RemovalApplied);
            }
        }
    }
}
