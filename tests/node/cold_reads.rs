//! A leader keeps ticking while it sends old entries from a slow disk, because a background thread
//! reads them.

use std::collections::HashSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::ThreadId;

use parking_lot::{Mutex, RwLock};
use seawall::Options;
use seawall::io::RealDisk;
use seawall::raft::{RaftLog, RaftOptions};
use seawall_test_support::intercepted_disk::{InterceptedDisk, Interceptor, Op};
use seawall_test_support::multi_group_cluster::{Cluster, ELECTION_TICKS};
use seawall_test_support::wait::{DEADLINE, until};
use tempfile::TempDir;

/// The reads of old segments.
#[derive(Debug)]
struct ColdReads {
    files: Mutex<HashSet<String>>,
    /// The thread that ticks.
    driver: ThreadId,
    by_driver: AtomicU64,
    in_background: AtomicU64,
    /// A read in the background blocks while the test holds this lock.
    stall: RwLock<()>,
}

#[derive(Clone)]
struct Watcher(Arc<ColdReads>);

impl Interceptor for Watcher {
    fn around<T>(&self, op: Op<'_>, name: &str, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let reads = &self.0;
        if op == Op::Read && reads.files.lock().contains(name) {
            if std::thread::current().id() == reads.driver {
                reads.by_driver.fetch_add(1, Ordering::Relaxed);
            } else {
                reads.in_background.fetch_add(1, Ordering::Relaxed);
                drop(reads.stall.read());
            }
        }
        call()
    }

    fn for_subdirectory(&self) -> Option<Self> {
        None
    }
}

/// A disk whose old segments can become cold, and its directory.
struct ColdDisk {
    reads: Arc<ColdReads>,
    dir: TempDir,
}

impl ColdDisk {
    fn new() -> Self {
        let reads = ColdReads {
            files: Mutex::default(),
            driver: std::thread::current().id(),
            by_driver: AtomicU64::new(0),
            in_background: AtomicU64::new(0),
            stall: RwLock::default(),
        };
        ColdDisk { reads: Arc::new(reads), dir: TempDir::new().unwrap() }
    }

    fn open(&self, id: u64, threads: bool) -> RaftLog {
        let inner = Arc::new(RealDisk::open_or_create(&self.dir.path().join(id.to_string())).unwrap());
        let disk = InterceptedDisk::wrap(inner, Watcher(Arc::clone(&self.reads)));
        let options = Options::new().segment_size(1 << 20).mmap(false).threads(threads).without_timers();
        RaftOptions::new().create_by_default().node_id(id).wal(options).open_on(disk).unwrap()
    }

    /// Makes process 1's old segments cold.
    fn cool(&self) {
        let mut files: Vec<String> = std::fs::read_dir(self.dir.path().join("1"))
            .unwrap()
            .map(|f| f.unwrap().file_name().into_string().unwrap())
            .filter(|name| name.ends_with(".seg"))
            .collect();
        files.sort();
        assert!(files.len() > 3, "{files:?}");
        files.truncate(files.len() - 3);
        *self.reads.files.lock() = files.into_iter().collect();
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
            drop(node.propose(vec![7; size], 10 * DEADLINE).unwrap());
        }
        cluster.settle();
    }
    // Write until several segments are sealed and have their footers.
    let stats = |cluster: &Cluster| cluster.processes[&1].log.wal().stats();
    while stats(&cluster).segments < 6 {
        for node in cluster.leader().nodes.values_mut().take(4) {
            drop(node.propose(vec![7; 60_000], 10 * DEADLINE).unwrap());
        }
        cluster.settle();
    }
    until("the footers are written", || stats(&cluster).segments_sealed == stats(&cluster).rotations);
    disk.cool();
    (cluster, disk)
}

fn catch_up(cluster: &mut Cluster) {
    let last: Vec<u64> = cluster.processes[&1].nodes.values().map(|n| n.status().commit).collect();
    until("member 3 has caught up", || {
        cluster.tick();
        cluster.processes[&3].nodes.values().zip(&last).all(|(n, last)| n.status().last >= *last)
    });
}

#[test]
fn w15_ticks_continue_during_cold_reads() {
    let (mut cluster, disk) = far_behind(300, 8, 1000, true);
    let before = cluster.terms();
    cluster.cut = None;
    let stall = disk.reads.stall.write();
    until("a read is stalled", || {
        cluster.tick();
        disk.reads.in_background.load(Ordering::Relaxed) > 0
    });
    (0..ELECTION_TICKS).for_each(|_| cluster.tick());
    assert!(cluster.leads());
    drop(stall);
    catch_up(&mut cluster);
    assert_eq!(cluster.terms(), before, "an election");
    assert_eq!(disk.reads.by_driver.load(Ordering::Relaxed), 0);
}

/// Negative control: a log without threads reads on the thread that ticks.
#[test]
fn without_threads_the_driver_reads() {
    let (mut cluster, disk) = far_behind(2, 5, 60_000, false);
    cluster.cut = None;
    catch_up(&mut cluster);
    assert!(disk.reads.by_driver.load(Ordering::Relaxed) > 0);
}
