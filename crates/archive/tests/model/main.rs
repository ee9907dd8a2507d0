//! A seeded model test in which the store, the clock and the operator misbehave.
//!
//! The oracle: every second that `status` reports restores to exactly what the log held then, every
//! other second is refused, and the data of a successful `save` can be restored.
//! `operations` is a second search, over days, for retention, liveness and space. `snapshots` is a
//! third, for logs with many snapshots.
//!
//! `SEAWALL_TRACE` prints the actions.

macro_rules! ensure {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err(format!($($message)+));
        }
    };
}

mod lost_claims;
mod mutants;
mod node;
mod operations;
mod snapshots;
mod store;
mod truth;
#[allow(dead_code)]
#[path = "../scenarios/with_snapshots.rs"]
mod with_snapshots;
mod world;

use operations::{Action, Operations};
use seawall_test_support::search::seeds;
use world::{Outcome, Tally, World};

#[test]
fn the_archive_never_reports_more_than_it_can_restore() {
    search(0..150, 21, |seed, tally| World::run(seed, None, tally));
}

#[test]
fn nothing_recent_is_lost_and_archiving_and_expiry_resume() {
    search(0..40, 7, |seed, tally| Operations::run(seed, None, tally));
}

/// The same model with only the actions that begin and end timelines, whose order decides their
/// roles.
#[test]
fn nothing_recent_is_lost_among_many_timelines() {
    let actions = [Action::Restore, Action::RestoreWithSkew, Action::ShutDown, Action::Hours];
    // Production returns after a contested timeline has taken over.
    let late_return = 1_849_931_371_004_703;
    // Production's clock is a day behind, and only a rival has renewed its claim.
    let rival_claim = 1_849_931_371_007_106;
    // Production returns after a takeover has made it a side branch.
    let passed_over = [54_048_309_001_195, 3_700_914_402_000_649];
    let known = (0..10).chain([late_return, rival_claim]).chain(passed_over);
    search(known, 4, |seed, tally| Operations::run(seed, Some(&actions), tally));
}

#[test]
fn every_restore_point_keeps_its_snapshots() {
    search(0..12, 9, snapshots::run);
}

/// Runs `history` for the `known` seeds and for new ones. At least this many `kinds` of events must
/// occur in the tally.
fn search(known: impl IntoIterator<Item = u64>, kinds: usize, history: impl Fn(u64, &mut Tally) -> Outcome) {
    let mut tally = Tally::new();
    for seed in seeds(known) {
        let mut own = Tally::new();
        history(seed, &mut own).unwrap_or_else(|why| panic!("{why}"));
        own.into_iter().for_each(|(event, count)| *tally.entry(event).or_default() += count);
    }
    println!("{tally:#?}");
    assert!(tally.len() >= kinds, "some kinds of trouble never happened: {tally:#?}");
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
    // A clone continues a timeline; a volume is unmounted before a new archive has been started.
    let clones_and_unmounts = [2_011_816, 2_068_874];
    // A promotion outlives all other objects of its timeline.
    let reused_number = [7_177_551];
    // A clone continues a timeline on which the original has released data.
    let older_copy = [7_235_592];
    // A trial's claim is lost, and a clone takes its epoch for the original's timeline.
    let reused_epoch = [3_700_914_402_108_300];
    let seeds = clock_jumps.into_iter().chain(adjacent_timelines).chain(clones_and_unmounts);
    let seeds = seeds.chain(reused_number).chain(older_copy).chain(reused_epoch);
    let failures: Vec<String> =
        seeds.filter_map(|seed| World::run(seed, None, &mut Tally::new()).err()).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Seeds from the long form. They reproduce these cases only while `Operations` draws the same
/// numbers.
#[test]
fn operations_that_once_failed_pass() {
    let corrupt_segment = [174, 290, 3_006_520];
    let clock_of_another_machine = [241, 622, 1370, 1_000_739, 3_004_004, 5_011_813];
    let forked_timeline = [1_000_105, 1_000_729, 1_001_014, 1_005_359];
    let late_stop = [1_001_558, 1_001_683, 1_001_929, 5_005_061, 6_002_360, 6_024_718, 6_036_829];
    for seed in [&corrupt_segment[..], &clock_of_another_machine, &forked_timeline, &late_stop].concat() {
        Operations::run(seed, None, &mut Tally::new()).unwrap();
    }
}
