//! W15: a stalled I/O call shows in the health, the statistics and the observer while it is
//! stalled, and its return is reported too. So are a poisoned log and a full disk.
//!
//! These tests use a simulated disk, because a real one may be slow enough to count as stalled.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use seawall::io::sim::{Call, Fault, FaultPlan, SimDisk, SyncFailure, Trigger};
use seawall::{Batch, Condition, DiskCall, Error, Health, Observer, Options, Wal};
use seawall_test_support::gated_disk::{Gate, HangingDisk};
use seawall_test_support::raw_records;
use seawall_test_support::wait::until;

/// The stall threshold, long enough for a busy machine.
const SLOW: Duration = Duration::from_millis(150);

/// Records the observer's stall events and the reporting threads.
#[derive(Default)]
struct StallLog {
    lines: Mutex<Vec<(&'static str, DiskCall, String)>>,
    /// If set, any stall event panics.
    quiet: AtomicBool,
}

impl StallLog {
    fn add(&self, what: &'static str, call: &DiskCall) {
        assert!(!self.quiet.load(Ordering::Relaxed), "{what} {call}");
        let thread = std::thread::current().name().unwrap_or_default().to_owned();
        self.lines.lock().push((what, call.clone(), thread));
    }

    /// Returns lines such as `stalled fdatasync` and `resumed fdatasync`.
    fn summary(&self) -> Vec<String> {
        self.lines.lock().iter().map(|(what, call, _)| format!("{what} {}", call.op)).collect()
    }
}

impl Observer for StallLog {
    fn stalled(&self, call: &DiskCall) {
        self.add("stalled", call);
    }
    fn resumed(&self, call: &DiskCall) {
        self.add("resumed", call);
    }
}

struct Fixture {
    gate: Arc<Gate>,
    events: Arc<StallLog>,
    wal: Wal,
}

impl Drop for Fixture {
    fn drop(&mut self) {
        // Otherwise a failed test would wait forever when it closes the log.
        self.gate.open();
    }
}

fn options() -> Options {
    // No idle marker block interferes unless a test asks for it.
    Options::new().segment_size(64 << 10).slow_sync(SLOW).idle_marker(Duration::from_hours(1))
}

/// Returns an idle log: its next segment is preallocated, no I/O is in flight, and no stall was
/// reported.
fn fixture(options: Options) -> Fixture {
    loop {
        let (disk, gate) = HangingDisk::new(Arc::new(SimDisk::new()));
        let events = Arc::new(StallLog::default());
        let wal = options.clone().observer(events.clone()).open_on(disk).unwrap();
        wal.append(b"first").unwrap();
        let is_at_rest = || wal.stats().segments_prepared == 2 && wal.health().longest_call.is_none();
        until("the log is at rest", is_at_rest);
        // On a busy machine a descheduled call can count as a stall, so retry.
        if wal.stats().stalls == 0 {
            return Fixture { gate, events, wal };
        }
    }
}

fn one(payload: &[u8]) -> Batch {
    let mut batch = Batch::new();
    batch.push(payload);
    batch
}

impl Fixture {
    /// Runs `hangs` on another thread and `check` on this one, then opens the gate.
    fn while_stalled<T: Send>(&self, hangs: impl FnOnce() -> T + Send, check: impl FnOnce()) -> T {
        std::thread::scope(|scope| {
            let gate_guard = self.gate.open_on_drop();
            let thread = scope.spawn(hangs);
            check();
            drop(gate_guard);
            thread.join().unwrap()
        })
    }

    /// Checks that a stalled `op` on a file whose name contains `file` is reported once, and that
    /// its return is reported once. `thread` is a prefix of the reporting thread's name.
    fn assert_stall_and_resume(&self, op: &str, file: &str, thread: &str) {
        self.assert_stall_reported(op, file, thread);
        self.assert_resume_reported(op);
    }

    fn assert_stall_reported(&self, op: &str, file: &str, thread: &str) {
        self.gate.await_hanging(1);
        until("the stall is reported", || self.events.lines.lock().len() == 1);
        let stats = self.wal.stats();
        assert_eq!((stats.stalls, stats.stalls_ended), (1, 0));
        assert!(stats.longest_call >= SLOW);
        {
            let lines = self.events.lines.lock();
            let (what, call, by) = &lines[0];
            assert_eq!((*what, call.op), ("stalled", op));
            assert!(by.starts_with(thread), "reported by {by}");
            assert!(call.file.to_string_lossy().contains(file), "{call}");
            assert!(call.lasts >= SLOW && call.since.elapsed() >= call.lasts, "{call}");
        }
        let first = self.busy_with(op, file);
        let then = self.busy_with(op, file);
        assert!(then > first, "the duration must grow");
    }

    fn assert_resume_reported(&self, op: &str) {
        self.gate.open();
        until("the resume is reported", || self.events.lines.lock().len() == 2);
        let resumed = self.events.lines.lock()[1].clone();
        assert_eq!((resumed.0, resumed.1.op), ("resumed", op));
        assert!(resumed.1.lasts >= SLOW, "{}", resumed.1);
        until("nothing hangs", || self.wal.health().longest_call.is_none());
        assert!(self.wal.health().is_healthy());
        let stats = self.wal.stats();
        assert_eq!((stats.stalls, stats.stalls_ended), (1, 1));
    }

    fn busy_after(&self, time: Duration) {
        until("busy", || matches!(self.wal.health().condition(), Condition::Busy(call) if call.lasts > time));
    }

    fn busy_with(&self, op: &str, file: &str) -> Duration {
        match self.wal.health().condition() {
            Condition::Busy(call) => {
                assert_eq!(call.op, op);
                assert!(call.file.to_string_lossy().contains(file), "{call}");
                call.lasts
            }
            other => panic!("{other}"),
        }
    }
}

#[test]
fn w15_stalled_sync_on_caller_thread() {
    let fixture = fixture(options());
    fixture.gate.close("fdatasync", ".seg");
    let appended = fixture.while_stalled(
        || fixture.wal.append(b"hangs"),
        || {
            fixture.assert_stall_reported("fdatasync", ".seg", "seawall-");
            // Reported once, however long it lasts.
            fixture.busy_after(4 * SLOW);
            assert_eq!(fixture.events.summary(), ["stalled fdatasync"]);
            assert!(fixture.wal.health().oldest_write.unwrap() >= 4 * SLOW);
            fixture.assert_resume_reported("fdatasync");
            assert!(fixture.events.lines.lock()[1].1.lasts >= 4 * SLOW);
        },
    );
    appended.unwrap();
    assert_eq!(fixture.wal.health().oldest_write, None, "all is durable");
    assert_eq!(fixture.wal.stats().slow_syncs, 1);
}

#[test]
fn w15_stalled_write_on_caller_thread() {
    let fixture = fixture(options());
    fixture.gate.close("write", ".seg");
    let check = || fixture.assert_stall_and_resume("write", ".seg", "seawall-");
    fixture.while_stalled(|| fixture.wal.append(b"hangs"), check).unwrap();
}

#[test]
fn w15_stalled_sync_on_commit_thread() {
    let fixture = fixture(options());
    fixture.gate.close("fdatasync", ".seg");
    let ticket = fixture.wal.submit(one(b"hangs")).unwrap();
    fixture.gate.await_hanging(1);
    let behind = fixture.wal.submit(one(b"behind it")).unwrap();
    fixture.assert_stall_and_resume("fdatasync", ".seg", "seawall-manager");
    ticket.wait().unwrap();
    behind.wait().unwrap();
    assert_eq!(fixture.wal.health().oldest_write, None);
}

/// The commit thread writes a marker block when the log goes idle, and no caller waits for it.
#[test]
fn w15_stalled_marker_block() {
    let fixture = fixture(options().idle_marker(Duration::from_millis(1)));
    until("the first marker block", || fixture.wal.stats().markers > 0);
    until("all is quiet", || fixture.wal.health().oldest_write.is_none());
    // The append goes through; then the log falls idle.
    fixture.gate.close_after(1, "write", ".seg");
    fixture.wal.append(b"in time").unwrap();
    fixture.assert_stall_and_resume("write", ".seg", "seawall-manager");
}

/// Stalls repeat after the log has gone idle, so a sleeping thread must be woken to act as the
/// watchdog.
#[test]
fn w15_stall_after_idle_period() {
    let fixture = fixture(options().idle_marker(Duration::from_millis(1)));
    for round in 1..=3u64 {
        // Wait until no thread is watching any more.
        until("the log sleeps", || fixture.wal.health().oldest_write.is_none());
        std::thread::sleep(3 * SLOW);
        fixture.gate.close("fdatasync", ".seg");
        let check = || until("the stall is reported", || fixture.wal.stats().stalls == round);
        fixture.while_stalled(|| fixture.wal.append(b"hangs"), check).unwrap();
        until("the resume is reported", || fixture.wal.stats().stalls_ended == round);
    }
    let expected: Vec<_> = (0..3).flat_map(|_| ["stalled fdatasync", "resumed fdatasync"]).collect();
    until("the observer has all events", || fixture.events.summary().len() >= expected.len());
    assert_eq!(fixture.events.summary(), expected);
}

/// Forces a rotation, and with it the next preallocation, while `op` on `file` stalls. `shown` is
/// part of the reported file name.
fn stall_segment_manager(op: &'static str, file: &str, shown: &str) {
    let fixture = fixture(options());
    fixture.gate.close(op, file);
    for _ in 0..5 {
        fixture.wal.append([7; 15_000]).unwrap();
    }
    // Commits continue in the segment that was already preallocated.
    assert_eq!(fixture.wal.health().oldest_write, None);
    fixture.assert_stall_and_resume(op, shown, "seawall-commit");
}

#[test]
fn w15_stalled_preallocation() {
    // The third segment is preallocated when the second becomes active.
    for op in ["create", "allocate", "write", "fsync"] {
        stall_segment_manager(op, "00000000000000000003-", "00000000000000000003-");
    }
    stall_segment_manager("fsync directory", "directory", "");
}

/// The log is idle, and an earlier preallocation failed. The append that needs the segment starts
/// no flush, so the segment manager must wake the watchdog itself.
#[test]
fn w15_stalled_preallocation_while_idle() {
    let fixture = fixture(options().idle_marker(Duration::from_millis(1)));
    fixture.gate.let_fail(true);
    fixture.gate.close("allocate", ".seg");
    // Each batch nearly fills a segment, regardless of marker blocks in between.
    let mut most_of_a_segment = Batch::new();
    for _ in 0..3 {
        most_of_a_segment.push([7; 15_000]);
    }
    (0..2).for_each(|_| assert!(fixture.wal.commit(&most_of_a_segment).is_ok()));
    fixture.gate.await_hanging(1);
    fixture.gate.open();
    until("the preallocation fails", || fixture.wal.stats().background_errors == 1);
    until("the log sleeps", || fixture.wal.health().oldest_write.is_none());
    std::thread::sleep(3 * SLOW);
    fixture.events.lines.lock().clear();
    let before = fixture.wal.stats().stalls;
    let blocks = fixture.wal.stats().blocks;

    fixture.gate.let_fail(false);
    fixture.gate.close("allocate", ".seg");
    let check = || {
        until("the stall is reported", || {
            fixture.wal.stats().stalls > before && !fixture.events.lines.lock().is_empty()
        });
        assert_eq!(fixture.wal.stats().blocks, blocks, "no flush came before");
        assert_eq!(fixture.events.lines.lock()[0].2, "seawall-commit");
        assert!(fixture.wal.health().is_stuck(SLOW));
    };
    fixture.while_stalled(|| fixture.wal.append([7; 15_000]), check).unwrap();
}

#[test]
fn w15_stalled_superblock_or_footer() {
    stall_segment_manager("write", "superblock", "superblock");
    stall_segment_manager("fdatasync", "superblock", "superblock");
    stall_segment_manager("fsync", "00000000000000000001-", "00000000000000000001-");
}

#[test]
fn w15_commit_waiting_for_segment_counts_as_stuck() {
    let fixture = fixture(options());
    fixture.gate.close("fsync", "00000000000000000003-");
    let fill = || (0..9).map(|_| fixture.wal.append([7; 15_000])).collect::<Result<Vec<_>, _>>();
    let check = || {
        until("a write waits", || fixture.wal.health().oldest_write.is_some_and(|waits| waits > SLOW));
        assert!(fixture.wal.health().is_stuck(SLOW));
        fixture.busy_after(SLOW);
        fixture.busy_with("fsync", "00000000000000000003-");
    };
    fixture.while_stalled(fill, check).unwrap();
    assert_eq!(fixture.wal.health().oldest_write, None);
    assert!(!fixture.wal.health().is_stuck(SLOW));
}

#[test]
fn w15_stalled_release() {
    for (op, file, spares) in [("fdatasync", "superblock", 2), ("remove", ".seg", 0)] {
        let fixture = fixture(options().spare_segments(spares));
        let appended: Vec<_> = (0..12).map(|_| fixture.wal.append([7; 15_000]).unwrap()).collect();
        until("footers are written", || {
            fixture.wal.stats().segments_sealed == fixture.wal.stats().rotations
                && fixture.wal.health().longest_call.is_none()
        });
        fixture.gate.close(op, file);
        // Either thread may report it: the commit thread is woken, and the segment manager may
        // still be watching.
        fixture
            .while_stalled(
                || fixture.wal.release(appended[11]),
                || fixture.assert_stall_and_resume(op, file, "seawall-"),
            )
            .unwrap();
        assert!(fixture.wal.stats().segments_released > 0);
    }
}

/// A stalled call that then fails is reported as resumed too.
#[test]
fn w15_stalled_call_that_fails() {
    let fixture = fixture(options());
    fixture.gate.close("fdatasync", ".seg");
    fixture.gate.let_fail(true);
    let check = || until("the stall is reported", || fixture.wal.stats().stalls == 1);
    fixture.while_stalled(|| fixture.wal.append(b"hangs"), check).unwrap_err();
    until("the resume is reported", || fixture.events.summary().len() >= 2);
    assert_eq!(fixture.events.summary(), ["stalled fdatasync", "resumed fdatasync"]);
    assert!(poisoned_why(&fixture.wal.health()).contains("fdatasync"));
    assert!(fixture.wal.health().longest_call.is_none());
}

/// Negative control: fast calls are never reported, and the log stays healthy.
#[test]
fn fast_calls_are_not_reported() {
    let fixture = fixture(options().slow_sync(Duration::from_secs(30)).idle_marker(Duration::from_millis(1)));
    fixture.events.quiet.store(true, Ordering::Relaxed);
    std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| {
                for n in 0..60u8 {
                    let lsn = match n % 3 {
                        0 => fixture.wal.append([n; 3000]).unwrap(),
                        _ => fixture.wal.submit(one(&[n; 3000])).unwrap().wait().unwrap().first,
                    };
                    if n % 20 == 19 {
                        fixture.wal.release(lsn).unwrap();
                    }
                    assert!(fixture.wal.health().is_healthy());
                }
            });
        }
    });
    fixture.wal.close().unwrap();
    let stats = fixture.wal.stats();
    assert!(stats.rotations > 2 && stats.segments_released > 0);
    assert_eq!((stats.stalls, stats.stalls_ended, stats.longest_call), (0, 0, Duration::ZERO));
    assert_eq!(fixture.wal.health().oldest_write, None);
}

/// When both threads stall, as with a hung device, the caller of `health` reports the stall.
#[test]
fn w15_health_reports_when_all_threads_stall() {
    let fixture = fixture(options());
    fixture.gate.close("fdatasync", "");
    let tickets: Vec<_> = (0..5).map(|_| fixture.wal.submit(one(&[7; 15_000])).unwrap()).collect();
    fixture.gate.await_hanging(2);
    until("both stalls are reported", || {
        fixture.wal.health().is_stuck(SLOW) && fixture.wal.stats().stalls >= 2
    });
    let events = fixture.events.lines.lock().clone();
    assert!(events.iter().all(|(what, ..)| *what == "stalled"), "{events:?}");
    // No background thread was left to report the second stall.
    let here = std::thread::current().name().unwrap_or_default().to_owned();
    assert!(events.iter().any(|(.., thread)| *thread == here), "{events:?}");
    fixture.gate.open();
    assert!(tickets.into_iter().all(|ticket| ticket.wait().is_ok()));
    until("all resumes are reported", || fixture.wal.stats().stalls_ended == fixture.wal.stats().stalls);
}

#[test]
fn w15_observer_may_call_health() {
    #[derive(Default)]
    struct CallsHealth(Mutex<Option<Wal>>, AtomicBool);
    impl Observer for CallsHealth {
        fn stalled(&self, _: &DiskCall) {
            let busy = self.0.lock().as_ref().is_some_and(|wal| !wal.health().is_healthy());
            self.1.store(busy, Ordering::Relaxed);
        }
    }
    let (disk, gate) = HangingDisk::new(Arc::new(SimDisk::new()));
    let calls_health = Arc::new(CallsHealth::default());
    let wal = options().observer(calls_health.clone()).open_on(disk).unwrap();
    *calls_health.0.lock() = Some(wal.clone());
    wal.append(b"first").unwrap();
    gate.close("fdatasync", ".seg");
    let gate_guard = gate.open_on_drop();
    let ticket = wal.submit(one(b"hangs")).unwrap();
    until("the observer calls health", || calls_health.1.load(Ordering::Relaxed));
    drop(gate_guard);
    ticket.wait().unwrap();
    // Break the reference cycle between the observer and the log.
    calls_health.0.lock().take();
}

/// Without threads there is no watchdog, but `health` is still accurate and reports the stall
/// itself.
#[test]
fn health_without_threads() {
    let fixture = fixture(options().threads(false));
    fixture.gate.close("fdatasync", ".seg");
    let check = || {
        fixture.busy_after(2 * SLOW);
        assert!(fixture.wal.health().is_stuck(SLOW));
    };
    fixture.while_stalled(|| fixture.wal.append(b"hangs"), check).unwrap();
    assert!(fixture.wal.health().is_healthy());
    let stats = fixture.wal.stats();
    assert_eq!((stats.stalls, stats.stalls_ended), (1, 1));
    assert_eq!(fixture.events.summary(), ["stalled fdatasync", "resumed fdatasync"]);
}

fn poisoned_why(health: &Health) -> String {
    match health.condition() {
        Condition::Poisoned(why) => why.to_string(),
        other => panic!("{other}"),
    }
}

#[test]
fn w15_health_reports_poisoning() {
    for threads in [false, true] {
        let disk = SimDisk::new();
        let wal = options().threads(threads).open_on(Arc::new(disk.clone())).unwrap();
        wal.append(b"first").unwrap();
        assert!(wal.health().is_healthy());
        disk.plan(FaultPlan::none().with(Trigger::From(Call::Sync, 0), Fault::Sync(SyncFailure::DropsPages)));
        let error = wal.append(b"lost").unwrap_err();
        let health = wal.health();
        assert!(poisoned_why(&health).contains("fdatasync"), "{}", health.condition());
        assert!(health.is_stuck(Duration::MAX));
        disk.plan(FaultPlan::none());
        drop(wal.append(b"timed out"));
        assert_matches!(error, Error::Io { op: "fdatasync", .. } | Error::Poisoned { .. });
        assert!(poisoned_why(&wal.health()).contains("fdatasync"), "for ever");
        drop(wal.close());
        assert!(poisoned_why(&wal.health()).contains("fdatasync"));
    }
}

#[test]
fn w15_health_reports_full_disk() {
    let disk = SimDisk::new();
    let wal = options().threads(false).open_on(Arc::new(disk.clone())).unwrap();
    wal.append([0; 100]).unwrap();
    disk.set_space(Some(0));
    let full = (0..200).find_map(|_| wal.append([0; 3000]).err()).unwrap();
    assert!(full.is_full());
    match wal.health().condition() {
        Condition::Full(why) => assert!(why.is_full(), "{why}"),
        other => panic!("{other}"),
    }
    assert!(!wal.health().is_stuck(Duration::ZERO), "a full disk fails writes instead of stalling them");
    // Writes from the reserve still work, and do not clear the condition.
    raw_records::submit_from_reserve(&wal, &one(b"frees room")).unwrap().wait().unwrap();
    assert_matches!(wal.health().condition(), Condition::Full(_));
    disk.set_space(None);
    assert!(matches!(wal.health().condition(), Condition::Full(_)), "no preallocation was retried yet");
    (0..200).for_each(|_| drop(wal.append([0; 3000])));
    assert!(wal.health().is_healthy(), "{}", wal.health().condition());
}

/// Otherwise the write could reach the file after another open has written there.
#[test]
fn close_waits_for_stalled_write() {
    let Fixture { gate, events, wal } = &fixture(options());
    gate.close("write", ".seg");
    let writer = wal.clone();
    let closer = wal.clone();
    // The thread that reports the call panics, and poisons the log.
    events.quiet.store(true, Ordering::Relaxed);
    let append = std::thread::spawn(move || writer.append(b"hangs"));
    gate.await_hanging(1);
    until("the log is poisoned", || wal.poisoned().is_some());
    let close = std::thread::spawn(move || closer.close());
    std::thread::sleep(SLOW);
    assert!(!close.is_finished(), "the write is still under way");
    events.quiet.store(false, Ordering::Relaxed);
    gate.open();
    assert_matches!(close.join().unwrap(), Err(Error::Poisoned { .. }));
    assert_matches!(append.join().unwrap(), Err(Error::Poisoned { .. }));
}

/// Otherwise the first block would queue behind the zero-fill of the second segment. If the block
/// stalls, the preallocation starts after 10 ms anyway.
#[test]
fn first_block_delays_preallocation() {
    let (disk, gate) = HangingDisk::new(Arc::new(SimDisk::new()));
    let wal = options().open_on(disk).unwrap();
    let _gate_guard = gate.open_on_drop();
    gate.close("fdatasync", wal.disk().list().unwrap().iter().find(|name| name.contains(".seg")).unwrap());
    let begun = Instant::now();
    let _ticket = wal.submit(one(b"first")).unwrap();
    until("the second segment is ready", || wal.stats().segments_prepared == 2);
    assert!(begun.elapsed() >= Duration::from_millis(10), "{:?}", begun.elapsed());
}

#[test]
fn segment_is_prepared_once_in_superblock() {
    let (disk, gate) = HangingDisk::new(Arc::new(SimDisk::new()));
    let wal = options().open_on(disk).unwrap();
    let _gate_guard = gate.open_on_drop();
    gate.close("write", "superblock");
    wal.append(b"first").unwrap();
    gate.await_hanging(1);
    assert_eq!(wal.stats().segments_prepared, 1);
    gate.open();
    until("the second segment is ready", || wal.stats().segments_prepared == 2);
}
