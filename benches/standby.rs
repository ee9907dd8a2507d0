//! The benefit and cost of a standby: the worst append latency while the primary stalls
//! periodically, with and without a standby, and the throughput when nothing stalls.
//!
//! `cargo bench -p seawall-benches --bench standby -- --seconds 60 --hang 10 --times
//! 2` runs each workload for `--times` periods of `--seconds`, and stalls the disk for `--hang`
//! seconds in the middle of each period. Both directories are on the disk that holds temporary
//! files, so a standby adds no bandwidth here.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use seawall::groups::{EntryKind, GroupLog, GroupOptions};
use seawall::io::{Disk, Failover, Pair, RealDisk};
use seawall::{Options, Wal};
use seawall_test_support::bench_helpers::{argument, median};
use seawall_test_support::gated_disk::{Gate, HangingDisk};

/// The default of `Options::failover_after`.
const AFTER: Duration = Duration::from_millis(100);
const GROUPS: u64 = 1000;

/// A directory on a disk that can hang, with a standby or without.
fn disks(dir: &Path, has_standby: bool) -> (Arc<dyn Disk>, Arc<Gate>) {
    let disk = |name| Arc::new(RealDisk::open_or_create(&dir.join(name)).unwrap()) as Arc<dyn Disk>;
    let (first, gate) = HangingDisk::new(disk("first"));
    if !has_standby {
        return (first, gate);
    }
    let failover = Failover { after: AFTER, back_after: Duration::from_secs(10) };
    (Arc::new(Pair::new(first, disk("second"), failover)), gate)
}

/// Calls `work` repeatedly on each thread. Returns the duration of every call.
fn run(threads: u64, time: Duration, work: impl Fn(u64) + Sync) -> Vec<Duration> {
    let end = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads)
            .map(|thread| {
                let work = &work;
                let end = &end;
                scope.spawn(move || {
                    let mut took = Vec::new();
                    while !end.load(Ordering::Relaxed) {
                        let begun = Instant::now();
                        work(thread);
                        took.push(begun.elapsed());
                    }
                    took
                })
            })
            .collect();
        std::thread::sleep(time);
        end.store(true, Ordering::Relaxed);
        workers.into_iter().flat_map(|worker| worker.join().unwrap()).collect()
    })
}

/// The schedule of disk stalls.
struct Hangs {
    times: u32,
    /// The interval between stalls.
    every: Duration,
    lasts: Duration,
}

/// The longest call while the disk hangs now and then.
fn longest(gate: &Gate, hangs: &Hangs, threads: u64, work: impl Fn(u64) + Sync) -> Duration {
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let between = (hangs.every - hangs.lasts) / 2;
            for _ in 0..hangs.times {
                std::thread::sleep(between);
                gate.close_all();
                std::thread::sleep(hangs.lasts);
                gate.open();
                std::thread::sleep(between);
            }
        });
        run(threads, hangs.every * hangs.times, work).into_iter().max().unwrap_or_default()
    })
}

fn writers(wal: &Wal) -> impl Fn(u64) + Sync {
    move |_| {
        wal.append([7; 256]).unwrap();
    }
}

/// Each thread appends to its groups in turn, an entry to 10 of them at a time.
fn groups(log: &GroupLog) -> impl Fn(u64) + Sync {
    move |thread| {
        let mut batch = log.batch();
        for group in 0..10 {
            let id = 1 + thread * GROUPS / 100 + group;
            let next = log.group(id).unwrap().indexes().unwrap().end;
            batch.append(id, next).unwrap().push(1, EntryKind::ZERO, &[&[7; 256]]).unwrap();
        }
        log.commit(batch).unwrap();
    }
}

fn main() {
    let hangs = Hangs {
        times: argument("--times", 1),
        every: Duration::from_secs_f64(argument("--seconds", 12.0)),
        lasts: Duration::from_secs_f64(argument("--hang", 4.0)),
    };
    println!(
        "longest append while the disk hangs for {:?} in every {:?} (failover_after: {AFTER:?})",
        hangs.lasts, hangs.every
    );
    for has_standby in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let (disk, gate) = disks(dir.path(), has_standby);
        let wal = Options::new().open_on(disk).unwrap();
        let of_writers = longest(&gate, &hangs, 64, writers(&wal));
        drop(wal);
        let dir = tempfile::tempdir().unwrap();
        let (disk, gate) = disks(dir.path(), has_standby);
        let log = GroupOptions::new().open_on(disk).unwrap();
        for id in 1..=GROUPS {
            log.create_group(id, None).unwrap();
        }
        let of_groups = longest(&gate, &hangs, 100, groups(&log));
        let which = if has_standby { "with a standby" } else { "without" };
        println!("  {which:15}  64 writers {of_writers:>10.1?}   1000 groups {of_groups:>10.1?}");
    }

    println!("appends a second while nothing hangs: with a standby / without (lowest and highest round)");
    for more in [Duration::ZERO, Duration::from_millis(1)] {
        println!(
            "  on this disk{}",
            if more.is_zero() { "" } else { ", if a sync takes a millisecond longer" }
        );
        for threads in [1, 8, 64] {
            let ratios = ratios(threads, more, argument("--rounds", 15));
            let low = ratios[0];
            let high = ratios[ratios.len() - 1];
            println!("    {threads:3} writers  {:.3} ({low:.2}-{high:.2})", median(ratios));
        }
    }
}

/// The throughput with a standby relative to that without, on a disk whose syncs take `more`
/// longer. Returns one ratio per round, sorted. The two logs alternate, because the disk's own
/// speed varies by more than the effect being measured.
fn ratios(threads: u64, more: Duration, rounds: usize) -> Vec<f64> {
    let logs = [true, false].map(|has_standby| {
        let dir = tempfile::tempdir().unwrap();
        let (disk, gate) = disks(dir.path(), has_standby);
        gate.slow_down(more);
        (Options::new().open_on(disk).unwrap(), dir)
    });
    let rate = |log: usize| run(threads, Duration::from_millis(100), writers(&logs[log].0)).len() as f64;
    let mut ratios: Vec<f64> = (0..=rounds)
        .map(|_| {
            let order = [0, 1, 1, 0, 0, 1, 1, 0].map(|log| (log, rate(log)));
            let of = |which| order.iter().filter(|(log, _)| *log == which).map(|(_, rate)| rate).sum::<f64>();
            of(0) / of(1)
        })
        // Skip the first round, in which the files are still new.
        .skip(1)
        .collect();
    ratios.sort_unstable_by(f64::total_cmp);
    ratios
}
