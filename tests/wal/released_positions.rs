//! No reader skips silently: each one fails at a position that was released, purged or trimmed.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use seawall::io::sim::SimDisk;
use seawall::streams::{self, Keep};
use seawall::{Error, LogView, Lsn, Record, Result, Wal, groups};
use seawall_test_support::common::options;

use crate::streams_support::{Env, HOUR, START, at, for_an_hour};

fn open(disk: &SimDisk) -> Wal {
    options().segment_size(64 << 10).open_on(Arc::new(disk.clone())).unwrap()
}

/// Appends enough for several segments.
fn fill(wal: &Wal) -> Vec<Lsn> {
    (0..40).map(|_| wal.append([7; 9000]).unwrap()).collect()
}

fn readers(wal: &Wal, from: Lsn) -> [Box<dyn Iterator<Item = Result<Record>>>; 2] {
    [Box::new(wal.iter_from(from)), Box::new(wal.follow(from))]
}

#[track_caller]
fn assert_released(wal: &Wal, mut reader: impl Iterator<Item = Result<Record>>) {
    let item = reader.next().map(|item| item.map(|record| record.lsn()));
    assert_matches!(item, Some(Err(Error::Released { first, .. })) if first == wal.first_lsn());
    assert!(reader.next().is_none());
}

#[test]
fn iterators_fail_at_every_released_record() {
    let disk = SimDisk::new();
    let wal = open(&disk);
    let lsns = fill(&wal);
    wal.release(lsns[30]).unwrap();
    let check = |wal: &Wal| {
        for &lsn in [Lsn::ZERO].iter().chain(&lsns) {
            for mut reader in readers(wal, lsn) {
                if lsn < wal.first_lsn() {
                    assert_released(wal, reader);
                } else {
                    assert_eq!(reader.next().unwrap().unwrap().lsn(), lsn);
                }
            }
        }
        assert_matches!(wal.read(lsns[0]), Err(Error::Released { .. }));
        assert_matches!(wal.reader().read(lsns[0]), Err(Error::Released { .. }));
        assert_matches!(wal.time_of(lsns[0]), Err(Error::Released { .. }));
    };
    check(&wal);
    wal.close().unwrap();
    check(&open(&disk));
}

#[test]
fn iterators_fail_when_a_release_overtakes_them() {
    let wal = open(&SimDisk::new());
    let lsns = fill(&wal);
    let unused = readers(&wal, lsns[0]);
    let mut started = readers(&wal, lsns[0]);
    let mut oldest = wal.iter();
    for reader in &mut started {
        reader.next().unwrap().unwrap();
    }
    oldest.next().unwrap().unwrap();
    wal.release(lsns[30]).unwrap();
    for reader in unused.into_iter().chain(started) {
        assert_released(&wal, reader);
    }
    assert_released(&wal, oldest);
}

#[test]
fn iter_begins_with_the_oldest_record_even_after_a_concurrent_release() {
    let wal = open(&SimDisk::new());
    let lsns = fill(&wal);
    let records = wal.iter();
    wal.release(lsns[30]).unwrap();
    let retained = lsns.into_iter().filter(|lsn| *lsn >= wal.first_lsn());
    assert!(records.map(|record| record.unwrap().lsn()).eq(retained));
}

/// The next segment begins after some unused LSNs, so `first_lsn` passes such a reader's position.
#[test]
fn a_reader_at_the_end_of_a_released_segment_has_missed_nothing() {
    let disk = SimDisk::new();
    let wal = open(&disk);
    let lsns = fill(&wal);
    let end = wal.segments()[0].end_lsn;
    let (before, after) = lsns.split_at(lsns.partition_point(|lsn| *lsn < end));
    let mut follower = wal.follow(Lsn::ZERO);
    assert_eq!(follower.by_ref().take(before.len()).count(), before.len());
    wal.release(end).unwrap();
    assert!(end < wal.first_lsn());
    assert_eq!(follower.next().unwrap().unwrap().lsn(), after[0]);
    wal.close().unwrap();

    let wal = open(&disk);
    for mut reader in readers(&wal, end) {
        assert_eq!(reader.next().unwrap().unwrap().lsn(), after[0]);
    }
    assert_released(&wal, wal.iter_from(Lsn::new(end.get() - 1)));
}

#[test]
fn a_view_fails_when_its_files_are_recycled() {
    let dir = tempfile::tempdir().unwrap();
    let wal = options().segment_size(64 << 10).spare_segments(32).threads(false).open(dir.path()).unwrap();
    let lsns = fill(&wal);
    let view = LogView::open(dir.path()).unwrap();
    wal.release(lsns[39]).unwrap();
    fill(&wal);
    let mut failures = 0;
    for segment in view.segments() {
        let expected = lsns.iter().filter(|lsn| (segment.first_lsn()..segment.end_lsn()).contains(lsn));
        match segment.heads().map(|head| Ok(segment.read(head?.lsn)?.lsn())).collect::<Result<Vec<_>>>() {
            Ok(read) => assert!(read.iter().eq(expected)),
            Err(_) => {
                assert!(view.has_released(segment.id()).unwrap());
                failures += 1;
            }
        }
    }
    assert!(failures > 0);
}

#[test]
fn a_stream_and_its_group_fail_at_a_trimmed_position() {
    let env = Env::new();
    let streams = env.open();
    let stream = streams.stream("orders").unwrap();
    stream.write("old", 10).unwrap().1.wait().unwrap();
    env.set_clock(START + 2 * HOUR);
    stream.write("new", 10).unwrap().1.wait().unwrap();
    streams.trim(|_| for_an_hour()).unwrap();

    for offset in [0, 9] {
        assert!(stream.wait_for(offset).unwrap());
        let read = stream.read(offset, u64::MAX);
        assert_matches!(read, Err(streams::Error::Trimmed { first: 10, .. }));
        assert_eq!(stream.record_at(offset).unwrap(), None);
    }
    assert_eq!(stream.read(15, 1).unwrap()[0].offsets, 10..20);
    assert_eq!(stream.find_time(at(START)).unwrap(), Some(10));
    let group = stream.group();
    let indexes = group.indexes().unwrap();
    assert!(group.wait_for(indexes.start - 1).unwrap());
    let read = group.entries(indexes.start - 1..indexes.end, u64::MAX);
    assert_matches!(read, Err(groups::Error::BelowFirst { .. }));

    // A stream without any record must not look like one that the consumer has caught up with.
    env.set_clock(START + 4 * HOUR);
    streams.trim(|_| for_an_hour()).unwrap();
    assert_matches!(stream.read(19, 1), Err(streams::Error::Trimmed { offset: 19, first: 20 }));
    assert!(stream.read(20, 1).unwrap().is_empty());
}

#[test]
fn readers_that_race_with_trims_get_their_position_or_an_error() {
    let streams = Env::new().open();
    let stream = streams.stream("orders").unwrap();
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                let start = stream.offsets().unwrap().start;
                match stream.read(start, u64::MAX) {
                    Ok(read) => assert!((start..).zip(read).all(|(at, message)| message.offsets.start == at)),
                    Err(streams::Error::Trimmed { offset, first }) => {
                        assert!(offset == start && first > start)
                    }
                    Err(e) => panic!("{e}"),
                }
                let indexes = stream.group().indexes().unwrap();
                match stream.group().entries(indexes.clone(), u64::MAX) {
                    Ok(read) => assert!(read.iter().map(|entry| entry.index).eq(indexes)),
                    Err(e) => assert_matches!(e, groups::Error::BelowFirst { .. }),
                }
            }
        });
        for _ in 0..30 {
            for _ in 0..300 {
                drop(stream.write([7; 300], 1).unwrap());
            }
            stream.append([7; 300]).unwrap();
            streams.trim(|_| Keep::all().about(50_000)).unwrap();
        }
        is_done.store(true, Ordering::Relaxed);
    });
}
