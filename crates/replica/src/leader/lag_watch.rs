//! Notices followers that are up, lack entries, and receive none.
//!
//! Their leader may be unable to read its log or its snapshot. The node notices a hanging disk only
//! by a write, so the leader then *probes* its disk with an empty entry.

/// The longest time between two probes, in checks. A follower may be stuck for reasons of its own.
const MAX_INTERVAL: u64 = 32;

/// After this many checks, no round trip explains the lack of progress.
const LASTING_CHECKS: u64 = 8;

#[derive(Default)]
pub(crate) struct LagWatch {
    /// The sum of the waiting followers' match indexes at the last check.
    matched: Option<u64>,
    checks_without_progress: u64,
}

impl LagWatch {
    /// Takes the match indexes of the waiting followers. Returns whether a probe is due.
    pub(crate) fn check(&mut self, waiting: impl Iterator<Item = u64>) -> bool {
        let matched = waiting.reduce(u64::wrapping_add);
        let is_stuck = std::mem::replace(&mut self.matched, matched) == matched && matched.is_some();
        let checks = if is_stuck { self.checks_without_progress + 1 } else { 0 };
        self.checks_without_progress = checks;
        is_stuck && (checks.is_power_of_two() || checks.is_multiple_of(MAX_INTERVAL))
    }

    pub(crate) fn has_lasted(&self) -> bool {
        self.checks_without_progress >= LASTING_CHECKS
    }
}
