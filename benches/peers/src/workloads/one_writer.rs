//! (o) One blocking writer in steady state: every log releases its old records, and has already
//! written enough to recycle its files.
//!
//! The logs differ by a few per cent here, and a disk's speed can drift by more within a second.
//! All logs therefore stay open, and take many short turns in each round. That is fair only because
//! no log has much background work in this state. Workload p measures a log that still grows.

use std::time::{Duration, Instant};

use super::Plan;
use crate::measure::{Pool, Row, payload, percentile};
use crate::subject::Log;
use crate::subjects::{Device, LOGS, padded};

const TURN: Duration = Duration::from_millis(20);

/// The warm-up writes this many records of this size, which is more than any log retains.
const WARM_RECORDS: u64 = 3000;
const WARM_SIZE: usize = 256 << 10;

enum Target {
    Device(Device),
    Log(Box<dyn Log>),
}

struct Writer {
    name: &'static str,
    target: Target,
    /// The latency of each append of this round, in nanoseconds.
    took: Vec<u64>,
    _place: tempfile::TempDir,
}

impl Writer {
    fn take_turn(&mut self, pool: &Pool, sectors: &[u8]) {
        let turn = Instant::now();
        while turn.elapsed() < TURN {
            let begun = Instant::now();
            match &mut self.target {
                Target::Device(device) => device.write(sectors),
                Target::Log(log) => log.append(0, pool.record(self.took.len() as u64)),
            }
            self.took.push(begun.elapsed().as_nanos() as u64);
        }
        if let Target::Log(log) = &self.target {
            log.forget();
        }
    }
}

fn warmed_up(plan: &Plan) -> Vec<Writer> {
    let mut writers = Vec::new();
    if plan.has_subject("device") {
        let place = plan.place();
        let target = Target::Device(Device::open(place.path()));
        writers.push(Writer { name: "device", target, took: Vec::new(), _place: place });
    }
    let pool = Pool::new(WARM_SIZE);
    for subject in LOGS.iter().filter(|subject| plan.has_subject(subject.name)) {
        let place = plan.place();
        let log = (subject.open)(place.path());
        for n in 0..WARM_RECORDS {
            log.append(0, pool.record(n));
            log.forget();
        }
        writers.push(Writer {
            name: subject.name,
            target: Target::Log(log),
            took: Vec::new(),
            _place: place,
        });
    }
    writers
}

#[allow(clippy::cast_precision_loss)]
pub fn steady(plan: &Plan) -> Vec<Row> {
    let mut writers = warmed_up(plan);
    let mut rows = Vec::new();
    for &size in &plan.sizes {
        let setting = format!("1 writer in steady state, {size} B");
        let mut rate = Row::new("o", setting.clone(), "k records/s", true);
        let mut slow = Row::new("o", setting, "us, p99.9", false);
        let pool = Pool::new(size);
        let sectors = payload(padded(size), 1);
        for _ in 0..plan.rounds {
            for _ in 0..plan.span.as_millis().div_ceil(TURN.as_millis()) {
                writers.iter_mut().for_each(|writer| writer.take_turn(&pool, &sectors));
            }
            for writer in &mut writers {
                let mut took = std::mem::take(&mut writer.took);
                took.sort_unstable();
                rate.add(writer.name, took.len() as f64 * 1e6 / took.iter().sum::<u64>() as f64);
                slow.add(writer.name, percentile(&took, 0.999) as f64 / 1000.0);
            }
        }
        rows.extend([rate, slow]);
    }
    rows
}
