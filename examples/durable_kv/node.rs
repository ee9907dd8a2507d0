//! One node: a log, a replica of each group, and a database for their state machines.

use std::time::{Duration, Instant};

use seawall::raft::RaftOptions;
use seawall_example_kv::args::NodeArgs;
use seawall_example_kv::replica::host_args::HostArgs;
use seawall_example_kv::replica::listen::{self, Sharding};
use seawall_example_kv::trial::GROUPS;
use seawall_example_kv::{Fallible, cluster};

use crate::database::{self, Database};

/// The Raft tick. The election timeout is 10 to 20 ticks.
const TICK: Duration = Duration::from_millis(30);
/// The request timeout, after which the client is told to retry.
const WITHIN: Duration = Duration::from_secs(1);
/// Entries between snapshots. Small, so that the test transfers many snapshots.
const SNAPSHOT_EVERY: u64 = 100;

/// The group that a key belongs to: FNV-1a over its bytes.
fn group_of(key: &str) -> u64 {
    let hash =
        key.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |h, b| (h ^ u64::from(b)).wrapping_mul(0x0100_0000_01b3));
    let spread = (hash >> 32) ^ hash;
    1 + spread % GROUPS.len() as u64
}

/// Runs a node until it is killed or fails.
#[tokio::main]
pub(crate) async fn run(args: NodeArgs, host: &HostArgs) -> Fallible<()> {
    if args.managed {
        cluster::end_with_the_parent()?;
    }
    let begun = Instant::now();
    std::fs::create_dir_all(&args.data)?;
    let database = database::open(&args.data.join("state.redb"))?;
    // A host is safe on a new log, so any start may be the first.
    let log = RaftOptions::new()
        .first_start(true)
        .node_id(args.id)
        .wal(host.log_options(args.log_options()))
        .open(args.data.join("log"))?;
    let options = host.options(args.id)?.tick(TICK).timeout(WITHIN).snapshot_every(SNAPSHOT_EVERY);
    let sharding = Sharding { groups: &GROUPS, group_of };
    listen::run(&args, sharding, (log, begun.elapsed()), options, move |group| {
        Database::new(&database, group)
    })
    .await
}
