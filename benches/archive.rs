//! The cost of archiving: append latency with and without an archiver, and the time of a restore
//! from a slow store.
//!
//! `cargo bench -p seawall-benches --bench archive -- --seconds 5 --rounds 5 --runs 2000`
//!
//! Each round uses one new log with an archiver and one without. The archive is on the log's disk,
//! unless `--archive DIR` names another. `--rounds 0` measures only the restore.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use seawall::Wal;
use seawall_archive::{Archiver, Directory, Moment, Store, restore};
use seawall_test_support::bench_helpers::{argument, median};

/// Each writer waits for its fsync before it appends again.
const WRITERS: usize = 8;
const DATA: usize = 256;
/// The interval between the archiver's runs.
const INTERVAL: Duration = Duration::from_secs(1);
const SHOWN: [(&str, f64); 4] = [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999), ("max", 1.0)];

type Failure = Box<dyn std::error::Error + Send + Sync>;

fn main() -> Result<(), Failure> {
    let span = Duration::from_secs(argument("--seconds", 5));
    let rounds = argument("--rounds", 5);
    slow_restore(argument("--runs", 2000))?;
    if rounds == 0 {
        return Ok(());
    }
    let archive = argument("--archive", std::env::temp_dir());
    let mut alone = Vec::new();
    let mut archived = Vec::new();
    for _ in 0..rounds {
        alone.push(round(span, None)?);
        let dir = tempfile::tempdir_in(&archive)?;
        archived.push(round(span, Some(Directory::open(dir.path())?))?);
    }
    println!("{WRITERS} blocking writers of {DATA} bytes; medians of {rounds} rounds of {span:?}\n");
    println!("{:<18} {:>12} {:>12} {:>7}", "", "alone", "archived", "ratio");
    let rate = |round: &Vec<Duration>| round.len() as f64 / span.as_secs_f64();
    line("appends a second", alone.iter().map(rate), archived.iter().map(rate));
    for (name, part) in SHOWN {
        let at = |round: &Vec<Duration>| {
            let last = round.len() - 1;
            round[(last as f64 * part) as usize].as_secs_f64() * 1e6
        };
        line(&format!("{name}, us"), alone.iter().map(at), archived.iter().map(at));
    }
    Ok(())
}

/// Prints the medians over all rounds, and the median of the per-round ratios.
fn line(what: &str, alone: impl Iterator<Item = f64>, archived: impl Iterator<Item = f64>) {
    let alone: Vec<f64> = alone.collect();
    let archived: Vec<f64> = archived.collect();
    let ratio = median(alone.iter().zip(&archived).map(|(alone, archived)| archived / alone).collect());
    println!("{what:<18} {:>12.0} {:>12.0} {ratio:>7.2}", median(alone), median(archived));
}

/// Returns the latency of every append, sorted.
fn round(span: Duration, archive: Option<Directory>) -> Result<Vec<Duration>, Failure> {
    let dir = tempfile::tempdir()?;
    let wal = Wal::open(dir.path())?;
    let archiver = archive.map(|store| Archiver::new(&wal, Arc::new(store)).every(INTERVAL));
    let begun = Instant::now();
    let write = || {
        let mut times = Vec::new();
        while begun.elapsed() < span {
            let start = Instant::now();
            wal.append([7; DATA])?;
            times.push(start.elapsed());
        }
        Ok::<_, seawall::Error>(times)
    };
    let mut all = std::thread::scope(|scope| {
        let writers: Vec<_> = (0..WRITERS).map(|_| scope.spawn(write)).collect();
        let times =
            writers.into_iter().map(|writer| Ok(writer.join().map_err(|_| "a writer panicked")??));
        times.collect::<Result<Vec<_>, Failure>>()
    })?
    .concat();
    if let Some(archiver) = archiver {
        archiver.stop()?;
    }
    all.sort_unstable();
    Ok(all)
}

/// The latency of one request to the slow store.
const LATENCY: Duration = Duration::from_millis(20);

/// A read-only store with the latency of a bucket, which lists 1,000 names per request.
struct Slow {
    directory: Directory,
    requests: AtomicU32,
}

impl Slow {
    fn wait(&self, requests: u32) {
        self.requests.fetch_add(requests, Ordering::Relaxed);
        std::thread::sleep(LATENCY * requests);
    }
}

impl Store for Slow {
    fn put(&self, _: &str, _: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        self.wait(1);
        self.directory.get(name)
    }

    fn list(&self, prefix: &str) -> io::Result<Vec<String>> {
        let names = self.directory.list(prefix)?;
        self.wait(1 + names.len() as u32 / 1000);
        Ok(names)
    }

    fn remove(&self, _: &str) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
}

/// Archives one small commit per run, restores the log, and expires the archive.
fn slow_restore(runs: u32) -> Result<(), Failure> {
    let dir = tempfile::tempdir()?;
    let wal = Wal::open(dir.path().join("log"))?;
    let directory = Directory::open(dir.path().join("archive"))?;
    let mut archiver = Archiver::new(&wal, Arc::new(directory.clone()));
    for _ in 0..runs {
        wal.append([7; DATA])?;
        archiver.save()?;
    }
    let store = Slow { directory, requests: AtomicU32::new(0) };
    let begun = Instant::now();
    restore(&store, dir.path().join("restored"), Moment::Latest)?;
    let took = begun.elapsed();
    let requests = store.requests.into_inner();
    println!(
        "restore of {runs} runs at {LATENCY:?} a request: {took:.2?} and {requests} requests, {:.3} of one request per run",
        took.as_secs_f64() / (LATENCY * runs).as_secs_f64()
    );
    std::thread::sleep(Duration::from_secs(1));
    let begun = Instant::now();
    let expired = archiver.forget_older_than(Duration::ZERO)?;
    println!("expiry of {expired} restore points in a directory: {:.2?}\n", begun.elapsed());
    Ok(())
}
