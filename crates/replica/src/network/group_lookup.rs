//! Asks the other hosts where a group is, and answers their questions.

use std::sync::Arc;

use tokio::time::timeout;

use super::network::Network;
use super::pending_answers::{HostAnswer, PendingAnswers};
use crate::mailbox::route::EventKind;
use crate::wire::frame::{Body, Frame};
use crate::wire::group_lookup::{GroupLookup, Whereabouts};
use crate::wire::stamp::Stamp;

/// A lookup that the leader does not answer waits this many ticks for the other hosts.
const LOOKUP_TICKS: u64 = 10;

/// An answer is `None` if the question could not be sent.
pub(super) type Lookups = PendingAnswers<Option<Whereabouts>>;

fn frame(group: u64, lookup: GroupLookup) -> Frame {
    Frame { group, stamp: Stamp::default(), body: Body::GroupLookup(lookup) }
}

/// Returns the leader's answer, or else that of a member, preferably one that knows a leader.
pub(crate) async fn locate(network: &Network, group: u64) -> Option<Whereabouts> {
    let mut hosts = network.peer_ids();
    let mut pending = network.lookups().begin(hosts.len());
    hosts
        .retain(|host| network.send(*host, frame(group, GroupLookup::Question { number: pending.number() })));
    let mut best: Option<Whereabouts> = None;
    let collecting = async {
        while !hosts.is_empty()
            && let Some(HostAnswer { host, content: whereabouts }) = pending.next_answer().await
        {
            hosts.retain(|waiting| *waiting != host);
            let is_of_member = |its: &Whereabouts| its.voters.contains(&host) || its.learners.contains(&host);
            let Some(whereabouts) = whereabouts.filter(is_of_member) else { continue };
            let is_from_leader = whereabouts.leader == Some(host);
            if is_from_leader || best.as_ref().is_none_or(|best| best.leader.is_none()) {
                best = Some(whereabouts);
            }
            if is_from_leader {
                return;
            }
        }
    };
    // The answers so far count, even if some hosts are silent.
    timeout(network.context().settings.ticks(LOOKUP_TICKS), collecting).await.ok();
    best
}

/// The hosts that an entry would not reach by the deadline, because earlier ones fill the
/// connection. A question stands in for that entry. A host that is down is not named.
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
        peer.send_on(
            super::peer::Lane::Bulk,
            &frame(u64::MAX, GroupLookup::Question { number: pending.number() }),
        );
    }
    while !hosts.is_empty()
        && let Ok(Some(answer)) = tokio::time::timeout_at(deadline, pending.next_answer()).await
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
            return network.lookups().record_answer(number, sender, Some(whereabouts));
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
