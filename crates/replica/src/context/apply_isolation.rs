//! Decides whether a host's in-memory state machines must all run on the blocking pool.
//!
//! Nothing tells that a command is slow before it has run. The groups of a host usually have the
//! same kind of state machine, so one slow command is a warning for all of them. So are shorter
//! commands of many groups in a row, which keep a driver from its timers just as long.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::settings::Settings;

/// The ticks for which a slow command keeps the isolation on. It ends because the cause may have
/// been a pause of the whole process.
const ISOLATION_TICKS: u64 = 6000;

/// A shorter time slice costs about as much as a group's Raft work, and is not worth a lock.
const NEGLIGIBLE: Duration = Duration::from_micros(100);

pub(crate) struct ApplyIsolation {
    is_permanent: bool,
    /// A command that takes this long counts as slow.
    slow: Duration,
    lifetime: Duration,
    /// Whether `last_slow` is set. Every batch asks, and must not contend.
    has_been_slow: AtomicBool,
    last_slow: Mutex<Option<Instant>>,
    /// When the runtime will have had as much time for other work as the commands have taken.
    repaid_at: Mutex<Option<Instant>>,
}

impl ApplyIsolation {
    pub(super) fn new(settings: &Settings) -> ApplyIsolation {
        ApplyIsolation {
            is_permanent: settings.isolates_apply,
            slow: settings.tick / 2,
            lifetime: settings.ticks(ISOLATION_TICKS),
            has_been_slow: AtomicBool::new(false),
            last_slow: Mutex::default(),
            repaid_at: Mutex::default(),
        }
    }

    /// Takes the time by which a state machine has exceeded its time slice.
    pub(crate) fn record_overrun(&self, overrun: Duration) {
        if overrun >= self.slow {
            let mut last_slow = self.last_slow.lock();
            *last_slow = Some(Instant::now());
            self.has_been_slow.store(true, Ordering::Relaxed);
        }
    }

    /// Takes the length of a time slice that has just ended on a thread of the runtime.
    pub(crate) fn record_on_runtime(&self, elapsed: Duration) {
        if elapsed < NEGLIGIBLE {
            return;
        }
        let now = Instant::now();
        let mut repaid_at = self.repaid_at.lock();
        // The slice itself has repaid nothing.
        let earlier = repaid_at.map_or(Duration::ZERO, |at| (at + elapsed).saturating_duration_since(now));
        let debt = earlier + elapsed;
        *repaid_at = Some(now + debt);
        drop(repaid_at);
        self.record_overrun(debt);
    }

    pub(crate) fn is_on(&self) -> bool {
        if self.is_permanent || !self.has_been_slow.load(Ordering::Relaxed) {
            return self.is_permanent;
        }
        let mut last_slow = self.last_slow.lock();
        last_slow.take_if(|at| at.elapsed() >= self.lifetime);
        self.has_been_slow.store(last_slow.is_some(), Ordering::Relaxed);
        last_slow.is_some()
    }
}
