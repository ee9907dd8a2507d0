//! Helpers that run the CLI and build Raft logs for it.

// Each test file uses its part.
#![allow(dead_code)]

use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use raft::eraftpb::{ConfState, Entry, HardState};
use seawall::Options;
use seawall::raft::{RaftLog, RaftOptions};

pub fn seawall(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_seawall")).args(args).output().unwrap()
}

pub fn text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

/// The files of a directory, without subdirectories.
pub fn contents(dir: &Path) -> Vec<(String, Vec<u8>)> {
    let mut all: Vec<_> = std::fs::read_dir(dir)
        .unwrap()
        .map(|f| f.unwrap())
        .filter(|f| f.path().is_file())
        .map(|f| (f.file_name().into_string().unwrap(), std::fs::read(f.path()).unwrap()))
        .collect();
    all.sort();
    all
}

/// A Raft log with entries that a compaction made dead.
pub fn raft_log(dir: &Path) -> RaftLog {
    // No marker blocks except at close, so that the layout of blocks is deterministic.
    let options = Options::new().segment_size(64 << 10).idle_marker(Duration::from_hours(1));
    let log = RaftOptions::new().create_by_default().node_id(3).wal(options).open(dir).unwrap();
    log.create_group(7, ConfState::from((vec![3], vec![]))).unwrap();
    log.create_group(8, ConfState::from((vec![3], vec![]))).unwrap();
    for index in 1..=40 {
        let mut batch = log.batch();
        for group in [7, 8] {
            let mut entry = Entry::default();
            entry.index = index;
            entry.term = 2;
            entry.data = vec![b'a' + (index % 26) as u8; 1000].into();
            batch.append(group, &[entry]).unwrap();
        }
        log.commit(batch).unwrap();
    }
    let mut batch = log.batch();
    let mut hard = HardState::default();
    hard.term = 2;
    hard.vote = 3;
    hard.commit = 30;
    batch.set_hard_state(7, &hard).unwrap();
    batch.set_applied(7, 30, 2).unwrap();
    log.commit(batch).unwrap();
    let group = log.group(7).unwrap();
    group.save_snapshot(25, group.conf_state(), b"state").unwrap();
    let mut batch = log.batch();
    batch.compact(7, 20).unwrap();
    // Entries of another term replace the last three.
    let mut entry = Entry::default();
    entry.index = 38;
    entry.term = 3;
    let rest: Vec<_> = (38..=40).map(|index| Entry { index, ..entry.clone() }).collect();
    batch.append(8, &rest).unwrap();
    log.commit(batch).unwrap();
    log
}

/// Whether the group is marked, so that no driver lets it vote.
pub fn is_refused_for_lost_data(log: &RaftLog, group: u64) -> bool {
    log.group(group).unwrap().recovered().forgotten.is_some()
}

pub fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = std::fs::read(path).unwrap();
    change(&mut bytes);
    std::fs::write(path, bytes).unwrap();
}

/// The files of the log's segments, oldest first.
pub fn segments(dir: &Path) -> Vec<PathBuf> {
    let log = seawall::LogView::open(dir).unwrap();
    log.segments().iter().map(|segment| dir.join(segment.file_name())).collect()
}

/// Corrupts an entry of group 8, all of whose entries are live, in the segment at this zero-based
/// position.
pub fn damage_an_entry(dir: &Path, segment: usize) {
    let log = seawall::LogView::open(dir).unwrap();
    let segment = &log.segments()[segment];
    let of_group_8 =
        |head: &seawall::inspect::RecordHead| head.label.is_some_and(|l| l.stream == 8 && l.sequence > 1);
    let head = segment.heads().map(Result::unwrap).find(of_group_8).unwrap();
    let payload = usize::try_from(head.lsn.distance_from(segment.first_lsn()).unwrap()).unwrap() + 8192 + 100;
    edit(&dir.join(segment.file_name()), |bytes| bytes[payload] ^= 4);
}
