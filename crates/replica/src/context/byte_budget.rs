//! The limit on the bytes of a host's pending commands.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::telemetry::Gauge;

/// The bytes of all pending commands of a host.
#[derive(Debug)]
pub(crate) struct ByteBudget {
    used: AtomicU64,
    gauge: Gauge,
}

/// The bytes that one pending command has taken from the host's [`ByteBudget`]. Dropping the
/// reservation returns them.
#[derive(Debug)]
pub(crate) struct Reservation {
    budget: Arc<ByteBudget>,
    bytes: u64,
}

impl ByteBudget {
    pub(crate) fn new(gauge: Gauge) -> Arc<ByteBudget> {
        Arc::new(ByteBudget { used: AtomicU64::new(0), gauge })
    }

    /// Fails if the total would exceed `limit`. If nothing is reserved yet, a command of any size
    /// fits.
    pub(crate) fn reserve(self: &Arc<Self>, bytes: u64, limit: u64) -> Option<Reservation> {
        let add = |used: u64| Some(used + bytes).filter(|total| used == 0 || *total <= limit);
        self.used.try_update(Ordering::Relaxed, Ordering::Relaxed, add).ok()?;
        self.gauge.increment(bytes as f64);
        Some(Reservation { budget: Arc::clone(self), bytes })
    }
}

impl Reservation {
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes, Ordering::Relaxed);
        self.budget.gauge.increment(-(self.bytes as f64));
    }
}
