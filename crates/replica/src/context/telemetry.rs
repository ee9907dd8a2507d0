//! Metrics and trace events. Without the features `metrics` and `tracing` they compile to nothing.
//!
//! Cardinality is bounded: counters and histograms are per host, and only the first
//! [`LABELED_GROUPS`] groups of a host get gauges of their own.

use std::collections::BTreeSet;

use parking_lot::Mutex;

pub(crate) use self::backend::{Counter, Gauge, Histogram};
use crate::error::Error;

const LABELED_GROUPS: usize = 64;

/// Emits a trace event with the target `seawall::replica`.
macro_rules! event {
    ($level:ident, $message:literal $(, $field:ident = $value:expr)*) => {{
        #[cfg(feature = "tracing")]
        tracing::$level!(target: "seawall::replica", $($field = $value,)* $message);
        #[cfg(not(feature = "tracing"))]
        if false {
            $(let _unused = &$value;)*
        }
    }};
}

pub(crate) use event;

type Labels = Vec<(&'static str, String)>;

#[cfg(feature = "metrics")]
mod backend {
    use seawall::metrics;
    pub(crate) use seawall::metrics::{Counter, Gauge, Histogram};

    pub(super) fn counter(name: &'static str, labels: &super::Labels) -> Counter {
        metrics::counter!(name, labels)
    }

    pub(super) fn gauge(name: &'static str, labels: &super::Labels) -> Gauge {
        metrics::gauge!(name, labels)
    }

    pub(super) fn histogram(name: &'static str, labels: &super::Labels) -> Histogram {
        metrics::histogram!(name, labels)
    }
}

#[cfg(not(feature = "metrics"))]
mod backend {
    #[derive(Clone, Debug)]
    pub(crate) struct Disabled;

    pub(crate) type Counter = Disabled;
    pub(crate) type Gauge = Disabled;
    pub(crate) type Histogram = Disabled;

    impl Disabled {
        pub(crate) fn increment<T>(&self, _: T) {}

        pub(crate) fn set(&self, _: f64) {}

        pub(crate) fn record(&self, _: std::time::Duration) {}
    }

    pub(super) fn counter(_: &'static str, _: &super::Labels) -> Disabled {
        Disabled
    }

    pub(super) use self::{counter as gauge, counter as histogram};
}

/// The metrics of one host. All are registered at the start, so that alerts see a value of 0 rather
/// than a missing series.
pub(crate) struct Metrics {
    member: u64,
    labeled_groups: Mutex<BTreeSet<u64>>,
    /// Indexed by the position of the outcome in [`OUTCOMES`].
    proposals: [Counter; OUTCOMES.len()],
    pub(crate) proposal_seconds: Histogram,
    pub(crate) commit_seconds: Histogram,
    pub(crate) apply_seconds: Histogram,
    pub(crate) pending_bytes: Gauge,
    pub(crate) free_bytes: Gauge,
    pub(crate) elections: Counter,
    pub(crate) leader_changes: Counter,
    pub(crate) failures: Counter,
    pub(crate) rebuilds: Counter,
    pub(crate) refused_connections: Counter,
    pub(crate) snapshots_saved: Counter,
    pub(crate) snapshots_sent: Counter,
    pub(crate) snapshots_received: Counter,
    pub(crate) snapshots_failed: Counter,
    leaderless: Gauge,
    recovering: Gauge,
    diverged: Gauge,
}

const OUTCOMES: [&str; 7] =
    ["applied", "overloaded", "no_space", "unavailable", "undecided", "refused", "failed"];

/// How a proposal ended; the label values are in [`OUTCOMES`].
#[derive(Clone, Copy)]
pub(crate) enum ProposalOutcome {
    Applied,
    Overloaded,
    NoSpace,
    Unavailable,
    Undecided,
    Refused,
    Failed,
}

impl ProposalOutcome {
    pub(crate) fn of<T>(result: &Result<T, Error>) -> ProposalOutcome {
        match result {
            Ok(_) | Err(Error::NoAnswer { .. }) => ProposalOutcome::Applied,
            Err(Error::Unavailable { .. }) => ProposalOutcome::Unavailable,
            Err(Error::Undecided { .. } | Error::Forgotten { .. }) => ProposalOutcome::Undecided,
            Err(Error::Refused { .. }) => ProposalOutcome::Refused,
            Err(_) => ProposalOutcome::Failed,
        }
    }
}

impl Metrics {
    pub(crate) fn new(member: u64) -> Metrics {
        #[cfg(feature = "metrics")]
        super::metric_help::describe();
        let host = vec![("member", member.to_string())];
        let with = |key, value: &str| [host.clone(), vec![(key, value.to_owned())]].concat();
        let snapshots = |event| backend::counter("seawall_replica_snapshots_total", &with("event", event));
        let proposals =
            |outcome| backend::counter("seawall_replica_proposals_total", &with("outcome", outcome));
        Metrics {
            member,
            labeled_groups: Mutex::default(),
            proposals: OUTCOMES.map(proposals),
            proposal_seconds: backend::histogram("seawall_replica_proposal_seconds", &host),
            commit_seconds: backend::histogram("seawall_replica_commit_seconds", &host),
            apply_seconds: backend::histogram("seawall_replica_apply_seconds", &host),
            pending_bytes: backend::gauge("seawall_replica_pending_bytes", &host),
            free_bytes: backend::gauge("seawall_replica_free_bytes", &host),
            elections: backend::counter("seawall_replica_elections_total", &host),
            leader_changes: backend::counter("seawall_replica_leader_changes_total", &host),
            failures: backend::counter("seawall_replica_failures_total", &host),
            rebuilds: backend::counter("seawall_replica_rebuilds_total", &host),
            refused_connections: backend::counter("seawall_replica_refused_connections_total", &host),
            snapshots_saved: snapshots("saved"),
            snapshots_sent: snapshots("sent"),
            snapshots_received: snapshots("received"),
            snapshots_failed: snapshots("failed"),
            leaderless: backend::gauge("seawall_replica_leaderless_groups", &host),
            recovering: backend::gauge("seawall_replica_recovering_groups", &host),
            diverged: backend::gauge("seawall_replica_diverged_groups", &host),
        }
    }

    pub(crate) fn count_proposal(&self, outcome: ProposalOutcome) {
        if let Some(counter) = self.proposals.get(outcome as usize) {
            counter.increment(1);
        }
    }

    /// A gauge that is 1 while this host shares a group with the peer and cannot reach it.
    pub(crate) fn peer_unreachable(&self, peer: u64) -> Gauge {
        let labels = vec![("member", self.member.to_string()), ("peer", peer.to_string())];
        backend::gauge("seawall_replica_peer_unreachable", &labels)
    }

    #[cfg(feature = "metrics")]
    pub(crate) fn peer_lag(&self, peer: u64) -> Gauge {
        let labels = vec![("member", self.member.to_string()), ("peer", peer.to_string())];
        backend::gauge("seawall_replica_peer_lag_entries", &labels)
    }

    /// A gauge of the host as a whole, for a task that sets it from time to time.
    #[cfg_attr(not(any(feature = "metrics", feature = "tls")), allow(dead_code))]
    pub(crate) fn host_gauge(&self, name: &'static str) -> Gauge {
        backend::gauge(name, &vec![("member", self.member.to_string())])
    }

    pub(crate) fn group(&self, group: u64) -> GroupMetrics {
        let mut labeled = self.labeled_groups.lock();
        if cfg!(feature = "metrics") && labeled.len() < LABELED_GROUPS {
            labeled.insert(group);
        }
        let labels = || vec![("member", self.member.to_string()), ("group", group.to_string())];
        let flag = |gauge: &Gauge| Flag { gauge: gauge.clone(), is_set: false };
        GroupMetrics {
            labels: labeled.contains(&group).then(labels),
            leaderless: flag(&self.leaderless),
            recovering: flag(&self.recovering),
            diverged: flag(&self.diverged),
        }
    }
}

/// One group's contribution to a gauge that counts groups.
pub(crate) struct Flag {
    gauge: Gauge,
    is_set: bool,
}

impl Flag {
    pub(crate) fn set(&mut self, is_set: bool) {
        if std::mem::replace(&mut self.is_set, is_set) != is_set {
            self.gauge.increment(if is_set { 1.0 } else { -1.0 });
        }
    }
}

impl Drop for Flag {
    fn drop(&mut self) {
        self.set(false);
    }
}

pub(crate) struct GroupMetrics {
    /// `None` for a group without gauges of its own.
    labels: Option<Labels>,
    pub(crate) leaderless: Flag,
    pub(crate) recovering: Flag,
    pub(crate) diverged: Flag,
}

/// The values of a group's own gauges. All are 0 for a group that has stopped.
#[derive(Default)]
pub(crate) struct GroupSample {
    pub(crate) leader: u64,
    pub(crate) term: u64,
    pub(crate) unapplied: u64,
    pub(crate) apply_lag_seconds: f64,
    /// Entries that the slowest follower lacks; 0 except on the leader.
    pub(crate) follower_lag: u64,
}

impl GroupMetrics {
    /// Sets the group's own gauges. `sample` is called only if the group has such gauges.
    pub(crate) fn publish(&self, sample: impl FnOnce() -> GroupSample) {
        let Some(labels) = &self.labels else { return };
        let sample = sample();
        for (name, value) in [
            ("seawall_replica_leader", sample.leader as f64),
            ("seawall_replica_term", sample.term as f64),
            ("seawall_replica_unapplied_entries", sample.unapplied as f64),
            ("seawall_replica_apply_lag_seconds", sample.apply_lag_seconds),
            ("seawall_replica_follower_lag_entries", sample.follower_lag as f64),
        ] {
            backend::gauge(name, labels).set(value);
        }
    }
}

impl Drop for GroupMetrics {
    fn drop(&mut self) {
        self.publish(GroupSample::default);
    }
}
