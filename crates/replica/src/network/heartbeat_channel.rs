//! Merges the heartbeats of all groups for one peer into numbered frames, and checks the numbers of
//! the peer's frames.
//!
//! Like all frames, these may be lost. The numbers make every loss visible: the receiver's *epoch*
//! changes whenever a frame is not the successor of the previous one on the same connection.
//! Within one epoch, it has therefore seen all of the sender's heartbeats, in order.
//!
//! A frame without any group's heartbeat is a *host heartbeat*: a sign of life of all of the
//! sender's drivers.

use parking_lot::Mutex;

use crate::wire::frame::{Body, Frame, MAX_HEARTBEATS};
use crate::wire::heartbeat::Heartbeat;
use crate::wire::stamp::Stamp;

#[derive(Default)]
pub(super) struct HeartbeatChannel {
    outgoing: Mutex<OutgoingHeartbeats>,
    incoming: Mutex<IncomingHeartbeats>,
}

#[derive(Default)]
struct OutgoingHeartbeats {
    frames: u64,
    heartbeats: Vec<Heartbeat>,
}

#[derive(Default)]
struct IncomingHeartbeats {
    /// The connection and the number of the frame that would continue the epoch.
    expected: (u64, u64),
    progress: Received,
}

/// The progress of a peer's heartbeat frames.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Received {
    pub(crate) epoch: u64,
    pub(crate) host_heartbeats: u64,
}

impl OutgoingHeartbeats {
    fn take_frame(&mut self) -> Frame {
        self.frames += 1;
        let body = Body::Heartbeats { number: self.frames, heartbeats: std::mem::take(&mut self.heartbeats) };
        Frame { group: 0, stamp: Stamp::default(), body }
    }
}

/// Each `send` is called under the lock, so that frames are queued in the order of their numbers.
impl HeartbeatChannel {
    pub(super) fn push(&self, heartbeat: Heartbeat, send: impl FnOnce(Frame)) {
        let mut outgoing = self.outgoing.lock();
        outgoing.heartbeats.push(heartbeat);
        if outgoing.heartbeats.len() == MAX_HEARTBEATS {
            send(outgoing.take_frame());
        }
    }

    pub(super) fn flush(&self, send: impl FnOnce(Frame)) {
        let mut outgoing = self.outgoing.lock();
        if !outgoing.heartbeats.is_empty() {
            send(outgoing.take_frame());
        }
    }

    pub(super) fn send_host_heartbeat(&self, send: impl Fn(Frame)) {
        let mut outgoing = self.outgoing.lock();
        if !outgoing.heartbeats.is_empty() {
            send(outgoing.take_frame());
        }
        send(outgoing.take_frame());
    }

    /// Records the arrival of a frame on the connection with this nonzero id. Returns the frame's
    /// epoch.
    pub(super) fn receive(&self, connection: u64, number: u64, heartbeats: &[Heartbeat]) -> u64 {
        let mut incoming = self.incoming.lock();
        let expected = std::mem::replace(&mut incoming.expected, (connection, number.wrapping_add(1)));
        incoming.progress.epoch += u64::from(expected != (connection, number));
        incoming.progress.host_heartbeats += u64::from(heartbeats.is_empty());
        incoming.progress.epoch
    }

    pub(super) fn received(&self) -> Received {
        self.incoming.lock().progress
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_irregularity_begins_an_epoch() {
        let channel = HeartbeatChannel::default();
        let lost = (7, 4);
        let late = (7, 3);
        let repeated = (7, 3);
        let reconnected = (8, 5);
        let frames = [(7, 1), (7, 2), lost, late, repeated, (7, 4), reconnected, (8, 6)];
        let epochs = frames.map(|(connection, number)| channel.receive(connection, number, &[]));
        assert_eq!(epochs, [1, 1, 2, 3, 4, 4, 5, 5]);
    }
}
