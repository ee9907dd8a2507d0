//! How a replica learns that its member was removed.
//!
//! Its own log is not enough. The entry may never arrive, because a leader stops sending to a
//! removed member. And an entry that does arrive may be history, if the member was added again
//! later. So a replica that is in doubt asks its peers, which answer after a read barrier.

use super::action::{IdentityFailure, IdentityTrouble};
use super::{Action, Boot, Identity, IdentityTimer, StepContext};
use crate::identity::containment::{Containment, DisownedReplica};
use crate::identity::credentials::Electorate;
use crate::identity::record::Standing;
use crate::wire::registration::{ForkEvidence, Registration};
use crate::wire::stamp::FrameSender;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Removal {
    /// The replica has applied its removal, but a leader had committed more.
    is_unconfirmed: bool,
    /// The highest commit index in a leader's append since the replica started.
    leader_commit: Option<u64>,
    /// The replica has neither heard a leader nor asked since it started. Its first question comes
    /// before its first election, which members that a recovery has removed could win together.
    is_first_question_due: bool,
    /// `Partitions` deletes the replica if it ends as removed.
    is_partition: bool,
}

impl Removal {
    pub(super) fn at(boot: &Boot) -> Removal {
        Removal { is_first_question_due: true, is_partition: boot.is_partition, ..Removal::default() }
    }

    pub(super) fn note_commit(&mut self, commit: u64) {
        self.leader_commit = self.leader_commit.max(Some(commit));
    }

    pub(super) fn note_applied(&mut self) {
        self.is_unconfirmed = true;
    }

    pub(super) fn is_unconfirmed(&self) -> bool {
        self.is_unconfirmed
    }
}

/// The asking side.
impl Identity {
    pub(super) fn hear_leader(&mut self, step: &mut StepContext<'_>) {
        self.removal.is_first_question_due = false;
        self.start_timer(IdentityTimer::LeaderSilence, step);
        self.postpone_questions(step);
    }

    fn postpone_questions(&mut self, step: &mut StepContext<'_>) {
        self.start_timer(IdentityTimer::Question, step);
        self.start_timer(IdentityTimer::UrgentQuestion, step);
    }

    /// Whether the group has a working leader other than `member`, which may be this replica.
    pub(super) fn has_leader_besides(&self, member: u64, step: &StepContext<'_>) -> bool {
        // A learner remembers a dead leader, and a quiescent replica does not hear a live one.
        let is_alive =
            self.leads(step) || step.raft.is_quiescent || self.timers.contains(IdentityTimer::LeaderSilence);
        is_alive && step.raft.leader.is_some_and(|leader| leader != member)
    }

    /// Whether this replica has been a member, and has not reported the end of that.
    fn may_be_removed(&self) -> bool {
        self.removal.is_unconfirmed
            || (self.members.contains(&self.credentials.member) && !self.record.is_removed)
    }

    pub(super) fn check_removal(&mut self, is_listed: bool, step: &mut StepContext<'_>) {
        self.removal.is_unconfirmed &= !is_listed;
        if self.removal.is_unconfirmed {
            let is_current = self.removal.leader_commit.is_some_and(|commit| step.raft.applied >= commit);
            if is_current && !step.raft.is_leaving {
                return step.push(Action::EndAsRemoved);
            }
        }
        let is_urgent = self.removal.is_unconfirmed || self.removal.is_first_question_due;
        let wait = if is_urgent { IdentityTimer::UrgentQuestion } else { IdentityTimer::Question };
        if self.registrar.is_some() || step.raft.is_quiescent {
            self.hear_leader(step);
        } else if !self.timers.contains(wait) {
            self.postpone_questions(step);
            if self.may_be_removed() {
                self.removal.is_first_question_due = false;
                step.push(Action::AskPeers);
            }
        }
    }

    /// Takes the word of `host` that this member is not in the group. A host that was restored by
    /// mistake says that of every real member, so a replica whose group works does not believe it.
    pub(super) fn receive_removal(&mut self, host: u64, evidence: ForkEvidence, step: &mut StepContext<'_>) {
        if !self.may_be_removed() {
            return;
        }
        let replica = DisownedReplica {
            is_empty: step.is_log_empty(),
            fork_term: step.raft.fork_term,
            point: step.raft.history_point(),
            has_cluster_id: self.stamp().cluster_id.is_some(),
        };
        let containment = replica.containment(evidence);
        let needs_proof = self.removal.is_partition && containment != Containment::Proven;
        if self.leads(step) || (!self.is_peer(host) && self.has_leader_besides(host, step)) {
            return;
        }
        if containment == Containment::Outdated {
            // With a leader, the answer is merely late.
            if !self.has_leader_besides(host, step) {
                step.push(Action::Report(IdentityTrouble::EarlierState { host }));
            }
            return;
        }
        if containment == Containment::Refuted {
            return self.stop_as_left_behind(host, step);
        }
        // A removal in the replica's own log is proof too. Without either, it asks again.
        if needs_proof && !self.removal.is_unconfirmed {
            return;
        }
        self.set_removed(!self.removal.is_unconfirmed, step);
        step.push(Action::EndAsRemoved);
    }

    /// Fails a replica that may have the only copy of commands which a recovery has discarded.
    fn stop_as_left_behind(&mut self, host: u64, step: &mut StepContext<'_>) {
        self.set_standing(Standing::Rivalled { leader: host }, step);
        self.fail_when_synced(IdentityFailure::LeftBehind { host }, step);
    }
}

/// The answering side.
impl Identity {
    /// Takes a question, or an announcement of a host that is no member, which asks the same.
    pub(super) fn receive_question(&self, asker: FrameSender, step: &mut StepContext<'_>) {
        if !self.is_peer(asker.member) && self.credentials.electorate() == Electorate::Registered {
            step.push(Action::ConfirmMembers { asker });
        }
    }

    pub(super) fn answer_question(&self, asker: FrameSender, step: &mut StepContext<'_>) {
        if !self.is_peer(asker.member) {
            let evidence = match step.raft.fork_term {
                Some(term) => ForkEvidence::Term { term, point: step.raft.history_point() },
                None => ForkEvidence::None,
            };
            step.push(Action::Answer { to: asker, message: Registration::NotAMember(evidence) });
        }
    }
}
