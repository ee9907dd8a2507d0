//! (j) A thousand async tasks on two runtime threads, each submitting and awaiting a record. The
//! other logs have only blocking APIs, so they do the same work on blocking threads.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use seawall::Wal;

use super::Plan;
use super::append::subject_rate;
use crate::measure::{Pool, Row};
use crate::subjects::LOGS;

const TASKS: usize = 1000;
const SIZE: usize = 256;

/// The names in the table, by the log's name and the number of threads.
const THREADS: [(&str, usize, &str); 6] = [
    ("seawall", 64, "seawall, 64 threads"),
    ("seawall", 1000, "seawall, 1000 threads"),
    ("raft-engine", 64, "raft-engine, 64 threads"),
    ("raft-engine", 1000, "raft-engine, 1000 threads"),
    ("okaywal", 64, "okaywal, 64 threads"),
    ("wal-db", 64, "wal-db, 64 threads"),
];

pub fn tasks(plan: &Plan) -> Vec<Row> {
    let mut rate = Row::new("j", "1000 tasks on 2 threads, 256 B", "k records/s", true);
    let mut held = Row::new("j", "the same, longest time that a submit held its thread", "us", false);
    for _ in 0..plan.rounds {
        let (records, longest) = awaited(plan);
        rate.add("seawall", records);
        held.add("seawall", longest.as_secs_f64() * 1e6);
        for (log, threads, name) in THREADS {
            let subject = LOGS.iter().find(|subject| subject.name == log).expect("a log of that name");
            rate.add(name, subject_rate(plan, subject, threads, SIZE));
        }
    }
    vec![rate, held]
}

/// The state shared by all tasks.
struct Shared {
    wal: Wal,
    pool: Pool,
    stop: AtomicBool,
    done: AtomicU64,
    longest: Mutex<Duration>,
}

impl Shared {
    async fn write(&self, task: u64) {
        let mut batch = self.wal.batch();
        let mut longest = Duration::ZERO;
        for n in 0.. {
            if self.stop.load(Ordering::Relaxed) {
                break;
            }
            batch.clear();
            batch.push(self.pool.record(n * 1009 + task));
            let begun = Instant::now();
            let submitted = self.wal.try_submit(&batch);
            longest = longest.max(begun.elapsed());
            let ticket = match submitted {
                Ok(ticket) => ticket,
                // Backpressure: the staging buffer is full, or the next segment is not ready.
                Err(_) => self.wal.submit_async(&batch).await.expect("submit"),
            };
            ticket.await.expect("durable");
            self.done.fetch_add(1, Ordering::Relaxed);
        }
        let mut of_all = self.longest.lock().expect("no task panics");
        *of_all = longest.max(*of_all);
    }
}

/// Thousands of records per second, and the longest `try_submit`.
fn awaited(plan: &Plan) -> (f64, Duration) {
    let place = plan.place();
    let shared = Arc::new(Shared {
        wal: Wal::open(place.path()).expect("open"),
        pool: Pool::new(SIZE),
        stop: AtomicBool::new(false),
        done: AtomicU64::new(0),
        longest: Mutex::default(),
    });
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).build().expect("a runtime");
    let tasks: Vec<_> = (0..TASKS as u64)
        .map(|task| {
            let shared = Arc::clone(&shared);
            runtime.spawn(async move { shared.write(task).await })
        })
        .collect();
    let mut seen = 0;
    let rate = plan.rate(|| {
        std::thread::sleep(plan.span / 20);
        shared.wal.release(shared.wal.durable_lsn()).expect("release");
        let before = std::mem::replace(&mut seen, shared.done.load(Ordering::Relaxed));
        seen - before
    });
    shared.stop.store(true, Ordering::Relaxed);
    for task in tasks {
        runtime.block_on(task).expect("no task panics");
    }
    let longest = *shared.longest.lock().expect("no task panics");
    (rate, longest)
}
