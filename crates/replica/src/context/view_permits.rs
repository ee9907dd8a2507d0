//! Limits the views of databases that are open for one receiver. Each holds a thread and a
//! transaction, and a new host may need the snapshots of thousands of groups at once.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub(crate) struct ViewPermits {
    per_receiver: usize,
    receivers: Mutex<HashMap<u64, Arc<Semaphore>>>,
}

impl ViewPermits {
    pub(super) fn new(per_receiver: usize) -> ViewPermits {
        ViewPermits { per_receiver, receivers: Mutex::default() }
    }

    pub(crate) fn try_take(&self, receiver: u64) -> Option<OwnedSemaphorePermit> {
        let mut receivers = self.receivers.lock();
        let permits =
            receivers.entry(receiver).or_insert_with(|| Arc::new(Semaphore::new(self.per_receiver)));
        Arc::clone(permits).try_acquire_owned().ok()
    }
}
