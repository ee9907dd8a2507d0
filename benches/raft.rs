//! Benchmarks of the Raft layer: staging a batch for many groups, committing it with one sync, and
//! reading entries sequentially and at random.
#![allow(clippy::useless_conversion)]

mod support;

use std::cell::LazyCell;
use std::hint::black_box;
use std::time::{Duration, Instant};

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use raft::eraftpb::{ConfState, Entry};
use raft::{GetEntriesContext, Storage};
use seawall::raft::{RaftLog, RaftOptions, WriteBatch};
use support::{Pick, RECORD, payload};
use tempfile::TempDir;

const GROUPS: u64 = 100;
const ENTRIES: u64 = 8;
/// Batches in the log that is read: 100,000 entries.
const BATCHES: u64 = 125;

fn new_log(groups: u64) -> (RaftLog, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let log = open(&dir);
    for group in 1..=groups {
        log.create_group(group, ConfState::from((vec![1, 2, 3], vec![]))).unwrap();
    }
    (log, dir)
}

fn open(dir: &TempDir) -> RaftLog {
    RaftOptions::new().create_by_default().node_id(1).open(dir.path()).unwrap()
}

/// The entries of a group in one batch, starting at `first`.
fn entries(first: u64, count: u64) -> Vec<Entry> {
    let entry = |index| {
        let mut e = Entry::default();
        e.index = index;
        e.term = 1;
        e.data = payload(RECORD, index).into();
        e
    };
    (first..first + count).map(entry).collect()
}

fn stage(log: &RaftLog, groups: u64, entries: &[Entry]) -> WriteBatch {
    let mut batch = log.batch();
    for group in 1..=groups {
        batch.append(group, entries).unwrap();
    }
    batch
}

fn commit(log: &RaftLog, entries: &[Entry]) {
    log.commit(stage(log, GROUPS, entries)).unwrap();
}

/// The work on the caller's thread before submission: validation, framing and checksums.
fn staging(c: &mut Criterion) {
    let mut group = c.benchmark_group("raft");
    for (groups, count) in [(GROUPS, ENTRIES), (1000, 1)] {
        let empty = LazyCell::new(|| new_log(groups));
        let list = entries(1, count);
        let elements = groups * count;
        group.throughput(Throughput::ElementsAndBytes { elements, bytes: elements * RECORD as u64 });
        group.bench_function(format!("stage_{groups}_groups_x_{count}"), |b| {
            let (log, _dir) = &*empty;
            b.iter(|| black_box(stage(log, groups, &list)));
        });
    }
    group.finish();
}

fn batch(c: &mut Criterion) {
    let mut group = c.benchmark_group("raft");
    let elements = GROUPS * ENTRIES;
    group.throughput(Throughput::ElementsAndBytes { elements, bytes: elements * RECORD as u64 });
    group.bench_function("batch_100_groups_x_8", |b| {
        b.iter_custom(|batches| {
            // A new log for each 256 batches, some 60 MiB.
            let mut taken = Duration::ZERO;
            for part in 0..batches.div_ceil(256) {
                let (log, _dir) = new_log(GROUPS);
                for n in 0..(batches - part * 256).min(256) {
                    let list = entries(n * ENTRIES + 1, ENTRIES);
                    let start = Instant::now();
                    commit(&log, &list);
                    taken += start.elapsed();
                }
            }
            taken
        });
    });
    group.finish();
}

/// A log as after a restart: sealed, with its index in the footers.
fn reopened_log() -> (RaftLog, TempDir) {
    let (log, dir) = new_log(GROUPS);
    (0..BATCHES).for_each(|n| commit(&log, &entries(n * ENTRIES + 1, ENTRIES)));
    drop(log);
    (open(&dir), dir)
}

fn read(c: &mut Criterion) {
    let reopened = LazyCell::new(reopened_log);
    let last = BATCHES * ENTRIES;
    let mut pick = Pick::new();
    let mut group = c.benchmark_group("raft");
    group.throughput(Throughput::ElementsAndBytes { elements: 256, bytes: 256 * RECORD as u64 });
    group.bench_function("entries_in_order_256", |b| {
        let (log, _dir) = &*reopened;
        b.iter(|| {
            let storage = log.group(pick.below(GROUPS) + 1).unwrap();
            let low = pick.below(last - 256) + 1;
            black_box(storage.entries(low, low + 256, None, GetEntriesContext::empty(false)).unwrap());
        });
    });
    group.throughput(Throughput::ElementsAndBytes { elements: 1, bytes: RECORD as u64 });
    group.bench_function("one_random_entry", |b| {
        let (log, _dir) = &*reopened;
        b.iter(|| {
            let storage = log.group(pick.below(GROUPS) + 1).unwrap();
            let at = pick.below(last) + 1;
            black_box(storage.entries(at, at + 1, None, GetEntriesContext::empty(false)).unwrap());
        });
    });
    group.finish();
}

criterion_group! { name = benches; config = support::criterion(); targets = staging, batch, read }
criterion_main!(benches);
