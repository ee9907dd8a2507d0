//! W6: after a failed write or sync, nothing more is acknowledged, and every waiter gets the error.
//! An operation that fails before it starts, because no segment can be preallocated, leaves the log
//! usable.

use std::assert_matches;
use std::io::ErrorKind;
use std::sync::Arc;
use std::task::{Context, Wake};
use std::time::{Duration, Instant};

use seawall::io::sim::{Call, CrashStyle, Fault, FaultPlan, Rng, SimDisk, SyncFailure, Trigger};
use seawall::{Batch, Error, Options, Wal};
use seawall_test_support::common::idle::wait_until_idle;
use seawall_test_support::common::skip_sync::{SkipSyncDisk, SkippedSync};
use seawall_test_support::common::{Oracle, open, options};

/// Options with the log's background threads enabled.
fn threaded() -> Options {
    Options::new().segment_size(64 << 10).idle_marker(Duration::from_millis(1))
}

fn open_threaded(disk: &SimDisk) -> Wal {
    threaded().open_on(Arc::new(disk.clone())).unwrap()
}

fn one(payload: &[u8]) -> Batch {
    let mut batch = Batch::new();
    batch.push(payload);
    batch
}

#[test]
fn w6_failed_sync_fails_all_waiters() {
    for failure in [SyncFailure::DropsPages, SyncFailure::KeepsDirty] {
        let disk = SimDisk::new();
        let wal = open_threaded(&disk);
        // Rotate first, so that the rest fits in one segment and the segment manager does not hit
        // the failing sync.
        for len in [40_000, 20_000] {
            wal.append(vec![0; len]).unwrap();
        }
        wait_until_idle(&wal);
        disk.plan(FaultPlan::none().with(Trigger::Nth(Call::Sync, 3), Fault::Sync(failure)));
        let start = Instant::now();
        let mut failed = 0;
        let mut succeeded = Vec::new();
        std::thread::scope(|scope| {
            let handles: Vec<_> = (0..8u8)
                .map(|n| {
                    let wal = &wal;
                    scope.spawn(move || {
                        let mut results = Vec::new();
                        for m in 0..20u8 {
                            let payload = [n, m];
                            results.push(if m % 2 == 0 {
                                wal.append(payload)
                            } else {
                                wal.submit(one(&payload)).and_then(|ticket| Ok(ticket.wait()?.first))
                            });
                        }
                        results
                    })
                })
                .collect();
            for handle in handles {
                for result in handle.join().unwrap() {
                    match result {
                        Ok(lsn) => succeeded.push(lsn),
                        Err(Error::Poisoned { op, .. }) => {
                            assert_eq!(op, "fdatasync");
                            failed += 1;
                        }
                        Err(e) => panic!("{e}"),
                    }
                }
            }
        });
        assert!(start.elapsed() < Duration::from_secs(20), "a waiter hung");
        assert!(failed >= 8, "every thread must see the failure: {failed}");
        assert_matches!(wal.append(b"x"), Err(Error::Poisoned { .. }));
        assert_matches!(wal.submit(one(b"x")), Err(Error::Poisoned { .. }));
        assert_matches!(wal.close(), Err(Error::Poisoned { .. }));
        drop(wal);
        // Acknowledged records survive a power failure, and the reopened log accepts appends.
        let wal = open_threaded(&disk.crash(CrashStyle::LoseAll));
        for lsn in succeeded {
            wal.read(lsn).unwrap();
        }
        wal.append(b"after").unwrap();
    }
}

#[test]
fn w6_failed_sync_fails_futures() {
    let disk = SimDisk::new();
    // Keep a marker block from hitting the failing sync first.
    let wal = threaded().idle_marker(Duration::from_hours(1)).open_on(Arc::new(disk.clone())).unwrap();
    wal.append(b"before").unwrap();
    disk.plan(FaultPlan::none().with(Trigger::From(Call::Sync, 0), Fault::Sync(SyncFailure::DropsPages)));
    let ticket = wal.submit(one(b"x")).unwrap();
    let result = block_on(ticket);
    assert_matches!(result, Err(Error::Poisoned { .. }));
}

/// A minimal executor that parks the thread.
fn block_on<F: Future + Unpin>(mut future: F) -> F::Output {
    struct Unpark(std::thread::Thread);
    impl std::task::Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let waker = Arc::new(Unpark(std::thread::current())).into();
    let mut cx = std::task::Context::from_waker(&waker);
    let start = Instant::now();
    loop {
        match std::pin::Pin::new(&mut future).poll(&mut cx) {
            std::task::Poll::Ready(output) => return output,
            std::task::Poll::Pending => std::thread::park_timeout(Duration::from_secs(10)),
        }
        assert!(start.elapsed() < Duration::from_secs(10), "the future was not woken");
    }
}

#[test]
fn futures_resolve() {
    let disk = SimDisk::new();
    let wal = open_threaded(&disk);
    let tickets: Vec<_> = (0..100u8).map(|n| wal.submit(one(&[n])).unwrap()).collect();
    for (n, ticket) in tickets.into_iter().enumerate() {
        let lsn = block_on(ticket).unwrap().first;
        assert_eq!(wal.read(lsn).unwrap().payload(), &[u8::try_from(n).unwrap()]);
    }
}

#[test]
fn w6_enospc_on_write_loses_nothing() {
    for kind in [ErrorKind::StorageFull, ErrorKind::QuotaExceeded] {
        let mut rng = Rng::new(7);
        let disk = SimDisk::new();
        let mut oracle = Oracle::default();
        let wal = open(&options(), &disk).unwrap();
        oracle.append(&wal, &mut rng).unwrap();
        // After a single failure the log frees space and rewrites the block.
        disk.plan(FaultPlan::none().with(Trigger::Nth(Call::Write, 0), Fault::Error(kind)));
        oracle.append(&wal, &mut rng).unwrap();
        disk.plan(FaultPlan::none().with(Trigger::From(Call::Write, 0), Fault::Error(kind)));
        let e = oracle.append(&wal, &mut rng).unwrap_err();
        assert_eq!(e.io_kind(), Some(kind), "{e}");
        assert!(oracle.append(&wal, &mut rng).is_err());
        drop(wal);
        let wal = open(&options(), &disk.kill()).unwrap();
        oracle.check(&wal).unwrap();
        oracle.append(&wal, &mut rng).unwrap();
    }
}

#[test]
fn failed_preallocation_does_not_poison() {
    for call in [Call::Create, Call::Resize, Call::SyncDir] {
        let mut rng = Rng::new(3);
        let disk = SimDisk::new();
        let mut oracle = Oracle::default();
        let wal = open(&options(), &disk).unwrap();
        // No segment is there yet: the first append needs one.
        disk.plan(FaultPlan::none().with(Trigger::From(call, 0), Fault::Error(ErrorKind::StorageFull)));
        let e = oracle.append(&wal, &mut rng).unwrap_err();
        assert_eq!(e.io_kind(), Some(ErrorKind::StorageFull), "{call:?}: {e}");
        assert!(!matches!(e, Error::Poisoned { .. }), "{call:?}");
        oracle.batches.clear();
        oracle.lsns.clear();
        disk.plan(FaultPlan::none());
        // There is space again: the same handle continues.
        for _ in 0..20 {
            oracle.append(&wal, &mut rng).unwrap();
        }
        drop(wal);
        let wal = open(&options(), &disk.crash(CrashStyle::LoseAll)).unwrap();
        oracle.check(&wal).unwrap();
    }
}

#[test]
fn full_disk_allows_open_read_and_release() {
    let mut rng = Rng::new(11);
    let disk = SimDisk::new();
    let mut oracle = Oracle::default();
    let wal = open(&options(), &disk).unwrap();
    disk.set_space(Some(100 << 10));
    let e = loop {
        if let Err(e) = oracle.append(&wal, &mut rng) {
            break e;
        }
    };
    assert_eq!(e.io_kind(), Some(ErrorKind::StorageFull), "{e}");
    oracle.batches.pop();
    oracle.lsns.pop();
    wal.close().unwrap();
    drop(wal);
    let disk = disk.kill();
    let wal = open(&options(), &disk).unwrap();
    oracle.check(&wal).unwrap();
    let newest = oracle.batches.len() - 1;
    oracle.release(&wal, newest).unwrap();
    for _ in 0..10 {
        oracle.append(&wal, &mut rng).unwrap();
        let newest = oracle.batches.len() - 1;
        oracle.release(&wal, newest).unwrap();
    }
    oracle.check(&wal).unwrap();
}

#[test]
fn short_and_interrupted_calls_are_retried() {
    let mut rng = Rng::new(5);
    let disk = SimDisk::new();
    let mut oracle = Oracle::default();
    disk.plan(FaultPlan::none().with(Trigger::From(Call::Write, 0), Fault::Short));
    let wal = open(&options(), &disk).unwrap();
    for _ in 0..10 {
        oracle.append(&wal, &mut rng).unwrap();
    }
    let mut plan = FaultPlan::none();
    for n in 0..20 {
        plan = plan.with(Trigger::Nth(Call::Write, n * 2), Fault::Error(ErrorKind::Interrupted));
        plan = plan.with(Trigger::Nth(Call::Read, n * 2), Fault::Error(ErrorKind::Interrupted));
    }
    disk.plan(plan);
    for _ in 0..10 {
        oracle.append(&wal, &mut rng).unwrap();
    }
    drop(wal);
    let wal = open(&options(), &disk.crash(CrashStyle::LoseAll)).unwrap();
    oracle.check(&wal).unwrap();
}

#[test]
fn zero_length_write_is_an_error() {
    let mut rng = Rng::new(5);
    let disk = SimDisk::new();
    let mut oracle = Oracle::default();
    let wal = open(&options(), &disk).unwrap();
    oracle.append(&wal, &mut rng).unwrap();
    disk.plan(FaultPlan::none().with(Trigger::From(Call::Write, 0), Fault::Nothing));
    assert_eq!(oracle.append(&wal, &mut rng).unwrap_err().io_kind(), Some(ErrorKind::WriteZero));
}

#[test]
fn failed_directory_sync_is_not_trusted() {
    let mut rng = Rng::new(9);
    for nth in 0..6 {
        let disk = SimDisk::new();
        let mut oracle = Oracle::default();
        disk.plan(
            FaultPlan::none().with(Trigger::Nth(Call::SyncDir, nth), Fault::Sync(SyncFailure::KeepsDirty)),
        );
        let wal = match open(&options(), &disk) {
            Ok(wal) => wal,
            // The first directory sync is the superblock's, so its failure fails the open.
            Err(_) => open(&options(), &disk).unwrap(),
        };
        for _ in 0..30 {
            if oracle.append(&wal, &mut rng).is_err() {
                oracle.batches.pop();
                oracle.lsns.pop();
            }
        }
        assert!(oracle.batches.len() >= 29);
        drop(wal);
        let wal = open(&options(), &disk.crash(CrashStyle::LoseAll)).unwrap();
        oracle.check(&wal).unwrap();
    }
}

#[test]
fn read_error_is_not_end_of_log() {
    let mut rng = Rng::new(13);
    let disk = SimDisk::new();
    let mut oracle = Oracle::default();
    let wal = open(&options(), &disk).unwrap();
    for _ in 0..8 {
        oracle.append(&wal, &mut rng).unwrap();
    }
    drop(wal);
    let newest = disk.files().into_iter().filter(|f| f.ends_with(".seg")).nth_back(1).unwrap();
    for sector in 0..4 {
        let disk = disk.kill();
        disk.break_sector(&newest, sector);
        let e = open(&options(), &disk).unwrap_err();
        assert!(matches!(e, Error::Io { .. }), "sector {sector}: {e}");
        // The negative control.
        let shortened = SkipSyncDisk::on(Arc::new(disk.kill()), SkippedSync::ReadError);
        let e = options().open_on(shortened).err();
        assert!(!matches!(e, Some(Error::Io { .. })), "sector {sector}: {e:?}");
    }
}

#[test]
fn w12_visible_is_not_durable() {
    let disk = SimDisk::new();
    let wal = open(&options(), &disk).unwrap();
    wal.append(b"first").unwrap();
    let ticket = wal.submit(one(b"second")).unwrap();
    let lsn = ticket.lsns().first;
    // Readable at once; not durable, not iterated, not acknowledged until its ticket says so.
    assert_eq!(wal.read(lsn).unwrap().payload(), b"second");
    assert!(!ticket.is_durable());
    assert!(wal.durable_lsn() <= lsn);
    assert_eq!(wal.iter().count(), 1);
    let lost = open(&options(), &disk.crash(CrashStyle::LoseAll)).unwrap();
    assert_eq!(lost.iter().count(), 1);
    ticket.wait().unwrap();
    assert_eq!(wal.iter().count(), 2);
    let kept = open(&options(), &disk.crash(CrashStyle::LoseAll)).unwrap();
    assert_eq!(kept.read(lsn).unwrap().payload(), b"second");
}

#[test]
fn dropped_ticket_still_commits() {
    let disk = SimDisk::new();
    let wal = open_threaded(&disk);
    for n in 0..50u8 {
        drop(wal.submit(one(&[n])).unwrap());
    }
    let start = Instant::now();
    while wal.iter().count() < 50 {
        assert!(start.elapsed() < Duration::from_secs(10), "the batches were never flushed");
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn w11_staged_bytes_are_bounded() {
    let disk = SimDisk::new();
    let wal =
        Options::new().segment_size(1 << 20).max_staged_size(10_000).open_on(Arc::new(disk.clone())).unwrap();
    for _ in 0..200 {
        drop(wal.submit(one(&[7; 1000])).unwrap());
        assert!(wal.stats().staged_bytes <= 10_000);
    }
    wal.submit(Batch::new()).unwrap().wait().unwrap();
    assert_eq!(wal.iter().count(), 200);
}

/// A waker is user code. If it panics on the flush leader's thread while another block is pending,
/// the other writers must not wait forever for a new leader.
#[test]
fn w6_flush_leader_panic_poisons_log() {
    struct Panics;
    impl Wake for Panics {
        fn wake(self: Arc<Self>) {
            panic!("a waker that panics");
        }
    }
    let wal = Options::new().segment_size(64 << 10).threads(false).open_on(Arc::new(SimDisk::new())).unwrap();
    let waker = Arc::new(Panics).into();
    let mut ticket = std::pin::pin!(wal.submit(one(&[1; 40_000])).unwrap());
    assert!(ticket.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    // This record needs a second block, so the append flushes the first block and calls its waker
    // before flushing its own.
    let flushes = std::panic::AssertUnwindSafe(|| wal.append([2; 40_000]));
    std::panic::catch_unwind(flushes).unwrap_err();
    let e = wal.append(b"afterwards").unwrap_err();
    assert!(matches!(&e, Error::Poisoned { .. }) && e.to_string().contains("panicked"), "{e}");
    assert!(wal.health().poisoned.is_some());
}
