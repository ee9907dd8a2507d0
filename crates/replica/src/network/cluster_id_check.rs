//! Checks the cluster id of each received frame against that of the local group.
//!
//! The handshake separates hosts of different clusters. This check covers the cases that it cannot
//! see: a caller without a known address, and a group that was deleted and founded again
//! on only some of its hosts.

use std::sync::Arc;

use super::error::Refusal;
use super::handshake::Caller;
use super::network::Network;
use super::peer::Source;
use crate::mailbox::route::Route;
use crate::wire::stamp::Stamp;

/// Returns the route of a frame's group, `None` if the group does not run here, or why the frame
/// must be dropped.
pub(super) fn screen(
    network: &Arc<Network>,
    caller: &mut Caller,
    group: u64,
    stamp: Stamp,
) -> Result<Option<Route>, Refusal> {
    let context = network.context();
    let from = caller.id;
    let Some(route) = network.route(group) else { return Ok(None) };
    let ours = route.stamp().cluster_id;
    let theirs = stamp.cluster_id;
    if let (Some(ours), Some(theirs)) = (ours, theirs)
        && ours != theirs
    {
        return Err(Refusal::OtherClusterId { group, peer: from, ours, theirs });
    }
    if let Some(address) = caller.unconfirmed_address.take() {
        if ours.is_none() || theirs.is_none() || address.is_empty() {
            caller.unconfirmed_address = Some(address);
            return Err(Refusal::UnknownMember { own: context.id, peer: from });
        }
        network.set_address(from, address, Source::Fallback);
    }
    Ok(Some(route))
}
