//! A writer overtakes a read pass at each of its steps: between two reads, all segments are
//! released and recycled. The pass must see the log as of some point in time, never an empty one.
#![cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]

use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use raft::eraftpb::{ConfState, Entry, HardState};
use seawall::io::sim::SimDisk;
use seawall::io::{Access, Allocated, Disk, File, Lock};
use seawall::raft::{GroupStorage, RaftLog, RaftOptions};
use seawall::{LogView, Lsn, Options, Verdict, verify_on};

/// Calls `step` before each list, open and read.
#[derive(Clone)]
struct Stepwise<T: ?Sized> {
    inner: Arc<T>,
    step: Arc<dyn Fn() + Send + Sync>,
}

impl<T: ?Sized + fmt::Debug> fmt::Debug for Stepwise<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

fn read_only<T>() -> io::Result<T> {
    Err(io::ErrorKind::PermissionDenied.into())
}

impl Disk for Stepwise<dyn Disk> {
    fn path(&self) -> &Path {
        self.inner.path()
    }
    fn create(&self, _: &str) -> io::Result<Arc<dyn File>> {
        read_only()
    }
    fn open(&self, name: &str, access: Access) -> io::Result<Arc<dyn File>> {
        (self.step)();
        Ok(Arc::new(Stepwise { inner: self.inner.open(name, access)?, step: Arc::clone(&self.step) }))
    }
    fn rename(&self, _: &str, _: &str) -> io::Result<()> {
        read_only()
    }
    fn remove(&self, _: &str) -> io::Result<()> {
        read_only()
    }
    fn list(&self) -> io::Result<Vec<String>> {
        (self.step)();
        self.inner.list()
    }
    fn sync(&self) -> io::Result<()> {
        read_only()
    }
    fn subdir(&self, _: &str) -> io::Result<Arc<dyn Disk>> {
        read_only()
    }
    fn open_dir(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        Ok(Arc::new(Stepwise { inner: self.inner.open_dir(name)?, step: Arc::clone(&self.step) }))
    }
    fn lock(&self, _: &str) -> io::Result<Box<dyn Lock>> {
        read_only()
    }
    fn free_space(&self) -> io::Result<u64> {
        self.inner.free_space()
    }
}

impl File for Stepwise<dyn File> {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        (self.step)();
        self.inner.read_at(buf, offset)
    }
    fn write_at(&self, _: &[u8], _: u64) -> io::Result<usize> {
        read_only()
    }
    fn sync_data(&self) -> io::Result<()> {
        read_only()
    }
    fn sync_all(&self) -> io::Result<()> {
        read_only()
    }
    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }
    fn set_len(&self, _: u64) -> io::Result<()> {
        read_only()
    }
    fn allocate(&self, _: u64) -> io::Result<Allocated> {
        read_only()
    }
    fn as_std(&self) -> Option<&std::fs::File> {
        None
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
    let log = RaftOptions::new().node_id(1).wal(options).open_on(Arc::new(disk.clone())).unwrap();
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
    let inner: Arc<dyn Disk> = Arc::new(disk);
    let stepwise: Arc<dyn Disk> = Arc::new(Stepwise { inner, step: Arc::new(step) });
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
        |disk| seawall::raft::verify_on(disk, &RaftOptions::new(), |_| {}).unwrap(),
        |report, at| {
            assert_eq!(report.verdict(), Verdict::Whole, "step {at}: {report}");
            assert_eq!(report.groups as u64, GROUPS, "step {at}: {report}");
        },
    );
}
