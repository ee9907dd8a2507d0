//! Defers Ctrl-C and `SIGTERM` until the benchmark has removed its files.

use std::ffi::c_int;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use signal_hook::consts::{SIGINT, SIGTERM};

use crate::failure::Failure;

const SIGNALS: [c_int; 2] = [SIGINT, SIGTERM];

/// The position in [`SIGNALS`] of the signal that was received, or `usize::MAX`.
static RECEIVED: LazyLock<Arc<AtomicUsize>> = LazyLock::new(|| Arc::new(AtomicUsize::new(usize::MAX)));

/// Runs `work` with the signals deferred. If one arrives, the process then ends by that signal, so
/// that a calling shell sees the interruption.
pub(super) fn deferred<T>(work: impl FnOnce() -> Result<T, Failure>) -> Result<T, Failure> {
    for (position, signal) in SIGNALS.into_iter().enumerate() {
        signal_hook::flag::register_usize(signal, Arc::clone(&RECEIVED), position)?;
    }
    let result = work();
    let Some(signal) = received() else { return result };
    crate::progress::stop();
    signal_hook::low_level::emulate_default_handler(signal)?;
    Err(Failure::Undone("interrupted".to_owned()))
}

fn received() -> Option<c_int> {
    SIGNALS.get(RECEIVED.load(Ordering::Relaxed)).copied()
}

/// Whether a workload that began at `start` should continue.
pub(super) fn has_time(start: Instant, turn: Duration) -> bool {
    start.elapsed() < turn && received().is_none()
}

/// Fails if a signal has arrived.
pub(super) fn check() -> Result<(), Failure> {
    received().map_or(Ok(()), |_| Err(Failure::Undone("interrupted".to_owned())))
}
