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
    let log = RaftOptions::new().node_id(3).wal(Options::new().segment_size(64 << 10)).open(path).unwrap();
    let entries = log.group(8).unwrap().entries(1, 41, None, raft::GetEntriesContext::empty(false));
    assert_eq!(entries.unwrap().len(), 40);
}

#[test]
fn a_log_that_is_open_archived_missing_or_without_groups_is_refused() {
    let [open, archived, empty, plain] = std::array::from_fn(|_| TempDir::new().unwrap());
    let _log = raft_log(open.path());
    raft_log(archived.path()).close().unwrap();
    std::fs::create_dir(archived.path().join("archiver")).unwrap();
    seawall::Wal::open(plain.path()).unwrap().close().unwrap();
    for (dir, why) in
        [(&open, "lock"), (&archived, "--allow-archive-gap"), (&empty, ""), (&plain, "no groups")]
    {
        let output = seawall(&["purge", dir.path().to_str().unwrap()]);
        assert!(output.status.code() == Some(2) && text(&output).contains(why), "{}", text(&output));
    }
    assert_eq!(size(&empty), 0);
    assert!(seawall(&["purge", archived.path().to_str().unwrap(), "--allow-archive-gap"]).status.success());
}
