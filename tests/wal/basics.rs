//! The basic operations: append, read, iterate, follow, release and reopen.

use std::assert_matches;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use seawall::format::segment;
use seawall::io::{Access, Disk as _, RealDisk, read_exact_at, write_all_at};
use seawall::{Batch, Error, Label, LogView, Lsn, Options};

fn small() -> Options {
    Options::new().segment_size(32 << 10).idle_marker(Duration::from_millis(1))
}

#[test]
fn append_read_reopen() {
    let dir = tempfile::tempdir().unwrap();
    let mut written = BTreeMap::new();
    for run in 0..4u32 {
        let wal = small().open(dir.path()).unwrap();
        assert_eq!(wal.recovery().records, written.len() as u64);
        for n in 0..50u32 {
            let payload = vec![u8::try_from(n % 251).unwrap(); (n as usize * 37) % 3000];
            let lsn = wal.append(&payload).unwrap();
            assert!(lsn >= written.keys().last().copied().unwrap_or_default(), "run {run}");
            written.insert(lsn, payload);
        }
        let mut reader = wal.reader();
        for (lsn, payload) in &written {
            assert_eq!(wal.read(*lsn).unwrap().payload(), &payload[..], "{lsn}");
            assert_eq!(reader.read(*lsn).unwrap().payload(), &payload[..], "{lsn}");
        }
        let all: BTreeMap<Lsn, Vec<u8>> =
            wal.iter().map(|r| r.unwrap()).map(|r| (r.lsn(), r.payload().to_vec())).collect();
        assert_eq!(all, written);
        if run % 2 == 0 {
            wal.close().unwrap();
        }
    }
    let wal = small().open(dir.path()).unwrap();
    assert!(wal.segments().len() > 4);
    let middle = *written.keys().nth(100).unwrap();
    let from: Vec<Lsn> = wal.iter_from(middle).map(|r| r.unwrap().lsn()).collect();
    assert_eq!(from, written.range(middle..).map(|(l, _)| *l).collect::<Vec<_>>());
    assert_eq!(wal.iter_from(middle.plus(1)).next().unwrap().unwrap().lsn(), from[1]);
}

#[test]
fn open_log_is_not_marked_closed() {
    let dir = tempfile::tempdir().unwrap();
    small().open(dir.path()).unwrap().append(b"record").unwrap();
    let was_closed = || LogView::open(dir.path()).unwrap().was_closed();
    assert!(was_closed());
    let wal = small().open(dir.path()).unwrap();
    let begun = Instant::now();
    while was_closed() {
        assert!(begun.elapsed() < Duration::from_secs(30), "an open log looks closed");
        std::thread::sleep(Duration::from_millis(1));
    }
    wal.close().unwrap();
    assert!(was_closed());
}

#[test]
fn batches_keep_labels_and_offsets() {
    let dir = tempfile::tempdir().unwrap();
    let wal = small().open(dir.path()).unwrap();
    let label = Label { kind: 2, stream: 7, sequence: 8, extra: 9 };
    let mut batch = Batch::new();
    let a = batch.push(b"plain");
    let b = batch.push_labelled(label, &[b"la", b"belled"]);
    let ticket = wal.submit(&batch).unwrap();
    let a = ticket.lsn_of(a);
    let b = ticket.lsn_of(b);
    // Readable once submitted, durable or not.
    assert_eq!(wal.read(a).unwrap().payload(), b"plain");
    assert_eq!(wal.read(b).unwrap().label(), Some(label));
    assert_eq!(ticket.wait().unwrap().first, a);
    assert_eq!(wal.read(b).unwrap().payload(), b"labelled");
    assert_eq!(wal.read(b).unwrap().label(), Some(label));
    assert_matches!(wal.read(a.plus(8)), Err(Error::NotFound { .. }));
    assert_matches!(wal.read(wal.next_lsn()), Err(Error::NotFound { .. }));
}

#[test]
fn concurrent_writers_and_follower() {
    let dir = tempfile::tempdir().unwrap();
    let wal = Options::new().segment_size(256 << 10).open(dir.path()).unwrap();
    let threads = 8u32;
    let each = 200u32;
    let followed = {
        let wal = wal.clone();
        std::thread::spawn(move || {
            wal.follow(Lsn::ZERO)
                .map(|r| r.unwrap())
                .take((threads * each) as usize)
                .map(|r| (r.lsn(), r.payload().to_vec()))
                .collect::<BTreeMap<_, _>>()
        })
    };
    let mut acknowledged = BTreeMap::new();
    std::thread::scope(|scope| {
        let handles: Vec<_> = (0..threads)
            .map(|t| {
                let wal = &wal;
                scope.spawn(move || {
                    (0..each)
                        .map(|n| {
                            let payload = format!("{t}/{n}").repeat(20).into_bytes();
                            if n % 3 == 0 {
                                let mut b = Batch::new();
                                b.push(&payload);
                                (wal.submit(b).unwrap().wait().unwrap().first, payload)
                            } else {
                                (wal.append(&payload).unwrap(), payload)
                            }
                        })
                        .collect::<Vec<_>>()
                })
            })
            .collect();
        for h in handles {
            acknowledged.extend(h.join().unwrap());
        }
    });
    assert_eq!(acknowledged.len(), (threads * each) as usize);
    assert_eq!(followed.join().unwrap(), acknowledged);
    let stats = wal.stats();
    assert_eq!(stats.records, u64::from(threads * each));
    assert!(stats.rotations > 0, "{stats:?}");
    assert!(stats.blocks <= stats.batches);
    wal.close().unwrap();
    assert_matches!(wal.append(b"late"), Err(Error::Closed));
}

#[test]
fn follower_ends_on_close() {
    let dir = tempfile::tempdir().unwrap();
    let wal = small().open(dir.path()).unwrap();
    let mut follow = wal.follow(Lsn::ZERO);
    let waiting = std::thread::spawn(move || (follow.next().map(|r| r.unwrap()), follow.next().is_none()));
    std::thread::sleep(Duration::from_millis(20));
    wal.append(b"one").unwrap();
    std::thread::sleep(Duration::from_millis(20));
    wal.close().unwrap();
    let (one, ended) = waiting.join().unwrap();
    assert_eq!(one.unwrap().payload(), b"one");
    assert!(ended);
}

#[test]
fn release_recycles_segments() {
    let dir = tempfile::tempdir().unwrap();
    let wal = small().open(dir.path()).unwrap();
    let mut lsns = Vec::new();
    for _ in 0..10 {
        for _ in 0..20 {
            lsns.push(wal.append(vec![1; 1000]).unwrap());
        }
        wal.release(lsns[lsns.len() - 5]).unwrap();
    }
    assert!(wal.first_lsn() <= lsns[lsns.len() - 5]);
    assert!(wal.first_lsn() > lsns[20]);
    assert_matches!(wal.read(lsns[0]), Err(Error::Released { .. }));
    assert_eq!(wal.read(*lsns.last().unwrap()).unwrap().payload(), &[1; 1000]);
    let stats = wal.stats();
    assert!(stats.segments_recycled > 0, "{stats:?}");
    assert!(stats.segments < 8, "{stats:?}");
    let first = wal.first_lsn();
    drop(wal);
    let wal = small().open(dir.path()).unwrap();
    assert_eq!(wal.first_lsn(), first);
    let kept: Vec<Lsn> = wal.iter().map(|r| r.unwrap().lsn()).collect();
    assert_eq!(kept, lsns.iter().copied().filter(|l| *l >= first).collect::<Vec<_>>());
}

/// In a recycled file, only the salt distinguishes a stale block from a new one of the same address
/// and size.
#[test]
fn each_generation_has_its_own_salt() {
    let dir = tempfile::tempdir().unwrap();
    let mut salts = BTreeMap::new();
    for _ in 0..3 {
        let wal = small().open(dir.path()).unwrap();
        for n in 0..40 {
            let lsn = wal.append([7; 3000]).unwrap();
            if n % 5 == 0 {
                wal.release(lsn).unwrap();
            }
            for segment in wal.segments() {
                let name = segment::file_name(segment.id, segment.first_lsn);
                let bytes = std::fs::read(dir.path().join(name)).unwrap();
                let generation = segment::Generation::decode(bytes.first_chunk().unwrap()).unwrap();
                salts.insert(segment.id, generation.salt);
            }
        }
        assert!(wal.stats().segments_recycled > 0);
    }
    let distinct: std::collections::BTreeSet<u64> = salts.values().copied().collect();
    assert!(salts.len() > 10 && distinct.len() == salts.len(), "{salts:?}");
}

#[test]
fn bytes_outlive_release_and_close() {
    let dir = tempfile::tempdir().unwrap();
    let wal = small().spare_segments(0).open(dir.path()).unwrap();
    let lsn = wal.append(b"kept by its reader").unwrap();
    let bytes = wal.read(lsn).unwrap().into_bytes();
    let mut last = lsn;
    for _ in 0..100 {
        last = wal.append(vec![3; 2000]).unwrap();
    }
    wal.release(last).unwrap();
    assert_matches!(wal.read(lsn), Err(Error::Released { .. }));
    wal.close().unwrap();
    drop(wal);
    assert_eq!(&bytes[..], b"kept by its reader");
}

#[test]
fn reads_without_mmap() {
    let dir = tempfile::tempdir().unwrap();
    let options = small().mmap(false);
    let wal = options.open(dir.path()).unwrap();
    let lsns: Vec<Lsn> = (0..100u8).map(|n| wal.append(vec![n; 700]).unwrap()).collect();
    for (n, lsn) in lsns.iter().enumerate() {
        assert_eq!(wal.read(*lsn).unwrap().payload(), &vec![u8::try_from(n).unwrap(); 700][..]);
    }
    assert_eq!(wal.iter().count(), 100);
    drop(wal);
    assert_eq!(options.open(dir.path()).unwrap().iter().count(), 100);
}

#[test]
fn limits_are_checked_before_writing() {
    let dir = tempfile::tempdir().unwrap();
    let wal = small().max_record_size(5000).open(dir.path()).unwrap();
    assert_matches!(wal.append(vec![0; 5001]), Err(Error::RecordTooLarge { size: 5001, max: 5000 }));
    assert_eq!(wal.iter().count(), 0);
    let lsn = wal.append(vec![0; 5000]).unwrap();
    assert_eq!(wal.read(lsn).unwrap().payload().len(), 5000);
    assert_matches!(Options::new().segment_size(1000).open(dir.path()), Err(Error::InvalidOptions { .. }));
    assert_matches!(Options::new().block_align(24).open(dir.path()), Err(Error::InvalidOptions { .. }));
}

#[test]
fn every_block_align_works() {
    for align in [8, 64, 512, 4096] {
        let dir = tempfile::tempdir().unwrap();
        for run in 1..=3u8 {
            // A log written with one alignment continues with another.
            let align = if run == 3 { 4096 } else { align };
            let wal = small().block_align(align).open(dir.path()).unwrap();
            for n in 0..40u8 {
                wal.append(vec![n; 100]).unwrap();
            }
            assert_eq!(wal.iter().filter(|r| r.is_ok()).count(), usize::from(run) * 40, "align {align}");
        }
    }
}

#[test]
fn empty_batch_waits_for_earlier_batches() {
    let dir = tempfile::tempdir().unwrap();
    let wal = small().open(dir.path()).unwrap();
    assert!(wal.submit(Batch::new()).unwrap().is_durable());
    let mut batch = Batch::new();
    batch.push(b"x");
    let first = wal.submit(batch).unwrap();
    let empty = wal.submit(Batch::new()).unwrap();
    empty.wait().unwrap();
    assert!(first.is_durable());
}

/// W9: every read path detects bytes that changed under an open log, on every read.
#[test]
fn w9_every_read_is_verified() {
    for mmap in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let wal = small().mmap(mmap).open(dir.path()).unwrap();
        let lsns: Vec<Lsn> = (0..5u8).map(|n| wal.append(vec![n; 300]).unwrap()).collect();
        let segment = wal.segments()[0];
        let name = format!("{:020}-{:016x}.seg", segment.id.get(), segment.first_lsn.get());
        let file = RealDisk::open(dir.path()).unwrap().open(&name, Access::ReadWrite).unwrap();
        for (what, at) in [("header", 5), ("payload", 16 + 100)] {
            let offset = 8192 + (lsns[2].get() - segment.first_lsn.get()) + at;
            let mut byte = [0];
            read_exact_at(&*file, &mut byte, offset).unwrap();
            write_all_at(&*file, &[byte[0] ^ 1], offset).unwrap();
            for _ in 0..2 {
                let e = wal.read(lsns[2]).unwrap_err();
                assert!(matches!(e, Error::Corruption(_)), "{what}, mmap {mmap}: {e}");
            }
            assert!(wal.iter().any(|r| matches!(r, Err(Error::Corruption(_)))), "{what}, mmap {mmap}");
            for other in [0, 1, 3, 4] {
                wal.read(lsns[other]).unwrap();
            }
            write_all_at(&*file, &byte, offset).unwrap();
            wal.read(lsns[2]).unwrap();
        }
    }
}

/// An idle log writes a marker block, so that corruption of its last commit is not mistaken for a
/// torn write.
#[test]
fn idle_marker_confirms_last_commit() {
    let dir = tempfile::tempdir().unwrap();
    let wal = small().open(dir.path()).unwrap();
    wal.append(b"first").unwrap();
    let start = std::time::Instant::now();
    while wal.stats().markers == 0 {
        assert!(start.elapsed() < Duration::from_secs(10), "no marker block");
        std::thread::sleep(Duration::from_millis(1));
    }
    let segment = wal.segments()[0];
    // Copying the open directory simulates a kill: the copy lacks the clean shutdown.
    let copy = tempfile::tempdir().unwrap();
    seawall_test_support::copy::copy_log(dir.path(), copy.path());
    let name = format!("{:020}-{:016x}.seg", segment.id.get(), segment.first_lsn.get());
    let path = copy.path().join(name);
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[8192 + 40 + 16] ^= 1; // the payload of "first"
    std::fs::write(&path, bytes).unwrap();
    let e = small().open(copy.path()).unwrap_err();
    assert_matches!(e, Error::Corruption(_));
}
