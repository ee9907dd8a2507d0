//! Writes one send queue to its peer, and reconnects with exponential backoff.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio::sync::mpsc::Receiver;
use tokio::time::{sleep, timeout};

use super::error::{ConnectionError, UnreachablePeer};
use super::handshake::{Outgoing, connect};
use super::network::Network;
use super::peer::{Lane, Peer, QueuedFrame};
use crate::wire::frame::{CHUNK, KEEPALIVE, write_bytes};
use crate::wire::introduction::Purpose;

const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// A connection is dead if the peer's keepalives stop for this long. A successful write proves
/// nothing, because it only fills a buffer.
const CALLEE_DEAD_AFTER: Duration = Duration::from_secs(10);

/// How long a write may make no progress. Keepalives show that a peer which applies
/// backpressure is alive, so this is much longer than `CALLEE_DEAD_AFTER`.
const MAX_BACKPRESSURE: Duration = Duration::from_secs(120);

struct Sender {
    network: Arc<Network>,
    peer: Arc<Peer>,
    lane: Lane,
    queue: Receiver<QueuedFrame>,
    /// A frame that was taken from the queue and is not yet written.
    next: Option<QueuedFrame>,
    backoff: Duration,
}

pub(super) fn start(network: &Arc<Network>, peer: Arc<Peer>, lane: Lane, queue: Receiver<QueuedFrame>) {
    let sender = Sender { network: Arc::clone(network), peer, lane, queue, next: None, backoff: MIN_BACKOFF };
    network.context().tasks.spawn(sender.run());
}

impl Sender {
    async fn run(mut self) {
        let peer = Arc::clone(&self.peer);
        let is_control = self.lane == Lane::Control;
        let mut is_requested = false;
        loop {
            if self.next.is_none() && !(is_control && (is_requested || peer.has_interest())) {
                tokio::select! {
                    next = self.queue.recv() => self.next = next,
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
    async fn discard(&mut self) {
        if let Some(queued) = self.next.take() {
            self.network.report_unsent(self.peer.id(), queued.frame);
        }
        while let Some(queued) = self.queue.recv().await {
            self.network.report_unsent(self.peer.id(), queued.frame);
        }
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
    async fn write(&mut self, mut to: impl AsyncWrite + Unpin) -> ConnectionError {
        let mut bytes = Vec::new();
        let mut charges = Vec::new();
        loop {
            while bytes.len() < CHUNK
                && let Some(QueuedFrame { frame, charge }) =
                    self.next.take().or_else(|| self.queue.try_recv().ok())
            {
                if let Err(e) = frame.encode(&mut bytes) {
                    return e.into();
                }
                charges.push(charge);
            }
            if bytes.is_empty() {
                // A keepalive.
                bytes.extend([0; 4]);
            }
            if let Err(e) = write_bytes(&mut to, &bytes, MAX_BACKPRESSURE).await {
                return e.into();
            }
            charges.clear();
            bytes.clear();
            bytes.shrink_to(2 * CHUNK);
            self.next = timeout(KEEPALIVE, self.queue.recv()).await.ok().flatten();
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
