//! Tells a driver, without the mailbox's lock, whether the mailbox has work for it. Most of a
//! group's turns are for a message or a sync, and find none.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The work that waits in a mailbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WaitingWork {
    /// The applier's index.
    pub(crate) applied: u64,
    /// Whether there are reads, or results of the applier besides its index.
    pub(crate) has_requests: bool,
    /// Whether commands can be sent.
    pub(crate) has_commands: bool,
}

/// A copy of [`WaitingWork`]. Whoever adds work releases the mailbox's lock and then wakes the
/// driver. That wakeup orders the accesses.
#[derive(Default)]
pub(super) struct Flags {
    applied: AtomicU64,
    has_requests: AtomicBool,
    has_commands: AtomicBool,
}

impl Flags {
    /// The caller must hold the mailbox's lock.
    pub(super) fn store(&self, waiting: WaitingWork) {
        self.applied.store(waiting.applied, Ordering::Relaxed);
        self.has_requests.store(waiting.has_requests, Ordering::Relaxed);
        self.has_commands.store(waiting.has_commands, Ordering::Relaxed);
    }

    pub(super) fn load(&self) -> WaitingWork {
        WaitingWork {
            applied: self.applied.load(Ordering::Relaxed),
            has_requests: self.has_requests.load(Ordering::Relaxed),
            has_commands: self.has_commands.load(Ordering::Relaxed),
        }
    }
}
