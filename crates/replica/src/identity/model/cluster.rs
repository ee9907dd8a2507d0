//! The state of the model, and the steps of Raft and of the registrar that change it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::faults::FaultState;
use super::history::{History, Lineage};
use super::messages::Packet;
use super::moves::Delay;
use super::raft_replica::{Content, MemberSet, PeerProgress, RaftReplica, Role};
use super::scenario::{FOUNDERS, MemberChange, SPARE, Scenario};
use crate::identity::{Electorate, Judgement, Origin};
use crate::wire::registry::{RegistryChange, Timeline};
use crate::wire::stamp::ReplicaId;

/// Added to an id for a new nonce. Ids are not random here, so that equal states are recognized.
const NEW_NONCE: u64 = 100;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Cluster {
    /// The replica at each member's address. States share those that a step leaves unchanged.
    pub(super) replicas: Vec<Arc<RaftReplica>>,
    pub(super) delayed: Vec<Packet>,
    pub(super) delays: u8,
    pub(super) commands: u8,
    pub(super) faults: FaultState,
    pub(super) history: History,
}

/// A founder's replica at the start, with one entry applied.
pub(super) fn founder(member: u64, scenario: &Scenario) -> RaftReplica {
    let mut replica = RaftReplica::empty(member, ReplicaId::from_hash(member), MemberSet::founders());
    let replicas = FOUNDERS.into_iter().map(|member| (member, ReplicaId::from_hash(member))).collect();
    let begin = Content::Registry(Arc::new(RegistryChange::Begin { timeline: Timeline(1), replicas }));
    replica.term = 1;
    replica.vote = Some(1);
    replica.propose(if scenario.is_founding { Content::Empty } else { begin });
    replica.commit = 1;
    replica.apply_next(scenario);
    replica
}

fn position(member: u64) -> usize {
    usize::try_from(member - 1).unwrap()
}

impl Cluster {
    pub(super) fn new(scenario: &Scenario) -> Cluster {
        let mut replicas: Vec<_> = FOUNDERS.into_iter().map(|member| founder(member, scenario)).collect();
        if scenario.member_changes.contains(&MemberChange::Add(SPARE)) {
            replicas.push(RaftReplica::empty(SPARE, ReplicaId::from_hash(SPARE), MemberSet::default()));
        }
        let leader = &mut replicas[0];
        let responder = |peer| ReplicaId::new(peer).filter(|_| scenario.is_founding);
        let progress =
            leader.peers().map(|peer| (peer, PeerProgress { matched: 1, responder: responder(peer) }));
        leader.role = Role::Leader { progress: progress.collect() };
        let mut history = History::default();
        history.record_election(Lineage::Original, leader.term);
        history.record_commit(Lineage::Original, &leader.log);
        Cluster {
            replicas: replicas.into_iter().map(Arc::new).collect(),
            delayed: Vec::new(),
            delays: 0,
            commands: 0,
            faults: FaultState::default(),
            history,
        }
    }

    pub(super) fn replica(&self, member: u64) -> &RaftReplica {
        &self.replicas[position(member)]
    }

    pub(super) fn replica_mut(&mut self, member: u64) -> &mut RaftReplica {
        Arc::make_mut(&mut self.replicas[position(member)])
    }

    /// Starts a campaign in this term. The candidate votes for itself.
    pub(super) fn campaign(&mut self, member: u64, term: u8) {
        let candidate = self.replica_mut(member);
        candidate.observe_term(term);
        candidate.vote = Some(member);
        candidate.role = Role::Candidate { votes: MemberSet::default().with(member) };
    }

    /// Delivers a packet and then its response, unless `delay` holds one of them back.
    pub(super) fn send(&mut self, packet: Packet, delay: Delay, scenario: &Scenario) {
        if delay == Delay::Request {
            self.delays += 1;
            return self.delayed.push(packet);
        }
        let to = packet.to;
        let receiver = Arc::make_mut(&mut self.replicas[position(to)]);
        let response = receiver.receive(packet, scenario, &mut self.history);
        self.advance(to, scenario);
        match response {
            Some(response) if delay == Delay::Response => {
                self.delays += 1;
                self.delayed.push(response);
            }
            Some(response) => self.send(response, Delay::None, scenario),
            None => {}
        }
    }

    pub(super) fn advance(&mut self, member: u64, scenario: &Scenario) {
        let replica = Arc::make_mut(&mut self.replicas[position(member)]);
        replica.advance(scenario);
        self.history.record_commit(replica.lineage, &replica.log[..replica.commit]);
    }

    pub(super) fn is_misaddressed(&self, from: &RaftReplica, to: u64) -> bool {
        self.replica(to).judge_request(from.member(), from.stamp_for(to)) == Judgement::Misaddressed
    }

    /// Restates `ReplicaIdentity::misaddressed`.
    pub(super) fn misaddress(&mut self, member: u64, scenario: &Scenario) {
        let replica = self.replica_mut(member);
        let credentials = &mut replica.credentials;
        match credentials.origin {
            Origin::New => {
                credentials.origin = Origin::Joining;
                if replica.log.is_empty() {
                    credentials.id = ReplicaId::from_hash(credentials.id.number() + NEW_NONCE);
                }
            }
            Origin::Restored => credentials.origin = Origin::Rejoining,
            _ => {}
        }
        replica.step_down_if_barred(scenario);
    }

    /// Restates `Registrar::next_change`, without its check that a majority is up, which only
    /// postpones the entry.
    pub(super) fn toggle(&mut self, leader: u64, members: &[u64], scenario: &Scenario) {
        members.iter().for_each(|member| self.misaddress(*member, scenario));
        let announced = members.iter().map(|member| (*member, self.replica(*member).credentials.id));
        let change = RegistryChange::Toggle(announced.collect());
        self.replica_mut(leader).propose(Content::Registry(Arc::new(change)));
    }
}

impl RaftReplica {
    /// Restates `Registrar::begin`.
    pub(super) fn begin(&self) -> Option<RegistryChange> {
        let Role::Leader { progress } = &self.role else { return None };
        let responders = progress.iter().filter_map(|(member, peer)| Some((*member, peer.responder?)));
        let replicas: BTreeMap<_, _> = responders.chain([(self.member(), self.credentials.id)]).collect();
        let is_complete = match self.credentials.electorate() {
            Electorate::Founders => self.peers().all(|peer| replicas.contains_key(&peer)),
            Electorate::Restored => self.voters.has_majority(|voter| replicas.contains_key(&voter)),
            Electorate::Registered | Electorate::None => false,
        };
        let timeline = Timeline(self.credentials.id.number() * 10 + u64::from(self.term));
        is_complete.then_some(RegistryChange::Begin { timeline, replicas })
    }
}
