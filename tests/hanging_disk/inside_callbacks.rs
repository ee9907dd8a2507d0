//! Callbacks, wakers and observers run on threads that the log waits for. The last handle may be dropped there, and a call that
//! would wait for its own thread is refused: nothing hangs.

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
use seawall_test_support::gate::{DEADLINE, HangingDisk, quick_dir};

/// The program's code. It waits until it is given the last handle of the log, makes some calls, and drops the handle.
struct Inside<T> {
    given: Mutex<Option<Receiver<T>>>,
    calls: fn(&T) -> Vec<Result<(), Error>>,
    told: Sender<Told>,
}

/// What came of the calls, and the name of the thread.
type Told = (Vec<Result<(), Error>>, String);

/// The other end.
struct Outside<T> {
    give: Sender<T>,
    told: Receiver<Told>,
}

fn program<T>(calls: fn(&T) -> Vec<Result<(), Error>>) -> (Arc<Inside<T>>, Outside<T>) {
    let ((give, given), (told, hear)) = (channel(), channel());
    (Arc::new(Inside { given: Mutex::new(Some(given)), calls, told }), Outside { give, told: hear })
}

impl<T> Inside<T> {
    fn run(&self) {
        let Some(given) = self.given.lock().take() else { return };
        let log = given.recv_timeout(DEADLINE).unwrap();
        let outcomes = (self.calls)(&log);
        drop(log);
        self.told.send((outcomes, std::thread::current().name().unwrap_or_default().to_owned())).unwrap();
    }
}

impl<T> Outside<T> {
    /// Gives away the last handle.
    fn finish(self, log: T) -> Told {
        self.give.send(log).unwrap();
        self.told.recv_timeout(DEADLINE).expect("it hangs")
    }
}

impl Wake for Inside<Wal> {
    fn wake(self: Arc<Self>) {
        self.run();
    }
}

/// Runs the program's code when it is told of this event.
struct Watcher<T>(&'static str, Arc<Inside<T>>);

impl<T> Watcher<T> {
    fn told(&self, event: &str) {
        if event == self.0 {
            self.1.run();
        }
    }
}

impl<T: Send> Observer for Watcher<T> {
    fn flushed(&self, _: &Flushed) {
        self.told("flushed");
    }
    fn prepared(&self, _: SegmentId, _: bool) {
        self.told("prepared");
    }
    fn sealed(&self, _: SegmentId) {
        self.told("sealed");
    }
    fn released(&self, _: SegmentId) {
        self.told("released");
    }
    fn stalled(&self, _: &DiskCall) {
        self.told("stalled");
    }
    fn resumed(&self, _: &DiskCall) {
        self.told("resumed");
    }
}

fn options() -> Options {
    Options::new().segment_size(64 << 10).idle_marker(Duration::from_secs(3600))
}

fn batch(payload: &[u8]) -> Batch {
    let mut batch = Batch::new();
    batch.push(payload);
    batch
}

/// Once the log is closed, another handle can open it, and finds this last record.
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

/// An append waits for a flush, and a close for all threads of the log.
fn append_and_close(wal: &Wal) -> Vec<Result<(), Error>> {
    vec![wal.append(b"inside").map(drop), wal.close()]
}

fn close(wal: &Wal) -> Vec<Result<(), Error>> {
    vec![wal.close()]
}

fn is_refused(outcome: &Result<(), Error>) -> bool {
    matches!(outcome, Err(Error::InCallback { .. }))
}

/// Runs a scene with the program's code that only drops the handle, and with the code that makes calls first.
fn both(
    calls: fn(&Wal) -> Vec<Result<(), Error>>,
    scene: impl Fn(&Path, fn(&Wal) -> Vec<Result<(), Error>>) -> Told,
) -> Told {
    let dir = quick_dir();
    scene(dir.path(), no_calls);
    check(dir.path(), b"last");
    let dir = quick_dir();
    let told = scene(dir.path(), calls);
    check(dir.path(), b"last");
    told
}

#[test]
fn in_a_callback_of_a_ticket() {
    let (outcomes, thread) = both(append_and_close, |dir, calls| {
        let (inside, outside) = program(calls);
        let (disk, gate) = HangingDisk::new(Arc::new(RealDisk::open(dir).unwrap()));
        let wal = options().open_on(disk).unwrap();
        // A callback for a ticket that is done would run at once, on this thread.
        gate.close("fdatasync", ".seg");
        wal.submit(batch(b"last")).unwrap().on_done(move |_| inside.run());
        gate.open();
        outside.finish(wal)
    });
    assert!(outcomes.iter().all(is_refused), "{outcomes:?}");
    assert_eq!(thread, "seawall-commit");
}

#[test]
fn in_a_waker() {
    let (outcomes, thread) = both(append_and_close, |dir, calls| {
        let (inside, outside) = program(calls);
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

/// A thread that waits for its ticket flushes the blocks before it, and calls back for them.
#[test]
fn in_a_callback_on_the_thread_of_another_ticket() {
    let (outcomes, thread) = both(append_and_close, |dir, calls| {
        let (inside, outside) = program(calls);
        // Without threads nobody else flushes.
        let wal = options().threads(false).open(dir).unwrap();
        wal.submit(batch(&[1; 40_000])).unwrap().on_done(move |_| inside.run());
        let last = wal.submit(batch(&[2; 40_000])).unwrap();
        wal.submit(batch(b"last")).unwrap().on_done(|_| {});
        let waits = std::thread::Builder::new().name("waits".to_owned()).spawn(move || last.wait()).unwrap();
        let told = outside.finish(wal);
        waits.join().unwrap().unwrap();
        told
    });
    assert!(outcomes.iter().all(is_refused), "{outcomes:?}");
    assert_eq!(thread, "waits");
}

/// Calls on a log, with what they return.
type Calls = fn(&Wal) -> Vec<Result<(), Error>>;

/// Opens a log with an observer of this event. A footer is written once a segment has ended.
fn observed(event: &'static str) -> impl Fn(&Path, Calls) -> Told {
    move |dir, calls| {
        let (inside, outside) = program(calls);
        let wal = options().observer(Arc::new(Watcher(event, inside))).open(dir).unwrap();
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
fn in_an_observer() {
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
fn in_an_observer_that_is_told_of_a_hanging_disk() {
    for event in ["stalled", "resumed"] {
        let (outcomes, _) = both(close, |dir, calls| {
            let (inside, outside) = program(calls);
            let (disk, gate) = HangingDisk::new(Arc::new(RealDisk::open(dir).unwrap()));
            // Only the gate makes a call last so long, on busy machines too.
            let options = options().slow_sync(Duration::from_secs(1));
            let wal = options.observer(Arc::new(Watcher(event, inside))).open_on(disk).unwrap();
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
            let told = outside.finish(wal);
            gate.open();
            told
        });
        assert!(outcomes.iter().all(is_refused), "{event}: {outcomes:?}");
    }
}

/// The thread that purges has a handle, and ends with the last one of the program.
#[test]
fn on_the_thread_that_purges() {
    let close: fn(&GroupLog) -> Vec<Result<(), Error>> = |log| {
        vec![log.close().map_err(|e| match e {
            seawall::groups::Error::Log(e) => e,
            e => panic!("{e}"),
        })]
    };
    for calls in [no_calls, close] {
        let dir = quick_dir();
        let (inside, outside) = program(calls);
        let wal = options().observer(Arc::new(Watcher("released", inside)));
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

/// A task that waits for room is woken by the thread that flushes, which has the right to write to the file at that moment.
#[test]
fn a_waker_may_write_while_its_thread_flushes() {
    let dir = quick_dir();
    let wal = options().max_staged_size(16 << 10).open(dir.path()).unwrap();
    let (program, outside) = program(|wal: &Wal| vec![wal.write(batch(b"inside")).map(drop)]);
    outside.give.send(wal.clone()).unwrap();
    let later = seawall::SubmitOptions::new().flush(seawall::Flush::WithNext);
    let large = batch(&[7; 7000]);
    let waker = Waker::from(program);
    let _submitting = loop {
        for _ in 0..2 {
            drop(wal.submit_with(&large, later, || Ok::<_, Error>(()), |_| {}).unwrap());
        }
        let mut submitting = wal.submit_async(large.clone());
        // If the machine is slow, somebody may have flushed what fills the log.
        if Pin::new(&mut submitting).poll(&mut Context::from_waker(&waker)).is_pending() {
            break submitting;
        }
    };
    let writer = std::thread::spawn(move || wal.append(b"flushes").unwrap());
    let (outcomes, _) = outside.told.recv_timeout(DEADLINE).expect("it hangs");
    assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
    writer.join().unwrap();
}
