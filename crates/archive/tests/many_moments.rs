//! An archive to which something is saved each second for weeks: what is done with it does not get longer and longer.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use seawall::{Options, Wal};
use seawall_archive::{Archiver, Directory, Moment, Plan, Store, moments};

fn at(seconds: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(1_700_000_000 + seconds)
}

/// A store that lists slowly, and counts. On a slow machine too, a list takes as long as fifty removals.
struct Slow {
    below: Directory,
    /// Their number, and how long they took together.
    removals: Mutex<(u32, Duration)>,
    lists: AtomicU64,
    /// Number of names that were listed.
    names: AtomicU64,
}

impl Slow {
    fn new(dir: &std::path::Path) -> Arc<Slow> {
        let below = Directory::open(dir).unwrap();
        Arc::new(Slow {
            below,
            removals: Mutex::default(),
            lists: AtomicU64::new(0),
            names: AtomicU64::new(0),
        })
    }
}

impl Store for Slow {
    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.below.put(name, bytes)
    }

    fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        self.below.get(name)
    }

    fn list(&self, prefix: &str) -> io::Result<Vec<String>> {
        let (count, took) = *self.removals.lock().unwrap();
        thread::sleep(Duration::from_millis(20).max(50 * took / count.max(1)));
        let names = self.below.list(prefix)?;
        self.lists.fetch_add(1, Ordering::Relaxed);
        self.names.fetch_add(names.len() as u64, Ordering::Relaxed);
        Ok(names)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let begun = Instant::now();
        self.below.remove(name)?;
        let mut removals = self.removals.lock().unwrap();
        *removals = (removals.0 + 1, removals.1 + begun.elapsed());
        Ok(())
    }
}

/// A log to which a record is appended each second, and saved, and which has released most of them.
fn write(dir: &std::path::Path, store: &Arc<Slow>, clock: &Arc<AtomicU64>, seconds: u64) -> Wal {
    let now = Arc::clone(clock);
    let options = Options::new().segment_size(64 << 10).clock(move || at(now.load(Ordering::Relaxed)));
    let wal = options.open(dir.join("log")).unwrap();
    let mut archiver = Archiver::new(&wal, store.clone());
    for second in 0..seconds {
        clock.store(second, Ordering::Relaxed);
        let lsn = wal.append([second.to_le_bytes(); 50].concat()).unwrap();
        archiver.save().unwrap();
        wal.release(lsn).unwrap();
    }
    wal
}

#[test]
fn what_is_too_old_goes_faster_than_the_store_lists_it() {
    let dir = tempfile::tempdir().unwrap();
    let (store, clock) = (Slow::new(&dir.path().join("archive")), Arc::default());
    let wal = write(dir.path(), &store, &clock, 300);
    clock.store(100_000, Ordering::Relaxed);
    wal.append(b"a record").unwrap();
    let before = store.lists.load(Ordering::Relaxed);
    let archiver = Archiver::new(&wal, store.clone()).keep_for(Duration::from_secs(1000));
    let running = archiver.every(Duration::from_millis(1));
    let left = || store.below.list("").unwrap().len();
    while left() > 50 {
        let lists = store.lists.load(Ordering::Relaxed) - before;
        assert!(lists < 100, "{} objects are left after {lists} lists", left());
        thread::sleep(Duration::from_millis(5));
    }
    running.stop().unwrap();
}

#[test]
fn a_restore_lists_only_what_it_needs() {
    let dir = tempfile::tempdir().unwrap();
    let (store, clock) = (Slow::new(&dir.path().join("archive")), Arc::default());
    drop(write(dir.path(), &store, &clock, 300));
    let saved = moments(&*store).unwrap().len() as u64;
    store.names.store(0, Ordering::Relaxed);
    Plan::new(&*store, Moment::Latest).unwrap();
    let parts = store.names.load(Ordering::Relaxed) - saved;
    assert!(parts < 50, "{parts} of {saved} parts were listed");
}
