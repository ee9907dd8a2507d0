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
    answers: mpsc::Receiver<HostAnswer>,
}

impl Drop for PendingLookup<'_> {
    fn drop(&mut self) {
        self.lookups.0.lock().remove(&self.number);
    }
}

impl Lookups {
    fn begin(&self, hosts: usize) -> PendingLookup<'_> {
        let (sender, answers) = mpsc::channel(hosts.max(1));
        let number = random_id();
        self.0.lock().insert(number, sender);
        PendingLookup { lookups: self, number, answers }
    }

    pub(super) fn record_answer(&self, number: u64, host: u64, whereabouts: Whereabouts) {
        if let Some(answers) = self.0.lock().get(&number) {
            // The channel has room for one answer of each host.
            answers.try_send(HostAnswer { host, whereabouts }).ok();
        }
    }
}

fn frame(group: u64, lookup: GroupLookup) -> Frame {
    Frame { group, stamp: Stamp::default(), body: Body::GroupLookup(lookup) }
}

/// Asks all hosts, and passes each answer to `is_enough` until that is true, or the time is up.
async fn ask_all(network: &Network, group: u64, mut is_enough: impl FnMut(HostAnswer) -> bool) {
    let mut hosts = network.peer_ids();
    let mut pending = network.lookups().begin(hosts.len());
    hosts.retain(|host| network.send(*host, frame(group, GroupLookup::Question { number: pending.number })));
    let collecting = async {
        while !hosts.is_empty()
            && let Some(answer) = pending.answers.recv().await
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

/// The hosts that an entry would not reach by the deadline, because earlier ones fill the
/// connection. A question stands in for that entry. A host that is down, or of an older protocol,
/// is not named.
#[cfg(feature = "admin")]
pub(crate) async fn congested_hosts(
    network: &Network,
    mut hosts: Vec<u64>,
    deadline: tokio::time::Instant,
) -> Vec<u64> {
    hosts.retain(|host| network.error(*host).is_none());
    let mut pending = network.lookups().begin(hosts.len());
    for peer in hosts.iter().filter_map(|host| network.peer(*host)) {
        // No answer comes if the queue is full. Any group serves.
        peer.send_behind_entries(frame(u64::MAX, GroupLookup::Question { number: pending.number }));
    }
    while !hosts.is_empty()
        && let Ok(Some(answer)) = tokio::time::timeout_at(deadline, pending.answers.recv()).await
    {
        hosts.retain(|waiting| *waiting != answer.host);
    }
    hosts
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
        network.send(sender, frame(group, GroupLookup::Answer { number, whereabouts }));
    });
    match route {
        Some(route) => route.try_send(EventKind::Locate { responder }),
        None => responder(Whereabouts::default()),
    }
}
