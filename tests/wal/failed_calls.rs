//! W6 for every I/O call and every kind of failure: nothing is acknowledged afterwards, every
//! waiter gets a result, and a reopen finds all acknowledged data on the device rather than only in
//! the page cache.
//!
//! The log runs with its background threads. The fault hits the n-th call of a kind, for each n.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use seawall::io::sim::{Call, CrashStyle, Fault, FaultPlan, SimDisk, SyncFailure, Trigger};
use seawall::{Batch, Error, Lsn, Options, Wal};
use seawall_test_support::search::sized;

const CALLS: u64 = 14;

fn options() -> Options {
    Options::new().segment_size(24 << 10).max_staged_size(8 << 10).idle_marker(Duration::from_millis(1))
}

/// The outcomes that the client threads observed.
#[derive(Default)]
struct Seen {
    acknowledged: Mutex<BTreeMap<Lsn, Vec<u8>>>,
    /// A caller has received `Error::Poisoned`.
    poisoned: AtomicBool,
    /// The oldest record that must still be there.
    kept_from: Mutex<Lsn>,
}

impl Seen {
    /// Records the outcome of one operation. `saw_poison` is whether a caller had seen the
    /// poisoning before it began.
    fn note(&self, saw_poison: bool, payload: &[u8], outcome: Result<Lsn, Error>) -> Result<(), String> {
        match outcome {
            Ok(lsn) if saw_poison => Err(format!("{lsn} was acknowledged after a caller saw the failure")),
            Ok(lsn) => {
                self.acknowledged.lock().unwrap().insert(lsn, payload.to_vec());
                Ok(())
            }
            Err(Error::Poisoned { .. }) => {
                self.poisoned.store(true, Ordering::SeqCst);
                Ok(())
            }
            // A failed preallocation does not poison the log.
            Err(Error::Io { .. }) => Ok(()),
            Err(e) => Err(format!("another error: {e}")),
        }
    }

    fn saw_poison(&self) -> bool {
        self.poisoned.load(Ordering::SeqCst)
    }
}

fn one(payload: &[u8]) -> Batch {
    let mut batch = Batch::new();
    batch.push(payload);
    batch
}

/// Runs two blocking writers, one that waits for its tickets in reverse, one that polls, a releaser
/// and a follower.
fn run_workload(wal: &Wal, seen: &Seen) -> Result<(), String> {
    let payload = |who: u8, n: u8| vec![who.wrapping_mul(40) ^ n; 300 + usize::from(n) * 150];
    let blocks = |who: u8| {
        for n in 0..8 {
            let saw_poison = seen.saw_poison();
            let payload = payload(who, n);
            seen.note(saw_poison, &payload, wal.append(&payload))?;
        }
        Ok(())
    };
    let waits = || {
        let saw_poison = seen.saw_poison();
        let payloads = (0..6).map(|n| payload(3, n)).collect::<Vec<_>>();
        let tickets: Vec<_> = payloads.iter().map(|p| wal.submit(one(p))).collect();
        for (payload, ticket) in payloads.iter().zip(tickets).rev() {
            seen.note(saw_poison, payload, ticket.and_then(|ticket| Ok(ticket.wait()?.first)))?;
        }
        Ok(())
    };
    let polls = || {
        for n in 0..6 {
            let saw_poison = seen.saw_poison();
            let payload = payload(4, n);
            seen.note(saw_poison, &payload, wal.submit(one(&payload)).and_then(poll_to_the_end))?;
        }
        Ok(())
    };
    let releases = || {
        for _ in 0..4 {
            let oldest = seen.acknowledged.lock().unwrap().keys().nth_back(6).copied();
            if let Some(lsn) = oldest {
                let mut kept_from = seen.kept_from.lock().unwrap();
                *kept_from = lsn.max(*kept_from);
                drop(wal.release(lsn));
            }
            std::thread::yield_now();
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let parts: [Box<dyn FnOnce() -> Result<(), String> + Send>; 5] = [
            Box::new(|| blocks(1)),
            Box::new(|| blocks(2)),
            Box::new(waits),
            Box::new(polls),
            Box::new(releases),
        ];
        let follower = scope.spawn(|| wal.follow(wal.first_lsn()).take(10_000).filter(Result::is_ok).count());
        let parts: Vec<_> = parts.into_iter().map(|part| scope.spawn(part)).collect();
        let done = parts.into_iter().map(|p| p.join().unwrap()).collect::<Result<Vec<()>, String>>();
        drop(wal.close());
        follower.join().unwrap();
        done.map(drop)
    })
}

fn poll_to_the_end(mut ticket: seawall::Ticket) -> Result<Lsn, Error> {
    struct Unpark(std::thread::Thread);
    impl std::task::Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let waker = Arc::new(Unpark(std::thread::current())).into();
    loop {
        match std::pin::Pin::new(&mut ticket).poll(&mut std::task::Context::from_waker(&waker)) {
            std::task::Poll::Ready(done) => return Ok(done?.first),
            std::task::Poll::Pending => std::thread::park(),
        }
    }
}

/// Runs the workload under `plan`. Fails if a waiter hangs.
fn run_with_faults(disk: &SimDisk, plan: FaultPlan) -> Result<Seen, String> {
    let disk = disk.clone();
    let (done, result) = mpsc::channel();
    std::thread::spawn(move || {
        let seen = Seen::default();
        disk.plan(plan);
        let used = match options().open_on(Arc::new(disk)) {
            Ok(wal) => run_workload(&wal, &seen),
            Err(_) => Ok(()),
        };
        drop(done.send(used.map(|()| seen)));
    });
    result.recv_timeout(Duration::from_secs(30)).unwrap_or_else(|_| Err("a waiter hung".into()))
}

fn records(wal: &Wal) -> BTreeMap<Lsn, Vec<u8>> {
    wal.iter().map(|r| r.unwrap()).map(|r| (r.lsn(), r.payload().to_vec())).collect()
}

/// Reopens the log and checks that all acknowledged, unreleased records are present and durable.
fn check(found: &SimDisk, seen: &Seen) -> Result<(), String> {
    let open =
        |disk: &SimDisk| options().threads(false).open_on(Arc::new(disk.clone())).map_err(|e| e.to_string());
    let wal = open(found)?;
    let shown = records(&wal);
    let from = *seen.kept_from.lock().unwrap();
    for (lsn, payload) in seen.acknowledged.lock().unwrap().range(from..) {
        if shown.get(lsn) != Some(payload) {
            return Err(format!("{lsn} was acknowledged and is not there"));
        }
    }
    let lost = found.crash(CrashStyle::LoseAll);
    drop(wal);
    if records(&open(&lost)?) == shown { Ok(()) } else { Err("recovered records were not durable".into()) }
}

fn every_call(call: Call, faults: &[Fault]) {
    let mut poisoned = 0;
    for fault in faults {
        for n in (0..CALLS).step_by(sized(3, 1)) {
            let disk = SimDisk::new();
            let what = format!("{call:?} {n} with {fault:?}");
            let seen = run_with_faults(&disk, FaultPlan::none().with(Trigger::Nth(call, n), *fault))
                .unwrap_or_else(|e| panic!("{what}: {e}"));
            poisoned += usize::from(seen.saw_poison());
            for found in [disk.kill(), disk.crash(CrashStyle::LoseAll), disk.crash(CrashStyle::Chaos(n))] {
                check(&found, &seen).unwrap_or_else(|e| panic!("{what}: {e}\n{}", disk.trace().join("\n")));
            }
        }
    }
    let on_the_commit_path = matches!(call, Call::Write | Call::Sync);
    assert_eq!(poisoned > 0, on_the_commit_path, "{poisoned} runs were poisoned");
}

const EIO: Fault = Fault::Os(5);
const ENOSPC: Fault = Fault::Error(ErrorKind::StorageFull);
const EDQUOT: Fault = Fault::Error(ErrorKind::QuotaExceeded);

#[test]
fn w6_any_write() {
    every_call(Call::Write, &[EIO, ENOSPC, EDQUOT, Fault::Nothing]);
}

#[test]
fn w6_any_sync() {
    every_call(
        Call::Sync,
        &[Fault::Sync(SyncFailure::DropsPages), Fault::Sync(SyncFailure::KeepsDirty), ENOSPC, EDQUOT],
    );
}

#[test]
fn w6_any_directory_sync() {
    every_call(Call::SyncDir, &[EIO]);
}

#[test]
fn w6_any_create_resize_rename_or_remove() {
    for call in [Call::Create, Call::Resize, Call::Rename, Call::Remove] {
        every_call(call, &[EIO, ENOSPC]);
    }
}

/// Short writes and `EINTR` occur on healthy systems and must have no effect.
#[test]
fn short_and_interrupted_calls_succeed() {
    let plans = [
        FaultPlan::none().with(Trigger::From(Call::Write, 0), Fault::Short),
        (0..200).fold(FaultPlan::none(), |plan, n| {
            plan.with(Trigger::Nth(Call::Write, n * 2), Fault::Error(ErrorKind::Interrupted))
                .with(Trigger::Nth(Call::Read, n * 2), Fault::Error(ErrorKind::Interrupted))
        }),
    ];
    for plan in plans {
        let disk = SimDisk::new();
        let seen = run_with_faults(&disk, plan).unwrap();
        assert!(!seen.saw_poison());
        assert_eq!(seen.acknowledged.lock().unwrap().len(), 8 + 8 + 6 + 6);
        check(&disk.crash(CrashStyle::LoseAll), &seen).unwrap();
    }
}
