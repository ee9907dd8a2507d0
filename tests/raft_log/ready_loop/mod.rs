//! Scripted cases of `ReadyLoop`. Its random search is in `tests/raft_under_faults.rs`.

#[path = "../../node/arbitrary_messages.rs"]
mod arbitrary_messages;
mod backpressure;
mod cases;
mod checkpoints;
mod data_loss;
mod fast_paths;
mod input;
mod many_groups;
mod member;
mod members;
mod released;
mod run_all;
mod safety;
mod sizes;
mod snapshot_thread;
mod snapshots;

use seawall::Options;
use seawall::raft::RaftOptions;

const GROUP: u64 = 7;
const SEGMENT: u64 = 64 << 10;

fn options(has_threads: bool) -> RaftOptions {
    // By default a burst leaves up to 16 spare files for a minute, which is the whole space bound.
    let wal = Options::new().segment_size(SEGMENT).spare_segments(2).threads(has_threads).without_timers();
    RaftOptions::new().create_by_default().wal(wal)
}

#[test]
fn the_guide_shows_the_searched_source() {
    let pages = [
        include_str!("../../../docs/start/raft-storage.md"),
        include_str!("../../../docs/embed/database.md"),
        include_str!("../../../docs/embed/async.md"),
        include_str!("../../../docs/embed/many-groups.md"),
        include_str!("../../../docs/recover/ready-loop-failed.md"),
    ];
    for piece in seawall_test_support::cluster::GUIDE {
        assert!(pages.iter().any(|page| page.contains(piece)), "the guide lacks:\n{piece}");
    }
}
