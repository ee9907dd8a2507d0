//! The Prometheus exporter. The log reports its counters and histograms to the installed recorder;
//! this module adds its current state as gauges.

use metrics::gauge;
use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder, PrometheusHandle};
use seawall::groups::{Error, GroupLog, LargestGroups};

/// Histogram buckets in seconds, covering everything from a fast device to a stalled one.
const TIMES: &[f64] =
    &[0.000_1, 0.000_2, 0.000_5, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0];

pub(crate) fn install() -> Result<PrometheusHandle, BuildError> {
    PrometheusBuilder::new()
        .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), TIMES)?
        .install_recorder()
}

/// Refreshes the gauges. Call it before each scrape, or every few seconds.
#[allow(clippy::cast_precision_loss)] // the facade's gauges are of f64
pub(crate) fn update(
    log: &GroupLog,
    largest: &mut LargestGroups,
    exporter: &PrometheusHandle,
) -> Result<(), Error> {
    let stats = log.wal().stats();
    let health = log.wal().health();
    let space = log.space()?;
    gauge!("seawall_poisoned").set(f64::from(u8::from(health.poisoned.is_some())));
    gauge!("seawall_full").set(f64::from(u8::from(health.full.is_some())));
    gauge!("seawall_corrupt_ranges").set(health.unreadable.len() as f64);
    gauge!("seawall_on_standby").set(f64::from(u8::from(health.on_standby.is_some())));
    gauge!("seawall_standby_failed").set(f64::from(u8::from(health.standby_failed.is_some())));
    gauge!("seawall_oldest_write_seconds").set(health.oldest_write.unwrap_or_default().as_secs_f64());
    gauge!("seawall_longest_call_seconds").set(stats.longest_call.as_secs_f64());
    gauge!("seawall_staged_bytes").set(stats.staged_bytes as f64);
    gauge!("seawall_segments").set(stats.segments as f64);
    gauge!("seawall_disk_bytes").set(stats.disk_bytes as f64);
    gauge!("seawall_spare_bytes").set((stats.spare_bytes + stats.reserve_bytes) as f64);
    gauge!("seawall_unfreed_bytes").set(stats.unfreed_bytes as f64);
    gauge!("seawall_live_bytes").set(space.live_bytes as f64);
    largest.export(&space, |group| group.to_string());
    // The exporter's histograms collect values until they are read or this is called.
    exporter.run_upkeep();
    Ok(())
}
