//! (n) A store shaped like TiKV's: many groups with skewed traffic, where each write has entries
//! and a state key, and the busy groups are compacted.
//!
//! Seawall relocates entries in most purges, but raft-engine at 512 MB rewrites them only in every
//! fifteenth. Its rate and its tail depend on whether a measurement includes that purge. So this
//! workload counts periods instead of time, and reports one window without it and one with it.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::{Duration, Instant};

use super::Plan;
use crate::heap;
use crate::measure::{Latencies, Pool, Row, processor, time_commit};
use crate::subject::{GroupWrite, Groups};
use crate::subjects::LIKE_TIKV;

const GROUPS: u64 = 10_000;
const GROUPS_PER_BATCH: usize = 64;
const ENTRIES: u64 = 2;
const DATA: usize = 256;

/// The batches between two purges. They write about 40 MB.
const PERIOD: usize = 1000;

/// After this many periods, every store is freeing files.
const WARM_PERIODS: usize = 20;

/// The periods from the warm-up to raft-engine's next rewrite, at its threshold of 512 MB.
const BETWEEN_REWRITES: usize = 10;

/// The periods from one such rewrite to the next.
const CYCLE: usize = 15;

/// A compaction keeps this many entries of a group.
const KEPT: u64 = 16;

/// TiKV's keys are one byte, and its `RaftLocalState` is about this long.
const STATE_KEY: &[u8] = &[1];
const STATE_LEN: usize = 24;

pub fn regions(plan: &Plan) -> Vec<Row> {
    let warm = if plan.quick { 1 } else { WARM_PERIODS };
    let setting = format!(
        "{GROUPS} groups, skewed, {GROUPS_PER_BATCH} x ({ENTRIES} entries of {DATA} B and a key) a batch"
    );
    let mut windows = [BETWEEN_REWRITES, CYCLE].map(|periods| Window::new(&setting, warm, periods));
    let mut disk = Row::new("n", &setting, "MB, most disk space", false);
    let mut memory =
        Row::new("n", format!("{GROUPS} groups with 3 keys each"), "heap bytes for a key", false);
    for _ in 0..plan.rounds {
        for subject in LIKE_TIKV.iter().filter(|subject| plan.has_subject(subject.name)) {
            let place = plan.place();
            let store = (subject.open)(place.path(), GROUPS);
            let mut traffic = Traffic::new(&*store);
            memory.add(subject.name, traffic.heap_per_key());
            let (periods, most_bytes) = traffic.run(warm, place.path());
            for window in &mut windows {
                window.add(subject.name, &periods);
            }
            disk.add(subject.name, most_bytes as f64 / 1e6);
            store.close();
        }
    }
    windows.into_iter().flat_map(Window::into_rows).chain([disk, memory]).collect()
}

/// The measurements from one purge request to the next.
struct Period {
    /// The latency of each batch.
    nanos: Vec<u64>,
    /// The time for the batches, and for which the writer then waited for the purge thread.
    elapsed: Duration,
    /// The CPU time of all threads, with the compaction.
    cpu_time: Duration,
}

/// The results of the first `periods` after the warm-up.
struct Window {
    periods: usize,
    rate: Row,
    cpu_time: Row,
    latencies: Latencies,
}

impl Window {
    fn new(setting: &str, warm: usize, periods: usize) -> Window {
        let setting = format!("{setting}, periods {} to {}", warm + 1, warm + periods);
        Window {
            periods,
            rate: Row::new("n", &setting, "k entries/s", true),
            cpu_time: Row::new("n", &setting, "us of processor an entry, all threads", false),
            latencies: Latencies::new("n", &setting),
        }
    }

    fn add(&mut self, subject: &'static str, periods: &[Period]) {
        let periods = &periods[..self.periods];
        let elapsed: Duration = periods.iter().map(|period| period.elapsed).sum();
        let cpu_time: Duration = periods.iter().map(|period| period.cpu_time).sum();
        let nanos: Vec<u64> = periods.iter().flat_map(|period| &period.nanos).copied().collect();
        let entries = (nanos.len() * GROUPS_PER_BATCH) as f64 * ENTRIES as f64;
        self.rate.add(subject, entries / elapsed.as_secs_f64() / 1000.0);
        self.cpu_time.add(subject, cpu_time.as_secs_f64() * 1e6 / entries);
        self.latencies.add(subject, nanos);
    }

    fn into_rows(self) -> impl Iterator<Item = Row> {
        [self.rate, self.cpu_time].into_iter().chain(self.latencies.into_rows())
    }
}

struct Traffic<'a> {
    store: &'a dyn Groups,
    data: Pool,
    /// The next index of each group, by id.
    next: Vec<u64>,
    /// The index that each group was compacted to, by id.
    compacted: Vec<u64>,
    random: u64,
}

impl<'a> Traffic<'a> {
    fn new(store: &'a dyn Groups) -> Self {
        let slots = GROUPS as usize + 1;
        let random = 0x9e37_79b9_7f4a_7c15;
        Traffic { store, data: Pool::new(DATA), next: vec![1; slots], compacted: vec![0; slots], random }
    }

    /// A group's id. Half of the draws hit the lowest 6 % of the ids.
    fn skewed_group(&mut self) -> u64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        let uniform = (self.random >> 11) as f64 / (1u64 << 53) as f64;
        1 + (uniform.powi(4) * GROUPS as f64) as u64
    }

    fn write(&mut self, groups: impl IntoIterator<Item = u64>, count: u64, key: &[u8]) {
        let next = &mut self.next;
        let write = |group: u64| {
            let first = next[group as usize];
            next[group as usize] += count;
            GroupWrite { group, first, count }
        };
        let writes: Vec<GroupWrite> = groups.into_iter().map(write).collect();
        self.store.append_with_key(&writes, &self.data, key, &[7; STATE_LEN]);
    }

    /// The growth of the heap for each key, once every group exists and has an entry.
    fn heap_per_key(&mut self) -> f64 {
        let groups: Vec<u64> = (1..=GROUPS).collect();
        for some in groups.chunks(GROUPS_PER_BATCH) {
            self.store.append(some, 1, 1, &self.data);
        }
        self.next.fill(2);
        let ((), bytes) = heap::growth_during(|| {
            for key in 1..=3 {
                groups.chunks(GROUPS_PER_BATCH).for_each(|some| self.write(some.iter().copied(), 0, &[key]));
            }
        });
        bytes as f64 / (3 * GROUPS) as f64
    }

    /// The groups of the next batch.
    fn draw_groups(&mut self) -> BTreeSet<u64> {
        let mut groups = BTreeSet::new();
        while groups.len() < GROUPS_PER_BATCH {
            groups.insert(self.skewed_group());
        }
        groups
    }

    /// Compacts the groups that have grown.
    fn compact(&mut self) {
        let mut compactions = Vec::new();
        for (group, (next, compacted)) in (0..).zip(self.next.iter().zip(&mut self.compacted)) {
            if next - *compacted > 2 * KEPT {
                *compacted = next - KEPT;
                compactions.push((group, *compacted));
            }
        }
        self.store.compact_each(&compactions);
    }

    /// Writes `warm` periods, and then measures a [`CYCLE`]. The purges run on a thread of their
    /// own, as in TiKV, and the writer waits if that thread falls a period behind. Also returns the
    /// most space that `dir` has taken after the warm-up.
    fn run(&mut self, warm: usize, dir: &Path) -> (Vec<Period>, u64) {
        let store = self.store;
        let (purge, requests) = sync_channel(0);
        let serve_requests = move || {
            let mut sizes = Vec::new();
            for () in requests {
                sizes.push(allocated_in(dir));
                store.purge();
            }
            sizes
        };
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().name("seawall-purge".into());
            let purging = thread.spawn_scoped(scope, serve_requests).expect("a thread");
            for _ in 0..warm {
                self.warm_period(&purge);
            }
            let periods = (0..CYCLE).map(|_| self.timed_period(&purge)).collect();
            drop(purge);
            let sizes = purging.join().expect("the purge thread ends");
            (periods, sizes.into_iter().skip(warm).max().unwrap_or(0))
        })
    }

    fn warm_period(&mut self, purge: &SyncSender<()>) {
        for _ in 0..PERIOD {
            let groups = self.draw_groups();
            self.write(groups, ENTRIES, STATE_KEY);
        }
        self.compact();
        purge.send(()).expect("the purge thread runs");
    }

    fn timed_period(&mut self, purge: &SyncSender<()>) -> Period {
        let cpu_before = processor();
        let start = Instant::now();
        let mut nanos = Vec::with_capacity(PERIOD);
        for _ in 0..PERIOD {
            let groups = self.draw_groups();
            nanos.push(time_commit(|| self.write(groups, ENTRIES, STATE_KEY)));
        }
        let writing = start.elapsed();
        self.compact();
        let compacted = Instant::now();
        purge.send(()).expect("the purge thread runs");
        Period { nanos, elapsed: writing + compacted.elapsed(), cpu_time: processor() - cpu_before }
    }
}

/// The disk space of the files in `dir`. A file that is deleted meanwhile does not count.
fn allocated_in(dir: &Path) -> u64 {
    let files = std::fs::read_dir(dir).expect("the directory").flatten();
    files.filter_map(|file| file.metadata().ok()).map(|file| file.blocks() * 512).sum()
}
