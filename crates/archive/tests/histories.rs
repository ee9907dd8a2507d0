//! Logs that are restored, release too much, live by a wrong clock, or have a store that hangs: what comes back is what there was.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use seawall::{Options, Wal};
use seawall_archive::{Archiver, Directory, Error, Moment, Store, moments, restore, status, verify};

const START: u64 = 1_700_000_000;

fn at(seconds: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(START + seconds)
}

/// A log with its archive, in a world with one clock.
struct World {
    above: tempfile::TempDir,
    clock: Arc<AtomicU64>,
    store: Arc<Directory>,
}

impl World {
    fn new() -> World {
        let above = tempfile::tempdir().unwrap();
        let store = Arc::new(Directory::open(above.path().join("archive")).unwrap());
        World { above, clock: Arc::new(AtomicU64::new(0)), store }
    }

    fn dir(&self, name: &str) -> PathBuf {
        self.above.path().join(name)
    }

    fn open(&self, name: &str) -> Wal {
        let clock = Arc::clone(&self.clock);
        let options = Options::new().segment_size(64 << 10).clock(move || at(clock.load(Ordering::Relaxed)));
        options.open(self.dir(name)).unwrap()
    }

    /// Appends a record that says when it was written.
    fn write(&self, wal: &Wal, seconds: u64) -> seawall::Lsn {
        self.clock.store(seconds, Ordering::Relaxed);
        wal.append([seconds.to_le_bytes(); 500].concat()).unwrap()
    }

    /// When the records were written that a restored log has.
    fn restored(&self, moment: Moment) -> Result<Vec<u64>, Error> {
        let dir = tempfile::tempdir().unwrap();
        restore(&*self.store, dir.path(), moment)?;
        Ok(times(&Wal::open(dir.path()).unwrap()))
    }
}

/// When the records of a log were written.
fn times(wal: &Wal) -> Vec<u64> {
    let time = |payload: &[u8]| u64::from_le_bytes(payload[..8].try_into().unwrap());
    wal.iter().map(|record| time(record.unwrap().payload())).collect()
}

#[test]
fn a_log_that_was_restored_has_the_history_of_both() {
    let world = World::new();
    let first = world.open("first");
    let mut archiver = Archiver::new(&first, world.store.clone());
    for seconds in [100, 200] {
        world.write(&first, seconds);
        archiver.save().unwrap();
    }
    restore(&*world.store, world.dir("second"), Moment::At(at(100))).unwrap();
    world.clock.store(300, Ordering::Relaxed);
    let second = world.open("second");
    let mut archiver = Archiver::new(&second, world.store.clone());
    let lsns = [301, 302, 303].map(|seconds| world.write(&second, seconds));
    world.clock.store(310, Ordering::Relaxed);
    archiver.save().unwrap();

    for (seconds, expected) in [
        (100, &[100][..]),
        (199, &[100]),
        (250, &[100, 200]),
        (300, &[100, 200]),
        (301, &[100, 301]),
        (302, &[100, 301, 302]),
        (320, &[100, 301, 302, 303]),
    ] {
        assert_eq!(world.restored(Moment::At(at(seconds))).unwrap(), expected, "as of second {seconds}");
    }
    // Both histories have these addresses.
    assert_eq!(world.restored(Moment::Below(lsns[1])).unwrap(), [100, 301]);
    assert!(verify(&*world.store, |_| {}).unwrap().is_ok());
}

/// What a moment has that is older than the wanted one was there, whatever time it bears.
#[test]
fn a_clock_that_was_ahead_for_a_while_cuts_nothing_off() {
    let world = World::new();
    let log = world.open("log");
    let mut archiver = Archiver::new(&log, world.store.clone());
    let mut write = |seconds, clock| {
        world.write(&log, seconds);
        world.clock.store(clock, Ordering::Relaxed);
        archiver.save().unwrap();
    };
    write(100, 100);
    // An hour ahead, until the clock is set.
    write(3700, 101);
    for seconds in [3500, 3600, 3690, 3800] {
        write(seconds, seconds);
    }
    // Only of what the last moment before brought it is not certain when it was written.
    assert_eq!(world.restored(Moment::At(at(3690))).unwrap(), [100, 3700, 3500, 3600]);
}

/// A log was restored, and its archiver has stored only what it had then.
#[test]
fn an_address_leads_to_what_the_log_had_before_it_was_restored() {
    let world = World::new();
    let first = world.open("first");
    let mut archiver = Archiver::new(&first, world.store.clone());
    let lsns = [100, 200, 300].map(|seconds| world.write(&first, seconds));
    archiver.save().unwrap();
    world.write(&first, 400);
    archiver.save().unwrap();
    restore(&*world.store, world.dir("second"), Moment::Below(lsns[1])).unwrap();
    let second = world.open("second");
    // It is written to, so that there is something to save; then all is gone but the first thing that was stored.
    world.write(&second, 500);
    Archiver::new(&second, world.store.clone()).save().unwrap();
    let newest =
        std::fs::read_dir(world.dir("archive").join("moments")).unwrap().map(|file| file.unwrap().path());
    let newest = newest.max_by_key(|path| {
        let name = path.file_name().unwrap().to_str().unwrap().to_owned();
        name.split('-').nth(2).unwrap().parse::<u64>().unwrap()
    });
    std::fs::remove_file(newest.unwrap()).unwrap();
    assert_eq!(world.restored(Moment::Below(lsns[2])).unwrap(), [100, 200]);
}

/// The store went away when it had what a restored log begins with: that is no moment of its own yet.
#[test]
fn the_latest_is_what_was_saved_whole() {
    let world = World::new();
    let first = world.open("first");
    let mut archiver = Archiver::new(&first, world.store.clone());
    let saved = [100, 200].map(|seconds| {
        world.write(&first, seconds);
        archiver.save().unwrap().end
    });
    restore(&*world.store, world.dir("second"), Moment::At(at(100))).unwrap();
    world.clock.store(300, Ordering::Relaxed);
    let second = world.open("second");
    let below = Arc::clone(&world.store);
    let store = Limited { below, hangs: Mutex::default(), moments: Mutex::new(1) };
    Archiver::new(&second, Arc::new(store)).save().unwrap_err();
    assert_eq!(moments(&*world.store).unwrap().len(), 3);
    assert_eq!(status(&*world.store).unwrap().last.0, saved[1]);
    assert_eq!(world.restored(Moment::Latest).unwrap(), [100, 200]);
}

/// It had released what the moment that it went back to still had; and it went back, and then to what it had left.
#[test]
fn a_log_can_be_restored_again_and_again() {
    let world = World::new();
    let next = std::cell::Cell::new(0);
    let go_on = |from: Option<u64>| {
        let name = next.replace(next.get() + 1).to_string();
        if let Some(seconds) = from {
            restore(&*world.store, world.dir(&name), Moment::At(at(seconds))).unwrap();
        }
        let wal = world.open(&name);
        let archiver = Archiver::new(&wal, world.store.clone()).keep_until_saved(1 << 30).unwrap();
        (wal, archiver)
    };
    let write = |(wal, archiver): &mut (Wal, Archiver), seconds: std::ops::Range<u64>| {
        let lsns: Vec<_> = seconds.map(|seconds| world.write(wal, seconds)).collect();
        archiver.save().unwrap();
        *lsns.last().unwrap()
    };
    let has = |seconds: u64, expected: &[(u64, u64)]| {
        let restored = world.restored(Moment::At(at(seconds))).unwrap();
        let expected: Vec<u64> = expected.iter().flat_map(|(from, to)| *from..*to).collect();
        // What was released may be gone by then.
        assert!(expected.ends_with(&restored), "as of second {seconds}: {restored:?}");
        assert!(restored.len() + 40 >= expected.len(), "as of second {seconds}: {restored:?}");
    };
    let mut first = go_on(None);
    let newest = write(&mut first, 100..130);
    first.0.release(newest).unwrap();
    write(&mut first, 200..240);
    drop(first);
    world.clock.store(300, Ordering::Relaxed);
    let mut second = go_on(Some(129));
    write(&mut second, 301..320);
    assert_eq!(status(&*world.store).unwrap().last, *moments(&*world.store).unwrap().last().unwrap());
    drop(second);
    // What was written in the meantime is what counts again.
    let mut third = go_on(Some(250));
    write(&mut third, 401..420);
    write(&mut third, 450..480);
    for (seconds, expected) in [
        (110, &[(100, 111)][..]),
        (129, &[(100, 130)]),
        (210, &[(100, 130), (200, 211)]),
        (299, &[(100, 130), (200, 240)]),
        (310, &[(100, 130), (301, 311)]),
        (399, &[(100, 130), (301, 320)]),
        (410, &[(100, 130), (200, 240), (401, 411)]),
        (500, &[(100, 130), (200, 240), (401, 420), (450, 480)]),
    ] {
        has(seconds, expected);
    }
    for (end, time) in moments(&*world.store).unwrap() {
        let restored = world.restored(Moment::Below(end));
        assert!(restored.is_ok(), "below {end}, of {time:?}: {restored:?}");
    }
    assert!(verify(&*world.store, |_| {}).unwrap().is_ok());
}

/// Where the log ended may have had a block without records, which nothing proved.
#[test]
fn a_log_whose_process_was_killed_is_the_same_one() {
    let world = World::new();
    let mut lsns = Vec::new();
    for run in 0..6 {
        let wal = world.open("log");
        let mut archiver = Archiver::new(&wal, world.store.clone()).keep_until_saved(1 << 30).unwrap();
        lsns.extend((0..25).map(|n| world.write(&wal, 100 * run + n)));
        archiver.save().unwrap();
        wal.release(lsns[lsns.len() - 5]).unwrap();
        // As a kill leaves it.
        std::fs::rename(world.dir("log"), world.dir("killed")).unwrap();
        seawall_test_support::copy::copy_log(&world.dir("killed"), &world.dir("log"));
        drop((wal, archiver));
        std::fs::remove_dir_all(world.dir("killed")).unwrap();
    }
    let written: Vec<u64> = (0..6).flat_map(|run| 100 * run..100 * run + 25).collect();
    for (at, lsn) in lsns.iter().enumerate().skip(1).step_by(7) {
        let restored = world.restored(Moment::Below(*lsn)).unwrap();
        let is_all_since_a_release = written[..at].ends_with(&restored) && restored.len() >= at.min(5);
        assert!(is_all_since_a_release, "below record {at}: {restored:?}");
    }
}

#[test]
fn what_was_released_before_it_was_saved_is_not_left_out_silently() {
    let world = World::new();
    let wal = world.open("log");
    let mut archiver = Archiver::new(&wal, world.store.clone());
    for seconds in 1..100 {
        let newest = world.write(&wal, seconds);
        if seconds % 40 == 1 {
            archiver.save().unwrap();
        } else if seconds % 40 == 39 {
            wal.release(newest).unwrap();
        }
    }
    let saved = moments(&*world.store).unwrap();
    assert_eq!(saved.len(), 3);
    let gap = world.restored(Moment::At(at(60))).unwrap_err();
    assert!(
        matches!(gap, Error::Gap { before, after } if before == saved[1].0 && after == saved[2].0),
        "{gap}"
    );
    // Each moment that was saved comes back, by its time and by its address.
    for (end, time) in saved {
        let restored = world.restored(Moment::At(time)).unwrap();
        let seconds = time.duration_since(at(0)).unwrap().as_secs();
        assert_eq!(restored.last(), Some(&seconds));
        assert_eq!(world.restored(Moment::Below(end)).unwrap(), restored);
    }
}

#[test]
fn the_last_moment_is_the_last_one_that_was_saved_whatever_the_clock_says() {
    let world = World::new();
    let wal = world.open("log");
    let mut archiver = Archiver::new(&wal, world.store.clone());
    // For a while the clock is a day ahead.
    for seconds in [10, 20, 86_430, 86_440, 50, 60, 200, 210] {
        world.write(&wal, seconds);
        archiver.save().unwrap();
    }
    let all = [10, 20, 86_430, 86_440, 50, 60, 200, 210];
    assert_eq!(world.restored(Moment::Latest).unwrap(), all);
    assert_eq!(world.restored(Moment::At(at(300))).unwrap(), all);
    assert_eq!(world.restored(Moment::At(at(20))).unwrap(), all[..2]);
    assert_eq!(archiver.forget_older_than(Duration::from_secs(1)).unwrap(), 6);
}

/// Parts that no moment has named yet are not another archiver's to remove.
#[test]
fn an_archiver_forgets_nothing_that_another_one_is_saving() {
    let world = World::new();
    let wal = world.open("log");
    let store = Arc::new(Limited {
        below: Arc::clone(&world.store),
        hangs: Mutex::default(),
        moments: Mutex::new(usize::MAX),
    });
    let mut saving = Archiver::new(&wal, store.clone());
    for seconds in [100, 200, 300] {
        (0..30).for_each(|_| _ = world.write(&wal, seconds));
        saving.save().unwrap();
        wal.release(wal.next_lsn()).unwrap();
    }
    (0..30).for_each(|_| _ = world.write(&wal, 400));
    *store.moments.lock().unwrap() = 0;
    saving.save().unwrap_err();
    let forgotten = Archiver::new(&wal, world.store.clone()).forget_older_than(Duration::from_secs(150));
    assert_eq!(forgotten.unwrap(), 1);
    *store.moments.lock().unwrap() = usize::MAX;
    saving.save().unwrap();
    let report = verify(&*world.store, |_| {}).unwrap();
    assert!(report.is_ok(), "{:?}", report.problems);
    assert_eq!(report.moments, 3);
    // The one that saves removes what nobody needs.
    let parts = || world.store.list("segments/").unwrap().len();
    let before = parts();
    assert_eq!(saving.forget_older_than(Duration::from_secs(1)).unwrap(), 1);
    assert!(parts() < before);
    saving.save().unwrap();
    assert!(verify(&*world.store, |_| {}).unwrap().is_ok());
}

#[test]
fn an_archiver_with_a_thread_forgets_too() {
    let world = World::new();
    let wal = world.open("log");
    let mut archiver = Archiver::new(&wal, world.store.clone());
    for seconds in [100, 200, 300] {
        world.write(&wal, seconds);
        archiver.save().unwrap();
    }
    world.write(&wal, 1000);
    let running = Archiver::new(&wal, world.store.clone()).keep_for(Duration::from_secs(500));
    let running = running.every(Duration::from_millis(10));
    let first = || moments(&*world.store).unwrap()[0].1;
    let begun = Instant::now();
    while first() != at(300) {
        assert!(begun.elapsed() < Duration::from_secs(60), "{:?}", first());
        thread::sleep(Duration::from_millis(5));
    }
    running.stop().unwrap();
}

/// A store that hangs when it is told to, or takes no more moments.
struct Limited {
    below: Arc<Directory>,
    /// What a call waits for.
    hangs: Mutex<Option<Receiver<()>>>,
    /// How many moments it still takes.
    moments: Mutex<usize>,
}

impl Store for Limited {
    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        if let Some(end) = self.hangs.lock().unwrap().take() {
            _ = end.recv();
        }
        if name.starts_with("moments/") {
            let mut left = self.moments.lock().unwrap();
            *left = left.checked_sub(1).ok_or_else(|| io::Error::other("the store is away"))?;
        }
        self.below.put(name, bytes)
    }

    fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        self.below.get(name)
    }

    fn list(&self, prefix: &str) -> io::Result<Vec<String>> {
        self.below.list(prefix)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.below.remove(name)
    }
}

#[test]
fn a_store_that_hangs_does_not_fill_the_disk_of_the_log() {
    let world = World::new();
    let wal = world.open("log");
    let (end, hangs) = channel();
    let store = Limited {
        below: Arc::clone(&world.store),
        hangs: Mutex::new(Some(hangs)),
        moments: Mutex::new(usize::MAX),
    };
    let first = world.write(&wal, 1);
    (0..40).for_each(|_| _ = world.write(&wal, 1));
    let mut archiver = Archiver::new(&wal, Arc::new(store)).keep_until_saved(300_000).unwrap();
    let saving = thread::spawn(move || (archiver.save(), archiver.save()));
    // The log is written to, and releases nearly all of it.
    let begun = Instant::now();
    while wal.first_lsn() <= first {
        assert!(begun.elapsed() < Duration::from_secs(60), "the archiver still holds the log");
        wal.release(world.write(&wal, 2)).unwrap();
        thread::sleep(Duration::from_millis(2));
    }
    assert!(wal.next_lsn().distance_from(first).unwrap() > 300_000);
    (0..200).for_each(|_| wal.release(world.write(&wal, 3)).unwrap());
    thread::sleep(Duration::from_secs(2));
    drop(end);
    let (given_up, next) = saving.join().unwrap();
    assert!(matches!(given_up, Err(Error::TooSlow { most: 300_000 })), "{given_up:?}");
    next.unwrap();
    assert_eq!(world.restored(Moment::Latest).unwrap(), times(&wal));
}
