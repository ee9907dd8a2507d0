//! Reading a log while its writer runs never reports false corruption or a false torn tail.
//!
//! The writer rotates every few commits and releases immediately, so nearly every read pass races
//! with files being created, deleted or recycled. The default run takes a few seconds. For a long
//! run, set `SEAWALL_LOOKS=200000` and run `cargo test --release --test wal view_races:: --
//! --nocapture`.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use seawall::{LogView, Options, Verdict, VerifyReport, Wal, verify};
use seawall_test_support::process::process_for;
use seawall_test_support::search::sized;

const DIR: &str = "SEAWALL_TEST_LOOKS_DIR";
const SPARES: &str = "SEAWALL_TEST_LOOKS_SPARES";

fn passes() -> u64 {
    std::env::var("SEAWALL_LOOKS").ok().and_then(|n| n.parse().ok()).unwrap_or(sized(400, 2000))
}

/// Uses tmpfs if available, so that syncs are free and the writer is as fast as possible.
fn directory() -> tempfile::TempDir {
    let memory = Path::new("/dev/shm");
    if memory.is_dir() { tempfile::tempdir_in(memory).unwrap() } else { tempfile::tempdir().unwrap() }
}

fn open(dir: &Path, spares: usize) -> Wal {
    Options::new().segment_size(16 << 10).block_align(512).spare_segments(spares).open(dir).unwrap()
}

/// Appends, rotates and releases until `done` is set.
fn write(wal: &Wal, done: &AtomicBool, commits: &AtomicU64) {
    let mut n = 0u64;
    while !done.load(Ordering::Relaxed) {
        // Some blocks of several pages, which stay half written for longer.
        let len = if n.is_multiple_of(7) { 6000 } else { 400 };
        let lsn = wal.append(vec![n.to_le_bytes()[0]; len]).unwrap();
        if n.is_multiple_of(2) {
            wal.release(lsn).unwrap();
        }
        commits.fetch_add(1, Ordering::Relaxed);
        n += 1;
    }
}

/// Runs read passes, and returns a message for each one that reports a problem.
fn false_reports(dir: &Path, passes: u64) -> Vec<String> {
    let problem_in = |report: VerifyReport| (report.verdict() != Verdict::Whole).then(|| report.to_string());
    let mut wrong = Vec::new();
    for n in 0..passes {
        let problem = match n % 4 {
            0 => verify(dir).map(problem_in),
            1 => LogView::open_damaged(dir).map(|view| view.damage().map(ToString::to_string)),
            2 => LogView::open(dir).map(|_| None),
            _ => LogView::open(dir).and_then(|view| view.verify(|_| {})).map(problem_in),
        };
        wrong.extend(problem.unwrap_or_else(|e| Some(e.to_string())).map(|word| format!("pass {n}: {word}")));
    }
    wrong
}

#[test]
fn no_false_corruption_with_fast_writer() {
    for spares in [0, 2] {
        let dir = directory();
        let wal = open(dir.path(), spares);
        wal.append(b"first").unwrap();
        let done = AtomicBool::new(false);
        let commits = AtomicU64::new(0);
        let start = Instant::now();
        let (wrong, completed) = std::thread::scope(|scope| {
            let writer = scope.spawn(|| write(&wal, &done, &commits));
            let mut wrong = Vec::new();
            let mut completed = 0;
            // On a busy machine the writer may barely have started, so also wait for enough
            // releases.
            let is_enough = |completed| completed >= passes() / 2 && wal.stats().segments_released > 50;
            while !is_enough(completed) && !writer.is_finished() {
                wrong.extend(false_reports(dir.path(), 100));
                completed += 100;
            }
            done.store(true, Ordering::Relaxed);
            (wrong, completed)
        });
        let stats = wal.stats();
        println!(
            "{} spares: {} read passes during {} commits and {} releases in {:.1?}: {} false",
            spares,
            completed,
            commits.load(Ordering::Relaxed),
            stats.segments_released,
            start.elapsed(),
            wrong.len()
        );
        assert!(wrong.is_empty(), "{} of {completed} read passes, e.g. {}", wrong.len(), wrong[0]);
    }
}

/// The view's scan of the newest segment ends below what the superblock proves later.
#[test]
fn a_view_that_the_writer_has_passed_verifies_the_newer_records_too() {
    let dir = directory();
    let wal = Wal::open(dir.path()).unwrap();
    wal.append(b"first").unwrap();
    let view = LogView::open(dir.path()).unwrap();
    let second = wal.append(b"second").unwrap();
    wal.close().unwrap();
    let report = view.verify(|_| {}).unwrap();
    assert_eq!(report.verdict(), Verdict::Whole, "{report}");
    assert!(report.end_lsn > second);
}

/// Not a test: the writer process that the next test suspends.
#[test]
fn child() {
    let (Ok(dir), Ok(spares)) = (std::env::var(DIR), std::env::var(SPARES)) else { return };
    let wal = open(dir.as_ref(), spares.parse().unwrap());
    write(&wal, &AtomicBool::new(false), &AtomicU64::new(0));
}

fn signal(child: &Child, which: &str) {
    // The shell has `kill` built in, and a minimal system has no such program.
    let sent = Command::new("sh").args(["-c", &format!("kill {which} {}", child.id())]).status().unwrap();
    assert!(sent.success());
}

/// A writer can be suspended at any point, for longer than a read pass and its retries take.
#[test]
#[cfg_attr(windows, ignore = "Windows has no signal that stops a process")]
fn no_false_corruption_with_suspended_writer() {
    for spares in ["0", "2"] {
        let dir = directory();
        open(dir.path(), 2).append(b"first").unwrap();
        let mut child = process_for("view_races::child")
            .env(DIR, dir.path())
            .env(SPARES, spares)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let mut wrong = Vec::new();
        for stop in 0..passes() / 100 {
            signal(&child, "-CONT");
            std::thread::sleep(Duration::from_micros(300 + stop % 17 * 100));
            wrong.extend(false_reports(dir.path(), 4));
            signal(&child, "-STOP");
            // A suspended writer's half-written block is correctly reported as a torn tail.
            wrong.extend(
                false_reports(dir.path(), 4).into_iter().filter(|w| !w.contains("would be truncated")),
            );
        }
        child.kill().unwrap();
        child.wait().unwrap();
        println!("{spares} spares: {} stops, {} false", passes() / 100, wrong.len());
        assert!(wrong.is_empty(), "{} e.g. {}", wrong.len(), wrong[0]);
    }
}

/// Control: real corruption is found, however busy the writer is.
#[test]
fn real_corruption_is_found_with_fast_writer() {
    let dir = directory();
    let wal = open(dir.path(), 2);
    let kept = wal.append(vec![7; 3000]).unwrap();
    while wal.segments().len() < 3 {
        wal.append(vec![7; 3000]).unwrap();
    }
    let oldest = dir.path().join(seawall::format::segment::file_name(wal.segments()[0].id, wal.first_lsn()));
    let mut bytes = std::fs::read(&oldest).unwrap();
    bytes[8192 + 200] ^= 1;
    std::fs::write(&oldest, bytes).unwrap();
    let done = AtomicBool::new(false);
    let reports: Vec<VerifyReport> = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !done.load(Ordering::Relaxed) && wal.segments().len() < 300 {
                wal.append(vec![7; 3000]).unwrap();
            }
        });
        let reports = (0..(passes() / 50).min(200)).map(|_| verify(dir.path()).unwrap()).collect();
        done.store(true, Ordering::Relaxed);
        reports
    });
    assert!(wal.read(kept).is_err());
    for report in reports {
        assert_eq!((report.verdict(), report.problems.len()), (Verdict::Damaged, 1), "{report}");
        assert_eq!(report.problems[0].file, oldest);
    }
}

/// The same for a Raft log whose groups constantly save snapshots, compact and purge: no group is
/// reported as incomplete, and no replaced snapshot as missing.
#[cfg(feature = "raft")]
#[test]
fn no_false_corruption_with_fast_raft_writer() {
    verify_during_raft_writes(passes() / 10);
    // A new log's superblock records little, so a read pass that the writer overtakes could see an
    // empty log.
    (0..passes() / 40).for_each(|_| verify_during_raft_writes(2));
}

#[cfg(feature = "raft")]
fn verify_during_raft_writes(passes: u64) {
    use raft::eraftpb::{ConfState, Entry, HardState};
    use seawall::raft::RaftOptions;

    let dir = directory();
    let options = Options::new().segment_size(16 << 10).block_align(512);
    let log = RaftOptions::new().create_by_default().node_id(1).wal(options).open(dir.path()).unwrap();
    let members = ConfState::from((vec![1], vec![]));
    let groups = [1, 2, 3].map(|id| log.create_group(id, members.clone()).unwrap());
    let done = AtomicBool::new(false);
    let snapshots = AtomicU64::new(0);
    let write = || {
        let mut index = 0;
        while !done.load(Ordering::Relaxed) {
            index += 1;
            let mut batch = log.batch();
            // The third one lags: its entries are relocated.
            for group in if index % 50 == 0 { 1..=3 } else { 1..=2 } {
                let at = if group == 3 { index / 50 } else { index };
                let mut entry = Entry::default();
                entry.index = at;
                entry.term = 1;
                entry.data = vec![7; 300].into();
                let mut hard = HardState::default();
                hard.term = 1;
                hard.commit = at;
                batch.append(group, &[entry]).unwrap();
                batch.set_hard_state(group, &hard).unwrap();
                batch.set_applied(group, at, 1).unwrap();
            }
            log.commit(batch).unwrap();
            if index % 5 == 0 {
                for group in &groups[..2] {
                    group.save_snapshot(index, members.clone(), [9; 5000]).unwrap();
                    snapshots.fetch_add(1, Ordering::Relaxed);
                }
                let mut batch = log.batch();
                batch.compact(1, index).unwrap();
                batch.compact(2, index - 1).unwrap();
                log.commit(batch).unwrap();
                log.purge().unwrap();
            }
        }
    };
    let (wrong, completed) = std::thread::scope(|scope| {
        let writer = scope.spawn(write);
        let mut wrong = Vec::new();
        let mut completed = 0;
        // Continue until the writer has released segments and saved snapshots.
        let has_worked = || log.wal().stats().segments_released > 5 && snapshots.load(Ordering::Relaxed) > 10;
        while (completed < passes || !has_worked()) && !writer.is_finished() {
            match seawall::raft::verify(dir.path()) {
                Ok(report) if report.verdict() == Verdict::Whole && report.groups == 3 => {}
                Ok(report) => wrong.push(format!("pass {completed}: {report}")),
                Err(e) => wrong.push(format!("pass {completed}: {e}")),
            }
            completed += 1;
        }
        done.store(true, Ordering::Relaxed);
        (wrong, completed)
    });
    let released = log.wal().stats().segments_released;
    println!(
        "{completed} read passes during {} snapshots and {released} releases: {} false",
        snapshots.load(Ordering::Relaxed),
        wrong.len()
    );
    assert!(wrong.is_empty(), "{} e.g. {}", wrong.len(), wrong[0]);
}
