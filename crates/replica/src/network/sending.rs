//! Takes a member's queue to that member: connects when there is something to send, and again after a pause when that fails.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::mpsc::Receiver;
use tokio::time::{Instant, timeout, timeout_at};

use super::frame::{Frame, put_frame};
use super::handshake::{Purpose, connect};
use super::router::{Network, Peer};
use crate::transport::Connection;

/// Between two attempts; twice as long each time.
const SHORTEST: Duration = Duration::from_millis(50);
const LONGEST: Duration = Duration::from_secs(1);

/// A member that takes nothing for so long is taken for gone.
const STUCK: Duration = Duration::from_secs(10);

/// After such a silence a member is told that this one is still there.
const QUIET: Duration = Duration::from_secs(5);

/// Bytes that are written together.
const TOGETHER: usize = 256 << 10;

/// Sends what is queued for a member, as long as there is a queue. What comes while the member cannot be reached is lost: later it would be
/// of no use.
pub(super) async fn deliver(network: Arc<Network>, to: u64, peer: Arc<Peer>, mut queue: Receiver<Frame>) {
    let mut pause = SHORTEST;
    while let Some(first) = queue.recv().await {
        peer.took(&first);
        let why = match connect(&network, to, Purpose::Messages).await {
            Ok(connection) => {
                peer.set_trouble(None);
                pause = SHORTEST;
                forward(connection, first, &peer, &mut queue).await
            }
            Err(why) => {
                network.lost(to, first);
                Err(why)
            }
        };
        let Err(why) = why else { return };
        peer.set_trouble(Some(why));
        let until = Instant::now() + pause;
        while let Ok(frame) = timeout_at(until, queue.recv()).await {
            let Some(frame) = frame else { return };
            peer.took(&frame);
            network.lost(to, frame);
        }
        pause = LONGEST.min(2 * pause);
    }
}

/// Writes frames until there is no queue any more, or an error.
async fn forward(
    connection: Connection,
    first: Frame,
    peer: &Peer,
    queue: &mut Receiver<Frame>,
) -> Result<(), String> {
    let (mut from, mut to) = tokio::io::split(connection);
    let (mut bytes, mut nothing) = (Vec::new(), [0]);
    let mut next = Some(first);
    loop {
        bytes.clear();
        while let Some(frame) = next {
            frame.put(&mut bytes).map_err(|e| e.to_string())?;
            next = if bytes.len() < TOGETHER { queue.try_recv().ok() } else { None };
            next.iter().for_each(|frame| peer.took(frame));
        }
        if bytes.is_empty() {
            put_frame(&mut bytes, &[]).map_err(|e| e.to_string())?;
        }
        let writing = async {
            to.write_all(&bytes).await?;
            to.flush().await
        };
        match timeout(STUCK, writing).await {
            Ok(written) => written.map_err(|e| e.to_string())?,
            Err(_) => return Err(format!("it has taken nothing for {} s", STUCK.as_secs())),
        }
        tokio::select! {
            frame = timeout(QUIET, queue.recv()) => match frame {
                Ok(None) => return Ok(()),
                frame => next = frame.ok().flatten(),
            },
            // Nothing is said in this direction.
            _ = from.read(&mut nothing) => return Err("the connection was closed at the other end".to_owned()),
        }
        next.iter().for_each(|frame| peer.took(frame));
    }
}
