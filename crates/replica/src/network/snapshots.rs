//! Streams snapshots in chunks. Each has its own connection, so no message waits behind it.

use std::io::{Read as _, Write as _};
use std::sync::Arc;
use std::time::Duration;

use seawall::raft::raft::eraftpb::Message;
use seawall::raft::{OutgoingSnapshot, SnapshotData};
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::cluster_id_check::screen;
use super::error::{CallerError, TransferError};
use super::handshake::{Caller, connect};
use super::network::Network;
use crate::mailbox::inbox::Batches;
use crate::mailbox::route::{EventKind, Route, Seat};
use crate::network::transport::Connection;
use crate::util::hooks::{self, Moment};
use crate::wire::envelope::check_snapshot;
use crate::wire::frame::{Body, CHUNK, Frame, MAX_FRAME, read_frame, write_bytes, write_frame};
use crate::wire::introduction::Purpose;
use crate::wire::stamp::{FrameSender, Stamp};

/// The longest time that a snapshot transfer may make no progress. It is long because the receiver
/// syncs the snapshot before it answers.
const STALL: Duration = Duration::from_mins(1);

/// Raft retries as soon as a failure is reported, so the report is delayed by this much.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// The group that sends a snapshot.
pub(crate) struct SnapshotOrigin {
    pub(crate) route: Route,
    pub(crate) group: u64,
    pub(crate) stamp: Stamp,
    /// The Raft message that is sent ahead of the data.
    pub(crate) message: Box<Message>,
    /// The seat that the group has waited for, if any.
    pub(crate) seat: Option<Seat>,
}

/// Sends a snapshot in the background when its turn comes, and reports the result to the group's
/// driver. If it has to wait for a seat, the driver gets that instead.
pub(crate) fn send_snapshot(network: &Arc<Network>, origin: SnapshotOrigin, snapshot: OutgoingSnapshot) {
    let SnapshotOrigin { route, group, stamp, message, seat } = origin;
    let this = Arc::clone(network);
    let to = snapshot.to();
    let Some(seat) = seat.or_else(|| network.snapshots().free_seat(to)) else {
        snapshot.postpone();
        return network.context().tasks.spawn(async move {
            route.send(EventKind::SnapshotSeat(this.snapshots().seat(to).await)).await;
        });
    };
    network.context().tasks.spawn(async move {
        let context = this.context();
        let turn = this.snapshots().turn(seat).await;
        let sent = send(&this, group, stamp, message, snapshot).await;
        drop(turn);
        match &sent {
            Ok(()) => context.metrics.snapshots_sent.increment(1),
            Err(why) => {
                context.metrics.snapshots_failed.increment(1);
                context.troubles.record(
                    why.reason(),
                    format!("cannot send a snapshot of group {group} to member {to}: {why}"),
                );
                sleep(RETRY_AFTER).await;
            }
        }
        route.send(EventKind::SnapshotSent { to, delivered: sent.is_ok() }).await;
    });
}

async fn read_chunk(
    network: &Network,
    mut snapshot: OutgoingSnapshot,
) -> Result<(OutgoingSnapshot, Vec<u8>), TransferError> {
    if snapshot.is_obsolete() {
        return Err(TransferError::NotLeading);
    }
    let reading = network.context().tasks.block(move || {
        let mut chunk = Vec::new();
        (&mut snapshot).take(CHUNK as u64).read_to_end(&mut chunk)?;
        Ok((snapshot, chunk))
    });
    reading.await?
}

async fn send(
    network: &Network,
    group: u64,
    stamp: Stamp,
    message: Box<Message>,
    snapshot: OutgoingSnapshot,
) -> Result<(), TransferError> {
    let peer = network.peer(snapshot.to()).ok_or(TransferError::NoAddress)?;
    // Each snapshot in the queue would otherwise wait for its own connection to time out.
    if let Some(why) = peer.error() {
        return Err(TransferError::Disconnected(why));
    }
    let length = snapshot.len();
    let has_end_frame = length == SnapshotData::UNKNOWN_LENGTH;
    let body = Body::Snapshot { length, message };
    // A view may take longer for its first bytes than the receiver would wait.
    let (snapshot, early_chunk) = match has_end_frame {
        true => read_chunk(network, snapshot).await.map(|(snapshot, chunk)| (snapshot, Some(chunk)))?,
        false => (snapshot, None),
    };
    let mut connection = connect(network, &peer, Purpose::Snapshot).await?.stream;
    let (mut snapshot, mut chunk) = match early_chunk {
        Some(chunk) => (snapshot, chunk),
        None => read_chunk(network, snapshot).await?,
    };
    // The receiver checks this too, but its answer would follow the whole transfer.
    check_snapshot(&chunk, peer.application_version().unwrap_or(0))?;
    let mut bytes = Vec::new();
    Frame { group, stamp, body }.encode(&mut bytes)?;
    write_bytes(&mut connection, &bytes, STALL).await?;
    while !chunk.is_empty() {
        write_frame(&mut connection, &chunk, STALL).await?;
        (snapshot, chunk) = read_chunk(network, snapshot).await?;
    }
    if has_end_frame {
        write_frame(&mut connection, &[], STALL).await?;
    }
    read_frame(&mut connection, MAX_FRAME, &mut bytes, STALL).await?;
    match bytes.split_first() {
        Some((0, _)) => Ok(()),
        refusal => {
            let why = refusal.map(|(_, why)| String::from_utf8_lossy(why)).unwrap_or_default();
            Err(TransferError::NotAccepted(why.into_owned()))
        }
    }
}

/// Receives a snapshot and tells the sender the result.
pub(super) async fn receive(
    network: &Arc<Network>,
    mut caller: Caller,
    mut stream: Connection,
) -> Result<(), CallerError> {
    let stored = store(network, &mut caller, &mut stream).await;
    let answer = stored.as_ref().map_or_else(|why| [&[1], why.to_string().as_bytes()].concat(), |()| vec![0]);
    let answered = write_frame(&mut stream, &answer, STALL).await.map_err(TransferError::from);
    stored.and(answered).map_err(|source| CallerError::Snapshot { peer: caller.id, source })
}

async fn store(
    network: &Arc<Network>,
    caller: &mut Caller,
    stream: &mut Connection,
) -> Result<(), TransferError> {
    let context = network.context();
    let mut chunk = Vec::new();
    read_frame(stream, MAX_FRAME, &mut chunk, STALL).await?;
    let frame = Frame::decode(&chunk)?;
    let route =
        screen(network, caller, frame.group, frame.stamp)?.ok_or(TransferError::NotRunning(frame.group))?;
    let (mut remaining, message) = match frame.body {
        Body::Snapshot { length, message } if message.from == caller.id => (length, message),
        _ => return Err(TransferError::NotAnnounced),
    };
    read_frame(stream, MAX_FRAME, &mut chunk, STALL).await?;
    check_snapshot(&chunk, context.settings.application_version)?;
    let (reply, receiving) = oneshot::channel();
    let sender = FrameSender { member: caller.id, stamp: frame.stamp };
    let mut deliveries = Batches::default();
    route.deliver(&mut deliveries, sender, EventKind::ReceiveSnapshot { message, reply }, None);
    deliveries.flush().await;
    let mut receiving = receiving.await.map_err(|_| TransferError::Stopped)??;
    hooks::reach(frame.group, Moment::SnapshotBegins);
    let has_end_frame = remaining == SnapshotData::UNKNOWN_LENGTH;
    while !(has_end_frame && chunk.is_empty()) {
        let fits = remaining.checked_sub(chunk.len() as u64).filter(|_| !chunk.is_empty());
        remaining = fits.ok_or(TransferError::WrongLength)?;
        let writing = context.tasks.block(move || receiving.write_all(&chunk).map(|()| (receiving, chunk)));
        (receiving, chunk) = writing.await??;
        if remaining == 0 {
            break;
        }
        read_frame(stream, MAX_FRAME, &mut chunk, STALL).await?;
    }
    Ok(context.tasks.block(move || receiving.finish()).await??)
}
