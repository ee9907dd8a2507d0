//! Feeds a member's events to its [`Identity`], and carries out the resulting actions.

use seawall::raft::raft::eraftpb::{Message, MessageType};
use seawall::raft::{Membership, Node};

use super::Member;
use super::identity_timers::IdentityTimers;
use super::membership_questions::MembershipQuestions;
use crate::context::Context;
use crate::error::Error;
use crate::identity::{
    Action, Boot, ForcedMembers, FrameKind, Identity, IdentityEvent, RaftFacts, last_of_majority,
};
use crate::mailbox::route::EventKind;
use crate::reason::FailureReason;
use crate::util::fork::{fork_of, fork_term};
use crate::util::random::random_id;
use crate::wire::frame::Body;
use crate::wire::registration::Registration;
use crate::wire::stamp::FrameSender;

/// The parts that a real host has around an [`Identity`].
#[derive(Default)]
pub(super) struct IdentityHost {
    /// Empty between two events.
    pub(super) actions: Vec<Action>,
    pub(super) questions: MembershipQuestions,
    timers: IdentityTimers,
    /// The generation of the file that has the identity's record.
    record_generation: u64,
    /// The tick of the last event, if that was `LeaderHeard`.
    leader_heard_at: Option<u64>,
}

pub(super) fn start_identity(context: &Context, node: &Node, actions: &mut Vec<Action>) -> Identity {
    let forced = node.storage().recovered().forced_conf.map(|forced| ForcedMembers {
        index: forced.index,
        voters: forced.after.voters.len(),
        is_of_this_directory: context.fingerprint.is_none_or(|own| own.has_recovered(node.storage())),
        is_latest_fork: fork_of(forced.term) == fork_of(node.term()),
        last_of_majority: last_of_majority(node.storage(), &forced),
    });
    let boot = Boot {
        member: node.id(),
        group: node.group(),
        incarnation: context.incarnations.incarnation(),
        record: context.incarnations.record(node.group()).unwrap_or_default(),
        last_index: node.last_index(),
        is_only_voter: node.conf_state().voters == [node.id()],
        is_partition: context.invitations.covers(node.group()),
        forced,
        seed: random_id(),
    };
    Identity::start(boot, actions)
}

/// Events.
impl Member {
    pub(super) fn raft_facts(&self) -> RaftFacts {
        RaftFacts {
            last_index: self.node.last_index(),
            applied: self.queue.applied(),
            members_index: self.node.conf_state_index(),
            has_entries_to_apply: self.node.has_entries_to_apply(),
            // A node that has failed may still name itself.
            leader: self.node.leader().filter(|id| *id != self.node.id() || self.node.is_leader()),
            is_quiescent: self.is_quiescent(),
            is_leaving: self.node.is_leaving(),
            fork_term: fork_term(&self.node),
        }
    }

    /// Returns whether the event is a frame that is to be handled.
    pub(super) fn tell_identity(&mut self, event: IdentityEvent<'_>) -> bool {
        let facts = self.raft_facts();
        self.identity_host.leader_heard_at = None;
        self.identity.step(event, facts, &mut self.identity_host.actions);
        self.carry_out_actions()
    }

    /// Checks the stamp of a peer's frame. Returns whether its content is to be handled.
    ///
    /// Nearly all frames are between registered replicas, and need only a comparison of the stamp.
    pub(super) fn admit(&mut self, sender: FrameSender, event: &EventKind) -> bool {
        self.check_rollback();
        let kind = event.frame_kind();
        let frame = || IdentityEvent::Frame { sender, kind, log: event.sender_log() };
        if matches!(kind, FrameKind::LeaderRequest | FrameKind::Response)
            && self.identity.is_steady()
            && self.outbox.is_between_registered(sender)
        {
            debug_assert_eq!(self.actions_without_change(frame()), [Action::Deliver]);
            return true;
        }
        self.check_record_sync();
        self.tell_identity(frame())
    }

    /// Records that Raft has accepted a message of a leader. That only restarts timers, so once in
    /// each tick is enough.
    pub(super) fn hear_leader(&mut self) {
        if self.identity_host.leader_heard_at == Some(self.now) {
            let is_running = |action: &Action| match action {
                Action::Start(timer) => self.identity_host.timers.has_just_started(*timer),
                _ => false,
            };
            debug_assert!(self.actions_without_change(IdentityEvent::LeaderHeard).iter().all(is_running));
            return;
        }
        self.tell_identity(IdentityEvent::LeaderHeard);
        self.identity_host.leader_heard_at = Some(self.now);
    }

    /// The actions for an event that was left out. Asserts that it would not have changed the
    /// identity.
    fn actions_without_change(&self, event: IdentityEvent<'_>) -> Vec<Action> {
        let mut identity = self.identity.clone();
        let mut actions = Vec::new();
        identity.step(event, self.raft_facts(), &mut actions);
        debug_assert_eq!(identity, self.identity, "{event:?} was left out");
        actions
    }

    fn check_record_sync(&mut self) {
        if !self.identity.is_record_synced()
            && self.context().incarnations.has_synced(self.identity_host.record_generation)
        {
            self.tell_identity(IdentityEvent::RecordSynced);
        }
    }

    pub(super) fn expire_identity_timers(&mut self) {
        self.identity_host.timers.set_now(self.now);
        while let Some(timer) = self.identity_host.timers.take_expired() {
            self.tell_identity(IdentityEvent::Timeout(timer));
        }
    }

    pub(super) fn tick_identity(&mut self) {
        self.check_record_sync();
        self.tell_identity(IdentityEvent::Tick { is_listed: self.node.membership() != Membership::None });
    }

    pub(super) fn answer_questions(&mut self) {
        for asker in self.identity_host.questions.take_answerable(self.now) {
            self.tell_identity(IdentityEvent::MembersConfirmed { asker });
        }
    }
}

/// Actions.
impl Member {
    /// Returns whether the actions include `Deliver`.
    pub(super) fn carry_out_actions(&mut self) -> bool {
        if self.identity_host.actions.is_empty() {
            return false;
        }
        // The buffer is reused, because a follower restarts timers in each tick.
        let mut actions = std::mem::take(&mut self.identity_host.actions);
        let mut is_delivered = false;
        for action in actions.drain(..) {
            match action {
                Action::Deliver => is_delivered = true,
                action => self.carry_out(action),
            }
        }
        self.identity_host.actions = actions;
        is_delivered
    }

    #[cold]
    fn carry_out(&mut self, action: Action) {
        let group = self.node.group();
        match action {
            Action::Deliver => {}
            Action::Store(record) => {
                self.identity_host.record_generation = self.context().incarnations.set_record(group, record);
                self.context().sync_identity_soon();
            }
            Action::Publish => self.publish_identity(),
            Action::Start(timer) => self.identity_host.timers.start(timer),
            Action::Answer { to, message } => self.outbox.answer(to, message),
            // Fails only for a peer that is being removed, or a node that has failed.
            Action::ResetPeer(peer) => drop(self.node.reset_peer(peer)),
            Action::ForgetLeader => self.forget_leader(),
            Action::AskPeers => {
                let mut outsiders = self.network.peer_ids();
                outsiders.retain(|id| !self.peers.contains(*id));
                let outsider = self.identity_host.questions.next_outsider(&outsiders);
                for host in self.peers.ids().iter().copied().chain(outsider) {
                    self.outbox.send(host, Body::Registration(Registration::AskMembership));
                }
            }
            Action::ConfirmMembers { asker } => {
                self.identity_host.questions.push(asker, &self.mailbox, self.now)
            }
            Action::NoteUnregistered(member) => self.liveness.record_announcement(member, self.now),
            Action::Report(trouble) => self.mailbox.troubles().record(trouble.reason(), trouble),
            Action::EndAsRemoved => self.mailbox.end(&Error::Removed { group }),
            Action::Fail(failure) => self.mailbox.fail(FailureReason::OtherHistory, failure),
            Action::Propose(_) => {
                debug_assert!(false, "only the leader's controller asks for {action:?}");
            }
        }
    }

    fn publish_identity(&mut self) {
        let stamps = self.identity.stamps();
        self.update_inventory();
        self.route.set_stamp(stamps.unaddressed());
        self.outbox.set_stamps(stamps);
        self.update_bar();
    }

    /// Records whether the group could register a new replica of this member.
    fn update_inventory(&self) {
        let voters = self.node.conf_state().voters;
        let others = voters.iter().filter(|voter| **voter != self.node.id()).count();
        let has_majority = self.identity.has_met_registry() && 2 * others > voters.len();
        let has_nothing_to_lose = voters.is_empty();
        if self.context().inventory.record(self.node.group(), has_majority || has_nothing_to_lose) {
            self.context().sync_identity_soon();
        }
    }

    /// Raft takes a snapshot's members before the applier has loaded its registry, so the node must
    /// not count votes in between. The bar also makes an empty replica forget a silent leader.
    pub(super) fn update_bar(&mut self) {
        let barred = self.node.bar_from_leading(!self.identity.may_lead() || self.queue.has_snapshot());
        self.check(barred);
    }

    /// Saves a sole voter an election timeout.
    pub(super) fn campaign_if_alone(&mut self) {
        if self.identity.credentials().is_only_voter {
            // If the node cannot campaign now, it waits for its election timeout.
            self.node.campaign().ok();
        }
    }

    /// A follower does not elect a replica whose log is shorter than its own. So the only candidate
    /// sends no entry that it could lose in a power failure. Raft sends it again after a heartbeat.
    pub(super) fn leave_out_unsynced(&self, message: &mut Message) {
        if message.get_msg_type() == MessageType::MsgAppend && self.identity.is_only_candidate() {
            let durable = self.node.status().durable;
            // After a restart, its vote requests may show less than it has.
            let shown = self.identity.last_entry_for_votes(durable).map_or(durable, |last| last.index);
            let count = message.entries.iter().take_while(|entry| entry.index <= shown).count();
            message.entries.truncate(count);
        }
    }

    /// See [`Identity::last_entry_for_votes`].
    pub(super) fn leave_out_recovery(&self, message: &mut Message) {
        if matches!(message.get_msg_type(), MessageType::MsgRequestVote | MessageType::MsgRequestPreVote)
            && let Some(last) = self.identity.last_entry_for_votes(message.index)
        {
            message.log_term = last.term;
            message.index = last.index;
        }
    }
}
