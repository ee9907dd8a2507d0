//! The effect of the scrubber on commit latency.
//!
//! `cargo bench -p seawall-benches --bench scrub -- --rounds 10 --seconds 3 --rate 8` alternates
//! between a log that is scrubbed without a pause, at `--rate` MiB/s, and one that is not.

use std::time::{Duration, Instant};

use seawall::groups::{GroupLog, GroupOptions};
use seawall_test_support::bench_helpers::{argument, median};

const WRITERS: u64 = 8;

/// The latencies of the commits of all writers during `time`, in microseconds and ascending.
fn latencies(log: &GroupLog, time: Duration) -> Vec<f64> {
    let end = Instant::now() + time;
    let write = |id| {
        let group = log.group(id).unwrap();
        let mut took = Vec::new();
        while Instant::now() < end {
            let begun = Instant::now();
            group.append(&[[7; 256]]).unwrap().1.wait().unwrap();
            took.push(begun.elapsed().as_secs_f64() * 1e6);
        }
        took
    };
    let mut all: Vec<f64> = std::thread::scope(|scope| {
        let writers: Vec<_> = (0..WRITERS).map(|id| scope.spawn(move || write(id))).collect();
        writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect()
    });
    all.sort_unstable_by(f64::total_cmp);
    all
}

/// The p50, p99 and p99.9 of one run on a new log that has sealed segments.
fn run(rate: Option<u64>, time: Duration) -> [f64; 3] {
    let dir = tempfile::tempdir().unwrap();
    let options =
        rate.into_iter().fold(GroupOptions::new(), |o, rate| o.scrub(rate << 20, Duration::from_millis(1)));
    let log = options.open(dir.path()).unwrap();
    let groups: Vec<_> = (0..WRITERS).map(|id| log.create_group(id, None).unwrap()).collect();
    while log.wal().segments().iter().filter(|s| s.sealed).map(|s| s.file_bytes).sum::<u64>() < 64 << 20 {
        groups[0].append(&vec![[7; 256]; 1000]).unwrap().1.wait().unwrap();
    }
    // Let the footers and the next segment be written.
    latencies(&log, Duration::from_secs(1));
    let all = latencies(&log, time);
    [500, 990, 999].map(|permille| all[all.len() * permille / 1000])
}

fn main() {
    let rate = argument("--rate", 8);
    let time = Duration::from_secs_f64(argument("--seconds", 3.0));
    let round = |n: u32| match n % 2 {
        0 => (run(None, time), run(Some(rate), time)),
        _ => {
            let with = run(Some(rate), time);
            (run(None, time), with)
        }
    };
    let rounds: Vec<_> = (0..argument("--rounds", 10)).map(round).collect();
    println!(
        "commit latency of {WRITERS} writers in µs, medians of {} rounds; scrubbing at {rate} MiB/s",
        rounds.len()
    );
    println!("| percentile | without | with | ratio | lowest and highest ratio |\n|---|---|---|---|---|");
    for (n, name) in ["p50", "p99", "p99.9"].into_iter().enumerate() {
        let (without, with): (Vec<f64>, Vec<f64>) =
            rounds.iter().map(|(without, with)| (without[n], with[n])).unzip();
        let ratios: Vec<f64> = with.iter().zip(&without).map(|(with, without)| with / without).collect();
        let (low, high) = ratios.iter().fold((f64::MAX, 0.0), |(low, high), r| (r.min(low), r.max(high)));
        println!(
            "| {name} | {:.0} | {:.0} | {:.2} | {low:.2}-{high:.2} |",
            median(without),
            median(with),
            median(ratios)
        );
    }
}
