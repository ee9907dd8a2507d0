//! A backup is a consistent copy of everything acknowledged before it began, taken while writes,
//! rotations and releases continue. A backup that was interrupted or hit corruption does not open
//! as a log.

use std::assert_matches;
use std::mem::DropGuard;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use seawall::io::Disk;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::{Batch, Error, Options, Wal};
use seawall_test_support::search::sized;
use seawall_test_support::wait::until;

fn small() -> Options {
    Options::new().segment_size(32 << 10)
}

/// Record number `n` of a stream, of varying length.
fn payload(n: u64) -> Vec<u8> {
    let mut bytes = n.to_le_bytes().to_vec();
    bytes.resize(8 + (n % 300) as usize, n as u8);
    bytes
}

/// Returns the record numbers in a log, checking each payload.
fn numbers(wal: &Wal) -> Vec<u64> {
    let number = |record: seawall::Result<seawall::Record>| {
        let record = record.unwrap();
        let n = u64::from_le_bytes(record.payload()[..8].try_into().unwrap());
        assert_eq!(record.payload(), payload(n));
        n
    };
    wal.iter().map(number).collect()
}

/// Checks that the backup has no gaps, reaches at least `acknowledged`, and accepts appends.
fn check(dir: &std::path::Path, acknowledged: u64) {
    let report = seawall::verify(dir).unwrap();
    assert!(report.is_ok() && report.torn.is_empty(), "{report:?}");
    let wal = small().create_if_missing(false).open(dir).unwrap();
    assert!(wal.recovery().cut.is_empty());
    let held = numbers(&wal);
    assert!(held.windows(2).all(|w| w[0] + 1 == w[1]), "a gap");
    assert!(held.last().is_some_and(|last| *last >= acknowledged), "{acknowledged} of {:?}", held.last());
    let next = held.last().unwrap() + 1;
    for n in next..next + 300 {
        wal.append(payload(n)).unwrap();
    }
    drop(wal);
    let wal = small().open(dir).unwrap();
    assert_eq!(numbers(&wal).last(), Some(&(next + 299)));
}

#[test]
fn backup_during_writes_and_releases() {
    let dir = tempfile::tempdir().unwrap();
    let wal = small().open(dir.path().join("log")).unwrap();
    let stop = AtomicBool::new(false);
    let acknowledged = AtomicU64::new(0);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut n = 0;
            while !stop.load(Ordering::Relaxed) {
                let mut batch = Batch::new();
                for _ in 0..1 + n % 7 {
                    batch.push(payload(n));
                    n += 1;
                }
                wal.commit(&batch).unwrap();
                acknowledged.store(n - 1, Ordering::Release);
                if n % 5 == 0 {
                    // About six segments are kept; the rest is freed and reused.
                    let durable = wal.durable_lsn().get();
                    wal.release(seawall::Lsn::new(durable.saturating_sub(200 << 10))).unwrap();
                }
            }
        });
        let _stop = DropGuard::new(&stop, |stop| stop.store(true, Ordering::Relaxed));
        while acknowledged.load(Ordering::Acquire) == 0 {
            std::thread::yield_now();
        }
        for round in 0..sized(4, 12) {
            until("another file is recycled", || wal.stats().segments_recycled > round);
            let before = acknowledged.load(Ordering::Acquire);
            let target = dir.path().join(format!("backup-{round}"));
            let report = wal.backup(&target, |_| Ok(())).unwrap();
            assert!(report.end_lsn <= wal.durable_lsn() && report.records > 0);
            check(&target, before);
        }
    });
}

#[test]
fn capture_pins_released_segments() {
    let dir = tempfile::tempdir().unwrap();
    let wal = small().open(dir.path().join("log")).unwrap();
    let append = |numbers: std::ops::Range<u64>| {
        let mut batch = Batch::new();
        for n in numbers {
            batch.push(payload(n));
            if n % 50 == 49 {
                wal.commit(std::mem::take(&mut batch)).unwrap();
            }
        }
    };
    append(0..1000);
    let captured = wal.capture().unwrap();
    // Everything is released, and the first files would be reused next if they were not held.
    for round in 1..20 {
        append(1000 * round..1000 * (round + 1));
        wal.release(wal.durable_lsn()).unwrap();
    }
    assert!(wal.first_lsn() > captured.end_lsn());
    let target: Arc<dyn Disk> = Options::new().disk(&dir.path().join("backup")).unwrap();
    captured.copy_to(target).unwrap().finish().unwrap();
    check(&dir.path().join("backup"), 999);
}

#[test]
fn idle_and_empty_logs() {
    let dir = tempfile::tempdir().unwrap();
    let wal = small().owner(7).open(dir.path().join("log")).unwrap();
    wal.backup(dir.path().join("empty"), |_| Ok(())).unwrap();
    let copy = small().create_if_missing(false).open(dir.path().join("empty")).unwrap();
    assert_eq!((copy.uuid(), copy.owner(), copy.iter().count()), (wal.uuid(), Some(7), 0));
    for n in 0..2000 {
        wal.append(payload(n)).unwrap();
    }
    let report = wal.backup(dir.path().join("full"), |_| Ok(())).unwrap();
    let copy = small().create_if_missing(false).open(dir.path().join("full")).unwrap();
    assert!(report.segments > 5 && report.records == 2000 && report.end_lsn == copy.durable_lsn());
    let same = wal.iter().zip(copy.iter()).all(|(a, b)| {
        let a = a.unwrap();
        let b = b.unwrap();
        (a.lsn(), a.payload()) == (b.lsn(), b.payload())
    });
    assert!(same && copy.iter().count() == 2000);
}

#[test]
fn non_empty_target_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let wal = small().open(dir.path().join("log")).unwrap();
    wal.append(b"one").unwrap();
    let other = dir.path().join("other");
    std::fs::create_dir(&other).unwrap();
    std::fs::write(other.join("notes.txt"), b"mine").unwrap();
    match wal.backup(&other, |_| Ok(())) {
        Err(Error::Io { path, source, .. }) => {
            assert_eq!((path, source.kind()), (other.clone(), std::io::ErrorKind::AlreadyExists));
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(std::fs::read_dir(&other).unwrap().count(), 1);
    // The log's own directory is refused too.
    assert!(wal.backup(dir.path().join("log"), |_| Ok(())).is_err());
}

#[test]
fn corrupt_source_fails_and_cleans_up() {
    let dir = tempfile::tempdir().unwrap();
    let wal = small().open(dir.path().join("log")).unwrap();
    for n in 0..1000 {
        wal.append(payload(n)).unwrap();
    }
    let damaged = wal.segments()[2];
    let path = std::fs::read_dir(dir.path().join("log")).unwrap().map(|e| e.unwrap().path());
    let name = format!("{:020}", damaged.id.get());
    let path =
        path.into_iter().find(|p| p.file_name().unwrap().to_str().unwrap().starts_with(&name)).unwrap();
    let mut bytes = std::fs::read(&path).unwrap();
    // A fixed offset could be the padding of a marker block, which a slow run has.
    let record = wal.iter().map(Result::unwrap).find(|record| record.lsn() >= damaged.first_lsn).unwrap();
    let at = bytes.windows(record.payload().len()).position(|window| window == record.payload()).unwrap();
    bytes[at] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    let target = dir.path().join("backup");
    match wal.backup(&target, |_| Ok(())) {
        Err(Error::Corruption(c)) => assert_eq!(c.file, path),
        other => panic!("{other:?}"),
    }
    assert_eq!(std::fs::read_dir(&target).unwrap().count(), 0, "the partial copy was not removed");
}

#[test]
fn stale_lock_file_in_target_is_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let wal = small().open(dir.path().join("log")).unwrap();
    wal.append(payload(0)).unwrap();
    let target = dir.path().join("backup");
    std::fs::create_dir(&target).unwrap();
    std::fs::write(target.join("lock"), b"").unwrap();
    wal.backup(&target, |_| Ok(())).unwrap();
    check(&target, 0);
}

/// Crashes that lose all, none or a random subset of the unsynced writes.
fn styles() -> impl Iterator<Item = CrashStyle> {
    [CrashStyle::LoseAll, CrashStyle::KeepAll].into_iter().chain((0..12).map(CrashStyle::Chaos))
}

/// Crashes the target disk before each I/O call. The result is refused, empty or complete.
#[test]
fn interrupted_backup_is_never_partial() {
    let source = SimDisk::new();
    let options = small().threads(false).idle_marker(Duration::from_hours(1));
    let wal = options.open_on(Arc::new(source)).unwrap();
    for n in 0..400 {
        wal.append(payload(n)).unwrap();
    }
    let target = SimDisk::new();
    target.keep_history();
    let shared: Arc<dyn Disk> = Arc::new(target.clone());
    wal.capture().unwrap().copy_to(shared).unwrap().finish().unwrap();
    let mut refused = 0;
    let mut empty = 0;
    let mut whole = 0;
    for call in target.history().into_iter().rev().step_by(sized(11, 1)) {
        let Some(before) = target.before(call) else { continue };
        for style in styles() {
            let left = before.crash(style);
            match options.open_on(Arc::new(left)) {
                Err(Error::Corruption(_)) => {
                    refused += 1;
                    if refused % 10 == 0 {
                        // A new backup can overwrite the incomplete one.
                        let left = before.crash(style);
                        let copy = wal.capture().unwrap().copy_to(Arc::new(left.clone())).unwrap();
                        copy.finish().unwrap();
                        assert_eq!(numbers(&options.open_on(Arc::new(left)).unwrap()).len(), 400);
                    }
                }
                Err(e) => panic!("call {call}, {style:?}: {e}"),
                Ok(copy) => match numbers(&copy) {
                    held if held.is_empty() => empty += 1,
                    held => {
                        assert_eq!(held, (0..400).collect::<Vec<_>>(), "call {call}, {style:?}");
                        whole += 1;
                    }
                },
            }
        }
    }
    assert!(refused > 20 && whole > 0, "{refused} refused, {empty} empty, {whole} whole");
    // The target is empty only until the first segment's directory entry is synced.
    assert!(empty < refused / 2, "{refused} refused, {empty} empty");
    // A backup that reported success survives any crash.
    for style in styles() {
        let copy = options.open_on(Arc::new(target.crash(style))).unwrap();
        assert_eq!(numbers(&copy).len(), 400);
    }
}

#[test]
fn full_target_is_cleaned_up_and_retryable() {
    let wal = small().threads(false).open_on(Arc::new(SimDisk::new())).unwrap();
    (0..400).for_each(|n| assert!(wal.append(payload(n)).is_ok()));
    let target = SimDisk::new();
    for space in [0, 5_000, 20_000, 40_000, 70_000] {
        target.set_space(Some(space));
        let e = wal.capture().unwrap().copy_to(Arc::new(target.clone())).and_then(|copy| copy.finish());
        assert!(e.unwrap_err().is_full());
        assert!(target.files().is_empty(), "{space}: {:?}", target.files());
    }
    target.set_space(None);
    wal.capture().unwrap().copy_to(Arc::new(target.clone())).unwrap().finish().unwrap();
    assert_eq!(numbers(&small().open_on(Arc::new(target)).unwrap()).len(), 400);
}

#[test]
fn an_interrupted_copy_is_not_taken_for_a_corrupt_or_an_empty_log() {
    let source = SimDisk::new();
    small().open_on(Arc::new(source.clone())).unwrap().append(payload(0)).unwrap();
    let segment = source.files().into_iter().find(|name| name.ends_with(".seg")).unwrap();
    for segments in [vec![], vec![segment]] {
        let copy = SimDisk::new();
        copy.put("superblock.tmp", []);
        segments.iter().for_each(|name| copy.put(name, []));
        let refused = small().open_on(Arc::new(copy)).unwrap_err();
        assert_matches!(refused, Error::Corruption(_));
        assert!(refused.to_string().contains("unfinished backup or restore"), "{refused}");
    }
}
