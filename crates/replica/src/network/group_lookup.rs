//! Asks the other hosts where a group is, and answers their questions.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::network::Network;
use crate::mailbox::route::EventKind;
use crate::util::random::random_id;
use crate::wire::frame::{Body, Frame};
use crate::wire::group_lookup::{GroupLookup, Whereabouts};
use crate::wire::stamp::Stamp;

/// A lookup that the leader does not answer waits this many ticks for the other hosts.
const LOOKUP_TICKS: u64 = 10;

struct HostAnswer {
    host: u64,
    whereabouts: Whereabouts,
}

/// The lookups that wait for answers, by their random number.
#[derive(Default)]
pub(super) struct Lookups(Mutex<HashMap<u64, mpsc::Sender<HostAnswer>>>);

/// Forgets a lookup, even if its caller is cancelled.
struct PendingLookup<'a> {
    lookups: &'a Lookups,
    number: u64,
}

impl Drop for PendingLookup<'_> {
    fn drop(&mut self) {
        self.lookups.0.lock().remove(&self.number);
    }
}

impl Lookups {
    pub(super) fn record_answer(&self, number: u64, host: u64, whereabouts: Whereabouts) {
        if let Some(answers) = self.0.lock().get(&number) {
            // The channel has room for one answer of each host.
            answers.try_send(HostAnswer { host, whereabouts }).ok();
        }
    }
}

fn send(network: &Network, to: u64, group: u64, lookup: GroupLookup) -> bool {
    network.send(to, Frame { group, stamp: Stamp::default(), body: Body::GroupLookup(lookup) })
}

/// Asks all hosts, and passes each answer to `is_enough` until that returns true, or the time is up.
async fn ask_all(network: &Network, group: u64, mut is_enough: impl FnMut(HostAnswer) -> bool) {
    let mut hosts = network.peer_ids();
    let (sender, mut answers) = mpsc::channel(hosts.len().max(1));
    let pending = PendingLookup { lookups: network.lookups(), number: random_id() };
    pending.lookups.0.lock().insert(pending.number, sender);
    hosts.retain(|host| send(network, *host, group, GroupLookup::Question { number: pending.number }));
    let collecting = async {
        while !hosts.is_empty()
            && let Some(answer) = answers.recv().await
        {
            hosts.retain(|waiting| *waiting != answer.host);
            if is_enough(answer) {
                return;
            }
        }
    };
    // The answers so far count, even if some hosts are silent.
    timeout(network.context().settings.ticks(LOOKUP_TICKS), collecting).await.ok();
}

/// Returns the leader's answer, or else that of a member, preferably one that knows a leader.
pub(crate) async fn locate(network: &Network, group: u64) -> Option<Whereabouts> {
    let mut best: Option<Whereabouts> = None;
    let take = |HostAnswer { host, whereabouts }| {
        let is_from_leader = whereabouts.leader == Some(host);
        let is_member = whereabouts.voters.contains(&host) || whereabouts.learners.contains(&host);
        if is_member && (is_from_leader || best.as_ref().is_none_or(|best| best.leader.is_none())) {
            best = Some(whereabouts);
        }
        is_member && is_from_leader
    };
    ask_all(network, group, take).await;
    best
}

/// Whether a host answers that the group has been founded, and is protected.
pub(crate) async fn is_founded(network: &Network, group: u64) -> bool {
    let mut is_protected = false;
    let take = |answer: HostAnswer| {
        is_protected = answer.whereabouts.is_protected;
        is_protected
    };
    ask_all(network, group, take).await;
    is_protected
}

/// Handles a message of a listed host that has passed the handshake.
pub(super) fn receive(network: &Arc<Network>, sender: u64, group: u64, lookup: GroupLookup) {
    let number = match lookup {
        GroupLookup::Question { number } => number,
        GroupLookup::Answer { number, whereabouts } => {
            return network.lookups().record_answer(number, sender, whereabouts);
        }
    };
    let route = network.route(group);
    let network = Arc::clone(network);
    let responder = Box::new(move |whereabouts| {
        // The asker does not wait long for an answer that is lost.
        send(&network, sender, group, GroupLookup::Answer { number, whereabouts });
    });
    match route {
        Some(route) => route.try_send(EventKind::Locate { responder }),
        None => responder(Whereabouts::default()),
    }
}
