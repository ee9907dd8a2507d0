//! (g) The latency of the slowest appends over ten or more rotations, while old segments are freed;
//! and (h) the bytes written and kept per byte.

use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::Plan;
use crate::measure::{Pool, Row, payload, percentile, written};
use crate::subject::Subject;
use crate::subjects::{Device, GROUP_STORES, LOGS, padded};

#[derive(Clone, Copy)]
struct Load {
    writers: usize,
    size: usize,
    label: &'static str,
}

const LOADS: [Load; 3] = [
    Load { writers: 1, size: 256, label: "1 writers, 256 B" },
    Load { writers: 1, size: 16 << 10, label: "1 writers, 16 KiB" },
    Load { writers: 8, size: 16 << 10, label: "8 writers, 16 KiB" },
];

/// One part in this many is warm-up, because a new log is still zero-filling its files.
const WARMING: usize = 4;

const SHARES: [(&str, f64); 4] = [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999), ("p99.99", 0.9999)];

/// (g): microseconds.
#[allow(clippy::cast_precision_loss)]
pub fn latency(plan: &Plan) -> Vec<Row> {
    let appends = if plan.quick { 8 << 10 } else { 48 << 10 };
    let mut rows = Vec::new();
    for load in LOADS.into_iter().filter(|load| plan.has_setting(load.label)) {
        let mut of: Vec<Row> = SHARES
            .iter()
            .map(|(name, _)| Row::new("g", format!("{}: {name}", load.label), "us", false))
            .collect();
        for _ in 0..plan.rounds {
            let mut note = |name, mut taken: Vec<u64>| {
                taken.sort_unstable();
                for (row, (_, share)) in of.iter_mut().zip(SHARES) {
                    row.add(name, percentile(&taken, share) as f64 / 1000.0);
                }
            };
            if plan.has_subject("device") {
                note("device", device(plan, appends / load.writers, load));
            }
            for subject in LOGS.iter().filter(|s| (s.shared || load.writers == 1) && plan.has_subject(s.name))
            {
                note(subject.name, appended(plan, subject, appends, load));
            }
        }
        rows.extend(of);
    }
    rows
}

fn device(plan: &Plan, writes: usize, load: Load) -> Vec<u64> {
    let place = plan.place();
    let mut device = Device::open(place.path());
    let bytes = payload(padded(load.size * load.writers), 1);
    (0..writes / WARMING).for_each(|_| device.write(&bytes));
    (0..writes).map(|_| timed(|| device.write(&bytes))).collect()
}

fn appended(plan: &Plan, subject: &Subject, appends: usize, load: Load) -> Vec<u64> {
    let Load { writers, size, .. } = load;
    let place = plan.place();
    let log = (subject.open)(place.path());
    let pool = Pool::new(size);
    let taken = Mutex::new(Vec::new());
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let handles: Vec<_> = (0..writers)
            .map(|writer| {
                let log = &log;
                let taken = &taken;
                let pool = &pool;
                scope.spawn(move || {
                    let append = |n: usize| log.append(writer, pool.record((n * 1009 + writer) as u64));
                    (0..appends / writers / WARMING).for_each(append);
                    let own: Vec<u64> = (0..appends / writers).map(|n| timed(|| append(n))).collect();
                    taken.lock().expect("the lock").extend(own);
                })
            })
            .collect();
        scope.spawn(|| {
            while !stop.load(Ordering::Relaxed) {
                std::thread::sleep(Duration::from_millis(20));
                log.forget();
            }
        });
        handles.into_iter().for_each(|h| h.join().expect("a writer"));
        stop.store(true, Ordering::Relaxed);
    });
    taken.into_inner().expect("the lock")
}

pub fn timed(call: impl FnOnce()) -> u64 {
    let start = Instant::now();
    call();
    u64::try_from(start.elapsed().as_nanos()).unwrap_or(u64::MAX)
}

/// (h): bytes written to the device per byte of payload, and bytes of files per live byte.
#[allow(clippy::cast_precision_loss)]
pub fn space(plan: &Plan) -> Vec<Row> {
    const RECORDS: usize = 4096;
    let batches = if plan.quick { 100 } else { 400 };
    let pool = Pool::new(256);
    let records: Vec<&[u8]> = (0..RECORDS as u64).map(|n| pool.record(n)).collect();
    let mut deep = Row::new("h", "256 B, a wait for every 4096: written", "B/B", false);
    let mut single = Row::new("h", "256 B, a wait for each: written", "B/B", false);
    let mut kept = Row::new("h", "100 groups, a tenth of each kept: files", "B/B", false);
    for _ in 0..plan.rounds {
        for subject in LOGS {
            let place = plan.place();
            let before = written(&plan.dir);
            let log = (subject.open)(place.path());
            for _ in 0..batches {
                log.append_many(&records);
                log.forget();
            }
            drop(log);
            deep.add(subject.name, (written(&plan.dir) - before) / (batches * RECORDS * 256) as f64);
            let place = plan.place();
            let log = (subject.open)(place.path());
            let appends = batches * 25;
            let append = |n: usize| log.append(0, pool.record(n as u64));
            // Warm up until the preallocated files are zero-filled.
            (0..appends).for_each(append);
            let before = written(&plan.dir);
            (0..appends).for_each(append);
            single.add(subject.name, (written(&plan.dir) - before) / (appends * 256) as f64);
        }
        for subject in GROUP_STORES {
            let place = plan.place();
            let groups = 100;
            let entries = if plan.quick { 4000 } else { 20_000 };
            let store = (subject.open)(place.path(), groups);
            let ids: Vec<u64> = (1..=groups).collect();
            for (round, first) in (1..=entries).step_by(8).enumerate() {
                store.append(&ids, first, 8, &pool);
                if round % 64 == 63 && first > entries / 10 {
                    (1..=groups).for_each(|group| store.compact(group, first - entries / 10));
                    store.purge();
                }
            }
            let live = groups * (entries / 10) * 256;
            kept.add(subject.name, disk_use(place.path()) as f64 / live as f64);
        }
    }
    vec![deep, single, kept]
}

pub fn disk_use(dir: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt as _;
    let entries = std::fs::read_dir(dir).expect("a directory").map(|e| e.expect("an entry"));
    entries
        .map(|e| match e.metadata().expect("its size") {
            m if m.is_dir() => disk_use(&e.path()),
            m => m.blocks() * 512,
        })
        .sum()
}
