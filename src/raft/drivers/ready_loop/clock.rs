//! Counts the ticks that the application gives raft, which the loop does not see itself.

use ::raft::{Raft, StateRole};

use crate::raft::SafeStorage;

/// Reads raft's election timer. It misses the ticks before a direct call of `RawNode::step` that
/// restarts the timer, unless the loop is called in between. That only delays a retry.
#[derive(Debug, Default)]
pub(super) struct Clock {
    elapsed: usize,
    was_leader: bool,
    /// The ticks that were counted and not taken.
    ticks: u64,
}

impl Clock {
    /// Whether raft may have been ticked since the ticks were last taken.
    pub(super) fn has_ticks(&self, raft: &Raft<SafeStorage>) -> bool {
        self.ticks > 0 || self.elapsed != raft.election_elapsed
    }

    /// Whether [`Clock::take_ticks`] would return 0 and change nothing.
    #[inline]
    pub(super) fn is_current(&self, raft: &Raft<SafeStorage>) -> bool {
        !self.has_ticks(raft) && self.was_leader == (raft.state == StateRole::Leader)
    }

    pub(super) fn take_ticks(&mut self, raft: &Raft<SafeStorage>) -> u64 {
        self.count(raft);
        std::mem::take(&mut self.ticks)
    }

    /// Counts the ticks since the timer was last read.
    pub(super) fn count(&mut self, raft: &Raft<SafeStorage>) {
        let now = raft.election_elapsed;
        let ticks = match now.checked_sub(self.elapsed) {
            Some(ticks) => ticks,
            // A leader's timer wraps around. A follower's starts again with each message.
            None if self.was_leader && raft.state == StateRole::Leader => {
                raft.election_timeout().saturating_sub(self.elapsed - now)
            }
            None => now,
        };
        self.ticks = self.ticks.saturating_add(ticks as u64);
        self.skip(raft);
    }

    /// Reads the timer after something else than a tick may have changed it.
    pub(super) fn skip(&mut self, raft: &Raft<SafeStorage>) {
        self.elapsed = raft.election_elapsed;
        self.was_leader = raft.state == StateRole::Leader;
    }
}
