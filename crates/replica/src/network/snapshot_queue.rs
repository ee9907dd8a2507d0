//! Decides when a snapshot is sent: in the order of the requests, a few at a time.
//!
//! A snapshot that waits has an open file, so only those with a *seat* keep theirs. The others are
//! opened again when they get a seat. Each receiver has its own seats and only some of the
//! transfers, so a slow one does not hold up the others.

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
        let of_receiver = self.of(seat.receiver()).transfers.acquire_owned().await.ok();
        let of_host = Arc::clone(&self.transfers).acquire_owned().await.ok();
        Turn { _seat: seat, _permits: [of_receiver, of_host] }
    }
}
