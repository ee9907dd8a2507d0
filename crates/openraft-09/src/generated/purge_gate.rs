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
                state.waiters.push(send);
                receive
            };
            let (Ok(()) | Err(oneshot::Canceled)) = changed.await;
        }
    }
}
