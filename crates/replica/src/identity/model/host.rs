//! Carries out the actions of the replicas' identities, as `Member` does on a real host.

use std::sync::Arc;

use super::cluster::ClusterState;
use super::raft_replica::{Content, Role};
use super::scenario::{GROUP, Scenario};
use crate::identity::{Action, Boot, FrameKind, Identity, IdentityEvent, IdentityTimer, PeerFacts};
use crate::wire::registration::Registration;
use crate::wire::stamp::FrameSender;

/// More requests than any rule counts.
const REPETITIONS: usize = 12;

/// One step of the model while it is being taken.
pub(super) struct Transition<'a> {
    pub(super) cluster: ClusterState,
    pub(super) scenario: &'a Scenario,
    /// The timers that this step has started, with their members.
    timers: Vec<(u64, IdentityTimer)>,
}

impl<'a> Transition<'a> {
    pub(super) fn new(cluster: ClusterState, scenario: &'a Scenario) -> Transition<'a> {
        Transition { cluster, scenario, timers: Vec::new() }
    }

    pub(super) fn finish(mut self) -> ClusterState {
        while !self.timers.is_empty() {
            self.expire(|_| true);
        }
        self.cluster
    }

    fn expire(&mut self, is_due: impl Fn(IdentityTimer) -> bool) {
        let due: Vec<_> = self.timers.extract_if(.., |(_, timer)| is_due(*timer)).collect();
        for (member, timer) in due {
            self.tell(member, IdentityEvent::Timeout(timer));
        }
    }

    /// Starts a process on the member's directory. Equal seeds keep equal states recognizable.
    pub(super) fn boot(&mut self, member: u64, seed: u64) {
        let replica = self.cluster.replica_mut(member);
        let boot = Boot {
            member,
            group: GROUP,
            incarnation: replica.stored.incarnation,
            record: replica.stored.record.unwrap_or_default(),
            last_index: replica.log.len() as u64,
            is_only_voter: replica.voters.iter().eq([member]),
            is_partition: false,
            forced: None,
            seed,
        };
        let mut actions = Vec::new();
        replica.identity = Identity::start(boot, &mut actions);
        replica.role = Role::Follower;
        self.carry_out_all(member, actions);
        self.tell_applied(member);
    }

    /// Returns whether the event is a frame that is to be handled.
    pub(super) fn tell(&mut self, member: u64, event: IdentityEvent<'_>) -> bool {
        let replica = self.cluster.replica_mut(member);
        let mut actions = Vec::new();
        replica.identity.step(event, replica.facts(), &mut actions);
        let is_delivered = actions.contains(&Action::Deliver);
        self.carry_out_all(member, actions);
        is_delivered
    }

    pub(super) fn tell_applied(&mut self, member: u64) {
        let replica = self.cluster.replica(member);
        let voters = Vec::from_iter(replica.voters.iter());
        let learners = Vec::from_iter(replica.learners.iter());
        let cluster_id = replica.cluster_id();
        let registry = replica.registry.clone();
        self.tell(
            member,
            IdentityEvent::Metadata { cluster_id, registry: registry.as_ref(), voters: &voters },
        );
        self.tell(member, IdentityEvent::Members { voters: &voters, learners: &learners });
    }

    /// Shows a frame to a member's identity. Returns whether Raft gets it.
    pub(super) fn admit(&mut self, member: u64, sender: FrameSender, kind: FrameKind) -> bool {
        if self.cluster.replica(member).role == Role::Ended {
            return false;
        }
        let is_delivered = self.tell(member, IdentityEvent::Frame { sender, kind, log: None });
        is_delivered || self.cluster.replica(member).wrongly_admits(kind, self.scenario)
    }

    /// Repeats a request over many ticks. Raft never gets it.
    pub(super) fn repeat_request(&mut self, from: u64, to: u64) {
        for _ in 0..REPETITIONS {
            let sender = self.cluster.replica(from);
            let kind = if sender.is_leader() { FrameKind::LeaderRequest } else { FrameKind::VoteRequest };
            if sender.role == Role::Ended || self.admit(to, sender.sender_to(to), kind) {
                return;
            }
            self.expire(|timer| matches!(timer, IdentityTimer::Announcement | IdentityTimer::RivalLasting));
        }
    }

    pub(super) fn tick(&mut self, member: u64) {
        let replica = self.cluster.replica(member);
        let is_listed = replica.voters.contains(member) || replica.learners.contains(member);
        self.tell(member, IdentityEvent::Tick { is_listed });
    }

    /// Lets a settled leader change the registry. Every peer counts as active, because that only
    /// permits more changes.
    pub(super) fn offer_proposal(&mut self, leader: u64) {
        let replica = self.cluster.replica(leader);
        let facts = |member| PeerFacts {
            member,
            is_voter: replica.voters.contains(member),
            matched: replica.matched(member) as u64,
            is_active: true,
        };
        let peers: Vec<PeerFacts> = replica.peers().map(facts).collect();
        self.tell(leader, IdentityEvent::MayPropose { peers: &peers });
    }

    pub(super) fn set_role(&mut self, member: u64, role: Role) {
        let replica = self.cluster.replica_mut(member);
        let had_led = replica.is_leader();
        replica.role = role;
        if had_led || replica.is_leader() {
            self.tell(member, IdentityEvent::LeaderChanged);
        }
    }

    fn carry_out_all(&mut self, member: u64, actions: Vec<Action>) {
        actions.into_iter().for_each(|action| self.carry_out(member, action));
    }

    fn carry_out(&mut self, member: u64, action: Action) {
        let scenario = self.scenario;
        let replica = self.cluster.replica_mut(member);
        match action {
            Action::Store(record) => {
                replica.stored.record = Some(record);
                self.tell(member, IdentityEvent::RecordSynced);
            }
            Action::Publish if replica.role != Role::Ended && !replica.may_lead(scenario) => {
                self.set_role(member, Role::Follower);
            }
            Action::Start(timer) if !self.timers.contains(&(member, timer)) => {
                self.timers.push((member, timer))
            }
            Action::Answer { to, message } => self.answer(member, to, message),
            Action::ResetPeer(peer) => replica.reset_peer(peer),
            Action::AskPeers => self.ask(member),
            Action::ConfirmMembers { asker } if self.cluster.passes_read_barrier(member, scenario) => {
                self.tell(member, IdentityEvent::MembersConfirmed { asker });
            }
            Action::Propose(change) => {
                self.cluster.replica_mut(member).propose(Content::Registry(Arc::new(change)));
            }
            Action::EndAsRemoved | Action::Fail(_) => self.end(member),
            _ => {}
        }
    }

    fn end(&mut self, member: u64) {
        self.cluster.history.record_end(member);
        self.set_role(member, Role::Ended);
    }

    fn answer(&mut self, member: u64, to: FrameSender, message: Registration) {
        let stamp = self.cluster.replica(member).identity.stamps().for_answer(to);
        self.admit(to.member, FrameSender { member, stamp }, FrameKind::Registration(message));
    }

    /// Asks all other hosts, which covers every choice of some.
    fn ask(&mut self, member: u64) {
        for host in (1..=self.cluster.replicas.len() as u64).filter(|host| *host != member) {
            let sender = self.cluster.replica(member).sender_to(host);
            self.admit(host, sender, FrameKind::Registration(Registration::AskMembership));
        }
    }
}
