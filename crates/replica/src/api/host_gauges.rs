//! Sets the gauges that describe a whole host: those of its log, and totals over its groups.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use seawall::groups::LargestGroups;
use seawall::raft::RaftLog;
use tokio::time::sleep;

use crate::api::census;
use crate::api::group_handle::GroupHandle;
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

/// The log's gauges, which return to 0 in the same way.
struct LogGauges(seawall::Gauges);

impl Drop for LogGauges {
    fn drop(&mut self) {
        self.0.clear();
    }
}

/// The gauges of the totals, with the functions that give their values.
struct Sampler(Vec<SampledGauge>);

struct SampledGauge {
    gauge: OwnedGauge,
    value: fn(&Totals) -> f64,
}

/// The name of a gauge, and the function that gives its value.
type GaugeSource = (&'static str, fn(&Totals) -> f64);

impl Sampler {
    fn new(context: &Context) -> Self {
        let register = |&(name, value): &GaugeSource| SampledGauge {
            gauge: OwnedGauge(context.metrics.host_gauge(name)),
            value,
        };
        Sampler(TOTAL_GAUGES.iter().map(register).collect())
    }

    fn set(&self, totals: &Totals) {
        self.0.iter().for_each(|SampledGauge { gauge, value }| gauge.0.set(value(totals)));
    }
}

#[derive(Default)]
struct Totals {
    is_drained: bool,
    is_nearly_full: bool,
    running: u32,
    led: u32,
    degraded: u32,
    failed: u32,
    stopped: u32,
    stateless: u32,
    lost_entries: usize,
    max_unapplied: u64,
    max_apply_lag: Duration,
    /// By peer, the most entries that it lacks in a group which this host leads.
    peer_lags: BTreeMap<u64, u64>,
}

const TOTAL_GAUGES: &[GaugeSource] = &[
    ("seawall_replica_drained", |totals| totals.is_drained.into()),
    ("seawall_replica_nearly_full", |totals| totals.is_nearly_full.into()),
    ("seawall_replica_groups", |totals| totals.running.into()),
    ("seawall_replica_led_groups", |totals| totals.led.into()),
    ("seawall_replica_degraded_groups", |totals| totals.degraded.into()),
    ("seawall_replica_failed_groups", |totals| totals.failed.into()),
    ("seawall_replica_stopped_groups", |totals| totals.stopped.into()),
    ("seawall_replica_stateless_groups", |totals| totals.stateless.into()),
    ("seawall_replica_lost_entries", |totals| totals.lost_entries as f64),
    ("seawall_replica_max_unapplied_entries", |totals| totals.max_unapplied as f64),
    ("seawall_replica_max_apply_lag_seconds", |totals| totals.max_apply_lag.as_secs_f64()),
];

impl Totals {
    fn add(&mut self, status: &Result<Status, Error>) {
        let status = match status {
            Ok(status) => status,
            Err(Error::Removed { .. }) => return,
            Err(Error::Stopped { .. }) => return self.stopped += 1,
            // Its driver is busy.
            Err(Error::Unavailable { .. }) => return self.running += 1,
            Err(_) => return self.failed += 1,
        };
        self.running += 1;
        self.led += u32::from(status.leader == Some(status.id));
        self.stateless += u32::from(status.node.awaits_snapshot);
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
    let of_log = Arc::new(LogGauges(seawall::Gauges::of_groups(&[("member", &context.id.to_string())])));
    context.tasks.spawn(sample_log(log.clone(), Arc::clone(&of_log), Arc::clone(context)));
    context.tasks.spawn(sample_space(log.clone(), of_log, Arc::clone(context)));
    context.tasks.spawn(sample_groups(Arc::downgrade(host), Sampler::new(context), Arc::clone(context)));
}

async fn sample_log(log: RaftLog, gauges: Arc<LogGauges>, context: Arc<Context>) {
    loop {
        let mut health = log.wal().health();
        // The host sees sooner than the log that the space has returned.
        if !context.is_disk_full(&health) {
            health.full = None;
        }
        gauges.0.set(&health, &log.wal().stats());
        sleep(context.settings.ticks(GAUGE_TICKS)).await;
    }
}

async fn sample_space(log: RaftLog, gauges: Arc<LogGauges>, context: Arc<Context>) {
    let mut largest = LargestGroups::new(LARGEST_GROUPS);
    loop {
        sleep(context.settings.ticks(SPACE_TICKS)).await;
        let log = log.clone();
        // A log that cannot be measured is poisoned or corrupt, which other gauges show.
        if let Ok(Ok(space)) = context.tasks.block(move || log.space()).await {
            gauges.0.set_live_bytes(space.live_bytes);
            largest.export(&space, |group| group.to_string());
        }
    }
}

/// Leaves out the groups that the application runs on the same log with a loop of its own.
fn hosted_replicas(host: &RunningHost) -> BTreeMap<u64, Result<GroupHandle, Error>> {
    let is_applications = |id| {
        let group = host.log(id).ok().and_then(|log| log.group(id));
        group.is_some_and(|group| matches!(group.has_member_id(), Ok(true)))
    };
    let mut replicas = host.replicas();
    replicas.retain(|id, replica| replica.is_ok() || !is_applications(*id));
    replicas
}

async fn sample_groups(host: Weak<RunningHost>, gauges: Sampler, context: Arc<Context>) {
    let mut peer_lags = BTreeMap::new();
    let mut pause = Duration::ZERO;
    loop {
        sleep(pause.max(context.settings.ticks(GAUGE_TICKS))).await;
        let Some(replicas) = host.upgrade().map(|host| hosted_replicas(&host)) else { return };
        let mut totals = Totals {
            is_drained: context.balancer.is_drained(),
            is_nearly_full: context.disk_space.is_short(context.id),
            ..Totals::default()
        };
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
