//! The leader's changes to the registry: see [`identity`](crate::identity).

use std::collections::BTreeMap;

use seawall::raft::NodeResult;

use super::led_group::LedGroup;
use crate::health::liveness::ACTIVE_TICKS;
use crate::identity::Electorate;
use crate::util::random::random_id;
use crate::wire::registry::{RegistryChange, Timeline};
use crate::wire::stamp::ReplicaId;

#[derive(Default)]
pub(super) struct Registrar {
    /// The members that have responded, with their replica ids if they speak protocol 3.
    responders: BTreeMap<u64, Option<ReplicaId>>,
    /// By member, the unregistered replica that answers at its address.
    announced: BTreeMap<u64, Announced>,
    /// The index of the entry that [`Registrar::found`] waits for.
    fence: Option<u64>,
}

#[derive(Clone, Copy)]
struct Announced {
    replica: ReplicaId,
    tick: u64,
}

impl Registrar {
    pub(super) fn record_response(&mut self, member: u64, replica: Option<ReplicaId>) {
        self.responders.insert(member, replica);
        self.announced.remove(&member);
    }

    /// Counts only the responses from now on.
    pub(super) fn forget_responses(&mut self) {
        self.responders.clear();
    }

    pub(super) fn have_all_responded(&self, group: &LedGroup<'_>) -> bool {
        group.peers.iter().all(|peer| self.responders.contains_key(peer))
    }

    /// The first registry of a group. It waits until every member has stored an entry that was
    /// appended after the cluster id was committed, and with it that commit index. A member that
    /// then misses the registry still shows the cluster id, and no empty replica elects it.
    pub(super) fn found(&mut self, group: &mut LedGroup<'_>) -> NodeResult<Option<RegistryChange>> {
        let fence = match self.fence {
            Some(fence) => fence,
            None => *self.fence.insert(group.node.propose_untracked(Vec::new())?),
        };
        Ok(group.have_all_stored(fence).then(|| self.begin(group)).flatten())
    }

    pub(super) fn record_announcement(&mut self, member: u64, replica: ReplicaId, tick: u64) {
        self.announced.insert(member, Announced { replica, tick });
    }

    pub(super) fn has_announcements(&self) -> bool {
        !self.announced.is_empty()
    }

    /// The first registry of a group, or that of a restored one. It names only replicas that have
    /// stored an entry, because a replica without entries takes a new id when it restarts.
    pub(super) fn begin(&self, group: &LedGroup<'_>) -> Option<RegistryChange> {
        let status = group.node.status();
        let storing = status.peers.iter().filter(|peer| peer.matched > 0);
        let identified = storing.filter_map(|peer| Some((peer.id, (*self.responders.get(&peer.id)?)?)));
        let replicas: BTreeMap<_, _> = identified.chain([(group.node.id(), group.credentials.id)]).collect();
        let is_complete = match group.credentials.electorate() {
            Electorate::Founders => group.peers.iter().all(|peer| replicas.contains_key(peer)),
            _ => is_majority(group, |voter| replicas.contains_key(&voter)),
        };
        is_complete.then(|| RegistryChange::Begin { timeline: Timeline(random_id()), replicas })
    }

    /// The next step towards registering the announced replicas.
    pub(super) fn next_change(&mut self, group: &LedGroup<'_>) -> Option<RegistryChange> {
        self.announced.retain(|member, announced| {
            let is_recent = announced.tick + ACTIVE_TICKS >= group.now;
            is_recent
                && group.peers.contains(member)
                && group.credentials.registered(*member) != Some(announced.replica)
        });
        // An entry that cannot be committed now would later unregister a replica that has returned,
        // and whose vote is needed.
        let is_up = |voter: u64| {
            voter == group.node.id()
                || (!self.announced.contains_key(&voter) && group.liveness.is_active(voter, group.now))
        };
        let replicas = self.announced.iter().map(|(member, announced)| (*member, announced.replica));
        (self.has_announcements() && is_majority(group, is_up))
            .then(|| RegistryChange::Toggle(replicas.collect()))
    }
}

fn is_majority(group: &LedGroup<'_>, counts: impl Fn(u64) -> bool) -> bool {
    let voters = group.node.conf_state().voters;
    2 * voters.iter().filter(|voter| counts(**voter)).count() > voters.len()
}
