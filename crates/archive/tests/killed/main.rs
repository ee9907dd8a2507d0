//! A process that writes to a thousand groups and archives them is killed at arbitrary points. The
//! archive then restores the log exactly: at the latest restore point, and at earlier seconds.
//!
//! `SEAWALL_KILLS=1000 cargo test -p seawall-archive --test killed` is the long form.

mod history;

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use history::{GROUPS, History};
use seawall::groups::{GroupLog, GroupOptions};
use seawall::{Options, verify};
use seawall_archive::{Archiver, Directory, Error, Moment, restore};

const DIR: &str = "SEAWALL_TEST_ARCHIVER_KILLED_DIR";
const START: u64 = 1_700_000_000;

/// Each batch is written in its own second.
fn second(batch: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(START + batch)
}

fn open(dir: &Path, clock: &Arc<AtomicU64>) -> GroupLog {
    let now = Arc::clone(clock);
    let options = Options::new().segment_size(256 << 10).clock(move || second(now.load(Ordering::Relaxed)));
    GroupOptions::new().wal(options).open(dir).unwrap()
}

/// Not a test: the process to be killed. It prints which batches are certainly archived.
#[test]
fn child() {
    let Ok(dir) = std::env::var(DIR) else { return };
    // Abort on a panic, or the parent would wait for ever for this thread's output.
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::abort();
    }));
    let dir = Path::new(&dir);
    let clock = Arc::new(AtomicU64::new(0));
    // The clock is behind until the number of batches in the log is known.
    let log = open(&dir.join("log"), &clock);
    let mut history = History::up_to(history::batches(&log));
    clock.store(history.batches + 1, Ordering::Relaxed);
    let store = Arc::new(Directory::open(dir.join("archive")).unwrap());
    let mut archiver = Archiver::new(log.wal(), store);
    let done = &AtomicU64::new(history.batches);
    thread::scope(|scope| {
        scope.spawn(move || {
            for run in 1..u64::MAX {
                let before = done.load(Ordering::Acquire);
                archiver.save().unwrap();
                // One write, so that a kill cannot leave half a line.
                std::io::stdout().write_all(format!("\nsaved {before}\n").as_bytes()).unwrap();
                if run.is_multiple_of(8) {
                    archiver.forget_older_than(Duration::from_secs(400)).unwrap();
                }
            }
        });
        loop {
            clock.store(history.batches + 1, Ordering::Relaxed);
            let mut batch = log.batch();
            history.next(Some(&mut batch));
            log.commit(batch).unwrap();
            done.store(history.batches, Ordering::Release);
            if history.batches.is_multiple_of(64) {
                log.purge().unwrap();
            }
        }
    });
}

/// Kills a child `time` after it has saved batch `enough`. Returns the last batch reported as
/// saved.
fn run_and_kill(dir: &Path, enough: u64, time: Duration) -> u64 {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", "child", "--nocapture", "--test-threads=1"]).env(DIR, dir);
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines().map_while(Result::ok);
    let mut saved = lines.filter_map(|line| line.strip_prefix("saved ")?.parse().ok());
    let first = if enough > 0 { saved.find(|n| *n >= enough) } else { None };
    thread::sleep(time);
    child.kill().unwrap();
    let saved = first.into_iter().chain(saved).max();
    let ended = child.wait_with_output().unwrap();
    let said = String::from_utf8_lossy(&ended.stderr);
    assert!(!said.contains("panicked") && !ended.status.success(), "{}: {said}", ended.status);
    saved.unwrap_or(0)
}

#[test]
fn the_log_comes_back_as_it_was() {
    let dir = tempfile::tempdir().unwrap();
    let kills = std::env::var("SEAWALL_KILLS").ok().and_then(|n| n.parse().ok()).unwrap_or(25u64);
    let begun = Instant::now();
    let store = Directory::open(dir.path().join("archive")).unwrap();
    let mut saved = 0;
    let mut restored = 0u64;
    let mut in_between = 0u64;
    let check = |n: u64, moment: Moment| {
        let copy = dir.path().join("copy");
        match restore(&store, &copy, moment) {
            Err(Error::NoMoment) => return None,
            restored => restored.unwrap_or_else(|e| panic!("kill {n}, {moment:?}: {e}")),
        };
        let report = verify(&copy).unwrap();
        assert!(report.is_ok(), "kill {n}, {moment:?}: {report}");
        let log = open(&copy, &Arc::new(AtomicU64::new(1 << 30)));
        let found = history::batches(&log);
        History::up_to(found).compare(&log).unwrap_or_else(|e| panic!("kill {n}, {moment:?}: {e}"));
        drop(log);
        std::fs::remove_dir_all(&copy).unwrap();
        Some(found)
    };
    for n in 0..kills {
        // Some die while they open the log. The others get further each time, however slow the disk
        // is.
        let enough = if n % 2 == 1 { 2 * n + 2 } else { 0 };
        saved = run_and_kill(dir.path(), enough, Duration::from_millis(n * 7919 % 250)).max(saved);
        let Some(latest) = check(n, Moment::Latest) else {
            assert_eq!(saved, 0, "kill {n}: nothing was there");
            continue;
        };
        assert!(latest >= saved, "kill {n}: {saved} batches were saved, and {latest} came back");
        restored += 1;
        if n % 4 == 3 {
            let wanted = latest - n * 31 % 300.min(latest);
            assert_eq!(check(n, Moment::At(second(wanted))), Some(wanted), "kill {n}");
            in_between += 1;
        }
    }
    println!(
        "{kills} kills in {:.0} s; {GROUPS} groups were restored {restored} times as they were last saved, and {in_between} times as of an \
         earlier second; {saved} batches",
        begun.elapsed().as_secs_f64()
    );
    assert!(saved > kills && restored > kills / 2, "too little was saved");
}
