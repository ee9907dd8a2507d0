//! Seawall compared with its peers and with the device itself in one run: whole workloads,
//! interleaved rounds, medians and ratios.
//!
//! `cargo run --release --manifest-path benches/peers/Cargo.toml -- --help`
#![allow(clippy::cast_possible_truncation)]

mod heap;
mod measure;
mod report;
mod subject;
mod subjects;
mod workloads;

use std::num::NonZeroU64;
use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use measure::Row;
use workloads::{
    Plan, append, compression, groups, growing, one_writer, open, regions, small, steady_state, tail, tasks,
    unsynced,
};

#[global_allocator]
static HEAP: heap::Counting = heap::Counting;

/// Workloads: a = blocking writers, b = pipelined appends, c = batches over many groups, d and e =
/// sequential and random entry reads, f = opening, g = append tail latency, h = write and space
/// amplification, i = groups in steady state, j = async tasks, k = compressing a batch, l = writes
/// without sync, m = a new log and a small service, n = a store shaped like TiKV's, o = one
/// blocking writer in steady state, p = one blocking writer on a growing log.
#[derive(Parser)]
struct Args {
    /// The workloads to run, by their letters
    #[arg(long, default_value = "abcdefghijklmnop")]
    only: String,
    /// Number of rounds
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Milliseconds per subject, setting and round; workload n writes a fixed amount instead
    #[arg(long, default_value_t = 1000)]
    millis: u64,
    /// Fewer settings and smaller logs
    #[arg(long)]
    quick: bool,
    /// Blocking writers in workload a
    #[arg(long, value_delimiter = ',', default_values_t = [1, 8, 64, 256])]
    writers: Vec<usize>,
    /// Record sizes in workloads a, o and p, in bytes
    #[arg(long, value_delimiter = ',', default_values_t = [64, 256, 4 << 10, 64 << 10])]
    sizes: Vec<usize>,
    /// In workload i, write at most this many entries per second, so that all logs have one load
    #[arg(long)]
    pace: Option<NonZeroU64>,
    /// In workloads a, c, g, i, l, n, o and p, only the subjects whose names end with one of these
    /// words
    #[arg(long, value_delimiter = ',')]
    subjects: Vec<String>,
    /// In workloads c, f, g, i and l, only the settings whose descriptions contain this phrase;
    /// repeat the flag to require several
    #[arg(long = "setting")]
    settings: Vec<String>,
    /// Directory for the logs
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    dir: PathBuf,
    /// File for the figures of every round
    #[arg(long)]
    json: Option<PathBuf>,
    /// Directory for a chart of each workload; by default beside the JSON file, if there is one
    #[arg(long)]
    plots: Option<PathBuf>,
}

type Workload = (char, fn(&Plan) -> Vec<Row>);

const WORKLOADS: &[Workload] = &[
    ('a', append::blocking),
    ('b', append::pipelined),
    ('c', groups::batches),
    ('d', groups::reads),
    ('f', open::open),
    ('g', tail::latency),
    ('h', tail::space),
    ('i', steady_state::at_work),
    ('j', tasks::tasks),
    ('k', compression::compression),
    ('l', unsynced::early),
    ('m', small::small),
    ('n', regions::regions),
    ('o', one_writer::steady),
    ('p', growing::growing),
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    if words.first().is_some_and(|w| w == open::FILL) {
        open::fill_and_end(&words[1..]);
        return Ok(());
    }
    let args = Args::parse();
    let plan = Plan {
        dir: args.dir,
        rounds: args.rounds,
        span: Duration::from_millis(args.millis),
        quick: args.quick,
        writers: args.writers,
        sizes: args.sizes,
        pace: args.pace,
        subjects: args.subjects,
        settings: args.settings,
    };
    let mut rows = Vec::new();
    for (letter, run) in WORKLOADS {
        let wanted = args.only.contains(*letter) || (*letter == 'd' && args.only.contains('e'));
        if wanted {
            let mut found = run(&plan);
            // Drop the rows that could not be measured on this machine.
            found.retain(|row| !row.subjects.is_empty());
            print!("{}", report::table(&found));
            rows.extend(found);
        }
    }
    let plots = args.plots.or_else(|| Some(args.json.as_ref()?.parent()?.to_path_buf()));
    if let Some(file) = &args.json {
        if let Some(dir) = file.parent() {
            std::fs::create_dir_all(dir)?;
        }
        std::fs::write(file, serde_json::to_string_pretty(&report::to_json(&rows, args.rounds))?)?;
    }
    if let Some(dir) = plots {
        report::plots(&rows, &dir)?;
    }
    Ok(())
}
