//! A member's side of [`identity`](crate::identity): the stamps of frames, registration, and
//! removal.

use seawall::raft::Membership;
use seawall::raft::raft::eraftpb::{Message, MessageType};

use super::Member;
use crate::error::Error;
use crate::identity::{Electorate, Judgement, MessageClass};
use crate::mailbox::route::{EventKind, FrameSender};
use crate::util::mutant::mutant;
use crate::util::random::random_id;
use crate::wire::frame::Body;
use crate::wire::registration::Registration;
use crate::wire::registry::Registry;
use crate::wire::stamp::{Addressee, Stamp};

impl Member {
    /// Must follow every change of the metadata, the members, or the replica's record.
    pub(super) fn update_identity(&mut self) {
        let voters = self.node.conf_state().voters;
        self.identity.update(&self.metadata, &voters);
        self.update_inventory(&voters);
        self.route.set_stamp(self.identity.stamp());
        self.outbox.set_identity(self.identity.stamp(), self.identity.credentials());
        self.update_bar();
        let leads_alone = self.identity.credentials().is_only_voter && self.identity.may_lead();
        if leads_alone && self.identity.must_leave_old_terms() {
            self.leave_old_terms();
        }
    }

    /// Records whether the group could register a new replica of this member.
    fn update_inventory(&self, voters: &[u64]) {
        let others = voters.iter().filter(|voter| **voter != self.node.id()).count();
        let has_majority = self.identity.has_met_registry() && 2 * others > voters.len();
        let has_nothing_to_lose = voters.is_empty();
        if self.context().inventory.record(self.node.group(), has_majority || has_nothing_to_lose) {
            self.context().sync_identity_soon();
        }
    }

    /// Raft takes entries with equal indexes and terms for equal. The old timeline may have used
    /// the next terms, so a restored replica skips them before it is elected.
    fn leave_old_terms(&mut self) {
        let skipped = self.node.skip_to_unused_term((random_id() >> 33) as u32);
        self.check(skipped);
        // If the node cannot campaign now, it waits for its election timeout.
        self.node.campaign().ok();
    }

    /// Raft takes a snapshot's members before the applier has loaded its registry, so the node must
    /// not count votes in between. The bar also makes an empty replica forget a silent leader.
    pub(super) fn update_bar(&mut self) {
        let is_empty = self.mailbox.view().borrow().voters.is_empty();
        let is_barred = !self.identity.may_lead() || self.queue.has_snapshot() || is_empty;
        let barred = self.node.bar_from_leading(is_barred);
        self.check(barred);
    }

    /// Lets an only voter lead once it has listened for a leader of its group, and asked for one.
    pub(super) fn check_probation(&mut self) {
        if self.identity.end_probation(self.now) {
            self.update_identity();
            self.campaign_if_first();
        } else if self.identity.may_predate_removal()
            && self.may_be_removed()
            && self.removal.take_turn_to_ask_urgently(self.now)
        {
            self.ask_membership(self.network.peer_ids());
        }
    }

    fn ask_membership(&self, hosts: impl IntoIterator<Item = u64>) {
        for host in hosts {
            self.outbox.send(host, Body::Registration(Registration::AskMembership));
        }
    }

    /// Saves an election timeout: a sole voter campaigns at once, and so does one voter of a new
    /// group.
    pub(super) fn campaign_if_first(&mut self) {
        let voters = self.node.conf_state().voters;
        let is_first = voters.contains(&self.node.id()) && self.rank(&voters) == 0;
        if is_first && (self.node.last_index() == 0 || voters.len() == 1) {
            // If the node cannot campaign now, it waits for its election timeout like the others.
            self.node.campaign().ok();
        }
    }

    pub(super) fn reset_replaced_peers(&mut self, before: &Registry) {
        let registered =
            |peer| self.metadata.registry.as_ref().and_then(|registry| registry.replica_of(peer));
        for &peer in self.peers.ids().iter().filter(|peer| before.replica_of(**peer) != registered(**peer)) {
            // Fails only for a peer that is being removed, or a node that has failed.
            drop(self.node.reset_peer(peer));
        }
    }

    /// Checks the stamp of a peer's frame. Returns whether its content is to be handled.
    pub(super) fn admit(&mut self, sender: FrameSender, event: &EventKind) -> bool {
        self.check_data_loss();
        let class = event.class();
        if !self.outbox.record_sender(sender, class) {
            return false;
        }
        if self.may_be_for_predecessor(sender.stamp, event) {
            self.outbox.answer(sender, Registration::Replaced);
            return false;
        }
        if event.is_from_leader() && self.identity.follow_leader(sender.stamp, self.now) {
            self.update_identity();
        }
        if let EventKind::Registration(message) = event {
            self.receive_registration(sender, *message);
            return false;
        }
        let judgement = self.identity.judge(sender, class, &self.node);
        match (judgement, class) {
            // Not earlier, because a single restored replica would disturb its group with the term.
            (Judgement::Accept, _) if event.is_granted_pre_vote() && self.identity.must_leave_old_terms() => {
                self.leave_old_terms();
                return false;
            }
            (Judgement::Accept, MessageClass::Response) => {
                if let Some(leader) = self.leadership.own_mut() {
                    leader.record_response(sender.member, sender.stamp.sender);
                }
            }
            (Judgement::Accept, MessageClass::Request) if event.is_vote_request() => {
                return sender.stamp.to != Addressee::Founder || self.may_elect_founder(sender);
            }
            (Judgement::Accept, MessageClass::Request) if self.identity.is_removed() => {
                self.identity.set_removed(false);
                self.update_identity();
            }
            (Judgement::Misaddressed, _) => self.answer_misaddressed(sender, event),
            (Judgement::Ignore, _) if event.is_from_leader() => self.check_for_later_group(sender),
            _ => {}
        }
        judgement == Judgement::Accept
    }

    /// Whether a frame of a group without a registry may be older than this replica. A frame can
    /// outlive its group, so a leader must show that it has heard from this replica. So must a
    /// candidate that would tell an empty replica that it has lost its data.
    fn may_be_for_predecessor(&self, stamp: Stamp, event: &EventKind) -> bool {
        let implies_loss =
            event.is_vote_request() && stamp.cluster_id.is_some() && self.node.last_index() == 0;
        let needs_proof = event.is_from_leader() || implies_loss;
        match stamp.last_heard {
            Some(replica) => replica != self.identity.credentials().id,
            None => stamp.to == Addressee::Founder && stamp.sender.is_some() && needs_proof,
        }
    }

    /// Raises a joining member's request for a snapshot to the entry that has added it. An older
    /// snapshot may list its predecessor as a voter, and only a registry tells the two apart.
    pub(super) fn skip_earlier_memberships(&self, message: &mut Message) {
        if message.request_snapshot != 0
            && message.get_msg_type() == MessageType::MsgAppendResponse
            && self.metadata.registry.is_none()
            && let Some(added) = self.node.member_since(message.from)
        {
            message.request_snapshot = message.request_snapshot.max(added);
        }
    }

    fn answer_misaddressed(&mut self, sender: FrameSender, request: &EventKind) {
        let leads_alone = self.identity.credentials().is_only_voter && self.node.is_leader();
        // A removed member that still campaigns says nothing about the present.
        let may_be_member = self.peers.contains(sender.member) || self.peers.ids().is_empty();
        match (leads_alone, request.is_from_leader()) {
            // It may have committed entries of its own, so that leader must not register it.
            (true, true) => self.hear_rival(sender.member),
            (false, is_from_leader) if is_from_leader || may_be_member => self.announce(sender),
            _ => {}
        }
    }

    /// Every leader of a group with a registry has its cluster id.
    fn check_for_later_group(&self, leader: FrameSender) {
        if leader.stamp.cluster_id.is_none() && self.metadata.registry.is_some() {
            self.report_two_groups(self.node.id(), leader.member);
            self.outbox.answer(leader, Registration::EarlierGroup);
        }
    }

    fn report_two_groups(&self, of_earlier: u64, of_later: u64) {
        self.mailbox.troubles().record(format_args!(
            "member {of_later} has created this group anew, and member {of_earlier} still has the earlier one. If \
             that was to be deleted, call `Host::delete_group` and `Host::join` on member {of_earlier}"
        ));
    }

    /// Handles a heartbeat from the leader of another group that has the same id and lists this
    /// member. A sole voter fails then, because its directory may have been emptied or restored.
    pub(super) fn hear_rival(&mut self, leader: u64) {
        if self.identity.is_rivalled(self.now) && self.identity.credentials().is_only_voter {
            self.mailbox.fail(format_args!(
                "this member is the only voter of the group here, but member {leader} leads another group with \
                 this id, which also lists this member. If this member's directory was replaced or restored, keep a copy \
                 of it, then call `Host::delete_group` and `Host::join`"
            ));
        }
    }

    fn may_elect_founder(&self, candidate: FrameSender) -> bool {
        // A replica that waits to be added may have the id of a member that was removed.
        let is_founder = !self.mailbox.view().borrow().voters.is_empty();
        // A group gets its cluster id only when all members have stored an entry. A removal is an
        // entry too.
        let has_group_begun = candidate.stamp.cluster_id.is_some() || self.identity.is_removed();
        let lacks_entries = has_group_begun && self.node.last_index() == 0;
        mutant!(is_founder && !lacks_entries, AnyReplica => is_founder)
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
                self.liveness.record_announcement(sender.member, self.now);
                match self.leadership.own_mut() {
                    Some(leader) if credentials.shares_history(sender.stamp, announcement) => {
                        leader.record_announcement(sender.member, replica, self.now);
                    }
                    Some(_) => self.outbox.answer(sender, Registration::OtherTimeline),
                    None => {}
                }
            }
            (Registration::Announce(_) | Registration::AskMembership, _) => {
                // The asker may have been removed before the group had a cluster id.
                let is_same_group = sender.stamp.cluster_id.is_none_or(|id| Some(id) == self.metadata.cluster_id);
                let may_answer = match credentials.electorate() {
                    Electorate::Registered => true,
                    Electorate::Founders => is_same_group && message == Registration::AskMembership,
                    Electorate::Restored | Electorate::None => false,
                };
                if may_answer && !self.peers.contains(sender.member) {
                    self.questions.push(sender, &self.mailbox, self.now);
                }
            }
            (Registration::NotAMember, _) if is_addressed && self.may_be_removed() => {
                self.identity.set_removed(!self.removal.is_unconfirmed());
                self.mailbox.end(&Error::Removed { group: self.node.group() });
            }
            (Registration::OtherTimeline, _) if is_addressed => self.mailbox.fail(format_args!(
                "member {} leads the group from a restored backup, or has created it anew, and this replica may \
                 have entries that the group lacks. Keep a copy of its directory, then call `Host::delete_group` \
                 and `Host::join`",
                sender.member
            )),
            (Registration::EarlierGroup, _) => self.report_two_groups(sender.member, self.node.id()),
            (Registration::NotAMember | Registration::OtherTimeline | Registration::Replaced, _) => {}
        }
    }

    fn is_member(&self) -> bool {
        self.mailbox.view().borrow().members().any(|member| member == self.node.id())
    }

    /// Whether this replica has been a member, and has not reported the end of that.
    fn may_be_removed(&self) -> bool {
        self.removal.is_unconfirmed() || (self.is_member() && !self.identity.is_removed())
    }

    pub(super) fn check_removal(&mut self) {
        if self.removal.is_unconfirmed() {
            // Without a registry the peers may not understand the question, so silence counts.
            let is_dropped = !self.identity.has_met_registry() && self.removal.has_no_leader(self.now);
            let is_final = self.removal.is_current(self.queue.applied()) || is_dropped;
            if self.node.status().membership != Membership::None {
                self.removal.set_unconfirmed(false);
            } else if is_final {
                return self.mailbox.end(&Error::Removed { group: self.node.group() });
            }
        }
        if self.leadership.is_own() || self.is_quiescent() {
            self.removal.heard_leader(self.now);
        } else if self.removal.take_turn_to_ask(self.now) && self.may_be_removed() {
            self.ask_membership(self.peers.ids().iter().copied().chain(self.next_outsider()));
        }
    }

    /// One of the listed hosts that are no members here, because the group may have moved to them.
    fn next_outsider(&self) -> Option<u64> {
        let mut outsiders = self.network.peer_ids();
        outsiders.retain(|id| !self.peers.contains(*id));
        outsiders.get(self.removal.questions_asked().checked_rem(outsiders.len())?).copied()
    }

    pub(super) fn answer_questions(&mut self) {
        for asker in self.questions.take_answerable(self.now) {
            if !self.peers.contains(asker.member) {
                self.outbox.answer(asker, Registration::NotAMember);
            }
        }
    }
}
