//! Decides which frames reach Raft.

use super::action::IdentityTrouble;
use super::stamps::HeardReplica;
use super::{Action, FrameKind, Identity, SenderLog, StepContext};
use crate::identity::credentials::{Electorate, Judgement, MessageClass};
use crate::identity::record::Standing;
use crate::wire::registration::Registration;
use crate::wire::stamp::{Addressee, FrameSender, Stamp};

impl Identity {
    pub(super) fn receive(
        &mut self,
        sender: FrameSender,
        kind: FrameKind,
        log: Option<SenderLog>,
        step: &mut StepContext<'_>,
    ) {
        if let Some(log) = log
            && self.is_across_recovery(sender, kind, log, step)
        {
            return;
        }
        if kind.class() == MessageClass::Request && self.may_be_of_other_founding(sender.stamp, step) {
            return;
        }
        if kind == FrameKind::VoteRequest {
            self.hear_candidate(step);
        }
        if self.credentials.electorate() == Electorate::Founders {
            match self.last_heard.record(sender, kind.class()) {
                HeardReplica::TooEarly => return,
                HeardReplica::Other => self.publish(step),
                HeardReplica::Same => {}
            }
        }
        if self.may_be_for_predecessor(sender, kind, step) {
            return step.push(Action::Answer { to: sender, message: Registration::Replaced });
        }
        match kind {
            FrameKind::Registration(message) => return self.receive_registration(sender, message, step),
            FrameKind::LeaderRequest => self.follow_leader(sender.stamp, step),
            _ => {}
        }
        match self.judge(sender, kind.class(), step) {
            Judgement::Accept => self.accept(sender, kind, step),
            Judgement::Misaddressed => self.answer_misaddressed(sender, kind, step),
            Judgement::Ignore if kind == FrameKind::LeaderRequest => self.check_for_later_group(sender, step),
            Judgement::Ignore => {}
        }
    }

    /// Whether a frame of a group without a registry may be older than this replica. A frame can
    /// outlive its group, so a leader must show that it has heard from this replica. So must a
    /// candidate that is no member here, or that would tell an empty replica that it has lost its
    /// data.
    fn may_be_for_predecessor(&self, sender: FrameSender, kind: FrameKind, step: &StepContext<'_>) -> bool {
        let FrameSender { member, stamp } = sender;
        let implies_loss = stamp.cluster_id.is_some() && step.is_log_empty();
        let needs_proof = match kind {
            FrameKind::LeaderRequest => true,
            FrameKind::VoteRequest => implies_loss || !self.is_peer(member),
            _ => false,
        };
        match stamp.last_heard {
            Some(replica) => replica != self.credentials.id,
            None => stamp.to == Addressee::Founder && stamp.sender.is_some() && needs_proof,
        }
    }

    fn judge(&self, sender: FrameSender, class: MessageClass, step: &StepContext<'_>) -> Judgement {
        let FrameSender { member, stamp } = sender;
        if self.record.standing == Standing::New {
            // The sender lags behind the first registry of a group that was deleted here.
            let is_of_predecessor = stamp.cluster_id.is_some_and(|id| Some(id) == self.record.cluster_id);
            if stamp.to == Addressee::Founder && is_of_predecessor {
                return Judgement::Ignore;
            }
            // Its predecessor had the same id if it was deleted before its record was durable.
            let is_addressed = stamp.to == Addressee::Replica(self.credentials.id);
            if class == MessageClass::Request && is_addressed && step.is_log_empty() {
                return Judgement::Misaddressed;
            }
        }
        self.credentials.judge(member, stamp, class)
    }

    fn accept(&mut self, sender: FrameSender, kind: FrameKind, step: &mut StepContext<'_>) {
        match kind {
            // Not earlier, because a single restored replica would disturb its group with the term.
            FrameKind::GrantedPreVote if self.leave_old_terms(step) => return,
            FrameKind::GrantedPreVote | FrameKind::Response => self.record_response(sender),
            FrameKind::VoteRequest if !self.may_elect(sender.stamp, step) => return,
            FrameKind::LeaderRequest if self.record.is_removed => {
                self.set_removed(false, step);
                self.publish(step);
            }
            _ => {}
        }
        step.push(Action::Deliver);
    }

    fn may_elect(&self, candidate: Stamp, step: &StepContext<'_>) -> bool {
        if candidate.to != Addressee::Founder {
            return true;
        }
        // A replica that waits to be added may have the id of a member that was removed.
        let is_founder = !self.members.is_empty();
        // A group gets its cluster id only when all members have stored an entry. A removal is an
        // entry too.
        let has_group_begun = candidate.cluster_id.is_some() || self.record.is_removed;
        let lacks_entries = has_group_begun && step.is_log_empty();
        is_founder && !lacks_entries
    }

    /// Every leader of a group with a registry has its cluster id.
    fn check_for_later_group(&self, leader: FrameSender, step: &mut StepContext<'_>) {
        if leader.stamp.cluster_id.is_none() && self.credentials.registry.is_some() {
            let of_earlier = self.credentials.member;
            step.push(Action::Report(IdentityTrouble::TwoGroups { of_earlier, of_later: leader.member }));
            step.push(Action::Answer { to: leader, message: Registration::EarlierGroup });
        }
    }
}
