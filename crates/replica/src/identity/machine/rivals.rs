//! A sole voter that hears another leader of its group.
//!
//! It asks nobody for a vote, so no quorum keeps it from leading on a disk image from before its
//! group grew, or after a second founding. It stops for good once that leader has lasted.

use super::action::{IdentityFailure, IdentityTrouble};
use super::{Action, Boot, Identity, IdentityTimer, StepContext};
use crate::identity::record::{ReplicaRecord, Standing};
use crate::wire::stamp::{Addressee, FrameSender};

impl Identity {
    /// Takes another leader's request while this replica leads alone.
    pub(super) fn meet_other_leader(&mut self, leader: FrameSender, step: &mut StepContext<'_>) {
        // A leader that knows no replica of this member has no evidence against it.
        let knows_member = matches!(leader.stamp.to, Addressee::Replica(_));
        if knows_member || self.is_peer(leader.member) {
            self.hear_rival(leader.member, step);
        } else {
            self.receive_question(leader, step);
        }
    }

    /// Takes a heartbeat of the leader of another group that has the same id and lists this member.
    pub(super) fn hear_rival(&mut self, leader: u64, step: &mut StepContext<'_>) {
        if !self.timers.contains(IdentityTimer::RivalSilence) {
            self.start_timer(IdentityTimer::RivalLasting, step);
        }
        self.start_timer(IdentityTimer::RivalSilence, step);
        if self.timers.contains(IdentityTimer::RivalLasting) || !self.credentials.is_only_voter {
            return;
        }
        if self.is_recovered() {
            step.push(Action::Report(IdentityTrouble::OldMembers { leader }));
        } else {
            self.set_standing(Standing::Rivalled { leader }, step);
            self.fail_when_synced(IdentityFailure::Rivalled { leader }, step);
        }
    }

    /// Fails a replica that has met a rival before, unless an operator has since recovered it.
    pub(super) fn repeat_stored_failure(&mut self, boot: &Boot, actions: &mut Vec<Action>) {
        let Standing::Rivalled { leader } = self.record.standing else { return };
        if boot.forced.is_some_and(|forced| forced.is_of_this_directory && forced.index == boot.last_index) {
            self.record = ReplicaRecord { standing: Standing::Restored, ..self.record };
            self.credentials.standing = Standing::Restored;
            actions.push(Action::Store(self.record));
            self.is_record_synced = false;
        } else {
            let failure = match boot.is_only_voter {
                true => IdentityFailure::Rivalled { leader },
                false => IdentityFailure::LeftBehind { host: leader },
            };
            self.pending_failure = Some(failure);
            actions.push(Action::Fail(failure));
        }
    }
}
