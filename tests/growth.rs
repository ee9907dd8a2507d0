//! No operation on a whole log grows faster than the log.
//!
//! Each operation runs on logs with 1, 10 and 100 times the segments, groups or snapshots. The test
//! compares disk calls and allocated bytes, which do not depend on the machine's load. It is a
//! separate test binary because it counts allocations.
//!
//! Further tests show that commits on a full disk, idle purges and the memory of a replay do not
//! grow with the log at all.
#![cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

use parking_lot::Mutex;
use seawall::groups::{EntryKind, GroupOptions, KeyScope, Position, State};
use seawall::io::Disk;
use seawall::io::sim::SimDisk;
use seawall::raft::inspect::{RaftView, verify_on};
use seawall::raft::raft::eraftpb::Entry;
use seawall::raft::raft::{Config, RawNode};
use seawall::raft::{
    GroupHandler, Node, NodeConfig, RaftLog, RaftOptions, ReadyLoop, SafeStorage, Work, slog,
};
use seawall::repair::{Choice, Plan};
use seawall::{LogView, Options};
use seawall_test_support::counting_allocator::{Counting, allocated_in_total, peak_of};
use seawall_test_support::encryption::with_keys;
use seawall_test_support::gated_disk::quick_dir;
use seawall_test_support::intercepted_disk::{InterceptedDisk, Interceptor, Op};
use seawall_test_support::meter::Meter;
use seawall_test_support::process::Limit;
use seawall_test_support::raft::{conf, entries, hard, write_applied};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Ten times the log may cost this many times as much. Amortized work makes some costs rise in
/// steps.
const MOST_GROWTH: u64 = 20;

/// The counters are those of the whole process, so one test runs at a time.
static ALONE: Mutex<()> = Mutex::new(());

static METER: LazyLock<Meter> = LazyLock::new(Meter::default);

struct Cost {
    operation: &'static str,
    calls: u64,
    allocated: u64,
}

#[derive(Default)]
struct Costs(Vec<Cost>);

impl Costs {
    fn of<T>(&mut self, operation: &'static str, work: impl FnOnce() -> T) -> T {
        let calls = METER.calls();
        let allocated = allocated_in_total();
        let result = work();
        self.0.push(Cost {
            operation,
            calls: METER.calls() - calls,
            allocated: allocated_in_total() - allocated,
        });
        result
    }
}

/// The contents of a log. Each entry takes a block, and two blocks fill a segment.
#[derive(Clone, Copy)]
struct Shape {
    groups: u64,
    entries_per_group: u64,
    has_snapshots: bool,
}

/// Without mappings, every read is a disk call that can be counted.
fn options(keys: &[u8]) -> RaftOptions {
    let wal = Options::new().segment_size(16 << 10).threads(false).mmap(false).encryption(with_keys(keys));
    RaftOptions::new()
        .create_by_default()
        .node_id(1)
        .wal(wal)
        .snapshot_chunk(4096)
        .max_relocated_size(u64::MAX)
}

fn fill(costs: &mut Costs, log: &RaftLog, shape: Shape) {
    let ids = || 1..=shape.groups;
    costs.of("create groups", || ids().for_each(|id| drop(log.create_group(id, conf(&[1])).unwrap())));
    costs.of("append", || {
        for index in 1..=shape.entries_per_group {
            ids().for_each(|id| write_applied(log, id, index, 1500));
        }
    });
    if shape.has_snapshots {
        let save = |id| log.group(id).unwrap().save_snapshot(shape.entries_per_group, conf(&[1]), b"state");
        costs.of("save snapshots", || ids().try_for_each(save).unwrap());
    }
}

fn examine_open_log(costs: &mut Costs, log: &RaftLog, shape: Shape, backup: &Path) {
    let read = |id| entries(&log.group(id).unwrap(), 1, shape.entries_per_group + 1, None).unwrap().len();
    let read = costs.of("read", || (1..=shape.groups).map(read).sum::<usize>());
    assert_eq!(read as u64, shape.groups * shape.entries_per_group);
    costs.of("iterate", || log.wal().iter().try_for_each(|record| record.map(drop)).unwrap());
    costs.of("stats and health", || drop((log.wal().stats(), log.wal().health())));
    // The cost of a recent time would depend on how much the machine wrote in the last second.
    costs.of("find a time", || log.wal().find_time(std::time::SystemTime::UNIX_EPOCH).unwrap());
    costs.of("space", || log.space().unwrap());
    costs.of("key usage", || log.key_usage().unwrap());
    costs.of("scrub", || assert!(log.scrub().unwrap().problems.is_empty()));
    costs.of("backup", || log.backup_on(METER.disk(backup)).unwrap());
}

fn examine_closed_log(costs: &mut Costs, disk: &Arc<dyn Disk>) {
    let keys = Options::new().encryption(with_keys(&[1]));
    costs.of("view", || RaftView::of(&LogView::open_on(disk).unwrap().with_codecs_of(&keys)).unwrap());
    costs.of("verify", || assert!(verify_on(disk, &options(&[1]), |_| {}).unwrap().log.is_ok()));
    costs.of("plan a repair", || assert!(Plan::of(disk, Choice::Cut).unwrap().is_empty()));
}

fn measure(shape: Shape) -> Costs {
    let root = quick_dir();
    let disk = METER.disk(&root.path().join("log"));
    let mut costs = Costs::default();
    let log = options(&[1]).open_on(Arc::clone(&disk)).unwrap();
    fill(&mut costs, &log, shape);
    examine_open_log(&mut costs, &log, shape, &root.path().join("backup"));
    costs.of("close", || log.close().unwrap());
    drop(log);
    examine_closed_log(&mut costs, &disk);

    let log = costs.of("open", || options(&[1, 2]).open_on(disk).unwrap());
    assert!(costs.of("purge that relocates", || log.purge().unwrap()).bytes_relocated > 0);
    assert_eq!(costs.of("reencrypt", || log.reencrypt().unwrap()).keys.len(), 1);
    costs.of("purge again", || log.purge().unwrap());
    // By itself, the purge's cost rises in a step once the tombstones fill several segments.
    costs.of("remove all and purge", || {
        (1..=shape.groups).try_for_each(|id| log.remove_group(id)).unwrap();
        log.purge().unwrap()
    });
    // Only the groups' tombstones are left, and at least one block of each segment is full of them.
    let tombstones = log.space().unwrap().live_bytes;
    assert_eq!(tombstones, 112 * shape.groups);
    assert!(log.wal().segments().len() as u64 <= 3 + tombstones / 4096);
    costs
}

/// Prints the costs at three sizes, and returns the operations that grow too fast.
fn compare(name: &str, shape: impl Fn(u64) -> Shape) -> Vec<String> {
    let sizes = [5, 50, 500];
    let [small, medium, large] = sizes.map(|size| measure(shape(size)).0);
    println!("\n{sizes:?} {name}: disk calls | allocated kB");
    let mut too_fast = Vec::new();
    for ((small, medium), large) in small.iter().zip(&medium).zip(&large) {
        let columns =
            |of: fn(&Cost) -> u64| [small, medium, large].map(|cost| format!("{:>9}", of(cost))).concat();
        println!(
            "{:<22}{} |{}",
            large.operation,
            columns(|cost| cost.calls),
            columns(|cost| cost.allocated / 1000),
        );
        // The constants keep operations that cost next to nothing from failing.
        if large.calls > MOST_GROWTH * (medium.calls + 10)
            || large.allocated > MOST_GROWTH * (medium.allocated + 10_000)
        {
            too_fast.push(format!("{}, with more {name}", large.operation));
        }
    }
    too_fast
}

#[test]
#[cfg_attr(windows, ignore = "thousands of files take minutes under wine")]
fn no_operation_grows_faster_than_the_log() {
    let _alone = ALONE.lock();
    // Logs of all sizes must exceed the cache of descriptors, or only the largest would pay for it.
    Limit::OpenFiles.set(64);
    let too_fast = [
        compare("segments", |n| Shape { groups: 1, entries_per_group: 2 * n, has_snapshots: false }),
        compare("groups", |n| Shape { groups: n, entries_per_group: 1, has_snapshots: false }),
        compare("snapshots", |n| Shape { groups: n, entries_per_group: 1, has_snapshots: true }),
    ];
    assert_eq!(too_fast.concat(), [""; 0]);
}

static ALLOCATED_BY_DISK: AtomicU64 = AtomicU64::new(0);

/// Counts the bytes that a simulated disk allocates for its files.
#[derive(Clone)]
struct DiskMemory;

impl Interceptor for DiskMemory {
    fn around<T>(&self, _: Op<'_>, _: &str, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let before = allocated_in_total();
        let result = call();
        ALLOCATED_BY_DISK.fetch_add(allocated_in_total() - before, Ordering::Relaxed);
        result
    }
}

/// The bytes that the log allocates during `work`. A visit of all groups or keys lists them.
fn allocated_by(work: impl FnOnce()) -> u64 {
    let of_log = || allocated_in_total() - ALLOCATED_BY_DISK.load(Ordering::Relaxed);
    let before = of_log();
    work();
    of_log() - before
}

fn simulated(disk: &SimDisk, segment_size: u64) -> seawall::groups::GroupLog {
    let wal = Options::new().segment_size(segment_size).threads(false).mmap(false);
    GroupOptions::new().wal(wal).open_on(InterceptedDisk::wrap(Arc::new(disk.clone()), DiskMemory)).unwrap()
}

/// The most bytes that one compaction allocates on a full disk, up to the tenth refusal.
fn costliest_commit(groups: u64) -> u64 {
    let disk = SimDisk::new();
    disk.set_space(Some((2 << 20) + groups * 600));
    let log = simulated(&disk, 256 << 10);
    for first in (0..groups).step_by(500) {
        let mut batch = log.batch();
        for group in first..first + 500 {
            batch.create_group(group, None, State::new()).unwrap();
            let mut appender = batch.append(group, 0).unwrap();
            for _ in 0..2 {
                appender.push(0, EntryKind::ZERO, &[&[7; 40]]).unwrap();
            }
        }
        log.commit(batch).unwrap();
    }
    while let Ok((_, ticket)) = log.group(0).unwrap().append(&[[7; 20_000]]) {
        ticket.wait().unwrap();
    }
    let mut costs = Vec::new();
    let mut refusals = 0;
    for group in 1..groups {
        let mut batch = log.batch();
        batch.purge(group, Position { index: 0, term: 0 }).unwrap();
        costs.push(allocated_by(|| match log.commit(batch) {
            Ok(_) => {}
            Err(e) if e.is_full() => refusals += 1,
            Err(e) => panic!("{e}"),
        }));
        if refusals == 10 {
            break;
        }
    }
    assert!(refusals == 10 && costs.len() > 50, "{refusals} of {} were refused", costs.len());
    costs.sort_unstable();
    let (median, most) = (costs[costs.len() / 2], costs[costs.len() - 1]);
    println!("{} commits allocated {median} bytes in the median, and at most {most}", costs.len());
    most
}

#[test]
fn no_commit_on_a_full_disk_visits_every_group() {
    let _alone = ALONE.lock();
    // The costliest commit writes the footer of a piece, with 180 kB. A table of all groups alone
    // would take twice the limit.
    assert!(costliest_commit(10_000) < 300_000);
}

#[test]
fn a_purge_with_nothing_to_do_visits_no_key() {
    const KEYS: u64 = 50_000;
    let _alone = ALONE.lock();
    let disk = SimDisk::new();
    let mut log = simulated(&disk, 1 << 20);
    drop(log.create_group(1, None).unwrap());
    for first in (0..KEYS).step_by(1000) {
        let mut batch = log.batch();
        for key in first..first + 1000 {
            let scope = if key % 2 == 0 { KeyScope::Log } else { KeyScope::Group(1) };
            batch.put(scope, &key.to_be_bytes(), &[7; 50]).unwrap();
        }
        log.commit(batch).unwrap();
    }
    for _ in 0..2 {
        // The first purge also writes the footers that are due.
        log.purge().unwrap();
        let allocated = allocated_by(|| assert_eq!(log.purge().unwrap().bytes_relocated, 0));
        println!("a purge allocated {allocated} bytes");
        assert!(allocated < KEYS, "{allocated} bytes");
        drop(log);
        log = simulated(&disk, 1 << 20);
    }
}

/// A log whose groups each have this many committed entries of `len` bytes.
fn log_to_replay(dir: &Path, groups: u64, count: u64, len: usize) -> RaftLog {
    let log = RaftOptions::new().create_by_default().node_id(1).open_on(METER.disk(dir)).unwrap();
    for group in 1..=groups {
        let mut batch = log.batch();
        batch.create_group(group, &conf(&[1])).unwrap();
        let command = |index| Entry { index, term: 1, data: vec![7; len].into(), ..Entry::default() };
        batch.append(group, &Vec::from_iter((1..=count).map(command))).unwrap();
        batch.set_hard_state(group, &hard(1, 1, count)).unwrap();
        log.commit(batch).unwrap();
    }
    log
}

/// Counts the entries that it applies.
struct Replay(u64);

impl GroupHandler for Replay {
    type Member = (RawNode<SafeStorage>, ReadyLoop);
    type Error = std::convert::Infallible;

    fn parts((raw, ready_loop): &mut Self::Member) -> (&mut ReadyLoop, &mut RawNode<SafeStorage>) {
        (ready_loop, raw)
    }

    fn handle(&mut self, _: &mut Self::Member, work: Work) -> Result<(), Self::Error> {
        if let Work::Apply(entries) = work {
            self.0 += entries.len() as u64;
        }
        Ok(())
    }

    fn snapshot(&mut self, _: &mut Self::Member) -> Option<Vec<u8>> {
        None
    }
}

/// The peak memory of an election and a replay in every group, with raft's default configuration.
fn peak_of_replay(groups: u64, count: u64, len: usize) -> usize {
    let dir = tempfile::tempdir().unwrap();
    let log = log_to_replay(dir.path(), groups, count, len);
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let start = |group| ReadyLoop::start(&Config::new(1), log.group(group).unwrap(), &logger).unwrap();
    let mut members: Vec<_> = (1..=groups).map(start).collect();
    let mut replay = Replay(0);
    let peak = peak_of(|| {
        members.iter_mut().for_each(|(raw, ready_loop)| ready_loop.campaign(raw).unwrap());
        assert!(ReadyLoop::run_all(&mut replay, &mut members, 0).is_empty());
    });
    assert_eq!(replay.0, groups * (count + 1));
    peak
}

#[test]
fn a_replay_holds_one_piece_of_work_at_a_time() {
    let _alone = ALONE.lock();
    let peaks = [peak_of_replay(1, 400_000, 1), peak_of_replay(100, 100, 4000)];
    assert!(peaks[0] < 32 << 20 && peaks[1] < 4 << 20, "{peaks:?}");
}

#[test]
fn a_node_campaigns_without_holding_its_replay() {
    let _alone = ALONE.lock();
    let dir = tempfile::tempdir().unwrap();
    let log = log_to_replay(dir.path(), 1, 400_000, 1);
    let mut node = Node::new(NodeConfig::new(1), log.group(1).unwrap()).unwrap();
    let peak = peak_of(|| {
        node.campaign().unwrap();
        while node.status().applied <= 400_000 {
            for apply in node.wait_durable().unwrap().apply {
                node.report_applied(apply.last().0).unwrap();
            }
        }
    });
    assert!(peak < 80 << 20, "{peak}");
}
