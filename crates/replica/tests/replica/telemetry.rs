//! Metrics and trace events, recorded on the thread of the test.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::metrics::{
    self, Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit,
};
use seawall_replica::HostOptions;
use tokio::time::sleep;
use tracing::span;

use crate::cluster::{Cluster, GROUP, Journal, Note, found, host, once, others};
use crate::mesh::Mesh;

/// Series by `name,label=value,...`. A histogram counts its samples.
#[derive(Default)]
struct Series(Mutex<BTreeMap<String, Arc<AtomicU64>>>);

struct Samples(Arc<AtomicU64>);

impl metrics::HistogramFn for Samples {
    fn record(&self, _: f64) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

impl Series {
    fn cell(&self, key: &Key) -> Arc<AtomicU64> {
        let labels = key.labels().map(|label| format!(",{}={}", label.key(), label.value()));
        Arc::clone(
            self.0.lock().entry(labels.fold(key.name().to_owned(), |name, label| name + &label)).or_default(),
        )
    }

    fn count(&self, series: &str) -> u64 {
        let cell = self.0.lock().get(&format!("seawall_replica_{series}")).cloned();
        cell.unwrap_or_else(|| panic!("no series {series}")).load(Ordering::Relaxed)
    }

    fn gauge(&self, series: &str) -> f64 {
        f64::from_bits(self.count(series))
    }
}

impl Recorder for Series {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(self.cell(key))
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(self.cell(key))
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::from_arc(Arc::new(Samples(self.cell(key))))
    }
}

#[tokio::test(start_paused = true)]
async fn metrics_follow_what_happens() {
    let series = Series::default();
    let _installed = metrics::set_default_local_recorder(&series);
    let mut cluster =
        Cluster::new(1, |_| HostOptions::new().snapshot_every(5).max_pending_bytes(2000)).with_three().await;
    let leader = cluster.settle().await;
    let (follower, dead) = others(leader);
    cluster.kill(dead, CrashStyle::LoseAll);
    for command in 0..10 {
        once(cluster.replica(leader).clone(), command).await.unwrap();
    }
    let pending = cluster.replica(leader).submit(Note(10, 900)).unwrap();
    assert!(cluster.replica(leader).submit(Note(11, 900)).is_err());
    assert!(series.gauge(&format!("pending_bytes,member={leader}")) > 900.0);
    drop(pending);
    sleep(Duration::from_secs(15)).await;

    let count = |name: &str, labels: &str| series.count(&format!("{name},member={leader}{labels}"));
    let gauge = |name: &str, labels: &str| series.gauge(&format!("{name},member={leader}{labels}"));
    let outcomes = ["applied", "overloaded", "unavailable", "undecided"]
        .map(|outcome| count("proposals_total", &format!(",outcome={outcome}")));
    assert_eq!(outcomes, [10, 1, 1, 0]);
    assert_eq!((count("proposal_seconds", ""), count("commit_seconds", "")), (10, 10));
    assert!(count("apply_seconds", "") >= 10 && count("elections_total", "") >= 1);
    assert!(count("snapshots_total", ",event=saved") >= 1 && count("leader_changes_total", "") >= 1);
    let group = format!(",group={GROUP}");
    assert_eq!((gauge("leader", &group), gauge("pending_bytes", "")), (leader as f64, 0.0));
    assert!(gauge("term", &group) >= 1.0 && gauge("follower_lag_entries", &group) >= 10.0);
    assert_eq!([follower, dead].map(|peer| gauge("peer_unreachable", &format!(",peer={peer}"))), [0.0, 1.0]);
    let [none, behind] = [follower, dead].map(|peer| gauge("peer_lag_entries", &format!(",peer={peer}")));
    assert!(none == 0.0 && behind >= 10.0 && gauge("degraded_groups", "") == 1.0);
    assert_eq!(gauge("leaderless_groups", ""), 0.0);
    cluster.kill(follower, CrashStyle::LoseAll);
    sleep(Duration::from_secs(5)).await;
    assert_eq!(gauge("leaderless_groups", ""), 1.0);
}

#[tokio::test(start_paused = true)]
async fn the_number_of_series_does_not_grow_with_the_groups() {
    let series = Series::default();
    let _installed = metrics::set_default_local_recorder(&series);
    let (host, _syncing) = host(&Mesh::default(), 1, &SimDisk::new()).await;
    let mut counts = Vec::new();
    for groups in [1..65, 65..100] {
        for group in groups {
            found(&host, group, [1], Journal::default()).await;
        }
        // The log publishes the series of its ten largest groups less often.
        sleep(Duration::from_secs(30)).await;
        counts.push(series.0.lock().len());
    }
    assert_eq!(["groups", "led_groups"].map(|name| series.gauge(&format!("{name},member=1"))), [99.0; 2]);
    assert!(counts[0] > 64 && counts[0] == counts[1], "{counts:?}");
}

#[tokio::test(start_paused = true)]
async fn the_dashboard_shows_every_metric_and_the_alerts_name_only_real_ones() {
    let series = Series::default();
    let _installed = metrics::set_default_local_recorder(&series);
    let _cluster = Cluster::of_three(2).await;
    sleep(Duration::from_secs(2)).await;
    let names = |text: &str| -> BTreeSet<String> {
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        words
            .filter(|word| word.starts_with("seawall_replica_"))
            .map(|name| name.trim_end_matches("_bucket").to_owned())
            .collect()
    };
    let in_file = |path: &str| {
        names(&std::fs::read_to_string(format!("{}/../../{path}", env!("CARGO_MANIFEST_DIR"))).unwrap())
    };
    let mut exported: BTreeSet<_> = series.0.lock().keys().flat_map(|key| names(key)).collect();
    // Only a host with TLS has these; the tests of the alerts cover them.
    exported.insert("seawall_replica_certificate_remaining_seconds".to_owned());
    assert_eq!(in_file("examples/metrics/dashboard.json"), exported);
    exported.insert("seawall_replica_certificate_expiring".to_owned());
    let alerts = in_file("examples/metrics/alerts.yml");
    assert!(alerts.len() > 5 && alerts.is_subset(&exported), "{alerts:?}");
}

thread_local! {
    /// The fields of each trace event on this thread, as ` name=value` words.
    static EVENTS: RefCell<Vec<String>> = RefCell::default();
}

/// A global subscriber, because a scoped one misses events that another test's thread emits first.
struct Events;

impl tracing::Subscriber for Events {
    fn enabled(&self, metadata: &tracing::Metadata<'_>) -> bool {
        metadata.target() == "seawall::replica"
    }

    fn event(&self, event: &tracing::Event<'_>) {
        let mut line = String::new();
        event.record(&mut |field: &tracing::field::Field, value: &dyn std::fmt::Debug| {
            line += &format!(" {field}={value:?}");
        });
        EVENTS.with_borrow_mut(|events| events.push(line));
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

#[tokio::test(start_paused = true)]
async fn trace_events_name_the_leader_an_unreachable_peer_and_a_membership_change() {
    tracing::subscriber::set_global_default(Events).unwrap();
    let mut cluster = Cluster::of_three(3).await;
    let leader = cluster.settle().await;
    let (dead, _) = others(leader);
    cluster.kill(dead, CrashStyle::LoseAll);
    sleep(Duration::from_secs(15)).await;
    cluster.replica(leader).remove(dead).await.unwrap();
    let events = EVENTS.take();
    for (message, field) in [
        ("leader changed", format!(" leader={leader}")),
        ("peer unreachable", format!(" peer={dead}")),
        ("proposing a membership change", format!(" peer={dead}")),
    ] {
        assert!(events.iter().any(|line| line.contains(message) && line.contains(&field)), "{events:#?}");
    }
}
