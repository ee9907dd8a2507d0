//! A writer overtakes a read pass at each of its steps: between two reads, all segments are
//! released and recycled. The pass must see the log as of some point in time, never an empty one.
#![cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use raft::eraftpb::{ConfState, Entry, HardState};
use seawall::inspect::verify_on;
use seawall::io::Disk;
use seawall::io::sim::SimDisk;
use seawall::raft::{GroupStorage, RaftLog, RaftOptions};
use seawall::{LogView, Lsn, Options, Verdict};
use seawall_test_support::intercepted_disk::{InterceptedDisk, Interceptor, Op};

/// Calls `step` before each list, open and read, and refuses every change.
#[derive(Clone)]
struct Stepwise {
    step: Arc<dyn Fn() + Send + Sync>,
}

impl Interceptor for Stepwise {
    fn around<T>(&self, op: Op<'_>, _: &str, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        match op {
            Op::List | Op::Open(_) | Op::Read => (self.step)(),
            Op::OpenDir | Op::FreeSpace | Op::Len | Op::Identity => {}
            _ => return Err(io::ErrorKind::PermissionDenied.into()),
        }
        call()
    }
}

const GROUPS: u64 = 3;

fn members() -> ConfState {
    ConfState::from((vec![1], vec![]))
}

/// Each group gets an entry and a snapshot of it, and all older segments are released.
fn write(log: &RaftLog, groups: &[GroupStorage], index: u64) {
    for group in groups {
        let mut batch = log.batch();
        let data = vec![7; 3000].into();
        batch.append(group.id(), &[Entry { index, term: 1, data, ..Entry::default() }]).unwrap();
        batch
            .set_hard_state(group.id(), &HardState { term: 1, commit: index, ..HardState::default() })
            .unwrap();
        batch.set_applied(group.id(), index, 1).unwrap();
        log.commit(batch).unwrap();
        group.save_snapshot(index, members(), [9; 500]).unwrap();
        let mut batch = log.batch();
        batch.compact(group.id(), index).unwrap();
        log.commit(batch).unwrap();
    }
    log.purge().unwrap();
}

/// Runs a read pass on a new log, and lets the writer run at step `at`. Returns the result and the
/// number of steps.
fn overtaken_at<T>(at: u64, read_pass: impl FnOnce(&Arc<dyn Disk>) -> T) -> (T, u64) {
    let disk = SimDisk::new();
    let options = Options::new().segment_size(16 << 10).block_align(512).threads(false);
    let log =
        RaftOptions::new().first_start(true).node_id(1).wal(options).open_on(Arc::new(disk.clone())).unwrap();
    let groups: Vec<_> = (1..=GROUPS).map(|id| log.create_group(id, members()).unwrap()).collect();
    let steps = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&steps);
    let last = AtomicU64::new(0);
    let step = move || {
        if counted.fetch_add(1, Ordering::Relaxed) == at {
            for _ in 0..6 {
                write(&log, &groups, last.fetch_add(1, Ordering::Relaxed) + 1);
            }
        }
    };
    let stepwise: Arc<dyn Disk> = InterceptedDisk::wrap(Arc::new(disk), Stepwise { step: Arc::new(step) });
    let found = read_pass(&stepwise);
    (found, steps.load(Ordering::Relaxed))
}

/// Runs one read pass per step, overtaken at that step.
fn sweep<T>(read_pass: impl Fn(&Arc<dyn Disk>) -> T, check: impl Fn(T, u64)) {
    let mut at = 0;
    loop {
        let (found, steps) = overtaken_at(at, &read_pass);
        check(found, at);
        if at >= steps {
            break;
        }
        at += 1;
    }
    assert!(at > 10, "a read pass takes only {at} steps");
}

#[test]
fn view_is_never_empty() {
    sweep(
        |disk| LogView::open_on(disk).unwrap(),
        |view, at| assert!(view.end_lsn() > Lsn::ZERO && view.would_cut().is_empty(), "step {at}: {view:?}"),
    );
}

#[test]
fn verify_finds_records() {
    sweep(
        |disk| verify_on(disk).unwrap(),
        |report, at| {
            assert_eq!(report.verdict(), Verdict::Whole, "step {at}: {report}");
            assert!(report.segments.iter().any(|s| s.records > 0), "step {at}: {report}");
        },
    );
}

#[test]
fn raft_verify_finds_groups_and_snapshots() {
    sweep(
        |disk| seawall::raft::inspect::verify_on(disk, &RaftOptions::new(), |_| {}).unwrap(),
        |report, at| {
            assert_eq!(report.verdict(), Verdict::Whole, "step {at}: {report}");
            assert_eq!(report.groups as u64, GROUPS, "step {at}: {report}");
        },
    );
}
