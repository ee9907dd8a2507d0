//! (n) A store shaped like TiKV's: many groups with skewed traffic, where each write has entries
//! and a state key, and the busy groups are compacted.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use super::Plan;
use crate::heap;
use crate::measure::{Pool, Row, percentile, processor};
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

/// A compaction keeps this many entries of a group.
const KEPT: u64 = 16;

/// TiKV's keys are one byte, and its `RaftLocalState` is about this long.
const STATE_KEY: &[u8] = &[1];
const STATE_LEN: usize = 24;

pub fn regions(plan: &Plan) -> Vec<Row> {
    let setting = format!(
        "{GROUPS} groups, skewed, {GROUPS_PER_BATCH} x ({ENTRIES} entries of {DATA} B and a key) a batch"
    );
    let row = |unit, more| Row::new("n", format!("{setting}, another thread purges"), unit, more);
    let mut rate = row("k entries/s", true);
    let mut cpu_time = row("us of processor an entry, all threads", false);
    let mut tail = row("us, p99.9 of a batch", false);
    let mut disk = row("MB, most disk space", false);
    let mut inline_rate = Row::new("n", format!("{setting}, the writer purges"), "k entries/s", true);
    let mut memory =
        Row::new("n", format!("{GROUPS} groups with 3 keys each"), "heap bytes for a key", false);
    for _ in 0..plan.rounds {
        for subject in LIKE_TIKV.iter().filter(|subject| plan.has_subject(subject.name)) {
            let place = plan.place();
            let store = (subject.open)(place.path(), GROUPS);
            let mut traffic = Traffic::new(&*store);
            memory.add(subject.name, traffic.heap_per_key());
            for _ in 0..if plan.quick { 1 } else { WARM_PERIODS } {
                traffic.period();
                store.purge();
            }
            inline_rate.add(subject.name, traffic.measure(plan.span, || store.purge()).rate);
            let (measured, most_bytes) = traffic.measure_beside_purges(plan.span, place.path());
            rate.add(subject.name, measured.rate);
            cpu_time.add(subject.name, measured.cpu_micros_per_entry);
            tail.add(subject.name, measured.tail.as_secs_f64() * 1e6);
            disk.add(subject.name, most_bytes as f64 / 1e6);
            store.close();
        }
    }
    vec![rate, cpu_time, tail, disk, inline_rate, memory]
}

struct Measured {
    /// Thousands of entries per second.
    rate: f64,
    cpu_micros_per_entry: f64,
    /// The p99.9 of a batch.
    tail: Duration,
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

    /// Writes `PERIOD` batches, and compacts the groups that have grown. Returns the nanoseconds
    /// that each batch took.
    fn period(&mut self) -> Vec<u64> {
        let mut nanos = Vec::with_capacity(PERIOD);
        for _ in 0..PERIOD {
            let mut groups = BTreeSet::new();
            while groups.len() < GROUPS_PER_BATCH {
                groups.insert(self.skewed_group());
            }
            let begun = Instant::now();
            self.write(groups, ENTRIES, STATE_KEY);
            nanos.push(begun.elapsed().as_nanos() as u64);
        }
        let mut compactions = Vec::new();
        for (group, (next, compacted)) in (0..).zip(self.next.iter().zip(&mut self.compacted)) {
            if next - *compacted > 2 * KEPT {
                *compacted = next - KEPT;
                compactions.push((group, *compacted));
            }
        }
        self.store.compact_each(&compactions);
        nanos
    }

    /// Like [`Traffic::measure`], with the purges on a thread of their own, as in TiKV. The writer
    /// waits if that thread falls a period behind. Also returns the most space that `dir` has
    /// taken.
    fn measure_beside_purges(&mut self, span: Duration, dir: &Path) -> (Measured, u64) {
        let store = self.store;
        let (purge, requests) = std::sync::mpsc::sync_channel(0);
        let space_then_purge = |()| {
            let bytes = allocated_in(dir);
            store.purge();
            bytes
        };
        std::thread::scope(|scope| {
            let purging = scope.spawn(move || requests.into_iter().map(space_then_purge).max());
            // The first period has no purge beside it, so it is not timed.
            self.period();
            purge.send(()).expect("the purge thread runs");
            let measured = self.measure(span, move || purge.send(()).expect("the purge thread runs"));
            (measured, purging.join().expect("the purge thread ends").unwrap_or(0))
        })
    }

    /// Writes for `span`, with a call of `purge` after each period.
    fn measure(&mut self, span: Duration, purge: impl Fn()) -> Measured {
        let start = Instant::now();
        let cpu_before = processor();
        let mut nanos = Vec::new();
        while start.elapsed() < span {
            nanos.extend(self.period());
            purge();
        }
        let entries = (nanos.len() * GROUPS_PER_BATCH) as f64 * ENTRIES as f64;
        let rate = entries / start.elapsed().as_secs_f64() / 1000.0;
        let cpu_micros_per_entry = (processor() - cpu_before).as_secs_f64() * 1e6 / entries;
        nanos.sort_unstable();
        Measured { rate, cpu_micros_per_entry, tail: Duration::from_nanos(percentile(&nanos, 0.999)) }
    }
}

/// The disk space of the files in `dir`. A file that is deleted meanwhile does not count.
fn allocated_in(dir: &Path) -> u64 {
    let files = std::fs::read_dir(dir).expect("the directory").flatten();
    files.filter_map(|file| file.metadata().ok()).map(|file| file.blocks() * 512).sum()
}
