//! A seeded model test in which the store, the clock and the operator misbehave.
//!
//! The oracle: every second that `status` reports restores to exactly what the log held then, every
//! other second is refused, and the data of a successful `save` can be restored.
//!
//! The long form is `SEAWALL_HISTORIES=100000 cargo test --release -p seawall-archive --test
//! model`. `SEAWALL_SEED` sets the first seed.

mod node;
mod store;
mod truth;
mod world;

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use seawall_archive::Mutant;
use world::{Tally, Trouble, World};

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |value| value.parse().unwrap())
}

#[test]
fn the_archive_never_reports_more_than_it_can_restore() {
    let (first, histories) = (setting("SEAWALL_SEED", 0), setting("SEAWALL_HISTORIES", 300));
    let (next, totals) = (AtomicU64::new(0), Mutex::new((Tally::new(), Vec::new())));
    let work = || {
        while let Some(n) = Some(next.fetch_add(1, Ordering::Relaxed)).filter(|n| *n < histories) {
            let mut own = Tally::new();
            let outcome = World::run(first + n, None, &mut own);
            let (tally, failures) = &mut *totals.lock().unwrap();
            own.into_iter().for_each(|(event, count)| *tally.entry(event).or_default() += count);
            failures.extend(outcome.inspect_err(|why| println!("{why}")).err());
            if (n + 1).is_multiple_of(5000) {
                println!("{} histories, {} failures", n + 1, failures.len());
            }
        }
    };
    let threads = thread::available_parallelism().unwrap().get();
    thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(work))));
    let (tally, failures) = totals.into_inner().unwrap();
    assert!(failures.is_empty(), "{} histories fail", failures.len());
    println!("{histories} histories: {tally:#?}");
    assert!(histories < 300 || tally.len() == 21, "some kinds of trouble never happened: {tally:#?}");
}

/// Seeds from the long form. They reproduce these cases only while `World` draws the same numbers.
#[test]
fn histories_that_once_failed_pass() {
    // The clock jumps ahead within the link of the oldest restore point.
    let clock_jumps = [
        11683, 21451, 21452, 23534, 28793, 29559, 29752, 30107, 41014, 46597, 48268, 50568, 53721, 53865,
        56338, 57693, 59956, 60853, 61313, 72201, 79191, 84027,
    ];
    // A timeline ends with unarchived records, and the next one begins a second later.
    let adjacent_timelines = [
        10745, 18239, 20163, 25578, 29245, 32711, 38491, 51291, 51576, 53486, 54286, 57397, 62013, 62202,
        64077, 66549, 67249, 75983, 82163, 87014, 93718, 94619,
    ];
    let seeds = clock_jumps.into_iter().chain(adjacent_timelines);
    let failures: Vec<String> =
        seeds.filter_map(|seed| World::run(seed, None, &mut Tally::new()).err()).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Each safeguard is needed: without it, the oracle fails for some history.
#[test]
fn every_negative_control_is_detected() {
    use Mutant::*;
    let controls = [
        (TrustListing, Trouble::StoreFault, "the latest restore point has"),
        (SkipIdentity, Trouble::Unmount, "empty mount point"),
        (SkipPresenceCheck, Trouble::Lifecycle, "a successful run cannot be restored"),
        (SkipScrub, Trouble::Corruption, "a successful run cannot be restored"),
        (SkipFence, Trouble::ClonedDisk, "the latest restore point has"),
        (NewestTimelineWins, Trouble::TrialRestore, "the trial took over"),
        (SkipRestoredMark, Trouble::RestoreInPlace, "not marked"),
        (SwallowPanic, Trouble::StoreFault, "a successful run cannot be restored"),
        (RoundDownPastEnd, Trouble::Restart, "is restored, outside of"),
        (IgnoreGaps, Trouble::Restart, " has ["),
        (RoundToBlock, Trouble::Restart, "below "),
        (StatusIgnoresParts, Trouble::Lifecycle, "is refused"),
        (TrustClock, Trouble::WrongClock, " has ["),
        (AgeByClock, Trouble::WrongClock, "expired after"),
        (ExpireOnlyAfterSuccess, Trouble::FullStore, "a full store still has"),
    ];
    let mut undetected = Vec::new();
    for (mutant, trouble, symptom) in controls {
        Mutant::select(Some(mutant));
        let fails = |seed: &u64| {
            World::run(*seed, Some(trouble), &mut Tally::new()).is_err_and(|why| why.contains(symptom))
        };
        let Some(seed) = (0..300).find(fails) else {
            undetected.push(mutant);
            continue;
        };
        Mutant::select(None);
        World::run(seed, Some(trouble), &mut Tally::new()).unwrap();
        println!("{mutant:?} is detected by seed {seed}");
    }
    assert_eq!(undetected, []);
}
