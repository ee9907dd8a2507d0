//! Exchanges a member's [digests](super::digests) with its peers, and publishes the verdicts.

use seawall::raft::Node;

use super::digests::Digests;
use super::gauges::Gauges;
use super::outbox::Outbox;
use crate::context::telemetry::event;
use crate::mailbox::Mailbox;
use crate::mailbox::effects::Digest;
use crate::reason::TroubleReason;
use crate::wire::frame::Body;

pub(super) struct Divergence {
    own: u64,
    /// `None` if the state machine has no digest.
    digests: Option<Box<Digests>>,
}

impl Divergence {
    /// Takes over the verdict from before the start. An empty replica gets its state from a peer.
    pub(super) fn start(node: &Node, mailbox: &Mailbox, has_digest: bool) -> Divergence {
        let mut divergence = Divergence { own: node.id(), digests: has_digest.then(Box::default) };
        match mailbox.context().diverged.get(node.group()) {
            Some(index) if has_digest && node.last_index() > 0 => {
                divergence.record_outvoted(node.id(), index);
                mailbox.set_diverged_at(Some(index));
            }
            Some(_) => mailbox.context().set_diverged(node.group(), None),
            None => {}
        }
        divergence
    }

    pub(super) fn has_digest(&self) -> bool {
        self.digests.is_some()
    }

    /// Whether a member's digest differs from that of a majority.
    pub(super) fn is_outvoted(&self, member: u64) -> bool {
        self.outvoted_at(member).is_some()
    }

    pub(super) fn outvoted_at(&self, member: u64) -> Option<u64> {
        self.digests.as_ref()?.outvoted_at(member)
    }

    /// As [`Digests::diverged`].
    pub(super) fn diverged(&self) -> Vec<(u64, u64)> {
        self.digests.iter().flat_map(|digests| digests.diverged()).collect()
    }

    pub(super) fn record_outvoted(&mut self, member: u64, index: u64) {
        if let Some(digests) = &mut self.digests {
            digests.record_outvoted(member, index);
        }
    }

    /// Records this member's digest, and sends it to the peers.
    pub(super) fn announce(
        &mut self,
        Digest { index, value }: Digest,
        peers: &[u64],
        outbox: &Outbox,
        now: u64,
    ) {
        if let Some(digests) = &mut self.digests {
            digests.record(self.own, index, value, now);
        }
        for peer in peers {
            outbox.send(*peer, Body::Digest { index, digest: value });
        }
    }

    /// Records a peer's digest. Returns this member's for that peer, if a majority contradicts it.
    /// A peer that has reached the comparison late, or again after a restart, has missed the first
    /// copy.
    pub(super) fn receive(&mut self, peer: u64, theirs: Digest, peers: &[u64], now: u64) -> Option<u64> {
        let digests = self.digests.as_mut()?;
        digests.record(peer, theirs.index, theirs.value, now);
        let own = digests.in_majority(self.own, theirs.index, &[peers, &[self.own]].concat());
        own.filter(|digest| *digest != theirs.value)
    }

    /// Compares the digests that have arrived.
    pub(super) fn tick(
        &mut self,
        node: &Node,
        peers: &[u64],
        mailbox: &Mailbox,
        gauges: &mut Gauges,
        now: u64,
    ) {
        let Some(digests) = &mut self.digests else { return };
        let before: Vec<_> = digests.diverged().map(|(member, _)| member).collect();
        digests.evaluate(&[peers, &[self.own]].concat(), || node.conf_state().voters, now);
        for (member, index) in digests.diverged().filter(|(member, _)| !before.contains(member)) {
            event!(error, "state diverged", group = node.group(), peer = member, index = index);
            let problem =
                format!("the state of member {member} has diverged: its digest at index {index} differs");
            mailbox.troubles().record(TroubleReason::Diverged { member }, problem);
        }
        mailbox.set_diverged_at(digests.outvoted_at(self.own));
        gauges.set_diverged(digests.diverged().next().is_some());
    }

    /// Whether a snapshot would pass a diverged state on. That is also reported as a trouble.
    pub(super) fn withholds_snapshot(&self, receiver: u64, mailbox: &Mailbox) -> bool {
        let is_diverged = self.is_outvoted(self.own);
        if is_diverged {
            mailbox.troubles().record(TroubleReason::SnapshotWithheld { member: receiver }, format_args!(
                "the snapshot for member {receiver} is withheld, because this member's state has diverged. Another \
                 voter that is up to date must send it: start one, or promote a learner. If no other copy is left, \
                 accept its state: stop its host, and delete the file `replica/diverged`"
            ));
        }
        is_diverged
    }
}
