//! The stall watchdog (W15) is cheap: an idle log wakes no thread, and a busy one does not wake its
//! threads for each commit. The test runs alone, because it finds the threads by name.

use std::fs::read_to_string;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use seawall::io::sim::SimDisk;
use seawall::{Batch, Options, Wal};
use seawall_test_support::process::alone;

const COMMITTER: &str = "seawall-commit";
const MANAGER: &str = "seawall-manager";

const SLOW: Duration = Duration::from_millis(100);

/// Returns the voluntary context switches of the named thread. Waits for the thread, because a new
/// thread sets its own name.
fn sleeps(name: &str) -> u64 {
    let begun = Instant::now();
    loop {
        let mut threads = std::fs::read_dir("/proc/self/task").unwrap().map(|thread| thread.unwrap().path());
        // A thread may end meanwhile.
        let own = |path: &PathBuf| read_to_string(path.join("comm")).is_ok_and(|comm| comm.trim() == name);
        let Some(thread) = threads.find(own) else {
            assert!(begun.elapsed() < Duration::from_mins(1), "no thread {name}");
            continue;
        };
        let status = read_to_string(thread.join("status")).unwrap();
        let line = status.lines().find(|line| line.starts_with("voluntary_ctxt_switches")).unwrap();
        return line.split_whitespace().nth(1).unwrap().parse().unwrap();
    }
}

/// A record that is large enough to make a new log preallocate its second segment.
static FIRST: [u8; 64 << 10] = [1; 64 << 10];

fn of_both() -> [u64; 2] {
    [COMMITTER, MANAGER].map(sleeps)
}

/// Waits for the preallocation, the marker block, and the last background checks: one for stalled
/// calls, and one for deleted files, a second after the last write.
fn fall_idle(wal: &Wal) {
    let begun = Instant::now();
    while wal.stats().segments_prepared < 2 || wal.stats().markers == 0 {
        assert!(begun.elapsed() < Duration::from_mins(1));
        std::thread::sleep(Duration::from_millis(10));
    }
    std::thread::sleep(15 * SLOW);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn threads_wake_rarely() {
    if !alone("idle_threads::threads_wake_rarely") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let wal = Options::new()
        .segment_size(16 << 20)
        .first_segment_size(16 << 20)
        .slow_sync(SLOW)
        .open(dir.path())
        .unwrap();
    wal.append(FIRST).unwrap();
    let mut batch = Batch::new();
    batch.push(b"second");
    // No caller waits, so the commit thread flushes, and the segment manager watches it.
    drop(wal.submit(&batch).unwrap());

    fall_idle(&wal);
    // On a slow disk the remaining background work may take a while.
    let begun = Instant::now();
    let idle = loop {
        let before = of_both();
        std::thread::sleep(10 * SLOW);
        let after = of_both();
        if after == before {
            break after;
        }
        assert!(begun.elapsed() < Duration::from_mins(1), "an idle log wakes its threads");
    };

    // One caller commits for a while, within one segment: the committer checks every few
    // milliseconds, the segment manager rarely.
    let begun = Instant::now();
    let mut commits = 0u64;
    while begun.elapsed() < 10 * SLOW && commits < 2000 {
        wal.append(b"one of many").unwrap();
        commits += 1;
    }
    let [committer, manager] = of_both();
    let took = begun.elapsed().as_millis() as u64;
    assert!(committer - idle[0] < 20 + took, "{} times in {took} ms, {commits} commits", committer - idle[0]);
    assert!(
        manager - idle[1] < 20 + took / 20,
        "{} times in {took} ms, {commits} commits",
        manager - idle[1]
    );

    wal.close().unwrap();

    // No caller waits, so the commit thread flushes each batch, on a disk too fast for the segment
    // manager to see the flush. The manager must still wake rarely.
    let wal = Options::new()
        .segment_size(16 << 20)
        .first_segment_size(16 << 20)
        .slow_sync(SLOW)
        .open_on(Arc::new(SimDisk::new()))
        .unwrap();
    wal.append(FIRST).unwrap();
    fall_idle(&wal);
    let begun = Instant::now();
    let mut commits = 0u64;
    let before = sleeps(MANAGER);
    while begun.elapsed() < 10 * SLOW {
        drop(wal.submit(&batch).unwrap());
        std::thread::sleep(Duration::from_millis(1));
        commits += 1;
    }
    let took = begun.elapsed().as_millis() as u64;
    let times = sleeps(MANAGER) - before;
    assert!(times < 20 + took / 20, "{times} times in {took} ms, {commits} commits");
    wal.close().unwrap();

    // The commit thread does not poll while an unsynced write waits for its sync.
    let wal = Options::new().sync_every(10 * SLOW).slow_sync(SLOW).open(dir.path()).unwrap();
    wal.append(b"first").unwrap();
    drop(wal.write(&batch).unwrap());
    let before = sleeps(COMMITTER);
    std::thread::sleep(5 * SLOW);
    let times = sleeps(COMMITTER) - before;
    assert!(times < 50, "{times} times while a write waited for its sync");
}
