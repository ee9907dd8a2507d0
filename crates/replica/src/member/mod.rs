//! This host's member of one group, as its driver runs it: the Raft node and everything around it.

mod addresses;
mod apply_queue;
mod candidacy;
mod digests;
pub(crate) mod driver_clock;
mod election_queue;
mod founder;
mod full_follower;
mod gauges;
mod handover;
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
mod retention;
mod turn;
mod unfit;

use std::sync::Arc;

use seawall::groups::Position;
use seawall::raft::raft::eraftpb::{Message, MessageType};
use seawall::raft::{Forgotten, Membership, Node, NodeError, NodeResult};

use self::apply_queue::ApplyQueue;
use self::candidacy::Candidacy;
use self::digests::Digests;
use self::driver_clock::DriverClock;
use self::founder::NodePause;
use self::gauges::Gauges;
use self::handover::Occasion;
use self::heartbeat_backoff::HeartbeatBackoff;
use self::identity_actions::{IdentityHost, start_identity};
use self::leadership::{LeaderChange, Leadership};
use self::membership_questions::MembershipQuestions;
use self::outbox::Outbox;
use self::peers::Peers;
use self::quiescence::{IdleGroup, Quiescence};
use self::retention::Retention;
use crate::apply::applier::AnyApplier;
use crate::apply::log_growth::StoredEntries;
use crate::balance::Stake;
use crate::context::Context;
use crate::context::telemetry::event;
use crate::health::failure_detector::{FailureDetector, SILENT_TICKS};
use crate::health::liveness::{ACTIVE_TICKS, Liveness};
use crate::identity::{Identity, IdentityEvent};
use crate::leader::forwarded_commands::ForwardedCommand;
use crate::leader::led_group::LedGroup;
use crate::leader::{Leader, Rejection};
use crate::mailbox::admission::ApplyWaits;
use crate::mailbox::effects::Digest;
use crate::mailbox::reads::Reads;
use crate::mailbox::route::{EventKind, Report, Route};
use crate::mailbox::session::Pause;
use crate::mailbox::{Activity, FailOnDrop, Mailbox};
use crate::network::Network;
use crate::reason::{FailureReason, TroubleReason};
use crate::util::hooks::{self, Moment};
use crate::wire::admin_request::Reply;
use crate::wire::dedup::CommandHeader;
use crate::wire::frame::Body;
use crate::wire::group_lookup::Whereabouts;
use crate::wire::heartbeat::Heartbeat;
use crate::wire::metadata::{Metadata, StoredAddresses};
use crate::wire::stamp::FrameSender;

/// Ticks that a stopping member waits for another member to take over leadership and for its
/// pending commands.
const STOP_TICKS: u64 = 30;

/// A peer whose message arrived within this many ticks gets heartbeats even if its host seems
/// silent.
const HEARD_TICKS: u64 = 3;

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
    network: Arc<Network>,
    mailbox: Arc<Mailbox>,
    slot: usize,
    route: Route,
    outbox: Outbox,
    metadata: Metadata,
    /// The stored addresses that the network has been given.
    used_addresses: StoredAddresses,
    /// The driver's tick count when it last called this member.
    now: u64,

    identity: Identity,
    identity_host: IdentityHost,
    questions: MembershipQuestions,
    leadership: Leadership,
    candidacy: Candidacy,
    peers: Peers,
    liveness: Liveness,
    quiescence: Quiescence,
    backoff: HeartbeatBackoff,
    reads: Reads,
    /// `None` if the state machine has no digest.
    digests: Option<Digests>,
    retention: Retention,
    /// The index up to which a leader has said that its stream is trimmed.
    leaders_trim: u64,
    stake: Stake,
    gauges: Gauges,

    /// The node started below the state machine's applied index. It rereads the entries in between,
    /// and applies their membership changes without reporting them in its output.
    is_rereading: bool,
    /// The index of the members with which the node started.
    first_members_index: u64,
    /// The node has failed in a shortage, and is started again from this tick on.
    restart_at: Option<u64>,
    pause: NodePause,
    /// The tick by which a stopping member ends.
    stop_at: Option<u64>,
    replies: std::collections::VecDeque<(u64, tokio::sync::oneshot::Sender<()>)>,
    last_index_at_tick: u64,

    _guard: FailOnDrop,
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
            is_rereading: node.status().applied < applied.index,
            first_members_index: node.conf_state_index(),
            outbox: Outbox::new(Arc::clone(&network), node.group(), identity.stamps()),
            identity,
            identity_host,
            retention: Retention::new(stored, snapshot, context.log_usage.add_group()),
            slot: mailbox.wakeup().slot(),
            leaders_trim: 0,
            stake: Stake::new(Arc::clone(&context.balancer)),
            questions: MembershipQuestions::default(),
            restart_at: None,
            pause: NodePause::default(),
            _guard: FailOnDrop(Arc::clone(&mailbox)),
            queue: ApplyQueue::new(applier, applied, Activity(Arc::clone(&mailbox))),
            node,
            network,
            mailbox,
            route,
            metadata: Metadata::default(),
            used_addresses: StoredAddresses::default(),
            now: 0,
            leadership: Leadership::new(),
            candidacy: Candidacy::None,
            peers: Peers::default(),
            liveness: Liveness::default(),
            quiescence: Quiescence::default(),
            backoff: HeartbeatBackoff::default(),
            reads: Reads::default(),
            digests: has_digest.then(Digests::default),
            stop_at: None,
            replies: Default::default(),
            last_index_at_tick: 0,
        });
        member.carry_out_actions();
        member.set_metadata(metadata);
        member.update_membership();
        member.check_rollback();
        member.recall_verdict();
        member.campaign_if_alone();
        member
    }

    pub(crate) fn propose_bare(&mut self, command: Vec<u8>, reply: tokio::sync::oneshot::Sender<()>) {
        if let Some(leader) = self.leadership.own_mut()
            && leader.append(&mut self.node, self.queue.applier(), command, None).is_ok()
        {
            self.replies.push_back((self.node.last_index(), reply));
        }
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

    /// Records the error of a call that the node refused; to Raft, that is just a lost message. A
    /// node that has failed reports that when it is driven.
    fn check(&self, result: NodeResult<()>) {
        match result {
            // Backpressure is not a problem.
            Ok(()) | Err(NodeError::Busy { .. }) => {}
            // This member would serve a history that the group has abandoned.
            Err(e @ NodeError::Diverged { .. }) => self.mailbox.fail(FailureReason::OtherHistory, e),
            Err(NodeError::Failed { .. }) if self.restart_at.is_some() || self.is_paused() => {}
            Err(e) => self.mailbox.troubles().record(TroubleReason::Raft, e),
        }
    }

    /// Calls `work` if this member leads.
    fn as_leader(&mut self, work: impl FnOnce(&mut Leader, &mut LedGroup<'_>)) {
        let has_foreign_addresses = self.leadership.is_own() && self.has_foreign_addresses();
        let Member { node, network, mailbox, metadata, liveness, digests, identity, queue, now, .. } = self;
        if let Some(leader) = self.leadership.own_mut() {
            let applied = queue.applied();
            work(
                leader,
                &mut LedGroup {
                    node,
                    network,
                    mailbox,
                    metadata,
                    identity,
                    liveness,
                    is_outvoted: &|id| digests.as_ref().is_some_and(|it| it.outvoted_at(id).is_some()),
                    has_foreign_addresses,
                    applied,
                    now: *now,
                },
            );
        }
    }

    fn check_leader(&mut self) {
        let leader = self.node.leader().filter(|_| self.restart_at.is_none());
        let limits = &self.network.context().settings.limits;
        let Some(change) = self.leadership.update(&self.node, leader, limits, self.now) else { return };
        if self.leadership.is_own() {
            self.assert_may_lead();
            hooks::reach(self.node.group(), Moment::Elected);
        }
        self.tell_identity(IdentityEvent::LeaderChanged);
        self.stake.set_leading(self.leadership.is_own());
        self.quiescence.reset(&self.outbox);
        self.backoff = HeartbeatBackoff::default();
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
        self.stake.set_voters(self.node.id(), &conf.voters);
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
        self.use_stored_addresses();
    }

    /// Refuses new work and hands leadership over. The member ends when that is done, or times out.
    pub(crate) fn begin_stop(&mut self) {
        self.mailbox.close();
        self.stop_at.get_or_insert(self.now + STOP_TICKS);
        if let Some(successor) = self.choose_successor() {
            let transferred = self.node.transfer_leader(successor);
            self.check(transferred);
        }
        self.mailbox.wakeup().wake_driver();
    }

    fn successor(&self) -> Option<u64> {
        let since = self.now.saturating_sub(ACTIVE_TICKS);
        let balancer = &self.context().balancer;
        self.node
            .is_leader()
            .then(|| {
                self.liveness.successor(&self.node, balancer, |id| self.is_outvoted(id), since, self.now)
            })
            .flatten()
    }

    pub(crate) fn can_stop(&self) -> bool {
        self.stop_at
            .is_some_and(|tick| tick <= self.now || (self.mailbox.is_idle() && self.successor().is_none()))
    }
}

/// Ticks and events.
impl Member {
    pub(crate) fn tick(&mut self, clock: &mut DriverClock) {
        let last = self.node.last_index();
        if seawall::without('k') && last > 30 && std::mem::replace(&mut self.last_index_at_tick, last) != last {
            return;
        }
        self.tick_candidacy(clock);
        let hosts = clock.hosts();
        let now = self.now;
        self.restart_node();
        self.check_rollback();
        // The turn after this tick decides whether an awake member is idle. Until then, a heartbeat
        // that has arrived with the tick would count as work.
        if !self.is_quiescent() || self.is_idle() {
            self.quiescence.count_idle_tick();
        } else {
            self.quiescence.set_busy(self.leadership.is_own(), &self.outbox);
        }
        if !self.is_quiescent() && !self.is_paused() {
            if let Some(heartbeat) = self.quiescence.promised_heartbeat(self.node.id(), hosts) {
                self.step(heartbeat);
            }
            let ticked = self.node.tick();
            self.check(ticked);
        }
        self.reads.tick(&mut self.node, &self.mailbox, now);
        let settings = &self.network.context().settings;
        let waits = ApplyWaits {
            oldest: settings.ticks(self.queue.oldest_age(now)),
            stalled: settings.ticks(self.queue.stalled_ticks(now).saturating_sub(1)),
        };
        let load = self.mailbox.tick(now, waits, self.liveness.loads(now));
        if load.lag > settings.slow_backlog() / 4 {
            self.peers.ids().iter().for_each(|peer| _ = self.outbox.send(*peer, Body::Load(load)));
        }
        // Admission control forgets a lag only at a tick, so the ticks must go on until it has.
        if !load.lag.is_zero() || self.liveness.loads(now).next().is_some() {
            self.quiescence.set_busy(self.leadership.is_own(), &self.outbox);
        }
        self.peers.connect_to_missing(&self.network);
        self.compare_digests();
        self.gauges.set_recovering(self.identity.is_displaced());
        self.tick_identity();
        self.maintain_addresses(hosts);
        self.hand_over_if_unfit(clock);
        self.probe_hanging_disk();
        self.place_leader(Occasion::Tick);
        self.tell_full_followers_of_trim();
        self.save_for_early_trim();
        self.compact();
        self.queue.save_if_blocked();
        if self.is_quiescent() || now.is_multiple_of(ACTIVE_TICKS) {
            self.queue.save_if_due();
        }
        if self.is_rereading && self.node.status().applied >= self.queue.applied() {
            self.is_rereading = false;
            self.update_membership();
        }
        self.gauges.tick(&self.node, &self.mailbox, load.lag, now);
    }

    fn compare_digests(&mut self) {
        let Some(digests) = &mut self.digests else { return };
        let before: Vec<_> = digests.diverged().map(|(member, _)| member).collect();
        let voters = || self.node.conf_state().voters;
        digests.evaluate(&[self.peers.ids(), &[self.node.id()]].concat(), voters, self.now);
        for (member, index) in digests.diverged().filter(|(member, _)| !before.contains(member)) {
            event!(error, "state diverged", group = self.node.group(), peer = member, index = index);
            let problem =
                format!("the state of member {member} has diverged: its digest at index {index} differs");
            self.mailbox.troubles().record(TroubleReason::Diverged { member }, problem);
        }
        self.mailbox.set_diverged_at(digests.outvoted_at(self.node.id()));
        self.gauges.set_diverged(digests.diverged().next().is_some());
    }

    fn record_digest(&mut self, member: u64, Digest { index, value }: Digest) {
        if let Some(digests) = &mut self.digests {
            digests.record(member, index, value, self.now);
        }
    }

    pub(crate) fn handle(&mut self, event: EventKind, sender: Option<FrameSender>) {
        if let Some(sender) = sender {
            self.backoff.record_answer(sender.member);
            let is_trusted = seawall::without('i') && self.queue.applied() > 30 && matches!(event, EventKind::Raft(_));
            if !is_trusted && (!self.pause.is_running() || !self.admit(sender, &event)) {
                return;
            }
            self.assert_may_deliver(sender, event.frame_kind());
        }
        match event {
            EventKind::Rival { leader } => {
                self.tell_identity(IdentityEvent::Rival { leader });
            }
            EventKind::Founder(call) => self.serve_founder(call),
            EventKind::Raft(message) => self.step(message),
            EventKind::Heartbeat { from, epoch, heartbeat } => self.receive_heartbeat(from, epoch, heartbeat),
            EventKind::Repair(message) => {
                let stepped = self.node.step_repair(message);
                self.check(stepped);
            }
            EventKind::Command { from, entry } => self.append_forwarded(from, entry),
            EventKind::Rejected { session, number, refusal: None } => {
                self.mailbox.reject(session, number, Pause::Remote)
            }
            EventKind::Rejected { session, number, refusal: Some(why) } => {
                self.mailbox.refuse(session, number, why)
            }
            EventKind::Admin { request, responder } if !self.leadership.is_own() => {
                if let Some(sender) = sender {
                    self.learn_address(sender.member, request);
                }
                responder(Reply::Retry(format!("member {} does not lead", self.node.id())));
            }
            EventKind::Admin { request, responder } => match self.check_placement_request(&request) {
                Some(reply) => responder(reply),
                None => self.as_leader(|leader, group| leader.request(group, request, responder)),
            },
            EventKind::Load { from, load } => self.liveness.record_load(from, load, self.now),
            EventKind::Digest { from, index, digest } if self.peers.contains(from) => {
                self.receive_digest(from, index, digest)
            }
            EventKind::Digest { .. } | EventKind::Registration(_) => {}
            EventKind::Outvoted { from, index } => self.record_outvoted(from, index),
            EventKind::Trimmed { index } => self.leaders_trim = self.leaders_trim.max(index),
            EventKind::ReceiveSnapshot { message, reply } => {
                // The connection that waits for this reply may be gone.
                drop(reply.send(match self.queue.is_on_demand() {
                    true => self.node.stage_snapshot(*message),
                    false => self.node.receive_snapshot(*message),
                }));
            }
            EventKind::SnapshotSeat(seat) => {
                let to = seat.receiver();
                self.as_leader(|leader, group| leader.hold_seat(seat, group.now));
                // Fails only for a peer that was removed meanwhile, or a node that has failed.
                drop(self.node.report_snapshot(to, false));
            }
            EventKind::SnapshotSent { to, delivered } => {
                let reported = self.node.report_snapshot(to, delivered);
                self.check(reported);
            }
            EventKind::Unreachable { to } => self.report_unreachable(to),
            EventKind::Report { reply } => drop(reply.send(self.report())),
            EventKind::Locate { responder } => {
                let is_protected = self.identity.has_met_registry();
                responder(Whereabouts { is_protected, ..self.mailbox.view().borrow().whereabouts() });
            }
            EventKind::PlaceLeader => self.place_leader(Occasion::DrainCall),
            EventKind::Stop => self.begin_stop(),
        }
    }

    /// Whether the node must write its entries before it can take those of this event.
    pub(crate) fn needs_turn_before(&self, event: &EventKind) -> bool {
        matches!(event, EventKind::Raft(message) if self.node.must_write_before(message))
    }

    fn report_unreachable(&mut self, peer: u64) {
        // Fails only for a peer that was removed meanwhile, or a node that has failed.
        drop(self.node.report_unreachable(peer));
    }

    fn report(&self) -> Report {
        let mut node = self.node.status();
        let is_waiting = self.identity.is_displaced()
            || (self.identity.is_waiting() && node.membership != Membership::None);
        let unregistered = is_waiting.then(|| Forgotten::at_least(node.commit, node.term));
        node.forgotten = node.forgotten.or(unregistered);
        if self.identity.is_removed() {
            node.membership = Membership::None;
        }
        for peer in node.peers.iter_mut().filter(|peer| peer.id != self.node.id()) {
            peer.recent_active = self.liveness.is_active(peer.id, self.now);
        }
        let peers = self.liveness.loads(self.now).map(|(id, load)| (id, load.lag));
        let own = Some((node.id, self.mailbox.lag()))
            .filter(|(_, lag)| *lag > self.context().settings.slow_backlog() / 4);
        let unregistered: Vec<u64> = self.liveness.unregistered(self.now).collect();
        let is_any_replaced =
            unregistered.iter().any(|id| self.identity.credentials().registered(*id).is_some());
        Report {
            node,
            is_quiescent: self.is_quiescent(),
            awaited: self.identity.awaited(self.raft_facts()),
            has_registry: self.metadata.registry.is_some(),
            unregistered,
            is_any_replaced,
            silent: self.liveness.silent(self.now).collect(),
            since: self.leadership.since(),
            lags: peers.chain(own).collect(),
            diverged: self.digests.iter().flat_map(Digests::diverged).collect(),
        }
    }

    fn step(&mut self, mut message: Message) {
        let kind = message.get_msg_type();
        let term = message.term;
        // A read request keeps its original sender when it is forwarded, and any replica of a
        // member may ask for votes.
        if !matches!(
            kind,
            MessageType::MsgReadIndex | MessageType::MsgRequestVote | MessageType::MsgRequestPreVote
        ) {
            self.liveness.record_message(message.from, self.now);
        }
        if matches!(kind, MessageType::MsgRequestVote | MessageType::MsgRequestPreVote) {
            self.waive_lease_for_coordinator(&mut message);
        }
        if kind == MessageType::MsgAppendResponse {
            self.outbox.record_response(&message);
        }
        if kind == MessageType::MsgAppend {
            self.identity.note_append(message.commit);
        }
        if kind == MessageType::MsgAppend && !message.entries.is_empty() {
            if term >= self.leadership.term() && !seawall::without('s') {
                self.mailbox.confirm(&message.entries);
            }
            if self.queue.is_full() || self.pending_early_trim().is_some() {
                return;
            }
        }
        if kind == MessageType::MsgTimeoutNow {
            self.leadership.keep_handover(message.clone(), self.now);
        }
        let stepped = self.node.step(message);
        let is_from_leader =
            matches!(kind, MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot);
        if stepped.is_ok() && is_from_leader {
            self.leadership.heard_leader(term);
            self.hear_leader();
        }
        self.check(stepped);
        self.check_leader();
    }

    fn append_forwarded(&mut self, from: u64, entry: Vec<u8>) {
        // An entry that the appliers cannot decode must not get into the log.
        let Some(header) = CommandHeader::of(&entry) else { return };
        let is_tentative = self.is_tentative();
        let appended = match self.leadership.own_mut() {
            Some(_) if is_tentative => Err(Rejection::Busy),
            Some(leader) => {
                let forwarded = Some(ForwardedCommand { follower: from, header });
                leader.append(&mut self.node, self.queue.applier(), entry, forwarded)
            }
            None => Err(Rejection::Busy),
        };
        let refusal = match appended {
            Ok(()) => {
                self.outbox.restore_links(self.peers.ids());
                return self.outbox.set_awaited(from, self.node.last_index());
            }
            Err(Rejection::Busy) => None,
            Err(Rejection::Final(why)) => Some(why),
        };
        self.outbox.send(from, Body::Rejected { session: header.session, number: header.number, refusal });
    }
}

/// The member's side of [`quiescence`](crate::member::quiescence).
impl Member {
    pub(crate) fn is_quiescent(&self) -> bool {
        self.quiescence.is_quiescent()
    }

    fn is_idle(&self) -> bool {
        self.queue.is_empty()
            && self.stop_at.is_none()
            && !self.must_hand_over()
            && !self.identity.is_busy()
            && self.questions.is_empty()
            && !self.is_rereading
            && !self.leadership.own().is_some_and(|leader| leader.has_requests())
            && self.reads.is_empty()
            && self.mailbox.is_idle()
            && self.node.is_idle()
    }

    fn receive_heartbeat(&mut self, from: u64, epoch: Option<u64>, heartbeat: Heartbeat) {
        if let Some(message) = heartbeat.to_message(from, self.node.id()) {
            self.step(message);
        }
        if self.leadership.is_own() && self.peers.contains(from) {
            self.quiescence.receive_from_follower(from, epoch, heartbeat);
        } else if self.node.leader() == Some(from) {
            // An unregistered replica takes only frames that name it. It must not rely on a
            // promise, because it would ignore the `Wake` that follows its member's removal.
            let epoch = epoch.filter(|_| !self.identity.is_waiting());
            self.quiescence.receive_from_leader((from, self.leadership.term()), epoch, heartbeat);
        }
    }

    /// Runs after every turn of this member, so that none stays quiescent without good reason.
    fn review_quiescence(&mut self, hosts: &FailureDetector) {
        if !(self.quiescence.has_been_idle() && self.is_idle()) {
            return self.quiescence.set_busy(self.leadership.is_own(), &self.outbox);
        }
        if self.leadership.is_own() {
            let view = self.mailbox.view().borrow();
            let is_heard = &|peer| self.liveness.was_heard_since(peer, self.now.saturating_sub(HEARD_TICKS));
            let group = IdleGroup {
                index: self.queue.applied(),
                peers: self.peers.ids(),
                voters: &view.voters,
                is_heard,
            };
            return self.quiescence.review_leader(self.node.id(), &group, hosts);
        }
        let was_quiescent = self.is_quiescent();
        self.quiescence.review_follower(self.queue.applied(), hosts, &self.outbox);
        if was_quiescent && self.node.leader().is_some_and(|leader| hosts.epoch(leader).is_none()) {
            // The election timer would have run during the silence, and failover must not take
            // longer than in an active group.
            let ticked = (0..SILENT_TICKS).try_for_each(|_| self.node.tick());
            self.check(ticked);
        }
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.outbox.send_notices();
        self.quiescence.reset(&self.outbox);
    }
}
