//! End-to-end tests: groups are restored exactly, although the store fails and the archiver
//! restarts.

use std::assert_matches;
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use seawall::groups::{GroupLog, GroupOptions};
use seawall::io::sim::SimDisk;
use seawall::{Options, Wal, verify};
use seawall_archive::{Archiver, Directory, Error, Moment, Store, moments, restore};

const START: u64 = 1_700_000_000;

fn at(seconds: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(seconds)
}

/// An in-memory store that can fail, and that checks that no object is written twice.
#[derive(Default)]
struct Memory {
    objects: Mutex<BTreeMap<String, Vec<u8>>>,
    /// The number of calls until it fails, if that is not 0.
    left: AtomicU64,
}

impl Memory {
    fn call(&self) -> io::Result<()> {
        let failed = self.left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
        if failed == Ok(1) { Err(io::Error::other("the store is away")) } else { Ok(()) }
    }
}

impl Store for Memory {
    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.call()?;
        let before = self.objects.lock().unwrap().insert(name.to_owned(), bytes.to_vec());
        assert!(before.is_none(), "{name} was saved twice");
        Ok(())
    }

    fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        self.objects.lock().unwrap().get(name).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn list(&self, prefix: &str) -> io::Result<Vec<String>> {
        self.call()?;
        Ok(self.objects.lock().unwrap().keys().filter(|name| name.starts_with(prefix)).cloned().collect())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.objects.lock().unwrap().remove(name);
        Ok(())
    }
}

/// All entries of all groups.
fn content(log: &GroupLog) -> BTreeMap<u64, Vec<(u64, Vec<u8>)>> {
    let of = |id| {
        let group = log.group(id).unwrap();
        let entries = group.entries(group.indexes().unwrap(), u64::MAX).unwrap();
        (id, entries.into_iter().map(|entry| (entry.index, entry.payload.to_vec())).collect())
    };
    log.groups().into_iter().map(of).collect()
}

fn open_restored(dir: &std::path::Path) -> GroupLog {
    let report = verify(dir).unwrap();
    assert!(report.is_ok(), "{report}");
    GroupLog::open(dir).unwrap()
}

#[test]
fn every_second_is_restored_despite_failures_and_restarts() {
    let disk = SimDisk::new();
    let clock = Arc::new(AtomicU64::new(START));
    let open = || {
        let clock = Arc::clone(&clock);
        let options = Options::new().segment_size(64 << 10).threads(false);
        let options = options.clock(move || at(clock.load(Ordering::Relaxed)));
        GroupOptions::new().wal(options).open_on(Arc::new(disk.clone())).unwrap()
    };
    let store = Arc::new(Memory::default());
    let mut log = open();
    (0..50).for_each(|id| drop(log.create_group(id, None).unwrap()));
    // The log's contents at the end of each second.
    let mut history = BTreeMap::new();
    let mut archiver = None;
    let mut random = 7u64;
    let mut failures = 0;
    let mut draw = |n: u64| {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (random >> 33) % n
    };
    for second in 1..400u64 {
        clock.store(START + second, Ordering::Relaxed);
        for _ in 0..draw(6) {
            let group = log.group(draw(50)).unwrap();
            let size = usize::try_from(draw(3000)).unwrap();
            group.append(&[vec![second.to_le_bytes()[0]; size]]).unwrap().1.wait().unwrap();
        }
        if draw(20) == 0 {
            let mut batch = log.batch();
            for id in 0..50 {
                let last = log.group(id).unwrap().last().unwrap();
                last.iter().for_each(|last| batch.purge(id, *last).unwrap());
            }
            log.commit(batch).unwrap();
            log.purge().unwrap();
        }
        history.insert(second, content(&log));
        match draw(12) {
            // The archiver is killed, or the whole process.
            0 => archiver = None,
            1 => {
                archiver = None;
                drop(log);
                log = open();
            }
            2 => store.left.store(1 + draw(4), Ordering::Relaxed),
            _ => {}
        }
        if archiver.is_none() {
            archiver = Some(Archiver::new(log.wal(), store.clone()));
        }
        let saved = archiver.as_mut().map(Archiver::save);
        failures += u32::from(!matches!(saved, Some(Ok(_))));
    }
    assert!(failures > 10, "the store failed {failures} times");
    archiver.unwrap().save().unwrap();

    let last = moments(&*store).unwrap().last().unwrap().1;
    assert!(last >= at(START + 399));
    for (second, held) in history.iter().step_by(13).chain(history.last_key_value()) {
        let dir = tempfile::tempdir().unwrap();
        restore(&*store, dir.path(), Moment::At(at(START + second))).unwrap();
        let restored = open_restored(dir.path());
        assert_eq!(&content(&restored), held, "as of second {second}");
        // It is a log like any other.
        restored.group(1).unwrap().append(&[b"and so on"]).unwrap().1.wait().unwrap();
    }
    let dir = tempfile::tempdir().unwrap();
    let early = restore(&*store, dir.path(), Moment::At(at(START - 100)));
    assert_matches!(early, Err(Error::NoMoment));
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0, "something was left");
}

/// A shrunk segment lacks entries that were still live a second earlier.
#[test]
fn every_second_is_restored_although_segments_are_shrunk() {
    let clock = Arc::new(AtomicU64::new(START));
    let now = Arc::clone(&clock);
    let options = Options::new().segment_size(256 << 10).threads(false);
    let options = options.clock(move || at(now.load(Ordering::Relaxed)));
    let log = GroupOptions::new().wal(options).open_on(Arc::new(SimDisk::new())).unwrap();
    log.allow_shrinking();
    let [keeps, purges] = [1, 2].map(|id| log.create_group(id, None).unwrap());
    let store = Arc::new(Memory::default());
    let mut archiver = Some(Archiver::new(log.wal(), store.clone()));
    let mut history = BTreeMap::new();
    let mut write = |second: u64| {
        clock.store(START + second, Ordering::Relaxed);
        keeps.append(&[vec![second.to_le_bytes()[0]; 20_000]]).unwrap().1.wait().unwrap();
        purges.append(&[vec![second.to_le_bytes()[0]; 100_000]]).unwrap().1.wait().unwrap();
        if second.is_multiple_of(12) {
            let mut batch = log.batch();
            batch.purge(2, purges.last().unwrap().unwrap()).unwrap();
            log.commit(batch).unwrap();
            log.purge().unwrap();
        }
        history.insert(second, content(&log));
    };
    for second in 1..=50 {
        write(second);
        if second % 3 == 1 {
            archiver.as_mut().unwrap().save().unwrap();
        }
    }
    archiver.take().unwrap().save().unwrap();
    assert!(log.wal().segment_names().iter().filter(|name| name.ends_with(".1.seg")).count() > 5);
    // Without retention, segments are shrunk that the archive does not have.
    drop(Archiver::new(log.wal(), store.clone()).keep_until_saved(0).unwrap());
    (51..=72).for_each(&mut write);
    Archiver::new(log.wal(), store.clone()).save().unwrap();

    for second in [11, 12, 23, 24, 35, 36, 47, 48, 50, 59, 72] {
        let dir = tempfile::tempdir().unwrap();
        match restore(&*store, dir.path(), Moment::At(at(START + second))) {
            Err(Error::Gap { .. }) if second == 59 => continue,
            restored => assert_ne!(second, 59, "{:?}", restored.unwrap()),
        }
        assert!(content(&open_restored(dir.path())) == history[&second], "as of second {second}");
    }
    assert!(seawall_archive::verify(&*store, |_| {}).unwrap().is_ok());
}

/// A log that was restored writes other records at the same LSNs, in files with the same names.
#[test]
fn a_restored_log_continues_its_archive() {
    let above = tempfile::tempdir().unwrap();
    let clock = Arc::new(AtomicU64::new(START));
    let open = |dir: &str| {
        let now = Arc::clone(&clock);
        let options = Options::new().segment_size(64 << 10).threads(false);
        options.clock(move || at(now.load(Ordering::Relaxed))).open(above.path().join(dir)).unwrap()
    };
    let store = Arc::new(Memory::default());
    let write = |wal: &Wal, what: u64, from: u64| {
        let mut archiver = Archiver::new(wal, store.clone());
        for second in from..from + 40 {
            clock.store(START + second, Ordering::Relaxed);
            wal.append([what.to_le_bytes(); 300].concat()).unwrap();
            archiver.save().unwrap();
        }
    };
    let records = |wal: &Wal| wal.iter().map(|r| u64::from(r.unwrap().payload()[0])).collect::<Vec<_>>();
    write(&open("first"), 0, 0);
    // Some of these restores end at a segment boundary, so the next segment reuses a name.
    for end in 1..40 {
        let again = format!("again-{end}");
        let latest = format!("latest-{end}");
        restore(&*store, above.path().join(&again), Moment::At(at(START + end - 1))).unwrap();
        write(&open(&again), end, 100 * end);
        restore(&*store, above.path().join(&latest), Moment::Latest).unwrap();
        let expected = (0..end).map(|_| 0).chain([end; 40]).collect::<Vec<_>>();
        assert_eq!(records(&open(&latest)), expected, "restored after {end} records");
    }
}

#[test]
fn a_directory_keeps_an_archive_until_it_expires() {
    let log = tempfile::tempdir().unwrap();
    let archive = tempfile::tempdir().unwrap();
    let clock = Arc::new(AtomicU64::new(START));
    let now = Arc::clone(&clock);
    let options = Options::new().segment_size(64 << 10).clock(move || at(now.load(Ordering::Relaxed)));
    let wal = options.open(log.path()).unwrap();
    let store = Arc::new(Directory::open(archive.path()).unwrap());
    let mut archiver = Archiver::new(&wal, store.clone());
    let mut ends = Vec::new();
    for day in 0..10u64 {
        clock.store(START + day * 86_400, Ordering::Relaxed);
        let lsns: Vec<_> = (0..100u8).map(|n| wal.append(vec![n; 2000]).unwrap()).collect();
        ends.push(archiver.save().unwrap().end);
        wal.release(lsns[50]).unwrap();
    }
    let all = store.list("segments/").unwrap().len();
    assert_eq!(archiver.forget_older_than(Duration::from_hours(3 * 24)).unwrap(), 5);
    assert!(store.list("segments/").unwrap().len() < all * 3 / 4);
    assert_eq!(moments(&*store).unwrap().len(), 5);
    // Where it was saved, and in between.
    for end in [ends[7], ends[9]] {
        let dir = tempfile::tempdir().unwrap();
        let restored = restore(&*store, dir.path().join("new"), Moment::Below(end)).unwrap();
        assert_eq!(restored.end, end);
        assert!(verify(dir.path().join("new")).unwrap().is_ok());
    }

    let other = tempfile::tempdir().unwrap();
    let refused = Archiver::new(&Wal::open(other.path()).unwrap(), store.clone()).save().unwrap_err();
    assert_matches!(refused, Error::OtherLog { .. });
    // A changed byte is found, and names its object.
    let part = store.list("segments/").unwrap().into_iter().max().unwrap();
    let mut bytes = store.get(&part).unwrap();
    bytes[10] ^= 1;
    std::fs::write(archive.path().join(&part), bytes).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let damaged = restore(&*store, dir.path(), Moment::Latest).unwrap_err();
    assert_matches!(&damaged, Error::Damaged { .. });
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0, "something was left");
}

#[cfg(feature = "object-store")]
#[test]
fn a_bucket_is_a_store() {
    let bucket = Arc::new(object_store::memory::InMemory::new());
    let of = |prefix: &str| seawall_archive::Bucket::open(bucket.clone(), prefix);
    let dir = tempfile::tempdir().unwrap();
    for log in ["logs/a", "logs/ab"] {
        let wal = Wal::open(dir.path().join(log)).unwrap();
        let archiver = Archiver::new(&wal, Arc::new(of(log))).every(Duration::from_hours(1));
        wal.append(log).unwrap();
        archiver.stop().unwrap();
        assert_matches!(of(log).get("nothing"), Err(e) if e.kind() == io::ErrorKind::NotFound);
    }
    restore(&of("logs/a"), dir.path().join("copy"), Moment::Latest).unwrap();
    let copy = Wal::open(dir.path().join("copy")).unwrap();
    assert_eq!(copy.iter().map(|record| record.unwrap().payload().to_vec()).collect::<Vec<_>>(), [b"logs/a"]);
    assert!(!of("logs/a").list("").unwrap().is_empty());
    of("logs/a").list("").unwrap().iter().for_each(|name| of("logs/a").remove(name).unwrap());
    assert!(of("logs/a").list("").unwrap().is_empty());
    assert!(!of("logs/ab").list("moments/").unwrap().is_empty());
}

/// The thread that runs the tasks waits for the archiver.
#[cfg(feature = "object-store")]
#[test]
fn a_bucket_needs_no_second_thread() {
    use object_store::throttle::{ThrottleConfig, ThrottledStore};
    let wait = Duration::from_millis(5);
    let slow =
        ThrottleConfig { wait_put_per_call: wait, wait_list_per_call: wait, ..ThrottleConfig::default() };
    let bucket = Arc::new(ThrottledStore::new(object_store::memory::InMemory::new(), slow));
    let dir = tempfile::tempdir().unwrap();
    let wal = Wal::open(dir.path()).unwrap();
    wal.append("a record").unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let saved = runtime.block_on(async {
        let store = seawall_archive::Bucket::open(bucket, "log");
        Archiver::new(&wal, Arc::new(store)).every(Duration::from_hours(1)).stop()
    });
    assert_eq!(saved.unwrap().end, wal.durable_lsn());
}
