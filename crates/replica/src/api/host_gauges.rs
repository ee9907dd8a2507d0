//! Sets the gauges that describe a whole host: those of its log, and totals over its groups.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use seawall::groups::LargestGroups;
use seawall::raft::RaftLog;
use tokio::time::sleep;

use crate::api::census;
use crate::api::running_host::RunningHost;
use crate::api::status::Status;
use crate::context::Context;
use crate::context::telemetry::Gauge;
use crate::error::Error;

const GAUGE_TICKS: u64 = 10;

/// The totals need a report from every group, so a host with many groups samples less often.
const SAMPLE_TIME_PER_GROUP: Duration = Duration::from_millis(2);

/// Measuring the live bytes reads every group's index.
const SPACE_TICKS: u64 = 100;

/// The number of groups that get a gauge of their size.
const LARGEST_GROUPS: usize = 10;

/// A gauge that returns to 0 when its host stops, so that no alert outlives the host.
struct OwnedGauge(Gauge);

impl Drop for OwnedGauge {
    fn drop(&mut self) {
        self.0.set(0.0);
    }
}

/// Gauges with the functions that give their values.
struct Sampler<T>(Vec<SampledGauge<T>>);

struct SampledGauge<T> {
    gauge: OwnedGauge,
    value: fn(&T) -> f64,
}

/// The name of a gauge, and the function that gives its value.
type GaugeSource<T> = (&'static str, fn(&T) -> f64);

impl<T> Sampler<T> {
    fn new(context: &Context, sources: &[GaugeSource<T>]) -> Self {
        let register = |&(name, value): &GaugeSource<T>| SampledGauge {
            gauge: OwnedGauge(context.metrics.host_gauge(name)),
            value,
        };
        Sampler(sources.iter().map(register).collect())
    }

    fn set(&self, sample: &T) {
        self.0.iter().for_each(|SampledGauge { gauge, value }| gauge.0.set(value(sample)));
    }
}

struct LogSample {
    health: seawall::Health,
    is_full: bool,
    stats: seawall::Stats,
}

const LOG_GAUGES: &[GaugeSource<LogSample>] = &[
    ("seawall_poisoned", |log| log.health.poisoned.is_some().into()),
    ("seawall_full", |log| log.is_full.into()),
    ("seawall_on_standby", |log| log.health.on_standby.is_some().into()),
    ("seawall_standby_failed", |log| log.health.standby_failed.is_some().into()),
    ("seawall_corrupt_ranges", |log| log.health.unreadable.len() as f64),
    ("seawall_oldest_write_seconds", |log| log.health.oldest_write.unwrap_or_default().as_secs_f64()),
    ("seawall_longest_call_seconds", |log| log.stats.longest_call.as_secs_f64()),
    ("seawall_staged_bytes", |log| log.stats.staged_bytes as f64),
    ("seawall_segments", |log| log.stats.segments as f64),
    ("seawall_disk_bytes", |log| log.stats.disk_bytes as f64),
    ("seawall_spare_bytes", |log| (log.stats.spare_bytes + log.stats.reserve_bytes) as f64),
    ("seawall_unfreed_bytes", |log| log.stats.unfreed_bytes as f64),
];

#[derive(Default)]
struct Totals {
    is_drained: bool,
    running: u32,
    led: u32,
    degraded: u32,
    failed: u32,
    lost_entries: usize,
    max_unapplied: u64,
    max_apply_lag: Duration,
    /// By peer, the most entries that it lacks in a group which this host leads.
    peer_lags: BTreeMap<u64, u64>,
}

const TOTAL_GAUGES: &[GaugeSource<Totals>] = &[
    ("seawall_replica_drained", |totals| totals.is_drained.into()),
    ("seawall_replica_groups", |totals| totals.running.into()),
    ("seawall_replica_led_groups", |totals| totals.led.into()),
    ("seawall_replica_degraded_groups", |totals| totals.degraded.into()),
    ("seawall_replica_failed_groups", |totals| totals.failed.into()),
    ("seawall_replica_lost_entries", |totals| totals.lost_entries as f64),
    ("seawall_replica_max_unapplied_entries", |totals| totals.max_unapplied as f64),
    ("seawall_replica_max_apply_lag_seconds", |totals| totals.max_apply_lag.as_secs_f64()),
];

impl Totals {
    fn add(&mut self, status: &Result<Status, Error>) {
        let status = match status {
            Ok(status) => status,
            Err(Error::Stopped { .. } | Error::Removed { .. }) => return,
            // Its driver is busy.
            Err(Error::Unavailable { .. }) => return self.running += 1,
            Err(_) => return self.failed += 1,
        };
        self.running += 1;
        self.led += u32::from(status.leader == Some(status.id));
        self.lost_entries += status.node.corrupt.iter().filter(|entry| entry.is_lost).count();
        self.max_unapplied = self.max_unapplied.max(status.unapplied);
        let mut is_degraded = false;
        for member in &status.members {
            if member.id == status.id {
                self.max_apply_lag = self.max_apply_lag.max(member.apply_lag.unwrap_or_default());
            } else if let Some(lacks) = member.lacks {
                let most = self.peer_lags.entry(member.id).or_default();
                *most = lacks.max(*most);
                is_degraded |= member.votes && member.is_active == Some(false);
            }
        }
        self.degraded += u32::from(is_degraded);
    }
}

/// Starts three tasks, so that a stalled disk or driver delays only the gauges that depend on it.
/// The gauges are registered on this thread, which may have a recorder of its own.
pub(crate) fn start(host: &Arc<RunningHost>, log: &RaftLog) {
    let context = host.context();
    let live_bytes = OwnedGauge(context.metrics.host_gauge("seawall_live_bytes"));
    context.tasks.spawn(sample_log(log.clone(), Sampler::new(context, LOG_GAUGES), Arc::clone(context)));
    context.tasks.spawn(sample_space(log.clone(), live_bytes, Arc::clone(context)));
    context.tasks.spawn(sample_groups(
        Arc::downgrade(host),
        Sampler::new(context, TOTAL_GAUGES),
        Arc::clone(context),
    ));
}

async fn sample_log(log: RaftLog, gauges: Sampler<LogSample>, context: Arc<Context>) {
    loop {
        let health = log.wal().health();
        gauges.set(&LogSample { is_full: context.is_disk_full(&health), health, stats: log.wal().stats() });
        sleep(context.settings.ticks(GAUGE_TICKS)).await;
    }
}

async fn sample_space(log: RaftLog, live_bytes: OwnedGauge, context: Arc<Context>) {
    let mut largest = LargestGroups::new(LARGEST_GROUPS);
    loop {
        sleep(context.settings.ticks(SPACE_TICKS)).await;
        let log = log.clone();
        // A log that cannot be measured is poisoned or corrupt, which other gauges show.
        if let Ok(Ok(space)) = context.tasks.block(move || log.space()).await {
            live_bytes.0.set(space.live_bytes as f64);
            largest.export(&space, |group| group.to_string());
        }
    }
}

async fn sample_groups(host: Weak<RunningHost>, gauges: Sampler<Totals>, context: Arc<Context>) {
    let mut peer_lags = BTreeMap::new();
    let mut pause = Duration::ZERO;
    loop {
        sleep(pause.max(context.settings.ticks(GAUGE_TICKS))).await;
        let Some(replicas) = host.upgrade().map(|host| host.replicas()) else { return };
        let mut totals = Totals { is_drained: context.balancer.is_drained(), ..Totals::default() };
        census::statuses(replicas, context.settings.timeout)
            .await
            .values()
            .for_each(|status| totals.add(status));
        gauges.set(&totals);
        // Dropping a gauge resets it.
        peer_lags.retain(|peer, _| totals.peer_lags.contains_key(peer));
        for (peer, lag) in totals.peer_lags {
            let gauge = peer_lags.entry(peer).or_insert_with(|| OwnedGauge(context.metrics.peer_lag(peer)));
            gauge.0.set(lag as f64);
        }
        pause = SAMPLE_TIME_PER_GROUP.saturating_mul(totals.running);
    }
}
