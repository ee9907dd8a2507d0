//! Measurement helpers: series of rounds, medians, ratios, test data and resource counters.
//!
//! Each round measures every subject once, in sequence. Drift on a shared machine affects all
//! subjects of a round alike, so per-round ratios are more reliable than the ratio of two medians.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The measurements of one subject in one setting, one value per round.
#[derive(Clone, Debug, Default)]
pub struct Series(pub Vec<f64>);

impl Series {
    pub fn median(&self) -> f64 {
        let mut sorted = self.0.clone();
        sorted.sort_by(f64::total_cmp);
        match sorted.len() {
            0 => f64::NAN,
            n if n % 2 == 1 => sorted[n / 2],
            n => f64::midpoint(sorted[n / 2 - 1], sorted[n / 2]),
        }
    }

    pub fn min(&self) -> f64 {
        self.0.iter().copied().fold(f64::INFINITY, f64::min)
    }

    pub fn max(&self) -> f64 {
        self.0.iter().copied().fold(f64::NEG_INFINITY, f64::max)
    }

    /// The ratio of this to the other, round by round.
    pub fn over(&self, other: &Series) -> Series {
        Series(self.0.iter().zip(&other.0).map(|(a, b)| a / b).collect())
    }
}

/// One setting of a workload: the results of every subject.
#[derive(Clone, Debug)]
pub struct Row {
    /// The workload's letter in the list of `--help`.
    pub workload: &'static str,
    /// The varied parameters, such as writers and sizes.
    pub setting: String,
    pub unit: &'static str,
    /// Whether more is better.
    pub more_is_better: bool,
    pub subjects: BTreeMap<&'static str, Series>,
    /// The order of display.
    pub order: Vec<&'static str>,
}

impl Row {
    pub fn new(
        workload: &'static str,
        setting: impl Into<String>,
        unit: &'static str,
        more_is_better: bool,
    ) -> Row {
        Row {
            workload,
            setting: setting.into(),
            unit,
            more_is_better,
            subjects: BTreeMap::new(),
            order: Vec::new(),
        }
    }

    /// Adds a value, if it could be measured.
    pub fn add(&mut self, subject: &'static str, value: f64) {
        if value.is_nan() {
            return;
        }
        if !self.order.contains(&subject) {
            self.order.push(subject);
        }
        self.subjects.entry(subject).or_default().0.push(value);
    }
}

/// The latency percentiles of one setting.
pub struct Latencies([(f64, Row); 3]);

impl Latencies {
    pub fn new(workload: &'static str, setting: &str) -> Latencies {
        let shares = [(0.5, "us, median"), (0.99, "us, p99"), (0.999, "us, p99.9")];
        Latencies(shares.map(|(share, unit)| (share, Row::new(workload, setting, unit, false))))
    }

    /// Adds a round, given the latency of each commit.
    pub fn add(&mut self, subject: &'static str, mut nanos: Vec<u64>) {
        nanos.sort_unstable();
        for (share, row) in &mut self.0 {
            row.add(subject, percentile(&nanos, *share) as f64 / 1000.0);
        }
    }

    pub fn into_rows(self) -> [Row; 3] {
        self.0.map(|(_, row)| row)
    }
}

/// The nanoseconds that `commit` takes. A `getpid` before it and a `getppid` after it delimit the
/// commit in the kernel trace that `slowest.py` reads.
pub fn time_commit(commit: impl FnOnce()) -> u64 {
    std::hint::black_box(std::process::id());
    let begun = Instant::now();
    commit();
    let took = begun.elapsed();
    std::hint::black_box(std::os::unix::process::parent_id());
    took.as_nanos() as u64
}

/// The value below which the given share of the sorted values lies.
pub fn percentile(sorted: &[u64], share: f64) -> u64 {
    let last = sorted.len().saturating_sub(1);
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, clippy::cast_precision_loss)]
    let at = (share * last as f64).round() as usize;
    sorted.get(at).copied().unwrap_or(0)
}

/// Many records of one size that have little in common, because some logs compress their input.
pub struct Pool {
    bytes: Vec<u8>,
    size: usize,
}

/// The kind of data in the records.
#[derive(Clone, Copy, Debug)]
pub enum Content {
    /// Incompressible bytes.
    Random,
    /// Documents that compress to about a third.
    Typical,
}

impl std::fmt::Display for Content {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Content::Random => "random data",
            Content::Typical => "typical data",
        })
    }
}

impl Pool {
    pub fn new(size: usize) -> Pool {
        Pool::of(Content::Random, size)
    }

    pub fn of(content: Content, size: usize) -> Pool {
        let bytes = match content {
            Content::Random => payload(size + (1 << 20), 7),
            Content::Typical => documents(size + (1 << 20)),
        };
        Pool { bytes, size }
    }

    /// The `n`-th record.
    pub fn record(&self, n: u64) -> &[u8] {
        let at = (n.wrapping_mul(0x9e37_79b9) % (1 << 20)) as usize;
        &self.bytes[at..at + self.size]
    }
}

/// Concatenated documents with recurring field names and unique values.
fn documents(len: usize) -> Vec<u8> {
    const STATES: [&str; 4] = ["open", "paid", "shipped", "returned"];
    const CITIES: [&str; 6] = ["Hamburg", "Lisbon", "Toronto", "Osaka", "Nairobi", "Lima"];
    let random = payload(len, 11);
    let mut numbers = random.chunks_exact(8).map(|n| u64::from_le_bytes(n.try_into().expect("eight bytes")));
    let mut bytes = Vec::with_capacity(len + 256);
    while bytes.len() < len {
        let mut number = || numbers.next().unwrap_or(0);
        let id = number() % 100_000_000;
        let amount = number() % 1_000_000;
        let at = number() % 1_000_000_000;
        let state = STATES[(number() % 4) as usize];
        let city = CITIES[(number() % 6) as usize];
        let document = format!(
            "{{\"order\":{id},\"customer\":\"c-{:08x}\",\"amount_cents\":{amount},\"state\":\"{state}\",\"city\":\"{city}\",\
             \"created_at\":\"2026-11-{:02}T{:02}:{:02}:{:02}Z\",\"trace\":\"{:016x}\",\"items\":[]}}\n",
            number() as u32,
            1 + at % 28,
            at / 28 % 24,
            at / 672 % 60,
            at / 40_320 % 60,
            number()
        );
        bytes.extend_from_slice(document.as_bytes());
    }
    bytes.truncate(len);
    bytes
}

/// The bytes that all processes have written to the device that holds `dir`; NaN if there is no
/// device, as with tmpfs. The per-process counter (`/proc/self/io`) is unusable, because dirtying
/// one page counts its whole folio, up to 1 MiB.
#[allow(clippy::cast_precision_loss)]
pub fn written(dir: &Path) -> f64 {
    use std::os::unix::fs::MetadataExt as _;
    let device = std::fs::metadata(dir).expect("the directory").dev();
    let major = (device >> 8) & 0xfff;
    let minor = (device & 0xff) | ((device >> 12) & 0xfff00);
    let text = std::fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat"));
    let sectors = text.ok().and_then(|text| text.split_whitespace().nth(6)?.parse::<u64>().ok());
    sectors.map_or(f64::NAN, |sectors| (sectors * 512) as f64)
}

/// The CPU time used so far by all threads of this process.
pub fn processor() -> Duration {
    used_by(Path::new("/proc/self"))
}

/// The CPU time used so far by Seawall's background threads.
pub fn processor_of_seawall() -> Duration {
    const NAMES: [&str; 4] = ["seawall-manager", "seawall-commit", "seawall-pack", "seawall-purge"];
    let threads = std::fs::read_dir("/proc/self/task").expect("Linux");
    let threads = threads.map(|thread| thread.expect("a thread").path());
    let is_seawalls = |thread: &PathBuf| {
        std::fs::read_to_string(thread.join("comm")).is_ok_and(|name| NAMES.contains(&name.trim_end()))
    };
    threads.filter(is_seawalls).map(|thread| used_by(&thread)).sum()
}

fn used_by(process: &Path) -> Duration {
    let stat = std::fs::read_to_string(process.join("stat")).expect("Linux");
    // The fields after the name, which may contain spaces: user and system time are the 14th and
    // 15th of all.
    let fields: Vec<&str> = stat.rsplit(')').next().expect("a name").split_whitespace().collect();
    let ticks: u64 = fields[11..13].iter().map(|n| n.parse::<u64>().expect("a number")).sum();
    Duration::from_millis(ticks * 10)
}

/// Incompressible bytes.
pub fn payload(len: usize, seed: u64) -> Vec<u8> {
    let mut x = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut bytes = Vec::with_capacity(len + 8);
    while bytes.len() < len {
        x ^= x << 13;
        x ^= x >> 7;
        x ^= x << 17;
        bytes.extend_from_slice(&x.to_le_bytes());
    }
    bytes.truncate(len);
    bytes
}
