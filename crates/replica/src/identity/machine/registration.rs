//! A replica's way into the registry: it announces itself to whoever addresses another replica of
//! its member, and a leader registers it, or says that it never will.

use super::action::{IdentityFailure, IdentityTrouble};
use super::timer::PROOF_OF_LIFE_TICKS;
use super::{Action, FrameKind, Identity, IdentityTimer, SenderLog, StepContext};
use crate::identity::credentials::Electorate;
use crate::identity::record::{ReplicaRecord, Standing};
use crate::wire::cluster_id::ClusterId;
use crate::wire::registration::{Announcement, Registration};
use crate::wire::stamp::{Addressee, FrameSender, Stamp};

impl Identity {
    /// Takes a leader's request, which ends the wait of an empty replica if it is addressed to it.
    pub(super) fn follow_leader(&mut self, stamp: Stamp, step: &mut StepContext<'_>) {
        if self.record.standing == Standing::Waiting && stamp.to == Addressee::Replica(self.credentials.id) {
            self.set_standing(Standing::Joining, step);
            step.push(Action::Publish);
        }
    }

    /// Whether this frame is of another group than the one that has fallen silent while this
    /// replica was waiting for it.
    fn may_turn_to(&self, stamp: Stamp) -> bool {
        stamp.cluster_id != self.record.cluster_id && !self.timers.contains(IdentityTimer::GroupSilence)
    }

    /// Takes a request for another replica of this member.
    pub(super) fn answer_misaddressed(
        &mut self,
        sender: FrameSender,
        kind: FrameKind,
        log: Option<SenderLog>,
        step: &mut StepContext<'_>,
    ) {
        let is_from_leader = kind == FrameKind::LeaderRequest;
        if self.credentials.is_only_voter && self.leads(step) {
            // It may have committed entries of its own, so that leader must not register it.
            if is_from_leader {
                self.meet_other_leader(sender, step);
            }
            return;
        }
        // A removed member that still campaigns says nothing about the present.
        let may_be_member = self.is_peer(sender.member) || self.peers().next().is_none();
        if !(is_from_leader || may_be_member)
            || self.is_replaying(step)
            || self.timers.contains(IdentityTimer::Announcement)
        {
            return;
        }
        self.start_timer(IdentityTimer::Announcement, step);
        let was_displaced = self.is_displaced;
        let announcement = self.meet_registry(sender.stamp, kind, step);
        step.push(Action::Publish);
        if let Some(mut announcement) = announcement {
            // After a restart, the restored log includes entries from this leader's history. Raft
            // has matched all earlier ones, so the replica claims the lowest index, which precedes
            // any fork. An index of 0 would be sent as none.
            if log.is_some_and(|log| self.has_followed(log, step)) {
                announcement.restored_index = announcement.restored_index.and(Some(1));
            }
            step.push(Action::Answer { to: sender, message: Registration::Announce(announcement) });
        }
        if self.is_displaced && !was_displaced {
            step.push(Action::Report(IdentityTrouble::Displaced));
        }
    }

    /// Follows the evidence that the group has a registry without this replica. Returns the
    /// announcement to answer with, if the replica is ready for that.
    fn meet_registry(
        &mut self,
        stamp: Stamp,
        kind: FrameKind,
        step: &mut StepContext<'_>,
    ) -> Option<Announcement> {
        self.misaddressed_ticks = (self.misaddressed_ticks + 1).min(PROOF_OF_LIFE_TICKS);
        let may_be_late = self.misaddressed_ticks < PROOF_OF_LIFE_TICKS;
        if !step.is_log_empty() && self.stamp().cluster_id.is_none() {
            // Only the leader can tell whether these entries are of its group.
            let announcement = Announcement { history: None, restored_index: Some(step.raft.last_index) };
            return (!may_be_late).then_some(announcement);
        }
        let cluster_id = stamp.cluster_id;
        let is_known_group = self.record.cluster_id == cluster_id;
        let may_have_led = self.credentials.is_only_voter && !self.credentials.needs_recovery();
        match self.record.standing {
            Standing::New if is_known_group && may_be_late => return None,
            Standing::New => self.wait_for(cluster_id, step),
            Standing::Waiting if self.may_turn_to(stamp) => self.wait_for(cluster_id, step),
            Standing::Waiting if is_known_group => self.start_timer(IdentityTimer::GroupSilence, step),
            Standing::Waiting => return None,
            // A candidate does not show that its group works, and this replica may yet have to
            // elect a recovered one. It cannot lead by itself.
            Standing::Restored if kind != FrameKind::LeaderRequest => {}
            Standing::Restored if !may_have_led => {
                self.store(ReplicaRecord { standing: Standing::Rejoining, cluster_id, ..self.record }, step);
            }
            _ => {}
        }
        let is_registered = self.credentials.electorate() == Electorate::Registered;
        self.is_displaced |= matches!(stamp.to, Addressee::Replica(_)) && !is_registered;
        // The id must survive a restart before the replica stores entries under it.
        self.is_record_synced.then(|| self.credentials.announcement())
    }

    /// Makes an empty replica wait to be registered, under an id that has made no promises.
    fn wait_for(&mut self, cluster_id: Option<ClusterId>, step: &mut StepContext<'_>) {
        let nonce = self.draw_random();
        self.start_timer(IdentityTimer::GroupSilence, step);
        self.store(ReplicaRecord { nonce, standing: Standing::Waiting, cluster_id, ..self.record }, step);
    }

    pub(super) fn receive_registration(
        &mut self,
        sender: FrameSender,
        message: Registration,
        step: &mut StepContext<'_>,
    ) {
        let is_addressed = sender.stamp.to == Addressee::Replica(self.credentials.id);
        match (message, sender.stamp.sender) {
            (Registration::Announce(announcement), Some(replica)) if self.is_peer(sender.member) => {
                step.push(Action::NoteUnregistered(sender.member));
                let Some(registrar) = &mut self.registrar else { return };
                if self.credentials.shares_history(sender.stamp, announcement) {
                    registrar.record_announcement(sender.member, replica);
                    self.start_timer(IdentityTimer::Announced(sender.member), step);
                } else {
                    step.push(Action::Answer { to: sender, message: Registration::OtherHistory });
                }
            }
            (Registration::Announce(_) | Registration::AskMembership, _) => {
                self.receive_question(sender, step);
            }
            (Registration::NotAMember(evidence), _) if is_addressed => {
                self.receive_removal(sender.member, evidence, step)
            }
            (Registration::OtherHistory, _) if is_addressed => self.receive_refusal(sender, step),
            (Registration::NotAMember(_) | Registration::OtherHistory | Registration::Ignored(_), _) => {}
        }
    }

    /// Takes a leader's word that this replica is of a history that the group has left. A
    /// registered replica believes neither a host that is no member, nor a member while another one
    /// leads it: that host may have been restored by mistake.
    fn receive_refusal(&mut self, leader: FrameSender, step: &mut StepContext<'_>) {
        let is_registered = self.credentials.electorate() == Electorate::Registered;
        let is_believed = self.is_peer(leader.member) && !self.has_leader_besides(leader.member, step);
        if is_believed || !is_registered {
            return step.push(Action::Fail(IdentityFailure::OtherHistory { leader: leader.member }));
        }
        step.push(Action::Report(IdentityTrouble::OtherHistory { host: leader.member }));
        self.receive_question(leader, step);
    }
}
