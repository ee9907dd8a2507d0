//! What archiving costs those who append meanwhile: latencies with an archiver at work, and without.
//!
//! `cargo bench -p seawall-benches --bench archive -- --seconds 5 --rounds 5`
//!
//! Each round has a new log with and one without an archiver, in turn. The archive is on the same disk, unless `--archive DIR` names another: what is
//! saved is then read from memory, and only written elsewhere.

use std::sync::Arc;
use std::time::{Duration, Instant};

use seawall::Wal;
use seawall_archive::{Archiver, Directory};
use seawall_test_support::rounds::{argument, median};

/// Each waits for the disk before it appends again.
const WRITERS: usize = 8;
const DATA: usize = 256;
/// How often what is new is saved.
const INTERVAL: Duration = Duration::from_secs(1);
const SHOWN: [(&str, f64); 4] = [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999), ("max", 1.0)];

type Failure = Box<dyn std::error::Error + Send + Sync>;

fn main() -> Result<(), Failure> {
    let (span, rounds) = (Duration::from_secs(argument("--seconds", 5)), argument("--rounds", 5));
    let archive = argument("--archive", std::env::temp_dir());
    let (mut alone, mut archived) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        alone.push(round(span, None)?);
        let place = tempfile::tempdir_in(&archive)?;
        archived.push(round(span, Some(Directory::open(place.path())?))?);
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

/// The medians of all rounds, and the median of what each round says of the two.
fn line(what: &str, alone: impl Iterator<Item = f64>, archived: impl Iterator<Item = f64>) {
    let (alone, archived): (Vec<f64>, Vec<f64>) = (alone.collect(), archived.collect());
    let ratio = median(alone.iter().zip(&archived).map(|(alone, archived)| archived / alone).collect());
    println!("{what:<18} {:>12.0} {:>12.0} {ratio:>7.2}", median(alone), median(archived));
}

/// How long each append took, the shortest first.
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
