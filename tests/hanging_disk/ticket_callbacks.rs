//! A ticket's callback is called exactly once with the outcome, however the batch ends.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use seawall::io::RealDisk;
use seawall::io::sim::{Call, Fault, FaultPlan, SimDisk, SyncFailure, Trigger};
use seawall::{Batch, BatchLsns, Error, Flush, Options, Result, SubmitOptions, Ticket, Wal};
use seawall_test_support::common::idle::wait_until_idle;
use seawall_test_support::gated_disk::{DEADLINE, HangingDisk, quick_dir};

fn options() -> Options {
    Options::new().segment_size(64 << 10).idle_marker(Duration::from_hours(1))
}

fn one(payload: &[u8]) -> Batch {
    let mut batch = Batch::new();
    batch.push(payload);
    batch
}

/// Each outcome with the name of the thread that delivered it.
type Outcomes = Receiver<(Result<BatchLsns>, String)>;

/// Registers a callback that forwards its outcome. The channel closes when the callback is dropped.
fn outcomes(ticket: Ticket) -> Outcomes {
    let (send, receive) = channel();
    ticket.on_done(move |outcome| {
        let thread = std::thread::current().name().unwrap_or_default().to_owned();
        send.send((outcome, thread)).unwrap();
    });
    receive
}

/// Waits for the outcome, and checks that there is no second one.
fn once(outcomes: &Outcomes) -> (Result<BatchLsns>, String) {
    let outcome = outcomes.recv_timeout(DEADLINE).unwrap();
    assert!(outcomes.recv_timeout(DEADLINE).is_err(), "called twice");
    outcome
}

#[test]
fn called_after_sync() {
    let dir = quick_dir();
    let (disk, gate) = HangingDisk::new(Arc::new(RealDisk::open(dir.path()).unwrap()));
    let wal = options().open_on(disk).unwrap();
    wal.append(b"first").unwrap();
    gate.close("fdatasync", ".seg");
    let ticket = wal.submit(one(b"hangs")).unwrap();
    let lsn = ticket.lsns();
    let called = outcomes(ticket);
    gate.await_hanging(1);
    let early = called.recv_timeout(Duration::from_millis(200));
    gate.open();
    assert!(early.is_err(), "before the sync returned");
    let (outcome, thread) = once(&called);
    assert_eq!((outcome.unwrap(), thread.as_str()), (lsn, "seawall-commit"));
}

#[test]
fn completed_ticket_calls_inline() {
    let dir = quick_dir();
    let wal = options().open(dir.path()).unwrap();
    let ticket = wal.submit(one(b"x")).unwrap();
    let lsn = ticket.lsns();
    wal.append(b"y").unwrap();
    let own = std::thread::current().name().unwrap().to_owned();
    let called = outcomes(ticket);
    let (outcome, thread) = called.try_recv().unwrap();
    assert_eq!((outcome.unwrap(), thread), (lsn, own));
    // An empty batch is as durable as what came before.
    assert!(outcomes(wal.submit(Batch::new()).unwrap()).try_recv().unwrap().0.is_ok());
}

#[test]
fn callback_triggers_deferred_flush() {
    for flush in [Flush::Now, Flush::WithNext, Flush::ByCaller] {
        let dir = quick_dir();
        let wal = options().open(dir.path()).unwrap();
        let how = SubmitOptions::new().flush(flush);
        let ticket = wal.submit_with(one(b"x"), how, || Ok::<_, Error>(()), |_| {}).unwrap();
        once(&outcomes(ticket)).0.unwrap();
        assert_eq!(wal.iter().count(), 1);
    }
}

#[test]
fn close_and_drop_run_callbacks() {
    for close in [true, false] {
        let dir = quick_dir();
        // Without threads, nothing is flushed before the close.
        let wal = options().threads(false).open(dir.path()).unwrap();
        let called = outcomes(wal.submit(one(b"x")).unwrap());
        assert!(called.try_recv().is_err());
        if close {
            wal.close().unwrap();
        } else {
            drop(wal);
        }
        called.try_recv().unwrap().0.unwrap();
        assert!(called.try_recv().is_err());
    }
}

#[test]
fn failed_sync_reaches_every_callback() {
    let disk = SimDisk::new();
    let wal = options().open_on(Arc::new(disk.clone())).unwrap();
    for _ in 0..2 {
        wal.append([0; 30_000]).unwrap();
    }
    wait_until_idle(&wal);
    disk.plan(FaultPlan::none().with(Trigger::Nth(Call::Sync, 1), Fault::Sync(SyncFailure::DropsPages)));
    let good = Arc::new(AtomicUsize::new(0));
    let bad = Arc::new(AtomicUsize::new(0));
    let mut registered = 0;
    for n in 0..200u8 {
        let Ok(ticket) = wal.submit(one(&[n])) else { break };
        registered += 1;
        let is_good = Arc::clone(&good);
        let is_bad = Arc::clone(&bad);
        ticket.on_done(move |outcome| {
            match outcome {
                Ok(_) => &is_good,
                Err(Error::Poisoned { .. }) => &is_bad,
                Err(e) => panic!("{e}"),
            }
            .fetch_add(1, Ordering::SeqCst);
        });
        // Give the first batch its own sync, so that the next sync is the one that fails.
        while n == 0 && good.load(Ordering::SeqCst) == 0 {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
    assert_matches!(wal.append(b"x"), Err(Error::Poisoned { .. }));
    drop(wal);
    assert_eq!(good.load(Ordering::SeqCst) + bad.load(Ordering::SeqCst), registered);
    assert!(bad.load(Ordering::SeqCst) > 0);
}

/// Callbacks run without locks, so they can query the log and submit.
#[test]
fn callback_may_use_log() {
    let dir = quick_dir();
    // `try_submit` refuses a batch while the next segment is not ready, so one segment must hold
    // all batches, even if each gets a block of its own.
    let wal = options().segment_size(1 << 20).first_segment_size(1 << 20).open(dir.path()).unwrap();
    wal.append(b"first").unwrap();
    let (send, receive) = channel();
    for n in 0..50u8 {
        let log = wal.clone();
        let send = send.clone();
        wal.submit(one(&[n])).unwrap().on_done(move |outcome| {
            let lsn = outcome.unwrap().first;
            assert!(log.durable_lsn() > lsn && log.next_lsn() > lsn);
            assert_eq!(log.read(lsn).unwrap().payload(), [n]);
            let ticket = log.try_submit(one(&[n, n])).unwrap();
            // Register a callback from inside a callback.
            ticket.on_done(move |outcome| send.send(outcome.unwrap()).unwrap());
        });
    }
    for _ in 0..50 {
        receive.recv_timeout(DEADLINE).unwrap();
    }
    assert_eq!(wal.iter().count(), 101);
}

#[test]
fn called_once_under_concurrency() {
    let dir = quick_dir();
    let wal = options().open(dir.path()).unwrap();
    let calls: Arc<Vec<AtomicUsize>> = Arc::new((0..4 * 200).map(|_| AtomicUsize::new(0)).collect());
    std::thread::scope(|scope| {
        for thread in 0..4 {
            let wal = &wal;
            let calls = &calls;
            scope.spawn(move || {
                for n in 0..200 {
                    let ticket = wal.submit(one(&[0; 300])).unwrap();
                    let calls = Arc::clone(calls);
                    let lsn = ticket.lsns();
                    ticket.on_done(move |outcome| {
                        assert_eq!(outcome.unwrap(), lsn);
                        calls[thread * 200 + n].fetch_add(1, Ordering::SeqCst);
                    });
                    if n % 5 == 0 {
                        wal.append([1; 50]).unwrap();
                    }
                }
            });
        }
    });
    wal.close().unwrap();
    assert!(calls.iter().all(|calls| calls.load(Ordering::SeqCst) == 1));
}

fn panicking(wal: &Wal) -> (Outcomes, Outcomes) {
    let before = wal.submit_with(one(b"1"), lazy(), || Ok::<_, Error>(()), |_| {}).unwrap();
    let panics = wal.submit_with(one(b"2"), lazy(), || Ok::<_, Error>(()), |_| {}).unwrap();
    let after = wal.submit_with(one(b"3"), lazy(), || Ok::<_, Error>(()), |_| {}).unwrap();
    let before = outcomes(before);
    panics.on_done(|_| panic!("a callback that panics, as the test wants"));
    (before, outcomes(after))
}

fn lazy() -> SubmitOptions {
    SubmitOptions::new().flush(Flush::WithNext)
}

#[test]
fn panic_on_caller_thread_spares_other_callbacks() {
    let dir = quick_dir();
    // Without threads the caller flushes.
    let wal = options().threads(false).open(dir.path()).unwrap();
    wal.append(b"first").unwrap();
    let (before, after) = panicking(&wal);
    let append = std::thread::scope(|scope| scope.spawn(|| wal.append(b"4")).join());
    assert!(append.is_err(), "the panic comes out of the call, as an observer's does");
    assert!(before.try_recv().unwrap().0.is_ok() && after.try_recv().unwrap().0.is_ok());
    wal.append(b"5").unwrap();
    wal.close().unwrap();
}

#[test]
fn panic_on_commit_thread_poisons_log() {
    let dir = quick_dir();
    let (disk, gate) = HangingDisk::new(Arc::new(RealDisk::open(dir.path()).unwrap()));
    let wal = options().open_on(disk).unwrap();
    wal.append(b"first").unwrap();
    gate.close("fdatasync", ".seg");
    drop(wal.submit(one(b"hangs, so that those behind it share a block")).unwrap());
    gate.await_hanging(1);
    let (before, after) = panicking(&wal);
    gate.open();
    assert!(once(&before).0.is_ok() && once(&after).0.is_ok(), "they are durable");
    let poisoned = loop {
        match wal.submit(one(b"x")) {
            Ok(ticket) => drop(ticket),
            Err(e) => break e,
        }
    };
    assert!(matches!(poisoned, Error::Poisoned { .. }) && poisoned.to_string().contains("seawall-commit"));
    // Closing reports the poisoning too.
    assert!(wal.close().is_err());
}
