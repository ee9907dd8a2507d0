//! Runs the real segment manager, with the commit path and recovery, under the model checker.
//!
//! ```text
//! RUSTFLAGS="--cfg shuttle" cargo test --lib --release manager::model
//! ```
//!
//! Shuttle picks the next thread at every lock, atomic and disk call. Besides deadlocks, an
//! execution fails if an append or release fails although one disk is healthy, if a segment file
//! leaks, or if a simulated power failure loses an acknowledged record or prevents the next open.
//!
//! `SEAWALL_SCHEDULES` sets the effort, as in `commit::model`. The executions here are much longer,
//! so each scenario runs a twentieth of that number. `SEAWALL_SEED` selects other schedules.
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)] // these are tests

mod disk;
mod run;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use shuttle::rand::{Rng as _, thread_rng};
use shuttle::scheduler::{PctScheduler, RandomScheduler};
use shuttle::{Config, MaxSteps, Runner, thread};

use crate::io::Failover;
use disk::Outage;
use run::Run;

/// The minimum number of schedules for a scenario. Fewer might all miss the situation that a
/// scenario is about.
const MIN_SCHEDULES: usize = 40;

/// The log stays on the standby after a failover.
const STAY: Failover = Failover { after: Duration::ZERO, back_after: Duration::from_hours(1) };

/// The log fails back whenever it prepares a segment.
const FAIL_BACK_AT_ONCE: Failover = Failover::NEVER;

fn from_env<T: std::str::FromStr>(name: &str) -> Option<T> {
    std::env::var(name).ok()?.parse().ok()
}

/// Runs `scenario` under random and PCT (probabilistic concurrency testing) schedules. `scenario`
/// returns whether the execution reached the situation that it is meant to test, and at least one
/// execution must.
fn explore(scenario: impl Fn() -> bool + Send + Sync + 'static) {
    let schedules = (from_env("SEAWALL_SCHEDULES").unwrap_or(20_000usize) / 20).max(MIN_SCHEDULES);
    let seed = from_env("SEAWALL_SEED").unwrap_or(1);
    let mut config = Config::new();
    config.max_steps = MaxSteps::FailAfter(1_000_000);
    config.stack_size = 1 << 20;
    let reached = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&reached);
    let random = Arc::new(move || {
        counter.fetch_add(usize::from(scenario()), Ordering::Relaxed);
    });
    let pct = Arc::clone(&random);
    Runner::new(RandomScheduler::new_from_seed(seed, schedules / 2), config.clone()).run(move || random());
    Runner::new(PctScheduler::new_from_seed(seed, 5, schedules / 2), config).run(move || pct());
    let reached = reached.load(Ordering::Relaxed);
    println!("{reached} of {schedules} schedules reached the situation");
    assert!(reached > 0, "no schedule reached the situation that the scenario is about");
}

/// Runs two writers that rotate several times. With `releases`, one of them also releases
/// everything below each record that it has appended.
fn write_and_check(run: Run, releases: bool) -> Arc<Run> {
    let run = Arc::new(run);
    let writers = [(10, false), (20, releases)].map(|(first_byte, releases)| {
        let run = Arc::clone(&run);
        thread::spawn(move || {
            for byte in first_byte..first_byte + 6 {
                let lsn = run.append(byte);
                if let Some(lsn) = lsn.filter(|_| releases) {
                    run.release(lsn);
                }
            }
        })
    });
    writers.into_iter().for_each(|writer| writer.join().unwrap());
    run.close_and_check();
    run
}

/// An outage of the primary that is brief, lasts for several operations, or never ends.
fn primary_outage() -> Outage {
    let mut rng = thread_rng();
    let calls = [1, 2, rng.gen_range(3..12), u32::MAX][rng.gen_range(0..4)];
    Outage {
        skip: rng.gen_range(0..16),
        calls,
        times_out: rng.gen_bool(0.5),
        seeks_overlap: rng.gen_bool(0.5),
        standby_failure_rate: 0.0,
    }
}

#[test]
fn releases_run_concurrently_with_rotations() {
    explore(|| write_and_check(Run::open(None, None), true).stats().segments_recycled > 0);
}

#[test]
fn two_threads_prepare_segments_during_a_failover() {
    explore(|| {
        let outage = Outage { skip: thread_rng().gen_range(0..8), seeks_overlap: true, ..primary_outage() };
        write_and_check(Run::open(Some(STAY), Some(outage)), false).has_prepared_concurrently()
    });
}

#[test]
fn releases_run_concurrently_with_a_failover() {
    explore(|| {
        let stats = write_and_check(Run::open(Some(STAY), Some(primary_outage())), true).stats();
        stats.failovers > 0 && stats.segments_released > 0
    });
}

#[test]
fn a_failback_races_with_a_failover() {
    explore(|| {
        write_and_check(Run::open(Some(FAIL_BACK_AT_ONCE), Some(primary_outage())), true).stats().failovers
            > 1
    });
}

#[test]
fn acknowledged_records_survive_failures_of_both_disks() {
    explore(|| {
        let outage =
            Outage { calls: thread_rng().gen_range(2..20), standby_failure_rate: 0.15, ..primary_outage() };
        write_and_check(Run::open(Some(STAY), Some(outage)), true).stats().failovers > 1
    });
}
