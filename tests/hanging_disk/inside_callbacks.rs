//! Callbacks, wakers and observers run on threads that the log depends on. They may drop the last
//! handle, and a call that would deadlock is refused.

use std::future::Future as _;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::task::{Context, Wake, Waker};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use seawall::groups::{GroupLog, GroupOptions, Position};
use seawall::io::RealDisk;
use seawall::{Batch, DiskCall, Error, Flushed, Observer, Options, SegmentId, Wal};
use seawall_test_support::gated_disk::{DEADLINE, HangingDisk, quick_dir};

/// The user code under test. It waits to receive the log's last handle, makes some calls, and drops
/// the handle.
struct Inside<T> {
    given: Mutex<Option<Receiver<T>>>,
    calls: fn(&T) -> Vec<Result<(), Error>>,
    report: Sender<Report>,
}

/// The results of the calls, and the name of the thread that made them.
type Report = (Vec<Result<(), Error>>, String);

/// The test's end of the channels to `Inside`.
struct Outside<T> {
    give: Sender<T>,
    report: Receiver<Report>,
}

fn user_code<T>(calls: fn(&T) -> Vec<Result<(), Error>>) -> (Arc<Inside<T>>, Outside<T>) {
    let (give, given) = channel();
    let (report, hear) = channel();
    (Arc::new(Inside { given: Mutex::new(Some(given)), calls, report }), Outside { give, report: hear })
}

impl<T> Inside<T> {
    fn run(&self) {
        let Some(given) = self.given.lock().take() else { return };
        let log = given.recv_timeout(DEADLINE).unwrap();
        let outcomes = (self.calls)(&log);
        drop(log);
        self.report.send((outcomes, std::thread::current().name().unwrap_or_default().to_owned())).unwrap();
    }
}

impl<T> Outside<T> {
    /// Sends the last handle to the user code, and waits for its results.
    fn finish(self, log: T) -> Report {
        self.give.send(log).unwrap();
        self.report.recv_timeout(DEADLINE).expect("deadlock")
    }
}

impl Wake for Inside<Wal> {
    fn wake(self: Arc<Self>) {
        self.run();
    }
}

/// An observer that runs the user code on the named event.
struct OnEvent<T>(&'static str, Arc<Inside<T>>);

impl<T> OnEvent<T> {
    fn report(&self, event: &str) {
        if event == self.0 {
            self.1.run();
        }
    }
}

impl<T: Send> Observer for OnEvent<T> {
    fn flushed(&self, _: &Flushed) {
        self.report("flushed");
    }
    fn prepared(&self, _: SegmentId, _: bool) {
        self.report("prepared");
    }
    fn sealed(&self, _: SegmentId) {
        self.report("sealed");
    }
    fn released(&self, _: SegmentId) {
        self.report("released");
    }
    fn stalled(&self, _: &DiskCall) {
        self.report("stalled");
    }
    fn resumed(&self, _: &DiskCall) {
        self.report("resumed");
    }
}

fn options() -> Options {
    Options::new().segment_size(64 << 10).idle_marker(Duration::from_hours(1))
}

fn batch(payload: &[u8]) -> Batch {
    let mut batch = Batch::new();
    batch.push(payload);
    batch
}

/// Waits until the log can be reopened, and checks that it has the record `last`.
fn check(dir: &Path, last: &[u8]) {
    let begun = Instant::now();
    let wal = loop {
        match options().open(dir) {
            Ok(wal) => break wal,
            Err(Error::Locked { .. }) if begun.elapsed() < DEADLINE => {
                std::thread::sleep(Duration::from_millis(2))
            }
            Err(e) => panic!("{e}"),
        }
    };
    assert!(wal.iter().any(|record| record.unwrap().payload() == last));
}

fn no_calls<T>(_: &T) -> Vec<Result<(), Error>> {
    Vec::new()
}

/// Both calls would deadlock: an append waits for a flush, and a close waits for the log's threads.
fn append_and_close(wal: &Wal) -> Vec<Result<(), Error>> {
    vec![wal.append(b"inside").map(drop), wal.close()]
}

fn close(wal: &Wal) -> Vec<Result<(), Error>> {
    vec![wal.close()]
}

fn is_refused(outcome: &Result<(), Error>) -> bool {
    matches!(outcome, Err(Error::InCallback { .. }))
}

/// Runs a scenario twice: with user code that only drops the handle, and with code that makes
/// `calls` first.
fn both(
    calls: fn(&Wal) -> Vec<Result<(), Error>>,
    scenario: impl Fn(&Path, fn(&Wal) -> Vec<Result<(), Error>>) -> Report,
) -> Report {
    let dir = quick_dir();
    scenario(dir.path(), no_calls);
    check(dir.path(), b"last");
    let dir = quick_dir();
    let report = scenario(dir.path(), calls);
    check(dir.path(), b"last");
    report
}

#[test]
fn in_ticket_callback() {
    let (outcomes, thread) = both(append_and_close, |dir, calls| {
        let (inside, outside) = user_code(calls);
        let (disk, gate) = HangingDisk::new(Arc::new(RealDisk::open(dir).unwrap()));
        let wal = options().open_on(disk).unwrap();
        // Keep the ticket pending. The callback of a completed ticket would run immediately on this
        // thread.
        gate.close("fdatasync", ".seg");
        wal.submit(batch(b"last")).unwrap().on_done(move |_| inside.run());
        gate.open();
        outside.finish(wal)
    });
    assert!(outcomes.iter().all(is_refused), "{outcomes:?}");
    assert_eq!(thread, "seawall-commit");
}

#[test]
fn in_waker() {
    let (outcomes, thread) = both(append_and_close, |dir, calls| {
        let (inside, outside) = user_code(calls);
        let (disk, gate) = HangingDisk::new(Arc::new(RealDisk::open(dir).unwrap()));
        let wal = options().open_on(disk).unwrap();
        gate.close("fdatasync", ".seg");
        let mut ticket = wal.submit(batch(b"last")).unwrap();
        let waker = Waker::from(inside);
        assert!(Pin::new(&mut ticket).poll(&mut Context::from_waker(&waker)).is_pending());
        gate.open();
        outside.finish(wal)
    });
    assert!(outcomes.iter().all(is_refused), "{outcomes:?}");
    assert_eq!(thread, "seawall-commit");
}

/// A thread that waits for its ticket flushes the earlier blocks and runs their callbacks.
#[test]
fn in_callback_on_flush_leader() {
    let (outcomes, thread) = both(append_and_close, |dir, calls| {
        let (inside, outside) = user_code(calls);
        // Without background threads, only the waiter flushes.
        let wal = options().threads(false).open(dir).unwrap();
        wal.submit(batch(&[1; 40_000])).unwrap().on_done(move |_| inside.run());
        let last = wal.submit(batch(&[2; 40_000])).unwrap();
        wal.submit(batch(b"last")).unwrap().on_done(|_| {});
        let waits = std::thread::Builder::new().name("waits".to_owned()).spawn(move || last.wait()).unwrap();
        let report = outside.finish(wal);
        waits.join().unwrap().unwrap();
        report
    });
    assert!(outcomes.iter().all(is_refused), "{outcomes:?}");
    assert_eq!(thread, "waits");
}

/// Makes calls on a log and returns their results.
type Calls = fn(&Wal) -> Vec<Result<(), Error>>;

/// Returns a scenario whose user code runs in an observer of `event`. The "sealed" event needs a
/// rotation.
fn observed(event: &'static str) -> impl Fn(&Path, Calls) -> Report {
    move |dir, calls| {
        let (inside, outside) = user_code(calls);
        let wal = options().observer(Arc::new(OnEvent(event, inside))).open(dir).unwrap();
        if event == "sealed" {
            for n in [1, 2] {
                drop(wal.submit(batch(&[n; 40_000])).unwrap());
            }
        }
        drop(wal.submit(batch(b"last")).unwrap());
        outside.finish(wal)
    }
}

#[test]
fn in_observer() {
    let (outcomes, thread) = both(append_and_close, observed("flushed"));
    assert!(outcomes.iter().all(is_refused), "{outcomes:?}");
    assert_eq!(thread, "seawall-commit");
    for event in ["prepared", "sealed"] {
        let (outcomes, thread) = both(close, observed(event));
        assert!(outcomes.iter().all(is_refused), "{event}: {outcomes:?}");
        assert_eq!(thread, "seawall-manager");
    }
}

#[test]
fn in_stall_observer() {
    for event in ["stalled", "resumed"] {
        let (outcomes, _) = both(close, |dir, calls| {
            let (inside, outside) = user_code(calls);
            let (disk, gate) = HangingDisk::new(Arc::new(RealDisk::open(dir).unwrap()));
            // High enough that only the gate causes a stall, even on a busy machine.
            let options = options().slow_sync(Duration::from_secs(1));
            let wal = options.observer(Arc::new(OnEvent(event, inside))).open_on(disk).unwrap();
            gate.close("fdatasync", ".seg");
            drop(wal.submit(batch(b"last")).unwrap());
            gate.await_hanging(1);
            if event == "resumed" {
                let begun = Instant::now();
                while wal.stats().stalls == 0 {
                    assert!(begun.elapsed() < DEADLINE);
                    std::thread::sleep(Duration::from_millis(2));
                }
                gate.open();
            }
            let report = outside.finish(wal);
            gate.open();
            report
        });
        assert!(outcomes.iter().all(is_refused), "{event}: {outcomes:?}");
    }
}

/// The purge thread has its own handle, and must end when the application drops its last one.
#[test]
fn on_purge_thread() {
    let close: fn(&GroupLog) -> Vec<Result<(), Error>> = |log| {
        vec![log.close().map_err(|e| match e {
            seawall::groups::Error::Log(e) => e,
            e => panic!("{e}"),
        })]
    };
    for calls in [no_calls, close] {
        let dir = quick_dir();
        let (inside, outside) = user_code(calls);
        let wal = options().observer(Arc::new(OnEvent("released", inside)));
        let log = GroupOptions::new().wal(wal).purge_in_background(64 << 10).open(dir.path()).unwrap();
        let group = log.create_group(1, None).unwrap();
        for _ in 0..10 {
            group.append(&[[3; 20_000]]).unwrap().1.wait().unwrap();
        }
        let mut batch = log.batch();
        batch.purge(1, Position { index: 10, term: 0 }).unwrap();
        log.commit(batch).unwrap();
        drop(group);
        let (_, thread) = outside.finish(log);
        assert_eq!(thread, "seawall-purge");
        let begun = Instant::now();
        while let Err(e) = GroupOptions::new().wal(options()).open(dir.path()) {
            assert!(begun.elapsed() < DEADLINE, "{e}");
            std::thread::sleep(Duration::from_millis(2));
        }
    }
}

/// The flush leader wakes a task blocked by backpressure while it holds the write lock.
#[test]
fn waker_may_write_during_flush() {
    let dir = quick_dir();
    let wal = options().max_staged_size(16 << 10).open(dir.path()).unwrap();
    let (user_code, outside) = user_code(|wal: &Wal| vec![wal.write(batch(b"inside")).map(drop)]);
    outside.give.send(wal.clone()).unwrap();
    let later = seawall::SubmitOptions::new().flush(seawall::Flush::WithNext);
    let large = batch(&[7; 7000]);
    let waker = Waker::from(user_code);
    let _submitting = loop {
        for _ in 0..2 {
            drop(wal.submit_with(&large, later, || Ok::<_, Error>(()), |_| {}).unwrap());
        }
        let mut submitting = wal.submit_async(large.clone());
        // On a slow machine the staged batches may already be flushed, so retry.
        if Pin::new(&mut submitting).poll(&mut Context::from_waker(&waker)).is_pending() {
            break submitting;
        }
    };
    let writer = std::thread::spawn(move || wal.append(b"flushes").unwrap());
    let (outcomes, _) = outside.report.recv_timeout(DEADLINE).expect("deadlock");
    assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
    writer.join().unwrap();
}
