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

    /// Whether this replica's log ends with entries of the fork in which the sender leads.
    pub(super) fn has_followed(&self, sender: SenderLog, step: &StepContext<'_>) -> bool {
        let Some(own) = step.raft.fork_term else { return false };
        fork_of(own) > 0 && are_of_one_fork(own, sender.term)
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

#[cfg(test)]
mod tests {
    use super::super::{Boot, IdentityEvent, RaftFacts};
    use super::*;
    use crate::identity::record::ReplicaRecord;
    use crate::wire::cluster_id::ClusterId;
    use crate::wire::cursor::Cursor;
    use crate::wire::registration::Registration;
    use crate::wire::registry::{HistoryId, RegistryChange};
    use crate::wire::stamp::{Addressee, ReplicaId, Stamp};

    const FORK: u64 = (1 << 32) + 5_000_000;

    /// The backups end at entry 10. The recovery is entry 11, and its leader begins a history at
    /// 13. Returns whether that leader would register a restored replica that starts with 12
    /// entries.
    fn is_registered_with(last_term: u64) -> bool {
        let mut registry = None;
        let mut begin = |index, history| {
            let replicas = [(1, ReplicaId::from_hash(history))].into();
            Registry::apply(
                &mut registry,
                index,
                RegistryChange::Begin { history: HistoryId(history), replicas },
            );
            registry.clone()
        };
        let original = begin(2, 100);
        let restored = begin(13, 200);
        let boot = Boot {
            member: 2,
            group: 7,
            incarnation: 1,
            record: ReplicaRecord::restored(),
            last_index: 12,
            is_only_voter: false,
            is_partition: false,
            forced: None,
            seed: 1,
        };
        let raft = RaftFacts {
            last_index: 12,
            applied: 10,
            members_index: 2,
            has_entries_to_apply: false,
            leader: None,
            is_quiescent: false,
            is_leaving: false,
            fork_term: Some(last_term),
        };
        let mut actions = Vec::new();
        let mut identity = Identity::start(boot, &mut actions);
        let cluster_id = ClusterId::new(9);
        let stamp = Stamp { cluster_id, sender: Some(ReplicaId::from_hash(200)), to: Addressee::Nobody };
        let request = IdentityEvent::Frame {
            sender: FrameSender { member: 1, stamp },
            kind: FrameKind::LeaderRequest,
            log: Some(SenderLog { term: FORK + 2, last_term: 0, last_index: 0 }),
        };
        for event in [
            IdentityEvent::Metadata { cluster_id, registry: original.as_ref(), voters: &[1, 2, 3] },
            request,
            IdentityEvent::RecordSynced,
            IdentityEvent::Timeout(super::super::IdentityTimer::Announcement),
            request,
        ] {
            identity.step(event, raft, &mut actions);
        }
        let mut sent = Vec::new();
        for action in &actions {
            if let Action::Answer { message, .. } = action {
                message.encode(&mut sent);
            }
        }
        let Some(Registration::Announce(announcement)) = Registration::decode(&mut Cursor::new(&sent)) else {
            panic!("{actions:?}");
        };
        let mut leader = identity.credentials().clone();
        leader.registry = restored;
        leader.shares_history(identity.stamp(), announcement)
    }

    #[test]
    fn a_restored_replica_that_restarts_with_its_new_leaders_entry_is_registered() {
        assert!(is_registered_with(FORK + 1));
    }

    #[test]
    fn a_restored_replica_with_entries_of_another_history_is_not() {
        assert!(!is_registered_with(3));
        assert!(!is_registered_with(FORK + 1_000_000));
    }
}
