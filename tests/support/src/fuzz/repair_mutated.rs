//! Fuzzes the repair of a real log with structured corruption. The repair must either refuse
//! without changing a byte, or leave a log that verifies, opens and holds only what was written.
//! Its undo must restore the corrupt files.

use std::sync::OnceLock;

use raft::{GetEntriesContext, Storage};
use seawall::error::RepairProblem;
use seawall::groups::repair::RepairPlan;
use seawall::io::Disk;
use seawall::io::sim::SimDisk;
use seawall::raft::{RaftLog, RaftOptions};
use seawall::repair::{Consent, Diagnosis, Request, undo};
use seawall::{Error, Lsn, groups};

use super::cursor::Cursor;
use super::damage::damage;
use super::directory::{Files, difference, files_of, options, shared};
use super::real_log::{RealLog, logs};
use crate::raft::{conf, entry, hard};

const NODE: u64 = 1;
const GROUPS: [u64; 2] = [1, 2];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Layer {
    Records,
    Raft,
}

/// Runs this fuzz target on one input.
pub fn run(input: &[u8]) {
    let mut input = Cursor::new(input);
    let layer = if input.below(2) == 0 { Layer::Records } else { Layer::Raft };
    let has_source = input.below(2) == 1;
    let logs = if layer == Layer::Raft { raft_logs() } else { logs() };
    let log = &logs[usize::from(input.below(8)) % logs.len()];
    let mut files = log.versions.last().cloned().unwrap_or_default();
    let done = damage(&mut input, log, &mut files);
    // The twin is a peer, and an older version is a backup.
    let source = if layer == Layer::Raft { &log.twin } else { &log.versions[1] };
    let sources = if has_source { vec![shared(&disk_of(layer, source))] } else { Vec::new() };

    let disk = disk_of(layer, &files);
    let before = log_files(&disk);
    let request = Request { options: options(), sources, owner: Some(NODE), ..Request::default() };
    let rules = (layer == Layer::Raft).then(seawall::raft::repair::rules);
    let diagnosis = Diagnosis::locked(&shared(&disk), request).map_err(groups::Error::from);
    let mut plan = match diagnosis.and_then(|diagnosis| RepairPlan::of(diagnosis, rules)) {
        Ok(plan) => plan,
        Err(e) => {
            let has_no_log = !before.keys().any(|name| name.ends_with(".seg"))
                && e.to_string().contains("this directory holds no log");
            assert!(has_no_log || is_beyond_repair(&e), "{done:?}: {e}");
            assert!(log_files(&disk) == before, "{done:?}: refused and changed");
            return;
        }
    };
    let repaired = plan.apply(Consent::Loss, None).unwrap_or_else(|e| panic!("{done:?}: {e}"));
    match layer {
        Layer::Records => check_records(log, &disk.kill(), &done),
        Layer::Raft => check_groups(&disk.kill(), &done),
    }
    if repaired.undo_dir.is_some() {
        let undo_dir = disk.open_dir("repair-1").expect("a repair has an undo directory");
        undo(&shared(&disk), &undo_dir).unwrap_or_else(|e| panic!("{done:?}: the undo fails: {e}"));
    }
    let after = log_files(&disk);
    assert!(after == before, "{done:?}: the undo leaves {}", difference(&before, &after));
}

/// Whether the files leave the operator a decision that no repair may take.
fn is_beyond_repair(error: &groups::Error) -> bool {
    matches!(
        error,
        groups::Error::Log(
            Error::Repair { problem: RepairProblem::NoSegment, .. }
                | Error::Foreign { .. }
                | Error::UnsupportedVersion { .. }
        )
    )
}

fn disk_of(layer: Layer, files: &Files) -> SimDisk {
    let disk = SimDisk::new();
    if layer == Layer::Raft {
        disk.subdir("snapshots").expect("a new disk has space");
    }
    files.iter().for_each(|(name, bytes)| disk.put(name, bytes));
    disk
}

/// The files that an undo restores.
fn log_files(disk: &SimDisk) -> Files {
    let mut files = files_of(disk);
    files.retain(|name, _| !name.starts_with("repair-") && name != "lock" && name != "reserve");
    files
}

fn check_records(log: &RealLog, disk: &SimDisk, done: &[String]) {
    let report = seawall::inspect::verify_on(&shared(disk)).unwrap_or_else(|e| panic!("{done:?}: {e}"));
    assert!(report.is_ok(), "{done:?}: {report}");
    let wal = options().open_on(shared(disk)).unwrap_or_else(|e| panic!("{done:?}: {e}"));
    for record in wal.iter() {
        let record = record.unwrap_or_else(|e| panic!("{done:?}: {e}"));
        let found = (record.lsn(), record.payload().to_vec());
        assert!(log.records.iter().any(|(written, _)| *written == found), "{done:?}: LSN {}", found.0);
    }
}

fn check_groups(disk: &SimDisk, done: &[String]) {
    let report = seawall::raft::inspect::verify_on(&shared(disk), &raft_options(), |_| {});
    let report = report.unwrap_or_else(|e| panic!("{done:?}: {e}"));
    assert!(report.log.is_ok() && report.problems.is_empty(), "{done:?}: {report}");
    let log = raft_options().open_on(shared(disk)).unwrap_or_else(|e| panic!("{done:?}: {e}"));
    for group in log.groups().into_iter().filter_map(|id| log.group(id)) {
        let state = group.recovered();
        let context = GetEntriesContext::empty(false);
        let entries = Storage::entries(&group, state.first_index, state.last_index + 1, None, context);
        for found in entries.unwrap_or_else(|e| panic!("{done:?}: {e}")) {
            assert!(found.data == payload(group.id(), found.index), "{done:?}: entry {}", found.index);
        }
    }
}

fn raft_options() -> RaftOptions {
    RaftOptions::new().create_by_default().node_id(NODE).wal(options())
}

fn payload(group: u64, index: u64) -> Vec<u8> {
    format!("entry {index} of group {group}. ").repeat(25).into_bytes()
}

/// A closed Raft log and a killed one, built once for the process.
fn raft_logs() -> &'static [RealLog] {
    static LOGS: OnceLock<[RealLog; 2]> = OnceLock::new();
    LOGS.get_or_init(|| {
        [true, false].map(|is_closed| RealLog {
            versions: raft_versions(is_closed),
            twin: raft_versions(is_closed).pop().unwrap_or_default(),
            records: Vec::new(),
            first: Lsn::ZERO,
        })
    })
}

fn raft_versions(is_closed: bool) -> Vec<Files> {
    let disk = SimDisk::new();
    let log = raft_options().open_on(shared(&disk)).expect("a real log opens");
    let mut versions = Vec::new();
    for group in GROUPS {
        log.create_group(group, conf(&[1, 2, 3])).expect("a real log takes a group");
    }
    for index in 1..=20 {
        write(&log, index).expect("a real log takes a batch");
        if index % 5 == 0 {
            versions.push(files_of(&disk));
        }
    }
    if is_closed {
        log.close().expect("a real log closes");
    }
    versions.push(files_of(&disk));
    versions
}

// `Bytes` under one codec of the raft crate, `Vec<u8>` under the other.
#[allow(clippy::useless_conversion)]
fn write(log: &RaftLog, index: u64) -> seawall::raft::Result<()> {
    let term = 1 + index / 8;
    let mut batch = log.batch();
    for group in GROUPS {
        let mut next = entry(index, term);
        next.data = payload(group, index).into();
        batch.append(group, &[next])?;
        batch.set_hard_state(group, &hard(term, 2, index))?;
        batch.set_applied(group, index, term)?;
    }
    log.commit(batch)?;
    if index == 12 {
        let group = log.group(GROUPS[0]).expect("the group exists");
        group.save_snapshot(10, conf(&[1, 2, 3]), b"state")?;
        let mut batch = log.batch();
        batch.compact(group.id(), 8)?;
        log.commit(batch)?;
    }
    Ok(())
}
