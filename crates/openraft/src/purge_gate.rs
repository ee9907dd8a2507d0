//! Holds back a purge until a durable snapshot covers the purged entries.
//!
//! When a follower receives a snapshot, openraft 0.9 purges the log while another task is still
//! installing the snapshot. A crash in between would leave neither the entries nor the snapshot,
//! and the node could never start again.

use futures_channel::oneshot;
use parking_lot::Mutex;

/// Shared by a group's log store, which waits, and its state machine, which saves snapshots.
#[derive(Default)]
pub(crate) struct PurgeGate(Mutex<State>);

#[derive(Default)]
struct State {
    /// The durable snapshot covers the entries below this index.
    covered: u64,
    /// No further snapshot will be saved.
    closed: bool,
    /// Dropping a sender wakes its task.
    waiters: Vec<oneshot::Sender<()>>,
}

impl PurgeGate {
    /// Records that a durable snapshot covers the entries below `end`.
    pub(crate) fn advance(&self, end: u64) {
        self.update(|state| state.covered = state.covered.max(end));
    }

    /// Fails every purge that the current snapshot does not cover.
    pub(crate) fn close(&self) {
        self.update(|state| state.closed = true);
    }

    fn update(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.0.lock();
        change(&mut state);
        let waiters = std::mem::take(&mut state.waiters);
        drop(state);
        drop(waiters);
    }

    /// Waits until a durable snapshot covers `index`. Returns `false` if none ever will.
    pub(crate) async fn wait(&self, index: u64) -> bool {
        loop {
            let changed = {
                let mut state = self.0.lock();
                if index < state.covered || state.closed {
                    return index < state.covered;
                }
                let (send, receive) = oneshot::channel();
                // Discard the waits that were dropped.
                state.waiters.retain(|waiter| !waiter.is_canceled());
                state.waiters.push(send);
                receive
            };
            let (Ok(()) | Err(oneshot::Canceled)) = changed.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn dropped_waits_do_not_pile_up() {
        let gate = PurgeGate::default();
        for _ in 0..100 {
            assert!(pin!(gate.wait(1)).poll(&mut Context::from_waker(Waker::noop())).is_pending());
        }
        assert_eq!(gate.0.lock().waiters.len(), 1);
    }
}
