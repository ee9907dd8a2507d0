//! The space that the reserve lends to snapshot files.

use std::assert_matches;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::channel;
use std::time::Duration;

use parking_lot::Mutex;
use seawall::io::Disk as _;
use seawall::io::sim::SimDisk;
use seawall::raft::{RaftLog, RaftOptions, Result};
use seawall::{Options, TrySubmitError};
use seawall_test_support::intercepted_disk::{InterceptedDisk, Interceptor, Op};
use seawall_test_support::raft::{conf, entry, hard};

type Hook = Arc<dyn Fn(Op<'_>, &str) -> io::Result<()> + Send + Sync>;

/// Calls a closure before each call to the disk.
#[derive(Clone, Default)]
struct Before(Arc<Mutex<Option<Hook>>>);

impl Before {
    fn set(&self, hook: impl Fn(Op<'_>, &str) -> io::Result<()> + Send + Sync + 'static) {
        *self.0.lock() = Some(Arc::new(hook));
    }

    /// A closure may own a handle on the log, which owns this.
    fn clear(&self) {
        let hook = self.0.lock().take();
        drop(hook);
    }
}

impl Interceptor for Before {
    fn around<T>(&self, op: Op<'_>, name: &str, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let hook = self.0.lock().clone();
        if let Some(hook) = hook {
            hook(op, name)?;
        }
        call()
    }
}

fn begins_snapshot(op: Op<'_>, name: &str) -> bool {
    op == Op::Create && name.contains(".snap")
}

fn take_free_space(disk: &SimDisk, space: &AtomicU64) {
    let free = disk.free_space().unwrap();
    disk.set_space(Some(space.fetch_sub(free, Ordering::Relaxed) - free));
}

fn append(log: &RaftLog, group: u64, index: u64) -> Result<()> {
    let mut batch = log.batch();
    let mut entry = entry(index, 1);
    entry.data = vec![7; 3000].into();
    batch.append(group, &[entry])?;
    batch.set_hard_state(group, &hard(1, 1, index))?;
    log.commit(batch).map(drop)
}

/// A log on a disk without a free byte. Group 0 has filled its segments.
struct Full {
    log: RaftLog,
    disk: SimDisk,
    space: Arc<AtomicU64>,
    before: Before,
}

impl Full {
    /// Groups 1 to `groups` have the entries 1 and 2.
    fn new(groups: u64) -> Full {
        let disk = SimDisk::new();
        let space = Arc::new(AtomicU64::new(u64::MAX / 2));
        disk.set_space(Some(u64::MAX / 2));
        let before = Before::default();
        let wal = Options::new().segment_size(256 << 10).threads(false).mmap(false);
        let intercepted = InterceptedDisk::wrap(Arc::new(disk.clone()), before.clone());
        let log = RaftOptions::new().create_by_default().wal(wal).open_on(intercepted).unwrap();
        let mut batch = log.batch();
        (0..=groups).for_each(|group| batch.create_group(group, &conf(&[1])).unwrap());
        log.commit(batch).unwrap();
        for index in 1..=2 {
            (1..=groups).for_each(|group| append(&log, group, index).unwrap());
        }
        (1..=130).for_each(|index| append(&log, 0, index).unwrap());
        take_free_space(&disk, &space);
        (131..).find(|index| append(&log, 0, *index).is_err());
        take_free_space(&disk, &space);
        Full { log, disk, space, before }
    }

    fn checkpoint(&self, group: u64, index: u64) -> Result<()> {
        self.log.group(group).unwrap().checkpoint(index, &conf(&[1]), [1; 100], 0)
    }

    /// Each checkpoint must be accepted after at most one purge.
    fn save_last_checkpoints(&self, groups: u64) {
        for group in 1..=groups {
            if self.checkpoint(group, 2).is_err() {
                self.log.purge().unwrap();
                take_free_space(&self.disk, &self.space);
                self.checkpoint(group, 2).unwrap_or_else(|e| panic!("group {group}: {e}"));
            }
        }
    }
}

#[test]
fn repeated_checkpoints_leave_the_space_for_the_last_ones() {
    // The share pays for each of a few groups, and for the purges between rounds of many.
    let few = after_repeated_checkpoints(5);
    (1..=5).for_each(|group| few.checkpoint(group, 2).unwrap());
    after_repeated_checkpoints(40).save_last_checkpoints(40);
}

fn after_repeated_checkpoints(groups: u64) -> Full {
    let full = Full::new(groups);
    let (disk, space) = (full.disk.clone(), Arc::clone(&full.space));
    // A neighbour takes each loan before the file does.
    full.before.set(move |op, name| {
        if begins_snapshot(op, name) {
            take_free_space(&disk, &space);
        }
        Ok(())
    });
    (0..10).for_each(|_| assert!(full.checkpoint(1, 1).unwrap_err().is_full()));
    full.before.clear();
    full
}

#[test]
fn each_of_many_groups_saves_its_last_checkpoint() {
    let full = Full::new(450);
    full.save_last_checkpoints(450);
}

#[test]
fn another_thread_does_not_take_a_loan_back() {
    let full = Full::new(1);
    let (log, disk) = (full.log.clone(), full.disk.clone());
    let threads = Arc::new(Mutex::new(Vec::new()));
    let started = Arc::clone(&threads);
    full.before.set(move |op, name| {
        if begins_snapshot(op, name) && disk.free_space()? > 0 {
            let (done, is_done) = channel::<()>();
            let log = log.clone();
            // A purge refills the reserve. It must wait for the loan, so it gets only a moment.
            started.lock().push(std::thread::spawn(move || (log.purge(), drop(done)).0));
            is_done.recv_timeout(Duration::from_millis(200)).unwrap_err();
        }
        Ok(())
    });
    full.checkpoint(1, 2).unwrap();
    full.before.clear();
    let [purge] = <[_; 1]>::try_from(std::mem::take(&mut *threads.lock())).unwrap();
    purge.join().unwrap().unwrap();
}

#[test]
fn a_failed_refill_fails_no_finished_work() {
    let full = Full::new(2);
    // This cuts a piece, so that the next commit needs no call to the reserve.
    full.checkpoint(1, 2).unwrap();
    let is_written = AtomicBool::new(false);
    full.before.set(move |op, name| {
        is_written.fetch_or(op == Op::SyncData, Ordering::Relaxed);
        if op == Op::Allocate && name == "reserve" && is_written.load(Ordering::Relaxed) {
            return Err(io::Error::other("injected"));
        }
        Ok(())
    });
    let errors = full.log.wal().stats().background_errors;
    full.checkpoint(2, 2).unwrap();
    assert!(full.log.wal().stats().background_errors > errors);
    assert!(full.disk.contents("reserve").unwrap().len() > 100_000);
    full.before.clear();
    full.checkpoint(0, 130).unwrap();
}

/// The caller of `try_submit` need not return for the segment that was made for its batch.
#[test]
fn a_segment_from_the_reserve_that_nobody_takes_does_not_block_appends() {
    const PAUSE: Duration = Duration::from_millis(100);
    let disk = SimDisk::new();
    disk.set_space(Some(2 << 20));
    let wal = Options::new().segment_size(64 << 10).mmap(false);
    let log =
        RaftOptions::new().first_start(true).node_id(1).wal(wal).open_on(Arc::new(disk.clone())).unwrap();
    let group = log.create_group(1, conf(&[1])).unwrap();
    log.create_group(2, conf(&[1])).unwrap();
    let refused = (1..).find(|index| append(&log, 1, *index).is_err()).unwrap();
    let reserve = || disk.contents("reserve").map_or(0, |file| file.len());
    let whole = reserve();
    // Each attempt asks for the next kind of space.
    while reserve() >= whole {
        let mut batch = log.batch();
        batch.remove_group(2).unwrap();
        assert_matches!(log.try_submit(batch), Err(TrySubmitError::WouldBlock(_)));
        std::thread::sleep(PAUSE);
    }

    disk.set_space(None);
    let appends = (0..100).any(|_| {
        std::thread::sleep(PAUSE);
        append(&log, 1, refused).is_ok()
    });
    assert!(appends, "{:?}", append(&log, 1, refused));
    assert_eq!(group.recovered().last_index, refused);
}
