//! Decides when a snapshot is sent: in the order of the requests, a few at a time.
//!
//! A snapshot that waits has an open file, so only those with a *seat* keep theirs. The others are
//! opened again when they get a seat. Each receiver has its own seats and only some of the
//! host's transfers, so a slow one does not hold up the others. Several stalled receivers can hold
//! all of those, so each receiver also has one transfer in reserve.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::context::limits::Limits;
use crate::mailbox::route::Seat;

pub(super) struct SnapshotQueue {
    limits: Limits,
    transfers: Arc<Semaphore>,
    receivers: Mutex<HashMap<u64, ReceiverQueue>>,
}

#[derive(Clone)]
struct ReceiverQueue {
    seats: Arc<Semaphore>,
    transfers: Arc<Semaphore>,
    reserved_transfer: Arc<Semaphore>,
}

/// The right to send one snapshot.
pub(super) struct Turn {
    _seat: Seat,
    _permits: [Option<OwnedSemaphorePermit>; 2],
}

/// The semaphores are never closed, so waiting for a permit cannot fail.
impl SnapshotQueue {
    pub(super) fn new(limits: Limits) -> SnapshotQueue {
        let transfers = Arc::new(Semaphore::new(limits.snapshot_transfers));
        SnapshotQueue { limits, transfers, receivers: Mutex::default() }
    }

    fn of(&self, receiver: u64) -> ReceiverQueue {
        let new = || ReceiverQueue {
            seats: Arc::new(Semaphore::new(self.limits.snapshot_seats)),
            transfers: Arc::new(Semaphore::new(self.limits.transfers_per_receiver())),
            reserved_transfer: Arc::new(Semaphore::new(1)),
        };
        self.receivers.lock().entry(receiver).or_insert_with(new).clone()
    }

    pub(super) fn free_seat(&self, receiver: u64) -> Option<Seat> {
        let permit = self.of(receiver).seats.try_acquire_owned().ok()?;
        Some(Seat::new(receiver, Some(permit)))
    }

    pub(super) async fn seat(&self, receiver: u64) -> Seat {
        Seat::new(receiver, self.of(receiver).seats.acquire_owned().await.ok())
    }

    pub(super) async fn turn(&self, seat: Seat) -> Turn {
        let receiver = self.of(seat.receiver());
        let of_receiver = receiver.transfers.acquire_owned().await.ok();
        let of_host = tokio::select! {
            biased;
            shared = Arc::clone(&self.transfers).acquire_owned() => shared.ok(),
            reserved = receiver.reserved_transfer.acquire_owned() => reserved.ok(),
        };
        Turn { _seat: seat, _permits: [of_receiver, of_host] }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    /// Begins transfers to a receiver until the next one has to wait.
    async fn begin_all(queue: &SnapshotQueue, receiver: u64) -> Vec<Turn> {
        let mut turns = Vec::new();
        while let Ok(turn) = timeout(Duration::from_secs(1), queue.turn(queue.seat(receiver).await)).await {
            turns.push(turn);
        }
        turns
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_receivers_leave_one_transfer_to_each_other_receiver() {
        let queue = SnapshotQueue::new(Limits::DEFAULT);
        let stalled = [begin_all(&queue, 2).await, begin_all(&queue, 3).await];
        assert_eq!(stalled.iter().flatten().count(), Limits::DEFAULT.snapshot_transfers);
        assert_eq!(begin_all(&queue, 4).await.len(), 1);
        drop(stalled);
        assert_eq!(begin_all(&queue, 4).await.len(), Limits::DEFAULT.transfers_per_receiver());
    }
}
