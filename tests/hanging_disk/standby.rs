//! W19: a log with a standby fails over when its primary stalls or fails. No acknowledged data is
//! lost in a failover or a failback.

use std::mem::DropGuard;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime};

use seawall::error::StandbyProblem;
use seawall::io::sim::{Call, CrashStyle, Fault, FaultPlan, SimDisk, SyncFailure, Trigger};
use seawall::io::{Disk, Failover, Pair, RealDisk};
use seawall::repair::{Choice, Plan, undo};
use seawall::{Batch, Error, LogView, Lsn, Options, Wal, verify};
use seawall_test_support::copy::copy_log;
use seawall_test_support::gated_disk::{DEADLINE, Gate, HangingDisk, quick_dir};
use seawall_test_support::raw_records;
use seawall_test_support::search::sized;
use seawall_test_support::wait::until;

/// The failover timeout. High enough that only the gate causes a stall, even on a busy machine.
const AFTER: Duration = Duration::from_secs(1);

/// A primary directory whose I/O can be stalled, and a standby.
struct Disks {
    dir: tempfile::TempDir,
    gate: Arc<Gate>,
}

impl Drop for Disks {
    fn drop(&mut self) {
        self.gate.open();
    }
}

impl Disks {
    fn new() -> Self {
        Disks { dir: quick_dir(), gate: Arc::default() }
    }

    fn first(&self) -> std::path::PathBuf {
        self.dir.path().join("first")
    }

    fn second(&self) -> std::path::PathBuf {
        self.dir.path().join("second")
    }

    /// Options for opens without a gate.
    fn options() -> Options {
        Options::new().segment_size(64 << 10).wait_for_lock(DEADLINE).failover_after(DEADLINE)
    }

    fn open(&mut self) -> Wal {
        self.open_with(Duration::ZERO)
    }

    /// Opens a log that fails back after `back_after`.
    fn open_with(&mut self, back_after: Duration) -> Wal {
        self.open_with_timeouts(AFTER, back_after)
    }

    fn open_with_timeouts(&mut self, after: Duration, back_after: Duration) -> Wal {
        Self::options().open_on(self.pair(after, back_after)).unwrap()
    }

    fn pair(&mut self, after: Duration, back_after: Duration) -> Arc<Pair> {
        let disk = |dir: &Path| Arc::new(RealDisk::open_or_create(dir).unwrap()) as Arc<dyn Disk>;
        let (first, gate) = HangingDisk::new(disk(&self.first()));
        self.gate = gate;
        Arc::new(Pair::new(first, disk(&self.second()), Failover { after, back_after }))
    }
}

impl Disks {
    /// Creates a closed log with `records` records, all but five of them on the standby.
    fn closed_on_the_standby(records: u32) -> Self {
        let mut disks = Disks::new();
        let wal = disks.open();
        append(&wal, 0..5);
        disks.gate.close_all();
        append(&wal, 5..records);
        disks.gate.open();
        wal.close().unwrap();
        drop(wal);
        // The log stays locked until the last abandoned call has returned.
        let first = RealDisk::open(&disks.first()).unwrap();
        assert!(eventually(|| first.lock("lock").is_ok()));
        disks
    }
}

fn append(wal: &Wal, numbers: std::ops::Range<u32>) {
    for n in numbers {
        wal.append([&n.to_le_bytes()[..], &[7; 3000]].concat()).unwrap();
    }
}

fn numbers(records: impl Iterator<Item = seawall::Result<seawall::Record>>) -> Vec<u32> {
    records.map(|r| u32::from_le_bytes(*r.unwrap().payload().first_chunk().unwrap())).collect()
}

#[test]
fn failover_and_failback() {
    let mut disks = Disks::new();
    let wal = disks.open();
    append(&wal, 0..10);
    disks.gate.close_all();
    let begun = Instant::now();
    append(&wal, 10..11);
    let first = begun.elapsed();
    assert!(first >= AFTER && first < DEADLINE / 4, "{first:?}");
    // Rotations, releases and reads of old segments all work during the stall.
    append(&wal, 11..100);
    assert_eq!(numbers(wal.iter()), (0..100).collect::<Vec<_>>());
    assert!(wal.stats().failovers > 0);
    let kept = wal.iter().nth(60).unwrap().unwrap().lsn();
    wal.release(kept).unwrap();
    assert!(eventually(|| wal.health().condition().to_string().starts_with("on its standby")));
    let copy = disks.dir.path().join("copy");
    wal.backup(&copy, |_| Ok(())).unwrap();
    assert_eq!(numbers(Wal::open(&copy).unwrap().iter()), numbers(wal.iter()));
    disks.gate.open();
    let deadline = Instant::now() + DEADLINE;
    // Append until the newest segment is on the primary again.
    let newest = || LogView::open(disks.first()).unwrap().segments().last().unwrap().file_name().to_owned();
    let mut next = 100;
    while !disks.first().join(newest()).exists() {
        assert!(Instant::now() < deadline, "the log does not fail back");
        append(&wal, next..next + 20);
        next += 20;
    }
    let left: Vec<_> = numbers(wal.iter());
    assert_eq!(left, (left[0]..next).collect::<Vec<_>>());
    wal.close().unwrap();
    drop(wal);
    assert!(verify(disks.first()).unwrap().is_ok());
    // The log records its standby, so the open needs no option for it.
    let wal = Disks::options().open(disks.first()).unwrap();
    assert_eq!(numbers(wal.iter()), left);
}

/// The open waits for the first segment, so the normal timeout applies rather than the tenfold one
/// for background calls.
#[test]
fn failover_during_open_of_new_log() {
    let mut disks = Disks::new();
    let pair = disks.pair(AFTER, DEADLINE);
    disks.gate.close("allocate", ".seg");
    let begun = Instant::now();
    let wal = Disks::options().open_on(pair).unwrap();
    let took = begun.elapsed();
    assert!(took >= AFTER && took < 9 * AFTER, "{took:?}");
    assert_eq!(wal.stats().failovers, 1);
    append(&wal, 0..5);
    assert_eq!(numbers(wal.iter()), [0, 1, 2, 3, 4]);
}

fn batch(payload: &[u8]) -> Batch {
    let mut batch = Batch::new();
    batch.push(payload);
    batch
}

/// A kill would lose the later write, because the previous block's header is not final in the file
/// yet.
#[test]
fn no_write_after_block_in_flight() {
    let mut disks = Disks::new();
    let wal = disks.open_with_timeouts(DEADLINE, Duration::ZERO);
    append(&wal, 0..1);
    // This record fills its block exactly.
    let whole = wal.write(batch(&[1; 4040])).unwrap();
    assert_eq!(whole.end().get() % 4096, 0);
    let segment = wal.segments().pop().unwrap();
    disks.gate.close("write", &format!("{:016x}.seg", segment.first_lsn.get()));
    std::thread::scope(|threads| {
        threads.spawn(|| whole.wait().unwrap());
        disks.gate.await_hanging(1);
        let next = threads.spawn(|| wal.write(batch(b"next")).unwrap());
        std::thread::sleep(Duration::from_millis(300));
        let writes = disks.gate.hanging();
        let is_written = next.is_finished();
        disks.gate.open();
        assert_eq!((writes, is_written), (1, false));
        assert!(next.join().unwrap().is_written());
    });
}

/// The standby is removed during one stall and added back, and the next stall must still cause a
/// failover.
#[test]
fn watchdog_survives_standby_replacement() {
    let mut disks = Disks::new();
    let wal = disks.open();
    append(&wal, 0..1);
    disks.gate.close("fdatasync", "seg");
    std::thread::scope(|threads| {
        threads.spawn(|| append(&wal, 1..2));
        disks.gate.await_hanging(1);
        wal.remove_standby().unwrap();
        std::thread::sleep(AFTER * 2);
        disks.gate.open();
    });
    wal.add_standby(disks.second()).unwrap();
    append(&wal, 2..4);
    disks.gate.close_all();
    append(&wal, 4..5);
    assert_eq!(numbers(wal.iter()), (0..5).collect::<Vec<_>>());
}

/// The view saw the segment's first block, which the failover then rewrote to another segment.
#[test]
fn view_detects_abandoned_segment() {
    let mut disks = Disks::new();
    let wal = disks.open();
    disks.gate.close("fdatasync", ".seg");
    let view = std::thread::scope(|threads| {
        let first = threads.spawn(|| append(&wal, 0..1));
        disks.gate.await_hanging(1);
        let view = LogView::open(disks.first()).unwrap();
        first.join().unwrap();
        view
    });
    let left = &view.segments()[0];
    assert_eq!(left.heads().count(), 1);
    assert!(wal.segments().iter().all(|segment| segment.id != left.id()));
    assert!(view.has_released(left.id()).unwrap() && view.has_changed().unwrap());
}

#[test]
fn concurrent_writers_survive_failovers() {
    const STRIDE: u32 = 1_000_000;
    let mut disks = Disks::new();
    // A failover that a busy machine causes does no harm here.
    let wal = disks.open_with_timeouts(AFTER / 20, Duration::ZERO);
    let is_over = AtomicBool::new(false);
    let write = |first: u32| {
        let mut next = first;
        while !is_over.load(Ordering::Relaxed) {
            append(&wal, next..next + 1);
            next += 1;
            std::thread::sleep(Duration::from_millis(2));
        }
        first..next
    };
    let written: Vec<u32> = std::thread::scope(|scope| {
        let stop = DropGuard::new(&is_over, |is_over| is_over.store(true, Ordering::Relaxed));
        let writers = Vec::from_iter((0..8).map(|writer| scope.spawn(move || write(writer * STRIDE))));
        for _ in 0..3 {
            until("the log is on its primary", || wal.health().on_standby.is_none());
            disks.gate.close_all();
            let _stall = disks.gate.open_on_drop();
            until("the log fails over", || wal.health().on_standby.is_some());
        }
        drop(stop);
        writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect()
    });
    let mut found = numbers(wal.iter());
    found.sort_unstable();
    assert_eq!(found, written);
    assert!(wal.stats().failovers >= 3 && !written.is_empty());
}

#[test]
fn close_during_stall_keeps_lock() {
    let mut disks = Disks::new();
    let wal = disks.open();
    append(&wal, 0..5);
    disks.gate.close("fdatasync", ".seg");
    append(&wal, 5..10);
    wal.close().unwrap();
    drop(wal);
    let refused = Disks::options().wait_for_lock(Duration::ZERO).open(disks.first()).unwrap_err();
    assert!(matches!(refused, Error::Locked { .. }), "{refused}");
    disks.gate.open();
    let wal = Disks::options().open(disks.first()).unwrap();
    assert_eq!(numbers(wal.iter()), (0..10).collect::<Vec<_>>());
}

#[test]
fn standby_is_required_only_if_it_may_hold_data() {
    let disks = Disks::new();
    let with = || Disks::options().standby(disks.second()).open(disks.first());
    let away = disks.dir.path().join("away");
    let wal = with().unwrap();
    append(&wal, 0..5);
    // Copy the files of the open log, which simulates a crash.
    let copy = disks.dir.path().join("copy");
    copy_log(&disks.first(), &copy);
    wal.close().unwrap();
    drop(wal);
    std::fs::rename(disks.second(), &away).unwrap();
    // The log was closed with all data on the primary, so it opens without the standby.
    let wal = Disks::options().open(disks.first()).unwrap();
    append(&wal, 5..6);
    drop(wal);

    let problem = |opened: seawall::Result<Wal>| match opened.unwrap_err() {
        Error::Standby { problem, .. } => problem,
        other => panic!("{other}"),
    };
    assert_eq!(problem(Disks::options().open(&copy)), StandbyProblem::Missing);
    let wal = Disks::options().give_up_standby(true).open(&copy).unwrap();
    assert_eq!(numbers(wal.iter()), (0..5).collect::<Vec<_>>());
    drop(wal);
    Disks::options().open(&copy).unwrap();

    assert_eq!(problem(Disks::options().open(&away)), StandbyProblem::OpenedAlone);
    std::fs::rename(&away, disks.second()).unwrap();
    assert_eq!(numbers(with().unwrap().iter()), (0..6).collect::<Vec<_>>());
    let other = disks.dir.path().join("other");
    assert_eq!(problem(Disks::options().standby(disks.second()).open(&other)), StandbyProblem::FirstMissing);
    Wal::open(&other).unwrap();
    assert_eq!(problem(Disks::options().standby(disks.second()).open(&other)), StandbyProblem::AnotherLog);
}

/// At the close, the primary records how far the log got on the standby. The primary fails here and
/// does not stall, because a close skips a directory until its last stalled call has returned.
#[test]
fn outdated_standby_is_refused() {
    let mut disks = Disks::new();
    let wal = disks.open_with_timeouts(DEADLINE, DEADLINE);
    append(&wal, 0..5);
    disks.gate.fail();
    append(&wal, 5..30);
    let older = disks.dir.path().join("older");
    copy_log(&disks.second(), &older);
    append(&wal, 30..60);
    disks.gate.stop_failing();
    wal.close().unwrap();
    drop(wal);
    let newest = disks.dir.path().join("newest");
    std::fs::rename(disks.second(), &newest).unwrap();
    std::fs::rename(&older, disks.second()).unwrap();
    let refused = Disks::options().open(disks.first()).unwrap_err();
    assert!(matches!(refused, Error::Standby { problem: StandbyProblem::Outdated, .. }), "{refused}");
    std::fs::rename(disks.second(), &older).unwrap();
    std::fs::rename(&newest, disks.second()).unwrap();
    assert_eq!(numbers(Disks::options().open(disks.first()).unwrap().iter()), (0..60).collect::<Vec<_>>());
}

#[test]
fn add_standby_while_running() {
    let disks = Disks::new();
    let wal = Disks::options().open(disks.first()).unwrap();
    append(&wal, 0..20);
    let refused = wal.add_standby(disks.first()).unwrap_err();
    assert!(matches!(refused, Error::InvalidOptions { .. }), "{refused}");
    append(&wal, 20..21);
    // A failed attempt can be retried.
    let in_the_way = disks.second().join("superblock");
    std::fs::create_dir_all(&in_the_way).unwrap();
    wal.add_standby(disks.second()).unwrap_err();
    std::fs::remove_dir(in_the_way).unwrap();
    // Another log's directory is refused.
    let other = disks.dir.path().join("other");
    Wal::open(&other).unwrap().append(b"theirs").unwrap();
    let refused = wal.add_standby(&other).unwrap_err();
    assert!(matches!(refused, Error::Standby { problem: StandbyProblem::AnotherLog, .. }), "{refused}");
    assert_eq!(Wal::open(&other).unwrap().iter().count(), 1);
    wal.add_standby(disks.second()).unwrap();
    assert!(matches!(wal.add_standby(disks.second()).unwrap_err(), Error::InvalidOptions { .. }));
    append(&wal, 21..40);
    let held = Disks::options().wait_for_lock(Duration::ZERO).open(disks.second()).unwrap_err();
    assert!(matches!(held, Error::Locked { .. }), "{held}");
    drop(wal);
    assert_eq!(LogView::open(disks.first()).unwrap().standby(), Some(&*disks.second()));
    assert_eq!(numbers(Disks::options().open(disks.first()).unwrap().iter()), (0..40).collect::<Vec<_>>());
}

#[test]
fn standby_is_replaced_while_running() {
    let disks = Disks::new();
    let third = disks.dir.path().join("third");
    let wal = Disks::options().standby(disks.second()).open(disks.first()).unwrap();
    append(&wal, 0..20);
    wal.remove_standby().unwrap();
    wal.remove_standby().unwrap();
    assert_cleared(&disks.second());
    append(&wal, 20..40);
    assert_eq!(LogView::open(disks.first()).unwrap().standby(), None);
    // Another log can now use the directory.
    Wal::open(disks.second()).unwrap();
    wal.add_standby(&third).unwrap();
    append(&wal, 40..60);
    drop(wal);
    assert_eq!(LogView::open(disks.first()).unwrap().standby(), Some(&*third));
    assert_eq!(numbers(Disks::options().open(disks.first()).unwrap().iter()), (0..60).collect::<Vec<_>>());
}

/// An open that waited for the lock sees the standby configuration that the previous owner left.
#[test]
fn standby_change_during_lock_wait() {
    let disks = Disks::new();
    let wal = Disks::options().open(disks.first()).unwrap();
    append(&wal, 0..5);
    let found_before = Disks::options().disk(&disks.first()).unwrap();
    wal.add_standby(disks.second()).unwrap();
    drop(wal);
    let wal = Disks::options().open_on(found_before).unwrap();
    append(&wal, 5..10);
    let found_before = Disks::options().disk(&disks.first()).unwrap();
    wal.remove_standby().unwrap();
    drop(wal);
    let wal = Disks::options().open_on(found_before).unwrap();
    assert_eq!(numbers(wal.iter()), (0..10).collect::<Vec<_>>());
    assert_cleared(&disks.second());
}

/// A copied log still records the original's standby.
#[test]
fn copied_log_does_not_use_original_standby() {
    let disks = Disks::closed_on_the_standby(10);
    let [copy, second_copy, standby] =
        ["copy", "second copy", "standby of the copy"].map(|name| disks.dir.path().join(name));
    for (from, to) in [(disks.first(), &copy), (disks.first(), &second_copy), (disks.second(), &standby)] {
        copy_log(&from, to);
    }
    let refused = Disks::options().open(&copy).unwrap_err();
    assert!(matches!(refused, Error::Standby { problem: StandbyProblem::Missing, .. }), "{refused}");
    let refused = Disks::options().standby(disks.second()).open(&copy).unwrap_err();
    assert!(matches!(refused, Error::Standby { problem: StandbyProblem::AnotherLog, .. }), "{refused}");
    let all: Vec<_> = (0..10).collect();
    let alone = Disks::options().give_up_standby(true).open(&second_copy).unwrap();
    assert_eq!(numbers(alone.iter()), all);
    assert_eq!(numbers(Disks::options().standby(&standby).open(&copy).unwrap().iter()), all);
    let wal = Disks::options().give_up_standby(true).open(&copy).unwrap();
    assert_eq!(numbers(wal.iter()), all);
    assert_eq!(numbers(Disks::options().open(disks.first()).unwrap().iter()), all);
}

/// Both disks are slower than the failover timeout.
#[test]
fn two_slow_disks_make_progress() {
    append_on_two_slow_disks(Duration::from_millis(50));
}

#[test]
fn two_slow_disks_make_progress_with_a_very_short_timeout() {
    append_on_two_slow_disks(Duration::from_millis(1));
}

fn append_on_two_slow_disks(after: Duration) {
    let disks = Disks::new();
    let slow = |dir: &Path| {
        let (disk, gate) = HangingDisk::new(Arc::new(RealDisk::open_or_create(dir).unwrap()));
        gate.slow_down(Duration::from_millis(80));
        disk
    };
    let failover = Failover { after, back_after: Duration::ZERO };
    let pair = Pair::new(slow(&disks.first()), slow(&disks.second()), failover);
    let wal = Arc::new(Disks::options().open_on(Arc::new(pair)).unwrap());
    let (done, is_done) = std::sync::mpsc::channel();
    let theirs = Arc::clone(&wal);
    std::thread::spawn(move || {
        append(&theirs, 0..5);
        done.send(()).unwrap();
    });
    is_done.recv_timeout(DEADLINE).expect("the log makes no progress");
    assert_eq!(numbers(wal.iter()), (0..5).collect::<Vec<_>>());
}

/// Opens a log whose standby can be stalled or failed.
fn with_gated_standby(disks: &mut Disks) -> Wal {
    let disk = |dir: &Path| Arc::new(RealDisk::open_or_create(dir).unwrap()) as Arc<dyn Disk>;
    let (second, gate) = HangingDisk::new(disk(&disks.second()));
    disks.gate = gate;
    let failover = Failover { after: AFTER, back_after: Duration::ZERO };
    Disks::options().open_on(Arc::new(Pair::new(disk(&disks.first()), second, failover))).unwrap()
}

/// `Duration::MAX` means "never fail over on a stall".
#[test]
fn maximum_timeouts_are_accepted() {
    let disks = Disks::new();
    let options = Disks::options().failover_after(Duration::MAX).return_after(Duration::MAX);
    let wal = options.standby(disks.second()).open(disks.first()).unwrap();
    append(&wal, 0..50);
    wal.close().unwrap();
}

/// The disks stall alternately, and briefly both at once.
#[test]
fn alternating_stalls() {
    let disks = Disks::new();
    let hanging = |dir: &Path| HangingDisk::new(Arc::new(RealDisk::open_or_create(dir).unwrap()));
    let (first, one) = hanging(&disks.first());
    let (second, other) = hanging(&disks.second());
    let failover = Failover { after: AFTER / 20, back_after: Duration::ZERO };
    let wal = Disks::options().open_on(Arc::new(Pair::new(first, second, failover))).unwrap();
    let mut next = 0;
    let mut write = |records: u32| {
        append(&wal, next..next + records);
        next += records;
    };
    for _ in 0..3 {
        write(20);
        one.close_all();
        write(20);
        // Stall both disks briefly.
        std::thread::scope(|scope| {
            other.close_all();
            let waits = scope.spawn(|| write(20));
            std::thread::sleep(AFTER / 5);
            one.open();
            waits.join().unwrap();
        });
        other.open();
    }
    assert!(wal.stats().failovers >= 6, "{}", wal.stats().failovers);
    assert_eq!(numbers(wal.iter()), (0..next).collect::<Vec<_>>());
    wal.close().unwrap();
    drop(wal);
    let wal = Disks::options().open(disks.first()).unwrap();
    assert_eq!(numbers(wal.iter()), (0..next).collect::<Vec<_>>());
}

/// The segment manager reads each sealed segment, and must not hold up the preallocation that
/// commits need.
#[test]
fn stalled_reads_do_not_block_writes() {
    let disks = Disks::new();
    let (first, gate) = HangingDisk::new(Arc::new(RealDisk::open_or_create(&disks.first()).unwrap()));
    let second = Arc::new(RealDisk::open_or_create(&disks.second()).unwrap());
    let failover = Failover { after: AFTER / 20, back_after: Duration::ZERO };
    let wal = Disks::options().mmap(false).open_on(Arc::new(Pair::new(first, second, failover))).unwrap();
    append(&wal, 0..5);
    gate.close("read", ".seg");
    let (done, is_done) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            append(&wal, 5..150);
            done.send(()).unwrap();
        });
        let in_time = is_done.recv_timeout(DEADLINE / 2);
        gate.open();
        in_time.expect("the log makes no progress");
    });
    assert_eq!(numbers(wal.iter()), (0..150).collect::<Vec<_>>());
}

/// A slow call on the only working disk must be waited for.
#[test]
fn failed_primary_with_slow_standby() {
    for slow in ["create", "fsync", "fsync directory", "fdatasync"] {
        let (_disks, wal, one, other) = loop {
            let disks = Disks::new();
            let hanging = |dir: &Path| HangingDisk::new(Arc::new(RealDisk::open_or_create(dir).unwrap()));
            let (first, one) = hanging(&disks.first());
            let (second, other) = hanging(&disks.second());
            let failover = Failover { after: AFTER / 20, back_after: Duration::ZERO };
            let wal = Disks::options().open_on(Arc::new(Pair::new(first, second, failover))).unwrap();
            append(&wal, 0..5);
            // On a busy machine a descheduled call can cause a failover, so retry.
            if wal.stats().failovers == 0 {
                break (disks, wal, one, other);
            }
        };
        other.close(slow, "");
        one.fail();
        std::thread::scope(|scope| {
            let waits = scope.spawn(|| append(&wal, 5..10));
            other.await_hanging(1);
            std::thread::sleep(AFTER / 5);
            other.open();
            waits.join().unwrap_or_else(|_| panic!("a slow {slow} on the standby has stopped the log"));
        });
        assert_eq!(numbers(wal.iter()), (0..10).collect::<Vec<_>>());
    }
}

/// The log writes too little to rotate.
#[test]
fn quiet_log_fails_back() {
    let mut disks = Disks::new();
    let wal = disks.open();
    append(&wal, 0..3);
    disks.gate.close_all();
    append(&wal, 3..6);
    assert!(eventually(|| wal.health().on_standby.is_some()));
    disks.gate.open();
    assert!(eventually(|| wal.health().on_standby.is_none()), "{}", wal.health().condition());
    let returned = (6..11).any(|n| {
        std::thread::sleep(AFTER / 10);
        append(&wal, n..n + 1);
        let newest = LogView::open(disks.first()).unwrap().segments().last().unwrap().path().to_owned();
        newest.starts_with(disks.first())
    });
    assert!(returned);
    let kept = numbers(wal.iter());
    assert_eq!(kept, (0..kept.len() as u32).collect::<Vec<_>>());
}

/// The rename of a recycled file completes after the log has abandoned the call.
#[test]
fn late_rename_leaks_no_file() {
    let mut disks = Disks::new();
    let wal = disks.open_with_timeouts(AFTER / 20, Duration::ZERO);
    append(&wal, 0..100);
    wal.release(wal.durable_lsn()).unwrap();
    assert!(eventually(|| wal.stats().spare_segments > 0));
    disks.gate.close("rename", "");
    while wal.stats().failovers == 0 {
        append(&wal, 0..5);
    }
    disks.gate.open();
    let files = || segment_files(&disks.first()) + segment_files(&disks.second());
    let known = || wal.stats().segments + wal.stats().spare_segments + 1;
    // Failed removals are retried at each rotation.
    append(&wal, 0..100);
    wal.release(wal.durable_lsn()).unwrap();
    assert!(eventually(|| files() == known()), "{} files, of which the log knows {}", files(), known());
}

/// On Windows, a rename can take effect and still report an error if another program has the file
/// open.
#[test]
fn failed_but_effective_rename_leaks_no_file() {
    let disks = Disks::new();
    let (disk, gate) = HangingDisk::new(Arc::new(RealDisk::open_or_create(&disks.first()).unwrap()));
    let wal = Disks::options().open_on(disk).unwrap();
    append(&wal, 0..100);
    wal.release(wal.durable_lsn()).unwrap();
    assert!(eventually(|| wal.stats().spare_segments > 0));
    gate.deny_renames(true);
    while wal.append([7; 3000]).is_ok() {}
    gate.deny_renames(false);
    append(&wal, 0..100);
    wal.release(wal.durable_lsn()).unwrap();
    let files = || segment_files(&disks.first());
    let known = || wal.stats().segments + wal.stats().spare_segments + 1;
    assert!(eventually(|| files() == known()), "{} files, of which the log knows {}", files(), known());
}

/// Otherwise an unusable standby would go unnoticed until a failover.
#[test]
fn standby_failure_shows_in_health() {
    let mut disks = Disks::new();
    let wal = with_gated_standby(&mut disks);
    let says = |what: &str| {
        eventually(|| {
            append(&wal, 0..1);
            wal.health().condition().to_string().starts_with(what)
        })
    };
    assert!(says("healthy"));
    disks.gate.close_all();
    assert!(says("its standby is unusable: "), "{}", wal.health().condition());
    disks.gate.open();
    assert!(says("healthy"), "{}", wal.health().condition());
    assert_eq!(wal.stats().failovers, 0);
    wal.close().unwrap();
    let left = names(&disks.second());
    assert!(left.len() == 2 && !left.iter().any(|name| name.to_string_lossy().ends_with(".tmp")), "{left:?}");
}

/// The check for deleted files on the primary still runs.
#[test]
fn deleted_superblock_is_detected_with_stalled_standby() {
    let mut disks = Disks::new();
    let wal = with_gated_standby(&mut disks);
    disks.gate.close_all();
    append(&wal, 0..3);
    assert!(eventually(|| wal.health().standby_failed.is_some()));
    // Moved away first, because Wine keeps a removed file's name while the file is open.
    let moved = disks.dir.path().join("superblock");
    std::fs::rename(disks.first().join("superblock"), &moved).unwrap();
    std::fs::remove_file(moved).unwrap();
    // Write too little to rotate, because a preallocation would notice the deletion too.
    let is_missed = (0..12).any(|_| {
        std::thread::sleep(AFTER / 3);
        wal.append(b"into a file that no open will find").is_err()
    });
    assert!(is_missed);
    let why = wal.poisoned().unwrap().to_string();
    assert!(why.contains(&format!("{}first", std::path::MAIN_SEPARATOR)), "{why}");
}

fn both_in(machine: &SimDisk) -> [Arc<dyn Disk>; 2] {
    ["first", "second"].map(|name| machine.subdir(name).unwrap())
}

/// Waits until `done` holds twice in a row, because background threads may change what it reads.
fn eventually(done: impl Fn() -> bool) -> bool {
    let begun = Instant::now();
    while begun.elapsed() < DEADLINE / 4 {
        if done() && done() {
            return true;
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    false
}

/// A probe that was running when the standby was removed deletes its file a moment later.
fn assert_cleared(standby: &Path) {
    assert!(eventually(|| names(standby) == ["lock"]), "{:?}", names(standby));
}

/// The segment manager fails over first. Before its new segment is ready, a commit preallocates one
/// on the standby too.
///
/// Returns the simulated machine, and the I/O call count and number of records at that point.
/// Returns `None` if the race did not occur in time.
fn race_preallocations() -> Option<(SimDisk, u64, u32)> {
    let machine = SimDisk::new();
    machine.keep_history();
    let [(first, hangs), (second, waits)] = both_in(&machine).map(HangingDisk::new);
    // The segment manager's timeout is ten times as long.
    let failover = Failover { after: AFTER / 5, back_after: DEADLINE };
    let wal = Disks::options().open_on(Arc::new(Pair::new(first, second, failover))).unwrap();
    append(&wal, 0..1);
    let is_ready = eventually(|| wal.stats().segments_prepared == 2);
    hangs.close("create", "");
    // Each rotation requests the next segment.
    let mut next = 1;
    while wal.stats().rotations == 0 {
        append(&wal, next..next + 1);
        next += 1;
    }
    waits.close("create", "reserve");
    let is_made = is_ready && eventually(|| waits.hanging() == 1) && {
        std::thread::scope(|scope| {
            let commit = scope.spawn(|| append(&wal, next..next + 1));
            let in_time = eventually(|| commit.is_finished());
            if !in_time {
                // The commit came so late that it stalled on both disks.
                hangs.open();
                waits.open();
            }
            in_time
        })
    };
    let begun = machine.calls();
    waits.open();
    if is_made {
        append(&wal, next + 1..next + 40);
    }
    hangs.open();
    drop(wal);
    is_made.then_some((machine, begun, next + 1))
}

#[test]
fn concurrent_preallocations() {
    let made = (0..10).find_map(|_| race_preallocations());
    let (machine, begun, records) = made.expect("the machine was too slow ten times");
    // The log opens after a kill at any later call.
    for call in machine.history().into_iter().filter(|call| *call >= begun) {
        let [first, second] = both_in(&machine.before(call).unwrap().kill());
        let wal = Disks::options().open_on(Arc::new(Pair::new(first, second, Failover::NEVER)));
        let found = numbers(wal.unwrap_or_else(|e| panic!("call {call}: {e}")).iter());
        assert!(found.len() >= records as usize, "call {call}: {found:?}");
        assert!(found.iter().copied().eq(0..found.len() as u32), "call {call}: {found:?}");
    }
}

/// With a failed standby, the log frees space for accepted batches just as it does without a
/// standby.
#[test]
fn full_primary_with_failed_standby_does_not_poison() {
    for records in 1..14 {
        let disks = [SimDisk::new(), SimDisk::new()];
        let [first, second] = disks.each_ref().map(|disk| Arc::new(disk.clone()) as Arc<dyn Disk>);
        let pair = Pair::new(first, second, Failover { after: DEADLINE, back_after: Duration::ZERO });
        let wal = Disks::options().max_staged_size(16 << 10).mmap(false).threads(false);
        let wal = wal.open_on(Arc::new(pair)).unwrap();
        append(&wal, 0..records);
        for disk in &disks {
            // Overwrites need new space too, and the only space left is in the log's own files.
            disk.share_files();
            disk.set_space(Some(u64::MAX / 2));
            disk.set_space(Some(u64::MAX / 2 - disk.free_space().unwrap()));
        }
        disks[1].plan(FaultPlan::none().with(Trigger::Since(0), Fault::Os(5)));
        let full = loop {
            if let Err(e) = wal.append([1; 3000]) {
                break e;
            }
        };
        assert!(full.is_full() && wal.poisoned().is_none(), "{records}: {full}");
    }
}

#[test]
fn standby_in_use_cannot_be_removed() {
    let mut disks = Disks::new();
    let wal = disks.open();
    append(&wal, 0..10);
    disks.gate.close_all();
    append(&wal, 10..40);
    let in_use = |removed: seawall::Result<()>| {
        matches!(removed, Err(Error::Standby { problem: StandbyProblem::InUse, .. }))
    };
    assert!(in_use(wal.remove_standby()));
    disks.gate.open();
    let deadline = Instant::now() + DEADLINE;
    let mut next = 40;
    // Retry until the log has failed back and released its segments on the standby.
    while let removed @ Err(_) = wal.remove_standby() {
        assert!(in_use(removed) && Instant::now() < deadline);
        append(&wal, next..next + 20);
        next += 20;
        let newest = wal.iter().last().unwrap().unwrap().lsn();
        wal.release(newest).unwrap();
    }
    assert_cleared(&disks.second());
    // Without a standby, the log waits for a stalled call.
    disks.gate.close_all();
    std::thread::scope(|scope| {
        let appended = scope.spawn(|| append(&wal, next..next + 1));
        std::thread::sleep(AFTER * 3 / 2);
        assert!(!appended.is_finished());
        disks.gate.open();
    });
    append(&wal, next + 1..next + 2);
    let left = numbers(wal.iter());
    assert_eq!(left, (left[0]..next + 2).collect::<Vec<_>>());
}

fn names(dir: &Path) -> Vec<std::ffi::OsString> {
    std::fs::read_dir(dir).unwrap().map(|file| file.unwrap().file_name()).collect()
}

fn segment_files(dir: &Path) -> u64 {
    names(dir).iter().filter(|name| name.to_string_lossy().ends_with(".seg")).count() as u64
}

/// After a power failure at any point of the change, no open mistakes the log for another log or an
/// empty one.
#[test]
fn power_failure_while_removing_standby() {
    let records = |wal: &Wal| wal.iter().map(|r| r.unwrap().into_bytes().to_vec()).collect::<Vec<_>>();
    let of = |disk: &SimDisk| {
        let [first, second] = ["first", "second"].map(|name| disk.subdir(name).unwrap());
        (Arc::clone(&first), Arc::new(Pair::new(first, second, Failover::NEVER)) as Arc<dyn Disk>)
    };
    let options = || Options::new().segment_size(64 << 10).threads(false);
    let mut refused = 0;
    for call in 0.. {
        let disk = SimDisk::new();
        let wal = options().open_on(of(&disk).1).unwrap();
        for n in 0..5 {
            wal.append([n]).unwrap();
        }
        disk.plan(FaultPlan::power_off_at(call));
        let removed = wal.remove_standby();
        let is_over = disk.calls() < call;
        for style in [CrashStyle::LoseAll, CrashStyle::KeepAll, CrashStyle::Chaos(call)] {
            match options().open_on(of(&disk.crash(style)).0) {
                Ok(wal) => assert_eq!(records(&wal).len(), 5, "call {call}, {style:?}"),
                Err(Error::Standby { problem: StandbyProblem::Missing, .. }) => refused += 1,
                Err(e) => panic!("call {call}, {style:?}: {e}"),
            }
            let wal = options().open_on(of(&disk.crash(style)).1).unwrap();
            assert_eq!(records(&wal).len(), 5, "call {call}, {style:?}");
        }
        if is_over {
            removed.unwrap();
            assert!(refused > 0 && call > 5, "{refused}, {call}");
            break;
        }
    }
}

/// The standby holds no data yet, so leftovers of a power failure there must not block the open.
#[test]
fn power_failure_while_adding_standby() {
    let options = || Options::new().segment_size(64 << 10).threads(false);
    let machine = SimDisk::new();
    let [first, _] = both_in(&machine);
    let wal = options().open_on(first).unwrap();
    append(&wal, 0..5);
    drop(wal);
    let open = |machine: &SimDisk| {
        let [first, second] = both_in(machine);
        options().open_on(Arc::new(Pair::new(first, second, Failover::NEVER)))
    };
    let whole = machine.kill();
    whole.keep_history();
    drop(open(&whole).unwrap());
    for call in whole.history() {
        for seed in 0..20 {
            let crashed = whole.before(call).unwrap().crash(CrashStyle::Chaos(call * 20 + seed));
            let wal = open(&crashed).unwrap_or_else(|e| panic!("call {call}, {seed}: {e}"));
            assert_eq!(numbers(wal.iter()), [0, 1, 2, 3, 4], "call {call}, {seed}");
        }
    }
}

#[test]
fn standby_detach_moves_data_to_primary() {
    let disks = Disks::closed_on_the_standby(40);
    assert!(
        !LogView::open(disks.first()).unwrap().segments().iter().all(|s| s.path().starts_with(disks.first()))
    );
    let wal = Disks::options().give_up_standby(true).open(disks.first()).unwrap();
    append(&wal, 40..41);
    drop(wal);
    let left: Vec<_> = std::fs::read_dir(disks.second()).unwrap().map(|f| f.unwrap().file_name()).collect();
    assert_eq!(left, ["lock"]);
    std::fs::remove_dir_all(disks.second()).unwrap();
    assert_eq!(numbers(Disks::options().open(disks.first()).unwrap().iter()), (0..41).collect::<Vec<_>>());
    // The log can be given a new standby.
    let wal = Disks::options().standby(disks.second()).open(disks.first()).unwrap();
    assert_eq!(wal.iter().count(), 41);
}

/// An unreadable standby may still hold data.
#[test]
fn corrupt_standby_is_not_treated_as_empty() {
    let disks = Disks::closed_on_the_standby(30);
    std::fs::write(disks.second().join("superblock"), [7; 8192]).unwrap();
    let refused = Disks::options().give_up_standby(true).open(disks.first()).unwrap_err();
    assert!(matches!(&refused, Error::Corruption(c) if c.file.starts_with(disks.second())), "{refused}");
}

/// Only the lost superblock recorded the standby, so the repair must be told its path.
#[test]
fn superblock_rebuild_with_standby() {
    let disks = Disks::closed_on_the_standby(30);
    std::fs::write(disks.first().join("superblock"), [7; 8192]).unwrap();
    Disks::options().open(disks.first()).unwrap_err();
    let disk = Disks::options().standby(disks.second()).disk(&disks.first()).unwrap();
    let choice = Choice::RebuildSuperblock { owner: None, oldest: None };
    Plan::of(&disk, choice).unwrap().apply(None).unwrap();
    assert_eq!(numbers(Disks::options().open(disks.first()).unwrap().iter()), (0..30).collect::<Vec<_>>());
}

#[test]
fn repair_and_undo_of_corruption_on_standby() {
    let disks = Disks::closed_on_the_standby(10);
    let view = LogView::open(disks.first()).unwrap();
    let there = view.segments().iter().find(|s| s.path().parent() == view.standby()).unwrap();
    let file = there.path().to_owned();
    // Wine cannot replace a file that is open.
    drop(view);
    assert!(file.starts_with(disks.second()));
    let mut bytes = std::fs::read(&file).unwrap();
    // Corrupt the second block on the standby.
    bytes[8192 + 4096 + 1000] ^= 1;
    std::fs::write(&file, &bytes).unwrap();

    let found = verify(disks.first()).unwrap();
    assert_eq!(found.problems.iter().map(|problem| &problem.file).collect::<Vec<_>>(), [&file]);
    let disk = seawall::open_log(&disks.first()).unwrap();
    let done = Plan::of(&disk, Choice::Cut).unwrap().apply(None).unwrap();
    let wal = Disks::options().open(disks.first()).unwrap();
    assert_eq!(numbers(wal.iter()), (0..6).collect::<Vec<_>>());
    wal.close().unwrap();
    drop(wal);
    let copies: Arc<dyn Disk> = Arc::new(RealDisk::open(&done.undo_dir.unwrap()).unwrap());
    undo(&disk, &copies).unwrap();
    let left = verify(disks.first()).unwrap();
    assert_eq!(left.problems.len(), 1, "{left}");
    bytes[8192 + 4096 + 1000] ^= 1;
    // The undo restores the copy into the primary directory.
    std::fs::write(&left.problems[0].file, &bytes).unwrap();
    assert_eq!(numbers(Disks::options().open(disks.first()).unwrap().iter()), (0..10).collect::<Vec<_>>());
}

#[cfg(feature = "raft")]
mod raft {
    use super::*;
    use ::raft::eraftpb::{ConfState, Entry, HardState};
    use seawall::raft::RaftOptions;

    /// Snapshots stay on the primary, so saving one waits out the stall. Other groups do not.
    #[test]
    fn stalled_snapshot_does_not_block_other_groups() {
        let disks = Disks::new();
        let disk = |dir: &Path| Arc::new(RealDisk::open_or_create(dir).unwrap()) as Arc<dyn Disk>;
        let (first, gate) = HangingDisk::new(disk(&disks.first()));
        // Background calls get ten times this timeout.
        let failover = Failover { after: AFTER / 10, back_after: Duration::ZERO };
        let pair = Arc::new(Pair::new(first, disk(&disks.second()), failover));
        let log = RaftOptions::new().create_by_default().wal(Disks::options()).open_on(pair).unwrap();
        let members = ConfState { voters: vec![1], ..ConfState::default() };
        let write = |group: u64, index: u64| {
            let mut batch = log.batch();
            let entry = Entry { index, term: 1, ..Entry::default() };
            batch.append(group, &[entry]).unwrap();
            batch
                .set_hard_state(group, &HardState { term: 1, commit: index, ..HardState::default() })
                .unwrap();
            batch.set_applied(group, index, 1).unwrap();
            log.commit(batch).unwrap();
        };
        for group in [1, 2] {
            log.create_group(group, members.clone()).unwrap();
            write(group, 1);
        }
        std::thread::scope(|scope| {
            gate.close_all();
            let saves = scope.spawn(|| log.group(1).unwrap().save_snapshot(1, members.clone(), b"state"));
            gate.await_hanging(1);
            (2..50).for_each(|index| write(2, index));
            assert!(!saves.is_finished());
            gate.open();
            saves.join().unwrap().unwrap();
        });
        assert_eq!(log.group(1).unwrap().recovered().snapshot, Some((1, 1)));
        // A stalled removal of a snapshot file does not block them either.
        std::thread::scope(|scope| {
            gate.close("remove", "");
            let removes = scope.spawn(|| log.remove_group(1));
            gate.await_hanging(1);
            write(2, 50);
            log.purge().unwrap();
            assert!(!removes.is_finished());
            gate.open();
            removes.join().unwrap().unwrap();
        });
    }
}

/// The lost standby held older segments, and the primary has newer ones.
#[test]
fn repair_after_losing_standby() {
    let disks = Disks::closed_on_the_standby(60);
    let wal = Disks::options().open(disks.first()).unwrap();
    append(&wal, 60..100);
    wal.close().unwrap();
    drop(wal);
    std::fs::remove_dir_all(disks.second()).unwrap();
    let missing = Disks::options().open(disks.first()).unwrap_err();
    assert!(matches!(missing, Error::Standby { problem: StandbyProblem::Missing, .. }), "{missing}");
    let refused = Disks::options().give_up_standby(true).open(disks.first()).unwrap_err();
    assert!(matches!(refused, Error::Corruption(_)), "{refused}");
    // The refused opens changed nothing, so the standby could still be remounted.
    assert!(verify(disks.first()).is_err());
    seawall::forget_standby(&disks.first()).unwrap();
    // The log now has a single directory, with segments missing.
    assert!(!verify(disks.first()).unwrap().is_ok());
    let disk = seawall::open_log(&disks.first()).unwrap();
    Plan::of(&disk, Choice::Cut).unwrap().apply(None).unwrap();
    let wal = Disks::options().open(disks.first()).unwrap();
    let left = numbers(wal.iter());
    assert!(left.len() >= 5 && left.iter().copied().eq(0..left.len() as u32), "{left:?}");
}

/// The primary stayed stalled until the power failed, so it has no record of the writes to the
/// standby.
#[test]
fn open_reports_lost_standby() {
    let machine = SimDisk::new();
    let [first, second] = both_in(&machine);
    let (first, gate) = HangingDisk::new(first);
    let failover = Failover { after: AFTER, back_after: DEADLINE };
    let wal = Disks::options().open_on(Arc::new(Pair::new(first, second, failover))).unwrap();
    append(&wal, 0..3);
    gate.close_all();
    append(&wal, 3..9);
    let [left, _] = both_in(&machine.crash(CrashStyle::LoseAll));
    gate.open();
    let wal = Disks::options().give_up_standby(true).open_on(left).unwrap();
    assert_eq!(numbers(wal.iter()), [0, 1, 2]);
    let lost = wal.recovery().lost_standby.clone();
    assert!(lost.is_some_and(|dir| dir.ends_with("second")), "{}", wal.recovery());
}

/// The standby may hold the last acknowledged records, and the primary cannot tell.
#[test]
#[cfg(unix)]
fn standby_open_error_is_not_treated_as_loss() {
    let mut disks = Disks::new();
    let wal = disks.open_with(DEADLINE);
    append(&wal, 0..3);
    disks.gate.close_all();
    append(&wal, 3..9);
    let crashed = disks.dir.path().join("crashed");
    copy_log(&disks.first(), &crashed);
    disks.gate.open();
    drop(wal);
    std::fs::rename(disks.second(), disks.dir.path().join("away")).unwrap();
    // Even root cannot open a symlink loop.
    std::os::unix::fs::symlink(disks.second(), disks.second()).unwrap();
    for detach in [false, true] {
        let refused = Disks::options().give_up_standby(detach).open(&crashed).unwrap_err();
        assert!(matches!(&refused, Error::Io { path, .. } if *path == disks.second()), "{refused}");
    }
    LogView::open(&crashed).unwrap_err();
    std::fs::remove_file(disks.second()).unwrap();
    std::fs::rename(disks.dir.path().join("away"), disks.second()).unwrap();
    let wal = Disks::options().give_up_standby(true).open(&crashed).unwrap();
    assert_eq!(numbers(wal.iter()), (0..9).collect::<Vec<_>>());
}

/// A segment that was preallocated on the standby is not recycled into the primary.
#[test]
fn reopen_starts_on_primary() {
    let disks = Disks::closed_on_the_standby(60);
    let wal = Disks::options().open(disks.first()).unwrap();
    append(&wal, 60..120);
    assert_eq!(wal.stats().failovers, 0);
    assert_eq!(numbers(wal.iter()), (0..120).collect::<Vec<_>>());
}

/// The power fails during a failover, and again during the recovery.
#[test]
fn double_power_failure_around_failover() {
    let write = |wal: &Wal, n: u32| {
        let mut batch = wal.batch();
        batch.push([&n.to_le_bytes()[..], &[7; 3000]].concat());
        wal.write(&batch).unwrap()
    };
    let styles = |seed: u64| [CrashStyle::LoseAll, CrashStyle::KeepAll, CrashStyle::Chaos(seed)];
    let open = |machine: &SimDisk| {
        let [first, second] = both_in(machine);
        Disks::options().threads(false).open_on(Arc::new(Pair::new(first, second, Failover::NEVER)))
    };
    let machine = SimDisk::new();
    let [first, second] = both_in(&machine);
    let (first, gate) = HangingDisk::new(first);
    let wal = Disks::options().threads(false);
    let wal = wal.open_on(Arc::new(Pair::new(first, second, Failover::NEVER))).unwrap();
    append(&wal, 0..3);
    // The last block is written before its predecessor is durable, so no block confirms the
    // predecessor.
    let durable = write(&wal, 3);
    gate.close("fdatasync", ".seg");
    std::thread::scope(|scope| {
        let waits = scope.spawn(|| durable.wait().unwrap());
        gate.await_hanging(1);
        let last = write(&wal, 4);
        gate.open();
        waits.join().unwrap();
        machine.keep_history();
        // The sync fails, but the block may still reach the primary.
        let fails = Fault::Sync(SyncFailure::KeepsDirty);
        machine.plan(FaultPlan::none().with(Trigger::Nth(Call::Sync, 0), fails));
        last.wait().unwrap();
    });
    assert_eq!(wal.stats().failovers, 1);
    let mut states = 0;
    for call in machine.history().into_iter().step_by(sized(7, 1)) {
        let stopped = machine.before(call).unwrap();
        for style in styles(call) {
            let once = stopped.crash(style);
            once.keep_history();
            drop(open(&once).unwrap_or_else(|e| panic!("{style:?} at call {call}: {e}")));
            for again in once.history() {
                for style_again in styles(again) {
                    states += 1;
                    let twice = once.before(again).unwrap().crash(style_again);
                    let at = format!("{style:?} at call {call}, {style_again:?} at {again}");
                    let found = numbers(open(&twice).unwrap_or_else(|e| panic!("{at}: {e}")).iter());
                    assert!(found == [0, 1, 2, 3] || found == [0, 1, 2, 3, 4], "{at}: {found:?}");
                }
            }
        }
    }
    assert!(states > sized(100, 1000), "{states}");
}

/// The primary was lost. The standby was never used, so its superblock is stale.
#[test]
fn restored_backup_reuses_standby() {
    let disks = Disks::new();
    let write = |wal: &Wal, numbers| {
        append(wal, numbers);
        wal.release(wal.durable_lsn()).unwrap();
    };
    let wal = Disks::options().open(disks.first()).unwrap();
    write(&wal, 0..100);
    wal.add_standby(disks.second()).unwrap();
    write(&wal, 100..200);
    let backup = disks.dir.path().join("backup");
    wal.backup(&backup, |_| Ok(())).unwrap();
    let kept = numbers(wal.iter());
    drop(wal);
    std::fs::remove_dir_all(disks.first()).unwrap();
    std::fs::rename(backup, disks.first()).unwrap();
    let wal = Disks::options().standby(disks.second()).open(disks.first()).unwrap();
    append(&wal, 200..210);
    drop(wal);
    let wal = Disks::options().open(disks.first()).unwrap();
    assert_eq!(numbers(wal.iter()), kept.into_iter().chain(200..210).collect::<Vec<_>>());
}

/// Returns a log without threads that has failed over once, during `write`.
fn failing_over(machine: &SimDisk, options: Options, write: impl Fn(&Wal)) -> Wal {
    let [first, second] = both_in(machine);
    let failover = Failover { back_after: DEADLINE, ..Failover::NEVER };
    let wal = options.threads(false).open_on(Arc::new(Pair::new(first, second, failover))).unwrap();
    append(&wal, 0..3);
    let fails = Fault::Sync(SyncFailure::KeepsDirty);
    machine.plan(FaultPlan::none().with(Trigger::Nth(Call::Sync, 0), fails));
    write(&wal);
    assert_eq!(wal.stats().failovers, 1);
    wal
}

/// Only the lost superblock recorded that the segments are on the standby.
#[test]
fn lost_superblock_is_not_an_empty_log() {
    let machine = SimDisk::new();
    let wal = failing_over(&machine, Disks::options(), |wal| append(wal, 3..60));
    wal.release(wal.durable_lsn()).unwrap();
    drop(wal);
    let left = |name: &String| name.starts_with("first/") && name.ends_with(".seg");
    assert!(!machine.files().iter().any(left), "{:?}", machine.files());
    machine.put("first/superblock", [7; 8192]);
    let [first, _] = both_in(&machine);
    let refused = Disks::options().open_on(Arc::clone(&first)).unwrap_err();
    assert!(matches!(refused, Error::Corruption(_)), "{refused}");
    machine.take("first/superblock");
    let refused = Disks::options().open_on(first).unwrap_err();
    assert!(matches!(refused, Error::Corruption(_)), "{refused}");
    machine.put("first/superblock", [7; 8192]);
    let [first, second] = both_in(&machine);
    let both: Arc<dyn Disk> = Arc::new(Pair::new(first, second, Failover::NEVER));
    let choice = Choice::RebuildSuperblock { owner: None, oldest: None };
    Plan::of(&both, choice).unwrap().apply(None).unwrap();
    assert_eq!(numbers(Disks::options().open_on(both).unwrap().iter()).last(), Some(&59));
}

/// As above, but the primary is full: its reserve is used up and cannot be recreated.
#[test]
fn lost_superblock_on_full_primary_is_not_an_empty_log() {
    let machine = SimDisk::new();
    let first = machine.subdir("first").unwrap();
    let second = SimDisk::new().subdir("second").unwrap();
    let options = || Disks::options().max_staged_size(16 << 10).mmap(false).threads(false);
    let wal = options().open_on(Arc::clone(&first)).unwrap();
    append(&wal, 0..3);
    machine.set_space(Some(u64::MAX / 2));
    machine.set_space(Some(u64::MAX / 2 - machine.free_space().unwrap()));
    let until_full = || while wal.append([1; 3000]).is_ok() {};
    until_full();
    while wal.stats().reserve_bytes > 0 {
        raw_records::submit_from_reserve(&wal, &batch(&[2; 3000])).unwrap().wait().unwrap();
    }
    until_full();
    assert_eq!(wal.stats().reserve_bytes, 0);
    drop(wal);
    let failover = Failover { back_after: DEADLINE, ..Failover::NEVER };
    let wal = options().open_on(Arc::new(Pair::new(Arc::clone(&first), second, failover))).unwrap();
    append(&wal, 3..60);
    wal.release(wal.durable_lsn()).unwrap();
    drop(wal);
    assert!(!machine.files().iter().any(|name| name.ends_with(".seg")), "{:?}", machine.files());
    machine.take("first/superblock");
    let refused = options().open_on(first).unwrap_err();
    assert!(matches!(refused, Error::Corruption(_)), "{refused}");
}

/// The failed block already had its timestamp, but was rewritten to the standby.
#[test]
fn footer_times_exclude_failed_block() {
    use seawall::format::footer::{FOOTER_HEADER, Footer};
    use seawall::format::segment::Generation;
    use seawall::format::{DATA_START, PAGE};

    let machine = SimDisk::new();
    let seconds = Arc::new(AtomicU64::new(100));
    let clock = Arc::clone(&seconds);
    let options = Disks::options()
        .clock(move || SystemTime::UNIX_EPOCH + Duration::from_secs(clock.load(Ordering::Relaxed)));
    let wal = failing_over(&machine, options, |wal| {
        seconds.store(200, Ordering::Relaxed);
        append(wal, 3..60);
    });
    wal.close().unwrap();
    let left = machine.files().into_iter().find(|name| name.starts_with("first/") && name.ends_with(".seg"));
    let bytes = machine.contents(&left.unwrap()).unwrap();
    let generation = Generation::decode(bytes[..PAGE].try_into().unwrap()).unwrap();
    let footer = (DATA_START..bytes.len() as u64).step_by(PAGE).find_map(|at| {
        let end = generation.first_lsn.get() + at - DATA_START;
        let bytes = bytes[usize::try_from(at).unwrap()..].first_chunk::<FOOTER_HEADER>()?;
        Footer::decode(bytes, &generation.identity(), generation.id, Lsn::new(end)).ok()
    });
    assert_eq!(footer.unwrap().times, (100, 100));
}

#[test]
fn a_checkpoint_survives_a_failover_and_a_failback() {
    let mut disks = Disks::new();
    let wal = disks.open();
    let checkpoint = |wal: &Wal, number: u32| {
        let record = wal.iter().map(Result::unwrap).find(|r| r.payload().starts_with(&number.to_le_bytes()));
        wal.checkpoint(record.unwrap().lsn()).unwrap();
    };
    append(&wal, 0..10);
    disks.gate.close_all();
    append(&wal, 10..60);
    checkpoint(&wal, 40);
    assert_eq!(numbers(wal.replay().unwrap()), (41..60).collect::<Vec<_>>());

    disks.gate.open();
    let deadline = Instant::now() + DEADLINE;
    let mut next = 60;
    let newest = || LogView::open(disks.first()).unwrap().segments().last().unwrap().file_name().to_owned();
    while !disks.first().join(newest()).exists() {
        assert!(Instant::now() < deadline, "the log does not fail back");
        append(&wal, next..next + 20);
        next += 20;
    }
    wal.close().unwrap();
    drop(wal);
    let wal = Disks::options().open(disks.first()).unwrap();
    assert_eq!(numbers(wal.replay().unwrap()), (41..next).collect::<Vec<_>>());
    checkpoint(&wal, 50);
    drop(wal);

    drop(Disks::options().give_up_standby(true).open(disks.first()).unwrap());
    assert!(disks.first().join("checkpointed").exists(), "the mark has left with the standby");
    let wal = Disks::options().open(disks.first()).unwrap();
    assert_eq!(numbers(wal.replay().unwrap()), (51..next).collect::<Vec<_>>());
}
