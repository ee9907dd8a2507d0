//! The Prometheus exporter. The log reports its counters and histograms to the installed recorder,
//! and sets its gauges when it is asked to.

use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use seawall::groups::{Error, GroupLog, LargestGroups};

/// Histogram buckets in seconds, covering everything from a fast device to a stalled one.
const TIMES: &[f64] =
    &[0.000_1, 0.000_2, 0.000_5, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0];

pub(crate) fn install() -> Result<PrometheusHandle, Box<dyn std::error::Error + Send + Sync>> {
    let recorder = PrometheusBuilder::new()
        .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), TIMES)?
        .build_recorder();
    let exporter = recorder.handle();
    // This does not compile if the exporter is for another version of `metrics` than Seawall's.
    seawall::metrics::set_global_recorder(recorder)?;
    Ok(exporter)
}

/// Refreshes the gauges. Call it before each scrape, or every few seconds.
pub(crate) fn update(
    log: &GroupLog,
    largest: &mut LargestGroups,
    exporter: &PrometheusHandle,
) -> Result<(), Error> {
    // This call is all that the alerts need.
    log.set_gauges(&[]);
    // The exporter's histograms collect values until they are read or this is called.
    exporter.run_upkeep();
    // The dashboard also shows the largest groups. Measuring them may read from the disk, and fail.
    largest.export(&log.space()?, |group| group.to_string());
    Ok(())
}
