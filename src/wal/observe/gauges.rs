//! The gauges that describe a log's present state, exported through the `metrics` facade.

use metrics::{Gauge, Label, gauge};

use super::health::Health;
use super::stats::Stats;

/// The name of a gauge, and the function that gives its value.
struct Source {
    name: &'static str,
    value: fn(&Health, &Stats) -> f64,
}

#[allow(clippy::cast_precision_loss)] // the facade's gauges are of f64
const SOURCES: &[Source] = &[
    Source { name: "seawall_poisoned", value: |health, _| health.poisoned.is_some().into() },
    Source { name: "seawall_full", value: |health, _| health.full.is_some().into() },
    Source { name: "seawall_on_standby", value: |health, _| health.on_standby.is_some().into() },
    Source { name: "seawall_standby_failed", value: |health, _| health.standby_failed.is_some().into() },
    Source { name: "seawall_corrupt_ranges", value: |health, _| health.unreadable.len() as f64 },
    Source {
        name: "seawall_keys_only_in_memory",
        value: |health, _| health.keys_only_in_memory.len() as f64,
    },
    Source {
        name: "seawall_oldest_write_seconds",
        value: |health, _| health.oldest_write.unwrap_or_default().as_secs_f64(),
    },
    Source { name: "seawall_longest_call_seconds", value: |_, stats| stats.longest_call.as_secs_f64() },
    Source { name: "seawall_staged_bytes", value: |_, stats| stats.staged_bytes as f64 },
    Source { name: "seawall_segments", value: |_, stats| stats.segments as f64 },
    Source { name: "seawall_disk_bytes", value: |_, stats| stats.disk_bytes as f64 },
    Source {
        name: "seawall_spare_bytes",
        value: |_, stats| (stats.spare_bytes + stats.reserve_bytes) as f64,
    },
    Source { name: "seawall_unfreed_bytes", value: |_, stats| stats.unfreed_bytes as f64 },
];

/// A log's gauges, registered with the recorder of the thread that created them.
#[derive(Debug)]
pub struct Gauges {
    /// In the order of [`SOURCES`].
    of_wal: Vec<Gauge>,
    live_bytes: Gauge,
}

impl Gauges {
    /// The gauges of a plain log. It has no `seawall_live_bytes`, because a value of 0 would fire
    /// the alert on space that is not freed.
    pub(crate) fn of_wal(labels: &[(&'static str, &str)]) -> Gauges {
        let of_wal = SOURCES.iter().map(|source| register(source.name, labels)).collect();
        Gauges { of_wal, live_bytes: Gauge::noop() }
    }

    /// The gauges of a log that has groups.
    #[must_use]
    pub fn of_groups(labels: &[(&'static str, &str)]) -> Gauges {
        Gauges { live_bytes: register("seawall_live_bytes", labels), ..Gauges::of_wal(labels) }
    }

    /// Sets all gauges but `seawall_live_bytes`.
    pub fn set(&self, health: &Health, stats: &Stats) {
        for (gauge, source) in self.of_wal.iter().zip(SOURCES) {
            gauge.set((source.value)(health, stats));
        }
    }

    /// Sets `seawall_live_bytes`.
    #[allow(clippy::cast_precision_loss)] // the facade's gauges are of f64
    pub fn set_live_bytes(&self, bytes: u64) {
        self.live_bytes.set(bytes as f64);
    }

    /// Sets all gauges to 0.
    pub fn clear(&self) {
        for gauge in &self.of_wal {
            gauge.set(0.0);
        }
        self.live_bytes.set(0.0);
    }
}

fn register(name: &'static str, labels: &[(&'static str, &str)]) -> Gauge {
    let labels: Vec<Label> = labels.iter().map(|&(key, value)| Label::new(key, value.to_owned())).collect();
    gauge!(name, labels)
}
