//! Inspection, verification and repair of logs with openraft groups.

use std::path::Path;
use std::process::{Command, Output};

use seawall_test_support::golden::{files_in, put};
use tempfile::TempDir;

fn seawall(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_seawall")).args(args).output().unwrap()
}

fn text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

/// A log that `seawall-openraft` wrote: groups 1 and 2 with values in MessagePack, and group 3 with
/// JSON.
fn log() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../openraft/tests/golden/v1-openraft-closed");
    put(dir.path(), &files_in(&golden));
    dir
}

/// The last JSON value printed, because a relocated entry has two records.
fn json(args: &[&str]) -> serde_json::Value {
    let output = seawall(args);
    assert_eq!(output.status.code(), Some(0), "{args:?}: {}", text(&output));
    serde_json::Deserializer::from_slice(&output.stdout).into_iter().last().unwrap().unwrap()
}

#[test]
fn openraft_groups_and_entries_are_decoded() {
    let dir = log();
    let at = dir.path().to_str().unwrap();
    let lines = text(&seawall(&["groups", at]));
    assert!(lines.contains("vote in term 3, purged 40, committed 45"), "{lines}");
    let found = json(&["groups", at, "--json"]);
    let one = &found["groups"][0];
    let three = &found["groups"][2];
    assert_eq!(
        (&one["openraft"], &one["first"], &one["end"]),
        (&"messagepack".into(), &41.into(), &54.into())
    );
    assert_eq!((&three["openraft"], &three["end"]), (&"json".into(), &3.into()));

    let of_entry = ["dump", at, "--group", "1", "--index", "52"];
    let entry = json(&[&of_entry[..], &["--json", "--messagepack"]].concat());
    assert_eq!((&entry["label"]["sequence"], &entry["label"]["extra"]), (&52.into(), &3.into()));
    let id = serde_json::json!({ "index": 52, "leader_id": { "term": 3, "node_id": 2 } });
    assert_eq!(entry["messagepack"]["log_id"], id);
    let line = text(&seawall(&[&of_entry[..], &["--messagepack"]].concat()));
    assert!(line.contains(r#"{"Normal":"command 52command 52"#), "{line}");

    for command in ["verify", "inspect"] {
        assert_eq!(seawall(&[command, at]).status.code(), Some(0), "{command}");
    }
    let recover = seawall(&["recover", "--all-groups", at]);
    assert_eq!(recover.status.code(), Some(2));
    assert!(text(&recover).contains("another protocol"), "{}", text(&recover));
}

/// With one corrupt entry, only its group is reported and dropped.
#[test]
fn only_the_affected_group_is_dropped() {
    let dir = log();
    let at = dir.path().to_str().unwrap();
    let (name, mut bytes, place) = files_in(dir.path())
        .into_iter()
        .rev()
        .find_map(|(name, bytes)| {
            let place = bytes.windows(20).rposition(|part| part == b"command 52command 52")?;
            Some((name, bytes, place))
        })
        .unwrap();
    bytes[place] ^= 1;
    std::fs::write(dir.path().join(name), bytes).unwrap();

    let verified = seawall(&["verify", at]);
    assert_eq!(verified.status.code(), Some(1));
    assert!(text(&verified).contains("stream 1 ["), "{}", text(&verified));
    let repaired = seawall(&["repair", at, "--yes", "--accept-loss"]);
    let said = text(&repaired);
    assert!(repaired.status.success() && said.contains("must not vote in group 1,"), "{said}");
    let left: serde_json::Value = serde_json::from_slice(&seawall(&["groups", at, "--json"]).stdout).unwrap();
    let untouched = left["groups"].as_array().unwrap().iter().find(|group| group["group"] == 2).unwrap();
    assert_eq!(untouched["end"], 5);
}

#[test]
fn a_restored_cluster_goes_on_after_one_command() {
    let dir = log();
    let backup = TempDir::new().unwrap();
    seawall::groups::GroupLog::open(dir.path()).unwrap().backup(backup.path()).unwrap();
    let recover = || {
        text(&seawall(&["recover", backup.path().to_str().unwrap(), "--all-groups", "--restored", "--yes"]))
    };
    assert!(recover().contains("groups 1, 2"));
    assert!(recover().contains("none of these groups was marked"));
}

#[test]
fn the_prefixed_forms_of_the_default_codec_are_shown_as_json() {
    for payload in [&b"\xc1\x01\xa810.0.0.1"[..], b"\xc1\x02\"10.0.0.1\""] {
        let dir = tempfile::tempdir().unwrap();
        let wal = seawall::Wal::open(dir.path()).unwrap();
        wal.append(payload).unwrap();
        wal.close().unwrap();
        let record = json(&["dump", dir.path().to_str().unwrap(), "--json", "--messagepack"]);
        assert_eq!(record["messagepack"], "10.0.0.1");
    }
}
