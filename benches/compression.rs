//! The benefit of block compression, comparing the never, adaptive and always policies.
//!
//! Each batch has 8 entries for each of 100 groups, and each entry is a 256-byte document. One or
//! four batches are in flight. Rounds are interleaved; the output gives medians and the per-round
//! ratio to never compressing.
//!
//! `cargo bench -p seawall-benches --bench compression -- --rounds 5 --millis 1500`, on the device
//! that matters to you.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use seawall::groups::{EntryKind, GroupLog, GroupOptions, Position, State};
use seawall::{Compression, Options, Ticket};
use seawall_test_support::bench_helpers::{argument, median};

const WAYS: [Compression; 3] = [Compression::Never, Compression::WhenFaster, Compression::Always];
const GROUPS: u64 = 100;
const ENTRIES: u64 = 8;
const SIZE: usize = 256;

fn main() {
    let rounds = argument("--rounds", 5);
    let millis = Duration::from_millis(argument("--millis", 1500));
    println!(
        "{:>6} {:>12} {:>12} {:>9} {:>18}",
        "ahead", "compressed", "k entries/s", "to never", "written / payload"
    );
    for ahead in [0, 4] {
        let mut seen = vec![Vec::new(); WAYS.len()];
        for _ in 0..rounds {
            for (way, seen) in WAYS.into_iter().zip(&mut seen) {
                seen.push(measure(way, ahead, millis));
            }
        }
        for (way, these) in WAYS.into_iter().zip(&seen) {
            let rate = median(these.iter().map(|s| s.0).collect());
            let ratio = median(these.iter().zip(&seen[0]).map(|(s, first)| s.0 / first.0).collect());
            let written = median(these.iter().map(|s| s.1).collect());
            println!("{ahead:>6} {:>12} {rate:>12.0} {ratio:>9.2} {written:>18.2}", format!("{way:?}"));
        }
    }
}

/// Returns thousands of entries per second, and block bytes written per payload byte. A warm-up of
/// the same length comes first.
fn measure(way: Compression, ahead: usize, time: Duration) -> (f64, f64) {
    // The previous run's files were just deleted, and some devices are slow for a while afterwards.
    std::thread::sleep(Duration::from_millis(1500));
    let dir = tempfile::tempdir().unwrap();
    let log = GroupOptions::new().wal(Options::new().compression(way)).open(dir.path()).unwrap();
    let mut batch = log.batch();
    for group in 1..=GROUPS {
        batch.create_group(group, Some(Position { index: 0, term: 0 }), State::new()).unwrap();
    }
    log.commit(batch).unwrap();
    let mut next = 1;
    let mut under_way = VecDeque::new();
    append(&log, &mut next, ahead, time, &mut under_way);
    let from = next;
    let before = log.wal().stats().written_bytes;
    let start = Instant::now();
    append(&log, &mut next, ahead, time, &mut under_way);
    let entries = ((next - from) * GROUPS) as f64;
    let written = (log.wal().stats().written_bytes - before) as f64;
    (entries / start.elapsed().as_secs_f64() / 1000.0, written / (entries * SIZE as f64))
}

fn append(log: &GroupLog, next: &mut u64, ahead: usize, time: Duration, under_way: &mut VecDeque<Ticket>) {
    let start = Instant::now();
    while start.elapsed() < time {
        let mut batch = log.batch();
        for group in 1..=GROUPS {
            let mut appender = batch.append(group, *next).unwrap();
            for index in *next..*next + ENTRIES {
                appender.push(1, EntryKind::ZERO, &[&document(group << 32 | index)]).unwrap();
            }
        }
        *next += ENTRIES;
        under_way.push_back(log.submit(batch).unwrap());
        while under_way.len() > ahead {
            under_way.pop_front().unwrap().wait().unwrap();
        }
    }
}

/// A document with recurring field names and unique values.
fn document(n: u64) -> [u8; SIZE] {
    use std::io::Write as _;
    let random = |salt: u64| (n ^ salt << 40).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 20;
    let city = ["Hamburg", "Lisbon", "Toronto", "Osaka"][(random(1) % 4) as usize];
    let mut document = [b' '; SIZE];
    write!(
        &mut document[..],
        "{{\"order\":{},\"customer\":\"c-{:08x}\",\"amount_cents\":{},\"state\":\"paid\",\"city\":\"{city}\",\
         \"created_at\":\"2026-11-{:02}T{:02}:{:02}:17Z\",\"trace\":\"{:011x}{:011x}\",\"items\":[{},{}]}}",
        random(2) % 100_000_000,
        random(3) as u32,
        random(4) % 1_000_000,
        1 + random(5) % 28,
        random(6) % 24,
        random(7) % 60,
        random(8),
        random(9),
        random(10) % 10_000,
        random(11) % 10_000,
    )
    .unwrap();
    document
}
