//! A sole voter on a new or restored directory.
//!
//! It asks nobody for a vote, so no quorum keeps it from leading although its group has grown
//! since, and has perhaps removed it. Such a replica is a *stray*. It waits a little if a peer
//! remembers another directory of its member, keeps looking for its group afterwards, and stops
//! once it has evidence of that group.
//!
//! With `HostOptions::require_init` there are no strays, because such a replica never leads.

use super::action::{IdentityFailure, IdentityTrouble};
use super::{Action, Boot, Identity, IdentityTimer, StepContext};
use crate::identity::credentials::Electorate;
use crate::identity::record::{ReplicaRecord, Standing};
use crate::wire::registration::Registration;
use crate::wire::stamp::{Addressee, FrameSender};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum OnlyVoter {
    /// The group has other voters, or the replica has started with its own history.
    No,
    /// No peer has remembered another directory of this member, as at a real first start.
    Unchallenged,
    /// A peer has, and the replica does not lead yet.
    OnProbation,
    /// A peer has, and the replica leads.
    Doubted,
}

/// The leader of another group that has the same id and lists this member.
#[derive(Clone, Copy)]
pub(super) struct Rival {
    pub(super) leader: u64,
    /// Otherwise the leader may be of another cluster, and merely have a wrong address.
    pub(super) is_of_cluster: bool,
}

impl OnlyVoter {
    pub(super) fn at(boot: &Boot) -> OnlyVoter {
        let may_be_outdated = boot.last_index == 0 || boot.record.standing == Standing::Restored;
        match (boot.is_only_voter && may_be_outdated && !boot.requires_init, boot.is_known_as_another) {
            (false, _) => OnlyVoter::No,
            (true, false) => OnlyVoter::Unchallenged,
            (true, true) => OnlyVoter::OnProbation,
        }
    }
}

impl Identity {
    /// Takes a vote request, which shows that the group has had another voter.
    pub(super) fn hear_candidate(&mut self, step: &mut StepContext<'_>) {
        if self.only_voter == OnlyVoter::OnProbation && !self.timers.contains(IdentityTimer::Election) {
            self.start_timer(IdentityTimer::Election, step);
        }
    }

    pub(super) fn end_probation(&mut self, step: &mut StepContext<'_>) {
        if self.only_voter == OnlyVoter::OnProbation && !self.timers.contains(IdentityTimer::Election) {
            self.only_voter = OnlyVoter::Doubted;
            self.publish(step);
            step.push(Action::CampaignIfFirst);
        }
    }

    fn is_doubted(&self) -> bool {
        matches!(self.only_voter, OnlyVoter::OnProbation | OnlyVoter::Doubted)
            && !self.credentials.is_forced
            && !self.is_recovered()
    }

    /// Whether this replica is the only voter of a history that it has begun by itself.
    pub(super) fn may_be_stray(&self) -> bool {
        let registry = self.credentials.registry.as_ref();
        let is_fork = registry.is_some_and(|registry| registry.history() != registry.parent());
        let is_restored = self.credentials.electorate() == Electorate::Restored;
        let is_by_itself = !self.credentials.requires_init && !self.is_recovered();
        self.credentials.is_only_voter && is_by_itself && (self.is_doubted() || is_fork || is_restored)
    }

    /// Looks for a group that has removed this member. No leader of that group would call it.
    pub(super) fn question_own_group(&mut self, is_known_as_another: bool, step: &mut StepContext<'_>) {
        if is_known_as_another && self.only_voter == OnlyVoter::Unchallenged {
            self.only_voter = OnlyVoter::Doubted;
        }
        if !self.is_doubted() || !self.may_be_removed() {
            return;
        }
        let is_backup = self.credentials.recovered_index > 0;
        if self.only_voter == OnlyVoter::OnProbation && is_backup {
            if self.cluster_id.is_some() && !self.timers.contains(IdentityTimer::UrgentQuestion) {
                self.postpone_questions(step);
                step.push(Action::AskAllHosts);
            }
        } else if self.credentials.electorate() != Electorate::None
            && !self.timers.contains(IdentityTimer::Inquiry)
        {
            self.start_timer(IdentityTimer::Inquiry, step);
            // A replica that started empty has drawn a cluster id that nobody else knows.
            step.push(Action::Inquire { cluster_id: self.cluster_id.filter(|_| is_backup) });
        }
    }

    pub(super) fn accept_inquiry_answer(&mut self, step: &mut StepContext<'_>) {
        // The replica may have been added again since it asked.
        if self.is_doubted() && self.credentials.electorate() != Electorate::None {
            self.stop_as_stray(step);
        }
    }

    /// Whether a stray may have acknowledged commands.
    pub(super) fn may_have_led(&self) -> bool {
        self.only_voter != OnlyVoter::OnProbation && self.may_lead()
    }

    /// Ends a sole voter whose real group has removed it. The record keeps it from leading after a
    /// restart.
    pub(super) fn stop_as_stray(&mut self, step: &mut StepContext<'_>) {
        let may_have_led = self.may_have_led();
        self.set_removed(true, step);
        if may_have_led {
            return self.fail_when_synced(IdentityFailure::LedAfterRemoval, step);
        }
        self.publish(step);
        step.push(Action::EndAsRemoved);
    }

    /// Takes another leader's request while this replica leads alone.
    pub(super) fn meet_other_leader(&mut self, leader: FrameSender, step: &mut StepContext<'_>) {
        // A leader that knows no replica of this member has no evidence against it.
        let knows_member = matches!(leader.stamp.to, Addressee::Replica(_));
        if knows_member || self.is_peer(leader.member) || self.may_be_stray() {
            self.hear_rival(Rival { leader: leader.member, is_of_cluster: true }, step);
        } else {
            self.receive_question(leader, Registration::AskMembership, step);
        }
    }

    /// Takes a heartbeat of a rival. A sole voter fails if that leader lasts, because its directory
    /// may have been emptied or restored.
    pub(super) fn hear_rival(&mut self, rival: Rival, step: &mut StepContext<'_>) {
        let Rival { leader, is_of_cluster } = rival;
        if !self.timers.contains(IdentityTimer::RivalSilence) {
            self.start_timer(IdentityTimer::RivalLasting, step);
        }
        self.start_timer(IdentityTimer::RivalSilence, step);
        if self.timers.contains(IdentityTimer::RivalLasting) || !self.credentials.is_only_voter {
            return;
        }
        if self.is_recovered() {
            step.push(Action::Report(IdentityTrouble::OldMembers { leader }));
        } else if is_of_cluster {
            self.set_standing(Standing::Rivalled { leader }, step);
            self.fail_when_synced(IdentityFailure::Rivalled { leader }, step);
        } else {
            step.push(Action::Fail(IdentityFailure::Rivalled { leader }));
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
