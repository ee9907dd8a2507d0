//! (p) One blocking writer on a new log that releases nothing, timed from its first record.
//!
//! Unlike in workload o, only one log is open at a time, because a growing log prepares its files
//! in the background, which would delay another log's commits.

use std::time::Instant;

use super::Plan;
use crate::measure::{Latencies, Pool, Row, time_commit};
use crate::subjects::LOGS;

pub fn growing(plan: &Plan) -> Vec<Row> {
    let mut rows = Vec::new();
    for &size in &plan.sizes {
        let setting = format!("1 writer on a growing log, {size} B");
        let mut rate = Row::new("p", &setting, "k records/s", true);
        let mut latencies = Latencies::new("p", &setting);
        let pool = Pool::new(size);
        for _ in 0..plan.rounds {
            for subject in LOGS.iter().filter(|subject| plan.has_subject(subject.name)) {
                let place = plan.place();
                let log = (subject.open)(place.path());
                let mut nanos = Vec::new();
                let start = Instant::now();
                while start.elapsed() < plan.span {
                    let record = pool.record(nanos.len() as u64);
                    nanos.push(time_commit(|| log.append(0, record)));
                }
                rate.add(subject.name, nanos.len() as f64 / start.elapsed().as_secs_f64() / 1000.0);
                latencies.add(subject.name, nanos);
            }
        }
        rows.push(rate);
        rows.extend(latencies.into_rows());
    }
    rows
}
