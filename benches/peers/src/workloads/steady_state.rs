//! (i) Groups in steady state: batches over many groups, each compacted to its last thousand
//! entries every second, measured once files are being recycled. There are no snapshot files,
//! because the state machine is durable.
//!
//! This models a production node. Workload c measures a new log that only grows.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::Plan;
use super::groups::add_device;
use crate::measure::{Content, Pool, Row, percentile, processor, processor_of_seawall, written};
use crate::subject::Groups;
use crate::subjects::AT_WORK;

const DATA: usize = 256;

/// Entries that a group keeps.
const KEPT: u64 = 1000;

struct Setting {
    groups: u64,
    /// The number of groups that write.
    writing: u64,
    /// Entries per group in each batch.
    entries: u64,
    /// Batches that are written before the writer waits until everything is durable.
    rounds: u64,
}

const SETTINGS: [Setting; 4] = [
    Setting { groups: 100, writing: 100, entries: 8, rounds: 1 },
    Setting { groups: 1000, writing: 1000, entries: 1, rounds: 1 },
    Setting { groups: 10_000, writing: 100, entries: 8, rounds: 1 },
    Setting { groups: 100, writing: 100, entries: 8, rounds: 64 },
];

impl Setting {
    fn describe(&self, content: Content) -> String {
        let Setting { groups, writing, entries, rounds } = self;
        let some = if writing < groups { format!("{writing} of ") } else { String::new() };
        let ahead = if *rounds > 1 { ", more submitted meanwhile" } else { "" };
        format!("at work: {some}{groups} groups x {entries} entries of {DATA} B{ahead}, {content}")
    }
}

/// The warm-up: its minimum duration and minimum entries per group, chosen so that 64 MB files are
/// freed and recycled.
const WARM: (Duration, u64) = (Duration::from_secs(4), 4 * KEPT);
const MEASURED: u32 = 5;

struct Rows {
    rate: Row,
    /// Tail latency, measured only if the writer waits for each batch.
    slow: Option<Row>,
    written: Row,
    processor: Row,
    /// The CPU time of background threads, measured only for Seawall, whose threads are named.
    own_threads: Row,
}

impl Rows {
    fn new(setting: &Setting, content: Content) -> Rows {
        let row = |unit, more| Row::new("i", setting.describe(content), unit, more);
        Rows {
            rate: row("k entries/s", true),
            slow: (setting.rounds == 1).then(|| row("us, p99.9 of a batch", false)),
            written: row("bytes written for a byte of data", false),
            processor: row("us of processor an entry, all threads", false),
            own_threads: row("% of that by the log's own threads", false),
        }
    }

    fn all(self) -> impl Iterator<Item = Row> {
        let others = [self.written, self.processor, self.own_threads];
        [Some(self.rate), self.slow].into_iter().flatten().chain(others)
    }
}

pub fn at_work(plan: &Plan) -> Vec<Row> {
    let mut rows = Vec::new();
    for setting in
        SETTINGS.into_iter().take(if plan.quick && plan.settings.is_empty() { 2 } else { SETTINGS.len() })
    {
        let Setting { groups, writing, entries, .. } = setting;
        for content in [Content::Random, Content::Typical] {
            if !plan.has_setting(&setting.describe(content)) {
                continue;
            }
            let mut of = Rows::new(&setting, content);
            for _ in 0..plan.rounds {
                add_device(plan, &mut of.rate, writing, entries, DATA, content);
                for subject in AT_WORK.iter().filter(|s| plan.has_subject(s.name)) {
                    let place = plan.place();
                    let store = (subject.open)(place.path(), groups);
                    measure(plan, &*store, &setting, content, subject.name, &mut of);
                    store.close();
                }
            }
            rows.extend(of.all());
        }
    }
    rows
}

/// One thread writes, and compacts once a second, which is part of the measured time; another one
/// purges once a second.
#[allow(clippy::cast_precision_loss)]
fn measure(
    plan: &Plan,
    store: &dyn Groups,
    setting: &Setting,
    content: Content,
    name: &'static str,
    rows: &mut Rows,
) {
    let Setting { entries, rounds, .. } = *setting;
    let ids: Vec<u64> = (1..=setting.writing).collect();
    let data = Pool::of(content, DATA);
    let ended = AtomicBool::new(false);
    let mut next = 1;
    let mut due = Instant::now() + Duration::from_secs(1);
    // Until the span is over and the groups have this many entries.
    let mut write = |span: Duration, least: u64| {
        let start = Instant::now();
        let mut took = Vec::new();
        let mut done = 0u64;
        while start.elapsed() < span || next <= least {
            if let Some(pace) = plan.pace {
                let due = Duration::from_secs_f64(done as f64 / pace.get() as f64);
                std::thread::sleep(due.saturating_sub(start.elapsed()));
            }
            let begun = Instant::now();
            if rounds == 1 {
                store.append(&ids, next, entries, &data);
            } else {
                store.append_rounds(&ids, next, entries, &data, rounds);
            }
            took.push(begun.elapsed().as_nanos() as u64);
            next += entries * rounds;
            done += entries * rounds * ids.len() as u64;
            if begun >= due {
                due += Duration::from_secs(1);
                if next > KEPT + 1 {
                    store.compact_all(&ids, next - 1 - KEPT);
                }
            }
        }
        (done, took, start.elapsed())
    };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !ended.load(Ordering::Relaxed) {
                std::thread::sleep(Duration::from_secs(1));
                store.purge();
            }
        });
        write(WARM.0, WARM.1);
        let before = (written(&plan.dir), processor(), processor_of_seawall());
        let (done, mut took, span) = write(plan.span * MEASURED, 0);
        let used = (written(&plan.dir) - before.0, processor() - before.1);
        let own = processor_of_seawall() - before.2;
        ended.store(true, Ordering::Relaxed);
        took.sort_unstable();
        rows.rate.add(name, done as f64 / span.as_secs_f64() / 1000.0);
        if let Some(slow) = &mut rows.slow {
            slow.add(name, percentile(&took, 0.999) as f64 / 1000.0);
        }
        rows.written.add(name, used.0 / (done * DATA as u64) as f64);
        rows.processor.add(name, used.1.as_secs_f64() * 1e6 / done as f64);
        if !own.is_zero() {
            rows.own_threads.add(name, 100.0 * own.as_secs_f64() / used.1.as_secs_f64());
        }
    });
}
