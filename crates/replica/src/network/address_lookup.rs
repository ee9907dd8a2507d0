//! Lets the hosts that this one lists vouch for a caller that it does not list.
//!
//! A host with `Partitions` joins a group only at the request of a host whose address it knows.
//! After the loss of its directory it knows only its configured list, which may be older than the
//! present leaders. The caller's own word never counts: one that no listed host knows stays a
//! stranger.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::network::Network;
use super::peer::Source;
use crate::wire::address_lookup::AddressLookup;
use crate::wire::frame::{Body, Frame};
use crate::wire::introduction::MAX_TEXT;
use crate::wire::stamp::Stamp;

/// A handshake waits this long for an answer. A later one serves the caller's next attempt.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
const LOOKUP_POLL: Duration = Duration::from_millis(10);

fn send(network: &Network, to: u64, lookup: AddressLookup) {
    network.send(to, Frame { group: 0, stamp: Stamp::default(), body: Body::AddressLookup(lookup) });
}

fn wants_address(network: &Network, member: u64) -> bool {
    member != 0 && network.address(member).is_none() && network.context().invitations.has_subscriber()
}

/// Asks the listed hosts for the address of an unlisted caller.
pub(super) fn ask(network: &Network, member: u64) {
    if wants_address(network, member) {
        for peer in network.peer_ids() {
            send(network, peer, AddressLookup::Question { member });
        }
    }
}

/// Asks as [`ask`] does, and waits briefly for an answer.
pub(super) async fn look_up(network: &Network, member: u64) {
    ask(network, member);
    let deadline = Instant::now() + LOOKUP_TIMEOUT;
    while wants_address(network, member) && Instant::now() < deadline {
        sleep(LOOKUP_POLL).await;
    }
}

/// Handles a message of a listed host that has passed the handshake.
pub(super) fn receive(network: &Arc<Network>, sender: u64, lookup: AddressLookup) {
    match lookup {
        AddressLookup::Question { member } => {
            let is_valid = |address: &String| (1..=MAX_TEXT).contains(&address.len());
            if let Some(address) = network.address(member).filter(is_valid) {
                send(network, sender, AddressLookup::Answer { member, address });
            }
        }
        AddressLookup::Answer { member, address } if wants_address(network, member) => {
            network.set_address(member, address, Source::Fallback);
        }
        AddressLookup::Answer { .. } => {}
    }
}
