//! Snapshots: each has a connection of its own, so that no message waits behind it, and memory for a piece at a time.

use std::io::{Read as _, Write as _};
use std::sync::Arc;
use std::time::Duration;

use seawall::raft::OutgoingSnapshot;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::frame::{ANY, Frame, next_frame};
use super::handshake::{Purpose, connect, say};
use super::router::Network;
use crate::event::{Event, Route, What};
use crate::transport::Stream;

const PIECE: usize = 256 << 10;

/// For each piece, and for the answer, before which the receiver waits for its disk.
const WITHIN: Duration = Duration::from_secs(60);

/// Sends a snapshot to the member that it is for, and tells the driver what became of it.
pub(crate) fn send_snapshot(network: &Arc<Network>, route: Route, group: u64, snapshot: OutgoingSnapshot) {
    // One that is dropped counts as failed, and raft asks for another one soon.
    let Ok(permit) = Arc::clone(&network.snapshots).try_acquire_owned() else { return };
    let (this, to) = (Arc::clone(network), snapshot.to());
    network.tasks.spawn(async move {
        let delivered = send(&this, group, snapshot).await.is_ok();
        drop(permit);
        // A driver that is gone needs no report.
        let what = What::SnapshotSent { to, delivered };
        drop(route.driver.send(Event { place: route.place, what }).await);
    });
}

async fn send(network: &Network, group: u64, mut snapshot: OutgoingSnapshot) -> Result<(), String> {
    let mut connection = connect(network, snapshot.to(), Purpose::Snapshot).await?;
    let head =
        Frame::Snapshot { group, length: snapshot.len(), message: Box::new(snapshot.message().clone()) };
    let late = |_| "the member takes too long".to_owned();
    let mut bytes = Vec::new();
    head.put(&mut bytes).map_err(|e| e.to_string())?;
    let body = bytes.get(4..).unwrap_or_default();
    timeout(WITHIN, say(&mut connection, body)).await.map_err(late)??;
    loop {
        let reading = network.tasks.block(move || {
            let mut piece = Vec::new();
            let read = (&mut snapshot).take(PIECE as u64).read_to_end(&mut piece);
            (snapshot, read.map(|_| piece))
        });
        let (rest, piece) = reading.await?;
        snapshot = rest;
        let piece = piece.map_err(|e| e.to_string())?;
        if piece.is_empty() {
            break;
        }
        timeout(WITHIN, say(&mut connection, &piece)).await.map_err(late)??;
    }
    let mut answer = Vec::new();
    let answered = timeout(WITHIN, next_frame(&mut connection, ANY, &mut answer)).await.map_err(late)?;
    match answered {
        Ok(true) if answer == [0] => Ok(()),
        _ => Err("the member has not taken it".to_owned()),
    }
}

/// Receives a snapshot, and says whether that went well.
pub(super) async fn receive(network: &Network, from: u64, stream: &mut impl Stream) -> Result<(), String> {
    let done = take(network, from, stream).await;
    say(stream, &[u8::from(done.is_err())]).await?;
    done
}

async fn take(network: &Network, from: u64, stream: &mut impl Stream) -> Result<(), String> {
    let late = |_| format!("member {from} stopped in the middle of a snapshot");
    let mut body = Vec::new();
    let read = timeout(WITHIN, next_frame(stream, ANY, &mut body)).await.map_err(late)?;
    let frame = read.and_then(|_| Frame::read(&body)).map_err(|e| e.to_string())?;
    let Some(Frame::Snapshot { group, length, message }) = frame else {
        return Err(format!("member {from} sent something else than a snapshot"));
    };
    let Some(Route { driver, place }) = network.route(group).filter(|_| message.from == from) else {
        return Err(format!("group {group} is not here, or the snapshot is not of member {from}"));
    };
    let (reply, receiving) = oneshot::channel();
    let gone = "this member is stopping";
    let event = Event { place, what: What::Receive { message, reply } };
    driver.send(event).await.map_err(|_| gone)?;
    let mut receiving = receiving.await.map_err(|_| gone)??;
    let mut left = length;
    while left > 0 {
        let is_there = timeout(WITHIN, next_frame(stream, ANY, &mut body)).await.map_err(late)?;
        if !is_there.map_err(|e| e.to_string())? || body.is_empty() || body.len() as u64 > left {
            return Err(format!("member {from} sent a snapshot of another length than it said"));
        }
        left -= body.len() as u64;
        let piece = std::mem::take(&mut body);
        let writing = network.tasks.block(move || {
            let written = receiving.write_all(&piece);
            (receiving, written)
        });
        let (rest, written) = writing.await?;
        receiving = rest;
        written.map_err(|e| e.to_string())?;
    }
    network.tasks.block(move || receiving.finish()).await?.map_err(|e| e.to_string())
}
