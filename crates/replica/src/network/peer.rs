//! The state of another member as this host sees it: address, version, reachability, send queues.

use std::mem::DropGuard;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;
use seawall::raft::raft::eraftpb::MessageType;
use tokio::sync::{Notify, watch};

use super::error::{ConnectionError, UnreachablePeer};
use super::heartbeat_channel::HeartbeatChannel;
use super::send_queue::SendQueue;
use crate::context::limits::Limits;
use crate::context::telemetry::{Gauge, event};
use crate::wire::frame::{Body, Frame};
use crate::wire::starts::Start;

/// Where an address comes from, which decides its precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// Used only if no other address is known. Hosts may reach a member under different addresses,
    /// so a replicated address does not override a configured one.
    Fallback,
    /// Given to `Host::start`.
    Configured,
    /// Given to `Host::set_address`. Replaces the addresses from all other sources.
    Set,
    /// Set on some running host and replicated. The configuration may be older or newer than this
    /// address, so both addresses are tried.
    Replicated,
    /// Given by an operator while there was no connection. It may be mistyped, so it is tried
    /// besides the known address, and is preferred only once the member has answered there.
    Introduced,
}

impl Source {
    fn is_local(self) -> bool {
        matches!(self, Source::Configured | Source::Set)
    }
}

#[derive(Debug)]
struct Addresses {
    current: (String, Source),
    alternative: Option<(String, Source)>,
}

/// Each peer has two connections, so that a large entry on a slow link does not delay heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    Control,
    Bulk,
}

impl Lane {
    pub(super) const ALL: [Lane; 2] = [Lane::Control, Lane::Bulk];

    pub(super) fn of(frame: &Frame) -> Lane {
        match &frame.body {
            Body::Raft(message) if message.get_msg_type() == MessageType::MsgAppend => Lane::Bulk,
            Body::Repair(message) if message.payload_bytes() > 0 => Lane::Bulk,
            Body::Command(_) => Lane::Bulk,
            _ => Lane::Control,
        }
    }
}

pub(super) struct Peer {
    id: u64,
    /// Subscribers are notified when the connections must be reopened.
    addresses: watch::Sender<Addresses>,
    application_version: Mutex<Option<u32>>,
    /// The other end of the control connection, while that is open.
    dialed: Mutex<Option<Dialed>>,
    /// The network's counter of changes to addresses and versions.
    generation: Arc<AtomicU64>,
    error: Mutex<Option<String>>,
    /// Whether the address has accepted the latest connection. That process may still refuse or
    /// ignore this host.
    is_listening: AtomicBool,
    /// Whether the application or an operator has named this host, and has not retired it. The
    /// address of a former member may also come from a group's old entries.
    is_listed: AtomicBool,
    unreachable: Gauge,
    /// The number of [`Interest`] guards, which keep a connection to this peer open even without
    /// traffic.
    interest: AtomicUsize,
    control: LaneState,
    bulk: LaneState,
    heartbeats: HeartbeatChannel,
}

/// The process that has answered this host's call.
#[derive(Clone, Debug)]
pub(super) struct Dialed {
    pub(super) address: String,
    /// Whether the process gives that address as its own.
    pub(super) is_advertised: bool,
    pub(super) start: Start,
}

struct LaneState {
    queue: SendQueue,
    retry: Notify,
}

/// Keeps a connection to a peer open even without traffic. Followers never send each other Raft
/// messages, but they must learn each other's directory and versions before the next election.
pub(crate) struct Interest(Arc<Peer>);

impl Drop for Interest {
    fn drop(&mut self) {
        if self.0.interest.fetch_sub(1, Ordering::Relaxed) == 1 {
            self.0.unreachable.set(0.0);
        }
    }
}

impl Peer {
    pub(super) fn new(
        id: u64,
        address: (String, Source),
        generation: Arc<AtomicU64>,
        unreachable: Gauge,
        limits: &Limits,
    ) -> Arc<Peer> {
        let lane = || LaneState { queue: SendQueue::new(limits.send_queue_bytes), retry: Notify::new() };
        let is_listed = address.1.is_local();
        Arc::new(Peer {
            id,
            addresses: watch::Sender::new(Addresses { current: address, alternative: None }),
            application_version: Mutex::default(),
            dialed: Mutex::default(),
            generation,
            error: Mutex::default(),
            is_listening: AtomicBool::new(false),
            is_listed: AtomicBool::new(is_listed),
            unreachable,
            interest: AtomicUsize::new(0),
            control: lane(),
            bulk: lane(),
            heartbeats: HeartbeatChannel::default(),
        })
    }

    pub(super) fn id(&self) -> u64 {
        self.id
    }

    /// The addresses to try, the preferred one first.
    pub(super) fn addresses(&self) -> (String, Option<String>) {
        let Addresses { current, alternative } = &*self.addresses.borrow();
        (current.0.clone(), alternative.as_ref().map(|(address, _)| address.clone()))
    }

    pub(super) fn sourced_address(&self) -> (String, Source) {
        self.addresses.borrow().current.clone()
    }

    pub(super) fn set_address(&self, address: String, source: Source) {
        self.is_listed.fetch_or(source.is_local(), Ordering::Relaxed);
        if source == Source::Introduced && self.dialed.lock().is_some() {
            return;
        }
        self.addresses.send_if_modified(|known| {
            let is_new = known.current.0 != address;
            let alternative_source = known.alternative.as_ref().map(|(_, source)| *source);
            match source {
                Source::Introduced => {
                    if is_new {
                        known.alternative = Some((address, source));
                    }
                    return is_new;
                }
                // A stored address may be the one that was corrected, or that of a later move.
                Source::Fallback if known.current.1 == Source::Introduced => {
                    if is_new && alternative_source == Some(Source::Fallback) {
                        known.alternative = Some((address, source));
                    }
                    return false;
                }
                Source::Fallback if known.current.1 != Source::Fallback => return false,
                Source::Fallback if alternative_source == Some(Source::Introduced) => {}
                Source::Replicated if !is_new => return false,
                Source::Replicated if known.current.1.is_local() => {
                    known.alternative = Some((known.current.0.clone(), Source::Configured));
                }
                Source::Replicated => {
                    known.alternative = known.alternative.take().filter(|other| other.1.is_local())
                }
                _ => known.alternative = None,
            }
            known.current = (address, source);
            self.generation.fetch_add(1, Ordering::Release);
            is_new
        });
    }

    /// Prefers the peer's alternative address from now on, if that is where it has answered.
    pub(super) fn address_answered(&self, address: &str) {
        self.addresses.send_if_modified(|Addresses { current, alternative }| {
            if let Some(alternative) = alternative.as_mut().filter(|alternative| alternative.0 == address) {
                std::mem::swap(current, alternative);
            }
            false
        });
    }

    /// Records that the control connection is open, until the guard is dropped.
    pub(super) fn connected(&self, dialed: Dialed) -> impl Drop {
        self.set_error(None);
        if self.dialed.lock().replace(dialed).is_none() {
            // A leader may now correct the address that its group has stored.
            self.generation.fetch_add(1, Ordering::Release);
        }
        DropGuard::new(self, |peer| *peer.dialed.lock() = None)
    }

    /// The start of the process that the control connection leads to, if it is open.
    pub(super) fn connected_start(&self) -> Option<Start> {
        Some(self.dialed.lock().as_ref()?.start)
    }

    pub(super) fn confirmed_address(&self) -> Option<String> {
        let dialed = self.dialed.lock();
        dialed.as_ref().filter(|dialed| dialed.is_advertised).map(|dialed| dialed.address.clone())
    }

    /// Completes when the address is changed after this call.
    pub(super) fn address_changed(&self) -> impl Future<Output = ()> + use<> {
        let mut changes = self.addresses.subscribe();
        async move { changes.changed().await.unwrap_or_default() }
    }

    /// As of the latest handshake that this host began, or that the peer began and in which it
    /// identified its data directory.
    pub(super) fn application_version(&self) -> Option<u32> {
        *self.application_version.lock()
    }

    pub(super) fn set_application_version(&self, version: u32) {
        if self.application_version.lock().replace(version) != Some(version) {
            self.generation.fetch_add(1, Ordering::Release);
        }
    }

    /// Why the peer is unreachable, if it is.
    pub(super) fn error(&self) -> Option<String> {
        self.error.lock().clone()
    }

    pub(super) fn is_listening(&self) -> bool {
        self.is_listening.load(Ordering::Relaxed)
    }

    #[cfg(feature = "admin")]
    pub(super) fn set_listed(&self, is_listed: bool) {
        self.is_listed.store(is_listed, Ordering::Relaxed);
    }

    pub(super) fn is_former(&self) -> bool {
        !self.is_listed.load(Ordering::Relaxed) && !self.has_interest()
    }

    pub(super) fn record_accepted_connection(&self) {
        self.is_listening.store(true, Ordering::Relaxed);
    }

    pub(super) fn set_error(&self, error: Option<&UnreachablePeer>) {
        // A running peer closes connections too, so only the next attempt can show it down.
        let is_gone = matches!(
            error.map(|error| &error.source),
            Some(ConnectionError::Open(_) | ConnectionError::ConnectTimeout(_) | ConnectionError::Silent(_))
        );
        self.is_listening.store(!is_gone, Ordering::Relaxed);
        let error = error.map(UnreachablePeer::to_string);
        self.unreachable.set(f64::from(u8::from(error.is_some() && self.has_interest())));
        let was_unreachable = std::mem::replace(&mut *self.error.lock(), error.clone()).is_some();
        match error {
            Some(error) if !was_unreachable => {
                event!(warn, "peer unreachable", peer = self.id, error = error)
            }
            None => event!(info, "peer connected", peer = self.id),
            Some(_) => {}
        }
    }

    pub(super) fn register_interest(self: Arc<Self>) -> Interest {
        if self.interest.fetch_add(1, Ordering::Relaxed) == 0 {
            self.control.retry.notify_one();
        }
        Interest(self)
    }

    pub(super) fn has_interest(&self) -> bool {
        self.interest.load(Ordering::Relaxed) > 0
    }

    /// Ends the reconnect backoff of both connections, and opens the control connection if it is
    /// idle.
    pub(super) fn retry_now(&self) {
        self.control.retry.notify_one();
        self.bulk.retry.notify_waiters();
    }

    pub(super) async fn retry_requested(&self, lane: Lane) {
        self.lane(lane).retry.notified().await;
    }

    pub(super) fn heartbeats(&self) -> &HeartbeatChannel {
        &self.heartbeats
    }

    fn lane(&self, lane: Lane) -> &LaneState {
        if lane == Lane::Bulk { &self.bulk } else { &self.control }
    }

    pub(super) fn queue(&self, lane: Lane) -> &SendQueue {
        &self.lane(lane).queue
    }

    /// Sends a frame without waiting. Returns false if the queue is full.
    pub(super) fn send(&self, frame: Frame) -> bool {
        self.send_on(Lane::of(&frame), &frame)
    }

    pub(super) fn send_on(&self, lane: Lane, frame: &Frame) -> bool {
        let queue = self.queue(lane);
        let is_queued = queue.push(frame);
        queue.flush();
        is_queued
    }

    /// Sends the heartbeats and the frames that are queued.
    pub(super) fn flush(&self) {
        self.heartbeats.flush(|frame| _ = self.control.queue.push(&frame));
        self.control.queue.flush();
        self.bulk.queue.flush();
    }
}
