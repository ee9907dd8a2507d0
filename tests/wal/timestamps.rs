//! `time_of` and `find_time` across restarts, with faulty clocks, and in logs of format version 1.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use seawall::format::DATA_START;
use seawall::io::sim::SimDisk;
use seawall::{Lsn, Options, Wal, verify};
use seawall_test_support::golden::{copy_of, files_in};
use seawall_test_support::search::sized;

/// A clock that stands still until it is set.
#[derive(Clone, Default)]
struct ManualClock(Arc<AtomicU64>);

impl ManualClock {
    fn at(seconds: u64) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(seconds)
    }

    fn set(&self, seconds: u64) {
        self.0.store(seconds, Ordering::Relaxed);
    }

    fn options(&self) -> Options {
        let manual_clock = self.clone();
        Options::new()
            .segment_size(64 << 10)
            .threads(false)
            .clock(move || ManualClock::at(manual_clock.0.load(Ordering::Relaxed)))
    }
}

const START: u64 = 1_800_000_000;

/// Appends one record at each of these times; returns their addresses.
fn append_at(wal: &Wal, manual_clock: &ManualClock, times: impl Iterator<Item = u64>) -> Vec<(u64, Lsn)> {
    let append = |time| {
        manual_clock.set(time);
        (time, wal.append(vec![7; 500]).unwrap())
    };
    times.map(append).collect()
}

/// Checks `find_time` and `time_of` against the list of written records.
fn check(wal: &Wal, written: &[(u64, Lsn)], times: impl Iterator<Item = u64>) {
    for time in times {
        let first = written.iter().find(|(at, _)| *at >= time).map(|(_, lsn)| *lsn);
        assert_eq!(wal.find_time(ManualClock::at(time)).unwrap(), first, "since {time}");
    }
    for (time, lsn) in written {
        assert_eq!(wal.time_of(*lsn).unwrap(), Some(ManualClock::at(*time)), "{lsn}");
    }
}

#[test]
fn find_time_across_restarts_and_releases() {
    let disk = SimDisk::new();
    let manual_clock = ManualClock::default();
    let mut written = Vec::new();
    for run in 0..4 {
        manual_clock.set(START + 1000 * run);
        let wal = manual_clock.options().open_on(Arc::new(disk.clone())).unwrap();
        assert_eq!(
            wal.find_time(ManualClock::at(START + 1000 * run + 1)).unwrap(),
            None,
            "no record is that new"
        );
        // Some seconds have several records, and some have none.
        written.extend(append_at(&wal, &manual_clock, (0..200).map(|n| START + 1000 * run + n * n / 50)));
        check(&wal, &written, (START - 10..START + 1000 * run + 900).step_by(7));
        wal.close().unwrap();
    }
    let wal = manual_clock.options().open_on(Arc::new(disk)).unwrap();
    wal.release(written[300].1).unwrap();
    let first = wal.first_lsn();
    written.retain(|(_, lsn)| *lsn >= first);
    assert!(written.len() < 600);
    check(&wal, &written, START..START + 4000);
}

#[test]
fn clock_set_back_keeps_times_monotonic() {
    let disk = SimDisk::new();
    let manual_clock = ManualClock::default();
    manual_clock.set(START);
    let wal = manual_clock.options().open_on(Arc::new(disk)).unwrap();
    append_at(&wal, &manual_clock, START..START + 10);
    let (_, late) = append_at(&wal, &manual_clock, std::iter::once(START - 3600))[0];
    assert_eq!(wal.time_of(late).unwrap(), Some(ManualClock::at(START + 9)));
    manual_clock.set(START + 9);
    assert!(wal.find_time(ManualClock::at(START + 9)).unwrap().unwrap() <= late);
}

#[test]
fn future_times_are_ignored_after_clock_is_fixed() {
    let disk = SimDisk::new();
    let manual_clock = ManualClock::default();
    manual_clock.set(START);
    let wal = manual_clock.options().open_on(Arc::new(disk)).unwrap();
    let far = START + 400_000_000;
    append_at(&wal, &manual_clock, std::iter::repeat_n(far, 200));
    // The clock is corrected, and the log moves on to new segments.
    let right = append_at(&wal, &manual_clock, (0..400).map(|n| START + n));
    manual_clock.set(START + 500);
    // The misdated records, and those that share a segment with them, were written before this
    // time.
    let found = wal.find_time(ManualClock::at(START + 300)).unwrap().unwrap();
    assert_eq!(found, right[300].1);
    assert_eq!(wal.find_time(ManualClock::at(far)).unwrap(), None);
}

#[test]
fn find_time_with_mixed_block_sizes() {
    for align in [8, 512, 4096] {
        let disk = SimDisk::new();
        let manual_clock = ManualClock::default();
        manual_clock.set(START);
        let options = manual_clock.options().segment_size(1 << 20).block_align(align);
        let wal = options.open_on(Arc::new(disk)).unwrap();
        let mut written = Vec::new();
        for n in 0..sized(40, 120) {
            manual_clock.set(START + n);
            let mut batch = wal.batch();
            batch.push(vec![1; usize::try_from(n * n * 7 % 50_000).unwrap()]);
            batch.push(b"");
            written.push((START + n, wal.commit(batch).unwrap().first));
        }
        check(&wal, &written, START..START + sized(40, 120));
    }
}

/// Includes a segment's first block, which has no predecessor to be confused with.
#[test]
fn corrupt_block_header_loses_only_the_time() {
    let disk = SimDisk::new();
    let manual_clock = ManualClock::default();
    manual_clock.set(START);
    let wal = manual_clock.options().open_on(Arc::new(disk.clone())).unwrap();
    let written = append_at(&wal, &manual_clock, (0..40).map(|n| START + n));
    wal.close().unwrap();
    let first = &disk.files().into_iter().find(|name| name.ends_with(".seg")).unwrap();
    let mut bytes = disk.contents(first).unwrap();
    for block in [0, 5] {
        bytes[DATA_START as usize + block * 4096 + 9] ^= 1;
    }
    disk.put(first, bytes);
    let wal = manual_clock.options().open_on(Arc::new(disk)).unwrap();
    for (n, (time, lsn)) in written.into_iter().enumerate() {
        assert_eq!(wal.read(lsn).unwrap().payload().len(), 500);
        let known = ![0, 5].contains(&n);
        assert_eq!(wal.time_of(lsn).unwrap(), known.then(|| ManualClock::at(time)), "record {n}");
    }
}

/// Whether an earlier release could read the log: version 1 on every header page, and no block
/// timestamps.
fn is_format_v1(dir: &std::path::Path) -> bool {
    files_in(dir).iter().all(|(name, bytes)| {
        let pages = if name == "superblock" { 2 } else { usize::from(name.ends_with(".seg")) };
        (0..pages).all(|page| bytes[page * 4096 + 8..][..4] == [1, 0, 0, 0])
            && (!name.ends_with(".seg") || bytes[DATA_START as usize + 36..][..4] == [0; 4])
    })
}

#[test]
fn v1_log_is_upgraded_only_on_request() {
    let dir = copy_of("v1-log-closed");
    let manual_clock = ManualClock::default();
    manual_clock.set(START);
    let records = |wal: &Wal| wal.iter().map(|r| r.unwrap().payload().to_vec()).collect::<Vec<_>>();
    let wal = manual_clock.options().open(dir.path()).unwrap();
    let before = records(&wal);
    let lsn = wal.append(b"of today").unwrap();
    assert_eq!(wal.time_of(lsn).unwrap(), None);
    // Without timestamps, any record may be newer than the given time.
    assert_eq!(wal.find_time(ManualClock::at(START)).unwrap(), wal.iter().next().map(|r| r.unwrap().lsn()));
    wal.close().unwrap();
    drop(wal);
    assert!(is_format_v1(dir.path()));

    let wal = manual_clock.options().newest_format(true).open(dir.path()).unwrap();
    manual_clock.set(START + 5);
    let lsn = wal.append(b"with a time").unwrap();
    assert_eq!(wal.time_of(lsn).unwrap(), Some(ManualClock::at(START + 5)));
    assert_eq!(records(&wal), [before, vec![b"of today".to_vec(), b"with a time".to_vec()]].concat());
    wal.close().unwrap();
    drop(wal);
    assert!(!is_format_v1(dir.path()));
    assert!(verify(dir.path()).unwrap().is_ok());
    // The upgrade persists without the option.
    let wal = manual_clock.options().open(dir.path()).unwrap();
    manual_clock.set(START + 6);
    let lsn = wal.append(b"still").unwrap();
    assert_eq!(wal.find_time(ManualClock::at(START + 6)).unwrap(), Some(lsn));
}
