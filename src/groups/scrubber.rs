//! The scrubber's thread. Like the [purge thread](crate::groups::purge::purger), it does not keep
//! the log open, and exits before the last handle closes the log.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use super::scrub::{ScrubFiles, pass};
use crate::groups::error::Result;
use crate::groups::shared::Shared;
use crate::io::Opener;

/// The longest delay of the first pass, which keeps the scrubber from competing with the
/// application's startup I/O.
const FIRST_PASS_AFTER: Duration = Duration::from_secs(60);

/// The longest interval between scrub passes. The cap keeps `Instant` arithmetic from overflowing.
const MAX_INTERVAL: Duration = Duration::from_secs(1 << 30);

/// The rate and frequency of background scrubbing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Schedule {
    pub(crate) bytes_per_second: u64,
    pub(crate) interval: Duration,
}

impl Schedule {
    pub(crate) fn check(self) -> crate::Result<()> {
        if self.bytes_per_second > 0 && !self.interval.is_zero() {
            return Ok(());
        }
        let what = "scrub needs a rate and an interval above 0; leave it out for no scrubber".to_owned();
        Err(crate::Error::InvalidOptions { what })
    }
}

/// The handle to the scrubber's thread, which may not have been started. Dropping it stops the
/// thread.
#[derive(Debug)]
pub(in crate::groups) struct Scrubber {
    opener: Opener,
    stop: Arc<Stop>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

#[derive(Debug, Default)]
struct Stop(Mutex<bool>, Condvar);

impl Stop {
    /// Sleeps, and returns `false` as soon as the thread should exit.
    fn sleep(&self, time: Duration) -> bool {
        let mut is_stopped = self.0.lock();
        self.1.wait_while_until(&mut is_stopped, |is_stopped| !*is_stopped, Instant::now() + time);
        !*is_stopped
    }
}

impl Scrubber {
    pub(in crate::groups) fn new(opener: Opener) -> Self {
        Scrubber { opener, stop: Arc::default(), thread: Mutex::new(None) }
    }

    /// Starts the thread, unless it is already running. `shared` must not own this scrubber.
    pub(in crate::groups) fn start(
        &self,
        shared: Shared,
        schedule: Schedule,
        files: Option<ScrubFiles>,
    ) -> Result<()> {
        let mut thread = self.thread.lock();
        let stop = Arc::clone(&self.stop);
        if thread.is_some() {
            return Ok(());
        }
        let interval = schedule.interval.min(MAX_INTERVAL);
        let rate = schedule.bytes_per_second.max(1);
        let dir = shared.store().wal.disk().path().to_owned();
        let run = move || {
            let mut pause = interval.min(FIRST_PASS_AFTER);
            while stop.sleep(pause) {
                let begun = Instant::now();
                let stop = Arc::clone(&stop);
                let wait = move |bytes: u64| stop.sleep(Duration::from_nanos(bytes * 1_000_000_000 / rate));
                // The result is not needed: `pass` has already logged each problem and told the
                // observer.
                drop(pass(&shared, files.as_ref(), wait));
                pause = interval.saturating_sub(begun.elapsed());
            }
        };
        let spawned = std::thread::Builder::new().name("seawall-scrub".into()).spawn(run);
        *thread = Some(spawned.map_err(crate::Error::at("start a thread for", dir))?);
        Ok(())
    }

    /// Stops the scrubber's thread after its current read. Joins that thread, unless it could be
    /// waiting for the calling thread.
    pub(in crate::groups) fn stop(&self) {
        *self.stop.0.lock() = true;
        self.stop.1.notify_one();
        let thread = self.thread.lock().take();
        if let Some(thread) = thread
            && thread.thread().id() != std::thread::current().id()
            && self.opener.may_close().is_ok()
        {
            // The panic hook has already reported any panic of the thread.
            drop(thread.join());
        }
    }
}

impl Drop for Scrubber {
    fn drop(&mut self) {
        if self.opener.is_here() {
            self.stop();
        } else {
            // This is a forked child, and the scrubber's thread exists only in the parent.
            std::mem::forget(self.thread.get_mut().take());
        }
    }
}
