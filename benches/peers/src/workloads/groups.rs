//! (c) Batches over many groups, and (d, e) reading them back.

use std::path::Path;
use std::time::{Duration, Instant};

use super::Plan;
use crate::measure::{Content, Pool, Row, payload, written};
use crate::subject::{GroupSubject, Groups};
use crate::subjects::{ALWAYS, COMPRESSING, Device, GROUP_STORES, RECYCLING, entries as make, padded};

const DATA: usize = 256;

/// Each period writes 35 MB. After this many, 64 MB files are being freed and raft-engine has
/// reached its 512 MB purge threshold.
const WARM_PERIODS: usize = 16;

/// (c): thousands of durable entries per second, and the bytes written to the device for them.
pub fn batches(plan: &Plan) -> Vec<Row> {
    let mut rows = Vec::new();
    for (groups, entries) in [(100u64, 8u64), (1000, 1)] {
        for content in [Content::Random, Content::Typical] {
            rows.extend(young(plan, groups, entries, DATA, content));
        }
    }
    // Here the work for each group counts most, because these groups do not fit the CPU's cache.
    rows.extend(young(plan, 8000, 1, 16, Content::Random));
    rows.push(batches_at_work(plan));
    rows
}

/// Adds two baselines: the rate at which the device writes these batches into a zero-filled file,
/// and the rate of an ideal log with no overhead and no compression, where the application still
/// has to build the entries.
pub fn add_device(plan: &Plan, rate: &mut Row, groups: u64, entries: u64, size: usize, content: Content) {
    if !plan.has_subject("device") {
        return;
    }
    let place = plan.place();
    let mut device = Device::open(place.path());
    let bytes = payload(padded((groups * entries) as usize * size), 1);
    let data = Pool::of(content, size);
    let mut next = 1;
    for (name, makers) in [("device", 0), ("device, entries made", groups)] {
        let batch = || {
            (1..=makers).for_each(|group| drop(std::hint::black_box(make(group, next, entries, &data))));
            device.write(&bytes);
            next += entries;
            groups * entries
        };
        rate.add(name, plan.rate(batch));
    }
}

#[allow(clippy::cast_precision_loss)]
fn young(plan: &Plan, groups: u64, entries: u64, size: usize, content: Content) -> [Row; 2] {
    let setting = format!("{groups} groups x {entries} entries of {size} B a batch, {content}");
    let mut rate = Row::new("c", setting.clone(), "k entries/s", true);
    let mut bytes = Row::new("c", setting, "bytes written for a byte of data", false);
    if !plan.has_setting(&rate.setting) {
        return [rate, bytes];
    }
    let each = groups * entries;
    for _ in 0..plan.rounds {
        add_device(plan, &mut rate, groups, entries, size, content);
        let compressing = matches!(content, Content::Typical).then_some(&ALWAYS);
        for subject in GROUP_STORES.iter().chain(compressing).filter(|s| plan.has_subject(s.name)) {
            let place = plan.place();
            let store = (subject.open)(place.path(), groups);
            let ids: Vec<u64> = (1..=groups).collect();
            let data = Pool::of(content, size);
            let mut next = 1;
            let before = written(&plan.dir);
            rate.add(
                subject.name,
                plan.rate(|| {
                    store.append(&ids, next, entries, &data);
                    next += entries;
                    each
                }),
            );
            let appended = (next - 1) * groups * size as u64;
            bytes.add(subject.name, (written(&plan.dir) - before) / appended as f64);
        }
    }
    [rate, bytes]
}

/// (c) again, with groups that drop old entries so that files can be recycled. Compaction is not
/// timed: Seawall saves a snapshot of each group for it, whereas the other stores leave snapshots
/// to the application.
#[allow(clippy::cast_precision_loss)]
fn batches_at_work(plan: &Plan) -> Row {
    const GROUPS: u64 = 100;
    const ENTRIES: u64 = 8;
    /// Entries of a group between two purges; a quarter of them is kept.
    const PERIOD: u64 = 1200;
    let setting = format!("{GROUPS} groups x {ENTRIES} entries of {DATA} B a batch, old entries dropped");
    let mut row = Row::new("c", setting, "k entries/s", true);
    if !plan.has_setting(&row.setting) {
        return row;
    }
    let stores = GROUP_STORES.iter().chain(&[RECYCLING]).filter(|s| plan.has_subject(s.name));
    for _ in 0..plan.rounds {
        for subject in stores.clone() {
            let place = plan.place();
            let store = (subject.open)(place.path(), GROUPS);
            let ids: Vec<u64> = (1..=GROUPS).collect();
            let data = Pool::new(DATA);
            let mut next = 1;
            let mut period = || {
                let start = Instant::now();
                for _ in 0..PERIOD / ENTRIES {
                    store.append(&ids, next, ENTRIES, &data);
                    next += ENTRIES;
                }
                let took = start.elapsed();
                ids.iter().for_each(|group| store.compact(*group, next - PERIOD / 4));
                store.purge();
                took
            };
            // Warm up until files have been zero-filled or freed.
            for _ in 0..WARM_PERIODS {
                period();
            }
            let mut took = Duration::ZERO;
            let mut done = 0;
            while took < plan.span {
                took += period();
                done += PERIOD * GROUPS;
            }
            row.add(subject.name, done as f64 / took.as_secs_f64() / 1000.0);
        }
    }
    row
}

/// Fills a store: 100 groups whose entries interleave, 8 of a group at a time.
pub fn fill(store: &dyn Groups, groups: u64, entries: u64, content: Content) {
    let data = Pool::of(content, DATA);
    let each = 8;
    let ids: Vec<u64> = (1..=groups).collect();
    for first in (1..=entries).step_by(each as usize) {
        for some in ids.chunks(1000) {
            store.append(some, first, each.min(entries + 1 - first), &data);
        }
    }
}

/// (d, e): a group's entries in order, 256 at a time, with warm and with cold caches; and one entry
/// at random.
///
/// For typical data, compression is forced on in both logs, instead of left to Seawall's adaptive
/// policy.
pub fn reads(plan: &Plan) -> Vec<Row> {
    let plain = reads_of(plan, Content::Random, GROUP_STORES);
    plain.into_iter().chain(reads_of(plan, Content::Typical, COMPRESSING)).collect()
}

fn reads_of(plan: &Plan, content: Content, stores: &[GroupSubject]) -> Vec<Row> {
    const GROUPS: u64 = 100;
    let entries: u64 = if plan.quick { 2000 } else { 8000 };
    let row = |letter, what| Row::new(letter, format!("{what}, {content}"), "k entries/s", true);
    let mut warm = row("d", "a group's entries in order, 256 at a time");
    let mut cold = row("d", "the same, from the device");
    let mut random = row("e", "one random entry");
    let places: Vec<_> = stores
        .iter()
        .map(|subject| {
            let place = plan.place();
            let store = (subject.open)(place.path(), GROUPS);
            fill(&*store, GROUPS, entries, content);
            store.close();
            (subject, place)
        })
        .collect();
    for _ in 0..plan.rounds {
        for (subject, place) in &places {
            // The subject measured before emptied the page cache.
            read_files(place.path());
            let store = (subject.open)(place.path(), GROUPS);
            warm.add(subject.name, in_order(plan.span, &*store, GROUPS, entries));
            random.add(subject.name, at_random(plan.span, &*store, GROUPS, entries));
            store.close();
            if drop_caches(place.path()) {
                let store = (subject.open)(place.path(), GROUPS);
                cold.add(subject.name, one_pass(&*store, GROUPS, entries));
                store.close();
            }
        }
    }
    vec![warm, cold, random]
}

fn in_order(span: Duration, store: &dyn Groups, groups: u64, entries: u64) -> f64 {
    let start = Instant::now();
    let mut done = 0u64;
    let mut group = 1;
    let mut low = 1;
    while start.elapsed() < span {
        let high = (low + 256).min(entries + 1);
        assert_eq!(store.read(group, low, high), (high - low) as usize * DATA);
        done += high - low;
        low = high;
        if low > entries {
            group = group % groups + 1;
            low = 1;
        }
    }
    per_second(done, start) / 1000.0
}

/// Every entry once, group by group, so that nothing read is in a cache.
fn one_pass(store: &dyn Groups, groups: u64, entries: u64) -> f64 {
    let start = Instant::now();
    for group in 1..=groups {
        for low in (1..=entries).step_by(256) {
            store.read(group, low, (low + 256).min(entries + 1));
        }
    }
    per_second(groups * entries, start) / 1000.0
}

fn at_random(span: Duration, store: &dyn Groups, groups: u64, entries: u64) -> f64 {
    let start = Instant::now();
    let mut done = 0u64;
    let mut x = 0x9e37_79b9_7f4a_7c15_u64;
    while start.elapsed() < span {
        for _ in 0..64 {
            x ^= x << 13;
            x ^= x >> 7;
            x ^= x << 17;
            let index = (x >> 20) % entries + 1;
            assert_eq!(store.read(x % groups + 1, index, index + 1), DATA);
        }
        done += 64;
    }
    per_second(done, start) / 1000.0
}

#[allow(clippy::cast_precision_loss)]
fn per_second(done: u64, start: Instant) -> f64 {
    done as f64 / start.elapsed().as_secs_f64()
}

/// Brings a directory's files into the page cache.
fn read_files(dir: &Path) {
    for entry in std::fs::read_dir(dir).expect("the directory") {
        let path = entry.expect("an entry").path();
        if path.is_file() {
            let mut file = std::fs::File::open(path).expect("a file");
            std::io::copy(&mut file, &mut std::io::sink()).expect("read");
        }
    }
}

/// Empties the page cache if this process is allowed to.
pub fn drop_caches(_: &Path) -> bool {
    drop(std::process::Command::new("sync").status());
    std::fs::write("/proc/sys/vm/drop_caches", "1").is_ok()
}
