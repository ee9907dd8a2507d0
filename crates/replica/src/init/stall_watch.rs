//! Tells a host whose storage has stalled from one that is busy with many foundings.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Watches the steps of all foundings on this host that write to its storage.
pub(super) struct StallWatch(Mutex<PendingSteps>);

struct PendingSteps {
    count: usize,
    /// When a step has last ended, or has begun while none was pending.
    progressed_at: Instant,
}

impl StallWatch {
    pub(super) fn new() -> StallWatch {
        StallWatch(Mutex::new(PendingSteps { count: 0, progressed_at: Instant::now() }))
    }

    /// Only the end of the host may cancel the returned future.
    pub(super) async fn watch<T>(&self, step: impl Future<Output = T>) -> T {
        self.begin_step();
        let result = step.await;
        let mut pending = self.0.lock();
        pending.count -= 1;
        pending.progressed_at = Instant::now();
        result
    }

    fn begin_step(&self) {
        let mut pending = self.0.lock();
        if pending.count == 0 {
            pending.progressed_at = Instant::now();
        }
        pending.count += 1;
    }

    /// Whether steps are pending, and none has ended for this long.
    pub(super) fn is_stuck(&self, limit: Duration) -> bool {
        let pending = self.0.lock();
        pending.count > 0 && pending.progressed_at.elapsed() >= limit
    }
}
