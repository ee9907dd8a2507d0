//! Messages, commands and snapshots between members, over any streams.
//!
//! ```text
//!   driver ──> a queue for each member ──> sending ──(connected when needed)──> receiving ──> driver
//!         └──> snapshots ────────────────(a connection for each)──────────────> snapshots ──> driver
//! ```
//!
//! A queue that is full loses what comes, so a slow member holds up nobody. Nothing here is promised to arrive.

mod frame;
mod handshake;
mod receiving;
mod router;
mod sending;
mod snapshots;

use std::sync::Arc;

pub(crate) use self::frame::Frame;
pub(crate) use self::router::Network;
pub(crate) use self::snapshots::send_snapshot;
use crate::tasks::Tasks;

/// Tasks that accept connections.
const ACCEPTING: usize = 8;

/// Begins to accept connections.
pub(crate) fn accept(network: &Arc<Network>, tasks: &Tasks) {
    for _ in 0..ACCEPTING {
        tasks.spawn(receiving::accept(Arc::clone(network)));
    }
}

/// Makes a member known, or known under another address.
pub(crate) fn introduce(network: &Arc<Network>, tasks: &Tasks, id: u64, address: String) {
    network.set_address(id, address);
    if let Some((peer, queue)) = network.add_peer(id) {
        tasks.spawn(sending::deliver(Arc::clone(network), id, peer, queue));
    }
}
