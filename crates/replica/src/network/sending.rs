//! Writes one send queue to its peer, and reconnects with exponential backoff.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio::time::{sleep, timeout};

use super::error::{ConnectionError, UnreachablePeer};
use super::handshake::{Outgoing, connect};
use super::network::Network;
use super::peer::{Lane, Peer};
use crate::wire::frame::{KEEPALIVE, write_bytes, write_frame};
use crate::wire::introduction::Purpose;

const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// A connection is dead if the peer's keepalives stop for this long. A successful write proves
/// nothing, because it only fills a buffer.
const CALLEE_DEAD_AFTER: Duration = Duration::from_secs(10);

/// How long a write may make no progress. Keepalives show that a peer which applies
/// backpressure is alive, so this is much longer than `CALLEE_DEAD_AFTER`.
const MAX_BACKPRESSURE: Duration = Duration::from_mins(2);

struct Sender {
    network: Arc<Network>,
    peer: Arc<Peer>,
    lane: Lane,
    backoff: Duration,
}

pub(super) fn start(network: &Arc<Network>, peer: Arc<Peer>, lane: Lane) {
    let sender = Sender { network: Arc::clone(network), peer, lane, backoff: MIN_BACKOFF };
    network.context().tasks.spawn(sender.run());
}

impl Sender {
    async fn run(mut self) {
        let peer = Arc::clone(&self.peer);
        let is_control = self.lane == Lane::Control;
        let mut is_requested = false;
        loop {
            if !(is_control && (is_requested || peer.has_interest())) {
                tokio::select! {
                    biased;
                    () = peer.queue(self.lane).wait() => {}
                    () = peer.retry_requested(Lane::Control), if is_control => {}
                }
            }
            let address_changed = peer.address_changed();
            tokio::pin!(address_changed);
            let why = tokio::select! {
                why = self.connect_and_send() => why,
                () = &mut address_changed => continue,
            };
            if is_control {
                peer.set_error(Some(&why));
            }
            let lane = self.lane;
            let pause = sleep(self.backoff);
            self.backoff = MAX_BACKOFF.min(2 * self.backoff);
            is_requested = tokio::select! {
                biased;
                () = self.discard() => false,
                () = address_changed => true,
                () = peer.retry_requested(lane) => true,
                () = pause => false,
            };
        }
    }

    /// Drops frames while the peer is unreachable. They would be stale when it returns.
    async fn discard(&self) {
        self.peer.queue(self.lane).discard(|frame| self.network.report_unsent(self.peer.id(), frame)).await;
    }

    /// Returns why the connection failed.
    async fn connect_and_send(&mut self) -> UnreachablePeer {
        let Outgoing { stream, dialed } = match connect(&self.network, &self.peer, Purpose::Messages).await {
            Ok(connected) => connected,
            Err(why) => return why,
        };
        let address = dialed.address.clone();
        let peer = Arc::clone(&self.peer);
        let _connected = (self.lane == Lane::Control).then(|| peer.connected(dialed));
        let (from, to) = tokio::io::split(stream);
        let why = tokio::select! {
            biased;
            why = watch_keepalives(from) => why,
            why = self.write(to) => why,
        };
        self.backoff = MIN_BACKOFF;
        UnreachablePeer { address, source: why }
    }

    /// Writes frames until that fails, and returns why.
    async fn write(&self, mut to: impl AsyncWrite + Unpin) -> ConnectionError {
        let queue = self.peer.queue(self.lane);
        loop {
            let written = match queue.take() {
                Some(chunk) => write_bytes(&mut to, chunk.bytes(), MAX_BACKPRESSURE).await,
                // A keepalive.
                None => write_frame(&mut to, &[], MAX_BACKPRESSURE).await,
            };
            if let Err(e) = written {
                return e.into();
            }
            timeout(KEEPALIVE, queue.wait()).await.ok();
        }
    }
}

/// Reads the connection's return direction until the peer is gone, and returns the failure.
async fn watch_keepalives(mut from: impl AsyncRead + Unpin) -> ConnectionError {
    loop {
        match timeout(CALLEE_DEAD_AFTER, from.read(&mut [0; 64])).await {
            Ok(Ok(0)) => return ConnectionError::Closed,
            Ok(Err(e)) => return e.into(),
            Err(_) => return ConnectionError::Silent(CALLEE_DEAD_AFTER),
            Ok(Ok(_)) => {}
        }
    }
}
