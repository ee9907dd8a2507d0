//! Finds *strays*: stored replicas whose member has left the group, and that cannot learn this by
//! themselves. A running member notices its own removal, but a replica may have failed, or have
//! restarted after it had stored that removal.
//!
//! A stored removal proves nothing: the member may have been added again since, and a replica
//! outside `Partitions` believes any answer. A replica is a stray only if its group says so after a
//! read barrier, and it has received nothing since the question. It is deleted only if the answer
//! proves that the group has its entries.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use seawall::raft::GroupStorage;
use seawall::raft::raft::Storage as _;
use tokio::time::timeout;

use crate::api::running_host::RunningHost;
use crate::error::Error;
use crate::identity::{Containment, DisownedReplica, ReplicaRecord};
use crate::reason::FailureReason;
use crate::wire::registration::HistoryPoint;

/// Ticks between two rounds of questions.
pub(super) const STRAY_ROUND_TICKS: u64 = 10;

/// An answer that takes longer than this many ticks is outdated.
const ANSWER_TICKS: u64 = 30;

const QUESTIONS_PER_ROUND: usize = 256;

/// The groups whose replicas may be strays.
#[derive(Default)]
pub(super) struct Suspects(Mutex<BTreeSet<u64>>);

impl Suspects {
    pub(super) fn add(&self, group: u64) {
        self.0.lock().insert(group);
    }

    /// Forgets the groups that are no longer suspect, and returns those to ask about in this round.
    pub(super) fn due(&self, host: &RunningHost, round: usize) -> Vec<Suspect> {
        let mut suspects = Vec::new();
        self.0.lock().retain(|group| Suspect::of(host, *group).map(|it| suspects.push(it)).is_some());
        let batches = suspects.len().div_ceil(QUESTIONS_PER_ROUND).max(1);
        suspects.into_iter().skip(round % batches).step_by(batches).collect()
    }
}

/// The state of a replica at the time of a question.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Suspect {
    group: u64,
    last_index: u64,
    record: Option<ReplicaRecord>,
    has_failed: bool,
}

impl Suspect {
    fn of(host: &RunningHost, group: u64) -> Option<Suspect> {
        let context = host.context();
        let storage = host.log(group).ok()?.group(group)?;
        let record = context.incarnations.record(group);
        // A sole voter may have acknowledged commands of its own, in terms that do not show it.
        if storage.conf_state().voters == [context.id] {
            return None;
        }
        let is_disowned = record.is_some_and(|record| record.is_removed);
        let has_failed = match host.running(group).and_then(|handle| handle.view()) {
            Ok(view) if !is_disowned && view.members().any(|member| member == context.id) => return None,
            Ok(_) => false,
            Err(Error::Stopped { .. } | Error::Removed { .. }) => return None,
            Err(_) => true,
        };
        // This failure asks the operator to keep a copy.
        if host.failure(group) == Some(FailureReason::OtherHistory) {
            return None;
        }
        // After a forced recovery, the former members no longer speak for this replica.
        if storage.recovered().forced_conf.is_some() {
            return None;
        }
        let last_index = storage.last_index().ok()?;
        Some(Suspect { group, last_index, record, has_failed })
    }

    pub(super) fn group(self) -> u64 {
        self.group
    }

    pub(super) fn has_failed(self) -> bool {
        self.has_failed
    }

    pub(super) fn is_unchanged(self, host: &RunningHost) -> bool {
        Suspect::of(host, self.group) == Some(self)
    }

    /// Asks the stored members, and in each round another of the remaining hosts, because the group
    /// may have moved to them. The result is whether the replica may be deleted.
    pub(super) fn ask(self, host: &RunningHost, round: usize) -> impl Future<Output = bool> + use<> {
        let network = host.network();
        let storage = host.log(self.group).ok().and_then(|log| log.group(self.group));
        let of_last_run = network.route(self.group).and_then(|route| route.stamp().cluster_id);
        let cluster_id = of_last_run.or(self.record.and_then(|record| record.cluster_id));
        let stored = storage.as_ref().map(GroupStorage::recovered);
        // A rebuilt log is empty, but its state machine may have data.
        let is_rebuilt = host.context().inventory.is_rebuilt(self.group);
        let replica = stored.as_ref().map(|stored| DisownedReplica {
            is_empty: stored.last_index == 0 && !is_rebuilt,
            fork_term: Some(stored.last_term),
            point: HistoryPoint { committed: stored.commit, members: stored.conf_state_index },
            has_cluster_id: cluster_id.is_some(),
        });
        let conf = stored.map(|stored| stored.conf_state).unwrap_or_default();
        let is_member = |id: &u64| conf.voters.contains(id) || conf.learners.contains(id);
        let (mut asked, others): (Vec<_>, Vec<_>) = network.peer_ids().into_iter().partition(is_member);
        asked.extend(round.checked_rem(others.len()).and_then(|turn| others.get(turn)));
        let answer = network.ask_membership(&asked, self.group, cluster_id);
        let answer = timeout(host.context().settings.ticks(ANSWER_TICKS), answer);
        async move {
            let (Some(replica), Ok(Ok(evidence))) = (replica, answer.await) else { return false };
            replica.containment(evidence) == Containment::Proven
        }
    }
}
