//! `seawall purge`.

use raft::Storage as _;
use seawall::raft::RaftOptions;
use seawall::{LogView, Options};
use serde_json::Value;
use tempfile::TempDir;

use crate::tool_support::{raft_log, seawall, text};

/// A closed log in which a large group has been deleted, and nothing purged.
pub fn after_a_deletion() -> TempDir {
    let dir = TempDir::new().unwrap();
    let log = raft_log(dir.path());
    log.create_group(9, (vec![3], vec![]).into()).unwrap();
    for index in 1..=100 {
        let mut entry = raft::eraftpb::Entry::default();
        entry.index = index;
        entry.term = 1;
        entry.data = vec![7; 20_000].into();
        let mut batch = log.batch();
        batch.append(9, &[entry]).unwrap();
        log.commit(batch).unwrap();
    }
    log.remove_group(9).unwrap();
    log.close().unwrap();
    dir
}

fn size(dir: &TempDir) -> u64 {
    std::fs::read_dir(dir).unwrap().map(|file| file.unwrap().metadata().unwrap().len()).sum()
}

#[test]
fn the_space_of_a_deleted_group_is_freed_and_the_others_keep_their_entries() {
    let dir = after_a_deletion();
    let path = dir.path().to_str().unwrap();
    let capacity = || LogView::open(path).unwrap().segments().last().unwrap().capacity();
    let size_before = size(&dir);
    let capacity_before = capacity();
    let output = seawall(&["purge", path]);
    assert!(output.status.success() && text(&output).starts_with("freed "), "{}", text(&output));
    assert!(size(&dir) < size_before / 4, "{} of {size_before}", size(&dir));
    assert_eq!(capacity(), capacity_before);
    let again: Value = serde_json::from_slice(&seawall(&["purge", path, "--json"]).stdout).unwrap();
    assert_eq!(again["segments_freed"], 0);
    assert!(seawall(&["verify", path]).status.success());
    let log = RaftOptions::new()
        .create_by_default()
        .node_id(3)
        .wal(Options::new().segment_size(64 << 10))
        .open(path)
        .unwrap();
    let entries = log.group(8).unwrap().entries(1, 41, None, raft::GetEntriesContext::empty(false));
    assert_eq!(entries.unwrap().len(), 40);
}

#[test]
fn a_log_that_is_open_missing_or_without_groups_is_refused() {
    let [open, empty, plain] = std::array::from_fn(|_| TempDir::new().unwrap());
    let _log = raft_log(open.path());
    seawall::Wal::open(plain.path()).unwrap().close().unwrap();
    for (dir, why) in [(&open, "lock"), (&empty, ""), (&plain, "no groups")] {
        let output = seawall(&["purge", dir.path().to_str().unwrap()]);
        assert!(output.status.code() == Some(2) && text(&output).contains(why), "{}", text(&output));
    }
    assert_eq!(size(&empty), 0);
}

#[test]
fn records_are_purged_only_once_they_are_archived() {
    let dir = after_a_deletion();
    let path = dir.path().to_str().unwrap();
    std::fs::create_dir(dir.path().join("archiver")).unwrap();
    let output = text(&seawall(&["purge", path]));
    assert!(output.starts_with("freed 0 ") && output.contains("until they are archived"), "{output}");

    let archive = TempDir::new().unwrap();
    let store = std::sync::Arc::new(seawall_archive::Directory::open(archive.path()).unwrap());
    let log = RaftOptions::new()
        .create_by_default()
        .node_id(3)
        .wal(Options::new().segment_size(64 << 10))
        .open(path)
        .unwrap();
    seawall_archive::Archiver::new(&log, store).save().unwrap();
    log.close().unwrap();
    let output = text(&seawall(&["purge", path]));
    assert!(output.starts_with("freed ") && !output.starts_with("freed 0 "), "{output}");
}

#[cfg(unix)]
#[test]
fn inspect_and_purge_agree_with_du() {
    let dir = after_a_deletion();
    let path = dir.path().to_str().unwrap();
    let log = RaftOptions::new()
        .create_by_default()
        .node_id(3)
        .wal(Options::new().segment_size(64 << 10))
        .open(path)
        .unwrap();
    assert!(log.purge().unwrap().segments_freed > 0);
    log.close().unwrap();
    std::fs::create_dir_all(dir.path().join("repair-1/snapshots")).unwrap();
    std::fs::write(dir.path().join("repair-1/snapshots/copy"), [1; 20_000]).unwrap();
    std::fs::hard_link(dir.path().join("repair-1/snapshots/copy"), dir.path().join("link")).unwrap();
    let du = || {
        let output = text(&std::process::Command::new("du").args(["-sk", path]).output().unwrap());
        output.split_whitespace().next().unwrap().parse::<u64>().unwrap()
    };
    let json =
        |command| serde_json::from_slice::<Value>(&seawall(&[command, path, "--json"]).stdout).unwrap();
    let kib = |bytes: &Value| bytes.as_u64().unwrap().div_ceil(1024);

    let before = du();
    let inspected = json("inspect");
    assert_eq!(kib(&inspected["files"]["total"]["allocated_bytes"]), before);
    let rows = inspected["files"]["by_purpose"].as_array().unwrap();
    let purposes: Vec<_> = rows.iter().map(|row| row["purpose"].as_str().unwrap()).collect();
    assert_eq!(purposes, ["segments", "spare", "reserve", "snapshots", "copies", "other"]);
    assert_eq!(rows[0]["files"], inspected["segments"].as_array().unwrap().len());

    let purged = json("purge");
    assert_eq!(kib(&purged["allocated_bytes_before"]), before);
    assert_eq!(kib(&purged["files"]["total"]["allocated_bytes"]), du());
}

/// Each entry fills just over half a segment, so the log exceeds twice its live bytes however often
/// it is rewritten.
#[test]
fn a_log_that_cannot_shrink_is_not_rewritten_for_ever() {
    let dir = TempDir::new().unwrap();
    let options =
        seawall::groups::GroupOptions::new().wal(Options::new().segment_size(16 << 10).threads(false));
    let log = options.open(dir.path()).unwrap();
    let group = log.create_group(1, None).unwrap();
    for _ in 0..20 {
        group.append(&[[1; 5000]]).unwrap().1.wait().unwrap();
    }
    let relocated: Vec<usize> = (0..8).map(|_| log.purge().unwrap().entries_relocated).collect();
    assert_eq!(relocated[6..], [0, 0], "{relocated:?}");
    log.close().unwrap();
    assert!(seawall(&["purge", dir.path().to_str().unwrap()]).status.success());
}
