//! A member's reaction to the frames of its peers, and to the calls of its host.

use seawall::raft::raft::eraftpb::{Message, MessageType};
use seawall::raft::{Forgotten, Membership};

use super::Member;
use super::addresses::learn_address;
use super::founder::waive_lease_for_coordinator;
use super::full_follower::early_trim;
use crate::identity::IdentityEvent;
use crate::leader::Rejection;
use crate::leader::forwarded_commands::ForwardedCommand;
use crate::leader::handover::Occasion;
use crate::mailbox::effects::Digest;
use crate::mailbox::route::{EventKind, Report};
use crate::mailbox::session::Pause;
use crate::wire::admin_request::Reply;
use crate::wire::dedup::CommandHeader;
use crate::wire::frame::Body;
use crate::wire::group_lookup::Whereabouts;
use crate::wire::heartbeat::Heartbeat;
use crate::wire::stamp::FrameSender;

impl Member {
    pub(crate) fn handle(&mut self, event: EventKind, sender: Option<FrameSender>) {
        if let Some(sender) = sender {
            self.outbox.record_answer(sender.member);
            if !self.run.takes_frames() || !self.admit(sender, &event) {
                return;
            }
            self.invariants().assert_may_deliver(sender, event.frame_kind());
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
                    learn_address(&self.network, sender.member, request);
                }
                responder(Reply::Retry(format!("member {} does not lead", self.node.id())));
            }
            EventKind::Admin { request, responder } => {
                self.as_leader(|leader, group| leader.request(group, request, responder));
            }
            EventKind::Load { from, load } => self.liveness.record_load(from, load, self.now),
            EventKind::Digest { from, index, digest } if self.peers.contains(from) => {
                self.receive_digest(from, Digest { index, value: digest });
            }
            EventKind::Digest { .. } | EventKind::Registration(_) => {}
            EventKind::Outvoted { from, index } => self.divergence.record_outvoted(from, index),
            EventKind::Trimmed { index } => self.retention.leader_trimmed(index),
            EventKind::ReceiveSnapshot { message, reply } => {
                // The connection that waits for this reply may be gone.
                drop(reply.send(self.node.receive_snapshot(*message)));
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
            diverged: self.divergence.diverged(),
        }
    }

    pub(super) fn step(&mut self, mut message: Message) {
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
            waive_lease_for_coordinator(&mut message, &self.identity, self.raft_facts());
        }
        if kind == MessageType::MsgAppendResponse {
            self.outbox.record_response(&message);
        }
        if kind == MessageType::MsgAppend {
            self.identity.note_append(message.commit);
        }
        if kind == MessageType::MsgAppend && !message.entries.is_empty() {
            if term >= self.leadership.term() {
                self.mailbox.confirm(&message.entries);
            }
            if self.queue.is_full() || early_trim(&self.retention, &self.queue).is_some() {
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

    fn receive_digest(&mut self, from: u64, theirs: Digest) {
        if let Some(digest) = self.divergence.receive(from, theirs, self.peers.ids(), self.now) {
            self.outbox.send(from, Body::Digest { index: theirs.index, digest });
        }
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
}
