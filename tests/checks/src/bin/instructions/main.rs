//! Repeats one operation N times so that its cost can be counted. `benches/instructions.sh` runs it
//! twice under callgrind and subtracts the counts to get the cost of one operation.
//! `benches/calls.sh` counts system calls in the same way.
//!
//! `instructions OPERATION N`, with one of [`OPERATIONS`].

#[cfg(feature = "raft")]
mod raft_loops;

use std::collections::VecDeque;
use std::process::ExitCode;
use std::time::Duration;

use seawall::groups::{EntryKind, GroupOptions};
use seawall::{Batch, Options, Wal};

const OPERATIONS: &str =
    "append|read|iterate|open|batch|hand-loop|ready-loop|writers-8|writers-64|writers-256|tickets";

const RECORD: [u8; 256] = [0x5a; 256];

fn options() -> Options {
    Options::new().segment_size(16 << 20).first_segment_size(16 << 20).idle_marker(Duration::from_hours(1))
}

fn filled(dir: &std::path::Path, records: usize) -> Wal {
    let wal = options().open(dir).unwrap();
    let mut batch = Batch::new();
    for _ in 0..records {
        batch.push(RECORD);
    }
    wal.commit(&batch).unwrap();
    wal
}

fn run(what: &str, times: usize) -> Option<()> {
    let dir = tempfile::tempdir().unwrap();
    match what {
        "append" => {
            let wal = options().open(dir.path()).unwrap();
            for _ in 0..times {
                wal.append(RECORD).unwrap();
            }
        }
        "read" => {
            let wal = filled(dir.path(), 1000);
            let lsns: Vec<_> = wal.iter().map(|r| r.unwrap().lsn()).collect();
            (0..times).for_each(|n| drop(wal.read(lsns[n * 7 % lsns.len()]).unwrap()));
        }
        "iterate" => assert_eq!(filled(dir.path(), times).iter().flatten().count(), times),
        "open" => {
            filled(dir.path(), 10_000).close().unwrap();
            (0..times).for_each(|_| options().open(dir.path()).unwrap().close().unwrap());
        }
        "batch" => batches(dir.path(), times),
        #[cfg(feature = "raft")]
        "hand-loop" => raft_loops::commit_commands::<raft_loops::HandWritten>(dir.path(), times),
        #[cfg(feature = "raft")]
        "ready-loop" => raft_loops::commit_commands::<raft_loops::ReadyLoops>(dir.path(), times),
        "tickets" => {
            let wal = options().open(dir.path()).unwrap();
            let mut batch = Batch::new();
            let mut ahead = VecDeque::new();
            batch.push(RECORD);
            for _ in 0..times {
                ahead.push_back(wal.submit(&batch).unwrap());
                if ahead.len() > 16 << 10 {
                    ahead.pop_front().unwrap().wait().unwrap();
                }
            }
            for ticket in ahead {
                ticket.wait().unwrap();
            }
        }
        _ => {
            writers(&options().open(dir.path()).unwrap(), what.strip_prefix("writers-")?.parse().ok()?, times)
        }
    }
    Some(())
}

/// Batches of eight entries for each of a hundred groups.
fn batches(dir: &std::path::Path, times: usize) {
    let log = GroupOptions::new().wal(options()).open(dir).unwrap();
    (0..100).for_each(|group| drop(log.create_group(group, None).unwrap()));
    for n in 0..times as u64 {
        let mut batch = log.batch();
        for group in 0..100 {
            let mut appender = batch.append(group, 8 * n).unwrap();
            for _ in 0..8 {
                appender.push(1, EntryKind::ZERO, &[&RECORD]).unwrap();
            }
        }
        log.commit(batch).unwrap();
    }
}

/// This many threads, each of which waits for every one of its records.
fn writers(wal: &Wal, threads: usize, times: usize) {
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                for _ in 0..times / threads {
                    wal.append(RECORD).unwrap();
                }
            });
        }
    });
}

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let times = words.get(1).and_then(|n| n.parse().ok());
    match (words.first(), times) {
        (Some(what), Some(times)) if run(what, times).is_some() => ExitCode::SUCCESS,
        _ => {
            eprintln!("instructions {OPERATIONS} N");
            ExitCode::from(2)
        }
    }
}
