//! When something was written, and what was written since a time: over restarts, with clocks that go wrong, and in logs of the first
//! format.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use seawall::format::DATA_START;
use seawall::io::sim::SimDisk;
use seawall::{Lsn, Options, Wal, verify};
use seawall_test_support::golden::{copy_of, files_in};

/// A clock that stands still until it is set.
#[derive(Clone, Default)]
struct Hand(Arc<AtomicU64>);

impl Hand {
    fn at(seconds: u64) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(seconds)
    }

    fn set(&self, seconds: u64) {
        self.0.store(seconds, Ordering::Relaxed);
    }

    fn options(&self) -> Options {
        let hand = self.clone();
        Options::new()
            .segment_size(64 << 10)
            .threads(false)
            .clock(move || Hand::at(hand.0.load(Ordering::Relaxed)))
    }
}

const START: u64 = 1_800_000_000;

/// Appends one record at each of these times; returns their addresses.
fn append_at(wal: &Wal, hand: &Hand, times: impl Iterator<Item = u64>) -> Vec<(u64, Lsn)> {
    let append = |time| {
        hand.set(time);
        (time, wal.append(vec![7; 500]).unwrap())
    };
    times.map(append).collect()
}

/// Compares with what a list of all records says.
fn check(wal: &Wal, written: &[(u64, Lsn)], times: impl Iterator<Item = u64>) {
    for time in times {
        let first = written.iter().find(|(at, _)| *at >= time).map(|(_, lsn)| *lsn);
        assert_eq!(wal.find_time(Hand::at(time)).unwrap(), first, "since {time}");
    }
    for (time, lsn) in written {
        assert_eq!(wal.time_of(*lsn).unwrap(), Some(Hand::at(*time)), "{lsn}");
    }
}

#[test]
fn records_since_any_second_are_found_over_restarts_and_releases() {
    let (disk, hand) = (SimDisk::new(), Hand::default());
    let mut written = Vec::new();
    for run in 0..4 {
        hand.set(START + 1000 * run);
        let wal = hand.options().open_on(Arc::new(disk.clone())).unwrap();
        assert_eq!(wal.find_time(Hand::at(START + 1000 * run + 1)).unwrap(), None, "that is yet to come");
        // Some seconds have several records, and some have none.
        written.extend(append_at(&wal, &hand, (0..200).map(|n| START + 1000 * run + n * n / 50)));
        check(&wal, &written, (START - 10..START + 1000 * run + 900).step_by(7));
        wal.close().unwrap();
    }
    let wal = hand.options().open_on(Arc::new(disk)).unwrap();
    wal.release(written[300].1).unwrap();
    let first = wal.first_lsn();
    written.retain(|(_, lsn)| *lsn >= first);
    assert!(written.len() < 600);
    check(&wal, &written, START..START + 4000);
}

#[test]
fn a_clock_that_was_set_back_makes_nothing_too_old() {
    let (disk, hand) = (SimDisk::new(), Hand::default());
    hand.set(START);
    let wal = hand.options().open_on(Arc::new(disk)).unwrap();
    append_at(&wal, &hand, START..START + 10);
    let (_, late) = append_at(&wal, &hand, std::iter::once(START - 3600))[0];
    assert_eq!(wal.time_of(late).unwrap(), Some(Hand::at(START + 9)));
    hand.set(START + 9);
    assert!(wal.find_time(Hand::at(START + 9)).unwrap().unwrap() <= late);
}

#[test]
fn times_from_the_future_are_not_believed_once_later_ones_are_known() {
    let (disk, hand) = (SimDisk::new(), Hand::default());
    hand.set(START);
    let wal = hand.options().open_on(Arc::new(disk)).unwrap();
    let far = START + 400_000_000;
    append_at(&wal, &hand, std::iter::repeat_n(far, 200));
    // The clock is right again, and the log goes on in other segments.
    let right = append_at(&wal, &hand, (0..400).map(|n| START + n));
    hand.set(START + 500);
    // All of the first ones, and those that share a segment with them, were written before this.
    let found = wal.find_time(Hand::at(START + 300)).unwrap().unwrap();
    assert_eq!(found, right[300].1);
    assert_eq!(wal.find_time(Hand::at(far)).unwrap(), None);
}

#[test]
fn large_blocks_and_small_ones_are_found() {
    for align in [8, 512, 4096] {
        let (disk, hand) = (SimDisk::new(), Hand::default());
        hand.set(START);
        let options = hand.options().segment_size(1 << 20).block_align(align);
        let wal = options.open_on(Arc::new(disk)).unwrap();
        let mut written = Vec::new();
        for n in 0..120 {
            hand.set(START + n);
            let mut batch = wal.batch();
            batch.push(vec![1; usize::try_from(n * n * 7 % 50_000).unwrap()]);
            batch.push(b"");
            written.push((START + n, wal.commit(batch).unwrap()));
        }
        check(&wal, &written, START..START + 120);
    }
}

/// The first block of a segment has none before it that could be taken for it.
#[test]
fn behind_a_damaged_header_only_the_time_is_not_known() {
    let (disk, hand) = (SimDisk::new(), Hand::default());
    hand.set(START);
    let wal = hand.options().open_on(Arc::new(disk.clone())).unwrap();
    let written = append_at(&wal, &hand, (0..40).map(|n| START + n));
    wal.close().unwrap();
    let first = &disk.files().into_iter().find(|name| name.ends_with(".seg")).unwrap();
    let mut bytes = disk.contents(first).unwrap();
    for block in [0, 5] {
        bytes[DATA_START as usize + block * 4096 + 9] ^= 1;
    }
    disk.put(first, bytes);
    let wal = hand.options().open_on(Arc::new(disk)).unwrap();
    for (n, (time, lsn)) in written.into_iter().enumerate() {
        assert_eq!(wal.read(lsn).unwrap().payload().len(), 500);
        let known = ![0, 5].contains(&n);
        assert_eq!(wal.time_of(lsn).unwrap(), known.then(|| Hand::at(time)), "record {n}");
    }
}

/// What an earlier release would find: its version on every page, and no time in a block.
fn is_of_the_first_format(dir: &std::path::Path) -> bool {
    files_in(dir).iter().all(|(name, bytes)| {
        let pages = if name == "superblock" { 2 } else { usize::from(name.ends_with(".seg")) };
        (0..pages).all(|page| bytes[page * 4096 + 8..][..4] == [1, 0, 0, 0])
            && (!name.ends_with(".seg") || bytes[DATA_START as usize + 36..][..4] == [0; 4])
    })
}

#[test]
fn a_log_of_the_first_format_stays_in_it_until_it_is_told_otherwise() {
    let dir = copy_of("v1-log-closed");
    let hand = Hand::default();
    hand.set(START);
    let records = |wal: &Wal| wal.iter().map(|r| r.unwrap().payload().to_vec()).collect::<Vec<_>>();
    let wal = hand.options().open(dir.path()).unwrap();
    let before = records(&wal);
    let lsn = wal.append(b"of today").unwrap();
    assert_eq!(wal.time_of(lsn).unwrap(), None);
    // Everything may have been written since.
    assert_eq!(wal.find_time(Hand::at(START)).unwrap(), wal.iter().next().map(|r| r.unwrap().lsn()));
    wal.close().unwrap();
    drop(wal);
    assert!(is_of_the_first_format(dir.path()));

    let wal = hand.options().newest_format(true).open(dir.path()).unwrap();
    hand.set(START + 5);
    let lsn = wal.append(b"with a time").unwrap();
    assert_eq!(wal.time_of(lsn).unwrap(), Some(Hand::at(START + 5)));
    assert_eq!(records(&wal), [before, vec![b"of today".to_vec(), b"with a time".to_vec()]].concat());
    wal.close().unwrap();
    drop(wal);
    assert!(!is_of_the_first_format(dir.path()));
    assert!(verify(dir.path()).unwrap().is_ok());
    // It stays there without being told again.
    let wal = hand.options().open(dir.path()).unwrap();
    hand.set(START + 6);
    let lsn = wal.append(b"still").unwrap();
    assert_eq!(wal.find_time(Hand::at(START + 6)).unwrap(), Some(lsn));
}
