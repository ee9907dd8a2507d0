//! The leader's changes to the registry.

use std::collections::BTreeMap;

use super::{Action, Identity, PeerFacts, StepContext};
use crate::identity::credentials::Electorate;
use crate::wire::registry::{HistoryId, RegistryChange};
use crate::wire::stamp::{FrameSender, ReplicaId};

/// The announcements and responses that a leader has received in its term.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Registrar {
    /// By member, the replica that has responded. Only a leader that is not registered needs them.
    responders: BTreeMap<u64, ReplicaId>,
    /// By member, the unregistered replica that answers at its address.
    announced: BTreeMap<u64, ReplicaId>,
}

impl Registrar {
    pub(super) fn forget_responses(&mut self) {
        self.responders.clear();
    }

    pub(super) fn record_announcement(&mut self, member: u64, replica: ReplicaId) {
        self.announced.insert(member, replica);
    }

    pub(super) fn forget_announcement(&mut self, member: u64) {
        self.announced.remove(&member);
    }
}

/// Whether the leader and the voters among `peers` that count are a majority.
fn is_majority(peers: &[PeerFacts], counts: impl Fn(&PeerFacts) -> bool) -> bool {
    let voters = peers.iter().filter(|peer| peer.is_voter);
    2 * (1 + voters.clone().filter(|peer| counts(peer)).count()) > 1 + voters.count()
}

impl Identity {
    pub(crate) fn has_announcements(&self) -> bool {
        self.registrar.as_ref().is_some_and(|registrar| !registrar.announced.is_empty())
    }

    /// Whether the event `MayPropose` could lead to an action.
    pub(crate) fn may_change_registry(&self) -> bool {
        match self.credentials.electorate() {
            Electorate::Restored => true,
            Electorate::Registered => self.has_announcements() || self.credentials.is_forced,
            Electorate::Unknown | Electorate::None => false,
        }
    }

    /// Records a response that counts towards a quorum.
    pub(super) fn record_response(&mut self, sender: FrameSender) {
        let Some(registrar) = &mut self.registrar else { return };
        registrar.forget_announcement(sender.member);
        if self.credentials.electorate() != Electorate::Registered
            && let Some(replica) = sender.stamp.sender
        {
            registrar.responders.insert(sender.member, replica);
        }
    }

    pub(super) fn propose(&mut self, peers: &[PeerFacts], step: &mut StepContext<'_>) {
        if self.registrar.is_none() || !self.may_change_registry() {
            return;
        }
        let change = match self.credentials.electorate() {
            Electorate::Restored => self.begin_history(peers),
            // Any change ends the effect of a recovery, which a later backup must not have.
            _ if self.credentials.is_forced => Some(RegistryChange::Toggle(BTreeMap::new())),
            _ => self.register_announced(peers),
        };
        step.actions.extend(change.map(Action::Propose));
    }

    /// The new registry of a restored group. It names only replicas that have stored an entry,
    /// because a replica without entries takes a new id when it restarts.
    fn begin_history(&mut self, peers: &[PeerFacts]) -> Option<RegistryChange> {
        let responders = &self.registrar.as_ref()?.responders;
        let storing = peers.iter().filter(|peer| peer.matched > 0);
        let identified = storing.filter_map(|peer| Some((peer.member, *responders.get(&peer.member)?)));
        let own = (self.credentials.member, self.credentials.id);
        let replicas: BTreeMap<u64, ReplicaId> = identified.chain([own]).collect();
        if !is_majority(peers, |peer| replicas.contains_key(&peer.member)) {
            return None;
        }
        Some(RegistryChange::Begin { history: HistoryId(self.draw_random()), replicas })
    }

    /// The next step towards registering the announced replicas.
    fn register_announced(&mut self, peers: &[PeerFacts]) -> Option<RegistryChange> {
        let announced = &mut self.registrar.as_mut()?.announced;
        announced.retain(|member, replica| {
            peers.iter().any(|peer| peer.member == *member)
                && self.credentials.registered(*member) != Some(*replica)
        });
        // An entry that cannot be committed now would later unregister a replica that has returned,
        // and whose vote is needed.
        let is_up = |peer: &PeerFacts| {
            let is_registered = self.credentials.registered(peer.member).is_some();
            peer.is_active && is_registered && !announced.contains_key(&peer.member)
        };
        (!announced.is_empty() && is_majority(peers, is_up))
            .then(|| RegistryChange::Toggle(announced.clone()))
    }
}
