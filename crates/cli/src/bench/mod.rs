//! `seawall bench`: benchmarks the device and a log on it, and checks that its fsync latency is
//! plausible.
//!
//! The workloads are interleaved in short rounds, so that other activity on the machine affects
//! them equally. All files are in a temporary subdirectory that is removed at the end, even after
//! Ctrl-C; a log in DIR is not touched.

mod fsync_plausibility;
mod interrupt;
mod latency;
mod workload;

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};

use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{self, Format, say};
use crate::style;
use fsync_plausibility::FileSystemKind;
use latency::Latencies;
use workload::{Device, Load, Log};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// A directory on the device to measure; a temporary directory is created in it and removed at
    /// the end
    dir: PathBuf,
    /// Approximate total duration in seconds
    #[arg(long, default_value_t = 10.0, value_parser = seconds)]
    seconds: f64,
}

fn seconds(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(s) if (0.1..=86_400.0).contains(&s) => Ok(s),
        _ => Err("must be from 0.1 to 86400".to_owned()),
    }
}

/// Every workload runs once per round.
const ROUNDS: u32 = 5;

/// A directory that is removed when this value is dropped.
struct Scratch(PathBuf);

impl Scratch {
    fn new(dir: &Path) -> Result<Self, Failure> {
        let path = dir.join(format!("seawall-bench-{}", std::process::id()));
        // The directory must be new, because everything in it will be removed.
        match std::fs::create_dir(&path) {
            Ok(()) => Ok(Scratch(path)),
            Err(e) => Err(Failure::Undone(format!("cannot create {}: {e}", path.display()))),
        }
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Err(e) = std::fs::remove_dir_all(&self.0) {
            output::warn(&format!("{} could not be removed: {e}", self.0.display()));
        }
    }
}

/// A workload and its measurements.
struct Row {
    load: Box<dyn Load>,
    latencies: Latencies,
    time: Duration,
}

pub(crate) fn run(args: &Args, format: Format) -> Result<Health, Failure> {
    if !args.dir.is_dir() {
        let why =
            format!("{} is not a directory; create it first, on the device to measure", args.dir.display());
        return Err(Failure::Undone(why));
    }
    interrupt::deferred(|| measure(args, format))
}

fn measure(args: &Args, format: Format) -> Result<Health, Failure> {
    let scratch = Scratch::new(&args.dir)?;
    let medium = FileSystemKind::of(&scratch.0);
    let device = Device::new(&scratch.0)?;
    let mut rows = vec![
        row(Box::new(Log::blocking(&scratch.0, 1)?)),
        row(Box::new(Log::blocking(&scratch.0, 16)?)),
        row(Box::new(Log::tickets(&scratch.0)?)),
    ];
    let mut device = (device, Latencies::default(), Latencies::default(), Duration::ZERO);
    let turn = Duration::from_secs_f64(args.seconds / f64::from(ROUNDS) / (rows.len() + 1) as f64);
    let bar = style::bar(u64::from(ROUNDS), "rounds");
    for _ in 0..ROUNDS {
        device.3 += device.0.run(turn, &mut device.1, &mut device.2)?;
        for row in &mut rows {
            row.time += row.load.run(turn, &mut row.latencies)?;
        }
        interrupt::check()?;
        bar.inc(1);
    }
    bar.finish_and_clear();
    let (device, all, syncs, time) = device;
    drop(device);
    let mut table = vec![("the device: 4 KiB pwrite + fdatasync".to_owned(), all, time)];
    table.extend(rows.into_iter().map(|r| (r.load.name(), r.latencies, r.time)));
    let verdict = medium.verdict(&syncs);
    if format == Format::Json {
        let loads: Vec<Value> = table.iter().map(|(name, l, time)| l.json(name, *time)).collect();
        say!(
            "{:#}",
            json!({
                "directory": args.dir.display().to_string(), "file_system": medium.name(), "seconds": args.seconds,
                "when_full": medium.when_full(), "record_bytes": workload::RECORD, "loads": loads,
                "sync": { "verdict": verdict.word(), "text": verdict.to_string(), "p50_ns": syncs.quantile(0.5) },
            })
        );
        return Ok(Health::Good);
    }
    print_table(&table);
    say!("\n{}: {}", medium.name(), verdict);
    say!("\nwhen the disk is full: {}", medium.when_full());
    Ok(Health::Good)
}

fn row(load: Box<dyn Load>) -> Row {
    Row { load, latencies: Latencies::default(), time: Duration::ZERO }
}

fn print_table(table: &[(String, Latencies, Duration)]) {
    say!(
        "{}",
        style::heading(&format!(
            "{:<40} {}",
            format!("records of {} bytes", workload::RECORD),
            latency::HEADING
        ))
    );
    for (name, latencies, time) in table {
        say!("{name:<40} {}", latencies.line(*time));
    }
    for (name, latencies, _) in table {
        say!("\n{}", style::heading(name));
        output::print(latencies.plot().as_bytes());
    }
}
