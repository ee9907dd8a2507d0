//! Takes the connections that other members open, and hands what they say to the drivers.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::BufReader;
use tokio::time::{sleep, timeout};

use super::frame::{ANY, Frame, next_frame};
use super::handshake::{self, Purpose, welcome};
use super::router::Network;
use super::snapshots;
use crate::event::{Event, Route, What};
use crate::transport::Connection;

/// A member that says nothing for so long is gone: it would say that it is still there.
const SILENCE: Duration = Duration::from_secs(30);

/// After an error of the listener, for example when there are too many open files.
const PAUSE: Duration = Duration::from_millis(100);

/// Accepts connections, for ever.
pub(super) async fn accept(network: Arc<Network>) {
    loop {
        match network.transport.next().await {
            Ok(connection) => {
                let Ok(permit) = Arc::clone(&network.connections).try_acquire_owned() else {
                    network.set_refused("there are too many connections".to_owned());
                    continue;
                };
                let this = Arc::clone(&network);
                network.tasks.spawn(async move {
                    if let Err(why) = serve(&this, connection).await {
                        this.set_refused(why);
                    }
                    drop(permit);
                });
            }
            Err(e) => {
                network.set_refused(e.to_string());
                sleep(PAUSE).await;
            }
        }
    }
}

async fn serve(network: &Arc<Network>, connection: Connection) -> Result<(), String> {
    let mut stream = BufReader::with_capacity(1 << 16, connection);
    let greeted = timeout(handshake::WITHIN, welcome(network, &mut stream)).await;
    let (from, purpose) = greeted.map_err(|_| "somebody connected and said nothing")??;
    if purpose == Purpose::Snapshot {
        return snapshots::receive(network, from, &mut stream).await;
    }
    let mut body = Vec::new();
    loop {
        match timeout(SILENCE, next_frame(&mut stream, ANY, &mut body)).await {
            Ok(Ok(true)) => {}
            // The member has ended, or cannot be reached: that shows elsewhere.
            Ok(Ok(false)) | Err(_) => return Ok(()),
            Ok(Err(e)) if e.kind() != std::io::ErrorKind::InvalidData => return Ok(()),
            Ok(Err(e)) => return Err(format!("member {from}: {e}")),
        }
        if let Some(frame) = Frame::read(&body).map_err(|e| format!("member {from}: {e}"))? {
            hand_over(network, from, frame).await;
        }
    }
}

/// Gives a frame to the driver of its group. If that is behind, the member that sent it waits.
async fn hand_over(network: &Arc<Network>, from: u64, frame: Frame) {
    let (group, what) = match frame {
        Frame::Message { group, message } if message.from == from => (group, What::Message(message)),
        Frame::Command { group, entry } => (group, What::Command { from, entry }),
        Frame::NotTaken { group, session, number, never } => {
            (group, What::NotTaken { session, number, never })
        }
        Frame::Goal { group, number, goal } => {
            let this = Arc::clone(network);
            let reply = Box::new(move |reply| {
                // If it is lost, the leader is asked again.
                this.send(from, Frame::Reply { group, number, reply });
            });
            (group, What::Goal { goal, reply })
        }
        Frame::Reply { number, reply, .. } => return network.reply(number, reply),
        Frame::Message { .. } | Frame::Snapshot { .. } => return,
    };
    if let Some(Route { driver, place }) = network.route(group) {
        // A driver that is gone is like a lost message.
        drop(driver.send(Event { place, what }).await);
    }
}
