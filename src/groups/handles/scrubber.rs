//! The scrubber's thread. Like the [purge thread](crate::groups::purge::purger), it does not keep
//! the log open, and exits before the last handle closes the log.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use crate::groups::types::options::ScrubSchedule;
use crate::groups::worker::{Stop, Worker};
use crate::io::Opener;

/// The longest delay of the first pass, which keeps the scrubber from competing with the
/// application's startup I/O.
const FIRST_PASS_AFTER: Duration = Duration::from_mins(1);

/// The longest interval between scrub passes. The cap keeps `Instant` arithmetic from overflowing.
const MAX_INTERVAL: Duration = Duration::from_secs(1 << 30);

/// The handle to the scrubber's thread, which may not have been started. Dropping it stops the
/// thread.
#[derive(Debug)]
pub(in crate::groups) struct Scrubber {
    worker: Worker<StopFlag>,
}

#[derive(Debug, Default)]
struct StopFlag {
    is_set: Mutex<bool>,
    wake: Condvar,
}

impl StopFlag {
    /// Sleeps, and returns `false` as soon as the thread should exit.
    fn sleep(&self, time: Duration) -> bool {
        let mut is_set = self.is_set.lock();
        self.wake.wait_while_until(&mut is_set, |is_set| !*is_set, Instant::now() + time);
        !*is_set
    }
}

impl Stop for StopFlag {
    const WRITES: bool = true;

    fn request_stop(&self) {
        *self.is_set.lock() = true;
        self.wake.notify_one();
    }
}

/// Limits the rate at which one pass reads.
pub(in crate::groups) struct Throttle {
    stop: Arc<StopFlag>,
    bytes_per_second: u64,
}

impl Throttle {
    /// Waits before a read of `bytes`. Returns `false` if the scrubber was stopped.
    pub(in crate::groups) fn wait(&self, bytes: u64) -> bool {
        self.stop.sleep(Duration::from_nanos(bytes * 1_000_000_000 / self.bytes_per_second))
    }
}

impl Scrubber {
    pub(in crate::groups) fn new(opener: Opener) -> Self {
        Scrubber { worker: Worker::new(opener, StopFlag::default()) }
    }

    /// Starts the thread, unless it is already running. `pass` must not own this scrubber.
    pub(in crate::groups) fn start(
        &self,
        schedule: ScrubSchedule,
        pass: impl Fn(Throttle) + Send + 'static,
    ) -> io::Result<()> {
        let interval = schedule.interval.min(MAX_INTERVAL);
        let bytes_per_second = schedule.bytes_per_second.max(1);
        let run = move |stop: Arc<StopFlag>| {
            let mut pause = interval.min(FIRST_PASS_AFTER);
            while stop.sleep(pause) {
                let begun = Instant::now();
                pass(Throttle { stop: Arc::clone(&stop), bytes_per_second });
                pause = interval.saturating_sub(begun.elapsed());
            }
        };
        self.worker.start("seawall-scrub", run).map(drop)
    }

    /// Stops the scrubber's thread after its current read.
    pub(in crate::groups) fn stop(&self) {
        self.worker.stop();
    }
}
