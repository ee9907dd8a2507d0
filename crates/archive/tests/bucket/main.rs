//! Archives a log in a real S3 server that delays, fails, truncates, garbles or drops its
//! responses.
#![cfg(feature = "object-store")]

mod client;
mod errors;
#[cfg(unix)]
mod seaweedfs;
mod server;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use seawall::format::crc32;
use seawall::groups::{EntryKind, GroupLog, GroupOptions};
use seawall::{Lsn, Options};
use seawall_archive::{Archiver, Bucket, Error, Moment, restore};
use server::{KEYS, Server};

const GROUPS: u64 = 300;

/// Long enough for every fault to occur, on any machine.
const LONG: Duration = Duration::from_mins(2);

/// All entries of all groups.
fn content(log: &GroupLog) -> BTreeMap<u64, Vec<(u64, Vec<u8>)>> {
    let of = |id| {
        let group = log.group(id).unwrap();
        let entries = group.entries(group.indexes().unwrap(), u64::MAX).unwrap();
        (id, entries.into_iter().map(|entry| (entry.index, entry.payload.to_vec())).collect())
    };
    log.groups().into_iter().map(of).collect()
}

fn open(dir: &Path) -> GroupLog {
    GroupOptions::new().wal(Options::new().segment_size(256 << 10)).open(dir).unwrap()
}

/// The contents of a log below an LSN.
type Held = (Lsn, BTreeMap<u64, Vec<(u64, Vec<u8>)>>);

/// Appends to all groups and purges some until `is_over`, but for long enough that the archive has
/// something to expire. Returns the log's contents at several LSNs.
fn write(log: &GroupLog, saves: &AtomicU64, is_over: &AtomicBool) -> Vec<Held> {
    let mut history = Vec::new();
    for round in 0u64.. {
        // On a busy machine the writer would outrun the archiver, and make each save longer.
        while round >= 200 + 3 * saves.load(Ordering::Relaxed) && !is_over.load(Ordering::Relaxed) {
            thread::sleep(Duration::from_millis(1));
        }
        if round >= 200 && is_over.load(Ordering::Relaxed) {
            break;
        }
        let mut batch = log.batch();
        for n in 0u64..20 {
            let id = (round * 37 + n * n) % GROUPS;
            let payload = vec![n.to_le_bytes()[0]; usize::try_from(n * 29 % 200).unwrap()];
            let next = batch.end_index(id).unwrap();
            batch.append(id, next).unwrap().push(0, EntryKind::default(), &[&payload]).unwrap();
        }
        log.commit(batch).unwrap();
        if round % 50 == 49 {
            if history.len() < 3 {
                history.push((log.wal().durable_lsn(), content(log)));
            }
            let mut batch = log.batch();
            for id in 0..GROUPS / 2 {
                let last = log.group(id).unwrap().last().unwrap();
                last.iter().for_each(|last| batch.purge(id, *last).unwrap());
            }
            log.commit(batch).unwrap();
            log.purge().unwrap();
        }
        thread::sleep(Duration::from_millis(5));
    }
    history
}

#[test]
fn an_unreliable_bucket_restores_the_log_exactly() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    std::fs::create_dir_all(dir.path().join("server/archives")).unwrap();
    let (server, address) = Server::start(runtime.handle(), &dir.path().join("server"), 11);
    let bucket = Arc::new(client::bucket(&address, "archives", KEYS));
    let store = Arc::new(Bucket::open(bucket, "logs/1"));

    let log = open(&dir.path().join("log"));
    (0..GROUPS).for_each(|id| drop(log.create_group(id, None).unwrap()));
    let archiver = || Archiver::new(log.wal(), store.clone());
    let begun = Instant::now();
    let mut failed = 0u32;
    server.fault_one_in(10);
    let saves = AtomicU64::new(0);
    let is_over = AtomicBool::new(false);
    let mut history = thread::scope(|scope| {
        let writing = scope.spawn(|| write(&log, &saves, &is_over));
        let mut running = archiver();
        // A machine with slow disks has less to save each time.
        for n in 1.. {
            failed += u32::from(running.save().is_err());
            saves.store(n, Ordering::Relaxed);
            if n % 50 == 0 {
                // A new archiver resumes from the store's state.
                running = archiver();
            }
            // Only released segments can expire.
            let has_released = log.wal().first_lsn() > Lsn::ZERO;
            let is_enough = n >= 100 && failed > 0 && has_released && server.has_tried_all("upload");
            if is_enough || begun.elapsed() > LONG {
                break;
            }
        }
        is_over.store(true, Ordering::Relaxed);
        writing.join().unwrap()
    });
    let mut last = archiver();
    failed += retry(|| last.save());
    history.push((log.wal().durable_lsn(), content(&log)));

    // Every stored part matches the size and checksum in its name.
    let objects = dir.path().join("server/archives/logs/1");
    let names = files_below(&objects.join("segments"));
    let mut ranges = BTreeSet::new();
    for path in &names {
        let bytes = std::fs::read(path).unwrap();
        let name = path.file_name().unwrap().to_str().unwrap();
        let fields: Vec<&str> = name.split('-').collect();
        let [from, stored]: [u64; 2] = [0, 3].map(|n: usize| fields[n].parse().unwrap());
        assert_eq!((stored, fields[2]), (bytes.len() as u64, &*format!("{:08x}", crc32(&bytes))), "{name}");
        ranges.insert((path.parent().unwrap().to_owned(), from));
    }

    let archived = begun.elapsed();
    server.fault_one_in(10);
    let mut refused = 0u32;
    for (n, (end, held)) in history.iter().enumerate() {
        let copy = dir.path().join(format!("copy-{n}"));
        refused += retry(|| {
            let restored = restore(&*store, &copy, Moment::Below(*end));
            let left = std::fs::read_dir(&copy).map_or(0, Iterator::count);
            assert!(restored.is_ok() || left == 0, "something was left after {restored:?}");
            restored
        });
        assert!(seawall::verify(&copy).unwrap().is_ok());
        assert_eq!(&content(&open(&copy)), held, "below {end}");
    }
    while !server.has_tried_all("download") && begun.elapsed() < 2 * LONG {
        refused += retry(|| restore(&*store, dir.path().join("one more"), Moment::Latest));
        std::fs::remove_dir_all(dir.path().join("one more")).unwrap();
    }
    let met = server.met();
    println!(
        "archived in {:.1} s, restored in {:.1} s; {} parts, {} of them again; {failed} saves and {refused} restores failed; {met:?}",
        archived.as_secs_f64(),
        (begun.elapsed() - archived).as_secs_f64(),
        names.len(),
        names.len() - ranges.len()
    );
    assert!(server.has_tried_all("upload") && server.has_tried_all("download"), "not every fault happened");
    assert!(failed > 0, "nothing failed");

    // Expiry lists up to 64 segments before it removes one, and this client repeats no request.
    // At the earlier rate, all of those listings would hardly ever succeed in one attempt.
    server.fault_one_in(40);
    retry(|| last.forget_older_than(Duration::ZERO));
    server.fault_one_in(10);
    assert!(files_below(&objects.join("segments")).len() < names.len(), "nothing was removed");
    retry(|| restore(&*store, dir.path().join("again"), Moment::Latest));
    assert_eq!(Some(&content(&open(&dir.path().join("again")))), history.last().map(|(_, held)| held));
}

/// Retries until success, and returns the number of failures.
fn retry<T>(mut work: impl FnMut() -> Result<T, Error>) -> u32 {
    for failed in 0..200 {
        match work() {
            Ok(_) => return failed,
            // Shown if the test fails.
            Err(e) => println!("{e}"),
        }
    }
    panic!("it never succeeds")
}

fn files_below(dir: &Path) -> Vec<std::path::PathBuf> {
    let entries = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}
