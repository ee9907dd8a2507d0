//! Checks that the dashboard and the alert rules use only metrics that the example exports.

#[path = "../export.rs"]
mod export;

use std::collections::BTreeSet;
use std::time::Duration;

use seawall::Options;
use seawall::groups::{GroupOptions, LargestGroups};
use serde_json::Value;

const DASHBOARD: &str = include_str!("../dashboard.json");
const ALERTS: &str = include_str!("../alerts.yml");

/// The metric names that occur in `text`.
fn names(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    // The tests of `seawall-replica` check the names of that package.
    words
        .filter(|word| word.starts_with("seawall_") && !word.starts_with("seawall_replica_"))
        .map(str::to_owned)
        .collect()
}

/// The expressions of all panels.
fn expressions(dashboard: &Value) -> Vec<String> {
    let panels = dashboard["panels"].as_array().unwrap();
    let targets = panels.iter().flat_map(|panel| panel["targets"].as_array().unwrap());
    targets.map(|target| target["expr"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn the_dashboard_and_the_alerts_use_names_that_are_exported() {
    let exporter = export::install().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let options = Options::new().segment_size(64 << 10).idle_marker(Duration::from_hours(1));
    let log = GroupOptions::new().wal(options).open(dir.path()).unwrap();
    log.create_group(7, None).unwrap().append(&["one"]).unwrap().1.wait().unwrap();
    export::update(&log, &mut LargestGroups::new(100), &exporter).unwrap();
    let exported = exporter.render();
    // An alert on a counter needs the counter to be exported as zero before its first increment.
    assert!(exported.contains("\nseawall_poisonings_total 0\n"), "{exported}");
    let mut samples: BTreeSet<String> =
        exported.lines().filter(|line| !line.starts_with('#')).flat_map(names).collect();
    // An exporter without buckets publishes a histogram under its bare name.
    let summaries = samples.iter().filter_map(|name| name.strip_suffix("_bucket").map(str::to_owned));
    samples.extend(summaries.collect::<Vec<_>>());

    let dashboard: Value = serde_json::from_str(DASHBOARD).unwrap();
    let of_panels: BTreeSet<String> = expressions(&dashboard).iter().flat_map(|e| names(e)).collect();
    let of_alerts = names(ALERTS);
    assert!(
        of_panels.len() > 15 && of_alerts.len() > 5,
        "the test reads nothing: {of_panels:?} {of_alerts:?}"
    );
    for (place, asked) in [("dashboard", of_panels), ("alerts", of_alerts)] {
        let unknown: Vec<&String> = asked.difference(&samples).collect();
        assert!(unknown.is_empty(), "{place}: {unknown:?} are not in\n{exported}");
    }
}
