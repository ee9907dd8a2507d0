//! Keeps a recovered replica and the members that have continued without it from harming each
//! other.
//!
//! A forced recovery commits entries in a term above all others. Raft would elect that replica, and
//! every member that has committed other entries would then fail.

use super::action::IdentityTrouble;
use super::{Action, FrameKind, Identity, SenderLog, StepContext};
use crate::identity::credentials::Electorate;
use crate::util::fork::{EntryId, are_of_one_fork, fork_of};
use crate::wire::registry::Registry;
use crate::wire::stamp::FrameSender;

impl Identity {
    /// Whether a request must be dropped, because its sender is on the other side of a recovery. It
    /// gets no answer, whose term would depose the sender's leader.
    pub(super) fn is_across_recovery(
        &self,
        sender: FrameSender,
        kind: FrameKind,
        log: SenderLog,
        step: &mut StepContext<'_>,
    ) -> bool {
        if self.has_abandoned(log.term, step) {
            if kind == FrameKind::LeaderRequest {
                step.push(Action::Report(IdentityTrouble::RecoveredAlone { leader: sender.member }));
            }
            return true;
        }
        kind == FrameKind::VoteRequest && self.has_outgrown(log, step)
    }

    /// The last entry that this replica shows in its vote requests, if that is not `last_index`.
    ///
    /// An original that was recovered with a majority of its voters may lack what they have
    /// committed without it. It leaves the recovery's entries out, so that Raft's own comparison of
    /// the logs decides the election. So does a replica without a registry, because a migration
    /// must lose nothing.
    pub(crate) fn last_entry_for_votes(&self, last_index: u64) -> Option<EntryId> {
        let forced = self.forced?;
        let is_original =
            self.credentials.electorate() == Electorate::Registered || self.credentials.registry.is_none();
        if last_index != forced.index || !is_original {
            return None;
        }
        forced.last_of_majority
    }

    /// Whether this replica has a recovery that no leader has completed, and `term` is of a history
    /// without it. For a sole voter, `rivals` decides.
    fn has_abandoned(&self, term: u64, step: &StepContext<'_>) -> bool {
        let (Some(forced), Some(own)) = (self.forced, step.raft.fork_term) else { return false };
        let is_pending = forced.index > self.credentials.registry.as_ref().map_or(0, Registry::index);
        let is_apart = fork_of(term) <= fork_of(own) && !are_of_one_fork(term, own);
        is_pending && is_apart && !self.credentials.is_only_voter
    }

    /// Whether a recovered candidate's log ends at or before an entry that this original replica
    /// has applied. That covers a recovery which has removed a majority of the voters.
    fn has_outgrown(&self, candidate: SenderLog, step: &StepContext<'_>) -> bool {
        let Some(own) = step.raft.fork_term else { return false };
        self.credentials.electorate() == Electorate::Registered
            && fork_of(candidate.last_term) > fork_of(own)
            && candidate.last_index <= step.raft.applied
    }
}
