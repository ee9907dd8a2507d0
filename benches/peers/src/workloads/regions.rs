//! (n) A store shaped like TiKV's: many groups with skewed traffic, where each write has entries
//! and a state key, and the busy groups are compacted.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::Plan;
use crate::heap;
use crate::measure::{Pool, Row};
use crate::subject::{GroupWrite, Groups};
use crate::subjects::AT_WORK;

const GROUPS: u64 = 10_000;
const GROUPS_PER_BATCH: usize = 64;
const ENTRIES: u64 = 2;
const DATA: usize = 256;

/// The batches between two purges. They write about 40 MB.
const PERIOD: usize = 1000;

/// After this many periods, every store is freeing files.
const WARM_PERIODS: usize = 16;

/// A compaction keeps this many entries of a group.
const KEPT: u64 = 16;

/// TiKV's keys are one byte, and its `RaftLocalState` is about this long.
const STATE_KEY: &[u8] = &[1];
const STATE_LEN: usize = 24;

pub fn regions(plan: &Plan) -> Vec<Row> {
    let setting = format!(
        "{GROUPS} groups, skewed, {GROUPS_PER_BATCH} x ({ENTRIES} entries of {DATA} B and a key) a batch"
    );
    let mut rate = Row::new("n", format!("{setting}, another thread purges"), "k entries/s", true);
    let mut inline_rate = Row::new("n", format!("{setting}, the writer purges"), "k entries/s", true);
    let mut memory =
        Row::new("n", format!("{GROUPS} groups with 3 keys each"), "heap bytes for a key", false);
    for _ in 0..plan.rounds {
        for subject in AT_WORK.iter().filter(|subject| plan.has_subject(subject.name)) {
            let place = plan.place();
            let store = (subject.open)(place.path(), GROUPS);
            let mut traffic = Traffic::new(&*store);
            memory.add(subject.name, traffic.heap_per_key());
            for _ in 0..if plan.quick { 1 } else { WARM_PERIODS } {
                traffic.period();
                store.purge();
            }
            inline_rate.add(subject.name, traffic.rate(plan.span, || store.purge()));
            rate.add(subject.name, traffic.rate_beside_purges(plan.span));
            store.close();
        }
    }
    vec![rate, inline_rate, memory]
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
        let before = heap::in_use();
        for key in 1..=3 {
            groups.chunks(GROUPS_PER_BATCH).for_each(|some| self.write(some.iter().copied(), 0, &[key]));
        }
        heap::in_use().saturating_sub(before) as f64 / (3 * GROUPS) as f64
    }

    /// Writes `PERIOD` batches, and compacts the groups that have grown.
    fn period(&mut self) {
        for _ in 0..PERIOD {
            let mut groups = BTreeSet::new();
            while groups.len() < GROUPS_PER_BATCH {
                groups.insert(self.skewed_group());
            }
            self.write(groups, ENTRIES, STATE_KEY);
        }
        let mut compactions = Vec::new();
        for (group, (next, compacted)) in (0..).zip(self.next.iter().zip(&mut self.compacted)) {
            if next - *compacted > 2 * KEPT {
                *compacted = next - KEPT;
                compactions.push((group, *compacted));
            }
        }
        self.store.compact_each(&compactions);
    }

    /// Like [`Traffic::rate`], with the purges on a thread of their own, as in TiKV. The writer
    /// waits if that thread falls a period behind.
    fn rate_beside_purges(&mut self, span: Duration) -> f64 {
        let store = self.store;
        let (purge, requests) = std::sync::mpsc::sync_channel(0);
        std::thread::scope(|scope| {
            scope.spawn(move || requests.into_iter().for_each(|()| store.purge()));
            // The first period has no purge beside it, so it is not timed.
            self.period();
            purge.send(()).expect("the purge thread runs");
            self.rate(span, move || purge.send(()).expect("the purge thread runs"))
        })
    }

    /// Thousands of entries per second, with a call of `purge` after each period.
    fn rate(&mut self, span: Duration, purge: impl Fn()) -> f64 {
        let start = Instant::now();
        let mut entries = 0;
        while start.elapsed() < span {
            self.period();
            purge();
            entries += (PERIOD * GROUPS_PER_BATCH) as u64 * ENTRIES;
        }
        entries as f64 / start.elapsed().as_secs_f64() / 1000.0
    }
}
