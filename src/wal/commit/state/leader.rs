//! Flush leadership: whether there is a leader, which thread should lead next, and by when.

use std::time::Instant;

use crate::wal::commit::linger::Backoff;

/// The thread that leads a flush.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flusher {
    /// An application thread.
    Caller,
    /// The committer of this generation. The generation rises when a stalled committer is replaced.
    Committer(u64),
}

/// The committer's state, which determines when other threads have to wake it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum CommitterState {
    /// Running, or sleeping briefly while blocks keep coming. It need not be woken.
    #[default]
    Active,
    /// Sleeping, but no longer than the stall threshold. A thread that begins or completes a flush
    /// wakes it.
    Sleeping,
    /// Sleeping longer than the stall threshold, or without a timeout. A thread that begins any I/O
    /// that could stall wakes it too.
    Parked,
    /// Running a user callback, which may take arbitrarily long.
    InCallback,
}

/// Flush leadership: whether a thread leads the flush, when a delayed sync is due, and the state of
/// the committer thread.
#[derive(Debug, Default)]
pub(crate) struct Leader {
    /// Some thread is the flush leader. Stays set while leadership is handed over.
    held: bool,
    /// The staged data need not be flushed before this time, unless somebody waits for it.
    sync_deadline: Option<Instant>,
    committer: CommitterState,
    /// The number of committers that have stalled and been replaced.
    generation: u64,
    /// Several threads are writing, so the committer should lead and linger for them.
    concurrent_writers: bool,
    backoff: Backoff,
}

/// Leadership.
impl Leader {
    pub(crate) fn is_held(&self) -> bool {
        self.held
    }

    /// Makes the calling thread the leader. There must be no leader, or only a stalled one that
    /// this thread replaces.
    pub(crate) fn acquire(&mut self) {
        self.held = true;
    }

    /// Makes the calling thread the leader if there is none. Returns whether it did.
    pub(crate) fn try_acquire(&mut self) -> bool {
        !std::mem::replace(&mut self.held, true)
    }

    pub(crate) fn release(&mut self) {
        self.held = false;
    }
}

/// Delayed sync.
impl Leader {
    /// Lets the staged data stay unsynced until `deadline`.
    pub(crate) fn delay_sync(&mut self, deadline: Instant) {
        self.sync_deadline = Some(deadline);
    }

    /// Makes the staged data due for flushing now. Returns whether its sync had been delayed.
    pub(crate) fn cancel_sync_delay(&mut self) -> bool {
        self.sync_deadline.take().is_some()
    }

    pub(crate) fn sync_deadline(&self) -> Option<Instant> {
        self.sync_deadline
    }

    /// Whether the sync is delayed and its deadline has not passed.
    pub(crate) fn sync_can_wait(&self) -> bool {
        self.sync_deadline.is_some_and(|deadline| Instant::now() < deadline)
    }
}

/// The committer thread.
impl Leader {
    pub(crate) fn committer(&self) -> CommitterState {
        self.committer
    }

    /// The committer is about to release the commit lock in order to sleep or to run a callback.
    pub(crate) fn suspend_committer(&mut self, state: CommitterState) {
        self.committer = state;
    }

    /// The committer holds the commit lock again.
    pub(crate) fn resume_committer(&mut self) {
        self.committer = CommitterState::Active;
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    /// Deposes a stalled committer. Returns the generation of its successor.
    pub(crate) fn replace_committer(&mut self) -> u64 {
        self.generation += 1;
        self.generation
    }

    /// Whether `flusher` is a committer that has been replaced.
    pub(crate) fn is_deposed(&self, flusher: Flusher) -> bool {
        matches!(flusher, Flusher::Committer(generation) if generation != self.generation)
    }
}

/// Lingering.
impl Leader {
    /// Called when a block has become durable. Decides whether the committer leads the next flush
    /// and lingers before it (waits briefly for more batches). `would_help` says whether the
    /// current waiters would gain from that: see `Pipeline::update_concurrency`.
    pub(crate) fn update_concurrency(&mut self, would_help: bool) {
        self.concurrent_writers = self.backoff.tick() && would_help;
    }

    pub(crate) fn has_concurrent_writers(&self) -> bool {
        self.concurrent_writers
    }

    /// A copy of the backoff that suspends lingering, for the leader to update while it lingers
    /// without the commit lock.
    pub(crate) fn begin_linger(&self) -> Backoff {
        self.backoff
    }

    /// Stores the backoff that the leader updated while it lingered.
    pub(crate) fn end_linger(&mut self, backoff: Backoff) {
        self.backoff = backoff;
    }
}
