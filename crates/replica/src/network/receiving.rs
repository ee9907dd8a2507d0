//! Accepts connections from other members and passes their frames to the drivers.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use seawall::raft::raft::eraftpb::MessageType;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, BufReader};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use super::cluster_id_check::screen;
use super::error::{CallerError, Refusal};
use super::handshake::{self, Caller, Incoming};
use super::network::Network;
use super::{address_lookup, group_lookup, init_exchange, snapshots};
use crate::context::invitations::Invitation;
use crate::mailbox::inbox::Batches;
use crate::mailbox::route::{Event, EventKind};
use crate::network::transport::Connection;
use crate::reason::TroubleReason;
use crate::util::random::random_id;
use crate::wire::frame::{Body, Frame, KEEPALIVE, MAX_FRAME, first_frame, read_frame, write_frame};
use crate::wire::heartbeat::Heartbeat;
use crate::wire::introduction::Purpose;
use crate::wire::stamp::{FrameSender, Stamp};

/// Concurrent calls of `Transport::accept`. The library's handshakes run in tasks of their own, but
/// an application's transport may block in its own handshake.
const ACCEPTORS: usize = 64;

const MAX_CONNECTIONS: usize = 1024;

/// The pause after an error of the listener, such as too many open files.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// A caller that sends no byte for this long is gone, because a live one would send keepalives.
const CALLER_DEAD_AFTER: Duration = Duration::from_secs(20);

/// Frames of up to this many bytes bypass the limit on inbound bytes, so heartbeats never wait for
/// it.
const SMALL: usize = 1024;

pub(super) fn start(network: &Arc<Network>) {
    let connections = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    for _ in 0..ACCEPTORS {
        network.context().tasks.spawn(accept(Arc::clone(network), Arc::clone(&connections)));
    }
}

async fn accept(network: Arc<Network>, connections: Arc<Semaphore>) {
    let context = network.context();
    loop {
        let (connection, address) = match network.transport().next().await {
            Ok(accepted) => accepted,
            Err(e) => {
                context
                    .troubles
                    .record(TroubleReason::Connection, format!("cannot accept a connection: {e}"));
                sleep(ACCEPT_BACKOFF).await;
                continue;
            }
        };
        let Ok(permit) = Arc::clone(&connections).try_acquire_owned() else {
            context.metrics.refused_connections.increment(1);
            context.troubles.record_from(
                address.as_deref(),
                TroubleReason::Connection,
                "refused a connection: too many are open",
            );
            continue;
        };
        let network = Arc::clone(&network);
        context.tasks.spawn(async move {
            if let Err(why) = serve(&network, connection, address.as_deref()).await {
                network.context().troubles.record_from(address.as_deref(), why.reason(), why);
            }
            drop(permit);
        });
    }
}

async fn serve(
    network: &Arc<Network>,
    connection: Connection,
    address: Option<&str>,
) -> Result<(), CallerError> {
    let rollback = network.next_rollback();
    let Incoming { stream, caller, purpose } =
        handshake::accept(network, connection).await.map_err(|why| {
            network.context().metrics.refused_connections.increment(1);
            CallerError::Handshake(why)
        })?;
    if purpose == Purpose::Snapshot {
        return snapshots::receive(network, caller, stream).await;
    }
    // The caller may lead a group that this host has yet to join, and must not take it for down.
    let _interest = network.keep_connected(caller.id).filter(|_| caller.unconfirmed_address.is_none());
    let id = caller.id;
    let (from, to) = tokio::io::split(stream);
    let from = BufReader::with_capacity(1 << 16, from);
    let ended = tokio::select! {
        ended = read(network, caller, address, from) => ended,
        ended = send_keepalives(to) => ended,
        () = rollback => Ok(()),
    };
    match ended {
        Err(source) if source.kind() == io::ErrorKind::InvalidData => {
            Err(CallerError::InvalidFrame { peer: id, source })
        }
        // A peer that has stopped or is unreachable is reported by this host's outgoing connection
        // to it, not here.
        _ => Ok(()),
    }
}

/// Never returns. After a failed write the reader still reads the frames that have already arrived.
async fn send_keepalives(mut to: impl AsyncWrite + Unpin) -> io::Result<()> {
    loop {
        sleep(KEEPALIVE).await;
        if write_frame(&mut to, &[], CALLER_DEAD_AFTER).await.is_err() {
            return std::future::pending().await;
        }
    }
}

async fn read(
    network: &Arc<Network>,
    mut caller: Caller,
    address: Option<&str>,
    mut from: BufReader<impl AsyncRead + Unpin>,
) -> io::Result<()> {
    let connection = random_id();
    let mut bytes = Vec::new();
    let mut deliveries = Batches::default();
    let mut next_lookup = Instant::now() + KEEPALIVE;
    loop {
        let frame = match first_frame(from.buffer()) {
            // A frame that is in the buffer needs neither a copy nor a timer.
            Some(body) if let Ok(frame) = decode(body) => {
                let length = size_of::<u32>() + body.len();
                from.consume(length);
                frame
            }
            // An invalid frame fails here, after those before it have been delivered.
            _ => {
                deliveries.flush().await;
                read_frame(&mut from, MAX_FRAME, &mut bytes, CALLER_DEAD_AFTER).await?;
                decode(&bytes)?
            }
        };
        let delivered = match frame {
            None => Ok(()),
            Some(Frame { body: Body::Heartbeats { number, heartbeats }, .. }) => {
                deliver_heartbeats(network, &mut caller, &mut deliveries, (connection, number), heartbeats)
                    .await
            }
            Some(frame) if is_for_host(&frame.body) => {
                // A group's frames must not fall behind a later question about that group.
                deliveries.flush().await;
                if caller.unconfirmed_address.is_none() {
                    deliver_to_host(network, caller.id, frame);
                }
                Ok(())
            }
            Some(frame) => deliver(network, &mut caller, &mut deliveries, frame).await,
        };
        if let Err(why) = delivered {
            network.context().troubles.record_from(address, why.reason(), why);
        }
        if deliveries.is_full() {
            deliveries.flush().await;
        }
        if caller.unconfirmed_address.is_some() {
            // Such a caller's frames reach no driver, so `deliveries` is empty.
            if network.peer(caller.id).is_some() {
                // The caller has been listed since its handshake. It calls again, as a member.
                return Ok(());
            }
            if Instant::now() >= next_lookup {
                address_lookup::ask(network, caller.id);
                next_lookup = Instant::now() + KEEPALIVE;
            }
        }
    }
}

/// `None` for a keepalive.
fn decode(body: &[u8]) -> io::Result<Option<Frame>> {
    if body.is_empty() { Ok(None) } else { Frame::decode(body).map(Some) }
}

fn is_for_host(body: &Body) -> bool {
    matches!(
        body,
        Body::HostReport(_)
            | Body::AddressLookup(_)
            | Body::GroupLookup(_)
            | Body::ShortOfSpace
            | Body::Init(_)
    )
}

/// Handles a frame that needs no replica on this host.
fn deliver_to_host(network: &Arc<Network>, sender: u64, frame: Frame) {
    let context = network.context();
    match frame.body {
        Body::HostReport(report) => context.balancer.receive(sender, report),
        Body::AddressLookup(lookup) => address_lookup::receive(network, sender, lookup),
        Body::GroupLookup(lookup) => group_lookup::receive(network, sender, frame.group, lookup),
        Body::Init(message) => init_exchange::receive(network, sender, frame.group, message),
        Body::ShortOfSpace => context.disk_space.record_shortage(sender),
        _ => {}
    }
}

/// Passes each heartbeat to its group's driver. The error is that of the last one refused.
async fn deliver_heartbeats(
    network: &Arc<Network>,
    caller: &mut Caller,
    deliveries: &mut Batches<Event>,
    (connection, number): (u64, u64),
    heartbeats: Vec<Heartbeat>,
) -> Result<(), Refusal> {
    // A caller that has not shown that it is a member says nothing about the host with its id.
    let peer = network.peer(caller.id).filter(|_| caller.unconfirmed_address.is_none());
    let epoch = peer.map(|peer| peer.heartbeats().receive(connection, number, &heartbeats));
    let mut result = Ok(());
    for heartbeat in heartbeats {
        match screen(network, caller, heartbeat.group, heartbeat.stamp) {
            Ok(Some(route)) => {
                let sender = FrameSender { member: caller.id, stamp: heartbeat.stamp };
                route.deliver(
                    deliveries,
                    sender,
                    EventKind::Heartbeat { from: caller.id, epoch, heartbeat },
                    None,
                );
                if deliveries.is_full() {
                    deliveries.flush().await;
                }
            }
            Ok(None) if heartbeat.kind.is_from_leader() => {
                let Heartbeat { group, stamp, .. } = heartbeat;
                invite(network, caller, Invitation { group, stamp, is_heartbeat: true });
            }
            Ok(None) => {}
            Err(why) => {
                if matches!(why, Refusal::OtherClusterId { .. }) {
                    report_rival(network, caller.id, &heartbeat);
                }
                result = Err(why);
            }
        }
    }
    result
}

/// Tells a group of another one's leader, if that is the process at its member's address.
fn report_rival(network: &Network, leader: u64, heartbeat: &Heartbeat) {
    let is_credible = network.peer(leader).is_some_and(|peer| peer.connected_start().is_some());
    if heartbeat.kind.is_from_leader()
        && is_credible
        && let Some(route) = network.route(heartbeat.group)
    {
        route.try_send(EventKind::Rival { leader });
    }
}

/// Only a caller that is known to be a member may make this host start a replica.
fn invite(network: &Network, caller: &Caller, invitation: Invitation) {
    let context = network.context();
    if caller.unconfirmed_address.is_none() {
        context.invitations.deliver(invitation);
    } else if context.invitations.has_subscriber() {
        context
            .troubles
            .record(TroubleReason::WrongAddress, Refusal::UnknownMember { own: context.id, peer: caller.id });
    }
}

/// Adds a frame to the deliveries for its group's driver. Waits if the drivers are behind, which
/// slows the sender.
async fn deliver(
    network: &Arc<Network>,
    caller: &mut Caller,
    deliveries: &mut Batches<Event>,
    frame: Frame,
) -> Result<(), Refusal> {
    network.check_membership_answer(&frame);
    let Some(route) = screen(network, caller, frame.group, frame.stamp)? else {
        let Body::Raft(message) = &frame.body else { return Ok(()) };
        let is_heartbeat = message.get_msg_type() == MessageType::MsgHeartbeat;
        if is_heartbeat || message.get_msg_type() == MessageType::MsgAppend {
            invite(network, caller, Invitation { group: frame.group, stamp: frame.stamp, is_heartbeat });
        }
        return Ok(());
    };
    let from = caller.id;
    let weight = frame.weight();
    let Frame { group, stamp, body } = frame;
    let kind = match body {
        Body::Raft(message) if message.from == from => EventKind::Raft(message),
        Body::Repair(message) if message.sender() == from => EventKind::Repair(message),
        Body::Raft(_) | Body::Repair(_) | Body::Snapshot { .. } => return Ok(()),
        Body::Heartbeats { .. } | Body::HostReport(_) | Body::AddressLookup(_) => return Ok(()),
        Body::GroupLookup(_) | Body::ShortOfSpace | Body::Init(_) => return Ok(()),
        Body::Command(entry) => EventKind::Command { from, entry },
        Body::Rejected { session, number, refusal } => EventKind::Rejected { session, number, refusal },
        Body::Registration(message) => EventKind::Registration(message),
        Body::Load(load) => EventKind::Load { from, load },
        Body::Digest { index, digest } => EventKind::Digest { from, index, digest },
        Body::Outvoted { index } => EventKind::Outvoted { from, index },
        Body::Trimmed { index } => EventKind::Trimmed { index },
        Body::AdminRequest { number, request } => {
            let network = Arc::clone(network);
            let stamp = Stamp { cluster_id: stamp.cluster_id, ..Stamp::default() };
            let responder = Box::new(move |reply| {
                // If the reply is lost, the caller asks again.
                network.send(from, Frame { group, stamp, body: Body::AdminReply { number, reply } });
            });
            EventKind::Admin { request, responder }
        }
        Body::AdminReply { number, reply } => {
            network.complete_request(number, reply);
            return Ok(());
        }
    };
    let mut permit = None;
    if weight > SMALL {
        let limit = network.context().settings.limits.inbound_bytes;
        let bytes = u32::try_from(weight).map_or(limit, |weight| weight.min(limit));
        permit = network.inbound_bytes().try_acquire_many_owned(bytes).ok();
        if permit.is_none() {
            // The collected events hold bytes that only their driver can release.
            deliveries.flush().await;
            permit = network.inbound_bytes().acquire_many_owned(bytes).await.ok();
        }
    }
    route.deliver(deliveries, FrameSender { member: from, stamp }, kind, permit);
    Ok(())
}
