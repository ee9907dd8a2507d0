//! A full disk always has a way out. `seawall_test_support::way_out` has the search, which the
//! tests of `seawall-openraft` run too.

mod drivers;
mod groups;
mod growth;
mod loans;
#[allow(dead_code)] // the tutorial's other calls
mod manual;
mod many_groups;
mod needed_space;
mod overdrawn;
mod recipes;
mod relocation;
mod reserve_errors;
mod small_log;
mod standby;
mod two_reserves;
mod uneven_groups;

use std::sync::Arc;

use seawall::Options;
use seawall::groups::GroupOptions;
use seawall::io::Disk;
use seawall::io::sim::Rng;
use seawall::raft::SnapshotPolicy;
use seawall::streams::Streams;
use seawall_test_support::search::{seeds, sized};
use seawall_test_support::way_out::{self, Opened, run_seed};

use drivers::{Driver, Habits, Members};
use groups::{Items, OfGroups, OfStreams};

#[derive(Clone, Copy, Debug)]
enum Layer {
    Groups(Items),
    Streams,
    Raft(Driver, SnapshotPolicy, Habits),
}

fn layers(habits: Habits) -> [Layer; 9] {
    [
        Layer::Groups(Items::Entries),
        Layer::Groups(Items::Keys),
        Layer::Streams,
        Layer::Raft(Driver::None, SnapshotPolicy::Kept, habits),
        Layer::Raft(Driver::ReadyLoop, SnapshotPolicy::Kept, habits),
        Layer::Raft(Driver::ReadyLoop, SnapshotPolicy::OnDemand, habits),
        Layer::Raft(Driver::ReadyLoopWithBatches, SnapshotPolicy::Kept, habits),
        Layer::Raft(Driver::Node, SnapshotPolicy::Kept, habits),
        Layer::Raft(Driver::Node, SnapshotPolicy::OnDemand, habits),
    ]
}

impl way_out::Layer for Layer {
    fn open(self, disk: Arc<dyn Disk>, wal: Options) -> Opened {
        Ok(match self {
            Layer::Groups(items) => {
                Box::new(OfGroups::new(GroupOptions::new().wal(wal).open_on(disk)?, items))
            }
            Layer::Streams => {
                Box::new(OfStreams::new(Streams::of(GroupOptions::new().wal(wal).open_on(disk)?)?))
            }
            Layer::Raft(driver, policy, habits) => {
                Box::new(Members::open(disk, wal, driver, policy, habits)?)
            }
        })
    }
}

#[test]
fn a_full_disk_always_has_a_way_out() {
    let run = |seed: u64| run_seed(&layers(Habits::draw(&mut Rng::new(!seed))), seed);
    // In the last seed, the log shrinks to two segments while many groups still have entries.
    let refusals: u64 = seeds((0..sized(5, 19)).chain([1084])).map(run).sum();
    assert!(refusals > 0, "no commit had to wait for more dropped data");
}

/// In the first seed, restarts come between the last checkpoints of two groups. The next two could
/// end with a piece that is much larger than a segment. In the last, a relocation puts a group's
/// entries into one segment in another order.
#[test]
fn rare_seeds_have_a_way_out() {
    for seed in [100_717, 101_283, 103_362, 486].into_iter().take(sized(1, 4)) {
        run_seed(&layers(Habits::PLAIN), seed);
    }
    // A neighbour leaves no space for the snapshots of idle groups; a log is as dense as it can be;
    // a restart comes between a large snapshot's refusal and the purge.
    for seed in [2284u64, 2677, 2820].into_iter().take(sized(1, 3)) {
        run_seed(&layers(Habits::draw(&mut Rng::new(!seed))), seed);
    }
}

/// Each of these writes groups or keys into the prepared segments after a neighbour has filled the
/// disk.
#[test]
fn data_that_the_reserve_could_not_grow_for_has_a_way_out() {
    for seed in [2196u64, 2503, 2833, 3680, 3826, 20_711, 22_251] {
        run_seed(&layers(Habits::draw(&mut Rng::new(!seed))), seed);
    }
}

/// The log refuses new data within its first segment, and then the power fails.
#[test]
fn a_reserve_that_has_grown_in_the_first_segment_survives_a_power_failure() {
    let seed = 61_717u64;
    run_seed(&layers(Habits::draw(&mut Rng::new(!seed))), seed);
}

/// The log learns that the disk is full only after it has created almost 200 groups, so the reserve
/// lacks their part. Dropping the last three keys, or entries, then needs the space that the error
/// names.
#[test]
fn the_last_items_beside_a_short_reserve_are_dropped_with_the_needed_space() {
    for seed in [72_847u64, 1_415_887_765_000_245] {
        let refusals = run_seed(&layers(Habits::draw(&mut Rng::new(!seed))), seed);
        assert!(refusals > 0, "seed {seed} no longer reaches this case");
    }
}
