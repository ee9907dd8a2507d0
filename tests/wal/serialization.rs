//! The `serde` output of statistics and reports: field names, and the encoding of durations, ids
//! and paths.

use std::time::Duration;

use seawall::{Options, Wal, verify};
use serde_json::{Value, json};

fn log(dir: &std::path::Path) -> Wal {
    let wal = Options::new().idle_marker(Duration::from_hours(1)).open(dir).unwrap();
    wal.append([1; 300]).unwrap();
    wal.append([2; 300]).unwrap();
    wal
}

#[test]
fn stats_and_health() {
    let dir = tempfile::tempdir().unwrap();
    let wal = log(dir.path());
    let stats = wal.stats();
    let written = serde_json::to_value(&stats).unwrap();
    assert_eq!((&written["records"], &written["blocks"]), (&json!(2), &json!(2)));
    assert_eq!(written["sync_time"], json!(u64::try_from(stats.sync_time.as_nanos()).unwrap()));
    let sizes = &written["block_records"];
    assert_eq!(*sizes, json!({ "buckets": [{ "from": 1, "to": 1, "count": 2 }], "sum": 2, "max": 1 }));
    assert!(written.as_object().unwrap().values().all(|v| v.is_u64() || v.is_object()), "{written}");

    let health = serde_json::to_value(wal.health()).unwrap();
    let names: Vec<&String> = health.as_object().unwrap().keys().collect();
    assert_eq!(
        names,
        [
            "full",
            "longest_call",
            "oldest_write",
            "on_standby",
            "poisoned",
            "standby_failed",
            "without_mapping"
        ]
    );
    assert_eq!((&health["poisoned"], &health["without_mapping"]), (&Value::Null, &json!(0)));
}

#[test]
fn verify_report() {
    let dir = tempfile::tempdir().unwrap();
    let wal = log(dir.path());
    wal.close().unwrap();
    let whole = verify(dir.path()).unwrap();
    let file = dir.path().join(&whole.segments[0].file);
    let mut bytes = std::fs::read(&file).unwrap();
    bytes[8192 + 100] ^= 1;
    std::fs::write(&file, bytes).unwrap();
    let report = verify(dir.path()).unwrap();
    let written = serde_json::to_value(&report).unwrap();
    assert_eq!(written["uuid"], json!(whole.uuid.unwrap().to_string()));
    let problem = &written["problems"][0];
    assert_eq!(problem["file"], json!(file.display().to_string()));
    assert_eq!((&problem["reason"], &problem["lsns"]["start"]), (&json!("payload"), &json!(0)));
    assert!(problem["witness"]["durable"].as_u64() > Some(0) && problem.get("beside").is_none(), "{problem}");
    assert_eq!(serde_json::to_value(report.verdict()).unwrap(), json!("damaged"));
}
