//! Evaluates the shipped alert rules with `promtool`, on the metrics that hosts export.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusRecorder};
use seawall::Options;
use seawall::io::sim::{Call, CrashStyle, Fault, FaultPlan, SimDisk, Trigger};
use seawall::metrics;
use seawall::raft::RaftOptions;
use seawall_replica::{Error, HostOptions};
use seawall_test_support::raw_records;
use serde_json::json;
use tokio::time::sleep;

use crate::cluster::{Cluster, GROUP, Journal, Note, POISON, address, found, host, host_with, others};
use crate::corruption::{FIRST, corrupt, restarted};
use crate::mesh::Mesh;
use crate::tls::Authority;
use crate::{on_demand, shortages, unfit};

const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/metrics/alerts.yml");

/// The scrapes of an hour, including both ends.
const SCRAPES: usize = 61;

fn recorder() -> PrometheusRecorder {
    let builder =
        PrometheusBuilder::new().set_buckets_for_metric(Matcher::Suffix("_seconds".into()), &[0.1, 1.0]);
    builder.unwrap().build_recorder()
}

fn samples(recorder: &PrometheusRecorder) -> BTreeMap<String, String> {
    let text = recorder.handle().render();
    let lines = text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.rsplit_once(' '));
    lines.map(|(series, value)| (series.to_owned(), value.to_owned())).collect()
}

/// Asserts that exactly these alerts fire when the metrics have stayed as they are for an hour.
fn assert_firing(recorder: &PrometheusRecorder, alerts: &[&str]) {
    assert_firing_after(&vec![samples(recorder); SCRAPES], alerts);
}

/// Scrapes once a second, for conditions whose gauges flicker or whose counters rise.
async fn scrapes(recorder: &PrometheusRecorder, between: impl AsyncFn()) -> Vec<BTreeMap<String, String>> {
    let mut scrapes = Vec::new();
    for _ in 0..SCRAPES {
        between().await;
        scrapes.push(samples(recorder));
        sleep(Duration::from_secs(1)).await;
    }
    scrapes
}

/// Asserts that exactly these alerts fire after these scrapes, which are a minute apart.
fn assert_firing_after(scrapes: &[BTreeMap<String, String>], alerts: &[&str]) {
    assert_firing_among(".*", scrapes, alerts);
}

/// Asserts that this alert fires, in a condition in which others come and go with the elections.
fn assert_fires(scrapes: &[BTreeMap<String, String>], alert: &str) {
    assert_firing_among(alert, scrapes, &[alert]);
}

/// `pattern` selects the alerts that are compared.
fn assert_firing_among(pattern: &str, scrapes: &[BTreeMap<String, String>], alerts: &[&str]) {
    let series = |series: &String| {
        let values = scrapes.iter().map(|scrape| scrape.get(series).map_or("_", String::as_str));
        json!({ "series": series, "values": values.collect::<Vec<_>>().join(" ") })
    };
    let names: BTreeSet<_> = scrapes.iter().flat_map(BTreeMap::keys).collect();
    let firing = |name| json!({ "labels": format!("{{alertname=\"Seawall{name}\"}}"), "value": 1 });
    let test = json!({
        "rule_files": [RULES],
        "tests": [{
            "interval": "1m",
            "input_series": names.into_iter().map(series).collect::<Vec<_>>(),
            "promql_expr_test": [{
                "expr": format!("group by (alertname) (ALERTS{{alertstate=\"firing\",alertname=~\"Seawall{pattern}\"}})"),
                "eval_time": "1h",
                "exp_samples": alerts.iter().map(firing).collect::<Vec<_>>(),
            }],
        }],
    });
    // JSON is YAML.
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, test.to_string()).unwrap();
    let output = Command::new("promtool").args(["test", "rules"]).arg(file.path()).output().unwrap();
    let [said, errors] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert!(output.status.success(), "{said}{errors}");
}

#[tokio::test(start_paused = true)]
async fn a_host_exports_every_metric_that_an_alert_or_a_panel_names_with_a_help_text() {
    let recorder = recorder();
    let _installed = metrics::set_default_local_recorder(&recorder);
    let tls = Authority::new().named("member-4", Duration::from_secs(1 << 32));
    let _with_tls = host_with(&Mesh::default(), 4, &SimDisk::new(), HostOptions::new().tls(tls)).await;
    let cluster = Cluster::of_three(1).await;
    cluster.replica(1).propose(Note(1, 0)).await.unwrap();
    sleep(Duration::from_secs(15)).await;
    let names = |text: &str| -> BTreeSet<String> {
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        words.filter(|word| word.starts_with("seawall_")).map(str::to_owned).collect()
    };
    let mut exported: BTreeSet<_> = samples(&recorder).keys().flat_map(|series| names(series)).collect();
    // An exporter without buckets publishes a histogram under its bare name.
    let summaries = exported.iter().filter_map(|name| name.strip_suffix("_bucket").map(str::to_owned));
    exported.extend(summaries.collect::<Vec<_>>());
    for path in [RULES.to_owned(), RULES.replace("alerts.yml", "dashboard.json")] {
        let used = names(&std::fs::read_to_string(&path).unwrap());
        let missing: Vec<_> = used.difference(&exported).collect();
        assert!(used.len() > 20 && missing.is_empty(), "{path}: {missing:?}");
    }
    let text = recorder.handle().render();
    for (name, kind) in text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' ')) {
        let is_of_host = name.starts_with("seawall_replica_") || kind == "gauge";
        assert!(!is_of_host || text.contains(&format!("# HELP {name} ")), "{name} has no help text");
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "needs promtool"]
async fn a_healthy_cluster_is_quiet_and_dead_hosts_are_not() {
    let recorder = recorder();
    let _installed = metrics::set_default_local_recorder(&recorder);
    let mut cluster = Cluster::of_three(1).await;
    let (first, second) = others(cluster.settle().await);
    sleep(Duration::from_secs(15)).await;
    assert_firing(&recorder, &[]);
    cluster.kill(first, CrashStyle::KeepAll);
    sleep(Duration::from_secs(15)).await;
    assert_firing(&recorder, &["ReplicaDegraded", "ReplicaPeerUnreachable"]);
    // Timeouts beside as many commands that succeed page nobody.
    let some_time_out = async || {
        let replica = cluster.replica(second);
        replica.within(Duration::ZERO).propose(Note(1, 0)).await.unwrap_err();
        replica.propose(Note(2, 0)).await.unwrap();
    };
    assert_firing_among("ReplicaCommandsFail", &scrapes(&recorder, some_time_out).await, &[]);
    cluster.kill(second, CrashStyle::KeepAll);
    sleep(Duration::from_secs(15)).await;
    assert_firing(&recorder, &["ReplicaNoLeader", "ReplicaPeerUnreachable"]);
}

#[tokio::test(start_paused = true)]
#[ignore = "needs promtool"]
async fn a_failed_replica_alerts_until_it_is_deleted() {
    let recorder = recorder();
    let _installed = metrics::set_default_local_recorder(&recorder);
    let (host, _syncing) = host(&Mesh::default(), 1, &SimDisk::new()).await;
    let replica = found(&host, GROUP, [1], Journal::default()).await;
    replica.propose(Note(POISON, 0)).await.unwrap_err();
    sleep(Duration::from_secs(3)).await;
    assert_firing(&recorder, &["ReplicaFailed"]);
    host.delete_group(GROUP).await.unwrap();
    sleep(Duration::from_secs(3)).await;
    assert_firing(&recorder, &[]);
}

#[tokio::test(start_paused = true)]
#[ignore = "needs promtool"]
async fn a_full_disk_alerts() {
    let recorder = recorder();
    let _installed = metrics::set_default_local_recorder(&recorder);
    let cluster = Cluster::of_three(1).await;
    let leader = cluster.settle().await;
    cluster.servers[&others(leader).0].disk.set_space(Some(0));
    for command in 0..40 {
        cluster.replica(leader).propose(Note(command, 50_000)).await.unwrap();
    }
    sleep(Duration::from_secs(15)).await;
    // The paused replica is silent between its attempts to write, so that a single scrape may or
    // may not count its group as degraded.
    let scrapes = scrapes(&recorder, async || {}).await;
    // Each attempt to preallocate a segment counts as a background error.
    assert_firing_after(&scrapes, &["BackgroundErrors", "Full"]);
}

/// In real time, in which the log measures the age of a write.
#[tokio::test]
#[ignore = "needs promtool"]
async fn a_log_that_is_stuck_or_poisoned_alerts() {
    let recorder = recorder();
    let _installed = metrics::set_default_local_recorder(&recorder);
    // Without threads, nothing syncs this log unless a caller waits.
    let disk = SimDisk::new();
    let options = RaftOptions::new()
        .create_by_default()
        .node_id(1)
        .wal(Options::new().threads(false).segment_size(256 << 10));
    let log = options.open_on(Arc::new(disk.clone())).unwrap();
    let options = HostOptions::new().transport(Mesh::default().listen(&address(1)));
    let _host = options.start(log.clone(), [(1, address(1))]).await.unwrap();
    let mut batch = seawall::Batch::new();
    batch.push(b"never synced");
    let ticket = raw_records::submit(log.wal(), &batch).unwrap();
    sleep(Duration::from_millis(6500)).await;
    assert_firing(&recorder, &["Stuck"]);
    disk.plan(FaultPlan::none().with(Trigger::From(Call::Sync, 0), Fault::Error(ErrorKind::Other)));
    ticket.wait().unwrap_err();
    sleep(Duration::from_millis(1500)).await;
    assert_firing(&recorder, &["Poisoned"]);
}

#[tokio::test(start_paused = true)]
#[ignore = "needs promtool"]
async fn corruption_warns_once_it_is_repaired_and_pages_if_it_cannot_be() {
    let lost = ["Corruption", "CorruptionFound", "ReplicaEntriesLost"];
    for (corrupt_members, alerts) in [(1, &["CorruptionFound"][..]), (3, &lost)] {
        let recorder = recorder();
        let _installed = metrics::set_default_local_recorder(&recorder);
        let harm = |id, disk: &SimDisk| {
            if id <= corrupt_members {
                corrupt(disk, ".seg", FIRST + 2);
            }
        };
        let _cluster = restarted(|_| HostOptions::new(), harm).await;
        sleep(Duration::from_secs(30)).await;
        assert_firing(&recorder, alerts);
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "needs promtool"]
async fn a_certificate_alerts_until_it_is_renewed() {
    let recorder = recorder();
    let _installed = metrics::set_default_local_recorder(&recorder);
    let authority = Authority::new();
    let valid_for = |days: u64| {
        authority.named("member-1", UNIX_EPOCH.elapsed().unwrap() + Duration::from_secs(days * 86_400))
    };
    let (host, _syncing) =
        host_with(&Mesh::default(), 1, &SimDisk::new(), HostOptions::new().tls(valid_for(13))).await;
    sleep(Duration::from_secs(1)).await;
    assert_firing(&recorder, &["ReplicaCertificateExpires"]);
    host.set_tls(&valid_for(15)).unwrap();
    sleep(Duration::from_secs(15)).await;
    assert_firing(&recorder, &[]);
}

#[test]
#[ignore = "needs promtool"]
fn absent_series_alert() {
    let scrape = |series: &[&str]| series.iter().map(|it| (it.to_string(), "0".to_owned())).collect();
    let with_up = |series: &[&str]| {
        let up = ["a", "b", "other"].map(|it| (format!("up{{instance=\"{it}\"}}"), "1".to_owned()));
        let mut all: BTreeMap<_, _> = scrape(series);
        all.extend(up);
        all
    };
    let logs = ["seawall_poisoned{instance=\"a\"}", "seawall_poisoned{instance=\"b\"}"];
    assert_firing_after(&vec![with_up(&logs); SCRAPES], &[]);
    assert_firing_after(&vec![with_up(&[]); SCRAPES], &["MetricsAbsent"]);
    // One host is restarted with a build that reports nothing.
    let mut scrapes = vec![with_up(&logs); 10];
    scrapes.resize(SCRAPES, with_up(&logs[..1]));
    assert_firing_after(&scrapes, &["MetricsAbsent"]);
}

#[tokio::test(start_paused = true)]
#[ignore = "needs promtool"]
async fn commands_that_are_refused_for_space_page_although_no_disk_is_full() {
    let recorder = recorder();
    let _installed = metrics::set_default_local_recorder(&recorder);
    let brokers = shortages::brokers([Some(shortages::DISK); 3], HostOptions::new).await;
    let free = || samples(&recorder)["seawall_replica_free_bytes{member=\"1\"}"].parse::<f64>().unwrap();
    assert!(free() > shortages::DISK as f64 / 2.0);
    shortages::exhaust(&brokers[0].topic).await;
    assert!(free() > 0.0 && free() < shortages::DISK as f64 / 4.0);
    assert_firing(&recorder, &["ReplicaNearlyFull"]);
    let append = async || shortages::assert_lacks_space(brokers[0].topic.propose(vec![1]).await);
    assert_firing_after(&scrapes(&recorder, append).await, &["ReplicaNearlyFull", "ReplicaNoSpace"]);
}

/// The scrapes of a host whose counts of applied and undecided commands depend on the minute.
fn proposals(applied: fn(usize) -> usize, undecided: fn(usize) -> usize) -> Vec<BTreeMap<String, String>> {
    let sample = |outcome: &str, count: usize| {
        (format!("seawall_replica_proposals_total{{outcome=\"{outcome}\"}}"), count.to_string())
    };
    let scrape = |minute| [sample("applied", applied(minute)), sample("undecided", undecided(minute))].into();
    (0..SCRAPES).map(scrape).collect()
}

#[test]
#[ignore = "needs promtool"]
fn a_group_that_fails_pages_although_another_works() {
    assert_fires(&proposals(|minute| minute, |minute| 1000 * minute), "ReplicaCommandsFail");
}

#[test]
#[ignore = "needs promtool"]
fn a_short_burst_of_failures_on_an_idle_host_pages_nobody() {
    // The failures are spread over three scrapes, and the last is about to leave the range.
    let undecided = |minute: usize| minute.saturating_sub(54).min(3);
    assert_firing_among("ReplicaCommandsFail", &proposals(|_| 5, undecided), &[]);
}

#[tokio::test(start_paused = true)]
#[ignore = "needs promtool"]
async fn a_majority_without_descriptors_pages() {
    let recorder = recorder();
    let _installed = metrics::set_default_local_recorder(&recorder);
    let cluster = Cluster::of_three(1).await;
    let leader = cluster.settle().await;
    cluster.servers.values().for_each(|server| server.disk.plan(shortages::lacking(shortages::EMFILE)));
    while cluster.replica(leader).propose(Note(1, 50_000)).await.is_ok() {}
    // The members elect a leader whenever they try to resume, so `NoLeader` does not last.
    let hasty = cluster.replica(leader).within(Duration::from_millis(200));
    let propose = async || drop(hasty.propose(Note(1, 50_000)).await.unwrap_err());
    assert_fires(&scrapes(&recorder, propose).await, "ReplicaCommandsFail");
}

#[tokio::test(start_paused = true)]
#[ignore = "needs promtool"]
async fn a_group_whose_members_have_all_lost_their_state_pages() {
    let recorder = recorder();
    let _installed = metrics::set_default_local_recorder(&recorder);
    let _cluster = on_demand::with_old_databases(&Default::default()).await;
    assert_fires(&scrapes(&recorder, async || {}).await, "ReplicaNoState");
}

#[tokio::test(start_paused = true)]
#[ignore = "needs promtool"]
async fn a_group_that_no_host_runs_or_has_founded_pages() {
    let recorder = recorder();
    let _installed = metrics::set_default_local_recorder(&recorder);
    let cluster = Cluster::of_three(1).await;
    for host in cluster.hosts() {
        host.stop_group(GROUP).await;
    }
    sleep(Duration::from_secs(3)).await;
    assert_firing(&recorder, &["ReplicaStopped"]);
    for host in cluster.hosts() {
        host.delete_group(GROUP).await.unwrap();
        host.open(GROUP + 1, Journal::default()).await.unwrap();
    }
    sleep(Duration::from_secs(3)).await;
    assert_firing(&recorder, &["ReplicaNoLeader"]);
}

#[tokio::test(start_paused = true)]
#[ignore = "needs promtool"]
async fn a_diverged_member_pages() {
    let recorder = recorder();
    let _installed = metrics::set_default_local_recorder(&recorder);
    let cluster = unfit::diverged().await;
    assert_matches!(cluster.replica(3).propose(1).await, Err(Error::Diverged { .. }));
    assert_firing(&recorder, &["ReplicaDiverged"]);
}
