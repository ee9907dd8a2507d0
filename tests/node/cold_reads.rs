//! A leader keeps ticking while it sends old entries from a slow disk, because a background thread
//! reads them.

use std::collections::HashSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use seawall::Options;
use seawall::io::RealDisk;
use seawall::raft::{RaftLog, RaftOptions};
use seawall_test_support::intercepted_disk::{InterceptedDisk, Interceptor, Op};
use seawall_test_support::multi_group_cluster::{Cluster, TICK};
use tempfile::TempDir;

/// The latency of a read from an old segment.
const READ: Duration = Duration::from_millis(200);

/// The files whose reads are slow.
#[derive(Debug, Default)]
struct Slow {
    files: Mutex<HashSet<String>>,
    reads: AtomicU64,
}

#[derive(Clone)]
struct SlowReads(Arc<Slow>);

impl Interceptor for SlowReads {
    fn around<T>(&self, op: Op<'_>, name: &str, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if op == Op::Read && self.0.files.lock().contains(name) {
            self.0.reads.fetch_add(1, Ordering::Relaxed);
            std::thread::sleep(READ);
        }
        call()
    }

    fn for_subdirectory(&self) -> Option<Self> {
        None
    }
}

/// A disk whose reads can become slow, and its directory.
struct ColdDisk {
    slow: Arc<Slow>,
    dir: TempDir,
}

impl ColdDisk {
    fn new() -> Self {
        ColdDisk { slow: Arc::default(), dir: TempDir::new().unwrap() }
    }

    fn open(&self, id: u64, threads: bool) -> RaftLog {
        let inner = Arc::new(RealDisk::open_or_create(&self.dir.path().join(id.to_string())).unwrap());
        let disk = InterceptedDisk::wrap(inner, SlowReads(Arc::clone(&self.slow)));
        let options = Options::new().segment_size(1 << 20).mmap(false).threads(threads);
        RaftOptions::new().create_by_default().node_id(id).wal(options).open_on(disk).unwrap()
    }

    /// Makes reads from process 1's old segments slow.
    fn slow_down(&self) {
        let mut files: Vec<String> = std::fs::read_dir(self.dir.path().join("1"))
            .unwrap()
            .map(|f| f.unwrap().file_name().into_string().unwrap())
            .filter(|name| name.ends_with(".seg"))
            .collect();
        files.sort();
        assert!(files.len() > 3, "{files:?}");
        files.truncate(files.len() - 3);
        *self.slow.files.lock() = files.into_iter().collect();
    }
}

/// Process 1 leads all groups. Process 3 has only their first entries, and the missing ones are in
/// old segments.
fn far_behind(groups: u64, entries: u64, size: usize, threads: bool) -> (Cluster, ColdDisk) {
    let disk = ColdDisk::new();
    let mut cluster = Cluster::new(groups, |id| disk.open(id, threads));
    cluster.cut = Some(3);
    for _ in 0..entries {
        for node in cluster.leader().nodes.values_mut() {
            drop(node.propose(vec![7; size], Duration::from_secs(600)).unwrap());
        }
        cluster.settle();
    }
    // Write until several segments are sealed and have their footers.
    let begun = Instant::now();
    let stats = |cluster: &Cluster| cluster.processes[&1].log.wal().stats();
    while stats(&cluster).segments < 6 || stats(&cluster).segments_sealed < 3 {
        for node in cluster.leader().nodes.values_mut().take(4) {
            drop(node.propose(vec![7; 60_000], Duration::from_secs(600)).unwrap());
        }
        cluster.settle();
        std::thread::sleep(Duration::from_millis(20));
        assert!(begun.elapsed() < Duration::from_secs(60));
    }
    cluster.settle();
    disk.slow_down();
    (cluster, disk)
}

#[test]
fn w15_ticks_continue_during_cold_reads() {
    let (mut cluster, disk) = far_behind(300, 8, 1000, true);
    let before = cluster.terms();
    cluster.cut = None;
    // Use an election timeout of ten seconds. A busy machine may take a few seconds to tick all
    // nodes, but blocking reads would take a minute.
    cluster.tick = 10 * TICK;
    let one = &disk.slow;
    cluster.run(|_, time| time > Duration::from_millis(2500) && one.reads.load(Ordering::Relaxed) > 10);
    assert_eq!(cluster.terms(), before, "an election");
    assert!(cluster.leads());
    // Once the disk is fast again, all members catch up.
    one.files.lock().clear();
    let last: Vec<u64> = cluster.processes[&1].nodes.values().map(|n| n.status().commit).collect();
    cluster.run(|cluster, time| {
        assert!(time < Duration::from_secs(90), "member 3 does not catch up");
        cluster.processes[&3].nodes.values().zip(&last).all(|(n, last)| n.status().last >= *last)
    });
    assert_eq!(cluster.terms(), before, "an election");
}

/// Negative control: a log without threads reads synchronously, so the followers elect a new
/// leader.
#[test]
fn blocking_reads_cause_elections() {
    let (mut cluster, _disk) = far_behind(2, 5, 60_000, false);
    let before = cluster.terms();
    cluster.cut = None;
    cluster.tick = TICK / 2;
    cluster.run(|cluster, time| {
        assert!(time < Duration::from_secs(60), "no election");
        cluster.terms() != before
    });
}
