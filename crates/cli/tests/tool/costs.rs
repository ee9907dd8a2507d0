//! Measures the reads of a command with the counters of `/proc`.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use seawall::{Batch, Options, Wal};

use crate::read_counts::Reads;

const RECORDS: u64 = 100_000;

/// Writes a plain log of small records, and returns its size in bytes.
fn plain_log(dir: &Path, segment_size: u64) -> u64 {
    let wal = Options::new().segment_size(segment_size).open(dir).unwrap();
    for _ in 0..RECORDS / 1000 {
        let mut batch = Batch::new();
        for _ in 0..1000 {
            batch.push([7; 16]);
        }
        wal.commit(batch).unwrap();
    }
    wal.close().unwrap();
    wal.durable_lsn().get()
}

#[test]
fn learning_the_kind_of_a_plain_log_takes_one_buffered_pass() {
    let dir = tempfile::tempdir().unwrap();
    let bytes = plain_log(dir.path(), 256 << 10);
    // Less than one more pass is left for opening the log.
    for (command, passes) in [("verify", 2), ("inspect", 4)] {
        let reads = Reads::of_command(&[command, dir.path().to_str().unwrap()]);
        println!("{command} of {bytes} bytes: {reads:?}");
        assert!(reads.calls < RECORDS / 50 && reads.bytes < (passes + 1) * bytes, "{command}: {reads:?}");
    }
}

#[test]
fn tail_does_not_scan_an_unchanged_log_at_each_poll() {
    let dir = tempfile::tempdir().unwrap();
    let bytes = plain_log(dir.path(), 4 << 20);
    let mut tail = Command::new(env!("CARGO_BIN_EXE_seawall"))
        .args(["tail", "--every", "0", "--count", "1", dir.path().to_str().unwrap()])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    // Each poll makes at least one call.
    let start = Instant::now();
    let mut reads = Reads::of_process(tail.id());
    while reads.calls < 10_000 && start.elapsed() < Duration::from_secs(120) {
        std::thread::sleep(Duration::from_millis(10));
        reads = Reads::of_process(tail.id());
    }
    let wal = Wal::open(dir.path()).unwrap();
    wal.append(b"after the pause").unwrap();
    while tail.try_wait().unwrap().is_none() && start.elapsed() < Duration::from_secs(180) {
        std::thread::sleep(Duration::from_millis(10));
    }
    tail.kill().unwrap();
    let shown = tail.wait_with_output().unwrap().stdout;
    println!("tail of {bytes} bytes: {reads:?}");
    assert!(reads.bytes < 80 * bytes, "{reads:?}");
    assert!(String::from_utf8(shown).unwrap().contains("after the pause"));
}
