//! Compares openraft log stores. Each group appends one entry at a time, waits until it is durable,
//! and purges old entries.
//!
//! `cargo run --release --manifest-path benches/peers/Cargo.toml --features openraft --bin openraft
//! -- --help`
//!
//! Durability is equal: openraft's callback comes after an `fdatasync`, `fsync` or `msync` that
//! covered the entry has returned.

#![allow(clippy::cast_possible_truncation, clippy::cast_precision_loss)]

mod fjall;
mod hiqlite;
// The main benchmark binary uses the rest of this module.
#[allow(dead_code)]
#[path = "../measure.rs"]
mod measure;
#[allow(dead_code)]
#[path = "../report.rs"]
mod report;
#[cfg(feature = "rocksdb")]
mod rocksdb;
mod seawall;
mod store;
mod syncs;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Parser;
use measure::{Pool, Row, percentile};
use store::Store;

const DATA: usize = 256;

/// Number of entries that a group keeps. When it has twice as many, the older half is purged.
const KEPT: u64 = 200;

#[derive(Parser)]
struct Args {
    /// Numbers of groups
    #[arg(long, value_delimiter = ',', default_value = "1,8,100")]
    groups: Vec<usize>,
    /// Number of rounds
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Milliseconds per store, group count and round, after a warm-up of the same length
    #[arg(long, default_value_t = 1000)]
    millis: u64,
    /// Directory for the logs
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    dir: PathBuf,
    /// File for the figures of every round
    #[arg(long)]
    json: Option<PathBuf>,
}

/// The figures for one number of groups.
struct Rows {
    rate: Row,
    slow: Row,
    syncs: Row,
}

impl Rows {
    fn new(groups: usize) -> Rows {
        let row = |unit, more| Row::new("openraft", format!("{groups} groups"), unit, more);
        Rows {
            rate: row("k entries/s", true),
            slow: row("us, p99 of an append", false),
            syncs: row("syncs an entry", false),
        }
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args = Args::parse();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let mut rows = Vec::new();
    for groups in &args.groups {
        let found = runtime.block_on(compare(&args, *groups));
        print!("{}", report::table(&found));
        rows.extend(found);
    }
    if let Some(file) = &args.json {
        std::fs::write(file, serde_json::to_string_pretty(&report::to_json(&rows, args.rounds))?)?;
    }
    Ok(())
}

async fn compare(args: &Args, groups: usize) -> [Row; 3] {
    let span = Duration::from_millis(args.millis);
    let place = || tempfile::tempdir_in(&args.dir).expect("a directory");
    let mut rows = Rows::new(groups);
    for _ in 0..args.rounds {
        let at = place();
        measure("seawall", seawall::open(at.path(), groups).await, span, &mut rows).await;
        let at = place();
        measure("fjall, one for each group", fjall::open_one_each(at.path(), groups), span, &mut rows).await;
        let at = place();
        measure("fjall, one for all", fjall::open_one_for_all(at.path(), groups), span, &mut rows).await;
        #[cfg(feature = "rocksdb")]
        {
            let at = place();
            measure("RocksDB, one for each group", rocksdb::open(at.path(), groups), span, &mut rows).await;
        }
        let at = place();
        measure("hiqlite-wal", hiqlite::open(at.path(), groups).await, span, &mut rows).await;
    }
    [rows.rate, rows.slow, rows.syncs]
}

/// All groups append concurrently, one entry at a time. A warm-up comes first, because a new log is
/// still zero-filling its files.
async fn measure<S: Store>(name: &'static str, stores: Vec<S>, span: Duration, rows: &mut Rows) {
    let begin = Instant::now() + span;
    let data = Arc::new(Pool::new(DATA));
    let end = begin + span;
    let writers: Vec<_> =
        stores.into_iter().map(|store| tokio::spawn(write(store, Arc::clone(&data), begin, end))).collect();
    tokio::time::sleep_until(begin.into()).await;
    let before = syncs::so_far();
    tokio::time::sleep_until(end.into()).await;
    let syncs = syncs::so_far() - before;
    let mut took = Vec::new();
    for writer in writers {
        took.extend(writer.await.expect("a writer"));
    }
    took.sort_unstable();
    let entries = took.len() as f64;
    rows.rate.add(name, entries / span.as_secs_f64() / 1000.0);
    rows.slow.add(name, percentile(&took, 0.99) as f64 / 1000.0);
    rows.syncs.add(name, syncs as f64 / entries);
}

/// Returns the latency in nanoseconds of each append that finished between `begin` and `end`.
async fn write<S: Store>(mut store: S, data: Arc<Pool>, begin: Instant, end: Instant) -> Vec<u64> {
    let mut took = Vec::new();
    for index in 0.. {
        let asked = Instant::now();
        store.append(index, data.record(index)).await;
        let done = Instant::now();
        if done >= end {
            break;
        }
        if done >= begin {
            took.push((done - asked).as_nanos() as u64);
        }
        if index % KEPT == 0 && index > KEPT {
            store.purge(index - KEPT).await;
        }
    }
    store.close().await;
    took
}
