//! This host's member of one group, as its driver runs it: the Raft node and everything around it.
//!
//! | file | has the member's methods for |
//! |---|---|
//! | this one | its start and stop, and changes of the leader, the members and the metadata |
//! | [`events`] | a frame of a peer, or a call of the host |
//! | [`tick`] | a tick of the driver |
//! | [`turn`] | the work before and after the driver drives the node |
//! | [`identity_actions`] | the events and actions of its [`Identity`] |
//! | [`restart`] | starting its node again |
//!
//! The other files do not know [`Member`]. Each owns its state, and its signatures show what else
//! it uses.

mod addresses;
mod apply_queue;
mod candidacy;
mod digests;
mod divergence;
pub(crate) mod driver_clock;
mod election_queue;
mod events;
mod founder;
mod full_follower;
mod gauges;
mod heartbeat_backoff;
mod identity_actions;
mod identity_timers;
mod invariants;
mod leadership;
mod membership_questions;
pub(crate) mod notice_timer;
pub(crate) mod outbox;
mod peers;
pub(crate) mod quiescence;
mod restart;
mod retention;
mod tick;
mod turn;

use std::sync::Arc;

use seawall::groups::Position;
use seawall::raft::{Node, NodeError, NodeResult};

use self::addresses::GroupAddresses;
use self::apply_queue::ApplyQueue;
use self::candidacy::Candidacy;
use self::divergence::Divergence;
use self::driver_clock::{DriverClock, Pool};
use self::gauges::Gauges;
use self::identity_actions::{IdentityHost, start_identity};
use self::invariants::Invariants;
use self::leadership::{LeaderChange, Leadership};
use self::outbox::Outbox;
use self::peers::Peers;
use self::quiescence::Quiescence;
use self::restart::NodeRun;
use self::retention::Retention;
use crate::apply::applier::AnyApplier;
use crate::apply::log_growth::StoredEntries;
use crate::balance::Stake;
use crate::context::Context;
use crate::context::telemetry::event;
use crate::health::liveness::{ACTIVE_TICKS, Liveness};
use crate::identity::{Identity, IdentityEvent};
use crate::leader::Leader;
use crate::leader::handover::Occasion;
use crate::leader::led_group::LedGroup;
use crate::mailbox::reads::Reads;
use crate::mailbox::route::Route;
use crate::mailbox::{Activity, Mailbox};
use crate::network::Network;
use crate::reason::{FailureReason, TroubleReason};
use crate::util::hooks::{self, Moment};
use crate::wire::metadata::Metadata;

/// Ticks that a stopping member waits for another member to take over leadership and for its
/// pending commands.
const STOP_TICKS: u64 = 30;

/// Everything that a [`Member`] starts with besides its node.
pub(crate) struct Parts {
    pub(crate) network: Arc<Network>,
    pub(crate) mailbox: Arc<Mailbox>,
    pub(crate) applier: Arc<dyn AnyApplier>,
    pub(crate) route: Route,
    pub(crate) applied: Position,
    pub(crate) metadata: Metadata,
    pub(crate) has_digest: bool,
    pub(crate) stored: StoredEntries,
}

pub(crate) struct Member {
    node: Node,
    run: NodeRun,
    /// The driver's tick count when it last called this member.
    now: u64,
    /// The tick by which a stopping member ends.
    stop_at: Option<u64>,

    // How the host and the peers reach this member, and it them.
    mailbox: Arc<Mailbox>,
    slot: usize,
    route: Route,
    network: Arc<Network>,
    outbox: Outbox,

    // The group's members.
    metadata: Metadata,
    identity: Identity,
    identity_host: IdentityHost,
    peers: Peers,
    liveness: Liveness,

    // Its leader.
    leadership: Leadership,
    candidacy: Candidacy,
    quiescence: Quiescence,

    // Its state.
    reads: Reads,
    divergence: Divergence,
    retention: Retention,
    gauges: Gauges,
    /// Dropped last, with its [`Activity`], when the node has released the group's storage.
    queue: ApplyQueue,
}

impl Member {
    pub(crate) fn new(node: Node, parts: Parts) -> Box<Member> {
        let Parts { network, mailbox, applier, route, applied, metadata, has_digest, stored } = parts;
        let context = network.context();
        let snapshot = node.storage().recovered().snapshot.map_or(0, |(index, _)| index);
        let mut identity_host = IdentityHost::default();
        let identity = start_identity(context, &node, &mut identity_host.actions);
        let mut member = Box::new(Member {
            gauges: Gauges::new(network.context().metrics.group(node.group())),
            run: NodeRun::of(&node, applied.index),
            divergence: Divergence::start(&node, &mailbox, has_digest),
            outbox: Outbox::new(Arc::clone(&network), node.group(), identity.stamps()),
            identity,
            identity_host,
            retention: Retention::new(stored, snapshot, context.log_usage.add_group()),
            slot: mailbox.wakeup().slot(),
            leadership: Leadership::new(Stake::new(Arc::clone(&context.balancer))),
            queue: ApplyQueue::new(applier, applied, Activity(Arc::clone(&mailbox))),
            node,
            network,
            mailbox,
            route,
            metadata: Metadata::default(),
            now: 0,
            candidacy: Candidacy::None,
            peers: Peers::default(),
            liveness: Liveness::default(),
            quiescence: Quiescence::default(),
            reads: Reads::default(),
            stop_at: None,
        });
        member.carry_out_actions();
        member.set_metadata(metadata);
        member.update_membership();
        member.check_rollback();
        member.campaign_if_alone();
        member
    }

    pub(crate) fn node_mut(&mut self) -> &mut Node {
        &mut self.node
    }

    pub(crate) fn mailbox(&self) -> &Arc<Mailbox> {
        &self.mailbox
    }

    /// The member's index in its driver's table.
    pub(crate) fn slot(&self) -> usize {
        self.slot
    }

    pub(crate) fn unapplied_entries(&self) -> u64 {
        self.node.last_index().saturating_sub(self.queue.applied())
    }

    pub(crate) fn outbox(&mut self) -> &mut Outbox {
        &mut self.outbox
    }

    pub(crate) fn is_quiescent(&self) -> bool {
        self.quiescence.is_quiescent()
    }

    pub(crate) fn parked_in(&self) -> Option<Pool> {
        self.candidacy.parked_in()
    }

    pub(crate) fn unpark(&mut self, clock: &mut DriverClock) {
        self.candidacy.unpark(&mut self.node, &self.mailbox, &self.network, clock);
    }

    /// Catches up with the ticks that the driver may have skipped. Must precede the driver's other
    /// calls.
    pub(crate) fn set_clock(&mut self, clock: &DriverClock) {
        if std::mem::replace(&mut self.now, clock.now()) == clock.now() {
            return;
        }
        // A quiescent peer sends no messages. Its host's heartbeats count instead.
        for peer in self.quiescence.live_peers(clock.hosts()) {
            self.liveness.record_message(peer, self.now.saturating_sub(clock.hosts().silence(peer) + 1));
        }
        self.expire_identity_timers();
    }

    fn context(&self) -> &Context {
        self.network.context()
    }

    fn is_tentative(&self) -> bool {
        self.identity.is_tentative(self.queue.applied())
    }

    fn invariants(&self) -> Invariants<'_> {
        let Member { node, identity, metadata, queue, .. } = self;
        Invariants { node, identity, metadata, queue }
    }

    fn addresses(&self) -> GroupAddresses<'_> {
        GroupAddresses {
            stored: &self.metadata.addresses,
            node: &self.node,
            identity: &self.identity,
            peers: self.peers.ids(),
            network: &self.network,
            outbox: &self.outbox,
            is_leader: self.leadership.is_own(),
            is_quiescent: self.is_quiescent(),
        }
    }

    /// Records the error of a call that the node refused; to Raft, that is just a lost message. A
    /// node that has failed reports that when it is driven.
    fn check(&self, result: NodeResult<()>) {
        match result {
            // Backpressure is not a problem.
            Ok(()) | Err(NodeError::Busy { .. }) => {}
            // This member would serve a history that the group has abandoned.
            Err(e @ NodeError::Diverged { .. }) => self.mailbox.fail(FailureReason::OtherHistory, e),
            Err(NodeError::Failed { .. }) if self.run.awaits_restart() || self.is_paused() => {}
            Err(e) => self.mailbox.troubles().record(TroubleReason::Raft, e),
        }
    }

    fn report_unreachable(&mut self, peer: u64) {
        // Fails only for a peer that was removed meanwhile, or a node that has failed.
        drop(self.node.report_unreachable(peer));
    }

    fn transfer_leader(&mut self, successor: u64) {
        let transferred = self.node.transfer_leader(successor);
        self.check(transferred);
    }

    /// Calls `work` if this member leads.
    fn as_leader<T>(&mut self, work: impl FnOnce(&mut Leader, &mut LedGroup<'_>) -> T) -> Option<T> {
        let has_foreign_addresses = self.leadership.is_own() && self.addresses().are_foreign();
        let leader = self.leadership.own_mut()?;
        let mut group = LedGroup {
            node: &mut self.node,
            network: &self.network,
            mailbox: &self.mailbox,
            metadata: &self.metadata,
            identity: &mut self.identity,
            liveness: &self.liveness,
            is_outvoted: &|id| self.divergence.is_outvoted(id),
            has_foreign_addresses,
            is_stopping: self.stop_at.is_some(),
            applied: self.queue.applied(),
            now: self.now,
        };
        Some(work(leader, &mut group))
    }

    fn place_leader(&mut self, occasion: Occasion) {
        if let Some(Some(successor)) = self.as_leader(|leader, group| leader.place(group, occasion)) {
            self.transfer_leader(successor);
        }
    }

    fn check_leader(&mut self) {
        let leader = self.node.leader().filter(|_| !self.run.awaits_restart());
        let limits = &self.network.context().settings.limits;
        let Some(change) = self.leadership.update(&self.node, leader, limits, self.now) else { return };
        if self.leadership.is_own() {
            self.invariants().assert_may_lead();
            hooks::reach(self.node.group(), Moment::Elected);
        }
        self.tell_identity(IdentityEvent::LeaderChanged);
        self.quiescence.reset(&self.outbox);
        self.outbox.leader_changed();
        if leader.is_some() {
            self.mailbox.leader_changed();
        }
        if change == LeaderChange::Member {
            self.mailbox.view().send_modify(|view| view.leader = leader);
            self.context().metrics.leader_changes.increment(u64::from(leader.is_some()));
            event!(
                info,
                "leader changed",
                member = self.node.id(),
                group = self.node.group(),
                leader = leader
            );
        }
    }

    fn check_rollback(&mut self) {
        let incarnation = self.context().incarnations.incarnation();
        if incarnation != self.identity.incarnation() {
            self.tell_identity(IdentityEvent::RolledBack { incarnation });
        }
    }

    fn update_membership(&mut self) {
        let conf = self.node.conf_state();
        self.mailbox.view().send_modify(|view| view.set_members(&conf));
        self.leadership.set_voters(self.node.id(), &conf.voters);
        let peers = conf.voters.iter().chain(&conf.learners).copied().filter(|id| *id != self.node.id());
        self.peers.set(peers.collect(), &self.network);
        self.liveness.set_peers(self.peers.ids());
        self.outbox.set_peers(self.peers.ids());
        self.quiescence.reset(&self.outbox);
        self.tell_identity(IdentityEvent::Members { voters: &conf.voters, learners: &conf.learners });
    }

    fn set_metadata(&mut self, metadata: Metadata) {
        self.mailbox.view().send_if_modified(|view| view.set_metadata(&metadata));
        let voters = self.node.conf_state().voters;
        let registry = metadata.registry.as_ref();
        self.tell_identity(IdentityEvent::Metadata {
            cluster_id: metadata.cluster_id,
            registry,
            voters: &voters,
        });
        self.metadata = metadata;
        if !self.addresses().are_foreign() {
            self.peers.use_addresses(&self.metadata.addresses, &self.network);
        }
    }

    /// Refuses new work and hands leadership over. The member ends when that is done, or times out.
    pub(crate) fn begin_stop(&mut self) {
        self.mailbox.close();
        self.stop_at.get_or_insert(self.now + STOP_TICKS);
        if let Some(any) = self.successor() {
            let fit =
                self.liveness.fit_successors(&self.node, |id| self.divergence.is_outvoted(id), self.now);
            self.transfer_leader(self.context().balancer.choose_successor(&fit).unwrap_or(any));
        }
        self.mailbox.wakeup().wake_driver();
    }

    fn successor(&self) -> Option<u64> {
        if !self.node.is_leader() {
            return None;
        }
        let since = self.now.saturating_sub(ACTIVE_TICKS);
        let balancer = &self.context().balancer;
        let is_outvoted = |id| self.divergence.is_outvoted(id);
        self.liveness.successor(&self.node, balancer, is_outvoted, since, self.now)
    }

    pub(crate) fn can_stop(&self) -> bool {
        self.stop_at
            .is_some_and(|tick| tick <= self.now || (self.mailbox.is_idle() && self.successor().is_none()))
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.outbox.send_notices();
        self.quiescence.reset(&self.outbox);
        self.mailbox.abandon();
    }
}
