//! This host's member of one group, as its driver runs it: the Raft node and everything around it.

mod apply_queue;
mod digests;
pub(crate) mod driver_clock;
mod gauges;
mod leadership;
pub(crate) mod outbox;
mod peers;
pub(crate) mod quiescence;
mod removal;
mod replica_identity;
mod reported_loss;
mod retention;
mod unregistered_peers;

use std::sync::Arc;
use std::time::Duration;

use seawall::groups::Position;
use seawall::raft::raft::eraftpb::{Message, MessageType};
use seawall::raft::{Apply, Forgotten, Membership, Node, NodeError, NodeResult, Output};

use self::apply_queue::ApplyQueue;
use self::gauges::Gauges;
use self::leadership::{LeaderChange, Leadership};
use self::peers::Peers;
use self::removal::{MembershipQuestions, Removal};
use self::replica_identity::ReplicaIdentity;
use self::reported_loss::ReportedLoss;
use self::retention::Retention;
use self::unregistered_peers::UnregisteredPeers;
use crate::apply::applier::AnyApplier;
use crate::context::Context;
use crate::context::telemetry::event;
use crate::error::Error;
use crate::health::failure_detector::{FailureDetector, SILENT_TICKS};
use crate::health::liveness::{ACTIVE_TICKS, HANGING_AFTER, Liveness};
use crate::identity::{Electorate, Judgement, MessageClass};
use crate::leader::led_group::LedGroup;
use crate::leader::{CommandId, Leader, Rejection};
use crate::mailbox::effects::Digest;
use crate::mailbox::reads::Reads;
use crate::mailbox::route::{EventKind, FrameSender, Report, Route};
use crate::mailbox::session::Pause;
use crate::mailbox::{Activity, FailOnDrop, Mailbox};
use crate::member::digests::Digests;
use crate::member::driver_clock::DriverClock;
use crate::member::outbox::Outbox;
use crate::member::quiescence::{IdleGroup, Quiescence};
use crate::network::{Network, Source, send_snapshot};
use crate::wire::admin_request::{Operation, Reply, Request};
use crate::wire::dedup::CommandHeader;
use crate::wire::frame::Body;
use crate::wire::heartbeat::Heartbeat;
use crate::wire::metadata::Metadata;
use crate::wire::protocol::Protocol;
use crate::wire::registration::Registration;
use crate::wire::registry::Registry;
use crate::wire::stamp::Addressee;

/// Ticks that a stopping member waits for another member to take over leadership and for its
/// pending commands.
const STOP_TICKS: u64 = 30;

/// Ticks without a leader for which a member that is slow to apply leaves the election to others.
const DEFER_CAMPAIGN_TICKS: u64 = 50;

/// Ticks between attempts to start a node again that has failed on a full disk.
const RESTART_TICKS: u64 = 10;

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
}

pub(crate) struct Member {
    node: Node,
    network: Arc<Network>,
    mailbox: Arc<Mailbox>,
    route: Route,
    outbox: Outbox,
    metadata: Metadata,
    /// The driver's tick count when it last called this member.
    now: u64,

    identity: ReplicaIdentity,
    removal: Removal,
    questions: MembershipQuestions,
    leadership: Leadership,
    peers: Peers,
    liveness: Liveness,
    unregistered: UnregisteredPeers,
    quiescence: Quiescence,
    reads: Reads,
    loss: ReportedLoss,
    /// `None` if the state machine has no digest.
    digests: Option<Digests>,
    retention: Retention,
    gauges: Gauges,

    /// The node started below the state machine's applied index. It rereads the entries in between,
    /// and applies their membership changes without reporting them in its output.
    is_rereading: bool,
    /// The node has failed on a full disk, and is started again from this tick on.
    restart_at: Option<u64>,
    /// The tick by which a stopping member ends.
    stop_at: Option<u64>,

    _guard: FailOnDrop,
    /// Dropped last, with its [`Activity`], when the node has released the group's storage.
    queue: ApplyQueue,
}

impl Member {
    pub(crate) fn new(node: Node, parts: Parts) -> Box<Member> {
        let Parts { network, mailbox, applier, route, applied, metadata, has_digest } = parts;
        let identity = ReplicaIdentity::new(Arc::clone(network.context()), &node);
        let mut member = Box::new(Member {
            gauges: Gauges::new(network.context().metrics.group(node.group())),
            is_rereading: node.status().applied < applied.index,
            outbox: Outbox::new(Arc::clone(&network), node.group(), identity.credentials().clone()),
            identity,
            removal: Removal::default(),
            questions: MembershipQuestions::default(),
            restart_at: None,
            _guard: FailOnDrop(Arc::clone(&mailbox)),
            queue: ApplyQueue::new(applier, applied, Activity(Arc::clone(&mailbox))),
            node,
            network,
            mailbox,
            route,
            metadata: Metadata::default(),
            now: 0,
            leadership: Leadership::new(),
            peers: Peers::default(),
            liveness: Liveness::default(),
            unregistered: UnregisteredPeers::default(),
            quiescence: Quiescence::default(),
            reads: Reads::default(),
            loss: ReportedLoss::default(),
            digests: has_digest.then(Digests::default),
            retention: Retention::default(),
            stop_at: None,
        });
        if let Some((index, _)) = member.node.storage().recovered().snapshot {
            member.retention.snapshot_saved(index, member.context().settings.retained_entries());
        }
        member.set_metadata(metadata);
        member.update_membership();
        member.check_data_loss();
        member.campaign_if_first();
        member
    }

    pub(crate) fn node_mut(&mut self) -> &mut Node {
        &mut self.node
    }

    pub(crate) fn mailbox(&self) -> &Arc<Mailbox> {
        &self.mailbox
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
            Err(e @ NodeError::Diverged { .. }) => self.mailbox.fail(e),
            Err(NodeError::Failed { .. }) if self.restart_at.is_some() => {}
            Err(e) => self.mailbox.troubles().record(e),
        }
    }

    /// Calls `work` if this member leads.
    fn as_leader(&mut self, work: impl FnOnce(&mut Leader, &mut LedGroup<'_>)) {
        let Member { node, network, mailbox, metadata, liveness, identity, peers, queue, now, .. } = self;
        if let Some(leader) = self.leadership.own_mut() {
            let applied = queue.applied();
            let credentials = identity.credentials();
            let peers = peers.ids();
            work(
                leader,
                &mut LedGroup {
                    node,
                    network,
                    mailbox,
                    metadata,
                    credentials,
                    peers,
                    liveness,
                    applied,
                    now: *now,
                },
            );
        }
    }

    fn check_leader(&mut self) {
        let leader = self.node.leader().filter(|_| self.restart_at.is_none());
        let Some(change) = self.leadership.update(&self.node, leader, self.now) else { return };
        self.quiescence.reset(&self.outbox);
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

    fn check_data_loss(&mut self) {
        if self.identity.check_rollback() {
            self.update_identity();
        }
        let declared = self.loss.check(&mut self.node, self.network.context(), self.mailbox.troubles());
        self.check(declared);
    }

    fn update_membership(&mut self) {
        let conf = self.node.conf_state();
        self.mailbox.view().send_modify(|view| view.set_members(&conf));
        let peers = conf.voters.iter().chain(&conf.learners).copied().filter(|id| *id != self.node.id());
        self.peers.set(peers.collect(), &self.network);
        self.liveness.set_peers(self.peers.ids());
        self.quiescence.reset(&self.outbox);
        self.update_identity();
    }

    fn set_metadata(&mut self, metadata: Metadata) {
        for (id, stored) in
            metadata.addresses.iter().filter(|(id, new)| self.metadata.addresses.get(id) != Some(new))
        {
            let source = if stored.is_update { Source::Replicated } else { Source::Fallback };
            self.network.set_address(*id, stored.address.clone(), source);
        }
        let lowest = metadata.lowest_version;
        self.mailbox
            .view()
            .send_if_modified(|view| std::mem::replace(&mut view.lowest_version, lowest) != lowest);
        let before = std::mem::replace(&mut self.metadata, metadata).registry;
        if let Some(before) = before.filter(|_| self.node.is_leader()) {
            self.reset_replaced_peers(&before);
        }
        self.update_identity();
    }

    /// Refuses new work and hands leadership over. The member ends when that is done, or times out.
    pub(crate) fn begin_stop(&mut self) {
        self.mailbox.close();
        self.stop_at.get_or_insert(self.now + STOP_TICKS);
        if let Some(successor) = self.successor() {
            let transferred = self.node.transfer_leader(successor);
            self.check(transferred);
        }
        self.mailbox.wakeup().wake_driver();
    }

    fn successor(&self) -> Option<u64> {
        let since = self.now.saturating_sub(ACTIVE_TICKS);
        self.node.is_leader().then(|| self.liveness.successor(&self.node, since, self.now)).flatten()
    }

    pub(crate) fn can_stop(&self) -> bool {
        self.stop_at
            .is_some_and(|tick| tick <= self.now || (self.mailbox.is_idle() && self.successor().is_none()))
    }
}

/// Ticks and events.
impl Member {
    pub(crate) fn tick(&mut self, hosts: &FailureDetector) {
        let now = self.now;
        self.restart_node();
        self.check_data_loss();
        if self.is_idle() {
            self.quiescence.count_idle_tick();
        } else {
            self.quiescence.set_busy(self.leadership.is_own(), &self.outbox);
        }
        if !self.is_quiescent() {
            if let Some(heartbeat) = self.quiescence.promised_heartbeat(self.node.id(), hosts) {
                self.step(heartbeat);
            }
            let ticked = self.node.tick();
            self.check(ticked);
        }
        self.reads.tick(&mut self.node, &self.mailbox, now);
        let settings = &self.network.context().settings;
        let oldest = settings.ticks(self.queue.oldest_age(now));
        let load = self.mailbox.tick(now, oldest, self.liveness.loads(now));
        if load.lag > settings.slow_backlog() / 4 {
            self.peers.ids().iter().for_each(|peer| _ = self.outbox.send(*peer, Body::Load(load)));
        }
        // Admission control forgets a lag only at a tick, so the ticks must go on until it has.
        if !load.lag.is_zero() || self.liveness.loads(now).next().is_some() {
            self.quiescence.set_busy(self.leadership.is_own(), &self.outbox);
        }
        self.peers.connect_to_missing(&self.network);
        self.compare_digests();
        self.check_recovery();
        self.check_removal();
        self.hand_over_if_unfit();
        self.compact();
        if self.is_rereading && self.node.status().applied >= self.queue.applied() {
            self.is_rereading = false;
            self.update_membership();
        }
        self.gauges.tick(&self.node, load.lag, now);
        self.mailbox.wakeup().wake_driver();
    }

    fn compare_digests(&mut self) {
        let Some(digests) = &mut self.digests else { return };
        let before: Vec<_> = digests.diverged().map(|(member, _)| member).collect();
        digests.evaluate(&[self.peers.ids(), &[self.node.id()]].concat(), self.now);
        for (member, index) in digests.diverged().filter(|(member, _)| !before.contains(member)) {
            event!(error, "state diverged", group = self.node.group(), peer = member, index = index);
            let problem =
                format!("the state of member {member} has diverged: its digest at index {index} differs");
            self.mailbox.troubles().record(problem);
        }
        self.gauges.set_diverged(digests.diverged().next().is_some());
    }

    fn record_digest(&mut self, member: u64, Digest { index, value }: Digest) {
        if let Some(digests) = &mut self.digests {
            digests.record(member, index, value, self.now);
        }
    }

    fn check_recovery(&mut self) {
        let loss = self.loss.tick(&self.node, self.network.context());
        self.gauges.set_recovering(self.loss.is_recovering() || self.identity.is_displaced());
        if let (Some(loss), Some(leader)) = (loss, self.node.leader())
            && !loss.is_final
            && self.now.is_multiple_of(ACTIVE_TICKS)
        {
            let request = Request::new(Operation::AppendEmpty, self.node.id());
            drop(self.network.request(leader, self.node.group(), self.outbox.stamp_for(leader), request));
        }
    }

    pub(crate) fn handle(&mut self, event: EventKind, sender: Option<FrameSender>) {
        self.mailbox.wakeup().wake_driver();
        if sender.is_some_and(|sender| !self.admit(sender, &event)) {
            return;
        }
        match event {
            EventKind::Registration(_) => {}
            EventKind::Raft(message) => self.step(*message),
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
            EventKind::Admin { responder, .. } if !self.leadership.is_own() => {
                responder(Reply::Retry(format!("member {} does not lead", self.node.id())));
            }
            EventKind::Admin { request, responder } => {
                self.as_leader(|leader, group| leader.request(group, request, responder))
            }
            EventKind::Load { from, load } => self.liveness.record_load(from, load, self.now),
            EventKind::Digest { from, index, digest } if self.peers.contains(from) => {
                self.record_digest(from, Digest { index, value: digest })
            }
            EventKind::Digest { .. } => {}
            EventKind::ReceiveSnapshot { message, reply } => {
                // The connection that waits for this reply may be gone.
                drop(reply.send(self.node.receive_snapshot(*message)));
            }
            EventKind::SnapshotSent { to, delivered } => {
                let reported = self.node.report_snapshot(to, delivered);
                self.check(reported);
            }
            EventKind::Unreachable { to } => self.report_unreachable(to),
            EventKind::Report { reply } => drop(reply.send(self.report())),
            EventKind::Stop => self.begin_stop(),
        }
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
        node.forgotten = node.forgotten.or(self.loss.unrecorded()).or(unregistered);
        if self.identity.is_removed() {
            node.membership = Membership::None;
        }
        for peer in node.peers.iter_mut().filter(|peer| peer.id != self.node.id()) {
            peer.recent_active = self.liveness.is_active(peer.id, self.now);
        }
        let peers = self.liveness.loads(self.now).map(|(id, load)| (id, load.lag));
        let own = Some((node.id, self.mailbox.lag()))
            .filter(|(_, lag)| *lag > self.context().settings.slow_backlog() / 4);
        Report {
            node,
            is_quiescent: self.is_quiescent(),
            unregistered: self.unregistered.members(self.now),
            since: self.leadership.since(),
            lags: peers.chain(own).collect(),
            diverged: self.digests.iter().flat_map(Digests::diverged).collect(),
        }
    }

    fn step(&mut self, message: Message) {
        let kind = message.get_msg_type();
        let term = message.term;
        // A read request keeps its original sender when it is forwarded, and any replica of a member
        // may ask for votes.
        if !matches!(
            kind,
            MessageType::MsgReadIndex | MessageType::MsgRequestVote | MessageType::MsgRequestPreVote
        ) {
            self.liveness.record_message(message.from, self.now);
        }
        if kind == MessageType::MsgAppend {
            self.removal.heard_commit(message.commit);
        }
        if kind == MessageType::MsgAppend && !message.entries.is_empty() {
            if term >= self.leadership.term() {
                self.mailbox.confirm(&message.entries);
            }
            if self.queue.is_full() {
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
            self.removal.heard_leader(self.now);
        }
        self.check(stepped);
        self.check_leader();
    }

    fn append_forwarded(&mut self, from: u64, entry: Vec<u8>) {
        // An entry that the appliers cannot decode must not get into the log.
        let Some(CommandHeader { session, number, .. }) = CommandHeader::of(&entry) else { return };
        let appended = match self.leadership.own_mut() {
            Some(leader) => leader.append(&mut self.node, entry, Some(CommandId { session, number })),
            None => Err(Rejection::Busy),
        };
        let refusal = match appended {
            Ok(()) => return self.outbox.set_awaited(from, self.node.last_index()),
            Err(Rejection::Busy) => None,
            Err(Rejection::Final(why)) => Some(why),
        };
        self.outbox.send(from, Body::Rejected { session, number, refusal });
    }
}

/// The member's side of [`identity`](crate::identity).
impl Member {
    /// Must follow every change of the metadata, the members, or the replica's record.
    fn update_identity(&mut self) {
        self.identity.update(&self.metadata, &self.node.conf_state().voters);
        self.route.set_stamp(self.identity.stamp());
        self.outbox.set_identity(self.identity.stamp(), self.identity.credentials());
        self.update_bar();
    }

    /// Raft takes a snapshot's members before the applier has loaded its registry, so the node must
    /// not count votes in between.
    fn update_bar(&mut self) {
        let barred = self.node.bar_from_leading(!self.identity.may_lead() || self.queue.has_snapshot());
        self.check(barred);
    }

    /// Saves an election timeout: a sole voter campaigns at once, and so does one voter of a new
    /// group. Which one depends on the group, to spread the leaders.
    fn campaign_if_first(&mut self) {
        let mut voters = self.node.conf_state().voters;
        voters.sort_unstable();
        let first = voters.iter().min_by_key(|id| id.wrapping_add(self.node.group()) % voters.len() as u64);
        if first == Some(&self.node.id()) && (self.node.last_index() == 0 || voters.len() == 1) {
            // If the node cannot campaign now, it waits for its election timeout like the others.
            self.node.campaign().ok();
        }
    }

    fn reset_replaced_peers(&mut self, before: &Registry) {
        let registered =
            |peer| self.metadata.registry.as_ref().and_then(|registry| registry.replica_of(peer));
        for &peer in self.peers.ids().iter().filter(|peer| before.replica_of(**peer) != registered(**peer)) {
            // Fails only for a peer that is being removed, or a node that has failed.
            drop(self.node.reset_peer(peer));
        }
    }

    /// Checks the stamp of a peer's frame. Returns whether its content is to be handled.
    fn admit(&mut self, sender: FrameSender, event: &EventKind) -> bool {
        self.check_data_loss();
        if let EventKind::Registration(message) = event {
            self.receive_registration(sender, *message);
            return false;
        }
        let class = event.class();
        let judgement = self.identity.judge(sender, class, &self.node);
        match (judgement, class) {
            (Judgement::Accept, MessageClass::Response) => {
                if let Some(leader) = self.leadership.own_mut() {
                    leader.record_response(sender.member, sender.stamp.sender);
                }
            }
            (Judgement::Accept, MessageClass::Request) if event.is_vote_request() => {
                // A replica that waits to be added may have the id of a member that was removed.
                return sender.stamp.to != Addressee::Founder
                    || !self.mailbox.view().borrow().voters.is_empty();
            }
            (Judgement::Accept, MessageClass::Request) if self.identity.is_removed() => {
                self.identity.set_removed(false);
                self.update_identity();
            }
            // A removed member that still campaigns says nothing about the present.
            (Judgement::Misaddressed, _)
                if !event.is_vote_request()
                    || self.peers.contains(sender.member)
                    || self.peers.ids().is_empty() =>
            {
                self.announce(sender);
            }
            _ => {}
        }
        judgement == Judgement::Accept
    }

    fn announce(&mut self, requester: FrameSender) {
        // The timeline is known only once the committed entries have been applied.
        let status = self.node.status();
        if status.applied < status.commit && !status.awaits_snapshot && self.metadata.registry.is_none() {
            return;
        }
        let was_displaced = self.identity.is_displaced();
        let announcement = self.identity.misaddressed(requester.stamp, &self.node, self.now);
        self.update_identity();
        if let Some(announcement) = announcement {
            self.outbox.answer(requester, Registration::Announce(announcement));
        }
        if self.identity.is_displaced() && !was_displaced {
            self.mailbox.troubles().record(
                "this replica is not the one that its peers know: it has lost its data, and does not vote until a \
                 leader has registered it",
            );
        }
    }

    fn receive_registration(&mut self, sender: FrameSender, message: Registration) {
        let credentials = self.identity.credentials();
        let is_addressed = sender.stamp.to == Addressee::Replica(credentials.id);
        match (message, sender.stamp.sender) {
            (Registration::Announce(announcement), Some(replica)) if self.peers.contains(sender.member) => {
                self.unregistered.record(sender.member, self.now);
                match self.leadership.own_mut() {
                    Some(leader) if credentials.shares_timeline(announcement) => {
                        leader.record_announcement(sender.member, replica, self.now);
                    }
                    Some(_) => self.outbox.answer(sender, Registration::OtherTimeline),
                    None => {}
                }
            }
            (Registration::Announce(_) | Registration::AskMembership, _) => {
                if !self.peers.contains(sender.member) && credentials.electorate() == Electorate::Registered {
                    self.questions.push(sender, &self.mailbox, self.now);
                }
            }
            (Registration::NotAMember, _) if is_addressed && self.may_be_removed() => {
                self.identity.set_removed(!self.removal.is_unconfirmed());
                self.mailbox.end(&Error::Removed { group: self.node.group() });
            }
            (Registration::OtherTimeline, _) if is_addressed => self.mailbox.fail(format_args!(
                "member {} leads the group from a restored backup, and this replica may have entries that the \
                 backup lacks. Keep a copy of its directory, then call `Host::delete_group` and `Host::join`",
                sender.member
            )),
            (Registration::NotAMember | Registration::OtherTimeline, _) => {}
        }
    }

    fn is_member(&self) -> bool {
        self.mailbox.view().borrow().members().any(|member| member == self.node.id())
    }

    /// Whether this replica has been a member, and has not reported the end of that.
    fn may_be_removed(&self) -> bool {
        self.removal.is_unconfirmed() || (self.is_member() && !self.identity.is_removed())
    }

    fn check_removal(&mut self) {
        if self.removal.is_unconfirmed() {
            // Without a registry, the peers may not understand the question.
            let is_final = self.removal.is_current(self.queue.applied()) || !self.identity.has_met_registry();
            if self.node.status().membership != Membership::None {
                self.removal.set_unconfirmed(false);
            } else if is_final {
                return self.mailbox.end(&Error::Removed { group: self.node.group() });
            }
        }
        if self.leadership.is_own() || self.is_quiescent() {
            self.removal.heard_leader(self.now);
        } else if self.removal.take_turn_to_ask(self.now) && self.may_be_removed() {
            let question = || Body::Registration(Registration::AskMembership);
            self.peers.ids().iter().for_each(|peer| _ = self.outbox.send(*peer, question()));
        }
    }

    fn answer_questions(&mut self) {
        for asker in self.questions.take_answerable(self.now) {
            if !self.peers.contains(asker.member) {
                self.outbox.answer(asker, Registration::NotAMember);
            }
        }
    }
}

/// A member that is up, but cannot do the work.
impl Member {
    /// Takes the failure of the node. After a full disk the node is started again.
    pub(crate) fn node_failed(&mut self, error: &NodeError) {
        let cause = if let NodeError::Failed { cause, .. } = error { cause } else { error };
        let is_full = matches!(cause, NodeError::Storage(e) if e.is_full());
        if !is_full || self.node.storage().log().wal().poisoned().is_some() {
            self.mailbox.fail(error);
        } else if self.restart_at.is_none() {
            self.restart_at = Some(self.now + RESTART_TICKS);
            self.mailbox
                .troubles()
                .record(format_args!("this replica pauses until the disk has space: {cause}"));
            self.check_leader();
        }
    }

    fn restart_node(&mut self) {
        let is_due = self.restart_at.is_some_and(|tick| tick <= self.now);
        let Some(Position { index, term }) = self.queue.resting_position().filter(|_| is_due) else { return };
        self.restart_at = None;
        if let Err(e) = self.node.restart(index, term) {
            return self.node_failed(&e);
        }
        self.node.set_waker(&self.mailbox.wakeup().waker());
        self.is_rereading = self.node.status().applied < index;
        self.loss = ReportedLoss::default();
        self.update_membership();
        self.campaign_if_first();
    }

    /// Whether a member's digest differs from that of a majority.
    fn is_outvoted(&self, member: u64) -> bool {
        self.digests.as_ref().is_some_and(|digests| digests.is_outvoted(member))
    }

    /// Hands leadership over if this member's state machine hangs, or has diverged.
    fn hand_over_if_unfit(&mut self) {
        let is_hanging = self.context().settings.ticks(self.queue.stalled_ticks(self.now)) > HANGING_AFTER;
        if self.leadership.is_own()
            && (is_hanging || self.is_outvoted(self.node.id()))
            && self.now.is_multiple_of(ACTIVE_TICKS)
            && let Some(successor) = self.successor()
            && !self.liveness.is_hanging(successor, self.now)
            && !self.is_outvoted(successor)
        {
            event!(warn, "an unfit leader hands over", group = self.node.group(), peer = successor);
            let transferred = self.node.transfer_leader(successor);
            self.check(transferred);
        }
    }
}

/// The work in each iteration of the driver's loop, before and after the node is driven.
impl Member {
    /// Passes on what the handles and the applier have left in the mailbox.
    pub(crate) fn prepare(&mut self) {
        self.check_data_loss();
        self.check_leader();
        let (progress, readers) =
            self.mailbox.take_progress(self.node.last_index(), self.node.leader().is_some());
        let has_new_metadata = progress.metadata.is_some();
        if let Some(metadata) = progress.metadata {
            self.set_metadata(metadata);
        }
        self.report_applied(progress.applied);
        if has_new_metadata && self.identity.credentials().is_only_voter && self.node.leader().is_none() {
            // Raft refuses to campaign while the replay has a configuration change left.
            self.campaign_if_first();
        }
        if let Some(request) = self.leadership.handover(self.now) {
            // The first attempt has reported any error.
            self.node.step(request).ok();
            self.check_leader();
        }
        self.answer_questions();
        if let Some(Digest { index, value: digest }) = progress.digest {
            self.record_digest(self.node.id(), Digest { index, value: digest });
            self.peers
                .ids()
                .iter()
                .for_each(|peer| _ = self.outbox.send(*peer, Body::Digest { index, digest }));
        }
        // A dropped reply tells the applier that no snapshot is needed now.
        if let Some((index, reply)) = progress.save
            && let Ok(writer) = self.node.snapshot_writer(index)
        {
            drop(reply.send(writer));
        }
        if let Some(index) = progress.saved {
            self.retention.snapshot_saved(index, self.context().settings.retained_entries());
            self.compact();
        }
        self.reads.request(&mut self.node, &self.mailbox, readers, self.now);
        let has_digest = self.digests.is_some();
        self.as_leader(|leader, group| leader.maintain(group, has_digest));
        if let Some(leader) = self.node.leader() {
            self.send_commands(leader);
        }
    }

    /// Appends or forwards queued commands until the limit on sent but unapplied bytes is reached
    /// or one is rejected.
    fn send_commands(&mut self, to: u64) {
        loop {
            let (session, commands) = self.mailbox.take_commands(self.now, self.leadership.is_own());
            if commands.is_empty() {
                return;
            }
            let pause = if self.leadership.is_own() { Pause::Local } else { Pause::Remote };
            for (number, entry) in commands {
                let sent = match self.leadership.own_mut() {
                    Some(leader) => leader.append(&mut self.node, entry, None),
                    None => self.outbox.send(to, Body::Command(entry)).then_some(()).ok_or(Rejection::Busy),
                };
                match sent {
                    Ok(()) => {}
                    Err(Rejection::Busy) => self.mailbox.reject(session, number, pause),
                    Err(Rejection::Final(why)) => self.mailbox.refuse(session, number, why),
                }
            }
        }
    }

    fn report_applied(&mut self, index: u64) {
        if index <= self.queue.applied() {
            return;
        }
        let reported = self.node.report_applied(index);
        self.check(reported);
        if let Some(leader) = self.leadership.own_mut() {
            leader.applied(index);
        }
        let had_snapshot = self.queue.has_snapshot();
        if self.queue.advance(index, self.now)
            && !self.mailbox.view().borrow().has_members(&self.node.conf_state())
        {
            self.update_membership();
        } else if had_snapshot {
            self.update_bar();
        }
        if self.leadership.handover(self.now).is_some() {
            self.mailbox.wakeup().wake_driver();
        }
    }

    fn compact(&mut self) {
        let Some(target) = self.retention.target().filter(|target| *target <= self.queue.applied()) else {
            return;
        };
        if self.restart_at.is_none() && !self.is_rereading {
            let compacted = self.node.compact(target).map(|index| self.retention.compacted(index));
            self.check(compacted);
        }
    }

    fn apply(&mut self, work: Apply) {
        if let Apply::Entries(entries) = &work {
            let (last_index, _) = work.last();
            self.retention.committed(last_index, entries.iter().map(|entry| entry.data.len() as u64).sum());
        }
        if let Some(leader) = self.leadership.own_mut() {
            let (last_index, _) = work.last();
            leader.committed(last_index, &self.network.context().metrics);
        }
        if let Some(applied) = self.queue.push(work, self.now) {
            self.report_applied(applied.index);
            if applied.needs_turn {
                self.mailbox.wakeup().wake_driver();
            }
        } else if self.queue.has_snapshot() {
            self.update_bar();
        }
    }

    /// Whether this member should leave the current election to a member that applies faster.
    fn defers_campaign(&self) -> bool {
        let settings = &self.context().settings;
        self.mailbox.lag() > settings.slow_backlog().max(Duration::from_secs(1))
            && self.leadership.since().elapsed() < settings.ticks(DEFER_CAMPAIGN_TICKS)
    }

    pub(crate) fn finish(&mut self, output: Option<Output>, clock: &mut DriverClock) {
        self.check_leader();
        if let Some(output) = output {
            self.act_on(output, clock);
        }
        self.review_quiescence(clock.hosts());
    }

    fn send_messages(&mut self, mut messages: Vec<Message>, clock: &mut DriverClock) {
        let has = |kind| messages.iter().any(|message| message.get_msg_type() == kind);
        if has(MessageType::MsgRequestVote) {
            self.context().metrics.elections.increment(1);
        }
        if has(MessageType::MsgRequestPreVote) && (self.defers_campaign() || !clock.admit_election()) {
            messages.retain(|message| message.get_msg_type() != MessageType::MsgRequestPreVote);
        }
        // Only the commit of a command can wait. Operators expect to see other changes everywhere.
        let may_delay = self.stop_at.is_none()
            && self
                .leadership
                .own()
                .is_some_and(|leader| leader.has_unapplied_commands() && !leader.has_requests());
        for message in messages {
            let to = message.to;
            let term = message.term;
            if !self.outbox.send_message(message, may_delay, || self.quiescence.kind_of_request(to, term)) {
                self.report_unreachable(to);
            }
        }
    }

    fn act_on(&mut self, out: Output, clock: &mut DriverClock) {
        self.send_messages(out.messages, clock);
        // Repair messages are not sent to a member that speaks protocol 1, so it never replies.
        out.repairs.into_iter().for_each(|message| _ = self.outbox.send(message.to(), Body::Repair(message)));
        // The node counts a dropped snapshot as failed.
        for snapshot in out.snapshots.into_iter().filter(|_| !self.is_outvoted(self.node.id())) {
            send_snapshot(
                &self.network,
                self.route.clone(),
                out.group,
                self.outbox.stamp_for(snapshot.to()),
                snapshot,
            );
        }
        let has_progress = !out.apply.is_empty() || !out.reads.is_empty();
        out.apply.into_iter().for_each(|work| self.apply(work));
        out.reads.into_iter().for_each(|(id, index)| self.reads.complete(&self.mailbox, id, Some(index)));
        out.failed_reads.into_iter().for_each(|(id, _)| self.reads.complete(&self.mailbox, id, None));
        if has_progress && self.leadership.own().is_some_and(|leader| leader.has_requests()) {
            self.mailbox.wakeup().wake_driver();
        }
        if let Some(at_least) = out.wanted_snapshot {
            let is_corrupt = self.node.storage().corrupt_snapshot().is_some();
            self.queue.request_snapshot(at_least, is_corrupt);
        }
        if out.removed {
            self.removal.set_unconfirmed(true);
            self.check_removal();
        }
    }
}

/// The member's side of [`quiescence`](crate::member::quiescence).
impl Member {
    pub(crate) fn is_quiescent(&self) -> bool {
        self.quiescence.is_quiescent()
    }

    fn is_idle(&self) -> bool {
        // Protocol 1 has no host heartbeats.
        self.metadata.all_speak(Protocol::V2)
            && self.queue.is_empty()
            && self.stop_at.is_none()
            && !(self.leadership.is_own() && self.is_outvoted(self.node.id()))
            && self.loss.is_over()
            && !self.identity.is_waiting()
            && !self.removal.is_unconfirmed()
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
