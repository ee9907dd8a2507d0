//! Measures the free space of the host's disk, and reports a shortage before the disk is full.

use std::sync::Arc;
use std::time::Duration;

use seawall::raft::RaftLog;
use tokio::time::sleep;

use crate::context::Context;

/// By default a host keeps this fraction of the space that its log has had, up to a limit.
const KEPT_FRACTION: u64 = 8;
const MAX_KEPT_BYTES: u64 = 256 << 20;

/// The next measurement comes before writes at this rate could use up the space.
const FASTEST_BYTES_PER_MILLISECOND: u64 = 1 << 20;
const MAX_INTERVAL_TICKS: u64 = 20;

#[derive(Clone, Copy)]
struct SpaceSample {
    /// Includes the log's spare segments, which it can reuse.
    free: u64,
    used_by_log: u64,
}

impl SpaceSample {
    /// Blocks. `None` if the disk does not know its free space.
    fn take(log: &RaftLog) -> Option<SpaceSample> {
        let free = log.wal().disk().free_space().ok()?;
        let stats = log.wal().stats();
        Some(SpaceSample { free: free.saturating_add(stats.spare_bytes), used_by_log: stats.disk_bytes })
    }

    /// The space to add so that the host is no longer nearly full; 0 if it has `kept` bytes free.
    fn missing_bytes(self, kept: u64, min_free_bytes: Option<u64>) -> u64 {
        if self.free >= kept {
            return 0;
        }
        // The default is a fraction of the log's space, so it rises with the space that is added.
        let by_default = self.used_by_log.div_ceil(KEPT_FRACTION - 1).min(MAX_KEPT_BYTES).max(kept);
        min_free_bytes.unwrap_or(by_default) - self.free
    }
}

/// Tells a log that uses up the disk from one that merely shares a disk with little free space.
#[derive(Default)]
struct GrowthWatch {
    /// The log's least size since the disk last had twice the space that is kept.
    base: Option<u64>,
}

impl GrowthWatch {
    /// Whether the log has lately taken more space than is left. If nothing else writes to the
    /// disk, that is so as soon as less than `kept` is free.
    fn is_log_growing(&mut self, sample: SpaceSample, kept: u64) -> bool {
        let SpaceSample { free, used_by_log } = sample;
        let base = self
            .base
            .filter(|_| free < kept.saturating_mul(2))
            .map_or(used_by_log, |base| base.min(used_by_log));
        self.base = Some(base);
        used_by_log - base > free
    }
}

/// Runs for as long as the host does.
pub(super) async fn watch_space(log: RaftLog, context: Arc<Context>) {
    let settings = &context.settings;
    let longest_interval = settings.ticks(MAX_INTERVAL_TICKS);
    // A database that replaces snapshots grows while the log does not.
    let is_strict = settings.min_free_bytes.is_some() || settings.snapshots_on_demand;
    // The disk's own size would mislead if other programs use most of it.
    let mut capacity = 0;
    let mut growth = GrowthWatch::default();
    loop {
        let log = log.clone();
        let Ok(Some(sample)) = context.tasks.block(move || SpaceSample::take(&log)).await else {
            sleep(longest_interval).await;
            continue;
        };
        context.metrics.free_bytes.set(sample.free as f64);
        capacity = sample.free.saturating_add(sample.used_by_log).max(capacity);
        let by_default = MAX_KEPT_BYTES.min(capacity / KEPT_FRACTION);
        context.disk_space.set_low(sample.free < by_default);
        let kept = settings.min_free_bytes.unwrap_or(by_default);
        let is_log_growing = growth.is_log_growing(sample, kept);
        context.disk_space.set_missing_bytes(sample.missing_bytes(kept, settings.min_free_bytes));
        if sample.free < kept && (is_strict || is_log_growing) {
            context.disk_space.record_shortage(context.id);
        }
        let until_short =
            Duration::from_millis(sample.free.saturating_sub(kept) / FASTEST_BYTES_PER_MILLISECOND);
        sleep(until_short.clamp(settings.tick, longest_interval)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adding_the_missing_bytes_ends_a_shortage() {
        let missing = |free: u64, used_by_log: u64| {
            let kept = MAX_KEPT_BYTES.min((free + used_by_log) / KEPT_FRACTION);
            SpaceSample { free, used_by_log }.missing_bytes(kept, None)
        };
        for used_by_log in [1000, 70 << 20, 1800 << 20, 1 << 40] {
            let added = missing(10, used_by_log);
            assert_eq!(missing(10 + added, used_by_log), 0);
            assert!(missing(10 + added - 2, used_by_log) > 0);
        }
        assert_eq!(SpaceSample { free: 10, used_by_log: 1 << 40 }.missing_bytes(50, Some(50)), 40);
    }
}
