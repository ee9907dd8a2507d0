//! Raft messages, forwarded commands and snapshots between hosts, over any
//! [`Transport`](crate::Transport).
//!
//! ```text
//!   driver ──> two queues per peer ──> sending ──(control, bulk)──> receiving ──> driver
//!         └──> snapshots ──────────(one connection each)──────────> snapshots ──> driver
//! ```
//!
//! Delivery is not guaranteed. A full queue drops new frames, so a slow peer blocks nobody.
//! The heartbeats of all groups for one peer share frames, which `heartbeat_channel` numbers so
//! that the peer notices a loss.

mod address_lookup;
mod awaited_replies;
mod cluster_id_check;
mod error;
mod group_lookup;
mod handshake;
mod heartbeat_channel;
mod init_exchange;
#[allow(clippy::module_inception)] // The file is named after its type.
mod network;
mod peer;
mod pending_answers;
mod receiving;
mod send_queue;
mod sending;
mod snapshot_queue;
mod snapshots;
#[cfg(feature = "tls")]
pub(crate) mod tls;
pub(crate) mod transport;

use std::sync::Arc;

use seawall::raft::RaftLog;

#[cfg(feature = "admin")]
pub(crate) use self::group_lookup::congested_hosts;
pub(crate) use self::group_lookup::locate;
pub(crate) use self::heartbeat_channel::Received;
pub(crate) use self::init_exchange::{IncomingInit, InitQuestion, subscribe_to_inits};
pub(crate) use self::network::{Link, Network};
pub(crate) use self::peer::{Interest, Source};
pub(crate) use self::snapshots::{SnapshotOrigin, send_snapshot};
use crate::context::Context;

/// Starts to accept connections from these members.
pub(crate) fn start(
    context: &Arc<Context>,
    log: RaftLog,
    link: Link,
    addresses: Vec<(u64, String)>,
) -> Arc<Network> {
    let network = Network::new(context, log, link, sending::start);
    for (id, address) in addresses {
        network.set_address(id, address, Source::Configured);
    }
    receiving::start(&network);
    network
}
