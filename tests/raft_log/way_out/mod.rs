//! A full disk always has a way out. `seawall_test_support::way_out` has the search, which the
//! tests of `seawall-openraft` run too.

mod drivers;
mod groups;
mod loans;
mod many_groups;
mod recipes;

use std::sync::Arc;

use seawall::Options;
use seawall::groups::GroupOptions;
use seawall::io::sim::SimDisk;
use seawall::raft::SnapshotPolicy;
use seawall::streams::Streams;
use seawall_test_support::search::seeds;
use seawall_test_support::way_out::{self, Opened, run_seed};

use drivers::{Driver, Members};
use groups::{Items, OfGroups, OfStreams};

#[derive(Clone, Copy, Debug)]
enum Layer {
    Groups(Items),
    Streams,
    Raft(Driver, SnapshotPolicy),
}

const LAYERS: [Layer; 9] = [
    Layer::Groups(Items::Entries),
    Layer::Groups(Items::Keys),
    Layer::Streams,
    Layer::Raft(Driver::None, SnapshotPolicy::Kept),
    Layer::Raft(Driver::ReadyLoop, SnapshotPolicy::Kept),
    Layer::Raft(Driver::ReadyLoop, SnapshotPolicy::OnDemand),
    Layer::Raft(Driver::ReadyLoopWithBatches, SnapshotPolicy::Kept),
    Layer::Raft(Driver::Node, SnapshotPolicy::Kept),
    Layer::Raft(Driver::Node, SnapshotPolicy::OnDemand),
];

impl way_out::Layer for Layer {
    fn open(self, disk: &SimDisk, wal: Options) -> Opened {
        let disk = Arc::new(disk.clone());
        Ok(match self {
            Layer::Groups(items) => {
                Box::new(OfGroups::new(GroupOptions::new().wal(wal).open_on(disk)?, items))
            }
            Layer::Streams => {
                Box::new(OfStreams::new(Streams::of(GroupOptions::new().wal(wal).open_on(disk)?)?))
            }
            Layer::Raft(driver, policy) => Box::new(Members::open(disk, wal, driver, policy)?),
        })
    }
}

#[test]
fn a_full_disk_always_has_a_way_out() {
    // In the first of the last three, restarts come between the last checkpoints of two groups. The
    // others could end with a piece that is much larger than a segment.
    let refusals: u64 =
        seeds((0..18).chain([100_717, 101_283, 103_362])).map(|seed| run_seed(&LAYERS, seed)).sum();
    assert!(refusals > 0, "no commit had to wait for more dropped data");
}
