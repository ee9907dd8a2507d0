//! Concurrent operations on one `GroupLog`.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use seawall::Options;
use seawall::groups::{EntryKind, Error, Field, GroupLog, GroupOptions, Position};
use seawall::io::sim::SimDisk;
use seawall_test_support::search::sized;

fn log(options: Options) -> GroupLog {
    GroupOptions::new().wal(options).open_on(Arc::new(SimDisk::new())).unwrap()
}

/// Replaces the entries from `from` on with `count` entries of `payload`.
fn replace(log: &GroupLog, from: u64, count: u64, payload: &[u8]) {
    let mut batch = log.batch();
    let mut appender = batch.append(1, from).unwrap();
    for _ in 0..count {
        appender.push(0, EntryKind::ZERO, &[payload]).unwrap();
    }
    log.commit(batch).unwrap();
}

#[test]
fn range_reads_are_atomic() {
    let log = log(Options::new());
    let group = log.create_group(1, None).unwrap();
    replace(&log, 0, 2000, &[0]);
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            (0..sized(80, 400)).for_each(|n| replace(&log, 100, 1900, &[n as u8]));
            is_over.store(true, Ordering::Relaxed);
        });
        while !is_over.load(Ordering::Relaxed) {
            let entries = group.entries(0..2000, u64::MAX).unwrap();
            let (_, replaced) = entries.split_at(100);
            assert!(
                replaced.iter().all(|e| e.payload == replaced[0].payload),
                "the read mixed entries from two overwrites"
            );
        }
    });
}

#[test]
fn append_conflicts_with_concurrent_purge() {
    let log = log(Options::new().threads(false));
    let group = log.create_group(1, None).unwrap();
    replace(&log, 0, 10, b"old");
    let mut late = log.batch();
    late.append(1, 5).unwrap().push(0, EntryKind::ZERO, &[b"new"]).unwrap();
    let mut fits = log.batch();
    fits.append(1, 8).unwrap().push(0, EntryKind::ZERO, &[b"new"]).unwrap();
    let mut purge = log.batch();
    purge.purge(1, Position { index: 7, term: 0 }).unwrap();
    log.commit(purge).unwrap();
    assert_matches!(log.commit(late), Err(Error::BatchConflict { group: 1 }));
    log.commit(fits).unwrap();
    assert_eq!(group.indexes().unwrap(), 8..9);
}

/// An idle group has one large entry, and the other group writes little between purges.
#[test]
fn entry_above_relocation_limit_is_relocated() {
    let options = Options::new().threads(false).segment_size(256 << 10);
    let log = GroupOptions::new().wal(options).max_relocated_size(16 << 10);
    let log = log.open_on(Arc::new(SimDisk::new())).unwrap();
    let idle = log.create_group(1, None).unwrap();
    idle.append(&[vec![1; 100_000]]).unwrap().1.wait().unwrap();
    let busy = log.create_group(2, None).unwrap();
    let first = log.wal().first_lsn();
    for n in 0..600 {
        busy.append(&[[2; 4000]]).unwrap().1.wait().unwrap();
        let mut batch = log.batch();
        batch.purge(2, Position { index: n, term: 0 }).unwrap();
        log.commit(batch).unwrap();
        log.purge().unwrap();
    }
    assert!(log.wal().first_lsn() > first);
    assert!(log.wal().segments().len() < 6, "{} segments", log.wal().segments().len());
    assert_eq!(idle.entries(0..1, u64::MAX).unwrap()[0].payload.len(), 100_000);
}

/// Each field fits the record size limit, but the relocation record with all fields does not.
#[test]
fn state_above_record_limit_is_relocated() {
    let log = log(Options::new().threads(false).segment_size(64 << 10).max_record_size(4096));
    let group = log.create_group(1, None).unwrap();
    for field in &Field::ALL[..5] {
        let mut batch = log.batch();
        batch.set(1, *field, Position::default(), &[1; 1000]).unwrap();
        log.commit(batch).unwrap();
    }
    let other = log.create_group(2, None).unwrap();
    for _ in 0..100 {
        other.append(&[[2; 4000]]).unwrap().1.wait().unwrap();
    }
    let mut batch = log.batch();
    batch.purge(2, Position { index: 99, term: 0 }).unwrap();
    log.commit(batch).unwrap();
    let first = log.wal().first_lsn();
    log.purge().unwrap();
    assert!(log.wal().first_lsn() > first);
    assert!(Field::ALL[..5].iter().all(|field| group.state().unwrap().get(*field).is_some()));
}
