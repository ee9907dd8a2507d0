//! Decides which frames reach Raft.

use super::{Action, FrameKind, Identity, SenderLog, StepContext};
use crate::identity::credentials::{Judgement, MessageClass};
use crate::identity::record::Standing;
use crate::wire::stamp::{Addressee, FrameSender};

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
        // The log may yet show that this replica is registered, and no elector of a restored one.
        if kind == FrameKind::VoteRequest && sender.stamp.to == Addressee::Restored && self.is_replaying(step)
        {
            return;
        }
        match kind {
            FrameKind::Registration(message) => return self.receive_registration(sender, message, step),
            FrameKind::LeaderRequest => self.follow_leader(sender.stamp, step),
            _ => {}
        }
        match self.judge(sender, kind.class()) {
            Judgement::Accept => self.accept(sender, kind, step),
            Judgement::Misaddressed => self.answer_misaddressed(sender, kind, log, step),
            Judgement::Ignore => {}
        }
    }

    fn judge(&self, sender: FrameSender, class: MessageClass) -> Judgement {
        let FrameSender { member, stamp } = sender;
        // Its predecessor had the same id if it was deleted before its record was durable.
        let is_addressed = stamp.to == Addressee::Replica(self.credentials.id);
        if self.record.standing == Standing::New && class == MessageClass::Request && is_addressed {
            return Judgement::Misaddressed;
        }
        self.credentials.judge(member, stamp, class)
    }

    fn accept(&mut self, sender: FrameSender, kind: FrameKind, step: &mut StepContext<'_>) {
        match kind {
            FrameKind::Response => self.record_response(sender),
            FrameKind::LeaderRequest if self.record.is_removed => {
                self.set_removed(false, step);
                step.push(Action::Publish);
            }
            _ => {}
        }
        step.push(Action::Deliver);
    }
}
